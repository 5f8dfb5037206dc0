//! Defines the per-master options. The [`OPTIONS`] table gives each option's name, type and accessor. It drives `SENTINEL SET`,
//! reading and rewriting the configuration file, the `+set` event and the admin API.
//!
//! `rename-command` takes two names and may be given many times; it has no row.

use std::collections::BTreeMap;
use std::mem::discriminant;

use serde::{Deserialize, Serialize};

use super::stored::Stored;
use super::write_fence::Fence;

use OptionChange as C;

/// The default `data-grace`, which gives a host half a minute to reboot.
pub const DATA_GRACE_MS: u64 = 30_000;

/// Per-master options, validated when the command is built and again by `apply`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct GroupOptions {
    /// `quorum` argument of `sentinel monitor`: sentinels that must agree for ODOWN. At least 1.
    pub odown_quorum: u32,
    /// `down-after-milliseconds`, > 0.
    pub down_after_ms: u64,
    /// `failover-timeout`, > 0.
    pub failover_timeout_ms: u64,
    /// `parallel-syncs`, > 0.
    pub parallel_syncs: u32,
    /// `auth-user`; used only together with a password.
    pub auth_user: Option<String>,
    /// `auth-pass`.
    pub auth_pass: Option<String>,
    /// `crash-down-after-milliseconds`; 0 = off.
    pub crash_down_after_ms: u64,
    /// `replica-witness`: replicas that still receive data hold a failover back.
    pub replica_witness: bool,
    /// `data-grace`: the longest wait for an unreachable server that may have more data. 0 turns off data rules 1 to 4 in
    /// docs/DATA.md, which matches Redis Sentinel.
    pub data_grace_ms: u64,
    /// `data-park`: a restarted master is made read-only while an unreachable server may have more data.
    pub data_park: bool,
    /// `notification-script`.
    pub notification_script: Option<String>,
    /// `client-reconfig-script`.
    pub client_reconfig_script: Option<String>,
    /// `master-reboot-down-after-period`; 0 = off.
    pub master_reboot_down_after_ms: u64,
    /// `rename-command`, upper-case original to the name used on data nodes.
    pub rename_commands: BTreeMap<String, String>,
    /// `auto-failover`: if false, only an operator can start a failover.
    pub auto_failover: bool,
    /// `forget-replicas-after`: a replica is forgotten once it has been unreachable for this many milliseconds; 0 = never.
    pub forget_replicas_after_ms: u64,
    /// `durability sync` is configured. It takes effect once `Group::ledger` is set.
    pub is_sync: bool,
    /// `fence-isolated-master`.
    pub fence: Fence,
    /// `trust-aof`: under `durability sync`, the master's AOF can prove that it has every confirmed write.
    pub trusts_aof: bool,
    /// Not an option: a client's `SENTINEL MONITOR` added the master. It may then have only its name in common with a master in a
    /// sentinel's file, so it does not get that file's login.
    pub is_from_client: bool,
}

impl GroupOptions {
    /// Whether the edit of a file applies to the login, if the file had this `auth-pass` before. A client that has set the same
    /// one has shown that its master is the file's.
    #[must_use]
    pub fn follows_login_of(&self, previous: Option<&str>) -> bool {
        !self.is_from_client || self.auth_pass.as_deref() == previous
    }

    /// Sentinel's defaults with the given quorum argument.
    #[must_use]
    pub fn with_quorum(odown_quorum: u32) -> Self {
        Self {
            odown_quorum,
            down_after_ms: 30_000,
            failover_timeout_ms: 180_000,
            parallel_syncs: 1,
            auth_user: None,
            auth_pass: None,
            crash_down_after_ms: 0,
            replica_witness: true,
            data_grace_ms: DATA_GRACE_MS,
            data_park: false,
            notification_script: None,
            client_reconfig_script: None,
            master_reboot_down_after_ms: 0,
            rename_commands: BTreeMap::new(),
            auto_failover: true,
            forget_replicas_after_ms: 0,
            is_sync: false,
            fence: Fence::Auto,
            trusts_aof: false,
            is_from_client: false,
        }
    }

    /// Whether the sentinels manage the servers' `min-replicas-to-write`.
    #[must_use]
    pub fn fences_master(&self) -> bool {
        self.fence == Fence::Yes
    }

    /// Whether two options exclude each other.
    #[must_use]
    pub fn has_conflict(&self) -> bool {
        self.fences_master() && self.is_sync
    }
}

impl std::fmt::Debug for GroupOptions {
    /// Passwords never reach a log.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GroupOptions")
            .field("odown_quorum", &self.odown_quorum)
            .field("down_after_ms", &self.down_after_ms)
            .field("failover_timeout_ms", &self.failover_timeout_ms)
            .field("parallel_syncs", &self.parallel_syncs)
            .field("auth_user", &self.auth_user)
            .field("auth_pass", &self.auth_pass.as_ref().map(|_| "******"))
            .field("crash_down_after_ms", &self.crash_down_after_ms)
            .finish_non_exhaustive()
    }
}
/// One changed option, as `SENTINEL SET` or an edited line of the file gives it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OptionChange {
    /// `quorum`.
    OdownQuorum(u32),
    /// `down-after-milliseconds`.
    DownAfterMs(u64),
    /// `failover-timeout`.
    FailoverTimeoutMs(u64),
    /// `parallel-syncs`.
    ParallelSyncs(u32),
    /// `auth-user`; `None` = unset.
    AuthUser(Option<String>),
    /// `auth-pass`; `None` = unset.
    AuthPass(Option<String>),
    /// `crash-down-after-milliseconds`; 0 = off.
    CrashDownAfterMs(u64),
    /// `replica-witness`.
    ReplicaWitness(bool),
    /// `data-grace`, in milliseconds; 0 behaves like Redis Sentinel.
    DataGraceMs(u64),
    /// `data-park`.
    DataPark(bool),
    /// `notification-script`; `None` = unset.
    NotificationScript(Option<String>),
    /// `client-reconfig-script`; `None` = unset.
    ClientReconfigScript(Option<String>),
    /// `master-reboot-down-after-period`; 0 = off.
    MasterRebootDownAfterMs(u64),
    /// `rename-command OLD NEW`. Equal names, ignoring case, undo the renaming.
    RenameCommand(String, String),
    /// `auto-failover`.
    AutoFailover(bool),
    /// `forget-replicas-after`, milliseconds; 0 = never.
    ForgetReplicasAfterMs(u64),
    /// `durability`: whether it is `sync`.
    Durability(bool),
    /// `fence-isolated-master`.
    FenceMaster(Fence),
    /// `trust-aof`.
    TrustAof(bool),
}
/// The type of an option's value, with the constructor of its `OptionChange`.
#[derive(Debug, Clone, Copy)]
pub enum ValueKind {
    /// Milliseconds, with this minimum.
    Ms(u64, fn(u64) -> OptionChange),
    /// A number of at least 1.
    Count(fn(u32) -> OptionChange),
    /// `yes` or `no`.
    YesNo(fn(bool) -> OptionChange),
    /// `sync` or `async`.
    SyncAsync(fn(bool) -> OptionChange),
    /// `auto`, `yes` or `no`.
    AutoYesNo(fn(Fence) -> OptionChange),
    /// A string; an empty one unsets the option.
    Text(fn(Option<String>) -> OptionChange),
    /// Like `Text`, but masked in output.
    Secret(fn(Option<String>) -> OptionChange),
    /// The path of a program; an empty one unsets it. Each sentinel may have its own.
    Script(fn(Option<String>) -> OptionChange),
}

/// The description of one option.
#[derive(Debug, Clone, Copy)]
pub struct OptionRow {
    /// Its name, in lower case.
    pub name: &'static str,
    /// Its description in the manual.
    pub help: &'static str,
    /// An accepted alias.
    pub alias: Option<&'static str>,
    /// The type of its value.
    pub kind: ValueKind,
    /// The option is an extension that Redis Sentinel lacks.
    pub is_extension: bool,
    read: fn(&GroupOptions) -> OptionChange,
}

/// Displayed instead of a password.
pub const MASK: &str = "******";

/// The name of the quorum option. In the file it is an argument of `sentinel monitor`, and has no line of its own.
pub const QUORUM: &str = "quorum";

const fn row(
    name: &'static str,
    help: &'static str,
    kind: ValueKind,
    read: fn(&GroupOptions) -> OptionChange,
) -> OptionRow {
    OptionRow {
        name,
        help,
        alias: None,
        kind,
        is_extension: false,
        read,
    }
}

const fn extension(
    name: &'static str,
    help: &'static str,
    kind: ValueKind,
    read: fn(&GroupOptions) -> OptionChange,
) -> OptionRow {
    OptionRow {
        is_extension: true,
        ..row(name, help, kind, read)
    }
}

/// All options, in the order in which Sentinel writes them.
pub const OPTIONS: [OptionRow; 18] = [
    row(
        QUORUM,
        "Sentinels that must agree that the master is down",
        ValueKind::Count(C::OdownQuorum),
        |o| C::OdownQuorum(o.odown_quorum),
    ),
    row(
        "down-after-milliseconds",
        "Silence after which a sentinel considers a server down",
        ValueKind::Ms(1, C::DownAfterMs),
        |o| C::DownAfterMs(o.down_after_ms),
    ),
    row(
        "failover-timeout",
        "Time limit of one failover attempt",
        ValueKind::Ms(1, C::FailoverTimeoutMs),
        |o| C::FailoverTimeoutMs(o.failover_timeout_ms),
    ),
    row(
        "parallel-syncs",
        "Replicas that are attached to a new master at the same time",
        ValueKind::Count(C::ParallelSyncs),
        |o| C::ParallelSyncs(o.parallel_syncs),
    ),
    row(
        "notification-script",
        "Program to run for each warning event",
        ValueKind::Script(C::NotificationScript),
        |o| C::NotificationScript(o.notification_script.clone()),
    ),
    row(
        "client-reconfig-script",
        "Program to run when the master's address changes",
        ValueKind::Script(C::ClientReconfigScript),
        |o| C::ClientReconfigScript(o.client_reconfig_script.clone()),
    ),
    row(
        "auth-pass",
        "Password for the servers. One that needs no password is still monitored",
        ValueKind::Secret(C::AuthPass),
        |o| C::AuthPass(o.auth_pass.clone()),
    ),
    row(
        "auth-user",
        "ACL user for the servers",
        ValueKind::Text(C::AuthUser),
        |o| C::AuthUser(o.auth_user.clone()),
    ),
    OptionRow {
        alias: Some("primary-reboot-down-after-period"),
        ..row(
            "master-reboot-down-after-period",
            "A restarted master that is still loading after this time is down; 0 disables it",
            ValueKind::Ms(0, C::MasterRebootDownAfterMs),
            |o| C::MasterRebootDownAfterMs(o.master_reboot_down_after_ms),
        )
    },
    extension(
        "crash-down-after-milliseconds",
        "Shorter timeout for a master whose process or container has crashed; 0 disables it",
        ValueKind::Ms(0, C::CrashDownAfterMs),
        |o| C::CrashDownAfterMs(o.crash_down_after_ms),
    ),
    extension(
        "replica-witness",
        "Do not fail over while replicas still receive from the master",
        ValueKind::YesNo(C::ReplicaWitness),
        |o| C::ReplicaWitness(o.replica_witness),
    ),
    extension(
        "data-grace",
        "Longest wait for an unreachable server that may have more data; 0 disables data rules 1 to 4",
        ValueKind::Ms(0, C::DataGraceMs),
        |o| C::DataGraceMs(o.data_grace_ms),
    ),
    extension(
        "data-park",
        "Make a restarted master read-only while an unreachable server may have more data, even if it is not empty",
        ValueKind::YesNo(C::DataPark),
        |o| C::DataPark(o.data_park),
    ),
    extension(
        "auto-failover",
        "With `no`, only an operator starts a failover",
        ValueKind::YesNo(C::AutoFailover),
        |o| C::AutoFailover(o.auto_failover),
    ),
    extension(
        "forget-replicas-after",
        "Forget unreachable replicas; 0 is never. A forgotten former master is not demoted if it returns",
        ValueKind::Ms(0, C::ForgetReplicasAfterMs),
        |o| C::ForgetReplicasAfterMs(o.forget_replicas_after_ms),
    ),
    extension(
        "durability",
        "With `sync`, no failover loses a confirmed write",
        ValueKind::SyncAsync(C::Durability),
        |o| C::Durability(o.is_sync),
    ),
    extension(
        "fence-isolated-master",
        "Under `async`, a sentinel pauses a master that is cut off with it, or replaced. `yes` also manages `min-replicas-to-write`",
        ValueKind::AutoYesNo(C::FenceMaster),
        |o| C::FenceMaster(o.fence),
    ),
    extension(
        "trust-aof",
        "Under `sync`, resume from the master's AOF after all servers have restarted",
        ValueKind::YesNo(C::TrustAof),
        |o| C::TrustAof(o.trusts_aof),
    ),
];

/// Looks up an option by its lower-case name or alias.
#[must_use]
pub fn option_named(name: &str) -> Option<&'static OptionRow> {
    OPTIONS
        .iter()
        .find(|row| row.name == name || row.alias == Some(name))
}

impl OptionRow {
    /// Whether the value is a string, and so needs a length limit.
    #[must_use]
    pub fn is_text(&self) -> bool {
        match self.kind {
            ValueKind::Text(_) | ValueKind::Secret(_) | ValueKind::Script(_) => true,
            ValueKind::Ms(..)
            | ValueKind::Count(_)
            | ValueKind::YesNo(_)
            | ValueKind::AutoYesNo(_)
            | ValueKind::SyncAsync(_) => false,
        }
    }

    /// Returns this option's value in `options`, as the change that would set it.
    #[must_use]
    pub fn value_in(&self, options: &GroupOptions) -> OptionChange {
        (self.read)(options)
    }

    /// Whether this option must be positive but is 0 in `options`.
    pub(super) fn is_invalid_zero(&self, options: &GroupOptions) -> bool {
        match self.kind {
            ValueKind::Ms(least, change) => least > 0 && self.value_in(options) == change(0),
            ValueKind::Count(change) => self.value_in(options) == change(0),
            ValueKind::YesNo(_)
            | ValueKind::AutoYesNo(_)
            | ValueKind::SyncAsync(_)
            | ValueKind::Text(_)
            | ValueKind::Secret(_)
            | ValueKind::Script(_) => false,
        }
    }
}

impl OptionChange {
    /// Whether this is `auth-user` or `auth-pass`.
    #[must_use]
    pub fn is_login(&self) -> bool {
        matches!(self, Self::AuthUser(_) | Self::AuthPass(_))
    }

    /// The option's row in the table; `None` for `rename-command`.
    #[must_use]
    pub fn row(&self) -> Option<&'static OptionRow> {
        let defaults = GroupOptions::with_quorum(1);
        OPTIONS
            .iter()
            .find(|row| discriminant(&row.value_in(&defaults)) == discriminant(self))
    }

    /// Returns the same option with its value in `options`.
    #[must_use]
    pub fn value_in(&self, options: &GroupOptions) -> Self {
        match (self, self.row()) {
            (Self::RenameCommand(old, _), _) => {
                let old = old.to_ascii_uppercase();
                let new = options.rename_commands.get(&old).unwrap_or(&old).clone();
                Self::RenameCommand(old, new)
            }
            (_, Some(row)) => row.value_in(options),
            (other, None) => other.clone(),
        }
    }

    /// Masks a password. The result still shows whether one is set.
    #[must_use]
    pub fn without_secret(&self) -> Self {
        match self.row().map(|row| row.kind) {
            Some(ValueKind::Secret(change)) if *self != change(None) => change(Some(MASK.to_owned())),
            _ => self.clone(),
        }
    }

    /// Whether the value must be masked in output.
    #[must_use]
    pub fn is_secret(&self) -> bool {
        self.row()
            .is_some_and(|row| matches!(row.kind, ValueKind::Secret(_)))
    }

    /// Whether this is a password that has been masked.
    #[must_use]
    pub fn is_masked(&self) -> bool {
        self.is_secret() && self.value() == MASK
    }

    /// The value in the file's syntax, without quotes. Passwords are not masked.
    #[must_use]
    pub fn value(&self) -> String {
        match self {
            Self::OdownQuorum(n) | Self::ParallelSyncs(n) => n.to_string(),
            Self::DownAfterMs(n)
            | Self::FailoverTimeoutMs(n)
            | Self::CrashDownAfterMs(n)
            | Self::DataGraceMs(n)
            | Self::ForgetReplicasAfterMs(n)
            | Self::MasterRebootDownAfterMs(n) => n.to_string(),
            Self::ReplicaWitness(flag)
            | Self::DataPark(flag)
            | Self::AutoFailover(flag)
            | Self::TrustAof(flag) => if *flag { "yes" } else { "no" }.to_owned(),
            Self::FenceMaster(fence) => fence.name().to_owned(),
            Self::AuthUser(text)
            | Self::AuthPass(text)
            | Self::NotificationScript(text)
            | Self::ClientReconfigScript(text) => text.clone().unwrap_or_default(),
            Self::Durability(is_sync) => if *is_sync { "sync" } else { "async" }.to_owned(),
            Self::RenameCommand(old, new) => format!("{old} {new}"),
        }
    }

    /// Name and value(s) as the `+set` event shows them; passwords as `******`.
    #[must_use]
    pub fn event_text(&self) -> String {
        match self.row() {
            Some(row) if matches!(row.kind, ValueKind::Secret(_)) => format!("{} ******", row.name),
            Some(row) => format!("{} {}", row.name, self.value()),
            None => format!("rename-command {}", self.shown_value()),
        }
    }

    /// The value for logs and pages. A password is masked, and so is the name of a renamed command, which serves as one.
    #[must_use]
    pub fn shown_value(&self) -> String {
        match self {
            Self::RenameCommand(old, new) if !old.eq_ignore_ascii_case(new) => format!("{old} {MASK}"),
            _ if self.is_secret() => MASK.to_owned(),
            _ => self.value(),
        }
    }

    /// The option as arguments of `SENTINEL SET` in `redis-cli`, with `placeholder` instead of a secret.
    #[must_use]
    pub fn arguments(&self, placeholder: &str) -> String {
        let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"\"'\\".contains(&byte);
        let word = |text: &str| match !text.is_empty() && text.bytes().all(is_plain) {
            true => text.to_owned(),
            false => sentinel_proto::conf::quoted(text),
        };
        match (self, self.row()) {
            (Self::RenameCommand(old, new), _) if old.eq_ignore_ascii_case(new) => {
                format!("rename-command {0} {0}", word(old))
            }
            (Self::RenameCommand(old, _), _) => format!("rename-command {} {placeholder}", word(old)),
            (_, Some(row)) if self.is_secret() => format!("{} {placeholder}", row.name),
            (_, Some(row)) => format!("{} {}", row.name, word(&self.value())),
            (_, None) => self.event_text(),
        }
    }

    /// Applies the change to `options`.
    pub fn apply_to(&self, options: &mut GroupOptions) {
        match self.clone() {
            Self::OdownQuorum(n) => options.odown_quorum = n,
            Self::DownAfterMs(n) => options.down_after_ms = n,
            Self::FailoverTimeoutMs(n) => options.failover_timeout_ms = n,
            Self::ParallelSyncs(n) => options.parallel_syncs = n,
            Self::AuthUser(text) => options.auth_user = text,
            Self::AuthPass(text) => options.auth_pass = text,
            Self::CrashDownAfterMs(n) => options.crash_down_after_ms = n,
            Self::ReplicaWitness(flag) => options.replica_witness = flag,
            Self::DataGraceMs(n) => options.data_grace_ms = n,
            Self::Durability(flag) => options.is_sync = flag,
            Self::FenceMaster(fence) => options.fence = fence,
            Self::TrustAof(flag) => options.trusts_aof = flag,
            Self::DataPark(flag) => options.data_park = flag,
            Self::AutoFailover(flag) => options.auto_failover = flag,
            Self::ForgetReplicasAfterMs(n) => options.forget_replicas_after_ms = n,
            Self::NotificationScript(text) => options.notification_script = text,
            Self::ClientReconfigScript(text) => options.client_reconfig_script = text,
            Self::MasterRebootDownAfterMs(n) => options.master_reboot_down_after_ms = n,
            Self::RenameCommand(old, new) => {
                let old = old.to_ascii_uppercase();
                if old.eq_ignore_ascii_case(&new) {
                    options.rename_commands.remove(&old);
                } else {
                    options.rename_commands.insert(old, new);
                }
            }
        }
    }
}

impl std::fmt::Debug for OptionChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.event_text())
    }
}

#[cfg(test)]
#[path = "options_tests.rs"]
mod tests;
