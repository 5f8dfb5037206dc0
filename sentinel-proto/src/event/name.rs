//! Lists every event with its name and log level. Those marked as extensions do not exist in Redis Sentinel.

use std::fmt;

/// Severity of a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// `.`
    Debug,
    /// `-`
    Verbose,
    /// `*`
    Notice,
    /// `#`
    Warning,
}

impl Level {
    /// The mark in Redis's log line format.
    #[must_use]
    pub fn mark(self) -> char {
        match self {
            Self::Debug => '.',
            Self::Verbose => '-',
            Self::Notice => '*',
            Self::Warning => '#',
        }
    }

    /// The name in `loglevel` and in logfmt.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Verbose => "verbose",
            Self::Notice => "notice",
            Self::Warning => "warning",
        }
    }
}

macro_rules! catalogue {
    ($($(#[$doc:meta])* $variant:ident = $text:literal $level:ident,)*) => {
        /// Every event that this server can emit.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum EventName {
            $($(#[$doc])* $variant,)*
        }

        impl EventName {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// The name, which is also the channel.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)* }
            }

            /// The level at which it is logged.
            #[must_use]
            pub fn level(self) -> Level {
                match self { $(Self::$variant => Level::$level,)* }
            }
        }
    };
}

catalogue! {
    /// A master is monitored.
    Monitor = "+monitor" Warning,
    /// A master is not monitored any more.
    MonitorEnd = "-monitor" Warning,
    /// An option of a master was set.
    Set = "+set" Warning,
    /// `SENTINEL RESET`.
    ResetMaster = "+reset-master" Warning,
    /// Extension: an operator has agreed to discard writes that the master lacks.
    LossAccepted = "+loss-accepted" Warning,
    /// Extension: a restarted master is made read-only, because unreachable servers may have more data.
    DataParked = "+data-parked" Warning,
    /// Extension: the master may accept writes again.
    DataParkedEnd = "-data-parked" Warning,
    /// Extension: a replica was removed after being unreachable for `forget-replicas-after`.
    ReplicaForgotten = "+replica-forgotten" Warning,
    /// A new replica.
    Slave = "+slave" Notice,
    /// A new sentinel.
    Sentinel = "+sentinel" Notice,
    /// Extension: a sentinel was removed from the cluster.
    SentinelEnd = "-sentinel" Notice,
    /// A sentinel's address changed.
    SentinelAddressSwitch = "+sentinel-address-switch" Notice,
    /// A sentinel's new address was applied to other masters too.
    SentinelAddressUpdate = "+sentinel-address-update" Notice,
    /// The run id changed.
    Reboot = "+reboot" Notice,
    /// The reported role changed to the committed one.
    RoleChange = "+role-change" Verbose,
    /// The reported role changed away from the committed one.
    RoleChangeWrong = "-role-change" Verbose,
    /// Subjectively down.
    Sdown = "+sdown" Warning,
    /// No longer subjectively down.
    SdownEnd = "-sdown" Warning,
    /// Objectively down.
    Odown = "+odown" Warning,
    /// No longer objectively down.
    OdownEnd = "-odown" Warning,
    /// The current epoch rose.
    NewEpoch = "+new-epoch" Warning,
    /// A failover attempt starts.
    TryFailover = "+try-failover" Warning,
    /// The failover leader is committed.
    VoteForLeader = "+vote-for-leader" Warning,
    /// This sentinel is the failover leader.
    ElectedLeader = "+elected-leader" Warning,
    /// No failover leader was chosen in time.
    FailoverAbortNotElected = "-failover-abort-not-elected" Warning,
    /// Selecting a replica.
    FailoverStateSelectSlave = "+failover-state-select-slave" Warning,
    /// No replica can be promoted.
    FailoverAbortNoGoodSlave = "-failover-abort-no-good-slave" Warning,
    /// The chosen replica.
    SelectedSlave = "+selected-slave" Warning,
    /// About to promote.
    FailoverStateSendSlaveofNoone = "+failover-state-send-slaveof-noone" Notice,
    /// Promotion sent.
    FailoverStateWaitPromotion = "+failover-state-wait-promotion" Notice,
    /// Promotion not confirmed in time.
    FailoverAbortSlaveTimeout = "-failover-abort-slave-timeout" Warning,
    /// A planned failover was rolled back, because the replica did not catch up in time.
    FailoverAbortMasterTimeout = "-failover-abort-master-timeout" Warning,
    /// Promotion confirmed.
    PromotedSlave = "+promoted-slave" Warning,
    /// Repointing the other replicas.
    FailoverStateReconfSlaves = "+failover-state-reconf-slaves" Warning,
    /// A replica was told to replicate from the new master.
    SlaveReconfSent = "+slave-reconf-sent" Notice,
    /// The replica reports the new master's address.
    SlaveReconfInprog = "+slave-reconf-inprog" Notice,
    /// The replica's link to the new master is up.
    SlaveReconfDone = "+slave-reconf-done" Notice,
    /// The replica was not reconfigured in time.
    SlaveReconfSentTimeout = "-slave-reconf-sent-timeout" Notice,
    /// The failover ended because of its timeout.
    FailoverEndForTimeout = "+failover-end-for-timeout" Warning,
    /// The failover ended.
    FailoverEnd = "+failover-end" Warning,
    /// Extension: a failover has ended, with its outcome, cause, duration and loss. Only the failover leader runs its script.
    FailoverSummary = "+failover-summary" Warning,
    /// A newer configuration came from that sentinel.
    ConfigUpdateFrom = "+config-update-from" Warning,
    /// The master's address changed.
    SwitchMaster = "+switch-master" Warning,
    /// An instance that calls itself master is made a replica.
    ConvertToSlave = "+convert-to-slave" Notice,
    /// A replica of the wrong master is repointed.
    FixSlaveConfig = "+fix-slave-config" Notice,
    /// Extension: the server at this address has data that is unrelated to the group.
    ForeignInstance = "+foreign-instance" Warning,
    /// Extension: a server is not reconfigured, because that would destroy the only copy of some data. Also emitted while a
    /// failover waits for an unreachable server that may have more data.
    DataHeld = "+data-held" Warning,
    /// Extension: the condition of `+data-held` has ended.
    DataHeldEnd = "-data-held" Warning,
    /// Extension: a server's writes were copied to a file before it was overwritten.
    SetAside = "+set-aside" Warning,
    /// Extension: a server may have writes that the master lacks, and they could not be copied.
    SetAsideFailed = "+set-aside-failed" Warning,
    /// Extension: the state of `durability sync` has changed.
    Durability = "+durability" Notice,
    /// Extension: the state of `fence-isolated-master` or `trust-aof` has changed.
    Safeguard = "+safeguard" Notice,
    /// Extension: under `trust-aof`, the group continues from the restarted master's AOF.
    ResumedFromAof = "+resumed-from-aof" Warning,
    /// Extension: a sentinel outside this cluster monitors the same master.
    ForeignSentinel = "+foreign-sentinel" Warning,
    /// Extension: this cluster has enabled failover for the master.
    FailoverEnabled = "+settled" Notice,
    /// Extension: this cluster stops managing the master, because another cluster does.
    Suspended = "+suspended" Warning,
    /// Extension: this cluster manages the master again.
    SuspendedEnd = "-suspended" Warning,
    /// Extension: an operator has paused failovers and repairs of the master.
    Paused = "+paused" Warning,
    /// Extension: an operator has ended the pause.
    PausedEnd = "-paused" Warning,
    /// Extension: a server's maintenance window has begun.
    Downtime = "+downtime" Notice,
    /// Extension: a maintenance window was ended early.
    DowntimeEnd = "-downtime" Notice,
    /// TILT mode begins.
    Tilt = "+tilt" Warning,
    /// TILT mode ends.
    TiltEnd = "-tilt" Warning,
    /// Extension: this sentinel gets too little CPU time for its workload.
    Overload = "+overload" Warning,
    /// Extension: the overload has ended.
    OverloadEnd = "-overload" Warning,
    /// A script failed and will not be retried.
    ScriptError = "-script-error" Warning,
    /// A script ran too long.
    ScriptTimeout = "-script-timeout" Warning,
    /// A script was started.
    ScriptChild = "+script-child" Debug,
    /// A script ended.
    ScriptChildEnd = "-script-child" Debug,
    /// A command link could not be opened.
    CmdLinkReconnection = "-cmd-link-reconnection" Debug,
    /// A pub/sub link could not be opened.
    PubsubLinkReconnection = "-pubsub-link-reconnection" Debug,
}

impl fmt::Display for EventName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
