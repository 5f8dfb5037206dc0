//! Idle connections, unfinished headers and endless bodies on the admin port must not affect clients, probes or
//! failovers, even under a low limit of open files.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::cli::{TOKEN, options};
use integration::harness::http::get;
use integration::harness::time::{ms_since, now};
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, latency, runs, scenario};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit, setrlimit};

const TIMEOUT: Duration = Duration::from_secs(20);
/// The default limit of open files on many systems.
const DESCRIPTORS: u64 = 1_024;
/// The number of idle connections to open, which exceeds `DESCRIPTORS`.
fn idle_count() -> usize {
    runs(1_500, 5_000)
}

const MIB: u64 = 1024 * 1024;

fn connect(port: u16) -> Result<TcpStream> {
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    let stream = TcpStream::connect_timeout(&address, Duration::from_secs(5)).context("connect")?;
    let timeout = Some(Duration::from_secs(5));
    stream.set_read_timeout(timeout).context("timeout")?;
    stream.set_write_timeout(timeout).context("timeout")?;
    Ok(stream)
}

/// Raises this process's limit of open files to fit the idle connections. Returns whether the limit suffices.
fn raise_file_limit() -> Result<bool> {
    let wanted = u64::try_from(idle_count())? + 200;
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: Some(wanted),
        maximum: limit.maximum.map(|maximum| maximum.max(wanted)),
    };
    Ok(limit.current.is_none_or(|current| current >= wanted) || setrlimit(Resource::Nofile, raised).is_ok())
}

fn limit_descriptors(cluster: &mut Cluster, index: usize) -> Result<()> {
    let pid = i32::try_from(cluster.node_mut(index)?.process()?.id())?;
    let limit = Rlimit {
        current: Some(DESCRIPTORS),
        maximum: Some(DESCRIPTORS),
    };
    prlimit(Pid::from_raw(pid), Resource::Nofile, limit).context("prlimit")?;
    Ok(())
}

fn open_files(pid: u32) -> Result<usize> {
    let listed = std::fs::read_dir(format!("/proc/{pid}/fd")).context("no /proc")?;
    Ok(listed.count())
}

fn expect_served(cluster: &mut Cluster, index: usize, when: &str) -> Result<()> {
    let node = cluster.node_mut(index)?;
    let files = open_files(node.process()?.id())?;
    ensure!(files < 400, "{when}: node {index} has {files} files open");
    let start = now();
    let reply = node.command(&["PING"])?.text()?;
    ensure!(reply == "PONG", "{when}: PING was answered {reply}");
    let (status, body) = get(node.admin_port(), "/healthz")?;
    ensure!(status == 200, "{when}: /healthz was answered {status}: {body}");
    let took = ms_since(start);
    println!("{when}: {files} files open, PING and /healthz answered in {took:.1} ms");
    latency::check("PING and /healthz beside idle admin connections", took, 1000.0)?;
    Ok(())
}

#[test]
fn large_requests_are_refused_before_they_are_read() {
    let name = "large_requests_are_refused_before_they_are_read";
    let mut options = ClusterOptions {
        sentinels: 1,
        replicas: 0,
        ..options()
    };
    options.settings.odown_quorum = 1;
    scenario(name, options, |cluster| {
        cluster.require_ours();
        limit_descriptors(cluster, 0)?;
        let node = cluster.node_mut(0)?;
        let admin = node.admin_port();
        let memory = |node: &mut integration::harness::Daemon| -> Result<u64> {
            node.process()?.resident_bytes().context("no /proc")
        };
        let before = memory(node)?;
        let head = format!("Host: 127.0.0.1\r\nConnection: close\r\nAuthorization: Bearer {TOKEN}\r\n");
        for (request, expected) in [
            (
                format!("POST /v1/members/found HTTP/1.1\r\n{head}Content-Length: 1000000000\r\n\r\n"),
                "413",
            ),
            (
                format!("POST /v1/apply HTTP/1.1\r\n{head}Content-Length: 1000000000\r\n\r\n"),
                "413",
            ),
            (
                format!("POST /v1/apply HTTP/1.1\r\n{head}Content-Length: 20000000\r\n\r\n")
                    + &"#".repeat(20_000_000),
                "413",
            ),
            (
                format!(
                    "GET /healthz HTTP/1.1\r\n{head}X: {}\r\n\r\n",
                    "x".repeat(100_000)
                ),
                "431",
            ),
        ] {
            let mut stream = connect(admin)?;
            stream
                .write_all(request.as_bytes())
                .context("the connection was reset")?;
            let mut answer = [0; 12];
            stream.read_exact(&mut answer).context("no answer")?;
            let answer = String::from_utf8_lossy(&answer).into_owned();
            ensure!(answer.ends_with(expected), "{answer} instead of {expected}");
        }
        expect_endless_body_refused(admin, &format!("POST /v1/members/found HTTP/1.1\r\n{head}"))?;
        expect_endless_body_refused(admin, "POST /v1/apply HTTP/1.1\r\nHost: 127.0.0.1\r\n")?;
        let grown = memory(node)?.saturating_sub(before);
        println!("the node grew by {} kB", grown / 1024);
        ensure!(grown < 16 * MIB, "the node grew by {grown} bytes");
        expect_endless_body_refused(admin, &format!("POST /v1/apply HTTP/1.1\r\n{head}"))
    });
}

/// Checks that a client that sends an endless chunked body is disconnected.
fn expect_endless_body_refused(admin: u16, head: &str) -> Result<()> {
    let mut stream = connect(admin)?;
    stream.write_all(format!("{head}Transfer-Encoding: chunked\r\n\r\n").as_bytes())?;
    let chunk = [b"10000\r\n".as_slice(), &vec![b'x'; 0x1_0000], b"\r\n"].concat();
    let sent = (0..16_000)
        .take_while(|_| stream.write_all(&chunk).is_ok())
        .count();
    println!("cut off after {sent} chunks of 64 kB");
    ensure!(sent < 16_000, "1 GB was taken");
    Ok(())
}

mod needs_descriptors {
    use super::*;

    #[test]
    fn idle_admin_connections_do_not_affect_clients_or_failovers() {
        let name = "idle_admin_connections_do_not_affect_clients_or_failovers";
        scenario(name, ClusterOptions::default(), |cluster| {
            cluster.require_ours();
            ensure!(
                raise_file_limit()?,
                "this test needs more descriptors: raise ulimit -n"
            );
            let mut idle = Vec::new();
            for index in 0..cluster.nodes.len() {
                limit_descriptors(cluster, index)?;
            }
            // The Raft leader will carry out the failover.
            let flooded = cluster.raft_leader()?;
            let mut events = cluster.events()?;
            let admin = cluster.node(flooded)?.admin_port();
            while idle.len() < idle_count() {
                let mut stream = connect(admin)?;
                if idle.len() % 2 == 0 {
                    // Half of the connections start a request and never finish it. The node may have evicted them already.
                    let _ = stream.write_all(b"GET /v1/status HTTP/1.1\r\nHost: 127");
                }
                idle.push(stream);
            }
            expect_served(cluster, flooded, "beside idle connections")?;
            let down = events.first(|event| event.name == "+sdown");
            ensure!(down.is_none(), "probes were held up: {down:?}");
            let (old, killed) = (cluster.master_port()?, now());
            cluster.server_at_mut(old)?.process()?.kill9()?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            let took = ms_since(killed);
            println!(
                "failover {old} -> {new} after {took:.0} ms, beside {} connections",
                idle.len()
            );
            let down_after_ms = cluster.options().settings.down_after_ms as f64;
            latency::check(
                "failover beside idle admin connections",
                took,
                down_after_ms + 1000.0,
            )?;
            expect_served(cluster, flooded, "after the failover")?;
            // Connections that were not evicted are eventually closed too.
            wait_for("idle connections are closed", TIMEOUT, || {
                let mut last = idle.last().context("none")?;
                last.set_read_timeout(Some(Duration::from_millis(100)))?;
                let mut rest = Vec::new();
                last.read_to_end(&mut rest).context("it is open")?;
                Ok(())
            })
        });
    }
}
