//! Decides when the Raft leader enables failover for a master (R4 and R13 in docs/dev/MEMBERSHIP.md).
//!
//! The connected members must reach the ODOWN quorum and be more than half of the master's known sentinels, and membership must be
//! stable. This keeps two clusters from managing the same master.
//!
//! An outsider is a sentinel of the master that is not in this cluster. A disturbance is anything that restarts the wait for
//! stability: a new Raft configuration, a joining sentinel, or a sign of another cluster.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::types::{HostPort, KeyHash, MasterName, NodeId};

use super::reports::{MasterReport, Reports};
use crate::commit::{Command, Expected, Group};
use crate::membership::admission::objection;
use crate::membership::knowledge::Knowledge;
use crate::membership::mutants::Mutant;
use crate::membership::output::Output;
use crate::membership::presence::Absences;
use crate::membership::reasons::Reason;
use crate::membership::types::{Dialled, Topic};
use crate::membership::{MAX_VOTERS, OUTSIDER_WAIT_MS};
use crate::observe::repair_delay::ABSENT_MS;
use crate::time::MonoTime;

/// Membership must be stable for this long.
const QUIET_MS: u64 = 3_000;
/// A configuration this new counts as a disturbance.
const NEW_CONFIG_MS: u64 = 200;

/// A second server that reports the master role.
#[derive(Debug)]
struct Rival {
    since: MonoTime,
    /// When an expected sentinel was last waited for.
    waited_at: MonoTime,
}

/// The waits that precede `EnableFailover`.
#[derive(Debug, Default)]
pub(super) struct EnableWaits {
    disturbed_at: BTreeMap<MasterName, MonoTime>,
    /// Per master, when outsiders were first and last noticed. A gap of `QUIET_MS` clears the entry.
    outsiders: BTreeMap<MasterName, (MonoTime, MonoTime)>,
    rivals: BTreeMap<MasterName, Rival>,
    /// Since when each connected member's file has been missing from the log.
    importing_since: BTreeMap<NodeId, MonoTime>,
}

impl EnableWaits {
    pub(super) fn step(
        &mut self,
        known: &Knowledge,
        absences: &Absences,
        reports: &Reports,
        out: &mut Output<'_>,
    ) {
        let (groups, now) = (&known.raft.state.groups, out.now);
        let is_waiting = |name: &MasterName| groups.contains_key(name) && !known.is_enabled(name);
        self.disturbed_at.retain(|name, _| is_waiting(name));
        self.outsiders
            .retain(|name, (_, last)| is_waiting(name) && now.ms_since(*last) < QUIET_MS);
        self.rivals.retain(|name, _| is_waiting(name));
        self.importing_since
            .retain(|node, _| reports.not_imported.contains(node));
        for node in &reports.not_imported {
            self.importing_since.entry(*node).or_insert(now);
        }
        for group in groups.values().filter(|group| !known.is_enabled(&group.name)) {
            let master = group.name.clone();
            match self.check(known, absences, group, reports, now) {
                Ok(()) => out.propose(
                    Topic::EnableFailover(master.clone()),
                    vec![Command::EnableFailover { master }],
                ),
                Err(reason) => drop(out.reasons.insert(Some(master), reason)),
            }
        }
    }

    fn check(
        &mut self,
        known: &Knowledge,
        absences: &Absences,
        group: &Group,
        reports: &Reports,
        now: MonoTime,
    ) -> Result<(), Reason> {
        let (raft, name, empty) = (&known.raft, &group.name, MasterReport::default());
        let report = reports.masters.get(name).unwrap_or(&empty);
        let quiet = self.check_quiet(known, name, report, reports, now);
        // Replaced sentinels remain as learners for a while, and must not keep an established cluster from adding a master.
        let is_retired = |node: &NodeId| {
            raft.enable_in_log && !raft.config.is_voter(*node) && absences.since(*node).is_some()
        };
        let members: BTreeSet<NodeId> = raft
            .state
            .monitoring_members(name)
            .filter(|node| !is_retired(node))
            .collect();
        let connected = &members & &reports.connected;
        check_odown_quorum(known, group.options.odown_quorum, &connected, report)?;
        let (expected, redis_sentinels) = (still_expected(known, name, report), report.redis_sentinels.len());
        let unreachable = known.addresses(members.difference(&connected));
        let outsiders = outsiders(known, name, unreachable.iter().chain(&expected), now);
        let all = members.len() + expected.len() + redis_sentinels + outsiders.len();
        if connected.len().saturating_mul(2) <= all {
            if !outsiders.is_empty() {
                return Err(quiet
                    .err()
                    .filter(|reason| *reason != Reason::AwaitingStability)
                    .unwrap_or(Reason::UnjoinedNode));
            }
            return Err(Reason::NoMajorityOfSentinels {
                connected: connected.len(),
                unreachable,
                expected,
                redis_sentinels,
            });
        }
        let is_importing = |node: &&NodeId| {
            self.importing_since
                .get(node)
                .is_some_and(|since| now.ms_since(*since) < ABSENT_MS)
        };
        let importing: Vec<&NodeId> = connected.iter().filter(is_importing).collect();
        if !importing.is_empty() && !known.mutants.has(Mutant::EnableUnread) {
            return Err(Reason::FilesNotImported(known.addresses(importing.into_iter())));
        }
        self.check_rival(known, group, expected, now)?;
        quiet
    }

    /// Waits for expected sentinels while two servers report the master role. Their files may name the other one, and after
    /// `EnableFailover` no file changes the master.
    fn check_rival(
        &mut self,
        known: &Knowledge,
        group: &Group,
        expected: Vec<HostPort>,
        now: MonoTime,
    ) -> Result<(), Reason> {
        let mut masters = known.reported_masters.get(&group.name).into_iter().flatten();
        let Some(address) =
            masters.find(|address| known.hostnames.same(&group.address, address) == Some(false))
        else {
            self.rivals.remove(&group.name);
            return Ok(());
        };
        let rival = self.rivals.entry(group.name.clone()).or_insert(Rival {
            since: now,
            waited_at: now,
        });
        if !expected.is_empty() && now.ms_since(rival.since) < ABSENT_MS {
            rival.waited_at = now;
            return Err(Reason::Rival {
                rival: address.clone(),
                expected,
            });
        }
        // The last sentinel to arrive needs a moment to propose its file.
        match now.ms_since(rival.waited_at) < QUIET_MS {
            true => Err(Reason::AwaitingStability),
            false => Ok(()),
        }
    }

    /// Membership must have been undisturbed for [`QUIET_MS`], or under R13 only at this moment. Outsiders that do not join count as
    /// absent after [`OUTSIDER_WAIT_MS`], but a cluster that has enabled failover is waited for as long as it is there.
    fn check_quiet(
        &mut self,
        known: &Knowledge,
        name: &MasterName,
        report: &MasterReport,
        reports: &Reports,
        now: MonoTime,
    ) -> Result<(), Reason> {
        let heeds_outsiders = !known.mutants.has(Mutant::EnableDeaf);
        let others = || {
            reports
                .clusters
                .iter()
                .filter_map(|other| Some((other.cluster_id, *other.masters.get(name)?)))
        };
        let manager = others()
            .find(|(_, is_enabled)| *is_enabled)
            .map(|(cluster_id, _)| cluster_id);
        let is_managed = heeds_outsiders && (report.hears_other_cluster || manager.is_some());
        let awaits_outsider = (report.has_outsider || others().next().is_some()) && {
            let (since, last) = self.outsiders.entry(name.clone()).or_insert((now, now));
            *last = now;
            now.ms_since(*since) < OUTSIDER_WAIT_MS - QUIET_MS
        };
        let is_sole_voter = known.raft.config.voters().len() == 1;
        let is_joining = report.has_newcomer || awaits_outsider;
        let is_disturbed = known.config_age_ms(now) < NEW_CONFIG_MS
            || is_managed
            || heeds_outsiders && (is_joining || is_sole_voter && report.hears_anybody);
        let disturbed_at = self.disturbed_at.entry(name.clone()).or_insert(now);
        if is_disturbed {
            *disturbed_at = now;
        }
        let other = others()
            .next()
            .filter(|_| heeds_outsiders && awaits_outsider)
            .map(|(cluster_id, _)| cluster_id);
        if is_managed || other.is_some() {
            Err(Reason::OtherCluster {
                cluster_id: manager.or(other),
            })
        } else if now.ms_since(*disturbed_at) >= QUIET_MS
            || reports.all_expected_connected && !report.has_newcomer && !report.has_outsider
        {
            Ok(())
        } else if is_joining {
            Err(Reason::UnjoinedNode)
        } else {
            Err(Reason::AwaitingStability)
        }
    }
}

/// The sentinels of a master that are outside this cluster, unless they are `counted` already as absent members or as expected.
/// Two clusters that hear each other can then not both have a majority.
fn outsiders<'a>(
    known: &Knowledge,
    name: &MasterName,
    counted: impl Iterator<Item = &'a HostPort>,
    now: MonoTime,
) -> BTreeSet<KeyHash> {
    let own = known.raft.cluster_id;
    let connected = known.trusted(now).filter(|(key, peer)| {
        let statement = &peer.statement;
        let is_refused =
            !known.raft.config.has(statement.raft_id) && objection(known, *key, peer, now).is_some();
        (statement.cluster_id != own || is_refused)
            && statement.masters.get(name).is_some_and(|about| about.monitored)
            && !known.is_other_deployment(statement, now)
    });
    let connected = connected.map(|(key, peer)| (key.fingerprint(), &peer.address));
    let heard = known.hellos.other_members(name, own, now);
    let mut all: BTreeMap<KeyHash, &HostPort> = heard
        .map(|(key, sender)| (*key, &sender.address))
        .chain(connected)
        .collect();
    for address in counted {
        let answers = |key: &KeyHash| matches!(known.peers.dialled(address), Some(Dialled::Key(found)) if found.fingerprint() == *key);
        all.retain(|key, at| !answers(key) && known.hostnames.same(at, address) != Some(true));
    }
    all.into_keys()
        .filter(|_| !known.mutants.has(Mutant::EnableDeaf))
        .collect()
}

/// As many members as the ODOWN quorum must receive their own hellos, and as many must vote.
fn check_odown_quorum(
    known: &Knowledge,
    odown_quorum: u32,
    connected: &BTreeSet<NodeId>,
    report: &MasterReport,
) -> Result<(), Reason> {
    let hears =
        |node: &&NodeId| report.hear_themselves.contains(node) || known.mutants.has(Mutant::EnableUnheard);
    let (have, needed) = (
        connected.iter().filter(hears).count(),
        usize::try_from(odown_quorum).unwrap_or(usize::MAX),
    );
    if have < needed {
        let without_echo = known.addresses(connected.iter().filter(|node| !hears(node)));
        return Err(match without_echo.is_empty() {
            true => Reason::TooFewSentinels { have, odown_quorum },
            false => Reason::HellosNotEchoed {
                without_echo,
                have,
                odown_quorum,
            },
        });
    }
    let voters = known.raft.config.voters().len();
    match voters < needed.min(MAX_VOTERS) {
        true => Err(Reason::TooFewVoters { voters, odown_quorum }),
        false => Ok(()),
    }
}

/// The expected sentinels that are neither members nor running as Redis Sentinels, so that none is counted twice.
fn still_expected(known: &Knowledge, name: &MasterName, report: &MasterReport) -> Vec<HostPort> {
    let is_redis_sentinel = |expected: &Expected| {
        report
            .redis_sentinels
            .iter()
            .any(|(id, address)| expected.matches(id, address))
    };
    let expected = known.raft.state.membership.expected_for(name);
    let missing = expected.filter(|expected| !known.has_arrived(expected) && !is_redis_sentinel(expected));
    missing.map(|expected| expected.address.clone()).collect()
}
