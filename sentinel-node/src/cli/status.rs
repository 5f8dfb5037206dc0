//! `sentinelctl status` shows a sentinel, its cluster and its masters.

use std::process::ExitCode;
use std::time::Duration;

use crate::admin::model::{Master, Status};
use crate::clock::pause;

use super::http::{Client, url_encode};
use super::output::print;
use super::render;
use sentinel_proto::reply::info::MasterStatus;

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct StatusArgs {
    /// Refresh every second
    #[arg(long)]
    watch: bool,
}

/// The most masters to show in detail. The others appear only in the overview.
const DETAILED_MASTERS: usize = 20;
const PERIOD: Duration = Duration::from_secs(1);
/// Cursor home, clear to the end of the screen.
const REDRAW: &str = "\x1b[H\x1b[J";
const CLEAR: &str = "\x1b[2J";

/// Prints the status once, or every second with `--watch`. Exits with 0 if every master can fail over, 2 if one cannot,
/// and 1 if the request fails.
pub(super) fn run(client: &Client, args: &StatusArgs) -> ExitCode {
    if !args.watch {
        return match page(client) {
            Ok((text, healthy)) => {
                print(&text);
                ExitCode::from(if healthy { 0 } else { 2 })
            }
            Err(text) => {
                super::output::warn(&text);
                ExitCode::FAILURE
            }
        };
    }
    print(CLEAR);
    loop {
        let text = page(client).map_or_else(|error| error, |(text, _)| text);
        if !print(&format!(
            "{REDRAW}{text}\n(refreshed every second; Ctrl-C to quit)\n"
        )) {
            return ExitCode::SUCCESS;
        }
        pause(PERIOD);
    }
}

/// The text, and whether every master can fail over.
fn page(client: &Client) -> Result<(String, bool), String> {
    let obstacles = || super::why::obstacles(client).unwrap_or_else(|error| error + "\n");
    if client.json {
        let value: serde_json::Value = client.get("/v1/status")?;
        let healthy = value["node"]["has_majority"] == true && obstacles().is_empty();
        return Ok((format!("{value:#}\n"), healthy));
    }
    let status: Status = client.get("/v1/status")?;
    let mut masters = Vec::new();
    // Masters with problems come first, because only some are shown in detail.
    let mut detailed: Vec<_> = status.masters.iter().collect();
    detailed.sort_by_key(|master| {
        master.status == MasterStatus::Ok.to_string()
            && master.plan_phase.is_none()
            && master.not_acting.is_none()
    });
    for summary in detailed.into_iter().take(DETAILED_MASTERS) {
        let path = format!("/v1/masters/{}", url_encode(&summary.name));
        // The master may have been removed since the first request.
        if let Ok(master) = client.get::<Master>(&path) {
            masters.push(master);
        }
    }
    let obstacles = obstacles();
    let healthy = status.node.has_majority && obstacles.is_empty();
    Ok((render::page(&status, &masters) + &obstacles, healthy))
}
