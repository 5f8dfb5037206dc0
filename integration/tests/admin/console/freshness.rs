//! Tests that the console never shows old or partial data as health.

use super::front::{Fault, Front};
use super::*;

const BUSY: &str = r#"{"error": "this sentinel is too busy to answer", "remedy": "try again"}"#;

/// Nothing is green, and no action can begin.
fn expect_stale(page: &mut Console) -> Result<()> {
    page.wait_until("document.title.startsWith('?')", TIMEOUT)?;
    let state = page.value(
        "[document.querySelector('#verdict').innerText, document.querySelector('#trouble').innerText.slice(0, 11), \
          document.querySelectorAll('.master.good, .orders :enabled, .acts :enabled').length].join('; ')",
    )?;
    ensure!(state == "The present state is unknown; Out of date; 0", "{state}");
    Ok(())
}

fn expect_current(page: &mut Console) -> Result<()> {
    page.wait_until("document.title.startsWith('✓')", TIMEOUT)?;
    page.focus("[data-do=pause]")
}

mod needs_chromium {
    use super::*;

    mod needs_idle_machine {
        use super::*;

        #[test]
        fn data_expires_although_no_request_has_failed() {
            let name = "data_expires_although_no_request_has_failed";
            scenario(name, options(), |cluster| {
                cluster.require_ours();
                let front = Front::start(cluster.node(0)?.admin_port())?;
                let page = &mut signed_in(front.port())?;
                // The browser sends six requests at a time, so a round takes twice this, which is still within its limit.
                front.inject(Fault::Slow(2_000));
                expect_stale(page)?;
                page.expect("#trouble", "answers too slowly")?;
                front.inject(Fault::None);
                expect_current(page)?;
                page.activate("[data-do=pause]")?;
                front.inject(Fault::Drop);
                expect_stale(page)?;
                page.expect("dialog", "cannot be confirmed now")?;
                ensure!(page.value("document.querySelector('[data-do=confirm]').disabled")? == true);
                page.activate("[data-do=close]")?;
                page.expect("#trouble", "did not answer within")?;
                page.photograph("stale")?;
                front.inject(Fault::None);
                expect_current(page)
            });
        }

        #[test]
        fn one_failed_request_makes_the_whole_page_stale() {
            let name = "one_failed_request_makes_the_whole_page_stale";
            scenario(name, options(), |cluster| {
                cluster.require_ours();
                let front = Front::start(cluster.node(0)?.admin_port())?;
                let page = &mut signed_in(front.port())?;
                for (request, body, cause) in [
                    ("GET /v1/why", BUSY, "too busy"),
                    (
                        "GET /v1/masters/redis-master-node/sight",
                        "<h1>Timeout</h1>",
                        "status 504",
                    ),
                    ("GET /v1/events", "", "status 504"),
                ] {
                    front.inject(Fault::Timeout(request, body));
                    expect_stale(page)?;
                    page.expect("#trouble", cause)?;
                    front.inject(Fault::None);
                    expect_current(page)?;
                }
                Ok(())
            });
        }

        #[test]
        fn the_title_of_a_hidden_tab_is_current() {
            let name = "the_title_of_a_hidden_tab_is_current";
            with_console(name, |cluster, page| {
                page.hide()?;
                for replica in cluster.ports_except(cluster.master_port()?) {
                    cluster.server_at_mut(replica)?.kill()?;
                }
                page.wait_until("document.title.includes('cannot fail over')", TIMEOUT)?;
                cluster.node_mut(0)?.kill()?;
                page.wait_until("document.title.startsWith('?') && document.hidden", TIMEOUT)
            });
        }
    }
}
