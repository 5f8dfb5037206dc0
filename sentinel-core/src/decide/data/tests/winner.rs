//! Tests which copy wins: each line of the table in `restart.rs`, the order of candidates, and the replicas that are detached.

use sentinel_proto::NodeId;
use sentinel_proto::peer::{Opinion, OpinionFlags};

use super::super::early::{CrashDelay, crash_delay};
use super::super::restart::{copies_to_detach, saw_clean_end};
use super::*;
use crate::model::history::{Branch, Position};
use crate::model::instance::ReportedRole;
use crate::observe::preflight::master::MasterSettings;

const AOF: &str = "aof_enabled:1 aof_base_size:89";
const REWRITING: &str = "aof_rewrite_in_progress:1";
const BEHIND: &str = "master_repl_offset:1000";
/// A snapshot on Redis 6.2, which restores no offset and reports no load.
const OLD_SNAPSHOT: &str = "rdb_last_load_keys_loaded: rdb_changes_since_last_save:0";
const SETTINGS: MasterSettings = MasterSettings {
    syncs_every_write: false,
    keeps_nothing: false,
    delays_full_syncs: false,
    can_pause: true,
    fences_scripts: true,
    priority: None,
};

impl World {
    fn with_aof() -> Self {
        let mut world = Self::new();
        world
            .see(MASTER, &[AOF])
            .see(ONE, &[LINKED, AOF])
            .see(TWO, &[LINKED, AOF])
            .record();
        world
    }

    fn master_closes(&mut self) -> &mut Self {
        self.closes(MASTER)
    }

    fn closes(&mut self, port: u16) -> &mut Self {
        let facts = self.instances.get_mut(&at(port)).unwrap();
        Arc::make_mut(facts.snapshot.as_mut().unwrap()).memory.has_closed = true;
        self
    }

    fn opinion(&self, down: bool, class_age_ms: u64) -> Opinion {
        Opinion {
            master: self.group.name.clone(),
            address: at(MASTER),
            config_epoch: self.group.config_epoch,
            down,
            class: EvidenceClass::Alive,
            class_age_ms,
            refused_count: 0,
            silent_ms: None,
            promotable_replicas: 0,
            flags: OpinionFlags::default(),
        }
    }

    /// The verdict after a restart without an offset, while the replicas report `replicas`.
    fn judge(&mut self, master: &[&str], replicas: &[&str]) -> Option<Verdict> {
        let replicas = [&[CUT_OFF], replicas].concat();
        self.see(MASTER, &[&[RESTARTED, NO_HISTORY], master].concat())
            .see(ONE, &replicas)
            .see(TWO, &replicas);
        verdict(&self.view())
    }
}

#[test]
fn any_server_with_data_beats_a_master_that_loaded_nothing() {
    for nothing in [
        "keys:0 aof_enabled:1 aof_base_size:0",
        "keys:0 aof_enabled:1 aof_base_size:89 rdb_changes_since_last_save:0",
    ] {
        let verdict = World::with_aof().master_closes().judge(&[nothing], &[BEHIND]);
        assert_eq!(verdict, Some(Verdict::Stale), "{nothing}");
    }
}

#[test]
fn no_keys_is_not_nothing_loaded() {
    for drained in ["rdb_changes_since_last_save:200", "rdb_last_load_keys_loaded:10"] {
        let verdict = World::with_aof()
            .master_closes()
            .judge(&[AOF, "keys:0", drained], &[BEHIND]);
        assert_eq!(verdict, Some(Verdict::Keep), "{drained}");
    }
}

#[test]
fn a_master_that_was_last_seen_without_keys_loses_only_to_later_writes() {
    for (offset, expected) in [
        (BEHIND, Verdict::Keep),
        ("master_repl_offset:9100", Verdict::Stale),
    ] {
        let mut world = World::new();
        assert_eq!(
            world.see(MASTER, &["keys:0"]).judge(&["keys:0"], &[offset]),
            Some(expected)
        );
        if expected == Verdict::Keep {
            assert_eq!(verdict(&world.record().view()), None);
            assert_eq!(world.overwrite(ONE), Overwrite::Allowed);
        }
    }
}

#[test]
fn an_aof_is_unfinished_only_after_a_full_sync() {
    for (before, expected) in [(AOF, Verdict::Keep), ("aof_enabled:0", Verdict::Stale)] {
        for is_witnessed in [true, false] {
            let mut world = World::with_aof();
            world
                .see(MASTER, &[before])
                .see(MASTER, &[AOF, REWRITING])
                .record()
                .master_closes();
            if !is_witnessed {
                world.instances.remove(&at(MASTER));
            }
            assert_eq!(
                world.judge(&[AOF], &[BEHIND]),
                Some(expected),
                "{before} {is_witnessed}"
            );
        }
    }
    let mut world = World::with_aof();
    let has_aof = |world: &mut World| world.view().snapshot(&at(ONE)).unwrap().has_aof;
    assert!(has_aof(world.see(ONE, &[LINKED, AOF, REWRITING])));
    assert!(!has_aof(
        world
            .see(ONE, &[CUT_OFF, AOF])
            .see(ONE, &[LINKED, AOF, REWRITING])
    ));
    assert!(!has_aof(
        world.see(ONE, &[PROMOTED, AOF, "aof_last_bgrewrite_status:err"])
    ));
    assert!(has_aof(world.see(ONE, &[PROMOTED, AOF])));
}

#[test]
fn a_full_sync_between_two_reports_shows_in_the_backlog() {
    for (backlog, has_aof) in [(300, false), (600, true), (1_000, true)] {
        let later = format!("master_repl_offset:9500 repl_backlog_size:1000 repl_backlog_histlen:{backlog}");
        let mut world = World::with_aof();
        world.see(ONE, &[LINKED, AOF, REWRITING, &later]);
        assert_eq!(
            world.view().snapshot(&at(ONE)).unwrap().has_aof,
            has_aof,
            "{backlog}"
        );
    }
    let busy = "master_repl_offset:90000 repl_backlog_size:1000 repl_backlog_histlen:1000";
    let mut world = World::with_aof();
    world.see(ONE, &[LINKED, AOF, REWRITING, busy]);
    assert!(world.view().snapshot(&at(ONE)).unwrap().has_aof);
}

/// A master without a backlog does not count its writes, so its first replica gets them at offset 0.
#[test]
fn a_replica_at_offset_0_has_the_writes_that_came_before_the_backlog() {
    const OLD_FILE: &str = "keys:0 master_repl_offset:0 rdb_changes_since_last_save:0";
    const FIRST_SYNC: &str = "run_id:second master_replid:b master_repl_offset:0";
    let mut world = World::new();
    world.see(MASTER, &[OLD_FILE]).kill(ONE).kill(TWO).record();
    let forked = "run_id:second master_replid:f master_replid2:a second_repl_offset:1 repl_backlog_active:0";
    world.see(MASTER, &[OLD_FILE, forked]);
    let branch = Branch::forked(
        "f",
        &Position {
            id: "a".into(),
            offset: 0,
        },
    );
    let record = recording::record(
        &world.view(),
        &at(MASTER),
        world.view().snapshot(&at(MASTER)).unwrap(),
        ReportedRole::Master,
    );
    let lineage = Arc::make_mut(&mut world.group.lineage);
    lineage.chain.insert(branch);
    lineage.servers.insert(at(MASTER), record);
    let facts = world.instances.get_mut(&at(MASTER)).unwrap();
    let now = world.now;
    Arc::make_mut(facts.snapshot.as_mut().unwrap()).update(&info(MASTER, &[FIRST_SYNC]), None, now);
    world
        .see(TWO, &[LINKED, FIRST_SYNC, "run_id:6381 keys:1"])
        .record();

    world
        .see(MASTER, &[RESTARTED, OLD_FILE])
        .see(TWO, &[CUT_OFF, FIRST_SYNC, "run_id:6381 keys:1"]);
    assert_eq!(verdict(&world.view()), Some(Verdict::Stale));
}

#[test]
fn an_aof_with_writes_from_a_partition_beats_a_replica_that_seems_current() {
    for (bytes, received, expected) in [
        (5_000, 0, Verdict::Keep),
        (1_100, 0, Verdict::Stale),
        (5_000, 4_000, Verdict::Stale),
    ] {
        let loaded = format!("aof_current_size:{bytes} total_net_input_bytes:{received}");
        let mut world = World::with_aof();
        let verdict = world
            .see(MASTER, &[AOF, "aof_current_size:1000"])
            .judge(&[AOF, &loaded], &[]);
        assert_eq!(verdict, Some(expected), "{loaded}");
    }
}

#[test]
fn redis_6_reports_the_size_that_it_loaded_however_much_clients_have_sent() {
    let mut world = World::with_aof();
    world.see(MASTER, &[AOF, "aof_current_size:1000"]);
    let loaded = "aof_base_size:5000 aof_current_size:5000 total_net_input_bytes:9000";
    assert_eq!(world.judge(&[AOF, loaded], &[]), Some(Verdict::Keep));
}

#[test]
fn the_last_offset_seen_includes_that_of_a_replica_which_has_stopped() {
    let promoted = "master_replid:p master_replid2:a second_repl_offset:20001 master_repl_offset:20000";
    for last in [&[CUT_OFF, "master_repl_offset:20000"][..], &[promoted]] {
        let mut world = World::with_aof();
        world
            .see(TWO, &[last, &[AOF]].concat())
            .kill(TWO)
            .see(MASTER, &[RESTARTED, NO_HISTORY, AOF])
            .see(ONE, &[CUT_OFF, AOF]);
        assert_ne!(verdict(&world.view()), Some(Verdict::Stale), "{last:?}");
    }
}

#[test]
fn what_scripts_write_after_a_restart_does_not_count_as_loaded() {
    let mut world = World::with_aof();
    world.see(MASTER, &[AOF, "aof_current_size:1000 total_net_input_bytes:100"]);
    let loaded = "aof_current_size:5000 total_net_input_bytes:500";
    assert_eq!(world.judge(&[AOF, loaded], &[]), Some(Verdict::Stale));
}

#[test]
fn a_replica_that_outlived_the_master_is_awaited_and_wins_after_its_own_restart() {
    for (loaded, returned) in [
        (OLD_SNAPSHOT, OLD_SNAPSHOT),
        (
            AOF,
            "aof_enabled:1 aof_base_size:89 master_replid:y master_repl_offset:0",
        ),
    ] {
        for has_outlived in [true, false] {
            let mut world = if loaded == AOF {
                World::with_aof()
            } else {
                World::new()
            };
            world.now = world.now.plus(5_000);
            world.see(MASTER, &[loaded]).kill(TWO);
            world
                .see(ONE, &[if has_outlived { CUT_OFF } else { LINKED }, loaded])
                .closes(ONE)
                .kill(ONE);
            world.see(MASTER, &[RESTARTED, NO_HISTORY, loaded]);
            let expected = |verdict| Some(if has_outlived { verdict } else { Verdict::Keep });
            assert_eq!(verdict(&world.view()), expected(Verdict::Park), "{loaded}");
            world.replica_restarts(ONE, &["loading:1 keys:0"]);
            assert_eq!(verdict(&world.view()) == Some(Verdict::Park), has_outlived);
            world.replica_restarts(ONE, &[returned]);
            assert_eq!(verdict(&world.view()), expected(Verdict::Stale), "{loaded}");
        }
    }
}

#[test]
fn a_sentinel_that_missed_the_end_of_an_awaited_replica_agrees() {
    let mut world = World::with_aof();
    world.kill(TWO).kill(ONE);
    world.see(MASTER, &[RESTARTED, NO_HISTORY, AOF]);
    world.replica_restarts(
        ONE,
        &["aof_enabled:1 aof_base_size:89 master_replid:y master_repl_offset:0"],
    );
    assert_eq!(verdict(&world.view()), Some(Verdict::Keep));
    let run_id = world.view().snapshot(&at(MASTER)).unwrap().run_id.clone();
    Arc::make_mut(&mut world.group.lineage).parked = Some(run_id);
    assert_eq!(verdict(&world.view()), Some(Verdict::Stale));
}

#[test]
fn a_sentinel_that_missed_the_close_of_the_master_gives_way() {
    let mut world = World::with_aof();
    assert_eq!(world.judge(&[AOF], &[]), Some(Verdict::Stale));
    let back_at = world.now;
    for (others_are_down, after_ms, expected) in [
        (false, 1_000, Verdict::Stale),
        (true, 3_000, Verdict::Stale),
        (false, 3_000, Verdict::Keep),
    ] {
        world.now = back_at.plus(after_ms);
        let opinions = [(1, true), (2, others_are_down), (3, false)]
            .map(|(node, down)| (NodeId(node), (world.opinion(down, after_ms), world.now)));
        let opinions = opinions.into_iter().collect();
        assert_eq!(verdict(&world.view().with_opinions(&opinions)), Some(expected));
    }
}

#[test]
fn one_sentinel_that_saw_the_close_of_the_master_is_enough() {
    let mut world = World::with_aof();
    assert!(!saw_clean_end(&world.view()));
    assert!(saw_clean_end(&world.master_closes().view()));
    assert!(!saw_clean_end(&world.see(MASTER, &[AOF]).view()), "it lives on");
    assert_eq!(world.judge(&[AOF], &[]), Some(Verdict::Stale));
    for (config_epoch, age_ms, expected) in [
        (0, 0, Verdict::Keep),
        (1, 0, Verdict::Stale),
        (0, 3_001, Verdict::Stale),
    ] {
        let opinion = Opinion {
            config_epoch,
            flags: OpinionFlags {
                saw_clean_end: true,
                delays_promotion: false,
            },
            ..world.opinion(true, 0)
        };
        let opinions = [(NodeId(2), (opinion, MonoTime(world.now.0 - age_ms)))]
            .into_iter()
            .collect();
        assert_eq!(verdict(&world.view().with_opinions(&opinions)), Some(expected));
    }
}

#[test]
fn a_server_that_had_no_time_to_link_beats_an_old_snapshot_of_the_new_master() {
    const UNLINKED: &str = "role:slave master_link_status:down master_link_down_since_seconds:-1";
    for (lived_ms, expected) in [(1_500, Verdict::Stale), (2_500, Verdict::Keep)] {
        let mut world = World::new();
        let switched_at = world.now;
        world.group.config_epoch = 1;
        world
            .kill(TWO)
            .see(ONE, &[UNLINKED])
            .see(MASTER, &[PROMOTED])
            .record();
        world.now = switched_at.plus(lived_ms);
        world.see(MASTER, &[PROMOTED, "master_repl_offset:50000"]);
        world
            .see(MASTER, &[RESTARTED, NO_HISTORY, OLD_SNAPSHOT])
            .see(ONE, &[UNLINKED]);
        assert_eq!(verdict(&world.view().with_switch(switched_at)), Some(expected));
    }
}

#[test]
fn a_copy_of_a_restarted_master_loses_before_that_master_shows_its_new_id() {
    let mut world = World::new();
    let few_keys = [RESTARTED, NO_HISTORY, "rdb_last_load_keys_loaded: keys:1"];
    assert_eq!(world.master_restarts(&few_keys), Some(Verdict::Stale));
    world.see(
        ONE,
        &[
            LINKED,
            "master_replid:y master_repl_offset:0 keys:1 slave_priority:1",
        ],
    );
    assert_eq!(world.select().chosen, Some(at(TWO)));
}

#[test]
fn such_a_copy_also_loses_to_a_replica_that_had_fallen_behind() {
    let mut world = World::new();
    let record = Arc::make_mut(&mut world.group.lineage).servers.get_mut(&at(TWO));
    record.unwrap().in_sync = false;
    world
        .see(
            MASTER,
            &[RESTARTED, NO_HISTORY, "keys:0 rdb_changes_since_last_save:0"],
        )
        .replica_restarts(TWO, &[BEHIND, SNAPSHOT])
        .replica_restarts(ONE, &[LINKED, "master_replid:y master_repl_offset:0 keys:1"]);
    assert_eq!(world.select().chosen, Some(at(TWO)));
    assert!(super::super::selection::needs_accept_loss(
        &world.view(),
        &at(ONE)
    ));
}

#[test]
fn a_whole_aof_beats_a_current_replica() {
    assert_eq!(
        World::with_aof().master_closes().judge(&[AOF], &[]),
        Some(Verdict::Keep)
    );
    let mut world = World::with_aof();
    assert_eq!(world.judge(&[AOF], &[]), Some(Verdict::Stale));
    let always = MasterSettings {
        syncs_every_write: true,
        ..SETTINGS
    };
    assert_eq!(
        verdict(&world.view().with_settings(Some(always))),
        Some(Verdict::Keep)
    );
}

#[test]
fn a_clean_end_of_a_later_process_does_not_hide_a_power_cut() {
    let mut world = World::with_aof();
    world.judge(&[AOF], &[]);
    assert_eq!(
        world
            .master_closes()
            .judge(&[AOF, "run_id:third master_replid:y"], &[]),
        Some(Verdict::Stale)
    );
}

#[test]
fn otherwise_only_a_current_survivor_beats_the_master() {
    for master in [AOF, OLD_SNAPSHOT] {
        for (replicas, expected) in [
            ("", Verdict::Stale),
            ("keys:0", Verdict::Stale),
            (BEHIND, Verdict::Keep),
            ("master_link_down_since_seconds:30", Verdict::Keep),
            (
                "run_id:other aof_enabled:1 master_link_down_since_seconds:-1",
                Verdict::Keep,
            ),
        ] {
            assert_eq!(
                World::with_aof().judge(&[master], &[replicas]),
                Some(expected),
                "{master} {replicas}"
            );
        }
    }
}

#[test]
fn a_replica_keeps_its_standing_if_it_is_detached_before_the_log_knows_its_process() {
    let mut world = World::new();
    world.see(ONE, &[LINKED, "run_id:other"]).kill(TWO);
    world
        .see(MASTER, &[RESTARTED, NO_HISTORY, OLD_SNAPSHOT])
        .see(ONE, &[CUT_OFF, "run_id:other"]);
    let detached = world.instances.get_mut(&at(ONE)).unwrap();
    detached.report.as_mut().unwrap().follows = Some(at(ONE));
    Arc::make_mut(detached.snapshot.as_mut().unwrap()).follows = Some(at(ONE));
    assert_eq!(verdict(&world.view()), Some(Verdict::Stale));
}

/// Redis 6.2 does not say whether it loaded anything.
#[test]
fn a_master_whose_keys_may_all_be_new_loses_to_a_replica_that_the_log_has_in_sync() {
    for (is_in_sync, expected) in [(true, Verdict::Stale), (false, Verdict::Keep)] {
        let mut world = World::new();
        let lineage = Arc::make_mut(&mut world.group.lineage);
        for replica in [ONE, TWO] {
            lineage.servers.get_mut(&at(replica)).unwrap().in_sync = is_in_sync;
        }
        let verdict = world.judge(
            &["rdb_last_load_keys_loaded: keys:1"],
            &["master_link_down_since_seconds:3"],
        );
        assert_eq!(verdict, Some(expected));
    }
}

#[test]
fn such_a_master_loses_to_any_replica_if_it_never_saves() {
    let mut world = World::new();
    let lineage = Arc::make_mut(&mut world.group.lineage);
    for replica in [ONE, TWO] {
        lineage.servers.get_mut(&at(replica)).unwrap().in_sync = false;
    }
    world.judge(
        &["rdb_last_load_keys_loaded: keys:1"],
        &[BEHIND, "master_link_down_since_seconds:60"],
    );
    for (keeps_nothing, expected) in [(false, Verdict::Keep), (true, Verdict::Stale)] {
        let settings = MasterSettings {
            keeps_nothing,
            ..SETTINGS
        };
        assert_eq!(
            verdict(&world.view().with_settings(Some(settings))),
            Some(expected)
        );
    }
}

#[test]
fn such_a_master_beats_a_replica_that_restarted_from_an_old_snapshot() {
    let mut world = World::new();
    world.see(MASTER, &["master_repl_offset:9000000"]).kill(TWO);
    world.replica_restarts(ONE, &[OLD_SNAPSHOT, BEHIND]);
    world.see(
        MASTER,
        &[RESTARTED, NO_HISTORY, "rdb_last_load_keys_loaded: keys:1"],
    );
    assert_ne!(verdict(&world.view()), Some(Verdict::Stale));
}

/// No probe saw the replica outlive the master, which has loaded a snapshot on Redis 6.2.
#[test]
fn a_restarted_replica_with_the_last_offset_beats_a_master_whose_host_vanished() {
    for (has_vanished, offset, expected) in [
        (true, 9_100, Verdict::Stale),
        (true, 8_900, Verdict::Keep),
        (false, 9_100, Verdict::Keep),
    ] {
        let mut world = World::new();
        let master = world.instances.get_mut(&at(MASTER)).unwrap();
        Arc::make_mut(master.snapshot.as_mut().unwrap())
            .memory
            .has_vanished = Some(has_vanished);
        for replica in [ONE, TWO] {
            world.replica_restarts(replica, &[OLD_SNAPSHOT, &format!("master_repl_offset:{offset}")]);
        }
        world.see(MASTER, &[RESTARTED, NO_HISTORY, OLD_SNAPSHOT]);
        assert_eq!(verdict(&world.view()), Some(expected), "{has_vanished} {offset}");
    }
}

/// The master had 10 keys or 1,000, and has 1 after 10 writes.
#[test]
fn such_a_master_waits_only_for_a_stopped_replica_that_then_replaces_it() {
    for (keys, is_in_sync, is_replaced) in [(10, true, true), (10, false, false), (1_000, false, true)] {
        let mut world = World::new();
        world.see(MASTER, &[&format!("keys:{keys}")]).kill(ONE).kill(TWO);
        let lineage = Arc::make_mut(&mut world.group.lineage);
        for replica in [ONE, TWO] {
            lineage.servers.get_mut(&at(replica)).unwrap().in_sync = is_in_sync;
        }
        let expected = |verdict| Some(if is_replaced { verdict } else { Verdict::Keep });
        world.see(
            MASTER,
            &[RESTARTED, NO_HISTORY, "rdb_last_load_keys_loaded: keys:1"],
        );
        assert_eq!(verdict(&world.view()), expected(Verdict::Park), "{keys}");
        world.replica_restarts(ONE, &[OLD_SNAPSHOT]);
        assert_eq!(verdict(&world.view()), expected(Verdict::Stale), "{keys}");
    }
}

#[test]
fn a_clock_step_does_not_make_a_restarted_server_unrelated() {
    for (fields, expected) in [
        ("config_file:/a uptime_in_seconds:60", Verdict::Keep),
        ("config_file:/b uptime_in_seconds:60", Verdict::Usurper),
        ("config_file:/a uptime_in_seconds:9000", Verdict::Usurper),
    ] {
        let mut world = World::with_aof();
        world.see(MASTER, &[AOF, "config_file:/a"]).master_closes();
        assert_eq!(world.judge(&[AOF, fields], &[]), Some(expected), "{fields}");
    }
    let mut world = World::with_aof();
    world
        .master_closes()
        .judge(&["loading:1 uptime_in_seconds:9000"], &[]);
    assert_eq!(
        world.judge(&[AOF, "uptime_in_seconds:9001"], &[]),
        Some(Verdict::Keep)
    );
}

#[test]
fn the_highest_offset_wins_unless_the_failover_is_planned_or_that_replica_has_a_defect() {
    let preferred = [LINKED, "slave_priority:1 master_repl_offset:8900"];
    for (other, is_master_down, expected) in [
        ("", true, TWO),
        ("keys:0", true, TWO),
        ("", false, ONE),
        ("rdb_last_bgsave_status:err", true, ONE),
        ("unexpected_error_replies:1", true, ONE),
        ("unexpected_error_replies:1 master_repl_offset:20000", true, TWO),
    ] {
        let mut world = World::new();
        world.see(ONE, &preferred).see(TWO, &[LINKED, other]);
        if is_master_down {
            world.kill(MASTER);
        }
        assert_eq!(
            world.select().chosen,
            Some(at(expected)),
            "{other} {is_master_down}"
        );
    }
}

#[test]
fn each_replica_is_detached_once_its_link_is_down() {
    let detached = |world: &World, settings| {
        Vec::from_iter(
            copies_to_detach(&world.view().with_settings(settings))
                .iter()
                .map(|at| at.port),
        )
    };
    let mut world = World::new();
    world.see(ONE, &[CUT_OFF, "master_repl_offset:8900"]);
    assert!(detached(&world, None).is_empty());
    assert_eq!(detached(world.kill(MASTER), None), [ONE]);
    assert_eq!(detached(world.see(TWO, &[CUT_OFF]), None), [ONE, TWO]);
    let delays = MasterSettings {
        delays_full_syncs: true,
        ..SETTINGS
    };
    assert!(detached(&world, Some(delays)).is_empty());
    world.group.options.data_grace_ms = 0;
    assert!(detached(&world, None).is_empty());
}

#[test]
fn the_end_of_the_replicas_links_dates_a_crash() {
    // The class, and how long after the sentinel lost the master that class began and the replicas were still linked.
    for (class, class_ms, linked_ms, expected) in [
        (EvidenceClass::Refused, 0, 0, None),
        (EvidenceClass::Refused, 0, 3_000, Some(CrashDelay::WasSilent)),
        (EvidenceClass::Refused, 3_000, 0, Some(CrashDelay::WasSilent)),
        (EvidenceClass::Silent, 2_000, 0, None),
    ] {
        let mut world = World::with_aof();
        let lost_at = world.now;
        world.group.options.down_after_ms = 30_000;
        world.now = lost_at.plus(linked_ms);
        world.see(ONE, &[LINKED, AOF]).see(TWO, &[LINKED, AOF]);
        world.now = lost_at.plus(3_100);
        world
            .see(ONE, &[CUT_OFF, AOF])
            .see(TWO, &[CUT_OFF, AOF])
            .kill(MASTER);
        let master = world.instances.get_mut(&at(MASTER)).unwrap();
        (master.class, master.class_since, master.silent_since) =
            (class, lost_at.plus(class_ms), Some(lost_at));
        assert_eq!(
            crash_delay(&world.view(), MonoTime(0)),
            expected,
            "{class:?} {class_ms} {linked_ms}"
        );
    }
}
