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
            facts.last,
            facts.committed,
            facts.config,
            facts.leads,
            facts.raft_leader,
            facts.state.membership.enabled,
            facts.state.membership.dissolved,
        ),
        Input::PeerConnected(met) => format!(
            "met {:?} at {} gid {:x}",
            met.key,
            met.address,
            met.statement.cluster_id >> 48
        ),
        Input::Stated(key, said) => {
            format!("stated {key:?} gid {:x} {:?}", said.cluster_id >> 48, said.group)
        }
        other => short(format!("{other:?}")),
    }
}

pub(crate) fn effect(effect: &Effect) -> String {
    match effect {
        Effect::Publish { hello, .. } => format!("publish {hello}"),
        Effect::Say(said) => format!(
            "say gid {:x} {:?} names {:?}",
            said.cluster_id >> 48,
            said.group,
            said.names
        ),
        other => short(format!("{other:?}")),
    }
}
