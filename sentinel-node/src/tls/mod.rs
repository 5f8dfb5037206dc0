//! Builds the rustls configurations for all connections from the `tls-*` directives, and reloads them when the files change.
//!
//! `files` reads the PEM files, and `verify` decides which certificates to trust. On SIGHUP or a file change, `watch` rebuilds
//! the configurations and swaps them in.
//!
//! - The admin port (`admin-tls`) does not request client certificates, because tokens authorize its requests.
//! - A certificate must come from a trusted CA. Its names are verified only under `tls-expected-peer-name` or
//!   `sentinel tls-verify-hostnames`, because the certificates of Redis servers rarely list the addresses that sentinels use.
//! - A reload affects only new connections.
//! - References: Redis `tls.c` (`tlsConfigure`, `createSSLContext`).

mod expiry;
mod files;
mod sessions;
mod verify;
mod version1;
mod watch;

#[cfg(test)]
mod tests;
#[cfg(test)]
mod version1_tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::server::{NoClientAuth, NoServerSessionStorage};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ClientConfig, ServerConfig, server};

use crate::clock::{SharedClock, SystemClock};
use crate::config::{AuthClients, TlsConfig};
pub use expiry::Expiry;
use sessions::Sessions;
use verify::{ClientVerifier, ServerVerifier, Trust};
pub use watch::watch_ca;

/// An error in the TLS settings or in a file that they name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{directive}: {reason}")]
pub struct TlsError {
    /// The `sentinel.conf` directive to correct.
    pub directive: &'static str,
    /// What is wrong, and what to do.
    pub reason: String,
}

impl TlsError {
    fn new(directive: &'static str, reason: impl Into<String>) -> Self {
        Self {
            directive,
            reason: reason.into(),
        }
    }
}

/// The current TLS configurations. Cloning is cheap, and all clones see a reload.
#[derive(Clone)]
pub struct Tls {
    settings: Arc<TlsConfig>,
    clock: SharedClock,
    server: Arc<ArcSwap<ServerConfig>>,
    admin: Arc<ArcSwap<ServerConfig>>,
    client: Arc<ArcSwap<ClientConfig>>,
    /// From the initial load. Reloads do not update it.
    expiry: Expiry,
}

/// Returns the expiry times of the configured certificates, or an empty list if they cannot be loaded.
#[must_use]
pub fn expiry(settings: &TlsConfig) -> Expiry {
    let clock: SharedClock = Arc::new(SystemClock::start());
    Tls::load(settings, &clock)
        .ok()
        .flatten()
        .map(|tls| tls.expiry)
        .unwrap_or_default()
}

/// Checks that the files load and are consistent. An error holds the directive to correct and the reason.
pub fn check(settings: &TlsConfig) -> Result<(), (&'static str, String)> {
    let clock: SharedClock = Arc::new(SystemClock::start());
    let loaded = Tls::load(settings, &clock);
    loaded
        .map(|_| ())
        .map_err(|error| (error.directive, error.reason))
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tls")
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

impl Tls {
    /// Reads the files. Returns `None` unless `tls-port`, `tls-replication` or `admin-tls` enables TLS.
    ///
    /// # Errors
    /// Fails if a directive, or a file that it names, is missing or invalid.
    pub fn load(settings: &TlsConfig, clock: &SharedClock) -> Result<Option<Self>, TlsError> {
        if !settings.is_used() {
            return Ok(None);
        }
        let (server, admin, client, expiry) = build(settings, clock)?;
        Ok(Some(Self {
            expiry,
            settings: Arc::new(settings.clone()),
            clock: Arc::clone(clock),
            server: Arc::new(ArcSwap::from_pointee(server)),
            admin: Arc::new(ArcSwap::from_pointee(admin)),
            client: Arc::new(ArcSwap::from_pointee(client)),
        }))
    }

    /// The configuration for incoming connections.
    #[must_use]
    pub fn server(&self) -> Arc<ArcSwap<ServerConfig>> {
        Arc::clone(&self.server)
    }

    /// The configuration for the admin port, if `admin-tls` is enabled.
    #[must_use]
    pub fn admin(&self) -> Option<Arc<ArcSwap<ServerConfig>>> {
        self.settings.admin.then(|| Arc::clone(&self.admin))
    }

    /// The configuration for outgoing connections, if `tls-replication` is enabled.
    #[must_use]
    pub fn client(&self) -> Option<Arc<ArcSwap<ClientConfig>>> {
        self.settings.replication.then(|| Arc::clone(&self.client))
    }

    /// Reloads the files. After an error, the previous configurations stay in use.
    ///
    /// # Errors
    /// As [`Tls::load`].
    pub fn reload(&self) -> Result<Expiry, TlsError> {
        let (server, admin, client, expiry) = build(&self.settings, &self.clock)?;
        self.server.store(Arc::new(server));
        self.admin.store(Arc::new(admin));
        self.client.store(Arc::new(client));
        Ok(expiry)
    }

    /// All files and directories that the directives name.
    fn paths(&self) -> Vec<PathBuf> {
        let tls = &self.settings;
        let paths = [
            &tls.server.cert_file,
            &tls.server.key_file,
            &tls.client.cert_file,
            &tls.client.key_file,
            &tls.ca_file,
            &tls.ca_dir,
        ];
        paths.into_iter().flatten().cloned().collect()
    }
}

/// The configurations for the client port, the admin port and outgoing connections, and the expiry times.
type Configs = (ServerConfig, ServerConfig, ClientConfig, Expiry);

fn build(settings: &TlsConfig, clock: &SharedClock) -> Result<Configs, TlsError> {
    let provider = Arc::new(settings.cipher_policy.provider());
    let own = files::load_key_pair(&settings.server, files::SERVER, &provider)?;
    let Some(own) = own else {
        return Err(TlsError::new(
            "tls-cert-file",
            "No tls-cert-file configured! TLS needs tls-cert-file and tls-key-file: name the PEM files of this node's certificate and key",
        ));
    };
    let asks_clients = settings.port != 0 && settings.auth_clients != AuthClients::No;
    let trust = files::load_trust(settings.ca_file.as_deref(), settings.ca_dir.as_deref())?;
    if trust.is_none() && (asks_clients || settings.replication) {
        let directive = if settings.port == 0 {
            "tls-replication"
        } else {
            "tls-port"
        };
        return Err(TlsError::new(
            directive,
            "Either tls-ca-cert-file or tls-ca-cert-dir must be specified when tls-replication or tls-auth-clients are enabled! \
             (tls-auth-clients is, unless set to 'no')",
        ));
    }
    let trust = Arc::new(trust.unwrap_or_default());
    let own = trust.complete_chain(own);
    let certificate = files::load_key_pair(&settings.client, files::CLIENT, &provider)?;
    let certificate = certificate.map(|certificate| trust.complete_chain(certificate));
    let chains: Vec<_> = [("server", &own)]
        .into_iter()
        .chain(certificate.iter().map(|certificate| ("client", certificate)))
        .collect();
    let expiry = Expiry::of(&chains, &trust.certificates);
    let certificate = certificate.unwrap_or_else(|| Arc::clone(&own));
    let server = server_config(settings, &provider, Arc::clone(&own), &trust, clock)?;
    // The admin port authorizes by token, and browsers have no client certificate.
    let no_client_auth = TlsConfig {
        auth_clients: AuthClients::No,
        ..settings.clone()
    };
    let admin = server_config(&no_client_auth, &provider, own, &trust, clock)?;
    let mut client = client_config(settings, &provider, Some(certificate), trust)?;
    client.enable_sni = settings.verifies_hostnames;
    Ok((server, admin, client, expiry))
}

/// The protocol versions and the cipher suites can each be valid, yet have no usable combination.
fn no_version(error: &tokio_rustls::rustls::Error) -> TlsError {
    TlsError::new(
        "tls-protocols",
        format!("tls-protocols, tls-ciphers and tls-ciphersuites leave nothing to offer: {error}"),
    )
}

fn server_config(
    settings: &TlsConfig,
    provider: &Arc<CryptoProvider>,
    own: Arc<CertifiedKey>,
    trust: &Arc<Trust>,
    clock: &SharedClock,
) -> Result<ServerConfig, TlsError> {
    let verifier: Arc<dyn server::danger::ClientCertVerifier> = match settings.auth_clients {
        AuthClients::No => Arc::new(NoClientAuth),
        AuthClients::Required => Arc::new(ClientVerifier::new(Arc::clone(trust), true)),
        AuthClients::Optional => Arc::new(ClientVerifier::new(Arc::clone(trust), false)),
    };
    let mut config = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&settings.cipher_policy.versions())
        .map_err(|error| no_version(&error))?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    config.ignore_client_order = settings.prefer_server_ciphers;
    if settings.session_caching {
        config.session_storage = Arc::new(Sessions::new(settings, clock));
        // The next connection needs only one ticket, and each takes space in the cache.
        config.send_tls13_tickets = 1;
    } else {
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(config)
}

/// Builds the configuration of a client that has no certificate and trusts the CAs in `ca_file`.
///
/// # Errors
/// Fails if the file is unreadable or invalid.
pub fn anonymous_client(ca_file: &Path) -> Result<Arc<ClientConfig>, TlsError> {
    client_from_ca(ca_file).map(|(config, _)| config)
}

fn client_from_ca(ca_file: &Path) -> Result<(Arc<ClientConfig>, Expiry), TlsError> {
    let settings = TlsConfig::default();
    let trust = files::load_trust(Some(ca_file), None)?.unwrap_or_default();
    let provider = Arc::new(settings.cipher_policy.provider());
    let expiry = Expiry::of(&[], &trust.certificates);
    Ok((
        Arc::new(client_config(&settings, &provider, None, Arc::new(trust))?),
        expiry,
    ))
}

fn client_config(
    settings: &TlsConfig,
    provider: &Arc<CryptoProvider>,
    own: Option<Arc<CertifiedKey>>,
    trust: Arc<Trust>,
) -> Result<ClientConfig, TlsError> {
    let builder = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&settings.cipher_policy.versions())
        .map_err(|error| no_version(&error))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(ServerVerifier::new(trust, settings)));
    let mut config = match own {
        Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
        None => builder.with_no_client_auth(),
    };
    // Connections are long-lived, and each new one should verify the server's certificate, as in Redis.
    config.resumption = Resumption::disabled();
    Ok(config)
}
