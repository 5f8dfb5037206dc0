//! Checks with random requests that dispatch never panics and that every reply encodes as valid RESP.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use sentinel_core::commit::{Attribution, Command, GroupOptions, State, apply};
use sentinel_core::membership::{Vote, VoteRequest};
use sentinel_proto::command::{CommandSpec, FailoverKind, SimulatedFailure, TABLE};
use sentinel_proto::resp::{FrameDecoder, Limits, Protocol, encode};
use sentinel_proto::{HostPort, MasterName, NodeId, SentinelId, WallTime};
use tokio_util::sync::CancellationToken;

use super::dispatch::{Action, dispatch};
use super::session::Session;
use super::{Context, Settings};
use crate::changes::control::{Answer, Control, ControlError, Write};
use crate::clock::{Moment, SystemClock};
use crate::config::Config;
use crate::net::stream::Stream;
use crate::peers::PeerAcceptor;
use crate::pubsub::Hub;
use crate::views::view::NodeView;

#[derive(Debug)]
struct NoPeers;

impl PeerAcceptor for NoPeers {
    fn accept(&self, _: Stream, _: BytesMut, _: u32, _: String, _: Vec<Bytes>) {}
}

/// A stub that refuses every write. Dispatch defers writes, so it should never reach one.
struct NoWrites;

impl Control for NoWrites {
    fn catch_up(&self) -> Answer<()> {
        Box::pin(async { Ok(()) })
    }

    fn write(&self, _: Attribution, _: Write) -> Answer<String> {
        std::future::ready(Err(ControlError::InProgress)).boxed()
    }
    fn would_promote(&self, _: MasterName, _: FailoverKind) -> Answer<Option<HostPort>> {
        std::future::ready(Err(ControlError::InProgress)).boxed()
    }
    fn would_keep(&self, _: MasterName) -> Answer<Option<HostPort>> {
        std::future::ready(Err(ControlError::InProgress)).boxed()
    }
    fn simulate(&self, _: Vec<SimulatedFailure>) {}
    fn heard(&self, _: sentinel_proto::hello::Hello) {}

    fn vote(&self, _: VoteRequest) -> futures::future::BoxFuture<'static, Option<Vote>> {
        std::future::ready(None).boxed()
    }
    fn raft_status(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }
}

fn context() -> Context {
    let mut state = State::default();
    for (index, name) in [(1, "m"), (2, "other")] {
        let monitor = Command::Monitor {
            master: MasterName::new(name).unwrap(),
            address: HostPort::new("::1", 6379),
            options: GroupOptions::with_quorum(2),
            at: WallTime(1),
        };
        apply(&mut state, index, &monitor);
    }
    let clock = Arc::new(SystemClock::start());
    let view = NodeView::new(NodeId(1), SentinelId::from_bytes([1; 20]), Arc::new(state));
    Context::new(
        Arc::new(view),
        Arc::new(NoWrites),
        Hub::start(clock.clone()),
        Arc::new(NoPeers),
        clock,
        Settings::from_config(&Config::new()),
        CancellationToken::new(),
    )
}

fn names(table: &[CommandSpec], out: &mut Vec<Bytes>) {
    for spec in table {
        out.extend(
            spec.name
                .split('|')
                .map(|word| Bytes::copy_from_slice(word.as_bytes())),
        );
        names(spec.subcommands, out);
    }
}

fn vocabulary() -> Vec<Bytes> {
    let mut words = Vec::new();
    names(TABLE, &mut words);
    for word in [
        "",
        "m",
        "other",
        "x",
        "*",
        "m*",
        "[",
        "\\",
        "127.0.0.1",
        "::1",
        "host",
        "0",
        "1",
        "-1",
        "2",
        "3",
        "6379",
        "65536",
        "9223372036854775807",
        "-9223372036854775808",
        "18446744073709551616",
        "1e3",
        "+1",
        "yes",
        "no",
        "get",
        "set",
        "status",
        "members",
        "found",
        "resume",
        "dryrun",
        "0101010101010101010101010101010101010101",
        "auth",
        "setname",
        "type",
        "normal",
        "id",
        "filterby",
        "pattern",
        "lib-name",
        "lib-ver",
        "loglevel",
        "quorum",
        "down-after-milliseconds",
        "auth-pass",
        "rename-command",
        "parallel-syncs",
        "__sentinel__:hello",
        "on",
        "off",
        "skip",
        "coordinated",
        "crash-after-open",
        "-",
        "default",
    ] {
        words.push(Bytes::from(word));
    }
    words.push(Bytes::from_static(b"\xff\xfe\0\r\n"));
    words.push(Bytes::from(vec![b'a'; 5000]));
    words
}

#[tokio::test]
async fn any_words_get_an_answer() {
    let context = context();
    let seed: u64 = std::env::var("SEED")
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or_else(rand::random);
    println!("REPRODUCE WITH: SEED={seed} cargo test -p sentinel-node --lib any_words_get_an_answer");
    let mut random = rand::rngs::StdRng::seed_from_u64(seed);
    let words = vocabulary();
    let mut session = Session::new(1, &context.acl);
    let mut out = BytesMut::new();
    let mut answered = 0;
    for round in 0..30_000u32 {
        let count = random.random_range(1..8);
        let request: Vec<Bytes> = (0..count)
            .filter_map(|_| words.choose(&mut random).cloned())
            .collect();
        match round % 2 {
            0 => context
                .view
                .freshness
                .extend(Moment::now(), Duration::from_secs(600)),
            _ => context.view.freshness.end(),
        }
        let action = dispatch(&context, &mut session, &request);
        if let Action::Reply(frame) = action {
            for protocol in [Protocol::Resp2, Protocol::Resp3] {
                out.clear();
                encode(&frame, protocol, &mut out);
                let decoded = FrameDecoder::new(Limits::REPLY).decode(&mut out);
                assert!(matches!(decoded, Ok(Some(_))), "{request:?}: {frame:?}");
                assert!(out.is_empty(), "{request:?}: {frame:?}");
            }
            answered += 1;
        }
    }
    assert!(answered > 1000, "{answered}");
}
