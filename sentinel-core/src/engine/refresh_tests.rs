use std::sync::Arc;

use sentinel_proto::{EvidenceClass, WallTime};

use super::*;
use crate::commit::{Command, apply};
use crate::decide::groups::GroupsInput;
use crate::engine::Engine;
use crate::fixture::{at, options, three_nodes};
use crate::model::instance::InstanceFacts;
use crate::observe::odown::OPINION_TTL_MS;

const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];

/// Two sentinels that monitor many masters.
struct Pair {
    cores: [Engine; 2],
    now: MonoTime,
    opinions_sent: usize,
    loses_opinions: bool,
    loses_digests: bool,
}

fn names() -> impl Iterator<Item = MasterName> {
    (0..20).map(|n| MasterName::new(format!("m{n}")).unwrap())
}

impl Pair {
    fn at_rest() -> Self {
        let (mut state, now) = (three_nodes(options()), MonoTime(1_000));
        for (index, master) in (10..).zip(names()) {
            let monitor = Command::Monitor {
                master,
                address: at(7),
                options: options(),
                at: WallTime(1),
            };
            let _ = apply(&mut state, index, &monitor);
        }
        let mut pair = Self {
            cores: NODES.map(|node| Engine::new(node, Arc::new(state.clone()), now)),
            now,
            opinions_sent: 0,
            loses_opinions: false,
            loses_digests: false,
        };
        for node in 0..2 {
            pair.send(node, GroupsInput::Peers([NODES[1 - node]].into()));
            names().for_each(|name| pair.see(node, name, EvidenceClass::Alive));
        }
        pair.pass(3);
        pair.opinions_sent = 0;
        pair
    }

    fn see(&mut self, node: usize, name: MasterName, class: EvidenceClass) {
        let mut facts = InstanceFacts::new(at(7), self.now);
        facts.class = class;
        facts.sdown_since = (class == EvidenceClass::Refused).then_some(self.now);
        self.send(node, GroupsInput::Instance(name, Arc::new(facts)));
    }

    fn send(&mut self, node: usize, input: GroupsInput) {
        let mut effects = Vec::new();
        self.cores[node].step(self.now, WallTime(self.now.0), input, &mut effects);
        for effect in effects {
            match effect {
                GroupsEffect::Broadcast(opinions) if !self.loses_opinions => {
                    self.opinions_sent += opinions.len();
                    self.send(1 - node, GroupsInput::Opinions(NODES[node], opinions));
                }
                GroupsEffect::Digest(digest) if !self.loses_digests => {
                    self.send(1 - node, GroupsInput::Digest(NODES[node], digest));
                }
                _ => {}
            }
        }
    }

    /// Advances time. Returns the lowest number of the first sentinel's opinions that were valid at the second.
    fn pass(&mut self, seconds: u64) -> usize {
        let mut fewest = usize::MAX;
        for _ in 0..seconds * 10 {
            self.now = self.now.plus(100);
            (0..2).for_each(|node| self.send(node, GroupsInput::Timer));
            fewest = fewest.min(self.heard().count());
        }
        fewest
    }

    fn heard(&self) -> impl Iterator<Item = &Opinion> {
        let heard = self.cores[1]
            .core
            .groups
            .values()
            .filter_map(|observations| observations.opinions.get(&NODES[0]));
        heard
            .filter(|(_, at)| self.now.ms_since(*at) <= OPINION_TTL_MS)
            .map(|(opinion, _)| opinion)
    }
}

#[test]
fn at_rest_no_opinion_is_sent_and_none_expires() {
    let mut pair = Pair::at_rest();
    assert_eq!((pair.pass(20), pair.opinions_sent), (20, 0));
    assert!(pair.heard().all(|opinion| opinion.class_age_ms == 23_000));
}

#[test]
fn a_lost_change_is_resent_before_anything_expires() {
    let mut pair = Pair::at_rest();
    pair.loses_opinions = true;
    pair.see(0, names().next().unwrap(), EvidenceClass::Loading);
    pair.loses_opinions = false;
    assert_eq!(pair.pass(1), 20);
    assert!(
        pair.heard()
            .any(|opinion| opinion.class == EvidenceClass::Loading)
    );
}

#[test]
fn a_peer_without_digests_receives_full_opinions() {
    let mut pair = Pair::at_rest();
    pair.loses_digests = true;
    assert_eq!(pair.pass(20), 20);
}

#[test]
fn a_digest_does_not_renew_a_down_opinion() {
    let mut pair = Pair::at_rest();
    pair.see(0, names().next().unwrap(), EvidenceClass::Refused);
    assert_eq!(pair.pass(10), 20);
    assert!(pair.heard().any(|opinion| opinion.down));
    pair.loses_opinions = true;
    pair.pass(4);
    assert!(!pair.heard().any(|opinion| opinion.down));
}

#[test]
fn startup_with_hundreds_of_masters_is_throttled_until_nine_in_ten_are_enabled() {
    let mut state = three_nodes(options());
    let name = |n: u64| MasterName::new(format!("m{n}")).unwrap();
    let conditions = |state: &crate::commit::State, is_overloaded| {
        let core = Engine::new(NODES[0], Arc::new(state.clone()), MonoTime(1));
        core.conditions(crate::observe::monitor::Periods::default(), is_overloaded)
    };
    assert!(conditions(&state, true).is_throttled && !conditions(&state, false).has_many_groups);
    for n in 10..510 {
        let monitor = Command::Monitor {
            master: name(n),
            address: at(7),
            options: options(),
            at: WallTime(1),
        };
        let _ = apply(&mut state, n, &monitor);
    }
    for (enabled, is_throttled) in [(440, true), (460, false)] {
        Arc::make_mut(&mut state.membership).enabled = (10..10 + enabled).map(name).collect();
        let conditions = conditions(&state, false);
        assert!(conditions.has_many_groups);
        assert_eq!(conditions.is_throttled, is_throttled, "{enabled}");
        assert_eq!(conditions.sends_hellos_everywhere(), !is_throttled);
    }
}
