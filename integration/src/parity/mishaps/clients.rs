//! The clients of a site. The main one checks what the sentinels tell it. Two small ones rely on a single sentinel, as popular
//! libraries do.

use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::sync::watch;

use super::site::Placement;
use crate::harness::redis::role_of;
use crate::harness::resp::Client;
use crate::harness::sentinel::GROUP;
use crate::harness::time::now;

/// A small client's pause between writes.
const PAUSE: Duration = Duration::from_millis(50);
/// A small client counts as writing if its last write is younger than this.
const RECENT: Duration = Duration::from_secs(1);
/// A small client waits this long for a reply, which is enough for a starved sentinel.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// The addresses that the clients know.
#[derive(Debug, Default)]
pub(super) struct Directory {
    pub(super) sentinels: Vec<Placement>,
    pub(super) servers: Vec<Placement>,
    /// The server to which the main client last connected.
    pub(super) master: Option<usize>,
}

pub(super) type SharedDirectory = Arc<watch::Sender<Directory>>;

impl Directory {
    /// The newest server at an address.
    pub(super) fn find(&self, (host, port): &(String, String)) -> Result<usize> {
        let is_there = |server: &Placement| {
            [server.host_name(), server.ip()].contains(host) && server.port.to_string() == *port
        };
        self.servers
            .iter()
            .rposition(is_there)
            .with_context(|| format!("no server is at {host}:{port}"))
    }
}

pub(super) fn named_by(sentinel: &mut Client) -> Result<(String, String)> {
    match sentinel
        .command(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP])?
        .array()?
    {
        [host, port] => Ok((host.text()?, port.text()?)),
        _ => anyhow::bail!("no address"),
    }
}

/// Connects to the server at an address, and returns its index too.
fn connect(
    directory: &SharedDirectory,
    address: &(String, String),
    timeout: Duration,
) -> Result<(usize, Client)> {
    let server = directory.borrow().find(address)?;
    let placement = directory.borrow().servers[server].clone();
    Ok((server, placement.connect(timeout)?))
}

/// Connects as a careful library does: each call asks the next sentinel, and uses its answer if that server is a master.
pub(super) fn connector(directory: SharedDirectory) -> impl FnMut() -> Result<Client> + Send {
    let (timeout, mut turn) = (Duration::from_millis(500), 0);
    move || {
        turn += 1;
        let sentinels = directory.borrow().sentinels.clone();
        let address = named_by(&mut sentinels[turn % sentinels.len()].connect(timeout)?)?;
        let (server, mut master) = connect(&directory, &address, timeout)?;
        ensure!(role_of(&mut master)? == "master", "not a master");
        directory.send_modify(|directory| directory.master = Some(server));
        Ok(master)
    }
}

/// How a small client finds the master. Neither kind reconnects after `READONLY`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Habit {
    /// Like Lettuce: after a close, it asks the first sentinel that accepts, and reuses the last address after nil or an error.
    AsksFirst,
    /// Like rueidis: it subscribes to one sentinel, and moves only on its `+switch-master`, or when that connection closes.
    Subscribes,
}

/// A server's reply to a write.
#[derive(Debug, Clone, Copy)]
struct Reply {
    server: usize,
    is_ok: bool,
    at: Instant,
}

/// A client that writes until it is dropped.
#[derive(Debug)]
pub struct SmallClient {
    pub habit: Habit,
    last_reply: watch::Receiver<Option<Reply>>,
    _running: Sender<()>,
}

impl SmallClient {
    /// `first` is the slot of the sentinel that heads its list.
    pub(super) fn start(habit: Habit, first: usize, directory: SharedDirectory) -> Self {
        let ((running, stopped), (replies, last_reply)) = (channel(), watch::channel(None));
        let mut session = Session {
            directory,
            first,
            address: None,
            server: None,
            subscription: None,
        };
        std::thread::spawn(move || {
            while stopped.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
                match habit {
                    Habit::AsksFirst => session.ask_if_closed(),
                    Habit::Subscribes => session.listen(),
                }
                if let Some(reply) = session.write() {
                    replies.send_replace(Some(reply));
                }
            }
        });
        Self {
            habit,
            last_reply,
            _running: running,
        }
    }

    /// Whether this server is accepting its writes.
    #[must_use]
    pub fn writes_to(&self, server: usize) -> bool {
        self.recent_reply()
            .is_some_and(|reply| reply.is_ok && reply.server == server)
    }

    /// The server that is answering it, if only with errors.
    pub(super) fn server(&self) -> Option<usize> {
        self.recent_reply().map(|reply| reply.server)
    }

    fn recent_reply(&self) -> Option<Reply> {
        (*self.last_reply.borrow()).filter(|reply| now().saturating_duration_since(reply.at) < RECENT)
    }
}

struct Session {
    directory: SharedDirectory,
    first: usize,
    address: Option<(String, String)>,
    server: Option<(usize, Client)>,
    subscription: Option<Client>,
}

impl Session {
    /// Connections to the sentinels that accept one, in the order of its list.
    fn sentinels(&self) -> impl Iterator<Item = Client> + use<> {
        let mut sentinels = self.directory.borrow().sentinels.clone();
        sentinels.rotate_left(self.first);
        sentinels
            .into_iter()
            .filter_map(|sentinel| sentinel.connect(REPLY_TIMEOUT).ok())
    }

    fn ask_if_closed(&mut self) {
        if self.server.is_none() {
            let answer = self
                .sentinels()
                .next()
                .and_then(|mut sentinel| named_by(&mut sentinel).ok());
            self.address = answer.or(self.address.take());
        }
    }

    fn listen(&mut self) {
        let Some(subscription) = &mut self.subscription else {
            self.subscription = self
                .sentinels()
                .find_map(|sentinel| self.subscribe(sentinel).ok());
            return;
        };
        match subscription
            .read()
            .and_then(|message| message.array()?.last().context("empty")?.text())
        {
            Ok(text) => {
                if let [GROUP, _, _, host, port] = text.split(' ').collect::<Vec<_>>()[..] {
                    (self.address, self.server) = (Some((host.to_owned(), port.to_owned())), None);
                }
            }
            Err(error) if is_timeout(&error) => {}
            Err(_) => self.subscription = None,
        }
    }

    /// Settles on a sentinel that names a master.
    fn subscribe(&mut self, mut sentinel: Client) -> Result<Client> {
        let address = named_by(&mut sentinel)?;
        sentinel.command(&["SUBSCRIBE", "+switch-master"])?.array()?;
        let (server, mut master) = connect(&self.directory, &address, REPLY_TIMEOUT)?;
        ensure!(role_of(&mut master)? == "master", "not a master");
        sentinel.set_read_timeout(Some(PAUSE))?;
        (self.address, self.server) = (Some(address), Some((server, master)));
        Ok(sentinel)
    }

    fn write(&mut self) -> Option<Reply> {
        let reconnect = || connect(&self.directory, self.address.as_ref()?, REPLY_TIMEOUT).ok();
        let (server, mut client) = self.server.take().or_else(reconnect)?;
        let reply = client.command(&["SET", "small-client", "1"]).ok()?;
        self.server = Some((server, client));
        Some(Reply {
            server,
            is_ok: reply.is_ok(),
            at: now(),
        })
    }
}

fn is_timeout(error: &anyhow::Error) -> bool {
    let cause = error.downcast_ref::<std::io::Error>();
    cause.is_some_and(|cause| cause.kind() == std::io::ErrorKind::WouldBlock)
}
