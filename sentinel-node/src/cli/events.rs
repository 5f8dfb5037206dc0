//! `sentinel-node events` and `history`.

use std::process::ExitCode;
use std::time::Duration;

use crate::admin::model::{Event, Master};

use super::args::{EventsArgs, HistoryArgs};
use super::http;
use super::members::failed;
use super::render::finished;
use super::status::{encoded, json, print};
use crate::clock::pause;

const PERIOD: Duration = Duration::from_millis(500);

/// Prints the latest events; with `--follow` goes on until interrupted, also over restarts of the sentinel.
#[must_use]
pub fn events(args: &EventsArgs) -> ExitCode {
    let mut path = match args.after {
        Some(after) => format!("/v1/events?after={after}&limit={}", args.limit),
        None => format!("/v1/events?limit={}", args.limit),
    };
    let line = if args.json { json_line } else { line };
    let mut is_away = false;
    loop {
        match http::get::<Vec<Event>>(&args.admin, &path) {
            Ok(events) => {
                is_away = false;
                if !print(&events.iter().map(line).collect::<String>()) {
                    // Nobody reads any more.
                    return ExitCode::SUCCESS;
                }
                if let Some(last) = events.last() {
                    path = format!("/v1/events?after={}&limit=1000", last.index);
                }
            }
            Err(text) if !args.follow => return failed(&text),
            Err(text) if !is_away => {
                eprintln!("{text}");
                is_away = true;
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
    let (index, at) = (event.index, local(event.at));
    format!(
        "{index} {at} {} {}\n",
        event.name,
        event.payload.replace(char::is_control, "?")
    )
}

/// The time of day.
pub(super) fn clock(ms: u64) -> String {
    local(ms).split(' ').next_back().unwrap_or_default().to_owned()
}

/// In the time zone of whoever reads it.
pub(super) fn local(ms: u64) -> String {
    let ms = i64::try_from(ms).unwrap_or(i64::MAX);
    let at = chrono::DateTime::from_timestamp_millis(ms).unwrap_or_default();
    at.with_timezone(&chrono::Local)
        .format("%Y-%m-%d %H:%M:%S%.3f")
        .to_string()
}

/// Prints the failovers of a master, the latest last.
#[must_use]
pub fn history(args: &HistoryArgs) -> ExitCode {
    let path = format!("/v1/masters/{}", encoded(args.master.as_str()));
    match http::get::<Master>(&args.admin, &path) {
        Ok(master) if args.json => {
            print(&json(&master.history));
            ExitCode::SUCCESS
        }
        Ok(master) if master.history.is_empty() => {
            print(&format!(
                "{} has not been failed over since it is monitored.\n",
                args.master
            ));
            ExitCode::SUCCESS
        }
        Ok(master) => {
            let each = master.history.iter().rev().map(|closed| {
                let began = closed.plan.started_at.map_or_else(|| "?".to_owned(), local);
                format!("{began}\n{}", finished("failover", closed))
            });
            print(&each.collect::<String>());
            ExitCode::SUCCESS
        }
        Err(text) => failed(&text),
    }
}
