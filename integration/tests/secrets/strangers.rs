//! A sentinel or a listener without the deployment's secret neither joins nor receives a password.

use anyhow::{Result, ensure};
use integration::harness::Deployment;
use integration::harness::cases::run_case;
use integration::harness::redis::Access;
use integration::harness::wait::wait_for;

use crate::setup::*;

/// The end of the reason with which a sentinel closes the connection of a peer that it has not come to trust.
const DISTRUST: &str = "it is not trusted";

/// Waits until the cluster has dropped the stranger, and searches the stranger's directory.
fn expect_kept_out(world: &Deployment, stranger: usize) -> Result<()> {
    let node = &world.nodes[stranger];
    let has_joined = || anyhow::Ok(world.nodes[0].members()?.members.len() > ALL.len());
    wait_for("the cluster has decided", TIMEOUT, || {
        ensure!(has_joined()? || node.logged(DISTRUST) > 0);
        Ok(())
    })?;
    ensure!(!has_joined()?, "the stranger is a member");
    search(node.dir(), &|_| false)?;
    await_voters(world, &ALL)
}

fn cache(world: &mut Deployment) -> Result<String> {
    let cache = world.server(Access::Open, "")?;
    Ok(format!(
        "sentinel monitor cache 127.0.0.1 {} 2\n",
        world.servers[cache].port()
    ))
}

fn chatting(master: u16) -> String {
    format!(
        "{}sentinel auth-user m chat\nsentinel auth-pass m chat\n",
        monitor(master)
    )
}

/// The stranger runs while the cluster forms, and stays.
fn beside_a_stranger(
    world: &mut Deployment,
    (lines, password): (&str, Option<&str>),
    strangers: &str,
) -> Result<()> {
    three(world, lines, password)?;
    let stranger = sentinel(world, strangers, None)?;
    world.start_nodes(&[stranger])?;
    form(world)?;
    expect_kept_out(world, stranger)
}

#[test]
fn monitoring_the_same_open_cache_earns_no_trust() {
    for password in [Some(REQUIREPASS), None] {
        run_case("monitoring_the_same_open_cache", &|world| {
            let (master, cache) = (servers(world)?, cache(world)?);
            beside_a_stranger(
                world,
                (&format!("{}{cache}", monitor_with_password(master)), password),
                &cache,
            )
        });
    }
}

#[test]
fn a_redis_user_who_may_publish_earns_no_trust() {
    for password in [Some(REQUIREPASS), None] {
        run_case("a_redis_user_who_may_publish", &|world| {
            let master = servers(world)?;
            beside_a_stranger(
                world,
                (&monitor_with_password(master), password),
                &chatting(master),
            )
        });
    }
}

#[test]
fn a_master_that_a_client_has_added_earns_no_trust() {
    run_case("a_master_that_a_client_has_added", &|world| {
        let master = servers(world)?;
        three(world, &monitor_with_password(master), None)?;
        form(world)?;
        let own = world.server(Access::Open, "")?;
        let port = world.servers[own].port().to_string();
        for node in &world.nodes {
            node.request(&["SENTINEL", "MONITOR", "own", "127.0.0.1", &port, "1"])?;
        }
        world.nodes[0].change(&["SENTINEL", "SET", "own", "auth-pass", "mine"])?;
        let stranger = sentinel(
            world,
            &format!("sentinel monitor own 127.0.0.1 {port} 2\nsentinel auth-pass own mine\n"),
            None,
        )?;
        world.start_nodes(&[stranger])?;
        expect_kept_out(world, stranger)
    });
}

#[test]
fn a_stranger_does_not_join_a_cluster_that_recovers() {
    run_case("a_stranger_does_not_join_a_cluster_that_recovers", &|world| {
        let master = servers(world)?;
        three(world, &monitor_with_password(master), Some(REQUIREPASS))?;
        form(world)?;
        let stranger = sentinel(world, &chatting(master), None)?;
        world.start_nodes(&[stranger])?;
        for node in [1, 2] {
            world.nodes[node].kill()?;
            world.nodes[node].wipe()?;
        }
        world.start_nodes(&[1, 2])?;
        await_voters(world, &ALL)?;
        expect_kept_out(world, stranger)
    });
}

/// Every other sentinel reaches the first through a listener, which sees the handshakes and the log.
#[test]
fn a_listener_between_sentinels_sees_no_secret() {
    for password in [Some(REQUIREPASS), None] {
        run_case("a_listener_between_sentinels", &|world| {
            let master = servers(world)?;
            three(world, &monitor_with_password(master), password)?;
            let mut listeners = Vec::new();
            for node in &world.nodes {
                let listener = Listener::start(node.port())?;
                node.write(&format!(
                    "{}sentinel announce-port {}\n",
                    node.text()?,
                    listener.relay.port()
                ))?;
                listeners.push(listener);
            }
            form(world)?;
            listeners
                .iter_mut()
                .try_for_each(|listener| listener.expect_no_secret_with("PEER"))
        });
    }
}

#[test]
fn a_listener_cannot_turn_the_encryption_off() {
    run_case("a_listener_cannot_turn_the_encryption_off", &|world| {
        let master = servers(world)?;
        three(world, &monitor_with_password(master), None)?;
        form(world)?;
        // The request then looks like one of release 0.6.0, and the answer too.
        let mut listener = Listener::altering(world.nodes[0].port(), |bytes| {
            if let Some(at) = bytes.windows(16).position(|window| window == [b'f'; 16]) {
                bytes[at] = b'0';
            }
        })?;
        let lines = format!(
            "{}sentinel peer 127.0.0.1 {}\n",
            monitor_with_password(master),
            listener.relay.port()
        );
        let newcomer = sentinel(world, &lines, None)?;
        world.start_nodes(&[newcomer])?;
        await_log(&world.nodes[newcomer], "both sentinels have TLS")?;
        listener.expect_no_secret_with("+OK")
    });
}
