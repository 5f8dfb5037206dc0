//! A client that adds unique numbers to a set on the master, and remembers which writes were acknowledged.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};

use super::resp::{Client, Credentials, Value};
use super::sentinel::master_port;
use super::time::{now, pause};

/// Key of the set that holds the numbers.
pub(super) const KEY: &str = "acknowledged";

/// Shared by all writers, because a number that an earlier round left in the set would hide a lost write.
static NEXT: AtomicU64 = AtomicU64::new(1);

/// One acknowledged write.
#[derive(Debug, Clone, Copy)]
pub struct Write {
    /// Its number.
    pub number: u64,
    /// When the acknowledgement was read.
    pub at: Instant,
    /// The port of the server that acknowledged it.
    pub port: u16,
}

/// What the writer saw.
#[derive(Debug, Default, Clone)]
pub struct Written {
    /// Acknowledged writes, in order.
    pub acknowledged: Vec<Write>,
    /// Requests that failed or were refused.
    pub errors: u64,
    /// How many of the earliest writes are exempt from the loss check.
    exempt: usize,
    /// When the writer started and stopped.
    span: Vec<Instant>,
}

impl Written {
    /// Acknowledged numbers that the server at `port` does not have.
    pub fn missing(&self, port: u16, credentials: Option<&Credentials>) -> Result<Vec<u64>> {
        let lost = self.lost(&mut Client::connect_as(
            port,
            Duration::from_secs(10),
            credentials,
        )?)?;
        Ok(lost.iter().map(|write| write.number).collect())
    }

    /// Acknowledged writes that this server does not have.
    pub fn lost(&self, server: &mut Client) -> Result<Vec<Write>> {
        let members = server.observe(&["SMEMBERS", KEY])?;
        let present: BTreeSet<String> = members.array()?.iter().map(Value::text).collect::<Result<_>>()?;
        Ok(self
            .acknowledged
            .iter()
            .skip(self.exempt)
            .filter(|write| !present.contains(&write.number.to_string()))
            .copied()
            .collect())
    }

    /// Which of these numbers a server has.
    pub fn present(server: &mut Client, numbers: &[u64]) -> Result<BTreeSet<u64>> {
        // No write has the number 0, and the command needs an argument.
        let texts: Vec<String> = numbers.iter().chain([&0]).map(u64::to_string).collect();
        let words: Vec<&str> = ["SMISMEMBER", KEY]
            .into_iter()
            .chain(texts.iter().map(String::as_str))
            .collect();
        let found = server.command(&words)?;
        let both = numbers.iter().zip(found.array()?);
        Ok(both
            .filter(|(_, found)| matches!(found, Value::Int(1)))
            .map(|(number, _)| *number)
            .collect())
    }

    /// The total of all gaps without an acknowledgement that exceed `least`, from start to stop.
    #[must_use]
    pub fn outage(&self, least: Duration) -> Duration {
        let mut times: Vec<Instant> = self
            .acknowledged
            .iter()
            .map(|write| write.at)
            .chain(self.span.clone())
            .collect();
        times.sort_unstable();
        times
            .windows(2)
            .map(|pair| pair[1] - pair[0])
            .filter(|gap| *gap > least)
            .sum()
    }

    /// The longest time between consecutive acknowledgements.
    #[must_use]
    pub fn longest_gap(&self) -> Duration {
        self.gaps().map(|(_, gap)| gap).max().unwrap_or_default()
    }

    /// The longest gap that begins in each interval between consecutive `moments`.
    #[must_use]
    pub fn longest_gaps(&self, moments: &[Instant]) -> Vec<Duration> {
        let between = |pair: &[Instant]| {
            let is_in = |at: &Instant| pair.first() <= Some(at) && Some(at) < pair.last();
            let gaps = self.gaps().filter(|(at, _)| is_in(at)).map(|(_, gap)| gap);
            gaps.max().unwrap_or_default()
        };
        moments.windows(2).map(between).collect()
    }

    /// The start and length of each gap between acknowledgements.
    fn gaps(&self) -> impl Iterator<Item = (Instant, Duration)> {
        self.acknowledged.windows(2).filter_map(|pair| match pair {
            [first, second] => Some((first.at, second.at.saturating_duration_since(first.at))),
            _ => None,
        })
    }
}

/// Writes until it is stopped or dropped.
#[derive(Debug, Default)]
pub struct Writer {
    /// The flag that stops the thread, and the results so far.
    shared: Arc<(AtomicBool, tokio::sync::watch::Sender<Written>)>,
    thread: Option<JoinHandle<()>>,
}

impl Writer {
    /// Writes to the master that the sentinels at these ports name.
    #[must_use]
    pub fn start(sentinels: Vec<u16>, every: Duration, credentials: Option<Credentials>) -> Self {
        let find = move |sentinel: &u16| {
            let port = master_port(&mut Client::connect(*sentinel, Duration::from_millis(300)).ok()?).ok()?;
            let mut master =
                Client::connect_as(port, Duration::from_millis(1_500), credentials.as_ref()).ok()?;
            (super::redis::role_of(&mut master).ok()? == "master").then_some(master)
        };
        Self::through(
            move || sentinels.iter().find_map(&find).context("no master"),
            every,
            |_| Ok(true),
        )
    }

    /// Writes on connections from `connect`, and takes a new one after each failure. A write counts if `confirm` then agrees.
    #[must_use]
    pub fn through(
        mut connect: impl FnMut() -> Result<Client> + Send + 'static,
        every: Duration,
        confirm: fn(&mut Client) -> Result<bool>,
    ) -> Self {
        let mut writer = Self::default();
        let shared = Arc::clone(&writer.shared);
        shared.1.send_modify(|written| written.span.push(now()));
        writer.thread = Some(std::thread::spawn(move || {
            let (is_stopped, written) = &*shared;
            let mut connection = None;
            while !is_stopped.load(Ordering::Relaxed) {
                let was_connected = connection.is_some();
                if let Some(mut client) = connection.take().or_else(|| connect().ok()) {
                    match write(&mut client, confirm) {
                        Ok(write) => {
                            written.send_modify(|written| written.acknowledged.push(write));
                            connection = Some(client);
                        }
                        Err(_) => written.send_modify(|written| written.errors += 1),
                    }
                }
                // Like a client library, it looks for the master at once when its connection fails.
                match connection {
                    Some(_) => pause(every),
                    None if was_connected => {}
                    None => pause(every.max(Duration::from_millis(2))),
                }
            }
            written.send_modify(|written| written.span.push(now()));
        }));
        writer
    }

    /// The number of acknowledged writes.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.shared.1.borrow().acknowledged.len() as u64
    }

    /// The results so far, for another thread.
    #[must_use]
    pub fn watch(&self) -> tokio::sync::watch::Receiver<Written> {
        self.shared.1.subscribe()
    }

    /// The results so far.
    #[must_use]
    pub fn written(&self) -> Written {
        self.shared.1.borrow().clone()
    }

    /// Waits until `more` further writes are acknowledged.
    pub fn wait_more(&self, more: u64, deadline: Duration) -> Result<()> {
        let target = self.acknowledged().saturating_add(more);
        super::wait::wait_for("further writes are acknowledged", deadline, || {
            let count = self.acknowledged();
            anyhow::ensure!(count >= target, "{count} of {target}");
            Ok(())
        })
    }

    /// Stops the writer and returns its results.
    pub fn stop(mut self) -> Result<Written> {
        self.finish()
    }

    /// Like `stop`, without consuming the writer.
    pub fn finish(&mut self) -> Result<Written> {
        self.shared.0.store(true, Ordering::Relaxed);
        let thread = self.thread.take().context("the writer is not running")?;
        thread.join().map_err(|_| anyhow!("the writer panicked"))?;
        Ok(self.written())
    }

    /// Exempts all writes so far from the loss check, for scenarios that discard data on purpose.
    pub fn exempt_past_writes(&self) {
        self.shared
            .1
            .send_modify(|written| written.exempt = written.acknowledged.len());
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let _ = self.finish();
    }
}

fn write(client: &mut Client, confirm: fn(&mut Client) -> Result<bool>) -> Result<Write> {
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    client.command(&["SADD", KEY, &number.to_string()])?.text()?;
    anyhow::ensure!(confirm(client)?, "unconfirmed");
    Ok(Write {
        number,
        at: now(),
        port: client.port(),
    })
}
