//! Decides which peers to dial and which to disconnect, and resends this node's statement (its self-description) when that changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::peer::{JoinAnswer, JoinRefusal, Statement};
use sentinel_proto::types::{HostPort, PublicKey};

use super::join_request::JoinRequest;
use super::knowledge::Knowledge;
use super::types::Effect;
use crate::time::MonoTime;

/// An untrusted peer may stay connected for this long, because its hello may be on its way.
const UNTRUSTED_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(super) struct Connections {
    targets: BTreeSet<HostPort>,
    statement: Option<Arc<Statement>>,
    /// The untrusted peers for which `Effect::Close` has been issued already.
    closing: BTreeSet<PublicKey>,
}

impl Connections {
    pub(super) fn update(
        &mut self,
        known: &Knowledge,
        request: &JoinRequest,
        statement: Statement,
        now: MonoTime,
        effects: &mut Vec<Effect>,
    ) {
        let targets = targets(known, request, now);
        if targets != self.targets {
            self.targets.clone_from(&targets);
            effects.push(Effect::Dial(targets));
        }
        if self.statement.as_deref() != Some(&statement) {
            let statement = Arc::new(statement);
            self.statement = Some(Arc::clone(&statement));
            effects.push(Effect::SendStatement(statement));
        }
        self.close_untrusted(known, now, effects);
    }

    pub(super) fn closed(&mut self, key: &PublicKey) {
        self.closing.remove(key);
    }

    fn close_untrusted(&mut self, known: &Knowledge, now: MonoTime, effects: &mut Vec<Effect>) {
        let overdue = known.peers.iter().filter(|(key, peer)| {
            now.ms_since(peer.since) >= UNTRUSTED_MS && !known.is_trusted(*key, peer, now)
        });
        let overdue: BTreeSet<PublicKey> = overdue.map(|(key, _)| key).collect();
        for key in overdue.difference(&self.closing) {
            let mut why = JoinRefusal::Untrusted;
            if known.raft.state.membership.banned_keys.contains(key) {
                // It may still consider itself a member.
                why = JoinRefusal::Removed;
                effects.push(Effect::AnswerJoin(
                    *key,
                    known.raft.cluster_id,
                    JoinAnswer::Refused(why.clone()),
                ));
            }
            effects.push(Effect::Close(*key, why.to_string()));
        }
        self.closing = overdue;
    }
}

fn targets(known: &Knowledge, request: &JoinRequest, now: MonoTime) -> BTreeSet<HostPort> {
    let raft = &known.raft;
    let heard = known.hellos.senders().map(|(_, _, sender)| &sender.address);
    let members = raft
        .state
        .members
        .iter()
        .filter(|(node, _)| **node != raft.raft_id);
    let former = raft.left.iter().flat_map(|left| &left.others);
    let leaders = known
        .peers
        .statements()
        .filter_map(|statement| statement.cluster.as_ref()?.raft_leader.as_ref());
    // Trusted peers are dialled back, which shows at which address each one answers.
    let trusted = known.trusted(now).map(|(_, peer)| &peer.address);
    let all = heard
        .chain(members.map(|(_, member)| &member.address))
        .chain(former)
        .chain(leaders)
        .chain(trusted);
    let all = all.chain(request.contacts(raft.has_log, now)).cloned();
    all.chain(known.expected_addresses())
        .filter(|address| *address != known.address)
        .collect()
}
