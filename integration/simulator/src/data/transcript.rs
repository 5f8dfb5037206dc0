//! Plays a scenario and records its transcript: the events that the nodes publish and the commands that the servers receive, in
//! order, followed by the final state.

use std::fmt::Write as _;

use sentinel_core::operation::Operation;
use sentinel_proto::event::Event;

use super::run::{Failure, Options};
use super::schedule::Schedule;
use super::script;
use super::world::World;

/// Separates a scenario from its transcript.
const RULE: &str = "----";

/// A scenario file: the script and, below a line of dashes, its expected transcript.
#[derive(Debug)]
pub struct Scenario {
    words: String,
    schedule: Schedule,
    expected: String,
}

impl Scenario {
    /// Reads a file's text.
    ///
    /// # Errors
    ///
    /// A description of the syntax error, with the offending line.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (words, expected) = text.split_once(&format!("{RULE}\n")).unwrap_or((text, ""));
        Ok(Self {
            words: words.trim_end().to_owned(),
            schedule: script::parse(words)?,
            expected: expected.to_owned(),
        })
    }

    /// The transcript stored in the file.
    #[must_use]
    pub fn expected(&self) -> &str {
        &self.expected
    }

    /// Plays the scenario, and returns its transcript and any invariant violations.
    #[must_use]
    pub fn run(&self) -> (String, Vec<Failure>) {
        self.play(&Options::default())
    }

    /// Like `run`, with options such as a mutation or a variation.
    #[must_use]
    pub fn play(&self, options: &Options) -> (String, Vec<Failure>) {
        let (schedule, seed) = self.schedule.clone().varied(1, options.variation);
        let mut world = World::new(schedule, seed, options.mutant, options.trace);
        world.told = Some(String::new());
        let broken = world.run();
        world.tell_the_end();
        (world.told.unwrap_or_default(), options.failures(1, broken))
    }

    /// The text of the file with its transcript replaced.
    #[must_use]
    pub fn with(&self, transcript: &str) -> String {
        format!("{}\n{RULE}\n{transcript}", self.words)
    }
}

impl World {
    fn line(&mut self, who: &str, text: &str) {
        let now = self.now;
        if let Some(told) = &mut self.told {
            let _ = writeln!(told, "{:3}.{:03}  {who:<8} {text}", now / 1_000, now % 1_000);
        }
    }

    /// Records a fault or another external event.
    pub(crate) fn happens(&mut self, what: &str) {
        self.line("--", what);
    }

    /// Records an event that a node publishes, and schedules the faults that it triggers.
    pub(crate) fn event(&mut self, node: usize, event: &Event) {
        let name = event.name.as_str();
        self.say(|| format!("n{node} says {name} {}", event.payload));
        if self.told.is_some() {
            self.line(&format!("s{}", node + 1), &format!("{name} {}", event.payload));
        }
        while let Some(waits) = self.schedule.on.iter().position(|(on, ..)| on == name) {
            let (_, after, fault) = self.schedule.on.remove(waits);
            self.at(self.now + after, super::world::Event::Now(fault));
        }
    }

    /// Records a command that a server receives. Reads are omitted.
    pub(crate) fn order(&mut self, node: usize, server: usize, what: &Operation) {
        if self.told.is_some()
            && let Some(command) = command(what)
        {
            self.line(&format!("s{} > r{}", node + 1, server + 1), &command);
        }
    }

    /// Records each server's final role, and how many acknowledged writes were lost.
    fn tell_the_end(&mut self) {
        let master = self.committed_master();
        for server in 0..self.servers.list.len() {
            let role = match self.servers.process(server) {
                None => "does not run".to_owned(),
                Some(process) => {
                    let follows = process.upstream.map(|u| u.master + 1);
                    let linked = if process.is_linked() { "" } else { ", not linked" };
                    let keys = self.servers.history.keys(process.data);
                    follows.map_or(format!("is a master with {keys} keys"), |of| {
                        format!("follows r{of}{linked}, with {keys} keys")
                    })
                }
            };
            let committed = if server == master {
                "; committed as master"
            } else {
                ""
            };
            self.line(&format!("r{}", server + 1), &format!("{role}{committed}"));
        }
        let acknowledged: u64 = self.clients.iter().map(|client| client.acknowledged).sum();
        if acknowledged > 0 {
            let data = self.servers.process(master).map(|process| process.data);
            let there = data.map_or(0, |data| self.servers.history.step(data).writes);
            let lost = acknowledged.saturating_sub(there);
            self.line(
                "clients",
                &format!("{acknowledged} writes acknowledged, {lost} of them lost"),
            );
        }
    }
}

fn command(what: &Operation) -> Option<String> {
    Some(match what {
        Operation::Follow {
            master,
            resume_writes,
            ..
        } => {
            let unpause = if *resume_writes { ", CLIENT UNPAUSE" } else { "" };
            format!("REPLICAOF {} {}{unpause}", master.host, master.port)
        }
        Operation::Promote { .. } | Operation::StepUp { .. } | Operation::Unpark { .. } => {
            "REPLICAOF NO ONE".to_owned()
        }
        Operation::TakeBack { master, .. }
        | Operation::StepDown { parking: master, .. }
        | Operation::Protect { parking: master, .. }
        | Operation::Park { parking: master, .. } => {
            format!("REPLICAOF {} {}", master.host, master.port)
        }
        Operation::PauseWrites { ms, .. } => format!("CLIENT PAUSE {ms} WRITE"),
        Operation::ResumeWrites => "CLIENT UNPAUSE".to_owned(),
        Operation::HandOver { to, ms } => format!("FAILOVER TO {} {} TIMEOUT {ms}", to.host, to.port),
        Operation::AbortHandOver => "FAILOVER ABORT".to_owned(),
        Operation::RewriteFile => "CONFIG REWRITE".to_owned(),
        Operation::KillScript => "SCRIPT KILL".to_owned(),
        _ => return None,
    })
}
