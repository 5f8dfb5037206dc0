//! Tests merges in which a recovery has inherited a change that its survivor did not know to be committed.

use std::sync::Arc;

use sentinel_proto::peer::LOG_VERSION;
use sentinel_proto::types::{NodeId, PublicKey, SentinelId, WallTime};

use super::*;
use crate::commit::bootstrap::{departed, rebuilt};
use crate::commit::provenance::Stamp;
use crate::commit::{Author, Command, GroupOptions, Member, Outcome, apply};

const INHERITED: u64 = 2_000;
const LATER: u64 = 3_000;

fn name() -> MasterName {
    MasterName::new("m").unwrap()
}

fn with_entry(mut state: State, command: &Command) -> State {
    let index = state.last_applied + 1;
    assert_eq!(apply(&mut state, index, command).0, Outcome::Done);
    state
}

fn set(state: &State, change: OptionChange) -> State {
    let (master, changes) = (name(), vec![change]);
    with_entry(state.clone(), &Command::SetOptions { master, changes })
}

fn set_down_after(state: &State, ms: u64) -> State {
    set(state, OptionChange::DownAfterMs(ms))
}

/// The first cluster, whose only entry adds the master.
fn first() -> State {
    let mut state = State {
        log_version: LOG_VERSION,
        ..State::default()
    };
    Arc::make_mut(&mut state.membership).cluster_id = 1;
    let monitor = Command::Monitor {
        master: name(),
        address: HostPort::new("10.0.0.1", 6379),
        options: GroupOptions::with_quorum(2),
        at: WallTime(0),
    };
    with_entry(state, &monitor)
}

/// The cluster that a survivor rebuilds. It knows only the first entry to be committed.
fn recovered(survivor: &State, cluster_id: u64) -> State {
    let member = Member {
        myid: SentinelId::from_bytes([1; 20]),
        address: HostPort::new("10.0.0.1", 26379),
        key: PublicKey([1; 32]),
        monitors: Arc::default(),
        monitors_all: false,
    };
    rebuilt((survivor, 1), cluster_id, NodeId(1), &member)
}

/// The options that `ours` takes from a sentinel that leaves `theirs`.
fn taken(ours: &State, theirs: &State) -> Vec<OptionChange> {
    let theirs = departed(State::default(), (theirs, theirs.last_applied));
    let merge = MasterMerge {
        ours,
        theirs: &theirs,
        their_group: &theirs.groups[&name()],
        is_serving: false,
        processes: &Processes::default(),
        mutants: Mutants::default(),
    };
    let by = Attribution {
        author: Author::default(),
        sentinel: SentinelId::from_bytes([1; 20]),
        at: WallTime(0),
    };
    let merged = merge.changes(&Roles::default(), &by);
    merged.map(|merged| merged.options).unwrap_or_default()
}

#[test]
fn a_later_change_replaces_an_inherited_one_on_either_side() {
    let old = set_down_after(&first(), INHERITED);
    let (one, sibling) = (recovered(&old, 2), recovered(&old, 3));
    for (case, unchanged, other) in [
        ("siblings", &one, &sibling),
        ("successor", &old, &one),
        ("predecessor", &one, &old),
    ] {
        let changed = set_down_after(other, LATER);
        assert_eq!(
            taken(unchanged, &changed),
            [OptionChange::DownAfterMs(LATER)],
            "{case}"
        );
        assert_eq!(taken(&changed, unchanged), [], "{case}");
    }
}

#[test]
fn an_inherited_change_is_not_undone_by_a_sentinel_that_lags() {
    let lagging = set_down_after(&first(), INHERITED);
    let successor = recovered(&set_down_after(&lagging, LATER), 2);
    assert_eq!(taken(&successor, &lagging), []);
    assert_eq!(taken(&successor, &recovered(&lagging, 3)), []);
}

#[test]
fn an_entry_that_the_old_cluster_replaced_is_a_concurrent_change() {
    let successor = recovered(&set_down_after(&first(), INHERITED), 2);
    let other_option = set(&first(), OptionChange::ParallelSyncs(2));
    assert_eq!(
        taken(&other_option, &successor),
        [OptionChange::DownAfterMs(INHERITED)]
    );
    assert_eq!(taken(&set_down_after(&first(), LATER), &successor), []);
}

/// The stamp hashes the names of `Setting`'s variants. If a release computed another one, it would take one change for two.
#[test]
fn every_release_gives_an_inherited_change_the_same_stamp() {
    let stamp = Stamp {
        cluster_id: 1,
        index: 2,
    };
    for (setting, cluster_id) in [
        (Setting::Monitor, 0x203c_6e29_23dc_cbc4),
        (Setting::Address, 0x3c39_a6f7_4b90_f84e),
        (Setting::Pause, 0x4ffd_926a_acdc_7337),
        (Setting::Option("quorum".into()), 0xd653_1357_0f5d_73bd),
    ] {
        assert_eq!(stamp.inherited(&name(), &setting), Stamp { cluster_id, ..stamp });
    }
}
