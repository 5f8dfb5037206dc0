use std::path::PathBuf;

use sentinel_core::commit::payload::{Import, OpenFailover};
use sentinel_core::commit::{GroupOptions, PlanCause};
use sentinel_proto::types::{HostPort, MasterName, WallTime};
use tempfile::TempDir;

use super::*;
use crate::fingerprint;
use crate::identity::DataDir;
use crate::log::tests::write_old as write_old_log;
use crate::snapshot::write_old as write_old_snapshot;
use crate::types::{LogId, Logged, Membership, SnapshotMeta, StoredMembership};

const NODE: u64 = 11;
const OTHER: u64 = 12;
const CLUSTER: u64 = 77;

fn myid(byte: u8) -> SentinelId {
    SentinelId::from_bytes([byte; 20])
}

fn at(port: u16) -> HostPort {
    HostPort::new("10.0.0.1", port)
}

fn name(name: &str) -> MasterName {
    MasterName::new(name).unwrap()
}

fn old_bytes<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = codec::encode(value).unwrap();
    bytes[0] = OLD_VERSION;
    bytes
}

fn id(index: u64) -> LogId {
    LogId {
        leader_id: openraft::impls::leader_id_adv::LeaderId {
            term: 1,
            node_id: NODE,
        },
        index,
    }
}

fn entry(index: u64, command: Command) -> Entry {
    Entry {
        log_id: id(index),
        payload: EntryPayload::Normal(Logged(command)),
    }
}

fn monitor(master: &str, port: u16) -> Command {
    Command::Monitor {
        master: name(master),
        address: at(port),
        options: GroupOptions::with_quorum(2),
        at: WallTime(1),
    }
}

fn set_member(node: u64, byte: u8, port: u16) -> Command {
    Command::SetMember {
        node: NodeId(node),
        myid: myid(byte),
        address: at(port),
    }
}

fn open_failover(master: &str, failover_epoch: u64, replica: Option<u16>) -> Command {
    Command::OpenFailover(OpenFailover {
        master: name(master),
        config_epoch: 0,
        failover_epoch,
        failover_leader: NodeId(NODE),
        cause: PlanCause::Forced,
        evidence: Vec::new(),
        earlier_steps: Vec::new(),
        choice: replica.map(|port| (at(port), Vec::new())),
        at: WallTime(2),
    })
}

/// The log of a cluster that has failed over one master, and is in the middle of another failover.
fn commands() -> Vec<Command> {
    vec![
        set_member(NODE, 1, 26_379),
        set_member(OTHER, 2, 26_380),
        monitor("moved", 6379),
        Command::AddReplicas {
            master: name("moved"),
            listed_by: at(6379),
            replicas: vec![at(6380)],
            at: WallTime(1),
        },
        open_failover("moved", 1, Some(6380)),
        Command::Switch {
            master: name("moved"),
            failover_epoch: 1,
            address: at(6380),
            steps: Vec::new(),
            at: WallTime(3),
        },
        monitor("open", 6390),
        open_failover("open", 2, None),
        // The old release had no `EnableFailover`, so an import could change the address.
        monitor("imported", 6400),
        Command::Import(Import {
            master: name("imported"),
            address: at(6401),
            options: Box::new(GroupOptions::with_quorum(2)),
            config_epoch: 9,
            current_epoch: 9,
            replicas: Vec::new(),
            at: WallTime(4),
        }),
        // Not known to be committed.
        monitor("late", 6500),
    ]
}

struct OldDir {
    root: TempDir,
    path: PathBuf,
}

/// Creates a directory in the old layout.
fn old(in_cluster: bool) -> OldDir {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("raft-1");
    sealed::create_dir(&path).unwrap();
    let lock_path = path.join("LOCK");
    let lock = fs::File::create(&lock_path).unwrap();
    let identity = OldIdentity {
        node: NodeId(NODE),
        myid: myid(1),
        fingerprint: fingerprint::of(&path, &lock_path, &lock).unwrap(),
    };
    sealed::write(&path.join(IDENTITY), Kind::OldIdentity, &old_bytes(&identity)).unwrap();
    sealed::write(&path.join("boot"), Kind::Boot, &old_bytes(&41u64)).unwrap();
    sealed::create_dir(&path.join("facts")).unwrap();
    sealed::write(&path.join("facts/lines"), Kind::Fact, b"monitor m").unwrap();
    if in_cluster {
        sealed::write(
            &path.join(CLUSTER_ID_FILE),
            Kind::OldClusterId,
            &old_bytes(&CLUSTER),
        )
        .unwrap();
    } else {
        write_old_log(&path.join(LOG), NODE, None, &[]);
    }
    OldDir { root, path }
}

/// Creates a member's old directory with entries from index 0. Those up to `in_snapshot` are only in the snapshot.
fn old_with_log(in_snapshot: Option<u64>) -> OldDir {
    let old = old(true);
    let voters = vec![[NODE, OTHER].into()];
    let membership = Membership::new_with_defaults(voters, []);
    let mut entries = vec![Entry {
        log_id: id(0),
        payload: EntryPayload::Membership(membership.clone()),
    }];
    entries.extend(
        (1..)
            .zip(commands())
            .map(|(index, command)| entry(index, command)),
    );
    if let Some(upto) = in_snapshot {
        let mut state = State::default();
        Arc::make_mut(&mut state.membership).cluster_id = CLUSTER;
        for entry in entries.iter().filter(|e| e.log_id.index <= upto) {
            apply_old(&mut state, entry.clone());
        }
        let state = OldState::from(&state);
        let meta = SnapshotMeta {
            last_log_id: Some(id(upto)),
            last_membership: StoredMembership::new(Some(id(0)), membership),
        };
        write_old_snapshot(&old.path.join(SNAPSHOT), meta, old_bytes(&state));
        entries.retain(|e| e.log_id.index > upto);
    }
    let purged = in_snapshot.map(id);
    write_old_log(&old.path.join(LOG), NODE, purged, &entries);
    std::fs::write(old.path.join(COMMITTED), crate::committed::encode(&id(10))).unwrap();
    old
}

fn open(path: &Path) -> Result<DataDir, OpenError> {
    DataDir::open(path, &DirOptions::default())
}

fn settings(path: &Path) -> Option<State> {
    crate::layout::read(&unjoined_file(path), Kind::Unjoined).unwrap()
}

fn check_converted(old: &OldDir) {
    let dir = open(&old.path).unwrap();
    assert_eq!(*dir.myid(), myid(1));
    assert_eq!((dir.cluster_id(), dir.generation().number), (0, 1));
    assert_ne!(dir.raft_id(), NodeId(NODE));
    assert_ne!(*dir.secret_key(), [0; 32]);
    assert!(
        !format!("{dir:?}").contains(&format!("{:?}", dir.secret_key())),
        "the key is shown"
    );
    assert_eq!(dir.facts().get("lines").unwrap().unwrap(), b"monitor m");
    let [left] = dir.generation().former_memberships.as_slice() else {
        panic!("{:?}", dir.generation())
    };
    assert_eq!(
        (left.raft_id, left.cluster_id, left.why),
        (NodeId(NODE), CLUSTER, LeaveReason::Upgraded)
    );
    assert_eq!(left.others, [at(26_380)]);
    let state = settings(&old.path).unwrap();
    let address = |master: &str| {
        (
            state.groups[&name(master)].address.port,
            state.groups[&name(master)].config_epoch,
        )
    };
    assert_eq!(address("moved"), (6380, 1), "what a failover decided is kept");
    assert_eq!(address("open"), (6390, 0));
    assert_eq!(address("imported"), (6401, 9));
    assert!(!state.groups.contains_key(&name("late")));
    assert!(state.groups.values().all(|g| g.plan.is_none()));
    assert_eq!(state.current_epoch, 9);
    assert!(state.members.is_empty() && state.is_unjoined() && state.membership.enabled.is_empty());
    let aside = generation::path(&old.path, OLD_GENERATION);
    for name in [IDENTITY, CLUSTER_ID_FILE, LOG, COMMITTED] {
        assert!(aside.join(name).exists(), "{name} is gone");
    }
    assert!(!old.path.join(LOG).exists() && !old.path.join(CLUSTER_ID_FILE).exists());
}

#[test]
fn an_old_directory_is_converted_to_an_unjoined_node() {
    for in_snapshot in [None, Some(3), Some(6), Some(10)] {
        let old = old_with_log(in_snapshot);
        let before: Vec<_> = [IDENTITY, CLUSTER_ID_FILE, COMMITTED]
            .map(|name| fs::read(old.path.join(name)).unwrap())
            .into();
        check_converted(&old);
        let aside = generation::path(&old.path, OLD_GENERATION);
        let after: Vec<_> = [IDENTITY, CLUSTER_ID_FILE, COMMITTED]
            .map(|name| fs::read(aside.join(name)).unwrap())
            .into();
        assert_eq!(before, after);
        assert_eq!(aside.join(SNAPSHOT).exists(), in_snapshot.is_some());
        // A second start must not convert again.
        check_converted(&old);
        assert_eq!(open(&old.path).unwrap().boot_count(), 44);
    }
}

#[test]
fn without_the_committed_index_all_entries_count() {
    let old = old_with_log(None);
    fs::write(old.path.join(COMMITTED), b"torn").unwrap();
    open(&old.path).unwrap();
    assert!(settings(&old.path).unwrap().groups.contains_key(&name("late")));
}

#[test]
fn a_node_that_never_joined_records_no_former_cluster() {
    let old = old(false);
    let dir = open(&old.path).unwrap();
    assert!(dir.generation().former_memberships.is_empty() && *dir.myid() == myid(1));
    assert!(settings(&old.path).is_none(), "the file decides");
}

#[test]
fn a_damaged_or_moved_directory_is_refused_and_stays_as_it_is() {
    let damage: [fn(&Path); 5] = [
        |path| fs::remove_file(path.join(LOG)).unwrap(),
        |path| fs::write(path.join(LOG), b"").unwrap(),
        |path| fs::remove_file(path.join(SNAPSHOT)).unwrap(),
        |path| fs::write(path.join(SNAPSHOT), b"half").unwrap(),
        |path| fs::write(path.join(CLUSTER_ID_FILE), b"half").unwrap(),
    ];
    for damage in damage {
        let old = old_with_log(Some(6));
        let identity = fs::read(old.path.join(IDENTITY)).unwrap();
        damage(&old.path);
        let error = open(&old.path).unwrap_err();
        assert!(matches!(error, OpenError::Corrupt { .. }), "{error}");
        assert_eq!(fs::read(old.path.join(IDENTITY)).unwrap(), identity);
        assert!(!generation::current_file(&old.path).exists());
    }
    let old = old_with_log(None);
    let copy = old.root.path().join("raft-2");
    sealed::create_dir(&copy).unwrap();
    for name in [IDENTITY, CLUSTER_ID_FILE, LOG, COMMITTED] {
        fs::copy(old.path.join(name), copy.join(name)).unwrap();
    }
    let error = open(&copy).unwrap_err();
    assert!(matches!(error, OpenError::Copied { .. }), "{error}");
    assert!(!generation::path(&copy, OLD_GENERATION).exists());
    let accepted = DirOptions {
        accept_moved: true,
        ..DirOptions::default()
    };
    assert_eq!(*DataDir::open(&copy, &accepted).unwrap().myid(), myid(1));
}

/// Constructs each state that a crash can leave.
#[test]
fn the_next_start_completes_an_interrupted_conversion() {
    // A crash before the new identity is written: the whole conversion is repeated.
    let old = old_with_log(Some(6));
    let identity = fs::read(old.path.join(IDENTITY)).unwrap();
    drop(open(&old.path).unwrap());
    let aside = generation::path(&old.path, OLD_GENERATION);
    for name in [CLUSTER_ID_FILE, LOG, COMMITTED, SNAPSHOT] {
        fs::rename(aside.join(name), old.path.join(name)).unwrap();
    }
    let new = fs::read(old.path.join(IDENTITY)).unwrap();
    fs::write(old.path.join(IDENTITY), &identity).unwrap();
    check_converted(&old);
    // A crash after it: some old files still have to be moved.
    assert_ne!(fs::read(old.path.join(IDENTITY)).unwrap(), identity);
    assert_ne!(new, identity);
    for names in [
        &[CLUSTER_ID_FILE, LOG, COMMITTED, SNAPSHOT][..],
        &[SNAPSHOT],
        &[LOG, SNAPSHOT],
    ] {
        for name in names {
            fs::rename(aside.join(name), old.path.join(name)).unwrap();
        }
        check_converted(&old);
    }
}

#[test]
fn the_old_files_survive_generation_changes() {
    let old = old_with_log(None);
    let mut dir = open(&old.path).unwrap();
    for _ in 0..6 {
        let left = FormerMembership {
            raft_id: dir.raft_id(),
            cluster_id: 1,
            why: LeaveReason::HalfFormed,
            others: Vec::new(),
        };
        let next = dir.generation().successor(0, 0, left);
        dir.prepare(&next, &crate::identity::Content::Nothing).unwrap();
        dir.activate(next).unwrap();
    }
    assert_eq!(generation::list_numbers(&old.path).unwrap(), [0, 4, 5, 6, 7]);
    drop(dir);
    assert_eq!(open(&old.path).unwrap().generation().former_memberships.len(), 7);
}

fn unhex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text
        .bytes()
        .filter_map(|b| (b as char).to_digit(16))
        .map(|d| d as u8)
        .collect();
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}

/// Uses bytes that the old release wrote, because a round trip would hide a mistake shared by the encoder and decoder.
#[test]
fn bytes_written_by_the_old_release_are_decoded() {
    let text = include_str!("version-2.txt");
    let of = |kind: &'static str| {
        text.lines()
            .filter_map(move |line| line.strip_prefix(kind))
            .map(unhex)
    };
    let mut replayed = State::default();
    Arc::make_mut(&mut replayed.membership).cluster_id = CLUSTER;
    for bytes in of("entry ") {
        let entry: OldEntry = codec::decode_version(OLD_VERSION, &bytes).unwrap();
        apply_old(&mut replayed, entry.into());
    }
    let stored: OldState = codec::decode_version(OLD_VERSION, &of("state ").next().unwrap()).unwrap();
    let stored = State::from(stored);
    assert_eq!((replayed.last_applied, stored.last_applied), (12, 11));
    for state in [&replayed, &stored] {
        let moved = &state.groups[&name("moved")];
        assert_eq!((moved.address.port, moved.config_epoch), (6380, 1));
        assert_eq!(moved.options.down_after_ms, 1_234);
        assert_eq!(moved.options.auth_pass.as_deref(), Some("secret"));
        assert_eq!(moved.options.notification_script.as_deref(), Some("/bin/false"));
        assert_eq!(moved.options.master_reboot_down_after_ms, 7);
        assert!(!moved.options.replica_witness);
        let renamed: Vec<_> = moved.options.rename_commands.keys().map(String::as_str).collect();
        assert_eq!(renamed, ["CONFIG", "SLAVEOF"]);
        let default = GroupOptions::with_quorum(1).data_grace_ms;
        assert_eq!(moved.options.data_grace_ms, default);
        assert!(moved.lineage.knows("aaaa") && moved.lineage.knows("bbbb"));
        assert_eq!(moved.history[0].loss_bound_bytes, Some(5));
        assert_eq!(state.groups[&name("imported")].replicas.len(), 1);
        assert_eq!(state.members.len(), 2);
    }
}
