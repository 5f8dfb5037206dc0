//! Implements `sentinelctl failover`, `accept-loss`, `pause` and `reset`.

use std::process::ExitCode;
use std::time::Duration;

use sentinel_core::commit::PlanOutcome;
use sentinel_proto::{HostPort, MasterName};

use crate::admin::model::{ClosedPlan, Health, Master, Plan, Prediction};
use crate::admin::why::Why;

use super::http::{Client, url_encode};
use super::output::{failed, json, print, print_message};
use super::progress::show_progress;
use super::render::finished;
use crate::clock::pause;

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct AcceptLossArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    pub(super) master: MasterName,
    /// The server to keep, as host:port (default: the master; under durability sync, the reachable server with the latest data)
    pub(super) server: Option<HostPort>,
    /// Only show which server would be kept
    #[arg(long)]
    pub(super) dry_run: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct PauseArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    pub(super) master: MasterName,
}

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct FailoverArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    pub(super) master: MasterName,
    /// The replica to promote, as host:port (default: the best)
    #[arg(long)]
    pub(super) to: Option<HostPort>,
    /// Promote the replica with the best replica-priority, if that is better than the master's
    #[arg(long, conflicts_with = "to")]
    pub(super) preferred: bool,
    /// Also promote it if it is empty, unrelated or protected, which --to alone refuses
    #[arg(long, requires = "to")]
    pub(super) accept_loss: bool,
    /// Has no effect: every planned failover is coordinated with the master
    #[arg(long)]
    pub(super) coordinated: bool,
    /// Only show the chosen replica and the estimated loss
    #[arg(long)]
    pub(super) dry_run: bool,
}

/// How long to poll for the end of a failover.
const POLL_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Prints the prediction, starts the failover and waits for it. Exits with 0 if it completed, 2 if it had another outcome
/// or is still running, and 1 if it was refused.
pub(super) fn failover(client: &Client, args: &FailoverArgs) -> ExitCode {
    if args.preferred {
        return to_preferred(client, args);
    }
    match client.post::<Prediction>(&request_path(args, true)) {
        Ok(predicted) if predicted.is_nothing() && !args.dry_run => {
            return print_message(client, Ok(format!("{}.\n", predicted.prediction)));
        }
        Ok(predicted) if client.json => args.dry_run && print(&json(&predicted)),
        Ok(predicted) if args.dry_run => print(&format!("{}.\n", predicted.prediction)),
        Ok(Prediction { from, to, .. }) => print(&format!(
            "Failing over {} from {from} to {}.\n",
            args.master,
            to.as_deref().unwrap_or("the best replica")
        )),
        Err(text) => return failed(&text),
    };
    if args.dry_run {
        return ExitCode::SUCCESS;
    }
    let closed = match start_and_wait(client, args, |_| {}) {
        Ok(closed) => closed,
        Err(text) => return failed(&text),
    };
    print(&match &closed {
        _ if client.json => json(&closed),
        Some(closed) => finished("failover", closed),
        None => "The failover is still in progress: run 'sentinelctl why' for the reason.\n".to_owned(),
    });
    let is_done = closed.is_some_and(|closed| closed.outcome == PlanOutcome::Done.name());
    ExitCode::from(if is_done { 0 } else { 2 })
}

fn to_preferred(client: &Client, args: &FailoverArgs) -> ExitCode {
    let why = match client.get::<Why>(&(path(&args.master) + "/why")) {
        Ok(why) => why,
        Err(text) => return failed(&text),
    };
    match why.preferred.as_deref().and_then(|replica| replica.parse().ok()) {
        None if why.is_healthy() && why.can_fail_over => {
            let text = format!(
                "No available replica has a better priority than {}, so there is nothing to do.\n",
                why.address
            );
            print_message(client, Ok(text))
        }
        None => failed(&format!("nothing was changed. {}", why.summary)),
        to => failover(
            client,
            &FailoverArgs {
                to,
                preferred: false,
                ..args.clone()
            },
        ),
    }
}

/// Forgets a master's unreachable replicas and sentinels.
pub(super) fn reset(client: &Client, args: &PauseArgs) -> ExitCode {
    let done = client.post::<Health>(&(path(&args.master) + "/reset"));
    print_message(client, done.map(|_| format!("Reset {}.\n", args.master)))
}

/// The API path of a master.
pub(super) fn path(master: &MasterName) -> String {
    path_of(master.as_str())
}

pub(super) fn path_of(master: &str) -> String {
    format!("/v1/masters/{}", url_encode(master))
}

/// The path and query of a failover request.
pub(super) fn request_path(args: &FailoverArgs, dry_run: bool) -> String {
    let mut query = Vec::new();
    if let Some(to) = &args.to {
        query.push(format!("to={}", url_encode(&to.to_string())));
    }
    for (is_set, name) in [(args.accept_loss, "accept_loss=true"), (dry_run, "dry_run=true")] {
        if is_set {
            query.push(name.to_owned());
        }
    }
    format!("{}/failover?{}", path(&args.master), query.join("&"))
}

/// Starts the failover and waits for it, calling `on_progress` with its plan. Returns `None` if it outlasts `POLL_TIMEOUT`.
///
/// # Errors
/// The sentinel refused the failover or could not be reached.
pub(super) fn start_and_wait(
    client: &Client,
    args: &FailoverArgs,
    mut on_progress: impl FnMut(&Plan),
) -> Result<Option<ClosedPlan>, String> {
    let last = |master: &Master| master.history.first().map(|closed| closed.plan.failover_epoch);
    let path = path(&args.master);
    let before = last(&client.get(&path)?);
    let progress = show_progress("failing over");
    client.post::<Health>(&request_path(args, false))?;
    Ok(poll_until(|| {
        // The sentinel may be briefly busy, so a failed poll is retried.
        let master: Master = client.get(&path).ok()?;
        let is_over = last(&master) != before;
        let closed = master.history.into_iter().next().filter(|_| is_over);
        if let Some(plan) = closed
            .as_ref()
            .map(|closed| &closed.plan)
            .or(master.plan.as_ref())
        {
            progress.suspend(|| on_progress(plan));
        }
        closed
    }))
}

/// Polls until `check` returns a value, for at most `POLL_TIMEOUT`.
pub(super) fn poll_until<T>(check: impl FnMut() -> Option<T>) -> Option<T> {
    poll_for(POLL_TIMEOUT, check)
}

pub(super) fn poll_for<T>(timeout: Duration, mut check: impl FnMut() -> Option<T>) -> Option<T> {
    let until = crate::clock::Moment::now().plus(timeout);
    while until.is_future() {
        pause(POLL_INTERVAL);
        if let Some(found) = check() {
            return Some(found);
        }
    }
    None
}

/// Prints which server's data is kept, then has the conflicting writes on other servers discarded.
pub(super) fn accept_loss(client: &Client, args: &AcceptLossArgs) -> ExitCode {
    let path = format!("/v1/masters/{}/accept-loss?", url_encode(args.master.as_str()));
    let request = |server: &Option<String>, dry_run: bool| {
        let server = server
            .iter()
            .map(|server| format!("server={}", url_encode(server)));
        let query: Vec<String> = server.chain(dry_run.then(|| "dry_run=true".to_owned())).collect();
        format!("{path}{}", query.join("&"))
    };
    let named = args.server.as_ref().map(ToString::to_string);
    let kept = match client.post::<Prediction>(&request(&named, true)) {
        Ok(predicted) if args.dry_run => {
            print(&if client.json {
                json(&predicted)
            } else {
                format!("{}.\n", predicted.prediction)
            });
            return ExitCode::SUCCESS;
        }
        Ok(predicted) => predicted.to,
        Err(text) => return failed(&text),
    };
    if let Some(kept) = kept.as_ref().filter(|_| !client.json) {
        print(&format!("Chose {kept}.\n"));
    }
    let kept_name = kept.as_deref().unwrap_or("the master or its successor");
    let done = client.post::<Health>(&request(&kept, false));
    print_message(
        client,
        done.map(|_| {
            format!("Keeping the data of {kept_name}. Conflicting writes on other servers are discarded.\n")
        }),
    )
}

/// Stops failovers and repairs of a master until it is resumed.
pub(super) fn pause_master(client: &Client, args: &PauseArgs) -> ExitCode {
    let name = args.master.as_str();
    let done = client.post::<Health>(&format!("/v1/masters/{}/pause", url_encode(name)));
    print_message(
        client,
        done.map(|_| format!("{name} is paused: no failover or repair until 'sentinelctl resume {name}'.\n")),
    )
}
