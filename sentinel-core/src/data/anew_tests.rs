//! A master that came back with nothing, and what the group went on with.

use super::*;

/// No majority could record it: the master came back empty, was written to, and its replica copied that. Another one was away.
#[test]
fn what_the_group_went_on_with_is_chosen_by_its_keys() {
    let rank = |keys: u64, change: &dyn Fn(&mut Scene)| {
        let mut scene = scene();
        let copy = format!("master_replid:eeee\nmaster_repl_offset:500\nslave_repl_offset:500\nkeys:{keys}");
        scene.put(facts(6380, Some(6379), &format!("{copy}\nmaster_link_status:up")));
        scene.restarted(6379, None, &copy);
        scene.lose(6379, 1_500);
        scene.restarted(6381, Some(6379), &down(1_000, -1));
        change(&mut scene);
        let (six80, six81) = (at(6380), at(6381));
        let both = [&six80, &six81];
        let room = scene.room(0);
        (room.rank(&six80, &both).0, room.rank(&six81, &both).0)
    };
    assert_eq!(rank(300, &|_| {}), (true, false), "most of it was written since");
    assert_eq!(rank(20, &|_| {}), (false, true));
    let uncounted = |scene: &mut Scene| {
        for port in [6379, 6380] {
            let facts = scene.instances.get_mut(&at(port)).unwrap();
            let shown = std::sync::Arc::make_mut(facts.shown.as_mut().unwrap());
            shown.memory.has_old_count = true;
        }
    };
    assert_eq!(
        rank(300, &uncounted),
        (false, true),
        "those may be the keys of before the copy"
    );
}

/// What it loaded says nothing of that: it was started empty, or from an append-only file.
#[test]
fn a_replica_that_restarted_and_was_made_a_master_by_hand_keeps_what_it_was_given() {
    for lines in ["rdb_last_load_keys_loaded:0", "aof_enabled:1"] {
        let mut scene = scene();
        let written = format!("master_replid:ffff\nmaster_repl_offset:0\nkeys:120\n{lines}");
        scene.restarted(6380, None, &written);
        assert_eq!(
            scene.attach(6380).0,
            Attachment::DoWithLoss,
            "{lines}: it was started as a master"
        );
        let shown = scene
            .instances
            .get_mut(&at(6380))
            .unwrap()
            .shown
            .as_mut()
            .unwrap();
        std::sync::Arc::make_mut(shown).memory.followed = Some(at(6379));
        assert_eq!(
            scene.attach(6380),
            (Attachment::Ask, AttachRow::DataOfItsOwn),
            "{lines}"
        );
    }
}

/// The master came back empty, and all that could be reached copied that, before it returned.
#[test]
fn the_last_copy_of_what_a_group_had_is_no_replica_to_be_overwritten() {
    let mut scene = scene();
    let began_anew = Branch {
        id: "eeee".into(),
        fork: None,
    };
    std::sync::Arc::make_mut(&mut scene.group.lineage)
        .line
        .enter(forked("bbbb"));
    std::sync::Arc::make_mut(&mut scene.group.lineage)
        .line
        .enter(began_anew);
    let anew = place(300, 40).replace("aaaa", "eeee");
    scene.put(facts(6379, None, &anew));
    scene.put(facts(6380, Some(6379), &format!("{anew}\nmaster_link_status:up")));
    scene.restarted(6381, Some(6380), &down(1_000, -1));
    assert_eq!(scene.attach(6381), (Attachment::Ask, AttachRow::DataOfItsOwn));
    // Of two that have it one is asked about.
    scene.restarted(6380, Some(6381), &down(1_000, -1));
    assert_eq!(scene.attach(6381).0, Attachment::DoWithLoss);
    assert_eq!(scene.attach(6380).0, Attachment::Ask);
}

#[test]
fn after_an_outage_an_append_only_file_with_more_keys_is_taken_for_the_later_one() {
    let mut scene = scene();
    scene.lose(6379, 30_000);
    scene.restarted(6380, Some(6379), &down(1_000, 30));
    let kin = |keys: u64| {
        format!("master_replid:kkkk\nmaster_repl_offset:0\nslave_repl_offset:0\naof_enabled:1\nkeys:{keys}")
    };
    for (keys, is_better) in [(150, true), (90, false)] {
        scene.restarted(6381, Some(6379), &kin(keys));
        let room = scene.room(0);
        let (sound, kin) = (at(6380), at(6381));
        assert_eq!(room.rank(&sound, &[&sound, &kin]).0, !is_better, "{keys}");
    }
}

/// The master died at 1000 of `aaaa` or later, and came back from a snapshot that it had made at 200; the log knows.
fn went_back() -> Scene {
    let mut scene = scene();
    let lineage = std::sync::Arc::make_mut(&mut scene.group.lineage);
    let parent = Position {
        id: "aaaa".into(),
        offset: 200,
    };
    let fork = crate::data::Fork {
        parent,
        start: 200,
        is_fuzzy: false,
    };
    let id = "oooo".to_owned();
    lineage.line.enter(Branch {
        id: id.into(),
        fork: Some(fork),
    });
    lineage.line.enter(Branch::end_of("aaaa"));
    lineage.servers.get_mut(&at(6379)).unwrap().run_id = "new6379".into();
    let shows =
        "master_replid:oooo\nmaster_replid2:aaaa\nsecond_repl_offset:201\nmaster_repl_offset:900\nkeys:90";
    scene.restarted(6379, None, shows);
    scene
}

#[test]
fn the_last_copy_of_what_the_master_lost_by_itself_is_kept() {
    let mut scene = went_back();
    let copied = place(900, 90).replace("aaaa", "oooo") + "\nmaster_link_status:up";
    scene.put(facts(6380, Some(6379), &copied));
    scene.put(facts(6381, Some(6380), &down(1_400, 5)));
    assert_eq!(scene.attach(6381), (Attachment::Ask, AttachRow::DataOfItsOwn));
    // Of two copies one is enough.
    scene.put(facts(6380, Some(6381), &down(1_400, 5)));
    assert_eq!(scene.attach(6380), (Attachment::Ask, AttachRow::DataOfItsOwn));
    assert_eq!(scene.attach(6381), (Attachment::DoWithLoss, AttachRow::Deposed));
    // It has what the master came back with.
    scene.put(facts(6380, Some(6381), &down(200, 5)));
    assert_eq!(scene.attach(6380), (Attachment::Do, AttachRow::Contained));
}

/// Writes may happen to be as long as a number of PINGs.
#[test]
fn what_came_since_a_server_was_recorded_is_no_day_of_pings() {
    let mut scene = went_back();
    // 100 PINGs take a quarter of an hour, and it was seen at 1000 of the same stream 20 s ago.
    let written =
        "master_replid:ffff\nmaster_replid2:aaaa\nsecond_repl_offset:1001\nmaster_repl_offset:2400\nkeys:95";
    scene.restarted(6381, None, written);
    let lineage = std::sync::Arc::make_mut(&mut scene.group.lineage);
    lineage.servers.get_mut(&at(6379)).unwrap().position = None;
    let with = |offset: u64, scene: &mut Scene| {
        let shows = format!(
            "master_replid:ffff\nmaster_replid2:aaaa\nsecond_repl_offset:1001\nmaster_repl_offset:{offset}\nkeys:95"
        );
        scene.restarted(6379, None, &shows.replace("ffff", "gggg"));
        scene.room(0).relation(&at(6379), &at(6381))
    };
    assert_eq!(with(1_000, &mut scene), Relation::Ahead { bytes: Some(1_400) });
}

#[test]
fn the_group_that_went_on_is_not_the_one_that_began_anew() {
    // 6380 took over from a master that had come back with nothing, and was given a write before that.
    let mut scene = scene();
    let lineage = std::sync::Arc::make_mut(&mut scene.group.lineage);
    for (id, other) in [("nnnn", None), ("bbbb", Some("aaaa"))] {
        let fork = other.map(|id: &str| crate::data::Fork {
            parent: Position {
                id: id.into(),
                offset: 1_000,
            },
            start: 1_000,
            is_fuzzy: false,
        });
        lineage.line.enter(Branch { id: id.into(), fork });
    }
    let room = scene.room(0);
    let place = |id: &str| Position {
        id: id.into(),
        offset: 1_100,
    };
    assert!(room.line().began_before(&place("bbbb"), &place("nnnn")));
    assert!(!room.line().began_before(&place("nnnn"), &place("bbbb")));
}

/// Alone for long it has another id in the same process, and names none before it. Where the first one forked off is remembered.
#[test]
fn the_ids_of_one_process_are_followed_back() {
    let mut seen: Option<Shown> = None;
    for (id, former) in [
        ("bbbb", "master_replid2:aaaa\nsecond_repl_offset:1001"),
        ("cccc", ""),
    ] {
        let text = format!(
            "run_id:n\nrole:master\nmaster_replid:{id}\nmaster_repl_offset:1200\n{former}\n# Keyspace\n"
        );
        let report = sentinel_proto::info::InstanceReport::parse(text);
        seen = Shown::of(&report, seen.as_ref(), None, NOW);
    }
    let scene = scene();
    let mut line = scene.group.lineage.line.clone();
    let seen = seen.unwrap();
    assert!(seen.branch(&line).is_none());
    line.enter(seen.earlier_branch(&line).unwrap());
    assert_eq!(seen.branch(&line).unwrap().id, "cccc");
}

/// An operator emptied the master after somebody had made 6380 one by hand, which has stood alone for long since.
#[test]
fn who_was_left_behind_has_not_more_for_having_the_keys_that_were_emptied() {
    for (changes, is_better) in [(0, false), (7, true)] {
        let mut scene = scene();
        let stands = format!(
            "{}\nrdb_changes_since_last_save:0\nrdb_last_save_time:5",
            place(1_000, 300)
        );
        let alone = facts(6380, None, &stands.replace("aaaa", "ffff"));
        scene.put(alone);
        let shown = scene
            .instances
            .get_mut(&at(6380))
            .unwrap()
            .shown
            .as_mut()
            .unwrap();
        let shown = std::sync::Arc::make_mut(shown);
        shown.change = shown
            .change
            .map(|mark| crate::data::ChangeMark { changes, ..mark });
        shown.memory.forked = Some(("ffff".into(), shown.change.filter(|_| changes == 0)));
        scene.put(facts(
            6381,
            Some(6379),
            &down(2_000, 1).replace("keys:100", "keys:20"),
        ));
        scene.lose(6379, 1_500);
        let room = scene.room(0);
        assert_eq!(
            room.has_more_keys_than(&at(6380), &at(6381)),
            is_better,
            "{changes}"
        );
    }
}
