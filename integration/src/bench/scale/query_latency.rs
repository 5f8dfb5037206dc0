//! Measures the latency of master address queries in the background, for example during a mass failover.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::harness::resp::Client;
use crate::harness::time::{ms_since, now, pause_ms};

/// The pause between queries to one sentinel.
const GAP_MS: u64 = 20;
/// The timeout of one query.
const PATIENCE: Duration = Duration::from_secs(10);

/// Queries each sentinel from its own thread until stopped.
#[derive(Debug)]
pub(super) struct Asker {
    ends: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Vec<f64>>>,
}

impl Asker {
    /// Starts to ask the sentinels at `ports` for `names` in turn.
    #[must_use]
    pub(super) fn start(ports: &[u16], names: &[String]) -> Self {
        let ends = Arc::new(AtomicBool::new(false));
        let ask = |port: &u16| {
            let (port, names, ends) = (*port, names.to_vec(), Arc::clone(&ends));
            std::thread::spawn(move || {
                let mut waits = Vec::new();
                let mut client = None;
                for name in names.iter().cycle().take_while(|_| !ends.load(Ordering::Relaxed)) {
                    let asked = now();
                    client = client.or_else(|| Client::connect(port, PATIENCE).ok());
                    let words = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name];
                    let answer = client.as_mut().map(|client| client.command(&words).is_ok());
                    waits.push(ms_since(asked));
                    client = client.filter(|_| answer == Some(true));
                    pause_ms(GAP_MS);
                }
                waits
            })
        };
        let threads = ports.iter().map(ask).collect();
        Self { ends, threads }
    }

    /// Stops querying, and returns the highest latency in milliseconds.
    #[must_use]
    pub(super) fn worst_ms(self) -> f64 {
        self.ends.store(true, Ordering::Relaxed);
        let waits = self.threads.into_iter().filter_map(|thread| thread.join().ok());
        waits.flatten().fold(0.0, f64::max)
    }
}
