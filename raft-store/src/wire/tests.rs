//! Checks that the encoding matches release b786344. `b786344.txt` holds that release's bytes, one value per line in hexadecimal.

use openraft::raft::{TransferLeaderRequest, VoteRequest as RaftVoteRequest};
use sentinel_core::commit::Outcome;
use sentinel_proto::{MasterName, NodeId};
use serde::de::DeserializeOwned;

use super::*;
use crate::codec;
use crate::rpc::{Envelope, Proposed, Reply, Request};

/// The value encodes to the released bytes, and so does the value decoded from them.
fn check<T: Serialize + DeserializeOwned>(name: &str, value: T) -> T {
    let mut lines = include_str!("b786344.txt").lines();
    let hex = lines
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
        .unwrap();
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let released: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
    assert_eq!(codec::encode(&value).unwrap(), released, "{name}");
    let decoded = codec::decode(&released).unwrap();
    assert_eq!(codec::encode(&decoded).unwrap(), released, "{name}");
    decoded
}

fn id(index: u64) -> types::LogId {
    LogId {
        term: 300,
        node: 7,
        index,
    }
    .into()
}

fn elected() -> types::Vote {
    types::Vote::new_committed(300, 7)
}

fn candidate() -> types::Vote {
    types::Vote::new(301, u64::MAX)
}

fn command() -> Command {
    Command::MonitorByAll {
        master: MasterName::new("m").unwrap(),
    }
}

fn membership() -> types::Membership {
    types::Membership::new_with_defaults(vec![[7, 8].into(), [7, 9].into()], [10])
}

fn entries() -> Vec<types::Entry> {
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Normal(Logged(command())),
        EntryPayload::Membership(membership()),
    ];
    let entry = |(index, payload)| types::Entry {
        log_id: id(index),
        payload,
    };
    (5..).zip(payloads).map(entry).collect()
}

fn meta() -> types::SnapshotMeta {
    types::SnapshotMeta {
        last_log_id: Some(id(9)),
        last_membership: types::StoredMembership::new(Some(id(7)), membership()),
    }
}

fn vote_request(from: Option<types::Vote>) -> RaftVoteRequest<TypeConfig> {
    RaftVoteRequest {
        vote: candidate(),
        last_log_id: Some(id(7)),
        leadership_transfer_from: from,
    }
}

#[test]
fn stored_values_are_those_of_b786344() {
    assert_eq!(
        types::Vote::from(check("stored-vote", Vote::from(elected()))),
        elected()
    );
    assert_eq!(
        types::LogId::from(check("stored-log-id", LogId::from(id(4)))),
        id(4)
    );
    let stored: Vec<Entry> = check("stored-entries", entries().into_iter().map(Entry::from).collect());
    assert_eq!(
        stored.into_iter().map(types::Entry::from).collect::<Vec<_>>(),
        entries()
    );
    assert_eq!(
        types::SnapshotMeta::from(check("stored-snapshot-meta", SnapshotMeta::from(&meta()))),
        meta()
    );
}

#[test]
fn requests_are_those_of_b786344() {
    let append = AppendEntriesRequest::<TypeConfig> {
        vote: elected(),
        prev_log_id: Some(id(4)),
        entries: entries(),
        leader_commit: Some(id(3)),
    };
    let requests = [
        ("append", Request::Append(append.into())),
        ("vote", Request::Vote(vote_request(Some(elected())).into())),
        ("pre-vote", Request::PreVote(vote_request(None).into())),
        (
            "snapshot",
            Request::Snapshot {
                vote: elected().into(),
                meta: (&meta()).into(),
                state: vec![1, 255],
            },
        ),
        (
            "transfer",
            Request::Transfer(TransferLeaderRequest::new(elected(), 8, Some(id(7))).into()),
        ),
        (
            "propose",
            Request::Propose {
                command: command(),
                deadline_ms: 1440,
            },
        ),
        ("read-index", Request::ReadIndex { deadline_ms: 450 }),
        ("read-index-soon", Request::ReadIndexSoon { deadline_ms: 360 }),
        (
            "remove",
            Request::Remove {
                nodes: [NodeId(8)].into(),
                config_index: 7,
                deadline_ms: 900,
            },
        ),
        ("hears", Request::RecentlyHeard([NodeId(8)].into())),
        ("reverted", Request::Reverted),
    ];
    for (name, body) in requests {
        check(
            name,
            Envelope {
                cluster_id: 1,
                from: 7,
                body,
            },
        );
    }
}

#[test]
fn replies_are_those_of_b786344() {
    let changed = TransferLeaderError::VoteChanged {
        expected: elected(),
        actual: candidate(),
    };
    let unflushed = TransferLeaderError::LogNotFlushed {
        expected: Some(id(7)),
        actual: None,
    };
    let replies = [
        ("appended", Reply::Append(Appended::All)),
        (
            "appended-partly",
            Reply::Append(Appended::UpTo(Some(id(5).into()))),
        ),
        ("conflict", Reply::Append(Appended::Conflict)),
        (
            "higher-vote",
            Reply::Append(Appended::HigherVote(candidate().into())),
        ),
        (
            "voted",
            Reply::Vote(VoteResponse::new(candidate(), Some(id(7)), true).into()),
        ),
        ("installed", Reply::Snapshot(elected().into())),
        ("transferred", Reply::Transfer(Ok(()))),
        ("vote-changed", Reply::Transfer(Err(changed.into()))),
        ("log-not-flushed", Reply::Transfer(Err(unflushed.into()))),
        (
            "applied",
            Reply::Proposed(Proposed::Applied {
                index: 6,
                outcome: Outcome::Done,
            }),
        ),
        (
            "not-accepted",
            Reply::Proposed(Proposed::NotAccepted { raft_leader: Some(8) }),
        ),
        ("unknown", Reply::Proposed(Proposed::Unknown("x".into()))),
        ("index", Reply::ReadIndex(Ok(6))),
        ("refused", Reply::Refused("x".into())),
        ("removed", Reply::Removed(Ok(()))),
        ("heard", Reply::RecentlyHeard([NodeId(8)].into())),
    ];
    for (name, reply) in replies {
        check(name, reply);
    }
}

#[test]
fn a_transfer_overrides_only_the_lease_of_the_previous_term() {
    let from = |request, own| {
        VoteRequest::from(vote_request(request))
            .received(own)
            .leadership_transfer_from
    };
    assert_eq!(from(Some(elected()), elected()), Some(elected()));
    assert_eq!(from(Some(elected()), types::Vote::new_committed(301, 7)), None);
    assert_eq!(from(None, elected()), None);
}
