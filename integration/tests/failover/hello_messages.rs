//! Tests `__sentinel__:hello` messages on real servers. They are received on the probe connection, or on a separate one
//! without RESP3, and published on the command connection.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::Write as _;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::Daemon;
use integration::harness::redis::Access;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, scenario};
use sentinel_node::net::outgoing::Outgoing;
use sentinel_node::redis::hello::{HelloEvent, HelloPort, PublishResult, ReceivedHello, Reception};
use sentinel_node::redis::link::{LinkHandle, LinkPorts, LinkSettings};
use sentinel_node::redis::probe::ProbeRequest;
use sentinel_proto::{HostPort, MasterName};
use tokio::runtime::Runtime;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

const TIMEOUT: Duration = Duration::from_secs(30);
const CHANNEL: &str = "__sentinel__:hello";

/// The ACL permissions that Redis Sentinel's manual recommends.
const RIGHTS: &[&str] = &[
    "+multi",
    "+slaveof",
    "+ping",
    "+exec",
    "+subscribe",
    "+config|rewrite",
    "+role",
    "+publish",
    "+info",
    "+client|setname",
    "+client|kill",
    "+script|kill",
];

/// A link to one server, with channels for its events.
struct TestLink {
    link: LinkHandle,
    requests: UnboundedSender<ProbeRequest>,
    /// The probe connection's events, in their `Debug` form.
    inputs: Receiver<String>,
    hello_events: Receiver<HelloEvent>,
    _runtime: Runtime,
}

impl TestLink {
    fn new(port: u16, user: Option<&str>, renamed: &[(&str, &str)]) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let (input, inputs) = channel();
        let (hello_sender, event) = channel();
        let renamed = renamed
            .iter()
            .map(|(command, name)| ((*command).to_owned(), (*name).to_owned()));
        let settings = LinkSettings {
            reply_timeout: std::time::Duration::from_secs(2),
            address: HostPort::new("127.0.0.1", port),
            user: user.map(str::to_owned),
            password: user.map(|_| "pw".to_owned()),
            fallback: None,
            renamed: renamed.collect::<BTreeMap<_, _>>(),
            short_id: "12345678".to_owned(),
            outgoing: Outgoing::default(),
        };
        let ports = LinkPorts {
            deliver: Arc::new(|_| Box::pin(std::future::ready(()))),
            hellos: Arc::new(HelloPort {
                master: MasterName::new("m")?,
                // Ignore the local address, which each new connection reports first.
                sink: Arc::new(move |event| match event {
                    HelloEvent::LocalIp(_) => {}
                    event => drop(hello_sender.send(event)),
                }),
                reception_changed: Arc::new(|| {}),
            }),
        };
        let (link, mut probe) = LinkHandle::start(settings.into(), runtime.handle(), ports);
        let (requests, mut request_receiver) = unbounded_channel();
        // Drive the probe as the monitor actor does.
        runtime.spawn(async move {
            loop {
                tokio::select! {
                    event = poll_fn(|cx| probe.poll(cx)) => drop(input.send(format!("{event:?}"))),
                    request = request_receiver.recv() => match request {
                        Some(request) => probe.request(request),
                        None => return,
                    }
                }
            }
        });
        let fixture = Self {
            link,
            requests,
            inputs,
            hello_events: event,
            _runtime: runtime,
        };
        fixture.connect()?;
        fixture.probe()?;
        Ok(fixture)
    }

    fn connect(&self) -> Result<()> {
        self.requests.send(ProbeRequest::Connect {
            generation: 1,
            timeout_ms: 5_000,
        })?;
        self.expect_input("LinkUp").map(drop)
    }

    fn expect_input(&self, start: &str) -> Result<String> {
        let input = self.inputs.recv_timeout(TIMEOUT)?;
        ensure!(input.starts_with(start), "{input} instead of {start}");
        Ok(input)
    }

    fn probe(&self) -> Result<()> {
        self.requests.send(ProbeRequest::Probe {
            generation: 1,
            with_role: true,
        })?;
        let probed = self.expect_input("Probed")?;
        ensure!(
            probed.contains("ping: Ok(\"PONG\"), role: Role(Master"),
            "{probed}"
        );
        Ok(())
    }

    fn wait_hearing(&self, hearing: Reception) -> Result<()> {
        wait_for("the link knows what it hears", TIMEOUT, || {
            let now = self.link.reception();
            ensure!(now == hearing, "{now:?} instead of {hearing:?}");
            Ok(())
        })
    }

    fn publish(&self, text: &str) -> Result<PublishResult> {
        self.link.publish(Arc::from(text));
        loop {
            if let HelloEvent::Published { result, .. } = self.hello_events.recv_timeout(TIMEOUT)? {
                return Ok(result);
            }
        }
    }

    fn next_hello(&self) -> Result<String> {
        match self.hello_events.recv_timeout(TIMEOUT)? {
            HelloEvent::Received(ReceivedHello { payload, .. }) => Ok(payload),
            other => anyhow::bail!("{other:?}"),
        }
    }
}

fn server(base: &tempfile::TempDir) -> Result<Daemon> {
    Daemon::start_server("redis", base.path(), Access::Open, None)
}

/// Restarts the server with these lines appended to its config file.
fn restart_with(server: &mut Daemon, lines: &str) -> Result<()> {
    server.process()?.kill9()?;
    let mut file = std::fs::OpenOptions::new().append(true).open(server.file())?;
    writeln!(file, "\n{lines}")?;
    server.restart()
}

fn set_user(server: &Daemon, channels: &str) -> Result<()> {
    let mut words = vec!["ACL", "SETUSER", "sentinel-user", "reset", "on", ">pw", channels];
    words.extend(RIGHTS);
    let reply = server.command(&words)?;
    ensure!(reply.is_ok(), "{reply}");
    Ok(())
}

/// The CLIENT LIST line of the connection with this name.
fn connection(server: &Daemon, name: &str) -> Result<Option<String>> {
    let list = server.command(&["CLIENT", "LIST"])?.text()?;
    let named = format!("name={name}");
    Ok(list
        .lines()
        .find(|line| line.split(' ').any(|field| field == named))
        .map(str::to_owned))
}

fn hears_and_publishes(server: &Daemon, fixture: &TestLink) -> Result<()> {
    fixture.wait_hearing(Reception::Pushed)?;
    for round in 0..50 {
        let text = format!("2,hello,{round}");
        server.command(&["PUBLISH", CHANNEL, &"x".repeat(100_000)])?;
        server.command(&["PUBLISH", CHANNEL, &text])?;
        fixture.probe()?;
        ensure!(fixture.next_hello()? == text);
    }
    ensure!(fixture.publish("2,mine")? == PublishResult::Published);
    // A link receives its own hello, before or after the reply to PUBLISH. The previous hello may still arrive too.
    fixture.link.publish(Arc::from("2,again"));
    let (mut is_heard, mut is_published) = (false, false);
    while !(is_heard && is_published) {
        match fixture.hello_events.recv_timeout(TIMEOUT)? {
            HelloEvent::Received(ReceivedHello { payload, .. }) => is_heard |= payload == "2,again",
            HelloEvent::Published { result, .. } => is_published = result == PublishResult::Published,
            other => anyhow::bail!("{other:?}"),
        }
    }
    Ok(())
}

#[test]
fn a_link_hears_and_publishes_with_the_rights_of_the_manual() -> Result<()> {
    let base = tempfile::tempdir()?;
    let server = server(&base)?;
    set_user(&server, "allchannels")?;
    for user in [None, Some("sentinel-user")] {
        let fixture = TestLink::new(server.port(), user, &[])?;
        hears_and_publishes(&server, &fixture)?;
        let line = connection(&server, "sentinel-12345678-probe")?.context("no probe")?;
        ensure!(line.contains(" sub=1 ") && line.contains(" resp=3"), "{line}");
    }
    // A failover kills the connection like this. The link must subscribe again when it reconnects.
    let fixture = TestLink::new(server.port(), None, &[])?;
    fixture.wait_hearing(Reception::Pushed)?;
    server.command(&["CLIENT", "KILL", "TYPE", "pubsub"])?;
    fixture.expect_input("LinkFailed")?;
    fixture.connect()?;
    fixture.probe()?;
    fixture.wait_hearing(Reception::Pushed)
}

#[test]
fn without_the_channel_probes_go_on_and_publishing_is_refused() -> Result<()> {
    let base = tempfile::tempdir()?;
    let server = server(&base)?;
    set_user(&server, "resetchannels")?;
    let fixture = TestLink::new(server.port(), Some("sentinel-user"), &[])?;
    fixture.wait_hearing(Reception::NoSubscription)?;
    fixture.probe()?;
    let line = connection(&server, "sentinel-12345678-probe")?.context("no probe")?;
    ensure!(line.contains(" sub=0 ") && line.contains(" resp=2"), "{line}");
    let refused = fixture.publish("2,mine")?;
    ensure!(
        matches!(&refused, PublishResult::Refused(why) if why.starts_with("NOPERM")),
        "{refused:?}"
    );
    // Revoking the channel permission closes the connection, but probes resume on the next one.
    set_user(&server, "allchannels")?;
    let fixture = TestLink::new(server.port(), Some("sentinel-user"), &[])?;
    fixture.wait_hearing(Reception::Pushed)?;
    set_user(&server, "resetchannels")?;
    fixture.expect_input("LinkFailed")?;
    fixture.connect()?;
    fixture.probe()?;
    fixture.wait_hearing(Reception::NoSubscription)
}

#[test]
fn renamed_commands_are_used_by_their_names() -> Result<()> {
    let base = tempfile::tempdir()?;
    let mut server = server(&base)?;
    let renamed = [
        ("SUBSCRIBE", "hark"),
        ("PUBLISH", "tell"),
        ("HELLO", "hi"),
        ("ROLE", "who"),
    ];
    let lines: Vec<String> = renamed
        .iter()
        .map(|(command, name)| format!("rename-command {command} {name}"))
        .collect();
    restart_with(&mut server, &lines.join("\n"))?;
    let fixture = TestLink::new(server.port(), None, &renamed)?;
    fixture.wait_hearing(Reception::Pushed)?;
    ensure!(fixture.publish("2,mine")? == PublishResult::Published);
    server.command(&["tell", CHANNEL, "2,other"])?;
    wait_for("it is heard", TIMEOUT, || {
        let text = fixture.next_hello()?;
        ensure!(text == "2,other", "{text}");
        Ok(())
    })?;
    // A link that does not know the new names can still probe.
    let fixture = TestLink::new(server.port(), None, &[("ROLE", "who")])?;
    fixture.wait_hearing(Reception::NoResp3)?;
    let refused = fixture.publish("2,mine")?;
    ensure!(
        matches!(&refused, PublishResult::Refused(why) if why.contains("unknown command")),
        "{refused:?}"
    );
    fixture.probe()
}

/// PUBLISH blocks on a master under CLIENT PAUSE, and must not delay the commands that end the pause.
#[test]
fn a_blocked_hello_does_not_delay_commands_to_a_paused_master() -> Result<()> {
    let base = tempfile::tempdir()?;
    let server = server(&base)?;
    let fixture = TestLink::new(server.port(), None, &[])?;
    fixture.wait_hearing(Reception::Pushed)?;
    server.command(&["CLIENT", "PAUSE", "60000", "WRITE"])?;
    fixture.link.publish(Arc::from("2,mine"));
    wait_for("the hello waits", TIMEOUT, || {
        let line = connection(&server, "sentinel-12345678-cmd")?.context("not there")?;
        ensure!(line.contains("cmd=publish"), "{line}");
        Ok(())
    })?;
    fixture.requests.send(ProbeRequest::Info { full: true })?;
    fixture.expect_input("FullInfo")?;
    fixture.probe()?;
    let event = fixture.hello_events.recv_timeout(TIMEOUT)?;
    ensure!(
        matches!(
            &event,
            HelloEvent::Published {
                result: PublishResult::Unreachable(_),
                ..
            }
        ),
        "{event:?}"
    );
    Ok(())
}

fn foreign_hello(id: &str) -> String {
    format!("127.0.0.1,26379,{},9,{GROUP},127.0.0.1,6379,9", id.repeat(40))
}

/// The server port of each sentinel connection whose name ends in `kind`.
fn connections(cluster: &Cluster, kind: &str) -> Result<Vec<u16>> {
    let mut found = Vec::new();
    for server in &cluster.servers {
        let Ok(mut client) = server.client() else {
            continue;
        };
        let list = client.command(&["CLIENT", "LIST"])?.text()?;
        let ends = format!("-{kind}");
        let is_kind = |field: &str| field.starts_with("name=sentinel-") && field.ends_with(&ends);
        // A connection sets its name before it subscribes.
        let listens = |line: &&str| kind != "pubsub" || line.split(' ').any(|field| field == "sub=1");
        let lines = list.lines().filter(|line| line.split(' ').any(is_kind));
        let count = lines.filter(listens).count();
        found.extend(std::iter::repeat_n(server.port(), count));
    }
    Ok(found)
}

#[test]
fn every_node_hears_on_every_server_without_another_connection() {
    scenario(
        "every_node_hears_on_every_server_without_another_connection",
        ClusterOptions::default(),
        |cluster| {
            let mut events = cluster.events()?;
            let cluster = &*cluster;
            wait_for("all probes listen", TIMEOUT, || {
                for server in &cluster.servers {
                    let reply = server.command(&["PUBSUB", "NUMSUB", CHANNEL])?;
                    ensure!(format!("{reply:?}").contains("Int(3)"), "{reply:?}");
                }
                Ok(())
            })?;
            ensure!(connections(cluster, "pubsub")?.is_empty());
            for (server, id) in cluster.servers.iter().rev().zip(["a", "b", "c"]) {
                let hello = foreign_hello(id);
                for _ in 0..3 {
                    server.command(&["PUBLISH", CHANNEL, &hello])?;
                }
                for node in 0..cluster.nodes.len() {
                    events.wait("+foreign-sentinel", TIMEOUT, |e| {
                        e.node == node && e.name == "+foreign-sentinel" && e.payload.contains(&id.repeat(40))
                    })?;
                }
            }
            let all = events.all();
            let warnings = all.iter().filter(|e| e.name == "+foreign-sentinel").count();
            ensure!(
                warnings == 3 * cluster.nodes.len(),
                "{warnings} warnings of 3 sentinels"
            );
            Ok(())
        },
    );
}

#[test]
fn servers_without_resp3_are_heard_over_one_more_connection_to_one_of_them() -> Result<()> {
    let mut cluster = Cluster::start_servers(ClusterOptions::default())?;
    for server in cluster.servers.iter_mut().rev() {
        restart_with(server, "rename-command HELLO \"\"")?;
    }
    for node in &mut cluster.nodes {
        node.launch()?;
    }
    cluster.wait_ready()?;
    let master = cluster.master_port()?;
    let mut events = cluster.events()?;
    let listens = |cluster: &Cluster, excluded: u16| {
        wait_for("each node listens once", TIMEOUT, || {
            let found = connections(cluster, "pubsub")?;
            ensure!(
                found.len() == cluster.nodes.len() && !found.contains(&master) && !found.contains(&excluded),
                "{found:?}"
            );
            Ok(found)
        })
    };
    let subscribed_port = *listens(&cluster, 0)?.first().context("nowhere")?;
    let warned = |cluster: &Cluster, events: &mut integration::harness::events::Events, id: &str| {
        cluster
            .server_at(master)?
            .command(&["PUBLISH", CHANNEL, &foreign_hello(id)])?;
        for node in 0..cluster.nodes.len() {
            events.wait("+foreign-sentinel", TIMEOUT, |e| {
                e.node == node && e.name == "+foreign-sentinel" && e.payload.contains(&id.repeat(40))
            })?;
        }
        anyhow::Ok(())
    };
    warned(&cluster, &mut events, "a")?;
    holds_for("no node has more", Duration::from_secs(1), || {
        let found = connections(&cluster, "pubsub")?;
        ensure!(found.len() == cluster.nodes.len(), "{found:?}");
        Ok(())
    })?;
    cluster.server_at_mut(subscribed_port)?.process()?.kill9()?;
    listens(&cluster, subscribed_port)?;
    warned(&cluster, &mut events, "b")
}
