//! Parses the `tls-*` directives. [`crate::tls`] reads the files that they name.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use tokio_rustls::rustls::pki_types::ServerName;

use super::ciphers::{self, CipherPolicy};
use super::lines::{ConfigError, Line, integer, is_yes, port, value};
use super::types::Config;

/// `tls-auth-clients`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum AuthClients {
    /// `yes`: a client must present a certificate.
    #[default]
    Required,
    /// `optional`: a certificate is verified if the client presents one.
    Optional,
    /// `no`: no certificate is requested.
    No,
}

/// A certificate with its private key.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct KeyPair {
    /// PEM file: the certificate, then its chain.
    pub cert_file: Option<PathBuf>,
    /// PEM file: the private key.
    pub key_file: Option<PathBuf>,
    /// Password of an encrypted key.
    pub key_pass: Option<String>,
}

/// `tls-*` lines.
#[derive(Clone, PartialEq, Eq)]
pub struct TlsConfig {
    /// `tls-port`; 0 = no listener.
    pub port: u16,
    /// `tls-replication`: links to Redis servers and to other sentinels are TLS.
    pub replication: bool,
    /// `admin-tls`: the admin port speaks TLS.
    pub admin: bool,
    /// `tls-cert-file`, `tls-key-file`, `tls-key-file-pass`.
    pub server: KeyPair,
    /// `tls-client-cert-file`, `tls-client-key-file`, `tls-client-key-file-pass`.
    pub client: KeyPair,
    /// `tls-ca-cert-file`.
    pub ca_file: Option<PathBuf>,
    /// `tls-ca-cert-dir`.
    pub ca_dir: Option<PathBuf>,
    /// `tls-auth-clients`.
    pub auth_clients: AuthClients,
    /// `tls-expected-peer-name`: the certificate of a server or another sentinel must have one of these names.
    pub expected_names: Vec<ServerName<'static>>,
    /// `sentinel tls-verify-hostnames`: without expected names, it must have the name or IP that was dialled.
    pub verifies_hostnames: bool,
    /// The versions and suites that `tls-protocols`, `tls-ciphers` and `tls-ciphersuites` enable.
    pub cipher_policy: CipherPolicy,
    /// `tls-prefer-server-ciphers`.
    pub prefer_server_ciphers: bool,
    /// `tls-session-caching`.
    pub session_caching: bool,
    /// `tls-session-cache-size`; 0 selects the built-in maximum.
    pub session_cache_size: u32,
    /// `tls-session-cache-timeout`, in seconds.
    pub session_cache_timeout_s: u32,
    /// Errors of directives that leave no usable version or suite. As in Redis, they are fatal only if TLS is used.
    pub unusable: BTreeMap<String, ConfigError>,
}

impl Default for TlsConfig {
    /// Redis's defaults.
    fn default() -> Self {
        Self {
            port: 0,
            replication: false,
            admin: false,
            server: KeyPair::default(),
            client: KeyPair::default(),
            ca_file: None,
            ca_dir: None,
            auth_clients: AuthClients::Required,
            expected_names: Vec::new(),
            verifies_hostnames: false,
            cipher_policy: CipherPolicy::default(),
            prefer_server_ciphers: false,
            session_caching: true,
            session_cache_size: 20_480,
            session_cache_timeout_s: 300,
            unusable: BTreeMap::new(),
        }
    }
}

impl TlsConfig {
    /// Whether any port or link uses TLS. As in Redis, the certificate files are read only then.
    #[must_use]
    pub fn is_used(&self) -> bool {
        self.port != 0 || self.replication || self.admin
    }

    /// Resolves relative paths against `dir`.
    pub(in crate::config) fn resolve(&mut self, dir: &Path) {
        let paths = [
            &mut self.server.cert_file,
            &mut self.server.key_file,
            &mut self.client.cert_file,
            &mut self.client.key_file,
            &mut self.ca_file,
            &mut self.ca_dir,
        ];
        for path in paths.into_iter().flatten() {
            *path = dir.join(&*path);
        }
    }
}

/// Applies one line. Returns false if it is not a TLS directive.
pub(in crate::config) fn apply(config: &mut Config, line: &Line) -> Result<bool, ConfigError> {
    let directive = line.words.first().map_or("", String::as_str);
    let tls = &mut config.tls;
    match directive {
        "tls-port" => tls.port = port(line)?,
        "tls-replication" => tls.replication = is_yes(line)?,
        // Validated but ignored: it applies only to Redis Cluster.
        "tls-cluster" => drop(is_yes(line)?),
        "tls-cert-file" => tls.server.cert_file = path(line)?,
        "tls-key-file" => tls.server.key_file = path(line)?,
        "tls-key-file-pass" => tls.server.key_pass = text(line)?,
        "tls-client-cert-file" => tls.client.cert_file = path(line)?,
        "tls-client-key-file" => tls.client.key_file = path(line)?,
        "tls-client-key-file-pass" => tls.client.key_pass = text(line)?,
        "tls-ca-cert-file" => tls.ca_file = path(line)?,
        "tls-ca-cert-dir" => tls.ca_dir = path(line)?,
        "tls-auth-clients" => tls.auth_clients = auth_clients(line)?,
        "tls-prefer-server-ciphers" => tls.prefer_server_ciphers = is_yes(line)?,
        "tls-session-caching" => tls.session_caching = is_yes(line)?,
        "tls-session-cache-size" => tls.session_cache_size = number(line)?,
        "tls-session-cache-timeout" => tls.session_cache_timeout_s = number(line)?,
        "tls-protocols" => {
            let ignored = ciphers::set_protocols(&mut tls.cipher_policy, value(line)?);
            record_outcome(config, line, ignored);
        }
        "tls-ciphers" => {
            let ignored = ciphers::set_ciphers(&mut tls.cipher_policy, value(line)?);
            record_outcome(config, line, ignored);
        }
        "tls-ciphersuites" => {
            let ignored = ciphers::set_suites(&mut tls.cipher_policy, value(line)?);
            record_outcome(config, line, ignored);
        }
        "tls-groups" => {
            let ignored = ciphers::set_groups(&mut tls.cipher_policy, value(line)?);
            record_outcome(config, line, ignored);
        }
        "tls-expected-peer-name" => {
            let names = value(line)?
                .split_terminator(' ')
                .map(|name| name.to_owned().try_into());
            let remedy = "tls-expected-peer-name takes host names or IP addresses, separated by one space";
            tls.expected_names = names.collect::<Result<_, _>>().map_err(|_| line.error(remedy))?;
        }
        "tls-dh-params-file" => {
            if path(line)?.is_some() {
                let text = "has no effect: only ciphers with elliptic curves are offered, which need no such parameters";
                record_outcome(config, line, Ok(Some(text.to_owned())));
            }
        }
        _ => return Ok(false),
    }
    Ok(true)
}

/// Records a warning for a partly supported value, or defers the error for an unusable one to [`finish`].
fn record_outcome(config: &mut Config, line: &Line, outcome: Result<Option<String>, String>) {
    let directive = line.words.first().cloned().unwrap_or_default();
    // A later line overrides an earlier one's error.
    config.tls.unusable.remove(&directive);
    match outcome {
        Ok(None) => {}
        Ok(Some(text)) => config.warnings.push(format!(
            "{}, line {}: '{directive}' {text}",
            line.file, line.number
        )),
        Err(reason) => {
            config.tls.unusable.insert(directive, line.error(reason));
        }
    }
}

/// Runs after the last line. Deferred errors are fatal if TLS is used, and otherwise become warnings.
pub(in crate::config) fn finish(config: &mut Config) -> Result<(), ConfigError> {
    let unusable = std::mem::take(&mut config.tls.unusable);
    let first = unusable.values().min_by_key(|error| error.line);
    if let Some(error) = first.filter(|_| config.tls.is_used()) {
        return Err(error.clone());
    }
    let warnings = unusable
        .values()
        .map(|error| format!("{error} (ignored without TLS)"));
    config.warnings.extend(warnings);
    Ok(())
}

fn text(line: &Line) -> Result<Option<String>, ConfigError> {
    let text = value(line)?;
    Ok((!text.is_empty()).then(|| text.to_owned()))
}

fn path(line: &Line) -> Result<Option<PathBuf>, ConfigError> {
    Ok(text(line)?.map(PathBuf::from))
}

fn number(line: &Line) -> Result<u32, ConfigError> {
    Ok(u32::try_from(integer(line, 0, i64::from(i32::MAX))?).unwrap_or(0))
}

fn auth_clients(line: &Line) -> Result<AuthClients, ConfigError> {
    match value(line)?.to_ascii_lowercase().as_str() {
        "yes" => Ok(AuthClients::Required),
        "no" => Ok(AuthClients::No),
        "optional" => Ok(AuthClients::Optional),
        _ => Err(line.error("argument(s) must be one of the following: no, yes, optional")),
    }
}

impl std::fmt::Debug for KeyPair {
    /// Masks the password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyPair")
            .field("cert_file", &self.cert_file)
            .field("key_file", &self.key_file)
            .field("key_pass", &self.key_pass.as_ref().map(|_| "******"))
            .finish()
    }
}

impl std::fmt::Debug for TlsConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsConfig")
            .field("port", &self.port)
            .field("replication", &self.replication)
            .field("server", &self.server)
            .field("client", &self.client)
            .field("ca_file", &self.ca_file)
            .field("ca_dir", &self.ca_dir)
            .field("auth_clients", &self.auth_clients)
            .finish_non_exhaustive()
    }
}
