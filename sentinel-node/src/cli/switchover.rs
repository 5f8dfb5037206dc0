//! `sentinelctl switchover` guides an operator through a planned failover.
//!
//! ```text
//! show the topology -> choose a replica -> show the prediction -> confirm -> show each step -> show the new topology
//! ```

use std::io::BufRead as _;
use std::process::ExitCode;

use sentinel_core::commit::PlanOutcome;
use sentinel_core::operators::loss_text;
use sentinel_proto::{HostPort, MasterName};

use crate::admin::model::{ClosedPlan, Master, MasterSummary, Prediction};

use super::failover::{FailoverArgs, path, poll_until, request_path, start_and_wait};
use super::http::Client;
use super::output::{failed, print};
use super::progress::show_progress;
use super::topology::{is_healthy, tree};

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct SwitchoverArgs {
    /// Name of the master; may be left out if there is only one
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    master: Option<MasterName>,
    /// The replica to promote, as host:port (default: ask)
    #[arg(long)]
    to: Option<HostPort>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

/// Exits with 0 on success, 3 on success with warnings, 2 if the failover had another outcome or is still running, and 1 if
/// it was declined or a request failed.
pub(super) fn switchover(client: &Client, args: &SwitchoverArgs) -> ExitCode {
    match run(client, args) {
        Ok(status) => status,
        Err(text) => failed(&text),
    }
}

fn run(client: &Client, args: &SwitchoverArgs) -> Result<ExitCode, String> {
    let master = match &args.master {
        Some(name) => name.clone(),
        None => only_master(client)?,
    };

    let mut wanted = FailoverArgs {
        master: master.clone(),
        to: args.to.clone(),
        preferred: false,
        accept_loss: false,
        coordinated: false,
        dry_run: false,
    };
    if client.json {
        return args
            .yes
            .then(|| super::failover::failover(client, &wanted))
            .ok_or_else(|| super::output::JSON_NEEDS_YES.to_owned());
    }
    let before: Master = client.get(&path(&master))?;
    print(&format!("{}\n", tree(&before)));
    // `true` requests a dry run.
    let predict = |wanted: &FailoverArgs| client.post::<Prediction>(&request_path(wanted, true));
    let mut predicted = predict(&wanted)?;
    if wanted.to.is_none() && !args.yes {
        let best = predicted.to.as_deref().unwrap_or("the best replica");
        print(&format!("New master [{best}]: "));
        let answer = read_answer()?;
        if !answer.is_empty() {
            let named = answer.parse();
            wanted.to = Some(
                named.map_err(|_| format!("'{answer}' is not a host:port address: nothing was changed"))?,
            );
            predicted = predict(&wanted)?;
        } else {
            // Pin the replica that was shown, because another may rank higher by the time the operator confirms.
            wanted.to = predicted.to.as_deref().and_then(|to| to.parse().ok());
        }
    }
    if predicted.is_nothing() {
        print(&format!("{}.\n", predicted.prediction));
        return Ok(ExitCode::SUCCESS);
    }
    let (from, to) = (&predicted.from, predicted.to.as_deref());
    let to = to.unwrap_or("the best replica");
    let loss = loss_text(predicted.loss_bytes);
    print(&format!(
        "This demotes {from}, and makes {to} the master of {master}, {loss}.\n"
    ));
    if !args.yes {
        print("Type yes to continue: ");
        if read_answer()? != "yes" {
            return Err("nothing was changed".to_owned());
        }
    }
    let now: Master = client.get(&path(&master))?;
    if now.summary.address != *from {
        return Err(format!(
            "{} has become the master meanwhile: nothing was changed",
            now.summary.address
        ));
    }
    follow(client, &wanted, &before)
}

/// Starts the switchover, and prints its steps and its result.
fn follow(client: &Client, wanted: &FailoverArgs, before: &Master) -> Result<ExitCode, String> {
    let master = wanted.master.clone();
    let mut printed = Vec::new();
    let ended = start_and_wait(client, wanted, |plan| {
        for step in plan.timeline.iter().filter(|step| !printed.contains(*step)) {
            print(&format!(
                "  +{} ms: {}\n",
                step.offset_ms,
                super::descriptions::step(&step.step)
            ));
        }
        printed.clone_from(&plan.timeline);
    })?;
    let Some(closed) = ended else {
        print("The failover is still in progress: run 'sentinelctl why' for the reason.\n");
        return Ok(ExitCode::from(2));
    };
    let after = wait_until_healthy(client, &master, is_healthy(before));
    let all_healthy = after.is_some();
    let after = after.map_or_else(|| client.get(&path(&master)), Ok)?;
    print(&format!("\n{}", tree(&after)));
    if closed.outcome != PlanOutcome::Done.name() {
        print(&format!(
            "\nThe switchover failed: {}. Run 'sentinelctl timeline {master}'.\n",
            super::descriptions::outcome(&closed.outcome)
        ));
        return Ok(ExitCode::from(2));
    }
    let remarks = remarks(&closed, all_healthy);
    for remark in &remarks {
        print(&format!("\nNote: {remark}.\n"));
    }
    Ok(ExitCode::from(if remarks.is_empty() { 0 } else { 3 }))
}

/// Waits for all servers to be healthy again, if they were before the switchover. Returns `None` on timeout.
fn wait_until_healthy(client: &Client, master: &MasterName, was_healthy: bool) -> Option<Master> {
    let _progress = show_progress("waiting for the replicas to attach");
    poll_until(|| {
        let after: Master = client.get(&path(master)).ok()?;
        (!was_healthy || is_healthy(&after)).then_some(after)
    })
}

fn remarks(closed: &ClosedPlan, all_healthy: bool) -> Vec<String> {
    let mut remarks = Vec::new();
    match closed.loss_bound_bytes {
        Some(0) => {}
        Some(bytes) => remarks.push(format!("an estimated {bytes} bytes of writes were lost")),
        None => remarks.push("it is unknown whether writes were lost".to_owned()),
    }
    if !all_healthy {
        remarks.push("some servers do not replicate from the new master yet".to_owned());
    }
    remarks
}

fn only_master(client: &Client) -> Result<MasterName, String> {
    let all: Vec<MasterSummary> = client.get("/v1/masters")?;
    match all.as_slice() {
        [only] => MasterName::new(only.name.as_str()).map_err(|error| error.to_string()),
        [] => Err("no master is monitored: SENTINEL MONITOR adds one".to_owned()),
        several => {
            let names: Vec<&str> = several.iter().map(|master| master.name.as_str()).collect();
            Err(format!("specify a master: {}", names.join(", ")))
        }
    }
}

/// Reads the operator's answer from standard input.
pub(super) fn read_answer() -> Result<String, String> {
    let mut line = String::new();
    match std::io::stdin().lock().read_line(&mut line) {
        Ok(0) | Err(_) => {
            Err("no confirmation was given, so nothing was changed: use --yes in scripts".to_owned())
        }
        Ok(_) => Ok(line.trim().to_owned()),
    }
}
