//! What this node has heard from the servers of a `sync` group, and for how long that counts.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::types::{HostPort, WallTime};

use crate::durability::{Receipt, Receipts};
use crate::replicated::Group;
use crate::time::MonoTime;

/// No server is attached while a plan replaces the master. Between plans, one is attached only after the ledger has changed.
/// So a parked server stays parked for as long as the scope stays the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    Plan { failover_epoch: u64, generation: u32 },
    Ledger(u64),
}

/// The pause of writes in a planned failover.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Catchup {
    #[default]
    NotStarted,
    /// The master's final offset, and when it was read.
    Paused(u64, MonoTime),
    /// A replica has reached that offset.
    Done(u64),
    Failed,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct SyncWork {
    scope: Option<Scope>,
    pub(crate) parked: Receipts,
    /// Reports that were requested after the last server was parked.
    pub(crate) read: Receipts,
    /// The number of the first operation that counts for `read`.
    pub(crate) read_from: u64,
    pub(crate) promoted: Option<(HostPort, Receipt, WallTime)>,
    /// Servers whose promotion failed.
    pub(crate) failed: BTreeSet<HostPort>,
    pub(crate) not_before: BTreeMap<HostPort, MonoTime>,
    pub(crate) catchup: Catchup,
    /// The pause lasts at least until then.
    pub(crate) paused_until: Option<MonoTime>,
    /// When the plan last waited for a slow server before the pause.
    pub(crate) waited_at: Option<MonoTime>,
    /// The master may be paused, and this node has not yet tried to end that.
    pub(crate) owes_resume: bool,
    pub(crate) alarm: Option<HostPort>,
    /// Parked in the previous scope: these can be attached without waiting for their monitors.
    pub(crate) just_parked: BTreeSet<HostPort>,
}

impl super::Work {
    /// Forgets what no longer counts.
    pub(crate) fn follow_ledger(&mut self, group: &Group) {
        let scope = group.ledger.as_ref().map(|ledger| {
            match group.plan.as_deref().filter(|_| group.is_replacing_master()) {
                Some(plan) => Scope::Plan {
                    failover_epoch: plan.failover_epoch,
                    generation: plan.executor_generation,
                },
                None => Scope::Ledger(ledger.version),
            }
        });
        if self.sync.as_ref().and_then(|work| work.scope) != scope {
            let just_parked = self
                .sync
                .take()
                .into_iter()
                .flat_map(|work| work.parked.into_keys())
                .collect();
            self.sync = scope.map(|_| {
                Box::new(SyncWork {
                    scope,
                    just_parked,
                    ..SyncWork::default()
                })
            });
        }
    }
}
