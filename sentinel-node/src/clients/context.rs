//! Defines the settings, counters and handles that all client connections and the admin API share.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64};

use arc_swap::ArcSwap;
use sentinel_core::clients::acl::User;
use sentinel_core::commit::{Attribution, Author};
use sentinel_core::time::MonoTime;
use sentinel_proto::HostPort;
use sentinel_proto::command::{Renames, find_by_full_name};
use sentinel_proto::reply::info::ListenerInfo;
use tokio_util::sync::CancellationToken;

use crate::acl::{Acl, AclSettings};
use crate::changes::control::Control;
use crate::changes::credentials::CredentialStore;
use crate::changes::rewriter::Rewriter;
use crate::clock::SharedClock;
use crate::config::{AuthClients, BindAddress, BufferLimits, Config, StaleReads};
use crate::operations::Operations;
use crate::peers::PeerAcceptor;
use crate::pubsub::Hub;
use crate::views::view::NodeView;

use super::pause::Pause;
use super::rates::Rates;
use crate::client_table::Clients;
use crate::config::Parameters;

/// The part of the configuration that connections need.
#[derive(Clone)]
pub struct Settings {
    /// The ACL users and settings at startup.
    pub acl: AclSettings,
    /// `protected-mode`.
    pub protected_mode: bool,
    /// Every TCP client must present a certificate.
    pub needs_certificates: bool,
    /// `maxclients`.
    pub maxclients: u32,
    /// `timeout`, in seconds; 0 = never.
    pub timeout_s: u32,
    /// `tcp-keepalive`, in seconds; 0 = off.
    pub tcp_keepalive_s: u32,
    /// The per-client buffer limits.
    pub limits: BufferLimits,
    /// The `rename-command` lines, if there are any.
    pub renames: Option<Arc<Renames>>,
    /// `process_supervised` of INFO.
    pub supervised: &'static str,
    /// `sentinel stale-reads`.
    pub stale_reads: StaleReads,
    /// `sentinel deny-scripts-reconfig`.
    pub deny_scripts_reconfig: bool,
    /// The initial values of the `SENTINEL CONFIG` parameters.
    pub parameters: Parameters,
    /// Port shown by INFO.
    pub port: u16,
    /// Addresses of `sentinel peer` lines.
    pub peers: Vec<HostPort>,
    /// `sentinel outside-port`.
    pub outside_port: Option<u16>,
    /// The `sentinel outside-address` lines.
    pub outside_addresses: BTreeMap<HostPort, HostPort>,
    /// The listeners that INFO reports.
    pub listeners: Vec<ListenerInfo>,
    /// `dir`: where scripts run.
    pub dir: PathBuf,
    /// Path of the configuration file, shown by INFO.
    pub config_file: String,
    /// `sentinel replay-switch`.
    pub replay_switch: bool,
    /// Rewrites the configuration file, if that is enabled.
    pub rewriter: Rewriter,
    /// Keeps changed credentials across restarts.
    pub credentials: CredentialStore,
}

impl Settings {
    /// Extracts the settings from the configuration.
    #[must_use]
    pub fn from_config(config: &Config) -> Self {
        Self {
            acl: AclSettings::from_config(config),
            protected_mode: config.protected_mode,
            needs_certificates: config.port == 0 && config.tls.auth_clients == AuthClients::Required,
            maxclients: config.maxclients,
            timeout_s: config.timeout_s,
            tcp_keepalive_s: config.tcp_keepalive_s,
            limits: config.limits,
            renames: (!config.renames.is_empty()).then(|| Arc::new(config.renames.clone())),
            supervised: crate::service::supervise::supervisor(config.supervised).unwrap_or("no"),
            stale_reads: config.sentinel.stale_reads,
            deny_scripts_reconfig: config.sentinel.deny_scripts_reconfig,
            parameters: Parameters::from_config(config),
            port: config.main_port(),
            listeners: listeners(config),
            peers: config.sentinel.peers.clone(),
            outside_port: config.sentinel.outside_port,
            outside_addresses: config.sentinel.outside_addresses.clone(),
            dir: config.dir.clone(),
            config_file: config.path.display().to_string(),
            replay_switch: config.sentinel.replay_switch,
            rewriter: Rewriter::default(),
            credentials: CredentialStore::default(),
        }
    }

    /// Whether the files leave a user without a password who may run this command, or grant itself that right.
    pub(crate) fn is_open_for(&self, command: &str) -> bool {
        let may_run = |user: &User, name: &str| {
            let words: Vec<&str> = name.split('|').collect();
            find_by_full_name(name).is_some_and(|spec| user.check(spec, &words).is_ok())
        };
        let mut open = self.acl.users.all().into_iter().filter(|user| user.is_open());
        !self.needs_certificates && open.any(|user| may_run(user, command) || may_run(user, "acl|setuser"))
    }
}

/// Numbered by kind, as in Redis: TCP, Unix socket, TLS.
fn listeners(config: &Config) -> Vec<ListenerInfo> {
    let tcp = |number, name, port| {
        (port != 0 && !config.bind.is_empty()).then(|| ListenerInfo {
            number,
            name,
            bind: format_bind(&config.bind),
            port,
        })
    };
    let unix = config.unixsocket.as_ref().map(|path| ListenerInfo {
        number: 1,
        name: "unix",
        bind: vec![path.display().to_string()],
        port: 0,
    });
    [tcp(0, "tcp", config.port), unix, tcp(2, "tls", config.tls.port)]
        .into_iter()
        .flatten()
        .collect()
}

fn format_bind(bind: &[BindAddress]) -> Vec<String> {
    let format_address = |address: &BindAddress| {
        let mark = if address.optional { "-" } else { "" };
        format!("{mark}{}", address.host)
    };
    bind.iter().map(format_address).collect()
}

/// Counters of the server, for INFO and metrics.
#[derive(Debug, Default)]
pub struct Counters {
    /// Open client connections.
    pub connected: AtomicU32,
    /// Connections accepted since the start.
    pub accepted: AtomicU64,
    /// Connections refused by `maxclients`.
    pub rejected: AtomicU64,
    /// Requests answered.
    pub commands: AtomicU64,
    /// Bytes read.
    pub input_bytes: AtomicU64,
    /// Bytes written.
    pub output_bytes: AtomicU64,
    /// Error replies.
    pub errors: AtomicU64,
    /// Connections closed by a protocol error.
    pub protocol_errors: AtomicU64,
    /// Connections closed for a request above `client-query-buffer-limit`.
    pub query_limit: AtomicU64,
    /// Connections closed for a reply above `client-output-buffer-limit`.
    pub output_limit: AtomicU64,
    /// Batches of input.
    pub reads: AtomicU64,
    /// Batches of output.
    pub writes: AtomicU64,
    /// Connections that wait for the end of a CLIENT PAUSE.
    pub blocked: AtomicU32,
    /// Connections with CLIENT TRACKING ON.
    pub tracking: AtomicU32,
    /// Failed AUTH attempts.
    pub denied_auth: AtomicU64,
    /// Requests refused because of the command.
    pub denied_command: AtomicU64,
    /// Requests refused because of a channel.
    pub denied_channel: AtomicU64,
}

/// The state that all connection tasks share through one `Arc`.
pub struct Context {
    /// The snapshots from which reads are answered.
    pub view: Arc<NodeView>,
    /// Submits changes to the cluster.
    pub control: Arc<dyn Control>,
    pub(crate) operations: Operations,
    /// The pub/sub hub.
    pub hub: Hub,
    /// Takes over a connection after `SENTINEL PEER`.
    pub peers: Arc<dyn PeerAcceptor>,
    /// The monotonic and wall clocks.
    pub clock: SharedClock,
    /// The settings from the configuration file.
    pub settings: Settings,
    /// The current values of the `SENTINEL CONFIG` parameters.
    pub parameters: ArcSwap<Parameters>,
    /// Connected clients.
    pub clients: Clients,
    /// The ACL users.
    pub acl: Acl,
    /// The counters for INFO and metrics.
    pub counters: Counters,
    /// The per-second rates for INFO.
    pub rates: Rates,
    /// The state of `CLIENT PAUSE`.
    pub pause: Pause,
    /// `run_id` of this process: 40 hexadecimal characters, new at each start.
    pub run_id: String,
    /// `sentinel_simulate_failure_flags`: 1 = crash after election, 2 = after promotion.
    pub simulated_failures: AtomicU32,
    /// When the process started.
    pub started: MonoTime,
    /// Cancelled on `SHUTDOWN` or any other orderly stop, which closes every connection.
    pub stop: CancellationToken,
}

impl Context {
    /// Persists the credentials. Call it after changing the users or the parameters.
    pub(super) async fn save_credentials(&self) {
        let (users, parameters) = (Arc::clone(&self.acl.users()), self.parameters.load_full());
        self.settings.credentials.save(&users, &parameters).await;
    }

    /// Applies a changed `requirepass-file`. The default user loses the previous password, and keeps any others.
    pub(crate) async fn set_requirepass(&self, password: &str) {
        let old = self.change_parameters(|parameters| parameters.requirepass = Some(password.to_owned()));
        // With an ACL file, `requirepass` is only the password between sentinels.
        if let Some(old) = old
            .requirepass
            .as_ref()
            .filter(|_| self.settings.acl.file.is_none())
        {
            self.acl.replace_password(old, password).await;
            self.settings.credentials.replace_password(old, password);
            self.save_credentials().await;
        }
    }

    /// Applies a changed `sentinel-pass-file`.
    pub(crate) async fn set_sentinel_pass(&self, password: &str) {
        self.change_parameters(|parameters| parameters.sentinel_pass = Some(password.to_owned()));
        self.settings.credentials.set_sentinel_pass(password);
        self.save_credentials().await;
    }

    /// Changes the parameters, also for new connections to peers. Returns the previous ones.
    pub(super) fn change_parameters(&self, change: impl Fn(&mut Parameters)) -> Arc<Parameters> {
        let old = self.parameters.rcu(|old| {
            let mut new = Parameters::clone(old);
            change(&mut new);
            new
        });
        self.peers.reconfigure(&self.parameters.load());
        old
    }

    /// Creates the context. Must be called on a tokio runtime, because it spawns the client table and ACL tasks.
    #[must_use]
    pub fn new(
        view: Arc<NodeView>,
        control: Arc<dyn Control>,
        hub: Hub,
        peers: Arc<dyn PeerAcceptor>,
        clock: SharedClock,
        settings: Settings,
        stop: CancellationToken,
    ) -> Self {
        let bytes: [u8; 20] = rand::random();
        let clients = Clients::start();
        let acl = Acl::start(settings.acl.clone(), clients.clone(), Arc::clone(&clock));
        Self {
            operations: Operations {
                view: Arc::clone(&view),
                control: Arc::clone(&control),
                clock: Arc::clone(&clock),
                stale_reads: settings.stale_reads,
                scripts_dir: (!settings.deny_scripts_reconfig).then(|| settings.dir.clone()),
            },
            view,
            control,
            hub,
            peers,
            started: clock.mono(),
            clock,
            parameters: ArcSwap::from_pointee(settings.parameters.clone()),
            settings,
            clients,
            acl,
            counters: Counters::default(),
            rates: Rates::default(),
            pause: Pause::default(),
            simulated_failures: AtomicU32::new(0),
            run_id: sentinel_proto::SentinelId::from_bytes(bytes).as_str().to_owned(),
            stop,
        }
    }

    /// Attributes a change to `author`, this sentinel and the current time, for the audit log.
    #[must_use]
    pub fn attribution(&self, author: Author) -> Attribution {
        Attribution {
            author,
            sentinel: self.view.myid.clone(),
            at: self.clock.wall(),
        }
    }

    /// True for the addresses of members and of `sentinel peer` lines.
    pub(super) fn may_be_sentinel(&self, ip: IpAddr) -> bool {
        let ip = ip.to_canonical();
        let state = self.view.state.load();
        let members = state.members.values().map(|member| &member.address);
        members
            .chain(&self.settings.peers)
            .any(|address| match address.ip() {
                Some(known) => known == ip,
                None => self.view.resolver.ips(&address.host).contains(&ip),
            })
    }
}
