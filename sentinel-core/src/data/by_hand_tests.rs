//! Masters that somebody made by hand.

use super::*;

#[test]
fn a_master_by_hand_with_writes_of_its_own_is_no_replica_but_a_candidate() {
    let mut scene = scene();
    let made = facts(6380, None, &by_hand(5_000, 9));
    let mut seen = (**made.shown.as_ref().unwrap()).clone();
    seen.memory.forked = Some(("nnnn".into(), None));
    scene.put(InstanceFacts {
        shown: Some(std::sync::Arc::new(seen)),
        ..made
    });
    assert_eq!(scene.attach(6380), (Attachment::Ask, AttachRow::DataOfItsOwn));
    // The master dies.
    scene.lose(6379, 1_500);
    scene.put(facts(6381, Some(6379), &down(1_000, 1)));
    assert_eq!(scene.attach(6380).0, Attachment::Candidate);
    assert_eq!(scene.promote(6380).0, Promotion::Do { is_taken: false });
    let (six80, six81) = (at(6380), at(6381));
    let room = scene.room(0);
    assert_eq!(room.rank(&six80, &[&six80, &six81]), (true, 0));
    assert!(!room.rank(&six81, &[&six80, &six81]).0, "it lacks the writes");
}

/// It stood alone for so long that it has another id by now, and nobody saw how that forked off. The replicas went on, and somebody
/// emptied the master meanwhile.
#[test]
fn a_master_by_hand_that_stands_still_has_no_more_than_who_went_on() {
    let mut scene = scene();
    scene.lose(6379, 1_500);
    let went_on = down(9_000, 1).replace("keys:100", "keys:50");
    scene.put(facts(6381, Some(6379), &went_on));
    let text = "master_replid:nnnn\nmaster_repl_offset:1000\nrepl_backlog_active:0\n\
                rdb_changes_since_last_save:9\nrdb_last_save_time:7\nkeys:100";
    let made = facts(6380, None, text);
    let mut seen = (**made.shown.as_ref().unwrap()).clone();
    seen.memory.forked = Some(("nnnn".into(), seen.change));
    (seen.memory.is_written, seen.memory.sound_at) = (false, seen.change);
    seen.memory.former = Some(Box::new(Position {
        id: "aaaa".into(),
        offset: 1_000,
    }));
    scene.put(InstanceFacts {
        shown: Some(std::sync::Arc::new(seen)),
        ..made
    });
    let (six80, six81) = (at(6380), at(6381));
    let room = scene.room(0);
    assert_eq!(room.rank(&six81, &[&six80, &six81]), (true, 0));
    assert!(
        !room.rank(&six80, &[&six80, &six81]).0,
        "it lacks what came since"
    );
}

/// Nothing was written to it since it started, which says nothing about what its file brought back.
#[test]
fn who_restarted_as_a_master_from_an_append_only_file_may_have_more_than_who_went_on() {
    let mut scene = scene();
    scene.lose(6379, 1_500);
    scene.put(facts(6381, Some(6379), &down(9_000, 1)));
    let text = "run_id:later\naof_enabled:1\nmaster_replid:nnnn\nmaster_repl_offset:0\n\
                rdb_changes_since_last_save:9\nrdb_last_save_time:7\nkeys:150";
    scene.put(facts(6380, None, text));
    let (six80, six81) = (at(6380), at(6381));
    assert!(scene.room(0).shown(&six80).unwrap().is_unwritten());
    assert!(!scene.room(0).rank(&six81, &[&six80, &six81]).0);
}

/// The log knows the process before the restart only.
#[test]
fn who_restarted_and_was_made_a_master_by_hand_keeps_its_writes() {
    let mut scene = scene();
    scene.restarted(6380, None, &by_hand(1_000, 0));
    assert_eq!(scene.attach(6380).0, Attachment::Do, "nobody wrote to it");
    scene.restarted(6380, None, &by_hand(5_000, 9));
    assert_eq!(scene.attach(6380), (Attachment::Ask, AttachRow::DataOfItsOwn));
}

/// Somebody made 6381 a master, clients wrote to it, and the log knows.
fn by_hand_recorded(scene: &mut Scene) {
    let lineage = std::sync::Arc::make_mut(&mut scene.group.lineage);
    lineage.line.enter(forked("hhhh"));
    let record = lineage.servers.get_mut(&at(6381)).unwrap();
    (record.in_sync, record.was_master) = (false, true);
    record.position = Some(Position {
        id: "hhhh".into(),
        offset: 1_200,
    });
}

#[test]
fn what_was_written_to_a_master_by_hand_is_kept_when_it_starts_again_as_a_replica() {
    let mut scene = scene();
    let own = place(1_300, 100).replace("aaaa", "hhhh");
    scene.restarted(6381, Some(6379), &own);
    let lineage = std::sync::Arc::make_mut(&mut scene.group.lineage);
    lineage.line.enter(forked("hhhh"));
    assert_eq!(scene.attach(6381).0, Attachment::DoWithLoss, "a replica");
    by_hand_recorded(&mut scene);
    assert_eq!(scene.attach(6381), (Attachment::Ask, AttachRow::DataOfItsOwn));
}

/// 6381 is a master by hand with writes, and somebody told 6380 to follow it.
fn copy_of_one_by_hand(offset: u64, link: &str) -> Scene {
    let mut scene = scene();
    by_hand_recorded(&mut scene);
    let lineage = std::sync::Arc::make_mut(&mut scene.group.lineage);
    lineage.line.enter(Branch::by_hand("hhhh"));
    let copy = place(offset, 100).replace("aaaa", "hhhh");
    scene.put(facts(
        6380,
        Some(6381),
        &format!("{copy}\nmaster_link_status:{link}"),
    ));
    scene
}

#[test]
fn the_copy_of_a_master_by_hand_is_kept_when_that_one_is_gone() {
    let mut scene = copy_of_one_by_hand(1_200, "down");
    scene.lose(6381, 1_500);
    assert_eq!(scene.attach(6380), (Attachment::Ask, AttachRow::DataOfItsOwn));
}

#[test]
fn who_is_catching_up_with_a_master_by_hand_is_left_alone() {
    let attach = |link| copy_of_one_by_hand(900, link).attach(6380).0;
    assert_eq!(attach("up"), Attachment::Ask);
    assert_eq!(attach("down"), Attachment::Do, "it got nothing of it");
}

#[test]
fn who_copies_a_master_by_hand_follows_once_an_operator_has_given_that_up() {
    let mut scene = copy_of_one_by_hand(1_200, "up");
    accept_loss(&mut scene, &[(6380, "hhhh"), (6381, "hhhh")]);
    assert_eq!(scene.attach(6380), (Attachment::Do, AttachRow::Contained));
}

#[test]
fn a_master_by_hand_that_is_gone_is_marked_unless_it_is_promoted() {
    let mut scene = scene();
    scene.put(facts(6380, None, &by_hand(5_000, 9)));
    scene.lose(6380, 1_500);
    let marks = |promoted| scene.room(0).marks_by_hand(&at(promoted));
    assert_eq!(marks(6381), [Branch::by_hand("nnnn")]);
    assert_eq!(marks(6380), []);
}
