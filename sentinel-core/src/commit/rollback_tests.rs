use std::sync::Arc;

use sentinel_proto::types::{HostPort, SentinelId, WallTime};

use super::*;
use crate::commit::{Attribution, Author, Command, GroupOptions, Outcome, apply};

fn name(name: &str) -> MasterName {
    MasterName::new(name).unwrap()
}

fn commit(state: &mut State, index: u64, command: Command) {
    let by = Attribution {
        author: Author::default(),
        sentinel: SentinelId::from_bytes([1; 20]),
        at: WallTime(1),
    };
    let attributed = Command::Attributed {
        by: Box::new(by),
        command: Box::new(command),
    };
    assert_eq!(apply(state, index, &attributed).0, Outcome::Done);
}

fn set(state: &mut State, index: u64, master: &str, changes: &[OptionChange]) {
    let command = Command::SetOptions {
        master: name(master),
        changes: changes.to_vec(),
    };
    commit(state, index, command);
}

fn monitored() -> State {
    let mut state = State::default();
    for (index, master) in [(1, "other"), (5, "m")] {
        let monitor = Command::Monitor {
            master: name(master),
            address: HostPort::new("10.0.0.1", 6379),
            options: GroupOptions::with_quorum(2),
            at: WallTime(1),
        };
        commit(&mut state, index, monitor);
    }
    state
}

fn pass(text: &str) -> OptionChange {
    OptionChange::AuthPass((!text.is_empty()).then(|| text.to_owned()))
}

#[test]
fn every_earlier_state_can_be_restored() {
    use OptionChange as C;
    let mut state = monitored();
    let rename = |new: &str| C::RenameCommand("INFO".to_owned(), new.to_owned());
    let changes = [
        vec![C::OdownQuorum(3), C::OdownQuorum(4), C::AutoFailover(false)],
        vec![rename("x"), C::OdownQuorum(5)],
        vec![rename("y"), C::AuthUser(Some("u".to_owned()))],
        vec![rename("INFO"), C::AuthUser(None), C::AutoFailover(true)],
    ];
    let mut known = Vec::new();
    for (index, change) in (10..).step_by(10).zip(&changes) {
        known.push((index, state.groups[&name("m")].options.clone()));
        set(&mut state, index, "m", change);
        set(
            &mut state,
            index + 1,
            "other",
            &[C::OdownQuorum(u32::try_from(index).unwrap())],
        );
    }
    for (index, options) in known {
        let back = options_before(&state, &name("m"), index).unwrap();
        assert_eq!(back.lost_secret, None);
        let mut copy = state.clone();
        let changes: Vec<OptionChange> = back.options.iter().map(|o| o.after.clone()).collect();
        if !changes.is_empty() {
            set(&mut copy, 100, "m", &changes);
        }
        assert!(
            copy.groups[&name("m")].options == options,
            "before {index}: {back:?}"
        );
        // The rollback can itself be rolled back.
        if !changes.is_empty() {
            let forth = options_before(&copy, &name("m"), 100).unwrap();
            let changes: Vec<OptionChange> = forth.options.iter().map(|o| o.after.clone()).collect();
            set(&mut copy, 101, "m", &changes);
            assert!(copy.groups[&name("m")].options == state.groups[&name("m")].options);
        }
    }
}

#[test]
fn a_changed_password_is_kept_and_reported() {
    let mut state = monitored();
    set(&mut state, 10, "m", &[pass("one")]);
    set(&mut state, 11, "m", &[pass("two"), OptionChange::OdownQuorum(9)]);
    set(&mut state, 12, "m", &[pass("")]);
    set(&mut state, 13, "m", &[pass("three")]);
    let back = |index| options_before(&state, &name("m"), index).unwrap();
    // The absence of a password can be restored.
    assert_eq!(
        (back(13).options[0].after.clone(), back(13).lost_secret),
        (pass(""), None)
    );
    assert_eq!(
        (back(12).options, back(12).lost_secret),
        (vec![], Some(pass("******")))
    );
    assert_eq!(
        (back(11).options.len(), back(11).lost_secret),
        (1, Some(pass("******")))
    );
    assert_eq!((back(10).options.len(), back(10).lost_secret), (2, None));
}

#[test]
fn rollback_fails_for_an_unknown_master_or_entry() {
    let mut state = monitored();
    set(&mut state, 10, "m", &[OptionChange::OdownQuorum(9)]);
    let why = |master: &str, index| options_before(&state, &name(master), index).unwrap_err();
    assert_eq!(why("x", 10), NoRollback::NoSuchMaster);
    assert_eq!(why("m", 7), NoRollback::NoSuchEntry(7));
    assert_eq!(why("m", 5), NoRollback::NotMonitored(5));
    assert_eq!(why("m", 1), NoRollback::NotMonitored(5));
    let others = options_before(&state, &name("other"), 10).unwrap();
    assert_eq!(others.options, []);
    // The result does not keep the audit log alive.
    assert_eq!(Arc::strong_count(&state.audit), 1);
}
