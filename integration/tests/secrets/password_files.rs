//! Passwords that come from files are reloaded without a restart.

use anyhow::{Result, ensure};
use integration::harness::cases::run_case;
use integration::harness::wait::wait_for;
use integration::harness::{Daemon, Deployment};

use crate::setup::*;

/// Replaces the file by a rename, as a vault agent does.
fn provide(node: &Daemon, name: &str, password: &str) -> Result<()> {
    std::fs::write(node.dir().join("next"), format!("{password}\n"))?;
    Ok(std::fs::rename(node.dir().join("next"), node.dir().join(name))?)
}

/// Returns the admin port of sentinel 0.
fn start(world: &mut Deployment, more: &str) -> Result<u16> {
    let lines = format!(
        "{}sentinel auth-pass-file m servers\nrequirepass-file own\nadmin-token {TOKEN}\n{more}",
        monitor(servers(world)?)
    );
    for _ in ALL {
        let node = sentinel(world, &lines, Some(REQUIREPASS))?;
        provide(&world.nodes[node], "servers", AUTH_PASS)?;
        provide(&world.nodes[node], "own", REQUIREPASS)?;
    }
    let admin = with_admin_port(world, 0)?;
    form(world)?;
    Ok(admin)
}

/// Asks with a token from a file.
fn await_in_force(world: &Deployment, admin: u16, password: &str) -> Result<()> {
    provide(&world.nodes[0], "token", TOKEN)?;
    wait_for(password, TIMEOUT, || {
        let mut export = command(admin, &["export"])?;
        let exported = text(
            &export
                .env("SENTINEL_ADMIN_TOKEN_FILE", world.nodes[0].dir().join("token"))
                .output()?,
        );
        ensure!(
            exported.contains(&format!("auth-pass m {password}\n")),
            "{exported}"
        );
        Ok(())
    })
}

fn restart_in_turn(world: &mut Deployment) -> Result<()> {
    ALL.into_iter().try_for_each(|node| {
        world.nodes[node].stop()?;
        world.nodes[node].start()?;
        await_voters(world, &ALL)
    })
}

#[test]
fn the_servers_password_is_rotated_through_its_file() {
    for more in ["", "sentinel rewrite-config yes\n"] {
        run_case("the_servers_password_is_rotated", &|world| {
            let admin = start(world, more)?;
            let add = ["ACL", "SETUSER", "default", ">hush-next", ">hush-later"];
            world.servers.iter().try_for_each(|server| server.change(&add))?;
            world
                .nodes
                .iter()
                .try_for_each(|node| provide(node, "servers", "hush-next"))?;
            await_in_force(world, admin, "hush-next")?;

            // A restart does not take the reloaded password for a new edit.
            world
                .nodes
                .iter()
                .try_for_each(|node| await_log(node, "now counts as an edit"))?;
            world.nodes[0].change(&["SENTINEL", "SET", "m", "auth-pass", "hush-later"])?;
            restart_in_turn(world)?;
            await_in_force(world, admin, "hush-later")?;
            for node in &world.nodes {
                let text = node.text()?.replace(TOKEN, "");
                ensure!(
                    text.contains("auth-pass-file m servers") && text.contains("\nrequirepass-file own"),
                    "{text}"
                );
                expect_no_secret("the file", text.as_bytes())?;
            }
            world.fail_over(&ALL, "m", TIMEOUT).map(drop)
        });
    }
}

#[test]
fn the_sentinel_password_is_rotated_through_its_file() {
    for more in [
        "",
        "sentinel sentinel-pass-file own\nsentinel rewrite-config yes\n",
    ] {
        run_case("the_sentinel_password_is_rotated", &|world| {
            start(world, more)?;
            for node in &mut world.nodes {
                provide(node, "own", "hush-next")?;
                node.set_credentials(login("hush-next"));
            }
            for node in &world.nodes {
                await_log(node, "Password reloaded")?;
                ensure!(accepts(node, "hush-next")? && !accepts(node, REQUIREPASS)?);
            }
            // The others reach it only with the password that they have reloaded.
            world.nodes[2].stop()?;
            world.nodes[2].wipe()?;
            world.nodes[2].start()?;
            await_voters(world, &ALL)?;

            let node = &mut world.nodes[0];
            provide(node, "own", "")?;
            await_log(node, "The previous password stays in use")?;
            ensure!(accepts(node, "hush-next")? && !accepts(node, "")?);
            node.stop()?;
            provide(node, "own", REQUIREPASS)?;
            node.set_credentials(login(REQUIREPASS));
            node.start()?;
            ensure!(
                !accepts(node, "hush-next")?,
                "a reloaded password outlives its file"
            );
            Ok(())
        });
    }
}
