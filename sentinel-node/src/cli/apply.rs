//! `sentinelctl apply` adds masters and sets their options to match a file.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use crate::admin::model::Applied;

use super::http::{Client, force_parameter};
use super::output::{failed, json, print};
use super::progress::with_progress;

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct ApplyArgs {
    /// 'sentinel monitor' lines and options, as in sentinel.conf
    file: PathBuf,
    /// Only show the differences; exit with 2 if there are any
    #[arg(long)]
    dry_run: bool,
    /// Set a login even if a server rejects it
    #[arg(long)]
    force: bool,
}

const NO_CHANGES: &str = "The configuration already matches the file.";

/// Exits with 0 if the masters now match the file, 2 if a dry run found differences, and 1 if the request was refused.
pub(super) fn apply(client: &Client, args: &ApplyArgs) -> ExitCode {
    let text = match crate::config::read_text(&args.file, crate::config::MAX_FILE_BYTES) {
        Ok(text) => text,
        Err(error) => return failed(&format!("cannot apply {}: {error}", args.file.display())),
    };
    let path = format!(
        "/v1/apply?dry_run={}{}",
        args.dry_run,
        force_parameter(args.force)
    );
    match with_progress("committing", || client.post_text::<Applied>(&path, &text)) {
        Ok(applied) => report(&applied, client.json, NO_CHANGES),
        Err(text) => failed(&text),
    }
}

/// Prints the actual or predicted changes, or `no_changes` if there are none, and returns the exit status.
pub(super) fn report(applied: &Applied, as_json: bool, no_changes: &str) -> ExitCode {
    print(&if as_json {
        json(applied)
    } else {
        page(applied, no_changes)
    });
    let differs = !applied.applied && !applied.masters.is_empty();
    ExitCode::from(if differs { 2 } else { 0 })
}

fn page(applied: &Applied, no_changes: &str) -> String {
    let mut page = String::new();
    let mut line = |text: &str| {
        let _ = writeln!(page, "{text}");
    };
    for master in &applied.masters {
        line(&format!("{}:", master.master));
        master
            .changes
            .iter()
            .for_each(|change| line(&format!("  {change}")));
    }
    applied
        .remarks
        .iter()
        .for_each(|remark| line(&format!("note: {remark}")));
    match (applied.masters.is_empty(), applied.applied) {
        (true, _) => line(no_changes),
        (false, false) => line("Nothing was changed: this was a dry run."),
        (false, true) => {
            line("Done. To undo it, with redis-cli:");
            let undo = applied.masters.iter().flat_map(|master| &master.undo);
            undo.for_each(|command| line(&format!("  {command}")));
        }
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::model::Declared;

    #[test]
    fn report_includes_undo_commands() {
        let mut applied = Applied {
            applied: true,
            masters: vec![Declared {
                master: "m".to_owned(),
                changes: vec!["quorum 2 -> 3".to_owned()],
                undo: vec!["SENTINEL SET m quorum 2".to_owned()],
            }],
            remarks: vec![],
        };
        let done = "m:\n  quorum 2 -> 3\nDone. To undo it, with redis-cli:\n  SENTINEL SET m quorum 2\n";
        assert_eq!(page(&applied, NO_CHANGES), done);
        applied.masters.clear();
        assert_eq!(
            page(&applied, NO_CHANGES),
            "The configuration already matches the file.\n"
        );
    }
}
