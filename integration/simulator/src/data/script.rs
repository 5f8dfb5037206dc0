//! Parses the text of a failover scenario into a [`Schedule`].
//!
//! ```text
//! # The master dies, and comes back as a replica.
//! sentinels 3 quorum 2 down-after 1s failover-timeout 10s
//! servers rdb rdb rdb          r1 is the master, r2 and r3 are its replicas
//! r2 priority 10
//! clients 100ms
//!
//! 10s kill r1
//! on +switch-master start r1   once, when the event is first published
//! 20s end
//! ```
//!
//! A line is an event when it begins with a time (from the start of the deployment) or with `on` and the name of an event.
//! docs/dev/SIMULATION.md lists what can happen.

use super::redis::{Denied, Persistence, Settings};
use super::schedule::{Direction, Fault, NetworkConditions, Profile, Schedule, Target};

/// A time beyond the end of any scenario, which stands for "never".
const FOR_EVER_MS: u64 = 10_000_000;

/// Reads a scenario; an error names the line.
pub(crate) fn parse(text: &str) -> Result<Schedule, String> {
    let mut schedule = Schedule {
        profile: Profile::Mixed,
        nodes: 3,
        odown_quorum: 2,
        servers: Vec::new(),
        down_after: 1_000,
        crash_down_after: 0,
        has_containers: false,
        failover_timeout: 10_000,
        replica_witness: true,
        data_grace: None,
        durability: super::Durability::Async,
        overrides: false,
        proxy_ms: None,
        test_kill_from: None,
        park: false,
        has_safeguard: false,
        winner: None,
        snapshots: false,
        clients: Vec::new(),
        expiry: 0,
        network: NetworkConditions {
            latency: Default::default(),
            slow: 0,
            slow_ms: 0,
            log_faults: 0,
            duplicates: 0,
        },
        clocks: Vec::new(),
        events: Vec::new(),
        triggers: Vec::new(),
        standalone: Vec::new(),
        unknown: Vec::new(),
        known_twice: Vec::new(),
        heal_at: FOR_EVER_MS,
        ends_at: None,
    };
    for line in text.lines() {
        let words: Vec<&str> = line
            .split('#')
            .next()
            .unwrap_or_default()
            .split_whitespace()
            .collect();
        if let Some((first, rest)) = words.split_first() {
            read(&mut schedule, first, rest).map_err(|why| format!("{why} in {line:?}"))?;
        }
    }
    schedule.clocks = vec![(1_000, 1_000); schedule.nodes];
    if schedule.servers.is_empty() {
        return Err("a scenario has a line with servers".to_owned());
    }
    if schedule.ends_at.is_none() && schedule.heal_at == FOR_EVER_MS {
        return Err("a scenario has an end, or is healed".to_owned());
    }
    Ok(schedule)
}

fn read(schedule: &mut Schedule, first: &str, rest: &[&str]) -> Result<(), String> {
    match first {
        "sentinels" => sentinels(schedule, rest),
        "servers" => {
            schedule.servers = rest
                .iter()
                .map(|word| persistence(word).map(Settings::new))
                .collect::<Result<_, _>>()?;
            Ok(())
        }
        "clients" => {
            schedule.clients = rest.iter().map(|word| ms(word)).collect::<Result<_, _>>()?;
            Ok(())
        }
        "round-trip" => ms(&rest.concat()).map(|time| schedule.network.latency.round_trip = time),
        "proxy-drains-in" => ms(&rest.concat()).map(|time| schedule.proxy_ms = Some(time)),
        "fsync" => ms(&rest.concat()).map(|time| schedule.network.latency.fsync = time),
        "durability" if rest == ["sync"] => {
            schedule.durability = super::Durability::Sync;
            Ok(())
        }
        "fence-isolated-master" | "trust-aof" if rest == ["yes"] => {
            schedule.enable_safeguard();
            Ok(())
        }
        "winner" => server(&rest.concat()).map(|server| schedule.winner = Some(server)),
        "log" if rest == ["is", "late"] => {
            schedule.network.log_faults = 3_000;
            Ok(())
        }
        "on" => {
            let (event, rest) = rest.split_first().ok_or("no event")?;
            let (after, what) = match rest {
                ["after", after, what @ ..] => (ms(after)?, what),
                what => (0, what),
            };
            schedule.triggers.push(((*event).to_owned(), after, fault(what)?));
            Ok(())
        }
        _ => match (server(first), ms(first)) {
            (Ok(Target::Server(number)), _) => setting(schedule, number, rest),
            (_, Ok(at)) if rest == ["end"] => {
                schedule.ends_at = Some(at);
                Ok(())
            }
            (_, Ok(at)) if rest == ["heal"] => {
                schedule.heal_at = at;
                Ok(())
            }
            (_, Ok(at)) => {
                schedule.events.push((at, fault(rest)?));
                Ok(())
            }
            _ => Err(format!("unknown word {first:?}")),
        },
    }
}

fn sentinels(schedule: &mut Schedule, words: &[&str]) -> Result<(), String> {
    let (count, rest) = words.split_first().ok_or("how many?")?;
    schedule.nodes = number(count)?;
    for pair in rest.chunks(2) {
        match *pair {
            ["quorum", value] => schedule.odown_quorum = number(value)?,
            ["down-after", value] => schedule.down_after = ms(value)?,
            ["crash-down-after", value] => schedule.crash_down_after = ms(value)?,
            ["containers", value] => schedule.has_containers = value == "yes",
            ["failover-timeout", value] => schedule.failover_timeout = ms(value)?,
            ["data-park", value] => schedule.park = value == "yes",
            _ => return Err(format!("unknown option {pair:?}")),
        }
    }
    Ok(())
}

fn setting(schedule: &mut Schedule, server: usize, words: &[&str]) -> Result<(), String> {
    let settings = schedule.servers.get_mut(server).ok_or("no such server")?;
    for pair in words.chunks(2) {
        match *pair {
            ["is", "apart"] => schedule.standalone.push(server),
            ["is", "unknown"] => schedule.unknown.push(server),
            ["is", "known-twice"] => schedule.known_twice.push(server),
            ["appendfsync", "always"] => settings.fsyncs_always = true,
            ["priority", value] => settings.priority = number(value)?,
            ["lag", value] => settings.lag = ms(value)?,
            ["save-every", value] => settings.save_every = ms(value)?,
            ["sync-delay", value] => settings.sync_delay = ms(value)?,
            ["rewrite", value] => settings.rewrite = ms(value)?,
            ["load", value] => settings.load = ms(value)?,
            ["min-replicas-to-write", value] => settings.min_replicas = number(value)?,
            ["without", "config"] => {
                settings.denied = Denied {
                    config: true,
                    ..settings.denied
                }
            }
            ["without", "pause"] => {
                settings.denied = Denied {
                    pause: true,
                    ..settings.denied
                }
            }
            ["without", "role"] => {
                settings.denied = Denied {
                    role: true,
                    ..settings.denied
                }
            }
            _ => return Err(format!("unknown setting {pair:?}")),
        }
    }
    Ok(())
}

fn fault(words: &[&str]) -> Result<Fault, String> {
    Ok(match *words {
        ["kill", at] => Fault::Kill {
            at: server(at)?,
            down_ms: 0,
        },
        ["kill", at, "for", down_ms] => Fault::Kill {
            at: server(at)?,
            down_ms: ms(down_ms)?,
        },
        ["stop", at] => Fault::Stop {
            at: server(at)?,
            down_ms: 0,
        },
        ["start", at] => Fault::Start { at: server(at)? },
        ["power", "off"] => Fault::Power {
            servers: u32::MAX,
            down_ms: 0,
        },
        ["power", "off", at] => Fault::Power {
            servers: match server(at)? {
                Target::Server(number) => 1 << number,
                Target::Master => return Err("name the server".to_owned()),
            },
            down_ms: 0,
        },
        ["hang", at, "for", lasts] => Fault::Hang {
            at: server(at)?,
            lasts: ms(lasts)?,
        },
        ["busy", at, "for", lasts] => Fault::Busy {
            at: server(at)?,
            lasts: ms(lasts)?,
        },
        ["disk-full", at, "for", lasts] => Fault::DiskFull {
            at: server(at)?,
            lasts: ms(lasts)?,
        },
        ["fail-load", at, "for", lasts] => Fault::FailLoad {
            at: server(at)?,
            lasts: ms(lasts)?,
        },
        ["fail-command", at] => Fault::FailCommand { at: server(at)? },
        ["cut", at, "from", ref nodes @ .., "for", lasts] => Fault::CutServer {
            at: server(at)?,
            nodes: sentinel_set(nodes)?,
            direction: Direction::Both,
            lasts: ms(lasts)?,
        },
        ["mute", at, "to", ref nodes @ .., "for", lasts] => Fault::CutServer {
            at: server(at)?,
            nodes: sentinel_set(nodes)?,
            direction: Direction::Inbound,
            lasts: ms(lasts)?,
        },
        ["isolate", at, "from", "servers", "for", lasts] => Fault::CutReplication {
            at: server(at)?,
            lasts: ms(lasts)?,
        },
        _ => sentinel_fault(words)?,
    })
}

fn sentinel_fault(words: &[&str]) -> Result<Fault, String> {
    Ok(match *words {
        ["split", ref nodes @ .., "for", lasts] => Fault::CutNodes {
            nodes: sentinel_set(nodes)?,
            direction: Direction::Both,
            lasts: ms(lasts)?,
        },
        ["crash", "executor", "for", lasts] => Fault::CrashFailoverLeader { lasts: ms(lasts)? },
        ["crash", ref nodes @ .., "for", lasts] => Fault::CrashNodes {
            nodes: sentinel_set(nodes)?,
            lasts: ms(lasts)?,
        },
        ["freeze", node, "for", lasts] => Fault::Freeze {
            node: sentinel(node)?,
            lasts: ms(lasts)?,
        },
        ["set", "clock", "of", node, direction @ ("forward" | "back"), by] => Fault::SetClock {
            node: sentinel(node)?,
            by: i64::try_from(ms(by)?).unwrap_or(i64::MAX) * if direction == "back" { -1 } else { 1 },
        },
        ["move", "raft_leader"] => Fault::MoveLeader,
        ["stall", node, "for", lasts] => Fault::Stall {
            node: sentinel(node)?,
            lasts: ms(lasts)?,
        },
        ["starve", ref nodes @ .., "for", lasts] => Fault::Starve {
            nodes: sentinel_set(nodes)?,
            lasts: ms(lasts)?,
        },
        _ => operator_action(words)?,
    })
}

/// Parses operator actions, and the appearance of unrelated servers.
fn operator_action(words: &[&str]) -> Result<Fault, String> {
    Ok(match *words {
        ["make", at, "master"] => Fault::ManualMaster {
            at: server(at)?,
            clients: false,
        },
        ["make", at, "master", "with", "clients"] => Fault::ManualMaster {
            at: server(at)?,
            clients: true,
        },
        ["make", at, "replica", "of", of] => Fault::ManualReplica {
            at: server(at)?,
            of: server(of)?,
        },
        ["auth-pass", "of", bytes, "bytes"] => Fault::Password {
            bytes: number(bytes)?,
        },
        ["monitor", at] => Fault::Monitor { at: server(at)? },
        ["flush"] => Fault::Flush,
        ["fence-isolated-master", "no"] => Fault::EndFence,
        ["accept-loss", "at", node] => Fault::Override {
            node: sentinel(node)?,
        },
        ["priority", at, priority] => Fault::Priority {
            at: server(at)?,
            priority: number(priority)?,
        },
        ["stranger", "at", at] => Fault::UnrelatedServer {
            at: server(at)?,
            same_file: false,
        },
        ["stranger", "at", at, "with", "the", "same", "file"] => Fault::UnrelatedServer {
            at: server(at)?,
            same_file: true,
        },
        ["failover", "at", node] => Fault::Failover {
            node: sentinel(node)?,
            may_name: true,
        },
        ["failover", "to", to, "at", node] => Fault::FailoverTo {
            node: sentinel(node)?,
            to: server(to)?,
        },
        _ => return Err(format!("unknown event {words:?}")),
    })
}

impl Fault {
    /// Formats the fault in scenario syntax.
    pub(crate) fn script_line(&self) -> String {
        match *self {
            Self::Kill { at, down_ms: 0 } => format!("kill {}", at.label()),
            Self::Kill { at, down_ms } => format!("kill {} for {down_ms}ms", at.label()),
            Self::Stop { at, .. } => format!("stop {}", at.label()),
            Self::Start { at } => format!("start {}", at.label()),
            Self::Power { servers, .. } if servers.is_power_of_two() => {
                format!("power off r{}", servers.ilog2() + 1)
            }
            Self::Power { .. } => "power off".to_owned(),
            Self::Hang { at, lasts } => format!("hang {} for {lasts}ms", at.label()),
            Self::Busy { at, lasts } => format!("busy {} for {lasts}ms", at.label()),
            Self::DiskFull { at, lasts } => format!("disk-full {} for {lasts}ms", at.label()),
            Self::CutServer {
                at,
                nodes,
                lasts,
                direction,
            } => {
                let (cut, from) = match direction {
                    Direction::Inbound => ("mute", "to"),
                    Direction::Both | Direction::Outbound => ("cut", "from"),
                };
                let nodes = sentinel_words(nodes);
                format!("{cut} {} {from} {nodes} for {lasts}ms", at.label())
            }
            Self::CutReplication { at, lasts } => {
                format!("isolate {} from servers for {lasts}ms", at.label())
            }
            Self::CutNodes { nodes, lasts, .. } => format!("split {} for {lasts}ms", sentinel_words(nodes)),
            Self::CrashNodes { nodes, lasts } => format!("crash {} for {lasts}ms", sentinel_words(nodes)),
            Self::CrashFailoverLeader { lasts } => format!("crash executor for {lasts}ms"),
            Self::Freeze { node, lasts } => format!("freeze s{} for {lasts}ms", node + 1),
            Self::SetClock { node, by } => {
                let direction = if by < 0 { "back" } else { "forward" };
                format!("set clock of s{} {direction} {}ms", node + 1, by.abs())
            }
            Self::MoveLeader => "move raft_leader".to_owned(),
            Self::ManualMaster { at, clients } => {
                format!(
                    "make {} master{}",
                    at.label(),
                    if clients { " with clients" } else { "" }
                )
            }
            Self::ManualReplica { at, of } => format!("make {} replica of {}", at.label(), of.label()),
            Self::Starve { nodes, lasts } => format!("starve {} for {lasts}ms", sentinel_words(nodes)),
            Self::Stall { node, lasts } => format!("stall s{} for {lasts}ms", node + 1),
            Self::Password { bytes } => format!("auth-pass of {bytes} bytes"),
            Self::Monitor { at } => format!("monitor {}", at.label()),
            Self::Flush => "flush".to_owned(),
            Self::EndFence => "fence-isolated-master no".to_owned(),
            Self::FailLoad { at, lasts } => format!("fail-load {} for {lasts}ms", at.label()),
            Self::FailCommand { at } => format!("fail-command {}", at.label()),
            Self::Override { node } => format!("accept-loss at s{}", node + 1),
            Self::UnrelatedServer { at, same_file } => {
                let file = if same_file { " with the same file" } else { "" };
                format!("stranger at {}{file}", at.label())
            }
            Self::Priority { at, priority } => format!("priority {} {priority}", at.label()),
            Self::FailoverTo { node, to } => format!("failover to {} at s{}", to.label(), node + 1),
            Self::Failover { node, .. } => {
                format!("failover at s{}", node + 1)
            }
        }
    }
}

impl Target {
    fn label(self) -> String {
        match self {
            Self::Server(server) => format!("r{}", server + 1),
            Self::Master => "master".to_owned(),
        }
    }
}

fn sentinel_words(set: u32) -> String {
    if set == u32::MAX {
        return "sentinels".to_owned();
    }
    let words: Vec<String> = (0..32)
        .filter(|n| set >> n & 1 == 1)
        .map(|n| format!("s{}", n + 1))
        .collect();
    words.join(" ")
}

fn number<T: std::str::FromStr>(word: &str) -> Result<T, String> {
    word.parse().map_err(|_| format!("no number: {word:?}"))
}

/// `250ms`, `2s`, `1.5s`.
pub(crate) fn ms(word: &str) -> Result<u64, String> {
    let wrong = || format!("no time: {word:?}");
    if let Some(count) = word.strip_suffix("ms") {
        return count.parse().map_err(|_| wrong());
    }
    let seconds = word.strip_suffix('s').ok_or_else(wrong)?;
    let (whole, part) = seconds.split_once('.').unwrap_or((seconds, "0"));
    let part = format!("{part:0<3}");
    let (whole, part): (u64, u64) = (
        whole.parse().map_err(|_| wrong())?,
        part.get(..3).unwrap_or_default().parse().map_err(|_| wrong())?,
    );
    Ok(whole * 1_000 + part)
}

fn persistence(word: &str) -> Result<Persistence, String> {
    match word {
        "rdb" => Ok(Persistence::Rdb),
        "aof" => Ok(Persistence::Aof),
        "nothing" => Ok(Persistence::Nothing),
        _ => Err(format!("{word:?} is none of rdb, aof, nothing")),
    }
}

fn nth(word: &str, letter: char) -> Option<usize> {
    let number: usize = word.strip_prefix(letter)?.parse().ok()?;
    number.checked_sub(1)
}

fn server(word: &str) -> Result<Target, String> {
    if word == "master" {
        return Ok(Target::Master);
    }
    nth(word, 'r')
        .map(Target::Server)
        .ok_or_else(|| format!("no server: {word:?}"))
}

fn sentinel(word: &str) -> Result<usize, String> {
    nth(word, 's').ok_or_else(|| format!("no sentinel: {word:?}"))
}

fn sentinel_set(words: &[&str]) -> Result<u32, String> {
    if words == ["sentinels"] {
        return Ok(u32::MAX);
    }
    words
        .iter()
        .try_fold(0, |set, word| Ok(set | 1 << sentinel(word)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_round_trip_through_text() {
        for words in [
            "kill r1",
            "kill r1 for 5ms",
            "mute r1 to s1 s3 for 7ms",
            "start master",
            "power off",
            "hang r2 for 5ms",
            "cut r1 from s1 s3 for 7ms",
            "crash sentinels for 5ms",
            "isolate r1 from servers for 5ms",
            "split s2 for 5ms",
            "crash executor for 5ms",
            "freeze s1 for 5ms",
            "set clock of s1 back 5ms",
            "flush",
            "starve s1 s2 for 5ms",
            "auth-pass of 8 bytes",
            "stall s1 for 5ms",
            "monitor r4",
            "make r2 master with clients",
            "make r1 replica of r2",
            "stranger at r1 with the same file",
            "priority r2 0",
            "move raft_leader",
        ] {
            let split: Vec<&str> = words.split(' ').collect();
            assert_eq!(fault(&split).unwrap().script_line(), words);
        }
    }

    #[test]
    fn valid_scenarios_parse_and_invalid_ones_are_rejected() {
        let text = "# A title\nsentinels 2 quorum 1 down-after 1.5s\nservers rdb aof\nr2 priority 0 lag 20ms\n\
                    10s kill r1 # now\non +odown crash executor for 2s\n12s cut r2 from s1 s2 for 1s\n20s end\n";
        let schedule = parse(text).unwrap();
        assert_eq!(
            (schedule.nodes, schedule.odown_quorum, schedule.down_after),
            (2, 1, 1_500)
        );
        assert_eq!((schedule.servers[1].priority, schedule.servers[1].lag), (0, 20));
        assert_eq!(schedule.events[0].0, 10_000);
        assert!(matches!(schedule.events[1].1, Fault::CutServer { nodes: 3, .. }));
        assert_eq!(
            schedule.triggers,
            [(
                "+odown".to_owned(),
                0,
                Fault::CrashFailoverLeader { lasts: 2_000 }
            )]
        );
        assert_eq!(schedule.ends_at, Some(20_000));
        for wrong in [
            "servers tape",
            "10s eat r1",
            "servers rdb\nr9 priority 1",
            "servers rdb",
            "5 kill r1",
        ] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
