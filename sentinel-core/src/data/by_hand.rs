//! Replicas that somebody made masters by hand. What clients wrote to them since is in no other server, so the log remembers
//! that they were: after a restart from an append-only file nothing else would tell.

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::{HostPort, WallTime};

use super::attach::{AttachRow, Attachment};
use super::line::{Branch, Position};
use super::room::Room;
use super::server::{Shown, Standing, same_id};
use crate::replicated::{Plan, Step};
use crate::time::MonoTime;

impl<'a> Room<'a> {
    /// Failovers that replaced a server as the master.
    pub(super) fn depositions(&self, y: &HostPort) -> impl Iterator<Item = &'a Plan> {
        self.switches().filter(move |plan| plan.old_address == *y)
    }

    /// For how long a replica can have been a master, in milliseconds; `None` = it is none, or was not seen to follow.
    pub(super) fn master_for_ms(&self, y: &HostPort) -> Option<u64> {
        let shown = self.shown(y).filter(|s| s.role == ReportedRole::Master)?;
        let (_, at) = shown.memory.in_sync.as_ref()?;
        Some(self.now.ms_since(*at))
    }

    /// Whether a process that followed the present master is a master itself by now, and no failover told it to. The log may not know
    /// that it followed.
    pub(super) fn was_turned(&self, y: &HostPort) -> bool {
        let is_master = self.shown(y).is_some_and(|s| s.role == ReportedRole::Master);
        is_master && self.was_seen_following(y)
    }

    /// Whether a later process than the recorded one followed somebody, in sync or not, and is a master by now that clients write to. No
    /// failover made it one: that would have recorded it.
    pub(super) fn was_turned_after_restart(&self, y: &HostPort) -> bool {
        let is_turned = self.shown(y).is_some_and(Shown::was_made_master);
        is_turned && !self.is_recorded_process(y) && !self.was_ordered(y)
    }

    /// Whether this node saw an earlier process as a master by hand. While the master is in doubt the log learns its id at most.
    pub(super) fn was_turned_before_restart(&self, y: &HostPort) -> bool {
        let master = self.server(&self.group.address).position();
        let is_apart = |id: &str| master.is_some_and(|own| self.line.reach(own, id).is_none());
        // Also one that it never saw following, if the server is back with what it wrote then.
        let wrote = |shown: &'a Shown| Some(&shown.id).filter(|id| shown.memory.had_id(id));
        let turned = self
            .shown(y)
            .and_then(|shown| shown.memory.turned().or_else(|| wrote(shown)));
        turned.is_some_and(|id| is_apart(id))
            && !self.is_recorded_process(y)
            && self.record(y).is_some_and(|record| !record.was_master)
    }

    /// Whether this node saw the process in sync with the present master since a failover last replaced it, or told it to be the master.
    pub(super) fn was_seen_following(&self, y: &HostPort) -> bool {
        let in_sync = self.shown(y).and_then(|shown| shown.memory.in_sync.as_ref());
        let Some((_, at)) = in_sync.filter(|(of, _)| *of == self.group.address) else {
            return false;
        };
        let followed_at = self.wall.0.saturating_sub(self.now.ms_since(*at));
        *y != self.group.address
            && !self.was_ordered(y)
            && self.deposed_at(y).is_none_or(|at| at.0 < followed_at)
    }

    /// Whether the master of a planned failover was made one again after it had stepped down, before the switch was committed: its
    /// successor has all of the id that it wrote until then, and it writes another. No plan counted that.
    pub(crate) fn has_stepped_up(&self, y: &HostPort) -> bool {
        let was_revoked = |plan: &&Plan| plan.timeline.iter().any(|(step, _)| *step == Step::Revoked);
        let plan = self.last_switch().filter(was_revoked);
        let shown = self.shown(y).filter(|s| s.role == ReportedRole::Master);
        let recorded = self.record(&self.group.address).and_then(|r| r.position.as_ref());
        let (Some(shown), Some(successor)) = (shown, recorded) else {
            return false;
        };
        let reaches = |id: &str| self.line.reach(successor, id).is_some();
        plan.is_some_and(|plan| plan.old_address == *y)
            && self.is_recorded_process(y)
            && shown.former.as_ref().is_some_and(|former| reaches(&former.id))
            && !reaches(&shown.id)
    }

    /// Whether a master that a failover replaced has something that its successors wrote: it followed them since, also if nobody who
    /// can be asked has seen that.
    pub(super) fn has_followed_since(&self, y: &HostPort) -> bool {
        let before = self.record(y).and_then(|record| record.position.as_ref());
        let master = self.server(&self.group.address).position();
        let own = self.server(y).position();
        own.zip(master)
            .zip(before)
            .is_some_and(|((own, master), before)| self.line.has_more_of(own, master, before))
    }

    /// When a failover last replaced it, by the wall clocks of executors.
    fn deposed_at(&self, y: &HostPort) -> Option<WallTime> {
        // It may follow, and be made a master again, before the plan is closed.
        let last = |plan: &Plan| {
            let steps = plan.timeline.iter().filter(|(step, _)| *step != Step::Closed);
            steps.map(|(_, at)| *at).max()
        };
        self.depositions(y).filter_map(last).max()
    }

    /// Whether somebody made a replica a master by hand, in the process that was in sync. `None` = no.
    #[must_use]
    pub fn master_by_hand_since(&self, y: &HostPort) -> Option<MonoTime> {
        let shown = self.shown(y).filter(|s| s.role == ReportedRole::Master)?;
        let was_replica = !self.is_classic()
            && match self.record(y) {
                Some(record) => record.in_sync && record.run_id == shown.run_id && !record.was_master,
                // It has come a moment ago.
                None => shown.followed() == Some(&self.group.address) && !self.was_ordered(y),
            };
        let report = self.instances.get(y)?.report.as_ref().filter(|_| was_replica)?;
        Some(report.role_since)
    }

    /// Whether the log has to remember that it is one that was written to.
    #[must_use]
    pub fn is_master_by_hand(&self, y: &HostPort) -> bool {
        let is_master = self
            .shown(y)
            .is_some_and(|shown| shown.role == ReportedRole::Master);
        is_master && self.attach(y) == (Attachment::Ask, AttachRow::DataOfItsOwn)
    }

    /// Whether a replica has a copy of what a master by hand wrote, which the group's master never followed. That one may be gone
    /// before anybody has decided about it.
    pub(super) fn has_copied_one_by_hand(&self, y: &HostPort) -> bool {
        let (server, master) = (self.server(y), self.server(&self.group.address));
        let Some(shown) = server.shown.filter(|s| s.role == ReportedRole::Replica) else {
            return false;
        };
        let is_adopted = || {
            let reach = master.position().and_then(|own| self.line.reach(own, &shown.id));
            same_id(server, master) || reach.is_some()
        };
        // The log may not know yet.
        let is_seen = || {
            let is_it = |x: &HostPort| same_id(server, self.server(x)) && self.is_master_by_hand(x);
            self.others(y).filter(|x| **x != self.group.address).any(is_it)
        };
        !is_adopted() && (self.line.is_by_hand(&shown.id) || is_seen() || self.went_on_unseen(y))
    }

    /// ... and still receives from it, or is about to, and no operator has given that up.
    pub(super) fn is_copying_one_by_hand(&self, y: &HostPort) -> bool {
        let is_linked = self.shown(y).is_some_and(|shown| shown.is_linked);
        let is_by_hand = |x: &HostPort| {
            *x != self.group.address
                && self
                    .shown(x)
                    .is_some_and(|s| s.follows.is_none() && self.line.is_by_hand(&s.id))
                && !self.is_given_up(x)
        };
        let dials = || {
            self.shown(y)
                .and_then(|shown| shown.follows.as_ref())
                .is_some_and(is_by_hand)
        };
        !self.is_given_up(y) && (is_linked && self.has_copied_one_by_hand(y) || dials())
    }

    /// Marks for the ids of replicas that were masters by hand when they were last seen, all but the one that is `promoted`. Little is
    /// recorded while the master is in doubt, and such a one may be gone before the group is calm again.
    pub(crate) fn marks_by_hand(&self, promoted: &HostPort) -> Vec<Branch> {
        let mark = |y: &HostPort| {
            let shown = self.instances.get(y)?.shown.as_ref()?;
            let record = self
                .record(y)
                .filter(|r| !r.was_master && r.run_id == shown.run_id);
            let is_turned = record.is_some() && shown.role == ReportedRole::Master && !self.was_ordered(y);
            (is_turned && !shown.id.is_empty()).then(|| Branch::by_hand(&shown.id))
        };
        self.others(promoted).filter_map(mark).collect()
    }

    /// Whether it came back from a snapshot of a master that nobody saw ([`super::later`]).
    pub(super) fn went_on_unseen(&self, y: &HostPort) -> bool {
        let is_unrecorded = |place| !self.group.lineage.line.knows(place);
        matches!(&self.server(y).standing, Standing::Sound(place) if is_unrecorded(&place.id))
            && !self.is_traced(y)
    }

    /// Whether the log remembers it as one. A master that a failover replaced is recorded in the same way, but what its successor has goes
    /// back to the id that it had.
    pub(super) fn was_by_hand(&self, y: &HostPort) -> bool {
        let Some(record) = self.record(y).filter(|r| !r.in_sync && r.was_master) else {
            return false;
        };
        // `None` = it shows no place: an append-only file.
        let place = record.position.as_ref();
        let successor = self.server(&self.group.address).position();
        let reaches = |of: Option<&Position>, id: Option<&Position>| {
            of.zip(id)
                .is_some_and(|(of, id)| self.line.reach(of, &id.id).is_some())
        };
        // With something of what its successor wrote it followed since it was replaced. Clocks of hosts may be far apart.
        let followed = reaches(place, successor);
        let is_newer = followed || self.deposed_at(y).is_none_or(|at| record.seen > at);
        // Its own replica may have become the master.
        let is_marked = place.is_some_and(|place| self.line.is_by_hand(&place.id));
        *y != self.group.address && (is_marked || !reaches(successor, place)) && is_newer
    }
}
