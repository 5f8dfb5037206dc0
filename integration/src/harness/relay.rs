//! A TCP relay that can partition senders, and lets a test delay, drop, record or rewrite what passes through.

use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread;

use anyhow::{Context, Result};

use super::ports::Port;
use super::time::pause_ms;

/// One direction of one connection.
#[derive(Debug, Clone, Copy)]
pub struct Link {
    /// Counts the accepted connections, from 0.
    pub number: usize,
    /// The last byte of the client's IP, `127.0.0.<host>`.
    pub host: usize,
    /// The bytes go from the client to the server.
    pub is_request: bool,
}

/// What to do with the bytes that have arrived.
#[derive(Debug, Clone, Copy)]
pub enum Verdict {
    /// Forward this many bytes. The filter sees the rest again with the next bytes.
    Forward(usize),
    /// Forward nothing, and call the filter again shortly.
    Delay,
}

type Filter = dyn Fn(Link, &mut Vec<u8>) -> Verdict + Send + Sync;

struct Shared {
    target: String,
    filter: Box<Filter>,
    /// Indexed by `Link::host`.
    is_cut: [AtomicBool; 256],
    accepted: AtomicUsize,
    is_closed: AtomicBool,
}

/// Listens on 127.0.0.1 until it is dropped.
pub struct Relay {
    port: Port,
    shared: Arc<Shared>,
}

impl Relay {
    /// Connects to `target`, a `host:port`, for each client.
    pub fn start(
        target: String,
        filter: impl Fn(Link, &mut Vec<u8>) -> Verdict + Send + Sync + 'static,
    ) -> Result<Self> {
        Self::start_at(Port::reserve()?, target, filter)
    }

    /// Like `start`, on a port that is already reserved.
    pub fn start_at(
        port: Port,
        target: String,
        filter: impl Fn(Link, &mut Vec<u8>) -> Verdict + Send + Sync + 'static,
    ) -> Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", port.number())).context("cannot bind a relay")?;
        let shared = Arc::new(Shared {
            target,
            filter: Box::new(filter),
            is_cut: std::array::from_fn(|_| AtomicBool::new(false)),
            accepted: AtomicUsize::new(0),
            is_closed: AtomicBool::new(false),
        });
        let relay = Self {
            port,
            shared: Arc::clone(&shared),
        };
        thread::spawn(move || {
            for client in listener
                .incoming()
                .flatten()
                .take_while(|_| !shared.is_closed.load(SeqCst))
            {
                let (shared, number) = (Arc::clone(&shared), shared.accepted.fetch_add(1, SeqCst));
                thread::spawn(move || shared.serve(&client, number));
            }
        });
        Ok(relay)
    }

    /// The listening port.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// The listening address, as `host:port`.
    #[must_use]
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port())
    }

    /// The number of connections so far.
    #[must_use]
    pub fn accepted(&self) -> usize {
        self.shared.accepted.load(SeqCst)
    }

    /// Cuts these [`Link::host`]s off. Like a real partition, this delays bytes and closes nothing.
    pub fn cut(&self, hosts: &[usize]) {
        hosts
            .iter()
            .for_each(|host| self.shared.is_cut[*host].store(true, SeqCst));
    }

    /// Ends all cuts.
    pub fn heal(&self) {
        self.shared.is_cut.iter().for_each(|cut| cut.store(false, SeqCst));
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, SeqCst);
        // Wakes the accepting thread.
        let _ = TcpStream::connect(self.address());
    }
}

impl Shared {
    fn serve(&self, client: &TcpStream, number: usize) -> io::Result<()> {
        let IpAddr::V4(ip) = client.peer_addr()?.ip() else {
            return Ok(());
        };
        let link = |is_request| Link {
            number,
            host: ip.octets()[3].into(),
            is_request,
        };
        // A client that is cut off or delayed must not reach the server, even with an empty connection.
        self.await_passage(link(true), &mut Vec::new());
        let server = TcpStream::connect(&self.target)?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        thread::scope(|scope| {
            scope.spawn(|| self.copy(link(true), client, &server, Shutdown::Write));
            self.copy(link(false), &server, client, Shutdown::Both);
        });
        Ok(())
    }

    /// Returns how many bytes to forward.
    fn await_passage(&self, link: Link, bytes: &mut Vec<u8>) -> usize {
        while !self.is_closed.load(SeqCst) {
            if !self.is_cut[link.host].load(SeqCst)
                && let Verdict::Forward(count) = (self.filter)(link, bytes)
            {
                return count;
            }
            pause_ms(20);
        }
        bytes.len()
    }

    fn copy(&self, link: Link, mut from: &TcpStream, mut to: &TcpStream, end: Shutdown) {
        let (mut buffer, mut pending) = (vec![0; 64 * 1024], Vec::new());
        loop {
            let read = from.read(&mut buffer).unwrap_or(0);
            pending.extend_from_slice(&buffer[..read]);
            let count = self.await_passage(link, &mut pending);
            if read == 0 || to.write_all(pending.drain(..count).as_slice()).is_err() {
                break;
            }
        }
        let _ = to.shutdown(end);
    }
}
