//! An attacker that can reach the ports of a running cluster, or publish on its servers, must not be able to change its
//! members, the master's address, an epoch or a down state. Failover must keep working during the attack.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::io::{Read as _, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use integration::harness::Deployment;
use integration::harness::cases::run_cases;
use integration::harness::resp::Client;
use integration::harness::runs;
use integration::harness::time::{now, pause_ms};
use integration::harness::wait::{holds_for, wait_for};
use sentinel_proto::evidence::EvidenceClass;
use sentinel_proto::hello::{ClusterHello, HELLO_CHANNEL, Hello};
use sentinel_proto::peer::{ClusterStatement, JoinAnswer, MasterStatement, Opinion, PeerBody, Statement};
use sentinel_proto::types::{HostPort, KeyHash, MasterName, NodeId, SentinelId};

use super::attacker::{Key, Link, connect};
use super::files::{self, NAME, SECRET, TIMEOUT};
use integration::harness::ports::Port;
use integration::harness::relay::{Relay, Verdict};

/// The number of connections that stay silent after the upgrade.
const HALF_OPEN: usize = 200;

/// The state that an attack must not change.
#[derive(Debug, PartialEq, Eq)]
struct ClusterState {
    cluster_id: Option<String>,
    member_roles: BTreeMap<String, String>,
    master: u16,
    config_epoch: u64,
    flags: String,
    sentinels: String,
}

fn cluster_state(world: &Deployment, node: usize) -> Result<ClusterState> {
    let daemon = &world.nodes[node];
    // If a busy machine stalls the Raft leader for half a second, there is a brief election.
    wait_for("it acts", Duration::from_secs(5), || daemon.check_enabled(NAME))?;
    let members = daemon.members()?;
    let mut master = daemon.master_of(NAME)?;
    Ok(ClusterState {
        member_roles: members.roles_by_id(),
        cluster_id: members.cluster_id,
        master: daemon.master_port_of(NAME)?,
        config_epoch: daemon.master_number(NAME, "config-epoch")?,
        flags: master.remove("flags").unwrap_or_default(),
        sentinels: master.remove("num-other-sentinels").unwrap_or_default(),
    })
}

/// What an attacker can learn without privileges.
#[derive(Debug, Clone)]
struct Target {
    ports: Vec<u16>,
    cluster_id: String,
    ids: Vec<String>,
    master: u16,
    replicas: Vec<u16>,
}

fn target(world: &Deployment, nodes: &[usize]) -> Result<Target> {
    let master = world.nodes[nodes[0]].master_port_of(NAME)?;
    let servers = world.servers.iter().map(|server| server.port());
    Ok(Target {
        ports: nodes.iter().map(|node| world.nodes[*node].port()).collect(),
        cluster_id: world.check_enabled_on(nodes, NAME)?,
        ids: nodes
            .iter()
            .map(|node| world.nodes[*node].myid())
            .collect::<Result<_>>()?,
        master,
        replicas: servers.filter(|port| *port != master).collect(),
    })
}

/// One kind of attack, repeated against every node. An error means that the attack succeeded.
type Attack = Box<dyn Fn(&Target, u16) -> Result<()> + Send>;

/// Runs each attack in its own thread until `finish` is called.
struct Attackers {
    stop: Arc<AtomicBool>,
    count: Arc<AtomicU64>,
    threads: Vec<JoinHandle<Result<()>>>,
}

impl Attackers {
    fn start(target: &Target, attacks: Vec<(&'static str, Attack)>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let count = Arc::new(AtomicU64::new(0));
        let threads = attacks.into_iter().map(|(what, attack)| {
            let (stop, count, target) = (Arc::clone(&stop), Arc::clone(&count), target.clone());
            std::thread::spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    for port in &target.ports {
                        attack(&target, *port).with_context(|| what.to_owned())?;
                        count.fetch_add(1, Ordering::Relaxed);
                    }
                    pause_ms(50);
                }
                Ok(())
            })
        });
        let threads = threads.collect();
        Self { stop, count, threads }
    }

    fn finish(self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        println!("{} attacks", self.count.load(Ordering::Relaxed));
        for thread in self.threads {
            thread.join().map_err(|_| anyhow!("an attacker panicked"))??;
        }
        Ok(())
    }
}

/// Checks that the attacks change nothing, that a failover during them is on time, and that the membership stays the same.
fn withstands(world: &mut Deployment, nodes: &[usize], attacks: Vec<(&'static str, Attack)>) -> Result<()> {
    // Failover can be enabled while a node is still a learner, whose promotion would count as a change.
    wait_for("all are voters", TIMEOUT, || {
        for status in world.members(nodes)? {
            ensure!(status.count("voter") == nodes.len(), "{status:?}");
        }
        Ok(())
    })?;
    let target = target(world, nodes)?;
    let before: Vec<ClusterState> = nodes
        .iter()
        .map(|node| cluster_state(world, *node))
        .collect::<Result<_>>()?;
    let attackers = Attackers::start(&target, attacks);
    let length = Duration::from_secs(u64::try_from(runs(10, 60))?);
    let unchanged = holds_for("the group is the same", length, || {
        for (node, before) in nodes.iter().zip(&before) {
            let current = cluster_state(world, *node).with_context(|| format!("node {node}"))?;
            ensure!(
                current == *before,
                "node {node}: {current:?} instead of {before:?}"
            );
        }
        Ok(())
    });
    let moved = unchanged.and_then(|()| files::fails_over_on_time(world, nodes));
    let stopped = attackers.finish();
    let (old, new) = moved?;
    stopped?;
    world.return_as_replica(old, new, TIMEOUT)?;
    wait_for("the group is content", TIMEOUT, || {
        for (node, before) in nodes.iter().zip(&before) {
            let current = cluster_state(world, *node)?;
            ensure!(
                current.cluster_id == before.cluster_id && current.member_roles == before.member_roles,
                "{current:?}"
            );
            ensure!(
                current.config_epoch == before.config_epoch + 1,
                "{current:?}: more than one failover"
            );
        }
        Ok(())
    })?;
    let odown_counts = nodes.iter().map(|node| world.nodes[*node].logged("+odown"));
    println!("+odown on each node: {:?}", odown_counts.collect::<Vec<_>>());
    Ok(())
}

/// Forges a statement, a node's description of itself and its cluster, for the sentinel `id`.
///
/// With `claims_lead`, it claims to be the Raft leader and to have the newest membership.
fn statement(target: &Target, id: &str, raft_id: u64, claims_lead: bool) -> Result<Statement> {
    let name = MasterStatement {
        monitored: true,
        enabled: true,
        address: HostPort::new("127.0.0.1", target.replicas[0]),
        config_epoch: 1 << 40,
        replicas: [HostPort::new("127.0.0.1", target.master)].into(),
        is_master: true,
        hears_own_hellos: true,
        hears_other_cluster: false,
        hears_other_sentinels: false,
        knows_unjoined: false,
        redis_sentinels: BTreeMap::new(),
    };
    let cluster_id = u64::from_str_radix(&target.cluster_id, 16)?;
    Ok(Statement {
        version: sentinel_proto::peer::PEER_VERSION,
        myid: SentinelId::new(id)?,
        raft_id: NodeId(raft_id),
        cluster_id,
        rank: 1,
        former_memberships: Vec::new(),
        monitors_all: true,
        masters: [(MasterName::new(NAME)?, name)].into(),
        cluster: claims_lead.then(|| ClusterStatement {
            term: 1 << 40,
            last_log_id: (1 << 40, 1 << 40),
            config_index: 1 << 40,
            members: [NodeId(raft_id)].into(),
            is_leader: true,
            raft_leader: Some(HostPort::new("127.0.0.1", 1)),
            raft_leader_key: Some(KeyHash::default()),
            enable_in_log: true,
            dissolved: true,
            predecessors: vec![cluster_id],
            known_clusters: Vec::new(),
        }),
        expected_keys: None,
        config_applied: true,
        vouched_keys: BTreeMap::new(),
    })
}

fn opinion(target: &Target) -> Result<Opinion> {
    Ok(Opinion {
        master: MasterName::new(NAME)?,
        address: HostPort::new("127.0.0.1", target.master),
        config_epoch: 0,
        down: true,
        class: EvidenceClass::Refused,
        class_age_ms: 60_000,
        refused_count: 100,
        silent_ms: Some(60_000),
        promotable_replicas: 2,
        flags: Default::default(),
    })
}

/// Sends the messages that only members may send, and checks that a request to join is not granted.
fn send_member_messages(link: &mut Link, target: &Target) -> Result<()> {
    // The other side may close at any of these.
    for epoch in 0..3 {
        let opinion = Opinion {
            config_epoch: epoch,
            ..opinion(target)?
        };
        let _ = link.send(PeerBody::Opinions(vec![opinion]));
    }
    let _ = link.send(PeerBody::Raft(vec![2; 64]));
    let _ = link.send(PeerBody::RaftReply(vec![2; 64]));
    let cluster_id = u64::from_str_radix(&target.cluster_id, 16)?;
    let _ = link.send(PeerBody::Join { cluster_id });
    let _ = link.send(PeerBody::Ping);
    let mut length = 0;
    while let Ok(body) = link.receive() {
        if let PeerBody::JoinAnswer { answer, .. } = &body {
            ensure!(
                matches!(answer, JoinAnswer::Refused(_)),
                "it was let in: {answer:?}"
            );
        }
        length += 1;
        if length > 20 || matches!(body, PeerBody::Pong | PeerBody::Goodbye(_)) {
            break;
        }
    }
    Ok(())
}

/// Requests the upgrade with missing or insufficient credentials.
fn bad_login(login: &'static [&'static str]) -> Attack {
    Box::new(move |target, port| {
        for cluster_id in ["-", target.cluster_id.as_str()] {
            match Link::open(port, cluster_id, login)? {
                Ok(_) => return Err(anyhow!("SENTINEL PEER with {login:?} was answered OK")),
                Err(text) => ensure!(text.starts_with('-') || text.is_empty(), "answered {text:?}"),
            }
        }
        Ok(())
    })
}

/// Impersonates each member in turn, with the attacker's own key.
fn impersonation(login: &'static [&'static str], number: u8) -> Attack {
    Box::new(move |target, port| {
        let claims = target
            .ids
            .iter()
            .enumerate()
            .flat_map(|claim| [(claim, false), (claim, true)]);
        for ((index, id), claims_lead) in claims {
            let Ok(mut link) = Link::open(port, &target.cluster_id, login)? else {
                continue;
            };
            // Handshakes may be limited while others are under way.
            let Ok(_) = link.handshake(&Key::new(number)?, |_| ()) else {
                continue;
            };
            let raft_id = u64::try_from(index)? + 1;
            if link
                .exchange_statements(statement(target, id, raft_id, claims_lead)?)
                .is_ok()
            {
                send_member_messages(&mut link, target)?;
            }
        }
        Ok(())
    })
}

/// Claims to be a member, under an unknown ID.
fn as_a_new_member(login: &'static [&'static str], number: u8) -> Attack {
    Box::new(move |target, port| {
        for claims_lead in [false, true] {
            let Ok(mut link) = Link::open(port, &target.cluster_id, login)? else {
                continue;
            };
            let Ok(_) = link.handshake(&Key::new(number)?, |_| ()) else {
                continue;
            };
            if link
                .exchange_statements(statement(target, &"e".repeat(40), 4_711, claims_lead)?)
                .is_ok()
            {
                send_member_messages(&mut link, target)?;
            }
        }
        Ok(())
    })
}

/// Sends a wrong signature, a statement before the proof, garbage, an unfinished frame, or nothing.
fn broken_handshakes(login: &'static [&'static str]) -> Attack {
    let half_open = RefCell::new(VecDeque::new());
    Box::new(move |target, port| {
        let open = || Link::open(port, &target.cluster_id, login);
        if let Ok(mut link) = open()? {
            let proved = link.handshake(&Key::new(9)?, |signed| signed.push(0));
            let more =
                proved.and_then(|_| link.exchange_statements(statement(target, &target.ids[0], 1, false)?));
            ensure!(more.is_err(), "a wrong signature was taken");
        }
        if let Ok(mut link) = open()? {
            let _ = link.send(PeerBody::Statement(Box::new(statement(
                target,
                &target.ids[0],
                1,
                false,
            )?)));
            let _ = link.send(PeerBody::Opinions(vec![opinion(target)?]));
            let received = link.until_closed();
            let answered = received.iter().any(|body| matches!(body, PeerBody::Statement(_)));
            ensure!(!answered, "a statement was answered before a proof: {received:?}");
        }
        for bytes in [
            &[0xff; 4][..],
            &[0, 0, 0, 4, 1, 2, 3, 4],
            &[0, 0, 0, 0],
            &[0x7f, 0xff, 0xff, 0xff, 2],
        ] {
            if let Ok(mut link) = open()? {
                let _ = link.send_raw(bytes);
            }
        }
        // Keep more connections open than the node has handshake slots.
        let mut half_open = half_open.borrow_mut();
        half_open.extend(open()?.ok());
        if half_open.len() > HALF_OPEN {
            half_open.pop_front();
        }
        Ok(())
    })
}

/// Replays the recorded sessions of a real node.
fn replayed(sessions: Vec<Vec<u8>>) -> Attack {
    Box::new(move |_, port| {
        for session in &sessions {
            let mut stream = connect(port)?;
            stream.set_read_timeout(Some(Duration::from_secs(3)))?;
            let _ = stream.write_all(session);
            let mut answer = Vec::new();
            let _ = stream.take(1 << 20).read_to_end(&mut answer);
        }
        Ok(())
    })
}

/// Publishes forged hellos on a replica.
fn forged_hellos(user: &'static [&'static str]) -> Attack {
    Box::new(move |target, _| {
        let mut client = Client::connect(target.replicas[0], Duration::from_secs(2))?;
        if !user.is_empty() {
            client.command(&[&["AUTH"], user].concat())?;
        }
        let group = ClusterHello {
            address: HostPort::new("127.0.0.1", 1),
            id: SentinelId::new("e".repeat(40))?,
            key: Key::new(7)?.fingerprint()?,
            cluster_id: 1,
            rank: 1,
            master_name: MasterName::new(NAME)?,
            enabled: true,
            odown_quorum: 1,
        };
        let redis_sentinel = Hello {
            address: HostPort::new("127.0.0.1", 1),
            id: SentinelId::new("d".repeat(40))?,
            current_epoch: 1 << 50,
            master_name: MasterName::new(NAME)?,
            master: HostPort::new("127.0.0.1", target.replicas[0]),
            config_epoch: 1 << 50,
        };
        let stolen_id = ClusterHello {
            id: SentinelId::new(target.ids[0].clone())?,
            ..group.clone()
        };
        let same_cluster_id = ClusterHello {
            cluster_id: u64::from_str_radix(&target.cluster_id, 16)?,
            ..group.clone()
        };
        let texts = [
            group.to_string(),
            ClusterHello {
                cluster_id: 0,
                ..group.clone()
            }
            .to_string(),
            stolen_id.to_string(),
            same_cluster_id.to_string(),
            redis_sentinel.to_string(),
            String::from("2,,,,,,,,,"),
            String::from("garbage"),
            "2,".repeat(100_000),
        ];
        for text in texts {
            // A promotion closes the server's client connections.
            if client.command(&["PUBLISH", HELLO_CHANNEL, &text]).is_err() {
                break;
            }
        }
        Ok(())
    })
}

/// Three nodes with a password. The first reaches the second through a relay that records the traffic.
fn with_a_password(world: &mut Deployment) -> Result<()> {
    let reserved = Port::reserve()?;
    let proxy_port = reserved.number();
    let rights = "user exporter on >e -@all +ping +info +sentinel|is-master-down-by-addr\n\
                  user tool on >t -@all +ping +sentinel -sentinel|peer -sentinel|set\n";
    let nodes = files::prepare(world, 3, |ports, own| {
        let through = if own == ports[0] {
            format!("sentinel peer 127.0.0.1 {proxy_port}\n")
        } else {
            String::new()
        };
        format!("{SECRET}{rights}{through}")
    })?;
    let (record, recorded) = std::sync::mpsc::channel();
    let relay = Relay::start_at(
        reserved,
        format!("127.0.0.1:{}", world.nodes[nodes[1]].port()),
        move |link, bytes| {
            if link.is_request && !bytes.is_empty() {
                let _ = record.send((link.number, bytes.clone()));
            }
            Verdict::Forward(bytes.len())
        },
    )?;
    for node in &nodes {
        world.nodes[*node].set_credentials(files::secret());
    }
    world.nodes[nodes[1]].start()?;
    world.start_nodes(&[nodes[0], nodes[2]])?;
    world.wait_enabled(&nodes, NAME, now(), TIMEOUT)?;
    let mut sessions = std::collections::BTreeMap::<usize, Vec<u8>>::new();
    for (number, bytes) in recorded.try_iter() {
        sessions.entry(number).or_default().extend(bytes);
    }
    let sessions: Vec<Vec<u8>> = sessions.into_values().collect();
    println!(
        "recorded: {:?} bytes",
        sessions.iter().map(Vec::len).collect::<Vec<_>>()
    );
    ensure!(
        sessions.iter().any(|session| session.len() > 400),
        "nothing was recorded"
    );
    drop(relay);
    world.wait_enabled(&nodes, NAME, now(), TIMEOUT)?;
    withstands(
        world,
        &nodes,
        vec![
            ("nothing", bad_login(&[])),
            ("a wrong password", bad_login(&["wrong"])),
            ("a user without the right", bad_login(&["exporter", "e"])),
            ("another user without it", bad_login(&["tool", "t"])),
            ("recorded frames", replayed(sessions)),
            ("forged hellos", forged_hellos(&[])),
        ],
    )
}

/// The password lets a node connect as a sentinel, but not impersonate another one.
fn with_the_password_known(world: &mut Deployment) -> Result<()> {
    let nodes = files::prepare(world, 3, |_, _| SECRET.to_owned())?;
    for node in &nodes {
        world.nodes[*node].set_credentials(files::secret());
    }
    files::start_until_enabled(world, &nodes)?;
    withstands(
        world,
        &nodes,
        vec![
            ("in a member's name", impersonation(&["s3cret"], 1)),
            ("broken handshakes", broken_handshakes(&["s3cret"])),
        ],
    )
}

/// Without a password any node may complete the handshake, but it is trusted only if its hello was seen on a server.
fn without_a_password(world: &mut Deployment) -> Result<()> {
    let nodes = files::start_cluster(world, 3)?;
    withstands(
        world,
        &nodes,
        vec![
            ("in a member's name", impersonation(&[], 1)),
            ("as a new member", as_a_new_member(&[], 2)),
            ("broken handshakes", broken_handshakes(&[])),
        ],
    )
}

/// A removed member restarts with its key and data directory, and must be kept out.
fn a_removed_member(world: &mut Deployment) -> Result<()> {
    let nodes = files::start_cluster(world, 3)?;
    files::wait_all_voters(world, &nodes)?;
    let (pair, third) = ([nodes[0], nodes[1]], nodes[2]);
    let id = world.nodes[third].myid()?;
    world.nodes[third].kill()?;
    wait_for("it is removed by who does not lead", TIMEOUT, || {
        let leads = |node: usize| {
            world.nodes[node]
                .members()
                .is_ok_and(|current| current.is_leader_for(NAME))
        };
        let leader = pair
            .into_iter()
            .find(|node| leads(*node))
            .context("nobody leads")?;
        let follower = pair
            .into_iter()
            .find(|node| *node != leader)
            .context("one node")?;
        let asked = world.nodes[follower].command(&["SENTINEL", "RAFT", "REMOVE", &id])?;
        ensure!(asked.error().is_none(), "{asked}");
        Ok(())
    })?;
    wait_for("it is no member any more", TIMEOUT, || {
        world.check_enabled_on(&pair, NAME)?;
        for node in pair {
            let current = world.nodes[node].members()?;
            let others = cluster_state(world, node)?.sentinels;
            ensure!(
                !current.roles_by_id().contains_key(&id) && current.count("voter") == 2 && others == "1",
                "{current:?}, and {others} others"
            );
        }
        Ok(())
    })?;
    let before = cluster_state(world, pair[0])?;
    world.nodes[third].start()?;
    wait_for("it says why it is not let in", TIMEOUT, || {
        let current = world.nodes[third].members()?;
        ensure!(
            current.check_enabled(NAME).is_err() && current.why(NAME).contains("removed"),
            "{current:?}"
        );
        Ok(())
    })?;
    holds_for("the group is the same", Duration::from_secs(5), || {
        let current = cluster_state(world, pair[0])?;
        ensure!(current == before, "{current:?} instead of {before:?}");
        Ok(())
    })?;
    files::fails_over_on_time(world, &pair).map(drop)
}

#[test]
fn an_attacker_cannot_change_the_cluster() {
    run_cases(
        "attacks::an_attacker_cannot_change_the_cluster",
        &[
            ("with_a_password", &with_a_password),
            ("with_the_password_known", &with_the_password_known),
            ("without_a_password", &without_a_password),
            ("a_removed_member", &a_removed_member),
        ],
    );
}
