//! A pipelined RESP connection, on which replies arrive in request order, interleaved with push messages.
//!
//! One future ([`PipelinedConnection::next`]) both reads and writes, so the connection needs no task of its own. Hello messages are
//! recognized by their fixed prefix and bypass the decoder. Each costs one copy, and an oversized one is dropped as it arrives.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use sentinel_core::observe::monitor::LinkFailure;
use sentinel_proto::resp::{Frame, FrameDecoder, Limits, ProtocolError, encode_command};
use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};

use super::hello::{MAX_PAYLOAD, payload};
use crate::net::stream::Stream;

/// Large enough for the ROLE and INFO replies of a master with about ten thousand replicas.
const LIMITS: Limits = Limits {
    max_args: 64 * 1024,
    max_bulk_bytes: 8 * 1024 * 1024,
    max_inline_bytes: 64 * 1024,
    max_depth: 8,
    max_total: 16 * 1024 * 1024,
};
/// The size of the read buffer.
const READ_BYTES: usize = 16 * 1024;
/// Enough for a probe. An output buffer that grew to this size, for a hello or a login, is freed afterwards.
const PROBE_BYTES: usize = 128;

thread_local! {
    /// The read buffer that a thread's connections share. Separate buffers would each stay as large as their longest reply.
    static READ: RefCell<[u8; READ_BYTES]> = const { RefCell::new([0; READ_BYTES]) };
}

/// The prefix of a message on the hello channel, after its type. That is a push, but an array under RESP2 and on Kvrocks.
const HELLO_PREFIX: &[u8] = b"3\r\n$7\r\nmessage\r\n$18\r\n__sentinel__:hello\r\n$";
/// The maximum size of a length field, including its CRLF.
const MAX_LENGTH_BYTES: usize = 12;

/// Why a connection failed: the category for the monitor, and a text for the log.
pub(crate) type Failure = (LinkFailure, String);

/// A message from the server.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Incoming {
    /// The reply to the oldest unanswered command.
    Reply(Frame),
    /// An unsolicited message, which never counts as a reply.
    Push(Frame),
    /// The payload of a message on the hello channel.
    Hello(String),
}

/// The connection.
#[derive(Debug)]
pub(crate) struct PipelinedConnection {
    stream: Stream,
    incoming: Inbox,
    output: BytesMut,
    unflushed: bool,
}

/// Received bytes and the state of the parser.
#[derive(Debug, Default)]
struct Inbox {
    bytes: BytesMut,
    /// The decoder of a partly received value.
    partial: Option<Box<FrameDecoder>>,
    /// Bytes to be dropped.
    skip: usize,
}

impl PipelinedConnection {
    pub(crate) fn new(stream: Stream) -> Self {
        Self {
            stream,
            incoming: Inbox::default(),
            output: BytesMut::new(),
            unflushed: false,
        }
    }

    /// Hands the connection to another reader. No command may be outstanding.
    pub(super) fn into_stream(self) -> Stream {
        self.stream
    }

    /// The server's end of the connection.
    pub(super) fn peer_ip(&self) -> Option<IpAddr> {
        self.stream.peer_addr().map(|end| end.ip())
    }

    /// Our end of the connection.
    pub(super) fn local_ip(&self) -> Option<IpAddr> {
        self.stream.local_addr().map(|end| end.ip().to_canonical())
    }

    /// Queues a command, which the next call of [`Self::next`] sends.
    pub(crate) fn queue(&mut self, words: &[&str]) {
        encode_command(words, &mut self.output);
        self.unflushed = true;
    }

    /// Queues an already encoded request.
    pub(crate) fn queue_encoded(&mut self, request: &[u8]) {
        self.output.extend_from_slice(request);
        self.unflushed = true;
    }

    /// Sends a command and waits for its reply. No other command may be outstanding.
    pub(crate) async fn ask(&mut self, words: &[&str]) -> Result<Frame, Failure> {
        self.queue(words);
        self.next_reply().await
    }

    /// The reply to the oldest command that has had none.
    pub(super) async fn next_reply(&mut self) -> Result<Frame, Failure> {
        loop {
            if let Incoming::Reply(reply) = self.next().await? {
                return Ok(reply);
            }
        }
    }

    /// Sends the queued commands and returns the next message. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Incoming, Failure> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// See [`Self::next`].
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Incoming, Failure>> {
        let closed = |error: io::Error| match error.kind() {
            io::ErrorKind::UnexpectedEof => (LinkFailure::Closed, error.to_string()),
            _ => (LinkFailure::Reset, error.to_string()),
        };
        // Keep reading even if the send buffer is full.
        if let Poll::Ready(Err(error)) = self.poll_send(cx) {
            return Poll::Ready(Err(closed(error)));
        }
        loop {
            match self.incoming.take() {
                Ok(Some(incoming)) => return Poll::Ready(Ok(incoming)),
                Ok(None) => {}
                Err(error) => return Poll::Ready(Err((LinkFailure::Protocol, error.to_string()))),
            }
            if self.incoming.bytes.is_empty() {
                self.incoming.bytes = BytesMut::new();
            }
            ready!(self.poll_read(cx)).map_err(closed)?;
        }
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        READ.with_borrow_mut(|buffer| {
            let mut buffer = ReadBuf::new(buffer);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
            let read = buffer.filled();
            if read.is_empty() {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
            self.incoming.bytes.extend_from_slice(read);
            Poll::Ready(Ok(()))
        })
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.output.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.output))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                length => self.output.advance(length),
            }
        }
        if self.unflushed {
            ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
            self.unflushed = false;
            if self.output.try_reclaim(PROBE_BYTES) {
                self.output = BytesMut::new();
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl Inbox {
    fn take(&mut self) -> Result<Option<Incoming>, ProtocolError> {
        loop {
            let dropped = self.skip.min(self.bytes.len());
            self.bytes.advance(dropped);
            self.skip = self.skip.saturating_sub(dropped);
            if self.bytes.is_empty() {
                return Ok(None);
            }
            let prefix = if self.partial.is_some() {
                Prefix::Other
            } else {
                Prefix::of(&self.bytes)
            };
            match prefix {
                Prefix::Incomplete => return Ok(None),
                Prefix::Hello { header, length } if length > MAX_PAYLOAD => {
                    self.bytes.advance(header);
                    self.skip = length.saturating_add(2);
                }
                Prefix::Hello { header, length } => {
                    let whole = header.saturating_add(length).saturating_add(2);
                    if self.bytes.len() < whole {
                        return Ok(None);
                    }
                    let message = self.bytes.split_to(whole);
                    let text = message.get(header..).and_then(|text| text.strip_suffix(b"\r\n"));
                    let text = text.ok_or(ProtocolError::MalformedReply(b'$'))?;
                    if let Ok(text) = std::str::from_utf8(text) {
                        return Ok(Some(Incoming::Hello(text.to_owned())));
                    }
                }
                Prefix::Other => {
                    let partial = self.partial.take();
                    let mut decoder = partial.map_or_else(|| FrameDecoder::new(LIMITS), |begun| *begun);
                    let frame = decoder.decode(&mut self.bytes)?;
                    self.partial = frame.is_none().then(|| Box::new(decoder));
                    return Ok(frame.map(|frame| match frame {
                        Frame::Push(_) => payload(&frame).map_or(Incoming::Push(frame), Incoming::Hello),
                        reply => Incoming::Reply(reply),
                    }));
                }
            }
        }
    }
}

/// The kind of message with which a buffer starts.
enum Prefix {
    /// A message on the hello channel, with the lengths of its header and payload.
    Hello {
        header: usize,
        length: usize,
    },
    Other,
    /// More bytes are needed to decide.
    Incomplete,
}

impl Prefix {
    fn of(bytes: &[u8]) -> Self {
        let [b'>' | b'*', bytes @ ..] = bytes else {
            return Self::Other;
        };
        let Some(rest) = bytes.strip_prefix(HELLO_PREFIX) else {
            return if HELLO_PREFIX.starts_with(bytes) {
                Self::Incomplete
            } else {
                Self::Other
            };
        };
        let Some(end) = rest.iter().take(MAX_LENGTH_BYTES).position(|byte| *byte == b'\n') else {
            return if rest.len() < MAX_LENGTH_BYTES {
                Self::Incomplete
            } else {
                Self::Other
            };
        };
        let digits = rest.get(..end).and_then(|line| line.strip_suffix(b"\r"));
        let length = digits
            .filter(|digits| digits.iter().all(u8::is_ascii_digit))
            .and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok());
        match length {
            Some(length) => Self::Hello {
                header: HELLO_PREFIX.len().saturating_add(end).saturating_add(2),
                length,
            },
            None => Self::Other,
        }
    }
}

#[cfg(test)]
#[path = "pipeline_tests.rs"]
mod tests;
