//! Tests the web console: its files are served without a token, and it works in a real browser during a failover.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::browser::{Browser, Key, chromium};
use integration::harness::cli::{TOKEN, options};
use integration::harness::http::{get, get_with_headers};
use integration::harness::sentinel::GROUP;
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(20);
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

/// The directory for screenshots, `target/console`.
fn screenshot_dir() -> Result<PathBuf> {
    let own = std::env::current_exe().context("own path")?;
    let folder = own
        .ancestors()
        .nth(3)
        .context("no target folder")?
        .join("console");
    std::fs::create_dir_all(&folder).context("no folder")?;
    Ok(folder)
}

/// Kills the master, checks that the page shows the failover, and returns the new master's port.
fn see_failover(cluster: &mut Cluster, page: &mut Browser) -> Result<u16> {
    let old = cluster.master_port()?;
    page.wait_text(".tree > li > .server", &format!("127.0.0.1:{old}"), TIMEOUT)?;
    page.wait_text(".parts", "No failover yet", TIMEOUT)?;
    cluster.server_at_mut(old)?.process()?.kill9()?;
    let new = cluster.wait_new_master(old, TIMEOUT)?;
    page.wait_text(".tree > li > .server", &format!("127.0.0.1:{new}"), TIMEOUT)?;
    let headline = format!("127.0.0.1:{new} took the place of 127.0.0.1:{old}");
    page.wait_text(".headline", &headline, TIMEOUT)?;
    page.wait_text(".timeline", "clients are told the new address", TIMEOUT)?;
    wait_for_end_of_failover(page)?;
    page.wait_text(".tree .bad", &format!("127.0.0.1:{old}"), TIMEOUT)?;
    page.wait_text("#events", "+switch-master", TIMEOUT)?;
    Ok(new)
}

fn take_screenshots(page: &mut Browser) -> Result<()> {
    let folder = screenshot_dir()?;
    for (width, scheme, name) in [
        (1280, "light", "desktop-light.png"),
        (1280, "dark", "desktop-dark.png"),
        (390, "light", "phone-light.png"),
        (390, "dark", "phone-dark.png"),
    ] {
        page.screenshot(width, scheme, &folder.join(name))?;
        let wide = page.value("document.documentElement.scrollWidth")?;
        ensure!(
            wide == width,
            "the page is {wide} pixels wide, on a screen of {width}"
        );
    }
    println!("pictures: {}", folder.display());
    Ok(())
}

/// Using only the keyboard, signs in, selects the one live replica, checks which server will be demoted, and confirms.
fn switch_over(cluster: &mut Cluster, page: &mut Browser, master: u16) -> Result<()> {
    ensure!(
        page.value("document.querySelector('[data-do=switchover]')")?
            .is_null(),
        "before the token"
    );
    page.focus("[data-do=sign-in]")?;
    page.press(Key::Enter)?;
    page.focus("#token")?;
    page.type_text(TOKEN)?;
    page.press(Key::Enter)?;
    page.wait_text("#access", "Signed in as admin", TIMEOUT)?;

    start_and_end_downtime(page)?;

    page.focus("[data-do=switchover]")?;
    page.press(Key::Enter)?;
    page.wait_text("dialog .refused", "127.0.0.1", TIMEOUT)?;
    page.focus("dialog input:enabled")?;
    let next = page.value("document.activeElement.value")?;
    let next = next.as_str().context("no replica can be chosen")?;
    page.press(Key::Space)?;
    let effect = format!("This demotes 127.0.0.1:{master}, and makes {next} the master");
    page.wait_text("dialog .effect", &effect, TIMEOUT)?;
    page.screenshot(1280, "light", &screenshot_dir()?.join("switchover.png"))?;
    ensure!(
        cluster.master_port()? == master,
        "it did not wait for the confirmation"
    );
    page.focus("[data-do=confirm]")?;
    page.press(Key::Enter)?;
    page.wait_text(".tree > li > .server", next, TIMEOUT)?;
    let now = cluster.wait_new_master(master, TIMEOUT)?;
    ensure!(next == format!("127.0.0.1:{now}"), "{now} is the master");
    page.wait_text(".parts", "requested by an operator", TIMEOUT)?;
    wait_for_end_of_failover(page)?;
    wait_for_change(page, &format!("SENTINEL FAILOVER {GROUP} TO"))
}

/// A failover continues after the switch, until the replicas are attached. Meanwhile, a pause or another failover is refused.
fn wait_for_end_of_failover(page: &mut Browser) -> Result<()> {
    page.wait_text(".timeline", "the failover ends", TIMEOUT)
}

/// Waits for a line in the audit log. A refused command has none, and leaves its reason in the dialog.
fn wait_for_change(page: &mut Browser, change: &str) -> Result<()> {
    let logged = page.wait_text("#changes", change, TIMEOUT);
    logged.with_context(|| format!("the dialog: {:?}", page.text("dialog")))
}

/// Starts and ends a downtime for the dead server.
fn start_and_end_downtime(page: &mut Browser) -> Result<()> {
    let dead = ".tree .bad [data-do=downtime]";
    page.focus(dead)?;
    page.press(Key::Enter)?;
    page.wait_text("dialog .effect", "During the downtime", TIMEOUT)?;
    page.focus("dialog input")?;
    page.press(Key::Space)?;
    page.wait_text("[data-do=confirm]", "Set for 30 minutes", TIMEOUT)?;
    page.screenshot(390, "light", &screenshot_dir()?.join("downtime.png"))?;
    let wide = page.value(
        "Math.max(...[...document.querySelectorAll('.acts')].map((e) => e.getBoundingClientRect().right))",
    )?;
    ensure!(
        wide.as_f64().is_some_and(|right| right <= 390.0),
        "buttons end at {wide}"
    );
    page.focus("[data-do=confirm]")?;
    page.press(Key::Enter)?;
    page.wait_text(".tree .warn .state", "in downtime until", TIMEOUT)?;
    page.wait_text("#events", "+downtime", TIMEOUT)?;
    page.focus(".tree .warn [data-do=downtime]")?;
    page.press(Key::Enter)?;
    page.wait_text("[data-do=confirm]", "End the downtime", TIMEOUT)?;
    page.focus("[data-do=confirm]")?;
    page.press(Key::Enter)?;
    page.wait_text("#events", "-downtime", TIMEOUT)
}

/// Presses a button, waits for its confirmation dialog, and confirms.
fn press_and_confirm(page: &mut Browser, button: &str, confirmation: &str) -> Result<()> {
    page.focus(button)?;
    page.press(Key::Enter)?;
    page.wait_text("[data-do=confirm]", confirmation, TIMEOUT)?;
    page.focus("[data-do=confirm]")?;
    page.press(Key::Enter)
}

fn pause_and_resume(page: &mut Browser) -> Result<()> {
    press_and_confirm(page, "[data-do=pause]", &format!("Pause {GROUP}"))?;
    wait_for_change(page, &format!("SENTINEL PAUSE {GROUP}"))?;
    press_and_confirm(page, "[data-do=resume]", &format!("Resume {GROUP}"))?;
    wait_for_change(page, &format!("RESUME {GROUP}"))
}

/// Drains the master, so that it can be stopped.
fn drain(cluster: &mut Cluster, page: &mut Browser) -> Result<()> {
    let master = cluster.master_port()?;
    for server in &mut cluster.servers {
        if !server.is_running() {
            server.restart()?;
        }
    }
    cluster.wait_ready()?;
    let button = format!("[data-do=drain][data-server=\"127.0.0.1:{master}\"]");
    press_and_confirm(
        page,
        &button,
        &format!("Take the master role from 127.0.0.1:{master}"),
    )?;
    page.wait_text("dialog .effect", "it may be stopped", TIMEOUT)?;
    ensure!(cluster.master_port()? != master, "it is the master yet");
    Ok(())
}

mod needs_chromium {
    use super::*;

    mod needs_idle_machine {
        use super::*;

        #[test]
        fn an_operator_sees_a_failover_and_switches_over_in_the_browser() {
            let name = "an_operator_sees_a_failover_and_switches_over_in_the_browser";
            let program = chromium().expect("Chromium is not installed: run tools/install-deps.sh browser");
            scenario(name, options(), |cluster| {
                cluster.require_ours();
                let mut browser = Browser::start(&program)?;
                browser.open(&format!("http://127.0.0.1:{}/", cluster.node(0)?.admin_port()))?;
                let page = &mut browser;
                page.wait_text("#verdict", &format!("{GROUP} is healthy"), TIMEOUT)?;
                page.wait_text("#members", "3 voters, 1 may fail", TIMEOUT)?;
                page.value("window.isTheSamePage = true")?;

                let new = see_failover(cluster, page)?;
                take_screenshots(page)?;
                switch_over(cluster, page, new)?;
                pause_and_resume(page)?;
                drain(cluster, page)?;

                ensure!(page.value("window.isTheSamePage")? == true, "it was loaded again");
                // The browser logs every refused request, including the dry run of a switchover to the dead server.
                let mut complaints = page.page_errors()?.iter();
                let complaint = complaints.find(|text| !text.contains("dry_run=true"));
                ensure!(complaint.is_none(), "the page complains: {complaint:?}");
                Ok(())
            });
        }
    }
}
