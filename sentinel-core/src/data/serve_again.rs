//! A committed master that says that it is a replica: its file said so when it started, or two servers follow each other.

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;

use super::promote::{PromoteCase, Promotion, promote};
use super::returned::Return;
use super::room::Room;
use super::server::Standing;

impl Room<'_> {
    /// Whether the master came back, is to stay, and certainly has all that a candidate has.
    pub(crate) fn is_back_with_all_of(&self, x: &HostPort) -> bool {
        let master = self.server(&self.group.address);
        matches!(self.returned(), Some((Return::Keep, _)))
            && matches!(&self.server(x).standing, Standing::Sound(place) if self.has(master, place))
    }

    /// Whether it is to be a master again, rather than `chosen` in its place: it holds more, or nobody else can be promoted.
    ///
    /// Not where an operator told the process that was judged to follow another master: that one is to be the next.
    #[must_use]
    pub fn is_to_serve_again(&self, chosen: Option<&HostPort>) -> bool {
        let master = &self.group.address;
        let server = self.server(master);
        let says_replica = server.shown.filter(|shown| shown.role == ReportedRole::Replica);
        let of = says_replica.and_then(|shown| shown.follows.as_ref());
        let Some(of) = of.filter(|of| *of != master && self.group.has_server(of)) else {
            return false;
        };
        if self.is_classic() {
            return false;
        }
        let follows_master = || {
            self.shown(of)
                .is_some_and(|shown| shown.role == ReportedRole::Master)
        };
        let is_moved = || self.is_recorded_process(master) && follows_master();
        match chosen {
            None => {
                // Its priority is about who becomes a master; it is one.
                let case = PromoteCase {
                    is_excluded: false,
                    ..self.promote_case(master, false)
                };
                // Who follows it would copy it at once; an order may just have closed the connections of its monitors.
                let is_late = |other: &HostPort| {
                    self.shown(other).is_none()
                        && self.priority(other) > 0
                        && self.is_late_with_more(other, master)
                };
                matches!(promote(case).0, Promotion::Do { .. }) && !self.others(master).any(is_late)
            }
            Some(other) => {
                server.holds_keys()
                    && !is_moved()
                    && self
                        .lack(other, master)
                        .is_some_and(|lacks| lacks > self.window())
            }
        }
    }
}
