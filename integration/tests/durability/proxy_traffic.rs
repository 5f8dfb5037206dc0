//! The proxy passes any traffic unchanged, in bounded memory.

use std::io::Read;
use std::net::Shutdown;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::resp::{Client, Value, encode};
use integration::harness::wait::holds_for;

use crate::group::{Group, with_async, with_sync};
use crate::words;
use integration::harness::proxy::Proxy;

/// Each step has a client index, a request and the expected reply. An empty request or reply is skipped.
const DIALOGUE: &[(usize, &str, &str)] = &[
    (0, "MULTI", "+OK"),
    (0, "INCR n", "+QUEUED"),
    (0, "EXEC", "[:1]"),
    (0, "WATCH n", "+OK"),
    (1, "INCR n", ":2"),
    (0, "MULTI", "+OK"),
    (0, "EXEC", "(nil)"),
    (0, "BLPOP jobs 0", ""),
    (1, "RPUSH jobs a", ":1"),
    (0, "", r#"["jobs", "a"]"#),
    (0, "EVAL return(redis.call('INCR',KEYS[1])) 1 n", ":3"),
    (0, "CLIENT REPLY SKIP", ""),
    (0, "INCR n", ""),
    (0, "INCR n", ":5"),
    (0, "SELECT 1", "+OK"),
    (0, "EXISTS n", ":0"),
    (1, "EXISTS n", ":1"),
    (0, "SUBSCRIBE news", r#"["subscribe", "news", :1]"#),
    (1, "PUBLISH news hello", ":1"),
    (0, "", r#"["message", "news", "hello"]"#),
    (1, "QUIT", "+OK"),
];

fn passes_unchanged(group: &mut Group) -> Result<()> {
    let proxy = Proxy::start(&group.sentinels, "")?;
    let mut clients = [proxy.session()?, proxy.session()?];
    for (client, line, expected) in DIALOGUE {
        if !line.is_empty() {
            clients[*client].send(&words(line))?;
        }
        if !expected.is_empty() {
            let reply = clients[*client].read()?.to_string();
            ensure!(reply == *expected, "{line} was answered {reply}");
        }
    }
    let mut client = proxy.session()?;
    let large = (0..100_000)
        .map(|number| number.to_string())
        .collect::<Vec<_>>()
        .join("\r\n");
    ensure!(
        client.command(&["ECHO", &large])?.text()? == large,
        "a large value was changed"
    );
    // Inline commands and RESP3, up to the server's last bytes.
    client.send_raw(b"HELLO 3\r\nGET absent\r\nQUIT\r\n")?;
    let mut rest = String::new();
    client.handle()?.read_to_string(&mut rest)?;
    ensure!(rest.starts_with('%') && rest.ends_with("_\r\n+OK\r\n"), "{rest}");

    let mut half_closed = proxy.session()?;
    half_closed.send(&["INCR", "n"])?;
    half_closed.handle()?.shutdown(Shutdown::Write)?;
    ensure!(half_closed.read()? == Value::Int(6));
    Ok(())
}

#[test]
fn stateful_commands_pass_without_barriers() {
    with_async(passes_unchanged);
}

#[test]
fn stateful_commands_pass_with_barriers() {
    with_sync(|group, _| passes_unchanged(group));
}

#[test]
fn a_large_value_is_never_whole_in_the_proxy() {
    with_async(|group| {
        // Redis itself stalls while it copies such a value.
        group
            .sentinel_cmd("SET", "down-after-milliseconds 30000")?
            .text()?;
        let proxy = Proxy::start(&group.sentinels, "")?;
        let (mut client, value) = (proxy.session()?, "x".repeat(100 << 20));
        let peak_kib = || {
            let status = std::fs::read_to_string(format!("/proc/{}/status", proxy.process.id())).unwrap();
            let line = status.lines().find(|line| line.starts_with("VmHWM")).unwrap();
            words(line)[1].parse::<u64>().unwrap()
        };
        let before = peak_kib();
        ensure!(client.command(&["ECHO", &value])?.text()? == value);
        ensure!(client.command(&["EVAL", "return #ARGV[1]", "0", &value])? == Value::Int(100 << 20));
        ensure!(
            peak_kib() < before + (16 << 10),
            "{} KiB after {before}",
            peak_kib()
        );
        Ok(())
    });
}

#[test]
fn slow_readers_on_a_busy_proxy_take_bounded_memory() {
    const REPLIES: usize = 256;
    with_sync(|group, [master, ..]| {
        let proxy = Proxy::start(&group.sentinels, "")?;
        let value = "x".repeat(100_000);
        group.server_cmd(master, &format!("SET large {value}"))?;
        let sessions = |count| {
            (0..count)
                .map(|_| proxy.session())
                .collect::<Result<Vec<Client>>>()
        };
        let (mut slow, mut busy) = (sessions(8)?, sessions(50)?);
        let limit = proxy.process.resident_bytes().unwrap() + (16 << 20);
        for client in &mut slow {
            client.send_raw(&encode(&["GET", "large"]).repeat(REPLIES))?;
            client.read()?;
        }
        let batch = encode(&["INCR", "busy"]).repeat(100);
        holds_for(
            "200 MB of unread replies stay out of the proxy",
            Duration::from_secs(5),
            || {
                busy.iter_mut().try_for_each(|client| client.send_raw(&batch))?;
                for client in &mut busy {
                    (0..100).try_for_each(|_| client.read()?.text().map(drop))?;
                }
                ensure!(proxy.process.resident_bytes().unwrap() < limit);
                Ok(())
            },
        )?;
        for _ in 1..REPLIES {
            ensure!(slow[0].read()?.text()? == value, "a reply was changed");
        }
        ensure!(group.world.nodes.iter().all(|node| node.logged("+sdown") == 0));
        proxy.await_page("/metrics", 200, "barriers_total{result=\"confirmed\"}")
    });
}
