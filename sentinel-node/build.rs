//! Records the commit for `--version`.

use std::path::Path;
use std::process::Command;

fn rev_parse(args: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("rev-parse").args(args).output().ok()?;
    output
        .status
        .success()
        .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn main() {
    let commit = std::env::var("SENTINEL_COMMIT")
        .ok()
        .filter(|commit| !commit.is_empty())
        .or_else(|| {
            // Following the commit would recompile this crate after each one.
            if std::env::var("PROFILE").is_ok_and(|profile| profile == "debug") {
                return Some("development".to_owned());
            }
            if let Some(log) = rev_parse(&["--git-path", "logs/HEAD"]).filter(|log| Path::new(log).exists()) {
                println!("cargo::rerun-if-changed={log}");
            }
            rev_parse(&["--short=7", "HEAD"])
        });
    println!("cargo::rerun-if-env-changed=SENTINEL_COMMIT");
    println!(
        "cargo::rustc-env=SENTINEL_COMMIT={}",
        commit.as_deref().unwrap_or("unknown")
    );
}
