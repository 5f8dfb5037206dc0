//! Tests that a process that crashes at any moment loses nothing that it acknowledged.
//!
//! The test runs its own binary as a child that appends until it aborts. It then checks the child's directory, and starts
//! the next child in it.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use crate::common::{Net, Node, bootstrap, master, open, wait};
use raft_store::RaftSettings;
use sentinel_core::commit::Change;

const DIR: &str = "RAFT_STORE_CRASH_DIR";
const ABORT_AFTER_US: &str = "RAFT_STORE_CRASH_AFTER_US";
const ROUNDS: u64 = 8;

async fn node(path: &Path) -> Node {
    // Many snapshots, so that some of the crashes hit one.
    let settings = RaftSettings {
        snapshot_every: 20,
        keep_entries: 5,
        ..RaftSettings::default()
    };
    let node = open(&Arc::new(Net::default()), path.to_path_buf(), settings)
        .await
        .unwrap();
    if !node.handle.is_initialised() {
        bootstrap(&node).await;
    }
    node
}

fn report_to_parent(line: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}").unwrap();
    out.flush().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "the child of nothing_acknowledged_is_forgotten"]
async fn child_that_aborts() {
    let Ok(path) = std::env::var(DIR) else { return };
    let after = Duration::from_micros(std::env::var(ABORT_AFTER_US).unwrap().parse().unwrap());
    let node = node(&PathBuf::from(path)).await;
    wait("a raft_leader", || async { node.handle.is_leader() }).await;
    let status = node.handle.status();
    report_to_parent(&format!("term {}", status.raft_term));
    for n in 0u64.. {
        // The time runs from a fixed number of acknowledgements, so a slow disk also reaches snapshots.
        if n == 7 {
            tokio::spawn(async move {
                tokio::time::sleep(after).await;
                std::process::abort();
            });
        }
        let name = format!("m{}-{n}", status.raft_term);
        report_to_parent(&format!("try {name}"));
        node.must_monitor(&name).await;
        report_to_parent(&format!("ack {name}"));
    }
}

/// Runs one child, and returns its term, the masters that it proposed, and those that were acknowledged.
fn run_child(path: &Path, abort_after: Duration) -> (u64, Vec<String>, Vec<String>) {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "crash::child_that_aborts", "--ignored", "--nocapture"])
        .env(DIR, path)
        .env(ABORT_AFTER_US, abort_after.as_micros().to_string())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let (mut term, mut tried, mut acknowledged) = (0, Vec::new(), Vec::new());
    for line in BufReader::new(child.stdout.take().unwrap()).lines() {
        let line = line.unwrap();
        match line.split_once(' ') {
            Some(("term", number)) => term = number.parse().unwrap(),
            Some(("try", name)) => tried.push(name.to_owned()),
            Some(("ack", name)) => acknowledged.push(name.to_owned()),
            _ => {}
        }
    }
    assert!(!child.wait().unwrap().success(), "the child ended by itself");
    (term, tried, acknowledged)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_acknowledged_is_forgotten() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("raft-1");
    let (mut known, mut last_term, mut id) = (Vec::new(), 0, None);
    for round in 0..ROUNDS {
        // Odd microseconds, so that the crashes fall on different steps.
        let abort_after = Duration::from_micros(40_000 + round * 13_337);
        let (term, tried, acknowledged) = run_child(&path, abort_after);
        eprintln!("round {round}: term {term}, {} acknowledged", acknowledged.len());
        assert!(
            term > last_term,
            "round {round}: term {term} after {last_term}: a vote was forgotten"
        );
        assert!(
            !acknowledged.is_empty(),
            "round {round}: aborted too early to show anything"
        );
        last_term = term;
        known.extend(acknowledged);

        let node = node(&path).await;
        assert_eq!(
            *id.get_or_insert(node.id),
            node.id,
            "round {round}: another identity"
        );
        for name in &known {
            let is_present = node.recovered.groups.contains_key(&master(name));
            assert!(
                is_present,
                "round {round}: {name} was acknowledged and is forgotten"
            );
        }
        wait("a raft_leader", || async { node.handle.is_leader() }).await;
        // Acknowledged entries were applied before the crash. Only the last attempt may be published as a new change.
        for applied in node.applied.read().await.iter().filter(|a| !a.replayed) {
            for change in &applied.changes {
                let Change::Monitored(group) = change else {
                    panic!("{change:?}")
                };
                assert_eq!(
                    Some(group.name.as_str()),
                    tried.last().map(String::as_str),
                    "published twice"
                );
            }
        }
        last_term = last_term.max(node.handle.status().raft_term);
        node.handle.shutdown().await;
    }
    assert!(known.len() > 50, "only {} acknowledged in all", known.len());
}
