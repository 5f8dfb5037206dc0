//! Explains why a master is not failed over, and forecasts what would happen if it died now.
//!
//! The explanation runs the real rules of [`crate::decide::quorum::open`]. If the master is down, it uses the actual observations.
//! Otherwise it uses a copy in which the master has just crashed.
//!
//! | Queried sentinel | Knows |
//! |---|---|
//! | One that monitors the master | Which replicas it sees as promotable |
//! | The Raft leader | Also what delays the failover right now |
//! | One that does not monitor the master | Only its peers' opinions |

use std::sync::Arc;

use sentinel_proto::EvidenceClass;
use sentinel_proto::types::{HostPort, MasterName, WallTime};

use super::server_notes::{ServerNote, refuses_login, server_notes};
use crate::commit::disabled::disabled_reason;
use crate::commit::{Group, Phase, Plan, Refusal, RefusalReason, Step};
use crate::decide::data::CrashDelay;
use crate::decide::data::early::crash_delay;
use crate::decide::data::lag::estimate_loss;
use crate::decide::groups::Delay;
use crate::decide::groups::GroupObservations;
use crate::decide::groups::GroupsCore;
use crate::decide::groups::candidates::SelectionRound;
use crate::decide::quorum::is_left_to_them;
use crate::decide::quorum::open::{self, REPORT_WAIT_MS, Sentinels};
use crate::model::durability::Blocker;
use crate::model::instance::{InstanceFacts, ReplicationLink, Report, ReportedRole};
use crate::observe::delegation::{is_counted, monitors_here};
use crate::time::MonoTime;

/// The state of a master.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// It answers, and no sentinel reports it down.
    Healthy,
    /// It answers, and takes no writes (`data-park`).
    Parked,
    /// It does not answer, or some sentinels report it down, but it is not ODOWN.
    Suspect,
    /// Objectively down.
    Down,
    /// A failover is under way.
    FailingOver,
}

/// What stands, or would stand, in the way of a failover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// This node knows no Raft leader.
    NoRaftLeader,
    /// Enough sentinels are connected, but the network or their disks keep them from committing.
    Infrastructure(crate::observe::infrastructure::Trouble),
    /// Too few of the sentinels that monitor the master are reachable for the ODOWN quorum.
    TooFewSentinels {
        /// The reachable sentinels, including this one if it monitors the master.
        present: u32,
        /// The configured `quorum`.
        odown_quorum: u32,
    },
    /// The master and all its known replicas refuse this sentinel's login, so it can neither find nor promote a replica.
    LoginRefused,
    /// The log knows no replica.
    NoReplica,
    /// The log knows no replica, because the master lists them under this address.
    MisnamedReplicas(HostPort),
    /// Under `durability sync`, all servers answer and none is proven to have every confirmed write.
    NoneProven(Blocker),
    /// A failover rule delays it.
    Delayed(Delay),
}

/// What would happen if the master died now, or what is about to happen if it is down.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Forecast {
    /// The server that would be promoted; `None` if there is none, or another sentinel would choose.
    pub target: Option<HostPort>,
    /// The estimated loss in bytes of the replication stream; `None` if unknown.
    pub loss_bytes: Option<u64>,
    /// Why each other replica would not be promoted.
    pub refused: Vec<Refusal>,
    /// The time to detect a master that hangs or is cut off.
    pub notice_ms: u64,
    /// The time to detect a master whose process has ended.
    pub crash_notice_ms: u64,
    /// Why that is `notice_ms` at present, in spite of `crash-down-after-milliseconds`.
    pub crash_delay: Option<CrashDelay>,
    /// The time from opening to switch in this master's last failover; `None` if it has had none.
    pub switch_ms: Option<u64>,
}

/// A master that leaves a probe unanswered for this long is not called healthy.
const SILENT_MS: u64 = 2_000;

/// A failover that has not switched the master after this long is reported as stalled.
const STALLED_MS: u64 = 5_000;

/// A failover that takes unusually long.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stall {
    /// The time since it was opened.
    pub age_ms: u64,
    /// The address of the failover leader, whose log has the servers' refusals.
    pub failover_leader: HostPort,
}

/// A master's state, and whether and how it would be failed over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explanation {
    /// The master's name.
    pub master: MasterName,
    /// The master's committed address.
    pub address: HostPort,
    /// The master's state.
    pub stage: Stage,
    /// The master could be told to pause writes. A hung master could not, although it counts as healthy until SDOWN.
    pub master_answers: bool,
    /// How many sentinels report it down.
    pub agreeing: u32,
    /// How many sentinels must agree.
    pub odown_quorum: u32,
    /// The most general obstacle to a failover, if any.
    pub obstacle: Option<Obstacle>,
    /// How much longer the obstacle lasts at most; `None` if it has no time limit.
    pub until_ms: Option<u64>,
    /// Set if the current failover has stalled.
    pub stall: Option<Stall>,
    /// The expected result of a failover.
    pub forecast: Forecast,
    /// Other problems that need an operator's attention.
    pub server_notes: Vec<ServerNote>,
    /// The replicas that do not answer, and are not in downtime.
    pub failing_replicas: Vec<HostPort>,
    /// The replicas whose link is not up, and that are not in downtime.
    pub unlinked_replicas: Vec<HostPort>,
    /// A linked replica that can be promoted, and has a better `replica-priority` than the healthy master.
    pub preferred: Option<HostPort>,
    /// The state of `durability sync`; `None` for an `async` master.
    pub sync_health: Option<crate::decide::quorum::sync::SyncHealth>,
    /// The states of `fence-isolated-master` and `trust-aof`, unless they are off.
    pub safeguards: Vec<crate::decide::quorum::safeguard::Safeguard>,
}

impl Obstacle {
    /// What the committed state alone puts in the way of a failover.
    #[must_use]
    pub fn committed(state: &crate::commit::State, group: &Group, wall: WallTime) -> Option<Self> {
        disabled_reason(state, &group.name)
            .map(Delay::NotEnabled)
            .or((!group.options.auto_failover).then_some(Delay::Manual))
            .or(group
                .downtime(&group.address, wall)
                .map(|_| Delay::MasterInDowntime))
            .map(Self::Delayed)
    }
}

impl Explanation {
    /// Whether the group would get a new master automatically if this one died now.
    #[must_use]
    pub fn can_fail_over(&self) -> bool {
        self.obstacle.is_none()
    }

    /// Makes a lost majority the obstacle, unless there is a more general one. Raft alone does not show the loss to a follower,
    /// because a leader without a majority still sends heartbeats at times.
    pub fn note_lost_majority(&mut self) {
        if !matches!(
            self.obstacle,
            Some(
                Obstacle::Delayed(
                    Delay::NotEnabled(_) | Delay::Manual | Delay::MasterInDowntime | Delay::RedisSentinels
                ) | Obstacle::Infrastructure(_)
            )
        ) {
            (self.obstacle, self.until_ms) = (Some(Obstacle::Delayed(Delay::NoMajority)), None);
        }
    }
}

impl GroupsCore {
    /// Explains one master; `None` if the name is unknown.
    #[must_use]
    pub fn explain(&self, name: &MasterName, now: MonoTime, wall: WallTime) -> Option<Explanation> {
        let group = self.state.groups.get(name)?;
        let observations = self.groups.get(name)?;
        let master = observations.instances.get(&group.address);
        let stage = match (&group.plan, observations.odown.since()) {
            (Some(plan), _) if !matches!(plan.phase, Phase::Switched { .. }) => Stage::FailingOver,
            (_, Some(_)) => Stage::Down,
            _ if observations.opinions.values().any(|(o, _)| o.down) => Stage::Suspect,
            _ if master.is_some_and(|facts| is_failing(facts, now)) => Stage::Suspect,
            _ if group.lineage.parked.is_some() => Stage::Parked,
            _ => Stage::Healthy,
        };
        let subject = match stage {
            Stage::Healthy | Stage::Parked | Stage::Suspect => &after_crash(group, observations, now),
            Stage::Down | Stage::FailingOver => observations,
        };
        let obstacle = match stage {
            Stage::FailingOver => self.cannot_commit(),
            _ => self.first_obstacle(group, observations, subject, now, wall),
        };
        let obstacle = obstacle.map(|obstacle| blame_login(obstacle, group, observations));
        let until_ms = obstacle
            .as_ref()
            .and_then(|o| self.remaining_ms(o, group, subject, (now, wall)));
        let mut forecast = forecast(group, subject, now, wall);
        if group.options.crash_down_after_ms > 0 && stage < Stage::Down && master.is_some() {
            let reports_since = MonoTime(now.0.saturating_sub(MAX_OFFSET_AGE_MS));
            forecast.crash_delay = crash_delay(&observations.view(group, now, wall), reports_since);
        }
        if forecast.crash_delay.is_some() {
            forecast.crash_notice_ms = forecast.notice_ms;
        }
        if matches!(obstacle, Some(Obstacle::NoneProven(_))) {
            forecast
                .refused
                .retain(|refusal| refusal.reason != RefusalReason::Awaiting);
        }
        Some(Explanation {
            master: name.clone(),
            address: group.address.clone(),
            stage,
            master_answers: master
                .is_some_and(|facts| facts.is_reachable(now, crate::deadlines::ANSWERING_MS)),
            agreeing: observations.odown.agreeing(),
            odown_quorum: group.options.odown_quorum,
            failing_replicas: replicas_in_service(group, observations, wall, |facts| is_failing(facts, now)),
            unlinked_replicas: replicas_in_service(group, observations, wall, is_unlinked),
            preferred: preferred(group, observations, &forecast).filter(|_| stage == Stage::Healthy),
            forecast,
            obstacle,
            until_ms,
            stall: self.stall(group, wall).filter(|_| stage == Stage::FailingOver),
            sync_health: crate::decide::quorum::sync::sync_health(
                &self.state,
                group,
                observations,
                now,
                wall,
            )
            .filter(|_| monitors_here(&self.state, self.me, name))
            .map(crate::decide::quorum::sync::SyncHealth::without_consequences),
            server_notes: server_notes(group, observations, now, wall),
            safeguards: match monitors_here(&self.state, self.me, name) {
                true => crate::decide::quorum::safeguard::safeguards(&self.state, group, observations, wall),
                false => Vec::new(),
            },
        })
    }

    fn stall(&self, group: &Group, wall: WallTime) -> Option<Stall> {
        let plan = group.plan.as_ref()?;
        let age_ms = wall.ms_since(plan.at(Step::Opened)?);
        let failover_leader = self.state.members.get(&plan.failover_leader)?.address.clone();
        (age_ms >= STALLED_MS).then_some(Stall {
            age_ms,
            failover_leader,
        })
    }

    /// Why the cluster cannot commit. Raft reports no majority during an election too, so the peer connections are used to tell
    /// an election from missing sentinels.
    fn cannot_commit(&self) -> Option<Obstacle> {
        let members = &self.state.members;
        let present = members
            .keys()
            .filter(|node| **node == self.me || self.connected.contains(node));
        let is_majority = |count: usize| count > members.len() / 2;
        let working = present
            .clone()
            .filter(|node| !self.infrastructure.stalled.contains(node))
            .count();
        let is_connected = is_majority(present.count());
        if is_connected
            && !(self.has_majority && is_majority(working))
            && let Some(trouble) = self.infrastructure.trouble(&self.state)
        {
            return Some(Obstacle::Infrastructure(trouble));
        }
        let is_election = self.raft_leader.is_none() && is_connected;
        match is_election {
            true => Some(Obstacle::NoRaftLeader),
            false => (!self.has_majority).then_some(Obstacle::Delayed(Delay::NoMajority)),
        }
    }

    /// The first obstacle, in the order in which the rules are applied.
    /// `subject` has the observations with the master down: the actual ones, or a copy with a simulated crash.
    fn first_obstacle(
        &self,
        group: &Group,
        observations: &GroupObservations,
        subject: &GroupObservations,
        now: MonoTime,
        wall: WallTime,
    ) -> Option<Obstacle> {
        let name = &group.name;
        // The infrastructure may be why failover was never enabled.
        let (trouble, uncommitted) = match self.cannot_commit() {
            trouble @ Some(Obstacle::Infrastructure(_)) => (trouble, None),
            other => (None, other),
        };
        if let Some(obstacle) = trouble
            .or_else(|| Obstacle::committed(&self.state, group, wall))
            .or_else(|| {
                is_left_to_them(self, group, now, wall).then_some(Obstacle::Delayed(Delay::RedisSentinels))
            })
            .or(uncommitted)
        {
            return Some(obstacle);
        }
        let odown_quorum = group.options.odown_quorum;
        let is_there = |node| node == self.me || self.connected.contains(&node);
        let monitors = self.state.members.keys().copied();
        let monitors =
            monitors.filter(|node| is_counted(&self.state, self.me, *node, name) && is_there(*node));
        let present = u32::try_from(monitors.count()).unwrap_or(u32::MAX);
        if present < odown_quorum && observations.odown.since().is_none() {
            return Some(Obstacle::TooFewSentinels {
                present,
                odown_quorum,
            });
        }
        if group.replicas.is_empty() {
            let misnamed = observations
                .listed
                .as_ref()
                .and_then(|(_, listing)| listing.misnamed.clone());
            return Some(misnamed.map_or(Obstacle::NoReplica, Obstacle::MisnamedReplicas));
        }
        let sentinels = Sentinels {
            state: &self.state,
            me: self.me,
            monitors: monitors_here(&self.state, self.me, name),
            connected: &self.connected,
            presence: self.presence,
            round_trip_ms: self.infrastructure.round_trip_ms,
        };
        // The Raft leader reports its actual delay. Other nodes run the same rules.
        let actual = observations
            .delay
            .clone()
            .filter(|_| observations.odown.since().is_some());
        let odown_since = subject.odown.since().unwrap_or(now);
        let derived = || open::decide(group, subject, &sentinels, odown_since, (now, wall)).err();
        Some(match actual.or_else(derived)? {
            Delay::Unproven(blocker)
                if crate::decide::quorum::sync::all_answer(
                    group,
                    &subject.view(group, now, wall),
                    &blocker,
                ) =>
            {
                Obstacle::NoneProven(blocker)
            }
            delay => Obstacle::Delayed(delay),
        })
    }

    /// The remaining milliseconds of a delay that has a time limit.
    fn remaining_ms(
        &self,
        obstacle: &Obstacle,
        group: &Group,
        observations: &GroupObservations,
        (now, wall): (MonoTime, WallTime),
    ) -> Option<u64> {
        let downtime_left = |server: &HostPort| {
            let downtime = group.downtime(server, wall)?;
            Some(downtime.until.0.saturating_sub(wall.0))
        };
        let Obstacle::Delayed(delay) = obstacle else {
            return None;
        };
        match delay {
            Delay::MasterInDowntime => downtime_left(&group.address),
            Delay::ReplicaInDowntime(replica) => downtime_left(replica),
            Delay::Backoff => observations.backoff.not_before().map(|at| at.ms_since(now)),
            Delay::Reports => Some(REPORT_WAIT_MS),
            Delay::Awaiting(_) | Delay::AwaitingElsewhere => {
                Some(group.options.data_grace_ms.saturating_sub(group.lineage.held_ms))
            }
            Delay::AnotherMaster(_) => {
                // `true` assumes that the second master has replicas, which gives the longest wait.
                let at = crate::observe::repair_delay::enabled_at(
                    group,
                    observations.config_since,
                    self.presence,
                    true,
                );
                at.map(|at| at.ms_since(now))
            }
            Delay::Witness(_)
            | Delay::Unproven(_)
            | Delay::NoGoodReplica
            | Delay::NoMajority
            | Delay::Manual
            | Delay::RedisSentinels
            | Delay::NotEnabled(_)
            | Delay::ServesAgain => None,
        }
    }
}

/// Whether a server has crashed or is silent, although `down-after-milliseconds` may not have passed.
fn is_failing(server: &InstanceFacts, now: MonoTime) -> bool {
    let limit_ms = SILENT_MS.saturating_add(server.round_trip_ms);
    server.sdown_since.is_some()
        || server.has_crashed()
        || server
            .silent_since
            .is_some_and(|since| now.ms_since(since) >= limit_ms)
}

/// A sentinel that no server lets in finds no replica to promote, whether or not there is one.
fn blame_login(obstacle: Obstacle, group: &Group, observations: &GroupObservations) -> Obstacle {
    let lacks_replica = matches!(
        obstacle,
        Obstacle::NoReplica | Obstacle::Delayed(Delay::NoGoodReplica)
    );
    let mut servers = group.replicas.keys().chain([&group.address]);
    match lacks_replica && servers.all(|server| refuses_login(observations, server)) {
        true => Obstacle::LoginRefused,
        false => obstacle,
    }
}

fn is_unlinked(replica: &InstanceFacts) -> bool {
    (replica.report.as_ref()).is_some_and(|report| report.link != ReplicationLink::Up)
}

/// The replicas that are not in downtime, and pass a test.
fn replicas_in_service(
    group: &Group,
    observations: &GroupObservations,
    wall: WallTime,
    passes: impl Fn(&InstanceFacts) -> bool,
) -> Vec<HostPort> {
    let is_listed = |replica: &&HostPort| {
        observations.instances.get(replica).is_some_and(&passes) && group.downtime(replica, wall).is_none()
    };
    group.replicas.keys().filter(is_listed).cloned().collect()
}

fn preferred(group: &Group, observations: &GroupObservations, forecast: &Forecast) -> Option<HostPort> {
    // A master with priority 0 was never meant to be one.
    let own = Some(observations.master_priority(group)?)
        .filter(|own| *own > 0)
        .unwrap_or(u32::MAX);
    let others = forecast
        .refused
        .iter()
        .filter(|refusal| refusal.reason == RefusalReason::RankedLower);
    let candidates = forecast
        .target
        .iter()
        .chain(others.map(|refusal| &refusal.replica));
    candidates
        .filter_map(|replica| observations.instances.get(replica))
        .filter(|facts| {
            facts.priority < own
                && facts
                    .report
                    .as_ref()
                    .is_some_and(|r| r.link == ReplicationLink::Up)
        })
        .min_by_key(|facts| facts.priority)
        .map(|facts| facts.address.clone())
}

/// The observations as they would be if the master had just crashed, and the replicas had reported that.
fn after_crash(group: &Group, observations: &GroupObservations, now: MonoTime) -> GroupObservations {
    let mut observations = observations.clone();
    // Backdate ODOWN, so that the waits for reports and final offsets are over.
    let wait_ms = REPORT_WAIT_MS.max(open::OFFSET_WAIT_MS) + open::report_delay_ms(&observations);
    observations
        .odown
        .assume_since(MonoTime(now.0.saturating_sub(wait_ms)));
    // Every sentinel has noticed the crash.
    for (_, (opinion, at)) in &mut observations.opinions {
        (opinion.down, opinion.class, opinion.class_age_ms) = (true, EvidenceClass::Refused, 0);
        *at = now;
        // Under `durability sync`, the others counted on the master to vouch for restarted replicas.
        if group.ledger.is_some() && observations.instances.get(&group.address).is_some() {
            opinion.promotable_replicas = 0;
        }
    }
    let stream = Stream::of(&observations, now);
    for (address, facts) in observations.instances.iter_mut() {
        if *address == group.address {
            facts.connected = false;
            facts.class = EvidenceClass::Refused;
            (facts.class_since, facts.refused_count) = (now, 1);
            facts.silent_since = facts.silent_since.or(Some(now));
            facts.sdown_since = facts.sdown_since.or(Some(now));
        } else {
            simulate_report(facts, &group.address, &stream, now);
        }
    }
    observations
}

/// The servers' recent offsets in the master's replication stream.
struct Stream {
    /// Each offset, with the time of its report.
    offsets: Vec<(MonoTime, u64)>,
    /// The highest offset of a replica. Anything beyond it may be lost with the master.
    received: u64,
}

impl Stream {
    fn of(observations: &GroupObservations, now: MonoTime) -> Self {
        let reports = || {
            observations
                .instances
                .values()
                .filter_map(|facts| facts.report.as_ref())
        };
        let is_recent = |r: &&Report| now.ms_since(r.offset_at) <= open::RECENT_REPORT_MS;
        let receives = |r: &&Report| r.link == ReplicationLink::Up;
        let is_in_stream = |r: &&Report| r.role == ReportedRole::Master || receives(r);
        let recent = reports().filter(is_recent).filter(is_in_stream);
        Self {
            offsets: recent.map(|r| (r.offset_at, r.offset)).collect(),
            received: reports().filter(receives).map(|r| r.offset).max().unwrap_or(0),
        }
    }

    /// Estimates a linked replica's current offset. Servers are probed at different times while clients write, so its lag is
    /// measured only against offsets that were reported before its own.
    fn reached(&self, report: &Report) -> u64 {
        let before = self.offsets.iter().filter(|(at, _)| *at <= report.offset_at);
        let known = before.map(|(_, offset)| *offset).max().unwrap_or(0);
        let lacks = known.saturating_sub(report.offset);
        self.received.saturating_sub(lacks).max(report.offset)
    }
}

/// Two periods of INFO.
const MAX_OFFSET_AGE_MS: u64 = 20_000;

/// Simulates a reachable replica's report after the crash. It would be fresh, as suspect groups are probed ten times a second.
fn simulate_report(facts: &mut InstanceFacts, master: &HostPort, stream: &Stream, now: MonoTime) {
    let is_there = facts.is_reachable(now, open::RECENT_REPORT_MS);
    let Some(report) = facts.report.as_mut().filter(|_| is_there) else {
        return;
    };
    if report.link == ReplicationLink::Up {
        report.offset = stream.reached(report);
        if report.follows.as_ref() == Some(master) {
            report.link = ReplicationLink::Down;
            report.link_down_ms = Some(0);
        }
    }
    // A healthy group's replica reports its offset at least every 10 s. One that does not would not after a crash either.
    if now.ms_since(report.offset_at) <= MAX_OFFSET_AGE_MS {
        (report.at, report.offset_at) = (now, now);
    }
    // Probes update the offset more often than INFO updates the snapshot.
    let offset = report.offset;
    if let Some(snapshot) = facts
        .snapshot
        .as_mut()
        .filter(|snapshot| snapshot.offset.is_some())
    {
        let snapshot = Arc::make_mut(snapshot);
        snapshot.offset = snapshot.offset.max(Some(offset));
    }
}

fn forecast(group: &Group, observations: &GroupObservations, now: MonoTime, wall: WallTime) -> Forecast {
    let mut selection = observations.choose(group, SelectionRound::now(now), (now, wall));
    // A committed choice overrides the forecast.
    if let Some(Plan {
        phase: Phase::Chosen { replica },
        refused,
        ..
    }) = group.plan.as_deref()
    {
        (selection.chosen, selection.refused) = (Some(replica.clone()), refused.clone());
    }
    let view = observations.view(group, now, wall);
    let lost = |target: &HostPort| estimate_loss(&view, &group.address, target);
    Forecast {
        loss_bytes: selection.chosen.as_ref().and_then(lost),
        target: selection.chosen,
        refused: selection.refused,
        notice_ms: group.options.down_after_ms,
        crash_notice_ms: match group.options.crash_down_after_ms {
            0 => group.options.down_after_ms,
            ms => ms
                .saturating_add(observations.round_trip_ms().saturating_mul(2))
                .min(group.options.down_after_ms),
        },
        crash_delay: None,
        switch_ms: view
            .switches()
            .next()
            .and_then(|plan| Some(plan.at(Step::Switched)?.ms_since(plan.at(Step::Opened)?))),
    }
}
