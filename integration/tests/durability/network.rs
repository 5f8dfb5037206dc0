//! Partitions and late commands without privileges. Each server is known by the address of a relay.
//!
//! A relay recognises a sender by its IP, `127.0.0.<host>`. Like a real partition, a cut delays bytes and closes nothing.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread;

use anyhow::Result;
use integration::harness::{ports::Port, resp::encode, time::pause_ms};

pub(crate) const CLIENTS: usize = 1;
pub(crate) const SENTINELS: [usize; 3] = [2, 3, 4];
pub(crate) const SERVERS: [usize; 4] = [5, 6, 7, 8];

#[derive(Clone, Copy)]
pub(crate) enum RoleChange {
    Park = 1,
    Promote,
    Attach,
}

/// Delays one kind of role change, from the first sentinel that sends it.
#[derive(Default)]
pub(crate) struct Delay {
    kind: AtomicUsize,
    sender: AtomicUsize,
}

impl Delay {
    pub(crate) fn arm(&self, kind: RoleChange) {
        self.kind.store(kind as usize, SeqCst);
    }

    pub(crate) fn deliver(&self) {
        self.kind.store(0, SeqCst);
    }

    pub(crate) fn sentinel(&self) -> Option<usize> {
        SENTINELS
            .iter()
            .position(|host| *host == self.sender.load(SeqCst))
    }

    fn holds(&self, host: usize, bytes: &[u8]) -> bool {
        let has = |part: &[u8]| bytes.windows(part.len()).any(|window| window == part);
        let armed = self.kind.load(SeqCst);
        if armed == 0 || !has(b"SLAVEOF") || !has(&encode(&["EXEC"])) || has(b"DISCARD") {
            return false;
        }
        let kind = if has(&encode(&["SLAVEOF", "NO", "ONE"])) {
            RoleChange::Promote
        } else if has(&encode(&["SLAVEOF", "127.0.0.1", "0"])) {
            RoleChange::Park
        } else {
            RoleChange::Attach
        };
        armed == kind as usize
            && self
                .sender
                .compare_exchange(0, host, SeqCst, SeqCst)
                .err()
                .is_none_or(|first| first == host)
    }
}

struct State {
    port: Port,
    target: String,
    is_cut: [AtomicBool; 9],
    is_closed: AtomicBool,
    delay: Arc<Delay>,
}

impl State {
    fn await_passage(&self, host: usize, bytes: &[u8]) {
        while !self.is_closed.load(SeqCst)
            && (self.is_cut[host].load(SeqCst) || self.delay.holds(host, bytes))
        {
            pause_ms(20);
        }
    }

    fn serve(&self, client: &TcpStream) -> io::Result<()> {
        let IpAddr::V4(ip) = client.peer_addr()?.ip() else {
            return Ok(());
        };
        let host = usize::from(ip.octets()[3]);
        self.await_passage(host, &[]);
        let server = TcpStream::connect(&self.target)?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        thread::scope(|scope| {
            scope.spawn(|| self.copy(host, client, &server, Shutdown::Write));
            self.copy(host, &server, client, Shutdown::Both);
        });
        Ok(())
    }

    fn copy(&self, host: usize, mut from: &TcpStream, mut to: &TcpStream, end: Shutdown) {
        let mut buffer = vec![0; 64 * 1024];
        loop {
            let count = from.read(&mut buffer).unwrap_or(0);
            self.await_passage(host, &buffer[..count]);
            if count == 0 || to.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(end);
    }
}

pub(crate) struct Relay(Arc<State>);

impl Relay {
    pub(crate) fn start(target: String, delay: &Arc<Delay>) -> Result<Self> {
        let port = Port::reserve()?;
        let listener = TcpListener::bind(("127.0.0.1", port.number()))?;
        let state = Arc::new(State {
            port,
            target,
            is_cut: Default::default(),
            is_closed: AtomicBool::new(false),
            delay: Arc::clone(delay),
        });
        let relay = Self(Arc::clone(&state));
        thread::spawn(move || {
            for client in listener
                .incoming()
                .flatten()
                .take_while(|_| !state.is_closed.load(SeqCst))
            {
                let state = Arc::clone(&state);
                thread::spawn(move || state.serve(&client));
            }
            drop(listener);
        });
        Ok(relay)
    }

    pub(crate) fn port(&self) -> u16 {
        self.0.port.number()
    }

    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port())
    }

    pub(crate) fn cut(&self, hosts: &[usize]) {
        hosts
            .iter()
            .for_each(|host| self.0.is_cut[*host].store(true, SeqCst));
    }

    pub(crate) fn heal(&self) {
        self.0.is_cut.iter().for_each(|cut| cut.store(false, SeqCst));
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.0.is_closed.store(true, SeqCst);
        // Wakes the accepting thread.
        let _ = TcpStream::connect(self.address());
    }
}
