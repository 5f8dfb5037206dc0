//! Renders the output of `sentinelctl members`: the sentinels, the masters, and any reasons why failover is disabled.

use crate::admin::model::{Member, MemberName, Members};

use super::render::{ago, duration, row, table};
use sentinel_core::membership::Role;

/// The most masters to list in one table cell. Further ones are only counted.
const MASTERS_PER_CELL: usize = 3;

/// Whether the sentinel has joined a cluster and failover is enabled for every master.
pub(super) fn is_failover_enabled(members: &Members) -> bool {
    members.cluster_id.is_some() && members.names.iter().all(MemberName::is_failover_enabled)
}

pub(super) fn page(members: &Members) -> String {
    let mut out = head(members);
    out.push_str(&table(&sentinels(members)));
    if !members.names.is_empty() {
        out.push('\n');
        out.push_str(&table(&masters(members)));
    }
    let reasons = reasons(members);
    if !reasons.is_empty() {
        out.push('\n');
        out.push_str(&reasons);
    }
    out
}

fn head(members: &Members) -> String {
    let Some(cluster_id) = &members.cluster_id else {
        if members.members.is_empty() {
            return "the cluster is not known yet: this sentinel is starting\n\n".to_owned();
        }
        return "this sentinel has not joined a cluster, and does not reconfigure Redis\n\n".to_owned();
    };
    let voters = members
        .members
        .iter()
        .filter(|member| member.role == Role::Voter.name())
        .count();
    let tolerated = match members.failures_tolerated {
        0 => "NO FAILURE is tolerated".to_owned(),
        1 => "1 failure is tolerated".to_owned(),
        more => format!("{more} failures are tolerated"),
    };
    let plural = if voters == 1 { "" } else { "s" };
    format!("cluster {cluster_id}, {voters} voter{plural}, {tolerated}\n\n")
}

fn sentinels(members: &Members) -> Vec<Vec<String>> {
    let mut rows = vec![row([
        "SENTINEL",
        "ADDRESS",
        "ROLE",
        "STATE",
        "LAST CONTACT",
        "CONNECTED FOR",
        "LOG",
        "ROUND TRIP",
        "FSYNC",
        "WATCHES",
    ])];
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    for member in &members.members {
        rows.push(row([
            // Print the full ID, so that it can be passed to `remove`.
            member.myid.as_deref().unwrap_or("-"),
            &member.address,
            role(member),
            state(member),
            &or_dash(member.last_contact_ms.filter(|_| !member.this).map(ago)),
            &or_dash(member.stable_since_ms.map(duration)),
            &or_dash(member.last_index.map(|index| index.to_string())),
            &or_dash(member.round_trip_us.map(milliseconds)),
            &or_dash(member.fsync_us.map(milliseconds)),
            &monitors(member),
        ]));
    }
    rows
}

fn milliseconds(us: u64) -> String {
    format!("{}.{} ms", us / 1_000, us % 1_000 / 100)
}

fn role(member: &Member) -> &str {
    if member.raft_leader {
        "Raft leader"
    } else {
        &member.role
    }
}

fn state(member: &Member) -> &'static str {
    match (member.this, member.healthy) {
        _ if member.disk_stalled => "DISK STALLED",
        (true, true) => "this node",
        (true, false) => "this node, UNHEALTHY",
        (false, true) => "up",
        (false, false) => "down",
    }
}

fn monitors(member: &Member) -> String {
    let listed: Vec<&str> = member
        .monitors
        .iter()
        .take(MASTERS_PER_CELL)
        .map(String::as_str)
        .collect();
    match member.monitors.len().saturating_sub(listed.len()) {
        0 if listed.is_empty() => "-".to_owned(),
        0 => listed.join(" "),
        more => format!("{} and {more} more", listed.join(" ")),
    }
}

fn masters(members: &Members) -> Vec<Vec<String>> {
    let mut rows = vec![row(["MASTER", "FAILOVER", "REDIS SENTINELS"])];
    for name in &members.names {
        let failover = match &name.suspended_for {
            Some(cluster_id) => format!("suspended for {cluster_id}"),
            None if name.is_failover_enabled() => "enabled".to_owned(),
            None => "NOT ENABLED".to_owned(),
        };
        rows.push(row([&name.name, &failover, &name.redis_sentinels.to_string()]));
    }
    rows
}

/// Lists the cluster-wide reason, then each master's reason if it differs. Every reason includes its remedy.
fn reasons(members: &Members) -> String {
    let general = members.reason.iter().map(|reason| format!("{reason}\n"));
    let per_master = members.names.iter().filter_map(|name| {
        let reason = name.reason.as_ref()?;
        (members.reason.as_ref() != Some(reason)).then(|| format!("{}: {reason}\n", name.name))
    });
    general.chain(per_master).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(number: u8, role: &str) -> Member {
        Member {
            disk_stalled: false,
            fsync_us: Some(4_250),
            round_trip_us: Some(70_500),
            myid: Some(format!("{number:02x}").repeat(20)),
            address: format!("10.0.0.{number}:26379"),
            role: role.to_owned(),
            this: false,
            raft_leader: false,
            monitors: vec!["m".to_owned()],
            healthy: true,
            last_contact_ms: Some(142),
            last_index: None,
            stable_since_ms: Some(61_000),
            version: Some(2),
        }
    }

    fn name(name: &str) -> MemberName {
        MemberName {
            name: name.to_owned(),
            enabled: true,
            suspended_for: None,
            paused: false,
            redis_sentinels: 0,
            reason: None,
        }
    }

    fn cluster() -> Members {
        let this = Member {
            this: true,
            raft_leader: true,
            last_contact_ms: Some(0),
            last_index: Some(17),
            round_trip_us: None,
            stable_since_ms: None,
            monitors: ["a", "b", "c", "d", "e"].map(str::to_owned).into(),
            ..member(1, "voter")
        };
        let unreachable = Member {
            round_trip_us: None,
            fsync_us: None,
            healthy: false,
            stable_since_ms: None,
            ..member(3, "voter")
        };
        Members {
            cluster_id: Some("00000000000000ff".to_owned()),
            names: vec![name("m")],
            failures_tolerated: 1,
            reason: None,
            members: vec![this, member(2, "voter"), unreachable],
        }
    }

    #[test]
    fn working_cluster_renders_as_two_tables() {
        let page = page(&cluster());
        let id = |number: &str| number.repeat(20);
        let expected = [
            "cluster 00000000000000ff, 3 voters, 1 failure is tolerated",
            "",
            "SENTINEL                                  ADDRESS         ROLE         STATE      LAST CONTACT  CONNECTED FOR  LOG  ROUND TRIP  FSYNC   WATCHES",
            &format!(
                "{}  10.0.0.1:26379  Raft leader  this node  -             -              17   -           4.2 ms  a b c and 2 more",
                id("01")
            ),
            &format!(
                "{}  10.0.0.2:26379  voter        up         142 ms ago    61 s           -    70.5 ms     4.2 ms  m",
                id("02")
            ),
            &format!(
                "{}  10.0.0.3:26379  voter        down       142 ms ago    -              -    -           -       m",
                id("03")
            ),
            "",
            "MASTER  FAILOVER  REDIS SENTINELS",
            "m       enabled   0",
            "",
        ];
        assert_eq!(page, expected.join("\n"));
        assert!(is_failover_enabled(&cluster()));
    }

    #[test]
    fn reasons_follow_the_tables_without_duplicates() {
        let mut members = cluster();
        members.reason = Some("no majority: start them".to_owned());
        let not_enabled = MemberName {
            enabled: false,
            reason: Some("no majority: start them".to_owned()),
            ..name("n")
        };
        let suspended = MemberName {
            suspended_for: Some("00000000000000aa".to_owned()),
            reason: Some("another group acts on it: stop one".to_owned()),
            ..name("s")
        };
        members.names.extend([not_enabled, suspended]);
        let page = page(&members);
        assert!(!is_failover_enabled(&members));
        for expected in [
            "\nn       NOT ENABLED ",
            "\ns       suspended for 00000000000000aa ",
        ] {
            assert!(page.contains(expected), "'{expected}' is missing in\n{page}");
        }
        let below = page.rsplit("\n\n").next().unwrap();
        assert_eq!(
            below,
            "no majority: start them\ns: another group acts on it: stop one\n"
        );
    }

    #[test]
    fn page_reports_an_unjoined_sentinel() {
        let this = Member {
            this: true,
            monitors: Vec::new(),
            ..member(1, "lone")
        };
        let expected = Member {
            myid: None,
            healthy: false,
            last_contact_ms: None,
            stable_since_ms: None,
            ..member(2, "expected")
        };
        let members = Members {
            cluster_id: None,
            names: Vec::new(),
            failures_tolerated: 0,
            reason: Some("waiting for the sentinels that the file names".to_owned()),
            members: vec![this, expected],
        };
        let page = page(&members);
        assert!(!is_failover_enabled(&members));
        assert!(page.starts_with("this sentinel has not joined"), "{page}");
        assert!(
            page.contains("\n-  ") && page.contains("  expected  down  "),
            "{page}"
        );
        assert!(
            page.ends_with("\nwaiting for the sentinels that the file names\n"),
            "{page}"
        );
    }
}
