use sentinel_proto::resp::Protocol;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::super::fake::{in_time, pushed};
use super::*;

async fn pair() -> (PipelinedConnection, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (
        PipelinedConnection::new(stream.into()),
        listener.accept().await.unwrap().0,
    )
}

/// Decodes `text` as it arrives in pieces of `size` bytes.
fn in_pieces(text: &[u8], size: usize) -> Result<Vec<Incoming>, ProtocolError> {
    let (mut inbox, mut all) = (Inbox::default(), Vec::new());
    for piece in text.chunks(size) {
        inbox.bytes.extend_from_slice(piece);
        while let Some(incoming) = inbox.take()? {
            all.push(incoming);
        }
    }
    Ok(all)
}

#[test]
fn pushes_and_replies_are_separated_however_the_input_is_split() {
    let long = "x".repeat(MAX_PAYLOAD);
    let too_long = "x".repeat(MAX_PAYLOAD + 1);
    let role = Frame::Array(vec![
        Frame::bulk("master"),
        Frame::Integer(7),
        Frame::Array(vec![]),
    ]);
    let subscribed = Frame::Push(vec![
        Frame::bulk("subscribe"),
        Frame::bulk("__sentinel__:hello"),
        Frame::Integer(1),
    ]);
    let mut text = Vec::new();
    text.extend_from_slice(b"+PONG\r\n");
    text.extend_from_slice(&subscribed.to_bytes(Protocol::Resp3));
    text.extend_from_slice(pushed("one").as_bytes());
    text.extend_from_slice(&role.to_bytes(Protocol::Resp3));
    text.extend_from_slice(pushed(&too_long).as_bytes());
    text.extend_from_slice(pushed(&long).as_bytes());
    text.extend_from_slice(pushed("a\r\n+PONG\r\n").as_bytes());
    text.extend_from_slice(b">3\r\n$7\r\nmessage\r\n$5\r\nother\r\n$3\r\nyes\r\n-LOADING x\r\n");
    // A differently encoded hello goes through the general decoder, with the same length limit.
    text.extend_from_slice(b">3\r\n+message\r\n$18\r\n__sentinel__:hello\r\n$3\r\ntwo\r\n+PONG\r\n");
    let expected = [
        Incoming::Reply(Frame::simple("PONG")),
        Incoming::Push(subscribed),
        Incoming::Hello("one".to_owned()),
        Incoming::Reply(role),
        Incoming::Hello(long),
        Incoming::Hello("a\r\n+PONG\r\n".to_owned()),
        Incoming::Push(Frame::Push(["message", "other", "yes"].map(Frame::bulk).to_vec())),
        Incoming::Reply(Frame::error("LOADING x")),
        Incoming::Hello("two".to_owned()),
        Incoming::Reply(Frame::simple("PONG")),
    ];
    for size in [1, 2, 3, 7, 50, text.len()] {
        assert_eq!(in_pieces(&text, size).unwrap(), expected, "in pieces of {size}");
    }
}

#[test]
fn an_oversized_message_is_dropped_without_buffering() {
    let mut inbox = Inbox::default();
    let header = pushed("").replace("$0\r\n\r\n", "$100000000\r\n");
    inbox.bytes.extend_from_slice(header.as_bytes());
    assert_eq!(inbox.take(), Ok(None));
    let piece = [b'-'; 1_000_000];
    for _ in 0..100 {
        inbox.bytes.extend_from_slice(&piece);
        assert_eq!(inbox.take(), Ok(None));
        assert!(inbox.bytes.is_empty());
    }
    inbox.bytes.extend_from_slice(b"\r\n+PONG\r\n");
    assert_eq!(inbox.take(), Ok(Some(Incoming::Reply(Frame::simple("PONG")))));
}

#[test]
fn invalid_utf8_is_dropped_and_invalid_resp_is_an_error() {
    let mut text = pushed("xx").into_bytes();
    let at = text.len() - 4;
    text[at] = 0xff;
    text.extend_from_slice(b"+PONG\r\n");
    let pong = Incoming::Reply(Frame::simple("PONG"));
    assert_eq!(in_pieces(&text, 5).unwrap(), [pong]);

    let bad_end = pushed("xx").replace("xx\r\n", "xxyz");
    assert!(in_pieces(bad_end.as_bytes(), 5).is_err());
    for length in ["-1", "x", "99999999999999999999", ""] {
        let text = pushed("").replace("$0\r\n\r\n", &format!("${length}\r\n\r\n"));
        assert!(in_pieces(text.as_bytes(), 3).is_err(), "{length}");
    }
}

#[tokio::test]
async fn ask_skips_pushes_until_the_reply() {
    let (mut connection, mut server) = pair().await;
    server.write_all(pushed("x").as_bytes()).await.unwrap();
    server.write_all(b">1\r\n$1\r\ny\r\n+PONG\r\n").await.unwrap();
    assert_eq!(
        in_time(connection.ask(&["PING"])).await,
        Ok(Frame::simple("PONG"))
    );
    let mut asked = [0; 14];
    in_time(server.read_exact(&mut asked)).await.unwrap();
    assert_eq!(&asked, b"*1\r\n$4\r\nPING\r\n");
}

#[tokio::test]
async fn eof_and_protocol_errors_are_distinguished() {
    let (mut connection, server) = pair().await;
    drop(server);
    assert_eq!(
        in_time(connection.next()).await.unwrap_err().0,
        LinkFailure::Closed
    );
    let (mut connection, mut server) = pair().await;
    server.write_all(b"SSH-2.0\r\n").await.unwrap();
    assert_eq!(
        in_time(connection.next()).await.unwrap_err().0,
        LinkFailure::Protocol
    );
}
