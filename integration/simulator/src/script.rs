//! Parses and plays the membership scenarios in `integration/scripts/members/`. Each is named after a mutation, passes with the
//! real rules, and fails with that mutation.
//!
//! ```text
//! sentinel at 2s peers s2 master 1 epoch 2    one line for each of s1, s2, ...; see `sentinel`
//! quorum 1                                    settings, see `setting`
//! 10s crash s1 for 3s                         events, see `event`
//! 40s heal                                    required
//! expect end: one acts                        a note of `coverage.rs` that must occur; also `never` and `at-most 1`
//! ```

use std::ops::RangeInclusive;
use std::str::FromStr;

use crate::data::parse_ms;
use crate::mutants::AnyMutant;
use crate::schedule::{Bits, Chaos, File, MASTERS, NodePlan, PeerListing, SLOTS, Schedule};
use crate::search::first;
use crate::upkeep::{self, Step};
use crate::world::World;

/// Some scenarios depend on a race, so a mutation may need several variations to show.
const VARIATIONS: u64 = 200;

/// A parsed scenario.
#[derive(Debug, Clone)]
pub struct Script {
    schedule: Schedule,
    /// Coverage notes, and how often each may occur.
    notes: Vec<(String, RangeInclusive<u64>)>,
}

impl FromStr for Script {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut script = Self {
            schedule: Schedule {
                duplicates: 0,
                secret: true,
                operator: true,
                ..upkeep::plain(1, 0, Vec::new(), 0)
            },
            notes: Vec::new(),
        };
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let words: Vec<&str> = line.split_whitespace().collect();
            script.add(&words).map_err(|why| format!("{line:?}: {why}"))?;
        }
        match script.schedule.heals_at > 0 && !script.schedule.nodes.is_empty() {
            true => Ok(script),
            false => Err("a script needs a 'sentinel' line and a 'heal' line".to_owned()),
        }
    }
}

impl Script {
    /// Plays one variation, which determines message delays and random faults. Returns what broke.
    #[must_use]
    pub fn play(&self, variation: u64, mutant: Option<AnyMutant>, trace: bool) -> Option<String> {
        let schedule = Schedule {
            seed: variation,
            ..self.schedule.clone()
        };
        let mut world = World::new(schedule, mutant, trace);
        world.run();
        let unmet = self.notes.iter().find_map(|(note, allowed)| {
            let noted = world.coverage.iter().find(|(what, _)| what == note);
            let count = noted.map_or(0, |(_, count)| count);
            (!allowed.contains(&count)).then(|| format!("{note:?} occurred {count} times"))
        });
        world.broken.or(unmet)
    }

    /// The first variation that fails with the mutation, and how.
    #[must_use]
    pub fn catches(&self, mutant: AnyMutant) -> Option<(u64, String)> {
        first(1..VARIATIONS, |variation| {
            Some((variation, self.play(variation, Some(mutant), false)?))
        })
    }

    fn add(&mut self, words: &[&str]) -> Result<(), String> {
        let schedule = &mut self.schedule;
        match words {
            [] => {}
            ["expect", note @ ..] => self.notes.push((note.join(" "), 1..=u64::MAX)),
            ["never", note @ ..] => self.notes.push((note.join(" "), 0..=0)),
            ["at-most", count, note @ ..] => self.notes.push((note.join(" "), 0..=number(count)?)),
            ["sentinel", options @ ..] => sentinel(schedule, options)?,
            [at, "heal"] => schedule.heals_at = parse_ms(at)?,
            [at, rest @ ..] => match parse_ms(at) {
                Ok(at) => schedule.events.push((at, event(rest)?)),
                Err(_) => setting(schedule, words)?,
            },
        }
        Ok(())
    }
}

fn number<T: FromStr>(word: &str) -> Result<T, String> {
    word.parse().map_err(|_| format!("{word:?} is not a number"))
}

/// `s1` is 0.
fn index(word: &str) -> Result<u8, String> {
    let nth: u8 = number(word.trim_start_matches('s'))?;
    let index = nth.checked_sub(1).filter(|index| usize::from(*index) < SLOTS);
    index.ok_or(format!("{word:?} is not a sentinel"))
}

/// `s1,s3` as indexes.
fn list(word: &str) -> Result<Vec<usize>, String> {
    word.split(',').map(|word| index(word).map(usize::from)).collect()
}

fn bits(word: &str) -> Result<Bits, String> {
    Ok(list(word)?.iter().fold(0, |bits, index| bits | 1 << index))
}

fn sentinel(schedule: &mut Schedule, mut options: &[&str]) -> Result<(), String> {
    let nth = schedule.nodes.len() as u64 + 1;
    let mut node = NodePlan {
        starts_at: nth,
        rate: 1_000,
        id: nth,
        file: File {
            monitors: 1,
            replicas: true,
            ..File::default()
        },
    };
    while let [name, value, rest @ ..] = options {
        let file = &mut node.file;
        match *name {
            "at" => node.starts_at = parse_ms(value)?,
            "id" => node.id = number(value)?,
            // Masters are numbered like sentinels: `1,2`.
            "monitors" => file.monitors = bits(value)?,
            "peers" => (file.peers, schedule.files) = (list(value)?, PeerListing::Partial),
            "master" => file.master = [(number(value)?, 0); MASTERS],
            "epoch" => file.master = [(file.master[0].0, number(value)?); MASTERS],
            "password" => (file.domain, schedule.mixed_secrets) = (u8::from(*value == "other"), true),
            "replicas" => file.replicas = *value == "known",
            _ => return Err(format!("unknown option {name:?}")),
        }
        options = rest;
    }
    if !options.is_empty() {
        return Err("an option needs a value".to_owned());
    }
    schedule.masters = schedule
        .masters
        .max(if node.file.monitors > 1 { MASTERS } else { 1 });
    schedule.nodes.push(node);
    Ok(())
}

/// Rates are per 10,000 messages or steps.
fn setting(schedule: &mut Schedule, words: &[&str]) -> Result<(), String> {
    match words {
        ["quorum", count] => schedule.odown_quorum = [number(count)?; MASTERS],
        ["auto-recover", "no"] => schedule.auto_recover = false,
        ["password", "none"] => schedule.secret = false,
        ["hellos", "refused"] => schedule.hellos_refused = Bits::MAX,
        ["proposals", "wait"] => schedule.slow_proposals = true,
        ["servers", "after", time] => schedule.late_servers = parse_ms(time)?,
        ["lost-messages", rate] => schedule.loss = number(rate)?,
        ["slow-messages", rate] => schedule.slow = number(rate)?,
        ["crashes", rate] => schedule.crash = number(rate)?,
        _ => return Err("unknown setting".to_owned()),
    }
    Ok(())
}

fn event(words: &[&str]) -> Result<Chaos, String> {
    Ok(match words {
        // A split also gives each side its own servers.
        [verb @ ("partition" | "split"), side] => Chaos::Partition {
            sides: bits(side)?,
            split: *verb == "split",
            cut_off: [0; MASTERS],
        },
        [verb @ ("cut" | "mute"), from, to] => Chaos::Cut {
            from: index(from)?.into(),
            to: index(to)?.into(),
            both: *verb == "cut",
        },
        ["reconnect"] => Chaos::NetOk,
        ["cut-from-servers", nodes] => Chaos::Servers {
            cut_off: [bits(nodes)?; MASTERS],
        },
        ["reconnect-servers"] => Chaos::ServersOk,
        ["add"] => Chaos::Upkeep(Step::Add),
        ["destroy", node] => Chaos::Die { node: index(node)? },
        ["damage", node] => Chaos::Upkeep(Step::Damage(index(node)?)),
        ["reset", node] => Chaos::Reset { node: index(node)? },
        ["bootstrap", node] => Chaos::Bootstrap { node: index(node)? },
        ["failover", node] => Chaos::Failover { node: index(node)? },
        [verb, node, "for", time] => outage(verb, index(node)?, parse_ms(time)?)?,
        _ => return Err("unknown event".to_owned()),
    })
}

fn outage(verb: &str, node: u8, ms: u64) -> Result<Chaos, String> {
    Ok(match verb {
        "crash" => Chaos::Crash { node, down_ms: ms },
        "freeze" => Chaos::Pause { node, ms },
        "disk-full" => Chaos::DiskFull { node, ms },
        "mute-raft" => Chaos::Upkeep(Step::MuteRaft(node, ms)),
        // Both lose the directory. An evicted sentinel keeps its `myid`.
        "wipe" | "evict" => Chaos::Wipe {
            node,
            same_id: verb == "evict",
            down_ms: ms,
        },
        // Both take a new address. A displaced sentinel leaves its old one to a newcomer.
        "move" | "displace" => Chaos::Move {
            node,
            newcomer: verb == "displace",
            down_ms: ms,
        },
        _ => return Err("unknown event".to_owned()),
    })
}
