//! Defines the handle through which operations and hellos are sent to one Redis server, and its connection settings.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use arc_swap::{ArcSwap, ArcSwapOption};
use futures::future::BoxFuture;
use sentinel_core::commit::{Group, GroupOptions};
use sentinel_core::observe::monitor::MonitorInput;
use sentinel_core::operation::{Operation, OperationResult};
use sentinel_proto::{HostPort, SentinelId};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};

use super::command::CommandTask;
use super::hello::{HelloPort, Reception, SharedReception};
use super::probe::Probe;
use crate::net::outgoing::{Login, Outgoing};

/// The maximum number of queued operations.
const QUEUE: usize = 64;

/// How to reach and address an instance.
#[derive(Clone, PartialEq, Eq)]
pub struct LinkSettings {
    /// The server's address.
    pub address: HostPort,
    /// `auth-user`; used only with a password.
    pub user: Option<String>,
    /// `auth-pass`.
    pub password: Option<String>,
    /// The master whose login in this sentinel's file is tried where the server rejects the first.
    pub fallback: Option<Box<sentinel_proto::MasterName>>,
    /// Upper-case command to the name used on this group's servers.
    pub renamed: BTreeMap<String, String>,
    /// First eight characters of `myid`, for connection names.
    pub short_id: String,
    /// Source address and TLS.
    pub outgoing: Outgoing,
    /// The deadline for a handshake, and for the answer to a command.
    pub reply_timeout: std::time::Duration,
}

impl std::fmt::Debug for LinkSettings {
    /// Passwords never reach a log.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LinkSettings")
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

impl LinkSettings {
    /// The settings for a server of a group, with this sentinel's own login as the fallback.
    #[must_use]
    pub fn of(group: &Group, address: HostPort, myid: &SentinelId, outgoing: &Outgoing) -> Self {
        let settings = Self::new(address, &group.options, myid, outgoing);
        let has_login = !group.options.is_from_client && outgoing.file_login(&group.name).is_some();
        let fallback = has_login.then(|| Box::new(group.name.clone()));
        Self { fallback, ..settings }
    }

    /// The file's login, if it is another one. A password file may have changed it since these settings were made.
    pub(super) fn fallback(&self) -> Option<Login> {
        let login = self.outgoing.file_login(self.fallback.as_ref()?)?;
        ((&login.0, &login.1) != (&self.user, &self.password)).then_some(login)
    }

    /// The settings that these options give, without a fallback.
    #[must_use]
    pub fn new(address: HostPort, options: &GroupOptions, myid: &SentinelId, outgoing: &Outgoing) -> Self {
        Self {
            address,
            user: options.auth_user.clone(),
            password: options.auth_pass.clone(),
            fallback: None,
            renamed: options.rename_commands.clone(),
            short_id: myid.short().to_owned(),
            outgoing: outgoing.clone(),
            reply_timeout: std::time::Duration::from_millis(sentinel_core::deadlines::answer_ms(
                options.down_after_ms,
            )),
        }
    }

    /// Whether a connection that was made with `other` still serves. It is then kept, because the server may accept no new one.
    #[must_use]
    pub fn connects_like(&self, other: &Self) -> bool {
        (&self.address, &self.user, &self.password, &self.outgoing)
            == (&other.address, &other.user, &other.password, &other.outgoing)
    }

    /// Whether the server's host name no longer resolves to the IP of a connection. Container networks reuse IPs.
    pub(super) fn has_moved_from(&self, ip: Option<std::net::IpAddr>) -> bool {
        ip.filter(|_| self.address.ip().is_none()).is_some_and(|ip| {
            let ips = self.outgoing.resolver().ips(&self.address.host);
            !ips.is_empty() && !ips.contains(&ip.to_canonical())
        })
    }

    /// The name under which the servers know an (upper-case) command.
    #[must_use]
    pub fn name<'a>(&'a self, command: &'a str) -> &'a str {
        self.renamed.get(command).map_or(command, String::as_str)
    }
}

/// A request to the command task.
pub(super) enum CommandRequest {
    /// Connect now, because an operation may follow.
    Connect,
    Operate {
        operation: Operation,
        lease_check: LeaseCheck,
        answer: oneshot::Sender<OperationResult>,
    },
}

/// Checks that an operation is still authorized. It is called on an open connection just before sending, and again if sending
/// was delayed. An error gives the reason for cancelling the operation.
pub type LeaseCheck = Box<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// Delivers what a link learned to its monitor. Awaited: nothing is lost, a slow monitor slows its link down.
pub type Deliver = Arc<dyn Fn(MonitorInput) -> BoxFuture<'static, ()> + Send + Sync>;

/// Where a link reports.
#[derive(Clone)]
pub struct LinkPorts {
    /// Receives observations about the server.
    pub deliver: Deliver,
    /// Receives hello events.
    pub hellos: Arc<HelloPort>,
}

/// A handle for sending commands to one server. The monitor owns the probe connection separately. Cheap to clone.
#[derive(Clone)]
pub struct LinkHandle(Arc<Links>);

struct Links {
    settings: Arc<ArcSwap<LinkSettings>>,
    reception: SharedReception,
    runtime: Handle,
    ports: LinkPorts,
    relay: super::channel::Relay,
    /// Created on demand and dropped when idle: there may be thousands of servers, and most get no command for months.
    commands: ArcSwapOption<Queues>,
}

/// The command task's queues. The task ends when they are dropped.
struct Queues {
    requests: mpsc::Sender<Box<CommandRequest>>,
    hello: watch::Sender<Option<Arc<str>>>,
}

/// Lets the command task end while the handle still exists.
pub(super) struct Retirement(Weak<Links>);

impl Retirement {
    /// Detaches the task, which still drains its queue. Works only once, because later queues belong to a new task.
    pub(super) fn begin(&mut self) {
        if let Some(links) = std::mem::take(&mut self.0).upgrade() {
            links.commands.store(None);
        }
    }
}

impl std::fmt::Debug for LinkHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "link to {}", self.address())
    }
}

impl LinkHandle {
    /// Creates the handle and the probe, without connecting. Commands run on `runtime`, and the caller must poll the probe.
    #[must_use]
    pub fn start(settings: Arc<LinkSettings>, runtime: &Handle, ports: LinkPorts) -> (Self, Probe) {
        let reception = SharedReception::default();
        let settings = Arc::new(ArcSwap::new(settings));
        let mut probe = Probe::new(Arc::clone(&settings), ports.hellos.clone(), reception.clone());
        let links = Links {
            settings,
            reception,
            runtime: runtime.clone(),
            ports,
            relay: probe.relay(),
            commands: ArcSwapOption::empty(),
        };
        (Self(Arc::new(links)), probe)
    }

    fn commands(&self) -> Arc<Queues> {
        let links = &self.0;
        if let Some(queues) = links.commands.load_full() {
            return queues;
        }
        let (requests, inbox) = mpsc::channel(QUEUE);
        let (hello, hellos) = watch::channel(None);
        let queues = Arc::new(Queues { requests, hello });
        let none = &None::<Arc<Queues>>;
        if let Some(theirs) = &*links.commands.compare_and_swap(none, Some(Arc::clone(&queues))) {
            return Arc::clone(theirs);
        }
        let task = CommandTask::new(
            Arc::clone(&links.settings),
            links.ports.clone(),
            links.relay.clone(),
        );
        links
            .runtime
            .spawn(task.run(inbox, hellos, Retirement(Arc::downgrade(links))));
        queues
    }

    /// The server's address.
    #[must_use]
    pub fn address(&self) -> HostPort {
        self.0.settings.load().address.clone()
    }

    /// Replaces the settings. If they differ, returns the old ones, so that the caller can decide whether to reconnect.
    #[must_use]
    pub fn change_settings(&self, settings: &Arc<LinkSettings>) -> Option<Arc<LinkSettings>> {
        let differ = *self.0.settings.load() != *settings;
        differ.then(|| self.0.settings.swap(Arc::clone(settings)))
    }

    /// Opens the command connection ahead of the first operation. It is closed again when idle.
    pub fn preconnect(&self) {
        // If the queue is full, its requests open the connection anyway.
        let _ = self
            .commands()
            .requests
            .try_send(Box::new(CommandRequest::Connect));
    }

    /// Publishes a hello once no operation is queued. For masters, where a client pause could block the probe connection.
    /// A newer hello replaces an unsent one. Only a hello that was sent has its result reported to the `HelloPort`.
    pub fn publish(&self, text: Arc<str>) {
        self.commands().hello.send_replace(Some(text));
    }

    /// Where it reports hellos; the links of one group share that.
    #[must_use]
    pub fn hello_port(&self) -> Arc<HelloPort> {
        Arc::clone(&self.0.ports.hellos)
    }

    /// Whether the probe connection receives hellos.
    #[must_use]
    pub fn reception(&self) -> Reception {
        self.0.reception.get()
    }

    /// Runs one operation. Always returns within a few seconds.
    pub async fn operate(&self, operation: Operation, lease_check: LeaseCheck) -> OperationResult {
        let (answer, result) = oneshot::channel();
        let request = Box::new(CommandRequest::Operate {
            operation,
            lease_check,
            answer,
        });
        if self.commands().requests.try_send(request).is_err() {
            return OperationResult::Unreachable(
                "too many commands are waiting for this instance".to_owned(),
            );
        }
        result
            .await
            .unwrap_or_else(|_| OperationResult::Unanswered("the link was closed".to_owned()))
    }
}

#[cfg(test)]
#[path = "link_tests.rs"]
mod tests;
