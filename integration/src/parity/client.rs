//! A client that finds the master through the sentinels and writes numbered values.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::deployment::Network;
use crate::harness::redis::role_of;
use crate::harness::resp::{Client, Value};
use crate::harness::time::{ms_since, now, pause_ms};

const KEY: &str = "numbers";
const EVERY_MS: u64 = 20;
/// A longer gap between two acknowledged writes counts as an outage.
const GAP_MS: f64 = 250.0;
const TIMEOUT: Duration = Duration::from_millis(500);

/// What the client saw.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// Each write's step and number.
    acknowledged: Vec<(u64, u64)>,
    pub(super) outage_ms: f64,
}

impl Ledger {
    pub(super) fn missing_on(&self, server: &mut Client) -> Result<usize> {
        Ok(self.missing_by_step(server)?.values().sum())
    }

    pub(super) fn missing_by_step(&self, server: &mut Client) -> Result<BTreeMap<u64, usize>> {
        let members = server.command(&["SMEMBERS", KEY])?;
        let present: BTreeSet<String> = members.array()?.iter().map(Value::text).collect::<Result<_>>()?;
        let mut missing = BTreeMap::new();
        for (step, _) in self
            .acknowledged
            .iter()
            .filter(|(_, number)| !present.contains(&number.to_string()))
        {
            *missing.entry(*step).or_default() += 1;
        }
        Ok(missing)
    }
}

#[derive(Debug, Default)]
struct Shared {
    is_stopped: AtomicBool,
    is_wiped: AtomicBool,
    count: AtomicU64,
    step: AtomicU64,
}

/// The writing thread.
#[derive(Debug, Default)]
pub(super) struct Writer {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<Ledger>>,
}

impl Writer {
    pub(super) fn start(network: Arc<Network>) -> Self {
        let shared = Arc::<Shared>::default();
        let theirs = Arc::clone(&shared);
        Self {
            shared,
            thread: Some(std::thread::spawn(move || write(&network, &theirs))),
        }
    }

    /// The number of acknowledged writes.
    pub(super) fn count(&self) -> u64 {
        self.shared.count.load(Ordering::SeqCst)
    }

    /// Attributes further writes to the next step of a sequence.
    pub(super) fn next_step(&self) {
        self.shared.step.fetch_add(1, Ordering::SeqCst);
    }

    /// The operator is discarding all data on purpose, so earlier writes do not count as lost.
    pub(super) fn write_off(&self) {
        self.shared.is_wiped.store(true, Ordering::SeqCst);
    }

    pub(super) fn finish(&mut self) -> Result<Ledger> {
        self.shared.is_stopped.store(true, Ordering::SeqCst);
        self.thread
            .take()
            .and_then(|thread| thread.join().ok())
            .context("the client did not run")
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let _ = self.finish();
    }
}

fn write(network: &Network, shared: &Shared) -> Ledger {
    let (mut ledger, mut last, mut connection) = (Ledger::default(), now(), None);
    for (number, sentinel) in (0u64..).zip((0..network.sentinels.len()).cycle()) {
        if shared.is_wiped.swap(false, Ordering::SeqCst) {
            ledger.acknowledged.clear();
        }
        connection = connection.or_else(|| find_master(network, sentinel).ok());
        connection.take_if(|master| {
            !master
                .command(&["SADD", KEY, &number.to_string()])
                .is_ok_and(|r| r.error().is_none())
        });
        let is_stopped = shared.is_stopped.load(Ordering::SeqCst);
        if connection.is_some() || is_stopped {
            let gap_ms = ms_since(std::mem::replace(&mut last, now()));
            ledger.outage_ms += if gap_ms > GAP_MS { gap_ms } else { 0.0 };
        }
        if connection.is_some() {
            ledger
                .acknowledged
                .push((shared.step.load(Ordering::SeqCst), number));
            shared.count.fetch_add(1, Ordering::SeqCst);
        }
        if is_stopped {
            break;
        }
        pause_ms(EVERY_MS);
    }
    ledger
}

fn find_master(network: &Network, sentinel: usize) -> Result<Client> {
    let mut master = network.connect(network.master_at(sentinel)?, TIMEOUT)?;
    ensure!(role_of(&mut master)? == "master", "not a master");
    Ok(master)
}
