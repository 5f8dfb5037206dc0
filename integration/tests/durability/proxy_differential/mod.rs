//! Compares the proxy with Redis itself. Each generated session runs against a control server, and through the proxy while the
//! master changes. The replies must be equal up to a close. Without a close, the data must be equal too.

mod handover;
mod player;
mod session;

use std::ops::Range;
use std::path::Path;
use std::sync::atomic::Ordering::SeqCst;

use anyhow::{Context, Result, bail, ensure};
use integration::harness::proxy::Proxy;
use integration::harness::time::pause_ms;
use integration::harness::{Daemon, redis};
use simulator::rng::Rng;

use crate::group::{Group, installed, is_redis_6, with_program};
use crate::proxy_moves::start_proxy;
use crate::{wait, words};
use player::Side;
use session::Session;

/// The number of concurrent sessions. Newer servers cache only 500 `EVAL` scripts, and all of theirs must fit.
const CONCURRENT: u64 = 200;
const LIBRARY: &str = "#!lua name=library
    redis.register_function('add', function(keys) return redis.call('INCR', keys[1]) end)
    redis.register_function('fail', function(keys) redis.call('INCR', keys[1]) error('failed') end)";

#[test]
fn sessions_get_the_replies_of_redis_under_async() {
    compare(&redis::program().unwrap(), "async", 0..60);
}

#[test]
fn sessions_get_the_replies_of_redis_under_sync() {
    compare(&redis::program().unwrap(), "sync", 60..120);
}

#[test]
#[ignore = "needs tools/install-servers; make proxy-test runs it"]
fn two_thousand_sessions_get_the_replies_of_each_redis_version() {
    compare(&installed("redis-6.2"), "async", 0..2_000);
    for version in ["redis-7.0", "redis-8"] {
        compare(&installed(version), "async", 0..1_000);
        compare(&installed(version), "sync", 1_000..2_000);
    }
}

#[test]
#[ignore = "needs tools/install-servers; make proxy-test runs it"]
fn two_thousand_sessions_get_the_replies_of_valkey() {
    compare(&installed("valkey-9"), "async", 0..1_000);
    compare(&installed("valkey-9"), "sync", 1_000..2_000);
}

#[derive(Debug, Default)]
struct Tally {
    /// Sessions that the proxy closed before their last reply.
    closed: u64,
    switchovers: u64,
    /// Switchovers that were accepted but did not change the master.
    aborted: u64,
}

fn compare(program: &Path, durability: &str, seeds: Range<u64>) {
    with_program(program, &|group| {
        let control = prepare_servers(group)?;
        group.start_sentinels(durability)?;
        let (mut proxy, mut tally) = (start_proxy(group, "")?, Tally::default());
        for first in seeds.clone().step_by(CONCURRENT as usize) {
            group.await_ready()?;
            proxy.session()?.command(&["SCRIPT", "FLUSH"])?.text()?;
            let seeds = first..seeds.end.min(first + CONCURRENT);
            round(group, &mut proxy, &control, seeds, &mut tally).with_context(|| proxy.log())?;
        }
        wait("every close has a reason", || {
            ensure!(
                proxy.total("dropped_total")? >= tally.closed,
                "{tally:?} {:?}",
                proxy.dropped()
            );
            Ok(())
        })?;
        let (moved, dropped) = (proxy.total("moved_total")?, proxy.dropped()?);
        println!(
            "{durability}, seeds {seeds:?}: {moved} moves, {tally:?}, {}",
            dropped.join(" ")
        );
        for reason in dropped.iter().filter_map(|sample| sample.split('"').nth(1)) {
            let manual = include_str!("../../../../docs/PROXY.md");
            ensure!(
                manual.contains(&format!("`{reason}`")),
                "the manual lacks {reason}"
            );
        }
        // A proxy that closed every connection would show no difference either.
        let sessions = seeds.end - seeds.start;
        ensure!(
            moved * 2 > sessions && tally.closed < sessions,
            "too few connections have moved"
        );
        Ok(())
    });
}

/// Returns the control server.
fn prepare_servers(group: &mut Group) -> Result<Daemon> {
    let port = group.world.port()?;
    let mut control = Daemon::prepare(
        "control",
        group.world.base(),
        &group.server_program,
        ("127.0.0.1", port),
    )?;
    control.write(&format!(
        "bind 127.0.0.1\nport {port}\nlogfile process.log\nsave \"\"\n"
    ))?;
    control.start()?;
    for server in group.world.servers.iter().chain([&control]) {
        server.expect_ok(&words("ACL SETUSER app on >secret +@all ~* &*"))?;
        server.expect_ok(&words(
            "ACL SETUSER limited on >secret +@all ~* &* -client -select -script -multi -incrby",
        ))?;
        if server.role()? == "master" && !is_redis_6(server.program())? {
            server.ask(&["FUNCTION", "LOAD", LIBRARY])?;
        }
    }
    Ok(control)
}

fn round(
    group: &mut Group,
    proxy: &mut Proxy,
    control: &Daemon,
    seeds: Range<u64>,
    tally: &mut Tally,
) -> Result<()> {
    let direct = &Side {
        port: control.port(),
        servers: vec![control.port()],
        has_pauses: false,
        connected: 0.into(),
    };
    let proxied = &Side {
        port: proxy.port(),
        servers: group.world.servers.iter().map(Daemon::port).collect(),
        has_pauses: true,
        connected: 0.into(),
    };
    let is_valkey = control.program().to_string_lossy().contains("valkey");
    let mut rng = Rng::new(seeds.start);
    std::thread::scope(|scope| {
        let start = |seed| {
            scope.spawn(move || {
                let mut session = Session::draw(seed);
                if is_valkey {
                    session.cut_only_first_requests();
                }
                was_closed(&session, direct, proxied).with_context(|| format!("seed {seed}"))
            })
        };
        let sessions: Vec<_> = seeds.map(start).collect();
        // On a busy machine the relay takes seconds to accept them, and a switchover would close all that still wait.
        wait("most sessions are connected", || {
            ensure!(proxied.connected.load(SeqCst) * 4 >= sessions.len() * 3);
            Ok(())
        })?;
        let mut is_first = true;
        while !sessions.iter().all(|session| session.is_finished()) {
            pause_ms(rng.range(1_000, 2_000));
            match std::mem::take(&mut is_first) {
                true => group.switch_over().map(|_| tally.switchovers += 1)?,
                false => disturb(group, proxy, &mut rng, tally)?,
            }
        }
        for session in sessions {
            tally.closed += u64::from(session.join().unwrap()?);
        }
        Ok(())
    })
}

/// A switchover, perhaps during a write pause, to a replica that lags, or while the proxy stalls.
/// The chances are out of 10,000.
fn disturb(group: &mut Group, proxy: &mut Proxy, rng: &mut Rng, tally: &mut Tally) -> Result<()> {
    let master = group.await_ready()?;
    let target = (master + rng.pick(&[1, 2])) % 3;
    if rng.chance(3_500) {
        group.server_cmd(target, "CLIENT PAUSE 3000 WRITE")?;
        group.server_cmd(master, "INCR scratch")?;
    }
    if rng.chance(4_000) {
        group.server_cmd(master, &format!("CLIENT PAUSE {} WRITE", rng.range(300, 1_200)))?;
        pause_ms(rng.range(0, 400));
    }
    let is_accepted = group
        .sentinel_cmd("FAILOVER", &format!("TO {}", group.host_port(target)))?
        .is_ok();
    if rng.chance(3_000) {
        pause_ms(rng.range(0, 80));
        proxy.process.freeze()?;
        pause_ms(rng.range(50, 900));
        proxy.process.thaw()?;
    }
    match group.await_ready()? == master {
        true => tally.aborted += u64::from(is_accepted),
        false => tally.switchovers += 1,
    }
    Ok(())
}

/// Plays the session on both sides, and returns whether the proxy closed it early. Fails at the first difference.
fn was_closed(session: &Session, direct: &Side, proxied: &Side) -> Result<bool> {
    let (expected, replies) = (direct.play(session)?, proxied.play(session)?);
    let requests = session.batches.iter().flat_map(|batch| &batch.requests);
    let mut transcript = String::new();
    for (index, (request, reply)) in requests.zip(&replies).enumerate() {
        let request = String::from_utf8_lossy(request);
        let words: Vec<_> = request
            .lines()
            .filter(|line| !line.starts_with(['*', '$']))
            .collect();
        transcript += &format!("{} => {reply}\n", words.join(" "));
        if expected.get(index) != Some(reply) {
            bail!("{transcript}but Redis replies {:?}", expected.get(index));
        }
    }
    if replies.len() < expected.len() {
        return Ok(true);
    }
    let (expected, data) = (direct.data(session)?, proxied.data(session)?);
    ensure!(
        data == expected,
        "{transcript}leaves {data:?} instead of {expected:?}"
    );
    Ok(false)
}
