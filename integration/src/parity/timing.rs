//! Times failovers under [`Conditions`](crate::harness::conditions::Conditions), for `make bench`.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde::Serialize;

use super::operations;
use super::topology::{Setup, Topology};
use crate::harness::events::Events;
use crate::harness::sentinel::Program;
use crate::harness::time::{ms_between, now};
use crate::harness::wait::wait_for_every;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Three failovers of one deployment. Each time is in milliseconds, until every sentinel with a working disk names the new master.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Timing {
    /// From `SENTINEL FAILOVER`.
    pub planned: f64,
    /// Acknowledged writes that the planned failover lost.
    pub planned_lost: usize,
    /// From the first `+odown` after a crash of the master.
    pub odown: f64,
    /// From that crash.
    pub crash: f64,
    /// From the crash of the master together with the Raft leader, or with one Redis Sentinel.
    pub crash_with_leader: f64,
}

/// Starts a deployment and times its failovers.
pub fn time_failovers(setup: Setup, program: &Program) -> Result<Timing> {
    let mut deployment = Topology::start(setup, program)?;
    measure(&mut deployment).with_context(|| deployment.logs())
}

fn measure(d: &mut Topology) -> Result<Timing> {
    let (old, asked) = (d.master()?, now());
    operations::request_failover(d)?;
    let planned = ms_between(asked, await_switch(d, old)?);
    d.await_stable();
    let planned_lost = d.client.finish()?.lost(&mut d.connect(d.master()?)?)?.len();
    d.start_client();

    let (old, mut events) = (d.master()?, Events::new());
    for sentinel in d.running_sentinels() {
        events.listen(sentinel, d.network.sentinel(sentinel)?)?;
    }
    let killed = now();
    d.kill(old)?;
    let at = await_switch(d, old)?;
    let odown = events.wait("+odown", TIMEOUT, |event| event.name == "+odown")?;
    let (odown, crash) = (ms_between(odown.at, at), ms_between(killed, at));
    d.start_server(old)?;
    d.await_stable();

    let old = d.master()?;
    let killed = operations::kill_master_and_raft_leader(d)?.1;
    let crash_with_leader = ms_between(killed, await_switch(d, old)?);
    ensure!(!d.is_stuck, "the group did not recover between the failovers");
    Ok(Timing {
        planned,
        planned_lost,
        odown,
        crash,
        crash_with_leader,
    })
}

fn await_switch(d: &Topology, old: usize) -> Result<Instant> {
    let new = wait_for_every(
        Duration::from_millis(2),
        "the master is replaced",
        TIMEOUT,
        || {
            let new = d.master()?;
            ensure!(new != old, "it is still server {old}");
            Ok(new)
        },
    )?;
    let at = now();
    d.wait("the new master accepts writes", || {
        d.exec(new, &["SET", "writable", "1"])
    })?;
    Ok(at)
}
