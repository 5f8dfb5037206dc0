//! Keeps a control connection to the master, and offers clients a session while that is usable.
//!
//! A client's connection to the server is opened after the control connection has answered. Every role change and every
//! restart closes the control connection. So a barrier that succeeds on it comes from the same master as the client's replies.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use sentinel_core::proxy::Memory;
use sentinel_core::route::{Mode, Route};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::redis::dialogue::Dialogue;

use super::control::{Control, RETRY, Request, down_after, is_busy};
use super::upstream::{Rejected, Upstream, ask, has_code};
use crate::deadlines::STEP;

const LOGIN_EVERY: Duration = Duration::from_secs(5);
const QUEUE: usize = 4096;

/// A session, or the reason why there is none.
pub(super) type Offer = Result<Session, String>;

/// A master that clients may use.
#[derive(Clone)]
pub(super) struct Session {
    /// The IP and port that the control connection reached.
    pub(super) address: String,
    pub(super) route: Route,
    /// Detaches the clients.
    pub(super) ended: CancellationToken,
    pub(super) has_barriers: bool,
    /// The server has every script that the proxy remembers.
    pub(super) has_scripts: bool,
    requests: mpsc::Sender<Request>,
    routes: watch::Receiver<Option<Route>>,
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

    /// `Some` if the server still answers as a master, on the connection that it had before.
    pub(super) async fn check(&self) -> Option<()> {
        self.request(Request::Check).await
    }

    pub(super) async fn unblock(&self, id: u64) -> Option<bool> {
        self.request(|done| Request::Unblock(id, done)).await
    }

    async fn request<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Option<T> {
        let (done, answer) = oneshot::channel();
        self.requests.send(request(done)).await.ok()?;
        answer.await.ok()
    }
}

/// Offers a session whenever the route leads to a usable master.
pub(super) struct Keeper {
    pub(super) servers: Upstream,
    pub(super) route: watch::Receiver<Option<Route>>,
    pub(super) offer: watch::Sender<Offer>,
    /// The proxy listens beyond loopback.
    pub(super) is_exposed: bool,
    pub(super) require_sync: bool,
    pub(super) memory: Rc<RefCell<Memory>>,
    pub(super) has_warned: [Cell<bool>; 2],
}

impl Keeper {
    pub(super) async fn run(self) {
        let mut routes = self.route.clone();
        while let Some(route) = routes
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|route| route.clone())
        {
            let moved = CancellationToken::new();
            let stays =
                |next: &Route| route.keeps_clients(next) && (!self.require_sync || next.mode == route.mode);
            tokio::select! {
                _ = routes.wait_for(|next| !next.as_ref().is_some_and(stays)) => {}
                () = self.keep(&route, &moved) => {}
                () = self.test_login(&route) => {}
            }
            self.withdraw("the master or its durability has changed".to_owned());
            moved.cancel();
        }
    }

    fn withdraw(&self, why: String) {
        metrics::gauge!("sentinel_proxy_ready").set(0);
        if self.offer.send_replace(Err(why.clone())).err().as_ref() != Some(&why) {
            tracing::warn!("Holding new connections: {why}");
        }
    }

    /// The control connection stays logged in after a password has changed, and would only fail at the next failover.
    async fn test_login(&self, route: &Route) {
        let mut was_accepted = true;
        loop {
            sleep(LOGIN_EVERY).await;
            let address = route.address.to_string();
            let login = async {
                let (mut dialogue, _) = self.servers.log_in(&address).await?;
                // Under TLS 1.3, a server rejects a client's certificate only after the handshake.
                let reply = ask(&mut dialogue, &["ROLE"], STEP).await?;
                ensure!(route.mode == Mode::Async || !has_code(&reply, "NOAUTH"), Rejected);
                Ok(())
            };
            let problem = match login.await {
                Ok(()) => None,
                Err(error) if error.is::<Rejected>() => Some("correct --user and --password".to_owned()),
                // The control connection, which still works, would notice a server that is down.
                Err(error) => Some(format!("{error:#}")),
            };
            metrics::gauge!("sentinel_proxy_login_ok").set(u8::from(problem.is_none()));
            if let (true, Some(problem)) = (std::mem::replace(&mut was_accepted, problem.is_none()), problem)
            {
                tracing::warn!(
                    "{address} rejects new logins of the proxy, which could not follow a failover: {problem}"
                );
            }
        }
    }

    async fn keep(&self, route: &Route, moved: &CancellationToken) {
        let mut clients = (String::new(), moved.child_token());
        loop {
            let Err(error) = self.serve(route, &mut clients, moved).await;
            self.withdraw(format!("cannot use {}: {error:#}", route.address));
            // Without barriers, open connections do not depend on the control connection.
            if route.mode != Mode::Async {
                clients.1.cancel();
            }
            sleep(RETRY).await;
        }
    }

    /// `clients` is the address that the open connections go to, and the token that detaches them.
    async fn serve(
        &self,
        route: &Route,
        clients: &mut (String, CancellationToken),
        moved: &CancellationToken,
    ) -> Result<Infallible> {
        ensure!(
            !self.require_sync || route.mode == Mode::Sync,
            "--require-sync is set, but durability sync is not in force; see 'sentinel-node why'"
        );
        let (server, reached) = self.servers.log_in(&route.address.to_string()).await?;
        let (address, has_barriers) = (reached.to_string(), route.mode != Mode::Async);
        let mut control = Control {
            server,
            routes: &self.route,
            has_warned: &self.has_warned,
        };
        control.check_role().await?;
        self.check_password(&address).await?;
        if has_barriers && let Some(error) = control.barrier("0").await?.err().filter(|error| !is_busy(error))
        {
            bail!(
                "it refuses barriers ({error}); set --user and --password to a user with +spublish +wait &__sentinel__:barrier"
            );
        }
        let scripts = control.load(self.memory.borrow().scripts());
        let has_scripts = control.loaded(scripts).await?;
        // The master's name may lead to another host now, while the old one is silent.
        if clients.0 != address || clients.1.is_cancelled() {
            std::mem::replace(clients, (address.clone(), moved.child_token()))
                .1
                .cancel();
        }
        let (sender, requests) = mpsc::channel(QUEUE);
        let session = Session {
            address,
            route: route.clone(),
            ended: clients.1.clone(),
            has_barriers,
            has_scripts,
            requests: sender,
            routes: self.route.clone(),
        };
        self.offer.send_modify(|offer| *offer = Ok(session));
        metrics::gauge!("sentinel_proxy_ready").set(1);
        metrics::gauge!("sentinel_proxy_barriers_enabled").set(u8::from(has_barriers));
        tracing::info!(
            "Forwarding to {}{}",
            route.address,
            if has_barriers { " with barriers" } else { "" }
        );
        control.run(requests).await
    }

    async fn check_password(&self, address: &str) -> Result<()> {
        if self.is_exposed {
            let mut anonymous = Dialogue::new(self.servers.connect(address).await?);
            ensure!(
                has_code(&ask(&mut anonymous, &["PING"], STEP).await?, "NOAUTH"),
                "it does not require a password, and the proxy would bypass its protected mode; set requirepass, or listen on loopback"
            );
        }
        Ok(())
    }
}
