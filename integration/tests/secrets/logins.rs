//! The servers' login goes only to the servers, and a mistyped one is refused.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::cases::run_case;
use integration::harness::redis::Access;
use integration::harness::time::now;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Daemon, Deployment};

use crate::setup::*;

#[test]
fn add_replica_needs_a_port_that_the_file_has_closed() {
    run_case("add_replica_needs_a_closed_port", &|world| {
        let master = servers(world)?;
        three(world, &monitor_with_password(master), None)?;
        form(world)?;
        let parked = world.server(Access::Open, "replicaof 127.0.0.1 0\n")?;
        let add = [
            "SENTINEL",
            "ADD-REPLICA",
            "m",
            "127.0.0.1",
            &world.servers[parked].port().to_string(),
        ];
        let refusal = world.nodes[0].request(&add)?;
        ensure!(
            refusal.to_string().contains("this port has no password"),
            "{refusal}"
        );
        // A client can set a password of its own.
        let mut client = world.nodes[0].client()?;
        client.command(&["ACL", "SETUSER", "default", ">mine"])?;
        ensure!(!client.command(&add)?.is_ok());
        client.command(&["ACL", "SETUSER", "default", "nopass"])?;

        let node = &mut world.nodes[1];
        node.stop()?;
        node.write(&format!("{}requirepass {REQUIREPASS}\n", node.text()?))?;
        node.set_credentials(login(REQUIREPASS));
        node.start()?;
        wait_for("it is added", TIMEOUT, || node.change(&add))
    });
}

#[test]
fn a_master_that_a_client_replaces_does_not_get_the_files_login() {
    run_case("a_master_that_a_client_replaces", &|world| {
        let master = servers(world)?;
        three(world, &monitor_with_password(master), None)?;
        form(world)?;
        let mut listener = replace_master(world, 0)?;
        world.nodes[1].stop()?;
        world.nodes[1].start()?;
        expect_no_password(&mut listener)?;
        for index in ALL {
            edit_password(&mut world.nodes[index])?;
        }
        wait_for("they have a majority", TIMEOUT, || {
            world.nodes[0].change(&["SENTINEL", "SET", "m", "parallel-syncs", "2"])
        })?;
        expect_no_password(&mut listener)
    });
}

#[test]
fn a_master_that_a_client_replaces_before_a_join_does_not_get_the_files_login() {
    run_case("a_master_that_a_client_replaces_before_a_join", &|world| {
        let master = servers(world)?;
        let other = monitor_with_password(master).replace(" m ", " other ");
        let own = sentinel(world, &format!("{other}{}", monitor_with_password(master)), None)?;
        world.nodes[own].start()?;
        let mut listener = replace_master(world, own)?;
        edit_password(&mut world.nodes[own])?;
        world.nodes[own].stop()?;

        let founders = [sentinel(world, &other, None)?, sentinel(world, &other, None)?];
        world.start_nodes(&founders)?;
        world.wait_enabled(&founders, "other", now(), TIMEOUT)?;
        world.nodes[own].start()?;
        world.wait_enabled(&ALL, "other", now(), TIMEOUT)?;
        expect_no_password(&mut listener)
    });
}

/// Replaces `m` by a server whose password the sentinels lack, behind the returned listener.
fn replace_master(world: &mut Deployment, node: usize) -> Result<Listener> {
    let own = world.server(Access::Acl, "")?;
    let listener = Listener::start(world.servers[own].port())?;
    let port = listener.relay.port().to_string();
    wait_for("it is removed", TIMEOUT, || {
        world.nodes[node].change(&["SENTINEL", "REMOVE", "m"])
    })?;
    world.nodes[node].change(&["SENTINEL", "MONITOR", "m", "127.0.0.1", &port, "2"])?;
    Ok(listener)
}

fn edit_password(node: &mut Daemon) -> Result<()> {
    node.stop()?;
    node.edit(&format!("auth-pass m {AUTH_PASS}"), "auth-pass m hush-next")?;
    node.start()
}

/// A sentinel tries a login on each connection, and every 2 s.
fn expect_no_password(listener: &mut Listener) -> Result<()> {
    holds_for("the listener gets no password", Duration::from_secs(5), || {
        listener.expect_no_secret_with("NOAUTH")
    })
}

#[test]
fn check_reports_an_open_port_and_a_short_password() {
    run_case("check_reports_an_open_port", &|world| {
        let lines = monitor_with_password(servers(world)?);
        for (more, expected) in [
            ("", &["open-port"][..]),
            ("requirepass short\n", &["short-password"]),
            ("requirepass longer-than-anyone-guesses\n", &[]),
        ] {
            let node = sentinel(world, &format!("{lines}{more}"), None)?;
            world.nodes[node].set_credentials(more.split_whitespace().nth(1).and_then(login));
            let admin = with_admin_port(world, node)?;
            world.nodes[node].start()?;
            wait_for("check has these findings", TIMEOUT, || {
                let found = text(&command(admin, &["check", "m", "--json"])?.output()?);
                let codes = ["open-port", "short-password"].into_iter();
                let codes: Vec<&str> = codes.filter(|code| found.contains(code)).collect();
                ensure!(found.starts_with('[') && codes == expected, "{found}");
                Ok(())
            })?;
            world.nodes[node].stop()?;
        }
        Ok(())
    });
}

#[test]
fn a_login_that_a_server_rejects_is_set_only_by_force() {
    run_case("a_login_that_a_server_rejects", &|world| {
        let master = servers(world)?;
        three(
            world,
            &format!("{}admin-token {TOKEN}\n", monitor_with_password(master)),
            None,
        )?;
        let admin = with_admin_port(world, 0)?;
        form(world)?;
        let file = world.base().join("masters.conf");
        std::fs::write(&file, format!("{}sentinel auth-pass m typo\n", monitor(master)))?;
        let file = file.display().to_string();
        for args in [
            &["set", "m", "auth-pass=typo"][..],
            &["set", "m", "auth-user=nobody"],
            &["set", "m", "auth-pass="],
            &["apply", &file],
        ] {
            let output = operate(admin, args, "")?;
            ensure!(
                !output.status.success() && text(&output).contains("rejects the new one"),
                "{args:?}: {output:?}"
            );
        }
        let exported = || anyhow::Ok(text(&operate(admin, &["export"], "")?));
        ensure!(exported()?.contains(AUTH_PASS));

        world
            .servers
            .iter()
            .try_for_each(|server| server.change(&["ACL", "SETUSER", "default", ">two words"]))?;
        ensure!(
            !operate(admin, &["set", "m", "--password-stdin"], "\n")?
                .status
                .success()
        );
        ensure!(
            operate(admin, &["set", "m", "--password-stdin"], "two words\r\n")?
                .status
                .success()
        );
        ensure!(exported()?.contains("auth-pass m \"two words\""));
        ensure!(
            operate(admin, &["set", "m", "auth-pass=early", "--force"], "")?
                .status
                .success()
        );
        ensure!(exported()?.contains("auth-pass m early"));
        Ok(())
    });
}
