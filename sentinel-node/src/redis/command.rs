//! The task that sends operations to one Redis server, one at a time.
//!
//! It connects on first use, or when a failure is suspected. While no operation is queued, it also publishes hellos on masters.
//! It ends when idle, because most servers need nothing but their probe connection.
//!
//! An operation waits only briefly for an unanswered PUBLISH, and then opens a new connection. Under CLIENT PAUSE a PUBLISH
//! blocks everything behind it on its connection, which could include the command that ends the pause.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures::future::BoxFuture;
use sentinel_core::observe::monitor::{LinkFailure, MonitorInput};
use sentinel_core::operation::{Operation, OperationResult, Unfit};
use sentinel_proto::hello::HELLO_CHANNEL;
use tokio::sync::{mpsc, watch};
use tokio::time::Sleep;

use super::channel::{Channel, Relay};
use super::connect::{Connection, connect};
use super::hello::PublishResult;
use super::link::{CommandRequest, Deliver, LeaseCheck, LinkPorts, LinkSettings, Retirement};
use super::operate;
use super::recheck::{FRESH_FOR, prefetch_info, run_recheck};

use crate::clock::Moment;
use crate::deadlines::{CONNECT, PROBE_REPLY, PUBLISH_REPLY};

/// The idle timeout, which is longer than most failovers.
const IDLE: Duration = Duration::from_secs(30);
/// The idle timeout of a task that has only published hellos. It exceeds the hello interval, because most masters get one or two
/// before their replicas are discovered.
const IDLE_AFTER_HELLO: Duration = Duration::from_secs(3);

type Link = (Arc<LinkSettings>, Connection);

/// A PUBLISH in progress. It also yields the connection if it had to open one.
type Publishing = BoxFuture<'static, (Option<Link>, PublishResult)>;

pub(super) struct CommandTask {
    settings: Arc<ArcSwap<LinkSettings>>,
    ports: LinkPorts,
    relay: Relay,
    link: Option<Link>,
    publishing: Option<Publishing>,
    /// The timer for a deferred `CONFIG REWRITE`. See [`Operation::rewrite_after_ms`].
    rewrite_timer: Option<Pin<Box<Sleep>>>,
    /// The task has received a request, and not only hellos.
    had_request: bool,
}

impl CommandTask {
    pub(super) fn new(settings: Arc<ArcSwap<LinkSettings>>, ports: LinkPorts, relay: Relay) -> Self {
        Self {
            settings,
            ports,
            relay,
            link: None,
            publishing: None,
            rewrite_timer: None,
            had_request: false,
        }
    }

    /// Runs until the handle is dropped or the idle timeout expires.
    pub(super) async fn run(
        mut self,
        mut requests: mpsc::Receiver<Box<CommandRequest>>,
        mut hellos: watch::Receiver<Option<Arc<str>>>,
        mut retirement: Retirement,
    ) {
        loop {
            let is_publishing = self.publishing.is_some();
            let longest = if self.had_request { IDLE } else { IDLE_AFTER_HELLO };
            let idle = (!is_publishing && self.rewrite_timer.is_none()).then_some(longest);
            tokio::select! {
                biased;
                request = requests.recv() => match request {
                    None => break,
                    Some(request) => {
                        self.end_publishing().await;
                        // Boxed, so that this large future does not enlarge every server's task.
                        Box::pin(self.serve(*request)).await;
                    }
                },
                () = timer_fired(&mut self.rewrite_timer) => Box::pin(self.rewrite_file()).await,
                (link, result) = publish_result(&mut self.publishing) => self.published(link, result),
                changed = hellos.changed(), if !is_publishing => {
                    let text = hellos.borrow_and_update().clone();
                    match (changed, text) {
                        (Err(_), _) => break,
                        (Ok(()), Some(text)) => self.publish(text),
                        (Ok(()), None) => {}
                    }
                }
                () = sleep_or_pend(idle) => retirement.begin(),
            }
        }
        // A server that is no longer monitored must still save its new role.
        if self.rewrite_timer.is_some() {
            Box::pin(self.rewrite_file()).await;
        }
    }

    /// Returns the current settings. Drops the connection if it is closed, used another login, or leads to an outdated IP.
    fn refresh_settings(&mut self) -> Arc<LinkSettings> {
        let current = self.settings.load_full();
        let usable = |(with, connection): &Link| {
            with.connects_like(&current)
                && !connection.is_closed()
                && !current.has_moved_from(connection.peer_ip)
        };
        self.link = self.link.take().filter(usable);
        current
    }

    async fn serve(&mut self, request: CommandRequest) {
        self.had_request = true;
        let current = self.refresh_settings();
        let connection = match connected(&mut self.link, &current, &self.relay).await {
            Ok(connection) => connection,
            Err(why) => return refuse(request, why),
        };
        let CommandRequest::Operate {
            operation,
            lease_check,
            answer,
        } = request
        else {
            return;
        };
        let result = carry_out(&current, connection, &operation, &lease_check).await;
        if matches!(
            result,
            OperationResult::Unfit(Unfit::OtherProcess)
                | OperationResult::Unreachable(_)
                | OperationResult::Unanswered(_)
        ) {
            self.link = None;
        }
        let may_be_done = matches!(
            result,
            OperationResult::Done { .. } | OperationResult::Unanswered(_)
        );
        if let Some(after) = operation.rewrite_after_ms().filter(|_| may_be_done) {
            self.rewrite_timer = Some(Box::pin(tokio::time::sleep(Duration::from_millis(after))));
        }
        let deliver = &self.ports.deliver;
        // Reply first after a promotion: clients are waiting for the next failover step, not for the monitor.
        if matches!(operation, Operation::Promote { .. }) {
            let _ = answer.send(result.clone());
            notify_monitor(&operation, &result, deliver).await;
        } else {
            notify_monitor(&operation, &result, deliver).await;
            // The caller may have given up.
            let _ = answer.send(result);
        }
    }

    /// Runs a deferred `CONFIG REWRITE`. It needs no lease, because it only saves whichever role the server has by now.
    async fn rewrite_file(&mut self) {
        self.rewrite_timer = None;
        let current = self.refresh_settings();
        let result = match connected(&mut self.link, &current, &self.relay).await {
            Ok(connection) => operate_within(&current, connection, &Operation::RewriteFile).await,
            Err(why) => OperationResult::Unreachable(why),
        };
        let why = match result {
            // A server without a configuration file has nothing to save.
            OperationResult::Refused(why) if !why.contains("without a config file") => why,
            OperationResult::Unreachable(why) | OperationResult::Unanswered(why) => {
                self.link = None;
                why
            }
            _ => return,
        };
        tracing::warn!(
            "{} changed its role, but could not save it: CONFIG REWRITE: {why}",
            current.address
        );
    }

    fn publish(&mut self, text: Arc<str>) {
        let settings = self.refresh_settings();
        // A paused PUBLISH would hold up the probes.
        let own = self.link.as_ref().filter(|(_, link)| !link.is_borrowed());
        let commands = own.map(|(_, link)| link.commands.clone());
        self.publishing = Some(Box::pin(async move {
            let (link, commands) = match commands {
                Some(commands) => (None, commands),
                None => match connect(&settings, "cmd", CONNECT).await {
                    Ok(connection) => {
                        let commands = connection.commands.clone();
                        (Some((Arc::clone(&settings), connection)), commands)
                    }
                    Err((_, why)) => return (None, PublishResult::Unreachable(why)),
                },
            };
            (link, publish_within(&settings, commands, &text).await)
        }));
    }

    /// Gives a pending PUBLISH a moment to finish before a request is served.
    async fn end_publishing(&mut self) {
        if self.publishing.is_none() {
            return;
        }
        let ending = tokio::time::timeout(PUBLISH_REPLY, publish_result(&mut self.publishing));
        let (link, result) = ending.await.unwrap_or_else(|_| {
            let why = "superseded by a newer command";
            (None, PublishResult::Unreachable(why.to_owned()))
        });
        self.published(link, result);
    }

    fn published(&mut self, link: Option<Link>, result: PublishResult) {
        self.publishing = None;
        self.link = link.or(self.link.take());
        if let PublishResult::Unreachable(_) = &result {
            self.link = None;
        }
        self.ports.hellos.published(&self.settings.load().address, result);
    }
}

/// Returns the connection, opening it if necessary.
async fn connected<'l>(
    link: &'l mut Option<Link>,
    settings: &Arc<LinkSettings>,
    relay: &Relay,
) -> Result<&'l mut Connection, String> {
    let open = match link.take() {
        Some(open) => open,
        None => {
            let made = match connect(settings, "cmd", CONNECT).await {
                Ok(connection) => Ok(connection),
                // `maxclients`, a firewall, a new password or a lack of descriptors may stop only new connections.
                Err((failure, why)) => {
                    // Silence usually means that the server is gone, and the failover must not wait for it twice.
                    let limit = match failure {
                        LinkFailure::ConnectTimeout | LinkFailure::HandshakeTimeout => PROBE_REPLY,
                        _ => settings.reply_timeout,
                    };
                    Connection::borrow(relay, settings, limit).await.ok_or(why)
                }
            };
            (Arc::clone(settings), made?)
        }
    };
    Ok(&mut link.insert(open).1)
}

/// Runs one operation. Before clients are paused, it also prefetches `INFO` for the rechecks that follow.
async fn carry_out(
    settings: &LinkSettings,
    connection: &mut Connection,
    operation: &Operation,
    lease_check: &LeaseCheck,
) -> OperationResult {
    if matches!(operation, Operation::PauseWrites { .. }) {
        let _ = tokio::time::timeout(FRESH_FOR, prefetch_info(connection, settings)).await;
    }
    if let Err(why) = prepare(settings, connection, operation, lease_check).await {
        return why;
    }
    let result = operate_within(settings, connection, operation).await;
    if *operation == Operation::RewriteFile && !matches!(result, OperationResult::Unanswered(_)) {
        let _ = tokio::time::timeout(FRESH_FOR, prefetch_info(connection, settings)).await;
    }
    result
}

/// Rechecks the server and obtains a lease (a freshly confirmed majority) concurrently, because clients wait for both. Whichever
/// expired meanwhile is repeated, the lease last: once a stalled server answers, another sentinel may be leading the failover.
async fn prepare(
    settings: &LinkSettings,
    connection: &mut Connection,
    operation: &Operation,
    lease_check: &LeaseCheck,
) -> Result<(), OperationResult> {
    let permitted = || async {
        lease_check().await.map_err(OperationResult::Denied)?;
        Ok(Moment::now().plus(FRESH_FOR))
    };
    // A strict (`durability sync`) change needs a lease that was requested after the server answered on this connection.
    if operation.sync_role_change().is_some() {
        check(settings, connection, operation).await?;
    } else {
        let (permitted_until, checked_until) =
            tokio::try_join!(permitted(), check(settings, connection, operation))?;
        if !checked_until.is_future() {
            check(settings, connection, operation).await?;
        }
        if permitted_until.is_future() {
            return Ok(());
        }
    }
    permitted().await.map(drop)
}

/// Returns when the check expires. It lasts long enough to obtain a lease over a similar network: up to three round trips.
async fn check(
    settings: &LinkSettings,
    connection: &mut Connection,
    operation: &Operation,
) -> Result<Moment, OperationResult> {
    let began = Moment::now();
    let checked = tokio::time::timeout(
        settings.reply_timeout,
        run_recheck(connection, settings, operation),
    )
    .await;
    checked.unwrap_or_else(|_| Err(OperationResult::Unanswered("no answer in time".to_owned())))?;
    Ok(Moment::now().plus(FRESH_FOR + began.elapsed() * 3))
}

/// Passes the server's report to its monitor.
async fn notify_monitor(operation: &Operation, result: &OperationResult, deliver: &Deliver) {
    for input in MonitorInput::from_reply(operation, result) {
        deliver(input).await;
    }
}

async fn publish_result(publishing: &mut Option<Publishing>) -> (Option<Link>, PublishResult) {
    match publishing {
        Some(publishing) => publishing.await,
        None => std::future::pending().await,
    }
}

async fn publish_within(settings: &LinkSettings, mut commands: Channel, text: &str) -> PublishResult {
    let mut pipe = redis::pipe();
    pipe.cmd(settings.name("PUBLISH")).arg(HELLO_CHANNEL).arg(text);
    let answer = super::channel::send(&mut commands, &pipe);
    match tokio::time::timeout(settings.reply_timeout, answer).await {
        Err(_) => PublishResult::Unreachable("no answer in time".to_owned()),
        Ok(Err(error)) => PublishResult::Unreachable(error.to_string()),
        Ok(Ok(replies)) => match super::reply::first_error_text(&replies) {
            Some(error) => PublishResult::Refused(error),
            None => PublishResult::Published,
        },
    }
}

async fn operate_within(
    settings: &LinkSettings,
    connection: &mut Connection,
    operation: &Operation,
) -> OperationResult {
    let work = operate::operate(&mut connection.commands, settings, operation);
    tokio::time::timeout(settings.reply_timeout, work)
        .await
        .unwrap_or_else(|_| OperationResult::Unanswered("no answer in time".to_owned()))
}

fn refuse(request: CommandRequest, why: String) {
    if let CommandRequest::Operate { answer, .. } = request {
        let _ = answer.send(OperationResult::Unreachable(why));
    }
}

async fn timer_fired(time: &mut Option<Pin<Box<Sleep>>>) {
    match time {
        Some(time) => time.await,
        None => std::future::pending().await,
    }
}

async fn sleep_or_pend(time: Option<Duration>) {
    match time {
        Some(time) => tokio::time::sleep(time).await,
        None => std::future::pending().await,
    }
}
