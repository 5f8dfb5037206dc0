//! Sentinels that belong together still find each other while their passwords change.

use anyhow::Result;
use integration::harness::Deployment;
use integration::harness::cases::run_case;
use integration::harness::redis::Access;
use integration::harness::sentinel::Program;

use crate::setup::*;

/// Restarts the sentinels one at a time, each with an edited file.
fn roll_out(
    world: &mut Deployment,
    (from, to): (&str, &str),
    password: Option<&str>,
    keeps_directories: bool,
) -> Result<()> {
    for index in ALL {
        let node = &mut world.nodes[index];
        node.stop()?;
        if !keeps_directories {
            node.wipe()?;
        }
        node.edit(from, to)?;
        node.set_credentials(password.and_then(login));
        node.start()?;
        await_voters(world, &ALL)?;
    }
    Ok(())
}

fn fails_over(world: &mut Deployment) -> Result<()> {
    world.fail_over(&ALL, "m", TIMEOUT).map(drop)
}

fn add_and_remove_requirepass(keeps_directories: bool) {
    run_case("requirepass_is_added_and_removed", &|world| {
        let master = servers(world)?;
        three(world, &format!("{}#open\n", monitor_with_password(master)), None)?;
        form(world)?;
        let line = format!("requirepass {REQUIREPASS}");
        roll_out(world, ("#open", &line), Some(REQUIREPASS), keeps_directories)?;
        roll_out(world, (&line, "#open"), None, keeps_directories)?;
        fails_over(world)
    });
}

#[test]
fn requirepass_is_added_and_removed_with_kept_directories() {
    add_and_remove_requirepass(true);
}

#[test]
fn requirepass_is_added_and_removed_with_empty_directories() {
    add_and_remove_requirepass(false);
}

#[test]
fn auth_pass_is_rotated_with_empty_directories() {
    run_case("auth_pass_is_rotated_with_empty_directories", &|world| {
        let master = servers(world)?;
        three(world, &monitor_with_password(master), None)?;
        form(world)?;
        world
            .servers
            .iter()
            .try_for_each(|server| server.change(&["ACL", "SETUSER", "default", ">hush-next"]))?;
        roll_out(world, (AUTH_PASS, "hush-next"), None, false)?;
        fails_over(world)
    });
}

#[test]
fn a_user_that_has_only_a_hash_logs_in_as_a_peer() {
    run_case("a_user_that_has_only_a_hash", &|world| {
        let master = servers(world)?;
        for index in ALL {
            // Each sentinel has its own password, and knows only the hashes of the others'.
            let hashes: String = ALL.map(|other| hash_rule(&format!("hush-{other}"))).join(" ");
            let lines = format!(
                "user peers on {hashes} +sentinel|peer\nsentinel sentinel-user peers\nsentinel sentinel-pass hush-{index}\n"
            );
            sentinel(
                world,
                &format!(
                    "{}requirepass own-{index}\n{lines}",
                    monitor_with_password(master)
                ),
                Some(&format!("own-{index}")),
            )?;
        }
        form(world)?;
        fails_over(world)
    });
}

#[test]
fn a_master_with_a_password_is_added_at_run_time() {
    run_case("a_master_with_a_password_is_added_at_run_time", &|world| {
        let master = servers(world)?.to_string();
        three(world, "", None)?;
        world.start_nodes(&ALL)?;
        for node in &world.nodes {
            node.change(&["SENTINEL", "MONITOR", "m", "127.0.0.1", &master, "2"])?;
            node.change(&[
                "SENTINEL",
                "SET",
                "m",
                "auth-pass",
                AUTH_PASS,
                "down-after-milliseconds",
                "1000",
            ])?;
        }
        await_voters(world, &ALL)?;
        fails_over(world)
    });
}

#[test]
#[ignore = "make upgrade-test"]
fn mixed_versions_with_requirepass_replace_a_sentinel() {
    run_case("mixed_versions_with_requirepass", &|world| {
        let master = world.group(Access::Open, 1)?;
        let lines = monitor(world.servers[master].port());
        three(world, &lines, Some(REQUIREPASS))?;
        let old = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/releases/ffc65577");
        let new = Program::ours()?;
        world
            .nodes
            .iter_mut()
            .try_for_each(|node| node.set_program(&old, &["--admin-port", "0"]))?;
        form(world)?;
        for (index, program, is_replaced) in [
            (0, &new, false),
            (2, &old, true),
            (1, &new, true),
            (2, &new, false),
        ] {
            let node = &mut world.nodes[index];
            node.stop()?;
            if is_replaced {
                node.wipe()?;
            }
            node.set_program(program, &["--admin-port", "0"])?;
            node.start()?;
            await_voters(world, &ALL)?;
        }
        fails_over(world)
    });
}
