//! `sentinelctl audit` prints the audit log.

use std::process::ExitCode;

use sentinel_proto::MasterName;
use serde_json::Value;

use crate::admin::audit::Audited;

use super::events::local_time;
use super::http::{Client, url_encode};
use super::output::{failed, print};

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct AuditArgs {
    /// Show only changes of this master's options
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    master: Option<MasterName>,
    /// Start after the entry with this index
    #[arg(long)]
    after: Option<u64>,
    /// Number of entries to show
    #[arg(long, default_value_t = 100)]
    limit: usize,
}

/// Prints the entries, oldest first.
pub(super) fn audit(client: &Client, args: &AuditArgs) -> ExitCode {
    let mut path = match &args.master {
        None => "/v1/audit".to_owned(),
        Some(master) => format!("/v1/masters/{}/history", url_encode(master.as_str())),
    };
    path.push_str(&format!("?limit={}", args.limit));
    if let Some(after) = args.after {
        path.push_str(&format!("&after={after}"));
    }
    let text = match client.json {
        true => client.get::<Value>(&path).map(|json| format!("{json:#}\n")),
        false => client.get::<Vec<Audited>>(&path).map(|all| page(&all)),
    };
    match text {
        Ok(text) => {
            print(&text);
            ExitCode::SUCCESS
        }
        Err(text) => failed(&text),
    }
}

fn page(all: &[Audited]) -> String {
    match all {
        [] => "The audit log is empty.\n".to_owned(),
        all => all.iter().map(entry).collect(),
    }
}

/// Formats one entry. Token and user names are untrusted, so control characters are replaced to protect the terminal.
fn entry(audited: &Audited) -> String {
    let role = audited.role.as_ref().map(|role| format!(" ({role})"));
    let from = audited.from.as_ref().map(|from| format!(" from {from}"));
    let mut text = format!(
        "{} {} {}{}{}: {}\n",
        audited.index,
        local_time(audited.at),
        audited.by,
        role.unwrap_or_default(),
        from.unwrap_or_default(),
        audited.what
    );
    for option in &audited.options {
        let or_none = |value: &str| match value {
            "" => "none".to_owned(),
            value => value.to_owned(),
        };
        text.push_str(&format!(
            "    {}: {} -> {}\n",
            option.option,
            or_none(&option.before),
            or_none(&option.after)
        ));
    }
    let visible = |c: char| if c.is_control() && c != '\n' { '?' } else { c };
    text.chars().map(visible).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::audit::AlteredOption;

    #[test]
    fn entry_shows_author_command_and_previous_value() {
        let audited = Audited {
            index: 12,
            at: 0,
            by: "anna\u{1b}[2J".to_owned(),
            role: Some("operator".to_owned()),
            from: Some("10.0.0.7:5000".to_owned()),
            request: "POST /v1/masters/m/options".to_owned(),
            sentinel: "1".repeat(40),
            master: Some("m".to_owned()),
            what: "SENTINEL SET m auth-user x".to_owned(),
            options: vec![AlteredOption {
                option: "auth-user".to_owned(),
                before: String::new(),
                after: "x".to_owned(),
            }],
        };
        let text = page(&[audited]);
        assert!(
            text.ends_with(
                " anna?[2J (operator) from 10.0.0.7:5000: SENTINEL SET m auth-user x\n    auth-user: none -> x\n"
            ),
            "{text}"
        );
        assert_eq!(page(&[]), "The audit log is empty.\n");
    }
}
