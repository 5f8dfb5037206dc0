//! `sentinelctl timeline` describes one of a master's failovers step by step.

use std::process::ExitCode;

use sentinel_proto::MasterName;

use crate::admin::model::{ClosedPlan, Master, Plan};
use crate::admin::set_aside::SetAside;

use super::descriptions;
use super::events::local_time;
use super::http::{Client, url_encode};
use super::output::{failed, json, print};
use super::render::{bytes, duration, loss, row, table};

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct TimelineArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    master: MasterName,
    /// The failover's epoch, as history shows it (default: the current or last one)
    #[arg(long = "epoch", value_name = "EPOCH")]
    failover_epoch: Option<u64>,
}

/// Exits with 1 if the request fails.
pub(super) fn timeline(client: &Client, args: &TimelineArgs) -> ExitCode {
    let path = format!("/v1/masters/{}", url_encode(args.master.as_str()));
    let master = match client.get::<Master>(&path) {
        Ok(master) => master,
        Err(text) => return failed(&text),
    };
    let is_wanted = |plan: &&Plan| {
        args.failover_epoch
            .is_none_or(|wanted| wanted == plan.failover_epoch)
    };
    let closed = master.history.iter().find(|closed| is_wanted(&&closed.plan));
    let text = match (master.plan.as_ref().filter(is_wanted), closed) {
        (None, None) if args.failover_epoch.is_some() => {
            return failed(&format!(
                "no failover with that epoch is recorded: 'sentinelctl history {}' lists them",
                args.master
            ));
        }
        (Some(plan), _) if client.json => json(plan),
        (None, last) if client.json => json(&last),
        (Some(plan), _) => describe(plan, None, &master.set_aside),
        (None, Some(closed)) => describe(&closed.plan, Some(closed), &master.set_aside),
        (None, None) => format!("{} has not been failed over yet.\n", args.master),
    };
    print(&text);
    ExitCode::SUCCESS
}

fn describe(plan: &Plan, closed: Option<&ClosedPlan>, set_aside: &[SetAside]) -> String {
    let began = plan.started_at.map_or_else(|| "?".to_owned(), local_time);
    let to = plan.to.as_deref().unwrap_or(if closed.is_some() {
        "no other server"
    } else {
        "not chosen yet"
    });
    let outcome = closed.map_or("in progress", |closed| descriptions::outcome(&closed.outcome));
    let mut text = format!(
        "{began}: {}, {} -> {to}: {outcome}\n",
        descriptions::cause(&plan.cause),
        plan.from
    );
    let steps = plan.timeline.iter().map(|step| {
        let after = format!("  +{} ms", step.offset_ms);
        row([after.as_str(), descriptions::step(&step.step)])
    });
    text.push_str(&table(&steps.collect::<Vec<_>>()));
    for note in &plan.evidence {
        let observer = note.observer.get(..8).unwrap_or(&note.observer);
        let since = duration(note.age_ms);
        text.push_str(&format!(
            "  sentinel {observer} saw it {} for {since}\n",
            descriptions::condition(&note.evidence)
        ));
    }
    for refused in &plan.refused {
        text.push_str(&format!(
            "  {} was not chosen: {}\n",
            refused.replica,
            descriptions::refusal(&refused.reason)
        ));
    }
    let lost = |closed: &ClosedPlan| match closed.loss_bound_bytes {
        Some(lost @ 1..) => format!(
            "  estimated loss: {} of the replication stream, which also has pings and messages\n",
            bytes(lost)
        ),
        _ => format!("  {}\n", loss(closed)),
    };
    let copies = set_aside
        .iter()
        .filter(|copy| copy.failover_epoch == Some(plan.failover_epoch));
    let is_counted = copies
        .clone()
        .any(|copy| copy.server == plan.from && copy.writes.is_some());
    text.extend(closed.filter(|_| plan.to.is_some() && !is_counted).map(lost));
    text.extend(copies.map(|copy| format!("  {} {}\n", copy.server, copy.summary)));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describes_steps_evidence_and_loss() {
        let closed: ClosedPlan = serde_json::from_value(serde_json::json!({
            "failover_epoch": 3, "cause": "odown", "agreeing": 2, "executor": "3fbf9a41cc", "executor_generation": 1,
            "from": "10.0.0.1:6379", "to": "10.0.0.2:6379", "phase": "switched",
            "evidence": [{"observer": "3fbf9a41cc", "evidence": "refused", "age_ms": 120}],
            "refused": [{"replica": "10.0.0.3:6379", "reason": "ranked-lower"}], "failed": [], "started_at": null,
            "timeline": [{"step": "odown", "offset_ms": 8}, {"step": "switched", "offset_ms": 161}],
            "outcome": "done", "loss_bound_bytes": 0
        }))
        .unwrap();
        let text = describe(&closed.plan, Some(&closed), &[]);
        for words in [
            "?: the master was down, 10.0.0.1:6379 -> 10.0.0.2:6379: done",
            "enough sentinels agree",
            "clients are told the new address",
            "sentinel 3fbf9a41 saw it refusing connections for 120 ms",
            "10.0.0.3:6379 was not chosen: another replica ranked higher",
            "no write is known to be lost",
        ] {
            assert!(text.contains(words), "{words}: {text}");
        }
    }
}
