//! Whether the server that is about to be made a replica is still what it was when that was judged.
//!
//! Asked on the connection that carries the order, right before it, as with a promotion ([`super::fitness`]): a moment ago somebody
//! may have made it a master by hand, and clients may write to it.

use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::types::HostPort;
use smol_str::SmolStr;

use super::fitness::Unfit;
use super::work::Scene;
use crate::data::{Attachment, ChangeMark, Position, Shown, are_pings};
use crate::groups::GroupSoft;

/// What may have come since the look, if nobody writes: one PING more than between two looks.
const LOOKED_AT_S: u64 = 10;

/// What a server was that may be made a replica without a loss, or with one that is known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Judged {
    /// `run_id` of the process: another one in its place may be somebody else's.
    pub run_id: SmolStr,
    /// How far it was; `None` = whatever it is given until the order comes is the loss of a failover, or was given up.
    pub until: Option<Until>,
}

/// How far a server was that nobody wrote to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Until {
    /// Its stream.
    pub place: Position,
    /// How often it had been changed.
    pub change: Option<ChangeMark>,
}

/// What is to be looked at again before a server is told to follow; `None` = nobody knows what it was.
pub(super) fn judged(soft: &GroupSoft, scene: &Scene<'_>, server: &HostPort) -> Option<Judged> {
    let shown = soft.instances.get(server)?.shown.as_ref()?;
    let room = scene.room(soft);
    let is_master = shown.role == ReportedRole::Master;
    // One that follows another server by now can only be written to as a master by hand.
    let is_as_left = shown.follows.as_ref().is_none_or(|followed| followed == server);
    let is_counted =
        is_as_left && room.is_deposed(server) || is_master && room.attach(server).0 == Attachment::DoWithLoss;
    let may_be_written = room.is_classic() || room.is_given_up(server) || is_counted;
    (!shown.run_id.is_empty()).then(|| Judged {
        run_id: shown.run_id.clone(),
        until: Until::of(shown).filter(|_| !may_be_written),
    })
}

impl Judged {
    /// Judges what the server says now.
    ///
    /// # Errors
    /// Why it has to be looked at once more.
    pub fn judge(&self, now: &InstanceReport) -> Result<(), Unfit> {
        if now.run_id.as_ref().is_some_and(|run_id| *run_id != self.run_id) {
            return Err(Unfit::OtherProcess);
        }
        // What a replica gets, its master has.
        let is_master = now.role == Some(ReportedRole::Master);
        match &self.until {
            Some(until) if is_master && !until.holds(now) => Err(Unfit::Written),
            Some(until) if until.is_replaced(now) => Err(Unfit::OtherData),
            _ => Ok(()),
        }
    }
}

impl Until {
    fn of(shown: &Shown) -> Option<Self> {
        let (id, offset) = (shown.id.clone(), shown.offset?);
        (!id.is_empty()).then_some(Self {
            place: Position { id, offset },
            change: shown.change,
        })
    }

    /// Whether it has copied somebody since, or gone on with the stream of somebody, who is gone: it may have the last of that.
    fn is_replaced(&self, now: &InstanceReport) -> bool {
        let judged = Some(&self.place.id);
        let is_at_the_fork =
            now.replid2.as_ref() == judged && now.master_repl_offset < now.second_repl_offset;
        now.master_link_up == Some(false)
            && now.replid.is_some()
            && now.replid.as_ref() != judged
            && !is_at_the_fork
    }

    /// Whether a master was given nothing since.
    fn holds(&self, now: &InstanceReport) -> bool {
        let same_id = now.replid.as_ref().is_none_or(|id| *id == self.place.id);
        let offset = now
            .master_repl_offset
            .and_then(|offset| u64::try_from(offset).ok());
        let beyond = offset.map_or(0, |offset| offset.saturating_sub(self.place.offset));
        // Keys that expire move the offset, too.
        let is_unchanged = self.change.is_some() && self.change == ChangeMark::of(now);
        same_id && (is_unchanged || are_pings(beyond, LOOKED_AT_S))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(run_id: &str, role: &str, id: &str, offset: u64, changes: u64) -> InstanceReport {
        InstanceReport::parse(format!(
            "run_id:{run_id}\nrole:{role}\nmaster_replid:{id}\nmaster_repl_offset:{offset}\n\
             rdb_changes_since_last_save:{changes}\nrdb_last_save_time:5\n"
        ))
    }

    #[test]
    fn who_was_made_a_master_or_written_to_since_is_looked_at_again() {
        let until = Until {
            place: Position {
                id: "aaaa".into(),
                offset: 100,
            },
            change: Some(ChangeMark {
                changes: 7,
                saved_at: 5,
            }),
        };
        let cases = [
            (info("r", "slave", "bbbb", 900, 9), Ok(())),
            (info("r", "master", "aaaa", 114, 8), Ok(())),
            (info("r", "master", "aaaa", 900, 7), Ok(())),
            (info("r", "master", "aaaa", 150, 8), Err(Unfit::Written)),
            (info("r", "master", "bbbb", 100, 7), Err(Unfit::Written)),
            (info("s", "slave", "aaaa", 100, 7), Err(Unfit::OtherProcess)),
            (InstanceReport::default(), Ok(())),
        ];
        for (number, (now, expected)) in cases.into_iter().enumerate() {
            let judged = |until| Judged {
                run_id: "r".into(),
                until,
            };
            let is_other = expected == Err(Unfit::OtherProcess);
            assert_eq!(judged(Some(until.clone())).judge(&now), expected, "case {number}");
            assert_eq!(judged(None).judge(&now).is_err(), is_other, "case {number}");
        }
    }
}
