//! A session is a client's handle to a usable server. It sends requests, such as role checks and replication barriers, to
//! that server's control connection (see `control`).

use std::sync::Arc;
use std::time::Duration;

use sentinel_core::proxy::route::Route;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::clock::Moment;

use super::control::{RETRY, Request, down_after};
use super::cursor_tags::Process;

/// The proxy that knows a script's text loads it on a new master at about the time when this one needs it.
const OTHER_PROXIES_LOAD_WITHIN: Duration = Duration::from_millis(500);

/// A session, or the reason why there is none.
pub(super) type Offer = Result<Session, String>;

#[derive(Clone)]
pub(super) struct Session {
    /// The IP and port that the control connection reached.
    pub(super) address: String,
    /// The master at the time when the session began.
    pub(super) route: Route,
    pub(super) process: Arc<Process>,
    /// Detaches the clients.
    pub(super) ended: CancellationToken,
    pub(super) has_barriers: bool,
    pub(super) is_replica: bool,
    pub(super) requests: mpsc::Sender<Request>,
    pub(super) routes: watch::Receiver<Option<Route>>,
}

impl Session {
    /// False as soon as another master is known, which is a moment before [`Self::ended`].
    pub(super) fn is_current(&self) -> bool {
        self.routes
            .borrow()
            .as_ref()
            .is_some_and(|latest| self.route.keeps_clients(latest))
    }

    /// The session has ended because the durability has changed, so no later master is to be expected.
    pub(super) fn has_changed_mode(&self) -> bool {
        let is_changed =
            |latest: &Route| latest.address == self.route.address && latest.mode != self.route.mode;
        self.ended.is_cancelled() && self.routes.borrow().as_ref().is_some_and(is_changed)
    }

    /// Waits for a barrier that is sent after this call. Returns whether the bytes read so far may be released.
    pub(super) async fn confirm(&self) -> bool {
        timeout(down_after(&self.routes), self.request(Request::Barrier)).await == Ok(Some(()))
    }

    /// `Some` if the server still answers in its role, on the connection that it had before.
    pub(super) async fn check(&self) -> Option<()> {
        self.request(Request::Check).await
    }

    /// Loads the scripts that the proxy remembers. Returns whether the server has them all, and those with these digests.
    pub(super) async fn provide_scripts(&self, digests: &[String]) -> Option<bool> {
        if !self.request(Request::Scripts).await? {
            return Some(false);
        }
        let began = Moment::now();
        while !digests.is_empty()
            && !self
                .request(|done| Request::ScriptsExist(digests.to_vec(), done))
                .await?
        {
            if began.elapsed() >= OTHER_PROXIES_LOAD_WITHIN {
                return Some(false);
            }
            sleep(RETRY).await;
        }
        Some(true)
    }

    /// Sends `CLIENT UNBLOCK`. Returns whether that client was blocked, or `None` if the command failed.
    pub(super) async fn unblock(&self, id: u64) -> Option<bool> {
        self.request(|done| Request::Unblock(id, done)).await
    }

    async fn request<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Option<T> {
        let (done, answer) = oneshot::channel();
        self.requests.send(request(done)).await.ok()?;
        answer.await.ok()
    }
}
