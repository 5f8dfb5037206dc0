//! The connection of a probe while a routine ([`sentinel_core::monitor::Routine`]) has it: written to and read when that says so, without
//! the runtime. It understands the expected answer, and hellos. Whatever else it reads, or cannot write, goes back to the probe with it.

use std::net::TcpStream;
use std::sync::Arc;

use bytes::BytesMut;
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, recv, send};
use sentinel_proto::hello::HELLO_CHANNEL;
use sentinel_proto::info::InstanceReport;
use sentinel_proto::resp::encode_command;
use sentinel_proto::resp::in_place::Rest;
use sentinel_proto::role_gist::RoleGist;

use super::dialogue::{PONG, READ, split_hello};
use super::hello::{HelloPort, PublishResult};
use super::info_text::InfoText;
use super::link::LinkSettings;

/// An INFO with all sections.
pub type Info = (InfoText, Box<InstanceReport>);

/// What was asked for behind a PING.
#[derive(Debug, Clone, Copy)]
pub(super) struct Behind {
    pub(super) role: bool,
    pub(super) info: bool,
}

/// See the module's description.
pub struct Lent {
    pub(super) socket: TcpStream,
    pub(super) generation: u64,
    pub(super) settings: Arc<LinkSettings>,
    pub(super) hellos: Arc<HelloPort>,
    /// A PUBLISH without an answer. It comes before that of the probe.
    pub(super) publishes: bool,
    /// A probe without an answer.
    pub(super) asked: Option<Behind>,
    pub(super) unsent: Box<[u8]>,
    pub(super) unread: Box<[u8]>,
}

/// What a look for an answer finds.
#[derive(Debug)]
pub enum Found {
    /// None yet.
    Nothing,
    /// The expected one, with the offset of its ROLE, and its INFO.
    Expected(Option<u64>, Option<Info>),
    /// Something that is for the probe to read, or the end of the connection.
    Other,
}

impl Lent {
    /// The socket, to be told when it is closed.
    #[must_use]
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Sends a probe. `false` = not all of it: the rest is for the probe to send, or to fail at.
    pub fn ask(&mut self, role: bool, info: bool) -> bool {
        self.asked = Some(Behind { role, info });
        self.send(match (role, info) {
            (false, false) => b"*1\r\n$4\r\nPING\r\n",
            (true, false) => b"*1\r\n$4\r\nPING\r\n*1\r\n$4\r\nROLE\r\n",
            (false, true) => b"*1\r\n$4\r\nPING\r\n*1\r\n$4\r\nINFO\r\n",
            (true, true) => b"*1\r\n$4\r\nPING\r\n*1\r\n$4\r\nROLE\r\n*1\r\n$4\r\nINFO\r\n",
        })
    }

    /// Sends a hello, whose answer is read with that of the next probe. `false` = it is for the probe to do, or to finish: that takes
    /// no second one meanwhile.
    pub fn publish(&mut self, text: &str) -> bool {
        if self.asked.is_some() || self.publishes {
            return false;
        }
        let mut request = BytesMut::new();
        encode_command(&["PUBLISH", HELLO_CHANNEL, text], &mut request);
        self.publishes = true;
        self.send(&request)
    }

    fn send(&mut self, request: &[u8]) -> bool {
        // Past the C library, which makes each call one that may be cancelled. SIGPIPE is ignored.
        let sent = send(&self.socket, request, SendFlags::empty()).unwrap_or(0);
        self.unsent = request.get(sent..).unwrap_or_default().into();
        self.unsent.is_empty()
    }

    /// Looks for the answer; `role`: what ROLE is expected to say, if it was asked for.
    pub fn look(&mut self, role: Option<RoleGist>) -> Found {
        if !self.unread.is_empty() {
            return Found::Other;
        }
        READ.with_borrow_mut(|room| match recv(&self.socket, &mut *room, RecvFlags::empty()) {
            Err(Errno::WOULDBLOCK) => Found::Nothing,
            // The probe finds it closed, too.
            Ok((0, _)) | Err(_) => Found::Other,
            Ok((length, _)) => self.take(room.get(..length).unwrap_or_default(), role),
        })
    }

    fn take(&mut self, read: &[u8], role: Option<RoleGist>) -> Found {
        let mut read = self.hear(read);
        let mut rest = Rest(read);
        if self.publishes && rest.number(b':').is_some() {
            self.publishes = false;
            self.hellos
                .published(&self.settings.address, PublishResult::Published);
            read = self.hear(rest.0);
        }
        if read.is_empty() {
            return Found::Nothing;
        }
        let Some(answer) = self.expected(read, role) else {
            self.unread = read.into();
            return Found::Other;
        };
        self.hear(answer.hellos);
        self.asked = None;
        Found::Expected(answer.offset, answer.info.map(InfoText::with_report))
    }

    /// `None` = it is another answer, or not all of it.
    fn expected<'a>(&self, read: &'a [u8], role: Option<RoleGist>) -> Option<Answer<'a>> {
        let mut rest = read.strip_prefix(PONG).filter(|_| !self.publishes)?;
        let (mut offset, mut info) = (None, None);
        if let Some(expected) = role {
            let (_, said, after) = RoleGist::read(rest).filter(|(gist, ..)| *gist == expected)?;
            (offset, rest) = (Some(said), after);
        }
        if self.asked?.info {
            let mut after = Rest(rest);
            info = Some(after.text()?);
            rest = after.0;
        }
        let hellos = rest;
        while !rest.is_empty() {
            rest = split_hello(rest)?.1;
        }
        Some(Answer { offset, info, hellos })
    }

    /// Passes on the hellos that `read` begins with, and returns the rest.
    fn hear<'a>(&self, mut read: &'a [u8]) -> &'a [u8] {
        while let Some((text, rest)) = split_hello(read) {
            self.hellos.heard(&self.settings.address, text.to_owned());
            read = rest;
        }
        read
    }
}

struct Answer<'a> {
    offset: Option<u64>,
    info: Option<&'a [u8]>,
    /// All that follows it.
    hellos: &'a [u8],
}

#[cfg(test)]
#[path = "lent_tests.rs"]
mod tests;
