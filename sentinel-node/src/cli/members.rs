//! Implements `sentinelctl members`, `found`, `remove` and `resume`.

use sentinel_proto::MasterName;
use std::process::ExitCode;

use crate::admin::model::{Health, Members, Removal};

use super::http::{Client, url_encode};
use super::members_page;
use super::output::{failed, print, print_message};
use super::progress::with_progress;

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct ResumeArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    master: MasterName,
}

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct RemoveArgs {
    /// The sentinel's ID, or at least its first eight characters
    #[arg(value_parser = id_prefix, required_unless_present = "master")]
    myid: Option<String>,
    /// Stop monitoring this master instead. Its servers keep their roles
    #[arg(long, conflicts_with = "myid", value_parser = |name: &str| MasterName::new(name))]
    master: Option<MasterName>,
    /// Only show what would happen
    #[arg(long)]
    dry_run: bool,
}

/// Prints the cluster. Exits with 0 if every master can fail over, 2 if one cannot, and 1 if the request fails.
pub(super) fn members(client: &Client) -> ExitCode {
    let path = "/v1/members";
    let result = client.get::<serde_json::Value>(path).and_then(|value| {
        let members: Members = serde_json::from_value(value.clone())
            .map_err(|error| format!("{path}: unexpected JSON: {error}"))?;
        let obstacles = super::why::obstacles(client).unwrap_or_else(|error| error + "\n");
        let text = match client.json {
            true => format!("{value:#}\n"),
            false => members_page::page(&members) + &obstacles,
        };
        Ok((
            text,
            members_page::is_failover_enabled(&members) && obstacles.is_empty(),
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

/// Bootstraps a cluster from the sentinel at `--admin`.
pub(super) fn bootstrap(client: &Client) -> ExitCode {
    let done = with_progress("founding", || client.post::<Health>("/v1/members/found"));
    print_message(
        client,
        done.map(|_| "The cluster is bootstrapped; 'sentinelctl members' shows it.\n".to_owned()),
    )
}

/// Ends a master's pause or suspension.
pub(super) fn resume(client: &Client, args: &ResumeArgs) -> ExitCode {
    let name = args.master.as_str();
    let done = client.post::<Health>(&format!("/v1/masters/{}/resume", url_encode(name)));
    print_message(client, done.map(|_| format!("Resumed {name}.\n")))
}

fn id_prefix(text: &str) -> Result<String, &'static str> {
    let is_id = (8..=40).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id
        .then(|| text.to_ascii_lowercase())
        .ok_or("expected 8 to 40 hexadecimal characters, as 'sentinelctl members' shows")
}

fn full_id(client: &Client, prefix: &str) -> Result<String, String> {
    if prefix.len() == 40 {
        return Ok(prefix.to_owned());
    }
    let members = client.get::<Members>("/v1/members")?.members;
    let mut ids = members
        .into_iter()
        .filter_map(|member| member.myid)
        .filter(|id| id.starts_with(prefix));
    ids.next().filter(|_| ids.next().is_none()).ok_or_else(|| {
        format!("{prefix} does not identify exactly one member: 'sentinelctl members' shows the full IDs")
    })
}

/// Shows the effect of removing a sentinel, then removes it.
pub(super) fn remove(client: &Client, args: &RemoveArgs) -> ExitCode {
    if let Some(master) = &args.master {
        let path = format!(
            "{}/remove?dry_run={}",
            super::failover::path(master),
            args.dry_run
        );
        let verb = if args.dry_run {
            "would no longer be"
        } else {
            "is no longer"
        };
        let done = client.post::<Health>(&path);
        return print_message(client, done.map(|_| format!("{master} {verb} monitored.\n")));
    }
    let myid = args.myid.as_deref().unwrap_or_default();
    let path = match full_id(client, myid) {
        Ok(id) => format!("/v1/members/{id}/remove"),
        Err(text) => return failed(&text),
    };
    if client.json {
        return super::output::print_json(client.post(&format!("{path}?dry_run={}", args.dry_run)));
    }
    let removal = |query: &str| {
        with_progress("waiting for the cluster", || {
            client.post::<Removal>(&format!("{path}{query}"))
        })
    };
    let before = match removal("?dry_run=true") {
        Ok(before) => before.prediction,
        Err(text) => return failed(&text),
    };
    print(&format!("Removal of {myid}: {before}.\n"));
    if args.dry_run {
        return ExitCode::SUCCESS;
    }
    // The cluster may have changed since the dry run.
    print_message(
        client,
        removal("").map(|done| match done.prediction == before {
            true => "Removed.\n".to_owned(),
            false => format!("Removed: {}.\n", done.prediction),
        }),
    )
}
