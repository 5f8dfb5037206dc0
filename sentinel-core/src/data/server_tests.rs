use super::*;
use crate::fixture::{at, lineage, shown};

fn record() -> Record {
    Record {
        in_sync: true,
        run_id: "before".into(),
        position: Some(Position {
            id: "aaaa".into(),
            offset: 500,
        }),
        keys: 100,
        persists: true,
        has_aof: true,
        was_master: false,
        config_file: "/etc/redis.conf".into(),
        executable: "/usr/bin/redis-server".into(),
        seen: WallTime(1_000_000),
    }
}

fn judged(lines: &str, follows: Option<u16>, edit: impl FnOnce(&mut Surroundings<'_>)) -> Standing {
    let lineage = lineage(&["aaaa"]);
    let record = record();
    let common = "config_file:/etc/redis.conf\nexecutable:/usr/bin/redis-server\n";
    let shown = shown(&format!("{common}{lines}"), follows.map(at));
    let mut around = Surroundings {
        line: &lineage.line,
        record: Some(&record),
        is_attached: false,
        is_alone: false,
        is_stranger: false,
        ages_ms: None,
    };
    edit(&mut around);
    standing(Some(&shown), around)
}

fn place(offset: u64) -> Position {
    Position {
        id: "aaaa".into(),
        offset,
    }
}

type Case = (&'static str, &'static str, Option<u16>, Standing);

fn check(cases: impl IntoIterator<Item = Case>) {
    for (what, lines, follows, expected) in cases {
        assert_eq!(judged(lines, follows, |_| {}), expected, "{what}");
    }
}

#[test]
fn each_way_to_come_back_with_data() {
    check([
        (
            "a replica, from a snapshot, its master dead",
            "run_id:n\nrole:slave\nmaster_replid:aaaa\nmaster_repl_offset:400\nslave_repl_offset:400\n\
             master_link_status:down\nmaster_link_down_since_seconds:-1\nkeys:90",
            Some(6379),
            Standing::Sound(place(400)),
        ),
        (
            "from an append-only file",
            "run_id:n\nrole:master\nmaster_replid:ffff\nmaster_repl_offset:0\naof_enabled:1\nkeys:101",
            None,
            Standing::Kin {
                at_least: Some(place(500)),
            },
        ),
        (
            "from an append-only file, as another database",
            "run_id:n\nrole:master\nmaster_replid:ffff\nmaster_repl_offset:0\naof_enabled:1\nkeys:90000",
            None,
            Standing::Foreign,
        ),
        (
            "from the snapshot of another database, by a file of the same path",
            "run_id:n\nrole:master\nmaster_replid:ffff\nmaster_repl_offset:0\naof_enabled:0\n\
             rdb_last_load_keys_loaded:101\nkeys:101",
            None,
            Standing::Foreign,
        ),
    ]);
}

#[test]
fn each_way_to_come_back_without() {
    check([
        (
            "empty",
            "run_id:n\nrole:master\nmaster_replid:ffff\nmaster_repl_offset:0\nkeys:0",
            None,
            Standing::Blank(Blankness::Empty),
        ),
        (
            "empty, and written to",
            "run_id:n\nrole:master\nmaster_replid:ffff\nmaster_repl_offset:0\naof_enabled:0\n\
             rdb_last_load_keys_loaded:0\nkeys:70",
            None,
            Standing::Blank(Blankness::Reborn),
        ),
        (
            "FLUSHALL",
            "run_id:before\nrole:master\nmaster_replid:aaaa\nmaster_repl_offset:900\nkeys:0",
            None,
            Standing::Sound(place(900)),
        ),
        (
            "a load was broken off",
            "run_id:n\nrole:slave\nmaster_replid:aaaa\nmaster_repl_offset:900\nslave_repl_offset:1\n\
             master_link_status:down\nkeys:0",
            Some(6379),
            Standing::Blank(Blankness::Hollow),
        ),
        (
            "loading",
            "run_id:n\nrole:master\nmaster_replid:ffff\nmaster_repl_offset:0\nloading:1\nkeys:40",
            None,
            Standing::Unread,
        ),
        (
            "the recorded process, with an id that nobody knows",
            "run_id:before\nrole:master\nmaster_replid:ffff\nmaster_repl_offset:900\nkeys:90000",
            None,
            Standing::Kin { at_least: None },
        ),
    ]);
}

#[test]
fn without_a_backlog_the_offset_is_only_a_lower_bound_once_keys_change() {
    let text = |changes: u64| {
        format!(
            "run_id:n\nrole:master\nmaster_replid:aaaa\nmaster_repl_offset:400\nrepl_backlog_active:0\n\
             rdb_changes_since_last_save:{changes}\nrdb_last_save_time:17\nkeys:90"
        )
    };
    assert_eq!(judged(&text(0), None, |_| {}), Standing::Sound(place(400)));
    let moved = judged(&text(3), None, |_| {});
    assert_eq!(
        moved,
        Standing::Kin {
            at_least: Some(place(400))
        }
    );
}

#[test]
fn a_process_that_is_older_than_the_recorded_one_is_no_successor_of_it() {
    let text = |uptime: u64| {
        format!(
            "run_id:n\nrole:master\nmaster_replid:ffff\nmaster_repl_offset:0\naof_enabled:1\n\
             uptime_in_seconds:{uptime}\nkeys:101"
        )
    };
    let ages = |around: &mut Surroundings<'_>| around.ages_ms = Some((200, 60_000));
    assert!(matches!(judged(&text(59), None, ages), Standing::Kin { .. }));
    assert_eq!(judged(&text(3_600), None, ages), Standing::Foreign);
    // Who recorded that had a clock that is ahead of ours by more than a minute.
    let apart = |around: &mut Surroundings<'_>| around.ages_ms = Some((200, 0));
    assert!(matches!(judged(&text(59), None, apart), Standing::Kin { .. }));
}

#[test]
fn who_is_attached_is_kin_and_a_stranger_is_not() {
    let text =
        "run_id:n\nrole:slave\nmaster_replid:ffff\nmaster_repl_offset:7\nslave_repl_offset:7\nkeys:90000";
    let attached = judged(text, Some(6379), |around| around.is_attached = true);
    assert_eq!(attached, Standing::Kin { at_least: None });
    let stranger = judged(text, Some(6379), |around| {
        (around.is_attached, around.is_stranger) = (true, true)
    });
    assert_eq!(stranger, Standing::Foreign);
    assert_eq!(standing(None, surroundings(&Line::default())), Standing::Unread);
}

fn surroundings(line: &Line) -> Surroundings<'_> {
    Surroundings {
        line,
        record: None,
        is_attached: false,
        is_alone: false,
        is_stranger: false,
        ages_ms: None,
    }
}

#[test]
fn hollowness_sticks_to_the_process_until_it_is_in_sync() {
    let info = |text: &str| InstanceReport::parse(text);
    let hollow = "run_id:n\nrole:slave\nmaster_replid:aaaa\nmaster_repl_offset:900\nslave_repl_offset:1\n\
        master_link_status:down\n# Keyspace\n";
    let later = hollow.replace("slave_repl_offset:1", "slave_repl_offset:900");
    let linked = later.replace("status:down", "status:up");
    let first = Shown::of(&info(hollow), None, None, MonoTime(1)).unwrap();
    let second = Shown::of(&info(&later), Some(&first), None, MonoTime(2)).unwrap();
    assert!(second.memory.is_hollow);
    let third = Shown::of(&info(&linked), Some(&second), None, MonoTime(3)).unwrap();
    assert!(!third.memory.is_hollow);
    let restarted = Shown::of(
        &info(&later.replace("run_id:n", "run_id:o")),
        Some(&second),
        None,
        MonoTime(4),
    );
    assert!(!restarted.unwrap().memory.is_hollow, "another process");
}

#[test]
fn a_new_id_in_the_same_process_is_a_fuzzy_fork() {
    let info = |text: &str| InstanceReport::parse(text);
    let text = "run_id:n\nrole:master\nmaster_replid:aaaa\nmaster_repl_offset:900\n# Keyspace\n";
    let first = Shown::of(&info(text), None, None, MonoTime(1)).unwrap();
    let second = Shown::of(
        &info(&text.replace("aaaa", "eeee")),
        Some(&first),
        None,
        MonoTime(2),
    )
    .unwrap();
    let branch = second.branch(&lineage(&["aaaa"]).line).unwrap();
    assert_eq!(
        branch.fork.map(|f| (f.parent, f.start, f.is_fuzzy)),
        Some((place(900), 900, true))
    );
    // A replica has a new id because it copied somebody.
    let copied = text.replace("role:master", "role:slave");
    let first = Shown::of(&info(&copied), None, None, MonoTime(1)).unwrap();
    let second = Shown::of(
        &info(&copied.replace("aaaa", "eeee")),
        Some(&first),
        None,
        MonoTime(2),
    )
    .unwrap();
    assert_eq!(second.branch(&lineage(&["aaaa"]).line), None);
}

#[test]
fn a_hollow_server_that_was_promoted_is_not_empty_once_it_was_written_to() {
    let hollow = "run_id:before\nrole:slave\nmaster_replid:aaaa\nmaster_repl_offset:900\nslave_repl_offset:1\n\
        master_link_status:down\n# Keyspace\n";
    let seen = Shown::of(&InstanceReport::parse(hollow), None, None, MonoTime(1)).unwrap();
    let later = |run_id: &str, keys: &str| {
        let text = format!(
            "run_id:{run_id}\nrole:master\nmaster_replid:bbbb\nmaster_replid2:aaaa\nsecond_repl_offset:901\n\
             master_repl_offset:950\n# Keyspace\n{keys}"
        );
        let mut shown = Shown::of(&InstanceReport::parse(&text), Some(&seen), None, MonoTime(2)).unwrap();
        shown.memory.is_hollow = true;
        let (lineage, record) = (lineage(&["aaaa"]), record());
        let around = Surroundings {
            record: Some(&record),
            ..surroundings(&lineage.line)
        };
        standing(Some(&shown), around)
    };
    let keys = "db0:keys=3,expires=0\n";
    assert_eq!(later("before", ""), Standing::Blank(Blankness::Hollow));
    assert_eq!(later("before", keys), Standing::Kin { at_least: None });
    assert_eq!(
        later("other", keys),
        Standing::Blank(Blankness::Hollow),
        "not the one that was promoted"
    );
}

#[test]
fn a_hello_is_told_from_a_write_by_its_size_and_no_change_is_no_write() {
    let info = |lines: String| {
        InstanceReport::parse(format!("run_id:n\nrdb_last_save_time:1\nexpired_keys:0\n{lines}"))
    };
    for (heard, beyond, changes, is_unwritten) in [
        (150, 223, 9, true),
        (150, 223 + 14, 9, true),
        (150, 223 + 31, 9, false),
        (150, 54, 9, false),
        (0, 223, 9, false),
        (0, 223, 5, true),
    ] {
        let follows = "role:slave\nmaster_replid:aaaa\nmaster_repl_offset:400\nrdb_changes_since_last_save:5";
        let mut before = Shown::of(&info(follows.to_owned()), None, Some(at(6379)), MonoTime(0)).unwrap();
        before.memory.hello_length = heard;
        let turned = info(format!(
            "role:master\nmaster_replid:bbbb\nmaster_replid2:aaaa\nsecond_repl_offset:501\n\
             master_repl_offset:{}\nrdb_changes_since_last_save:{changes}",
            500 + beyond
        ));
        let shown = Shown::of(&turned, Some(&before), None, MonoTime(1_000)).unwrap();
        assert_eq!(shown.is_unwritten(), is_unwritten, "{heard}, {beyond}, {changes}");
    }
}
