//! Formats the inputs and effects of the membership core for `--trace`.

use sentinel_core::membership::{Effect, Input};

fn short(text: String) -> String {
    text.chars().take(700).collect()
}

pub(crate) fn input(input: &Input) -> String {
    match input {
        // In traces, "gid" is the cluster ID and "settled" lists the masters with failover enabled.
        Input::Raft(facts) => format!(
            "raft id {:?} gid {:x} term {} last {:?} committed {} config {:?} leads {} leader {:?} settled {:?} dissolved {:?}",
            facts.raft_id,
            facts.cluster_id >> 48,
            facts.term,
            facts.last_entry,
            facts.committed,
            facts.config,
            facts.leads,
            facts.raft_leader,
            facts.state.membership.enabled,
            facts.state.membership.dissolved,
        ),
        Input::PeerConnected(peer) => format!(
            "met {:?} at {} gid {:x}",
            peer.key,
            peer.address,
            peer.statement.cluster_id >> 48
        ),
        Input::Statement(key, statement) => {
            format!(
                "stated {key:?} gid {:x} {:?}",
                statement.cluster_id >> 48,
                statement.cluster
            )
        }
        other => short(format!("{other:?}")),
    }
}

pub(crate) fn effect(effect: &Effect) -> String {
    match effect {
        Effect::Publish { hello, .. } => format!("publish {hello}"),
        Effect::SendStatement(statement) => format!(
            "say gid {:x} {:?} names {:?}",
            statement.cluster_id >> 48,
            statement.cluster,
            statement.masters
        ),
        other => short(format!("{other:?}")),
    }
}
