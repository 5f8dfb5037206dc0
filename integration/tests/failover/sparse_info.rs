//! Missing INFO fields must not disqualify a replica. Pika has no `slave_repl_offset`, and Redis 2.6 also lacks replication
//! IDs. KeyDB's active replicas report `role:active-replica`; see `cycle.rs` for groups without a master.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::Deployment;
use integration::harness::cases::run_cases;
use integration::harness::redis::Access;
use integration::harness::relay::{Relay, Verdict};
use integration::harness::resp::Value;
use integration::harness::wait::wait_for;

const NAME: &str = "mymaster";
const TIMEOUT: Duration = Duration::from_secs(40);
const KEYS: i64 = 100;

/// Substitutions in a server's replies. Both words of a pair have the same length.
type Renames = &'static [(&'static str, &'static str)];

/// Imitates Pika, which reports no replica offset.
const NO_REPLICA_OFFSET: Renames = &[("slave_repl_offset:", "slave_xxxx_offset:")];
/// Imitates Redis 2.6, which reports neither offsets nor replication IDs.
const NO_POSITIONS: Renames = &[
    ("slave_repl_offset:", "slave_xxxx_offset:"),
    ("master_replid", "master_xxxxid"),
    ("master_repl_offset:", "master_xxxx_offset:"),
    ("second_repl_offset:", "second_xxxx_offset:"),
];

/// Applies `renames`, and holds back trailing bytes that may begin a match.
fn rename(bytes: &mut [u8], renames: Renames) -> Verdict {
    let mut withheld = 0;
    for (word, other) in renames
        .iter()
        .map(|(word, other)| (word.as_bytes(), other.as_bytes()))
    {
        while let Some(at) = bytes.windows(word.len()).position(|window| window == word) {
            bytes[at..at + word.len()].copy_from_slice(other);
        }
        withheld = withheld.max(
            (1..word.len())
                .rfind(|count| bytes.ends_with(&word[..*count]))
                .unwrap_or(0),
        );
    }
    Verdict::Forward(bytes.len() - withheld)
}

fn fails_over(world: &mut Deployment, renames: Renames) -> Result<()> {
    let mut relays = Vec::new();
    for number in 0..3 {
        let port = world.port()?;
        let relay = Relay::start(format!("127.0.0.1:{port}"), move |link, bytes| {
            rename(bytes, if link.is_request { &[] } else { renames })
        })?;
        let follow = relays
            .first()
            .map(Relay::port)
            .map_or(String::new(), |master| format!("replicaof 127.0.0.1 {master}\n"));
        let own = relay.port();
        world.server_on(
            port,
            Access::Open,
            &format!("replica-announce-port {own}\n{follow}"),
        )?;
        relays.push(relay);
        ensure!(world.servers.len() == number + 1);
    }
    world.wait_attached(0, 2)?;
    let mut client = world.servers[0].client()?;
    for number in 0..KEYS {
        client.command(&["SET", &format!("data:{number}"), "x"])?;
    }
    ensure!(matches!(client.command(&["WAIT", "2", "10000"])?, Value::Int(2)));
    let master = relays[0].port();
    let mut nodes = Vec::new();
    for _ in 0..2 {
        let own = world.port()?;
        nodes.push(world.node(own, |dir| {
            format!(
                "port {own}\nbind 127.0.0.1\ndir {}\nsentinel monitor {NAME} 127.0.0.1 {master} 2\n\
                 sentinel down-after-milliseconds {NAME} 1000\nsentinel failover-timeout {NAME} 10000\n",
                dir.display()
            )
        })?);
    }
    world.start_nodes(&nodes)?;
    world.wait_info(&nodes, NAME, "status=ok,slaves=2,sentinels=2", TIMEOUT)?;
    wait_for("both act", TIMEOUT, || {
        world.check_enabled_on(&nodes, NAME).map(drop)
    })?;
    world.servers[0].kill()?;
    world.wait_new_master(&nodes, NAME, master, TIMEOUT)?;
    let new = world.nodes[nodes[0]].master_port_of(NAME)?;
    let chosen = relays.iter().position(|relay| relay.port() == new);
    ensure!(chosen.is_some(), "the master is at {new}, which is no relay");
    let size = world.servers[chosen.unwrap_or(0)].command(&["DBSIZE"])?;
    ensure!(matches!(size, Value::Int(KEYS)), "the new master has {size} keys");
    // The old master must return as a replica.
    world.servers[0].start()?;
    wait_for("the former master follows", TIMEOUT, || {
        let info = world.servers[0].info("replication")?;
        let follows = info
            .get("master_port")
            .is_some_and(|port| *port == new.to_string());
        ensure!(
            follows && info.get("master_link_status").is_some_and(|s| s == "up"),
            "{info:?}"
        );
        Ok(())
    })
}

#[test]
fn missing_info_fields_exclude_no_replica() {
    run_cases(
        "missing_info_fields_exclude_no_replica",
        &[
            ("everything_is_said", &|world| fails_over(world, &[])),
            ("no_replica_offset", &|world| fails_over(world, NO_REPLICA_OFFSET)),
            ("no_positions", &|world| fails_over(world, NO_POSITIONS)),
        ],
    );
}
