//! Fuzzes the RESP2 and RESP3 reply decoder, and the parser for ROLE replies.
#![no_main]

use bytes::BytesMut;
use libfuzzer_sys::fuzz_target;
use sentinel_fuzz::{decode_all, split_seed, within};
use sentinel_proto::resp::{Frame, FrameDecoder, Limits, Protocol, encode};
use sentinel_proto::role::RoleReport;

fn depth(frame: &Frame) -> usize {
    match frame {
        Frame::Map(pairs) => {
            1 + pairs
                .iter()
                .map(|(k, v)| depth(k).max(depth(v)))
                .max()
                .unwrap_or(0)
        }
        other => other
            .elements()
            .map_or(0, |items| 1 + items.iter().map(depth).max().unwrap_or(0)),
    }
}

/// Encodes `frame` and decodes it again.
fn round_trip(frame: &Frame, protocol: Protocol) -> Frame {
    let mut wire = BytesMut::new();
    encode(frame, protocol, &mut wire);
    let read = FrameDecoder::new(Limits::REPLY).decode(&mut wire);
    assert!(wire.is_empty());
    read.expect("what was written can be read")
        .expect("all of it was written")
}

fuzz_target!(|data: &[u8]| {
    let Some((seed, data)) = split_seed(data) else {
        return;
    };
    let decode = |seed| {
        let mut decoder = FrameDecoder::new(Limits::REPLY);
        decode_all(data, seed, |input| decoder.decode(input))
    };
    // Two bytes on the wire can take over 100 bytes as a `Frame`, and twice that while a list grows.
    let whole = within(500 * data.len() + 8_192, || decode(0));
    assert_eq!(decode(seed), whole, "cut with {seed}");
    for frame in &whole.0 {
        assert!(depth(frame) <= Limits::REPLY.max_depth + 1);
        // The first round trip can be lossy, because RESP3 has only one null and RESP2 has fewer types. The second must not be.
        for protocol in [Protocol::Resp2, Protocol::Resp3] {
            let once = round_trip(frame, protocol);
            assert_eq!(round_trip(&once, protocol), once);
        }
        if let Err(error) = RoleReport::from_frame(frame) {
            drop(error.to_string());
        }
    }
});
