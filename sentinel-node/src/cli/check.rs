//! `sentinelctl check` reports settings and permissions that would break a failover.

use std::process::ExitCode;

use sentinel_proto::MasterName;

use crate::admin::check::Finding;

use super::http::Client;
use super::output::{failed, json, print};
use super::per_master::get_per_master;

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct CheckArgs {
    /// Name of the master (default: all)
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    master: Option<MasterName>,
}

/// Exits with 0 if there are no findings, 3 if there is only advice, 2 for a fault, and 1 if the request fails.
pub(super) fn check(client: &Client, args: &CheckArgs) -> ExitCode {
    let findings = match get_per_master::<Vec<Finding>>(client, args.master.as_ref(), "/check") {
        Ok(findings) => findings.concat(),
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
