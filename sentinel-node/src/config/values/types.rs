//! Defines `Config`, the parsed configuration that the rest of the process uses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;

pub use sentinel_core::clients::stale_reads::StaleReads;
use sentinel_core::commit::{GroupOptions, OptionChange};
use sentinel_proto::command::Renames;
use sentinel_proto::{HostPort, MasterName, SentinelId};

use super::access::AdminToken;
use super::acl::AclConfig;
use super::learned::Learned;
use super::limits::BufferLimits;
use super::log::{LogStyle, SyslogConfig};
use super::secret::Secret;
use super::tls::TlsConfig;

/// The default admin port is this far above the client port. A much larger offset would reach the ephemeral ports, from 32768,
/// which outgoing connections may hold.
pub(crate) const ADMIN_PORT_OFFSET: u16 = 1_000;

/// `loglevel`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum LogLevel {
    /// `debug`: everything.
    Debug,
    /// `verbose`.
    Verbose,
    /// `notice`.
    #[default]
    Notice,
    /// `warning`.
    Warning,
    /// `nothing`: the log is silent; events are still published.
    Nothing,
}

impl LogLevel {
    /// The value of `loglevel`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Verbose => "verbose",
            Self::Notice => "notice",
            Self::Warning => "warning",
            Self::Nothing => "nothing",
        }
    }

    /// Parses the value of `loglevel`, ignoring case.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "debug" => Some(Self::Debug),
            "verbose" => Some(Self::Verbose),
            "notice" => Some(Self::Notice),
            "warning" => Some(Self::Warning),
            "nothing" => Some(Self::Nothing),
            _ => None,
        }
    }
}

/// The settings for the process title that `ps` shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcTitle {
    /// `set-proc-title`.
    pub set: bool,
    /// `proc-title-template`.
    pub template: String,
}

impl Default for ProcTitle {
    fn default() -> Self {
        Self {
            set: true,
            template: "{title} {listen-addr} {server-mode}".to_owned(),
        }
    }
}

/// `supervised`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Supervised {
    /// `no`.
    #[default]
    No,
    /// `upstart`.
    Upstart,
    /// `systemd`.
    Systemd,
    /// `auto`: detected from the environment.
    Auto,
}

impl Supervised {
    /// Parses the value, ignoring case.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "no" => Some(Self::No),
            "upstart" => Some(Self::Upstart),
            "systemd" => Some(Self::Systemd),
            "auto" => Some(Self::Auto),
            _ => None,
        }
    }
}

/// One address of a `bind` line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BindAddress {
    /// `*`, `::*` or an address.
    pub host: String,
    /// Written with a leading `-`: an address that is not available is skipped.
    pub optional: bool,
}

impl BindAddress {
    fn new(host: &str, optional: bool) -> Self {
        Self {
            host: host.to_owned(),
            optional,
        }
    }
}

/// `admin-*` directives.
#[derive(Clone, PartialEq, Eq)]
pub struct AdminConfig {
    /// `admin-port`. `Some(0)` disables it. The default is `port` (or `tls-port`) + 1000, if that is a valid port.
    pub port: Option<u16>,
    /// `admin-bind`.
    pub bind: IpAddr,
    /// `admin-token`: a plain-text token with the admin role.
    pub token: Option<String>,
    /// `admin-access` lines.
    pub tokens: Vec<AdminToken>,
}

impl std::fmt::Debug for AdminConfig {
    /// Masks the token.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AdminConfig")
            .field("port", &self.port)
            .field("bind", &self.bind)
            .field("token", &self.token.as_ref().map(|_| "******"))
            .field("tokens", &self.tokens)
            .finish()
    }
}

/// The limits of the copies that this sentinel makes before it overwrites a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SetAsideLimits {
    /// `set-aside-max-size`: the size of all copies together; 0 = make none.
    pub max_bytes: u64,
    /// `set-aside-max-count`.
    pub max_count: usize,
    /// `set-aside-max-age`, in milliseconds.
    pub max_age_ms: u64,
    /// `set-aside-timeout`: how long one copy may delay its server, in milliseconds.
    pub timeout_ms: u64,
}

impl Default for SetAsideLimits {
    /// Half of the chart's volume, and a week.
    fn default() -> Self {
        Self {
            max_bytes: 512 * 1024 * 1024,
            max_count: 100,
            max_age_ms: 7 * 24 * 3_600 * 1_000,
            timeout_ms: 60_000,
        }
    }
}

/// Global `sentinel` lines.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct SentinelConfig {
    /// `myid`; normally absent: the identity lives in the data directory.
    pub myid: Option<SentinelId>,
    /// `announce-ip`.
    pub announce_ip: Option<String>,
    /// `announce-port`; `None` = `port`.
    pub announce_port: Option<u16>,
    /// `sentinel-user`.
    pub sentinel_user: Option<String>,
    /// `sentinel-pass`.
    pub sentinel_pass: Option<String>,
    /// `peer` lines in file order.
    pub peers: Vec<HostPort>,
    /// `outside-port`.
    pub outside_port: Option<u16>,
    /// The `outside-address` lines, by inside address.
    pub outside_addresses: std::collections::BTreeMap<HostPort, HostPort>,
    /// `stale-reads`.
    pub stale_reads: StaleReads,
    /// `rewrite-config yes` or `no`; `None` is `auto`.
    pub rewrite_config: Option<bool>,
    /// The program was started as `redis-sentinel` or `valkey-sentinel`, or with `--sentinel`.
    pub is_drop_in: bool,
    /// `auto-recover no`.
    pub forbids_auto_recover: bool,
    /// `election-timeout` in milliseconds, if it is set.
    pub election_timeout_ms: Option<u64>,
    /// The `set-aside-*` lines.
    pub set_aside: SetAsideLimits,
    /// `replay-switch`: a new `+switch-master` subscriber first receives each master's last switch.
    pub replay_switch: bool,
    /// `alone`: bootstrap a cluster and enable failover without waiting for other sentinels.
    pub alone: bool,
    /// `accept-moved-data`: accept a data directory that was created on another host or under another address.
    pub accept_moved_data: bool,
    /// `deny-scripts-reconfig`, default yes.
    pub deny_scripts_reconfig: bool,
    /// `resolve-hostnames`.
    pub resolve_hostnames: bool,
    /// `announce-hostnames`.
    pub announce_hostnames: bool,
    /// `current-epoch`, which Sentinel wrote at run time; 0 = no such line.
    pub current_epoch: u64,
}

impl std::fmt::Debug for SentinelConfig {
    /// Masks the password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SentinelConfig")
            .field("myid", &self.myid)
            .field("announce_ip", &self.announce_ip)
            .field("announce_port", &self.announce_port)
            .field("sentinel_user", &self.sentinel_user)
            .field("sentinel_pass", &self.sentinel_pass.as_ref().map(|_| "******"))
            .field("peers", &self.peers)
            .field("stale_reads", &self.stale_reads)
            .finish_non_exhaustive()
    }
}

/// A `sentinel monitor` line with all per-master lines of the same name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MasterConfig {
    /// The master's name.
    pub name: MasterName,
    /// Address in the `monitor` line.
    pub address: HostPort,
    /// All options, with defaults for those that the file omits. `odown_quorum` comes from the `monitor` line.
    pub options: GroupOptions,
    /// The options that the file sets explicitly, in file order.
    pub explicit_options: Vec<OptionChange>,
    /// The runtime state that an earlier rewrite saved in the file.
    pub learned: Learned,
}

/// The contents of the other files that a configuration names.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Included {
    /// The name and text of each file, by the pattern of its `include` line.
    pub(in crate::config) texts: BTreeMap<PathBuf, Vec<(String, String)>>,
    /// The password in each password file.
    pub passwords: BTreeMap<PathBuf, String>,
}

/// A whole `sentinel.conf`.
#[derive(Clone, PartialEq, Eq)]
pub struct Config {
    /// The file's absolute path; empty for a configuration built in a test.
    pub path: PathBuf,
    /// The data directory, if it is not in `dir`.
    pub data_beside_file: Option<PathBuf>,
    /// The main file's text as read, without included files.
    pub main_text: String,
    /// Further lines, from standard input and the command line.
    pub extra: String,
    /// The included files and password files, as read.
    pub included: Included,
    /// The absolute path of each password that comes from its own file.
    pub password_files: BTreeMap<Secret, PathBuf>,
    /// What does not come from the main file, and is therefore never written to it.
    pub supplied_elsewhere: BTreeSet<Secret>,
    /// `port`; 0 = no plain listener.
    pub port: u16,
    /// `bind`; empty = no TCP.
    pub bind: Vec<BindAddress>,
    /// `bind-source-addr`: the source address of all outgoing connections.
    pub bind_source: Option<IpAddr>,
    /// `unixsocket`, absolute after [`crate::config::load`].
    pub unixsocket: Option<PathBuf>,
    /// `unixsocketperm`; with `None`, the umask decides.
    pub unixsocketperm: Option<u32>,
    /// `tls-*` lines.
    pub tls: TlsConfig,
    /// `dir`, absolute after [`crate::config::load`]; the data directory is made in it.
    pub dir: PathBuf,
    /// `logfile`; `None` = stdout. Absolute after [`crate::config::load`].
    pub logfile: Option<PathBuf>,
    /// `loglevel`.
    pub loglevel: LogLevel,
    /// `log-format`, `log-timestamp-format`.
    pub log_style: LogStyle,
    /// `syslog-*`.
    pub syslog: SyslogConfig,
    /// `set-proc-title`, `proc-title-template`.
    pub proc_title: ProcTitle,
    /// `requirepass`.
    pub requirepass: Option<String>,
    /// `user` lines and `acl*` directives.
    pub acl: AclConfig,
    /// `protected-mode`, default no in sentinel mode.
    pub protected_mode: bool,
    /// `maxclients`.
    pub maxclients: u32,
    /// `timeout` in seconds; 0 = never.
    pub timeout_s: u32,
    /// `tcp-keepalive` in seconds; 0 = off.
    pub tcp_keepalive_s: u32,
    /// `tcp-backlog`.
    pub tcp_backlog: u32,
    /// The per-client buffer limits.
    pub limits: BufferLimits,
    /// `rename-command`.
    pub renames: Renames,
    /// `pidfile`, absolute after [`crate::config::load`].
    pub pidfile: Option<PathBuf>,
    /// `daemonize`.
    pub daemonize: bool,
    /// `supervised`.
    pub supervised: Supervised,
    /// Global `sentinel` lines.
    pub sentinel: SentinelConfig,
    /// `admin-*` lines.
    pub admin: AdminConfig,
    /// `admin-open-metrics`: `/metrics` needs no token. `None` means yes only for a data directory converted from the first release.
    pub open_metrics: bool,
    /// Monitored masters in file order.
    pub masters: Vec<MasterConfig>,
    /// Warnings to log at startup, such as for directives that have no effect.
    pub warnings: Vec<String>,
    /// The warnings about numbers such as `5s`, which `sentinelctl apply` treats as errors.
    pub misread_numbers: Vec<String>,
}

impl Config {
    /// Redis Sentinel's defaults, without any master.
    #[must_use]
    pub fn new() -> Self {
        Self {
            path: PathBuf::new(),
            data_beside_file: None,
            main_text: String::new(),
            extra: String::new(),
            included: Included::default(),
            password_files: BTreeMap::new(),
            supplied_elsewhere: BTreeSet::new(),
            port: 26_379,
            bind: vec![BindAddress::new("*", false), BindAddress::new("::*", true)],
            bind_source: None,
            unixsocket: None,
            unixsocketperm: None,
            tls: TlsConfig::default(),
            dir: PathBuf::from("."),
            logfile: None,
            loglevel: LogLevel::default(),
            log_style: LogStyle::default(),
            syslog: SyslogConfig::default(),
            proc_title: ProcTitle::default(),
            requirepass: None,
            acl: AclConfig::default(),
            protected_mode: false,
            maxclients: 10_000,
            timeout_s: 0,
            tcp_keepalive_s: 300,
            tcp_backlog: 511,
            limits: BufferLimits::default(),
            renames: Renames::none(),
            pidfile: None,
            daemonize: false,
            supervised: Supervised::No,
            sentinel: SentinelConfig {
                deny_scripts_reconfig: true,
                ..SentinelConfig::default()
            },
            open_metrics: false,
            admin: AdminConfig {
                port: None,
                bind: IpAddr::from([127, 0, 0, 1]),
                token: None,
                tokens: Vec::new(),
            },
            masters: Vec::new(),
            warnings: Vec::new(),
            misread_numbers: Vec::new(),
        }
    }

    /// Whether a master's `auth-pass` comes from its own file.
    #[must_use]
    pub fn has_password_file(&self, master: &MasterName) -> bool {
        self.password_files
            .contains_key(&Secret::AuthPass(master.to_string()))
    }

    /// The admin port in effect; `None` = no admin server.
    #[must_use]
    pub fn admin_port(&self) -> Option<u16> {
        match self.admin.port {
            Some(0) => None,
            Some(port) => Some(port),
            None if self.main_port() == 0 => None,
            None => self.main_port().checked_add(ADMIN_PORT_OFFSET),
        }
    }

    /// `port`, or `tls-port` if `port` is 0. It identifies this node on disk and in `INFO`.
    #[must_use]
    pub fn main_port(&self) -> u16 {
        if self.port == 0 { self.tls.port } else { self.port }
    }

    /// The port announced to sentinels and clients unless `announce-port` overrides it. With `tls-replication` this is
    /// `tls-port`, because sentinels then connect with TLS.
    #[must_use]
    pub fn announced_port(&self) -> u16 {
        if self.tls.replication && self.tls.port != 0 {
            self.tls.port
        } else {
            self.main_port()
        }
    }

    /// `raft-<port>`, normally in `dir`: everything this node keeps on disk.
    #[must_use]
    pub fn data_dir(&self) -> PathBuf {
        let in_dir = || self.dir.join(format!("raft-{}", self.main_port()));
        self.data_beside_file.clone().unwrap_or_else(in_dir)
    }
}

impl Default for Config {
    fn default() -> Self {
        Self::new()
    }
}

impl std::fmt::Debug for Config {
    /// Masks passwords.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Config")
            .field("path", &self.path)
            .field("port", &self.port)
            .field("bind", &self.bind)
            .field("tls", &self.tls)
            .field("dir", &self.dir)
            .field("logfile", &self.logfile)
            .field("requirepass", &self.requirepass.as_ref().map(|_| "******"))
            .field("sentinel", &self.sentinel)
            .field("admin", &self.admin)
            .field("masters", &self.masters)
            .finish_non_exhaustive()
    }
}
