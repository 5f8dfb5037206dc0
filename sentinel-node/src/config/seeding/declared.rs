//! Computes the changes that `sentinelctl apply` needs to make the replicated state match a set of `sentinel.conf` lines.
//!
//! Masters and options that the lines do not mention stay unchanged. The cluster owns an existing master's address, so a
//! different address only produces a remark.

use sentinel_core::commit::{GroupOptions, OptionChange, State};
use sentinel_proto::{HostPort, MasterName};

use crate::config::values::types::MasterConfig;

/// How one master differs from its declaration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Difference {
    pub(crate) master: MasterName,
    /// One line per change, with passwords masked.
    pub(crate) changes: Vec<String>,
    /// `redis-cli` commands that undo the changes, with placeholders for passwords.
    pub(crate) undo: Vec<String>,
    pub(crate) wanted: MasterChange,
}

/// The change that makes a master match its declaration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MasterChange {
    /// Start monitoring a new master.
    Monitor(HostPort, GroupOptions),
    /// Change the options of an existing master.
    Set(Vec<OptionChange>),
}

/// Compares the declared masters with the committed state.
#[must_use]
pub(crate) fn differences(declared: &[MasterConfig], state: &State) -> Vec<Difference> {
    declared
        .iter()
        .filter_map(|master| difference(master, state))
        .collect()
}

/// Reports each declared address that is ignored because the master is elsewhere.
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
        let options = declared_options(master).map(|option| option.event_text());
        return Some(Difference {
            master: name.clone(),
            changes: std::iter::once(monitored).chain(options).collect(),
            undo: vec![format!("SENTINEL REMOVE {name}")],
            wanted: MasterChange::Monitor(master.address.clone(), master.options.clone()),
        });
    };
    let changed = declared_options(master).filter_map(|wanted| {
        let present = wanted.value_in(&group.options);
        (present != wanted).then_some((present, wanted))
    });
    let changed: Vec<(OptionChange, OptionChange)> = changed.collect();
    if changed.is_empty() {
        return None;
    }
    Some(Difference::of_options(name, changed))
}

impl Difference {
    /// Builds a difference from `(current, desired)` pairs of option values.
    pub(crate) fn of_options(master: &MasterName, changed: Vec<(OptionChange, OptionChange)>) -> Self {
        let line = |(present, wanted): &(OptionChange, OptionChange)| {
            format!("{} -> {}", present.event_text(), wanted.shown_value())
        };
        let undo = |(present, _): &(OptionChange, OptionChange)| {
            format!("SENTINEL SET {master} {}", present.arguments("<previous value>"))
        };
        Self {
            master: master.clone(),
            changes: changed.iter().map(line).collect(),
            undo: changed.iter().map(undo).collect(),
            wanted: MasterChange::Set(changed.into_iter().map(|(_, wanted)| wanted).collect()),
        }
    }
}

/// The explicitly declared options, including the quorum from the `monitor` line.
fn declared_options(master: &MasterConfig) -> impl Iterator<Item = OptionChange> + '_ {
    let odown_quorum = OptionChange::OdownQuorum(master.options.odown_quorum);
    std::iter::once(odown_quorum).chain(master.explicit_options.iter().cloned())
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
                MasterChange::Monitor(address, options) => Command::Monitor {
                    master,
                    address,
                    options,
                    at: WallTime(1),
                },
                MasterChange::Set(changes) => Command::SetOptions { master, changes },
            };
            apply(state, 1, &command);
        }
    }

    #[test]
    fn only_declared_differences_are_applied() {
        let before = "sentinel monitor a 10.0.0.1 6379 2\nsentinel down-after-milliseconds a 5000\n\
                      sentinel auth-pass a old\nsentinel monitor b 10.0.0.2 6379 2\n";
        let state = state(before);
        assert_eq!(state.groups.len(), 2);
        assert_eq!(differences(&declared(before), &state), []);

        let after = "sentinel monitor a 10.0.0.9 6379 2\nsentinel down-after-milliseconds a 7000\n\
                     sentinel auth-pass a new\nsentinel monitor c 10.0.0.3 6379 1\n";
        let found = differences(&declared(after), &state);
        let reported: Vec<(&str, String, String)> = found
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
        assert_eq!(reported, expected);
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
    fn undo_commands_are_quoted_for_redis_cli() {
        let user = |text: &str| OptionChange::AuthUser(Some(text.to_owned())).arguments("");
        assert_eq!(user("plain"), "auth-user plain");
        assert_eq!(user("a \"b"), "auth-user \"a \\\"b\"");
        assert_eq!(OptionChange::AuthUser(None).arguments(""), "auth-user \"\"");
    }
}
