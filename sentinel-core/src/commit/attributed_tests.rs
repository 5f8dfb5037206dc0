use sentinel_proto::types::{SentinelId, WallTime};

use super::*;
use crate::commit::audit::{AUDIT_LENGTH, Author};
use crate::commit::{Outcome, apply};

fn name(name: &str) -> MasterName {
    MasterName::new(name).unwrap()
}

fn attributed(user: &str, command: Command) -> Command {
    let author = Author {
        name: user.to_owned(),
        request: "SENTINEL X".to_owned(),
        ..Author::default()
    };
    let by = Attribution {
        author,
        sentinel: SentinelId::from_bytes([1; 20]),
        at: WallTime(7),
    };
    Command::Attributed {
        by: Box::new(by),
        command: Box::new(command),
    }
}

fn set(changes: Vec<OptionChange>) -> Command {
    Command::SetOptions {
        master: name("m"),
        changes,
    }
}

fn monitored() -> State {
    let mut state = State::default();
    let mut options = GroupOptions::with_quorum(2);
    options.auth_pass = Some("first-secret".to_owned());
    let monitor = Command::Monitor {
        master: name("m"),
        address: HostPort::new("10.0.0.1", 6379),
        options,
        at: WallTime(1),
    };
    assert_eq!(
        apply(&mut state, 1, &attributed("anna", monitor)).0,
        Outcome::Done
    );
    state
}

fn audit_entries(state: &State) -> Vec<(u64, String, String)> {
    let entries = state.audit.entries();
    let line = |entry: &Arc<Entry>| (entry.index, entry.by.author.name.clone(), entry.summary.clone());
    entries.map(line).collect()
}

#[test]
fn changes_are_audited_with_their_author_and_without_passwords() {
    let mut state = monitored();
    let changes = vec![
        OptionChange::OdownQuorum(2),
        OptionChange::AuthPass(Some("second-secret".to_owned())),
        OptionChange::DataGraceMs(5),
        OptionChange::RenameCommand("config".to_owned(), "cfg".to_owned()),
    ];
    apply(&mut state, 2, &attributed("ben", set(changes.clone())));
    // A command that changes nothing, or is rejected, adds no entry.
    apply(&mut state, 3, &attributed("ben", set(changes)));
    apply(
        &mut state,
        4,
        &attributed("ben", set(vec![OptionChange::DownAfterMs(0)])),
    );
    // Nor does an unattributed command, which comes from the sentinels themselves.
    apply(&mut state, 5, &set(vec![OptionChange::OdownQuorum(3)]));
    let remove = Command::Remove { master: name("m") };
    apply(&mut state, 6, &attributed("anna", remove));
    let expected = [
        (1, "anna", "SENTINEL MONITOR m 10.0.0.1 6379 2"),
        (
            2,
            "ben",
            "SENTINEL SET m auth-pass ****** data-grace 5 rename-command CONFIG ******",
        ),
        (6, "anna", "SENTINEL REMOVE m (it was at 10.0.0.1:6379)"),
    ];
    let expected = expected.map(|(index, user, what)| (index, user.to_owned(), what.to_owned()));
    assert_eq!(audit_entries(&state), expected);
    let all: Vec<&Arc<Entry>> = state.audit.entries().collect();
    let grace = OptionChange::DataGraceMs;
    assert_eq!(all[1].options[1].before, grace(30_000));
    assert_eq!(all[1].options[1].after, grace(5));
    assert_eq!(all[0].master, Some(name("m")));
    for value in all.iter().flat_map(|entry| &entry.options) {
        let texts = [value.before.value(), value.after.value()];
        assert!(texts.iter().all(|text| !text.contains("secret")), "{texts:?}");
    }
}

#[test]
fn attribution_does_not_change_the_effect_of_a_command() {
    let (mut one, mut other) = (monitored(), monitored());
    let change = set(vec![OptionChange::OdownQuorum(9)]);
    let plain = apply(&mut one, 2, &change);
    assert_eq!(apply(&mut other, 2, &attributed("x", change)), plain);
    other.audit = Arc::clone(&one.audit);
    assert_eq!(one, other);
}

#[test]
fn nested_attribution_is_rejected() {
    let mut state = monitored();
    let before = state.clone();
    let twice = attributed("x", attributed("x", set(vec![OptionChange::OdownQuorum(9)])));
    let (outcome, _) = apply(&mut state, 1, &twice);
    assert_eq!(outcome, Outcome::Rejected(Rejection::WrongPhase));
    assert_eq!(state, before);
}

#[test]
fn the_audit_log_is_bounded() {
    let mut state = monitored();
    let long = |n: u64| "\u{20ac}".repeat(1_300) + &n.to_string();
    for n in 2..2_500 {
        let many = (0..10).map(|at| OptionChange::RenameCommand(format!("C{at}"), long(n)));
        let changes = match n % 2 {
            0 => vec![OptionChange::DataGraceMs(n)],
            _ => many.collect(),
        };
        let command = Command::SetOptions {
            master: name("m"),
            changes,
        };
        // Push the entry directly, because the size limits of commands are not under test.
        let summary = summarize(&state, &command).unwrap();
        let Command::Attributed { by, .. } = attributed(&long(n), command) else {
            panic!("signed");
        };
        let entry = Entry {
            index: n,
            by: *by,
            master: summary.master,
            summary: summary.text,
            options: summary.options,
        };
        Arc::make_mut(&mut state.audit).push(entry);
    }
    let entries: Vec<&Arc<Entry>> = state.audit.entries().collect();
    assert!(entries.len() <= AUDIT_LENGTH);
    assert_eq!(entries.last().unwrap().index, 2_499, "the newest stay");
    let bytes: usize = entries.iter().map(|entry| format!("{entry:?}").len()).sum();
    assert!(bytes < 4 * 1024 * 1024, "{bytes}");
    assert!(
        entries
            .last()
            .unwrap()
            .summary
            .ends_with("are too long for the audit)")
    );
}
