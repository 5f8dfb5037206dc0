//! Tests that a node with damaged files either recovers its state or moves the store aside, and never panics.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use raft_store::{DataDir, DirOptions, RaftSettings};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use crate::common::{master, open};
use crate::released::released;

/// Applies one of six kinds of damage in turn. Kind 0 overwrites at least half of the file, so it must be detected.
fn damage(bytes: &mut Vec<u8>, round: usize, rng: &mut StdRng) {
    let at = rng.random_range(0..bytes.len());
    let (page, end) = (at / 4096 * 4096, bytes.len());
    match round % 6 {
        0 => bytes[4096.min(end / 2)..].fill([0xA5, 0, 0xFF][round / 6 % 3]),
        1 => bytes[page..end.min(page + 4096)].fill(rng.random()),
        2 => rng.fill(&mut bytes[at..end.min(at + 64)]),
        3 => bytes[at % 320] ^= 1 << rng.random_range(0..8),
        4 => bytes.truncate(at),
        _ => bytes.extend_from_within(..at),
    }
}

/// Starts a node from a damaged directory, and returns whether its store was moved aside.
async fn start(path: &Path, what: &str) -> bool {
    let exported = raft_store::read_state(path);
    drop(DataDir::open_or_repair(path, &DirOptions::default()).unwrap_or_else(|e| panic!("{what}: {e}")));
    let net = Arc::default();
    let node = open(&net, path.to_owned(), RaftSettings::default())
        .await
        .unwrap_or_else(|e| panic!("{what}: {e}"));
    let is_set_aside = path.join("damaged-1").exists();
    assert_eq!(exported.is_err(), is_set_aside, "{what}");
    assert_eq!(
        node.recovered.groups.contains_key(&master("m")),
        !is_set_aside,
        "{what}"
    );
    node.stop(&net).await;
    is_set_aside
}

/// Copies a log that is still open. redb repairs such a file on opening, and so reads other pages than after a clean close.
async fn log_after_a_crash() -> Vec<u8> {
    let (folder, net) = (tempfile::tempdir().unwrap(), Arc::default());
    let path = released("b786344", folder.path());
    let node = open(&net, path.clone(), RaftSettings::default()).await.unwrap();
    let bytes = fs::read(path.join("gen-1/log.redb")).unwrap();
    node.stop(&net).await;
    bytes
}

#[tokio::test]
async fn a_damaged_file_is_survived_or_set_aside() {
    let mut rng = StdRng::seed_from_u64(1);
    let crashed = log_after_a_crash().await;
    for (file, rounds) in [
        ("gen-1/log.redb", 180),
        ("gen-1/snapshot", 12),
        ("gen-1/committed", 12),
        ("CURRENT", 12),
    ] {
        for round in 0..rounds {
            let folder = tempfile::tempdir().unwrap();
            let path = released("b786344", folder.path());
            let mut bytes = match file.ends_with("redb") && round >= rounds / 2 {
                true => crashed.clone(),
                false => fs::read(path.join(file)).unwrap(),
            };
            damage(&mut bytes, round, &mut rng);
            fs::write(path.join(file), bytes).unwrap();
            let is_set_aside = start(&path, &format!("{file}, round {round}")).await;
            assert!(
                is_set_aside || round % 6 != 0 || file == "gen-1/committed",
                "{file}, round {round}"
            );
        }
    }
}
