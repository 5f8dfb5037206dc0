//! Decides whether the configuration file is rewritten, and sends requests to the task in [`super::rewriting`].

use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::config::Config;

/// Capacity of the request queue. Further requests are refused.
const QUEUE_CAPACITY: usize = 64;

/// A request to write the file now.
pub(crate) struct Request {
    /// Overwrite an operator's edits, as FLUSHCONFIG does.
    pub(crate) force: bool,
    /// Receives false if the write failed.
    pub(crate) done: oneshot::Sender<bool>,
}

/// A handle for requesting rewrites. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Rewriter {
    requests: Option<mpsc::Sender<Request>>,
}

impl std::fmt::Debug for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Request")
    }
}

/// The requests of a [`Rewriter`], for its task.
#[derive(Debug)]
pub struct Requests(pub(crate) mpsc::Receiver<Request>);

/// Whether the file is rewritten. Blocks on the disk.
///
/// Under `auto`, the file must be writable, and the setup must look like Redis Sentinel's: the file has `sentinel myid`, or the
/// program was started as a drop-in replacement. A mounted file may be shared by several containers, so it needs `myid`.
pub(crate) fn should_rewrite(config: &Config) -> bool {
    let sentinel = &config.sentinel;
    sentinel.rewrite_config.unwrap_or_else(|| {
        (sentinel.myid.is_some() || sentinel.is_drop_in && !crate::config::is_mount_point(&config.path))
            && crate::config::check_writable(&config.path).is_ok()
    })
}

impl Rewriter {
    /// Creates the handle and, if rewriting is enabled, the task's end of the queue.
    #[must_use]
    pub fn new(is_wanted: bool) -> (Self, Option<Requests>) {
        if !is_wanted {
            return (Self::default(), None);
        }
        let (requests, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let rewriter = Self {
            requests: Some(requests),
        };
        (rewriter, Some(Requests(receiver)))
    }

    /// Whether the file is written at all.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.requests.is_some()
    }

    /// Writes pending changes at shutdown, with a timeout in case the disk hangs. Does nothing if the file has not been imported
    /// into the log yet, because it may then be newer than the log.
    pub async fn finish(&self, view: &crate::views::view::NodeView) {
        if !view.is_config_pending.load(std::sync::atomic::Ordering::Acquire) {
            let _ = timeout(crate::deadlines::CONTACT, self.save(false)).await;
        }
    }

    /// Writes the file now, if rewriting is enabled. `force` also overwrites an operator's edits. Returns false on failure.
    pub async fn save(&self, force: bool) -> bool {
        let Some(requests) = &self.requests else {
            return true;
        };
        let (done, answer) = oneshot::channel();
        let is_queued = requests.try_send(Request { force, done }).is_ok();
        match timeout(crate::deadlines::TASK, answer).await {
            Ok(Ok(saved)) if is_queued => saved,
            _ => {
                tracing::warn!(
                    "WARNING: Sentinel was not able to save the new configuration on disk!!!: the file \
                     has not been applied to the cluster yet"
                );
                false
            }
        }
    }
}
