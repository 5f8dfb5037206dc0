//! Tracks one client connection through the proxy, and decides whether it can move to another server.
//!
//! Only a clean connection moves: one with no unanswered or partly sent request, and no open transaction. During a hold, which
//! precedes a planned failover, new requests wait so that connections become clean.
//!
//! A blocking command is interrupted with `CLIENT UNBLOCK`, and resent after the hold. Redis 6.2 and 7.0 can report a paused command
//! as interrupted and still run it, so the proxy then sends `CLIENT ID` as a *marker*. If the marker's reply comes next, the command
//! did not run. Otherwise the command's reply goes to the client, and the command is not resent.
//!
//! Once requests and replies can no longer be matched, as after `SUBSCRIBE`, the bytes are only *copied* and the connection never moves.
//!
//! `memory` is what all of the proxy's connections share: the scripts to load on a new server, and the targets of tracking redirects.

use sentinel_proto::resp::{Malformed, RequestScanner, Scanned};

use crate::time::MonoTime;

use super::blocking::{Blocking, Parsed};
use super::commands::{Command, Expected};
use super::cursors::{CursorTag, Queued, Tagger};
use super::scripts::{Script, Scripts};
use super::server::{Delivery, Server, Unblock};
use super::settings::{History, Slot};
use super::{Memory, Reason, Words, encode, encode_words, parse};

/// A connection whose unanswered requests need more memory than this is only copied.
const MAX_EXPECTED_BYTES: usize = 2 << 20;
const QUEUED: &[u8] = b"+QUEUED\r\n";

/// Counts one client's requests and replies, and remembers what is needed to move it.
#[derive(Default)]
pub struct Connection {
    requests: RequestScanner,
    /// The start of a request, which is not forwarded until its command is known. Or a scan's arguments, until they are complete.
    request_head: Vec<u8>,
    /// Part of the current request has been forwarded.
    is_mid_request: bool,
    command: Command,
    is_in_multi: bool,
    queued: Queued,
    is_watching: bool,
    settings: History,
    scripts: Scripts,
    /// A request of the client has been forwarded, so attaching to another server counts as a move.
    has_forwarded: bool,
    has_moved: bool,
    has_sent_quit: bool,
    has_quit: bool,
    /// Why it can never move.
    pinned: Option<Reason>,
    /// Further requests are only copied.
    is_copying: bool,
    /// A blocking command that was interrupted, and goes before any other request.
    interrupted: Option<Box<Blocking>>,
    server: Server,
}

impl Connection {
    /// Creates a connection that never moves, and whose bytes are copied without being parsed.
    #[must_use]
    pub fn copying() -> Self {
        Self {
            pinned: Some(Reason::InFlight),
            is_copying: true,
            ..Self::default()
        }
    }

    /// Begins a server connection: the first, or one after [`Self::obstacle`] has found none. Appends the restoring requests.
    pub fn attach(&mut self, config_epoch: u64, is_replica: bool, to_server: &mut Vec<u8>) {
        self.has_moved = self.has_forwarded;
        self.server = Server {
            config_epoch,
            is_replica,
            lacks_settings: true,
            ..Server::default()
        };
        self.server
            .restore(self.settings.requests_until_reset(), to_server);
        self.restore_settings(to_server);
    }

    /// Sets the tag of the present server's cursors.
    pub fn tag_cursors(&mut self, tag: CursorTag) {
        self.server.cursor_tag = tag;
    }

    /// Waits until all replies have arrived, because Redis 8 drops the error of a failed login while an earlier reply is unsent.
    fn restore_settings(&mut self, to_server: &mut Vec<u8>) {
        if self.server.expected.is_empty() && std::mem::take(&mut self.server.lacks_settings) {
            self.server.restore(self.settings.current.requests(), to_server);
        }
    }

    /// Why it cannot leave its server now. `has_scripts` says whether the next server has all remembered scripts, and
    /// [`Self::unloadable_scripts`].
    #[must_use]
    pub fn obstacle(&self, memory: &Memory, has_scripts: bool) -> Option<Reason> {
        self.pinned
            .or(self.unfinished())
            .or(self.state_lost_by_move(memory, has_scripts))
    }

    /// Whether it could leave a server that still works, once it is clean, at no cost to the client.
    #[must_use]
    pub fn is_movable(&self, memory: &Memory, has_scripts: bool) -> bool {
        self.pinned
            .or(self.state_lost_by_move(memory, has_scripts))
            .is_none()
            && !self.server.is_scanning
            && self.scripts.unloadable(memory).next().is_none()
    }

    /// Whether its next server needs the remembered scripts.
    #[must_use]
    pub fn uses_scripts(&self) -> bool {
        self.scripts.are_used
    }

    /// The digests of the scripts that it has used, and that the proxy cannot load on its next server.
    #[must_use]
    pub fn unloadable_scripts(&self, memory: &Memory) -> Vec<String> {
        self.scripts.unloadable(memory).map(ToString::to_string).collect()
    }

    /// The server-side state that a move would lose: a tracking redirect to this connection, or cached scripts.
    fn state_lost_by_move(&self, memory: &Memory, has_scripts: bool) -> Option<Reason> {
        let Server {
            config_epoch,
            client_id,
            ..
        } = self.server;
        let is_target = client_id.is_some_and(|id| memory.is_redirect_target(config_epoch, id));
        let lacks_scripts = self.scripts.are_used && (!has_scripts || self.scripts.has_overflowed);
        is_target
            .then_some(Reason::Tracking)
            .or(lacks_scripts.then_some(Reason::Scripts))
    }

    /// What keeps it from being clean.
    fn unfinished(&self) -> Option<Reason> {
        match self.server.expected.back() {
            Some(Expected::Blocked(_) | Expected::Marker(_)) => Some(Reason::Blocked),
            None if self.server.unverified_interrupt.is_some() => Some(Reason::Blocked),
            Some(Expected::Restored) | None if !self.is_mid_request => {
                let transaction = self.is_in_transaction().then_some(Reason::Transaction);
                transaction.or(self.scripts.has_uncertain().then_some(Reason::Scripts))
            }
            _ => Some(Reason::InFlight),
        }
    }

    fn is_in_transaction(&self) -> bool {
        self.is_in_multi || self.is_watching
    }

    /// Whether a hold should wait for it: it is not clean, but may become so.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        let is_stuck = match self.server.sole_expected() {
            Some(Expected::Blocked(command)) => {
                command.is_none() || self.server.is_unblock_refused || self.server.client_id.is_none()
            }
            other => matches!(other, Some(Expected::Unfamiliar)),
        };
        !self.is_copying && !is_stuck && self.unfinished().is_some()
    }

    /// Whether closing it would interrupt no command.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        let is_tracked = !self.is_copying || self.pinned == Some(Reason::Subscriber);
        is_tracked && self.unfinished().is_none() && self.interrupted.is_none()
    }

    /// Whether its requests are still counted, and not only copied.
    #[must_use]
    pub fn is_counting(&self) -> bool {
        !self.is_copying
    }

    /// Whether [`Self::client_sent`] may have a request to send even without input.
    #[must_use]
    pub fn has_own_request(&self) -> bool {
        self.interrupted.is_some()
            || self.server.lacks_settings
            || self.server.unverified_interrupt.is_some()
            || self.scripts.has_uncertain()
    }

    /// Whether the server has answered the client's `QUIT`.
    #[must_use]
    pub fn has_quit(&self) -> bool {
        self.has_quit
    }

    /// Moves what may be forwarded from `input` to `to_server`. The caller must offer the remaining input again after any other call.
    pub fn client_sent(
        &mut self,
        input: &mut &[u8],
        is_held: bool,
        now: MonoTime,
        memory: &Memory,
        to_server: &mut Vec<u8>,
    ) {
        to_server.reserve(input.len());
        self.send_own_requests(is_held, now, to_server);
        while !self.is_copying {
            if !self.is_mid_request && (input.is_empty() || self.must_wait(is_held)) {
                return;
            }
            let before = *input;
            let scanned = self.requests.scan(input);
            let piece = &before[..before.len() - input.len()];
            if scanned == Ok(Scanned::More) && !self.is_mid_request && !self.requests.may_be_rejected() {
                return self.request_head.extend_from_slice(piece);
            }
            if scanned == Ok(Scanned::Named) {
                self.begin_request(to_server);
            }
            let is_in_scan = matches!(self.command, Command::Scan(_)) && self.requests.is_keeping();
            if is_in_scan && (scanned != Ok(Scanned::Named) || self.requests.is_inline()) {
                self.request_head.extend_from_slice(piece);
            } else {
                if !self.request_head.is_empty() {
                    to_server.extend(std::mem::take(&mut self.request_head));
                }
                to_server.extend_from_slice(piece);
            }
            self.is_mid_request = matches!(scanned, Ok(Scanned::More | Scanned::Named));
            match scanned {
                Ok(Scanned::More) => return,
                Ok(Scanned::Empty | Scanned::Named) => {}
                Ok(Scanned::Complete) => self.end_request(now, memory, to_server),
                Err(Malformed) => self.stop_counting(Reason::Unsupported),
            }
        }
        to_server.extend(std::mem::take(&mut self.request_head));
        to_server.extend_from_slice(std::mem::take(input));
    }

    fn send_own_requests(&mut self, is_held: bool, now: MonoTime, to_server: &mut Vec<u8>) {
        self.restore_settings(to_server);
        if let Some(command) = self.server.unverified_interrupt.take() {
            encode(b"CLIENT", &["ID"], to_server);
            self.server.expect(Expected::Marker(command));
        }
        if self.server.expected.is_empty() && !(self.is_mid_request || self.is_in_multi || self.is_copying) {
            while let Some(script) = self.scripts.verify_next(to_server) {
                self.server.expect(Expected::ScriptVerified(script));
            }
        }
        if !self.must_wait(is_held)
            && let Some(mut command) = self.interrupted.take()
        {
            self.ask_for_id(to_server);
            command.resend(now, to_server);
            self.server.expect(Expected::Blocked(Some(command)));
        }
    }

    /// Whether the next request must wait. An open transaction may finish during a hold.
    fn must_wait(&self, is_held: bool) -> bool {
        is_held && !self.is_in_transaction()
            || self.server.unblock != Unblock::Idle
            || matches!(
                self.server.expected.back(),
                Some(
                    Expected::Restored
                        | Expected::CloseInstead(_)
                        | Expected::Marker(_)
                        | Expected::QueuedScript(_)
                        // The next request may be a login: see `restore_settings`.
                        | Expected::ScriptVerified(_)
                )
            )
    }

    fn begin_request(&mut self, to_server: &mut Vec<u8>) {
        self.command = match Command::named(self.requests.name()) {
            Command::Blocking(_) if self.is_in_multi => Command::Other,
            command => command,
        };
        self.has_forwarded = true;
        if let Some((arguments, bytes)) = self.command.buffer_limits() {
            self.requests.keep(arguments, bytes);
        }
        if matches!(self.command, Command::Blocking(_)) && !self.is_mid_request {
            self.ask_for_id(to_server);
        }
    }

    fn ask_for_id(&mut self, to_server: &mut Vec<u8>) {
        if !std::mem::replace(&mut self.server.has_asked_for_id, true) {
            encode(b"CLIENT", &["ID"], to_server);
            self.server.expect(Expected::Id { is_hidden: true });
        }
    }

    fn end_request(&mut self, now: MonoTime, memory: &Memory, to_server: &mut Vec<u8>) {
        let mut arguments = self.requests.take_arguments();
        if let (Command::Scan(cursor_at), Some(arguments)) = (self.command, &mut arguments) {
            self.send_scan(arguments, cursor_at, to_server);
        }
        match self.expectation(arguments, now, memory) {
            Ok(expected) => self.server.expect(expected),
            Err(reason) => self.stop_counting(reason),
        }
        if self.server.expected_bytes > MAX_EXPECTED_BYTES {
            self.stop_counting(Reason::Unsupported);
        }
    }

    /// What the reply to the request that has just ended will mean, or why replies can no longer be counted.
    fn expectation(
        &mut self,
        arguments: Option<Words>,
        now: MonoTime,
        memory: &Memory,
    ) -> Result<Expected, Reason> {
        let (command, before) = (self.command, (self.is_in_multi, self.is_watching));
        match command {
            Command::Multi if !self.is_in_multi => self.queued = Queued::default(),
            Command::Multi | Command::Watch | Command::End => {}
            _ if self.is_in_multi => self
                .queued
                .push(matches!(command, Command::Scan(_)) && arguments.is_some()),
            _ => {}
        }
        (self.is_in_multi, self.is_watching) = match command {
            Command::Multi => (true, self.is_watching),
            Command::Watch if !self.is_in_multi => (false, true),
            Command::End if self.is_in_multi => (false, false),
            Command::Unwatch if !self.is_in_multi => (false, false),
            Command::Reset => (false, false),
            _ => before,
        };
        Ok(match command {
            Command::End | Command::Unwatch if before != (self.is_in_multi, self.is_watching) => {
                Expected::Ended(self.queued.take())
            }
            Command::Reset => Expected::Reset,
            Command::Auth | Command::Hello | Command::Select | Command::ReadMode(_) | Command::Client => {
                match arguments.and_then(|arguments| Expected::of_setting(command, &arguments)) {
                    Some(Expected::Setting(_)) if self.is_in_multi => Expected::Unknown(Reason::Unsupported),
                    expected => expected.ok_or(Reason::Unsupported)?,
                }
            }
            Command::Eval | Command::EvalSha | Command::Script => {
                self.scripts.are_used = true;
                match Expected::of_script(command, arguments).ok_or(Reason::Unsupported)? {
                    Expected::Script(script @ Script::Digest(_)) => self.expect_evalsha(script, memory),
                    expected => expected,
                }
            }
            Command::Blocking(timeout) => {
                match arguments
                    .map(|arguments| Blocking::parse(self.requests.name(), arguments, timeout, now))
                {
                    Some(Parsed::NotBlocking) => Expected::Plain(1),
                    Some(Parsed::Repeatable(command)) => Expected::Blocked(Some(command)),
                    Some(Parsed::Unrepeatable) | None => Expected::Blocked(None),
                }
            }
            Command::Wait => self.bound_to_server(Reason::Wait, Expected::Plain(1)),
            Command::Scan(_) if arguments.is_some() => Expected::Cursor(1),
            Command::Scan(_) => self.bound_to_server(Reason::Unsupported, Expected::Plain(1)),
            Command::Unfamiliar => Expected::Unfamiliar,
            Command::Uncounted(reason) => return Err(reason),
            Command::Quit => {
                self.has_sent_quit = true;
                return Err(Reason::InFlight);
            }
            _ => Expected::Plain(1),
        })
    }

    fn expect_evalsha(&self, script: Script, memory: &Memory) -> Expected {
        if memory.has_script(&script) {
            Expected::Plain(1)
        } else if self.is_in_multi && self.has_moved && !self.scripts.has(&script) {
            Expected::QueuedScript(script)
        } else {
            Expected::Script(script)
        }
    }

    /// Sends what was withheld: the arguments, or a whole inline command.
    fn send_scan(&mut self, arguments: &mut Words, cursor_at: usize, to_server: &mut Vec<u8>) {
        if let Some(cursor) = arguments.get_mut(cursor_at) {
            self.server.cursor_tag.remove(cursor);
        }
        match std::mem::take(&mut self.request_head).first() {
            None | Some(b'$') => encode_words(arguments, to_server),
            Some(_) => encode(self.requests.name(), arguments, to_server),
        }
    }

    /// For a command that refers to earlier ones on the same server.
    fn bound_to_server(&mut self, reason: Reason, expected: Expected) -> Expected {
        self.pinned.get_or_insert(reason);
        match self.has_moved {
            true => Expected::CloseInstead(reason),
            false => expected,
        }
    }

    fn stop_counting(&mut self, reason: Reason) {
        (self.pinned, self.is_copying) = (Some(reason), true);
    }

    /// Appends the bytes for the client. Returns whether they need a barrier (a wait for a replica) under `durability sync`.
    ///
    /// # Errors
    /// The client must be closed, after it has received what was appended.
    pub fn server_sent(
        &mut self,
        mut input: &[u8],
        now: MonoTime,
        memory: &mut Memory,
        to_client: &mut Vec<u8>,
    ) -> Result<bool, Reason> {
        let mut needs_barrier = false;
        while let Some(&first) = input.first() {
            let is_start = self.server.replies.is_between_replies();
            // A `CLIENT ID` marker verifies that a blocking command was interrupted. A reply that arrives before the
            // marker is sent means that the command ran after all.
            if is_start && first != b'>' && self.server.unverified_interrupt.take().is_some() {
                self.server.expect(Expected::Plain(1));
            }
            if self.server.expected.is_empty() && (self.is_copying || is_start && first != b'>') {
                // For example a protocol error, after which the server closes.
                self.stop_counting(self.pinned.unwrap_or(Reason::Unsupported));
                self.has_quit = self.has_sent_quit;
                to_client.extend_from_slice(input);
                return Ok(true);
            }
            if is_start {
                self.begin_reply(first)?;
            }
            let before = input;
            let has_ended = self
                .server
                .replies
                .scan(&mut input)
                .map_err(|Malformed| Reason::Unsupported)?;
            let piece = &before[..before.len() - input.len()];
            if self.server.deliver(piece, to_client) {
                let is_login = matches!(self.server.expected.front(), Some(Expected::Setting(_)));
                needs_barrier |=
                    self.server.delivery == Delivery::Push || !(is_login || is_start && is_busy(piece));
            }
            if has_ended && self.server.delivery != Delivery::Push {
                needs_barrier |= self.end_reply(now, memory, to_client)?;
            }
        }
        Ok(needs_barrier)
    }

    fn begin_reply(&mut self, first: u8) -> Result<(), Reason> {
        self.server.delivery = match self.server.expected.front() {
            _ if first == b'>' => {
                self.pinned.get_or_insert(Reason::Tracking);
                Delivery::Push
            }
            Some(Expected::CloseInstead(reason)) => return Err(*reason),
            // An error could answer either request. No blocking command returns a number.
            Some(Expected::Marker(_)) if first == b'-' => return Err(Reason::Blocked),
            Some(Expected::Marker(_)) if first != b':' => {
                self.server.expect_reply_before_marker();
                Delivery::Forwarded
            }
            Some(expected) if expected.is_hidden() => Delivery::Hidden,
            Some(Expected::Blocked(_)) if first == b'-' && self.server.unblock != Unblock::Idle => {
                Delivery::Withheld
            }
            _ => Delivery::Forwarded,
        };
        self.server.tagger = match self.server.expected.front_mut().filter(|_| first != b'>') {
            Some(Expected::Cursor(_)) => Some(Tagger::for_scan()),
            Some(Expected::Ended(tagger)) => tagger.take(),
            _ => None,
        };
        Ok(())
    }

    /// Returns whether it has released a withheld reply.
    fn end_reply(
        &mut self,
        now: MonoTime,
        memory: &mut Memory,
        to_client: &mut Vec<u8>,
    ) -> Result<bool, Reason> {
        let Some(expected) = self.server.answered(now) else {
            return Ok(false);
        };
        let reply = std::mem::take(&mut self.server.reply_head);
        let is_error = matches!(reply.first(), Some(b'-' | b'!'));
        let mut pin = None;
        match expected {
            Expected::Blocked(command) => return Ok(self.end_blocking(command, &reply, to_client)),
            Expected::Restored if is_error => return Err(Reason::Restore),
            Expected::Ended(_) if is_error && !reply.starts_with(b"-EXECABORT") => {
                pin = Some(Reason::Transaction)
            }
            Expected::Reset if is_error => pin = Some(Reason::Transaction),
            Expected::Setting(settings) if is_error && settings.is_compound() => {
                pin = Some(Reason::Unsupported)
            }
            Expected::Unknown(reason) => pin = Some(reason),
            Expected::Script(_)
            | Expected::QueuedScript(_)
            | Expected::ScriptsChecked(_)
            | Expected::ScriptVerified(_) => {
                self.end_script(expected, &reply, memory)?;
            }
            _ if is_error => {}
            Expected::Marker(command) => self.interrupted = Some(command),
            Expected::Unfamiliar => pin = Some(Reason::Unsupported),
            Expected::Id { .. } => {
                self.server.client_id = number_after(&reply, b":").or(self.server.client_id)
            }
            Expected::Setting(settings) => {
                self.server.client_id = number_after(&reply, b"\nid\r\n:").or(self.server.client_id);
                // The new user may be allowed to run `CLIENT ID`.
                self.server.has_asked_for_id &= !settings.has(Slot::Login) || self.server.client_id.is_some();
                self.settings.current.update(settings);
            }
            Expected::Reset => self.settings.reset(),
            Expected::Pins(reason, redirect) => {
                redirect
                    .into_iter()
                    .for_each(|id| memory.remember_redirect(self.server.config_epoch, id));
                pin = Some(reason);
            }
            Expected::ScriptsFlushed => {
                let is_everywhere = reply != QUEUED && !self.server.is_replica;
                memory.flush_scripts(is_everywhere);
                pin = (!is_everywhere).then_some(Reason::Scripts);
            }
            Expected::Plain(_)
            | Expected::Cursor(_)
            | Expected::Restored
            | Expected::Ended(_)
            | Expected::CloseInstead(_) => {}
        }
        self.pinned = self.pinned.or(pin);
        Ok(false)
    }

    fn end_script(&mut self, expected: Expected, reply: &[u8], memory: &mut Memory) -> Result<(), Reason> {
        let (scripts, is_queued) = (&mut self.scripts, reply == QUEUED);
        match expected {
            Expected::QueuedScript(script)
                if is_queued && !memory.has_script(&script) && !scripts.has(&script) =>
            {
                return Err(Reason::Scripts);
            }
            Expected::Script(script) | Expected::QueuedScript(script) => {
                match is_queued || matches!(reply.first(), Some(b'-' | b'!')) {
                    // `EVALSHA`, which has no body, has proved that the server lacks the script.
                    true if script.bytes() == 0 && reply.starts_with(b"-NOSCRIPT") => {}
                    true => scripts.mark_uncertain(script, memory),
                    false => scripts.confirm(script, memory),
                }
            }
            Expected::ScriptsChecked(checked) => checked
                .into_iter()
                .for_each(|script| scripts.mark_uncertain(script, memory)),
            Expected::ScriptVerified(script) => match reply {
                b"*1\r\n:0\r\n" => {}
                b"*1\r\n:1\r\n" => scripts.confirm(script, memory),
                _ => scripts.depend_on(&script),
            },
            _ => {}
        }
        Ok(())
    }

    /// Ends the reply to a blocking command. Returns whether it has released a withheld reply to the client.
    fn end_blocking(
        &mut self,
        command: Option<Box<Blocking>>,
        reply: &[u8],
        to_client: &mut Vec<u8>,
    ) -> bool {
        self.server.is_unblock_refused = false;
        if self.server.unblock == Unblock::Confirmed {
            self.server.unblock = Unblock::Idle;
        }
        if self.server.delivery != Delivery::Withheld {
            return false;
        }
        self.server.unverified_interrupt = command.filter(|_| reply.starts_with(b"-UNBLOCKED"));
        if self.server.unverified_interrupt.is_none() {
            to_client.extend_from_slice(reply);
        }
        self.server.unverified_interrupt.is_none()
    }

    /// During a hold: the client ID for `CLIENT UNBLOCK <id> ERROR`, if that would make it clean. [`Self::unblocked`] must follow.
    pub fn to_unblock(&mut self) -> Option<u64> {
        let is_due = matches!(self.server.sole_expected(), Some(Expected::Blocked(Some(_))))
            && self.server.unblock == Unblock::Idle
            && self.server.replies.is_between_replies()
            && !(self.server.is_unblock_refused
                || self.is_copying
                || self.is_in_transaction()
                || self.is_mid_request);
        let id = self.server.client_id.filter(|_| is_due)?;
        self.server.unblock = Unblock::Asked;
        Some(id)
    }

    /// Records the result of `CLIENT UNBLOCK`: whether the client was blocked, or `None` if it was refused.
    pub fn unblocked(&mut self, was_blocked: Option<bool>) {
        let is_unanswered = matches!(self.server.expected.front(), Some(Expected::Blocked(_)));
        self.server.is_unblock_refused = is_unanswered && was_blocked.is_none();
        self.server.unblock = match is_unanswered && was_blocked == Some(true) {
            true => Unblock::Confirmed,
            false => Unblock::Idle,
        };
    }

    /// A hold has ended, so the next one may try again to interrupt the same command.
    pub fn resumed(&mut self) {
        self.server.is_unblock_refused = false;
    }
}

/// The server has not run the command, and cannot run a barrier either.
fn is_busy(reply: &[u8]) -> bool {
    reply.starts_with(b"-BUSY ") && reply.windows(16).any(|words| words == b" is busy running")
}

fn number_after(reply: &[u8], label: &[u8]) -> Option<u64> {
    let at = reply.windows(label.len()).position(|window| window == label)?;
    let rest = &reply[at + label.len()..];
    parse(&rest[..rest.iter().position(|byte| *byte == b'\r')?])
}
