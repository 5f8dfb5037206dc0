//! Generates the schedule of a failover history from its seed alone: the deployment, the network conditions and the faults.

use super::super::rng::Rng;
use super::redis::{Denied, Persistence, Settings};

/// The maximum number of sentinels.
pub(crate) const NODES: usize = 7;

/// A server of the group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Server(usize),
    /// The committed master at the time of the fault.
    Master,
}

/// A fault or an operator's action. Durations are in milliseconds. `down_ms` is the delay until a restart; 0 means after healing.
/// `nodes` and `servers` are bit sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Kill {
        at: Target,
        down_ms: u64,
    },
    Stop {
        at: Target,
        down_ms: u64,
    },
    /// A dead server is started.
    Start {
        at: Target,
    },
    /// These servers lose power, and restart at different times.
    Power {
        servers: u32,
        down_ms: u64,
    },
    Hang {
        at: Target,
        lasts: u64,
    },
    Busy {
        at: Target,
        lasts: u64,
    },
    DiskFull {
        at: Target,
        lasts: u64,
    },
    /// A replica needs a full copy, and cannot load any for that time.
    FailLoad {
        at: Target,
        lasts: u64,
    },
    /// A replica acknowledges a command that it could not apply.
    FailCommand {
        at: Target,
    },
    /// `SENTINEL ACCEPT-LOSS` under `durability sync`. Scenarios only.
    Override {
        node: usize,
    },
    /// These nodes are cut off from a server, in one direction or both.
    CutServer {
        at: Target,
        nodes: u32,
        direction: Direction,
        lasts: u64,
    },
    /// A server is cut off from the other servers.
    CutReplication {
        at: Target,
        lasts: u64,
    },
    /// Nodes are cut off from the other nodes.
    CutNodes {
        nodes: u32,
        direction: Direction,
        lasts: u64,
    },
    CrashNodes {
        nodes: u32,
        lasts: u64,
    },
    /// The leader of the failover in progress crashes.
    CrashFailoverLeader {
        lasts: u64,
    },
    /// SIGSTOP.
    Freeze {
        node: usize,
        lasts: u64,
    },
    /// A node's wall clock jumps forwards or backwards.
    SetClock {
        node: usize,
        by: i64,
    },
    MoveLeader,
    /// Those nodes lose their connections to servers, and have no descriptors for new ones.
    Starve {
        nodes: u32,
        lasts: u64,
    },
    /// A node hears the Raft leader but applies no entries, as with a slow disk.
    Stall {
        node: usize,
        lasts: u64,
    },
    /// `SENTINEL SET <name> auth-pass`, with a password of this length.
    Password {
        bytes: usize,
    },
    /// `SENTINEL SET <name> fence-isolated-master no`.
    EndFence,
    /// The `sentinel monitor` line is changed to this server.
    Monitor {
        at: Target,
    },
    ManualMaster {
        at: Target,
        /// The clients switch to the promoted server.
        clients: bool,
    },
    ManualReplica {
        at: Target,
        of: Target,
    },
    Flush,
    /// An unrelated server takes over an address until healing.
    UnrelatedServer {
        at: Target,
        /// It reports the same config file name as the server that it replaces.
        same_file: bool,
    },
    Priority {
        at: Target,
        priority: u64,
    },
    /// SENTINEL FAILOVER at a node.
    Failover {
        node: usize,
        /// The request may name a replica.
        may_name: bool,
    },
    /// `SENTINEL FAILOVER ... TO`. Only scenarios have it: a random `Failover` may name a replica itself.
    FailoverTo {
        node: usize,
        to: Target,
    },
}

/// Directions of a cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Both,
    /// Only traffic from the selected sentinels is dropped.
    Outbound,
    /// Only traffic to the selected sentinels is dropped.
    Inbound,
}

/// Kinds of histories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    /// Any combination of faults.
    Mixed,
    /// All servers die, and come back in any order.
    Outage,
    /// One failover, with further faults while it runs.
    Trouble,
    /// A single everyday fault, which must not cause a loss or delay the failover.
    Ordinary,
    /// Failovers that an operator asks for.
    Planned,
    /// Network partitions.
    Partition,
}

/// The rates of message delays and duplicates.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NetworkConditions {
    /// Slow messages per 10,000.
    pub(crate) slow: u32,
    /// The longest delay of a slow message.
    pub(crate) slow_ms: u64,
    /// The rate per 10,000 at which entries are committed late, go unanswered, or are applied late.
    pub(crate) log_faults: u32,
    /// Duplicated replies per 10,000 operations.
    pub(crate) duplicates: u32,
    pub(crate) latency: crate::steady::BaseLatency,
}

impl NetworkConditions {
    fn draw(rng: &mut Rng, troubled: bool) -> Self {
        Self {
            latency: crate::steady::BaseLatency::default(),
            slow: if troubled {
                rng.pick(&[20, 100, 500]) as u32
            } else {
                0
            },
            slow_ms: rng.pick(&[50, 400, 3_000]),
            log_faults: if troubled {
                rng.pick(&[200, 1_000, 3_000]) as u32
            } else {
                0
            },
            duplicates: if troubled { 500 } else { 0 },
        }
    }
}

/// Everything about a history that is decided before it begins.
#[derive(Debug, Clone)]
pub(crate) struct Schedule {
    pub(crate) profile: Profile,
    pub(crate) nodes: usize,
    pub(crate) odown_quorum: u32,
    pub(crate) servers: Vec<Settings>,
    /// Standalone masters that are outside the group until a `monitor` line names them. Scenarios only.
    pub(crate) standalone: Vec<usize>,
    /// Replicas that are missing from the initial state. Scenarios only.
    pub(crate) unknown: Vec<usize>,
    /// Servers that the initial state also lists under their second address. Scenarios only.
    pub(crate) known_twice: Vec<usize>,
    pub(crate) down_after: u64,
    pub(crate) crash_down_after: u64,
    /// The address of a stopped server drops packets, instead of refusing connections.
    pub(crate) has_containers: bool,
    pub(crate) failover_timeout: u64,
    /// The `replica_witness` option: a master is not replaced while a replica still receives from it.
    pub(crate) replica_witness: bool,
    /// `data-park`.
    pub(crate) park: bool,
    /// `fence-isolated-master`, or `trust-aof` under `sync`.
    pub(crate) has_safeguard: bool,
    /// In a scenario, the server that must be the master at its end.
    pub(crate) winner: Option<Target>,
    /// `data-grace`, if not the default.
    pub(crate) data_grace: Option<u64>,
    pub(crate) durability: super::Durability,
    /// Under `durability sync`, an operator forces every failover that the data rules delay.
    pub(crate) overrides: bool,
    /// How long the proxies take to drain, if there are any.
    pub(crate) proxy_ms: Option<u64>,
    /// From this time on, a server is killed once the group is reported healthy (`invariants/heals.rs`).
    pub(crate) test_kill_from: Option<u64>,
    /// A node that is several entries behind gets a snapshot in their place.
    pub(crate) snapshots: bool,
    /// Milliseconds between writes of each client.
    pub(crate) clients: Vec<u64>,
    /// The chance per 10,000 ticks that a key expires on a master.
    pub(crate) expiry: u32,
    pub(crate) network: NetworkConditions,
    /// Each node's clock speed, in thousandths of real time, and its initial reading.
    pub(crate) clocks: Vec<(u64, u64)>,
    pub(crate) events: Vec<(u64, Fault)>,
    /// Faults triggered by the first publication of an event, as event name, delay and fault. Scenarios only.
    pub(crate) triggers: Vec<(String, u64, Fault)>,
    pub(crate) heal_at: u64,
    /// When a scenario ends, if it does so without healing.
    pub(crate) ends_at: Option<u64>,
}

impl Schedule {
    pub(crate) fn draw(seed: u64) -> Self {
        let mut rng = Rng::new(seed ^ 0x00da_7a00);
        let rng = &mut rng;
        let profile = rng.pick(&[
            Profile::Mixed,
            Profile::Mixed,
            Profile::Outage,
            Profile::Trouble,
            Profile::Ordinary,
            Profile::Planned,
            Profile::Partition,
        ]);
        let ordinary = profile == Profile::Ordinary;
        // Rare features use a separate generator, so that adding one leaves the other histories unchanged.
        let rare = &mut Rng::new(seed ^ 0x7a7e_0000);
        let nodes = match (!ordinary).then(|| rng.pick(&[1, 2, 3, 3, 3, 3, 5])) {
            Some(5) if rare.chance(2_000) => rare.pick(&[4, 6, 7]),
            nodes => nodes.unwrap_or(3),
        };
        let servers = draw_servers(rng, profile);
        let latency = crate::steady::BaseLatency::of(seed);
        let down_after = rng
            .pick(&[500, 1_000, 2_000, 5_000])
            .max(if latency.is_slow() { 5_000 } else { 0 });
        let write_interval = rng.pick(&[20, 50, 100, 400]);
        let troubled = !ordinary && rng.chance(5_000);
        let network = NetworkConditions {
            latency,
            ..NetworkConditions::draw(rng, troubled)
        };
        let rate = |rng: &mut Rng| if ordinary { 1_000 } else { rng.range(900, 1_101) };
        let clocks = (0..nodes).map(|_| (rate(rng), rng.range(1_000, 100_000)));
        let mut schedule = Self {
            profile,
            nodes,
            odown_quorum: (nodes / 2 + 1) as u32,
            clocks: clocks.collect(),
            down_after,
            crash_down_after: if seed % 4 == 3 { 100 } else { 0 },
            has_containers: seed % 8 == 7,
            failover_timeout: rng.pick(&[5_000, 10_000, 30_000]),
            replica_witness: !rng.chance(1_000),
            data_grace: None,
            durability: super::Durability::Async,
            overrides: false,
            proxy_ms: None,
            test_kill_from: None,
            park: false,
            has_safeguard: false,
            winner: None,
            snapshots: false,
            clients: vec![write_interval, write_interval * 3],
            expiry: if rng.chance(2_000) { 300 } else { 0 },
            servers,
            network,
            events: Vec::new(),
            triggers: Vec::new(),
            standalone: Vec::new(),
            unknown: Vec::new(),
            known_twice: Vec::new(),
            heal_at: 0,
            ends_at: None,
        };
        schedule.draw_events(rng);
        schedule.park = rng.chance(1_250);
        schedule.snapshots = rare.chance(1_000);
        if rare.chance(500) {
            schedule.add_clock_jump(rare);
        }
        schedule
    }

    fn add_clock_jump(&mut self, rng: &mut Rng) {
        let at = rng.range(2_000, self.heal_at);
        let (node, by) = (
            rng.index(self.nodes),
            rng.pick(&[-3_600_000, -5_000, 5_000, 3_600_000]),
        );
        let index = self.events.partition_point(|(other, _)| *other <= at);
        self.events.insert(index, (at, Fault::SetClock { node, by }));
    }

    fn draw_events(&mut self, rng: &mut Rng) {
        let mut events = match self.profile {
            Profile::Mixed => {
                let count = rng.range(1, 8);
                (0..count)
                    .map(|_| (rng.range(6_500, 26_000), self.any_fault(rng)))
                    .collect()
            }
            Profile::Outage => self.outage(rng),
            Profile::Trouble => self.trouble(rng),
            Profile::Ordinary => self.ordinary(rng),
            Profile::Planned => self.planned(rng),
            Profile::Partition => self.partition(rng),
        };
        events.sort_by_key(|(at, _)| *at);
        let last = events.last().map_or(5_000, |(at, _)| *at);
        self.events = events;
        self.heal_at = last
            + if self.profile == Profile::Ordinary {
                15_000
            } else {
                rng.range(1_000, 15_000)
            };
    }

    fn server(&self, rng: &mut Rng) -> Target {
        if rng.chance(3_000) {
            Target::Master
        } else {
            Target::Server(rng.index(self.servers.len()))
        }
    }

    fn some_nodes(&self, rng: &mut Rng) -> u32 {
        rng.range(1, 1 << self.nodes) as u32
    }

    fn any_fault(&self, rng: &mut Rng) -> Fault {
        let at = self.server(rng);
        let direction = rng.pick(&[
            Direction::Both,
            Direction::Both,
            Direction::Outbound,
            Direction::Inbound,
        ]);
        let number = rng.range(0, 26);
        match number {
            0..=3 => Fault::Kill {
                at: Target::Master,
                down_ms: restart_delay(rng),
            },
            4 | 5 => Fault::Kill {
                at,
                down_ms: restart_delay(rng),
            },
            6 => Fault::Stop {
                at,
                down_ms: restart_delay(rng),
            },
            7 => Fault::Power {
                servers: rng.range(1, 32) as u32,
                down_ms: restart_delay(rng),
            },
            8 => Fault::Hang {
                at,
                lasts: rng.range(300, 12_000),
            },
            9 => Fault::Busy {
                at,
                lasts: rng.range(300, 8_000),
            },
            10 => Fault::DiskFull {
                at,
                lasts: rng.range(500, 8_000),
            },
            11 | 12 => Fault::CutServer {
                at,
                nodes: self.some_nodes(rng),
                direction,
                lasts: rng.range(300, 15_000),
            },
            13 => Fault::CutReplication {
                at,
                lasts: rng.range(300, 20_000),
            },
            14 => Fault::CutNodes {
                nodes: self.some_nodes(rng),
                direction,
                lasts: rng.range(300, 15_000),
            },
            _ => self.node_or_operator_fault(number, at, rng),
        }
    }

    fn node_or_operator_fault(&self, number: u64, at: Target, rng: &mut Rng) -> Fault {
        match number {
            15 | 16 => Fault::CrashNodes {
                nodes: self.some_nodes(rng),
                lasts: rng.range(200, 20_000),
            },
            17 => Fault::Freeze {
                node: rng.index(self.nodes),
                lasts: rng.range(100, 8_000),
            },
            18 => Fault::MoveLeader,
            19 => Fault::ManualMaster {
                at,
                clients: rng.chance(5_000),
            },
            20 => Fault::ManualReplica {
                at,
                of: self.server(rng),
            },
            21 => Fault::Flush,
            22 => Fault::UnrelatedServer {
                at,
                same_file: rng.chance(5_000),
            },
            23 => Fault::Priority {
                at,
                priority: rng.pick(&[0, 50, 100]),
            },
            _ => Fault::Failover {
                node: rng.index(self.nodes),
                may_name: !rng.chance(4_000),
            },
        }
    }

    fn outage(&self, rng: &mut Rng) -> Vec<(u64, Fault)> {
        let at = rng.range(9_000, 18_000);
        let mut events = Vec::new();
        if rng.chance(4_000) {
            let cut = Fault::CutReplication {
                at: self.server(rng),
                lasts: rng.range(500, 6_000),
            };
            events.push((at - rng.range(500, 2_000), cut));
        }
        if rng.chance(3_000) {
            events.push((
                rng.range(6_500, at),
                Fault::Kill {
                    at: Target::Master,
                    down_ms: restart_delay(rng),
                },
            ));
        }
        if rng.chance(2_000) {
            events.push((
                rng.range(6_500, at),
                Fault::ManualMaster {
                    at: self.server(rng),
                    clients: true,
                },
            ));
        }
        let all = (1 << self.servers.len()) - 1;
        if rng.chance(7_000) {
            events.push((
                at,
                Fault::Power {
                    servers: all,
                    down_ms: rng.range(500, 20_000),
                },
            ));
        } else {
            for server in 0..self.servers.len() {
                let stop = Fault::Stop {
                    at: Target::Server(server),
                    down_ms: rng.range(500, 20_000),
                };
                events.push((at + rng.range(0, 3_000), stop));
            }
        }
        if rng.chance(6_000) {
            let nodes = (1 << self.nodes) - 1;
            events.push((
                at - rng.range(0, 2_000),
                Fault::CrashNodes {
                    nodes,
                    lasts: rng.range(1_000, 30_000),
                },
            ));
        }
        events
    }

    fn trouble(&self, rng: &mut Rng) -> Vec<(u64, Fault)> {
        let at = rng.range(6_500, 12_000);
        let first = match rng.range(0, 4) {
            0 => Fault::Stop {
                at: Target::Master,
                down_ms: restart_delay(rng),
            },
            1 => Fault::Hang {
                at: Target::Master,
                lasts: rng.range(800, 20_000),
            },
            _ => Fault::Kill {
                at: Target::Master,
                down_ms: restart_delay(rng),
            },
        };
        let mut events = vec![(at, first)];
        for _ in 0..rng.range(1, 4) {
            let soon = self.down_after + rng.range(0, 3_000);
            let then = match rng.range(0, 8) {
                0 | 1 => Fault::Kill {
                    at: Target::Server(rng.index(self.servers.len())),
                    down_ms: restart_delay(rng),
                },
                2 => Fault::Kill {
                    at: Target::Master,
                    down_ms: restart_delay(rng),
                },
                3 | 4 => Fault::CrashNodes {
                    nodes: self.some_nodes(rng),
                    lasts: rng.range(100, 6_000),
                },
                5 => Fault::CutServer {
                    at: self.server(rng),
                    nodes: self.some_nodes(rng),
                    direction: Direction::Inbound,
                    lasts: rng.range(500, 8_000),
                },
                6 => Fault::MoveLeader,
                _ => Fault::Freeze {
                    node: rng.index(self.nodes),
                    lasts: rng.range(100, 6_000),
                },
            };
            events.push((at + rng.range(0, soon + 500), then));
        }
        events
    }

    fn ordinary(&self, rng: &mut Rng) -> Vec<(u64, Fault)> {
        let at = rng.range(8_000, 12_000);
        let replica = Target::Server(rng.range(1, self.servers.len() as u64) as usize);
        let master = Target::Master;
        let (all, nodes) = ((1 << self.servers.len()) - 1, (1 << self.nodes) - 1);
        let fault = match rng.range(0, 9) {
            0 => Fault::Kill {
                at: master,
                down_ms: rng.range(15_000, 30_000),
            },
            1 => Fault::Kill {
                at: master,
                down_ms: rng.range(100, 1_500),
            },
            2 => Fault::Kill {
                at: replica,
                down_ms: rng.range(100, 15_000),
            },
            3 => Fault::Stop {
                at: master,
                down_ms: rng.range(300, 3_000),
            },
            4 => Fault::Power {
                servers: 1,
                down_ms: rng.range(15_000, 30_000),
            },
            5 => Fault::Hang {
                at: master,
                lasts: rng.range(1_000, 12_000),
            },
            6 => Fault::Power {
                servers: all,
                down_ms: rng.range(5_000, 15_000),
            },
            7 => Fault::CrashNodes {
                nodes,
                lasts: rng.range(1_000, 6_000),
            },
            _ => Fault::Failover {
                node: 0,
                may_name: !rng.chance(5_000),
            },
        };
        vec![(at, fault)]
    }

    fn planned(&self, rng: &mut Rng) -> Vec<(u64, Fault)> {
        let at = rng.range(6_500, 9_000);
        let request = Fault::Failover {
            node: rng.index(self.nodes),
            may_name: !rng.chance(4_000),
        };
        let mut events = vec![(at, request)];
        for _ in 0..rng.range(0, 3) {
            let server = Target::Server(rng.index(self.servers.len()));
            let then = match rng.range(0, 7) {
                0 => Fault::Kill {
                    at: server,
                    down_ms: restart_delay(rng),
                },
                1 | 2 => Fault::Hang {
                    at: server,
                    lasts: rng.range(100, 7_000),
                },
                3 => Fault::CrashNodes {
                    nodes: self.some_nodes(rng),
                    lasts: rng.range(100, 6_000),
                },
                4 => Fault::CutServer {
                    at: server,
                    nodes: self.some_nodes(rng),
                    direction: Direction::Both,
                    lasts: rng.range(100, 8_000),
                },
                5 => Fault::Priority {
                    at: server,
                    priority: 0,
                },
                _ => Fault::Busy {
                    at: server,
                    lasts: rng.range(100, 6_000),
                },
            };
            events.push((critical_moment(at) + rng.range(0, 60), then));
        }
        events
    }

    fn partition(&self, rng: &mut Rng) -> Vec<(u64, Fault)> {
        let at = rng.range(6_500, 12_000);
        let (nodes, lasts) = (self.some_nodes(rng), rng.range(1_000, 15_000));
        let mut events = vec![(
            at,
            Fault::CutServer {
                at: Target::Master,
                nodes,
                direction: Direction::Both,
                lasts,
            },
        )];
        if rng.chance(5_000) {
            events.push((
                at,
                Fault::CutNodes {
                    nodes,
                    direction: Direction::Both,
                    lasts,
                },
            ));
        }
        if rng.chance(3_000) {
            events.push((
                at,
                Fault::CutReplication {
                    at: Target::Master,
                    lasts,
                },
            ));
        }
        if rng.chance(3_000) {
            events.push((
                at + rng.range(0, lasts),
                Fault::Kill {
                    at: Target::Master,
                    down_ms: restart_delay(rng),
                },
            ));
        }
        events
    }
}

/// A random restart delay. 0 means after healing.
fn restart_delay(rng: &mut Rng) -> u64 {
    match rng.range(0, 6) {
        0 => 100,
        1 => rng.range(100, 1_000),
        2 | 3 => rng.range(1_000, 12_000),
        4 => rng.range(5_000, 30_000),
        _ => 0,
    }
}

/// When to inject a fault into a planned failover requested at a random time: usually at the pause, otherwise at the choice.
pub(super) fn critical_moment(requested_at: u64) -> u64 {
    match requested_at % 4 {
        0 => requested_at,
        _ => requested_at + sentinel_core::deadlines::GRACE_MS,
    }
}

fn draw_servers(rng: &mut Rng, profile: Profile) -> Vec<Settings> {
    let ordinary = profile == Profile::Ordinary;
    let count = if ordinary {
        3
    } else {
        rng.pick(&[2, 2, 3, 3, 3, 3, 4])
    };
    let one_kind = rng.pick(&[
        Some(Persistence::Rdb),
        Some(Persistence::Rdb),
        Some(Persistence::Aof),
        Some(Persistence::Nothing),
        None,
    ]);
    let any = [Persistence::Rdb, Persistence::Aof, Persistence::Nothing];
    let denied = Denied {
        config: !ordinary && rng.chance(1_500),
        pause: !ordinary && rng.chance(700),
        kill: !ordinary && rng.chance(700),
        role: !ordinary && rng.chance(700),
    };
    let save_every = rng.range(3_000, 40_000);
    let sync_delay = rng.pick(&[0, 0, 5_000]);
    let backlog_ttl = if ordinary {
        3_600_000
    } else {
        rng.pick(&[8_000, 20_000, 3_600_000, 3_600_000])
    };
    let min_replicas = usize::from(rng.chance(1_500));
    let in_place = !ordinary && rng.chance(1_500);
    (0..count)
        .map(|_| Settings {
            save_every,
            sync_delay,
            backlog_ttl,
            min_replicas,
            denied,
            priority: if ordinary {
                100
            } else {
                rng.pick(&[100, 100, 100, 50, 10, 0])
            },
            lag: if ordinary {
                rng.range(0, 5)
            } else {
                rng.pick(&[0, 2, 10, 200, 3_000])
            },
            transfer: rng.range(5, 800),
            load: rng.pick(&[20, 60, 400, 2_000]),
            load_in_place: in_place,
            ..Settings::new(one_kind.unwrap_or_else(|| rng.pick(&any)))
        })
        .collect()
}
