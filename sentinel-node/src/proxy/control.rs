//! The commands of the control connection, which it runs for all clients together.

use std::cell::Cell;
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use bytes::BytesMut;
use sentinel_core::route::Route;
use sentinel_proto::resp::{Frame, encode_command};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};

use super::upstream::{ask, has_code, next};
use crate::deadlines::STEP;
use crate::redis::dialogue::Dialogue;

pub(super) const RETRY: Duration = Duration::from_millis(50);
/// Also keeps the server's `timeout` from closing an idle control connection.
const CHECK_EVERY: Duration = Duration::from_millis(500);
const WAIT_MS: &str = "100";

/// Each is answered only if it succeeds.
pub(super) enum Request {
    /// A barrier that is sent after this request.
    Barrier(oneshot::Sender<()>),
    /// The same for a check that the server is still a master.
    Check(oneshot::Sender<()>),
    /// `CLIENT UNBLOCK`. The answer says whether that client was blocked.
    Unblock(u64, oneshot::Sender<bool>),
}

pub(super) fn down_after(routes: &watch::Receiver<Option<Route>>) -> Duration {
    Duration::from_millis(routes.borrow().as_ref().map_or(0, |route| route.down_after_ms))
}

pub(super) struct Control<'a> {
    pub(super) server: Dialogue,
    pub(super) routes: &'a watch::Receiver<Option<Route>>,
    /// Whether a refusal of `CLIENT UNBLOCK`, and of `SCRIPT LOAD`, has been logged.
    pub(super) has_warned: &'a [Cell<bool>; 2],
}

impl Control<'_> {
    pub(super) async fn run(&mut self, mut requests: mpsc::Receiver<Request>) -> Result<Infallible> {
        let [confirmed, failed] = ["confirmed", "failed"]
            .map(|result| metrics::counter!("sentinel_proxy_barriers_total", "result" => result));
        let (mut barriers, mut checks, mut unblocks) = (Vec::new(), Vec::new(), Vec::new());
        loop {
            let first = match barriers.is_empty() {
                true => self.next_request(&mut requests).await?,
                false => None,
            };
            for request in first
                .into_iter()
                .chain(std::iter::from_fn(|| requests.try_recv().ok()))
            {
                match request {
                    Request::Barrier(done) => barriers.push(done),
                    Request::Check(done) => checks.push(done),
                    Request::Unblock(id, done) => unblocks.push((id, done)),
                }
            }
            self.unblock(std::mem::take(&mut unblocks)).await?;
            if !checks.is_empty() {
                self.check_role().await?;
                answer(&mut checks);
            }
            if barriers.is_empty() {
                continue;
            }
            let replicas = self.barrier("1").await?;
            if matches!(replicas, Ok(1..)) {
                confirmed.increment(1);
                answer(&mut barriers);
                continue;
            }
            failed.increment(1);
            barriers.retain(|done| !done.is_closed());
            if let Err(error) = replicas {
                ensure!(
                    !barriers.is_empty() || is_busy(&error),
                    "it refuses barriers ({error})"
                );
                self.check_role().await?;
                sleep(RETRY).await;
            }
        }
    }

    async fn next_request(&mut self, requests: &mut mpsc::Receiver<Request>) -> Result<Option<Request>> {
        loop {
            tokio::select! {
                request = requests.recv() => return Ok(request),
                unasked = next(&mut self.server) => bail!("it sent {:?} unasked", unasked?),
                () = sleep(CHECK_EVERY) => self.check_role().await?,
            }
        }
    }

    /// An error reply passes: without barriers, the proxy needs no rights on the server.
    pub(super) async fn check_role(&mut self) -> Result<()> {
        let reply = ask(&mut self.server, &["ROLE"], down_after(self.routes)).await?;
        let role = reply.elements().and_then(|fields| fields.first()?.as_str());
        ensure!(
            role.is_none_or(|role| role == "master"),
            "it is not a master at the moment"
        );
        Ok(())
    }

    /// Returns how many replicas acknowledged, or the server's error.
    pub(super) async fn barrier(&mut self, replicas: &str) -> Result<Result<i64, String>> {
        self.server.say(&["SPUBLISH", "__sentinel__:barrier", "x"]);
        self.server.say(&["WAIT", replicas, WAIT_MS]);
        let (published, waited) = (self.reply().await?, self.reply().await?);
        Ok(match published.as_error().or(waited.as_error()) {
            Some(error) => Err(error.to_owned()),
            None => Ok(waited.as_i64().unwrap_or(0)),
        })
    }

    async fn unblock(&mut self, clients: Vec<(u64, oneshot::Sender<bool>)>) -> Result<()> {
        for (id, _) in &clients {
            self.server.say(&["CLIENT", "UNBLOCK", &id.to_string(), "ERROR"]);
        }
        for (_, done) in clients {
            let reply = self.reply().await?;
            match reply.as_i64() {
                Some(count) => drop(done.send(count > 0)),
                None => warn_once(&self.has_warned[0], &reply, "blocked clients", "+client|unblock"),
            }
        }
        Ok(())
    }

    /// Queues the scripts, and returns their number for [`Self::loaded`].
    pub(super) fn load<'s>(&mut self, scripts: impl Iterator<Item = &'s [u8]>) -> usize {
        let mut requests = BytesMut::new();
        let count = scripts
            .map(|body| encode_command(&[b"SCRIPT", &b"LOAD"[..], body], &mut requests))
            .count();
        self.server.say_encoded(&requests);
        count
    }

    /// Whether the server has all of them now. One that does not compile was only queued in a transaction, and never ran.
    pub(super) async fn loaded(&mut self, count: usize) -> Result<bool> {
        let mut has_all = true;
        for _ in 0..count {
            let reply = self.reply().await?;
            if reply.as_error().is_some() && !has_code(&reply, "ERR Error compiling") {
                has_all = false;
                warn_once(
                    &self.has_warned[1],
                    &reply,
                    "clients that use scripts",
                    "+script|load",
                );
            }
        }
        Ok(has_all)
    }

    async fn reply(&mut self) -> Result<Frame> {
        timeout(
            down_after(self.routes).saturating_add(STEP),
            next(&mut self.server),
        )
        .await?
    }
}

/// The server is running a script. Clients must still reach it, to kill that.
pub(super) fn is_busy(error: &str) -> bool {
    error.starts_with("BUSY")
}

/// A client may have left meanwhile.
fn answer(waiting: &mut Vec<oneshot::Sender<()>>) {
    waiting.drain(..).for_each(|done| done.send(()).unwrap_or(()));
}

fn warn_once(has_warned: &Cell<bool>, reply: &Frame, clients: &str, right: &str) {
    if !has_warned.replace(true) {
        // The rest of an error can quote a script.
        let code = reply
            .as_error()
            .and_then(|error| error.split(' ').next())
            .unwrap_or_default();
        tracing::warn!(
            "The master answers the proxy with {code}, so a failover closes {clients}. Set --user and --password to a user with {right}"
        );
    }
}
