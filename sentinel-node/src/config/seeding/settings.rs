//! Builds the local state that a node uses until it joins a cluster, from its configuration file.

use std::collections::BTreeSet;

use sentinel_core::commit::{Command, Expected, Outcome, State, apply};
use sentinel_proto::{HostPort, SentinelId, WallTime};

use super::seed::plan_seeding;
use crate::config::values::types::Config;

/// A state with the file's masters, their options, epochs and replicas, and the sentinels that the file lists.
#[must_use]
pub fn unjoined_settings(config: &Config, now: WallTime) -> State {
    let mut state = State::default();
    let seeding = plan_seeding(&config.masters, None, &state, now);
    let expected = Command::Expect {
        sentinels: expected(config),
    };
    for (index, command) in (1..).zip(seeding.commands.iter().chain([&expected])) {
        // The file was validated when it was read. `check_limits` reports masters that exceed the log's limits.
        let _ = apply(&mut state, index, command);
    }
    state
}

/// Finds a master that the log would refuse, so that a sentinel would start without it.
///
/// # Errors
/// Names the master and the limit that it exceeds.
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

/// The sentinels expected to join. A `sentinel peer` line applies to every master, and a `known-sentinel` line to its own.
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
    // Entries with an ID come first, so that an address-only entry for the same sentinel is dropped.
    let known = config.masters.iter().flat_map(of_known);
    known.chain(config.masters.iter().flat_map(of_peers)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{NoIncludes, parse};

    #[test]
    fn unjoined_state_has_the_files_masters_epochs_and_sentinels() {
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
