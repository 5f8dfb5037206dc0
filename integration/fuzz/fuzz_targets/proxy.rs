//! Fuzzes the proxy's connection tracking. The result must not depend on how requests and replies are split into chunks.
#![no_main]

use libfuzzer_sys::fuzz_target;
use sentinel_core::proxy::{Connection, Memory, Reason};
use sentinel_core::time::MonoTime;
use sentinel_fuzz::within;
use sentinel_proto::resp::{FrameDecoder, Limits, ReplyScanner};

/// What the server and the client receive, and why the connection cannot move afterwards.
fn relay(requests: &[u8], replies: &[u8], size: usize) -> (Vec<u8>, Option<(Vec<u8>, Option<Reason>)>) {
    let (mut connection, mut memory) = (Connection::default(), Memory::default());
    let (mut to_server, mut to_client) = (Vec::new(), Vec::new());
    // Trigger the proxy's one query for the client ID now. Before a long request, its timing would depend on the chunking.
    connection.client_sent(&mut &b"BLPOP k 0\r\n"[..], false, MonoTime(0), &memory, &mut to_server);
    connection.server_sent(b":1\r\n*-1\r\n", MonoTime(0), &mut memory, &mut to_client).unwrap();
    for mut chunk in requests.chunks(size) {
        connection.client_sent(&mut chunk, false, MonoTime(0), &memory, &mut to_server);
        assert!(chunk.is_empty());
    }
    for chunk in replies.chunks(size) {
        if connection.server_sent(chunk, MonoTime(1), &mut memory, &mut to_client).is_err() {
            return (to_server, None);
        }
    }
    (to_server, Some((to_client, connection.obstacle(&memory, true))))
}

fuzz_target!(|data: &[u8]| {
    let [size, cut, data @ ..] = data else {
        return;
    };
    let (requests, replies) = data.split_at(data.len() * usize::from(*cut) / 255);
    let whole = within(200 * data.len() + 8_192, || relay(requests, replies, usize::MAX));
    assert_eq!(relay(requests, replies, usize::from(*size) + 1), whole);

    // Where the decoder finds a reply, the scanner must find the same end.
    let (mut undecoded, mut unscanned) = (bytes::BytesMut::from(replies), replies);
    if let Ok(Some(_)) = FrameDecoder::new(Limits::REPLY).decode(&mut undecoded)
        && let Ok(has_ended) = ReplyScanner::default().scan(&mut unscanned)
    {
        assert_eq!((has_ended, unscanned.len()), (true, undecoded.len()));
    }
});
