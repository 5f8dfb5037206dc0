//! Schedules this node's hellos: the messages on `__sentinel__:hello` through which sentinels discover each other.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::hello::{ClusterHello, Hello};
use sentinel_proto::types::MasterName;

use super::knowledge::Knowledge;
use super::types::Effect;
use super::{HELLO_MS, HELLO_WHEN_ENABLED_MS, NO_LEADER_MS, TICK_MS};
use crate::time::MonoTime;

/// A starting node may have no connection to publish on, so it retries this often ...
const STARTUP_HELLO_MS: u64 = 200;
/// ... for this long.
const STARTUP_MS: u64 = 3_000;
/// Each master adds this much to a round of hellos. Receiving one costs as much as a probe, and at startup each is received repeatedly.
const MS_PER_MASTER: u64 = 2;

#[derive(Debug, Default)]
pub(super) struct Announcer {
    sent_at: BTreeMap<MasterName, MonoTime>,
    /// This node answers a hello from outside its cluster with a hello of its own. Per master, the times of the first and the latest
    /// such answer. A gap of `STARTUP_MS` starts a new series.
    answered_at: BTreeMap<MasterName, (MonoTime, MonoTime)>,
    /// The config epoch that was last announced to Redis Sentinels, and when.
    switches: BTreeMap<MasterName, (u64, MonoTime)>,
    /// When a round takes more than a second, the last master that had its turn.
    turn: Option<(MasterName, MonoTime)>,
}

impl Announcer {
    /// Publishes the hellos that are due.
    pub(super) fn tick(&mut self, known: &Knowledge, now: MonoTime, effects: &mut Vec<Effect>) {
        let monitored = known.monitored();
        match round_ms(known) > HELLO_MS {
            true => self.take_turns(known, &monitored, now, effects),
            false => effects.extend(
                monitored
                    .iter()
                    .filter_map(|name| self.publish(known, name, false, now)),
            ),
        }
        self.sent_at.retain(|name, _| monitored.contains(name));
        self.answered_at.retain(|name, _| monitored.contains(name));
        self.announce_switches(known, now, effects);
    }

    /// Redis Sentinels that remain during a migration learn of a switch only from a hello with a higher config epoch.
    fn announce_switches(&mut self, known: &Knowledge, now: MonoTime, effects: &mut Vec<Effect>) {
        let state = &known.raft.state;
        self.switches.retain(|_, (_, at)| now.ms_since(*at) < HELLO_MS);
        for (name, theirs) in known
            .hellos
            .redis_sentinel_epochs()
            .filter(|(name, _)| state.may_act(name))
        {
            let Some(group) = state.groups.get(name).filter(|group| group.config_epoch > theirs) else {
                continue;
            };
            if self
                .switches
                .get(name)
                .is_none_or(|(announced, _)| *announced != group.config_epoch)
            {
                self.switches.insert(name.clone(), (group.config_epoch, now));
                effects.push(Effect::AnnounceSwitch(Hello {
                    address: known.address.clone(),
                    id: known.local.myid.clone(),
                    current_epoch: state.current_epoch,
                    master_name: name.clone(),
                    master: group.address.clone(),
                    config_epoch: group.config_epoch,
                }));
            }
        }
    }

    /// Reacts to another sentinel's hello.
    pub(super) fn answer(
        &mut self,
        known: &Knowledge,
        hello: &ClusterHello,
        now: MonoTime,
    ) -> Option<Effect> {
        let name = &hello.master_name;
        let is_outsider = match known.raft.cluster_id {
            0 => known.peers.find(hello.key).is_none(),
            cluster_id => cluster_id != hello.cluster_id,
        };
        if !known.monitors(name) {
            return None;
        }
        if is_outsider {
            return self.publish(known, name, true, now);
        }
        // `EnableFailover` needs several members to receive their own hellos at once, so in long rounds they publish together.
        let round_ms = round_ms(known);
        let is_old = |at: &MonoTime| now.ms_since(*at) >= round_ms / 2;
        if hello.cluster_id != 0
            && !hello.enabled
            && round_ms > HELLO_MS
            && self.sent_at.get(name).is_none_or(is_old)
        {
            self.sent_at.remove(name);
            return self.publish(known, name, false, now);
        }
        None
    }

    /// Publishes the share of a round that corresponds to the time since the last call.
    fn take_turns(
        &mut self,
        known: &Knowledge,
        monitored: &BTreeSet<MasterName>,
        now: MonoTime,
        effects: &mut Vec<Effect>,
    ) {
        let turn = self.turn.clone();
        let passed_ms = turn.as_ref().map_or(TICK_MS, |(_, at)| now.ms_since(*at));
        let master_count = u64::try_from(monitored.len()).unwrap_or(u64::MAX);
        // Ticks are further apart once failover is enabled for all masters.
        let longest_ms = match known.raft.state.membership.enabled.len() >= monitored.len() {
            true => HELLO_WHEN_ENABLED_MS / 2,
            false => HELLO_MS,
        };
        let share = master_count
            .saturating_mul(passed_ms.min(longest_ms))
            .checked_div(round_ms(known));
        let limit =
            usize::try_from(share.unwrap_or(0)).map_or(usize::MAX, |n| n.saturating_add(effects.len()));
        let had_turn = |name: &&MasterName| turn.as_ref().is_some_and(|(last, _)| *name <= last);
        let next = monitored.iter().skip_while(had_turn);
        for name in next.chain(monitored.iter().take_while(had_turn)) {
            if effects.len() >= limit {
                break;
            }
            effects.extend(self.publish(known, name, false, now));
            self.turn = Some((name.clone(), now));
        }
    }

    /// The hello about one master, if it is due or answers a sentinel outside the cluster. `may_reply` means that such a sentinel's
    /// hello has just arrived.
    ///
    /// A hello normally goes to one replica, and to all replicas during discovery or as an answer. It also goes to the master if
    /// discovery has stalled: this node is still unjoined, or is still answering outsiders, after `STARTUP_MS`.
    fn publish(
        &mut self,
        known: &Knowledge,
        name: &MasterName,
        may_reply: bool,
        now: MonoTime,
    ) -> Option<Effect> {
        let is_older = |at: Option<&MonoTime>, ms| at.is_none_or(|at| now.ms_since(*at) >= ms);
        let is_due = interval_ms(known, name, now).is_some_and(|ms| is_older(self.sent_at.get(name), ms));
        let is_answer = may_reply && is_older(self.answered_at.get(name).map(|(_, last)| last), HELLO_MS);
        let mut is_discovery_stalled =
            known.raft.cluster_id == 0 && now.ms_since(known.started) >= STARTUP_MS;
        if is_answer {
            let series = self
                .answered_at
                .get(name)
                .filter(|(_, last)| now.ms_since(*last) < STARTUP_MS);
            let since = series.map_or(now, |(since, _)| *since);
            self.answered_at.insert(name.clone(), (since, now));
            is_discovery_stalled |= now.ms_since(since) >= STARTUP_MS;
        }
        if is_due {
            self.sent_at.insert(name.clone(), now);
        }
        (is_due || is_answer).then(|| Effect::Publish {
            hello: hello(known, name),
            master_as_fallback: known
                .raft
                .state
                .groups
                .get(name)
                .is_none_or(|group| group.plan.is_none()),
            on_all_replicas: is_answer || is_discovering(known, name, now),
            // Sentinels that do not find each other may know different replicas.
            on_master: is_discovery_stalled,
        })
    }
}

/// The time in which every master gets one hello during discovery.
pub(super) fn round_ms(known: &Knowledge) -> u64 {
    let master_count = known.raft.state.groups.len().max(known.local.monitors.len());
    u64::try_from(master_count)
        .unwrap_or(u64::MAX)
        .saturating_mul(MS_PER_MASTER)
        .max(HELLO_MS)
}

/// Whether this node may still have to find other sentinels of a master.
fn is_discovering(known: &Knowledge, name: &MasterName, now: MonoTime) -> bool {
    known.raft.cluster_id == 0 || !known.is_enabled(name) || known.leaderless_ms(now) >= NO_LEADER_MS
}

fn interval_ms(known: &Knowledge, name: &MasterName, now: MonoTime) -> Option<u64> {
    if !is_discovering(known, name, now) {
        return known.raft.leads.then_some(HELLO_WHEN_ENABLED_MS);
    }
    if now.ms_since(known.started) >= STARTUP_MS || known.hellos.echoed_at(name).is_some() {
        return Some(round_ms(known));
    }
    let master_count = u64::try_from(known.raft.state.groups.len()).unwrap_or(u64::MAX);
    Some(
        master_count
            .saturating_mul(MS_PER_MASTER)
            .clamp(STARTUP_HELLO_MS, HELLO_MS),
    )
}

fn hello(known: &Knowledge, name: &MasterName) -> ClusterHello {
    let group = known.raft.state.groups.get(name);
    ClusterHello {
        address: known.address.clone(),
        id: known.local.myid.clone(),
        key: known.local.key.fingerprint(),
        cluster_id: known.raft.cluster_id,
        rank: known.raft.rank,
        master_name: name.clone(),
        enabled: known.is_enabled(name),
        odown_quorum: group.map_or(0, |group| group.options.odown_quorum),
    }
}
