//! `sentinelctl rollback` restores a master's options to their values before an audited change.

use std::process::ExitCode;

use sentinel_proto::MasterName;

use crate::admin::model::Applied;

use super::apply::report;
use super::http::{Client, force_parameter, url_encode};
use super::output::failed;
use super::progress::with_progress;

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct RollbackArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    master: MasterName,
    /// Audit index of the first change to undo
    index: u64,
    /// Only show the differences; exit with 2 if there are any
    #[arg(long)]
    dry_run: bool,
    /// Set a login even if a server rejects it
    #[arg(long)]
    force: bool,
}

/// Exits with 0 if the options are restored, 2 if a dry run found differences, and 1 if the request was refused.
pub(super) fn rollback(client: &Client, args: &RollbackArgs) -> ExitCode {
    let (master, index, dry_run) = (url_encode(args.master.as_str()), args.index, args.dry_run);
    let path = format!(
        "/v1/masters/{master}/rollback?before={index}&dry_run={dry_run}{}",
        force_parameter(args.force)
    );
    match with_progress("committing", || client.post::<Applied>(&path)) {
        Ok(applied) => report(&applied, client.json, "The options already have those values."),
        Err(text) => failed(&text),
    }
}
