//! After healing: one master, all servers attached to it, all sentinels agree, nothing under way; and no server in reach holds
//! anything that the master lacks.
//!
//! Who is left alone by design (docs/DATA.md, "Who is made a replica") is decided about by an operator, who comes 30 s after healing.
//!
//! Source: docs/DATA.md, "What is promised": the cluster comes to rest with the best data that came back.

use super::super::world::World;
use super::Kind;

/// Everything stays like that for so long.
const STABLE_MS: u64 = 3_000;

impl World {
    /// What is not as it should be in the end.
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
            .filter(|(server, _)| *server != master && !self.is_apart(*server))
        {
            let follows = of.process.as_ref().is_some_and(|p| {
                p.is_linked() && p.upstream.is_some_and(|u| u.master == master) && !p.is_loading(self.now)
            });
            if !follows {
                let upstream = of.process.as_ref().map(|p| p.upstream);
                return format!("R{server} does not follow R{master}: {upstream:?}");
            }
        }
        let behind = self
            .nodes
            .iter()
            .position(|n| n.memory.is_none() || n.applied < self.log.len());
        behind.map_or(String::new(), |node| format!("n{node} is behind"))
    }

    pub(crate) fn watch_convergence(&mut self) {
        if self.healed_at.is_none() || !self.why_not_converged().is_empty() {
            self.stable_since = None;
            return;
        }
        let since = *self.stable_since.get_or_insert(self.now);
        if self.now - since >= STABLE_MS {
            self.coverage.note("end: converged");
            self.done = true;
        }
    }

    /// A scenario ends, maybe in the middle of something: who can be reached and holds what the master lacks is left alone for a
    /// reason, or the master is being replaced.
    pub(crate) fn judge_the_end(&mut self) {
        let master = self.committed_master();
        let node = self.log.leader.filter(|leader| self.has_contact(*leader));
        let Some(node) = node.filter(|_| self.has_master()) else {
            return;
        };
        let there = |(server, _): &(usize, u64)| {
            self.answers(*server).is_some() && self.left_alone(node, *server).is_none()
        };
        if let Some((server, writes)) = self.lacked_by(master).into_iter().find(there) {
            let what = format!("R{server} holds {writes} writes that the master R{master} lacks");
            self.invariants.fail(Kind::Left, what);
        }
    }

    /// Servers that hold writes which the master lacks, and how many; but for what a failover counted as its loss.
    fn lacked_by(&self, master: usize) -> Vec<(usize, u64)> {
        let data = self.data_of(master);
        let others =
            (0..self.servers.list.len()).filter(|server| *server != master && !self.is_apart(*server));
        let is_deposed = |server: usize| {
            let mut deposed = self.invariants.destruction.deposed.iter();
            deposed.any(|d| d.server == server && d.is_astray)
        };
        let beyond = |server: usize| self.servers.history.excess(self.data_of(server), data).0;
        others
            .map(|server| (server, beyond(server)))
            .filter(|(server, writes)| *writes > 0 && !is_deposed(*server))
            .collect()
    }

    /// Time is over.
    pub(crate) fn not_converged(&mut self) {
        let why = self.why_not_converged();
        for node in 0..self.nodes.len() {
            self.say(|| self.explain(node));
        }
        self.coverage.note("end: not converged");
        let master = self.committed_master();
        for (server, writes) in self.lacked_by(master) {
            let what = format!("R{server} holds {writes} writes that the master R{master} lacks; {why}");
            self.invariants.fail(Kind::Left, what);
        }
        self.invariants.fail(Kind::Convergence, why);
    }
}
