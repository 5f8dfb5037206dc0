//! The proxy follows the master, and runs each request at most once.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use integration::harness::resp::Value;
use integration::harness::time::pause_ms;
use integration::harness::wait::wait_for;

use crate::{TIMEOUT, options, start_proxy, switch_over, with_group};

#[test]
fn a_connection_counts_without_a_gap_through_planned_failovers() {
    with_group(options(), |cluster, _| {
        let proxy = start_proxy(cluster, "")?;
        (cluster.nodes.iter()).try_for_each(|node| proxy.await_hold_polling(node, 1))?;
        let (mut client, is_over) = (proxy.session()?, AtomicBool::new(false));
        let count = || -> Result<()> {
            for expected in 1.. {
                // One more request follows the last failover.
                let is_last = is_over.load(Ordering::SeqCst);
                let reply = client.command(&["INCR", "counter"])?;
                ensure!(reply == Value::Int(expected), "request {expected} got {reply}");
                if is_last {
                    break;
                }
                pause_ms(1);
            }
            Ok(())
        };
        std::thread::scope(|scope| {
            let counting = scope.spawn(count);
            let switched = (0..2).try_for_each(|_| switch_over(cluster, &[]).map(drop));
            is_over.store(true, Ordering::SeqCst);
            counting.join().unwrap().and(switched)
        })
    });
}

#[test]
fn a_request_in_flight_at_a_crash_is_not_repeated() {
    with_group(options(), |cluster, old| {
        let proxy = start_proxy(cluster, "")?;
        let mut client = proxy.session()?;
        cluster.server_at_mut(old)?.process()?.freeze()?;
        client.send(&["INCR", "counter"])?;
        cluster.wait_new_master(old, TIMEOUT)?;
        cluster.server_at_mut(old)?.kill()?;
        // The proxy cannot know whether the request ran.
        let reply = client.read();
        ensure!(reply.is_err(), "{reply:?}");
        let reply =
            wait_for("the proxy serves again", TIMEOUT, || proxy.session())?.command(&["INCR", "counter"])?;
        ensure!(reply == Value::Int(1), "the new master has counted to {reply}");
        Ok(())
    });
}
