//! Compares events with expected transcripts in the format of a node's log: level mark, name and payload.

use super::*;
use crate::commit::payload::{Choose, OpenFailover};
use crate::commit::{
    Command, GroupOptions, Membership, OptionChange, Outcome, PlanCause, apply, apply_raft_config,
};
use sentinel_proto::{SentinelId, WallTime};

const FAILOVER_LEADER: NodeId = NodeId(1);
const OBSERVER: NodeId = NodeId(2);

fn at(port: u16) -> HostPort {
    HostPort::new("127.0.0.1", port)
}

fn name() -> MasterName {
    MasterName::new("redis-master-node").unwrap()
}

fn view(state: &State, me: NodeId) -> NodeState<'_> {
    NodeState { state, me }
}

fn lines_of(events: &[Event]) -> Vec<String> {
    events.iter().map(|e| format!("{} {e}", e.level.mark())).collect()
}

/// Applies commands, and records what the failover leader and an observer would log.
struct Transcript {
    state: State,
    failover_leader: Vec<String>,
    observer: Vec<String>,
}

impl Transcript {
    fn new() -> Self {
        let membership = Membership {
            cluster_id: 0xabc,
            enabled: std::iter::once(name()).collect(),
            ..Membership::default()
        };
        Self {
            state: State {
                membership: Arc::new(membership),
                ..State::default()
            },
            failover_leader: Vec::new(),
            observer: Vec::new(),
        }
    }

    fn apply(&mut self, command: &Command) -> &mut Self {
        let before = self.state.clone();
        let (outcome, changes) = apply(&mut self.state, before.last_applied + 1, command);
        assert_eq!(outcome, Outcome::Done, "{command:?}");
        let lines = |me: NodeId| {
            let (before, after) = (view(&before, me), view(&self.state, me));
            lines_of(&of_entry(&changes, before, after))
        };
        self.failover_leader.extend(lines(FAILOVER_LEADER));
        self.observer.extend(lines(OBSERVER));
        self
    }

    /// Forgets what was logged so far.
    fn clear(&mut self) -> &mut Self {
        self.failover_leader.clear();
        self.observer.clear();
        self
    }
}

fn member(n: u8, port: u16) -> Command {
    Command::SetMember {
        node: NodeId(n.into()),
        myid: SentinelId::from_bytes([n; 20]),
        address: at(port),
    }
}

fn monitor(master: MasterName) -> Command {
    Command::Monitor {
        master,
        address: at(6379),
        options: GroupOptions::with_quorum(2),
        at: WallTime(1),
    }
}

fn replicas(ports: &[u16]) -> Command {
    Command::AddReplicas {
        master: name(),
        listed_by: at(6379),
        replicas: ports.iter().map(|p| at(*p)).collect(),
        at: WallTime(1),
    }
}

fn open(choice: Option<u16>) -> Command {
    Command::OpenFailover(OpenFailover {
        master: name(),
        config_epoch: 0,
        failover_epoch: 1,
        failover_leader: FAILOVER_LEADER,
        cause: PlanCause::ObjectivelyDown {
            agreeing: 2,
            odown_quorum: 2,
        },
        evidence: Vec::new(),
        earlier_steps: Vec::new(),
        choice: choice.map(|port| (at(port), Vec::new())),
        at: WallTime(2),
    })
}

fn choose(port: u16, leader_generation: u32) -> Command {
    Command::Choose(Choose {
        master: name(),
        failover_epoch: 1,
        leader_generation,
        replica: at(port),
        failed: None,
        refused: Vec::new(),
        at: WallTime(3),
    })
}

fn switch(port: u16) -> Command {
    Command::Switch {
        master: name(),
        failover_epoch: 1,
        address: at(port),
        steps: Vec::new(),
        at: WallTime(4),
    }
}

fn close(outcome: PlanOutcome) -> Command {
    Command::Close {
        master: name(),
        failover_epoch: 1,
        outcome,
        loss_bound_bytes: None,
        at: WallTime(5),
    }
}

fn reference() -> Transcript {
    let mut t = Transcript::new();
    t.apply(&member(1, 16379))
        .apply(&member(2, 16380))
        .apply(&monitor(name()))
        .apply(&replicas(&[6380, 6381]));
    t
}

#[track_caller]
fn assert_lines(lines: &[String], golden: &str) {
    let golden: Vec<&str> = golden.trim().lines().map(str::trim).collect();
    assert_eq!(lines, golden, "\ngot:\n{}\n", lines.join("\n"));
}

#[test]
fn a_first_start_reads_as_in_sentinel() {
    assert_lines(
        &reference().failover_leader,
        "# +monitor master redis-master-node 127.0.0.1 6379 quorum 2
         * +sentinel sentinel 0202020202020202020202020202020202020202 127.0.0.1 16380 @ redis-master-node 127.0.0.1 6379
         * +slave slave 127.0.0.1:6380 127.0.0.1 6380 @ redis-master-node 127.0.0.1 6379
         * +slave slave 127.0.0.1:6381 127.0.0.1 6381 @ redis-master-node 127.0.0.1 6379",
    );
}

#[test]
fn a_failover_reads_as_the_leaders_and_a_followers_log() {
    let mut t = reference();
    t.clear()
        .apply(&open(None))
        .apply(&choose(6380, 1))
        .apply(&switch(6380))
        .apply(&close(PlanOutcome::Done));
    assert_lines(
        &t.failover_leader,
        "# +new-epoch 1
         # +try-failover master redis-master-node 127.0.0.1 6379
         # +vote-for-leader 0101010101010101010101010101010101010101 1
         # +elected-leader master redis-master-node 127.0.0.1 6379
         # +failover-state-select-slave master redis-master-node 127.0.0.1 6379
         # +selected-slave slave 127.0.0.1:6380 127.0.0.1 6380 @ redis-master-node 127.0.0.1 6379
         * +failover-state-send-slaveof-noone slave 127.0.0.1:6380 127.0.0.1 6380 @ redis-master-node 127.0.0.1 6379
         # +promoted-slave slave 127.0.0.1:6380 127.0.0.1 6380 @ redis-master-node 127.0.0.1 6379
         # +switch-master redis-master-node 127.0.0.1 6379 127.0.0.1 6380
         * +slave slave 127.0.0.1:6381 127.0.0.1 6381 @ redis-master-node 127.0.0.1 6380
         * +slave slave 127.0.0.1:6379 127.0.0.1 6379 @ redis-master-node 127.0.0.1 6380
         # +failover-state-reconf-slaves master redis-master-node 127.0.0.1 6380
         # +failover-end master redis-master-node 127.0.0.1 6380
         # +failover-summary master redis-master-node 127.0.0.1 6380 #epoch=1 outcome=done cause=odown from=127.0.0.1:6379 duration_ms=2 loss_bytes=unknown",
    );
    assert_lines(
        &t.observer,
        "# +new-epoch 1
         # +vote-for-leader 0101010101010101010101010101010101010101 1
         # +config-update-from sentinel 0101010101010101010101010101010101010101 127.0.0.1 16379 @ redis-master-node 127.0.0.1 6379
         # +switch-master redis-master-node 127.0.0.1 6379 127.0.0.1 6380
         * +slave slave 127.0.0.1:6381 127.0.0.1 6381 @ redis-master-node 127.0.0.1 6380
         * +slave slave 127.0.0.1:6379 127.0.0.1 6379 @ redis-master-node 127.0.0.1 6380
         * +failover-summary master redis-master-node 127.0.0.1 6380 #epoch=1 outcome=done cause=odown from=127.0.0.1:6379 duration_ms=2 loss_bytes=unknown",
    );
}

#[test]
fn choosing_the_replica_in_open_failover_gives_the_same_events() {
    let (mut one, mut two) = (reference(), reference());
    one.clear().apply(&open(Some(6380)));
    two.clear().apply(&open(None)).apply(&choose(6380, 1));
    assert_eq!(one.failover_leader, two.failover_leader);
    assert_eq!(one.observer, two.observer);
}

#[test]
fn a_new_failover_leader_reports_the_phase_it_takes_over() {
    let reassign = Command::Reassign {
        master: name(),
        failover_epoch: 1,
        leader_generation: 1,
        failover_leader: OBSERVER,
        at: WallTime(3),
    };
    let mut t = reference();
    t.apply(&open(Some(6380)))
        .clear()
        .apply(&reassign)
        .apply(&switch(6380))
        .apply(&close(PlanOutcome::DoneForTimeout));
    assert_lines(
        &t.observer,
        "# +vote-for-leader 0202020202020202020202020202020202020202 1
         # +elected-leader master redis-master-node 127.0.0.1 6379
         * +failover-state-send-slaveof-noone slave 127.0.0.1:6380 127.0.0.1 6380 @ redis-master-node 127.0.0.1 6379
         # +promoted-slave slave 127.0.0.1:6380 127.0.0.1 6380 @ redis-master-node 127.0.0.1 6379
         # +switch-master redis-master-node 127.0.0.1 6379 127.0.0.1 6380
         * +slave slave 127.0.0.1:6381 127.0.0.1 6381 @ redis-master-node 127.0.0.1 6380
         * +slave slave 127.0.0.1:6379 127.0.0.1 6379 @ redis-master-node 127.0.0.1 6380
         # +failover-state-reconf-slaves master redis-master-node 127.0.0.1 6380
         # +failover-end-for-timeout master redis-master-node 127.0.0.1 6380
         # +failover-end master redis-master-node 127.0.0.1 6380
         # +failover-summary master redis-master-node 127.0.0.1 6380 #epoch=1 outcome=done-for-timeout cause=odown from=127.0.0.1:6379 duration_ms=2 loss_bytes=unknown",
    );
    assert_lines(
        &t.failover_leader,
        "# +vote-for-leader 0202020202020202020202020202020202020202 1
         # +config-update-from sentinel 0202020202020202020202020202020202020202 127.0.0.1 16380 @ redis-master-node 127.0.0.1 6379
         # +switch-master redis-master-node 127.0.0.1 6379 127.0.0.1 6380
         * +slave slave 127.0.0.1:6381 127.0.0.1 6381 @ redis-master-node 127.0.0.1 6380
         * +slave slave 127.0.0.1:6379 127.0.0.1 6379 @ redis-master-node 127.0.0.1 6380
         * +failover-summary master redis-master-node 127.0.0.1 6380 #epoch=1 outcome=done-for-timeout cause=odown from=127.0.0.1:6379 duration_ms=2 loss_bytes=unknown",
    );
}

#[test]
fn only_the_failover_leader_publishes_abort_events() {
    let cases = [
        (PlanOutcome::NoGoodReplica, "-failover-abort-no-good-slave"),
        (PlanOutcome::ReplicaTimeout, "-failover-abort-slave-timeout"),
        (PlanOutcome::RevokeTimeout, "-failover-abort-master-timeout"),
        (PlanOutcome::MasterReturned, "-failover-abort-not-elected"),
    ];
    for (outcome, event) in cases {
        let mut t = reference();
        let summary = format!(
            "+failover-summary master redis-master-node 127.0.0.1 6379 #epoch=1 outcome={} cause=odown from=127.0.0.1:6379 duration_ms=3 loss_bytes=0",
            outcome.name()
        );
        t.apply(&open(None)).clear().apply(&close(outcome));
        assert_lines(
            &t.failover_leader,
            &format!("# {event} master redis-master-node 127.0.0.1 6379\n# {summary}"),
        );
        assert_lines(&t.observer, &format!("* {summary}"));
    }
}

#[test]
fn every_node_publishes_configuration_changes() {
    let second = MasterName::new("second").unwrap();
    let mut t = reference();
    t.apply(&monitor(second.clone())).clear();
    t.apply(&Command::SetOptions {
        master: name(),
        changes: vec![
            OptionChange::DownAfterMs(500),
            OptionChange::AuthPass(Some("hush".to_owned())),
        ],
    });
    t.apply(&Command::SetAddress {
        master: second.clone(),
        address: at(7000),
        expected: at(6379),
    });
    t.apply(&member(3, 16381))
        .apply(&member(3, 17000))
        .apply(&Command::Remove { master: second });
    let golden = "# +set master redis-master-node 127.0.0.1 6379 down-after-milliseconds 500
         # +set master redis-master-node 127.0.0.1 6379 auth-pass ******
         # +switch-master second 127.0.0.1 6379 127.0.0.1 7000
         * +sentinel sentinel 0303030303030303030303030303030303030303 127.0.0.1 16381 @ redis-master-node 127.0.0.1 6379
         * +sentinel sentinel 0303030303030303030303030303030303030303 127.0.0.1 16381 @ second 127.0.0.1 7000
         * +sentinel-address-switch master redis-master-node 127.0.0.1 6379 ip 127.0.0.1 port 17000 for 0303030303030303030303030303030303030303
         * +sentinel-address-update sentinel 0303030303030303030303030303030303030303 127.0.0.1 17000 @ redis-master-node 127.0.0.1 6379 1 additional matching instances
         # -monitor master second 127.0.0.1 7000";
    assert_lines(&t.failover_leader, golden);
    assert_lines(&t.observer, golden);
    t.clear().apply(&Command::Reset {
        masters: vec![name()],
    });
    assert_eq!(
        t.failover_leader[0],
        "# +reset-master master redis-master-node 127.0.0.1 6379"
    );
}

#[test]
fn a_node_does_not_announce_itself() {
    let mut t = reference();
    t.clear().apply(&member(1, 17000));
    assert!(t.failover_leader.is_empty());
    assert_eq!(t.observer.len(), 1);
}

#[test]
fn startup_and_sentinel_sdown_events() {
    let t = reference();
    assert_lines(
        &lines_of(&startup_events(view(&t.state, FAILOVER_LEADER))),
        "# +monitor master redis-master-node 127.0.0.1 6379 quorum 2",
    );
    let sdown = |me| sentinel_sdown(&t.state.members[&OBSERVER], true, view(&t.state, me));
    assert_lines(
        &lines_of(&sdown(FAILOVER_LEADER)),
        "# +sdown sentinel 0202020202020202020202020202020202020202 127.0.0.1 16380 @ redis-master-node 127.0.0.1 6379",
    );
    assert!(sdown(NodeId(9)).is_empty(), "one that watches nothing");
}

#[path = "events_tests/membership.rs"]
mod membership;
