//! A copy-on-write map and set, keyed by master name, whose versions share unchanged chunks.
//!
//! Each log entry produces a new state, and at startup a thousand states can be queued for the actors. With plain maps, their
//! copies would take half of a sentinel's peak memory. Here a change copies only one chunk and the list of chunks.
//!
//! A library map would not do, because each state is also compared with the previous one. [`MasterMap::unshared`] skips the chunks
//! that two versions share. Comparing all masters for each entry would keep a node with 2000 masters from ever finishing startup.

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::ops::Index;
use std::sync::Arc;

use sentinel_proto::types::MasterName;
use serde::{Deserialize, Serialize};

/// The maximum number of entries in a chunk.
const CHUNK: usize = 64;

/// Sorted by name, and never empty.
type Chunk<V> = Arc<Vec<(MasterName, V)>>;

/// A sorted map with an interface like that of `BTreeMap`. Cloning takes constant time.
#[derive(Debug, Clone)]
pub struct MasterMap<V> {
    /// Each chunk with its first key.
    chunks: Arc<Vec<(MasterName, Chunk<V>)>>,
    len: usize,
}

impl<V: Clone> MasterMap<V> {
    /// The index of the chunk in which a name belongs.
    fn chunk_of<Q: Ord + ?Sized>(&self, name: &Q) -> usize
    where
        MasterName: Borrow<Q>,
    {
        let later = self.chunks.get(1..).unwrap_or_default();
        later.partition_point(|(first, _)| first.borrow() <= name)
    }

    /// The index of the name's chunk, and its index within that chunk.
    fn find<Q: Ord + ?Sized>(&self, name: &Q) -> Option<(usize, usize)>
    where
        MasterName: Borrow<Q>,
    {
        let number = self.chunk_of(name);
        let (_, chunk) = self.chunks.get(number)?;
        let slot = chunk.binary_search_by(|(other, _)| other.borrow().cmp(name));
        Some((number, slot.ok()?))
    }

    fn take_chunk(&mut self, number: usize) -> Vec<(MasterName, V)> {
        let chunks = Arc::make_mut(&mut self.chunks);
        let taken = (number < chunks.len()).then(|| chunks.remove(number));
        taken.map_or_else(Vec::new, |(_, chunk)| Arc::unwrap_or_clone(chunk))
    }

    /// Inserts a chunk, unless it is empty.
    fn put_chunk(&mut self, number: usize, mut entries: Vec<(MasterName, V)>) {
        if let Some(first) = entries.first().map(|(name, _)| name.clone()) {
            entries.shrink_to_fit();
            Arc::make_mut(&mut self.chunks).insert(number, (first, Arc::new(entries)));
        }
    }

    /// Returns the value for a name.
    pub fn get<Q: Ord + ?Sized>(&self, name: &Q) -> Option<&V>
    where
        MasterName: Borrow<Q>,
    {
        let (number, slot) = self.find(name)?;
        Some(&self.chunks.get(number)?.1.get(slot)?.1)
    }

    /// Returns the value for writing. Clones of the map are not affected.
    pub fn get_mut(&mut self, name: &MasterName) -> Option<&mut V> {
        let (number, slot) = self.find(name)?;
        let (_, chunk) = Arc::make_mut(&mut self.chunks).get_mut(number)?;
        Some(&mut Arc::make_mut(chunk).get_mut(slot)?.1)
    }

    /// Whether the name is known.
    #[must_use]
    pub fn contains_key(&self, name: &MasterName) -> bool {
        self.find(name).is_some()
    }

    /// Inserts a value, and returns the previous one.
    pub fn insert(&mut self, name: MasterName, value: V) -> Option<V> {
        if let Some(known) = self.get_mut(&name) {
            return Some(std::mem::replace(known, value));
        }
        self.len = self.len.saturating_add(1);
        let number = self.chunk_of(&name);
        let mut entries = self.take_chunk(number);
        entries.insert(entries.partition_point(|(other, _)| *other < name), (name, value));
        if entries.len() > CHUNK {
            self.put_chunk(number, entries.split_off(CHUNK / 2));
        }
        self.put_chunk(number, entries);
        None
    }

    /// Removes a name, and returns its value.
    pub fn remove(&mut self, name: &MasterName) -> Option<V> {
        let (number, slot) = self.find(name)?;
        self.len = self.len.saturating_sub(1);
        let mut entries = self.take_chunk(number);
        let (_, value) = entries.remove(slot);
        self.put_chunk(number, entries);
        Some(value)
    }

    /// The number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the map is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Iterates over the entries, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&MasterName, &V)> {
        entries(self.chunks.iter().map(|(_, chunk)| chunk))
    }

    /// The names.
    pub fn keys(&self) -> impl Iterator<Item = &MasterName> {
        self.iter().map(|(name, _)| name)
    }

    /// The values.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Iterates over the values for writing, which copies every shared chunk.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        let chunks = Arc::make_mut(&mut self.chunks).iter_mut();
        let entries = chunks.flat_map(|(_, chunk)| Arc::make_mut(chunk).iter_mut());
        entries.map(|(_, value)| value)
    }

    /// Iterates over the entries that may differ from `other`, each with its value there. For versions that are a few changes apart,
    /// this yields only a few chunks.
    pub fn unshared<'a, 'o>(
        &'a self,
        other: &'o Self,
    ) -> impl Iterator<Item = (&'a MasterName, &'a V, Option<&'o V>)> {
        let mut theirs = other.unshared_entries(self).peekable();
        self.unshared_entries(other).map(move |(name, value)| {
            while theirs.next_if(|(other, _)| *other < name).is_some() {}
            let same = theirs.next_if(|(other, _)| *other == name);
            (name, value, same.map(|(_, value)| value))
        })
    }

    fn unshared_entries<'a>(&'a self, other: &Self) -> impl Iterator<Item = (&'a MasterName, &'a V)> {
        let mut theirs = other.chunks.iter().peekable();
        entries(self.chunks.iter().filter_map(move |(first, chunk)| {
            let is_same = |(_, other): &&(MasterName, Chunk<V>)| Arc::ptr_eq(other, chunk);
            while theirs
                .next_if(|other| !is_same(other) && other.0 < *first)
                .is_some()
            {}
            theirs.next_if(is_same).is_none().then_some(chunk)
        }))
    }
}

fn entries<'a, V: 'a>(
    chunks: impl Iterator<Item = &'a Chunk<V>>,
) -> impl Iterator<Item = (&'a MasterName, &'a V)> {
    chunks.flat_map(|chunk| chunk.iter().map(|(name, value)| (name, value)))
}

impl<V> Default for MasterMap<V> {
    fn default() -> Self {
        Self {
            chunks: Arc::default(),
            len: 0,
        }
    }
}

impl<V: Clone + PartialEq> PartialEq for MasterMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.unshared(other).all(|(_, ours, theirs)| Some(ours) == theirs)
    }
}

impl<V: Clone + Eq> Eq for MasterMap<V> {}

impl<V: Clone> FromIterator<(MasterName, V)> for MasterMap<V> {
    fn from_iter<I: IntoIterator<Item = (MasterName, V)>>(all: I) -> Self {
        let mut map = Self::default();
        all.into_iter()
            .for_each(|(name, value)| drop(map.insert(name, value)));
        map
    }
}

/// For tests: panics for an unknown name.
impl<V: Clone> Index<&MasterName> for MasterMap<V> {
    type Output = V;

    fn index(&self, name: &MasterName) -> &V {
        &self.chunks[self.chunk_of(name)].1[self.find(name).map_or(usize::MAX, |(_, slot)| slot)].1
    }
}

/// A copy-on-write set of master names, serialized as a `BTreeSet`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "BTreeSet<MasterName>", into = "BTreeSet<MasterName>")]
pub struct MasterSet(MasterMap<()>);

impl MasterSet {
    /// Whether the set contains the name.
    #[must_use]
    pub fn contains(&self, name: &MasterName) -> bool {
        self.0.contains_key(name)
    }

    /// Inserts a name, and returns whether it was new.
    pub fn insert(&mut self, name: MasterName) -> bool {
        self.0.insert(name, ()).is_none()
    }

    /// The number of names.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The names.
    pub fn iter(&self) -> impl Iterator<Item = &MasterName> {
        self.0.keys()
    }

    /// Iterates over the names that `other` lacks.
    pub fn difference<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a MasterName> {
        let unshared = self.0.unshared(&other.0);
        unshared.filter_map(|(name, (), theirs)| theirs.is_none().then_some(name))
    }

    /// Iterates over the names that only one of the two sets has.
    pub fn symmetric_difference<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a MasterName> {
        self.difference(other).chain(other.difference(self))
    }
}

impl FromIterator<MasterName> for MasterSet {
    fn from_iter<I: IntoIterator<Item = MasterName>>(all: I) -> Self {
        Self(all.into_iter().map(|name| (name, ())).collect())
    }
}

impl From<BTreeSet<MasterName>> for MasterSet {
    fn from(all: BTreeSet<MasterName>) -> Self {
        all.into_iter().collect()
    }
}

impl From<MasterSet> for BTreeSet<MasterName> {
    fn from(all: MasterSet) -> Self {
        all.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn one_change_is_found_without_visiting_all_entries() {
        let name = |number: usize| MasterName::new(number.to_string()).unwrap();
        let before: MasterMap<usize> = (1..5_000).map(|number| (name(number), number)).collect();
        for number in [0, 1, 77, 999, 5_000] {
            let (mut more, mut fewer) = (before.clone(), before.clone());
            more.insert(name(number), 0);
            fewer.remove(&name(number));
            assert!(more.unshared(&before).any(|(_, value, _)| *value == 0));
            for after in [more, fewer] {
                assert!(after.unshared(&before).count() <= CHUNK + 1, "{number}");
                assert!(before.unshared(&after).count() <= CHUNK, "{number}");
            }
        }
    }

    proptest! {
        #[test]
        fn every_version_matches_a_btree_map(steps in prop::collection::vec((0..4u8, 0..300u16), 0..900)) {
            let (mut shared, mut plain) = (MasterMap::default(), BTreeMap::new());
            let mut versions = Vec::new();
            for (at, (what, number)) in steps.into_iter().enumerate() {
                let name = MasterName::new(number.to_string()).unwrap();
                let set = |value: &mut usize| std::mem::replace(value, at);
                match what {
                    0 => prop_assert_eq!(shared.remove(&name), plain.remove(&name)),
                    1 => prop_assert_eq!(shared.get_mut(&name).map(set), plain.get_mut(&name).map(set)),
                    _ => prop_assert_eq!(shared.insert(name.clone(), at), plain.insert(name, at)),
                }
                versions.extend((at % 17 == 0).then(|| (shared.clone(), plain.clone())));
            }
            for ((earlier, plain_earlier), (later, plain_later)) in versions.iter().zip(versions.iter().skip(1)) {
                let changed = later.unshared(earlier).filter(|(_, now, before)| Some(*now) != *before);
                let all = plain_later.iter().map(|(name, now)| (name, now, plain_earlier.get(name)));
                prop_assert!(changed.eq(all.filter(|(_, now, before)| Some(*now) != *before)));
            }
            for (shared, plain) in versions {
                prop_assert!(shared.iter().eq(&plain) && shared.len() == plain.len());
                prop_assert_eq!(shared, plain.into_iter().collect());
            }
        }
    }
}
