//! A restart neither reverts a credential nor locks the sentinels out. `make rotation-test` follows the manual's procedures.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::resp::{Client, Credentials};
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, Daemon, scenario};

const PATIENCE: Duration = Duration::from_secs(40);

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
    Ok(Client::connect(node.port(), PATIENCE)?
        .command(&["AUTH", password])?
        .is_ok())
}

fn tell_all(daemons: &[Daemon], words: &[&str]) -> Result<()> {
    daemons.iter().try_for_each(|daemon| daemon.do_it(words))
}

fn fails_over(cluster: &mut Cluster) -> Result<()> {
    cluster.wait_ready()?;
    let old = cluster.master_port()?;
    cluster.server_at_mut(old)?.kill()?;
    cluster.wait_new_master(old, PATIENCE).map(drop)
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
            tell_all(&cluster.nodes, &["ACL", "SETUSER", "default", ">new"])?;
            tell_all(
                &cluster.nodes,
                &["SENTINEL", "CONFIG", "SET", "sentinel-pass", "new"],
            )?;
            tell_all(&cluster.nodes, &["ACL", "SETUSER", "default", "<old"])?;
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
            wait_for("the lost change is logged", PATIENCE, || {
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
                .do_it(&["SENTINEL", "SET", GROUP, "auth-pass", "old"])?;
            tell_all(&cluster.servers, &["CONFIG", "SET", "masterauth", "old"])?;
            tell_all(&cluster.servers, &["CONFIG", "SET", "requirepass", "old"])?;
            cluster
                .servers
                .iter_mut()
                .for_each(|server| server.set_credentials(login("old")));
            let changes = |cluster: &Cluster| anyhow::Ok(cluster.node(1)?.logged("auth-pass"));
            let before = wait_for("the first password is applied", PATIENCE, || {
                ensure!(changes(cluster)? > 0);
                changes(cluster)
            })?;

            restart_with(cluster.node_mut(0)?, &format!("sentinel auth-pass {GROUP} new"))?;
            wait_for("the edit is withheld", PATIENCE, || {
                ensure!(cluster.node(0)?.logged("rejects the file's edited") == 1);
                Ok(())
            })?;
            cluster.wait_ready()?;
            ensure!(changes(cluster)? == before, "the edit was applied");

            tell_all(&cluster.servers, &["ACL", "SETUSER", "default", ">new"])?;
            wait_for("the edit is applied", PATIENCE, || {
                ensure!(changes(cluster)? > before);
                Ok(())
            })?;
            tell_all(&cluster.servers, &["CONFIG", "SET", "masterauth", "new"])?;
            cluster
                .servers
                .iter_mut()
                .for_each(|server| server.set_credentials(login("new")));
            tell_all(&cluster.servers, &["ACL", "SETUSER", "default", "<old"])?;
            for server in &cluster.servers {
                server.command(&["CLIENT", "KILL", "TYPE", "normal"])?;
            }
            fails_over(cluster)
        },
    );
}
