//! Tests each membership rule on a single core with scripted inputs. The simulator tests how the rules work together.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sentinel_proto::hello::{ClusterHello, Hello};
use sentinel_proto::peer::{
    ClusterStatement, JoinAnswer, JoinRefusal, LOG_VERSION, MasterStatement, Statement,
};
use sentinel_proto::types::{HostPort, MasterName, NodeId, PublicKey, SentinelId};

use super::*;
use crate::commit::bootstrap::bootstrapped;
use crate::commit::payload::Import;
use crate::commit::{Command, GroupOptions, KnownReplica, Member, State, apply};
use crate::fixture::{at, name};
use crate::time::{MonoTime, WallTime};

fn key(n: u8) -> PublicKey {
    PublicKey([n; 32])
}

mod file_lines;
mod log_versions;
mod many_masters;
mod orphan;
mod rebuild;
mod reports;
mod rollout;
mod stuck;
mod succession;

fn id(n: u8) -> SentinelId {
    SentinelId::from_bytes([n; 20])
}

fn settings(odown_quorum: u32) -> State {
    let mut state = State::default();
    let monitor = Command::Monitor {
        master: name(),
        address: at(6379),
        options: GroupOptions::with_quorum(odown_quorum),
        at: WallTime(1),
    };
    apply(&mut state, 1, &monitor);
    state
}

/// The node under test: node 5 at port 26385, either unjoined or the Raft leader of cluster 50.
struct Node {
    core: MembershipCore,
    now: MonoTime,
    effects: Vec<Effect>,
}

impl Node {
    fn of(raft: RaftFacts, has_quorum_one: bool) -> Self {
        let own = Local {
            file_options: Arc::default(),
            key: key(5),
            myid: id(5),
            monitors: BTreeSet::from([name()]).into(),
            with_password: BTreeSet::new(),
            quorum_one_masters: has_quorum_one.then(name).into_iter().collect(),
            peers: Vec::new(),
            alone: false,
            auto_recover: true,
            has_sync: false,
            settings: Arc::clone(&raft.state),
            imported_by: raft.cluster_id,
        };
        let now = MonoTime(100_000);
        let core = MembershipCore::new(own, raft, at(26_385), now);
        let mut node = Self {
            core,
            now,
            effects: Vec::new(),
        };
        node.step(Input::Tick);
        node
    }

    fn unjoined(odown_quorum: u32, has_quorum_one: bool) -> Self {
        let raft = RaftFacts {
            raft_id: NodeId(5),
            state: Arc::new(settings(odown_quorum)),
            ..RaftFacts::default()
        };
        Self::of(raft, has_quorum_one)
    }

    /// The Raft leader of a cluster whose voters are node 5 and `others`.
    fn leading(others: &[u8]) -> Self {
        let mut state = bootstrapped(&settings(2), 50, NodeId(5), &member(5));
        state.last_applied = 9;
        let mut voters = BTreeSet::from([NodeId(5)]);
        for n in others {
            let node = NodeId(u64::from(*n));
            voters.insert(node);
            state.members.insert(node, member(*n));
        }
        let raft = RaftFacts {
            raft_id: NodeId(5),
            cluster_id: 50,
            rank: 50,
            has_log: true,
            term: 1,
            last_entry: (1, 9),
            committed: 9,
            config: Config {
                new: voters,
                index: 9,
                committed: true,
                ..Config::default()
            },
            leads: true,
            raft_leader: Some(NodeId(5)),
            state: Arc::new(state),
            ..RaftFacts::default()
        };
        Self::of(raft, false)
    }

    fn step(&mut self, input: Input) {
        self.core.step(self.now, input, &mut self.effects);
    }

    /// Advances time, while this node receives its own hellos and those of `senders`.
    fn wait(&mut self, ms: u64, senders: &[u8]) {
        for _ in 0..ms / TICK_MS {
            self.now = self.now.plus(TICK_MS);
            for n in senders.iter().chain(&[5]) {
                self.step(Input::Hello(
                    name(),
                    hello(*n, if *n == 5 { self.core.raft().cluster_id } else { 0 }),
                ));
            }
            self.step(Input::Tick);
        }
    }

    fn connect(&mut self, n: u8, has_credentials: bool, statement: Statement) {
        let met = PeerConnected {
            key: key(n),
            boot_id: 1,
            address: at(26_380 + u16::from(n)),
            has_credentials,
            needs_credentials: has_credentials,
            statement: Arc::new(statement),
        };
        self.step(Input::PeerConnected(Box::new(met)));
    }

    fn bootstraps(&self) -> Option<BootstrapCause> {
        self.effects.iter().find_map(|effect| match effect {
            Effect::Bootstrap { by, .. } => Some(*by),
            _ => None,
        })
    }

    fn answer_to(&mut self, n: u8) -> JoinAnswer {
        self.effects.clear();
        self.step(Input::AskedJoin(key(n), self.core.raft().cluster_id));
        let mut answers = self.effects.iter().filter_map(|effect| match effect {
            Effect::AnswerJoin(to, _, answer) if *to == key(n) => Some(answer.clone()),
            _ => None,
        });
        answers.next_back().unwrap()
    }
}

fn member(n: u8) -> Member {
    Member {
        key: key(n),
        monitors: BTreeSet::from([name()]).into(),
        monitors_all: false,
        ..Member::without_key(id(n), at(26_380 + u16::from(n)))
    }
}

fn hello(n: u8, cluster_id: u64) -> ClusterHello {
    ClusterHello {
        address: at(26_380 + u16::from(n)),
        id: id(n),
        key: key(n).fingerprint(),
        cluster_id,
        rank: cluster_id,
        master_name: name(),
        enabled: false,
        odown_quorum: 2,
    }
}

fn master_statement(master: HostPort) -> MasterStatement {
    MasterStatement {
        monitored: true,
        enabled: false,
        address: master,
        config_epoch: 0,
        replicas: BTreeSet::new(),
        is_master: true,
        hears_own_hellos: true,
        hears_other_cluster: false,
        hears_other_sentinels: false,
        knows_unjoined: false,
        redis_sentinels: BTreeMap::new(),
    }
}

/// The statement of node `n` as a member of this cluster, or as unjoined if `cluster_id` is 0.
fn statement_of(n: u8, cluster_id: u64) -> Statement {
    let cluster = (cluster_id != 0).then(|| ClusterStatement {
        term: 0,
        last_log_id: (0, 0),
        config_index: 9,
        members: BTreeSet::new(),
        is_leader: false,
        raft_leader: None,
        raft_leader_key: None,
        enable_in_log: false,
        dissolved: false,
        predecessors: Vec::new(),
        known_clusters: Vec::new(),
    });
    Statement {
        version: LOG_VERSION,
        myid: id(n),
        raft_id: NodeId(u64::from(n)),
        cluster_id,
        rank: cluster_id,
        former_memberships: Vec::new(),
        monitors_all: false,
        masters: BTreeMap::<MasterName, _>::from([(name(), master_statement(at(6379)))]),
        cluster,
        expected_keys: None,
        config_applied: true,
        vouched_keys: BTreeMap::new(),
    }
}

#[test]
fn the_unjoined_node_with_the_smallest_id_bootstraps_after_a_second() {
    let mut node = Node::unjoined(2, false);
    node.connect(7, true, statement_of(7, 0));
    node.wait(800, &[]);
    assert_eq!(node.bootstraps(), None);
    node.wait(600, &[]);
    assert_eq!(node.bootstraps(), Some(BootstrapCause::Meeting));
    let mut node = Node::unjoined(2, false);
    node.connect(3, true, statement_of(3, 0));
    node.wait(5_000, &[]);
    assert_eq!(node.bootstraps(), None, "number 3 goes first");
}

#[test]
fn an_untrusted_peer_counts_for_bootstrap_only_after_its_hello() {
    let mut node = Node::unjoined(2, false);
    node.connect(7, false, statement_of(7, 0));
    node.wait(4_000, &[]);
    assert_eq!(node.bootstraps(), None);
    node.wait(2_000, &[7]);
    assert_eq!(node.bootstraps(), Some(BootstrapCause::Meeting));
}

#[test]
fn a_hello_from_an_existing_cluster_delays_bootstrap() {
    let mut node = Node::unjoined(2, false);
    node.connect(7, true, statement_of(7, 0));
    node.step(Input::Hello(name(), hello(9, 90)));
    node.wait(6_000, &[]);
    assert_eq!(node.bootstraps(), None);
    node.wait(8_000, &[]);
    assert_eq!(
        node.bootstraps(),
        Some(BootstrapCause::Meeting),
        "it was not heard for 10 s"
    );
}

#[test]
fn a_single_sentinel_bootstraps_only_with_quorum_one_in_its_file() {
    let mut node = Node::unjoined(1, true);
    node.wait(4_000, &[]);
    assert_eq!(node.bootstraps(), None);
    node.wait(2_000, &[]);
    assert_eq!(node.bootstraps(), Some(BootstrapCause::Silence));
    // A quorum of 2 in the file, and 1 by SENTINEL SET.
    let mut node = Node::unjoined(1, false);
    node.wait(60_000, &[]);
    assert_eq!(node.bootstraps(), None);
    node.step(Input::Operator(Request::Bootstrap));
    assert_eq!(node.bootstraps(), Some(BootstrapCause::Operator));
}

#[test]
fn a_refused_join_request_gets_a_reason() {
    let mut node = Node::leading(&[]);
    node.connect(7, true, statement_of(7, 0));
    assert_eq!(node.answer_to(7), JoinAnswer::Accepted { rank: 50 });
    node.connect(8, false, statement_of(8, 0));
    assert_eq!(node.answer_to(8), JoinAnswer::Refused(JoinRefusal::Untrusted));
    let mut other = statement_of(9, 0);
    other.masters.insert(name(), master_statement(at(7000)));
    node.connect(9, true, other);
    let refusal = JoinRefusal::UnrelatedMaster {
        name: name(),
        theirs: at(7000),
        ours: at(6379),
    };
    assert_eq!(node.answer_to(9), JoinAnswer::Refused(refusal));
    let mut node = Node::leading(&[3]);
    node.connect(3, true, statement_of(3, 50));
    let mut same = statement_of(9, 0);
    same.myid = id(3);
    node.connect(9, true, same);
    assert_eq!(
        node.answer_to(9),
        JoinAnswer::Refused(JoinRefusal::SameId(at(26_383)))
    );
}

#[test]
fn failover_is_enabled_once_a_stable_majority_receives_its_own_hellos() {
    let enables = |node: &Node| {
        let topic = Topic::EnableFailover(name());
        node.effects
            .iter()
            .any(|e| matches!(e, Effect::Propose(t, _) if *t == topic))
    };
    let mut node = Node::leading(&[3]);
    node.connect(3, true, statement_of(3, 50));
    node.wait(2_400, &[]);
    assert!(!enables(&node), "three seconds of quiet");
    node.wait(1_400, &[]);
    assert!(enables(&node));
    // One of the two members does not receive its own hellos.
    let mut node = Node::leading(&[3]);
    let mut deaf = statement_of(3, 50);
    deaf.masters.get_mut(&name()).unwrap().hears_own_hellos = false;
    node.connect(3, true, deaf);
    node.wait(10_000, &[]);
    assert!(!enables(&node));
    assert!(
        node.core
            .reasons()
            .any(|(_, why)| matches!(why, Reason::HellosNotEchoed { .. }))
    );
    // An unjoined node that monitors the master is waited for, but not forever.
    let mut node = Node::leading(&[3]);
    node.connect(3, true, statement_of(3, 50));
    node.connect(7, true, statement_of(7, 0));
    node.wait(7_000, &[]);
    assert!(!enables(&node));
    node.wait(3_000, &[]);
    assert!(enables(&node));
}

#[test]
fn a_removal_is_predicted_and_never_ends_the_majority() {
    let mut node = Node::leading(&[3, 4]);
    assert!(matches!(
        node.core.removal(&id(9)),
        Err(RemoveRefusal::Unknown(_))
    ));
    assert_eq!(node.core.removal(&id(5)), Err(RemoveRefusal::Myself));
    let ends = RemoveRefusal::EndsMajority {
        voters: 2,
        connected: 1,
        missing: 1,
    };
    assert_eq!(node.core.removal(&id(4)), Err(ends));
    node.connect(3, true, statement_of(3, 50));
    assert_eq!(
        node.core.removal(&id(3)),
        Err(RemoveRefusal::Connected(at(26_383)))
    );
    let removal = node.core.removal(&id(4)).unwrap();
    assert_eq!(removal.prediction(), "after this, 0 failures are tolerated");
}

#[test]
fn a_newcomer_at_the_address_of_a_voter_replaces_it_in_one_change() {
    let mut node = Node::leading(&[3, 4]);
    node.connect(3, true, statement_of(3, 50));
    // Node 8 answers at node 4's address, is a learner and has the log.
    let mut raft = node.core.raft().clone();
    let mut state = State::clone(&raft.state);
    let newcomer = Member {
        address: at(26_384),
        ..member(8)
    };
    state.members.insert(NodeId(8), newcomer);
    raft.state = Arc::new(state);
    raft.config.learners.insert(NodeId(8));
    raft.matched.insert(NodeId(8), 9);
    node.step(Input::Raft(Box::new(raft)));
    node.connect(8, true, statement_of(8, 50));
    node.step(Input::Dialled(at(26_384), Dialled::Key(key(8))));
    let changes = |node: &Node| {
        let changes = node.effects.iter().filter_map(|effect| match effect {
            Effect::Change(change, _) => Some(change.clone()),
            _ => None,
        });
        changes.collect::<Vec<_>>()
    };
    node.wait(1_600, &[]);
    assert_eq!(changes(&node), [], "it may only have moved");
    node.wait(1_000, &[]);
    let swap = ConfigChange::Promote(NodeId(8), BTreeSet::from([NodeId(4)]));
    assert_eq!(changes(&node), [swap]);
}

#[test]
fn a_learner_is_promoted_once_it_lacks_only_in_flight_entries() {
    let promotes = |matched: u64, committed: u64| {
        let mut node = Node::leading(&[3]);
        node.connect(3, true, statement_of(3, 50));
        let mut raft = node.core.raft().clone();
        let mut state = State::clone(&raft.state);
        state.members.insert(NodeId(8), member(8));
        raft.state = Arc::new(state);
        raft.config.learners.insert(NodeId(8));
        raft.matched.insert(NodeId(8), matched);
        raft.committed = committed;
        node.step(Input::Raft(Box::new(raft)));
        node.connect(8, true, statement_of(8, 50));
        node.wait(1_200, &[]);
        let promotion = ConfigChange::Promote(NodeId(8), BTreeSet::new());
        let is_promotion =
            |effect: &Effect| matches!(effect, Effect::Change(change, _) if *change == promotion);
        node.effects.iter().any(is_promotion)
    };
    assert!(promotes(60, 100));
    assert!(!promotes(30, 100), "it lacks too many");
    assert!(!promotes(8, 20), "nor what made it a learner");
}

/// Node 6 was added while this node was unreachable, and is now the Raft leader.
#[test]
fn a_lagging_voter_accepts_raft_messages_from_a_newer_member() {
    let node = Node::leading(&[3]);
    let (raft, mut newer) = (node.core.raft(), statement_of(6, 50));
    assert_eq!(raft_sender_id(raft, key(6), &newer, true), Some(NodeId(6)));
    assert_eq!(raft_sender_id(raft, key(6), &newer, false), None, "a stranger");
    if let Some(group) = &mut newer.cluster {
        group.config_index = raft.config.index - 1;
    }
    assert_eq!(
        raft_sender_id(raft, key(6), &newer, true),
        None,
        "it is behind itself"
    );
    assert_eq!(
        raft_sender_id(raft, key(6), &statement_of(3, 50), true),
        None,
        "in the name of another"
    );
}

/// A peer with the password may join, but not under another member's `myid`.
#[test]
fn a_peer_that_claims_to_have_joined_must_still_pass_admission() {
    let mut node = Node::leading(&[6]);
    node.connect(6, true, statement_of(6, 50));
    let liar = Statement {
        raft_id: NodeId(77),
        ..statement_of(6, 50)
    };
    node.connect(7, true, liar);
    node.wait(3_000, &[]);
    let taken = |node: &Node| {
        let effects = node.effects.iter();
        effects
            .filter(|e| matches!(e, Effect::Propose(Topic::Admit(_), _) | Effect::Change(..)))
            .count()
    };
    assert_eq!(taken(&node), 0, "it has the id of a member that is there");
    node.connect(8, true, statement_of(8, 50));
    node.wait(400, &[]);
    assert_eq!(taken(&node), 1);
}

#[test]
fn a_removal_can_be_asked_of_any_member_while_there_is_a_raft_leader() {
    let mut node = Node::leading(&[6, 7]);
    node.connect(6, true, statement_of(6, 50));
    for raft_leader in [Some(NodeId(6)), None] {
        let raft = RaftFacts {
            leads: false,
            raft_leader,
            ..node.core.raft().clone()
        };
        node.step(Input::Raft(Box::new(raft)));
        let judged = node.core.removal(&id(7));
        assert_eq!(
            judged.err(),
            raft_leader.is_none().then_some(RemoveRefusal::NoLeader)
        );
    }
}

fn redis_sentinel(master: HostPort, config_epoch: u64) -> Input {
    let hello = Hello {
        address: at(26_370),
        id: id(99),
        current_epoch: config_epoch,
        master_name: name(),
        master,
        config_epoch,
    };
    Input::RedisSentinel(name(), hello)
}

/// Delivers a hello, and returns the master address that the node proposes in response.
fn followed(node: &mut Node, hello: Input) -> Option<HostPort> {
    node.effects.clear();
    node.step(hello);
    node.effects.iter().find_map(|effect| match effect {
        Effect::Propose(Topic::Follow(_), commands) => match &commands[..] {
            [Command::Import(Import { address, .. })] => Some(address.clone()),
            other => panic!("{other:?}"),
        },
        _ => None,
    })
}

#[test]
fn redis_sentinel_failovers_are_adopted_until_failover_is_enabled() {
    let masters = |ports: &[u16]| {
        let masters = ports.iter().map(|port| at(*port)).collect();
        Input::Masters(BTreeMap::from([(name(), masters)]))
    };
    let mut node = Node::unjoined(2, false);
    assert_eq!(
        followed(&mut node, redis_sentinel(at(6380), 0)),
        None,
        "no higher epoch"
    );
    assert_eq!(followed(&mut node, redis_sentinel(at(6380), 3)), Some(at(6380)));
    let mut node = Node::unjoined(2, false);
    node.step(masters(&[6379]));
    assert_eq!(
        followed(&mut node, redis_sentinel(at(6380), 3)),
        None,
        "our master says that it is one, and nobody else does"
    );
    node.step(masters(&[6379, 6380]));
    assert_eq!(followed(&mut node, redis_sentinel(at(6380), 3)), Some(at(6380)));

    let mut node = Node::leading(&[]);
    assert_eq!(followed(&mut node, redis_sentinel(at(6380), 3)), Some(at(6380)));
    let mut state = State::clone(&node.core.raft().state);
    apply(&mut state, 10, &Command::EnableFailover { master: name() });
    let raft = RaftFacts {
        state: Arc::new(state),
        ..node.core.raft().clone()
    };
    node.step(Input::Raft(Box::new(raft)));
    node.step(Input::Proposed(Topic::Follow(name()), true));
    assert_eq!(
        followed(&mut node, redis_sentinel(at(6380), 4)),
        None,
        "failover is enabled here"
    );
}

#[test]
fn an_ignored_file_with_a_higher_epoch_causes_one_warning() {
    let mut node = Node::leading(&[]);
    let mut state = State::clone(&node.core.raft().state);
    apply(&mut state, 10, &Command::EnableFailover { master: name() });
    state.current_epoch = 1 << 62;
    let mut unjoined = settings(2);
    let group = Arc::make_mut(unjoined.groups.get_mut(&name()).unwrap());
    (group.address, group.config_epoch) = (at(6390), 1 << 62);
    node.core.known.local.settings = Arc::new(unjoined);
    node.core.known.local.imported_by = 0;
    node.effects.clear();
    let raft = RaftFacts {
        state: Arc::new(state),
        ..node.core.raft().clone()
    };
    node.step(Input::Raft(Box::new(raft)));
    node.wait(8_000, &[]);
    let warnings = node.effects.iter().filter_map(|effect| match effect {
        Effect::Log(text) => Some(text.as_str()),
        _ => None,
    });
    let warnings: Vec<&str> = warnings.collect();
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].contains("127.0.0.1:6390"), "{warnings:?}");
}

#[test]
fn a_non_member_with_the_password_cannot_end_a_cluster_that_has_a_leader() {
    let mut node = Node::leading(&[6]);
    let successor = |n: u8| {
        // A cluster's rank is its precedence over other clusters. A successor with the same rank comes from an operator's `recover`.
        // One with another rank comes from an automatic recovery, which never ends a cluster that has a Raft leader.
        let mut statement = Statement {
            rank: 50,
            ..statement_of(n, 60)
        };
        if let Some(group) = &mut statement.cluster {
            group.predecessors = vec![50];
        }
        statement
    };
    let leaves = |node: &Node| node.effects.iter().any(|e| matches!(e, Effect::Leave { .. }));
    node.connect(8, true, successor(8));
    node.wait(2_000, &[]);
    assert!(!leaves(&node));
    node.connect(6, true, successor(6));
    assert!(leaves(&node), "a former member founded the successor");

    let mut node = Node::leading(&[6]);
    node.connect(
        6,
        true,
        Statement {
            rank: 60,
            ..successor(6)
        },
    );
    assert!(!leaves(&node));

    let mut node = Node::leading(&[6]);
    let raft = RaftFacts {
        leads: false,
        // A half-formed cluster would be left sooner, whoever connects.
        enable_in_log: true,
        raft_leader: None,
        ..node.core.raft().clone()
    };
    node.step(Input::Raft(Box::new(raft)));
    node.connect(8, true, successor(8));
    node.wait(GONE_MS - 400, &[]);
    assert!(!leaves(&node));
    node.wait(800, &[]);
    assert!(leaves(&node));
}

#[test]
fn a_removed_sentinel_reports_its_removal_while_it_has_no_leader() {
    let mut node = Node::leading(&[6, 7]);
    node.connect(6, true, statement_of(6, 50));
    let raft = RaftFacts {
        leads: false,
        raft_leader: None,
        ..node.core.raft().clone()
    };
    node.step(Input::Raft(Box::new(raft)));
    let removed = JoinAnswer::Refused(JoinRefusal::Removed);
    node.step(Input::JoinAnswer(key(6), 50, removed));
    node.step(Input::Disconnected(key(6)));
    node.connect(6, true, statement_of(6, 50));
    node.wait(4_000, &[]);
    let reasons: Vec<String> = node.core.reasons().map(|(_, why)| why.to_string()).collect();
    assert!(reasons.iter().any(|why| why.contains("removed")), "{reasons:?}");
}

#[test]
fn one_of_two_recorded_newcomers_with_the_same_id_joins() {
    let mut raft = Node::leading(&[]).core.raft().clone();
    for n in [6, 7] {
        let twin = Member {
            myid: id(6),
            ..member(n)
        };
        Arc::make_mut(&mut raft.state)
            .members
            .insert(NodeId(n.into()), twin);
    }
    let mut node = Node::of(raft, false);
    for n in [6, 7] {
        node.connect(
            n,
            true,
            Statement {
                myid: id(6),
                ..statement_of(n, 50)
            },
        );
    }
    assert!(!matches!(node.answer_to(6), JoinAnswer::Refused(_)));
    assert_eq!(
        node.answer_to(7),
        JoinAnswer::Refused(JoinRefusal::SameId(at(26_386)))
    );
}

#[test]
fn a_stopping_voter_waits_for_a_replacement_that_is_not_trusted_yet() {
    let mut node = Node::leading(&[6, 7]);
    node.connect(6, true, statement_of(6, 50));
    node.connect(9, false, statement_of(9, 0));
    assert!(!node.core.snapshot(node.now).is_needed_for_change);
    let replacement = Statement {
        myid: id(7),
        ..statement_of(8, 0)
    };
    node.connect(8, false, replacement);
    assert!(node.core.snapshot(node.now).is_needed_for_change);
}
