//! The absolute verdict: a write that `WAIT 1` confirmed is on the last master, if a promotable server that had it was reachable
//! when the sentinels decided.
//!
//! A second client confirms each of its writes, and one thread per server keeps asking which of them it has. The sentinels have
//! decided against a write once a client gets its next acknowledgement from the history that survives. A restarted master can give
//! one before that, so a server does not count if they chose it, and it ended with the write before the switch.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use crate::harness::redis::info_fields;
use crate::harness::resp::{Client, Value};
use crate::harness::time::now;
use crate::harness::writer::{Write, Writer, Written};
use crate::parity::mishaps::site::{Placement, Site};

const WRITE_EVERY: Duration = Duration::from_millis(10);
const SAMPLE_EVERY: Duration = Duration::from_millis(100);
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);
/// A sample covers this many of the latest writes, and one in this many of the others.
const SAMPLED: usize = 50;
/// It also covers one in this many writes of the first client.
pub(super) const FIRST_SAMPLED: usize = 20;
/// A server that has answered for this long is known to the sentinels.
const REACHABLE_FOR: Duration = Duration::from_secs(1);

/// When a server was asked, and which writes it had; `None` if it did not answer.
type Sample = (Instant, Option<BTreeSet<u64>>);

/// The running client and samplers.
#[derive(Debug)]
pub(super) struct Confirmer {
    writer: Arc<Writer>,
    samplers: Vec<(Sender<()>, JoinHandle<Vec<Sample>>)>,
}

/// The confirmed writes, and the samples of each server.
#[derive(Debug, Default)]
pub(super) struct Confirmed {
    pub(super) written: Written,
    samples: Vec<Vec<Sample>>,
}

impl Confirmer {
    pub(super) fn start(site: &Site) -> Self {
        let confirm =
            |master: &mut Client| Ok(matches!(master.command(&["WAIT", "1", "200"])?, Value::Int(1..)));
        let writer = Arc::new(Writer::through(site.connector(), WRITE_EVERY, confirm));
        let start_sampler = |server: &Placement| {
            let ((running, stopped), server, writer) = (channel(), server.clone(), Arc::clone(&writer));
            let first = site.client.watch();
            let thread = std::thread::spawn(move || {
                let (mut sampler, mut samples) = (Sampler::default(), Vec::new());
                while stopped.recv_timeout(SAMPLE_EVERY) == Err(RecvTimeoutError::Timeout) {
                    let writes = writer.written().acknowledged;
                    let asked = writes
                        .iter()
                        .rev()
                        .take(SAMPLED)
                        .chain(writes.iter().step_by(SAMPLED));
                    let mut asked = Vec::from_iter(asked.map(|write| write.number));
                    asked.extend(
                        (first.borrow().acknowledged.iter().step_by(FIRST_SAMPLED)).map(|write| write.number),
                    );
                    samples.push((now(), sampler.sample(&server, &asked)));
                }
                samples
            });
            (running, thread)
        };
        let samplers = site.servers.iter().map(start_sampler).collect();
        Self { writer, samplers }
    }

    pub(super) fn finish(self) -> Result<Confirmed> {
        let threads: Vec<_> = self.samplers.into_iter().map(|(_, thread)| thread).collect();
        let samples = threads
            .into_iter()
            .map(|thread| thread.join().map_err(|_| anyhow!("a sampler panicked")));
        Ok(Confirmed {
            samples: samples.collect::<Result<_>>()?,
            written: self.writer.written(),
        })
    }
}

/// Asks one server again and again.
#[derive(Default)]
struct Sampler {
    connection: Option<Client>,
    run_id: Option<String>,
}

impl Sampler {
    /// `None` if the server does not answer, or has restarted since the previous sample.
    fn sample(&mut self, server: &Placement, asked: &[u64]) -> Option<BTreeSet<u64>> {
        let before = self.run_id.clone();
        // A role change closes the connection, so a failure counts only on a new one.
        let held = (0..2).find_map(|_| self.ask(server, asked).ok());
        held.filter(|_| before.is_none() || before == self.run_id)
    }

    fn ask(&mut self, server: &Placement, asked: &[u64]) -> Result<BTreeSet<u64>> {
        let mut client = match self.connection.take() {
            Some(client) => client,
            None => {
                let mut client = server.connect(REPLY_TIMEOUT)?;
                self.run_id = info_fields(&mut client, "server")?.remove("run_id");
                client
            }
        };
        let held = Written::present(&mut client, asked)?;
        self.connection = Some(client);
        Ok(held)
    }
}

impl Confirmed {
    /// Whether a server was seen with a sampled write after `since`.
    pub(super) fn was_seen(&self, number: u64, since: Instant) -> bool {
        let mut samples = self.samples.iter().flatten();
        samples.any(|(at, held)| *at >= since && held.as_ref().is_some_and(|held| held.contains(&number)))
    }

    /// Whether a server had this write when it last answered before `at`.
    pub(super) fn had_until(&self, server: usize, write: &Write, at: Instant) -> bool {
        let before = self.samples[server].iter().filter(|(asked, _)| *asked < at);
        let last = before.filter_map(|(_, held)| held.as_ref()).next_back();
        last.is_some_and(|held| held.contains(&write.number))
    }

    /// Whether a server lacked, at `decided`, a sampled write that was confirmed before `write` and is not among the `lost`.
    pub(super) fn lacked_an_earlier(
        &self,
        server: usize,
        write: &Write,
        decided: Instant,
        lost: &[Write],
    ) -> bool {
        let mut samples = self.samples[server].iter();
        let held = samples
            .rfind(|(at, _)| *at < decided)
            .and_then(|(_, held)| held.as_ref());
        let sampled = self.written.acknowledged.iter().step_by(SAMPLED);
        let mut kept = sampled.filter(|earlier| lost.iter().all(|lost| lost.number != earlier.number));
        held.is_some_and(|held| kept.any(|earlier| earlier.at < write.at && !held.contains(&earlier.number)))
    }

    /// The servers that had a write, and were reachable, when the sentinels decided against it at `decided`.
    pub(super) fn holders(&self, write: &Write, decided: Instant) -> Vec<usize> {
        let had_it = |samples: &[Sample]| {
            let first = samples
                .partition_point(|(at, _)| *at + REACHABLE_FOR < decided)
                .checked_sub(1)?;
            let next = samples.partition_point(|(at, _)| *at < decided);
            let has_answered = samples.get(first..=next)?.iter().all(|(_, held)| held.is_some());
            Some(
                has_answered
                    && samples
                        .get(next.checked_sub(1)?)?
                        .1
                        .as_ref()?
                        .contains(&write.number),
            )
        };
        (0..self.samples.len())
            .filter(|server| had_it(&self.samples[*server]) == Some(true))
            .collect()
    }
}
