//! Tests `--handover`, with which a new proxy takes over the ports of a running one.

use std::os::unix::net::UnixListener;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use anyhow::{Result, ensure};
use integration::harness::proxy::Proxy;
use integration::harness::resp::{Client, Value};
use integration::harness::sentinel::{GROUP, Program};

use crate::group::with_async;
use crate::proxy_moves::{await_blocked, blocked_client};
use crate::{TIMEOUT, contains, wait, words};

#[test]
fn ten_restarts_refuse_no_client() {
    with_async(|group| {
        let replicas = group.world.port()?;
        let mut proxy = Proxy::start(
            &group.sentinels,
            &format!("--handover socket --grace 60 --replica-listen {replicas}"),
        )?;
        let (port, is_done) = (proxy.port(), AtomicBool::new(false));
        let connect_for_each_command = || -> Result<i64> {
            let mut count = 0;
            while !is_done.load(SeqCst) {
                count += 1;
                ensure!(Client::connect(port, TIMEOUT)?.command(&["INCR", "n"])? == Value::Int(count));
                contains(Client::connect(replicas, TIMEOUT)?.command(&["PING"])?, "PONG")?;
            }
            Ok(count)
        };
        let restart = |_| {
            let mut worker = blocked_client(&proxy, "BLPOP jobs 0")?;
            await_blocked(group, 1)?;
            let mut old = proxy.start_successor()?;
            wait("the old proxy drains", || {
                let log = proxy.log();
                ensure!(
                    log.lines().any(
                        |line| line.starts_with(&format!("{}:", old.id())) && line.contains("taken over")
                    ),
                    "{log}"
                );
                Ok(())
            })?;
            proxy.session()?.command(&words("RPUSH jobs job"))?;
            contains(worker.read()?, "job")?;
            ensure!(old.wait_exit(TIMEOUT)?.success());
            proxy.await_page("/readyz", 200, "forwarding")
        };
        std::thread::scope(|scope| {
            let client = scope.spawn(connect_for_each_command);
            let restarts = (0..10).try_for_each(restart);
            is_done.store(true, SeqCst);
            ensure!(client.join().unwrap()? > 10);
            restarts
        })
    });
}

#[test]
fn an_unrelated_or_broken_proxy_takes_nothing_over() {
    with_async(|group| {
        let (unused, file) = (group.world.port()?, group.world.servers[0].file());
        let handover = format!("--handover {}/socket", group.world.base().display());
        let mut proxy = Proxy::start(&group.sentinels, &handover)?;
        let port = proxy.port();
        for (line, complaint) in [
            (format!("{GROUP} {port}"), "cannot listen"),
            (format!("{GROUP} {port} {handover}2"), "cannot listen"),
            (format!("other {port} {handover} --detach"), "another master"),
            (
                format!("{GROUP} {} {handover}", group.world.port()?),
                "listens on",
            ),
            (
                format!("{GROUP} {port} --handover {}", file.display()),
                "not a socket",
            ),
            (
                format!("{GROUP} {port} {handover}"),
                "the running proxy continues",
            ),
        ] {
            proxy.session()?;
            let line = format!("proxy {line} --sentinel 127.0.0.1:{unused}");
            let output = Command::new(Program::ours()?).args(words(&line)).output()?;
            ensure!(!output.status.success(), "{line}");
            contains(String::from_utf8(output.stderr)?, complaint)?;
        }
        // A killed proxy leaves its socket's file behind.
        proxy.process.kill9()?;
        proxy.start_successor()?;
        proxy.await_metric("ready 1")
    });
}

/// systemd waits for a service to stop only if its main process was systemd's child when it was declared.
#[test]
fn a_detached_proxy_is_no_child_of_the_command_that_waits_for_it() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let predecessor = UnixListener::bind(folder.path().join("socket"))?;
    predecessor.set_nonblocking(true)?;
    let command = Command::new(Program::ours()?)
        .args(words(
            "proxy m 127.0.0.1:1 --handover socket --detach --sentinel 127.0.0.1:2",
        ))
        .current_dir(&folder)
        .stderr(Stdio::piped())
        .spawn()?;
    let (connection, _) = wait("the proxy asks for the sockets", || Ok(predecessor.accept()?))?;
    let proxy = rustix::net::sockopt::socket_peercred(&connection)?.pid;
    let status = std::fs::read_to_string(format!("/proc/{}/status", proxy.as_raw_nonzero()))?;
    let is_child = status.contains(&format!("PPid:\t{}\n", command.id()));
    drop(connection);
    let output = command.wait_with_output()?;
    ensure!(!is_child && !output.status.success(), "{status}");
    contains(String::from_utf8(output.stderr)?, "the proxy did not start")
}
