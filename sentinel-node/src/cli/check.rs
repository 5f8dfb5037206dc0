//! `sentinelctl check` reports settings and permissions that would break a failover.

use std::process::ExitCode;

use sentinel_proto::MasterName;

use crate::admin::check::{Finding, MASTERS_AT_ONCE};
use crate::admin::model::MasterSummary;

use super::failover::path_of;
use super::http::{Client, url_encode};
use super::output::{failed, json, print};
use super::progress::show_progress;

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct CheckArgs {
    /// Name of the master (default: all)
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    master: Option<MasterName>,
}

/// Exits with 0 if there are no findings, 3 if there is only advice, 2 for a fault, and 1 if the request fails.
pub(super) fn check(client: &Client, args: &CheckArgs) -> ExitCode {
    let findings = match findings(client, args.master.as_ref()) {
        Ok(findings) => findings,
        Err(text) => return failed(&text),
    };
    print(&match client.json {
        true => json(&findings),
        false => page(&findings),
    });
    let is_fault = |finding: &Finding| !sentinel_core::observe::preflight::is_advice(&finding.code);
    ExitCode::from(match findings.iter().any(is_fault) {
        true => 2,
        false if findings.is_empty() => 0,
        false => 3,
    })
}

/// Asks for a few masters at a time, because silent servers would make one request for all of them time out.
fn findings(client: &Client, only: Option<&MasterName>) -> Result<Vec<Finding>, String> {
    let progress = show_progress("querying masters");
    if let Some(name) = only {
        return client.get(&(path_of(name.as_str()) + "/check"));
    }
    let masters: Vec<MasterSummary> = client.get("/v1/masters")?;
    progress.set_length(u64::try_from(masters.len()).unwrap_or(u64::MAX));
    let mut findings = Vec::new();
    for first in progress.wrap_iter(masters.iter()).step_by(MASTERS_AT_ONCE) {
        let path = format!(
            "/v1/check?from={}&limit={MASTERS_AT_ONCE}",
            url_encode(&first.name)
        );
        findings.extend(client.get::<Vec<Finding>>(&path)?);
    }
    Ok(findings)
}

fn page(findings: &[Finding]) -> String {
    if findings.is_empty() {
        return "No problems found.\n".to_owned();
    }
    let each = findings.iter().map(|finding| {
        let Finding {
            master,
            about,
            what,
            why,
            remedy,
            ..
        } = finding;
        let about = match about == master {
            true => master.clone(),
            false => format!("{master}, {about}"),
        };
        format!("{about}: {what}\n  why it matters: {why}\n  what to do: {remedy}\n")
    });
    each.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finding_includes_its_remedy() {
        let finding = Finding {
            master: "m".to_owned(),
            code: "clock".to_owned(),
            about: "h:1".to_owned(),
            what: "its clock is late".to_owned(),
            why: "keys expire".to_owned(),
            remedy: "NTP".to_owned(),
        };
        assert_eq!(
            page(&[finding]),
            "m, h:1: its clock is late\n  why it matters: keys expire\n  what to do: NTP\n"
        );
    }
}
