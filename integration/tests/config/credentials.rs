//! A restart neither reverts a credential nor locks the sentinels out. `make rotation-test` follows the manual's procedures.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::cases::run_case;
use integration::harness::redis::Access;
use integration::harness::resp::{Client, Credentials};
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, Daemon, Deployment, scenario};

const TIMEOUT: Duration = Duration::from_secs(40);
const WAITS: &str = "and the servers accept the new login";

fn login(password: &str) -> Option<Credentials> {
    Some(Credentials {
        user: None,
        password: password.to_owned(),
    })
}

fn restart_with(node: &mut Daemon, line: &str) -> Result<()> {
    node.kill()?;
    node.write(&format!("{}\n{line}\n", node.text()?))?;
    node.start()
}

fn accepts(node: &Daemon, password: &str) -> Result<bool> {
    Ok(Client::connect(node.port(), TIMEOUT)?
        .command(&["AUTH", password])?
        .is_ok())
}

fn send_to_all(daemons: &[Daemon], words: &[&str]) -> Result<()> {
    daemons.iter().try_for_each(|daemon| daemon.expect_ok(words))
}

fn fails_over(cluster: &mut Cluster) -> Result<()> {
    cluster.wait_ready()?;
    let old = cluster.master_port()?;
    cluster.server_at_mut(old)?.kill()?;
    cluster.wait_new_master(old, TIMEOUT).map(drop)
}

#[test]
fn a_rotated_sentinel_password_survives_a_crash_until_the_file_is_edited() {
    scenario(
        "a_rotated_sentinel_password",
        ClusterOptions::default(),
        |cluster| {
            cluster.require_ours();
            for node in &mut cluster.nodes {
                node.set_credentials(login("old"));
                restart_with(node, "requirepass old")?;
            }
            send_to_all(&cluster.nodes, &["ACL", "SETUSER", "default", ">new"])?;
            send_to_all(
                &cluster.nodes,
                &["SENTINEL", "CONFIG", "SET", "sentinel-pass", "new"],
            )?;
            send_to_all(&cluster.nodes, &["ACL", "SETUSER", "default", "<old"])?;
            cluster
                .nodes
                .iter_mut()
                .for_each(|node| node.set_credentials(login("new")));
            for index in [0, 1, 2, 0] {
                let node = cluster.node_mut(index)?;
                restart_with(node, "")?;
                ensure!(!accepts(node, "old")?, "the old password is back");
                cluster.wait_ready()?;
            }
            fails_over(cluster)?;
            let node = cluster.node_mut(0)?;
            node.set_credentials(login("edited"));
            restart_with(node, "requirepass edited")?;
            ensure!(!accepts(node, "new")?);
            wait_for("the lost change is logged", TIMEOUT, || {
                ensure!(node.logged("no longer applies") == 1, "{}", node.log());
                Ok(())
            })
        },
    );
}

#[test]
fn an_edited_server_password_waits_until_the_servers_accept_it() {
    scenario(
        "an_edited_server_password_waits",
        ClusterOptions::default(),
        |cluster| {
            cluster.require_ours();
            cluster
                .node(0)?
                .expect_ok(&["SENTINEL", "SET", GROUP, "auth-pass", "old"])?;
            send_to_all(&cluster.servers, &["CONFIG", "SET", "masterauth", "old"])?;
            send_to_all(&cluster.servers, &["CONFIG", "SET", "requirepass", "old"])?;
            cluster
                .servers
                .iter_mut()
                .for_each(|server| server.set_credentials(login("old")));
            let changes = |cluster: &Cluster| anyhow::Ok(cluster.node(1)?.logged(" auth-pass ***"));
            let before = wait_for("the first password is applied", TIMEOUT, || {
                ensure!(changes(cluster)? > 0);
                changes(cluster)
            })?;

            for index in [0, 2] {
                restart_with(
                    cluster.node_mut(index)?,
                    &format!("sentinel auth-pass {GROUP} new"),
                )?;
                await_lines(cluster.node(index)?, WAITS, 1)?;
                cluster.wait_ready()?;
            }
            ensure!(changes(cluster)? == before, "the edit was applied");

            send_to_all(&cluster.servers, &["ACL", "SETUSER", "default", ">new"])?;
            wait_for("the edit is applied", TIMEOUT, || {
                ensure!(changes(cluster)? > before);
                Ok(())
            })?;
            send_to_all(&cluster.servers, &["CONFIG", "SET", "masterauth", "new"])?;
            cluster
                .servers
                .iter_mut()
                .for_each(|server| server.set_credentials(login("new")));
            send_to_all(&cluster.servers, &["ACL", "SETUSER", "default", "<old"])?;
            for server in &cluster.servers {
                server.command(&["CLIENT", "KILL", "TYPE", "normal"])?;
            }
            fails_over(cluster)
        },
    );
}

/// One sentinel monitors one server under `count` names, and restarts with a password that the server does not know yet.
fn withhold_edits(world: &mut Deployment, count: usize, more: &str) -> Result<()> {
    world.server(Access::Open, &format!("maxclients {}\n", count + 100))?;
    world.servers[0].expect_ok(&["CONFIG", "SET", "requirepass", "old"])?;
    world.servers[0].set_credentials(login("old"));
    let mut operator = world.servers[0].client()?;
    let (server, port) = (world.servers[0].port(), world.port()?);
    let file = |password: &str| {
        let master = |at| {
            format!("sentinel monitor m{at} 127.0.0.1 {server} 1\nsentinel auth-pass m{at} {password}\n")
        };
        format!(
            "port {port}\nlogfile process.log\nsentinel alone yes\n{more}{}",
            (0..count).map(master).collect::<String>()
        )
    };
    world.node(port, |_| file("old"))?;
    world.start_nodes(&[0])?;
    wait_for("failover is enabled", TIMEOUT, || {
        world.check_enabled_on(&[0], &format!("m{}", count - 1))
    })?;
    let node = &mut world.nodes[0];
    node.stop()?;
    node.write(&file("new"))?;
    node.start()?;
    await_lines(node, WAITS, count)?;
    // The waiting edit survives a restart, also if the file is rewritten.
    node.expect_ok(&["SENTINEL", "FLUSHCONFIG"])?;
    node.stop()?;
    node.start()?;
    await_lines(node, WAITS, 2 * count)?;
    ensure!(
        node.logged(" auth-pass ***") == 0,
        "a rejected password was applied"
    );
    ensure!(
        operator
            .command(&["ACL", "SETUSER", "default", ">new", ">newest"])?
            .is_ok()
    );
    await_lines(node, " auth-pass ***", count)
}

fn await_lines(node: &Daemon, text: &str, count: usize) -> Result<()> {
    wait_for(text, TIMEOUT, || {
        ensure!(
            node.logged(text) == count,
            "{} of {count} lines",
            node.logged(text)
        );
        Ok(())
    })
}

#[test]
fn edited_passwords_of_many_masters_wait_although_connections_are_scarce() {
    run_case("edited_passwords_of_many_masters", &|world| {
        withhold_edits(world, 100, "")
    });
}

#[test]
fn a_rewritten_file_keeps_a_waiting_edit() {
    run_case("a_rewritten_file_and_a_waiting_edit", &|world| {
        withhold_edits(world, 1, "sentinel rewrite-config yes\n")?;
        wait_for("the accepted password is written", TIMEOUT, || {
            ensure!(world.nodes[0].text()?.contains("auth-pass m0 new"));
            Ok(())
        })
    });
}

#[test]
fn an_edit_that_had_to_wait_does_not_revert_a_later_password() {
    run_case("an_edit_that_had_to_wait", &|world| {
        withhold_edits(world, 1, "")?;
        let node = &mut world.nodes[0];
        node.expect_ok(&["SENTINEL", "SET", "m0", "auth-pass", "newest"])?;
        node.stop()?;
        restart_with(node, "sentinel parallel-syncs m0 7")?;
        wait_for("the edit to be committed", TIMEOUT, || {
            let is_edit = |line: &str| line.contains("+set ") && line.contains("parallel-syncs 7");
            ensure!(node.log().lines().any(is_edit), "no +set event");
            Ok(())
        })?;
        ensure!(
            node.logged(" auth-pass ***") == 2,
            "the restart changed the password"
        );
        Ok(())
    });
}
