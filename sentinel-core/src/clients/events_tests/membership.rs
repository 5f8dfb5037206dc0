//! Tests the events for per-master monitoring, for membership changes, and for moving to another cluster.

use super::*;

fn admit_monitoring(n: u8, port: u16, names: &[&str]) -> Command {
    let myid = SentinelId::from_bytes([n; 20]);
    let mut member = Member::without_key(myid, at(port));
    member.monitors_all = false;
    let names = names.iter().map(|name| MasterName::new(*name).unwrap());
    member.monitors = Arc::new(names.collect());
    Command::Admit {
        node: NodeId(n.into()),
        member: Box::new(member),
    }
}

/// Both nodes monitor `redis-master-node`. Only the observer monitors `second`.
fn two_masters() -> Transcript {
    let mut t = Transcript::new();
    t.apply(&admit_monitoring(1, 16379, &["redis-master-node"]))
        .apply(&admit_monitoring(2, 16380, &["redis-master-node", "second"]))
        .apply(&monitor(name()))
        .apply(&monitor(second()));
    t
}

fn second() -> MasterName {
    MasterName::new("second").unwrap()
}

#[test]
fn only_switches_are_published_for_unmonitored_masters() {
    let mut t = two_masters();
    assert_lines(
        &t.failover_leader,
        "# +monitor master redis-master-node 127.0.0.1 6379 quorum 2
         * +sentinel sentinel 0202020202020202020202020202020202020202 127.0.0.1 16380 @ redis-master-node 127.0.0.1 6379",
    );
    assert_lines(
        &lines_of(&startup_events(view(&t.state, FAILOVER_LEADER))),
        "# +monitor master redis-master-node 127.0.0.1 6379 quorum 2",
    );
    assert_eq!(t.observer.len(), 3, "{:?}", t.observer);
    t.clear().apply(&Command::SetOptions {
        master: second(),
        changes: vec![OptionChange::DownAfterMs(500)],
    });
    t.apply(&Command::SetAddress {
        master: second(),
        address: at(7000),
        expected: at(6379),
    });
    assert_lines(
        &t.failover_leader,
        "# +switch-master second 127.0.0.1 6379 127.0.0.1 7000",
    );
    assert_eq!(t.observer.len(), 2);
}

#[test]
fn starting_and_stopping_monitoring_publishes_events() {
    let mut t = two_masters();
    t.clear().apply(&Command::MonitorByAll { master: second() });
    assert_lines(
        &t.failover_leader,
        "# +monitor master second 127.0.0.1 6379 quorum 2
         * +sentinel sentinel 0202020202020202020202020202020202020202 127.0.0.1 16380 @ second 127.0.0.1 6379",
    );
    assert_lines(
        &t.observer,
        "* +sentinel sentinel 0101010101010101010101010101010101010101 127.0.0.1 16379 @ second 127.0.0.1 6379",
    );
    t.clear().apply(&admit_monitoring(1, 16379, &[]));
    assert_lines(
        &t.failover_leader,
        "# -monitor master redis-master-node 127.0.0.1 6379",
    );
    assert_lines(
        &t.observer,
        "* -sentinel sentinel 0101010101010101010101010101010101010101 127.0.0.1 16379 @ redis-master-node 127.0.0.1 6379",
    );
    // `-monitor` is also published when the entry has other changes.
    t.clear().apply(&Command::Remove { master: second() });
    assert_lines(&t.failover_leader, "# -monitor master second 127.0.0.1 6379");
}

#[test]
fn a_removed_sentinel_is_reported_for_each_shared_master() {
    let mut t = two_masters();
    let before = t.state.clone();
    let changes = apply_raft_config(&mut t.state, &[FAILOVER_LEADER].into(), &Default::default());
    let lines = |me| lines_of(&of_entry(&changes, view(&before, me), view(&t.state, me)));
    assert_lines(
        &lines(FAILOVER_LEADER),
        "* -sentinel sentinel 0202020202020202020202020202020202020202 127.0.0.1 16380 @ redis-master-node 127.0.0.1 6379",
    );
    // A removed member no longer monitors any master.
    assert_eq!(lines(OBSERVER).len(), 2);
    assert!(lines(OBSERVER).iter().all(|line| line.starts_with("# -monitor")));
}

#[test]
fn enabling_and_suspending_failover_publishes_events() {
    let mut t = two_masters();
    t.apply(&admit_monitoring(1, 16379, &["second"])).clear();
    t.apply(&Command::EnableFailover { master: second() })
        .apply(&Command::Suspend {
            master: second(),
            other: 0xdef.into(),
        })
        .apply(&Command::Resume { master: second() });
    let golden = "* +settled second 0000000000000abc
         # +suspended second 0000000000000def
         # -suspended second 0000000000000def";
    assert_lines(&t.failover_leader, golden);
    assert_lines(&t.observer, golden);
}

/// No event is repeated when a node joins a cluster, moves to a rebuilt one, or leaves.
#[test]
fn changing_cluster_publishes_only_the_difference() {
    let unjoined_me = NodeId(77);
    let mut unjoined = State::default();
    for (index, command) in (1..).zip([
        monitor(name()),
        replicas(&[6380]),
        monitor(MasterName::new("mine").unwrap()),
    ]) {
        assert_eq!(apply(&mut unjoined, index, &command).0, Outcome::Done);
    }
    assert_lines(
        &lines_of(&startup_events(view(&unjoined, unjoined_me))),
        "# +monitor master mine 127.0.0.1 6379 quorum 2
         # +monitor master redis-master-node 127.0.0.1 6379 quorum 2",
    );
    let cluster = reference().state;
    let on_join = between_states(view(&unjoined, unjoined_me), view(&cluster, FAILOVER_LEADER));
    let golden = "# -monitor master mine 127.0.0.1 6379
         * +slave slave 127.0.0.1:6381 127.0.0.1 6381 @ redis-master-node 127.0.0.1 6379
         * +sentinel sentinel 0202020202020202020202020202020202020202 127.0.0.1 16380 @ redis-master-node 127.0.0.1 6379";
    assert_lines(&lines_of(&on_join), golden);
    // The first state that the node sees in the cluster may come with any entry.
    let changes = [Change::FailoverEnabled(name())];
    let entry = of_entry(
        &changes,
        view(&unjoined, unjoined_me),
        view(&cluster, FAILOVER_LEADER),
    );
    assert_eq!(entry, on_join);
    // The same sentinels in a rebuilt cluster with new Raft IDs, first with the same master and then with a moved one.
    let mut rebuilt = State::clone(&cluster);
    let members = std::mem::take(&mut rebuilt.members).into_values();
    rebuilt.members = (5..).map(NodeId).zip(members).collect();
    Arc::make_mut(&mut rebuilt.membership).cluster_id = 5;
    let again = between_states(view(&cluster, FAILOVER_LEADER), view(&rebuilt, NodeId(5)));
    assert_eq!(again, Vec::new());
    let moved = Command::SetAddress {
        master: name(),
        address: at(6380),
        expected: at(6379),
    };
    apply(&mut rebuilt, 100, &moved);
    assert_lines(
        &lines_of(&between_states(
            view(&cluster, FAILOVER_LEADER),
            view(&rebuilt, NodeId(5)),
        )),
        "# +switch-master redis-master-node 127.0.0.1 6379 127.0.0.1 6380
         * +slave slave 127.0.0.1:6381 127.0.0.1 6381 @ redis-master-node 127.0.0.1 6380",
    );
    // The node leaves the cluster.
    let left = between_states(view(&cluster, FAILOVER_LEADER), view(&unjoined, NodeId(78)));
    assert_lines(
        &lines_of(&left),
        "# +monitor master mine 127.0.0.1 6379 quorum 2
         * -sentinel sentinel 0202020202020202020202020202020202020202 127.0.0.1 16380 @ redis-master-node 127.0.0.1 6379",
    );
}
