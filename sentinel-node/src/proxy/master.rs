//! The control connection to the master: it checks the server, and runs the barriers.
//!
//! A client's connection to the server is opened after the control connection has answered. Every role change and every
//! restart closes the control connection. So a barrier that succeeds on it comes from the same master as the client's replies.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use sentinel_core::route::{Mode, Route};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::redis::dialogue::Dialogue;

use super::status;
use super::upstream::{Rejected, Upstream, ask, has_code, next};
use crate::deadlines::STEP;

const RETRY: Duration = Duration::from_millis(50);
/// Also keeps the server's `timeout` from closing an idle control connection.
const CHECK_EVERY: Duration = Duration::from_millis(500);
const LOGIN_EVERY: Duration = Duration::from_secs(5);
const WAIT_MS: &str = "100";
const QUEUE: usize = 4096;

/// A session, or the reason why there is none.
pub(super) type Offer = Result<Session, String>;

/// A master that clients may use.
#[derive(Clone)]
pub(super) struct Session {
    /// The IP and port that the control connection reached.
    pub(super) address: String,
    /// Closes the clients.
    pub(super) ended: CancellationToken,
    barriers: Option<mpsc::Sender<oneshot::Sender<()>>>,
    route: watch::Receiver<Option<Route>>,
}

fn down_after(route: &watch::Receiver<Option<Route>>) -> Duration {
    Duration::from_millis(route.borrow().as_ref().map_or(0, |route| route.down_after_ms))
}

impl Session {
    /// Waits for a barrier that is sent after this call. Returns whether the bytes read so far may be released.
    pub(super) async fn confirm(&self) -> bool {
        let Some(barriers) = &self.barriers else {
            return true;
        };
        let (done, confirmed) = oneshot::channel();
        let wait = async { barriers.send(done).await.is_ok() && confirmed.await.is_ok() };
        let is_confirmed = timeout(down_after(&self.route), wait).await == Ok(true);
        if !is_confirmed {
            status::dropped("unconfirmed");
        }
        is_confirmed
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
            let is_accepted = match self.servers.log_in(&route.address.to_string()).await {
                Ok((mut dialogue, _)) if route.mode != Mode::Async => !ask(&mut dialogue, &["PING"], STEP)
                    .await
                    .is_ok_and(|reply| has_code(&reply, "NOAUTH")),
                Ok(_) => true,
                Err(error) if error.is::<Rejected>() => false,
                Err(_) => continue,
            };
            metrics::gauge!("sentinel_proxy_login_ok").set(u8::from(is_accepted));
            if std::mem::replace(&mut was_accepted, is_accepted) && !is_accepted {
                tracing::warn!(
                    "{} rejects new logins of the proxy, which could not follow a failover: correct --user and --password, and restart the proxy",
                    route.address
                );
            }
        }
    }

    async fn keep(&self, route: &Route, moved: &CancellationToken) {
        loop {
            let ended = moved.child_token();
            let Err(error) = self.serve(route, &ended).await;
            self.withdraw(format!("cannot use {}: {error:#}", route.address));
            // Without barriers, open connections do not depend on the control connection.
            if route.mode != Mode::Async {
                ended.cancel();
            }
            sleep(RETRY).await;
        }
    }

    async fn serve(&self, route: &Route, ended: &CancellationToken) -> Result<Infallible> {
        ensure!(
            !self.require_sync || route.mode == Mode::Sync,
            "--require-sync is set, but durability sync is not in force; see 'sentinel-node why'"
        );
        let (mut control, reached) = self.servers.log_in(&route.address.to_string()).await?;
        let (address, has_barriers) = (reached.to_string(), route.mode != Mode::Async);
        self.check_role(&mut control).await?;
        if self.is_exposed {
            let reply = ask(
                &mut Dialogue::new(self.servers.connect(&address).await?),
                &["PING"],
                STEP,
            )
            .await?;
            ensure!(
                has_code(&reply, "NOAUTH"),
                "it does not require a password, and the proxy would bypass its protected mode; set requirepass, or listen on loopback"
            );
        }
        if has_barriers && let Err(error) = self.barrier(&mut control, "0").await? {
            bail!(
                "it refuses barriers ({error}); set --user and --password to a user with +spublish +wait &__sentinel__:barrier"
            );
        }
        let (barriers, mut requests) = mpsc::channel(QUEUE);
        let session = Session {
            address,
            ended: ended.clone(),
            barriers: has_barriers.then(|| barriers.clone()),
            route: self.route.clone(),
        };
        self.offer.send_modify(|offer| *offer = Ok(session));
        metrics::gauge!("sentinel_proxy_ready").set(1);
        metrics::gauge!("sentinel_proxy_barriers_enabled").set(u8::from(has_barriers));
        tracing::info!(
            "Forwarding to {}{}",
            route.address,
            if has_barriers { " with barriers" } else { "" }
        );

        let [confirmed, failed] = ["confirmed", "failed"]
            .map(|result| metrics::counter!("sentinel_proxy_barriers_total", "result" => result));
        let mut waiting = Vec::new();
        loop {
            while waiting.is_empty() {
                tokio::select! {
                    request = requests.recv() => waiting.extend(request),
                    unasked = next(&mut control) => bail!("it sent {:?} unasked", unasked?),
                    () = sleep(CHECK_EVERY) => self.check_role(&mut control).await?,
                }
            }
            waiting.extend(std::iter::from_fn(|| requests.try_recv().ok()));
            let replicas = self.barrier(&mut control, "1").await?;
            if matches!(replicas, Ok(1..)) {
                confirmed.increment(1);
                // A client may have left meanwhile.
                waiting.drain(..).for_each(|done| done.send(()).unwrap_or(()));
                continue;
            }
            failed.increment(1);
            waiting.retain(|done| !done.is_closed());
            if let Err(error) = replicas {
                ensure!(!waiting.is_empty(), "it refuses barriers ({error})");
                self.check_role(&mut control).await?;
                sleep(RETRY).await;
            }
        }
    }

    /// An error reply passes: without barriers, the proxy needs no rights on the server.
    async fn check_role(&self, control: &mut Dialogue) -> Result<()> {
        let reply = ask(control, &["ROLE"], down_after(&self.route)).await?;
        let role = reply.elements().and_then(|fields| fields.first()?.as_str());
        ensure!(
            role.is_none_or(|role| role == "master"),
            "it is not a master at the moment"
        );
        Ok(())
    }

    /// Returns how many replicas acknowledged, or the server's error.
    async fn barrier(&self, control: &mut Dialogue, replicas: &str) -> Result<Result<i64, String>> {
        control.say(&["SPUBLISH", "__sentinel__:barrier", "x"]);
        control.say(&["WAIT", replicas, WAIT_MS]);
        let both = async { anyhow::Ok((next(control).await?, next(control).await?)) };
        let (published, waited) = timeout(down_after(&self.route).saturating_add(STEP), both).await??;
        Ok(match published.as_error().or(waited.as_error()) {
            Some(error) => Err(error.to_owned()),
            None => Ok(waited.as_i64().unwrap_or(0)),
        })
    }
}
