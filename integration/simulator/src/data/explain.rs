//! Formats a node's observations of the servers for `--trace`. They are the inputs to the rules in docs/DATA.md.

use std::fmt::Write as _;

use sentinel_core::model::instance::InstanceFacts;
use sentinel_core::model::instance::ServerSnapshot;
use sentinel_core::time::MonoTime;

use super::world::World;

fn describe_snapshot(snapshot: &ServerSnapshot, now: MonoTime) -> String {
    let id = snapshot.id.get(36..).unwrap_or_default();
    let run = snapshot.run_id.get(36..).unwrap_or_default();
    let (offset, keys) = (snapshot.offset.unwrap_or(0), snapshot.keys.unwrap_or(0));
    let linked = if snapshot.is_linked { ", linked" } else { "" };
    let follows = snapshot.follows.as_ref().map(|f| format!(" of {f}{linked}"));
    let (role, follows) = (snapshot.role, follows.unwrap_or_default());
    let (age, all) = (now.ms_since(snapshot.at), now.ms_since(snapshot.full_info_at));
    let rate = snapshot.memory.mean_rate;
    format!(
        "{role:?}{follows}, process {run}, {keys} keys, {offset} of {id}, {age} ms ago, all {all} ms ago, {rate} B/s"
    )
}

fn describe_facts(facts: &InstanceFacts, now: MonoTime) -> String {
    let silent = facts.silent_since.map(|since| now.ms_since(since));
    let report = facts.report.as_ref().map(|r| {
        let received = r.received_after.map(|at| now.ms_since(at));
        let io = r.last_io_s.map(|s| (s, now.ms_since(r.last_io_at)));
        let age = now.ms_since(r.at);
        format!(
            "{:?} {:?} {age} ms ago, received {received:?}, io {io:?}",
            r.role, r.link
        )
    });
    let (class, age) = (facts.class, now.ms_since(facts.class_since));
    let connected = if facts.connected {
        "connected"
    } else {
        "not connected"
    };
    format!(
        "{connected}, {class:?} for {age} ms, silent {silent:?}, {}",
        report.unwrap_or_default()
    )
}

impl World {
    /// Describes what a node knows about each server, and why it delays a failover, if it does.
    pub(crate) fn explain(&self, node: usize) -> String {
        let state = &self.log.states[self.nodes[node].applied];
        let memory = self.nodes[node].memory.as_ref();
        let observations = memory.and_then(|m| m.groups.groups().get(&self.master));
        let Some((group, observations)) = state.groups.get(&self.master).zip(observations) else {
            return format!("n{node} knows nothing");
        };
        let now = self.nodes[node].mono(self.now);
        let mut text = format!(
            "n{node} sees, hold {:?}\n           {:?}",
            observations.delay, group.lineage
        );
        for (address, facts) in observations.instances.iter() {
            let data = facts
                .snapshot
                .as_ref()
                .map_or(String::new(), |s| describe_snapshot(s, now));

            let is_master = if *address == group.address {
                " (master)"
            } else {
                ""
            };
            let _ = write!(
                text,
                "\n           {address}{is_master}: {}\n             {data}",
                describe_facts(facts, now)
            );
        }
        text
    }
}
