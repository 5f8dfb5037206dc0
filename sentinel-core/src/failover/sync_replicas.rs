//! Keeps the sync replicas current while a master serves, and takes the results of operations under `durability sync`.
//!
//! A new or restarted server is parked, then the master's offset is read, then both are committed. `reconf.rs` attaches it.

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::{HostPort, WallTime};

use crate::data::gate::RoleChange;
use crate::data::sync;
use crate::durability::{Ledger, Receipt};
use crate::groups::execution::{Catchup, Order, Scene, SyncWork, wake_at};
use crate::groups::{GroupSoft, GroupsCore, GroupsEffect};
use crate::operation::{Operation, OperationResult};
use crate::replicated::{Command, LedgerChange};
use crate::time::MonoTime;

use super::drive::{OFFSET_POLL_MS, offset_of};
use super::need::Need;

const RETRY_MS: u64 = 250;
const REFUSED_RETRY_MS: u64 = 1_000;

impl GroupsCore {
    pub(super) fn sync_work(&mut self, scene: &Scene<'_>) -> Option<&mut SyncWork> {
        self.groups.get_mut(scene.name)?.work.sync.as_deref_mut()
    }

    /// Whether the pause after the server's last operation is over. If not, arranges to look again then.
    pub(super) fn is_due(&mut self, scene: &Scene<'_>, server: &HostPort) -> bool {
        let later = self
            .sync_work(scene)
            .and_then(|work| work.not_before.get(server).copied())
            .filter(|at| *at > scene.now);
        self.groups
            .get_mut(scene.name)
            .zip(later)
            .map(|(soft, at)| wake_at(soft, at))
            .is_none()
    }

    /// Parks a server, unless its receipt is here already.
    pub(super) fn park_strictly(
        &mut self,
        scene: &Scene<'_>,
        server: &HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) {
        if self
            .sync_work(scene)
            .is_some_and(|work| !work.parked.contains_key(server))
            && self.is_due(scene, server)
        {
            self.change_role(scene, server, RoleChange::Park, None, effects);
        }
    }

    /// Ignores `parallel-syncs`: nothing is confirmed until a replica is attached, and the first might need a full copy.
    pub(super) fn attach_enrolled(
        &mut self,
        scene: &Scene<'_>,
        needs: &[(HostPort, Need)],
        effects: &mut Vec<GroupsEffect>,
    ) {
        for (replica, need) in needs {
            match need {
                Need::Demotion | Need::Correction => self.follow(scene, replica, *need, false, effects),
                Need::Nothing | Need::Foreign if scene.group.plan.is_none() => {
                    self.forget_repair(scene, replica)
                }
                _ => {}
            }
        }
    }

    pub(super) fn maintain_ledger(
        &mut self,
        scene: &Scene<'_>,
        effects: &mut Vec<GroupsEffect>,
    ) -> Option<()> {
        let (ledger, master) = (scene.group.ledger.as_deref()?, &scene.group.address);
        let maintain = |next| Command::Ledger(scene.name.clone(), Box::new(LedgerChange::Maintain(next)));
        let view = scene.view(self.groups.get(scene.name)?);
        if let Some(server) = sync::unparked(&view).filter(|_| ledger.alarm.is_none()) {
            let mut next = ledger.clone();
            next.alarm = Some(server.clone());
            return self.propose(scene, maintain(next), effects).then_some(());
        }
        let mut servers = sync::is_serving(&view, ledger).then(|| sync::reported(&view))?;
        let has_new_id = ledger
            .floor
            .last()
            .zip(servers.remove(master))
            .is_some_and(|(floor, master)| floor.id != master.position.id);
        servers.retain(|server, receipt| !sync::is_attached(&view, ledger, server, receipt));
        for (server, receipt) in &servers {
            if !ledger.is_enrolled(server, &receipt.run_id) {
                self.park_strictly(scene, server, effects);
            }
        }
        let work = self.sync_work(scene)?;
        let next = work
            .read
            .get(master)
            .and_then(|master| ledger.maintained(master, &work.parked));
        if let Some(next) = next.filter(|next| next != ledger) {
            return self.propose(scene, maintain(next), effects).then_some(());
        }
        if work.read.remove(master).is_some() {
            work.not_before.insert(master.clone(), scene.now.plus(RETRY_MS));
        }
        // A replica's first synchronisation can change the master's ID.
        let is_unsettled = has_new_id
            || !servers.is_empty()
            || !work.parked.is_empty()
            || ledger.replicas.values().any(|replica| replica.run_id.is_none());
        if is_unsettled && self.is_due(scene, master) {
            self.execute(scene, master, Operation::ReadAll, effects);
        }
        Some(())
    }
}

/// What a replica may be given, where its monitor's report says `seen`.
pub(super) fn need(soft: &GroupSoft, ledger: &Ledger, replica: &HostPort, seen: Need) -> Need {
    if !soft
        .instances
        .get(replica)
        .is_some_and(|facts| ledger.is_enrolled(replica, &facts.run_id))
    {
        Need::Foreign
    } else if soft
        .work
        .sync
        .as_ref()
        .is_some_and(|work| work.just_parked.contains(replica))
    {
        Need::Correction
    } else {
        seen
    }
}

/// Takes the result of an operation whose guard still holds. Returns whether it confirmed a promotion.
pub(super) fn answered(
    soft: &mut GroupSoft,
    (server, is_master): (&HostPort, bool),
    (order, next_number): (&Order, u64),
    result: &OperationResult,
    (now, wall): (MonoTime, WallTime),
) -> bool {
    let Some(work) = soft.work.sync.as_deref_mut() else {
        return false;
    };
    let (report, pause_ms) = match result {
        OperationResult::Done { report, .. } => (
            report.as_deref(),
            if order.what.is_read() { OFFSET_POLL_MS } else { 0 },
        ),
        OperationResult::Refused(_) => (None, REFUSED_RETRY_MS),
        _ => (None, RETRY_MS),
    };
    work.not_before.insert(server.clone(), now.plus(pause_ms));
    let says_master = report.is_some_and(|report| report.role == Some(ReportedRole::Master));
    match (&order.what, report.and_then(Receipt::of)) {
        (Operation::Park { .. }, Some(receipt)) if !says_master => {
            work.parked.insert(server.clone(), receipt);
            work.read.clear();
            work.read_from = next_number;
        }
        (Operation::ReadAll, Some(receipt)) if order.number >= work.read_from && says_master == is_master => {
            work.read.insert(server.clone(), receipt);
        }
        (Operation::Promote { .. } | Operation::Unpark { .. }, Some(receipt)) if says_master => {
            work.promoted = Some((server.clone(), receipt, wall));
            if let Some(attempt) = soft.work.promoting_mut() {
                attempt.target.promoted_shows = report.cloned().map(Box::new);
            }
            return true;
        }
        (Operation::Promote { .. } | Operation::Unpark { .. }, _)
            if !matches!(result, OperationResult::Denied(_)) =>
        {
            work.parked.remove(server);
            work.failed.insert(server.clone());
        }
        (Operation::PauseWrites { .. }, _) => {
            work.catchup =
                offset_of(None, report).map_or(Catchup::Failed, |offset| Catchup::Paused(offset, now))
        }
        (Operation::ResumeWrites, _) => work.owes_resume = false,
        (Operation::Follow { .. }, _) => {
            work.just_parked.remove(server);
            super::reconf::followed(soft, server, result, now);
        }
        _ => {}
    }
    false
}
