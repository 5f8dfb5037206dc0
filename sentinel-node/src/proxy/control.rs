//! Runs the proxy's control connection to a server, which batches barriers, role checks, unblocking and script loading for
//! all clients. A barrier is an `SPUBLISH` followed by `WAIT`. It confirms that a replica has received all earlier writes.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use bytes::BytesMut;
use sentinel_core::model::durability::Mode;
use sentinel_core::proxy::Memory;
use sentinel_core::proxy::route::Route;
use sentinel_proto::HostPort;
use sentinel_proto::resp::{Frame, encode_command};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::cursor_tags::{Connected, CursorTags, Process};
use super::session::Session;
use super::upstream::{Upstream, ask, has_code, next};
use crate::deadlines::STEP;
use crate::redis::pipeline::PipelinedConnection;

pub(super) const RETRY: Duration = Duration::from_millis(50);
/// Also keeps the server's `timeout` from closing an idle control connection.
const CHECK_EVERY: Duration = Duration::from_millis(500);
const QUEUE: usize = 4096;
const WAIT_MS: &str = "100";
/// After this long, the server's own timer wakes it as soon as the proxy would.
const LAST_WAKE: Duration = Duration::from_millis(64);

/// Work for the control connection. On failure, the sender is dropped without a reply.
pub(super) enum Request {
    /// Waits for a barrier that is sent after this request.
    Barrier(oneshot::Sender<()>),
    /// Waits for a role check that is sent after this request.
    Check(oneshot::Sender<()>),
    /// `CLIENT UNBLOCK`. The answer says whether that client was blocked.
    Unblock(u64, oneshot::Sender<bool>),
    /// Loads the remembered scripts. The answer says whether the server has them all.
    Scripts(oneshot::Sender<bool>),
    /// `SCRIPT EXISTS`. The answer says whether the server has the scripts with all these digests.
    ScriptsExist(Vec<String>, oneshot::Sender<bool>),
}

pub(super) fn down_after(routes: &watch::Receiver<Option<Route>>) -> Duration {
    Duration::from_millis(routes.borrow().as_ref().map_or(0, |route| route.down_after_ms))
}

/// State shared by all control connections.
pub(super) struct Servers {
    pub(super) upstream: Upstream,
    pub(super) routes: watch::Receiver<Option<Route>>,
    /// The clients' Lua scripts, and the targets of their tracking redirects.
    pub(super) memory: RefCell<Memory>,
    pub(super) cursor_tags: Rc<CursorTags>,
    /// The proxy listens beyond loopback.
    pub(super) is_exposed: bool,
    pub(super) require_sync: bool,
    /// The commands, as ACL rights, whose refusal has been logged.
    pub(super) refused: RefCell<BTreeSet<&'static str>>,
}

impl Servers {
    /// Connects, and checks that the server may be offered to clients in this role.
    pub(super) async fn control(&self, address: &HostPort, is_replica: bool) -> Result<Control<'_>> {
        let (server, reached) = self.upstream.log_in(&address.to_string()).await?;
        let mut control = Control {
            server,
            address: reached.to_string(),
            process: self.cursor_tags.at(address),
            servers: self,
            is_replica,
            scripts_version: 0,
            has_scripts: true,
        };
        control.check_role().await?;
        if self.is_exposed {
            let mut anonymous = PipelinedConnection::new(self.upstream.connect(&control.address).await?);
            ensure!(
                has_code(&ask(&mut anonymous, &["PING"], STEP).await?, "NOAUTH"),
                "it does not require a password, and the proxy would bypass its protected mode; set requirepass, or listen on loopback"
            );
        }
        control.load_scripts().await?;
        Ok(control)
    }
}

pub(super) struct Control<'a> {
    server: PipelinedConnection,
    /// The IP and port that it has reached.
    pub(super) address: String,
    process: Arc<Process>,
    servers: &'a Servers,
    is_replica: bool,
    /// The [`Memory::version`] that was last loaded, and whether that worked.
    scripts_version: u64,
    has_scripts: bool,
}

impl Control<'_> {
    /// Creates a session, and the receiver to pass to [`Self::run`].
    pub(super) fn session(
        &self,
        route: &Route,
        ended: CancellationToken,
    ) -> (Session, mpsc::Receiver<Request>) {
        let (requests, receiver) = mpsc::channel(QUEUE);
        let session = Session {
            address: self.address.clone(),
            route: route.clone(),
            process: Arc::clone(&self.process),
            ended,
            has_barriers: route.mode != Mode::Async && !self.is_replica,
            is_replica: self.is_replica,
            requests,
            routes: self.servers.routes.clone(),
        };
        (session, receiver)
    }

    pub(super) async fn run(&mut self, mut requests: mpsc::Receiver<Request>) -> Result<Infallible> {
        let _connected = Connected(Arc::clone(&self.process));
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
                    Request::Scripts(done) => drop(done.send(self.load_scripts().await?)),
                    Request::ScriptsExist(digests, done) => {
                        done.send(self.scripts_exist(&digests).await?).unwrap_or(())
                    }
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
                // The refusal may be brief, so retry while clients wait. Ending the connection would close them.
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

    /// An error reply from a master is accepted, because without barriers the proxy needs no permissions there.
    async fn check_role(&mut self) -> Result<()> {
        let reply = ask(&mut self.server, &["ROLE"], down_after(&self.servers.routes)).await?;
        let field = |index: usize| reply.elements()?.get(index)?.as_str();
        if !self.is_replica {
            ensure!(
                field(0).is_none_or(|role| role == "master"),
                "it is not a master at the moment"
            );
        } else if lacks_rights(&reply) {
            bail!("it refuses ROLE; set --user and --password to a user with +role");
        } else {
            ensure!(field(0) == Some("slave"), "it does not answer as a replica");
        }
        Ok(())
    }

    /// Returns how many replicas acknowledged, or the server's error.
    pub(super) async fn barrier(&mut self, replicas: &str) -> Result<Result<i64, String>> {
        self.server.queue(&["SPUBLISH", "__sentinel__:barrier", "x"]);
        self.server.queue(&["WAIT", replicas, WAIT_MS]);
        let (published, mut wake_after) = (self.reply().await?, Duration::from_micros(250));
        // With `io-threads`, a quiet server sees a replica's acknowledgement only when something wakes it. It ignores an empty line.
        let waited = loop {
            if wake_after >= LAST_WAKE {
                break self.reply().await?;
            }
            match timeout(wake_after, next(&mut self.server)).await {
                Ok(reply) => break reply?,
                Err(_) => self.server.queue_encoded(b"\r\n"),
            }
            wake_after = wake_after.saturating_mul(2);
        };
        Ok(match published.as_error().or(waited.as_error()) {
            Some(error) => Err(error.to_owned()),
            None => Ok(waited.as_i64().unwrap_or(0)),
        })
    }

    async fn unblock(&mut self, clients: Vec<(u64, oneshot::Sender<bool>)>) -> Result<()> {
        for (id, _) in &clients {
            self.server
                .queue(&["CLIENT", "UNBLOCK", &id.to_string(), "ERROR"]);
        }
        for (_, done) in clients {
            let reply = self.reply().await?;
            match reply.as_i64() {
                Some(count) => drop(done.send(count > 0)),
                None => warn_once(self.servers, &reply, "blocked clients", "+client|unblock"),
            }
        }
        Ok(())
    }

    /// Returns whether the server has all remembered scripts.
    async fn load_scripts(&mut self) -> Result<bool> {
        let (memory, mut requests) = (&self.servers.memory, BytesMut::new());
        let version = memory.borrow().version();
        if std::mem::replace(&mut self.scripts_version, version) == version {
            return Ok(self.has_scripts);
        }
        let load = |body: &[u8]| encode_command::<&[u8]>(&[b"SCRIPT", b"LOAD", body], &mut requests);
        let count = memory.borrow().scripts().map(load).count();
        self.server.queue_encoded(&requests);
        self.has_scripts = true;
        for _ in 0..count {
            let reply = self.reply().await?;
            if reply.as_error().is_some() {
                self.has_scripts = false;
                warn_once(self.servers, &reply, "clients that use scripts", "+script|load");
            }
        }
        Ok(self.has_scripts)
    }

    async fn scripts_exist(&mut self, digests: &[String]) -> Result<bool> {
        let words = ["SCRIPT", "EXISTS"]
            .into_iter()
            .chain(digests.iter().map(String::as_str));
        self.server.queue(&words.collect::<Vec<_>>());
        let reply = self.reply().await?;
        let Some(answers) = reply.elements() else {
            let clients = "clients whose scripts another proxy has loaded";
            warn_once(self.servers, &reply, clients, "+script|exists");
            return Ok(false);
        };
        Ok(answers.iter().all(|answer| answer.as_i64() == Some(1)))
    }

    async fn reply(&mut self) -> Result<Frame> {
        timeout(
            down_after(&self.servers.routes).saturating_add(STEP),
            next(&mut self.server),
        )
        .await?
    }
}

/// The server is running a script. Clients must still reach it, so that they can kill the script.
pub(super) fn is_busy(error: &str) -> bool {
    error.starts_with("BUSY")
}

/// Wakes all waiting clients, ignoring those that have disconnected.
fn answer(waiting: &mut Vec<oneshot::Sender<()>>) {
    waiting.drain(..).for_each(|done| done.send(()).unwrap_or(()));
}

fn warn_once(servers: &Servers, reply: &Frame, clients: &str, right: &'static str) {
    if servers.refused.borrow_mut().insert(right) {
        // The rest of an error can quote a script.
        let code = reply
            .as_error()
            .and_then(|error| error.split(' ').next())
            .unwrap_or_default();
        let remedy = match lacks_rights(reply) {
            true => format!("Set --user and --password to a user with {right}"),
            false => "Check that all servers have the same version and commands".to_owned(),
        };
        tracing::warn!("A server answers the proxy with {code}, so a failover closes {clients}. {remedy}");
    }
}

fn lacks_rights(reply: &Frame) -> bool {
    has_code(reply, "NOAUTH") || has_code(reply, "NOPERM")
}
