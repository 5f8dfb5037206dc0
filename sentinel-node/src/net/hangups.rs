//! Tells of sockets that the other side has closed, and of nothing that arrives on them.
//!
//! The runtime cannot be asked for that: for it a socket that is closed is one that can be read. Only Linux has it.

use std::io;
use std::net::TcpStream;
use std::task::Context;

#[cfg(target_os = "linux")]
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};

/// See the module's description.
#[cfg(target_os = "linux")]
#[derive(Debug)]
pub struct Hangups(tokio::io::unix::AsyncFd<std::os::fd::OwnedFd>);

#[cfg(target_os = "linux")]
impl Hangups {
    /// One without sockets, on the present runtime.
    ///
    /// # Errors
    /// When there are no descriptors left.
    #[allow(deprecated)] // For descriptors that may be closed meanwhile. This one is owned, and what replaces the call is unsafe.
    pub fn new() -> io::Result<Self> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        tokio::io::unix::AsyncFd::with_interest(epoll, tokio::io::Interest::READABLE).map(Self)
    }

    /// Tells `key` once when that socket is closed, or was already.
    ///
    /// # Errors
    /// When the system has no room for it.
    pub fn watch(&self, socket: &TcpStream, key: usize) -> io::Result<()> {
        let key = EventData::new_u64(key.try_into().map_err(io::Error::other)?);
        Ok(epoll::add(
            &self.0,
            socket,
            key,
            EventFlags::RDHUP | EventFlags::ONESHOT,
        )?)
    }

    /// Tells nothing of it any more.
    pub fn forget(&self, socket: &TcpStream) {
        // One that was not watched is forgotten already.
        let _ = epoll::delete(&self.0, socket);
    }

    /// The keys of those that were closed since the last call; the task is woken for the next.
    pub fn closed(&self, cx: &mut Context<'_>) -> Vec<usize> {
        let mut keys = Vec::new();
        while let std::task::Poll::Ready(Ok(mut ready)) = self.0.poll_read_ready(cx) {
            let (mut events, at_once) = (Vec::with_capacity(256), rustix::event::Timespec::default());
            // It does not wait, so nothing interrupts it.
            let _ = epoll::wait(
                &self.0,
                rustix::buffer::spare_capacity(&mut events),
                Some(&at_once),
            );
            if events.is_empty() {
                ready.clear_ready();
            }
            keys.extend(
                events
                    .iter()
                    .filter_map(|event| usize::try_from(event.data.u64()).ok()),
            );
        }
        keys
    }
}

/// There is none on this system.
#[cfg(not(target_os = "linux"))]
#[derive(Debug)]
pub enum Hangups {}

#[cfg(not(target_os = "linux"))]
#[allow(missing_docs, clippy::missing_errors_doc)] // As above.
impl Hangups {
    pub fn new() -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn watch(&self, _: &TcpStream, _: usize) -> io::Result<()> {
        match *self {}
    }

    pub fn forget(&self, _: &TcpStream) {}

    pub fn closed(&self, _: &mut Context<'_>) -> Vec<usize> {
        match *self {}
    }
}
