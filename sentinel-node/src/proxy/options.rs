//! Defines the proxy's command-line options, and builds its connection settings from them.

use std::path::PathBuf;
use std::sync::Arc;

use sentinel_proto::{HostPort, MasterName};
use tokio_util::sync::CancellationToken;

use crate::clock::{SharedClock, SystemClock};
use crate::config::{AuthClients, KeyPair, TlsConfig};
use crate::net::outgoing::Outgoing;
use crate::tls::{self, Tls};

use super::upstream::{Password, Upstream};

#[derive(clap::Args)]
#[command(group(clap::ArgGroup::new("uses_tls").multiple(true)))]
#[command(group(clap::ArgGroup::new("server_secret").multiple(true).args(["password", "password_file"])))]
#[command(group(clap::ArgGroup::new("sentinel_secret").multiple(true).args(["sentinel_password", "sentinel_password_file"])))]
pub(crate) struct ProxyArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    pub(super) master: MasterName,
    /// Where clients connect: host:port, or a port on 127.0.0.1
    #[arg(value_parser = listen_address)]
    pub(super) listen: String,
    /// The client ports of the sentinels; list them all
    #[arg(long, value_name = "HOST:PORT", num_args = 1.., value_delimiter = ',', default_value = "127.0.0.1:26379")]
    pub(super) sentinel: Vec<HostPort>,
    /// A second address, which spreads its clients over the replicas, and uses the master if there is none
    #[arg(long, value_name = "ADDRESS", value_parser = listen_address)]
    pub(super) replica_listen: Option<String>,
    /// Do not use a replica that is more than this many bytes behind the master
    #[arg(long, value_name = "BYTES", default_value_t = 1 << 20, requires = "replica_listen")]
    pub(super) replica_max_lag: u64,
    /// Take over the ports of the proxy that was started with the same Unix socket, and offer them to the next
    #[arg(long, value_name = "FILE")]
    pub(super) handover: Option<PathBuf>,
    /// Continue in the background once clients are served
    #[arg(long)]
    pub(super) detach: bool,
    /// Serve no client unless durability sync is in force
    #[arg(long)]
    pub(super) require_sync: bool,
    /// Close all clients when the master changes, instead of moving them, and only copy their bytes
    #[arg(long)]
    pub(super) close_on_switch: bool,
    /// Serve /healthz, /readyz and /metrics here, without authentication
    #[arg(long, value_name = "HOST:PORT", value_parser = listen_address)]
    pub(super) http: Option<String>,
    /// Seconds that a connection waits for a master
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) hold: u32,
    /// Seconds that busy clients are still served after SIGTERM
    #[arg(long, value_name = "SECONDS", default_value_t = 5)]
    pub(super) grace: u32,
    /// Refuse new connections beyond this number
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(super) max_connections: u32,
    /// Redis user for barriers, and for moving blocked clients and scripts; clients authenticate themselves
    #[arg(long, requires = "server_secret")]
    user: Option<String>,
    /// That user's password
    #[arg(long, env = "SENTINEL_PROXY_PASSWORD", hide_env_values = true)]
    password: Option<String>,
    /// Read that password from a file at each login, so that it can change without a restart
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// User on the sentinels
    #[arg(long, value_name = "USER", requires = "sentinel_secret")]
    sentinel_user: Option<String>,
    /// Password on the sentinels
    #[arg(
        long,
        value_name = "PASSWORD",
        env = "SENTINEL_PROXY_SENTINEL_PASSWORD",
        hide_env_values = true
    )]
    sentinel_password: Option<String>,
    /// Read that password from a file at each login
    #[arg(long, value_name = "FILE")]
    sentinel_password_file: Option<PathBuf>,
    /// Require TLS from clients
    #[arg(long, group = "uses_tls", requires = "tls_cert_file")]
    tls_clients: bool,
    /// Also require a certificate from clients
    #[arg(long, requires_all = ["tls_clients", "tls_ca_cert_file"])]
    tls_auth_clients: bool,
    /// Connect to Redis with TLS
    #[arg(long, group = "uses_tls", requires = "tls_ca_cert_file")]
    pub(super) tls_servers: bool,
    /// Connect to the sentinels with TLS
    #[arg(long, group = "uses_tls", requires = "tls_ca_cert_file")]
    tls_sentinels: bool,
    /// The proxy's certificate, for both directions
    #[arg(long, value_name = "FILE", requires_all = ["tls_key_file", "uses_tls"])]
    tls_cert_file: Option<PathBuf>,
    /// Its private key
    #[arg(long, value_name = "FILE", requires = "tls_cert_file")]
    tls_key_file: Option<PathBuf>,
    /// The CA to trust
    #[arg(long, value_name = "FILE", requires = "uses_tls")]
    tls_ca_cert_file: Option<PathBuf>,
}

fn listen_address(text: &str) -> Result<String, String> {
    match text.trim_start_matches(':').parse::<u16>() {
        Ok(port) => Ok(format!("127.0.0.1:{port}")),
        Err(_) => text
            .parse::<HostPort>()
            .map(|address| address.to_string())
            .map_err(|error| error.to_string()),
    }
}

impl ProxyArgs {
    /// Returns the TLS configuration for clients, and the connectors for the servers and for the sentinels.
    pub(super) fn links(
        &self,
        stop: &CancellationToken,
    ) -> anyhow::Result<(Option<Tls>, Upstream, Upstream)> {
        let settings = TlsConfig {
            port: u16::from(self.tls_clients),
            replication: self.tls_cert_file.is_some() && (self.tls_servers || self.tls_sentinels),
            server: KeyPair {
                cert_file: self.tls_cert_file.clone(),
                key_file: self.tls_key_file.clone(),
                key_pass: None,
            },
            ca_file: self.tls_ca_cert_file.clone(),
            auth_clients: if self.tls_auth_clients {
                AuthClients::Required
            } else {
                AuthClients::No
            },
            ..TlsConfig::default()
        };
        let clock: SharedClock = Arc::new(SystemClock::start());
        let own = Tls::load(&settings, &clock)?;
        let outgoing = match (&own, &self.tls_ca_cert_file) {
            (Some(own), _) => own.watch(stop).map(|()| own.client())?,
            (None, Some(ca)) => Some(tls::watch_ca(ca, stop)?),
            (None, None) => None,
        };
        let upstream = |uses_tls: bool, user: &Option<String>, password| Upstream {
            outgoing: Outgoing::new(None, outgoing.clone().filter(|_| uses_tls)),
            user: user.clone(),
            password,
        };
        Ok((
            own.filter(|_| self.tls_clients),
            upstream(
                self.tls_servers,
                &self.user,
                Password::new(&self.password, &self.password_file)?,
            ),
            upstream(
                self.tls_sentinels,
                &self.sentinel_user,
                Password::new(&self.sentinel_password, &self.sentinel_password_file)?,
            ),
        ))
    }
}
