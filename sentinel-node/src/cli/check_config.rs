//! `sentinelctl check-config` validates a configuration file as a starting sentinel would, without writing anything.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use sentinel_proto::WallTime;

use crate::clients::{Settings, check_listeners};
use crate::clock::{Clock as _, SystemClock};
use crate::config::{self, Config};
use crate::tls;

use super::http::Client;
use super::output::{failed, json, print};

/// Matches the threshold of the certificate expiry alert.
const EXPIRY_WARNING_S: u64 = 14 * 86_400;

#[derive(Debug, clap::Args)]
pub(super) struct CheckConfigArgs {
    /// The sentinel.conf to check, with its includes, certificates and ACL file
    file: PathBuf,
}

/// The exit status is 0 if the file loads, with or without warnings.
pub(super) fn check_config(client: &Client, args: &CheckConfigArgs) -> ExitCode {
    let checked = check(&args.file, SystemClock::start().wall());
    if client.json {
        let warnings = checked.as_deref().unwrap_or_default();
        print(&json(
            &serde_json::json!({"valid": checked.is_ok(), "warnings": warnings, "error": checked.as_ref().err()}),
        ));
    } else if let Ok(warnings) = &checked {
        for warning in warnings {
            super::output::warn(&format!("Warning: {warning}"));
        }
        print(&format!("{} is valid.\n", args.file.display()));
    }
    checked.map_or_else(|error| failed(&error), |_| ExitCode::SUCCESS)
}

/// Returns the warnings.
fn check(path: &Path, now: WallTime) -> Result<Vec<String>, String> {
    let config = config::load_for_check(path, tls::check)?;
    Settings::from_config(&config).acl.read_file(&config)?;
    if config.sentinel.rewrite_config == Some(true) {
        config::check_writable(&config.path).map_err(|why| {
            format!(
                "{} is not writable: {why}. 'sentinel rewrite-config yes' needs that",
                path.display()
            )
        })?;
    }
    check_data_dir(&config.data_dir())?;
    config::settings::check_limits(&config, now)?;
    let listeners = check_listeners(&config)?;
    Ok([
        listeners,
        config::advice(&config),
        expiring(&config, now),
        config.warnings,
    ]
    .into_iter()
    .rev()
    .flatten()
    .collect())
}

/// Loading the file has checked that a missing directory can be created. An existing one may be left from a trial as root.
fn check_data_dir(dir: &Path) -> Result<(), String> {
    let problem = match dir.metadata() {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        Ok(found) if !found.is_dir() => Some("it is not a directory".to_owned()),
        _ => config::check_writable(dir).err(),
    };
    problem.map_or(Ok(()), |why| {
        Err(format!(
            "the data directory {dir:?} cannot be written: {why}. Run this check as the sentinel's user, which must own that directory"
        ))
    })
}

/// Warns of certificates that have expired or soon will. `tls::expiry` lists each one's name and end, in Unix seconds.
fn expiring(config: &Config, now: WallTime) -> Vec<String> {
    let now = now.0 / 1_000;
    let soon = tls::expiry(&config.tls)
        .0
        .into_iter()
        .filter(|(_, end)| end.saturating_sub(now) < EXPIRY_WARNING_S);
    soon.map(|(name, end)| match end.checked_sub(now) {
        Some(left) => format!(
            "the {name} certificate expires in {}: renew it",
            super::render::duration(left.saturating_mul(1_000))
        ),
        None => format!("the {name} certificate has expired, so TLS connections fail: renew it"),
    })
    .collect()
}
