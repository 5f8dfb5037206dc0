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
const SEPARATOR: &str = "----";

/// A scenario file: the script and, below a line of dashes, its expected transcript.
#[derive(Debug)]
pub struct Scenario {
    source: String,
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
        let (source, expected) = text.split_once(&format!("{SEPARATOR}\n")).unwrap_or((text, ""));
        Ok(Self {
            source: source.trim_end().to_owned(),
            schedule: script::parse(source)?,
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
        world.transcript = Some(String::new());
        let broken = world.run();
        world.record_final_state();
        (world.transcript.unwrap_or_default(), options.failures(1, broken))
    }

    /// The text of the file with its transcript replaced.
    #[must_use]
    pub fn with_transcript(&self, transcript: &str) -> String {
        format!("{}\n{SEPARATOR}\n{transcript}", self.source)
    }
}

impl World {
    fn record_line(&mut self, actor: &str, text: &str) {
        let now = self.now;
        if let Some(transcript) = &mut self.transcript {
            let _ = writeln!(
                transcript,
                "{:3}.{:03}  {actor:<8} {text}",
                now / 1_000,
                now % 1_000
            );
        }
    }

    /// Records a fault or another external event.
    pub(crate) fn record_external(&mut self, text: &str) {
        self.record_line("--", text);
    }

    /// Records an event that a node publishes, and schedules the faults that it triggers.
    pub(crate) fn event(&mut self, node: usize, event: &Event) {
        let name = event.name.as_str();
        self.trace_line(|| format!("n{node} says {name} {}", event.payload));
        if self.transcript.is_some() {
            self.record_line(&format!("s{}", node + 1), &format!("{name} {}", event.payload));
        }
        while let Some(waits) = self.schedule.triggers.iter().position(|(on, ..)| on == name) {
            let (_, after, fault) = self.schedule.triggers.remove(waits);
            self.at(self.now + after, super::world::Event::Triggered(fault));
        }
    }

    /// Records a command that a server receives. Reads are omitted.
    pub(crate) fn record_command(&mut self, node: usize, server: usize, operation: &Operation) {
        if self.transcript.is_some()
            && let Some(command) = command(operation)
        {
            self.record_line(&format!("s{} > r{}", node + 1, server + 1), &command);
        }
    }

    /// Records each server's final role, and how many acknowledged writes were lost.
    fn record_final_state(&mut self) {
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
            self.record_line(&format!("r{}", server + 1), &format!("{role}{committed}"));
        }
        let acknowledged: u64 = self.clients.iter().map(|client| client.acknowledged).sum();
        if acknowledged > 0 {
            let data = self.servers.process(master).map(|process| process.data);
            let kept = data.map_or(0, |data| self.servers.history.step(data).writes);
            let lost = acknowledged.saturating_sub(kept);
            self.record_line(
                "clients",
                &format!("{acknowledged} writes acknowledged, {lost} of them lost"),
            );
        }
    }
}

fn command(operation: &Operation) -> Option<String> {
    Some(match operation {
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
        Operation::TakeBack { master, .. } => format!("REPLICAOF {} {}", master.host, master.port),
        Operation::StepDown { .. }
        | Operation::Protect { .. }
        | Operation::Park { .. }
        | Operation::ParkSource { .. } => {
            let parking = &sentinel_proto::types::PARKING_ADDRESS;
            format!("REPLICAOF {} {}", parking.host, parking.port)
        }
        Operation::PauseWrites { ms, .. } => format!("CLIENT PAUSE {ms} WRITE"),
        Operation::Freeze { ms, .. } => format!("CLIENT PAUSE {ms} WRITE, REPLICAOF NO ONE"),
        Operation::ResumeWrites => "CLIENT UNPAUSE".to_owned(),
        Operation::RewriteFile => "CONFIG REWRITE".to_owned(),
        Operation::CloseClients => "CLIENT KILL TYPE normal".to_owned(),
        Operation::KillScript => "SCRIPT KILL".to_owned(),
        Operation::SetWriteFence(is_on) => format!("CONFIG SET min-replicas-to-write {}", u8::from(*is_on)),
        Operation::RemoveWriteFence => "CONFIG SET min-replicas-to-write 0, CONFIG REWRITE".to_owned(),
        _ => return None,
    })
}
