//! Hellos: what was heard on the servers, and when to say one. The rules for the effect of a hello are in [`super`].

use std::collections::{BTreeMap, BTreeSet};

use litemap::LiteMap;
use sentinel_proto::hello::{GroupHello, Hello};
use sentinel_proto::types::{HostPort, KeyHash, MasterName, SentinelId};

use super::core::MembershipCore;
use super::types::{Effect, Published};
use super::{HEARD_MS, HELLO_MS, HELLO_SETTLED_MS, NO_LEADER_MS, NOW_MS, OWN_GAP_MS, OWN_MS, TICK_MS};
use crate::time::MonoTime;

/// Speakers about one name that are remembered; of more, the latest.
const MAX_SPEAKERS: usize = 64;
/// After the start of a node its first hello is tried so often ...
const HELLO_FIRST_MS: u64 = 200;
/// ... or less often where there are many names ...
const FIRST_MS_A_NAME: u64 = 2;
/// ... for so long.
const FIRST_MS: u64 = 3_000;
/// A refused PUBLISH is believed for so long; it is tried again each second.
const REFUSED_MS: u64 = 5_000;

/// A round of hellos about all names takes so long for each: one that is heard costs as much as a probe, and at a start each is heard six
/// times. With as many names as there may be, that is still less than [`REFUSED_MS`].
const ROUND_MS_A_NAME: u64 = 2;

/// One speaker about one name.
#[derive(Debug, Clone)]
pub(super) struct Speaker {
    pub(super) address: HostPort,
    pub(super) gid: u64,
    pub(super) at: MonoTime,
}

#[derive(Debug, Clone, Copy)]
struct OwnHello {
    first: MonoTime,
    last: MonoTime,
}

/// What was heard.
#[derive(Debug, Default)]
pub(super) struct Hearing {
    speakers: BTreeMap<MasterName, LiteMap<KeyHash, Speaker>>,
    classic: BTreeMap<MasterName, LiteMap<SentinelId, (HostPort, MonoTime)>>,
    own: BTreeMap<MasterName, OwnHello>,
    refused: BTreeMap<MasterName, (MonoTime, String)>,
    said: BTreeMap<MasterName, MonoTime>,
    answered: BTreeMap<MasterName, MonoTime>,
    /// Where a round takes longer than a second: the last name whose turn it was, and when.
    turn: Option<(MasterName, MonoTime)>,
}

impl Hearing {
    pub(super) fn classic(&mut self, name: MasterName, hello: Hello, now: MonoTime) {
        let of = self.classic.entry(name).or_default();
        make_room(of, &hello.id, |(_, at)| *at);
        of.insert(hello.id, (hello.address, now));
    }

    fn speaker(&mut self, name: &MasterName, key: KeyHash, speaker: Speaker) {
        let of = self.speakers.entry(name.clone()).or_default();
        make_room(of, &key, |s| s.at);
        of.insert(key, speaker);
    }

    pub(super) fn published(&mut self, name: MasterName, published: Published, now: MonoTime) {
        match published {
            Published::Sent => {
                self.refused.remove(&name);
            }
            Published::Refused(why) => {
                self.refused.insert(name, (now, why));
            }
        }
    }

    pub(super) fn forget(&mut self, now: MonoTime) {
        let fresh = |at: MonoTime| now.ms_since(at) < HEARD_MS;
        self.speakers.retain(|_, of| {
            of.retain(|_, s| fresh(s.at));
            !of.is_empty()
        });
        self.classic.retain(|_, of| {
            of.retain(|_, (_, at)| fresh(*at));
            !of.is_empty()
        });
        self.own.retain(|_, own| fresh(own.last));
        self.refused.retain(|_, (at, _)| now.ms_since(*at) < REFUSED_MS);
    }

    pub(super) fn speakers(&self) -> impl Iterator<Item = (&MasterName, &KeyHash, &Speaker)> {
        let all = self.speakers.iter();
        all.flat_map(|(name, of)| of.iter().map(move |(key, speaker)| (name, key, speaker)))
    }

    /// Whether that key was heard about this name.
    pub(super) fn has_heard(&self, key: KeyHash, name: &MasterName, now: MonoTime) -> bool {
        let heard = self.speakers.get(name).and_then(|of| of.get(&key));
        heard.is_some_and(|s| now.ms_since(s.at) < HEARD_MS)
    }

    /// Classic sentinels heard about a name.
    pub(super) fn classics(&self, name: &MasterName) -> BTreeMap<SentinelId, HostPort> {
        let of = self.classic.get(name).into_iter().flatten();
        of.map(|(id, (address, _))| (id.clone(), address.clone()))
            .collect()
    }

    /// Why the servers of a name refuse hellos.
    pub(super) fn refusal(&self, name: &MasterName) -> Option<&str> {
        self.refused.get(name).map(|(_, why)| why.as_str())
    }

    /// Another group was heard about a name a moment ago.
    pub(super) fn hears_group(&self, name: &MasterName, but: u64, now: MonoTime) -> bool {
        let mut now_heard = self.of(name).filter(|s| now.ms_since(s.at) < NOW_MS);
        now_heard.any(|s| s.gid != 0 && s.gid != but)
    }

    /// Anybody else, classic or not, was heard about a name within this time.
    pub(super) fn hears_anybody(&self, name: &MasterName, within_ms: u64, now: MonoTime) -> bool {
        let classic = self.classic.get(name).into_iter().flatten();
        let mut all = self.of(name).map(|s| s.at).chain(classic.map(|(_, (_, at))| *at));
        all.any(|at| now.ms_since(at) < within_ms)
    }

    fn of(&self, name: &MasterName) -> impl Iterator<Item = &Speaker> {
        self.speakers.get(name).into_iter().flat_map(LiteMap::values)
    }

    /// One's own hello came back within this time.
    pub(super) fn came_back(&self, name: &MasterName, within_ms: u64, now: MonoTime) -> bool {
        self.own
            .get(name)
            .is_some_and(|own| now.ms_since(own.last) < within_ms)
    }

    /// One's own hellos have been coming back for so long, without a gap.
    pub(super) fn keeps_coming_back(&self, name: &MasterName, for_ms: u64, now: MonoTime) -> bool {
        let own = self
            .own
            .get(name)
            .filter(|own| now.ms_since(own.last) < OWN_GAP_MS);
        own.is_some_and(|own| now.ms_since(own.first) >= for_ms)
    }
}

/// Forgets the oldest, if there are many and `key` is not among them.
fn make_room<K: Ord + Clone, V>(of: &mut LiteMap<K, V>, key: &K, at: impl Fn(&V) -> MonoTime) {
    if of.len() < MAX_SPEAKERS || of.contains_key(key) {
        return;
    }
    let oldest = of.iter().min_by_key(|(_, v)| at(v)).map(|(k, _)| k.clone());
    if let Some(oldest) = oldest {
        of.remove(&oldest);
    }
}

impl MembershipCore {
    pub(super) fn heard(
        &mut self,
        name: &MasterName,
        hello: GroupHello,
        now: MonoTime,
        effects: &mut Vec<Effect>,
    ) {
        if hello.master_name != *name {
            return;
        }
        if hello.key == self.own.key.fingerprint() {
            let gap = |own: &OwnHello| now.ms_since(own.last) > OWN_GAP_MS;
            let own = self.hearing.own.get(name).filter(|own| !gap(own));
            let first = own.map_or(now, |own| own.first);
            self.hearing
                .own
                .insert(name.clone(), OwnHello { first, last: now });
            return;
        }
        self.note_key(hello.key, now);
        let (key_hash, gid) = (hello.key, hello.gid);
        let speaker = Speaker {
            address: hello.address,
            gid,
            at: now,
        };
        self.hearing.speaker(name, key_hash, speaker);
        // Whoever is not of this group, or is as lone as this node and not met yet, is to hear of it soon.
        let unmet = !self.peers.keys().any(|k| k.fingerprint() == key_hash);
        let stranger = if self.raft.gid == 0 {
            unmet
        } else {
            gid != self.raft.gid
        };
        if stranger && self.watches(name) {
            // About this name alone: with many names there are as many hellos.
            self.say_hello(name, true, now, effects);
        } else if hello.gid != 0 && !hello.settled {
            self.join_in(name, now, effects);
        }
    }

    /// Settle needs several members that hear themselves at the same time. Where each name has its turn, that is the same for all.
    fn join_in(&mut self, name: &MasterName, now: MonoTime, effects: &mut Vec<Effect>) {
        let round_ms = self.round_ms();
        let is_old = |at: &MonoTime| now.ms_since(*at) >= round_ms / 2;
        if round_ms > HELLO_MS && self.hearing.said.get(name).is_none_or(is_old) && self.watches(name) {
            self.hearing.said.remove(name);
            self.say_hello(name, false, now, effects);
        }
    }

    /// Between two hellos about a name that is restless.
    pub(super) fn round_ms(&self) -> u64 {
        let names = self.raft.state.groups.len().max(self.own.watches.len());
        let names = u64::try_from(names).unwrap_or(u64::MAX);
        names.saturating_mul(ROUND_MS_A_NAME).max(HELLO_MS)
    }

    /// This node's hellos on a name come back, or complete peer lines stand for that where the servers refuse them.
    pub(super) fn hears_itself(&self, name: &MasterName, now: MonoTime) -> bool {
        self.hearing.keeps_coming_back(name, OWN_MS, now)
            || (self.own.alone && now.ms_since(self.started) >= OWN_GAP_MS)
            || (self.hearing.refusal(name).is_some() && self.expected_keys().is_some())
    }

    /// The hellos that are due.
    pub(super) fn say_hellos(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        let watched = self.watched();
        match self.round_ms() > HELLO_MS {
            true => self.say_in_turn(&watched, now, effects),
            false => watched
                .iter()
                .for_each(|name| self.say_hello(name, false, now, effects)),
        }
        self.hearing.said.retain(|name, _| watched.contains(name));
        self.hearing.answered.retain(|name, _| watched.contains(name));
    }

    /// No more of them than the time since the last ones is of a round.
    fn say_in_turn(&mut self, watched: &BTreeSet<MasterName>, now: MonoTime, effects: &mut Vec<Effect>) {
        let turn = self.hearing.turn.clone();
        let passed_ms = turn.as_ref().map_or(TICK_MS, |(_, at)| now.ms_since(*at));
        let names = u64::try_from(watched.len()).unwrap_or(u64::MAX);
        // Once all are settled, ticks may be further apart.
        let longest_ms = match self.raft.state.membership.settled.len() >= watched.len() {
            true => HELLO_SETTLED_MS / 2,
            false => HELLO_MS,
        };
        let share = names
            .saturating_mul(passed_ms.min(longest_ms))
            .checked_div(self.round_ms());
        let limit =
            usize::try_from(share.unwrap_or(0)).map_or(usize::MAX, |n| n.saturating_add(effects.len()));
        let had_turn = |name: &&MasterName| turn.as_ref().is_some_and(|(last, _)| *name <= last);
        let next = watched.iter().skip_while(had_turn);
        for name in next.chain(watched.iter().take_while(had_turn)) {
            if effects.len() >= limit {
                break;
            }
            self.say_hello(name, false, now, effects);
            self.hearing.turn = Some((name.clone(), now));
        }
    }

    /// The hello about one name, if it is due or somebody is to be answered.
    fn say_hello(&mut self, name: &MasterName, answers: bool, now: MonoTime, effects: &mut Vec<Effect>) {
        let since = |said: &BTreeMap<MasterName, MonoTime>| said.get(name).map(|at| now.ms_since(*at));
        let due = match self.hello_period(name, now) {
            Some(period) => since(&self.hearing.said).is_none_or(|ms| ms >= period),
            None => false,
        };
        let answer = answers && since(&self.hearing.answered).is_none_or(|ms| ms >= HELLO_MS);
        if !due && !answer {
            return;
        }
        if answer {
            self.hearing.answered.insert(name.clone(), now);
        }
        if due {
            self.hearing.said.insert(name.clone(), now);
        }
        let Some(hello) = self.hello(name) else { return };
        let group = self.raft.state.groups.get(name);
        let allow_master = group.is_none_or(|group| group.plan.is_none());
        effects.push(Effect::Publish {
            hello,
            allow_master,
            everywhere: answer || self.is_restless(name, now),
        });
    }

    /// Somebody may have to be met about this name.
    fn is_restless(&self, name: &MasterName, now: MonoTime) -> bool {
        let settled = self.raft.state.membership.settled.contains(name);
        let no_leader = self.leaderless_ms(now) >= NO_LEADER_MS;
        self.raft.gid == 0 || !settled || no_leader
    }

    fn hello_period(&self, name: &MasterName, now: MonoTime) -> Option<u64> {
        if self.is_restless(name, now) {
            // Right after the start there may be no connection to publish on yet.
            let began = now.ms_since(self.started) >= FIRST_MS || self.hearing.own.contains_key(name);
            // With hundreds of names that would be all that a starting node does.
            let names = u64::try_from(self.raft.state.groups.len()).unwrap_or(u64::MAX);
            let first = HELLO_FIRST_MS.max(names.saturating_mul(FIRST_MS_A_NAME));
            Some(if began {
                self.round_ms()
            } else {
                first.min(HELLO_MS)
            })
        } else {
            self.raft.leads.then_some(HELLO_SETTLED_MS)
        }
    }

    fn hello(&self, name: &MasterName) -> Option<GroupHello> {
        let group = self.raft.state.groups.get(name);
        Some(GroupHello {
            address: self.address.clone(),
            id: self.own.myid.clone(),
            key: self.own.key.fingerprint(),
            gid: self.raft.gid,
            rank: self.raft.rank,
            master_name: name.clone(),
            settled: self.raft.state.membership.settled.contains(name),
            odown_quorum: group.map_or(0, |group| group.options.odown_quorum),
        })
    }
}
