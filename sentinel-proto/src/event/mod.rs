//! Builds events with exactly the names, levels and payloads of Redis Sentinel, and this project's extensions.
//!
//! An event is logged as `NAME PAYLOAD` and, unless it is a debug event, published on the channel of the same name.
//! A warning about an instance is also passed to the notification script.
//! Clients parse payloads by splitting at single spaces, so the formats must not change.

mod instance;
mod name;

use std::fmt;

pub use instance::InstanceRef;
pub use name::{EventName, Level};

use crate::info::ReportedRole;
use crate::types::{HostPort, MasterName, SentinelId};

/// One event, ready to log and publish.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The event's name, which is also its channel.
    pub name: EventName,
    /// What follows the name in the log, and the message on the channel.
    pub payload: String,
    /// Severity; debug events are logged but not published.
    pub level: Level,
    /// The group whose notification script may be called; `None` for events without an instance.
    pub master: Option<MasterName>,
    subject: Subject,
}

/// The structure of a payload, kept so that its addresses can be rewritten as host names or IP addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Subject {
    /// The payload has no addresses.
    Plain,
    /// `<instance>`, and what follows it.
    Instance(InstanceRef, String),
    /// `<master> ip <host> port <port> for <id>`.
    AddressSwitch(InstanceRef, HostPort, SentinelId),
    /// `<name> <old host> <old port> <new host> <new port>`.
    Switch(MasterName, HostPort, HostPort),
}

impl Subject {
    fn payload(&self) -> Option<String> {
        match self {
            Self::Plain => None,
            Self::Instance(instance, rest) if rest.is_empty() => Some(instance.to_string()),
            Self::Instance(instance, rest) => Some(format!("{instance} {rest}")),
            Self::AddressSwitch(master, address, id) => Some(format!(
                "{master} ip {} port {} for {id}",
                address.host, address.port
            )),
            Self::Switch(master, old, new) => Some(format!(
                "{master} {} {} {} {}",
                old.host, old.port, new.host, new.port
            )),
        }
    }
}

impl fmt::Display for Event {
    /// The log line's text: `+sdown master m 127.0.0.1 6379`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.payload)
    }
}

impl Event {
    fn new(name: EventName, payload: String, master: Option<&MasterName>) -> Self {
        Self {
            name,
            payload,
            level: name.level(),
            master: master.cloned(),
            subject: Subject::Plain,
        }
    }

    fn of(name: EventName, subject: Subject, master: &MasterName) -> Self {
        let payload = subject.payload().unwrap_or_default();
        Self {
            subject,
            ..Self::new(name, payload, Some(master))
        }
    }

    /// The instance that the event concerns, if any.
    #[must_use]
    pub fn instance(&self) -> Option<&InstanceRef> {
        match &self.subject {
            Subject::Instance(instance, _) => Some(instance),
            Subject::Plain | Subject::AddressSwitch(..) | Subject::Switch(..) => None,
        }
    }

    /// Maps the payload's addresses through `convert`, which translates between host names and IP addresses.
    #[must_use]
    pub fn map_addresses(self, convert: &dyn Fn(&HostPort) -> HostPort) -> Self {
        let subject = match self.subject {
            Subject::Plain => Subject::Plain,
            Subject::Instance(instance, rest) => Subject::Instance(instance.map_addresses(convert), rest),
            Subject::AddressSwitch(master, address, id) => {
                Subject::AddressSwitch(master.map_addresses(convert), convert(&address), id)
            }
            Subject::Switch(master, old, new) => Subject::Switch(master, convert(&old), convert(&new)),
        };
        Self {
            payload: subject.payload().unwrap_or(self.payload),
            subject,
            ..self
        }
    }

    /// Removes the text after `#`, which may name addresses. That of `+odown` does not, and clients may parse it.
    #[must_use]
    pub fn without_remark(mut self) -> Self {
        if let Subject::Instance(instance, rest) = &mut self.subject
            && rest.starts_with('#')
            && self.name != EventName::Odown
        {
            rest.clear();
            self.payload = instance.to_string();
        }
        self
    }

    /// Builds an event whose payload is only the instance, as most are.
    #[must_use]
    pub fn about(name: EventName, instance: &InstanceRef) -> Self {
        Self::with(name, instance, "")
    }

    fn with(name: EventName, instance: &InstanceRef, rest: &str) -> Self {
        let subject = Subject::Instance(instance.clone(), rest.to_owned());
        Self::of(name, subject, instance.master_name())
    }

    /// True when subscribers get it.
    #[must_use]
    pub fn is_published(&self) -> bool {
        self.level != Level::Debug
    }

    /// True when the master's notification script is called for it.
    #[must_use]
    pub fn calls_notification_script(&self) -> bool {
        self.level == Level::Warning && self.master.is_some()
    }

    /// `+monitor`: at start for each master, and after `SENTINEL MONITOR`.
    #[must_use]
    pub fn monitor(master: &InstanceRef, odown_quorum: u32) -> Self {
        Self::with(EventName::Monitor, master, &format!("quorum {odown_quorum}"))
    }

    /// `+set`: one applied pair of `SENTINEL SET`. The caller hides passwords.
    #[must_use]
    pub fn set(master: &InstanceRef, option: &str, values: &[&str]) -> Self {
        let rest = format!("{option} {}", values.join(" "));
        Self::with(EventName::Set, master, &rest)
    }

    /// `+sentinel-address-switch`: a known id at a new address.
    #[must_use]
    pub fn sentinel_address_switch(master: &InstanceRef, address: &HostPort, id: &SentinelId) -> Self {
        let subject = Subject::AddressSwitch(master.clone(), address.clone(), id.clone());
        Self::of(EventName::SentinelAddressSwitch, subject, master.master_name())
    }

    /// `+sentinel-address-update`: a sentinel's new address was also applied to `count` other masters.
    #[must_use]
    pub fn sentinel_address_update(sentinel: &InstanceRef, count: usize) -> Self {
        let rest = format!("{count} additional matching instances");
        Self::with(EventName::SentinelAddressUpdate, sentinel, &rest)
    }

    /// `+role-change` when the reported role agrees with the committed one, else `-role-change`.
    #[must_use]
    pub fn role_change(instance: &InstanceRef, reported: ReportedRole, agrees: bool) -> Self {
        let name = if agrees {
            EventName::RoleChange
        } else {
            EventName::RoleChangeWrong
        };
        let rest = format!("new reported role is {}", reported.wire());
        Self::with(name, instance, &rest)
    }

    /// `+odown`, with the number of agreeing sentinels and the quorum.
    #[must_use]
    pub fn odown(master: &InstanceRef, agreeing: usize, odown_quorum: u32) -> Self {
        let rest = format!("#quorum {agreeing}/{odown_quorum}");
        Self::with(EventName::Odown, master, &rest)
    }

    /// `+new-epoch`: the current epoch rose, for a failover of `master`.
    #[must_use]
    pub fn new_epoch(master: &MasterName, current_epoch: u64) -> Self {
        Self::new(EventName::NewEpoch, current_epoch.to_string(), Some(master))
    }

    /// `+vote-for-leader`: the failover leader of an epoch was committed.
    #[must_use]
    pub fn vote_for_leader(master: &MasterName, failover_leader: &SentinelId, failover_epoch: u64) -> Self {
        Self::new(
            EventName::VoteForLeader,
            format!("{failover_leader} {failover_epoch}"),
            Some(master),
        )
    }

    /// `+switch-master`, which tells clients the new address. Its five words do not include an instance type.
    #[must_use]
    pub fn switch_master(master: &MasterName, old: &HostPort, new: &HostPort) -> Self {
        let subject = Subject::Switch(master.clone(), old.clone(), new.clone());
        Self::of(EventName::SwitchMaster, subject, master)
    }

    /// `+durability` (extension): the new state of `durability sync`, and its causes.
    #[must_use]
    pub fn durability(instance: &InstanceRef, state: &str, causes: &str) -> Self {
        Self::with(EventName::Durability, instance, &format!("#{state}{causes}"))
    }

    /// `+safeguard` (extension): the new state of an option.
    #[must_use]
    pub fn safeguard(instance: &InstanceRef, option: &str, state: &str) -> Self {
        Self::with(EventName::Safeguard, instance, &format!("#{option} {state}"))
    }

    /// `+data-held` (extension): a server is not reconfigured, to protect its data. The payload names the remedy.
    #[must_use]
    pub fn data_held(instance: &InstanceRef, why: &str) -> Self {
        let rest = format!(
            "#{why}: it is not touched. To give its data up: SENTINEL ACCEPT-LOSS {}; to keep it, and give up what the \
             master has beside it, name its address, too",
            instance.master_name()
        );
        Self::with(EventName::DataHeld, instance, &rest)
    }

    /// `+set-aside` or `+set-aside-failed` (extensions). `summary` says what the server had, and where that is.
    #[must_use]
    pub fn set_aside(instance: &InstanceRef, is_saved: bool, summary: &str) -> Self {
        let master = instance.master_name();
        match is_saved {
            true => Self::with(
                EventName::SetAside,
                instance,
                &format!("#it {summary}. See 'sentinelctl set-aside {master}'"),
            ),
            false => Self::with(EventName::SetAsideFailed, instance, &format!("#it {summary}")),
        }
    }

    /// `+data-held` (extension) for a master that is down: the failover waits up to `grace_ms` for `servers`.
    #[must_use]
    pub fn data_awaited(master: &InstanceRef, servers: &[HostPort], grace_ms: u64) -> Self {
        let servers: Vec<String> = servers.iter().map(ToString::to_string).collect();
        let rest = format!(
            "#waiting for {}, which may hold more than any candidate, for at most {grace_ms} ms (data-grace)",
            servers.join(", ")
        );
        Self::with(EventName::DataHeld, master, &rest)
    }

    /// `+data-parked` (extension): a restarted master is read-only for up to `grace_ms`, as unreachable servers may have more data.
    #[must_use]
    pub fn data_parked(master: &InstanceRef, grace_ms: u64) -> Self {
        let rest = format!(
            "#servers that are away may hold more than it came back with: it is read-only until they are back, for at \
             most {grace_ms} ms (data-grace). To end it sooner: sentinelctl why {}",
            master.master_name()
        );
        Self::with(EventName::DataParked, master, &rest)
    }

    /// `+downtime` (extension) with its duration and reason, or `-downtime` if `seconds` is 0.
    #[must_use]
    pub fn downtime(server: &InstanceRef, seconds: u64, reason: &str) -> Self {
        let separator = if reason.is_empty() { "" } else { ": " };
        match seconds {
            0 => Self::about(EventName::DowntimeEnd, server),
            _ => Self::with(
                EventName::Downtime,
                server,
                &format!("#for {seconds} s{separator}{reason}"),
            ),
        }
    }

    /// `+replica-forgotten` (extension): a replica was removed after being unreachable for `after_ms`.
    #[must_use]
    pub fn replica_forgotten(replica: &InstanceRef, after_ms: u64) -> Self {
        let rest = format!(
            "#nobody has reached it for {after_ms} ms (forget-replicas-after); it is a replica again as soon as it follows the master"
        );
        Self::with(EventName::ReplicaForgotten, replica, &rest)
    }

    /// `+foreign-instance` (extension): a server is not reconfigured, because `evidence` shows that it is unrelated to the group.
    #[must_use]
    pub fn foreign_instance(instance: &InstanceRef, evidence: &str) -> Self {
        let rest = format!(
            "#{evidence}: it is not touched. If it belongs here, let it follow the master by hand (REPLICAOF); else \
             give it another address, then SENTINEL RESET"
        );
        Self::with(EventName::ForeignInstance, instance, &rest)
    }

    /// `+foreign-sentinel` (extension): a sentinel outside this cluster monitors the master, and its messages are ignored.
    #[must_use]
    pub fn foreign_sentinel(sentinel: &InstanceRef) -> Self {
        let rest = "#not of this group: its messages are ignored, but it may fail this master over by itself. Stop it, \
                    or its watch of this master";
        Self::with(EventName::ForeignSentinel, sentinel, rest)
    }

    /// `+settled` (extension): the given cluster has enabled failover for the master.
    #[must_use]
    pub fn failover_enabled(master: &MasterName, cluster_id: u64) -> Self {
        Self::of_cluster_id(EventName::FailoverEnabled, master, cluster_id)
    }

    /// `+suspended` or `-suspended` (extension). `other` is the ID of the other cluster that manages the master.
    #[must_use]
    pub fn suspended(master: &MasterName, other: u64, on: bool) -> Self {
        let name = if on {
            EventName::Suspended
        } else {
            EventName::SuspendedEnd
        };
        Self::of_cluster_id(name, master, other)
    }

    /// `+paused` or `-paused` (extension).
    #[must_use]
    pub fn paused(master: &MasterName, on: bool) -> Self {
        let name = if on {
            EventName::Paused
        } else {
            EventName::PausedEnd
        };
        Self::new(name, master.to_string(), Some(master))
    }

    /// `+failover-summary`. `fields` are `name=value` pairs. It is a warning, and so runs the script, only on the failover leader.
    #[must_use]
    pub fn failover_summary(master: &InstanceRef, fields: &str, is_leader: bool) -> Self {
        Self {
            level: if is_leader { Level::Warning } else { Level::Notice },
            ..Self::with(EventName::FailoverSummary, master, &format!("#{fields}"))
        }
    }

    fn of_cluster_id(name: EventName, master: &MasterName, cluster_id: u64) -> Self {
        Self::new(name, format!("{master} {cluster_id:016x}"), Some(master))
    }

    /// `+tilt`.
    #[must_use]
    pub fn tilt_entered() -> Self {
        Self::new(EventName::Tilt, "#tilt mode entered".to_owned(), None)
    }

    /// `-tilt`.
    #[must_use]
    pub fn tilt_exited() -> Self {
        Self::new(EventName::TiltEnd, "#tilt mode exited".to_owned(), None)
    }

    /// `+overload` (extension): this sentinel wakes up `lag_ms` late on average.
    #[must_use]
    pub fn overloaded(lag_ms: u64) -> Self {
        let payload = format!("#woken {lag_ms} ms late, servers that are well are asked less often");
        Self::new(EventName::Overload, payload, None)
    }

    /// `-overload` (extension).
    #[must_use]
    pub fn overload_ended() -> Self {
        Self::new(EventName::OverloadEnd, "#woken in time again".to_owned(), None)
    }

    /// `-script-error`; signal 99 and exit status 0 mean that the fork failed.
    #[must_use]
    pub fn script_error(path: &str, signal: i32, exit_status: i32) -> Self {
        let payload = format!("{path} {signal} {exit_status}");
        Self::new(EventName::ScriptError, payload, None)
    }

    /// `-script-timeout`.
    #[must_use]
    pub fn script_timeout(path: &str, pid: u32) -> Self {
        Self::new(EventName::ScriptTimeout, format!("{path} {pid}"), None)
    }

    /// `+script-child` (debug).
    #[must_use]
    pub fn script_started(pid: u32) -> Self {
        Self::new(EventName::ScriptChild, pid.to_string(), None)
    }

    /// `-script-child` (debug).
    #[must_use]
    pub fn script_ended(pid: u32, exit_status: i32, signal: i32) -> Self {
        let payload = format!("{pid} {exit_status} {signal}");
        Self::new(EventName::ScriptChildEnd, payload, None)
    }

    /// `-cmd-link-reconnection` or `-pubsub-link-reconnection` (debug).
    #[must_use]
    pub fn link_failed(instance: &InstanceRef, pubsub: bool, reason: &str) -> Self {
        let name = if pubsub {
            EventName::PubsubLinkReconnection
        } else {
            EventName::CmdLinkReconnection
        };
        Self::with(name, instance, &format!("#{reason}"))
    }
}

#[cfg(test)]
mod tests;
