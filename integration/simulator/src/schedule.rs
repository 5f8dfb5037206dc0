//! Generates the schedule of a membership history from its seed: the nodes, their files, the network conditions and the faults.

use super::rng::Rng;

/// The number of slots, which are the hosts that a sentinel can run on.
pub(crate) const SLOTS: usize = 12;
/// The maximum number of masters.
pub(crate) const MASTERS: usize = 2;

/// A bit set of masters, slots or nodes.
pub(crate) type Bits = u16;

/// A node's configuration file.
#[derive(Debug, Clone, Default)]
pub(crate) struct File {
    /// The masters that it monitors.
    pub(crate) monitors: Bits,
    /// The slots in its `sentinel peer` lines.
    pub(crate) peers: Vec<usize>,
    /// Its `sentinel known-sentinel` lines, as master, ID number and slot.
    pub(crate) known: Vec<(usize, u64, usize)>,
    /// For each master, its server number and config epoch.
    pub(crate) master: [(u8, u64); MASTERS],
    /// Whether the file lists the replicas.
    pub(crate) replicas: bool,
    /// `sentinel alone yes`.
    pub(crate) alone: bool,
    /// Nodes of different domains have different secrets.
    pub(crate) domain: u8,
}

/// How the files list the other sentinels.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PeerListing {
    None,
    /// Complete `sentinel peer` lines.
    Peers,
    /// Complete `sentinel known-sentinel` lines.
    Known,
    /// `sentinel peer` lines for only some of the others.
    Partial,
    /// `sentinel known-sentinel` lines that may omit sentinels, or name ones that do not exist.
    Stale,
    /// Each file draws one of the other kinds.
    Mixed,
}

/// Which faults a history may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// No faults.
    Clean,
    /// Sentinels cannot always reach each other, but hear each other on the servers.
    PeerCutsOnly,
    /// Any fault.
    Chaos,
}

#[derive(Debug, Clone)]
pub(crate) struct NodePlan {
    pub(crate) starts_at: u64,
    /// The speed of its clock, in thousandths of real time.
    pub(crate) rate: u64,
    /// The number from which its `myid` is derived.
    pub(crate) id: u64,
    pub(crate) file: File,
}

/// A fault or an operator's action. `node` is taken modulo the number of nodes that still exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Chaos {
    /// Slots on different sides cannot reach each other. With `split`, each side also has its own servers, and hears no hellos
    /// from the other. `cut_off` has, for each master, the slots that reach none of its servers.
    Partition {
        sides: Bits,
        split: bool,
        cut_off: [Bits; MASTERS],
    },
    Cut {
        from: usize,
        to: usize,
        both: bool,
    },
    NetOk,
    /// Routine work on the sentinels.
    Upkeep(super::upkeep::Step),
    /// Sets, for each master, the slots that cannot reach its servers.
    Servers {
        cut_off: [Bits; MASTERS],
    },
    ServersOk,
    /// Kills a node, or starts it if it is down.
    Crash {
        node: u8,
        down_ms: u64,
    },
    /// Kills a node permanently.
    Die {
        node: u8,
    },
    /// Restarts a node with an empty disk.
    Wipe {
        node: u8,
        same_id: bool,
        down_ms: u64,
    },
    /// Moves a node to another address. With `newcomer`, a new node starts at the old one.
    Move {
        node: u8,
        newcomer: bool,
        down_ms: u64,
    },
    /// Suspends a node's process.
    Pause {
        node: u8,
        ms: u64,
    },
    /// Fills a node's disk temporarily.
    DiskFull {
        node: u8,
        ms: u64,
    },
    /// Sets which Redis Sentinels are running.
    RedisSentinel {
        running: Bits,
    },
    Reset {
        node: u8,
    },
    Bootstrap {
        node: u8,
    },
    /// The node proposes a failover, if it is a Raft leader that may act.
    Failover {
        node: u8,
    },
}

/// Everything about a history that is decided before it begins.
#[derive(Debug, Clone)]
pub(crate) struct Schedule {
    pub(crate) seed: u64,
    pub(crate) kind: Kind,
    pub(crate) masters: usize,
    pub(crate) odown_quorum: [u32; MASTERS],
    /// The sentinels authenticate to each other. With `mixed_secrets`, every second one has a different secret.
    pub(crate) secret: bool,
    pub(crate) mixed_secrets: bool,
    pub(crate) files: PeerListing,
    /// With `PeerListing::Partial`, each file lists exactly the nodes of its own half.
    pub(crate) halves: bool,
    pub(crate) nodes: Vec<NodePlan>,
    /// Lost messages per 10,000.
    pub(crate) loss: u32,
    /// Duplicated messages per 10,000.
    pub(crate) duplicates: u32,
    /// Delayed messages per 10,000.
    pub(crate) slow: u32,
    /// Crashes per 10,000 steps.
    pub(crate) crash: u32,
    /// The masters whose servers refuse PUBLISH.
    pub(crate) hellos_refused: Bits,
    /// The number of Redis Sentinels for each master.
    pub(crate) redis_sentinel: [u8; MASTERS],
    /// Healing does not stop the Redis Sentinels.
    pub(crate) redis_sentinel_stays: bool,
    pub(crate) forged_hellos: bool,
    /// An extra delay between any node's start and its connection to the servers, in milliseconds.
    pub(crate) late_servers: u64,
    /// Proposals wait for seconds before Raft takes them.
    pub(crate) slow_proposals: bool,
    pub(crate) latency: crate::steady::BaseLatency,
    /// Whether an operator sends RESET to nodes that wait for sentinels that do not exist.
    pub(crate) operator: bool,
    /// The groups in which a second server claims to be master, such as a former master or a manually promoted replica.
    pub(crate) rivals: Bits,
    pub(crate) events: Vec<(u64, Chaos)>,
    pub(crate) heals_at: u64,
    /// `sentinel auto-recover`, in all files.
    pub(crate) auto_recover: bool,
    /// The history is judged by [`crate::evictions`].
    pub(crate) is_evicting: bool,
}

impl Schedule {
    pub(crate) fn of(seed: u64) -> Self {
        match seed {
            crate::evictions::EVICTION_SEEDS..crate::SLOW_SEEDS => crate::evictions::draw(seed),
            _ => Self::draw(seed),
        }
    }
    pub(crate) fn draw(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let count = rng.pick(&[1_usize, 2, 2, 3, 3, 3, 3, 4, 4, 5, 5, 6, 7]);
        let masters = if rng.chance(3_000) { 2 } else { 1 };
        let kind = match rng.range(0, 100) {
            0..12 => Kind::Clean,
            12..26 => Kind::PeerCutsOnly,
            _ => Kind::Chaos,
        };
        let odown_quorum = std::array::from_fn(|_| draw_quorum(count, &mut rng));
        let secret = rng.chance(6_000);
        let mixed_secrets = kind == Kind::Chaos && secret && rng.chance(400);
        let files = rng.pick(&[
            if kind == Kind::PeerCutsOnly {
                PeerListing::Partial
            } else {
                PeerListing::None
            },
            if kind == Kind::PeerCutsOnly {
                PeerListing::Partial
            } else {
                PeerListing::None
            },
            PeerListing::None,
            PeerListing::Peers,
            PeerListing::Peers,
            PeerListing::Known,
            PeerListing::Partial,
            PeerListing::Stale,
            PeerListing::Mixed,
        ]);
        let mut schedule = Self {
            seed,
            kind,
            masters,
            odown_quorum,
            secret,
            mixed_secrets,
            files,
            halves: rng.chance(6_000),
            nodes: Vec::new(),
            loss: 0,
            duplicates: 0,
            slow: 0,
            crash: 0,
            hellos_refused: 0,
            redis_sentinel: [0; MASTERS],
            redis_sentinel_stays: true,
            forged_hellos: false,
            late_servers: 0,
            slow_proposals: false,
            latency: crate::steady::BaseLatency::of(seed),
            operator: rng.chance(8_000),
            rivals: 0,
            events: Vec::new(),
            heals_at: 0,
            // Automatic recovery would mask most bugs in rebuilding a two-voter cluster (R10), which must work without it.
            auto_recover: seed % 4 != 1,
            is_evicting: false,
        };
        schedule.draw_nodes(count, &mut rng);
        schedule.draw_surroundings(&mut rng);
        if kind != Kind::Clean {
            schedule.draw_events(&mut rng);
            if rng.chance(1_500) {
                schedule.rivals = Bits::try_from(rng.range(1, 4)).unwrap_or(1);
            }
        }
        schedule
    }

    fn draw_nodes(&mut self, count: usize, rng: &mut Rng) {
        let spread = match self.kind {
            // Nodes that hear each other bootstrap two clusters only if they do so simultaneously.
            Kind::PeerCutsOnly => rng.pick(&[0_u64, 0, 500, 3_000]),
            _ => rng.pick(&[0, 0, 2_000, 20_000, 90_000]),
        };
        let overlap = self.masters == 2 && count >= 3 && rng.chance(6_600);
        let ids: Vec<u64> = (0..count).map(|_| rng.next() >> 20).collect();
        let monitors: Vec<Bits> = (0..count)
            .map(|i| monitored_by(i, count, self.masters, overlap))
            .collect();
        let odd_files = rng.chance(3_000);
        let odd_one = rng.chance(400).then(|| rng.index(count));
        for i in 0..count {
            let mut file = File {
                monitors: monitors[i],
                replicas: true,
                domain: u8::from(self.mixed_secrets && i % 2 == 1),
                alone: count == 1 && rng.chance(3_000),
                ..File::default()
            };
            if odd_files {
                file.master = std::array::from_fn(|_| {
                    let server = u8::try_from(rng.range(0, 3)).unwrap_or(0);
                    (server, rng.range(0, 3))
                });
            }
            if odd_one == Some(i) {
                // This node monitors an unrelated server under the same name.
                file.master = [(9, 0); MASTERS];
                file.replicas = false;
            }
            self.draw_peer_lines(i, count, &ids, &monitors, &mut file, rng);
            let rate = if rng.chance(5_000) {
                1_000
            } else {
                rng.range(800, 1_251)
            };
            self.nodes.push(NodePlan {
                starts_at: 1 + rng.range(0, spread + 1),
                rate,
                id: ids[i],
                file,
            });
        }
    }

    fn draw_peer_lines(
        &self,
        i: usize,
        count: usize,
        ids: &[u64],
        monitors: &[Bits],
        file: &mut File,
        rng: &mut Rng,
    ) {
        let others: Vec<usize> = (0..count).filter(|j| *j != i).collect();
        let common = |n: usize, j: usize| monitors[i] & monitors[j] & (1 << n) != 0;
        let kind = match self.files {
            PeerListing::Mixed => rng.pick(&[
                PeerListing::None,
                PeerListing::Peers,
                PeerListing::Known,
                PeerListing::Partial,
                PeerListing::Stale,
            ]),
            kind => kind,
        };
        match kind {
            PeerListing::Peers => file.peers.clone_from(&others),
            PeerListing::Known => {
                for n in 0..self.masters {
                    let known = others.iter().filter(|j| common(n, **j));
                    file.known.extend(known.map(|j| (n, ids[*j], *j)));
                }
            }
            PeerListing::Partial if self.halves => {
                let half = |j: usize| j < count / 2;
                file.peers = others.iter().copied().filter(|j| half(*j) == half(i)).collect();
            }
            PeerListing::Partial => {
                file.peers = others.iter().copied().filter(|_| rng.chance(5_000)).collect()
            }
            PeerListing::Stale => {
                for n in (0..self.masters).filter(|n| monitors[i] & (1 << n) != 0) {
                    for j in others.iter().filter(|j| common(n, **j)) {
                        if rng.chance(7_000) {
                            file.known.push((n, ids[*j], *j));
                        }
                    }
                    for ghost in 0..rng.index(3) {
                        file.known
                            .push((n, rng.next() | 1 << 60, (count + ghost).min(SLOTS - 1)));
                    }
                }
            }
            PeerListing::None | PeerListing::Mixed => {}
        }
    }

    fn draw_surroundings(&mut self, rng: &mut Rng) {
        if rng.chance(1_000) {
            self.redis_sentinel = std::array::from_fn(|n| {
                if n < self.masters {
                    u8::try_from(rng.range(1, 4)).unwrap_or(1)
                } else {
                    0
                }
            });
            self.redis_sentinel_stays = self.kind == Kind::Clean || rng.chance(4_000);
        }
        if rng.chance(500) {
            self.hellos_refused = if rng.chance(5_000) { 0b11 } else { 1 };
        }
        let last = self.nodes.iter().map(|node| node.starts_at).max().unwrap_or(0);
        self.heals_at = last + 1;
        if self.kind == Kind::Clean {
            return;
        }
        let chaos = self.kind == Kind::Chaos;
        self.loss = if chaos {
            rng.pick(&[0, 0, 200, 1_000, 3_000])
        } else {
            0
        };
        self.duplicates = if rng.chance(4_000) { 500 } else { 0 };
        self.slow = if chaos && rng.chance(4_000) { 500 } else { 0 };
        self.crash = if chaos { rng.pick(&[0, 1, 4, 12]) } else { 0 };
        self.forged_hellos = rng.chance(1_500);
        self.slow_proposals = rng.chance(1_500);
        if self.kind == Kind::PeerCutsOnly && rng.chance(4_000) {
            self.late_servers = rng.range(3_000, 8_000);
        }
        self.heals_at = rng.pick(&[10_000, 40_000, 40_000, 90_000, 180_000]);
    }

    fn draw_events(&mut self, rng: &mut Rng) {
        let mut budget = FaultBudget {
            wipes: rng.pick(&[0, 0, 1, 1, 2, 3]),
            moves: rng.pick(&[0, 0, 0, 1, 2]),
            deaths: self.nodes.len() > 1,
        };
        if self.kind == Kind::PeerCutsOnly {
            budget = FaultBudget {
                wipes: 0,
                moves: 0,
                deaths: false,
            };
        }
        // Some histories have faults in quick succession, others have long partitions.
        let pace = match self.kind {
            Kind::PeerCutsOnly => rng.pick(&[6_000, 15_000, 45_000]),
            _ => rng.pick(&[1_500, 6_000, 6_000, 15_000, 45_000]),
        };
        let mut at = if rng.chance(5_000) { 1 } else { rng.range(0, 3_000) };
        if self.kind == Kind::PeerCutsOnly {
            let event = Chaos::Partition {
                sides: if rng.chance(3_000) { 0 } else { bits(rng, 5_000) },
                split: false,
                cut_off: [0; MASTERS],
            };
            self.events.push((at, event));
            at += rng.range(pace / 2, pace);
        }
        while at < self.heals_at {
            if let Some(event) = self.draw_event(&mut budget, rng) {
                self.events.push((at, event));
            }
            at += rng.range(pace / 30, pace);
        }
    }

    fn draw_event(&self, budget: &mut FaultBudget, rng: &mut Rng) -> Option<Chaos> {
        let peer_cuts_only = self.kind == Kind::PeerCutsOnly;
        let node = u8::try_from(rng.range(0, 200)).unwrap_or(0);
        let slots = self.nodes.len() + 2;
        let draw = if peer_cuts_only {
            rng.pick(&[0, 0, 0, 20, 30])
        } else {
            rng.range(0, 100)
        };
        Some(match draw {
            0..18 => Chaos::Partition {
                sides: bits(rng, 5_000),
                split: !peer_cuts_only && rng.chance(4_000),
                cut_off: match !peer_cuts_only && rng.chance(3_000) {
                    true => std::array::from_fn(|_| bits(rng, 2_500)),
                    false => [0; MASTERS],
                },
            },
            18..25 => Chaos::Cut {
                from: rng.index(slots),
                to: rng.index(slots),
                both: rng.chance(5_000),
            },
            25..35 => Chaos::NetOk,
            35..44 => Chaos::Servers {
                cut_off: std::array::from_fn(|_| bits(rng, 3_000)),
            },
            44..53 => Chaos::ServersOk,
            53..65 => {
                let about = rng.pick(&[500, 3_000, 15_000, 60_000]);
                let down_ms = rng.range(about / 3, about);
                Chaos::Crash { node, down_ms }
            }
            65..67 => Chaos::Pause {
                node,
                ms: rng.range(500, 9_000),
            },
            67..70 if budget.deaths && budget.moves == 0 && budget.wipes > 0 => {
                budget.wipes -= 1;
                Chaos::Die { node }
            }
            67..77 if budget.wipes > 0 => {
                budget.wipes -= 1;
                Chaos::Wipe {
                    node,
                    same_id: rng.chance(5_000),
                    down_ms: rng.range(100, 8_000),
                }
            }
            77..83 if budget.moves > 0 => {
                budget.moves -= 1;
                Chaos::Move {
                    node,
                    newcomer: rng.chance(5_000),
                    down_ms: rng.range(100, 5_000),
                }
            }
            83..86 => Chaos::RedisSentinel {
                running: bits(rng, 5_000),
            },
            86..90 => Chaos::Reset { node },
            90..91 if rng.chance(3_000) => Chaos::Bootstrap { node },
            91..93 => Chaos::DiskFull {
                node,
                ms: rng.range(1_000, 20_000),
            },
            93..100 => Chaos::Failover { node },
            _ => return None,
        })
    }
}

/// The remaining budget of destructive faults.
struct FaultBudget {
    wipes: u32,
    moves: u32,
    deaths: bool,
}

fn draw_quorum(count: usize, rng: &mut Rng) -> u32 {
    let highest = u64::try_from(count.min(3)).unwrap_or(1);
    let drawn = 1 + rng.range(0, highest);
    let quorum = if count >= 2 && rng.chance(6_000) { 2 } else { drawn };
    u32::try_from(quorum).unwrap_or(1)
}

fn bits(rng: &mut Rng, each: u32) -> Bits {
    (0..SLOTS)
        .filter(|_| rng.chance(each))
        .fold(0, |bits, slot| bits | 1 << slot)
}

/// With `overlap`, the first two thirds of the nodes monitor the first master, and the last two thirds the second.
fn monitored_by(i: usize, count: usize, masters: usize, overlap: bool) -> Bits {
    match (masters, overlap) {
        (1, _) => 1,
        (_, false) => 0b11,
        (_, true) => {
            let at = i * 300 / (count - 1);
            Bits::from(at < 201) | Bits::from(at > 99) << 1
        }
    }
}
