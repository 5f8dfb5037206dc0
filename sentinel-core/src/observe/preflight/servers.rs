//! Checks one Redis server's permissions and configuration for problems that would affect a failover.

use super::{Access, Finding, Surveyed};
use crate::commit::Group;

/// The assumed duration of a replica's restart. The backlog must hold the writes of that time.
const RESTART_S: u64 = 60;
/// The tolerated clock skew. It is harmless for the ages of evidence, and for the two-minute margin by which
/// `crate::decide::data` detects unrelated servers.
pub(super) const MAX_CLOCK_SKEW_MS: u64 = 10_000;

/// Checks one server for one fault. The slice has all servers of the group.
type Check = fn(&Group, &Surveyed, &[Surveyed]) -> Option<Finding>;

pub(super) fn findings(group: &Group, server: &Surveyed, all: &[Surveyed]) -> Vec<Finding> {
    match &server.access {
        Access::Denied(error) => {
            return vec![Finding::new(
                "credentials",
                &server.address,
                format!("it rejects the sentinels' credentials: {error}"),
                "it cannot be monitored, promoted or reconfigured",
                format!(
                    "SENTINEL SET {0} auth-pass <password>, and auth-user if it uses ACLs",
                    group.name
                ),
            )];
        }
        Access::Failed(error) => {
            return vec![Finding::new(
                "unreachable",
                &server.address,
                format!("this sentinel cannot reach it: {error}"),
                "this sentinel cannot monitor or repair it",
                format!(
                    "start it, or check its 'bind', 'protected-mode' and the network. If it is gone for good, run {}",
                    match group.options.is_sync {
                        true => format!(
                            "'sentinelctl declare-destroyed {} {}'",
                            group.name, server.address
                        ),
                        false => "SENTINEL RESET".to_owned(),
                    }
                ),
            )];
        }
        Access::Open => {}
    }
    let checks: [Check; 13] = [
        is_limited,
        rejects_the_clusters_login,
        exits_during_a_copy,
        resumes_by_number,
        forgets_its_role,
        comes_back_empty,
        has_a_small_backlog,
        lacks_masterauth,
        stops_writes,
        takes_writes,
        times_out_when_idle,
        has_clock_skew,
        has_less_memory,
    ];
    // One finding covers the commands that a limited server lacks.
    let is_lacking = |command: &str| {
        server.is_limited()
            && matches!(
                command,
                "CLIENT PAUSE" | "CLIENT UNPAUSE" | "CLIENT LIST" | "SCRIPT KILL"
            )
    };
    let refused = server
        .refused
        .iter()
        .filter(|(command, error)| !is_lacking(command) && super::rights::optional(command, error).is_none())
        .map(|(command, error)| refused(group, server, command, error));
    let checked = checks.iter().filter_map(|check| check(group, server, all));
    refused.chain(checked).collect()
}

fn refused(group: &Group, server: &Surveyed, command: &str, error: &str) -> Finding {
    let problem = format!("it refuses {command}: {error}");
    if error.starts_with("NOPERM") {
        return Finding::new(
            "no-right",
            &server.address,
            problem,
            "a failover needs this command",
            format!(
                "ACL SETUSER <auth-user> +{}",
                command.to_lowercase().replace(' ', "|")
            ),
        );
    }
    let remedy = match error.split(' ').next().unwrap_or_default() {
        "MISCONF" => Some(
            "it cannot save its data: free or repair the disk of its 'dir', then run BGSAVE. Its log has the cause",
        ),
        "LOADING" => Some("wait until it has loaded its data, and check again"),
        "BUSY" => Some("wait for its script to end, or run SCRIPT KILL or FUNCTION KILL"),
        "MASTERDOWN" => Some("restore its link to the master, and check again"),
        "OOM" => Some("raise its maxmemory, or delete keys"),
        _ if error.to_lowercase().contains("unknown") => None,
        _ => Some("see its log. Sentinels must reach the server itself, not a proxy"),
    };
    if let Some(remedy) = remedy {
        return Finding::new(
            "server-error",
            &server.address,
            problem,
            "a failover may fail while this lasts",
            remedy,
        );
    }
    let first = command.split(' ').next().unwrap_or(command);
    Finding::new(
        "renamed-command",
        &server.address,
        problem,
        "a failover needs this command",
        format!(
            "if it was renamed: SENTINEL SET {} rename-command {first} <its name>",
            group.name
        ),
    )
}

fn is_limited(_: &Group, server: &Surveyed, _: &[Surveyed]) -> Option<Finding> {
    server.is_limited().then(|| {
        let (what, remedy) = match &server.report.kvrocks_version {
            Some(version) => (
                format!("it runs Kvrocks {version}, which cannot pause writes, and reports no run ID or replication ID"),
                "nothing, if that is acceptable. Data rules 1 to 5 do not apply to it either",
            ),
            None => (
                format!("it runs Redis {}, which is not supported, and cannot pause writes", server.version),
                "upgrade it to Redis 6.2 or later",
            ),
        };
        Finding::new(
            "limited-server",
            &server.address,
            what,
            "writes fail during a planned failover instead of waiting, and durability sync is refused",
            remedy,
        )
    })
}

fn rejects_the_clusters_login(group: &Group, server: &Surveyed, _: &[Surveyed]) -> Option<Finding> {
    server.uses_file_login.then(|| {
        Finding::new(
            "file-login",
            &server.address,
            "it rejects the cluster's auth-user or auth-pass, and accepts those in this sentinel's file",
            "a sentinel whose file lacks them cannot monitor it",
            format!(
                "SENTINEL SET {} auth-pass <password>, and auth-user if it uses ACLs",
                group.name
            ),
        )
    })
}

fn resumes_by_number(_: &Group, server: &Surveyed, _: &[Surveyed]) -> Option<Finding> {
    server.has_config("use-rsid-psync", "no").then(|| {
        Finding::new(
            "no-rsid-psync",
            &server.address,
            "it has use-rsid-psync no, so it resumes replication by its sequence number alone",
            "after a partition, a former master keeps its own writes and lacks the new master's. A later failover to it loses those unnoticed",
            "set 'use-rsid-psync yes' in the file of every server, and restart them",
        )
    })
}

fn exits_during_a_copy(group: &Group, server: &Surveyed, _: &[Surveyed]) -> Option<Finding> {
    (group.options.is_sync && server.has_config("dual-channel-replication-enabled", "yes")).then(|| {
        Finding::new(
            "dual-channel",
            &server.address,
            "it has dual-channel-replication-enabled yes",
            "Valkey 9.1 exits if its master dies while it loads a full copy, and durability sync may then hold the failover for an operator",
            "set 'dual-channel-replication-enabled no' in its file and with CONFIG SET",
        )
    })
}

fn forgets_its_role(_: &Group, server: &Surveyed, _: &[Surveyed]) -> Option<Finding> {
    (!server.has_config_file).then(|| {
        Finding::new(
            "no-config-file",
            &server.address,
            "it runs without a configuration file",
            "after a restart it returns to its original role until the sentinels correct it",
            "start it with a writable file, or use 'sentinelctl boot-role' at each start",
        )
    })
}

fn comes_back_empty(group: &Group, server: &Surveyed, _: &[Surveyed]) -> Option<Finding> {
    let is_master = server.address == group.address && !group.replicas.is_empty();
    (is_master && server.keeps_nothing()).then(|| {
        Finding::new(
            "keeps-nothing",
            &server.address,
            "the master has no persistence",
            "after a quick restart it is empty, and its replicas may copy the empty data set",
            "CONFIG SET save \"3600 1\" or appendonly yes on all servers, or start them through \
             'sentinelctl boot-role'",
        )
    })
}

fn has_a_small_backlog(group: &Group, server: &Surveyed, all: &[Surveyed]) -> Option<Finding> {
    let backlog = server.number("repl-backlog-size")?;
    // Any server would get the master's write rate after its promotion.
    let master = all.iter().find(|other| other.address == group.address)?;
    let needed = master.received_per_s.saturating_mul(RESTART_S);
    (backlog < needed).then(|| {
        Finding::new(
            "small-backlog",
            &server.address,
            format!(
                "its replication backlog of {backlog} bytes is full after {} s of writes",
                backlog.checked_div(master.received_per_s).unwrap_or(0)
            ),
            "a replica that is disconnected for longer needs a full resynchronisation, and the writes that a failover discards may be set aside only as a snapshot",
            format!("CONFIG SET repl-backlog-size {needed} on all servers"),
        )
    })
}

fn lacks_masterauth(_: &Group, server: &Surveyed, all: &[Surveyed]) -> Option<Finding> {
    let mut others = all.iter().filter(|other| other.address != server.address);
    let secured = others.find(|other| other.config.get("requirepass").is_some_and(|own| !own.is_empty()))?;
    server.has_config("masterauth", "").then(|| {
        Finding::new(
            "no-masterauth",
            &server.address,
            format!("it has no password for {}, which requires one", secured.address),
            "it cannot replicate from that server after a failover",
            "CONFIG SET masterauth <password> (and masteruser), then CONFIG REWRITE, on all servers",
        )
    })
}

fn stops_writes(group: &Group, server: &Surveyed, _: &[Surveyed]) -> Option<Finding> {
    let needed = server.number("min-replicas-to-write")?;
    // After a failover, the old master is down and one replica has been promoted.
    let left = u64::try_from(group.replicas.len().saturating_sub(1)).unwrap_or(u64::MAX);
    let is_on = !server.has_config("min-replicas-max-lag", "0") && !group.options.fences_master();
    (is_on && needed > left && needed > 0).then(|| {
        Finding::new(
            "min-replicas",
            &server.address,
            format!(
                "it requires {needed} replicas to accept writes, and {left} would be left after a failover"
            ),
            "the new master refuses all writes until the old one is back",
            format!("CONFIG SET min-replicas-to-write {left} on all servers, or add a replica"),
        )
    })
}

fn takes_writes(_: &Group, server: &Surveyed, _: &[Surveyed]) -> Option<Finding> {
    server.has_config("replica-read-only", "no").then(|| {
        Finding::new(
            "writable-replica",
            &server.address,
            "it accepts writes as a replica",
            "those writes are not replicated, and are lost at the next full resynchronisation",
            "CONFIG SET replica-read-only yes",
        )
    })
}

fn times_out_when_idle(_: &Group, server: &Surveyed, all: &[Surveyed]) -> Option<Finding> {
    let seconds = |server: &Surveyed, option: &str| server.config.get(option)?.parse::<u64>().ok();
    let timeout = seconds(server, "repl-timeout")?;
    let period = all
        .iter()
        .filter_map(|other| seconds(other, "repl-ping-replica-period"))
        .max()?;
    (timeout <= period).then(|| {
        Finding::new(
            "repl-timeout",
            &server.address,
            format!("its repl-timeout of {timeout} s does not exceed repl-ping-replica-period, {period} s"),
            "its replication link drops whenever the master is idle",
            format!("CONFIG SET repl-timeout {}", period.saturating_mul(3)),
        )
    })
}

fn has_clock_skew(_: &Group, server: &Surveyed, _: &[Surveyed]) -> Option<Finding> {
    let off = server.clock_skew_ms;
    (off.unsigned_abs() > MAX_CLOCK_SKEW_MS).then(|| {
        let way = if off > 0 { "ahead of" } else { "behind" };
        Finding::new(
            "clock",
            &server.address,
            format!(
                "its clock is {} s {way} this sentinel's",
                off.unsigned_abs() / 1_000
            ),
            "keys would expire early or late if it became the master",
            "synchronise all clocks with NTP",
        )
    })
}

fn has_less_memory(group: &Group, server: &Surveyed, all: &[Surveyed]) -> Option<Finding> {
    let own = server.number("maxmemory").filter(|own| *own > 0)?;
    let master = all.iter().find(|other| other.address == group.address)?;
    let master_limit = master.number("maxmemory")?;
    (master_limit == 0 || master_limit > own).then(|| {
        Finding::new(
            "less-memory",
            &server.address,
            "its maxmemory is smaller than the master's",
            "as the master it would evict keys or refuse writes",
            "CONFIG SET maxmemory to the same value on all servers",
        )
    })
}
