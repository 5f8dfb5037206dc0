//! Rewriting the configuration file neither copies a password into it, nor overrides the operator's.

use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Result, ensure};
use integration::harness::cases::run_case;
use integration::harness::wait::wait_for;
use integration::harness::{Daemon, Deployment};

use crate::setup::*;

/// A single sentinel that rewrites its file, which includes `secrets.conf`.
fn including(world: &mut Deployment, master: u16, secrets: &str) -> Result<u16> {
    let lines = format!(
        "sentinel myid {:040}\nsentinel alone yes\nadmin-token {TOKEN}\n{}include secrets.conf\n",
        7,
        monitor(master)
    );
    sentinel(world, &lines.replace(" 2\n", " 1\n"), None)?;
    set_secrets(&world.nodes[0], secrets)?;
    let admin = with_admin_port(world, 0)?;
    world.start_nodes(&[0])?;
    Ok(admin)
}

fn set_secrets(node: &Daemon, text: &str) -> Result<()> {
    Ok(std::fs::write(node.dir().join("secrets.conf"), text)?)
}

fn flush(node: &Daemon) -> Result<()> {
    wait_for("the file is rewritten", TIMEOUT, || {
        node.change(&["SENTINEL", "FLUSHCONFIG"])
    })
}

fn restart(node: &mut Daemon, password: Option<&str>) -> Result<()> {
    node.stop()?;
    node.set_credentials(password.and_then(login));
    node.start()
}

fn await_in_force(admin: u16, password: &str) -> Result<()> {
    wait_for(password, TIMEOUT, || {
        let exported = text(&operate(admin, &["export"], "")?);
        ensure!(
            exported.contains(&format!("auth-pass m {password}\n")),
            "{exported}"
        );
        Ok(())
    })
}

#[test]
fn a_password_that_is_rotated_in_an_include_applies() {
    run_case("a_password_that_is_rotated_in_an_include", &|world| {
        let master = servers(world)?;
        let admin = including(world, master, &format!("sentinel auth-pass m {AUTH_PASS}\n"))?;
        await_voters(world, &[0])?;
        for (password, is_shadowed) in [("hush-second", false), ("hush-third", true)] {
            world.servers.iter().try_for_each(|server| {
                server.change(&["ACL", "SETUSER", "default", &format!(">{password}")])
            })?;
            let node = &mut world.nodes[0];
            set_secrets(node, &format!("sentinel auth-pass m {password}\n"))?;
            flush(node)?;
            node.stop()?;
            ensure!(!node.text()?.contains("auth-pass"), "{}", node.text()?);
            if is_shadowed {
                // As release 0.6.0 leaves it.
                node.write(&format!("{}sentinel auth-pass m hush-second\n", node.text()?))?;
            }
            node.start()?;
            await_in_force(admin, password)?;
        }
        flush(&world.nodes[0])?;
        ensure!(!world.nodes[0].text()?.contains("auth-pass"));
        await_log(&world.nodes[0], "this generated line is ignored")
    });
}

#[test]
fn requirepass_closes_the_port_of_a_rewritten_file() {
    run_case("requirepass_closes_the_port", &|world| {
        let master = world.port()?;
        including(world, master, "")?;
        let node = &mut world.nodes[0];
        let first = hash_rule("hush-first");
        // The generated lines are those of Redis Sentinel and of release 0.6.0.
        for (password, generated) in [
            ("hush-first", None),
            ("hush-second", None),
            ("hush-third", Some("nopass")),
            ("hush-fourth", Some(&first)),
        ] {
            flush(node)?;
            node.stop()?;
            if let Some(rule) = generated {
                node.write(&format!("{}user default on {rule} ~* &* +@all\n", node.text()?))?;
            }
            set_secrets(node, &format!("requirepass {password}\n"))?;
            node.set_credentials(login(password));
            node.start()?;
            ensure!(accepts(node, password)? && !accepts(node, "other")?, "{password}");
        }
        flush(node)?;
        ensure!(!node.text()?.contains("user default"), "{}", node.text()?);
        node.stop()?;
        node.set_credentials(login("hush-argument"));
        node.launch_as(&["--admin-port", "0", "--requirepass", "hush-argument"].map(str::to_owned))?;
        node.wait_ping()?;
        ensure!(accepts(node, "hush-argument")? && !accepts(node, "hush-fourth")?);
        Ok(())
    });
}

#[test]
fn a_password_that_acl_has_revoked_does_not_return_with_an_empty_directory() {
    run_case("a_password_that_acl_has_revoked", &|world| {
        let master = world.port()?;
        including(world, master, "")?;
        let node = &mut world.nodes[0];
        set_secrets(node, "requirepass old\n")?;
        restart(node, Some("old"))?;
        node.change(&["ACL", "SETUSER", "default", ">new", "<old"])?;
        node.set_credentials(login("new"));
        flush(node)?;
        node.stop()?;
        node.wipe()?;
        node.start()?;
        ensure!(accepts(node, "new")? && !accepts(node, "old")?);
        Ok(())
    });
}

#[test]
fn a_file_that_gets_a_password_is_closed_to_others() {
    run_case("a_file_that_gets_a_password", &|world| {
        let master = world.port()?;
        let admin = including(world, master, "")?;
        let (node, backup) = (&world.nodes[0], world.base().join("backup.conf"));
        let mode = |path: &std::path::Path| anyhow::Ok(path.metadata()?.permissions().mode() & 0o777);
        node.edit(&format!("admin-token {TOKEN}\n"), "")?;
        std::fs::write(&backup, "")?;
        for path in [node.file(), backup.clone()] {
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o644))?;
        }
        flush(node)?;
        ensure!(mode(&node.file())? == 0o644);
        wait_for("it is set", TIMEOUT, || {
            node.change(&["SENTINEL", "SET", "m", "auth-pass", AUTH_PASS])
        })?;
        flush(node)?;
        ensure!(node.text()?.contains(AUTH_PASS) && mode(&node.file())? == 0o640);
        let mut export = command(admin, &["export"])?;
        export
            .env("SENTINEL_ADMIN_TOKEN", TOKEN)
            .stdout(std::fs::File::create(&backup)?);
        ensure!(export.status()?.success());
        ensure!(std::fs::read_to_string(&backup)?.contains(AUTH_PASS) && mode(&backup)? == 0o640);
        Ok(())
    });
}

mod needs_root {
    use integration::harness::scenario::require;
    use integration::harness::sentinel::Program;

    use super::*;

    #[test]
    fn containers_that_share_one_mounted_file_form_a_cluster() {
        run_case("containers_that_share_one_mounted_file", &|world| {
            let master = servers(world)?;
            let (shared, text) = (world.base().join("shared.conf"), monitor_with_password(master));
            std::fs::write(&shared, &text)?;
            three(world, "", None)?;
            for node in &mut world.nodes {
                let (file, port) = (node.file().display().to_string(), node.port());
                let script = format!(
                    "mount --bind {} {file} && exec {} {file} --sentinel --port {port} --admin-port 0 --logfile process.log",
                    shared.display(),
                    Program::ours()?.display()
                );
                node.launch_command(
                    &require("unshare"),
                    &["-m", "sh", "-c", &script].map(str::to_owned),
                )?;
                node.wait_ping()?;
                flush(node)?;
            }
            ensure!(
                std::fs::read_to_string(&shared)? == text,
                "the shared file was rewritten"
            );
            await_voters(world, &ALL)
        });
    }
}
