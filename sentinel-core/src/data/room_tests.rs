//! Groups of three, as the tables see them.

use super::*;
use crate::data::Branch;
use crate::fixture::{at, name, options, shown, three_nodes};
use crate::instance::{Instances, ReplicationLink, Report};
use crate::replicated::RefusalReason;

#[path = "anew_tests.rs"]
mod anew;
#[path = "by_hand_tests.rs"]
mod by_hand;
#[path = "ends_tests.rs"]
mod ends;

const NOW: MonoTime = MonoTime(1_000_000);
const WALL: WallTime = WallTime(9_000_000);

struct Scene {
    group: Group,
    instances: Instances,
}

fn facts(port: u16, follows: Option<u16>, lines: &str) -> InstanceFacts {
    let mut facts = InstanceFacts::new(at(port), NOW);
    let is_linked = lines.contains("master_link_status:up");
    let role = if follows.is_some() { "slave" } else { "master" };
    let mut seen = shown(
        &format!("run_id:{port}\nrole:{role}\nconfig_file:/c\n{lines}"),
        follows.map(at),
    );
    (seen.at, seen.all_at) = (NOW, NOW);
    facts.connected = true;
    facts.kinship = Kinship::Ours;
    facts.run_id = seen.run_id.clone();
    facts.report = Some(Report {
        role: seen.role,
        role_since: NOW,
        follows: follows.map(at),
        link: if is_linked {
            ReplicationLink::Up
        } else {
            ReplicationLink::Down
        },
        link_down_ms: lines.split_whitespace().find_map(|word| {
            let seconds = word.strip_prefix("master_link_down_since_seconds:")?;
            seconds.parse().ok().map(|s: u64| s * 1_000)
        }),
        last_io_s: None,
        last_io_at: NOW,
        offset: seen.offset.unwrap_or(0),
        offset_at: NOW,
        received_after: None,
        at: NOW,
    });
    facts.shown = Some(std::sync::Arc::new(seen));
    facts.is_shown = true;
    facts
}

fn place(offset: u64, keys: u64) -> String {
    format!("master_replid:aaaa\nmaster_repl_offset:{offset}\nslave_repl_offset:{offset}\nkeys:{keys}")
}

fn down(offset: u64, seconds: i64) -> String {
    format!(
        "{}\nmaster_link_status:down\nmaster_link_down_since_seconds:{seconds}",
        place(offset, 100)
    )
}

/// The master at 6379 with two replicas, all recorded at 1000 of `aaaa`.
fn scene() -> Scene {
    let state = three_nodes(options());
    let mut group = Group::clone(&state.groups[&name()]);
    let mut lineage = crate::lineage::Lineage::default();
    lineage.line.enter(Branch {
        id: "aaaa".into(),
        fork: None,
    });
    for port in [6379, 6380, 6381] {
        let record = Record {
            in_sync: true,
            run_id: port.to_string().into(),
            position: Some(Position {
                id: "aaaa".into(),
                offset: 1_000,
            }),
            keys: 100,
            persists: true,
            has_aof: false,
            was_master: port == 6379,
            config_file: "/c".into(),
            executable: Default::default(),
            seen: WallTime(WALL.0 - 20_000),
        };
        lineage.servers.insert(at(port), record);
    }
    group.lineage = std::sync::Arc::new(lineage);
    let linked = format!("{}\nmaster_link_status:up", place(1_000, 100));
    let mut scene = Scene {
        group,
        instances: Instances::default(),
    };
    scene.put(facts(6379, None, &place(1_000, 100)));
    scene.put(facts(6380, Some(6379), &linked));
    scene.put(facts(6381, Some(6379), &linked));
    scene
}

impl Scene {
    fn put(&mut self, facts: InstanceFacts) {
        self.instances.insert(facts.into());
    }

    /// It does not answer any more; it was last heard so long ago.
    fn lose(&mut self, port: u16, ago_ms: u64) {
        let facts = self.instances.get_mut(&at(port)).unwrap();
        facts.connected = false;
        facts.last_ok = MonoTime(NOW.0 - ago_ms);
    }

    fn restarted(&mut self, port: u16, follows: Option<u16>, lines: &str) {
        self.put(facts(port, follows, &format!("{lines}\nrun_id:new{port}")));
    }

    fn room(&self, held_ms: u64) -> Room<'_> {
        Room::new(&self.group, &self.instances, NOW, WALL).held_also(held_ms)
    }

    fn promote(&self, port: u16) -> (Promotion, PromoteRow) {
        self.room(0).promote(&at(port), false)
    }

    fn attach(&self, port: u16) -> (Attachment, AttachRow) {
        self.room(0).attach(&at(port))
    }
}

#[test]
fn after_an_ordinary_crash_whoever_saw_it_is_promoted_at_once() {
    let mut scene = scene();
    scene.lose(6379, 1_500);
    scene.put(facts(6380, Some(6379), &down(1_300, 1)));
    scene.put(facts(6381, Some(6379), &down(1_290, 1)));
    for port in [6380, 6381] {
        assert_eq!(
            scene.promote(port),
            (Promotion::Do { is_taken: false }, PromoteRow::Witness)
        );
    }
    // Both link and master are silent: hung.
    let linked = format!("{}\nmaster_link_status:up", place(1_300, 100));
    scene.put(facts(6380, Some(6379), &linked));
    assert_eq!(scene.promote(6380).1, PromoteRow::Witness);
}

#[test]
fn a_sentinel_that_was_away_believes_two_that_lost_the_master_together() {
    let mut scene = scene();
    let master = InstanceFacts::new(at(6379), NOW);
    scene.put(master);
    scene.put(facts(6380, Some(6379), &down(1_300, 400)));
    scene.put(facts(6381, Some(6379), &down(1_290, 401)));
    assert_eq!(scene.promote(6380).1, PromoteRow::Witness);
    scene.put(facts(6381, Some(6379), &down(1_290, 300)));
    assert_eq!(scene.promote(6380), (Promotion::Hold, PromoteRow::Awaiting));
}

#[test]
fn a_stale_server_that_returns_first_waits_for_those_that_were_in_sync() {
    let mut scene = scene();
    scene.lose(6379, 60_000);
    scene.lose(6381, 60_000);
    // From a snapshot of an hour ago; since when its link is down it cannot say.
    scene.restarted(6380, Some(6379), &down(200, -1));
    assert_eq!(scene.promote(6380), (Promotion::Hold, PromoteRow::Awaiting));
    assert_eq!(scene.room(0).awaited(&at(6380)), [at(6379), at(6381)]);
    let over = scene.room(30_000);
    assert_eq!(
        over.promote(&at(6380), false),
        (Promotion::Do { is_taken: true }, PromoteRow::Over)
    );
    scene.group.options.data_grace_ms = 0;
    assert_eq!(scene.promote(6380).1, PromoteRow::Classic);
}

#[test]
fn blank_and_hollow_servers_are_refused_while_others_hold_keys() {
    let hollow =
        "master_replid:aaaa\nmaster_repl_offset:90000\nslave_repl_offset:1\nkeys:0\nmaster_link_status:down";
    let empty =
        "master_replid:ffff\nmaster_repl_offset:0\nslave_repl_offset:0\nkeys:0\nmaster_link_status:down";
    for lines in [hollow, empty] {
        let mut scene = scene();
        scene.lose(6379, 1_500);
        scene.put(facts(6381, Some(6379), &down(1_290, 1)));
        scene.restarted(6380, Some(6379), lines);
        assert_eq!(scene.promote(6380), (Promotion::Refuse, PromoteRow::Blank));
        scene.lose(6381, 1_500);
        assert_eq!(scene.promote(6380).0, Promotion::Hold, "6381 may come back");
        let mut cache = crate::lineage::Lineage::clone(&scene.group.lineage);
        cache.servers.iter_mut().for_each(|(_, r)| r.persists = false);
        scene.group.lineage = std::sync::Arc::new(cache);
        assert_eq!(
            scene.promote(6380).0,
            Promotion::Do { is_taken: true },
            "nobody persists"
        );
    }
}

#[test]
fn whoever_becomes_master_without_the_keys_of_an_excluded_server_takes_nothing_from_it() {
    let mut scene = scene();
    let mut cache = crate::lineage::Lineage::clone(&scene.group.lineage);
    cache.servers.iter_mut().for_each(|(_, r)| r.persists = false);
    scene.group.lineage = std::sync::Arc::new(cache);
    scene.lose(6379, 1_500);
    scene.put(facts(6381, Some(6379), &down(1_290, 1)));
    let empty = "master_replid:ffff\nmaster_repl_offset:0\nkeys:0\nmaster_link_status:down";
    scene.restarted(6380, Some(6379), empty);
    assert_eq!(scene.promote(6380).0, Promotion::Refuse);
    scene.instances.get_mut(&at(6381)).unwrap().priority = 0;
    assert_eq!(scene.promote(6380).0, Promotion::Do { is_taken: true });
    assert_eq!(scene.room(0).unawaited(&at(6380)), [at(6379), at(6381)]);
}

fn by_hand(offset: u64, changes: u64) -> String {
    format!(
        "master_replid:nnnn\nmaster_replid2:aaaa\nsecond_repl_offset:1001\nmaster_repl_offset:{offset}\n\
         rdb_changes_since_last_save:{changes}\nrdb_last_save_time:7\nkeys:200"
    )
}

#[test]
fn a_master_that_began_anew_has_lost_what_an_excluded_server_still_holds() {
    let mut scene = scene();
    let anew = "master_replid:ffff\nmaster_repl_offset:0\nrepl_backlog_active:0\nkeys:9";
    scene.restarted(6379, None, anew);
    let lineage = std::sync::Arc::make_mut(&mut scene.group.lineage);
    lineage.line.enter(Branch {
        id: "ffff".into(),
        fork: None,
    });
    let master = lineage.servers.get_mut(&at(6379)).unwrap();
    (master.run_id, master.position) = ("new6379".into(), None);
    scene.restarted(6380, None, &place(900, 90));
    scene.instances.get_mut(&at(6380)).unwrap().priority = 0;
    assert_eq!(scene.attach(6380), (Attachment::Ask, AttachRow::DataOfItsOwn));
}

#[test]
fn who_answers_ping_is_waited_for_until_it_says_what_it_holds() {
    let cases = [(false, 3_000, true), (false, 6_000, false), (true, 3_000, false)];
    for (silent, ago_ms, waits) in cases {
        let mut scene = scene();
        let mut late = facts(6380, Some(6379), &down(9_000, 1));
        let mut seen = (**late.shown.as_ref().unwrap()).clone();
        seen.at = MonoTime(NOW.0 - ago_ms);
        late.shown = Some(std::sync::Arc::new(seen));
        late.silent_since = silent.then_some(NOW);
        scene.put(late);
        let is_late = scene.room(0).is_late_with_more(&at(6380), &at(6381));
        assert_eq!(is_late, waits, "silent {silent}, {ago_ms} ms ago");
    }
}

/// A failover of 6380 that ends with this.
fn failed_over(
    scene: &mut Scene,
    refused: Vec<crate::replicated::Refusal>,
    conclusion: crate::replicated::Conclusion,
) {
    let mut state = three_nodes(options());
    let open = crate::replicated::Command::OpenFailover {
        master: name(),
        config_epoch: 0,
        failover_epoch: 1,
        executor: sentinel_proto::types::NodeId(1),
        cause: crate::replicated::PlanCause::Forced,
        evidence: vec![],
        before: vec![],
        choice: Some((at(6380), refused)),
        at: WallTime(1),
    };
    let conclude = crate::replicated::Command::Conclude {
        master: name(),
        failover_epoch: 1,
        executor_generation: 1,
        conclusion,
        at: WallTime(2),
    };
    let group = state.groups.get_mut(&name()).unwrap();
    std::sync::Arc::make_mut(group).lineage = std::sync::Arc::clone(&scene.group.lineage);
    for (index, command) in [(10, open), (11, conclude)] {
        let (outcome, _) = crate::replicated::apply(&mut state, index, &command);
        assert_eq!(outcome, crate::replicated::Outcome::Done);
    }
    scene.group = Group::clone(&state.groups[&name()]);
}

/// 6380 had copied a master that came back with an id that nobody recorded.
#[test]
fn who_is_promoted_is_of_the_group_whatever_it_shows() {
    let mut scene = scene();
    let before = "master_replid:ffff\nmaster_repl_offset:900\nslave_repl_offset:900\nkeys:90\nrun_id:new";
    let promoted = facts(6380, Some(6379), before).shown.unwrap();
    let conclusion = crate::replicated::Conclusion::SwitchTo {
        address: at(6380),
        steps: vec![],
        process: Box::new(promoted.record(&scene.group.lineage.line, true, WALL)),
        branches: vec![],
    };
    failed_over(&mut scene, vec![], conclusion);
    let after =
        "master_replid:gggg\nmaster_replid2:ffff\nsecond_repl_offset:901\nmaster_repl_offset:950\nkeys:91";
    scene.put(facts(6380, None, &format!("{after}\nrun_id:new")));
    assert_eq!(scene.room(0).returned(), None);
    let standing = scene.room(0).server(&at(6380)).standing.clone();
    assert_eq!(standing, Standing::Kin { at_least: None });
    // Another process is judged, as ever.
    scene.put(facts(6380, None, &format!("{after}\nrun_id:newer")));
    assert!(scene.room(0).returned().is_some());
}

#[test]
fn only_who_was_not_waited_for_is_left_alone_after_a_failover() {
    let mut scene = scene();
    let not_awaited = crate::replicated::Refusal {
        replica: at(6381),
        reason: RefusalReason::NotAwaited,
    };
    let conclusion = crate::replicated::Conclusion::Switch {
        address: at(6380),
        steps: vec![],
    };
    failed_over(&mut scene, vec![not_awaited], conclusion);
    scene.put(facts(6380, None, &by_hand(1_200, 9)));
    scene.put(facts(6379, None, &place(1_900, 100)));
    scene.put(facts(6381, Some(6379), &down(1_500, 1)));
    assert_eq!(scene.attach(6379), (Attachment::DoWithLoss, AttachRow::Deposed));
    assert_eq!(scene.attach(6381), (Attachment::Ask, AttachRow::DataOfItsOwn));
}

#[test]
fn who_became_a_master_by_a_late_order_follows_until_it_is_made_one_by_hand() {
    let mut scene = scene();
    let conclusion = crate::replicated::Conclusion::Switch {
        address: at(6380),
        steps: vec![],
    };
    failed_over(&mut scene, vec![], conclusion);
    scene.put(facts(6380, None, &by_hand(1_200, 9)));
    let late = place(1_100, 100).replace("aaaa", "llll") + "\nmaster_replid2:aaaa\nsecond_repl_offset:1001";
    scene.put(facts(6381, None, &late));
    assert_eq!(scene.attach(6381), (Attachment::Ask, AttachRow::DataOfItsOwn));
    scene.group.plan.as_deref_mut().unwrap().failed.push(at(6381));
    std::sync::Arc::make_mut(&mut scene.group.lineage).may_be_master(&at(6381));
    assert_eq!(scene.attach(6381), (Attachment::DoWithLoss, AttachRow::Deposed));
    assert_eq!(scene.room(0).master_by_hand_since(&at(6381)), None);
    // It follows, and somebody makes it a master after that.
    let lineage = std::sync::Arc::make_mut(&mut scene.group.lineage);
    lineage.servers.get_mut(&at(6381)).unwrap().was_master = false;
    assert_eq!(scene.attach(6381).0, Attachment::Ask);
    assert!(scene.room(0).master_by_hand_since(&at(6381)).is_some());
}

#[test]
fn what_a_failover_loses_is_known_only_of_a_master_that_is_gone() {
    let mut scene = scene();
    scene.lose(6379, 1_500);
    scene.put(facts(6380, Some(6379), &down(900, 1)));
    let lost = |scene: &mut Scene, class: sentinel_proto::EvidenceClass, since_ms: u64| {
        let master = scene.instances.get_mut(&at(6379)).unwrap();
        (master.class, master.class_since) = (class, MonoTime(NOW.0 + since_ms));
        let mut seen = (**master.shown.as_ref().unwrap()).clone();
        seen.memory.rate = 2_000;
        master.shown = Some(std::sync::Arc::new(seen));
        scene.room(0).loss_bound(&at(6379), &at(6380))
    };
    use sentinel_proto::EvidenceClass::{Refused, Silent};
    assert_eq!(
        lost(&mut scene, Refused, 0),
        Some(100 + 1_000 + 1_024),
        "what was on its way, and a burst"
    );
    assert_eq!(
        lost(&mut scene, Refused, 500),
        Some(2_100 + 1_000 + 1_024),
        "twice the rate, for half a second more"
    );
    assert_eq!(lost(&mut scene, Silent, 0), None, "it may go on");
    let other = "master_replid:ffff\nmaster_repl_offset:900\nkeys:90\nmaster_link_status:down";
    scene.put(facts(6380, Some(6379), other));
    assert_eq!(lost(&mut scene, Refused, 0), None, "no common place");
}

#[test]
fn a_deposed_master_follows_whatever_it_wrote_last() {
    let mut scene = scene();
    let conclusion = crate::replicated::Conclusion::Switch {
        address: at(6380),
        steps: vec![],
    };
    failed_over(&mut scene, vec![], conclusion);
    assert!(!scene.group.lineage.servers[&at(6379)].in_sync);
    scene.put(facts(6380, None, &by_hand(1_200, 9)));
    scene.put(facts(6379, None, &place(1_900, 100)));
    assert_eq!(scene.attach(6379), (Attachment::DoWithLoss, AttachRow::Deposed));
    // It followed, was made a master by hand, and the others went on without it.
    let mut lineage = crate::lineage::Lineage::clone(&scene.group.lineage);
    lineage.servers.get_mut(&at(6379)).unwrap().was_master = false;
    scene.group.lineage = std::sync::Arc::new(lineage);
    assert_eq!(scene.attach(6379).0, Attachment::Ask);
    // Whoever was made a master by hand meanwhile is another matter.
    let own = by_hand(7_000, 9).replace("nnnn", "oooo");
    let made = facts(6381, None, &own);
    let mut seen = (**made.shown.as_ref().unwrap()).clone();
    seen.memory.forked = None;
    scene.put(InstanceFacts {
        shown: Some(std::sync::Arc::new(seen)),
        ..made
    });
    assert_eq!(scene.attach(6381).0, Attachment::Ask);
}

#[test]
fn a_replica_is_never_attached_to_an_empty_or_unjudged_master() {
    let mut scene = scene();
    scene.put(facts(6380, None, &by_hand(1_000, 9)));
    assert_eq!(scene.attach(6380).0, Attachment::Do, "nothing of its own");
    scene.restarted(6379, None, "master_replid:ffff\nmaster_repl_offset:0\nkeys:0");
    assert!(!matches!(
        scene.attach(6380).0,
        Attachment::Do | Attachment::DoWithLoss
    ));
    let mut lineage = crate::lineage::Lineage::clone(&scene.group.lineage);
    lineage.servers.remove(&at(6379));
    scene.group.lineage = std::sync::Arc::new(lineage);
    assert_eq!(scene.attach(6380), (Attachment::Refuse, AttachRow::MasterBlank));
}

#[test]
fn what_becomes_of_a_master_that_returns() {
    let linked = format!("{}\nmaster_link_status:down", place(1_400, 100));
    let cases = [
        (
            "with what it had",
            "master_replid:bbbb\nmaster_replid2:aaaa\nsecond_repl_offset:1401\nmaster_repl_offset:1400\nkeys:100",
            Return::Keep,
        ),
        (
            "with an older snapshot",
            "master_replid:bbbb\nmaster_replid2:aaaa\nsecond_repl_offset:201\nmaster_repl_offset:200\nkeys:90",
            Return::Replace,
        ),
        (
            "empty",
            "master_replid:ffff\nmaster_repl_offset:0\nkeys:0",
            Return::Replace,
        ),
        (
            "as a stranger",
            "master_replid:ffff\nmaster_repl_offset:0\nkeys:90000",
            Return::Replace,
        ),
        (
            "empty, and written to",
            "master_replid:ffff\nmaster_repl_offset:0\nrdb_last_load_keys_loaded:0\nkeys:50",
            Return::Replace,
        ),
    ];
    for (what, lines, expected) in cases {
        let mut scene = scene();
        for port in [6380, 6381] {
            scene.put(facts(port, Some(6379), &linked));
        }
        assert_eq!(scene.room(0).returned(), None, "the process that was judged");
        scene.restarted(6379, None, lines);
        let returned = scene.room(0).returned().map(|(decision, _)| decision);
        assert_eq!(returned, Some(expected), "{what}");
        scene.group.options.data_grace_ms = 0;
        let returned = scene.room(0).returned().map(|(decision, _)| decision);
        assert_eq!(returned, Some(Return::Keep), "{what}, as classic");
    }
}

#[test]
fn who_is_no_server_of_the_group_any_more_is_not_waited_for() {
    let mut scene = scene();
    scene.lose(6379, 60_000);
    scene.restarted(6380, Some(6379), &down(1_000, -1));
    scene.lose(6381, 60_000);
    let ahead = Position {
        id: "aaaa".into(),
        offset: 9_000,
    };
    let mut lineage = crate::lineage::Lineage::clone(&scene.group.lineage);
    if let Some(record) = lineage.servers.get_mut(&at(6381)) {
        record.position = Some(ahead);
    }
    scene.group.lineage = std::sync::Arc::new(lineage);
    scene.instances.get_mut(&at(6381)).unwrap().shown = None;
    assert_eq!(scene.promote(6380).0, Promotion::Hold);
    scene.group.replicas.remove(&at(6381));
    assert_eq!(scene.promote(6380).1, PromoteRow::ContainsMissing);
}

/// An operator says that what the master holds is the truth.
fn accept_loss(scene: &mut Scene, others: &[(u16, &str)]) {
    let report = |port: u16, id: &str| {
        let text = format!("run_id:{port}\nrole:master\nmaster_replid:{id}\n");
        sentinel_proto::info::InstanceReport::parse(text)
    };
    let shown: Vec<_> = others
        .iter()
        .map(|(port, id)| (at(*port), report(*port, id)))
        .collect();
    let id = scene
        .instances
        .get(&at(6379))
        .unwrap()
        .shown
        .as_ref()
        .unwrap()
        .id
        .clone();
    let run_id = scene.instances.get(&at(6379)).unwrap().run_id.clone();
    let truth = crate::data::Truth {
        run_id,
        ..crate::data::Truth::of(&report(6379, &id), shown.iter().map(|(a, r)| (a, r))).unwrap()
    };
    let lineage = std::sync::Arc::make_mut(&mut scene.group.lineage);
    lineage.accept_loss(&at(6379), &truth, 0);
}

#[test]
fn what_an_operator_gave_up_is_contained_until_it_is_written_to_under_a_new_id() {
    let mut scene = scene();
    let written = |port: u16, id: &str| {
        let mut made = facts(port, None, &by_hand(5_000, 9).replace("nnnn", id));
        let mut seen = (**made.shown.as_ref().unwrap()).clone();
        seen.memory.forked = Some((id.into(), None));
        made.shown = Some(std::sync::Arc::new(seen));
        made
    };
    scene.put(written(6380, "nnnn"));
    assert_eq!(scene.attach(6380).0, Attachment::Ask);
    accept_loss(&mut scene, &[(6380, "nnnn")]);
    assert_eq!(scene.attach(6380), (Attachment::Do, AttachRow::Contained));
    // As another process, with the same id; and with a new one.
    scene.restarted(6380, None, &place(5_000, 200).replace("aaaa", "nnnn"));
    assert_ne!(scene.attach(6380).0, Attachment::Ask);
    let mut later = written(6380, "oooo");
    let mut seen = (**later.shown.as_ref().unwrap()).clone();
    seen.run_id = "later".into();
    later.shown = Some(std::sync::Arc::new(seen));
    scene.put(later);
    assert_ne!(scene.attach(6380).0, Attachment::Do, "written to afterwards");
}

#[test]
fn an_empty_or_strange_master_that_holds_the_truth_is_followed_and_stays() {
    for lines in [
        "master_replid:ffff\nmaster_repl_offset:0\nkeys:0",
        "master_replid:ffff\nmaster_repl_offset:9\nkeys:99999\nrdb_last_load_keys_loaded:99999",
    ] {
        let mut scene = scene();
        scene.restarted(6379, None, lines);
        assert_eq!(scene.room(0).returned().unwrap().0, Return::Replace, "{lines}");
        assert_ne!(scene.attach(6380).0, Attachment::Do, "{lines}");
        accept_loss(&mut scene, &[(6380, "aaaa"), (6381, "aaaa")]);
        assert_eq!(scene.room(0).returned(), None, "{lines}");
        assert_eq!(scene.attach(6380).0, Attachment::Do, "{lines}");
    }
}

/// R2 was made a master while no sentinel was there, and comes back from its snapshot as the replica that its file says it is.
#[test]
fn a_replica_with_a_later_id_that_nobody_recorded_has_more_than_the_others() {
    let saved = |offset: u64, keys: u64| {
        down(offset, -1)
            .replace("aaaa", "nnnn")
            .replace("keys:100", &format!("keys:{keys}"))
    };
    let mut scene = scene();
    scene.lose(6379, 1_500);
    scene.restarted(6380, Some(6379), &saved(5_000, 200));
    scene.restarted(6381, Some(6379), &down(1_000, -1));
    let (six80, six81) = (at(6380), at(6381));
    let room = scene.room(0);
    assert!(matches!(room.server(&six80).standing, Standing::Sound(_)));
    assert_eq!(room.relation(&six80, &six81), Relation::Contains);
    assert_eq!(room.relation(&six81, &six80), Relation::Ahead { bytes: None });
    assert!(!room.rank(&six81, &[&six80, &six81]).0, "it lacks the writes");
    // An older one is nothing of the kind: an ancient snapshot.
    scene.restarted(6380, Some(6379), &saved(900, 90));
    assert!(matches!(
        scene.room(0).server(&six80).standing,
        Standing::Kin { at_least: None }
    ));
}

/// 6380 took over at 1000 of `aaaa`, went on as `nnnn`, and came back from a snapshot that it had made before.
fn lost_by_its_successor() -> Scene {
    let mut scene = scene();
    let promoted = facts(6380, Some(6379), &down(1_000, 1)).shown.unwrap();
    let conclusion = crate::replicated::Conclusion::SwitchTo {
        address: at(6380),
        steps: vec![],
        process: Box::new(promoted.record(&scene.group.lineage.line, true, WALL)),
        branches: vec![Branch {
            id: "nnnn".into(),
            fork: Some(crate::data::Fork {
                parent: Position {
                    id: "aaaa".into(),
                    offset: 1_000,
                },
                start: 1_000,
                is_fuzzy: false,
            }),
        }],
    };
    failed_over(&mut scene, vec![], conclusion);
    scene.lose(6381, 5_000);
    scene.restarted(
        6380,
        None,
        "master_replid:oooo\nmaster_replid2:aaaa\nsecond_repl_offset:201\nmaster_repl_offset:260\nkeys:20",
    );
    scene.put(facts(6379, None, &place(1_105, 100)));
    scene
}

#[test]
fn what_the_new_master_lost_by_itself_is_no_loss_of_the_failover() {
    let mut scene = lost_by_its_successor();
    assert_eq!(
        scene.room(0).returned(),
        Some((Return::Replace, ReturnRow::OtherHoldsMore)),
        "the old master has it yet"
    );
    // It was away at that time, and the new master goes on as it is.
    let mut lineage = crate::lineage::Lineage::clone(&scene.group.lineage);
    lineage.servers.get_mut(&at(6380)).unwrap().run_id = "new6380".into();
    scene.group.lineage = std::sync::Arc::new(lineage);
    assert_eq!(scene.attach(6379), (Attachment::Ask, AttachRow::DataOfItsOwn));
    // A master that kept what it had got.
    scene.restarted(
        6380,
        None,
        "master_replid:nnnn\nmaster_replid2:aaaa\nsecond_repl_offset:1001\nmaster_repl_offset:1260\nkeys:120",
    );
    assert_eq!(scene.attach(6379), (Attachment::DoWithLoss, AttachRow::Deposed));
}

#[test]
fn a_master_with_an_append_only_file_stays_unless_somebody_has_more_keys() {
    let mut scene = scene();
    let mut lineage = crate::lineage::Lineage::clone(&scene.group.lineage);
    lineage.servers.get_mut(&at(6379)).unwrap().has_aof = true;
    scene.group.lineage = std::sync::Arc::new(lineage);
    // Positions in the log are old: everybody is beyond them.
    for port in [6380, 6381] {
        scene.put(facts(port, Some(6379), &down(1_400, 1)));
    }
    for (keys, expected) in [(100, Return::Keep), (99, Return::Replace)] {
        let lines = format!("master_replid:ffff\nmaster_repl_offset:0\naof_enabled:1\nkeys:{keys}");
        scene.restarted(6379, None, &lines);
        let returned = scene.room(0).returned().map(|(decision, _)| decision);
        assert_eq!(returned, Some(expected), "{keys}");
    }
}

#[test]
fn a_second_of_writes_is_what_clients_write_in_one() {
    let mut scene = scene();
    scene.lose(6379, 1_500);
    let master = scene.instances.get_mut(&at(6379)).unwrap();
    let mut seen = (**master.shown.as_ref().unwrap()).clone();
    seen.memory.mean_rate = 100;
    // Two reports that came at once.
    seen.memory.rate = 50_000;
    master.shown = Some(std::sync::Arc::new(seen));
    let (six80, six81) = (at(6380), at(6381));
    let rank = |scene: &Scene| scene.room(0).rank(&six80, &[&six80, &six81]);
    scene.put(facts(6380, Some(6379), &down(500, 1)));
    scene.put(facts(6381, Some(6379), &down(1_000, 1)));
    assert_eq!(rank(&scene), (false, 500));
    scene.put(facts(6380, Some(6379), &down(905, 1)));
    assert_eq!(rank(&scene), (true, 95));
    let master = scene.instances.get_mut(&at(6379)).unwrap();
    std::sync::Arc::make_mut(master.shown.as_mut().unwrap())
        .memory
        .mean_rate = 1_000;
    for (offset, is_equal) in [(700, false), (800, true)] {
        scene.put(facts(6380, Some(6379), &down(offset, 1)));
        assert_eq!(
            rank(&scene).0,
            is_equal,
            "a quarter of a second, not half of one: {offset}"
        );
    }
    // The master hangs: reports of those that receive are not of one moment.
    let linked = |offset: u64| format!("{}\nmaster_link_status:up", place(offset, 100));
    scene.put(facts(6380, Some(6379), &linked(500)));
    assert_eq!(rank(&scene), (true, 500));
}

/// An id that forked off at 1000 of `aaaa`.
fn forked(id: &str) -> Branch {
    let parent = Position {
        id: "aaaa".into(),
        offset: 1_000,
    };
    let fork = crate::data::Fork {
        parent,
        start: 1_000,
        is_fuzzy: false,
    };
    Branch {
        id: id.into(),
        fork: Some(fork),
    }
}

#[test]
fn a_server_that_told_of_more_a_moment_ago_is_heard_before_another_is_promoted() {
    let mut scene = scene();
    scene.lose(6379, 1_500);
    scene.put(facts(6380, Some(6379), &down(1_000, 1)));
    let late = |scene: &mut Scene, offset: u64, ago_ms: u64, class| {
        let mut late = facts(6381, Some(6379), &down(offset, 1));
        let mut seen = (**late.shown.as_ref().unwrap()).clone();
        seen.at = MonoTime(NOW.0 - ago_ms);
        (late.shown, late.connected, late.class) = (Some(std::sync::Arc::new(seen)), false, class);
        scene.put(late);
        scene.room(0).is_late_with_more(&at(6381), &at(6380))
    };
    use sentinel_proto::EvidenceClass::{Refused, Silent};
    assert!(late(&mut scene, 9_000, 1_000, Silent));
    assert!(!late(&mut scene, 1_500, 1_000, Silent), "as good as equal");
    assert!(!late(&mut scene, 9_000, 3_000, Silent), "too long ago");
    assert!(!late(&mut scene, 9_000, 1_000, Refused), "it is gone");
}

#[test]
fn of_copies_of_an_id_that_nobody_recorded_the_longer_one_is_better() {
    let mut scene = scene();
    scene.lose(6379, 1_500);
    for (port, offset) in [(6380, 9_000), (6381, 3_000)] {
        let copy = down(offset, 1).replace("aaaa", "zzzz");
        scene.put(facts(port, Some(6379), &copy));
    }
    let room = scene.room(0);
    let (first, second) = (at(6380), at(6381));
    assert_eq!(room.rank(&first, &[&first, &second]), (true, 0));
    assert_eq!(room.rank(&second, &[&first, &second]), (false, 6_000));
}
