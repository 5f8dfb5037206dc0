//! The program reads the data directories of earlier releases. `raft-store/tests/store/released.rs` describes them.

use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use integration::harness::sentinel::Program;
use integration::harness::wait::wait_for;

use crate::TIMEOUT;

#[test]
fn the_directory_of_each_release_is_exported() {
    let stores = Path::new(env!("CARGO_MANIFEST_DIR")).join("../raft-store/tests/store");
    for (release, port) in [
        ("1247ca4", 17002),
        ("b786344", 17003),
        ("957bfe04", 17003),
        ("80dbce7d", 17003),
        ("ffc65577", 17003),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let copy = folder.path().join("raft-26379");
        if release != "1247ca4" {
            // Only the oldest fixture includes a sentinel's identity.
            drop(raft_store::DataDir::open(&copy, &raft_store::DirOptions::default()).unwrap());
        }
        let copied = Command::new("cp")
            .arg("-rT")
            .arg(stores.join(release))
            .arg(&copy)
            .status();
        assert!(copied.unwrap().success());
        // A process that another test has just started may still share the directory's lock.
        let text = wait_for("the export succeeds", TIMEOUT, || {
            let export = Command::new(Program::ours()?)
                .args(["export", "--dir"])
                .arg(folder.path())
                .output()?;
            ensure!(export.status.success(), "{release}: {export:?}");
            Ok(String::from_utf8(export.stdout)?)
        })
        .unwrap();
        for line in [
            format!("sentinel monitor m 127.0.0.1 {port} "),
            "sentinel parallel-syncs m 7".to_owned(),
        ] {
            assert!(text.contains(&line), "{release}: {text}");
        }
    }
}
