//! Tests TLS on the admin port, with the CLI and OpenSSL as clients.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use integration::harness::Daemon;
use integration::harness::cli::TOKEN;
use integration::harness::console::Console;
use integration::harness::sentinel::Program;

use crate::certs::Ca;
use crate::world::World;

/// The exit status and output of `sentinelctl members`.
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

/// Fetches `/healthz` with `openssl s_client`, without a client certificate.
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

mod needs_openssl {
    use super::*;

    #[test]
    fn the_admin_port_serves_tls_without_client_certificates() {
        let world = World::new();
        let node = world.single_sentinel("secured", "admin-tls yes\n");
        let ca = world.ca.file.display().to_string();
        let other = Ca::new(world.path(), "other").file.display().to_string();
        // A sentinel that has not joined a cluster gives status 2. Status 1 would mean that the request failed.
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
}

mod needs_chromium {
    use super::*;

    mod needs_idle_machine {
        use super::*;

        #[test]
        fn the_console_works_under_admin_tls() -> Result<()> {
            let world = World::new();
            let lines =
                format!("admin-tls yes\nadmin-token {TOKEN}\nsentinel monitor secured 127.0.0.1 1 1\n");
            let node = world.single_sentinel("secured", &lines);
            let page = &mut Console::at(&format!("https://127.0.0.1:{}/", node.admin_port()))?;
            page.sign_in(TOKEN)?;
            let set_downtime = |page: &mut Console| {
                page.activate("[data-do=downtime]")?;
                page.choose("1800")?;
                page.confirm("Set for")
            };
            set_downtime(page)?;
            let refusal = page.result("Refused: this sentinel has not joined")?;
            anyhow::ensure!(!refusal.contains("recover"), "{refusal}");
            let (admin, ca) = (format!("127.0.0.1:{}", node.admin_port()), &world.ca.file);
            let mut found = Command::new(Program::ours()?);
            found.args(["found", "--admin", &admin, "--cacert"]).arg(ca);
            anyhow::ensure!(found.env("SENTINEL_ADMIN_TOKEN", TOKEN).status()?.success());
            set_downtime(page)?;
            page.result("Done: ")?;
            page.expect(".tree", "in downtime until")
        }
    }
}
