//! Invariant: under `fence-isolated-master`, no sentinel removes the fence of a master that most sentinels have lost.
//!
//! After healing, the fence must also be on the master alone or, once the option has ended, on no server and in no file.

use sentinel_core::operation::Operation;

use super::super::world::World;
use super::Kind;

/// Sentinels get this long to notice that they have lost the master, and to say so.
const NOTICE_MS: u64 = 2_500;

impl World {
    fn has_fence_option(&self) -> bool {
        self.log
            .last()
            .groups
            .get(&self.master)
            .is_some_and(|group| group.options.fences_master())
    }

    pub(super) fn sample_isolation(&mut self) {
        for server in 0..self.servers.list.len() {
            let reaching = (0..self.nodes.len())
                .filter(|node| self.net.reaches(*node, server))
                .count();
            if reaching * 2 > self.nodes.len() {
                self.invariants.isolated_since.remove(&server);
            } else {
                self.invariants.isolated_since.entry(server).or_insert(self.now);
            }
        }
    }

    pub(super) fn check_fence_is_kept(&mut self, server: usize, operation: &Operation) {
        let is_fenced_master = self
            .servers
            .process(server)
            .is_some_and(|process| process.is_master() && process.min_replicas > 0);
        let isolated_ms = self
            .invariants
            .isolated_since
            .get(&server)
            .map_or(0, |since| self.now - since);
        if *operation == Operation::SetWriteFence(false)
            && is_fenced_master
            && isolated_ms > NOTICE_MS + self.schedule.network.slow_ms
        {
            self.invariants.fail(
                Kind::Fenced,
                format!("R{server} lost its fence after {isolated_ms} ms of isolation"),
            );
        }
    }

    /// A server whose `min-replicas-to-write` is wrong for a healed group.
    pub(super) fn wrongly_fenced(&self) -> Option<usize> {
        let (is_on, master) = (self.has_fence_option(), self.committed_master());
        (0..self.servers.list.len())
            .filter(|server| self.schedule.has_safeguard && !self.is_sync() && !self.is_standalone(*server))
            .find(|server| {
                let host = &self.servers.list[*server];
                let wanted =
                    usize::from(is_on && *server == master && self.servers.attached(master).next().is_some());
                host.process
                    .as_ref()
                    .is_some_and(|process| process.min_replicas != wanted)
                    || !is_on && host.settings.min_replicas > 0
            })
    }
}
