//! The admin port in TLS, asked by the command line and by OpenSSL.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use integration::harness::Daemon;
use integration::harness::sentinel::Program;

use crate::certs::Ca;
use crate::world::World;

/// Exit status and everything that was printed.
fn members(node: &Daemon, more: &[&str]) -> Result<(i32, String)> {
    let Program::Ours(program) = Program::from_environment()? else {
        anyhow::bail!("only ours has a command line");
    };
    let admin = format!("127.0.0.1:{}", node.admin_port());
    let output = Command::new(program)
        .args(["members", "--json", "--admin", &admin])
        .args(more)
        .env_remove("SENTINEL_ADMIN_CACERT")
        .output()
        .context("the command line")?;
    let text = [output.stdout, output.stderr].concat();
    let status = output.status.code().context("it was killed")?;
    Ok((status, String::from_utf8_lossy(&text).into_owned()))
}

/// What OpenSSL gets, without a certificate of its own.
fn health(node: &Daemon, ca: &Path) -> Result<String> {
    let mut client = Command::new("timeout")
        .args([
            "10",
            "openssl",
            "s_client",
            "-quiet",
            "-verify_return_error",
            "-CAfile",
        ])
        .arg(ca)
        .args(["-connect", &format!("127.0.0.1:{}", node.admin_port())])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .context("openssl")?;
    let mut stdin = client.stdin.take().context("no standard input")?;
    stdin.write_all(b"GET /healthz HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n")?;
    let output = client.wait_with_output().context("openssl")?;
    drop(stdin);
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn the_admin_port_speaks_tls_and_asks_nobody_for_a_certificate() {
    let world = World::new();
    let node = world.alone("secured", "admin-tls yes\n");
    let ca = world.ca.file.display().to_string();
    let other = Ca::new(world.path(), "other").file.display().to_string();
    // A lone sentinel acts on nothing: 2, and not 1, which means that it could not be asked.
    let (status, text) = members(&node, &["--tls", "--cacert", &ca]).unwrap();
    assert!(status == 2 || status == 0, "{status} {text}");
    assert!(text.contains("\"members\""), "{text}");
    for (more, why) in [
        (vec![], "needs --tls"),
        (vec!["--tls"], "--cacert FILE"),
        (vec!["--cacert", other.as_str()], "no HTTP answer"),
        (vec!["--cacert", "/nowhere.pem"], "/nowhere.pem"),
    ] {
        let (status, text) = members(&node, &more).unwrap();
        assert!(status == 1 && text.contains(why), "{more:?}: {status} {text}");
    }
    let answer = health(&node, &world.ca.file).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}
