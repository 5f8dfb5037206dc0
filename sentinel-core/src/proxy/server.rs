//! Tracks the server side of a proxied connection: the outstanding replies, and whether each goes to the client or the proxy.

use std::collections::VecDeque;

use sentinel_proto::resp::ReplyScanner;

use super::blocking::Blocking;
use super::commands::Expected;
use super::cursors::{CursorTag, Tagger};
use crate::time::MonoTime;

/// This much of a reply is enough to understand it: `HELLO` has the client's ID early on.
const REPLY_HEAD_BYTES: usize = 256;
/// An empty queue keeps its memory up to this many entries.
const KEPT_ENTRIES: usize = 8;

/// The progress of `CLIENT UNBLOCK`. While it is not idle, nothing more is forwarded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Unblock {
    #[default]
    Idle,
    Asked,
    /// The server has confirmed it, so its error is on the way.
    Confirmed,
}

/// Where the bytes of the current reply go.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Delivery {
    #[default]
    Forwarded,
    /// A RESP3 push, which is forwarded but answers no request.
    Push,
    /// The reply to one of the proxy's own requests, which the client never sees.
    Hidden,
    /// An error that may be the result of the proxy's `CLIENT UNBLOCK`.
    Withheld,
}

/// The state of one server connection, which is reset when the client moves.
#[derive(Debug, Default)]
pub(super) struct Server {
    pub(super) config_epoch: u64,
    pub(super) replies: ReplyScanner,
    pub(super) expected: VecDeque<Expected>,
    pub(super) expected_bytes: usize,
    pub(super) delivery: Delivery,
    pub(super) reply_head: Vec<u8>,
    pub(super) client_id: Option<u64>,
    pub(super) has_asked_for_id: bool,
    pub(super) unblock: Unblock,
    /// The current blocking command cannot be interrupted.
    pub(super) is_unblock_refused: bool,
    /// The command that the server has reported as interrupted, until the `CLIENT ID` marker that verifies this is sent.
    pub(super) unverified_interrupt: Option<Box<Blocking>>,
    pub(super) cursor_tag: CursorTag,
    /// Set while the current reply may have cursors.
    pub(super) tagger: Option<Box<Tagger>>,
    /// The last scan has not finished, and would start again after a move.
    pub(super) is_scanning: bool,
    pub(super) is_replica: bool,
    /// The client's current login and settings have yet to be sent.
    pub(super) lacks_settings: bool,
}

impl Server {
    /// Sends requests that restore the client's state.
    pub(super) fn restore<'a>(&mut self, requests: impl Iterator<Item = &'a [u8]>, to_server: &mut Vec<u8>) {
        for request in requests {
            to_server.extend_from_slice(request);
            self.expect(Expected::Restored);
        }
    }

    pub(super) fn expect(&mut self, expected: Expected) {
        // A pipeline may repeat a script many times.
        let expected = match expected {
            Expected::Script(body)
                if self
                    .expected
                    .iter()
                    .rev()
                    .take(8)
                    .take_while(|other| !matches!(other, Expected::ScriptsFlushed))
                    .any(|other| matches!(other, Expected::Script(other) if *other == body)) =>
            {
                Expected::Plain(1)
            }
            other => other,
        };
        if let (Some(Expected::Plain(count)), Expected::Plain(_))
        | (Some(Expected::Cursor(count)), Expected::Cursor(_)) = (self.expected.back_mut(), &expected)
        {
            *count += 1;
        } else {
            self.expected_bytes += expected.bytes();
            self.expected.push_back(expected);
        }
    }

    /// The interrupted command has run after all, so its reply precedes the marker's.
    pub(super) fn expect_reply_before_marker(&mut self) {
        if let Some(marker) = self.expected.front_mut() {
            *marker = Expected::Plain(1);
        }
        self.expect(Expected::Id { is_hidden: true });
    }

    pub(super) fn sole_expected(&self) -> Option<&Expected> {
        self.expected.front().filter(|_| self.expected.len() == 1)
    }

    /// Returns whether the client has been given this piece of a reply.
    pub(super) fn deliver(&mut self, piece: &[u8], to_client: &mut Vec<u8>) -> bool {
        let room = REPLY_HEAD_BYTES - self.reply_head.len();
        if self.delivery == Delivery::Withheld && piece.len() > room {
            to_client.extend_from_slice(&self.reply_head);
            self.delivery = Delivery::Forwarded;
        }
        if self.delivery != Delivery::Push
            && !matches!(
                self.expected.front(),
                Some(Expected::Plain(_) | Expected::Cursor(_))
            )
        {
            self.reply_head.extend_from_slice(&piece[..piece.len().min(room)]);
        }
        let is_given = matches!(self.delivery, Delivery::Forwarded | Delivery::Push);
        match &mut self.tagger {
            Some(tagger) => tagger.pass(piece, self.cursor_tag, to_client),
            None if is_given => to_client.extend_from_slice(piece),
            None => {}
        }
        is_given
    }

    /// Removes the oldest expectation. `None` for one of several that are only counted.
    pub(super) fn answered(&mut self, now: MonoTime) -> Option<Expected> {
        if let Some(tagger) = self.tagger.take() {
            self.is_scanning = tagger.is_scanning;
        }
        if let Some(Expected::Plain(count @ 2..) | Expected::Cursor(count @ 2..)) = self.expected.front_mut()
        {
            *count -= 1;
            return None;
        }
        let expected = self.expected.pop_front()?;
        self.expected_bytes -= expected.bytes();
        // A command behind a blocked one starts only now. After the proxy's own request, it has not waited.
        if let Some(Expected::Blocked(Some(next))) =
            self.expected.front_mut().filter(|_| !expected.is_hidden())
        {
            next.since = now;
        }
        if self.expected.is_empty() {
            self.expected.shrink_to(KEPT_ENTRIES);
        }
        Some(expected)
    }
}
