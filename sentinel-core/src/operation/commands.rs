//! The Redis commands of each operation. The node sends them, and the simulator applies them to its model of a server.

use sentinel_proto::types::{HostPort, PARKING_ADDRESS};

use super::{Condition, Operation};

/// Redis 6.0 closes its replicas' connections when it steps down. In a pause of this length, it first sends them its last writes.
const FLUSH_MS: u64 = 20;

/// One command to a Redis server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RedisCommand<'a> {
    /// `SLAVEOF host port`, or `SLAVEOF NO ONE`.
    ReplicaOf(Option<&'a HostPort>),
    /// `FAILOVER ABORT`.
    AbortFailover,
    /// `INFO`.
    Info,
    /// `INFO replication`.
    InfoReplication,
    /// `ROLE`.
    Role,
    /// `CLIENT KILL TYPE normal SKIPME yes`. Without the last two words, Kvrocks closes the sender too.
    KillClients,
    /// `CLIENT KILL TYPE pubsub`.
    KillSubscribers,
    /// `CLIENT KILL TYPE slave`.
    KillReplicas,
    /// `CLIENT PAUSE ms WRITE`.
    Pause(u64),
    /// `CLIENT PAUSE ms`, which delays every command, including the sender's next one.
    PauseAll(u64),
    /// `CLIENT UNPAUSE`.
    Unpause,
    /// `CONFIG REWRITE`.
    RewriteConfig,
    /// `CONFIG SET min-replicas-to-write count`.
    MinReplicas(u8),
    /// `SCRIPT KILL`.
    KillScript,
}

impl RedisCommand<'_> {
    /// The command's name, before any `rename-command`, and its arguments.
    #[must_use]
    pub fn words(self) -> Vec<String> {
        let owned = |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect();
        match self {
            Self::ReplicaOf(Some(master)) => owned(&["SLAVEOF", &master.host, &master.port.to_string()]),
            Self::ReplicaOf(None) => owned(&["SLAVEOF", "NO", "ONE"]),
            Self::AbortFailover => owned(&["FAILOVER", "ABORT"]),
            Self::Info => owned(&["INFO"]),
            Self::InfoReplication => owned(&["INFO", "replication"]),
            Self::Role => owned(&["ROLE"]),
            Self::KillClients => owned(&["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]),
            Self::KillSubscribers => owned(&["CLIENT", "KILL", "TYPE", "pubsub"]),
            Self::KillReplicas => owned(&["CLIENT", "KILL", "TYPE", "slave"]),
            Self::Pause(ms) => owned(&["CLIENT", "PAUSE", &ms.to_string(), "WRITE"]),
            Self::PauseAll(ms) => owned(&["CLIENT", "PAUSE", &ms.to_string()]),
            Self::Unpause => owned(&["CLIENT", "UNPAUSE"]),
            Self::RewriteConfig => owned(&["CONFIG", "REWRITE"]),
            Self::MinReplicas(count) => {
                owned(&["CONFIG", "SET", "min-replicas-to-write", &count.to_string()])
            }
            Self::KillScript => owned(&["SCRIPT", "KILL"]),
        }
    }

    /// Whether a transaction fails without this command. Under `durability async`, the others are left out if the server refuses them.
    #[must_use]
    pub fn is_required(self) -> bool {
        matches!(self, Self::ReplicaOf(_) | Self::Info | Self::Pause(_))
    }

    /// Whether its reply is the operation's report.
    #[must_use]
    pub fn is_report(self) -> bool {
        matches!(self, Self::Info | Self::InfoReplication)
    }
}

impl Operation {
    /// The operation's commands, in order.
    ///
    /// `INFO` comes before a demotion, to show where the old stream ended, and after a promotion, to show the new replication ID.
    /// Waiting clients are closed before a demotion: they would get `-UNBLOCKED` or `-READONLY`, and libraries look for the new
    /// master only after a close. `CONFIG REWRITE` comes last, because it waits for the disk.
    #[must_use]
    pub fn commands(&self) -> Vec<RedisCommand<'_>> {
        use RedisCommand::*;
        if let Some(master) = self.sync_role_change() {
            let role = ReplicaOf(master);
            return vec![role, KillClients, KillSubscribers, KillReplicas, Unpause, Info];
        }
        let promote = || vec![ReplicaOf(None), InfoReplication, KillClients, KillSubscribers];
        let parked = ReplicaOf(Some(&PARKING_ADDRESS));
        let park = || {
            vec![
                InfoReplication,
                parked,
                KillReplicas,
                KillClients,
                KillSubscribers,
            ]
        };
        match self {
            // The connections to close are known only from `CLIENT LIST`.
            Self::CutConnections { .. } => Vec::new(),
            Self::PauseWrites {
                ms,
                lifts_fence: true,
                ..
            } => vec![Pause(*ms), MinReplicas(0), Info],
            Self::PauseWrites { ms, .. } => vec![Pause(*ms), Info],
            Self::RewriteFile => vec![RewriteConfig],
            Self::ResumeWrites => vec![Unpause],
            Self::KillScript => vec![KillScript],
            Self::CloseClients => vec![KillClients],
            Self::ReadRole => vec![Role],
            Self::ReadReplication | Self::ReadWriteFence | Self::ConfirmMaster => vec![InfoReplication],
            Self::SetWriteFence(is_on) => vec![MinReplicas(u8::from(*is_on)), InfoReplication],
            Self::RemoveWriteFence => vec![MinReplicas(0), RewriteConfig],
            Self::ReadAll => vec![Info],
            Self::Promote { is_disk_tested, .. } if *is_disk_tested => promote(),
            Self::Promote { .. } | Self::StepUp { .. } => [promote(), vec![RewriteConfig]].concat(),
            Self::Follow {
                master,
                resume_writes: true,
                ..
            } => {
                let role = ReplicaOf(Some(master));
                vec![KillClients, InfoReplication, role, KillSubscribers, Unpause]
            }
            Self::Follow { master, .. } | Self::TakeBack { master, .. } => {
                let role = ReplicaOf(Some(master));
                vec![InfoReplication, role, KillClients, KillSubscribers, RewriteConfig]
            }
            // Clients can write until the role has changed, so the offset is read afterwards.
            Self::StepDown { is_paused: false, .. } => {
                vec![PauseAll(FLUSH_MS), KillClients, KillSubscribers, parked, Info]
            }
            Self::StepDown { .. } => vec![KillClients, KillSubscribers, Info, parked],
            // Its readers lose nothing by staying.
            Self::Park { recheck } if recheck.condition == Condition::Unlinked => {
                vec![parked, InfoReplication]
            }
            Self::Park { .. } => park(),
            Self::Protect { .. } => [park(), vec![RewriteConfig]].concat(),
            Self::Freeze { ms, .. } => vec![Pause(*ms), ReplicaOf(None), Info],
            Self::ParkSource { .. } => vec![KillClients, parked, InfoReplication, KillSubscribers],
            Self::Unpark { .. } => vec![ReplicaOf(None), InfoReplication, KillClients],
        }
    }

    /// Whether the commands are sent between `MULTI` and `EXEC`.
    #[must_use]
    pub fn is_transaction(&self) -> bool {
        self.recheck().is_some()
    }

    /// Whether the commands of this transaction are sent without `MULTI`. Redis 6.0 replicates one that contains `INFO`, and the
    /// replicas of a master that steps down would never receive those bytes.
    #[must_use]
    pub fn omits_multi(&self) -> bool {
        matches!(self, Self::StepDown { is_paused: false, .. })
    }

    /// When `CONFIG REWRITE` follows an operation that leaves it out because clients are waiting.
    #[must_use]
    pub fn rewrite_after_ms(&self) -> Option<u64> {
        match self {
            // By then clients have moved, and the other servers and the log are done with their disks.
            Self::Promote { is_disk_tested, .. } => is_disk_tested.then_some(60),
            // Soon, because the old master may be stopped once the failover is over.
            Self::Follow { resume_writes, .. } => resume_writes.then_some(5),
            _ => None,
        }
    }
}
