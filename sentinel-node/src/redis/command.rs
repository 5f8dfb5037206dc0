//! The command task: operations, one after the other, over a connection made when first needed, or when something is suspected;
//! and PUBLISH on masters without replicas, when nothing else is to be done. After a while without either it ends: of most
//! servers nothing is ever asked but what the probe connection carries.
//!
//! Nothing waits for a PUBLISH: one begins only while no request waits, and who comes while it is unanswered gets a new
//! connection after a moment. (Under CLIENT PAUSE a server answers it, and whatever follows it on its connection, when the
//! pause is over: an order to end the pause must not stand behind it.)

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
use super::recheck::{AT_ONCE, look, prefetch_info};

use crate::clock::Moment;
use crate::deadlines::{CONNECT, PROBE_REPLY, PUBLISH_REPLY};

/// Longer than most failovers take.
const IDLE: Duration = Duration::from_secs(30);
/// ... and than the time between two hellos: at a start most masters get one or two, before their replicas are known.
const IDLE_AFTER_HELLO: Duration = Duration::from_secs(3);

type Link = (Arc<LinkSettings>, Connection);

/// A PUBLISH under way; the connection, if it had to make one.
type Publishing = BoxFuture<'static, (Option<Link>, PublishResult)>;

pub(super) struct Commands {
    settings: Arc<ArcSwap<LinkSettings>>,
    ports: LinkPorts,
    relay: Relay,
    link: Option<Link>,
    publishing: Option<Publishing>,
    /// See [`Operation::rewrite_after_ms`].
    file_due: Option<Pin<Box<Sleep>>>,
    /// The connection is not only for hellos.
    was_asked: bool,
}

impl Commands {
    pub(super) fn new(settings: Arc<ArcSwap<LinkSettings>>, ports: LinkPorts, relay: Relay) -> Self {
        Self {
            settings,
            ports,
            relay,
            link: None,
            publishing: None,
            file_due: None,
            was_asked: false,
        }
    }

    /// Runs until the handle is dropped, or nothing was done for a while.
    pub(super) async fn run(
        mut self,
        mut requests: mpsc::Receiver<Box<CommandRequest>>,
        mut texts: watch::Receiver<Option<Arc<str>>>,
        mut retirement: Retirement,
    ) {
        loop {
            let is_publishing = self.publishing.is_some();
            let longest = if self.was_asked { IDLE } else { IDLE_AFTER_HELLO };
            let idle = (!is_publishing && self.file_due.is_none()).then_some(longest);
            tokio::select! {
                biased;
                request = requests.recv() => match request {
                    None => break,
                    Some(request) => {
                        self.end_publishing().await;
                        // Boxed: the task of each instance would have the room for it.
                        Box::pin(self.serve(*request)).await;
                    }
                },
                () = come(&mut self.file_due) => Box::pin(self.rewrite_file()).await,
                (link, result) = ended(&mut self.publishing) => self.published(link, result),
                changed = texts.changed(), if !is_publishing => {
                    let text = texts.borrow_and_update().clone();
                    match (changed, text) {
                        (Err(_), _) => break,
                        (Ok(()), Some(text)) => self.publish(text),
                        (Ok(()), None) => {}
                    }
                }
                () = rested(idle) => retirement.begin(),
            }
        }
        // Who is not watched any more has its new role all the same.
        if self.file_due.is_some() {
            Box::pin(self.rewrite_file()).await;
        }
    }

    /// Forgets a connection that is closed, or was made with other settings.
    fn current(&mut self) -> Arc<LinkSettings> {
        let current = self.settings.load_full();
        let usable = |(with, connection): &Link| {
            **with == *current && !connection.is_closed() && !current.has_moved_from(connection.peer_ip)
        };
        self.link = self.link.take().filter(usable);
        current
    }

    async fn serve(&mut self, request: CommandRequest) {
        self.was_asked = true;
        let current = self.current();
        let connection = match connected(&mut self.link, &current, &self.relay).await {
            Ok(connection) => connection,
            Err(why) => return refuse(request, why),
        };
        let CommandRequest::Operate {
            what,
            lease_check,
            answer,
        } = request
        else {
            return;
        };
        let result = carry_out(&current, connection, &what, &lease_check).await;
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
        if let Some(after) = what.rewrite_after_ms().filter(|_| may_be_done) {
            self.file_due = Some(Box::pin(tokio::time::sleep(Duration::from_millis(after))));
        }
        let deliver = &self.ports.deliver;
        // Clients wait for what a promotion is followed by, and for nothing that its monitor learns.
        if matches!(what, Operation::Promote { .. }) {
            let _ = answer.send(result.clone());
            tell(&what, &result, deliver).await;
        } else {
            tell(&what, &result, deliver).await;
            // Whoever asked may have given up.
            let _ = answer.send(result);
        }
    }

    /// What an order left to be done. It needs no permit: the file is to say what the server is, whatever that is by now.
    async fn rewrite_file(&mut self) {
        self.file_due = None;
        let current = self.current();
        let result = match connected(&mut self.link, &current, &self.relay).await {
            Ok(connection) => operate_within(&current, connection, &Operation::RewriteFile).await,
            Err(why) => OperationResult::Unreachable(why),
        };
        let why = match result {
            // A server without a file has none that could be out of date.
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
        let settings = self.current();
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

    /// A request came: what is being published gets a moment to end.
    async fn end_publishing(&mut self) {
        if self.publishing.is_none() {
            return;
        }
        let ending = tokio::time::timeout(PUBLISH_REPLY, ended(&mut self.publishing));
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

/// The connection, made if there is none.
async fn connected<'l>(
    link: &'l mut Option<Link>,
    settings: &Arc<LinkSettings>,
    relay: &Relay,
) -> Result<&'l mut Connection, String> {
    let present = match link.take() {
        Some(present) => present,
        None => {
            let made = match connect(settings, "cmd", CONNECT).await {
                Ok(connection) => Ok(connection),
                // `maxclients`, a firewall, a new password or a lack of descriptors may stop only new connections.
                Err((failure, why)) => {
                    // Silence usually means that the server is gone, and the failover must not wait for it twice.
                    let limit = match failure {
                        LinkFailure::ConnectTimeout | LinkFailure::HandshakeTimeout => PROBE_REPLY,
                        _ => settings.answer_limit,
                    };
                    Connection::borrow(relay, settings, limit).await.ok_or(why)
                }
            };
            (Arc::clone(settings), made?)
        }
    };
    Ok(&mut link.insert(present).1)
}

/// One operation, and the looks that are taken before a pause.
async fn carry_out(
    settings: &LinkSettings,
    connection: &mut Connection,
    what: &Operation,
    lease_check: &LeaseCheck,
) -> OperationResult {
    if matches!(what, Operation::PauseWrites { .. }) {
        let _ = tokio::time::timeout(AT_ONCE, prefetch_info(connection, settings)).await;
    }
    if let Err(why) = prepare(settings, connection, what, lease_check).await {
        return why;
    }
    let result = operate_within(settings, connection, what).await;
    if *what == Operation::RewriteFile && !matches!(result, OperationResult::Unanswered(_)) {
        let _ = tokio::time::timeout(AT_ONCE, prefetch_info(connection, settings)).await;
    }
    result
}

/// Checks the server and asks for a permit, side by side because clients wait for both. Whichever was kept waiting is repeated. The
/// permit comes last: by the time that a stalled server answers, another sentinel may lead the failover.
async fn prepare(
    settings: &LinkSettings,
    connection: &mut Connection,
    what: &Operation,
    lease_check: &LeaseCheck,
) -> Result<(), OperationResult> {
    let permitted = || async {
        lease_check().await.map_err(OperationResult::Denied)?;
        Ok(Moment::now().plus(AT_ONCE))
    };
    // A strict change needs a permit that was requested after the server answered on this connection.
    if what.strict_role().is_some() {
        check(settings, connection, what).await?;
    } else {
        let (permitted_until, checked_until) =
            tokio::try_join!(permitted(), check(settings, connection, what))?;
        if !checked_until.is_to_come() {
            check(settings, connection, what).await?;
        }
        if permitted_until.is_to_come() {
            return Ok(());
        }
    }
    permitted().await.map(drop)
}

/// Returns until when the check is current: for as long as a permit takes over links like this one, which is up to three round trips.
async fn check(
    settings: &LinkSettings,
    connection: &mut Connection,
    what: &Operation,
) -> Result<Moment, OperationResult> {
    let began = Moment::now();
    let looked = tokio::time::timeout(settings.answer_limit, look(connection, settings, what)).await;
    looked.unwrap_or_else(|_| Err(OperationResult::Unanswered("no answer in time".to_owned())))?;
    Ok(Moment::now().plus(AT_ONCE + began.elapsed() * 3))
}

/// Tells the monitor what the server said of itself.
async fn tell(what: &Operation, result: &OperationResult, deliver: &Deliver) {
    for input in MonitorInput::from_reply(what, result) {
        deliver(input).await;
    }
}

async fn ended(publishing: &mut Option<Publishing>) -> (Option<Link>, PublishResult) {
    match publishing {
        Some(publishing) => publishing.await,
        None => std::future::pending().await,
    }
}

async fn publish_within(settings: &LinkSettings, mut commands: Channel, text: &str) -> PublishResult {
    let mut pipe = redis::pipe();
    pipe.cmd(settings.name("PUBLISH")).arg(HELLO_CHANNEL).arg(text);
    let answer = super::channel::send(&mut commands, &pipe);
    match tokio::time::timeout(settings.answer_limit, answer).await {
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
    what: &Operation,
) -> OperationResult {
    let work = operate::operate(&mut connection.commands, settings, what);
    tokio::time::timeout(settings.answer_limit, work)
        .await
        .unwrap_or_else(|_| OperationResult::Unanswered("no answer in time".to_owned()))
}

fn refuse(request: CommandRequest, why: String) {
    if let CommandRequest::Operate { answer, .. } = request {
        let _ = answer.send(OperationResult::Unreachable(why));
    }
}

async fn come(time: &mut Option<Pin<Box<Sleep>>>) {
    match time {
        Some(time) => time.await,
        None => std::future::pending().await,
    }
}

async fn rested(time: Option<Duration>) {
    match time {
        Some(time) => tokio::time::sleep(time).await,
        None => std::future::pending().await,
    }
}
