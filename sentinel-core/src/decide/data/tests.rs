//! Tests the data rules against `INFO` fields as real servers report them.

use std::sync::Arc;

use sentinel_proto::info::InstanceReport;
use sentinel_proto::{EvidenceClass, WallTime};

use super::gate::{RoleChange, build_operation};
use super::protection::{Overwrite, left_alone_until, overwrite};
use super::restart::{Verdict, verdict};
use super::selection::{Criteria, Selection, select};
use super::{GroupView, Loss, recording};
use crate::commit::{Group, RefusalReason};
use crate::fixture::{at, name, options, three_nodes};
use crate::model::history::{ChosenData, Protection};
use crate::model::instance::{InstanceFacts, Instances, ReplicationLink, Report, ServerSnapshot};
use crate::operation::Unfit;
use crate::time::MonoTime;

mod winner;

const MASTER: u16 = 6379;
const ONE: u16 = 6380;
const TWO: u16 = 6381;

const LINKED: &str = "role:slave master_link_status:up";
const CUT_OFF: &str = "role:slave master_link_status:down master_link_down_since_seconds:0";
const RESTARTED: &str = "run_id:new uptime_in_seconds:0";
const NO_HISTORY: &str = "master_replid:x master_repl_offset:0 repl_backlog_active:0";
const SNAPSHOT: &str = "rdb_last_load_keys_loaded:10";
const PROMOTED: &str = "master_replid:p master_replid2:a second_repl_offset:9001";

/// A master with 10 keys at offset 9000 of ID `a`, unless `fields` say otherwise.
fn info(port: u16, fields: &[&str]) -> InstanceReport {
    let usual = format!(
        "run_id:{port} role:master uptime_in_seconds:500 master_replid:a master_repl_offset:9000 repl_backlog_active:1 rdb_last_load_keys_loaded:0 rdb_changes_since_last_save:10 rdb_last_save_time:1"
    );
    let fields = fields.join(" ");
    let mut info = InstanceReport::parse(format!("{usual} {fields}").replace(' ', "\n"));
    info.keys = Some(
        fields
            .split(' ')
            .find_map(|field| field.strip_prefix("keys:"))
            .map_or(10, |keys| keys.parse().unwrap()),
    );
    info
}

struct World {
    group: Group,
    instances: Instances,
    now: MonoTime,
}

impl World {
    fn new() -> Self {
        let group = Group::clone(&three_nodes(options()).groups[&name()]);
        let mut world = Self {
            group,
            instances: Instances::default(),
            now: MonoTime(1_000_000),
        };
        world
            .see(MASTER, &[])
            .see(ONE, &[LINKED])
            .see(TWO, &[LINKED])
            .record();
        world
    }

    fn see(&mut self, port: u16, fields: &[&str]) -> &mut Self {
        let (info, now) = (info(port, fields), self.now);
        let follows = info.master_link_up.map(|_| at(MASTER));
        let before = self
            .instances
            .get(&at(port))
            .and_then(|facts| facts.snapshot.as_deref());
        let snapshot = ServerSnapshot::of(&info, before, follows.clone(), now).unwrap();
        let report = Report {
            role: snapshot.role,
            role_since: now,
            follows,
            link: if snapshot.is_linked {
                ReplicationLink::Up
            } else {
                ReplicationLink::Down
            },
            link_down_ms: info
                .master_link_down_since_s
                .and_then(|s| u64::try_from(s * 1_000).ok()),
            last_io_s: None,
            last_io_at: now,
            offset: snapshot.offset.unwrap(),
            offset_at: now,
            received_after: None,
            written_after: MonoTime(0),
            awaits_sync: false,
            at: now,
        };
        self.instances.insert(Arc::new(InstanceFacts {
            connected: true,
            class: EvidenceClass::Alive,
            report: Some(report),
            priority: u32::try_from(info.priority()).unwrap(),
            run_id: snapshot.run_id.clone(),
            snapshot: Some(Arc::new(snapshot)),
            has_current_snapshot: true,
            ..InstanceFacts::new(at(port), now)
        }));
        self
    }

    fn replica_restarts(&mut self, port: u16, fields: &[&str]) -> &mut Self {
        let own = format!("run_id:new-{port} role:slave master_link_status:down");
        self.see(port, &[&[RESTARTED, &own], fields].concat())
    }

    fn master_restarts(&mut self, fields: &[&str]) -> Option<Verdict> {
        self.see(MASTER, &[&[RESTARTED], fields].concat())
            .see(ONE, &[CUT_OFF])
            .see(TWO, &[CUT_OFF]);
        verdict(&self.view())
    }

    fn kill(&mut self, port: u16) -> &mut Self {
        let facts = self.instances.get_mut(&at(port)).unwrap();
        (facts.connected, facts.class) = (false, EvidenceClass::Refused);
        self
    }

    fn record(&mut self) -> &mut Self {
        let unrecorded = recording::unrecorded(&self.view()).unwrap();
        let lineage = Arc::make_mut(&mut self.group.lineage);
        for branch in unrecorded.branches {
            lineage.chain.insert(branch);
        }
        lineage.servers.extend(unrecorded.servers);
        self
    }

    fn view(&self) -> GroupView<'_> {
        GroupView::new(&self.group, &self.instances, self.now, WallTime(self.now.0))
    }

    fn select(&self) -> Selection {
        select(
            &self.view(),
            Criteria {
                reports_since: MonoTime(0),
                failed: &[],
                is_early: false,
            },
        )
    }

    fn overwrite(&self, port: u16) -> Overwrite {
        overwrite(&self.view(), &at(port))
    }
}

#[test]
fn loss_is_counted_on_a_shared_history_and_unknown_without_one() {
    for (fields, expected) in [
        (&[CUT_OFF, "master_repl_offset:8000"][..], Loss::None),
        (&[CUT_OFF, "master_repl_offset:9014"], Loss::Bytes(14)),
        (&[PROMOTED, "master_repl_offset:9500"], Loss::Bytes(500)),
        (&[RESTARTED, NO_HISTORY, "aof_enabled:1"], Loss::Unknown),
        (&[RESTARTED, NO_HISTORY, "keys:0"], Loss::None),
        (
            &[RESTARTED, NO_HISTORY, "keys:0 number_of_libraries:1"],
            Loss::Unknown,
        ),
    ] {
        assert_eq!(
            World::new().see(TWO, fields).view().loss(&at(ONE), &at(TWO)),
            expected,
            "{fields:?}"
        );
    }
}

#[test]
fn a_restarted_master_is_replaced_only_on_evidence() {
    for (fields, expected) in [
        (&[NO_HISTORY, "keys:0"][..], Verdict::Stale),
        (&[NO_HISTORY, "keys:3"], Verdict::Stale),
        (
            &[NO_HISTORY, "keys:3 aof_enabled:1 aof_base_size:0"],
            Verdict::Stale,
        ),
        (&[SNAPSHOT, PROMOTED, "second_repl_offset:5001"], Verdict::Stale),
        (&[SNAPSHOT, PROMOTED], Verdict::Keep),
        (&[NO_HISTORY, SNAPSHOT], Verdict::Usurper),
        (
            &[NO_HISTORY, "aof_enabled:1 uptime_in_seconds:5"],
            Verdict::Usurper,
        ),
    ] {
        assert_eq!(World::new().master_restarts(fields), Some(expected), "{fields:?}");
    }
    let mut rules_off = World::new();
    rules_off.group.options.data_grace_ms = 0;
    assert_eq!(
        rules_off.master_restarts(&[NO_HISTORY, "keys:0"]),
        Some(Verdict::Keep)
    );
}

#[test]
fn a_protection_that_commits_after_accept_loss_does_not_undo_it() {
    let mut world = World::new();
    world.see(ONE, &[PROMOTED]);
    let kept = ChosenData::of(&info(MASTER, &[]), [(&at(ONE), &info(ONE, &[PROMOTED]))]).unwrap();
    let lineage = Arc::make_mut(&mut world.group.lineage);
    lineage.accept_loss(&at(MASTER), &kept, 0);
    lineage.protected.insert(at(ONE), Protection::ManualWrites);
    assert_eq!(world.overwrite(ONE), Overwrite::Allowed);
    world.see(ONE, &[PROMOTED, RESTARTED]);
    assert_eq!(
        world.overwrite(ONE),
        Overwrite::Protect(Protection::ManualWrites),
        "another process stays protected"
    );
}

#[test]
fn a_protection_ends_once_the_server_has_copied_the_master_even_if_its_link_is_down() {
    let protected = Overwrite::Protect(Protection::NotAwaited);
    let mut world = World::new();
    let lineage = Arc::make_mut(&mut world.group.lineage);
    lineage.protected.insert(at(ONE), Protection::NotAwaited);
    world.see(MASTER, &[PROMOTED]);
    assert_eq!(world.see(ONE, &[CUT_OFF]).overwrite(ONE), protected);
    assert_eq!(
        world.see(ONE, &[CUT_OFF, PROMOTED]).overwrite(ONE),
        Overwrite::Allowed
    );
    // Two replicas can share an ID without having the same data.
    assert_eq!(world.see(MASTER, &[CUT_OFF, PROMOTED]).overwrite(ONE), protected);
}

#[test]
fn a_copy_of_an_emptied_server_has_no_data_even_after_that_server_has_rejoined() {
    for (start, has_data) in [("keys:0", false), ("aof_enabled:1 aof_base_size:89", true)] {
        let mut world = World::new();
        world
            .see(ONE, &[RESTARTED, NO_HISTORY, start])
            .see(TWO, &[CUT_OFF, "master_replid:x"]);
        assert_eq!(world.view().has_data(&at(TWO)), has_data, "{start}");
        world.see(ONE, &[RESTARTED, LINKED]).record();
        assert_eq!(world.view().has_data(&at(TWO)), has_data, "{start}");
    }
}

#[test]
fn an_emptied_master_waits_for_replicas_that_were_never_seen_to_save() {
    let mut world = World::new();
    world.kill(ONE).kill(TWO);
    world.see(MASTER, &[RESTARTED, NO_HISTORY, "keys:0"]);
    assert_eq!(verdict(&world.view()), Some(Verdict::Park));
    Arc::make_mut(&mut world.group.lineage).held_ms = 30_000;
    assert_eq!(verdict(&world.view()), Some(Verdict::Keep));
}

/// The replicas were last seen empty, so the master does not wait for them.
#[test]
fn lost_data_wins_within_the_grace_and_is_protected_later() {
    let mut world = World::new();
    world.see(ONE, &["keys:0"]).kill(ONE);
    world.see(TWO, &["keys:0"]).kill(TWO);
    world.see(MASTER, &[RESTARTED, NO_HISTORY, "keys:0"]).record();
    world.see(ONE, &[CUT_OFF]);
    assert_eq!(verdict(&world.view()), Some(Verdict::Stale));
    world.now = world.now.plus(30_000);
    assert_eq!(verdict(&world.view()), None);
    assert_eq!(world.overwrite(ONE), Overwrite::Protect(Protection::MasterEmpty));
    let kept = ChosenData::of(&info(MASTER, &[RESTARTED, NO_HISTORY]), []).unwrap();
    Arc::make_mut(&mut world.group.lineage).accept_loss(&at(MASTER), &kept, 0);
    assert_eq!(world.overwrite(ONE), Overwrite::Allowed);
}

#[test]
fn only_persistent_servers_are_waited_for_and_only_without_an_in_sync_candidate() {
    let mut world = World::new();
    world.kill(MASTER).kill(TWO);
    assert_eq!(world.see(ONE, &[CUT_OFF]).select().chosen, Some(at(ONE)));
    assert_eq!(
        world
            .replica_restarts(ONE, &[NO_HISTORY, "keys:0"])
            .select()
            .chosen,
        Some(at(ONE))
    );
    let waiting = world.replica_restarts(ONE, &[SNAPSHOT, "run_id:third"]).select();
    assert_eq!(
        (waiting.chosen, waiting.awaited),
        (None, vec![at(MASTER), at(TWO)])
    );
    Arc::make_mut(&mut world.group.lineage).held_ms = 30_000;
    let late = world.select();
    assert_eq!(late.chosen, Some(at(ONE)));
    assert_eq!(
        late.refused
            .iter()
            .filter(|r| r.reason == RefusalReason::NotAwaited)
            .count(),
        2
    );
}

#[test]
fn priority_counts_only_among_candidates_that_have_the_data() {
    for (fields, expected) in [
        (&[CUT_OFF][..], ONE),
        (&[CUT_OFF, "master_repl_offset:8999"], TWO),
        (&[CUT_OFF, "master_repl_offset:1000"], TWO),
        (&[CUT_OFF, "keys:0 slave_repl_offset:1"], TWO),
        (&[RESTARTED, NO_HISTORY, "keys:0"], TWO),
        (&[RESTARTED, NO_HISTORY, "aof_enabled:1 keys:99"], TWO),
        (&[RESTARTED, NO_HISTORY, SNAPSHOT], TWO),
        (&[PROMOTED, "master_repl_offset:9500"], ONE),
    ] {
        let mut world = World::new();
        world
            .kill(MASTER)
            .see(TWO, &[CUT_OFF])
            .see(ONE, &[fields, &["slave_priority:1"]].concat());
        assert_eq!(world.select().chosen, Some(at(expected)), "{fields:?}");
    }
}

#[test]
fn a_second_master_is_overwritten_unless_it_was_promoted_manually_and_written_to() {
    let written = "master_repl_offset:9500 rdb_changes_since_last_save:11";
    for (fields, expected, is_left_alone) in [
        (
            &[PROMOTED, written][..],
            Overwrite::Protect(Protection::ManualWrites),
            true,
        ),
        (&[PROMOTED, "master_repl_offset:9500"], Overwrite::Allowed, true),
        (
            &[PROMOTED, "rdb_changes_since_last_save:11"],
            Overwrite::Allowed,
            true,
        ),
        (
            &[RESTARTED, SNAPSHOT, PROMOTED, written],
            Overwrite::Allowed,
            false,
        ),
        (
            &[RESTARTED, NO_HISTORY, "aof_enabled:1 keys:99999"],
            Overwrite::Allowed,
            false,
        ),
    ] {
        let mut world = World::new();
        assert_eq!(world.see(ONE, fields).overwrite(ONE), expected, "{fields:?}");
        assert_eq!(
            left_alone_until(&world.view(), &at(ONE)).is_some(),
            is_left_alone,
            "{fields:?}"
        );
    }
}

#[test]
fn an_unrelated_server_gets_no_role_change_even_after_its_restart() {
    let mut world = World::new();
    for process in ["run_id:first", "run_id:second"] {
        world.see(ONE, &[RESTARTED, NO_HISTORY, SNAPSHOT, process]);
        for change in [
            RoleChange::Promote {
                chosen: None,
                is_disk_tested: false,
            },
            RoleChange::Follow { resume_writes: true },
            RoleChange::TakeBack,
            RoleChange::StepDown { is_paused: true },
            RoleChange::StepUp,
            RoleChange::Park,
            RoleChange::Unpark,
            RoleChange::Protect,
        ] {
            assert_eq!(
                build_operation(&world.view(), &at(ONE), change,),
                None,
                "{change:?}"
            );
        }
    }
}

#[test]
fn a_consistent_topology_is_accepted() {
    let mut world = World::new();
    world
        .kill(ONE)
        .kill(TWO)
        .see(MASTER, &[RESTARTED, NO_HISTORY, SNAPSHOT]);
    assert_eq!(verdict(&world.view()), Some(Verdict::Unrelated));
    world.replica_restarts(ONE, &[SNAPSHOT, "master_replid:y"]);
    assert_eq!(verdict(&world.view()), Some(Verdict::Unrelated));
    world.replica_restarts(ONE, &[LINKED, "master_replid:x"]).record();
    assert!(world.group.lineage.knows("x"));
}

#[test]
fn the_gate_notices_changes_since_the_decision() {
    let promote = RoleChange::Promote {
        chosen: None,
        is_disk_tested: false,
    };
    for (change, fields, expected) in [
        (promote, &[CUT_OFF][..], Ok(())),
        (promote, &[PROMOTED], Ok(())),
        (promote, &[CUT_OFF, "loading:1"], Err(Unfit::Loading)),
        (promote, &[CUT_OFF, "keys:0"], Err(Unfit::Blank)),
        (promote, &[LINKED, "master_replid:x"], Err(Unfit::OtherData)),
        (promote, &[CUT_OFF, "slave_priority:0"], Err(Unfit::PriorityZero)),
        (
            RoleChange::Follow { resume_writes: false },
            &[PROMOTED],
            Err(Unfit::Written),
        ),
        (RoleChange::Park, &[RESTARTED], Err(Unfit::OtherProcess)),
    ] {
        let operation = build_operation(&World::new().view(), &at(ONE), change).unwrap();
        assert_eq!(
            operation.recheck().unwrap().check(&info(ONE, fields)),
            expected,
            "{fields:?}"
        );
    }
}
