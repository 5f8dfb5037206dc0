//! `sentinel-node check-config`: reads a file as a starting sentinel does, and writes nothing.

use std::path::PathBuf;
use std::process::ExitCode;

use crate::clients::Settings;
use crate::file;
use crate::tls;

use super::http::Client;
use super::output::{failed, json, print};

#[derive(Debug, clap::Args)]
pub(super) struct CheckConfigArgs {
    /// The sentinel.conf to check, with its includes, certificates and ACL file
    file: PathBuf,
}

/// The exit status is 0 if the file loads, with or without warnings.
pub(super) fn check_config(client: &Client, args: &CheckConfigArgs) -> ExitCode {
    let checked = file::load(&args.file, "", tls::check).and_then(|config| {
        Settings::from_config(&config).acl.read_file(&config)?;
        Ok(config.warnings)
    });
    if client.json {
        let warnings = checked.as_deref().unwrap_or_default();
        print(&json(
            &serde_json::json!({"valid": checked.is_ok(), "warnings": warnings, "error": checked.as_ref().err()}),
        ));
    } else if let Ok(warnings) = &checked {
        for warning in warnings {
            eprintln!("Warning: {warning}");
        }
        print(&format!("{} is valid.\n", args.file.display()));
    }
    checked.map_or_else(|error| failed(&error), |_| ExitCode::SUCCESS)
}
