//! Tests `sentinel rewrite-config yes`: the file is written in Redis Sentinel's format, tracks the cluster's state, and
//! loads both in our node and in the system's `redis-sentinel`.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::Daemon;
use integration::harness::ports::Port;
use integration::harness::process::find_program;
use integration::harness::scenario::require;
use integration::harness::sentinel::GROUP;
use integration::harness::sentinel::Program;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(30);

fn rewriting() -> ClusterOptions {
    let mut options = ClusterOptions::default();
    options.settings.extra = vec![
        "sentinel rewrite-config yes".to_owned(),
        "# an operator's remark".to_owned(),
    ];
    options
}

fn file(node: &Daemon) -> Result<String> {
    std::fs::read_to_string(node.file()).context("no file")
}

fn expect_line(node: &Daemon, line: &str) -> Result<()> {
    let text = file(node)?;
    ensure!(
        text.lines().any(|found| found == line),
        "node {} has no line {line:?}:\n{text}",
        node.index()
    );
    Ok(())
}

/// Retries until the command succeeds, because a cluster on a busy machine may briefly have no Raft leader.
fn retry_until_ok(node: &Daemon, words: &[&str]) -> Result<()> {
    wait_for("the command is done", TIMEOUT, || {
        let reply = node.command(words)?;
        ensure!(reply.is_ok(), "{words:?} was answered {reply}");
        Ok(())
    })
}

/// Waits until every config file lists this master, these replicas and the other sentinels.
fn wait_files_list(cluster: &Cluster, master: u16, replicas: &[u16]) -> Result<()> {
    wait_for("the files say what is", TIMEOUT, || {
        for node in &cluster.nodes {
            expect_line(node, &format!("sentinel monitor {GROUP} 127.0.0.1 {master} 2"))?;
            for replica in replicas {
                expect_line(
                    node,
                    &format!("sentinel known-replica {GROUP} 127.0.0.1 {replica}"),
                )?;
            }
            let text = file(node)?;
            let count = |prefix: &str| text.lines().filter(|line| line.starts_with(prefix)).count();
            ensure!(
                count("sentinel known-replica ") == replicas.len(),
                "other replicas:\n{text}"
            );
            ensure!(count("sentinel known-sentinel ") == 2, "other sentinels:\n{text}");
            expect_line(node, &format!("sentinel myid {}", node.myid()?))?;
        }
        Ok(())
    })
}

fn restart_all(cluster: &mut Cluster) -> Result<()> {
    for node in &mut cluster.nodes {
        node.process()?.terminate()?;
    }
    for node in &mut cluster.nodes {
        node.launch()?;
    }
    for node in &mut cluster.nodes {
        node.wait_ping()?;
    }
    cluster.wait_ready()
}

#[test]
fn the_file_tracks_the_cluster_and_edits_apply_at_the_next_start() {
    let name = "the_file_tracks_the_cluster_and_edits_apply_at_the_next_start";
    scenario(name, rewriting(), |cluster| {
        let ports: Vec<u16> = cluster.servers.iter().map(|server| server.port()).collect();
        let [first, others @ ..] = &ports[..] else {
            anyhow::bail!("no servers");
        };
        wait_files_list(cluster, *first, others)?;
        follows_commands(cluster)?;

        cluster.server_at_mut(*first)?.process()?.kill9()?;
        let new = cluster.wait_new_master(*first, TIMEOUT)?;
        let rest: Vec<u16> = ports.iter().copied().filter(|port| *port != new).collect();
        wait_files_list(cluster, new, &rest)?;
        for node in &cluster.nodes {
            let text = file(node)?;
            ensure!(
                text.contains("# an operator's remark\n"),
                "a remark is gone:\n{text}"
            );
            ensure!(
                !text.contains(&format!("config-epoch {GROUP} 0")),
                "no epoch:\n{text}"
            );
            ensure!(
                node.log_count("Sentinel new configuration saved on disk")? > 1,
                "not said in the log"
            );
        }

        // An edit on most nodes applies to all. Lines that the nodes wrote themselves must not be mistaken for edits.
        for node in &mut cluster.nodes {
            node.process()?.terminate()?;
        }
        let edit = (
            "down-after-milliseconds redis-master-node 1500",
            "down-after-milliseconds redis-master-node 1200",
        );
        cluster.nodes[..2]
            .iter()
            .try_for_each(|node| node.edit(edit.0, edit.1))?;
        for node in &mut cluster.nodes {
            node.launch()?;
        }
        for node in &mut cluster.nodes {
            node.wait_ping()?;
        }
        wait_for("the edit counts everywhere", TIMEOUT, || {
            for node in &cluster.nodes {
                let master = node.master()?;
                let period = master.get("down-after-milliseconds").context("no field")?;
                ensure!(period == "1200" && node.master_port()? == new, "{master:?}");
                expect_line(node, &format!("sentinel {}", edit.1))?;
            }
            Ok(())
        })?;
        wait_files_list(cluster, new, &rest)
    });
}

/// Checks that the files reflect MONITOR, REMOVE, SET, CONFIG SET and FLUSHCONFIG.
fn follows_commands(cluster: &Cluster) -> Result<()> {
    let node = cluster.node(0)?;
    retry_until_ok(
        node,
        &["SENTINEL", "SET", GROUP, "down-after-milliseconds", "1500"],
    )?;
    retry_until_ok(node, &["SENTINEL", "MONITOR", "added", "127.0.0.1", "1", "2"])?;
    retry_until_ok(
        node,
        &[
            "SENTINEL",
            "CONFIG",
            "SET",
            "announce-port",
            &node.port().to_string(),
        ],
    )?;
    expect_line(node, &format!("sentinel announce-port {}", node.port()))?;
    wait_for("the files have followed", TIMEOUT, || {
        for node in &cluster.nodes {
            expect_line(node, &format!("sentinel down-after-milliseconds {GROUP} 1500"))?;
            expect_line(node, "sentinel monitor added 127.0.0.1 1 2")?;
            ensure!(
                !file(node)?.contains("down-after-milliseconds added"),
                "a default was written"
            );
        }
        Ok(())
    })?;
    retry_until_ok(node, &["SENTINEL", "REMOVE", "added"])?;
    retry_until_ok(node, &["SENTINEL", "CONFIG", "SET", "announce-port", "0"])?;
    wait_for("the removed master is gone", TIMEOUT, || {
        for node in &cluster.nodes {
            ensure!(!file(node)?.contains(" added "), "{}", file(node)?);
        }
        Ok(())
    })?;
    ensure!(!file(node)?.contains("announce-port"), "{}", file(node)?);
    // A deleted file is recreated in full.
    let before: BTreeSet<String> = file(node)?.lines().map(str::to_owned).collect();
    std::fs::remove_file(node.file())?;
    retry_until_ok(node, &["SENTINEL", "FLUSHCONFIG"])?;
    let after: BTreeSet<String> = file(node)?.lines().map(str::to_owned).collect();
    ensure!(before == after, "before {before:?}, after {after:?}");
    Ok(())
}

#[test]
fn an_edit_of_a_running_node_is_not_lost_to_a_failover() {
    let name = "an_edit_of_a_running_node_is_not_lost_to_a_failover";
    scenario(name, rewriting(), |cluster| {
        let ports: Vec<u16> = cluster.servers.iter().map(|server| server.port()).collect();
        wait_files_list(cluster, ports[0], &ports[1..])?;
        let line = |ms: u32| format!("sentinel down-after-milliseconds {GROUP} {ms}");
        cluster.nodes[..2]
            .iter()
            .try_for_each(|node| node.edit(&line(1000), &line(1300)))?;
        cluster.server_at_mut(ports[0])?.process()?.kill9()?;
        let new = cluster.wait_new_master(ports[0], TIMEOUT)?;
        wait_for("the node says that its file was edited", TIMEOUT, || {
            let text = cluster.node(0)?.log_messages()?.join("\n");
            ensure!(
                text.contains("was edited while this sentinel was running"),
                "it does not"
            );
            expect_line(cluster.node(0)?, &line(1300))
        })?;
        restart_all(cluster)?;
        wait_for("the edit counts, the failover stays", TIMEOUT, || {
            for node in &cluster.nodes {
                let master = node.master()?;
                let period = master.get("down-after-milliseconds").context("no field")?;
                ensure!(period == "1300" && node.master_port()? == new, "{master:?}");
                expect_line(node, &line(1300))?;
                expect_line(node, &format!("sentinel monitor {GROUP} 127.0.0.1 {new} 2"))?;
            }
            Ok(())
        })
    });
}

/// The lines of a rewritten file, without the parts that always differ between the two programs.
fn comparable(text: &str) -> BTreeSet<String> {
    // Drop the values of epochs and IDs, and our own directives.
    const CUT: [&str; 4] = [
        "sentinel myid",
        "sentinel current-epoch",
        "sentinel config-epoch m",
        "sentinel leader-epoch m",
    ];
    // Only Redis Sentinel writes the unchanged default user, which would override a later `requirepass`.
    const OURS: [&str; 3] = ["sentinel rewrite-config", "admin-port", "user default on nopass"];
    let lines = text
        .lines()
        .filter(|line| !OURS.iter().any(|ours| line.starts_with(ours)));
    let normal = |line: &str| {
        let cut = CUT.iter().find(|cut| line.starts_with(**cut));
        cut.map_or(line, |cut| *cut).to_owned()
    };
    lines.map(normal).collect()
}

/// A file with many kinds of directive. Its user has one command rule, because `redis-sentinel` writes several in random order.
fn varied_config(port: u16, dir: &Path, master: u16) -> String {
    format!(
        "# head\nport {port}\nDIR {}\n\n\n# two blank lines above\nsentinel monitor m 127.0.0.1 {master} 1\n\
         SENTINEL down-after-milliseconds m 30000\nsentinel failover-timeout m 60000\n\
         sentinel parallel-syncs m 2\n# remark\nsentinel auth-pass m \"foobared\"\nloglevel NOTICE\nlogfile x.log\n\
         save 3600 1\nmaxclients 5000\nmaxclients 6000\ntcp-keepalive 60\nmaxmemory 1048576\n\
         sentinel announce-ip 127.0.0.1\nsentinel sentinel-pass secret\nsentinel deny-scripts-reconfig yes\n\
         sentinel resolve-hostnames yes\nsentinel rename-command m CONFIG GUESSME\n\
         user spare on >pw ~x* &ch* -@all +ping\nsyslog-ident \"a b\"\nsave 60 5\n# tail\n",
        dir.display()
    )
}

fn compare(master: u16) -> Result<()> {
    let stock = find_program("redis-sentinel").context("redis-sentinel is not installed")?;
    let folder = tempfile::tempdir()?;
    let port = Port::reserve()?;
    let (path, stock_path) = (folder.path().join("ours.conf"), folder.path().join("stock.conf"));
    let text = varied_config(port.number(), folder.path(), master);
    std::fs::write(&stock_path, &text)?;
    let admin = Port::reserve()?;
    let own = format!(
        "{text}sentinel rewrite-config yes\nadmin-port {}\n",
        admin.number()
    );
    std::fs::write(&path, own)?;

    let start = |program: &Path, file: &Path| {
        let args = [file.display().to_string()];
        Daemon::run(program, &args, folder.path(), file.to_path_buf(), port.number())
    };
    let mut theirs = start(&stock, &stock_path)?;
    ensure!(theirs.ask(&["SENTINEL", "FLUSHCONFIG"])? == "OK");
    let expected = theirs.text()?;
    theirs.process().unwrap().terminate()?;
    let mut node = start(&Program::ours().unwrap(), &path)?;
    wait_for("our file is complete", TIMEOUT, || {
        ensure!(node.ask(&["SENTINEL", "FLUSHCONFIG"])? == "OK");
        let written = node.text()?;
        ensure!(
            comparable(&written) == comparable(&expected),
            "only in one of them: {:?}",
            comparable(&written)
                .symmetric_difference(&comparable(&expected))
                .collect::<Vec<_>>()
        );
        Ok(())
    })?;
    node.process().unwrap().terminate()?;

    // Redis Sentinel starts on our file once our own directives are removed.
    let written = std::fs::read_to_string(&path)?;
    let back: String = written
        .lines()
        .filter(|line| !line.contains("rewrite-config") && !line.starts_with("admin-port"))
        .map(|line| format!("{line}\n"))
        .collect();
    std::fs::write(&path, back)?;
    let mut theirs = start(&stock, &path)?;
    let address = theirs.ask(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "m"])?;
    ensure!(address.contains(&master.to_string()), "it names {address}");
    theirs.process().unwrap().terminate()?;
    // Our node starts on the file that Redis Sentinel then rewrote.
    let again = format!(
        "{}sentinel rewrite-config yes\nadmin-port {}\n",
        std::fs::read_to_string(&path)?,
        admin.number()
    );
    std::fs::write(&path, again)?;
    let mut node = start(&Program::ours().unwrap(), &path)?;
    node.process().unwrap().terminate()?;
    Ok(())
}

/// Starts a node in a new mount namespace, after running `script` there. Panics if that is not permitted.
fn start_mounted(folder: &Path, script: &str, port: &Port) -> Result<Daemon> {
    let unshare = require("unshare");
    let probe = std::process::Command::new(&unshare)
        .args(["-m", "sh", "-c", script])
        .current_dir(folder)
        .output()?;
    assert!(
        probe.status.success(),
        "this test needs a mount namespace: {}",
        String::from_utf8_lossy(&probe.stderr)
    );
    let file = folder.join("sentinel.conf");
    let script = format!(
        "{script} && exec {} {}",
        Program::ours()?.display(),
        file.display()
    );
    let args = ["-m", "sh", "-c", &script].map(str::to_owned);
    Daemon::run(
        &unshare,
        &args,
        folder,
        folder.join("mounted.conf"),
        port.number(),
    )
}

fn unjoined_file(folder: &Path, port: &Port, admin: &Port) -> String {
    format!(
        "port {}\ndir {}\nadmin-port {}\nsentinel rewrite-config yes\nlogfile sentinel.log\nsentinel monitor m 127.0.0.1 1 1\n",
        port.number(),
        folder.display(),
        admin.number()
    )
}

#[test]
fn included_lines_are_not_repeated_and_a_failed_write_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let (port, admin) = (Port::reserve().unwrap(), Port::reserve().unwrap());
    let inner = folder.path().join("etc");
    std::fs::create_dir(&inner).unwrap();
    let text = unjoined_file(folder.path(), &port, &admin).replace(
        "sentinel monitor m 127.0.0.1 1 1",
        &format!("include {}/masters.conf", folder.path().display()),
    );
    std::fs::write(
        folder.path().join("masters.conf"),
        "sentinel monitor m 127.0.0.1 1 1\n",
    )
    .unwrap();
    let path = inner.join("sentinel.conf");
    std::fs::write(&path, text).unwrap();
    let args = [path.display().to_string()];
    let start = || {
        Daemon::run(
            &Program::ours().unwrap(),
            &args,
            folder.path(),
            path.clone(),
            port.number(),
        )
        .unwrap()
    };
    let mut node = start();
    wait_for("the file is written", TIMEOUT, || {
        ensure!(node.ask(&["SENTINEL", "FLUSHCONFIG"])? == "OK");
        ensure!(node.text()?.contains("sentinel myid"), "not yet");
        Ok(())
    })
    .unwrap();
    let text = node.text().unwrap();
    assert!(
        !text.contains("sentinel monitor") && !text.contains(" m "),
        "{text}"
    );

    let away = folder.path().join("away");
    std::fs::rename(&inner, &away).unwrap();
    let answer = node.ask(&["SENTINEL", "FLUSHCONFIG"]).unwrap();
    assert_eq!(answer, "-ERR Failed to save config file. Check server logs.");
    let warning =
        "WARNING: Sentinel was not able to save the new configuration on disk!!!: No such file or directory";
    wait_for("the log says so", TIMEOUT, || {
        let log = std::fs::read_to_string(folder.path().join("sentinel.log"))?;
        ensure!(log.contains(warning), "{log}");
        Ok(())
    })
    .unwrap();
    std::fs::rename(&away, &inner).unwrap();
    assert_eq!(node.ask(&["SENTINEL", "FLUSHCONFIG"]).unwrap(), "OK");
    node.process().unwrap().terminate().unwrap();
    let mut node = start();
    assert_eq!(node.ask(&["SENTINEL", "FLUSHCONFIG"]).unwrap(), "OK");
    node.process().unwrap().terminate().unwrap();
}

mod needs_redis_sentinel {
    use super::*;

    #[test]
    fn our_file_has_the_lines_that_redis_sentinel_writes_and_each_loads_the_others() {
        require("redis-sentinel");
        let name = "our_file_has_the_lines_that_redis_sentinel_writes_and_each_loads_the_others";
        let options = ClusterOptions {
            sentinels: 0,
            replicas: 0,
            ..ClusterOptions::default()
        };
        let cluster = Cluster::start_servers(options).unwrap();
        compare(cluster.servers[0].port()).unwrap_or_else(|error| {
            panic!("{error:#}\nREPRODUCE WITH: cargo test --workspace --test config rewrite_config -- {name}")
        });
    }
}

mod needs_root {
    use super::*;

    #[test]
    fn a_file_that_is_a_mount_point_is_written_in_place() {
        let folder = tempfile::tempdir().unwrap();
        let (port, admin) = (Port::reserve().unwrap(), Port::reserve().unwrap());
        let text = unjoined_file(folder.path(), &port, &admin);
        std::fs::write(folder.path().join("sentinel.conf"), "").unwrap();
        std::fs::write(folder.path().join("mounted.conf"), &text).unwrap();
        let script = "mount --bind mounted.conf sentinel.conf";
        let mut node = start_mounted(folder.path(), script, &port).unwrap();
        for ms in [5000, 50_000, 7] {
            wait_for("the setting is taken", TIMEOUT, || {
                let answer =
                    node.ask(&["SENTINEL", "SET", "m", "down-after-milliseconds", &ms.to_string()])?;
                ensure!(answer == "OK", "{answer}");
                Ok(())
            })
            .unwrap();
            assert_eq!(node.ask(&["SENTINEL", "FLUSHCONFIG"]).unwrap(), "OK");
            let text = node.text().unwrap();
            assert!(
                text.contains(&format!("sentinel down-after-milliseconds m {ms}\n")),
                "{text}"
            );
            assert!(!text.contains("#>"), "the journal was left:\n{text}");
        }
        node.process().unwrap().terminate().unwrap();
    }

    #[test]
    fn a_file_that_cannot_be_written_stops_the_start() {
        let folder = tempfile::tempdir().unwrap();
        let (port, admin) = (Port::reserve().unwrap(), Port::reserve().unwrap());
        std::fs::write(
            folder.path().join("sentinel.conf"),
            unjoined_file(folder.path(), &port, &admin),
        )
        .unwrap();
        let script = "mount --bind sentinel.conf sentinel.conf && mount -o remount,ro,bind sentinel.conf";
        match start_mounted(folder.path(), script, &port) {
            Ok(_) => panic!("it started on a file that it cannot write"),
            Err(reason) => assert!(format!("{reason:#}").contains("exit status: 1"), "{reason:#}"),
        }
        let log = std::fs::read_to_string(folder.path().join("sentinel.log")).unwrap_or_default();
        assert!(
            log.contains("Sentinel config file ")
                && log.contains("sentinel.conf is not writable: Read-only file system. Exiting..."),
            "{log}"
        );
    }
}
