//! Reading from a client. An address query that comes alone, and is the one of before, is answered where it was read: with nine tenths
//! of such an answer spent in the kernel, the way through the connection's buffers was most of the rest.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context as TaskContext, Poll, ready};

use bytes::BytesMut;
use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};

use crate::clients::context::Context;
use crate::clients::memo::Memo;
use crate::clients::session::Session;
use crate::clients::{moderation, pool};
use crate::connected::ClientInfo;
use crate::net::stream::Stream;

/// Of a connection between two requests, for which nothing waits and whose writes need no flush.
pub(super) struct Shortcut<'a> {
    pub(super) context: &'a Context,
    pub(super) info: &'a ClientInfo,
    pub(super) session: &'a Session,
    pub(super) memo: &'a Memo,
    /// Gets what the socket did not take of a reply.
    pub(super) output: &'a mut BytesMut,
}

/// Whether the last address query would be answered as it was.
pub(super) fn may_repeat(context: &Context, session: &Session, memo: &Memo) -> bool {
    !context.pause.may_hold() && memo.is_valid(&context.view) && session.is_fresh(&context.acl)
}

/// Waits until there is something to do: returns how many bytes came, 0 = the client is gone. Those that were not answered are appended
/// to `input`.
///
/// Nothing is allocated while nothing is there. Unlike waiting for readiness first this lets tokio see that the socket is drained, which
/// saves a system call a batch.
pub(super) async fn read(
    stream: &mut Stream,
    input: &mut BytesMut,
    shortcut: Option<Shortcut<'_>>,
) -> io::Result<usize> {
    let mut shortcut = shortcut.filter(|_| input.is_empty());
    poll_fn(|cx| {
        pool::with_scratch(|scratch| {
            loop {
                let mut buffer = ReadBuf::new(scratch);
                ready!(Pin::new(&mut *stream).poll_read(cx, &mut buffer))?;
                let bytes = buffer.filled();
                match shortcut.as_mut().and_then(|way| way.answer(bytes, stream, cx)) {
                    Some(Sent::All) => continue,
                    Some(Sent::Part) => {}
                    None if input.capacity() == 0 => {
                        *input = pool::take();
                        input.extend_from_slice(bytes);
                    }
                    None => input.extend_from_slice(bytes),
                }
                return Poll::Ready(Ok(bytes.len()));
            }
        })
    })
    .await
}

/// How much of a reply the socket took.
enum Sent {
    All,
    Part,
}

impl Shortcut<'_> {
    /// `None` = nothing was done.
    fn answer(&mut self, bytes: &[u8], stream: &mut Stream, cx: &mut TaskContext<'_>) -> Option<Sent> {
        let reply = self.memo.reply_to(bytes);
        let reply = reply.filter(|_| may_repeat(self.context, self.session, self.memo))?;
        let Poll::Ready(Ok(sent)) = Pin::new(stream).poll_write(cx, reply) else {
            return None;
        };
        let counters = &self.context.counters;
        add(&counters.commands, 1);
        add(&counters.output_bytes, sent);
        if let Some(rest @ [_, ..]) = reply.get(sent..) {
            self.output.extend_from_slice(rest);
            return Some(Sent::Part);
        }
        add(&counters.input_bytes, bytes.len());
        add(&counters.reads, 1);
        moderation::count_read(self.info.id);
        add(&counters.writes, 1);
        let now = self.context.clock.mono();
        self.info.last_request.store(now.0, Ordering::Relaxed);
        Some(Sent::All)
    }
}

fn add(counter: &AtomicU64, count: usize) {
    counter.fetch_add(u64::try_from(count).unwrap_or(0), Ordering::Relaxed);
}
