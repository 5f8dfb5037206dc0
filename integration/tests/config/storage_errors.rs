//! Tests data directories that are read-only, full, copied, or from another version or cluster. The node must report a
//! clear error and overwrite nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::cli::cli;
use integration::harness::ports::Port;
use integration::harness::process::{Process, tail};
use integration::harness::resp::Client;
use integration::harness::sentinel::GROUP;
use integration::harness::sentinel::Program;
use integration::harness::tmpfs::Tmpfs;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(30);

/// The contents of all files under `folder`, except the lock file, which names the last process that opened it.
fn snapshot(folder: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    let mut queue = vec![folder.to_path_buf()];
    while let Some(next) = queue.pop() {
        for entry in std::fs::read_dir(&next).with_context(|| next.display().to_string())? {
            let path = entry?.path();
            if path.is_dir() {
                queue.push(path);
            } else if path.file_name().is_some_and(|name| name != "LOCK") {
                let content = std::fs::read(&path)?;
                files.insert(path, content);
            }
        }
    }
    Ok(files)
}

fn raft_dir(folder: &Path) -> Result<PathBuf> {
    std::fs::read_dir(folder)?
        .filter_map(Result::ok)
        .map(|entry| entry.path())
        .find(|path| {
            path.is_dir()
                && path
                    .file_name()
                    .is_some_and(|name| name.to_string_lossy().starts_with("raft"))
        })
        .with_context(|| format!("no raft directory in {}", folder.display()))
}

/// The last 40 lines of the node's log and of its output.
fn recent_output(cluster: &Cluster, index: usize) -> Result<String> {
    let node = cluster.node(index)?;
    Ok(format!(
        "{}\n{}",
        tail(&node.log_path(), 40),
        tail(&node.output_path(), 40)
    ))
}

/// Starts a node that must exit with status 1 and print one of `words`.
fn expect_refusal(cluster: &mut Cluster, index: usize, words: &[&str]) -> Result<()> {
    let node = cluster.node_mut(index)?;
    node.launch()?;
    let status = node.process()?.wait_exit(Duration::from_secs(15))?;
    let text = recent_output(cluster, index)?;
    ensure!(status.code() == Some(1), "it ended with {status}, not 1:\n{text}");
    let lower = text.to_lowercase();
    ensure!(
        words.iter().any(|word| lower.contains(word)),
        "none of {words:?} is in:\n{text}"
    );
    Ok(())
}

/// Moves the node's data directory to a new tmpfs.
fn on_tmpfs(cluster: &mut Cluster, index: usize, size: &str) -> Result<Tmpfs> {
    let node = cluster.node_mut(index)?;
    if !node.is_running() {
        ensure!(node.process().is_err(), "the node was started already");
    }
    let folder = node.dir().join("data");
    std::fs::create_dir_all(&folder)?;
    let mounted = Tmpfs::mount(&folder, size).context("this test needs the right to mount a file system")?;
    // Keep the log file off the tmpfs, so that the node can still report errors.
    let log = node.log_path().display().to_string();
    node.edit(
        &format!("dir {}\n", node.dir().display()),
        &format!("dir {}\n", folder.display()),
    )?;
    node.edit("logfile sentinel.log\n", &format!("logfile {log}\n"))?;
    Ok(mounted)
}

fn start_some(cluster: &mut Cluster, which: &[usize]) -> Result<()> {
    for index in which {
        cluster.node_mut(*index)?.launch()?;
    }
    for index in which {
        cluster.node_mut(*index)?.wait_ping()?;
    }
    Ok(())
}

/// Like `scenario`, but no sentinel is started.
fn with_servers(name: &str, body: impl FnOnce(&mut Cluster) -> Result<()>) {
    let mut cluster = Cluster::start_servers(ClusterOptions::default()).unwrap();
    cluster.require_ours();
    if let Err(reason) = body(&mut cluster) {
        eprintln!("{}", cluster.tails(40));
        eprintln!(
            "REPRODUCE WITH: make test ONLY={}",
            name.rsplit("::").next().unwrap_or(name)
        );
        panic!("{name}: {reason:#}");
    }
}

fn fill(folder: &Path) -> Result<()> {
    use std::io::Write;
    let mut file = std::fs::File::create(folder.join("filler"))?;
    let block = vec![1_u8; 4096];
    while file.write_all(&block).is_ok() {}
    Ok(())
}

#[test]
fn a_copied_data_directory_is_refused() {
    scenario(
        "a_copied_data_directory_is_refused",
        ClusterOptions::default(),
        |cluster| {
            if !cluster.is_ours() {
                return Ok(());
            }
            cluster.node_mut(0)?.process()?.terminate()?;
            let original = raft_dir(cluster.node(0)?.dir())?;
            let moved = original.with_file_name("original");
            std::fs::rename(&original, &moved)?;
            let copied = Command::new("cp")
                .arg("-a")
                .arg(&moved)
                .arg(&original)
                .output()
                .context("cp")?;
            ensure!(
                copied.status.success(),
                "cp: {}",
                String::from_utf8_lossy(&copied.stderr)
            );
            let before = snapshot(&original)?;
            expect_refusal(cluster, 0, &["copy", "copied", "moved"])?;
            ensure!(snapshot(&original)? == before, "the data directory was changed");
            std::fs::remove_dir_all(&original)?;
            std::fs::rename(&moved, &original)?;
            cluster.node_mut(0)?.start()?;
            cluster.wait_ready()
        },
    );
}

/// The CRC-32 (IEEE 802.3) that ends each small file in the data directory.
fn crc32(bytes: &[u8]) -> u32 {
    let bit = |crc: u32, _| (crc >> 1) ^ (0xedb8_8320 * (crc & 1));
    let byte = |crc: u32, byte: &u8| (0..8).fold(crc ^ u32::from(*byte), bit);
    !bytes.iter().fold(u32::MAX, byte)
}

#[test]
fn a_directory_of_another_version_is_refused_with_a_remedy() {
    let name = "a_directory_of_another_version_is_refused_with_a_remedy";
    scenario(name, ClusterOptions::default(), |cluster| {
        cluster.node_mut(0)?.process()?.terminate()?;
        let data_dir = raft_dir(cluster.node(0)?.dir())?;
        let file = data_dir.join("identity");
        let whole = std::fs::read(&file)?;
        let mut other = whole[..whole.len() - 4].to_vec();
        // Magic, kind and length take twelve bytes; then comes the version of the layout.
        other[12] = 1;
        other.extend_from_slice(&crc32(&other).to_le_bytes());
        std::fs::write(&file, other)?;
        let before = snapshot(&data_dir)?;
        expect_refusal(
            cluster,
            0,
            &["written by another version of sentinel on raft (layout 1"],
        )?;
        let text = recent_output(cluster, 0)?;
        let remedy = format!("move their data directories away (here {})", data_dir.display());
        ensure!(text.contains(&remedy), "no remedy in:\n{text}");
        ensure!(snapshot(&data_dir)? == before, "something was written");
        std::fs::write(&file, whole)?;
        cluster.node_mut(0)?.launch()?;
        cluster.node_mut(0)?.wait_ping()?;
        cluster.wait_ready()
    });
}

#[test]
fn a_node_of_another_cluster_is_kept_out() {
    scenario(
        "a_node_of_another_cluster_is_kept_out",
        ClusterOptions::default(),
        |ours| {
            if !ours.is_ours() {
                return Ok(());
            }
            let mut theirs = Cluster::start(ClusterOptions::default())?;
            theirs.wait_ready()?;
            let foreign_id = theirs.node(0)?.myid()?;
            theirs.node_mut(0)?.process()?.terminate()?;
            // Its config file now names our nodes, while its data directory belongs to the other cluster.
            for index in [1, 2] {
                let from = format!("sentinel peer 127.0.0.1 {}\n", theirs.node(index)?.port());
                let to = format!("sentinel peer 127.0.0.1 {}\n", ours.node(index)?.port());
                theirs.node_mut(0)?.edit(&from, &to)?;
            }
            theirs.node_mut(0)?.launch()?;
            // Sentinels that monitor different servers are unrelated, even if their masters have the same name.
            wait_for("it says that it is not trusted there", TIMEOUT, || {
                let text = recent_output(&theirs, 0)?.to_lowercase();
                ensure!(
                    text.contains("it is not trusted: set the same requirepass"),
                    "it has not"
                );
                Ok(())
            })
            .with_context(|| theirs.tails(40))?;
            holds_for("our group does not know it", Duration::from_secs(3), || {
                for node in &ours.nodes {
                    let reply = node.command(&["SENTINEL", "SENTINELS", "redis-master-node"])?;
                    ensure!(
                        !reply.to_string().contains(&foreign_id),
                        "node {} lists it",
                        node.index()
                    );
                    ensure!(reply.array()?.len() == 2, "node {} lists {reply}", node.index());
                }
                Ok(())
            })?;
            if theirs.node_mut(0)?.is_running() {
                let id = theirs.node(0)?.myid()?;
                ensure!(id == foreign_id, "its identity was overwritten");
            }
            Ok(())
        },
    );
}

/// Tests the harness: a killed process does not count as running.
#[test]
fn an_ended_process_is_noticed() {
    let folder = tempfile::tempdir().unwrap();
    let program = integration::harness::process::find_program("sleep").unwrap();
    let args = [String::from("60")];
    let mut process = Process::spawn(
        "sleep",
        &program,
        &args,
        folder.path(),
        &folder.path().join("out"),
    )
    .unwrap();
    assert!(process.exit_status().is_none());
    process.kill9().unwrap();
    assert!(process.exit_status().is_some());
}

mod needs_root {
    use super::*;

    #[test]
    fn a_read_only_data_directory_falls_back_to_the_config_folder() -> Result<()> {
        let [home, read_only, elsewhere] = [tempfile::tempdir()?, tempfile::tempdir()?, tempfile::tempdir()?];
        let mounted = Tmpfs::mount(read_only.path(), "1m")
            .context("this test needs the right to mount a file system")?;
        let (port, admin) = (Port::reserve()?, Port::reserve()?);
        let lines = format!("port {}\nadmin-port {}\n", port.number(), admin.number());
        let file = home.path().join("sentinel.conf");
        std::fs::write(read_only.path().join("sentinel.conf"), &lines)?;
        mounted.remount_read_only()?;

        let mut check = Command::new(Program::ours()?);
        let checked = check
            .args(["check-config", "sentinel.conf"])
            .current_dir(read_only.path())
            .output()?;
        // The service may run in another directory, so this is only a warning.
        let printed = String::from_utf8([checked.stdout, checked.stderr].concat())?;
        ensure!(
            checked.status.success() && printed.contains("Set 'dir'"),
            "{printed}"
        );

        let mut ids = BTreeSet::new();
        let dir_line = |folder: &Path| format!("dir {}\n", folder.display());
        for (working, more) in [
            (&read_only, String::new()),
            (&read_only, dir_line(read_only.path())),
            (&elsewhere, String::new()),
            (&elsewhere, dir_line(elsewhere.path())),
        ] {
            std::fs::write(&file, format!("{lines}{more}"))?;
            let output = tempfile::NamedTempFile::new()?;
            let args = [file.display().to_string()];
            let _node = Process::spawn(
                "sentinel",
                &Program::ours()?,
                &args,
                working.path(),
                output.path(),
            )?;
            ids.insert(wait_for(
                "it answers, and says where its data is",
                TIMEOUT,
                || {
                    let printed = tail(output.path(), 40);
                    ensure!(printed.contains("beside the configuration file"), "{printed}");
                    Client::connect(port.number(), TIMEOUT)?
                        .command(&["SENTINEL", "MYID"])?
                        .text()
                },
            )?);
        }
        ensure!(ids.len() == 1 && raft_dir(home.path()).is_ok() && raft_dir(elsewhere.path()).is_err());
        Ok(())
    }

    #[test]
    fn a_read_only_data_directory_is_exported_after_a_crash() {
        with_servers(
            "a_read_only_data_directory_is_exported_after_a_crash",
            |cluster| {
                let mounted = on_tmpfs(cluster, 0, "64m")?;
                cluster.nodes.iter_mut().try_for_each(|node| node.start())?;
                cluster.wait_ready()?;
                ensure!(
                    cluster
                        .node(0)?
                        .command(&["SENTINEL", "SET", GROUP, "parallel-syncs", "7"])?
                        .is_ok()
                );
                cluster.node_mut(0)?.process()?.kill9()?;
                let before = snapshot(&mounted.path)?;
                for is_read_only in [false, true] {
                    if is_read_only {
                        mounted.remount_read_only()?;
                    }
                    let answer = cli(
                        cluster,
                        0,
                        &["export", "--dir", &mounted.path.display().to_string()],
                        "",
                    )?;
                    ensure!(
                        answer.status == 0 && answer.text.contains(&format!("parallel-syncs {GROUP} 7")),
                        "{answer:?}"
                    );
                    ensure!(snapshot(&mounted.path)? == before, "the export changed a file");
                }
                Ok(())
            },
        );
    }

    #[test]
    fn a_read_only_data_directory_is_refused() {
        with_servers("a_read_only_data_directory_is_refused", |cluster| {
            let mounted = on_tmpfs(cluster, 0, "64m")?;
            mounted.remount_read_only()?;
            expect_refusal(cluster, 0, &["read-only", "read only"])
        });
    }

    #[test]
    fn a_directory_that_becomes_read_only_keeps_its_content() {
        with_servers(
            "a_directory_that_becomes_read_only_keeps_its_content",
            |cluster| {
                let mounted = on_tmpfs(cluster, 0, "64m")?;
                start_some(cluster, &[0, 1, 2])?;
                cluster.wait_ready()?;
                cluster.node_mut(0)?.process()?.terminate()?;
                mounted.remount_read_only()?;
                let before = snapshot(&mounted.path)?;
                expect_refusal(cluster, 0, &["read-only", "read only"])?;
                ensure!(
                    snapshot(&mounted.path)? == before,
                    "the data directory was changed"
                );
                Ok(())
            },
        );
    }

    #[test]
    fn a_full_data_directory_is_refused_at_first_start() {
        with_servers("a_full_data_directory_is_refused_at_first_start", |cluster| {
            let mounted = on_tmpfs(cluster, 0, "256k")?;
            fill(&mounted.path)?;
            expect_refusal(cluster, 0, &["no space", "full"])
        });
    }

    /// Failover works while one node's disk is full, whether or not that node has reserved space left. The node also restarts.
    #[test]
    fn a_disk_that_fills_up_does_not_stop_the_cluster() {
        with_servers("a_disk_that_fills_up_does_not_stop_the_cluster", |cluster| {
            let mounted = on_tmpfs(cluster, 0, "16m")?;
            start_some(cluster, &[0, 1, 2])?;
            cluster.wait_ready()?;
            fill(&mounted.path)?;
            let old = cluster.master_port()?;
            cluster.server_at_mut(old)?.process()?.kill9()?;
            let new = cluster.wait_new_master_at(&[1, 2], old, TIMEOUT)?;
            if cluster.node_mut(0)?.is_running() {
                cluster.node_mut(0)?.process()?.kill9()?;
            }
            cluster.node_mut(0)?.start()?;
            cluster.server_at_mut(old)?.restart()?;
            cluster.wait_ready()?;
            ensure!(cluster.master_port()? == new, "the master was changed once more");
            Ok(())
        });
    }
}
