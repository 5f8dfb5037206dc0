//! What the state has for each master, shared with the states before it.
//!
//! Each entry of the log makes a new state, and at a start a thousand of them wait for the actors. With plain maps each had a copy of
//! all names, which was half of a sentinel's memory at its peak. Here a change copies one chunk, and the way to it.

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::ops::Index;

use immutable_chunkmap::map::Map;
use sentinel_proto::types::MasterName;
use serde::{Deserialize, Serialize};

/// Names in a chunk.
const CHUNK: usize = 32;

/// A map in the order of the names, with the methods of the standard one. A clone costs nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ByName<V: Clone>(Map<MasterName, V, CHUNK>);

impl<V: Clone> ByName<V> {
    /// `None` = no such name.
    pub fn get<Q: Ord + ?Sized>(&self, name: &Q) -> Option<&V>
    where
        MasterName: Borrow<Q>,
    {
        self.0.get(name)
    }

    /// No clone sees what is changed through it.
    pub fn get_mut(&mut self, name: &MasterName) -> Option<&mut V> {
        self.0.get_mut_cow(name)
    }

    /// Whether the name is known.
    #[must_use]
    pub fn contains_key(&self, name: &MasterName) -> bool {
        self.get(name).is_some()
    }

    /// Returns what it replaces.
    pub fn insert(&mut self, name: MasterName, value: V) -> Option<V> {
        self.0.insert_cow(name, value)
    }

    /// Returns what was there.
    pub fn remove(&mut self, name: &MasterName) -> Option<V> {
        self.0.remove_cow(name)
    }

    /// How many names.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// No name.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Names and values.
    pub fn iter(&self) -> impl Iterator<Item = (&MasterName, &V)> {
        self.0.into_iter()
    }

    /// The names.
    pub fn keys(&self) -> impl Iterator<Item = &MasterName> {
        self.iter().map(|(name, _)| name)
    }

    /// The values.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// The values, of which nothing is shared afterwards.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.0.iter_mut_cow().map(|(_, value)| value)
    }
}

impl<V: Clone> Default for ByName<V> {
    fn default() -> Self {
        Self(Map::new())
    }
}

impl<V: Clone> FromIterator<(MasterName, V)> for ByName<V> {
    fn from_iter<I: IntoIterator<Item = (MasterName, V)>>(all: I) -> Self {
        let mut map = Self::default();
        all.into_iter()
            .for_each(|(name, value)| drop(map.insert(name, value)));
        map
    }
}

/// For tests: panics for an unknown name.
impl<V: Clone> Index<&MasterName> for ByName<V> {
    type Output = V;

    fn index(&self, name: &MasterName) -> &V {
        self.0.index(name)
    }
}

/// A set of the same kind, stored like the standard one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "BTreeSet<MasterName>", into = "BTreeSet<MasterName>")]
pub struct NameSet(ByName<()>);

impl NameSet {
    /// Whether the name is in it.
    #[must_use]
    pub fn contains(&self, name: &MasterName) -> bool {
        self.0.contains_key(name)
    }

    /// Returns whether it is new.
    pub fn insert(&mut self, name: MasterName) -> bool {
        self.0.insert(name, ()).is_none()
    }

    /// How many names.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// No name.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The names.
    pub fn iter(&self) -> impl Iterator<Item = &MasterName> {
        self.0.keys()
    }

    /// Those that `other` lacks.
    pub fn difference<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a MasterName> {
        let mut others = other.iter().peekable();
        self.iter().filter(move |name| {
            while others.next_if(|other| other < name).is_some() {}
            others.next_if_eq(name).is_none()
        })
    }
}

impl FromIterator<MasterName> for NameSet {
    fn from_iter<I: IntoIterator<Item = MasterName>>(all: I) -> Self {
        Self(all.into_iter().map(|name| (name, ())).collect())
    }
}

impl From<BTreeSet<MasterName>> for NameSet {
    fn from(all: BTreeSet<MasterName>) -> Self {
        all.into_iter().collect()
    }
}

impl From<NameSet> for BTreeSet<MasterName> {
    fn from(all: NameSet) -> Self {
        all.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_version_stays_what_a_plain_map_was(steps in prop::collection::vec((0..4u8, 0..300u16), 0..900)) {
            let (mut shared, mut plain) = (ByName::default(), BTreeMap::new());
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
            for (shared, plain) in versions {
                prop_assert!(shared.iter().eq(&plain) && shared.len() == plain.len());
                prop_assert_eq!(shared, plain.into_iter().collect());
            }
        }
    }
}
