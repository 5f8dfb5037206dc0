//! `sentinel-node token`: makes a token for the admin port. Asks no sentinel.

use std::process::ExitCode;

use crate::file::{AdminToken, Role};

use super::args::TokenArgs;
use super::status::print;

/// Prints a new token, and the line that makes sentinels accept it.
#[must_use]
pub fn token(args: &TokenArgs) -> ExitCode {
    let (token, line) = make(args.role, &args.name);
    print(&format!(
        "token, shown only now:\n  {token}\nline for the configuration file of each sentinel, which is then restarted:\n  {line}\n"
    ));
    ExitCode::SUCCESS
}

fn make(role: Role, name: &str) -> (String, String) {
    let token: String = rand::random::<[u8; 32]>()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let line = AdminToken::of(name, role, &token).line();
    (token, line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_tokens_are_alike_and_the_line_does_not_tell_them() {
        let (one, line) = make(Role::Operator, "on call");
        let (other, _) = make(Role::Operator, "on call");
        assert_ne!(one, other);
        assert!(
            line.starts_with("admin-access operator \"on call\" ") && !line.contains(&one),
            "{line}"
        );
    }
}
