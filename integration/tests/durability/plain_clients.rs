//! Client libraries that know only the proxy's address survive a crash and a switchover.

use anyhow::{Context, Result, ensure};
use integration::harness::driver::{Driver, Task};
use integration::harness::libraries::{Library, wanted};
use integration::harness::sentinel::GROUP;

use crate::expect_members;
use crate::group::{Group, with_async, with_sync};
use crate::wait;
use integration::harness::proxy::Proxy;

const WRITERS: [(&str, &str); 3] = [
    ("redis-py", "plain_redis_py.py"),
    ("ioredis", "plain_ioredis.js"),
    ("redis (crate)", "plain_redis_rs"),
];

/// Starts each library with its driver.
pub(crate) fn start_drivers_at(port: u16, programs: &[(&str, &'static str)]) -> Result<Vec<Driver>> {
    let mut drivers = Vec::new();
    for library in wanted()? {
        let Some(&(_, driver)) = programs.iter().find(|(name, _)| *name == library.name) else {
            continue;
        };
        let (program, folder) = Library { driver, ..library }.program()?;
        drivers.push(Driver::start(&Task {
            program,
            folder,
            library: library.package().to_owned(),
            sentinels: vec![port],
            master: GROUP.to_owned(),
            key: library.name.to_owned(),
            sentinel_access: None,
            access: None,
            ca: None,
        })?);
    }
    ensure!(
        !drivers.is_empty(),
        "SENTINEL_TEST_CLIENTS selects none of these libraries"
    );
    Ok(drivers)
}

fn await_writes(drivers: &mut [Driver]) -> Result<()> {
    drivers.iter_mut().try_for_each(|driver| {
        driver.poll_output()?;
        let before = driver.written().len();
        wait("the library writes", || {
            driver.poll_output()?;
            ensure!(driver.written().len() >= before + 10);
            Ok(())
        })
        .with_context(|| format!("{}: {}", driver.key(), driver.tail()))
    })
}

/// Ends with the first master as the master again.
fn crash_and_switch_back(group: &mut Group, master: usize, is_sync: bool) -> Result<()> {
    let proxy = Proxy::start(&group.sentinels, "")?;
    let mut drivers = start_drivers_at(proxy.port(), &WRITERS)?;
    await_writes(&mut drivers)?;
    group.kill(master)?;
    let new = group.await_failover(master)?;
    await_writes(&mut drivers)?;
    // Under `sync` a server must start parked, here as a replica of itself.
    group.start(master, Some(if is_sync { master } else { new }), "")?;
    group.await_info(master, "master_link_status:up")?;
    await_writes(&mut drivers)?;
    group.switch_to(master)?;
    await_writes(&mut drivers)?;
    drivers.iter().try_for_each(|driver| {
        // Under `async` the crash may lose writes, so only the latest one is checked.
        let promised = if is_sync { usize::MAX } else { 1 };
        expect_members(
            &group.world.servers[master],
            driver.key(),
            driver.written().iter().rev().take(promised).copied(),
        )
    })
}

mod needs_clients {
    use super::*;

    #[test]
    fn clients_keep_writing_under_async() {
        with_async(|group| crash_and_switch_back(group, 0, false));
    }

    #[test]
    fn clients_lose_no_write_under_sync() {
        with_sync(|group, [master, ..]| crash_and_switch_back(group, master, true));
    }
}
