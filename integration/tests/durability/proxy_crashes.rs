//! Kills each participant at each step of a switchover. The proxy must never repeat a command or mix up replies.

use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering::SeqCst};

use anyhow::{Result, bail, ensure};
use integration::harness::resp::{Client, Value, encode};
use integration::harness::time::pause_ms;

use crate::group::{Group, with_servers};
use crate::network::RoleChange;
use crate::proxy_moves::{begin_slow_hold, start_proxy};
use crate::{TIMEOUT, wait};

const APPEND: &str = "redis.call('RPUSH', KEYS[1], ARGV[1]) return ARGV[1]";
const CLIENTS: usize = 4;

#[derive(Clone, Copy, PartialEq)]
enum Victim {
    FailoverLeader,
    Proxy,
    OldMaster,
    NewMaster,
}

#[derive(Default)]
struct Load {
    /// The current port of each proxy. A restarted proxy gets a new one.
    ports: [AtomicU16; 2],
    /// The number of correct replies that each client has received.
    answered: [AtomicU64; CLIENTS],
    is_over: AtomicBool,
}

impl Load {
    /// Appends numbers in pipelines, and never sends one twice. Half of the clients also block.
    fn run(&self, index: usize) -> Result<()> {
        let (key, mut numbers) = (format!("log:{index}"), 0..);
        while !self.is_over.load(SeqCst) {
            pause_ms(20);
            let Ok(mut client) = Client::connect(self.ports[index % 2].load(SeqCst), TIMEOUT) else {
                continue;
            };
            'connected: while !self.is_over.load(SeqCst) {
                let batch: Vec<String> = numbers
                    .by_ref()
                    .take(3)
                    .map(|number: u64| number.to_string())
                    .collect();
                let mut requests: Vec<u8> = batch
                    .iter()
                    .flat_map(|number| encode(&["EVAL", APPEND, "1", &key, number]))
                    .collect();
                let mut expected: Vec<Value> = batch
                    .into_iter()
                    .map(|number| Value::Bulk(number.into()))
                    .collect();
                if index >= 2 {
                    requests.extend(encode(&["BLPOP", "nothing", "0.05"]));
                    expected.push(Value::Null);
                }
                let _ = client.send_raw(&requests);
                for expected in expected {
                    match client.read() {
                        Ok(reply) if reply == expected => self.answered[index].fetch_add(1, SeqCst),
                        Ok(Value::Error(_)) | Err(_) => break 'connected,
                        Ok(reply) => bail!("{key}: expected {expected}, but received {reply}"),
                    };
                }
                pause_ms(3);
            }
        }
        Ok(())
    }

    fn await_progress(&self) -> Result<()> {
        let before = self.answered.each_ref().map(|count| count.load(SeqCst));
        wait("every client gets replies", || {
            ensure!(
                self.answered
                    .iter()
                    .zip(before)
                    .all(|(count, before)| count.load(SeqCst) > before + 8)
            );
            Ok(())
        })
    }
}

fn expect_no_repeats(group: &mut Group) -> Result<()> {
    let master = group.master()?;
    for index in 0..CLIENTS {
        let log = group.world.servers[master].command(&["LRANGE", &format!("log:{index}"), "0", "-1"])?;
        let numbers = log
            .array()?
            .iter()
            .map(|number| Ok(number.text()?.parse()?))
            .collect::<Result<Vec<u64>>>()?;
        let repeat = numbers.windows(2).find(|pair| pair[0] >= pair[1]);
        ensure!(
            !numbers.is_empty() && repeat.is_none(),
            "client {index}: {repeat:?}"
        );
    }
    Ok(())
}

fn kill_at_each_step(group: &mut Group, load: &Load, victim: Victim) -> Result<()> {
    let mut proxies = [start_proxy(group, "")?, start_proxy(group, "")?];
    for step in [
        // The hold of the proxies' clients, which comes before these commands.
        None,
        Some(RoleChange::Pause),
        Some(RoleChange::Promote),
        Some(RoleChange::Park),
    ] {
        (0..2).for_each(|index| load.ports[index].store(proxies[index].port(), SeqCst));
        load.await_progress()?;
        let old = group.await_ready()?;
        let new = (old + 1) % 3;
        let (leader, _silent) = match step {
            None => (0, Some(begin_slow_hold(group, new)?)),
            Some(step) => {
                group.delay.arm(step);
                wait("the switchover is accepted", || {
                    group
                        .sentinel_cmd("FAILOVER", &format!("TO {}", group.host_port(new)))?
                        .text()
                })?;
                (
                    wait("the step is reached", || {
                        group.delay.sentinel().ok_or(anyhow::anyhow!("not yet"))
                    })?,
                    None,
                )
            }
        };
        let server = if victim == Victim::OldMaster { old } else { new };
        match victim {
            Victim::FailoverLeader => group.world.nodes[leader].kill()?,
            Victim::Proxy => proxies[0].process.kill9()?,
            Victim::OldMaster | Victim::NewMaster => group.kill(server)?,
        }
        group.delay.deliver();
        match victim {
            // The proxies must release their clients even though the failover leader is dead.
            Victim::FailoverLeader => load
                .await_progress()
                .and_then(|()| group.world.start_nodes(&[leader]))?,
            Victim::Proxy => {
                proxies[0] = start_proxy(group, "")?;
                load.ports[0].store(proxies[0].port(), SeqCst);
            }
            Victim::OldMaster | Victim::NewMaster => group.start_parked(server)?,
        }
        group.await_ready()?;
        load.await_progress()?;
        expect_no_repeats(group)?;
    }
    Ok(())
}

fn survives(victim: Victim) {
    for durability in ["async", "sync"] {
        with_servers(|group| {
            group.start_sentinels(durability)?;
            let load = &Load::default();
            std::thread::scope(|scope| {
                let clients: Vec<_> = (0..CLIENTS)
                    .map(|index| scope.spawn(move || load.run(index)))
                    .collect();
                let outcome = kill_at_each_step(group, load, victim);
                load.is_over.store(true, SeqCst);
                clients
                    .into_iter()
                    .try_for_each(|client| client.join().unwrap())
                    .and(outcome)
            })
        });
    }
}

#[test]
fn the_leader_dies() {
    survives(Victim::FailoverLeader);
}

#[test]
fn a_proxy_dies() {
    survives(Victim::Proxy);
}

#[test]
fn the_old_master_dies() {
    survives(Victim::OldMaster);
}

/// A restarted master is replaced only within `data-grace`, which the fixture shortens to one second.
const DEFAULT_GRACE: &str = "data-grace 30000";

#[test]
fn an_old_master_that_returns_empty_during_the_promotion_is_not_restored() {
    crate::group::with_async(|group| {
        group.sentinel_cmd("SET", DEFAULT_GRACE)?.text()?;
        group.server_cmd(0, "SET key kept")?;
        group.await_ready()?;
        wait("the key is replicated", || {
            crate::contains(group.server_cmd(1, "GET key")?, "kept")
        })?;
        let reached = |group: &Group| {
            wait("the step is reached", || {
                group.delay.sentinel().ok_or(anyhow::anyhow!("not yet"))
            })
        };
        group.delay.arm(RoleChange::Pause);
        group
            .sentinel_cmd("FAILOVER", &format!("TO {}", group.host_port(1)))?
            .text()?;
        reached(group)?;
        group.kill(0)?;
        group.delay.arm(RoleChange::Promote);
        let leader = reached(group)?;
        group.start_parked(0)?;
        wait("the restart is seen", || {
            crate::contains(group.world.nodes[leader].log(), "+reboot master")
        })?;
        group.delay.deliver();
        let master = group.await_ready()?;
        crate::contains(group.server_cmd(master, "GET key")?, "kept")
    });
}

#[test]
fn an_old_master_that_returns_empty_is_replaced_while_its_last_command_is_unanswered() {
    returns_empty_before_the_switch(|group| group.start(0, None, ""));
}

#[test]
fn an_empty_old_master_is_replaced_although_the_other_replica_has_copied_it() {
    returns_empty_before_the_switch(|group| {
        group.relays[0].cut(&crate::network::SENTINELS);
        group.start(0, None, "")?;
        wait("the other replica is empty", || {
            crate::contains(group.server_cmd(0, "INFO replication")?, "state=online")
        })?;
        group.relays[0].heal();
        Ok(())
    });
}

fn returns_empty_before_the_switch(restart: impl Fn(&mut Group) -> anyhow::Result<()> + Sync) {
    crate::group::with_async(|group| {
        group.sentinel_cmd("SET", DEFAULT_GRACE)?.text()?;
        group
            .sentinel_cmd("SET", "down-after-milliseconds 30000")?
            .text()?;
        group.server_cmd(0, "SET key kept")?;
        group.await_ready()?;
        group.delay.arm(RoleChange::Park);
        group
            .sentinel_cmd("FAILOVER", &format!("TO {}", group.host_port(1)))?
            .text()?;
        wait("the master is told to step down", || {
            group.delay.sentinel().ok_or(anyhow::anyhow!("not yet"))
        })?;
        group.kill(0)?;
        restart(group)?;
        group.await_master(|master| master == 1)?;
        group.delay.deliver();
        group.await_ready()?;
        (0..3).try_for_each(|server| {
            wait("the key is on every server", || {
                crate::contains(group.server_cmd(server, "GET key")?, "kept")
            })
        })
    });
}

#[test]
fn the_new_master_dies() {
    survives(Victim::NewMaster);
}
