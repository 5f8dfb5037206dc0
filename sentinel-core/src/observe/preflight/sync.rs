//! Checks a survey of a group's servers against the assumptions of `durability sync`, and creates the first ledger of a suitable
//! group. A *survey* queries each server's settings and state over a new connection. `model::durability` defines ledger and stray.

use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::types::HostPort;

use crate::commit::Group;
use crate::model::durability::{Ledger, Receipt, Receipts};
use crate::model::fitness::Defects;

use super::master::MasterSettings;
use super::{Access, Finding, Surveyed};

const REQUIRED_COMMANDS: [&str; 6] = [
    "MULTI",
    "SLAVEOF",
    "INFO",
    "CLIENT KILL",
    "CLIENT PAUSE",
    "CLIENT UNPAUSE",
];

/// A server's `appendfsync`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fsync {
    /// It has an AOF, and syncs each write before it replies or replicates.
    Always,
    /// Any other setting.
    Weaker,
}

impl Fsync {
    /// `None` if the master did not report its settings.
    pub(crate) fn of_master(group: &Group, servers: &[Surveyed]) -> Option<Self> {
        let master = servers
            .iter()
            .find(|server| server.address == group.address && !server.config.is_empty())?;
        match master.has_config("appendonly", "yes") && master.has_config("appendfsync", "always") {
            true => Some(Self::Always),
            false => Some(Self::Weaker),
        }
    }
}

/// What a regular survey has shown.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Survey {
    /// The guarantee was in force when it began.
    pub was_in_force: bool,
    /// The problems that it found.
    pub findings: Vec<Finding>,
    /// The master's setting, when it last reported one.
    pub master_fsync: Option<Fsync>,
    /// The master's settings, when it last answered.
    pub master: Option<MasterSettings>,
    /// Why the master's AOF cannot be trusted.
    pub aof_doubt: Option<super::trusted_aof::AofDoubt>,
}

impl Survey {
    /// `group` is the group as it was when the survey began.
    #[must_use]
    pub fn of(group: &Group, servers: &[Surveyed], findings: Vec<Finding>) -> Self {
        Self {
            was_in_force: group.ledger.is_some(),
            findings,
            master_fsync: Fsync::of_master(group, servers),
            master: MasterSettings::of(group, servers),
            aof_doubt: super::trusted_aof::AofDoubt::of_master(group, servers),
        }
    }

    pub(crate) fn update(&mut self, later: Self) {
        *self = Self {
            master_fsync: later.master_fsync.or(self.master_fsync),
            master: later.master.or(self.master),
            ..later
        };
    }
}

/// A reason why a group is unsuitable.
pub fn finding(about: &impl ToString, what: impl Into<String>, remedy: impl Into<String>) -> Finding {
    Finding::new(
        "sync-unsuitable",
        about,
        what,
        "durability sync cannot guarantee confirmed writes",
        remedy,
    )
}

/// Settings and permissions that break the guarantee. A server that is down, busy or loading has none.
#[must_use]
pub fn faults(group: &Group, servers: &[Surveyed]) -> Vec<Finding> {
    let mut found = Vec::new();
    for server in servers.iter().filter(|server| server.access == Access::Open) {
        let mut add = |what: &str, remedy: &str| found.push(finding(&server.address, what, remedy));
        if server
            .version
            .split('.')
            .next()
            .and_then(|major| major.parse::<u32>().ok())
            .is_some_and(|major| major < 7)
        {
            add(
                &format!("it runs version {}", server.version),
                "upgrade to Redis 7.0 or later, or to Valkey",
            );
        }
        for (command, error) in server
            .refused
            .iter()
            .filter(|(command, _)| REQUIRED_COMMANDS.contains(&command.as_str()))
        {
            if error.starts_with("NOPERM") || error.starts_with("ERR") {
                add(
                    &format!("it refuses {command}"),
                    &format!(
                        "ACL SETUSER <auth-user> +{}",
                        command.to_lowercase().replace(' ', "|")
                    ),
                );
            }
        }
        for (option, needed) in [("replica-read-only", "yes"), ("repl-diskless-load", "disabled")] {
            if let Some(value) = server.config.get(option).filter(|value| *value != needed) {
                add(
                    &format!("its {option} is {value}"),
                    &format!("set '{option} {needed}' in its file and with CONFIG SET"),
                );
            }
        }
        if server.report.role == Some(ReportedRole::Replica)
            && server.report.unexpected_error_replies > Some(0)
        {
            add(
                "it acknowledged commands that it could not apply; see its log",
                "upgrade it to the master's version, and restart it without its data files",
            );
        }
        // A stray keeps replicating from the former master, whose acknowledgements do not include it.
        let strays = group
            .ledger
            .as_ref()
            .map_or(0, |ledger| ledger.strays_of(&server.address).count());
        if server.report.master_link_up == Some(true) && server.report.replicas.len() > strays {
            add("it has a replica of its own", "detach the chained replica");
        }
    }
    found
}

/// The code of a finding that weakens the guarantee without breaking it.
pub(crate) const DEGRADED: &str = "sync-degraded";
/// The code of the finding that a master must be replaced because it cannot confirm.
pub(crate) const UNCONFIRMED: &str = "sync-unconfirmed";
/// The findings about a server that only the monitors' old connections reach.
pub(crate) const NO_CONNECTION: &str = "it accepts no new connections from this sentinel";
const NO_LOGIN: &str = "it rejects new logins of the sentinels";
/// A replica counts as silent after this long. It acknowledges once a second, so this leaves time for a stall.
pub const SILENT_S: i64 = 5;

pub(crate) fn weakness(about: &impl ToString, what: impl Into<String>, remedy: impl Into<String>) -> Finding {
    Finding::new(
        DEGRADED,
        about,
        what,
        "another failure may stop the group",
        remedy,
    )
}

/// What would stop a failover although the monitors' old connections still work. Each survey logs in anew.
#[must_use]
pub fn weaknesses(group: &Group, servers: &[Surveyed]) -> Vec<Finding> {
    let mut found = Vec::new();
    for Surveyed {
        address,
        access,
        report,
        ..
    } in servers
    {
        if matches!(access, Access::Denied(_)) {
            found.push(weakness(
                address,
                NO_LOGIN,
                format!(
                    "correct its password, or auth-user and auth-pass with SENTINEL SET {}",
                    group.name
                ),
            ));
        }
        if matches!(access, Access::Failed(_)) && *address != group.address {
            found.push(weakness(
                address,
                NO_CONNECTION,
                "check the firewall and its maxclients",
            ));
        }
        if Defects::of(report).cannot_save && *address != group.address {
            found.push(weakness(
                address,
                "it cannot save, so it would refuse writes as a master",
                "free or repair its disk, then run BGSAVE",
            ));
        }
        let silent = report.attached.iter().filter(|replica| {
            *address == group.address && replica.online == Some(true) && replica.lag_s >= Some(SILENT_S)
        });
        found.extend(silent.map(|replica| {
            weakness(
                &replica.address,
                "its acknowledgements do not reach the master",
                "repair the network between it and the master",
            )
        }));
    }
    found.extend(cannot_confirm(group, servers).then(|| {
        Finding::new(
            UNCONFIRMED,
            &group.address,
            "no sync replica acknowledges its writes",
            "clients get no replies",
            "repair its links to the replicas, or let the sentinels replace it",
        )
    }));
    found
}

/// All sync replicas answer, none is copying, and none has acknowledged for `down-after-milliseconds`.
fn cannot_confirm(group: &Group, servers: &[Surveyed]) -> bool {
    let report = |address: &HostPort| {
        servers
            .iter()
            .find(|server| server.address == *address)
            .map(|server| &server.report)
    };
    let Some((ledger, master)) = group.ledger.as_ref().zip(report(&group.address)) else {
        return false;
    };
    let limit_s = Some(
        i64::try_from(group.options.down_after_ms.div_ceil(1_000))
            .unwrap_or(i64::MAX)
            .max(SILENT_S),
    );
    let is_cut_off = |replica: &InstanceReport| {
        let is_link_dead = match replica.master_link_up {
            // It has not noticed yet, but the master reports its lag.
            Some(true) => !master.attached.is_empty(),
            _ => replica.master_link_down_since_s >= limit_s,
        };
        // A replica whose master port is 0 is parked, so its link is down on purpose.
        is_link_dead && replica.master_sync_in_progress == Some(false) && replica.master_port != Some(0)
    };
    master.role == Some(ReportedRole::Master)
        && master.run_id.as_ref() == Some(&ledger.master)
        && master
            .attached
            .iter()
            .all(|replica| replica.online == Some(true) && replica.lag_s >= limit_s)
        && !ledger.replicas.is_empty()
        && ledger
            .replicas
            .keys()
            .all(|server| report(server).is_some_and(is_cut_off))
}

/// The first ledger of a suitable group.
///
/// # Errors
/// Everything that makes the group unsuitable.
pub fn enable(group: &Group, servers: &[Surveyed], min_replicas: usize) -> Result<Ledger, Vec<Finding>> {
    let name = &group.name;
    let (mut found, mut receipts) = (faults(group, servers), Receipts::new());
    let master = servers
        .iter()
        .find(|server| server.address == group.address)
        .map(|server| &server.report)
        .filter(|master| master.role == Some(ReportedRole::Master));
    if group.replicas.len() < min_replicas {
        found.push(finding(
            name,
            "it has fewer than two replicas",
            "attach another replica",
        ));
    }
    if !group.lineage.protected.is_empty() || group.lineage.parked.is_some() {
        found.push(finding(
            name,
            "a server is protected or parked",
            "resolve that first; see 'sentinelctl why'",
        ));
    }
    for server in servers {
        let (address, report) = (&server.address, &server.report);
        let mut add = |what: &str, remedy: &str| found.push(finding(address, what, remedy));
        let Some(receipt) = Receipt::of(report) else {
            add(
                "it does not answer",
                &format!("start it, or forget it with 'sentinelctl declare-destroyed {name} {address}'"),
            );
            continue;
        };
        if !server.config.contains_key("repl-diskless-load") {
            add(
                "its settings cannot be read",
                "ACL SETUSER <auth-user> +config|get",
            );
        }
        if server.has_config("replica-priority", "0") {
            add("it has priority 0", "CONFIG SET replica-priority 100");
        }
        if *address == group.address {
            if report.replicas.len() > group.replicas.len() {
                add(
                    "it has an unknown replica",
                    "detach that replica, or wait until the sentinels list it",
                );
            }
        } else if report.master_link_up != Some(true)
            || master.is_none_or(|master| master.replid != report.replid)
        {
            add(
                "it is not attached to the master",
                "wait until it has synchronised",
            );
        }
        if receipts.values().any(|other| other.run_id == receipt.run_id) {
            add(
                "it is known under two addresses",
                &format!("SENTINEL RESET {name}"),
            );
        }
        receipts.insert(address.clone(), receipt);
    }
    match receipts.remove(&group.address) {
        Some(master) if found.is_empty() => Ok(Ledger::new(&master, &receipts)),
        _ => Err(found),
    }
}
