//! What a file says to a node that is in no group: its settings, until it is in one.

use std::collections::BTreeSet;

use sentinel_core::commit::{Command, Expected, Outcome, State, apply};
use sentinel_proto::{HostPort, SentinelId, WallTime};

use super::seed::plan_seeding;
use crate::config::values::types::Config;

/// The file's masters with everything that is known of them, and the sentinels that it names.
#[must_use]
pub fn unjoined_settings(config: &Config, now: WallTime) -> State {
    let mut state = State::default();
    let seeding = plan_seeding(&config.masters, None, &state, now);
    let expected = Command::Expect {
        sentinels: expected(config),
    };
    for (index, command) in (1..).zip(seeding.commands.iter().chain([&expected])) {
        // The file was checked when it was read: nothing is refused.
        let _ = apply(&mut state, index, command);
    }
    state
}

/// Finds a master that the log would refuse, so that a sentinel would start without it.
///
/// # Errors
/// The master and the limit.
pub fn check_limits(config: &Config, now: WallTime) -> Result<(), String> {
    let mut state = State::default();
    let commands = plan_seeding(&config.masters, None, &state, now).commands;
    for ((index, command), master) in (1..).zip(&commands).zip(&config.masters) {
        if let (Outcome::Rejected(why), _) = apply(&mut state, index, command) {
            return Err(format!(
                "the master {:.64} would not be monitored: {why}",
                master.name.as_str()
            ));
        }
    }
    Ok(())
}

/// `sentinel peer` lines count for all names of the file, `known-sentinel` lines for theirs.
#[must_use]
pub fn expected(config: &Config) -> Vec<Expected> {
    let peers: BTreeSet<&HostPort> = config.sentinel.peers.iter().collect();
    let of_peers = |master: &crate::config::values::types::MasterConfig| -> Vec<Expected> {
        let lines = peers.iter().map(|address| Expected {
            master: master.name.clone(),
            myid: None,
            address: (*address).clone(),
        });
        lines.collect()
    };
    let of_known = |master: &crate::config::values::types::MasterConfig| -> Vec<Expected> {
        let lines = master.learned.sentinels.iter().map(|(id, address)| Expected {
            master: master.name.clone(),
            myid: SentinelId::new(id.as_str()).ok(),
            address: address.clone(),
        });
        lines.collect()
    };
    // By id first: a line by address for the same sentinel is left out then.
    let known = config.masters.iter().flat_map(of_known);
    known.chain(config.masters.iter().flat_map(of_peers)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{NoIncludes, parse};

    #[test]
    fn the_files_masters_epochs_and_sentinels_are_the_settings() {
        let text = "port 1\nsentinel monitor m 127.0.0.1 6379 2\nsentinel config-epoch m 7\nsentinel current-epoch 9\n\
                    sentinel known-replica m 127.0.0.1 6380\n\
                    sentinel known-sentinel m 127.0.0.1 26380 2222222222222222222222222222222222222222\n\
                    sentinel peer 127.0.0.1 26380\nsentinel peer 127.0.0.1 26381\nsentinel monitor n 127.0.0.1 6390 1\n";
        let config = parse("file", text, &mut NoIncludes).unwrap();
        let state = unjoined_settings(&config, WallTime(1));
        assert!(state.is_unjoined());
        assert_eq!(state.current_epoch, 9);
        let group = state.groups.get("m").unwrap();
        assert_eq!((group.config_epoch, group.replicas.len()), (7, 1));
        let expected: Vec<(String, u16, bool)> = state
            .membership
            .expected
            .iter()
            .map(|e| (e.master.to_string(), e.address.port, e.myid.is_some()))
            .collect();
        let m = |port, known| ("m".to_owned(), port, known);
        let n = |port| ("n".to_owned(), port, false);
        assert_eq!(
            expected,
            [m(26_381, false), m(26_380, true), n(26_380), n(26_381)]
        );
    }
}
