//! `sentinelctl events` prints recent events, and `history` prints a master's recent failovers.

use sentinel_proto::MasterName;
use std::process::ExitCode;
use std::time::Duration;

use crate::admin::model::{Event, Master};

use super::http::{Client, url_encode};
use super::output::{failed, json, print};
use super::render::finished;
use crate::clock::pause;

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct HistoryArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    master: MasterName,
}

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct EventsArgs {
    /// Keep printing new events
    #[arg(long, short)]
    follow: bool,
    /// Start after the event with this index
    #[arg(long)]
    after: Option<u64>,
    /// Number of past events to show
    #[arg(long, default_value_t = 100)]
    limit: usize,
}

const PERIOD: Duration = Duration::from_millis(500);

/// Prints the latest events. With `--follow` it polls until interrupted, even across restarts of the sentinel.
pub(super) fn events(client: &Client, args: &EventsArgs) -> ExitCode {
    let mut path = match args.after {
        Some(after) => format!("/v1/events?after={after}&limit={}", args.limit),
        None => format!("/v1/events?limit={}", args.limit),
    };
    let line = if client.json { json_line } else { line };
    let mut is_unreachable = false;
    loop {
        match client.get::<Vec<Event>>(&path) {
            Ok(events) => {
                is_unreachable = false;
                if !print(&events.iter().map(line).collect::<String>()) {
                    // The reader has closed the pipe.
                    return ExitCode::SUCCESS;
                }
                if let Some(last) = events.last() {
                    path = format!("/v1/events?after={}&limit=1000", last.index);
                }
            }
            Err(text) if !args.follow => return failed(&text),
            Err(text) if !is_unreachable => {
                super::output::warn(&text);
                is_unreachable = true;
            }
            Err(_) => {}
        }
        if !args.follow {
            return ExitCode::SUCCESS;
        }
        pause(PERIOD);
    }
}

fn json_line(event: &Event) -> String {
    serde_json::to_string(event).unwrap_or_default() + "\n"
}

fn line(event: &Event) -> String {
    let (index, at) = (event.index, local_time(event.at));
    format!(
        "{index} {at} {} {}\n",
        event.name,
        event.payload.replace(char::is_control, "?")
    )
}

/// Formats Unix milliseconds as the local time of day.
pub(super) fn time_of_day(ms: u64) -> String {
    format_time(ms, "%H:%M:%S%.3f")
}

/// Formats Unix milliseconds as the local date and time, with the offset from UTC.
pub(super) fn local_time(ms: u64) -> String {
    format_time(ms, "%Y-%m-%d %H:%M:%S%.3f%:z")
}

pub(super) fn format_time(ms: u64, format: &str) -> String {
    let ms = i64::try_from(ms).unwrap_or(i64::MAX);
    let at = chrono::DateTime::from_timestamp_millis(ms).unwrap_or_default();
    at.with_timezone(&chrono::Local).format(format).to_string()
}

/// Prints the failovers of a master, oldest first.
pub(super) fn history(client: &Client, args: &HistoryArgs) -> ExitCode {
    let path = format!("/v1/masters/{}", url_encode(args.master.as_str()));
    match client.get::<Master>(&path) {
        Ok(master) if client.json => {
            print(&json(&master.history));
            ExitCode::SUCCESS
        }
        Ok(master) if master.history.is_empty() => {
            print(&format!("{} has not been failed over yet.\n", args.master));
            ExitCode::SUCCESS
        }
        Ok(master) => {
            let each = master.history.iter().rev().map(|closed| {
                let began = closed.plan.started_at.map_or_else(|| "?".to_owned(), local_time);
                format!("{began}\n{}", finished("failover", closed))
            });
            print(&each.collect::<String>());
            ExitCode::SUCCESS
        }
        Err(text) => failed(&text),
    }
}
