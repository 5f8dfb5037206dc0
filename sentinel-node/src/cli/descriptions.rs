//! Translates the codes of the admin API to plain text. An unknown code, from a newer sentinel, is shown unchanged.

pub(super) fn cause(code: &str) -> &str {
    match code {
        "odown" => "the master was down",
        "forced" | "named" => "requested by an operator",
        "coordinated" => "the master handed over",
        other => other,
    }
}

pub(super) fn step(code: &str) -> &str {
    match code {
        "first-miss" => "the master misses its first probe",
        "first-down" => "a sentinel marks the master down",
        "odown" => "enough sentinels agree",
        "opened" => "the failover is committed",
        "chosen" => "the replica is chosen",
        "reassigned" => "another sentinel takes over",
        "revoked" => "the old master stops accepting writes",
        "promoted" => "the replica is promoted",
        "switched" => "clients are told the new address",
        "closed" => "the failover ends",
        "first-write" => "the new master receives its first write",
        "demoted" => "the old master becomes a replica",
        other => other,
    }
}

pub(super) fn outcome(code: &str) -> &str {
    match code {
        "done-for-timeout" => "done, but some replicas were not attached in time",
        "no-good-replica" => "no replica could be promoted",
        "replica-timeout" => "the chosen replica was not promoted in time",
        "revoke-timeout" => "the master did not pause, or no replica caught up, in time",
        "master-returned" => "it was cancelled, and the old master continues",
        other => other,
    }
}

/// Why a replica was not chosen.
pub(super) fn refusal(code: &str) -> &str {
    match code {
        "down" => "it was down",
        "disconnected" => "the failover leader had no connection to it",
        "stale-ping" => "it did not answer",
        "priority-zero" => "its replica-priority was 0",
        "stale-report" => "it had not reported its offset recently",
        "link-down-too-long" => "its replication link had been down for too long",
        "syncing" => "it was synchronising with the master",
        "not-a-replica" => "it reported that it was a master",
        "foreign-master" => "it replicated from a server outside this group",
        "ranked-lower" => "another replica ranked higher",
        "promotion-failed" => "its promotion failed",
        "blank" => "it was empty",
        "foreign-lineage" => "it held unrelated data",
        "awaiting-data" => "an unreachable server might have had more data",
        "not-awaited" => "it was unreachable",
        "downtime" => "it was in downtime",
        other => other,
    }
}

/// A server's condition, as a sentinel observes it.
pub(super) fn condition(code: &str) -> &str {
    match code {
        "alive" => "up",
        "unknown" => "not checked yet",
        "refused" => "refusing connections",
        "silent" => "not answering",
        "busy" => "busy with a script",
        "persist-fail" => "unable to save",
        "wrong-role" => "in the wrong role",
        "auth" => "rejecting the password",
        "foreign" => "not known to have the group's data",
        "error-reply" => "answering with errors",
        "our-fault" => "unreachable from this sentinel",
        other => other,
    }
}
