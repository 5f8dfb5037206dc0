//! Whether the server that answers at an address of a group belongs to it: addresses are given away again, and a foreign
//! database must be neither overwritten nor adopted (docs/CONFIGURATION.md, "Servers and sentinels of others").
//!
//! ```text
//! no keys, in a process that was warned of as somebody else's        foreign
//! nothing to lose (no keys), or nothing known of the group yet       ours
//! the same process as when it was a member                           ours
//! a replica in sync with the group's master                          ours
//! a replication id of the group (its own, or the one before)         ours
//! another history, replicas of others, another master it is in       foreign
//!   sync with
//! no sign at all: a server with an append-only file, or one that      ours if it follows one of the group, or may be the
//!   was written to after it started empty, has a new replication id   successor of the process that the log remembers
//! ```
//!
//! Redis keeps the replication id over a restart only in a snapshot (RDB), so the last row is common: see
//! [`crate::data::standing`]. That a configuration file has the same path proves nothing: it is every host's path.

use litemap::LiteMap;
use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::types::HostPort;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use crate::data::{GivenUp, Line, Record, Shown, Standing, Surroundings, standing};
use crate::instance::{ReplicationLink, Report};
use crate::names::{Names, Spelling};

/// What `master_replid2` says when there is none.
const NO_ID: char = '0';

/// What is known of a group's data and servers; part of the replicated state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// Replication ids that its masters had, and where each forked off.
    pub line: Line,
    /// Its servers as they were when last seen in sync.
    #[serde(with = "crate::few")]
    pub servers: LiteMap<HostPort, Record>,
    /// What an operator gave up last.
    pub given_up: Option<GivenUp>,
    /// For how long candidates have been held for the sake of what may come back, since the master was last there, in
    /// milliseconds.
    pub held_ms: u64,
    /// `run_id` of the master's process that is to be read-only, see [`crate::data::Return::Park`].
    pub parked: Option<SmolStr>,
}

impl Lineage {
    /// Whether this id was one of the group's.
    #[must_use]
    pub fn knows(&self, id: &str) -> bool {
        self.line.knows(id)
    }

    /// Whether this is the record of a master with which nobody was in sync, and that may have had no backlog. Who went on from another
    /// id has one for as long as it keeps the id that it got then.
    #[must_use]
    pub fn is_alone(&self, record: Option<&Record>) -> bool {
        let members = self.servers.values().filter(|other| other.in_sync);
        let went_on = |record: &Record| {
            record
                .position
                .as_ref()
                .is_some_and(|p| self.line.has_seen_fork(&p.id))
        };
        record.is_some_and(|r| r.in_sync && r.was_master && !went_on(r)) && members.count() == 1
    }

    /// The master was replaced: it is not waited for any more.
    pub fn depose(&mut self, address: &HostPort) {
        self.held_ms = 0;
        self.parked = None;
        if let Some(record) = self.servers.get_mut(address) {
            record.in_sync = false;
        }
    }

    /// It was told to be the master, and another one is chosen without its answer: it may become one late.
    pub fn may_be_master(&mut self, address: &HostPort) {
        if let Some(record) = self.servers.get_mut(address) {
            record.was_master = true;
        }
    }
}

/// What a process says about where its data comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    /// `run_id` of the process.
    pub run_id: SmolStr,
    /// `master_replid`; empty = not said.
    pub id: SmolStr,
    /// `master_replid2`; `None` = no other id before.
    pub former_id: Option<SmolStr>,
    /// `config_file`; empty when it was started without one.
    pub file: SmolStr,
    /// Replicas that are attached to it, if it is a master that should not be one.
    pub attached: Vec<HostPort>,
    /// Keys in all databases.
    pub keys: u64,
}

impl Origin {
    /// From a full INFO; `None` while the server is loading, or when the text names no role.
    #[must_use]
    pub fn of(info: &InstanceReport, should_be: ReportedRole) -> Option<Self> {
        let stray = info.role == Some(ReportedRole::Master) && should_be == ReportedRole::Replica;
        if info.role.is_none() || info.loading == Some(true) {
            return None;
        }
        Some(Self {
            run_id: info.run_id.clone().unwrap_or_default(),
            id: info.replid.clone().unwrap_or_default(),
            former_id: former(info),
            file: info.config_file.clone().unwrap_or_default(),
            attached: if stray { info.replicas.clone() } else { Vec::new() },
            // A server that does not count its keys may have some.
            keys: info.keys.unwrap_or(u64::MAX),
        })
    }

    /// From a later `INFO replication` of the same process.
    pub fn update(&mut self, info: &InstanceReport) {
        if let Some(id) = &info.replid {
            self.id.clone_from(id);
            self.former_id = former(info);
        }
    }
}

fn former(info: &InstanceReport) -> Option<SmolStr> {
    let id = info.replid2.clone()?;
    id.chars().any(|c| c != NO_ID).then_some(id)
}

/// How a server is foreign.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sign {
    /// Its data comes from a master that was never one of this group.
    OtherHistory,
    /// Replicas of others are attached to it.
    OtherReplicas,
    /// It is in sync with a master of others.
    OtherMaster,
    /// Nothing says that it was ever one of this group.
    NoHistory,
    /// It has no keys now, and this process had those of others.
    Emptied,
}

impl Sign {
    /// Text for the warning.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::OtherHistory => "its data comes from a master that was never one of this group",
            Self::OtherReplicas => "replicas that are not of this group are attached to it",
            Self::OtherMaster => "it replicates a master that is not of this group",
            Self::NoHistory => "nothing that it shows is of this group",
            Self::Emptied => "it is empty now, and held data of others before",
        }
    }
}

/// Whether a server belongs to the group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kinship {
    /// Nobody has looked at this process yet.
    Unknown,
    /// It does, or has nothing to lose.
    Ours,
    /// It does not: it must not be touched.
    Foreign(Sign),
}

/// What a judgement is based on.
#[derive(Debug)]
pub struct Evidence<'a> {
    /// What the process says.
    pub origin: &'a Origin,
    /// What it shows of its data.
    pub shown: Option<&'a Shown>,
    /// Its role, and whom it follows.
    pub report: Option<&'a Report>,
    /// This very process was seen as a member, or is in its place: a replica in sync with the master, whose data is the
    /// group's whatever its ids say.
    pub is_member: bool,
    /// This very process was warned of as somebody else's, in a replica's place.
    pub was_foreign: bool,
    /// What the log remembers of the server at this address.
    pub record: Option<&'a Record>,
    /// Addresses of the group.
    pub group: &'a [HostPort],
    /// Which other addresses are the same.
    pub names: &'a Names,
    /// What is known of the group.
    pub lineage: &'a Lineage,
}

/// The judgement. Total.
#[must_use]
pub fn judge(evidence: &Evidence<'_>) -> Kinship {
    let Evidence { origin, lineage, .. } = evidence;
    let ours = evidence.is_member
        || origin.keys == 0 && !evidence.was_foreign
        || lineage.line.is_empty()
        || lineage.knows(&origin.id)
        || origin.former_id.as_ref().is_some_and(|id| lineage.knows(id));
    if ours {
        return Kinship::Ours;
    }
    let follows = evidence.report.and_then(|r| r.follows.as_ref());
    let follows = follows.or(evidence.shown.and_then(Shown::followed));
    let is_attached = follows.is_some_and(|master| evidence.group.contains(master));
    if origin.keys == 0 {
        // Its clients go on writing to it, unless somebody has told it to follow one of the group.
        return if is_attached {
            Kinship::Ours
        } else {
            Kinship::Foreign(Sign::Emptied)
        };
    }
    if let Some(sign) = sign(evidence) {
        return Kinship::Foreign(sign);
    }
    let around = Surroundings {
        line: &lineage.line,
        record: evidence.record,
        is_attached,
        is_alone: lineage.is_alone(evidence.record),
        is_stranger: false,
        ages_ms: None,
    };
    match evidence.shown.map(|shown| standing(Some(shown), around)) {
        Some(Standing::Foreign) => Kinship::Foreign(Sign::NoHistory),
        Some(_) => Kinship::Ours,
        None => Kinship::Unknown,
    }
}

/// By what it shows that it belongs to others.
fn sign(evidence: &Evidence<'_>) -> Option<Sign> {
    // As long as a name was not looked up, its server is not called a stranger.
    let stranger = |address: &HostPort| evidence.names.spelling(address, evidence.group) == Spelling::New;
    let other_master = evidence
        .report
        .filter(|r| r.role == ReportedRole::Replica && r.link == ReplicationLink::Up)
        .and_then(|r| r.follows.as_ref());
    if other_master.is_some_and(stranger) {
        Some(Sign::OtherMaster)
    } else if evidence.origin.attached.iter().any(stranger) {
        Some(Sign::OtherReplicas)
    } else {
        // A replica that starts from an append-only file, and is promoted before it has copied anybody, had an id of its own up to
        // offset 0: nothing came under that.
        let place = evidence.shown.and_then(|shown| shown.former.as_ref());
        let is_used = place.is_none_or(|place| place.offset > 0);
        let former = evidence.origin.former_id.as_ref().filter(|_| is_used);
        former.map(|_| Sign::OtherHistory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::at;
    use crate::time::MonoTime;

    const GROUP: &str = "aaaa";

    fn origin() -> Origin {
        Origin {
            run_id: "r".into(),
            id: "ffff".into(),
            former_id: None,
            file: "/etc/other.conf".into(),
            attached: Vec::new(),
            keys: 7,
        }
    }

    fn report(follows: Option<HostPort>) -> Report {
        Report {
            role: if follows.is_some() {
                ReportedRole::Replica
            } else {
                ReportedRole::Master
            },
            role_since: MonoTime(0),
            follows,
            link: ReplicationLink::Up,
            link_down_ms: Some(0),
            received_after: None,
            last_io_s: None,
            last_io_at: MonoTime(0),
            offset: 0,
            offset_at: MonoTime(0),
            at: MonoTime(0),
        }
    }

    fn shown() -> Shown {
        let text = "run_id:r\nrole:master\nconfig_file:/etc/redis.conf\nexecutable:/bin/redis\naof_enabled:1\n\
            master_replid:ffff\nmaster_repl_offset:9\nrdb_last_load_keys_loaded:7\n# Keyspace\ndb0:keys=7,expires=0\n";
        Shown::of(&InstanceReport::parse(text), None, None, MonoTime(0)).unwrap()
    }

    fn record(keys: u64) -> Record {
        Record {
            in_sync: true,
            run_id: "before".into(),
            position: None,
            keys,
            persists: true,
            has_aof: true,
            was_master: false,
            config_file: "/etc/redis.conf".into(),
            executable: "/bin/redis".into(),
            seen: sentinel_proto::types::WallTime(1),
        }
    }

    fn judged(origin: &Origin, follows: Option<HostPort>, is_member: bool, ids: &[&str]) -> Kinship {
        judged_as(origin, follows, is_member, ids, None)
    }

    fn judged_as(
        origin: &Origin,
        follows: Option<HostPort>,
        is_member: bool,
        ids: &[&str],
        record: Option<&Record>,
    ) -> Kinship {
        let mut lineage = Lineage::default();
        for id in ids {
            lineage.line.enter(crate::data::Branch {
                id: (*id).into(),
                fork: None,
            });
        }
        judge(&Evidence {
            origin,
            shown: Some(&shown()),
            report: Some(&report(follows)),
            is_member,
            was_foreign: false,
            record,
            group: &[at(6379), at(6380)],
            names: &Names::default(),
            lineage: &lineage,
        })
    }

    #[test]
    fn each_row_of_the_table() {
        use Kinship::{Foreign, Ours};
        let edit = |change: fn(&mut Origin)| {
            let mut edited = origin();
            change(&mut edited);
            edited
        };
        let cases = [
            (origin(), None, Foreign(Sign::NoHistory)),
            (edit(|o| o.keys = 0), None, Ours),
            (edit(|o| o.id = GROUP.into()), None, Ours),
            (edit(|o| o.former_id = Some(GROUP.into())), None, Ours),
            (
                edit(|o| o.former_id = Some("bbbb".into())),
                None,
                Foreign(Sign::OtherHistory),
            ),
            (
                edit(|o| o.attached = vec![at(6380), at(1)]),
                None,
                Foreign(Sign::OtherReplicas),
            ),
            (origin(), Some(at(1)), Foreign(Sign::OtherMaster)),
            // Every host's configuration file has the same path.
            (
                edit(|o| o.file = "/etc/redis.conf".into()),
                None,
                Foreign(Sign::NoHistory),
            ),
            (origin(), Some(at(6380)), Ours),
        ];
        for (number, (origin, follows, expected)) in cases.into_iter().enumerate() {
            assert_eq!(
                judged(&origin, follows, false, &[GROUP]),
                expected,
                "case {number}"
            );
        }
    }

    #[test]
    fn a_known_process_and_a_group_without_history_are_never_foreign() {
        let stray = Some(at(1));
        assert_eq!(judged(&origin(), stray.clone(), true, &[GROUP]), Kinship::Ours);
        assert_eq!(judged(&origin(), stray, false, &[]), Kinship::Ours);
    }

    #[test]
    fn a_successor_of_the_process_that_the_log_remembers_is_of_the_group() {
        let judged = |keys, former: Option<&str>| {
            let mut origin = origin();
            origin.former_id = former.map(Into::into);
            judged_as(&origin, None, false, &[GROUP], Some(&record(keys)))
        };
        assert_eq!(judged(5, None), Kinship::Ours);
        assert_eq!(
            judged(50_000, None),
            Kinship::Foreign(Sign::NoHistory),
            "another database"
        );
        assert_eq!(judged(5, Some("bbbb")), Kinship::Foreign(Sign::OtherHistory));
    }

    #[test]
    fn a_server_that_loads_has_no_origin_yet() {
        let text = "run_id:a\nrole:master\nconfig_file:\nloading:1\nmaster_replid:ffff\nmaster_replid2:0000\n# Keyspace\n";
        let role = ReportedRole::Replica;
        assert_eq!(Origin::of(&InstanceReport::parse(text), role), None);
        let loaded = text.replace("loading:1", "loading:0") + "db0:keys=2,expires=0\n";
        let seen = Origin::of(&InstanceReport::parse(loaded), role).unwrap();
        assert_eq!((seen.former_id, seen.keys, seen.file.as_str()), (None, 2, ""));
    }
}
