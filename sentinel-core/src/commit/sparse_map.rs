//! A map for data that most groups do not have. Plain maps would push `Group` into the allocator's next size class.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A `BTreeMap` that takes the space of one pointer until it is first written. It is serialized as a plain map.
#[derive(Debug, Clone, Eq)]
#[expect(clippy::box_collection, reason = "the box is a third of the map's size")]
pub struct SparseMap<K: 'static, V: 'static>(Option<Box<BTreeMap<K, V>>>);

impl<K, V> Default for SparseMap<K, V> {
    fn default() -> Self {
        Self(None)
    }
}

impl<K, V> Deref for SparseMap<K, V> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &Self::Target {
        self.0.as_deref().unwrap_or(const { &BTreeMap::new() })
    }
}

impl<K, V> DerefMut for SparseMap<K, V> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        self.0.get_or_insert_default()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SparseMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<K: Serialize, V: Serialize> Serialize for SparseMap<K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(to)
    }
}

impl<'de, K: Deserialize<'de> + Ord, V: Deserialize<'de>> Deserialize<'de> for SparseMap<K, V> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Self(Some(Box::deserialize(from)?)))
    }
}
