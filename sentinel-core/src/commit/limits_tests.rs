use sentinel_proto::types::WallTime;

use super::*;
use crate::commit::{Change, Outcome, apply};
use crate::fixture::{at, name, options, three_nodes};

fn monitor(master: &str, host: &str, options: GroupOptions) -> Command {
    Command::Monitor {
        master: MasterName::new(master).unwrap(),
        address: HostPort::new(host, 6379),
        options,
        at: WallTime(1),
    }
}

fn set(changes: Vec<OptionChange>) -> Command {
    Command::SetOptions {
        master: name(),
        changes,
    }
}

fn outcome(state: &mut State, command: &Command) -> Result<Vec<Change>, String> {
    let before = state.groups.clone();
    let index = state.last_applied + 1;
    match apply(state, index, command) {
        (Outcome::Done, changes) => Ok(changes),
        (Outcome::Rejected(why), changes) => {
            assert!(
                changes.is_empty() && state.groups == before,
                "a refused command changes nothing"
            );
            Err(why.to_string())
        }
    }
}

#[test]
fn oversized_values_are_rejected_with_their_limit() {
    let mut state = three_nodes(options());
    let long = |length: usize| "x".repeat(length);
    let mut renamed = options();
    renamed.rename_commands = (0..=MAX_RENAMED)
        .map(|n| (format!("C{n}"), "x".to_owned()))
        .collect();
    let password = |length| {
        let mut options = options();
        options.auth_pass = Some(long(length));
        options
    };
    let fits = [
        monitor(&long(256), "h", options()),
        monitor("b", &long(255), options()),
        monitor("c", "h", password(4_096)),
        set(vec![OptionChange::AuthPass(Some(long(4_096)))]),
        set(vec![OptionChange::RenameCommand(long(512), long(512))]),
    ];
    for command in &fits {
        outcome(&mut state, command).unwrap();
    }
    let too_large = [
        (
            monitor(&long(257), "h", options()),
            "The name of a master is limited to 256 bytes",
        ),
        (
            monitor("d", &long(256), options()),
            "The name of a host is limited to 255 bytes",
        ),
        (
            monitor("d", "h", password(4_097)),
            "auth-pass is limited to 4096 bytes",
        ),
        (
            monitor("d", "h", renamed),
            "The number of renamed commands of a master is limited to 512",
        ),
        (
            set(vec![OptionChange::AuthUser(Some(long(4_097)))]),
            "auth-user is limited to 4096 bytes",
        ),
        (
            set(vec![OptionChange::NotificationScript(Some(long(5_000)))]),
            "notification-script is limited to 4096 bytes",
        ),
        (
            set(vec![OptionChange::RenameCommand("GET".to_owned(), long(513))]),
            "The name of a command is limited to 512 bytes",
        ),
        (
            set(vec![OptionChange::OdownQuorum(2); 513]),
            "The number of options in one command is limited to 512",
        ),
    ];
    for (command, why) in &too_large {
        assert_eq!(
            check(command).unwrap_err().to_string(),
            *why,
            "before it is proposed"
        );
        assert_eq!(
            outcome(&mut state, command).unwrap_err(),
            *why,
            "and when it is applied"
        );
    }
}

#[test]
fn renamed_commands_do_not_add_up_beyond_their_limit() {
    let mut state = three_nodes(options());
    let rename = |n: usize| OptionChange::RenameCommand(format!("C{n}"), format!("X{n}"));
    outcome(&mut state, &set((0..MAX_RENAMED).map(rename).collect())).unwrap();
    let why = outcome(&mut state, &set(vec![rename(MAX_RENAMED)])).unwrap_err();
    assert!(why.contains("renamed commands"), "{why}");
    outcome(&mut state, &set(vec![rename(7)])).expect("one that is there already");
}

#[test]
fn replicas_beyond_the_limit_are_ignored() {
    let mut state = three_nodes(options());
    let add = |from: u16, to: u16| Command::AddReplicas {
        master: name(),
        listed_by: at(6379),
        replicas: (from..to).map(at).collect(),
        at: WallTime(2),
    };
    let changes = outcome(&mut state, &add(10_000, 11_000)).unwrap();
    assert_eq!(changes.len(), MAX_REPLICAS - 2);
    assert_eq!(state.groups[&name()].replicas.len(), MAX_REPLICAS);
    let why = outcome(&mut state, &add(12_000, 12_001)).unwrap_err();
    assert_eq!(why, "The number of replicas of a master is limited to 256");
    assert_eq!(
        outcome(&mut state, &add(6380, 6381)),
        Ok(Vec::new()),
        "known ones are fine"
    );
}

#[test]
fn the_number_of_masters_is_limited_and_repetitions_are_fine() {
    let mut state = three_nodes(options());
    for number in 1..MAX_GROUPS {
        outcome(&mut state, &monitor(&format!("m{number}"), "h", options())).unwrap();
    }
    let why = outcome(&mut state, &monitor("more", "h", options())).unwrap_err();
    assert_eq!(why, "The number of monitored masters is limited to 2000");
    assert_eq!(
        outcome(&mut state, &monitor("m7", "h", options())),
        Ok(Vec::new())
    );
    let remove = Command::Remove {
        master: MasterName::new("m7").unwrap(),
    };
    outcome(&mut state, &remove).unwrap();
    outcome(&mut state, &monitor("more", "h", options())).expect("there is room again");
}

/// Groups with the largest allowed options are rejected well before the state outgrows a frame.
#[test]
fn the_total_size_stays_within_the_snapshot_limit() {
    let mut state = State::default();
    let mut large = options();
    large.auth_pass = Some("x".repeat(MAX_VALUE_BYTES));
    large.auth_user = Some("x".repeat(MAX_VALUE_BYTES));
    large.rename_commands = (0..MAX_RENAMED)
        .map(|n| (format!("{n:0>500}"), "y".repeat(MAX_COMMAND_BYTES)))
        .collect();
    let mut why = String::new();
    for number in 0..MAX_GROUPS {
        match outcome(&mut state, &monitor(&format!("m{number}"), "h", large.clone())) {
            Ok(_) => {}
            Err(refused) => {
                why = refused;
                break;
            }
        }
    }
    assert!(
        why.starts_with("The size of all monitored masters together"),
        "{why}"
    );
    let total: usize = state.groups.values().map(|group| bytes_of(group)).sum();
    assert!(total <= MAX_STATE_BYTES, "{total}");
    assert!((20..100).contains(&state.groups.len()), "{}", state.groups.len());
}
