//! `sentinelctl export` prints the state as a `sentinel.conf`, and `recover` rebuilds a cluster that has lost its majority.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use super::http::Client;
use super::output::{failed, json, print, print_message};
use crate::admin::recovery::{Export, Recovery};

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct ExportArgs {
    /// Read the data directory of a stopped sentinel instead
    #[arg(long)]
    dir: Option<PathBuf>,
}

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct RecoverArgs {
    /// Only show what would happen
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

/// Prints the file, and warns if passwords are left out.
pub(super) fn export(client: &Client, args: &ExportArgs) -> ExitCode {
    let text = match &args.dir {
        Some(dir) => export_from_dir(dir),
        None => client.get::<Export>("/v1/export").map(|export| {
            if export.lacks_passwords {
                eprintln!(
                    "Passwords are left out. To include them, set SENTINEL_ADMIN_TOKEN to an admin token."
                );
            }
            export.text
        }),
    };
    let text = text.and_then(|text| match crate::config::secret_lines(&text).is_empty() {
        true => Ok(text),
        false => super::output::protect().map(|()| text),
    });
    match text.map(|text| {
        if client.json {
            json(&serde_json::json!({"text": text}))
        } else {
            text
        }
    }) {
        Ok(text) if print(&text) => ExitCode::SUCCESS,
        Ok(_) => failed("the export could not be written: check the destination and its free space"),
        Err(why) => failed(&why),
    }
}

/// Exports the state with its passwords. `dir` is a `raft-<port>` directory, or contains exactly one.
fn export_from_dir(dir: &Path) -> Result<String, String> {
    let entries =
        std::fs::read_dir(dir).map_err(|error| format!("cannot read {}: {error}", dir.display()))?;
    let inner: Vec<PathBuf> = entries
        .flatten()
        .filter(|entry| entry.file_name().to_string_lossy().starts_with("raft-"))
        .map(|entry| entry.path())
        .collect();
    match raft_store::read_state(if let [only] = &inner[..] { only } else { dir }) {
        Ok(Some(state)) => Ok(crate::config::export(&state, &[], true)),
        Ok(None) => Err(format!(
            "{} holds no state: give --dir one sentinel's raft-<port> directory",
            dir.display()
        )),
        Err(raft_store::OpenError::InUse { .. }) => {
            Err("the sentinel is running: use --admin host:port, or stop it".to_owned())
        }
        Err(error) => Err(error.to_string()),
    }
}

/// Shows what a recovery would do, asks for confirmation, and does it.
pub(super) fn recover(client: &Client, args: &RecoverArgs) -> ExitCode {
    if client.json {
        if !args.yes && !args.dry_run {
            return failed(super::output::JSON_NEEDS_YES);
        }
        return super::output::print_json(
            client.post(&format!("/v1/members/recover?dry_run={}", args.dry_run)),
        );
    }
    let post = |dry_run: bool| client.post::<Recovery>(&format!("/v1/members/recover?dry_run={dry_run}"));
    print_message(client, post(true).and_then(|before| {
        print(&format!(
            "This sentinel becomes the only voter of a new cluster. The lost sentinels must be stopped.\n{}",
            before.prediction
        ));
        if args.dry_run {
            return Ok("Nothing was changed.\n".to_owned());
        }
        if !args.yes {
            print("Recover? [y/N] ");
            if !["y", "yes"].contains(&super::switchover::read_answer()?.to_lowercase().as_str()) {
                return Err("Nothing was changed.".to_owned());
            }
        }
        let changed = Some(post(false)?.prediction).filter(|done| *done != before.prediction);
        Ok(changed.unwrap_or_default()
            + "Recovered. Start new sentinels with the usual file; they join by themselves.\n")
    }))
}
