//! Fuzzes the protocol between sentinels: frame reassembly, frame decoding, including those of the handshake, and the Raft messages inside frames.
#![no_main]

use bytes::BytesMut;
use libfuzzer_sys::fuzz_target;
use raft_store::codec;
use raft_store::recode_rpc;
use sentinel_fuzz::{decode_all, offer_seeds, split_seed, within};
use sentinel_node::peers::{FrameDecoder, FrameError};
use sentinel_proto::peer::{
    ClusterStatement, FormerMembership, JoinAnswer, JoinRefusal, KnownCluster, LAST_PIECE_BIT, LeaveReason,
    Login, MasterStatement, Opinion, PEER_VERSION, PIECE_BIT, PeerBody, PeerFrame, PeerHello, Statement,
};
use sentinel_proto::{EvidenceClass, HostPort, MasterName, NodeId, PublicKey, SentinelId};

/// One seed for each sample frame, and one with all of them in a single stream.
fn seeds() -> Option<Vec<(&'static str, Vec<u8>)>> {
    let address = HostPort::new("10.0.0.1", 26379);
    let key = PublicKey([7; 32]);
    let master = MasterName::new("m").ok()?;
    let bodies = [
        (
            "hello",
            PeerBody::Hello(PeerHello {
                key,
                nonce: [8; 32],
                announce_host: Some("::1".into()),
                announce_port: 26379,
                dialed: Some(address.clone()),
                boot: 9,
            }),
        ),
        (
            "login",
            PeerBody::Login(Login {
                user: Some("u".into()),
                password: Some([4; 32]),
                masters: vec![[5; 32], [6; 32]],
            }),
        ),
        ("proof", PeerBody::Proof(vec![3; 64])),
        (
            "statement",
            PeerBody::Statement(Box::new(statement(&master, &address))),
        ),
        ("ping", PeerBody::Ping),
        (
            "opinions",
            PeerBody::Opinions(vec![Opinion {
                master: master.clone(),
                address: address.clone(),
                config_epoch: 3,
                down: true,
                class: EvidenceClass::Silent,
                class_age_ms: 1_000,
                refused_count: 2,
                silent_ms: Some(900),
                promotable_replicas: 2,
                flags: Default::default(),
            }]),
        ),
        // Encoded Raft messages (version, cluster ID, sender, body): a pre-vote, a forwarded read, and its reply.
        ("vote", PeerBody::Raft(vec![1, 5, 7, 2, 2, 7, 0, 0, 0])),
        ("read", PeerBody::Raft(vec![1, 5, 7, 6, 100])),
        ("reply", PeerBody::RaftReply(vec![1, 5, 0, 100])),
        ("join", PeerBody::Join { cluster_id: 5 }),
        (
            "answer",
            answer(JoinAnswer::Redirect {
                address: address.clone(),
                key: key.fingerprint(),
            }),
        ),
        (
            "refusal",
            answer(JoinAnswer::Refused(other_data(master, address))),
        ),
        ("goodbye", PeerBody::Goodbye("bye".into())),
    ];
    // The first byte of each input controls how it is split into chunks. See `split_seed`.
    let mut all = vec![9];
    let mut seeds = Vec::new();
    for (name, body) in bodies {
        let encoded = codec::encode_frame(&PeerFrame { id: 1, body }).ok()?;
        all.extend_from_slice(&in_pieces(&encoded, 20));
        let mut seed = vec![3];
        seed.extend_from_slice(&encoded);
        seeds.push((name, seed));
    }
    seeds.push(("all", all));
    Some(seeds)
}

fn answer(answer: JoinAnswer) -> PeerBody {
    PeerBody::JoinAnswer {
        cluster_id: 5,
        answer,
    }
}

fn other_data(name: MasterName, ours: HostPort) -> JoinRefusal {
    JoinRefusal::UnrelatedMaster {
        name,
        theirs: ours.clone(),
        ours,
    }
}

/// A statement, in which a sentinel describes its membership and masters to a peer, with most fields populated.
fn statement(master: &MasterName, address: &HostPort) -> Statement {
    let key = PublicKey([7; 32]).fingerprint();
    let name = MasterStatement {
        monitored: true,
        enabled: true,
        address: address.clone(),
        config_epoch: 3,
        replicas: [HostPort::new("10.0.0.2", 6379)].into(),
        is_master: true,
        hears_own_hellos: true,
        hears_other_cluster: false,
        hears_other_sentinels: true,
        knows_unjoined: false,
        redis_sentinels: [(SentinelId::from_bytes([8; 20]), address.clone())].into(),
    };
    let cluster = ClusterStatement {
        term: 4,
        last_log_id: (4, 17),
        config_index: 9,
        members: [NodeId(7), NodeId(8)].into(),
        is_leader: true,
        raft_leader: Some(address.clone()),
        raft_leader_key: Some(key),
        enable_in_log: true,
        dissolved: false,
        predecessors: vec![6],
        known_clusters: vec![KnownCluster {
            joinable: false,
            rank: 2,
            cluster_id: 6,
            masters: [(master.clone(), true)].into(),
        }],
    };
    Statement {
        version: PEER_VERSION,
        myid: SentinelId::from_bytes([7; 20]),
        raft_id: NodeId(7),
        cluster_id: 5,
        rank: 5,
        former_memberships: vec![FormerMembership {
            raft_id: NodeId(1),
            cluster_id: 2,
            why: LeaveReason::HalfFormed,
            others: vec![address.clone()],
        }],
        monitors_all: true,
        masters: [(master.clone(), name)].into(),
        cluster: Some(cluster),
        expected_keys: Some([key].into()),
        config_applied: true,
        vouched_keys: [(key, [master.clone()].into())].into(),
    }
}

/// serde preallocates up to a megabyte for each list, including nested ones, before it reads an element.
const RESERVE: usize = 4 * 1024 * 1024;

/// The frame in pieces of `size` bytes.
fn in_pieces(body: &[u8], size: usize) -> BytesMut {
    let mut wire = BytesMut::new();
    let count = body.chunks(size).count();
    for (index, piece) in body.chunks(size).enumerate() {
        let last_bit = if index + 1 == count { LAST_PIECE_BIT } else { 0 };
        wire.extend_from_slice(&(piece.len() as u32 | PIECE_BIT | last_bit).to_be_bytes());
        wire.extend_from_slice(piece);
    }
    wire
}

fn check(frame: &PeerFrame, seed: u8) {
    // Formatting the frame for the log must not panic.
    drop(format!("{frame:?}"));
    let body = codec::encode_frame(frame).expect("what was read can be written");
    let mut decoder = FrameDecoder::new();
    decoder.raise_limit();
    let mut wire = in_pieces(&body, 1 + usize::from(seed));
    assert_eq!(decoder.decode(&mut wire).expect("pieces").as_ref(), Some(frame));
    match &frame.body {
        PeerBody::Hello(hello) => assert_eq!(hello.key.fingerprint().to_string().len(), 32),
        PeerBody::Raft(bytes) | PeerBody::RaftReply(bytes) => rpc(bytes),
        _ => {}
    }
}

fn rpc(bytes: &[u8]) {
    if let Some(once) = within(400 * bytes.len() + RESERVE, || recode_rpc(bytes)) {
        assert_eq!(recode_rpc(&once), Some(once), "not the same after it was written");
    }
}

fuzz_target!(init: offer_seeds(seeds().unwrap_or_default()), |data: &[u8]| {
    let Some((seed, data)) = split_seed(data) else {
        return;
    };
    let decode = |seed| {
        let mut decoder = FrameDecoder::new();
        decoder.raise_limit();
        decode_all(data, seed, |input| decoder.decode(input))
    };
    let (frames, error) = within(400 * data.len() + RESERVE, || decode(0));
    let (same, same_error) = decode(seed);
    assert_eq!(same, frames, "cut with {seed}");
    assert_eq!(same_error.map(|e| e.to_string()), error.as_ref().map(FrameError::to_string));
    for frame in &frames {
        check(frame, seed);
    }
    // Also decode the raw input, so that the fuzzer need not find valid framing first.
    if let Ok(frame) = codec::decode_frame(data) {
        check(&frame, seed);
    }
    rpc(data);
});
