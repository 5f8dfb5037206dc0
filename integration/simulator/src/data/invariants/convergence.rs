//! Invariant: after healing there is one master, all servers replicate from it, all sentinels agree, and no failover is open.
//!
//! An operator comes 30 s after healing, and decides about unrelated servers and protected ones (kept detached to save their data).
//! A history with a test kill (`heals.rs`) does not end here: it waits for the sentinels to report the group as `healthy`.

use super::super::world::World;
use super::Kind;

/// How long the converged state must last.
const STABLE_MS: u64 = 3_000;

impl World {
    /// Describes the first obstacle to convergence. Empty if there is none.
    pub(crate) fn why_not_converged(&self) -> String {
        let master = self.committed_master();
        if !self.has_master() {
            return format!("the committed master R{master} does not serve");
        }
        let plan = self
            .log
            .last()
            .groups
            .get(&self.master)
            .and_then(|g| g.plan.as_deref());
        if let Some(plan) = plan {
            return format!(
                "plan {} of {:?} is open at {:?}",
                plan.failover_epoch, plan.cause, plan.phase
            );
        }
        for (server, of) in self
            .servers
            .list
            .iter()
            .enumerate()
            .filter(|(server, _)| *server != master && !self.is_standalone(*server))
        {
            let follows = of.process.as_ref().is_some_and(|p| {
                p.is_linked() && p.upstream.is_some_and(|u| u.master == master) && !p.is_loading(self.now)
            });
            if !follows {
                let upstream = of.process.as_ref().map(|p| p.upstream);
                return format!("R{server} does not follow R{master}: {upstream:?}");
            }
        }
        if let Some(node) = self
            .nodes
            .iter()
            .position(|of| of.memory.as_ref().is_some_and(|memory| memory.is_holding))
        {
            return format!("n{node} still holds the proxies");
        }
        if let Some(server) = self.wrongly_fenced() {
            return format!("R{server} has the wrong min-replicas-to-write");
        }
        let behind = self
            .nodes
            .iter()
            .position(|n| n.memory.is_none() || n.applied < self.log.len());
        behind.map_or(String::new(), |node| format!("n{node} is behind"))
    }

    pub(crate) fn check_convergence(&mut self) {
        if self.healed_at.is_none() || self.awaits_test_kill() || !self.why_not_converged().is_empty() {
            self.stable_since = None;
            return;
        }
        let since = *self.stable_since.get_or_insert(self.now);
        if self.now - since >= STABLE_MS {
            self.coverage.note("end: converged");
            self.done = true;
        }
    }

    /// Fails a history that has reached its time limit.
    pub(crate) fn not_converged(&mut self) {
        let why = Some(self.why_not_converged())
            .filter(|why| !why.is_empty())
            .unwrap_or_else(|| "the group is not called healthy".to_owned());
        for node in 0..self.nodes.len() {
            self.trace_line(|| self.explain(node));
        }
        self.coverage.note("end: not converged");

        self.invariants.fail(Kind::Convergence, why);
    }
}
