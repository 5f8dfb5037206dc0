//! `sentinel-node rollback`: a master's options as they were before a change.

use std::process::ExitCode;

use clap::Parser;
use sentinel_proto::MasterName;

use crate::admin::model::Applied;

use super::apply::report;
use super::args::{ChangeArgs, Token};
use super::http;
use super::members::failed;
use super::progress::meanwhile;
use super::status::encoded;

/// Arguments of `rollback`.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(
    name = "sentinel-node rollback",
    about = "Makes the options of a master as they were before a change"
)]
pub struct RollbackArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    pub master: MasterName,
    /// Index of that change, as 'sentinel-node audit' shows it; all since then is taken back, too
    pub index: u64,
    /// Only tells what differs; the exit status is 2 if something does
    #[arg(long)]
    pub dry_run: bool,
    /// Prints the sentinel's answer as JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    #[expect(missing_docs, reason = "clap would show it as the description of the command")]
    pub change: ChangeArgs,
}

/// The exit status is 0 when the options are as they were, 2 when a dry run found differences, 1 when it was refused.
#[must_use]
pub fn rollback(args: &RollbackArgs) -> ExitCode {
    let token = args.change.token.clone().or_else(http::token_of_environment);
    let (master, index, dry_run) = (encoded(args.master.as_str()), args.index, args.dry_run);
    let path = format!("/v1/masters/{master}/rollback?before={index}&dry_run={dry_run}");
    match meanwhile("committing", || {
        http::post::<Applied>(&args.change.admin, &path, token.as_ref().map(Token::secret))
    }) {
        Ok(applied) => report(&applied, args.json, "The options are as they were."),
        Err(text) => failed(&text),
    }
}
