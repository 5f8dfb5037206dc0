//! A server that answers `-BUSY` gets one `SCRIPT KILL` after `down-after-milliseconds`, as under Redis Sentinel.
//!
//! SDOWN waits longer ([`super::sdown`]), so a script that can be killed causes no failover.

use sentinel_proto::EvidenceClass;

use super::server::Server;
use super::types::{MonitorEffect, ScriptKill};
use crate::time::MonoTime;

/// The pause before an unsent or unanswered `SCRIPT KILL` is tried again.
const RETRY_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct ScriptKiller {
    not_before: MonoTime,
}

impl ScriptKiller {
    pub(super) fn send_if_due(&self, server: &mut Server, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        if self.due_at(server).is_some_and(|at| at <= now) {
            server.facts.script_kill_sent = true;
            effects.push(MonitorEffect::KillScript);
        }
    }

    pub(super) fn due_at(&self, Server { facts, assignment }: &Server) -> Option<MonoTime> {
        let is_needed =
            facts.class == EvidenceClass::Busy && !facts.script_kill_sent && !assignment.conditions.in_tilt;
        let since = facts.silent_since.filter(|_| is_needed)?;
        Some(since.plus(assignment.down_after_ms).max(self.not_before))
    }

    /// The answer to [`MonitorEffect::KillScript`].
    pub(super) fn take_reply(&mut self, server: &mut Server, outcome: ScriptKill, now: MonoTime) {
        match outcome {
            ScriptKill::Killed | ScriptKill::AlreadyEnded => {}
            ScriptKill::Refused => server.facts.is_unkillable = server.facts.script_kill_sent,
            ScriptKill::NoAnswer => {
                server.facts.script_kill_sent = false;
                self.not_before = now.plus(RETRY_MS);
            }
        }
    }
}
