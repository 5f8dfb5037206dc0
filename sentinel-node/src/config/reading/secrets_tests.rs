use std::path::PathBuf;

use super::*;
use crate::config::reading::parse::{parse, parse_file};

const MONITOR: &str = "sentinel monitor m 127.0.0.1 1 1\nsentinel monitor n 127.0.0.1 2 1\n";

/// Every `include` line gives this text, and a password file holds its own name.
struct Included(&'static str);

impl Includes for Included {
    fn read(&mut self, pattern: &str) -> Result<Vec<(String, String)>, String> {
        Ok(vec![(pattern.to_owned(), self.0.to_owned())])
    }

    fn password(&mut self, path: &str) -> Result<(PathBuf, String), String> {
        Ok((path.into(), format!("in {path}")))
    }
}

fn load(main: &str, included: &'static str, arguments: &str) -> Config {
    let main = format!("{MONITOR}{}", main.replace("--", SIGNATURE));
    parse_file("main", (&main, arguments), &mut Included(included)).unwrap()
}

fn auth_pass(config: &Config) -> Option<&str> {
    config.masters[0].options.auth_pass.as_deref()
}

fn hash(password: &str) -> String {
    sha256(password.as_bytes())
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

#[test]
fn a_generated_copy_does_not_override_an_included_password() {
    let new = "sentinel auth-pass m new";
    for (main, password, warnings) in [
        ("include i\n--\nsentinel auth-pass m old\n", "new", 1),
        ("include i\n--\nsentinel auth-pass m new\n", "new", 0),
        (
            "include i\nsentinel auth-pass m old\n--\nsentinel auth-pass n x\n",
            "new",
            1,
        ),
        (
            "include i\nsentinel auth-pass m own\n--\nsentinel current-epoch 0\n",
            "own",
            0,
        ),
        (
            "sentinel auth-pass-file m f\n--\nsentinel auth-pass m old\n",
            "in f",
            1,
        ),
    ] {
        let config = load(main, new, "");
        assert_eq!(
            (auth_pass(&config), config.warnings.len()),
            (Some(password), warnings),
            "{main}"
        );
        let is_elsewhere = config.supplied_elsewhere.contains(&Secret::AuthPass("m".into()));
        assert_eq!(is_elsewhere, password != "own", "{main}");
    }
}

#[test]
fn a_generated_default_user_gives_way_to_requirepass() {
    let (old, new) = (hash("old"), hash("new"));
    for (rules, is_kept, warnings) in [
        ("on nopass sanitize-payload ~* &* +@all".to_owned(), false, 1),
        (format!("on #{old} ~* &* +@all"), false, 1),
        (format!("on #{new} ~* &* +@all"), false, 0),
        (format!("on #{old} #{new} ~* &* +@all"), true, 0),
        (format!("resetpass on #{old} ~* &* +@all"), true, 0),
        ("on nopass +ping".to_owned(), true, 0),
        ("off nopass ~* &* +@all".to_owned(), true, 0),
    ] {
        let config = load(&format!("--\nuser default {rules}\n"), "", "requirepass new");
        assert_eq!(
            (config.acl.declares_default, config.warnings.len()),
            (is_kept, warnings),
            "{rules}"
        );
    }
    let own = format!("user default on #{old} ~* &* +@all\n--\n");
    assert!(load(&own, "", "requirepass new").acl.declares_default);
    let only_password = format!("--\nuser default on #{old} ~* &* +@all\n");
    assert!(load(&only_password, "", "").acl.declares_default);
}

#[test]
fn the_last_line_decides_whether_a_file_supplies_the_password() {
    let main = "requirepass-file a\nsentinel sentinel-pass-file b\nsentinel AUTH-PASS-FILE m c\n";
    let config = load(main, "", "requirepass given");
    assert_eq!(config.requirepass.as_deref(), Some("given"));
    assert_eq!(
        (config.sentinel.sentinel_pass.as_deref(), auth_pass(&config)),
        (Some("in b"), Some("in c"))
    );
    assert!(
        config
            .password_files
            .keys()
            .eq(&[Secret::SentinelPass, Secret::AuthPass("m".into())])
    );
}

#[test]
fn text_from_a_request_cannot_name_a_password_file() {
    let text = format!("{MONITOR}sentinel auth-pass-file m /etc/hostname");
    assert!(parse("request", &text, &mut Included("")).is_err());
}

#[test]
fn a_variable_is_not_taken_for_a_password() {
    for line in [
        "requirepass ${A}",
        "requirepass \"$PASS_A\"",
        "admin-token $(cat)",
        "user a on \">{{ a }}\"",
        "sentinel sentinel-pass ${A:-b}",
    ] {
        let error = parse_file("main", ("", line), &mut Included("")).unwrap_err();
        assert!(error.reason.contains("not expanded"), "{line}: {error}");
    }
    assert!(
        load(
            "requirepass $Ab1{}\n--\nsentinel auth-pass m ${SET_AT_RUN_TIME}\n",
            "",
            ""
        )
        .warnings
        .is_empty()
    );
}
