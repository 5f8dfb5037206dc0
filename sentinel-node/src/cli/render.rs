//! Renders the output of `sentinelctl status`, and formats tables, durations and sizes for other subcommands.

use crate::admin::model::{ClosedPlan, Instance, Master, MasterSummary, Plan, Status};

use super::descriptions;
use sentinel_proto::EvidenceClass;

pub(super) fn page(status: &Status, masters: &[Master]) -> String {
    let mut out = head(status);
    out.push_str(&table(&sentinels(status)));
    out.push('\n');
    if status.masters.is_empty() {
        out.push_str("No master is monitored.\n");
        return out;
    }
    out.push_str(&table(&overview(status)));
    for master in masters {
        out.push_str(&format!("\n{}\n", master.summary.name));
        out.push_str(&table(&instances(master)));
        if let Some(why) = &master.summary.not_acting {
            out.push_str(&format!("  failover disabled: {why}\n"));
        }
        for downtime in &master.summary.downtimes {
            out.push_str(&format!("  {}", super::downtime::line(downtime)));
        }
        if let Some(hold) = &master.hold {
            out.push_str(&format!("  failover delayed: {hold}\n"));
        }
        if let Some(plan) = &master.plan {
            out.push_str(&open_plan(plan));
        }
        if let Some(closed) = master.history.first() {
            out.push_str(&last_plan(closed));
        }
    }
    out
}

fn head(status: &Status) -> String {
    let node = &status.node;
    let raft = |key: &str| {
        let value = status.raft.get(key).and_then(|value| value.as_str());
        value.unwrap_or("?").to_owned()
    };
    let majority = if node.has_majority {
        "majority reached"
    } else {
        "NO MAJORITY: no failover is possible"
    };
    let tilt = node
        .tilt_ms
        .map_or_else(String::new, |ms| format!(", TILT for {}", duration(ms)));
    let not_acting = node
        .not_acting
        .as_ref()
        .map_or_else(String::new, |why| format!("{why}\n"));
    format!(
        "sentinel {} version {}, up {}{tilt}\nraft {}, term {}, applied {}, epoch {}, {majority}\n{not_acting}\n",
        short(&node.myid),
        node.version,
        duration(node.uptime_ms),
        raft("role"),
        raft("term"),
        node.last_applied,
        node.current_epoch,
    )
}

fn sentinels(status: &Status) -> Vec<Vec<String>> {
    let raft_leader = status.raft.get("leader").and_then(|value| value.as_str());
    let mut rows = vec![row(["SENTINEL", "ADDRESS", "STATE", "LAST SEEN", "RAFT"])];
    for sentinel in &status.sentinels {
        let state = if sentinel.this {
            "this node"
        } else if sentinel.s_down {
            "down"
        } else if sentinel.connected {
            "up"
        } else {
            "disconnected"
        };
        let role = if raft_leader == Some(sentinel.myid.as_str()) {
            "leader"
        } else {
            ""
        };
        rows.push(row([
            short(&sentinel.myid),
            &sentinel.address,
            state,
            &sentinel.last_seen_ms.map_or_else(|| "-".to_owned(), ago),
            role,
        ]));
    }
    rows
}

fn overview(status: &Status) -> Vec<Vec<String>> {
    let mut rows = vec![row([
        "MASTER", "STATUS", "ENABLED", "ADDRESS", "EPOCH", "REPLICAS", "AGREE", "FAILOVER",
    ])];
    for master in &status.masters {
        rows.push(row([
            &master.name,
            &master.status,
            enabled(master),
            &master.address,
            &master.config_epoch.to_string(),
            &format!("{}/{}", master.replicas_attached, master.replicas),
            &format!("{}/{}", master.agreeing, master.odown_quorum),
            master.plan_phase.as_deref().unwrap_or("-"),
        ]));
    }
    rows
}

fn enabled(master: &MasterSummary) -> &'static str {
    match (master.enabled, &master.suspended_for) {
        (true, None) if master.paused => "PAUSED",
        (true, None) => "yes",
        (true, Some(_)) => "SUSPENDED",
        (false, _) => "NO",
    }
}

fn instances(master: &Master) -> Vec<Vec<String>> {
    let mut rows = vec![row([
        "  ROLE", "ADDRESS", "FLAGS", "STATE", "LINK", "LAG", "LAST OK",
    ])];
    for instance in &master.instances {
        rows.push(row([
            &format!("  {}", instance.role),
            &instance.address,
            &instance.flags,
            descriptions::condition(&instance.evidence),
            link(instance),
            &instance.lag_bytes.map_or_else(|| "-".to_owned(), bytes),
            &instance.last_ok_ms.map_or_else(|| "-".to_owned(), ago),
        ]));
    }
    rows
}

pub(super) fn is_parked(instance: &Instance) -> bool {
    instance.follows == Some(sentinel_proto::types::PARKING_ADDRESS.to_string())
}

fn link(instance: &Instance) -> &'static str {
    // The last report of a server that does not answer is outdated.
    match instance
        .link_up
        .filter(|_| instance.evidence == EvidenceClass::Alive.name() && instance.s_down_ms.is_none())
    {
        None => "-",
        Some(true) => "up",
        Some(false) if is_parked(instance) => "PARKED",
        Some(false) if instance.syncing => "syncing",
        Some(false) => "DOWN",
    }
}

fn open_plan(plan: &Plan) -> String {
    format!(
        "  failover in epoch {} ({}), led by {}{}: {}\n{}",
        plan.failover_epoch,
        descriptions::cause(&plan.cause),
        short(&plan.failover_leader),
        if plan.leader_generation > 1 {
            " after a change of failover leader"
        } else {
            ""
        },
        from_to(plan),
        timeline(plan),
    )
}

pub(super) fn last_plan(closed: &ClosedPlan) -> String {
    finished("last failover", closed)
}

pub(super) fn finished(title: &str, closed: &ClosedPlan) -> String {
    let loss = loss(closed);
    format!(
        "  {title} in epoch {} ({}): {}, {}, {loss}\n{}",
        closed.plan.failover_epoch,
        descriptions::cause(&closed.plan.cause),
        from_to(&closed.plan),
        descriptions::outcome(&closed.outcome),
        timeline(&closed.plan),
    )
}

/// What a failover lost. Only a master that was asked can prove that it was nothing.
pub(super) fn loss(closed: &ClosedPlan) -> String {
    let plan = &closed.plan;
    let was_asked = plan.cause == "coordinated"
        || plan.cause != "odown" && plan.timeline.iter().any(|step| step.step == "revoked");
    match closed.loss_bound_bytes {
        Some(0) if was_asked => "nothing was lost".to_owned(),
        Some(0) => "no write is known to be lost".to_owned(),
        Some(lost) => format!("estimated loss {}", bytes(lost)),
        None => "the loss is unknown".to_owned(),
    }
}

fn from_to(plan: &Plan) -> String {
    format!("{} -> {}", plan.from, plan.to.as_deref().unwrap_or("?"))
}

fn timeline(plan: &Plan) -> String {
    let steps = plan.timeline.iter();
    steps
        .map(|step| format!("    +{} ms: {}\n", step.offset_ms, descriptions::step(&step.step)))
        .collect()
}

fn short(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}

pub(super) fn ago(ms: u64) -> String {
    format!("{} ago", duration(ms))
}

pub(super) fn duration(ms: u64) -> String {
    let seconds = ms / 1000;
    match seconds {
        0 => format!("{ms} ms"),
        1..=119 => format!("{seconds} s"),
        120..=7199 => format!("{} min", seconds / 60),
        7200..=172_799 => format!("{} h", seconds / 3600),
        _ => format!("{} d", seconds / 86_400),
    }
}

pub(super) fn bytes(count: u64) -> String {
    match count {
        0..=9_999 => format!("{count} B"),
        10_000..=9_999_999 => format!("{} kB", count / 1000),
        _ => format!("{} MB", count / 1_000_000),
    }
}

pub(super) fn row<const N: usize>(cells: [&str; N]) -> Vec<String> {
    cells.iter().map(|cell| (*cell).to_owned()).collect()
}

pub(super) fn table(rows: &[Vec<String>]) -> String {
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
    };
    let mut out = String::new();
    for row in rows {
        let mut line = String::new();
        for (column, cell) in row.iter().enumerate() {
            line.push_str(&format!("{cell:width$}  ", width = width(column)));
        }
        out.push_str(line.trim_end());
        out.push('\n');
    }
    out
}
