//! Tests how `data-grace` is counted across interruptions and changes of the Raft leader.

use super::*;
use crate::model::history::Record;

/// The master and one in-sync replica are unreachable. The other replica has restarted with older data.
fn stale_one_is_back() -> World {
    let mut world = World::new();
    let record = |was_master: bool, offset: u64| Record {
        in_sync: true,
        run_id: format!("old {offset}").into(),
        position: Some(crate::model::history::Position {
            id: "aaaa".into(),
            offset,
        }),
        keys: 9,
        persists: true,
        has_aof: false,
        was_master,
        config_file: "/m".into(),
        executable: "/redis".into(),
        seen: WallTime(world.now.0),
    };
    let records = [(6379, true), (6380, false), (6381, false)];
    let command = Command::RecordLineage {
        master: name(),
        address: at(6379),
        branches: vec![crate::model::history::Branch {
            id: "aaaa".into(),
            fork: None,
        }],
        servers: records
            .map(|(port, master)| (at(port), record(master, 900)))
            .to_vec(),
    };
    let index = world.state.last_applied + 1;
    let _ = apply(&mut world.state, index, &command);
    world.input(GroupsInput::State(Arc::new(world.state.clone())));
    world.see(6380, |f| f.connected = false);
    world.see_master_down();
    world.see_stale();
    world.effects.clear();
    world.hear(2, |o| o.promotable_replicas = 0);
    world
}

impl World {
    fn see_stale(&mut self) {
        let text = "run_id:new\nrole:slave\nmaster_link_status:down\nmaster_link_down_since_seconds:-1\n\
            config_file:/m\nexecutable:/redis\nmaster_replid:aaaa\nmaster_repl_offset:100\nslave_repl_offset:100\nkeys:5";
        let now = self.now;
        self.see(6381, |facts| {
            let mut seen = crate::fixture::snapshot(text, Some(at(6379)));
            (seen.at, seen.full_info_at) = (now, now);
            facts.run_id = "new".into();
            facts.snapshot = Some(Arc::new(seen));
            facts.has_current_snapshot = true;
            facts.report.as_mut().unwrap().link_down_ms = None;
        });
    }

    /// Advances time with unchanged servers, applying each `RecordGraceUsed` proposal.
    fn advance(&mut self, ms: u64) {
        for _ in 0..ms / 500 {
            self.now = self.now.plus(500);
            self.see_master_down();
            self.see_stale();
            self.hear(2, |o| o.promotable_replicas = 0);
            self.apply_held();
        }
    }

    fn apply_held(&mut self) {
        let held = |c: &&Command| matches!(c, Command::RecordGraceUsed { .. });
        let Some(command) = self.proposals().into_iter().find(held).cloned() else {
            return;
        };
        let index = self.state.last_applied + 1;
        let (outcome, _) = apply(&mut self.state, index, &command);
        assert_eq!(outcome, crate::commit::Outcome::Done);
        self.effects.clear();
        self.input(GroupsInput::Proposed(name(), Proposer::Decide, Some(index)));
        self.input(GroupsInput::State(Arc::new(self.state.clone())));
    }

    fn held_ms(&self) -> u64 {
        self.state.groups[&name()].lineage.held_ms
    }

    fn is_opened(&self) -> bool {
        self.proposals()
            .iter()
            .any(|c| matches!(c, Command::OpenFailover(_)))
    }
}

#[test]
fn the_time_is_summed_in_the_log_and_ends_the_hold() {
    let mut world = stale_one_is_back();
    assert!(
        world.core.groups()[&name()]
            .delay
            .as_ref()
            .is_some_and(|h| matches!(h, Delay::Awaiting(_)))
    );
    world.advance(12_000);
    assert_eq!(world.held_ms(), 12_000);
    world.advance(17_000);
    assert!(!world.is_opened(), "{:?}", world.proposals());
    world.advance(1_500);
    assert!(world.is_opened());
}

#[test]
fn a_new_raft_leader_continues_from_the_recorded_time() {
    let mut world = stale_one_is_back();
    world.advance(25_500);
    let state = world.state.clone();
    assert_eq!(world.held_ms(), 25_000);
    let mut next = stale_one_is_back();
    next.state = state.clone();
    next.input(GroupsInput::State(Arc::new(state)));
    next.advance(4_000);
    assert!(!next.is_opened());
    next.advance(1_500);
    assert!(next.is_opened());
}

#[test]
fn time_without_a_candidate_does_not_count() {
    let mut world = stale_one_is_back();
    world.advance(6_000);
    world.see(6381, |f| f.connected = false);
    for _ in 0..200 {
        world.now = world.now.plus(500);
        world.see_master_down();
        world.see(6381, |f| f.connected = false);
        world.hear(2, |o| o.promotable_replicas = 0);
        world.apply_held();
    }
    assert!(world.held_ms() <= 7_000, "{}", world.held_ms());
    world.advance(20_000);
    assert!(!world.is_opened());
}

#[test]
fn the_time_is_reset_after_the_master_recovers() {
    let mut world = stale_one_is_back();
    world.advance(6_000);
    assert_eq!(world.held_ms(), 6_000);
    for _ in 0..30 {
        world.pass(500);
        world.see(6379, |_| {});
        world.hear(2, |o| {
            o.down = false;
            o.class = EvidenceClass::Alive;
        });
        world.apply_held();
    }
    assert_eq!(world.held_ms(), 0);
}

#[test]
fn a_candidate_that_only_another_sentinel_sees_is_held_too() {
    let mut world = World::new();
    world.see(6380, |f| f.connected = false);
    world.see(6381, |f| f.connected = false);
    world.see_master_down();
    for _ in 0..12 {
        world.now = world.now.plus(500);
        world.see_master_down();
        world.hear(2, |o| {
            o.promotable_replicas = 0;
            o.flags.delays_promotion = true;
        });
        world.apply_held();
    }
    assert_eq!(world.core.groups()[&name()].delay, Some(Delay::AwaitingElsewhere));
    assert_eq!(world.held_ms(), 5_000);
}
