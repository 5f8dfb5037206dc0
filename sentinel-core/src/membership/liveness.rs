//! Tracks which other sentinels are subjectively down: silent on all connections for `sdown_after_ms` while this process was running.

use std::collections::BTreeMap;

use sentinel_proto::types::NodeId;

use crate::time::MonoTime;

/// One peer's liveness.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerLiveness {
    /// Last sign of life; starts when the peer became known.
    pub last_ok: MonoTime,
    /// When the peer became subjectively down.
    pub sdown_since: Option<MonoTime>,
}

/// The liveness of all known peers.
#[derive(Debug, Default)]
pub struct Liveness {
    peers: BTreeMap<NodeId, PeerLiveness>,
    last_step: Option<MonoTime>,
    /// When this process last resumed from a stall. Earlier silence is no evidence.
    awake_since: MonoTime,
}

impl Liveness {
    /// Takes all peers, with the time that each was last heard if it is connected. Returns those that went down (`true`) or came back.
    pub fn step(
        &mut self,
        now: MonoTime,
        sdown_after_ms: u64,
        heard: &BTreeMap<NodeId, Option<MonoTime>>,
    ) -> Vec<(NodeId, bool)> {
        let stalled = |last: MonoTime| now.ms_since(last) >= sdown_after_ms / 2;
        if self.last_step.replace(now).is_some_and(stalled) {
            self.awake_since = now;
        }
        self.peers.retain(|node, _| heard.contains_key(node));
        let mut changes = Vec::new();
        for (node, heard) in heard {
            let peer = self.peers.entry(*node).or_insert(PeerLiveness {
                last_ok: now,
                sdown_since: None,
            });
            peer.last_ok = peer.last_ok.max(heard.unwrap_or(peer.last_ok));
            let silent_since = match peer.sdown_since {
                Some(_) => peer.last_ok,
                None => peer.last_ok.max(self.awake_since),
            };
            let down = now.ms_since(silent_since) >= sdown_after_ms;
            match (down, peer.sdown_since) {
                (true, None) => {
                    peer.sdown_since = Some(now);
                    changes.push((*node, true));
                }
                (false, Some(_)) => {
                    peer.sdown_since = None;
                    changes.push((*node, false));
                }
                _ => {}
            }
        }
        changes
    }

    /// One peer's liveness.
    #[must_use]
    pub fn get(&self, node: NodeId) -> Option<PeerLiveness> {
        self.peers.get(&node).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const N: NodeId = NodeId(2);

    fn heard(at: Option<u64>) -> BTreeMap<NodeId, Option<MonoTime>> {
        BTreeMap::from([(N, at.map(MonoTime))])
    }

    #[test]
    fn down_at_the_deadline_and_up_with_the_next_sign_of_life() {
        let mut l = Liveness::default();
        assert!(
            l.step(MonoTime(1000), 2000, &heard(None)).is_empty(),
            "known since now"
        );
        for at in [1900, 2000, 2900, 3499] {
            assert!(l.step(MonoTime(at), 2000, &heard(Some(1500))).is_empty());
        }
        assert_eq!(l.step(MonoTime(3500), 2000, &heard(None)), [(N, true)]);
        assert!(l.step(MonoTime(9000), 2000, &heard(None)).is_empty(), "said once");
        assert_eq!(l.get(N).unwrap().sdown_since, Some(MonoTime(3500)));
        assert_eq!(l.step(MonoTime(9001), 2000, &heard(Some(9001))), [(N, false)]);
    }

    #[test]
    fn a_local_stall_neither_sets_nor_clears_sdown() {
        let mut l = Liveness::default();
        l.step(MonoTime(1000), 2000, &heard(None));
        assert!(l.step(MonoTime(6000), 2000, &heard(None)).is_empty(), "stalled");
        assert!(l.step(MonoTime(6900), 2000, &heard(None)).is_empty());
        assert!(l.step(MonoTime(7800), 2000, &heard(None)).is_empty());
        assert_eq!(l.step(MonoTime(8000), 2000, &heard(None)), [(N, true)]);
        assert!(
            l.step(MonoTime(20_000), 2000, &heard(None)).is_empty(),
            "still down"
        );
    }

    #[test]
    fn a_forgotten_peer_leaves_nothing_behind() {
        let mut l = Liveness::default();
        l.step(MonoTime(0), 10, &heard(None));
        l.step(MonoTime(100), 10, &heard(None));
        assert!(l.step(MonoTime(200), 10, &BTreeMap::new()).is_empty());
        assert_eq!(l.get(N), None);
        assert!(l.step(MonoTime(300), 10, &heard(None)).is_empty(), "a new life");
    }
}
