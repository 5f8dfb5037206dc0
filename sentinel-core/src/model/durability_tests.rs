use super::*;

fn at(port: u16) -> HostPort {
    HostPort::new("h", port)
}

fn receipt(run_id: &str, id: &str, offset: u64) -> Receipt {
    Receipt {
        run_id: run_id.into(),
        position: Position {
            id: id.into(),
            offset,
        },
        fork: None,
        priority: 100,
        keys: 1,
        defects: Defects::default(),
        has_failed_load: false,
    }
}

/// Servers by port, with their process, replication ID and offset.
fn parked(servers: &[(u16, &str, &str, u64)]) -> Receipts {
    servers
        .iter()
        .map(|(port, run_id, id, offset)| (at(*port), receipt(run_id, id, *offset)))
        .collect()
}

fn enabled() -> Ledger {
    Ledger::new(
        &receipt("a", "x", 100),
        &parked(&[(2, "b", "x", 100), (3, "c", "x", 100)]),
    )
}

/// Over `maxmemory`, Redis 7.0 refuses `MULTI`, so a client can write between the promotion and its `INFO`.
#[test]
fn a_write_between_a_promotion_and_its_info_raises_the_floor() {
    let promoted = Receipt {
        fork: Some(receipt("d", "x", 100).position),
        ..receipt("d", "y", 150)
    };
    let ledger = enabled().switched(&promoted, &Receipts::new());
    // Server 2 stands for a stray that has confirmed that write. Server 3 never got it.
    let servers = parked(&[(2, "b", "y", 150), (3, "c", "x", 100)]);
    let released = ledger.released(&servers).unwrap();
    assert!(released.is_at_floor(&servers[&at(2)]) && !released.is_at_floor(&servers[&at(3)]));
}

#[test]
fn the_floor_rises_to_the_furthest_sync_replica() {
    let servers = parked(&[(2, "b", "x", 200), (3, "c", "x", 201)]);
    let ledger = enabled().released(&servers).unwrap();
    assert!(ledger.replicas.is_empty());
    assert!(!ledger.is_at_floor(&servers[&at(2)]) && ledger.is_at_floor(&servers[&at(3)]));
}

#[test]
fn a_replica_with_unknown_acknowledgements_blocks_the_release() {
    for (third, blocker) in [
        ((4, "d", "x", 900), Blocker::Unreachable(at(3))),
        ((3, "c2", "x", 900), Blocker::Restarted(at(3))),
        ((3, "c", "other", 900), Blocker::Unexplained(at(3))),
    ] {
        assert_eq!(
            enabled().released(&parked(&[(2, "b", "x", 200), third])),
            Err(blocker)
        );
    }
}

#[test]
fn only_the_committed_master_process_vouches_for_a_restarted_replica() {
    let restarted = parked(&[(3, "c2", "new", 0)]);
    assert_eq!(enabled().maintained(&receipt("a2", "x", 300), &restarted), None);
    let ledger = enabled().maintained(&receipt("a", "x", 300), &restarted).unwrap();
    assert!(ledger.floor_offset() == 300 && ledger.is_enrolled(&at(3), "c2"));
}

#[test]
fn a_diverged_server_counts_only_until_the_new_master_confirms_something() {
    let servers = parked(&[(1, "a", "x", 900), (2, "b", "x", 200), (3, "c", "x", 200)]);
    let ledger = enabled()
        .released(&servers)
        .unwrap()
        .switched(&receipt("b", "y", 200), &servers);
    for (offset, counts) in [(200, true), (250, false)] {
        let ledger = ledger
            .released(&parked(&[(1, "a", "x", 900), (3, "c", "y", offset)]))
            .unwrap();
        assert_eq!(
            (ledger.floor_offset(), ledger.is_at_floor(&servers[&at(1)])),
            (offset, counts)
        );
    }
}

#[test]
fn writes_made_without_a_backlog_are_not_mistaken_for_none() {
    let ledger = enabled()
        .maintained(&receipt("a", "y", 100), &Receipts::new())
        .unwrap();
    let servers = parked(&[(2, "b", "x", 100), (3, "c", "y", 100)]);
    let ledger = ledger.released(&servers).unwrap();
    assert!(!ledger.is_at_floor(&servers[&at(2)]) && ledger.is_at_floor(&servers[&at(3)]));
}

#[test]
fn a_planned_failover_ignores_a_ping_but_no_write() {
    let servers = parked(&[(1, "a", "x", 214), (2, "b", "x", 200), (3, "c", "x", 214)]);
    for (last_write, floor) in [(Some(200), 200), (Some(201), 201), (None, 214)] {
        let last_write = last_write.map(|offset| receipt("a", "x", offset).position);
        let ledger = enabled().handed_over(&servers, last_write.as_ref()).unwrap();
        assert_eq!(ledger.floor_offset(), floor);
    }
}

#[test]
fn only_the_parked_master_process_vouches_for_an_unreachable_replica() {
    let servers = |master| parked(&[(1, master, "x", 300), (2, "b", "x", 200)]);
    assert_eq!(
        enabled().released(&servers("a2")),
        Err(Blocker::Unreachable(at(3)))
    );
    let ledger = enabled().released(&servers("a")).unwrap();
    assert!(ledger.replicas.is_empty() && ledger.floor_offset() == 300);
    assert!(ledger.strays_of(&at(1)).map(|(stray, _)| stray).eq([&at(3)]));
}

#[test]
fn a_stray_is_enrolled_before_its_master_is_promoted() {
    let servers = parked(&[(1, "a2", "y", 0), (2, "b", "x", 200)]);
    let released = enabled().overridden(&servers[&at(1)], &servers, &at(1));
    for (port, is_enrolled) in [(1, true), (2, false)] {
        let mut ledger = released.clone();
        ledger.choose(7, &at(port), &servers[&at(port)]);
        assert!(ledger.may_promote(7, &at(port), &servers[&at(port)]));
        assert_eq!(ledger.is_enrolled(&at(3), "c"), is_enrolled);
        // If the promoted server dies before the switch, the stray may be the only one with a confirmed write.
        assert_eq!(
            ledger.released(&parked(&[(2, "b", "x", 200)])).is_err(),
            is_enrolled
        );
    }
}

#[test]
fn a_process_is_enrolled_under_one_address() {
    let twice = Ledger::new(
        &receipt("a", "x", 100),
        &parked(&[(2, "b", "x", 100), (3, "b", "x", 100)]),
    );
    let ledger = twice
        .maintained(&receipt("a", "x", 300), &Receipts::new())
        .unwrap();
    assert!(ledger.replicas.keys().eq([&at(2)]) && ledger.floor_offset() == 300);
}
