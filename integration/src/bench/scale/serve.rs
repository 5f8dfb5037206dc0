//! Serves the simulated Redis servers of `fleet` over TCP. The benchmark controls this process through stdin and stdout:
//!
//! | Command | Reply |
//! |---|---|
//! | `kill N ...` | `ok`, after closing these servers' listeners and connections |
//! | `revive` | `ok`, after restarting all dead servers |
//! | `masters` | The indices of the live masters |
//! | `echo HEAD ...` | `ok`, and starts simulating a sentinel ([`SimulatedSentinel`]) for each hello prefix (`ip,port,id`) |
//! | `count` | The number of commands received: PING, ROLE, INFO, PUBLISH and total |

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::{Bytes, BytesMut};
use sentinel_proto::hello::HELLO_CHANNEL;
use sentinel_proto::resp::{Frame, Limits, Protocol, RequestDecoder, encode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, LocalSet, spawn_local};

use super::fleet::{Fleet, PORT, Role, port_of};
use super::modelled_sentinel::SimulatedSentinel;
use crate::harness::time::now;

/// Commands that were received.
#[derive(Debug, Clone, Copy, Default)]
struct Counts {
    ping: u64,
    role: u64,
    info: u64,
    publish: u64,
    all: u64,
}

/// The part of a connection's state that other connections need, for PUBLISH and CLIENT.
struct ClientState {
    task: Option<AbortHandle>,
    name: String,
    subscription: Option<mpsc::UnboundedSender<Bytes>>,
    protocol: Protocol,
}

#[derive(Default)]
struct ServerSockets {
    /// The listener's task, or `None` while the server is dead.
    accepting: Option<AbortHandle>,
    clients: BTreeMap<u64, ClientState>,
}

struct World {
    fleet: RefCell<Fleet>,
    sockets: RefCell<Vec<ServerSockets>>,
    counts: RefCell<Counts>,
    last_client_id: RefCell<u64>,
    sentinels: RefCell<Vec<SimulatedSentinel>>,
    start: Instant,
}

/// A benchmark starts itself as `serve NET FIRST GROUPS` to host the simulated servers. Returns whether this process has done that.
pub fn serve_if_asked() -> Result<bool> {
    match Vec::from_iter(std::env::args().skip(1)).as_slice() {
        [command, net, first, groups] if command == "serve" => {
            serve(net.parse()?, first.parse()?, groups.parse()?).map(|()| true)
        }
        _ => Ok(false),
    }
}

/// Serves `groups` groups, numbered from `first`, until stdin closes.
fn serve(net: u8, first: usize, groups: usize) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("runtime")?;
    let fleet = Fleet::new(net, first, groups);
    let all_sockets = (0..fleet.count()).map(|_| ServerSockets::default()).collect();
    let world = Rc::new(World {
        fleet: RefCell::new(fleet),
        sockets: RefCell::new(all_sockets),
        counts: RefCell::default(),
        last_client_id: RefCell::default(),
        sentinels: RefCell::default(),
        start: now(),
    });
    LocalSet::new().block_on(&runtime, async {
        let count = world.fleet.borrow().count();
        for server in 0..count {
            world.open(server).await?;
        }
        println!("ok");
        let mut lines = stdin_lines();
        while let Some(line) = lines.recv().await {
            println!("{}", world.control(&line).await?);
        }
        Ok(())
    })
}

/// Forwards the lines of stdin. The channel closes at EOF.
fn stdin_lines() -> mpsc::UnboundedReceiver<String> {
    let (sender, receiver) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            if sender.send(line).is_err() {
                return;
            }
        }
    });
    receiver
}

impl World {
    fn now_ms(&self) -> u64 {
        u64::try_from(now().saturating_duration_since(self.start).as_millis()).unwrap_or(u64::MAX)
    }

    async fn control(self: &Rc<Self>, line: &str) -> Result<String> {
        let mut words = line.split(' ');
        let command = words.next().unwrap_or_default();
        let servers: Vec<usize> = words.filter_map(|word| word.parse().ok()).collect();
        Ok(match command {
            "kill" => {
                for server in servers {
                    self.fleet.borrow_mut().kill(server, self.now_ms());
                    self.close(server);
                }
                "ok".to_owned()
            }
            "revive" => {
                for server in self.closed() {
                    self.fleet.borrow_mut().revive(server, self.now_ms());
                    self.open(server).await?;
                }
                "ok".to_owned()
            }
            "masters" => {
                let masters = self.fleet.borrow().masters();
                masters
                    .iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join(" ")
            }
            "echo" => {
                self.sentinels
                    .replace(line.split(' ').skip(1).map(SimulatedSentinel::new).collect());
                "ok".to_owned()
            }
            "count" => {
                let counts = *self.counts.borrow();
                let Counts {
                    ping,
                    role,
                    info,
                    publish,
                    all,
                } = counts;
                format!("{ping} {role} {info} {publish} {all}")
            }
            _ => "unknown".to_owned(),
        })
    }

    fn closed(&self) -> Vec<usize> {
        let all_sockets = self.sockets.borrow();
        let closed = all_sockets
            .iter()
            .enumerate()
            .filter(|(_, sockets)| sockets.accepting.is_none());
        closed.map(|(server, _)| server).collect()
    }

    fn close(&self, server: usize) {
        let sockets = self.sockets.borrow_mut().get_mut(server).map(std::mem::take);
        if let Some(sockets) = sockets {
            let clients = sockets.clients.into_values().filter_map(|client| client.task);
            sockets
                .accepting
                .into_iter()
                .chain(clients)
                .for_each(|task| task.abort());
        }
    }

    async fn open(self: &Rc<Self>, server: usize) -> Result<()> {
        let address = self.fleet.borrow().address_of(server).context("no such server")?;
        let listener = TcpListener::bind((address, PORT))
            .await
            .with_context(|| format!("cannot listen at {address}:{PORT}"))?;
        let world = Rc::clone(self);
        let task = spawn_local(async move {
            while let Ok((stream, _)) = listener.accept().await {
                world.admit(server, stream);
            }
        });
        if let Some(sockets) = self.sockets.borrow_mut().get_mut(server) {
            sockets.accepting = Some(task.abort_handle());
        }
        Ok(())
    }

    fn admit(self: &Rc<Self>, server: usize, stream: TcpStream) {
        let id = {
            let mut ids = self.last_client_id.borrow_mut();
            *ids += 1;
            *ids
        };
        let client = ClientState {
            task: None,
            name: String::new(),
            subscription: None,
            protocol: Protocol::Resp2,
        };
        self.with_sockets(server, |sockets| sockets.clients.insert(id, client));
        let world = Rc::clone(self);
        let task = spawn_local(async move {
            // Either side may close the connection, so an error is harmless.
            let _ = Session::new(Rc::clone(&world), server, id).run(stream).await;
            world.with_sockets(server, |sockets| sockets.clients.remove(&id));
        });
        self.with_client(server, id, |client| client.task = Some(task.abort_handle()));
    }

    fn with_sockets<T>(&self, server: usize, action: impl FnOnce(&mut ServerSockets) -> T) -> Option<T> {
        self.sockets.borrow_mut().get_mut(server).map(action)
    }

    fn with_client<T>(
        &self,
        server: usize,
        id: u64,
        action: impl FnOnce(&mut ClientState) -> T,
    ) -> Option<T> {
        self.with_sockets(server, |sockets| sockets.clients.get_mut(&id).map(action))?
    }

    /// Delivers a message to the subscribers of a server and its replicas. Returns the count for the server alone.
    fn publish(&self, server: usize, channel: &Bytes, text: &Bytes) -> i64 {
        let replicas: Vec<usize> = self.fleet.borrow().replicas(server).collect();
        let mut receivers = 0;
        for (position, at) in std::iter::once(server).chain(replicas).enumerate() {
            let all_sockets = self.sockets.borrow();
            let Some(sockets) = all_sockets.get(at) else {
                continue;
            };
            for (subscription, protocol) in sockets
                .clients
                .values()
                .filter_map(|c| Some((c.subscription.as_ref()?, c.protocol)))
            {
                let message = Frame::Push(vec![
                    Frame::bulk_static("message"),
                    Frame::Bulk(channel.clone()),
                    Frame::Bulk(text.clone()),
                ]);
                let is_sent = subscription.send(message.to_bytes(protocol)).is_ok();
                receivers += i64::from(position == 0 && is_sent);
            }
        }
        receivers
    }

    /// Republishes a hello as each simulated sentinel. Like real hellos, these are spread over the two-second period.
    fn echo(self: &Rc<Self>, server: usize, channel: &Bytes, text: &Bytes) {
        let text = String::from_utf8_lossy(text);
        for (turn, simulated) in (1..).zip(self.sentinels.borrow().iter()) {
            let (world, channel, text) = (Rc::clone(self), channel.clone(), simulated.hello_like(&text));
            spawn_local(async move {
                tokio::time::sleep(Duration::from_millis(666) * turn).await;
                world.publish(server, &channel, &text.into());
            });
        }
    }

    /// If this server acts as a simulated sentinel, answers the hello with its own.
    fn answer_hello(&self, server: usize, text: &Bytes) {
        let address = self.fleet.borrow().address_of(server);
        let mut simulated = self.sentinels.borrow_mut();
        if let Some(simulated) = simulated
            .iter_mut()
            .find(|simulated| simulated.address() == address)
        {
            simulated.answer_hello(&String::from_utf8_lossy(text));
        }
    }

    /// Implements CLIENT KILL TYPE for subscribers or normal clients, sparing the connection `own_id`.
    fn kill_clients(&self, server: usize, own_id: u64, is_pubsub: bool) -> i64 {
        let mut killed = 0;
        self.with_sockets(server, |sockets| {
            sockets.clients.retain(|id, client| {
                let stays = *id == own_id || client.subscription.is_some() != is_pubsub;
                if let Some(task) = client.task.as_ref().filter(|_| !stays) {
                    task.abort();
                    killed += 1;
                }
                stays
            });
        });
        killed
    }
}

struct Session {
    world: Rc<World>,
    server: usize,
    id: u64,
    protocol: Protocol,
    /// The commands since MULTI, or `None` outside a transaction.
    queued: Option<Vec<Vec<Bytes>>>,
    /// Encoded Pub/Sub messages for this client, once it has subscribed.
    messages: Option<mpsc::UnboundedReceiver<Bytes>>,
}

impl Session {
    fn new(world: Rc<World>, server: usize, id: u64) -> Self {
        Self {
            world,
            server,
            id,
            protocol: Protocol::Resp2,
            queued: None,
            messages: None,
        }
    }

    async fn run(&mut self, mut stream: TcpStream) -> Result<()> {
        stream.set_nodelay(true)?;
        // `true` treats the client as authenticated, which lifts the stricter size limits.
        let mut decoder = RequestDecoder::new(Limits::CLIENT, true);
        let (mut input, mut output) = (BytesMut::new(), BytesMut::new());
        loop {
            let next_message = async {
                match &mut self.messages {
                    Some(messages) => messages.recv().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                length = stream.read_buf(&mut input) => {
                    if length? == 0 {
                        return Ok(());
                    }
                    while let Some(words) = decoder.decode(&mut input)? {
                        let answer = self.handle_request(words);
                        encode(&answer, self.protocol, &mut output);
                    }
                }
                message = next_message => output.extend_from_slice(&message.unwrap_or_default()),
            }
            stream.write_all(&output).await?;
            output.clear();
        }
    }

    fn handle_request(&mut self, words: Vec<Bytes>) -> Frame {
        let name = words
            .first()
            .map(|word| word.to_ascii_uppercase())
            .unwrap_or_default();
        {
            let mut counts = self.world.counts.borrow_mut();
            counts.all += 1;
            match name.as_slice() {
                b"PING" => counts.ping += 1,
                b"ROLE" => counts.role += 1,
                b"INFO" => counts.info += 1,
                b"PUBLISH" => counts.publish += 1,
                _ => {}
            }
        }
        match (name.as_slice(), &mut self.queued) {
            (b"MULTI", None) => {
                self.queued = Some(Vec::new());
                Frame::OK
            }
            (b"EXEC", queued) => {
                let queued = queued.take().unwrap_or_default();
                Frame::Array(queued.iter().map(|words| self.answer(words)).collect())
            }
            (_, Some(queued)) => {
                queued.push(words);
                Frame::simple("QUEUED")
            }
            (_, None) => self.answer(&words),
        }
    }

    fn answer(&mut self, words: &[Bytes]) -> Frame {
        let upper = |at: usize| {
            words
                .get(at)
                .map(|w| String::from_utf8_lossy(w).to_ascii_uppercase())
        };
        let word = |at: usize| upper(at).unwrap_or_default();
        let (world, server) = (Rc::clone(&self.world), self.server);
        match word(0).as_str() {
            "PING" => Frame::simple("PONG"),
            "ROLE" => role(&world.fleet.borrow().role(server, world.now_ms())),
            "INFO" => {
                let all = word(1) != "REPLICATION";
                Frame::Bulk(world.fleet.borrow().info(server, all, world.now_ms()).into())
            }
            "PUBLISH" => match words {
                [_, channel, text] => {
                    let receivers = world.publish(server, channel, text);
                    // A server that acts as a simulated sentinel has no subscribers.
                    match receivers {
                        0 => world.answer_hello(server, text),
                        _ => world.echo(server, channel, text),
                    }
                    Frame::Integer(receivers)
                }
                _ => Frame::error("ERR wrong number of arguments for 'publish' command"),
            },
            "SUBSCRIBE" => self.subscribe(),
            "HELLO" => self.hello(&word(1)),
            "SLAVEOF" | "REPLICAOF" => {
                let master: Option<Ipv4Addr> = word(1).parse().ok();
                world
                    .fleet
                    .borrow_mut()
                    .set_master(server, master, world.now_ms());
                Frame::OK
            }
            "CLIENT" => match (word(1).as_str(), word(3).as_str()) {
                ("KILL", "NORMAL") => Frame::Integer(world.kill_clients(server, self.id, false)),
                ("KILL", "PUBSUB") => Frame::Integer(world.kill_clients(server, self.id, true)),
                ("KILL", _) => Frame::Integer(0),
                ("ID", _) => Frame::Integer(i64::try_from(self.id).unwrap_or(0)),
                ("LIST", _) => {
                    let list = |sockets: &mut ServerSockets| {
                        let lines = sockets
                            .clients
                            .iter()
                            .map(|(id, c)| format!("id={id} name={}\n", c.name));
                        lines.collect::<String>()
                    };
                    Frame::bulk(world.with_sockets(server, list).unwrap_or_default())
                }
                ("SETNAME", _) => {
                    let name = words.get(2).map(|w| String::from_utf8_lossy(w).into_owned());
                    world.with_client(server, self.id, |c| c.name = name.unwrap_or_default());
                    Frame::OK
                }
                _ => Frame::OK,
            },
            // The defaults of Redis 7.
            "CONFIG" if word(1) == "GET" => Frame::Array(
                ["repl-diskless-sync", "yes", "repl-diskless-sync-delay", "5"]
                    .map(Frame::bulk)
                    .into(),
            ),
            "CONFIG" | "AUTH" | "SCRIPT" => Frame::OK,
            other => Frame::error(format!("ERR unknown command '{other}'")),
        }
    }

    fn subscribe(&mut self) -> Frame {
        let (sender, receiver) = mpsc::unbounded_channel();
        let protocol = self.protocol;
        self.world.with_client(self.server, self.id, |client| {
            (client.subscription, client.protocol) = (Some(sender), protocol);
        });
        self.messages = Some(receiver);
        Frame::Push(vec![
            Frame::bulk_static("subscribe"),
            Frame::bulk_static(HELLO_CHANNEL),
            Frame::Integer(1),
        ])
    }

    fn hello(&mut self, version: &str) -> Frame {
        self.protocol = if version == "3" {
            Protocol::Resp3
        } else {
            Protocol::Resp2
        };
        let text =
            |name: &'static str, value: &'static str| (Frame::bulk_static(name), Frame::bulk_static(value));
        Frame::Map(vec![
            text("server", "redis"),
            text("version", "7.0.15"),
            (
                Frame::bulk_static("proto"),
                Frame::Integer(self.protocol.number()),
            ),
            (
                Frame::bulk_static("id"),
                Frame::Integer(i64::try_from(self.id).unwrap_or(0)),
            ),
            text("mode", "standalone"),
            text("role", "master"),
            (Frame::bulk_static("modules"), Frame::Array(Vec::new())),
        ])
    }
}

fn role(role: &Role) -> Frame {
    let number = |number: &u64| Frame::Integer(i64::try_from(*number).unwrap_or(0));
    match role {
        Role::Master(offset, replicas) => {
            let replica =
                |ip: &Ipv4Addr| Frame::bulks([ip.to_string(), PORT.to_string(), offset.to_string()]);
            let replicas = Frame::Array(replicas.iter().map(replica).collect());
            Frame::Array(vec![Frame::bulk_static("master"), number(offset), replicas])
        }
        Role::Replica(master, is_up, offset) => Frame::Array(vec![
            Frame::bulk_static("slave"),
            Frame::bulk(master.to_string()),
            Frame::Integer(i64::from(port_of(*master))),
            Frame::bulk_static(if *is_up { "connected" } else { "connect" }),
            if *is_up {
                number(offset)
            } else {
                Frame::Integer(-1)
            },
        ]),
    }
}
