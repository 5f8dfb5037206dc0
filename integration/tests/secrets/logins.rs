//! The servers' login goes only to the servers, and a mistyped one is refused.

use anyhow::ensure;
use integration::harness::cases::run_case;
use integration::harness::redis::Access;
use integration::harness::wait::{holds_for, wait_for};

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
        let own = world.server(Access::Acl, "")?;
        let mut listener = Listener::start(world.servers[own].port())?;
        world.nodes[0].change(&["SENTINEL", "REMOVE", "m"])?;
        world.nodes[0].change(&[
            "SENTINEL",
            "MONITOR",
            "m",
            "127.0.0.1",
            &listener.relay.port().to_string(),
            "2",
        ])?;
        world.nodes[1].stop()?;
        world.nodes[1].start()?;
        // A sentinel tries its file's login on each connection, and every 2 s.
        holds_for(
            "the listener gets no password",
            std::time::Duration::from_secs(5),
            || listener.expect_no_secret_with("NOAUTH"),
        )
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
