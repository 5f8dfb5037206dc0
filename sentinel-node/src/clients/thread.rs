//! Runs a dedicated thread and runtime for clients, so that their requests and the Raft and peer traffic cannot delay each
//! other. The admin port has a second such thread, because a response about a thousand masters is slow to build.
//!
//! One thread serves all clients, as in Redis. A request takes a few microseconds, nearly all in the kernel, and threads
//! that shared the connections would spend longer than that waking each other.

use std::thread::JoinHandle;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::service::supervise::LivenessCheck;

/// A thread that runs its own single-threaded tokio runtime.
#[derive(Debug)]
pub struct ClientThread {
    handle: Handle,
    end: CancellationToken,
    thread: JoinHandle<()>,
}

impl ClientThread {
    /// Starts the thread with no listeners.
    ///
    /// # Errors
    /// The OS cannot provide a thread or the runtime's descriptors.
    pub fn start(name: &str) -> std::io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (handle, end) = (runtime.handle().clone(), CancellationToken::new());
        let ended = end.clone();
        let body = move || runtime.block_on(ended.cancelled());
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(body)?;
        Ok(Self { handle, end, thread })
    }

    /// The runtime on which to open listeners and serve connections.
    #[must_use]
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Returns a watchdog check that completes only if both `other` and the runtime of `handle` respond.
    #[must_use]
    pub fn pulse(handle: &Handle, other: LivenessCheck) -> LivenessCheck {
        let handle = handle.clone();
        Box::new(move || {
            let (sender, receiver) = oneshot::channel();
            let other_check = other();
            handle.spawn(async move {
                if other_check.await.is_ok() {
                    let _ = sender.send(());
                }
            });
            receiver
        })
    }

    /// Stops and joins the thread. Call this last, because the thread also drives the TLS connections accepted from peers.
    pub fn stop(self) {
        self.end.cancel();
        if self.thread.join().is_err() {
            tracing::error!("a client thread panicked");
        }
    }
}
