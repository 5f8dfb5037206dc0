use super::*;
use crate::data::{Position, Shown};
use crate::fixture::{at, lineage, shown};

fn sound<'a>(shown: &'a Shown, line: &Line) -> Server<'a> {
    let standing = match shown.position(line) {
        Some(position) => Standing::Sound(position),
        None => Standing::Kin { at_least: None },
    };
    Server {
        shown: Some(shown),
        standing,
    }
}

fn seen(role: &str, offset: u64, follows: Option<u16>) -> Shown {
    let text = format!(
        "run_id:n\nrole:{role}\nmaster_replid:aaaa\nmaster_repl_offset:{offset}\nslave_repl_offset:{offset}\n\
         master_link_status:{}\nkeys:5",
        if follows == Some(6379) { "up" } else { "down" }
    );
    shown(&text, follows.map(at))
}

fn between(x: &Shown, y: &Shown) -> Relation {
    let lineage = lineage(&["aaaa"]);
    let (x, y) = (sound(x, &lineage.line), sound(y, &lineage.line));
    relation(&x, &at(6379), &y, &lineage.line, 60)
}

#[test]
fn positions_on_one_line_are_compared() {
    let stale = seen("slave", 400, Some(6390));
    let newer = seen("slave", 1_000, Some(6390));
    let with_pings = seen("slave", 400 + 3 * 14, Some(6390));
    assert_eq!(between(&newer, &stale), Relation::Contains);
    assert_eq!(between(&stale, &newer), Relation::Ahead { bytes: Some(600) });
    assert_eq!(between(&stale, &with_pings), Relation::Contains, "nobody wrote");
    let streaming = seen("slave", 9_000, Some(6379));
    assert_eq!(between(&stale, &streaming), Relation::Streaming);
}

#[test]
fn a_master_has_all_that_its_replicas_got_from_it_however_old_its_report() {
    let master = seen("master", 400, None);
    let replica = seen("slave", 1_000, Some(6390));
    assert_eq!(between(&master, &replica), Relation::Contains);
}

#[test]
fn a_server_that_was_made_master_by_hand_is_ahead_once_it_was_written_to() {
    let by_hand = |offset: u64, changes: u64, before: Option<&Shown>| {
        let text = format!(
            "run_id:n\nrole:master\nmaster_replid:nnnn\nmaster_replid2:aaaa\nsecond_repl_offset:401\n\
             master_repl_offset:{offset}\nrdb_changes_since_last_save:{changes}\nrdb_last_save_time:7\n# Keyspace\ndb0:keys=5\n"
        );
        let info = sentinel_proto::info::InstanceReport::parse(&text);
        let at = before.map_or(crate::time::MonoTime(1), |b| b.at.plus(1_000));
        Shown::of(&info, before, None, at).unwrap()
    };
    let mut lineage = (*lineage(&["aaaa"])).clone();
    let first = by_hand(400, 70, None);
    lineage.line.enter(first.branch(&lineage.line).unwrap());
    let judge = |x: &Shown, y: &Shown| {
        let (x, y) = (sound(x, &lineage.line), sound(y, &lineage.line));
        relation(&x, &at(6379), &y, &lineage.line, 60)
    };
    let master = seen("master", 500, None);
    let sibling = seen("slave", 450, Some(6390));
    assert_eq!(judge(&master, &first), Relation::Contains);
    let expired = by_hand(2_000, 70, Some(&first));
    assert_eq!(judge(&master, &expired), Relation::Contains, "expiry is no write");
    let written = by_hand(2_000, 71, Some(&first));
    let bytes = Some(1_600);
    assert_eq!(judge(&master, &written), Relation::Diverged { bytes, lacks: 100 });
    assert_eq!(judge(&sibling, &written), Relation::Diverged { bytes, lacks: 50 });
    assert_eq!(
        judge(&seen("slave", 400, Some(6390)), &written),
        Relation::Ahead { bytes }
    );
    assert_eq!(
        judge(&written, &seen("slave", 400, Some(6390))),
        Relation::Contains
    );
}

/// Clients were faster than the first look: the change counter says nothing about what came before it.
#[test]
fn what_was_written_before_the_first_look_is_no_expiry() {
    let shown = |expired: u64| {
        let text = format!(
            "run_id:n\nrole:master\nmaster_replid:nnnn\nmaster_replid2:aaaa\nsecond_repl_offset:401\n\
             master_repl_offset:9000\nrdb_changes_since_last_save:700\nrdb_last_save_time:7\nexpired_keys:{expired}\n\
             # Keyspace\ndb0:keys=5\n"
        );
        let info = sentinel_proto::info::InstanceReport::parse(&text);
        Shown::of(&info, None, None, crate::time::MonoTime(1)).unwrap()
    };
    assert!(!shown(0).is_unwritten());
    assert!(shown(40).is_unwritten(), "its keys expire");
}

/// Changes are counted in the long INFO only, which comes ten times less often.
#[test]
fn what_came_after_the_last_count_of_changes_may_be_writes() {
    let text = "run_id:n\nrole:master\nmaster_replid:nnnn\nmaster_replid2:aaaa\nsecond_repl_offset:401\n\
                master_repl_offset:400\nrdb_changes_since_last_save:7\nrdb_last_save_time:7\n# Keyspace\ndb0:keys=5\n";
    let info = |text: &str| sentinel_proto::info::InstanceReport::parse(text);
    let at = crate::time::MonoTime;
    let mut shown = Shown::of(&info(text), None, None, at(1)).unwrap();
    assert!(shown.is_unwritten());
    let later = text.replace("offset:400", "offset:9000");
    shown.update(&info(&later), None, at(1_001));
    assert!(!shown.is_unwritten(), "nobody has counted since");
    let counted = Shown::of(&info(&later), Some(&shown), None, at(2_001)).unwrap();
    assert!(counted.is_unwritten(), "it was expiry");
}

#[test]
fn who_shows_no_position_is_what_it_stands_for() {
    let lineage = lineage(&["aaaa"]);
    let shown = seen("slave", 1, None);
    let standings = [
        (Standing::Unread, Relation::Unread),
        (Standing::Foreign, Relation::Foreign),
        (Standing::Kin { at_least: None }, Relation::Kin),
        (Standing::Blank(Blankness::Empty), Relation::Blank),
        (Standing::Blank(Blankness::Hollow), Relation::Blank),
        (Standing::Blank(Blankness::Reborn), Relation::Reborn),
    ];
    let master = seen("master", 400, None);
    for (standing, expected) in standings {
        let y = Server {
            shown: Some(&shown),
            standing,
        };
        let x = sound(&master, &lineage.line);
        assert_eq!(relation(&x, &at(6379), &y, &lineage.line, 60), expected);
    }
    let blank = Server {
        shown: Some(&master),
        standing: Standing::Blank(Blankness::Empty),
    };
    let replica = Server {
        shown: Some(&shown),
        standing: Standing::Sound(Position {
            id: "aaaa".into(),
            offset: 5,
        }),
    };
    assert_eq!(
        relation(&blank, &at(6379), &replica, &lineage.line, 60),
        Relation::Ahead { bytes: None }
    );
}
