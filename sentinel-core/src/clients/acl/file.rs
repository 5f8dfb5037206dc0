//! Parses an `aclfile`, which has one `user NAME RULES` per line, without quotes or comments (`acl.c: ACLLoadFromFile`).

use std::collections::BTreeSet;

use super::rules::{RuleError, merge};
use super::selector::has_spaces;
use super::user::{Policy, User};
use super::users::Users;

/// Parses a file into a new table. `path` appears only in errors. If the file omits `default`, that user is unrestricted.
///
/// # Errors
/// One message that lists every invalid line.
pub fn load(path: &str, text: &[u8], policy: &Policy) -> Result<Users, String> {
    let mut users = Users::default();
    let mut names = BTreeSet::new();
    let mut errors = String::new();
    for (index, line) in text.split(|byte| *byte == b'\n').enumerate() {
        let number = index.saturating_add(1);
        let line = line.trim_ascii();
        if line.is_empty() {
            continue;
        }
        match read_line(line, policy) {
            Ok(user) if names.contains(user.name()) => {
                let name = String::from_utf8_lossy(user.name()).into_owned();
                errors.push_str(&format!(
                    "WARNING: Duplicate user '{name}' found on line {number}. "
                ));
            }
            Ok(user) => {
                names.insert(user.name().to_vec());
                users.put(user);
            }
            Err(reasons) => {
                for reason in reasons {
                    errors.push_str(&format!("{path}:{number}{reason}. "));
                }
            }
        }
    }
    if errors.is_empty() {
        return Ok(users);
    }
    errors
        .push_str("WARNING: ACL errors detected, no change to the previously active ACL rules was performed");
    Err(errors)
}

/// Parses one line. Each error is worded to follow the line number.
fn read_line(line: &[u8], policy: &Policy) -> Result<User, Vec<String>> {
    let words: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    let [b"user", name, rules @ ..] = words.as_slice() else {
        return Err(vec![
            " should start with user keyword followed by the username".to_owned(),
        ]);
    };
    if has_spaces(name) {
        return Err(vec![": username contains invalid characters".to_owned()]);
    }
    let rules =
        merge(rules).map_err(|_| vec![": Unmatched parenthesis in selector definition".to_owned()])?;
    let mut user = User::new(name, policy);
    let mut reasons = Vec::new();
    let mut is_reported = false;
    for rule in rules {
        let rule = rule.trim_ascii();
        match user.apply(rule, policy) {
            Ok(()) => {}
            // Only command names are echoed, because other rules may contain secrets.
            Err(error @ RuleError::Unknown) => {
                let rule = String::from_utf8_lossy(rule).into_owned();
                reasons.push(format!(": Error in applying operation '{rule}': {error}"));
            }
            Err(error) if !is_reported => {
                reasons.push(format!(": {error}"));
                is_reported = true;
            }
            Err(_) => {}
        }
    }
    if reasons.is_empty() {
        Ok(user)
    } else {
        Err(reasons)
    }
}
