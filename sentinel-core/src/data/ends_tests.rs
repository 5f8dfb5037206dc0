//! Who can know where a master's stream ended, and who only has what was recorded long before.

use std::sync::Arc;

use super::*;
use crate::data::Fork;

fn position(id: &str, offset: u64) -> Position {
    Position {
        id: id.into(),
        offset,
    }
}

/// The master came back from an append-only file as `bbbb`, 6380 has copied it, and it died again. 6381 was cut off all the time.
fn after_a_file() -> Scene {
    let mut scene = scene();
    let lineage = Arc::make_mut(&mut scene.group.lineage);
    let fork = Some(Fork {
        parent: position("aaaa", 500),
        start: 0,
        is_fuzzy: true,
    });
    lineage.line.enter(Branch {
        id: "bbbb".into(),
        fork,
    });
    let master = lineage.servers.get_mut(&at(6379)).unwrap();
    (master.has_aof, master.position) = (true, Some(position("bbbb", 0)));
    scene.lose(6379, 1_500);
    scene.put(facts(6380, Some(6379), &down(9_000, 1).replace("aaaa", "bbbb")));
    scene.put(facts(
        6381,
        Some(6379),
        &down(20_000, 15).replace("keys:100", "keys:200"),
    ));
    scene
}

#[test]
fn who_copied_a_restarted_master_is_a_witness_of_its_end() {
    assert_eq!(after_a_file().promote(6380).1, PromoteRow::Witness);
}

#[test]
fn who_copied_a_restarted_master_is_better_than_who_has_more_keys_of_before() {
    let scene = after_a_file();
    assert_eq!(scene.room(0).rank(&at(6380), &[&at(6381)]), (true, 0));
}

#[test]
fn a_master_that_loads_is_waited_for_beyond_its_record() {
    let mut scene = scene();
    scene.restarted(6379, None, "loading:1");
    scene.restarted(6380, Some(6379), &down(2_000, -1));
    scene.lose(6381, 9_000);
    assert_eq!(scene.promote(6380), (Promotion::Hold, PromoteRow::Awaiting));
}

#[test]
fn a_snapshot_with_the_last_probe_of_a_busy_master_is_held_for_it() {
    let mut scene = scene();
    scene.lose(6379, 9_000);
    scene.lose(6381, 9_000);
    scene.restarted(6380, Some(6379), &down(2_000, -1));
    assert_eq!(scene.promote(6380).1, PromoteRow::ContainsMissing, "it was idle");
    let master = scene.instances.get_mut(&at(6379)).unwrap();
    master.report.as_mut().unwrap().offset = 2_000;
    assert_eq!(scene.promote(6380), (Promotion::Hold, PromoteRow::Awaiting));
}

#[test]
fn a_snapshot_beyond_all_records_is_parked_unless_somebody_saw_the_end() {
    let mut scene = scene();
    scene.group.options.data_park = true;
    let snapshot =
        "master_replid:bbbb\nmaster_repl_offset:2000\nmaster_replid2:aaaa\nsecond_repl_offset:2001\nkeys:100";
    scene.restarted(6379, None, snapshot);
    scene.put(facts(6380, Some(6379), &down(2_000, 1)));
    scene.lose(6381, 9_000);
    assert_eq!(
        scene.room(0).returned(),
        Some((Return::Keep, ReturnRow::Complete))
    );
    scene.lose(6380, 9_000);
    assert_eq!(scene.room(0).returned(), Some((Return::Park, ReturnRow::Parked)));
}

#[test]
fn who_is_better_than_a_parked_master_waits_for_the_third() {
    let mut scene = scene();
    scene.restarted(6379, None, "master_replid:bbbb\nmaster_repl_offset:0\nkeys:0");
    scene.restarted(6380, Some(6379), &down(2_000, -1));
    scene.lose(6381, 9_000);
    assert_eq!(scene.promote(6380).0, Promotion::Do { is_taken: true });
    scene.group.options.data_park = true;
    assert_eq!(scene.promote(6380), (Promotion::Hold, PromoteRow::Awaiting));
}

#[test]
fn an_empty_master_is_parked_although_the_log_knows_of_no_key_yet() {
    let mut scene = scene();
    scene.group.options.data_park = true;
    for port in [6380, 6381] {
        Arc::make_mut(&mut scene.group.lineage)
            .servers
            .get_mut(&at(port))
            .unwrap()
            .keys = 0;
        scene.put(InstanceFacts::new(at(port), NOW));
    }
    scene.restarted(6379, None, "master_replid:bbbb\nmaster_repl_offset:0\nkeys:0");
    assert_eq!(scene.room(0).returned(), Some((Return::Park, ReturnRow::Parked)));
}

/// 6380 ends, and starts from an append-only file with more keys than anybody.
fn restart_from_a_file(scene: &mut Scene) {
    let mut before = Shown::clone(scene.instances.get(&at(6380)).unwrap().shown.as_ref().unwrap());
    before.leave(None);
    let text = "aof_enabled:1\nmaster_replid:ffff\nmaster_repl_offset:0\nslave_repl_offset:1\nkeys:150";
    scene.restarted(6380, Some(6381), text);
    let shown = scene
        .instances
        .get_mut(&at(6380))
        .unwrap()
        .shown
        .as_mut()
        .unwrap();
    Arc::make_mut(shown).memory.past = crate::data::Memory::after(Some(&before)).past;
}

#[test]
fn a_file_has_no_more_than_its_process_had_when_the_master_was_dead() {
    let mut scene = scene();
    scene.lose(6379, 1_500);
    scene.put(facts(6380, Some(6379), &down(1_200, 1)));
    scene.put(facts(6381, Some(6379), &down(2_000, 1)));
    restart_from_a_file(&mut scene);
    assert_eq!(scene.room(0).rank(&at(6381), &[&at(6380)]), (true, 0));
}

#[test]
fn the_file_of_a_master_by_hand_is_kept_although_the_log_never_knew() {
    let mut scene = scene();
    let mut made = facts(6380, None, &by_hand(5_000, 9));
    Arc::make_mut(made.shown.as_mut().unwrap()).memory.followed = Some(at(6379));
    scene.put(made);
    restart_from_a_file(&mut scene);
    assert_eq!(scene.attach(6380), (Attachment::Ask, AttachRow::DataOfItsOwn));
}
