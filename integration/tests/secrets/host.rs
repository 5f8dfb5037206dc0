//! Other users of a sentinel's host, and readers of its pages, see no secret.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use anyhow::{Result, ensure};
use integration::harness::cases::run_case;
use integration::harness::http::get;
use integration::harness::sentinel::Program;
use integration::harness::wait::wait_for;
use integration::harness::{Daemon, Deployment};

use crate::setup::*;

const PAGES: [&str; 14] = [
    "/v1/status",
    "/v1/masters",
    "/v1/masters/m",
    "/v1/why",
    "/v1/check",
    "/v1/members",
    "/v1/audit",
    "/v1/masters/m/history",
    "/v1/raft",
    "/v1/events",
    "/v1/export",
    "/metrics",
    "/healthz",
    "/readyz",
];
const QUERIES: [&str; 9] = [
    "INFO everything",
    "SENTINEL MASTERS",
    "SENTINEL REPLICAS m",
    "SENTINEL SENTINELS m",
    "SENTINEL RAFT AUDIT",
    "SENTINEL RAFT MEMBERS",
    "SENTINEL RAFT STATUS",
    "CLIENT LIST",
    "ACL LOG",
];

/// Sentinel 0 gets its secrets as arguments, 1 in its file, and 2 in other files. Each also gets some at run time.
fn plant(world: &mut Deployment) -> Result<Vec<u16>> {
    let master = servers(world)?;
    let common = format!(
        "{}loglevel debug\nsentinel rewrite-config yes\nadmin-token {TOKEN}\nuser app on >hush-app +ping\nrename-command SHUTDOWN hush-shutdown\n\
         sentinel rename-command m CONFIG hush-config\n",
        monitor(master)
    );
    let own = [
        String::new(),
        format!("requirepass {REQUIREPASS}\nsentinel auth-pass m {AUTH_PASS}\nmasterauth hush-unused\n"),
        "requirepass-file password\ninclude more.conf\n".to_owned(),
    ];
    let mut admins = Vec::new();
    for lines in own {
        let node = sentinel(world, &format!("{common}{lines}"), Some(REQUIREPASS))?;
        admins.push(with_admin_port(world, node)?);
    }
    for (name, text) in [
        ("password", REQUIREPASS.to_owned()),
        ("more.conf", format!("sentinel auth-pass m {AUTH_PASS}\n")),
    ] {
        let path = world.nodes[2].dir().join(name);
        std::fs::write(&path, text)?;
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
    }
    let arguments = [
        "--admin-port",
        &admins[0].to_string(),
        "--requirepass",
        REQUIREPASS,
        "--sentinel",
        "auth-pass",
        "m",
        AUTH_PASS,
    ];
    world.nodes[0].set_program(&Program::ours()?, &arguments)?;
    form(world)?;
    let node = &world.nodes[0];
    node.change(&["SENTINEL", "SET", "m", "rename-command", "SCRIPT", "hush-script"])?;
    node.change(&["ACL", "SETUSER", "late", "on", ">hush-late"])?;
    node.change(&[
        "SENTINEL",
        "MONITOR",
        "added",
        "127.0.0.1",
        &master.to_string(),
        "2",
    ])?;
    node.change(&[
        "SENTINEL",
        "SET",
        "added",
        "auth-pass",
        "hush-wrong",
        "rename-command",
        "AUTH",
        "hush-auth",
    ])?;
    ensure!(!accepts(node, "hush-mistyped")?);
    let refused = operate(admins[1], &["set", "m", "auth-pass=hush-typo"], "")?;
    expect_no_secret("the refusal", text(&refused).as_bytes())?;
    Ok(admins)
}

fn search_sentinel(node: &mut Daemon, admin: u16) -> Result<()> {
    let title = std::fs::read(format!("/proc/{}/cmdline", node.process()?.id()))?;
    expect_no_secret("the process title", &title)?;
    for page in PAGES {
        let (status, body) = get(admin, page)?;
        ensure!(status != 404, "there is no {page}");
        expect_no_secret(page, body.as_bytes())?;
    }
    for name in ["status", "why", "check", "audit", "events", "export"] {
        expect_no_secret(name, text(&command(admin, &[name])?.output()?).as_bytes())?;
    }
    for query in QUERIES {
        let reply = node.request(&Vec::from_iter(query.split(' ')))?;
        expect_no_secret(query, reply.to_string().as_bytes())?;
    }
    wait_for("the file is rewritten", TIMEOUT, || {
        node.change(&["SENTINEL", "FLUSHCONFIG"])
    })?;
    expect_no_secret("the log", node.log().as_bytes())?;
    search(node.dir(), &|path| {
        path.metadata()
            .is_ok_and(|file| file.permissions().mode() & 0o007 == 0)
    })
}

#[test]
fn planted_secrets_appear_nowhere() {
    run_case("planted_secrets_appear_nowhere", &|world| {
        let admins = plant(world)?;
        world.nodes[0].change(&["SENTINEL", "REMOVE", "added"])?;
        world.fail_over(&ALL, "m", TIMEOUT)?;
        world
            .nodes
            .iter_mut()
            .zip(admins)
            .try_for_each(|(node, admin)| search_sentinel(node, admin))
    });
}

#[test]
fn the_process_title_hides_secret_arguments() {
    for title in ["yes", "no"] {
        run_case("the_process_title_hides_secret_arguments", &|world| {
            let master = world.port()?;
            sentinel(
                world,
                &format!("{}set-proc-title {title}\n", monitor(master)),
                Some(REQUIREPASS),
            )?;
            let node = &mut world.nodes[0];
            node.set_program(
                &Program::ours()?,
                &[
                    "--admin-port",
                    "0",
                    "--requirepass",
                    REQUIREPASS,
                    "--sentinel",
                    "auth-pass",
                    "m",
                    AUTH_PASS,
                ],
            )?;
            node.start()?;
            ensure!(!accepts(node, "other")?);
            expect_no_secret(
                "the title",
                &std::fs::read(format!("/proc/{}/cmdline", node.process()?.id()))?,
            )
        });
    }
}

#[test]
fn only_an_admin_token_exports_a_renamed_command() {
    run_case("only_an_admin_token_exports_a_renamed_command", &|world| {
        let master = world.port()?;
        sentinel(
            world,
            &format!(
                "{}admin-token {TOKEN}\nsentinel rename-command m CONFIG hush-config\n",
                monitor(master)
            ),
            None,
        )?;
        let admin = with_admin_port(world, 0)?;
        world.start_nodes(&[0])?;
        wait_for("it is exported", TIMEOUT, || {
            ensure!(text(&operate(admin, &["export"], "")?).contains("hush-config"));
            Ok(())
        })?;
        expect_no_secret(
            "the export",
            text(&command(admin, &["export"])?.output()?).as_bytes(),
        )
    });
}

/// The output of `check-config`, which must refuse the lines.
fn refusal(lines: &str) -> Result<String> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("sentinel.conf");
    std::fs::write(
        &file,
        format!(
            "dir {}\nsentinel monitor m 127.0.0.1 1 1\n{lines}\n",
            folder.path().display()
        ),
    )?;
    let output = Command::new(Program::ours()?)
        .arg("check-config")
        .arg(&file)
        .output()?;
    ensure!(!output.status.success(), "{lines} is accepted");
    Ok(text(&output))
}

#[test]
fn an_error_in_the_file_quotes_no_secret() -> Result<()> {
    for lines in [
        "sentinel auth-pass unknown hush-1",
        "sentinel auth-pass hush-2",
        "sentinel authpass m hush-3",
        "requirepass two hush-4",
        "requirepass \"hush-5",
        "user app on >two hush-6",
        "user app on <hush-7",
        "admin-access admin name hush-8",
        "sentinel rename-command m CONFIG hush-9 x",
    ] {
        let error = refusal(lines)?;
        ensure!(error.contains("line 3"), "{error}");
        expect_no_secret(lines, error.as_bytes())?;
    }
    Ok(())
}

#[test]
fn a_variable_is_not_taken_for_a_password() -> Result<()> {
    ensure!(refusal("requirepass ${SENTINEL_PASS}")?.contains("variables are not expanded"));
    Ok(())
}

#[test]
fn a_password_file_must_have_a_password() -> Result<()> {
    for directive in [
        "requirepass-file",
        "sentinel sentinel-pass-file",
        "sentinel auth-pass-file m",
    ] {
        ensure!(refusal(&format!("{directive} missing"))?.contains("missing: No such file"));
        ensure!(refusal(&format!("{directive} /dev/null"))?.contains("its first line is empty"));
    }
    Ok(())
}
