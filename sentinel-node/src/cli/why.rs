//! `sentinelctl why` explains whether each master can fail over, and what blocks it.

use sentinel_core::decide::quorum::sync::Level;
use sentinel_proto::MasterName;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::process::ExitCode;

use sentinel_core::operators::{SECOND_MASTER, SYNC_LOOP, Severity};

use crate::admin::why::{Verdict, Why};

use super::http::{Client, url_encode};
use super::output::{failed, print};
use super::render::{ago, duration};

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct WhyArgs {
    /// Name of the master (default: all)
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    master: Option<MasterName>,
}

/// Exits with 0 if every requested master can fail over or is doing so, 2 if one cannot, has a second master or its
/// `durability sync` is unhealthy, and 1 if the request fails.
pub(super) fn run(client: &Client, args: &WhyArgs) -> ExitCode {
    let path = match &args.master {
        Some(name) => format!("/v1/masters/{}/why", url_encode(name.as_str())),
        None => "/v1/why".to_owned(),
    };
    let result = client.get::<serde_json::Value>(&path).and_then(|value| {
        let all = match &value {
            serde_json::Value::Array(all) => all.clone(),
            one => vec![one.clone()],
        };
        let all: Result<Vec<Why>, _> = all.into_iter().map(serde_json::from_value).collect();
        let all = all.map_err(|error| format!("{path}: unexpected JSON: {error}"))?;
        let text = match client.json {
            true => format!("{value:#}\n"),
            false => page(&all),
        };
        Ok((
            text,
            all.iter().all(|why| {
                why.can_fail_over
                    && weak_durability(why).is_none()
                    && why
                        .remarks
                        .iter()
                        .all(|remark| ![SECOND_MASTER, SYNC_LOOP].contains(&remark.reason.as_str()))
            }),
        ))
    });
    match result {
        Ok((text, is_healthy)) => {
            print(&text);
            ExitCode::from(if is_healthy { 0 } else { 2 })
        }
        Err(text) => failed(&text),
    }
}

/// The summary and remedy for each master that cannot fail over or whose `durability sync` is unhealthy.
pub(super) fn obstacles(client: &Client) -> Result<String, String> {
    Ok(client
        .get::<Vec<Why>>("/v1/why")?
        .iter()
        .filter_map(obstacle)
        .collect())
}

pub(super) fn obstacle(why: &Why) -> Option<String> {
    Some(format!(
        "{}\n  what to do: {}\n",
        why.summary,
        why.obstacle
            .as_ref()
            .map(|obstacle| obstacle.remedy.as_str())
            .or(weak_durability(why))?
    ))
}

/// The remedy, if `durability sync` is configured and not healthy.
fn weak_durability(why: &Why) -> Option<&str> {
    why.durability
        .as_ref()
        .filter(|durability| durability.state != Level::Healthy.name())?;
    Some(
        why.remarks
            .first()
            .map_or("wait a few seconds", |remark| &remark.remedy),
    )
}

/// Lists masters with problems first.
fn page(all: &[Why]) -> String {
    if all.is_empty() {
        return "No master is monitored: SENTINEL MONITOR adds one.\n".to_owned();
    }
    let mut sorted: Vec<&Why> = all.iter().collect();
    sorted.sort_by_key(|why| (why.verdict.rank(), why.can_fail_over, why.remarks.is_empty()));
    sorted.into_iter().map(paragraph).collect::<Vec<_>>().join("\n")
}

/// The problems and their remedies, each once.
fn advice(why: &Why) -> String {
    let mut text = String::new();
    // Writing to a String cannot fail, here and below.
    if let Some(obstacle) = &why.obstacle {
        let _ = writeln!(text, "  what to do: {}", obstacle.remedy);
    }
    let mut given: BTreeSet<&str> = why
        .obstacle
        .iter()
        .map(|obstacle| obstacle.remedy.as_str())
        .collect();
    let repeats_obstacle = |text: &str| {
        why.obstacle
            .as_ref()
            .is_some_and(|obstacle| text.ends_with(&obstacle.text))
    };
    for remark in why
        .remarks
        .iter()
        .filter(|remark| !repeats_obstacle(&remark.text))
    {
        let _ = writeln!(text, "  {}", remark.text);
        if given.insert(&remark.remedy) {
            let _ = writeln!(text, "    what to do: {}", remark.remedy);
        }
    }
    for safeguard in &why.safeguards {
        let _ = match safeguard.remedy.as_str() {
            "" => writeln!(text, "  {} is in force: {}", safeguard.option, safeguard.text),
            remedy => writeln!(
                text,
                "  {} is not in force: {}\n    what to do: {remedy}",
                safeguard.option, safeguard.text
            ),
        };
    }
    text
}

/// The verdict, with its cause and remedy unless `advice` has them.
fn verdict(why: &Why, advice: &str) -> String {
    let Verdict {
        severity,
        label,
        cause,
        remedy,
    } = &why.verdict;
    if label.is_empty() || severity == Severity::Ok.name() {
        return String::new();
    }
    match advice.contains(remedy) {
        true => format!("  {severity}: {label}\n"),
        false => format!("  {severity}: {label}: {cause}\n    what to do: {remedy}\n"),
    }
}

fn paragraph(why: &Why) -> String {
    let advice = advice(why);
    let mut text = format!("{}\n{}{advice}", why.summary, verdict(why, &advice));
    if why.is_healthy() && why.can_fail_over {
        let last = why
            .forecast
            .switch_ms
            .map(|ms| format!("; the last failover took another {}", duration(ms)));
        let notice = duration(why.forecast.notice_ms);
        let crash = why
            .forecast
            .crash_notice_ms
            .map(|ms| match ms < why.forecast.notice_ms {
                true => format!(", and a crash that closes its port after {}", duration(ms)),
                false => ", and so is a crash".to_owned(),
            })
            .unwrap_or_default();
        let _ = writeln!(
            text,
            "  a hang is noticed after {notice}{crash}{}",
            last.unwrap_or_default()
        );
    }
    if !why.is_healthy() {
        for opinion in &why.opinions {
            let sentinel = opinion.sentinel.get(..8).unwrap_or(&opinion.sentinel);
            let verdict = if opinion.down { "down" } else { "up" };
            let (evidence, since) = (
                super::descriptions::condition(&opinion.evidence),
                duration(opinion.evidence_ms),
            );
            let _ = writeln!(
                text,
                "  sentinel {sentinel} says {verdict}: {evidence} for {since}, reported {}",
                ago(opinion.age_ms)
            );
        }
    }
    for refusal in &why.forecast.refused {
        let _ = writeln!(
            text,
            "  {} would not be chosen: {}",
            refusal.replica, refusal.text
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::model::Opinion;
    use crate::admin::why::{Forecast, Obstacle, Refusal};

    fn healthy(name: &str) -> Why {
        Why {
            master: name.to_owned(),
            address: "h:1".to_owned(),
            state: "healthy".to_owned(),
            summary: format!("{name} is healthy."),
            verdict: Verdict::default(),
            can_fail_over: true,
            obstacle: None,
            forecast: Forecast {
                target: Some("h:2".to_owned()),
                loss_bytes: Some(0),
                notice_ms: 1,
                crash_notice_ms: None,
                crash_delay: None,
                switch_ms: Some(9),
                refused: Vec::new(),
            },
            agreeing: 0,
            odown_quorum: 2,
            opinions: Vec::new(),
            remarks: Vec::new(),
            preferred: None,
            durability: None,
            safeguards: Vec::new(),
        }
    }

    #[test]
    fn blocked_masters_come_first_with_a_remedy() {
        let mut ill = healthy("ill");
        ill.state = "down".to_owned();
        ill.summary = "ill is down.".to_owned();
        ill.can_fail_over = false;
        ill.obstacle = Some(Obstacle {
            reason: "no-replica".to_owned(),
            text: "it has no replica".to_owned(),
            remedy: "add one".to_owned(),
            until_ms: None,
        });
        ill.opinions = vec![Opinion {
            sentinel: "0123456789".to_owned(),
            down: true,
            address: "h:1".to_owned(),
            evidence: "refused".to_owned(),
            evidence_ms: 2_000,
            silent_ms: None,
            refused_count: 3,
            promotable_replicas: 0,
            age_ms: 40,
        }];
        ill.forecast.refused = vec![Refusal {
            replica: "h:3".to_owned(),
            reason: "down".to_owned(),
            text: "it is down: start it".to_owned(),
        }];
        assert_eq!(
            page(&[healthy("a"), ill]),
            "ill is down.\n  what to do: add one\n  sentinel 01234567 says down: refusing connections for 2 s, reported 40 ms ago\n  \
             h:3 would not be chosen: it is down: start it\n\na is healthy.\n  a hang is noticed after 1 ms; the last failover took another 9 ms\n"
        );
        assert!(page(&[]).contains("SENTINEL MONITOR"));
    }
}
