//! Prints the results and errors of subcommands, as text or JSON.

use std::io::Write as _;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use super::http::Client;

/// Set before the arguments are parsed, so that it covers usage errors too.
pub(super) static ERRORS_AS_JSON: AtomicBool = AtomicBool::new(false);

/// Writes text for an operator to standard output. Returns false if the reader has closed it.
pub(super) fn print(text: &str) -> bool {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).is_ok()
}

/// Call this before printing a secret. If the output goes to a file, users outside the file's group lose their access.
pub(super) fn protect() -> Result<(), String> {
    crate::config::atomic_replace::close_to_others(std::io::stdout()).map_err(|error| {
        format!(
            "all users can read the output file, and its mode cannot be changed: {error}. Use another file"
        )
    })
}

/// The output of `--json`.
pub(super) fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string_pretty(value).unwrap_or_default() + "\n"
}

/// Reports a command whose only result is a message.
pub(super) fn print_message(client: &Client, result: Result<String, String>) -> ExitCode {
    match result {
        Ok(text) if client.json => print(&json(
            &serde_json::json!({"status": "ok", "message": text.trim_end()}),
        )),
        Ok(text) => print(&text),
        Err(text) => return failed(&text),
    };
    ExitCode::SUCCESS
}

pub(super) fn warn(text: &str) {
    eprintln!("{text}");
}

/// Reports an error, and under `--json` also on standard output.
#[must_use]
pub fn failed(text: &str) -> ExitCode {
    if ERRORS_AS_JSON.load(Ordering::Relaxed) {
        print(&json(&serde_json::json!({"status": "error", "error": text})));
    }
    warn(text);
    ExitCode::FAILURE
}

/// Prints the sentinel's answer as JSON.
pub(super) fn print_json(answer: Result<serde_json::Value, String>) -> ExitCode {
    answer
        .map(|answer| print(&json(&answer)))
        .map_or_else(|text| failed(&text), |_| ExitCode::SUCCESS)
}

pub(super) const JSON_NEEDS_YES: &str = "--json cannot ask for confirmation: add --yes";
