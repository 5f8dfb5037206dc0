//! The facts of one group, as the tables want them.

use std::borrow::Cow;

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::{HostPort, WallTime};

use super::attach::{AttachCase, AttachRow, Attachment, attach};
use super::line::{Line, Position};
use super::promote::{PromoteCase, PromoteRow, Promotion, promote};
use super::record::Record;
use super::relation::{Relation, are_pings, relation};
use super::returned::{MasterStands, Return, ReturnCase, ReturnRow, returned};
use super::server::{Blankness, Server, Shown, Standing, same_id};
use crate::instance::{InstanceFacts, Instances};
use crate::lineage::Kinship;
use crate::replicated::{Group, Phase, Plan};
use crate::time::MonoTime;

/// Positions in the log are at most this old where clients write.
pub(super) const RECORD_AGE_S: u64 = 60;

/// Who is not monitored.
static UNREAD: Server<'static> = Server {
    shown: None,
    standing: Standing::Unread,
};

/// The facts of one group at one moment.
#[derive(Debug)]
pub struct Room<'a> {
    pub(super) group: &'a Group,
    pub(super) instances: &'a Instances,
    /// The log's line, and what the servers themselves show of it.
    pub(super) line: Cow<'a, Line>,
    /// What each server is, by address: every table asks for it again and again.
    pub(super) servers: Vec<(&'a HostPort, Server<'a>)>,
    /// For how long candidates have been held.
    pub(super) held_ms: u64,
    pub(super) now: MonoTime,
    pub(super) wall: WallTime,
}

impl<'a> Room<'a> {
    /// The log's line, and what the servers themselves show of it.
    #[must_use]
    pub fn line(&self) -> &Line {
        &self.line
    }

    /// Somebody works on this server.
    #[must_use]
    pub fn is_in_downtime(&self, server: &HostPort) -> bool {
        self.group.downtime(server, self.wall).is_some()
    }

    /// As Sentinel does it: nothing is known of anybody's data, or nobody wants it looked at.
    #[must_use]
    pub fn is_classic(&self) -> bool {
        let nobody_says = || {
            self.instances
                .values()
                .all(|f| f.shown.as_ref().is_none_or(|s| s.id.is_empty()))
        };
        self.group.options.data_grace_ms == 0 || self.line.is_empty() && nobody_says()
    }

    fn is_over(&self) -> bool {
        self.held_ms >= self.group.options.data_grace_ms
    }

    pub(super) fn record(&self, address: &HostPort) -> Option<&'a Record> {
        crate::few::find(&self.group.lineage.servers, address)
    }

    /// What it shows on its present connection.
    pub(super) fn shown(&self, address: &HostPort) -> Option<&'a Shown> {
        self.server(address).shown
    }

    /// What a server is, and what it shows.
    #[must_use]
    pub fn server(&self, address: &HostPort) -> &Server<'a> {
        let known = self.servers.iter().find(|(other, _)| *other == address);
        known.map_or(&UNREAD, |(_, server)| server)
    }

    pub(super) fn members(&self) -> impl Iterator<Item = &'a HostPort> + use<'a> {
        self.group.servers()
    }

    pub(super) fn others<'b>(
        &'b self,
        than: &'b HostPort,
    ) -> impl Iterator<Item = &'a HostPort> + use<'a, 'b> {
        self.members().filter(move |other| *other != than)
    }

    pub(super) fn priority(&self, address: &HostPort) -> u32 {
        self.instances.get(address).map_or(100, |f| f.priority)
    }

    /// Y, as seen from X.
    #[must_use]
    pub fn relation(&self, x: &HostPort, y: &HostPort) -> Relation {
        let (of, to) = (self.server(x), self.server(y));
        let relation = relation(of, x, to, &self.line, self.idle_s(x, y));
        let has_own = matches!(
            relation,
            Relation::Ahead { .. } | Relation::Diverged { .. } | Relation::Kin | Relation::Reborn
        );
        match has_own && self.is_given_up(y) && !self.is_given_up(x) {
            true => Relation::Contains,
            false => relation,
        }
    }

    /// Whether a server has all up to a place.
    pub(super) fn has(&self, server: &Server<'_>, place: &Position) -> bool {
        let own = server.position();
        let excess = own.and_then(|own| self.line.excess(place, own, server.owns_its_id()));
        excess.is_some_and(|e| e.is_exact && are_pings(e.bytes, RECORD_AGE_S))
    }

    /// Bytes that `x` lacks of what `y` has; `None` = nobody can say.
    #[must_use]
    pub fn lack(&self, x: &HostPort, y: &HostPort) -> Option<u64> {
        match self.relation(x, y) {
            Relation::Ahead { bytes } | Relation::Diverged { bytes, .. } => bytes,
            Relation::Kin => {
                let (x, y) = (self.server(x), self.server(y));
                match (x.position(), y.position()) {
                    // Copies of a master whose id nobody has recorded yet.
                    (_, None) if same_id(x, y) => {
                        let offset = |server: &Server<'_>| server.shown.and_then(|s| s.offset).unwrap_or(0);
                        Some(offset(y).saturating_sub(offset(x)))
                    }
                    (_, None) => Some(0),
                    (None, Some(_)) => None,
                    (Some(own), Some(place)) => self
                        .line
                        .excess(place, own, x.owns_its_id())
                        .filter(|e| e.is_exact)
                        .map(|e| e.bytes),
                }
            }
            _ => Some(0),
        }
    }

    /// Whether X may be promoted.
    #[must_use]
    pub fn promote(&self, x: &HostPort, is_named: bool) -> (Promotion, PromoteRow) {
        promote(self.promote_case(x, is_named))
    }

    pub(super) fn promote_case(&self, x: &HostPort, is_named: bool) -> PromoteCase {
        let server = self.server(x);
        let others_hold_keys = self.others(x).any(|other| {
            let eligible = self.priority(other) > 0 || *other == self.group.address;
            let counts = !self.is_given_up(other) || self.is_given_up(x);
            let other = self.server(other);
            eligible && counts && (other.holds_keys() || other.has_received_since_its_count())
        });
        PromoteCase {
            is_read: server.standing != Standing::Unread,
            is_named,
            is_foreign: server.standing == Standing::Foreign,
            is_excluded: self.priority(x) == 0,
            is_classic: self.is_classic(),
            is_blank: matches!(server.standing, Standing::Blank(_)),
            others_hold_keys,
            missing_persists: self.missing_persists(x),
            is_witness: self.is_witness(x, server),
            contains_missing: self.contains_missing(x, server),
            is_from_disk: self.is_from_disk(x),
            is_over: self.is_over(),
            excluded_holds_more: self.excluded_with_more(x).next().is_some(),
        }
    }

    /// What becomes of the master, if it answers as another process than the one recorded, or as a replica; `None` = it does
    /// neither.
    #[must_use]
    pub fn returned(&self) -> Option<(Return, ReturnRow)> {
        let m = &self.group.address;
        let shown = self.shown(m)?;
        let record = self.record(m);
        let is_other = record.is_some_and(|r| !r.run_id.is_empty() && r.run_id != shown.run_id);
        if !is_other {
            return None;
        }
        let server = self.server(m);
        let stands = match &server.standing {
            Standing::Unread => MasterStands::Unread,
            Standing::Foreign => MasterStands::Foreign,
            Standing::Blank(_) => MasterStands::Blank,
            Standing::Kin { .. } if self.may_lack_the_end(m) => MasterStands::Behind,
            Standing::Kin { .. } => MasterStands::Kin,
            Standing::Sound(_) if self.is_complete(m, server) && !self.may_lack_the_end(m) => {
                MasterStands::Complete
            }
            Standing::Sound(_) => MasterStands::Behind,
        };
        // Against nothing a stranger is not given up: an operator may have put it there.
        let candidate = |x: &HostPort| {
            let may_be = matches!(self.promote(x, false).0, Promotion::Do { .. } | Promotion::Hold);
            may_be && self.server(x).holds_keys()
        };
        Some(returned(ReturnCase {
            is_classic: self.group.options.data_grace_ms == 0 || self.group.replicas.is_empty(),
            stands,
            says_replica: shown.role == ReportedRole::Replica && !self.follows_itself(),
            has_candidate: self
                .others(m)
                .any(|x| self.instances.get(x).is_some() && candidate(x)),
            other_holds_more: self.others(m).any(|y| self.holds_more(server, m, y)),
            missing_persists: self.missing_persists(m) || self.may_lack_the_end(m),
            is_over: self.is_over(),
            may_park: self.group.options.data_park,
        }))
    }

    /// The best of the servers in reach that hold more than the master came back with.
    pub(crate) fn better_than_master(&self) -> Option<&'a HostPort> {
        let m = &self.group.address;
        let better = self.others(m).filter(|y| self.holds_more(self.server(m), m, y));
        let better: Vec<&HostPort> = better.collect();
        better.iter().copied().min_by_key(|y| self.rank(y, &better).1)
    }

    fn is_complete(&self, m: &HostPort, server: &Server<'_>) -> bool {
        let own = self.record(m).and_then(|r| r.position.as_ref());
        let reachable = self.others(m).all(|y| {
            matches!(
                self.relation(m, y),
                Relation::Streaming
                    | Relation::Contains
                    | Relation::Blank
                    | Relation::Reborn
                    | Relation::Unread
                    | Relation::Foreign
                    | Relation::Kin
            )
        });
        let recorded = own.is_none_or(|own| self.has(server, own));
        reachable
            && recorded
            && self
                .missing(m)
                .all(|(a, r)| self.contains_record(m, server, a, r))
    }

    /// Whether `y` is to be master rather than `m`, which came back.
    pub(super) fn holds_more(&self, m_server: &Server<'_>, m: &HostPort, y: &HostPort) -> bool {
        let other = self.server(y);
        let is_counted = || self.is_deposed(y) && !self.was_not_awaited(y) && !self.holds_what_was_lost(m, y);
        // Who shows no key has nothing more, wherever its stream stands.
        if self.priority(y) == 0 || !other.holds_keys() || is_counted() {
            return false;
        }
        let blank = matches!(m_server.standing, Standing::Blank(_));
        match self.relation(m, y) {
            Relation::Ahead { .. } | Relation::Diverged { .. } | Relation::Kin
                if self.may_have_more(m, m_server, other) =>
            {
                false
            }
            // The group began anew, and what it has since is more.
            Relation::Ahead { bytes: None } if self.began_anew_with_more(m_server, other) => false,
            Relation::Ahead { .. } => true,
            Relation::Diverged { bytes, lacks } => bytes.is_some_and(|bytes| bytes > lacks),
            Relation::Kin if blank => other.holds_keys() && !self.is_ancient(y),
            Relation::Kin => {
                other
                    .position()
                    .is_some_and(|place| m_server.position().is_some() && !self.has(m_server, place))
                    || self.has_more_keys_than(y, m)
                    || self.appended_beyond_snapshot(y, m)
            }
            // It is about to copy what the master has; with the master's id it has done so, and its keys are the master's.
            Relation::Streaming if blank => other.holds_keys() && !same_id(m_server, other),
            _ => false,
        }
    }

    /// Whether two servers have nothing in common, and the master has more keys.
    fn began_anew_with_more(&self, m: &Server<'_>, y: &Server<'_>) -> bool {
        let (own, place) = (m.position(), y.position());
        let is_related = own
            .zip(place)
            .is_none_or(|(own, place)| self.line.excess(place, own, false).is_some());
        let keys = |server: &Server<'_>| server.shown.and_then(|shown| shown.keys);
        !is_related && keys(m).zip(keys(y)).is_some_and(|(m, y)| m > y)
    }

    /// Where nobody persists, the keys of a server that restarted are those of an old dump.
    fn is_ancient(&self, y: &HostPort) -> bool {
        let nobody_persists = self.group.lineage.servers.values().all(|r| !r.persists);
        let restarted = self
            .record(y)
            .zip(self.shown(y))
            .is_some_and(|(r, s)| r.run_id != s.run_id);
        nobody_persists && restarted
    }

    /// Whether the master answers as the process that was judged, or nothing was recorded yet.
    fn is_master_judged(&self) -> bool {
        let shown = self.shown(&self.group.address);
        let Some(shown) = shown.filter(|s| s.role == ReportedRole::Master && !s.is_loading) else {
            return false;
        };
        let record = self.record(&self.group.address);
        record.is_none_or(|r| r.run_id.is_empty() || r.run_id == shown.run_id)
    }

    /// Whether Y may be made a replica of the master.
    #[must_use]
    pub fn attach(&self, y: &HostPort) -> (Attachment, AttachRow) {
        let m = &self.group.address;
        let (master, server) = (self.server(m), self.server(y));
        let is_classic = self.is_classic();
        if is_classic {
            return attach(self.attach_as_ever(y));
        }
        // A replica is one of several copies; of those one keeps what the master has lost.
        let is_alone = self.priority(y) == 0 || server.shown.is_none_or(|s| s.role != ReportedRole::Replica);
        let is_kept = || is_alone || self.is_deposed(y) || self.keeps_it(m, y);
        let has_lost = is_kept() && self.holds_what_was_lost(m, y);
        let is_settled = self.instances.get(y).is_some_and(|f| self.is_up_to_date(f));
        let relation = match is_settled.then(|| self.relation(m, y)) {
            // It has more by the time that an order arrives.
            Some(Relation::Contains) if self.is_copying_one_by_hand(y) => Relation::Ahead { bytes: None },
            relation => relation.unwrap_or(Relation::Unread),
        };
        attach(AttachCase {
            is_named: false,
            relation,
            x_is_judged: self.is_master_judged(),
            x_is_blank: matches!(master.standing, Standing::Blank(_)) && !self.holds_truth(m),
            is_classic,
            is_ours: matches!(server.standing, Standing::Sound(_) | Standing::Kin { .. }),
            is_deposed: self.is_deposed(y) && !has_lost,
            is_sibling: self.is_sibling(y, server, relation) && !has_lost,
            was_taken: self.was_not_awaited(y) && !self.is_cache_again(y),
        })
    }

    /// Nobody shows what could be compared, or nobody wants to know: only strangers are left alone.
    fn attach_as_ever(&self, y: &HostPort) -> AttachCase {
        let kinship = self.instances.get(y).map_or(Kinship::Unknown, |f| f.kinship);
        AttachCase {
            is_named: false,
            relation: match kinship {
                Kinship::Unknown => Relation::Unread,
                Kinship::Foreign(_) => Relation::Foreign,
                Kinship::Ours => Relation::Kin,
            },
            x_is_judged: true,
            x_is_blank: false,
            is_classic: true,
            is_ours: true,
            is_deposed: false,
            is_sibling: false,
            was_taken: false,
        }
    }

    /// All sections were read since it has its present role: what came before says nothing about what it holds now.
    fn is_up_to_date(&self, facts: &InstanceFacts) -> bool {
        let shown = facts.shown.as_ref().filter(|_| facts.is_shown);
        let same =
            |r: &crate::instance::Report| shown.is_some_and(|s| s.role == r.role && s.all_at >= r.role_since);
        facts.report.as_ref().is_some_and(same)
    }

    /// Failovers that switched, the newest first.
    pub(super) fn switches(&self) -> impl Iterator<Item = &'a Plan> + use<'a> {
        let switched = |plan: &&Plan| matches!(plan.phase, Phase::Switched { .. });
        let open = self.group.plan.as_deref().filter(switched);
        let closed = self.group.history.iter().rev().filter(|c| c.outcome.switched());
        open.into_iter().chain(closed.map(|c| &c.plan))
    }

    /// The last failover that switched: the open one, or the newest closed one.
    pub(crate) fn last_switch(&self) -> Option<&'a Plan> {
        self.switches().next()
    }

    /// Whether a failover replaced it as the master, and it did not follow since.
    pub(crate) fn is_deposed(&self, y: &HostPort) -> bool {
        // Who followed since is recorded as a replica, also after it left the others again.
        let is_recorded = || self.record(y).is_none_or(|r| !r.in_sync && r.was_master);
        self.depositions(y).next().is_some()
            && is_recorded()
            && !self.was_by_hand(y)
            && !self.was_seen_following(y)
            && !self.has_followed_since(y)
            && !self.has_stepped_up(y)
            && !self.was_turned_after_restart(y)
    }

    /// Whether it answers as the process that the log remembers, or the log remembers none.
    #[must_use]
    pub fn is_recorded_process(&self, y: &HostPort) -> bool {
        let record = self.record(y);
        let same = |shown: &Shown| record.is_none_or(|r| r.run_id == shown.run_id);
        self.is_classic() || self.shown(y).is_some_and(same)
    }

    /// Whether a failover told it to be the master, went on without its answer, and it was not seen to follow since: it may have
    /// done so late.
    pub(super) fn was_ordered(&self, y: &HostPort) -> bool {
        let closed = self.group.history.iter().map(|closed| &closed.plan);
        let mut plans = self.group.plan.as_deref().into_iter().chain(closed);
        let was_given_up = plans.any(|plan| plan.may_have_ordered(y));
        was_given_up && self.record(y).is_none_or(|r| r.was_master)
    }

    fn is_sibling(&self, y: &HostPort, server: &Server<'_>, relation: Relation) -> bool {
        let Some(shown) = server.shown else {
            return false;
        };
        // It restarted and was made a master by hand before the log knew the new process: what it has beyond its fork was written. So it
        // was where nobody follows it: its offset stands still, and its keys do not.
        let has_own = matches!(
            relation,
            Relation::Ahead { bytes: Some(_) } | Relation::Diverged { .. }
        ) || shown.is_frozen();
        let restarted = self.record(y).is_some_and(|r| {
            let was_replica = || !r.was_master || self.has_followed_since(y);
            let was_written = has_own && shown.role == ReportedRole::Master && was_replica();
            !r.run_id.is_empty() && r.run_id != shown.run_id && !was_written && !shown.was_made_master()
        });
        let was_told = shown.role == ReportedRole::Replica || restarted || self.was_ordered(y);
        was_told
            && !self.was_by_hand(y)
            && !self.was_turned(y)
            && !self.was_turned_before_restart(y)
            && !self.has_copied_one_by_hand(y)
            && !self.is_copying_one_by_hand(y)
            || server.standing == Standing::Blank(Blankness::Reborn)
    }
}

#[cfg(test)]
#[path = "room_tests.rs"]
mod tests;
