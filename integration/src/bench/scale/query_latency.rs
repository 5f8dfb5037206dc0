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
const TIMEOUT: Duration = Duration::from_secs(10);

/// Queries each sentinel from its own thread until stopped.
#[derive(Debug)]
pub(super) struct LatencyProbe {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Vec<f64>>>,
}

impl LatencyProbe {
    /// Starts to ask the sentinels at `ports` for `names` in turn.
    #[must_use]
    pub(super) fn start(ports: &[u16], names: &[String]) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let ask = |port: &u16| {
            let (port, names, stop) = (*port, names.to_vec(), Arc::clone(&stop));
            std::thread::spawn(move || {
                let mut latencies = Vec::new();
                let mut client = None;
                for name in names.iter().cycle().take_while(|_| !stop.load(Ordering::Relaxed)) {
                    let asked = now();
                    client = client.or_else(|| Client::connect(port, TIMEOUT).ok());
                    let words = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name];
                    let answer = client.as_mut().map(|client| client.command(&words).is_ok());
                    latencies.push(ms_since(asked));
                    client = client.filter(|_| answer == Some(true));
                    pause_ms(GAP_MS);
                }
                latencies
            })
        };
        let threads = ports.iter().map(ask).collect();
        Self { stop, threads }
    }

    /// Stops querying, and returns the highest latency in milliseconds.
    #[must_use]
    pub(super) fn worst_ms(self) -> f64 {
        self.stop.store(true, Ordering::Relaxed);
        let latencies = self.threads.into_iter().filter_map(|thread| thread.join().ok());
        latencies.flatten().fold(0.0, f64::max)
    }
}
