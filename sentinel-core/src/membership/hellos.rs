//! Remembers the hellos (discovery messages on `__sentinel__:hello`) that this node has received from the monitored servers.
//!
//! An echo is one of this node's own hellos. It shows that the node would also receive those of other sentinels.

use std::collections::BTreeMap;

use litemap::LiteMap;
use sentinel_proto::hello::Hello;
use sentinel_proto::types::{HostPort, KeyHash, MasterName, SentinelId};

use super::types::Published;
use super::{ECHO_GAP_MS, HELLO_TTL_MS, RECENT_MS};
use crate::time::MonoTime;

/// The maximum number of senders that are remembered per master.
const MAX_SENDERS: usize = 64;
/// A refused `PUBLISH` is remembered for this long.
const REFUSED_MS: u64 = 5_000;

/// The last hello of one sender about one master.
#[derive(Debug, Clone)]
pub(super) struct Sender {
    pub(super) address: HostPort,
    pub(super) cluster_id: u64,
    /// Its cluster has enabled failover for the master.
    pub(super) is_enabled: bool,
    /// The hello arrived through a server of this group, and not through an unrelated one.
    pub(super) is_shared: bool,
    /// The value of `is_shared` for the previous hello.
    pub(super) was_shared: bool,
    pub(super) at: MonoTime,
}

/// An unbroken run of this node's own hellos.
#[derive(Debug, Clone, Copy)]
struct Echo {
    first: MonoTime,
    last: MonoTime,
}

#[derive(Debug, Default)]
pub(super) struct Hellos {
    senders: BTreeMap<MasterName, LiteMap<KeyHash, Sender>>,
    redis_sentinels: BTreeMap<MasterName, LiteMap<SentinelId, (Hello, MonoTime)>>,
    echoes: BTreeMap<MasterName, Echo>,
    /// When the group's servers last refused this node's `PUBLISH`, and their error.
    refused: BTreeMap<MasterName, (MonoTime, String)>,
}

impl Hellos {
    pub(super) fn record(&mut self, name: &MasterName, key: KeyHash, mut sender: Sender) {
        let senders = self.senders.entry(name.clone()).or_default();
        sender.was_shared = senders.get(&key).is_some_and(|last| last.is_shared);
        make_room(senders, &key, |sender| sender.at);
        senders.insert(key, sender);
    }

    pub(super) fn record_redis_sentinel(&mut self, name: MasterName, hello: Hello, now: MonoTime) {
        let senders = self.redis_sentinels.entry(name).or_default();
        make_room(senders, &hello.id, |(_, at)| *at);
        senders.insert(hello.id.clone(), (hello, now));
    }

    pub(super) fn record_echo(&mut self, name: &MasterName, now: MonoTime) {
        let unbroken = self
            .echoes
            .get(name)
            .filter(|echo| now.ms_since(echo.last) <= ECHO_GAP_MS);
        let first = unbroken.map_or(now, |echo| echo.first);
        self.echoes.insert(name.clone(), Echo { first, last: now });
    }

    pub(super) fn record_publish(&mut self, name: MasterName, result: Published, now: MonoTime) {
        match result {
            Published::Sent => self.refused.remove(&name),
            Published::Refused(why) => self.refused.insert(name, (now, why)),
        };
    }

    pub(super) fn expire(&mut self, now: MonoTime) {
        let is_fresh = |at: MonoTime| now.ms_since(at) < HELLO_TTL_MS;
        self.senders.retain(|_, senders| {
            senders.retain(|_, sender| is_fresh(sender.at));
            !senders.is_empty()
        });
        self.redis_sentinels.retain(|_, senders| {
            senders.retain(|_, (_, at)| is_fresh(*at));
            !senders.is_empty()
        });
        self.echoes.retain(|_, echo| is_fresh(echo.last));
        self.refused.retain(|_, (at, _)| now.ms_since(*at) < REFUSED_MS);
    }

    pub(super) fn senders(&self) -> impl Iterator<Item = (&MasterName, &KeyHash, &Sender)> {
        let all = self.senders.iter();
        all.flat_map(|(name, senders)| senders.iter().map(move |(key, sender)| (name, key, sender)))
    }

    fn senders_of(&self, name: &MasterName) -> impl Iterator<Item = &Sender> {
        self.senders.get(name).into_iter().flat_map(LiteMap::values)
    }

    pub(super) fn has_heard(&self, key: KeyHash, name: &MasterName, now: MonoTime) -> bool {
        let sender = self.senders.get(name).and_then(|senders| senders.get(&key));
        sender.is_some_and(|sender| now.ms_since(sender.at) < HELLO_TTL_MS)
    }

    /// The Redis Sentinels that monitor a master.
    pub(super) fn redis_sentinels(&self, name: &MasterName) -> BTreeMap<SentinelId, HostPort> {
        let senders = self.redis_sentinels.get(name).into_iter().flatten();
        senders
            .map(|(id, (hello, _))| (id.clone(), hello.address.clone()))
            .collect()
    }

    /// For each master that Redis Sentinels monitor, the lowest config epoch that one of them has.
    pub(super) fn redis_sentinel_epochs(&self) -> impl Iterator<Item = (&MasterName, u64)> {
        self.redis_sentinels.iter().filter_map(|(name, senders)| {
            Some((name, senders.values().map(|(hello, _)| hello.config_epoch).min()?))
        })
    }

    /// The error with which the group's servers refuse hellos.
    pub(super) fn refusal(&self, name: &MasterName) -> Option<&str> {
        self.refused.get(name).map(|(_, why)| why.as_str())
    }

    /// The members of clusters other than `own` that have just published about a master.
    pub(super) fn other_members(
        &self,
        name: &MasterName,
        own: u64,
        now: MonoTime,
    ) -> impl Iterator<Item = (&KeyHash, &Sender)> {
        let senders = self.senders.get(name).into_iter().flatten();
        senders.filter(move |(_, sender)| {
            now.ms_since(sender.at) < RECENT_MS && sender.is_shared && ![0, own].contains(&sender.cluster_id)
        })
    }

    /// Whether this cluster publishes on the group's servers. One hello may reach a reused address before its sender notices.
    pub(super) fn hears_cluster(&self, name: &MasterName, cluster_id: u64) -> bool {
        self.senders_of(name)
            .any(|sender| sender.cluster_id == cluster_id && sender.is_shared && sender.was_shared)
    }

    /// Whether any other sentinel, of either kind, has published about a master within this time.
    pub(super) fn hears_anybody(&self, name: &MasterName, within_ms: u64, now: MonoTime) -> bool {
        let redis_sentinels = self
            .redis_sentinels
            .get(name)
            .into_iter()
            .flatten()
            .map(|(_, (_, at))| *at);
        let mut all = self
            .senders_of(name)
            .map(|sender| sender.at)
            .chain(redis_sentinels);
        all.any(|at| now.ms_since(at) < within_ms)
    }

    /// When this node last received its own hello.
    pub(super) fn echoed_at(&self, name: &MasterName) -> Option<MonoTime> {
        self.echoes.get(name).map(|echo| echo.last)
    }

    /// Whether this node has received its own hello within this time.
    pub(super) fn echoed_within(&self, name: &MasterName, ms: u64, now: MonoTime) -> bool {
        self.echoed_at(name).is_some_and(|at| now.ms_since(at) < ms)
    }

    /// Whether this node has received its own hellos for this long, without a gap.
    pub(super) fn echoed_for(&self, name: &MasterName, ms: u64, now: MonoTime) -> bool {
        let echo = self
            .echoes
            .get(name)
            .filter(|echo| now.ms_since(echo.last) < ECHO_GAP_MS);
        echo.is_some_and(|echo| now.ms_since(echo.first) >= ms)
    }
}

/// Drops the oldest entry if the map is full and lacks `key`.
fn make_room<K: Ord + Clone, V>(map: &mut LiteMap<K, V>, key: &K, at: impl Fn(&V) -> MonoTime) {
    if map.len() < MAX_SENDERS || map.contains_key(key) {
        return;
    }
    if let Some(oldest) = map
        .iter()
        .min_by_key(|(_, value)| at(value))
        .map(|(key, _)| key.clone())
    {
        map.remove(&oldest);
    }
}
