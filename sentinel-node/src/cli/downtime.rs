//! `sentinelctl downtime` starts, ends and lists maintenance windows for Redis servers.

use std::process::ExitCode;

use chrono::{DateTime, Local, NaiveDateTime, NaiveTime, TimeDelta};

use crate::admin::model::{Downtime, Health, MasterSummary};
use crate::clock::{Clock as _, SystemClock};

use super::events::format_time;
use super::hosts::Servers;
use super::http::{Client, url_encode};
use super::output::{failed, json, print, print_message};

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct DowntimeArgs {
    /// The server as host:port, or a host for all its servers. Omit it to list all downtimes
    #[arg(requires = "until")]
    server: Option<Servers>,
    /// A duration (90s, 30m, 2h, 1d) or an end (12:30, 2026-03-01T12:30); 0 ends it
    until: Option<String>,
    /// A note for other operators
    #[arg(long, default_value = "")]
    reason: String,
}

/// Exits with 0 on success, and 1 if the request was refused.
pub(super) fn downtime(client: &Client, args: &DowntimeArgs) -> ExitCode {
    let (Some(server), Some(until)) = (&args.server, &args.until) else {
        return match client.get::<Vec<MasterSummary>>("/v1/masters") {
            Ok(masters) => {
                let all: Vec<&Downtime> = masters.iter().flat_map(|master| &master.downtimes).collect();
                print(&if client.json { json(&all) } else { page(&all) });
                ExitCode::SUCCESS
            }
            Err(text) => failed(&text),
        };
    };
    let Some(seconds) = seconds(until, now()) else {
        return failed(&format!(
            "'{until}' is not a time: give a duration (90s, 30m, 2h, 1d), an end (12:30, \
             2026-03-01T12:30), or 0 to end the downtime"
        ));
    };
    let reason = url_encode(&args.reason);
    let done = server.find(client).and_then(|all| {
        all.iter().try_for_each(|server| {
            let path = format!(
                "/v1/downtime?server={}&seconds={seconds}&reason={reason}",
                url_encode(server)
            );
            client
                .post::<Health>(&path)
                .map(drop)
                .map_err(|text| format!("{server}: {text}"))
        })
    });
    print_message(
        client,
        done.map(|()| match seconds {
            0 => "The downtime has ended.\n".to_owned(),
            _ => format!(
                "Downtime set for {seconds} s. To end it early, run 'sentinelctl downtime <host:port> 0'.\n"
            ),
        }),
    )
}

fn now() -> DateTime<Local> {
    let ms = i64::try_from(SystemClock::start().wall().0).unwrap_or(i64::MAX);
    let now = DateTime::from_timestamp_millis(ms).unwrap_or_default();
    now.with_timezone(&Local)
}

/// Parses a duration or an end time into seconds from `now`. A time of day that has passed means tomorrow.
fn seconds(text: &str, now: DateTime<Local>) -> Option<u64> {
    const UNITS: [(char, u64); 4] = [('s', 1), ('m', 60), ('h', 3_600), ('d', 86_400)];
    if text == "0" {
        return Some(0);
    }
    for (unit, seconds) in UNITS {
        if let Some(count) = text.strip_suffix(unit) {
            return count.parse::<u64>().ok()?.checked_mul(seconds);
        }
    }
    let now = now.naive_local();
    let end = match NaiveTime::parse_from_str(text, "%H:%M") {
        Ok(time) if time > now.time() => now.date().and_time(time),
        Ok(time) => now.date().and_time(time).checked_add_signed(TimeDelta::days(1))?,
        Err(_) => NaiveDateTime::parse_from_str(text, "%Y-%m-%dT%H:%M").ok()?,
    };
    u64::try_from((end - now).num_seconds())
        .ok()
        .filter(|seconds| *seconds > 0)
}

fn page(all: &[&Downtime]) -> String {
    let lines: String = all.iter().copied().map(line).collect();
    match lines.is_empty() {
        true => "No server is in downtime.\n".to_owned(),
        false => lines,
    }
}

/// Formats one downtime. `status` and `topology` use this too.
pub(super) fn line(downtime: &Downtime) -> String {
    let until = format_time(downtime.until, "%Y-%m-%d %H:%M:%S%:z");
    let reason = match downtime.reason.as_str() {
        "" => String::new(),
        reason => format!(": {reason}"),
    };
    let text = format!(
        "{} in downtime until {until} ({}){reason}",
        downtime.server, downtime.by
    );
    text.chars()
        .map(|c| if c.is_control() { '?' } else { c })
        .collect::<String>()
        + "\n"
}

#[cfg(test)]
mod tests {
    use chrono::TimeZone as _;

    use super::*;

    #[test]
    fn parses_durations_and_end_times() {
        let now = Local.with_ymd_and_hms(2026, 3, 1, 12, 0, 0).unwrap();
        for (text, expected) in [
            ("0", Some(0)),
            ("90s", Some(90)),
            ("30m", Some(1_800)),
            ("2h", Some(7_200)),
            ("1d", Some(86_400)),
            ("12:30", Some(1_800)),
            ("11:00", Some(23 * 3_600)),
            ("2026-03-01T12:01", Some(60)),
            ("2026-03-01T11:59", None),
            ("30", None),
            ("-1m", None),
            ("999999999999999999999d", None),
            ("99999999999999999d", None),
            ("m", None),
            ("", None),
            ("25:00", None),
            ("\u{20ac}", None),
        ] {
            assert_eq!(seconds(text, now), expected, "{text}");
        }
    }

    #[test]
    fn line_shows_author_and_sanitised_reason() {
        let mut downtime = Downtime {
            server: "10.0.0.1:6379".to_owned(),
            until: 0,
            reason: "a new\u{7} disk".to_owned(),
            by: "anna".to_owned(),
        };
        assert!(line(&downtime).ends_with(" (anna): a new? disk\n"));
        downtime.reason.clear();
        assert!(line(&downtime).ends_with(" (anna)\n"));
    }
}
