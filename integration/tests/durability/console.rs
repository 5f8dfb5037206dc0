//! Tests that the web console shows each state of `durability sync` as `why` reports it.

use anyhow::Result;
use integration::harness::console::Console;

use crate::group::{Group, with_servers};
use crate::wait;

fn show_each_state(group: &mut Group) -> Result<()> {
    group.server_cmd(2, "CONFIG SET replica-priority 0")?;
    group.start_sentinels("sync")?;
    let admin = group.admin_ports[0];
    let page = &mut Console::on(admin)?;
    page.expect_verdict(admin, "sync pending")?;
    group.server_cmd(2, "CONFIG SET replica-priority 100")?;
    group.await_state("healthy")?;
    page.expect_verdict(admin, "healthy")?;
    group.kill(1)?;
    page.expect_verdict(admin, "sync degraded")?;
    group.start(1, Some(0), "")?;
    page.expect_verdict(admin, "sync void")?;
    wait("the alarm is cleared", || {
        group.sentinel_cmd("SET", "durability sync")?.text()
    })?;
    group.await_state("healthy")?;
    group.kill(1)?;
    group.kill(0)?;
    page.expect_verdict(admin, "sync held")
}

mod needs_chromium {
    use super::*;

    mod needs_idle_machine {
        use super::*;

        #[test]
        fn the_console_shows_each_state() {
            with_servers(show_each_state);
        }
    }
}
