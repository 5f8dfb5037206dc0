//! Provides serde for a small `LiteMap`, which is encoded like any other map. Decoding goes through a `BTreeMap`, so
//! an untrusted length from a file or peer allocates no memory.

use std::collections::BTreeMap;

use litemap::LiteMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub(crate) fn serialize<K: Serialize, V: Serialize, S: Serializer>(
    map: &LiteMap<K, V>,
    to: S,
) -> Result<S::Ok, S::Error> {
    to.collect_map(map)
}

pub(crate) fn deserialize<'de, K, V, D>(from: D) -> Result<LiteMap<K, V>, D::Error>
where
    K: Deserialize<'de> + Ord,
    V: Deserialize<'de>,
    D: Deserializer<'de>,
{
    BTreeMap::<K, V>::deserialize(from).map(LiteMap::from_iter)
}
