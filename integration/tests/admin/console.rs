//! Tests the web console: its files are served without a token, and it works in a real browser.

mod access;
mod actions;
mod freshness;
mod front;
mod list;
mod verdicts;

use anyhow::{Result, ensure};
use integration::harness::cli::{TOKEN, options};
use integration::harness::console::{Console, TIMEOUT};
use integration::harness::http::{get, get_with_headers};
use integration::harness::sentinel::GROUP;
use integration::harness::{Cluster, ClusterOptions, scenario};

const HEADERS: [&str; 5] = [
    "content-security-policy: default-src 'none'; script-src 'self'; style-src 'self';",
    "frame-ancestors 'none'",
    "x-content-type-options: nosniff",
    "x-frame-options: deny",
    "referrer-policy: same-origin",
];

fn expect_served(port: u16, path: &str, kind: &str) -> Result<String> {
    let (head, body) = get_with_headers(port, path)?;
    let head = head.to_lowercase();
    ensure!(head.starts_with("http/1.1 200"), "{path}: {head}");
    for wanted in HEADERS.iter().chain([&format!("content-type: {kind}").as_str()]) {
        ensure!(head.contains(wanted), "{path} lacks '{wanted}': {head}");
    }
    Ok(body)
}

#[test]
fn the_page_needs_no_token_where_reads_do() {
    let mut options = ClusterOptions {
        sentinels: 1,
        replicas: 0,
        ..ClusterOptions::default()
    };
    options.settings.odown_quorum = 1;
    options.settings.extra = vec![format!("admin-token {TOKEN}"), "admin-bind 0.0.0.0".to_owned()];
    scenario("the_page_needs_no_token_where_reads_do", options, |cluster| {
        cluster.require_ours();
        let port = cluster.node(0)?.admin_port();
        ensure!(get(port, "/v1/status")?.0 == 401, "reads need a token here");
        let page = expect_served(port, "/", "text/html")?;
        ensure!(page == expect_served(port, "/console", "text/html")?, "two pages");
        ensure!(!page.contains(GROUP), "the page tells something");
        expect_served(port, "/console/main.js", "text/javascript")?;
        expect_served(port, "/console/style.css", "text/css")?;
        expect_served(port, "/console/icon.svg", "image/svg+xml")?;
        for path in ["/console/", "/console/other.js", "/console/%2e%2e/routes.rs"] {
            ensure!(get(port, path)?.0 == 404, "{path}");
        }
        Ok(())
    });
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// The console of the first sentinel, signed in, once it shows a healthy master.
fn signed_in(port: u16) -> Result<Console> {
    let mut page = Console::on(port)?;
    page.expect("#verdict", &format!("{GROUP} is healthy"))?;
    page.sign_in(TOKEN)?;
    Ok(page)
}

/// Runs a test with a healthy cluster, and the console of its first sentinel.
fn with_console(name: &str, test: impl FnOnce(&mut Cluster, &mut Console) -> Result<()>) {
    scenario(name, options(), |cluster| {
        cluster.require_ours();
        let mut page = signed_in(cluster.node(0)?.admin_port())?;
        test(cluster, &mut page)?;
        // The browser also logs each request that fails.
        let mut errors = page.page_errors()?.iter();
        let error = errors.find(|text| !text.contains("Failed to load resource"));
        ensure!(error.is_none(), "the page complains: {error:?}");
        Ok(())
    });
}

fn sentinel(cluster: &Cluster, line: &str) -> Result<()> {
    let words = Vec::from_iter(["SENTINEL"].into_iter().chain(line.split(' ')));
    cluster.node(0)?.expect_ok(&words)
}

/// Grants (`+`) or denies (`-`) the command that promotes a replica.
fn allow_promotion(cluster: &Cluster, replicas: &[u16], sign: &str) -> Result<()> {
    let rules = [format!("{sign}slaveof"), format!("{sign}replicaof")];
    let words = ["ACL", "SETUSER", "default", &rules[0], &rules[1]];
    replicas
        .iter()
        .try_for_each(|port| cluster.server_at(*port)?.expect_ok(&words))
}

mod needs_chromium {
    use super::*;

    mod needs_idle_machine {
        use super::*;

        #[test]
        fn an_operator_sees_a_failover_without_reloading() {
            with_console(
                "an_operator_sees_a_failover_without_reloading",
                |cluster, page| {
                    page.expect("#members", "3 voters, 1 may fail")?;
                    page.expect(".parts", "No failover yet")?;
                    page.photograph("healthy")?;
                    page.value("window.isTheSamePage = true")?;
                    let old = cluster.master_port()?;
                    cluster.server_at_mut(old)?.kill()?;
                    let (old, new) = (address(old), address(cluster.wait_new_master(old, TIMEOUT)?));
                    page.expect(".tree > li > .server", &new)?;
                    page.expect(".headline", &format!("{new} took the place of {old}"))?;
                    page.expect(".timeline", "the failover ends")?;
                    page.expect(".tree .bad", &old)?;
                    page.expect("#events", "+switch-master")?;
                    page.photograph("degraded")?;
                    ensure!(page.value("window.isTheSamePage")? == true, "it was loaded again");
                    Ok(())
                },
            );
        }
    }
}
