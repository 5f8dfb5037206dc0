//! What a group would have to change to be as a text says: masters with their options, in the words of `sentinel.conf`.
//!
//! Only what the text says counts: an option without a line stays as it is, and so does a master that is not named. The address of a
//! master is the group's matter; a text that names another one is told so.

use sentinel_core::commit::{GroupOptions, OptionChange, State};
use sentinel_proto::{HostPort, MasterName};

use super::seed::value_of;
use crate::config::values::types::MasterConfig;
use sentinel_proto::conf::quoted;

/// One master that is not as declared.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Difference {
    /// Its name.
    pub(crate) master: MasterName,
    /// What changes, a line each. Passwords are not shown.
    pub(crate) changes: Vec<String>,
    /// Commands for `redis-cli` that would bring back what was before; passwords have to be filled in.
    pub(crate) undo: Vec<String>,
    /// What is asked for.
    pub(crate) wanted: Wanted,
}

/// What makes a master as declared.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Wanted {
    /// To be monitored.
    Monitor(HostPort, GroupOptions),
    /// Other options.
    Set(Vec<OptionChange>),
}

/// Compares what is declared with what is committed.
#[must_use]
pub(crate) fn differences(declared: &[MasterConfig], state: &State) -> Vec<Difference> {
    declared
        .iter()
        .filter_map(|master| difference(master, state))
        .collect()
}

/// Addresses that the text has differently: they are left alone.
#[must_use]
pub(crate) fn remarks(declared: &[MasterConfig], state: &State) -> Vec<String> {
    let moved = |master: &MasterConfig| {
        let group = state.groups.get(&master.name)?;
        (group.address != master.address).then(|| {
            format!(
                "{} is at {}, not at {}: use SENTINEL FAILOVER to change the master",
                master.name, group.address, master.address
            )
        })
    };
    declared.iter().filter_map(moved).collect()
}

fn difference(master: &MasterConfig, state: &State) -> Option<Difference> {
    let name = &master.name;
    let Some(group) = state.groups.get(&master.name) else {
        let monitored = format!("is monitored at {}", master.address);
        let options = said(master).map(|option| option.event_text());
        return Some(Difference {
            master: name.clone(),
            changes: std::iter::once(monitored).chain(options).collect(),
            undo: vec![format!("SENTINEL REMOVE {name}")],
            wanted: Wanted::Monitor(master.address.clone(), master.options.clone()),
        });
    };
    let changed = said(master).filter_map(|wanted| {
        let present = value_of(&group.options, &wanted)?;
        (present != wanted).then_some((present, wanted))
    });
    let changed: Vec<(OptionChange, OptionChange)> = changed.collect();
    if changed.is_empty() {
        return None;
    }
    Some(Difference::of_options(name, changed))
}

impl Difference {
    /// These options are as the first ones say, and are to be as the second ones do.
    pub(crate) fn of_options(master: &MasterName, changed: Vec<(OptionChange, OptionChange)>) -> Self {
        let line = |(present, wanted): &(OptionChange, OptionChange)| {
            format!("{} -> {}", present.event_text(), shown(wanted))
        };
        let undo =
            |(present, _): &(OptionChange, OptionChange)| format!("SENTINEL SET {master} {}", words(present));
        Self {
            master: master.clone(),
            changes: changed.iter().map(line).collect(),
            undo: changed.iter().map(undo).collect(),
            wanted: Wanted::Set(changed.into_iter().map(|(_, wanted)| wanted).collect()),
        }
    }
}

/// The `monitor` line says the quorum.
fn said(master: &MasterConfig) -> impl Iterator<Item = OptionChange> + '_ {
    let odown_quorum = OptionChange::OdownQuorum(master.options.odown_quorum);
    std::iter::once(odown_quorum).chain(master.given.iter().cloned())
}

fn shown(option: &OptionChange) -> String {
    match option.is_secret() {
        true => "******".to_owned(),
        false => option.value(),
    }
}

/// As words that redis-cli reads; what is unset is an empty one.
fn words(option: &OptionChange) -> String {
    let word = |text: &str| match !text.is_empty()
        && text
            .bytes()
            .all(|b| b.is_ascii_graphic() && !b"\"'\\".contains(&b))
    {
        true => text.to_owned(),
        false => quoted(text),
    };
    match (option, option.row()) {
        (OptionChange::RenameCommand(old, new), _) => format!("rename-command {} {}", word(old), word(new)),
        (_, Some(row)) if option.is_secret() => format!("{} <previous value>", row.name),
        (_, Some(row)) => format!("{} {}", row.name, word(&option.value())),
        (_, None) => option.event_text(),
    }
}

#[cfg(test)]
mod tests {
    use sentinel_core::commit::Command;
    use sentinel_core::commit::apply::apply;
    use sentinel_proto::types::WallTime;

    use super::*;
    use crate::config::{NoIncludes, parse};

    fn declared(text: &str) -> Vec<MasterConfig> {
        parse("t", text, &mut NoIncludes).unwrap().masters
    }

    fn state(text: &str) -> State {
        let mut state = State::default();
        make(&mut state, text);
        state
    }

    fn make(state: &mut State, text: &str) {
        for Difference { master, wanted, .. } in differences(&declared(text), state) {
            let command = match wanted {
                Wanted::Monitor(address, options) => Command::Monitor {
                    master,
                    address,
                    options,
                    at: WallTime(1),
                },
                Wanted::Set(changes) => Command::SetOptions { master, changes },
            };
            apply(state, 1, &command);
        }
    }

    #[test]
    fn only_what_is_said_and_different_changes() {
        let before = "sentinel monitor a 10.0.0.1 6379 2\nsentinel down-after-milliseconds a 5000\n\
                      sentinel auth-pass a old\nsentinel monitor b 10.0.0.2 6379 2\n";
        let state = state(before);
        assert_eq!(state.groups.len(), 2);
        assert_eq!(differences(&declared(before), &state), []);

        let after = "sentinel monitor a 10.0.0.9 6379 2\nsentinel down-after-milliseconds a 7000\n\
                     sentinel auth-pass a new\nsentinel monitor c 10.0.0.3 6379 1\n";
        let found = differences(&declared(after), &state);
        let told: Vec<(&str, String, String)> = found
            .iter()
            .map(|d| (d.master.as_str(), d.changes.join("; "), d.undo.join("; ")))
            .collect();
        let expected = [
            (
                "a",
                "down-after-milliseconds 5000 -> 7000; auth-pass ****** -> ******",
                "SENTINEL SET a down-after-milliseconds 5000; SENTINEL SET a auth-pass <previous value>",
            ),
            (
                "c",
                "is monitored at 10.0.0.3:6379; quorum 1",
                "SENTINEL REMOVE c",
            ),
        ];
        let expected = expected.map(|(a, b, c)| (a, b.to_owned(), c.to_owned()));
        assert_eq!(told, expected);
        assert_eq!(
            remarks(&declared(after), &state).len(),
            1,
            "the address is the group's"
        );

        let mut state = state;
        make(&mut state, after);
        assert_eq!(differences(&declared(after), &state), []);
        let a = &state.groups[&MasterName::new("a").unwrap()];
        assert_eq!(a.address.to_string(), "10.0.0.1:6379");
    }

    #[test]
    fn what_undoes_it_can_be_pasted() {
        let user = |text: &str| words(&OptionChange::AuthUser(Some(text.to_owned())));
        assert_eq!(user("plain"), "auth-user plain");
        assert_eq!(user("a \"b"), "auth-user \"a \\\"b\"");
        assert_eq!(words(&OptionChange::AuthUser(None)), "auth-user \"\"");
    }
}
