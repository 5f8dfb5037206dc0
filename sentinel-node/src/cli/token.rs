//! `sentinelctl token` generates a token for the admin port, without contacting a sentinel.

use std::process::ExitCode;

use crate::config::{AdminToken, Role};

use super::http::Client;
use super::output::print;

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct TokenArgs {
    /// reader, operator (also failovers and options) or admin (also membership and apply)
    role: Role,
    /// The holder's name in the audit log
    name: String,
}

/// Prints a new token, and the line that makes sentinels accept it.
pub(super) fn token(client: &Client, args: &TokenArgs) -> ExitCode {
    if let Err(why) = super::output::protect() {
        return super::output::failed(&why);
    }
    let (token, line) = make(args.role, &args.name);
    if client.json {
        return super::output::print_json(Ok(serde_json::json!({"token": token, "line": line})));
    }
    print(&format!(
        "Token (shown only once):\n  {token}\nAdd this line to each sentinel's configuration file, then restart it:\n  {line}\n"
    ));
    ExitCode::SUCCESS
}

fn make(role: Role, name: &str) -> (String, String) {
    let token: String = rand::random::<[u8; 32]>()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let line = AdminToken::from_plain(name, role, &token).line();
    (token, line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_unique_and_absent_from_the_config_line() {
        let (one, line) = make(Role::Operator, "on call");
        let (other, _) = make(Role::Operator, "on call");
        assert_ne!(one, other);
        assert!(
            line.starts_with("admin-access operator \"on call\" ") && !line.contains(&one),
            "{line}"
        );
    }
}
