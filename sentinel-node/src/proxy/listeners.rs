//! The proxy's listening sockets. They come from the previous proxy or from systemd where possible, so that no client is refused.
//!
//! `SO_REUSEPORT` would reset the connections that wait in the old socket's queue, and would let unrelated proxies share a port.

use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd as _, BorrowedFd};

use anyhow::{Context as _, Result};
use tokio::net::TcpSocket;

use super::ProxyArgs;
use crate::service::supervise::notify_if_supervised;

const BACKLOG: u32 = 4096;
/// The name under which systemd keeps the sockets across a restart.
const STORED_AS: &str = "FDNAME=proxy";

pub(super) struct Listeners {
    pub(super) master: TcpListener,
    pub(super) replicas: Option<TcpListener>,
    pub(super) http: Option<TcpListener>,
}

/// The sockets of a socket unit, and those that systemd has kept. This changes the environment, so it precedes all threads.
pub(super) fn from_systemd() -> Vec<TcpListener> {
    let mut passed = listenfd::ListenFd::from_env();
    let sockets: Vec<_> = (0..passed.len())
        .filter_map(|index| passed.take_tcp_listener(index).ok()?)
        .collect();
    // After a change of address, a kept socket could block its port at every start.
    if !sockets.is_empty() {
        forget_stored();
    }
    sockets
}

fn forget_stored() {
    notify_if_supervised(&format!("FDSTOREREMOVE=1\n{STORED_AS}\n"), &[]);
}

impl Listeners {
    /// Binds the addresses for which no socket is `inherited`.
    pub(super) async fn open(args: &ProxyArgs, mut inherited: Vec<TcpListener>) -> Result<Self> {
        let mut open = async |address: &String, remedy: &str| {
            listen(address, &mut inherited)
                .await
                .with_context(|| format!("cannot listen on {address}; {remedy}"))
        };
        let master = open(
            &args.listen,
            "choose a free address of this host, or give both proxies the same --handover",
        )
        .await?;
        let (mut replicas, mut http) = (None, None);
        if let Some(address) = &args.replica_listen {
            replicas = Some(open(address, "change --replica-listen").await?);
        }
        if let Some(address) = &args.http {
            http = Some(open(address, "change --http").await?);
        }
        Ok(Self {
            master,
            replicas,
            http,
        })
    }

    fn for_clients(&self) -> impl Iterator<Item = &TcpListener> {
        std::iter::once(&self.master).chain(&self.replicas)
    }

    /// Whether clients can connect from beyond loopback.
    pub(super) fn is_exposed(&self) -> bool {
        !self.for_clients().all(|socket| {
            socket
                .local_addr()
                .is_ok_and(|address| address.ip().is_loopback())
        })
    }

    /// The master's socket comes first.
    pub(super) fn descriptors(&self) -> Vec<BorrowedFd<'_>> {
        self.for_clients()
            .chain(&self.http)
            .map(TcpListener::as_fd)
            .collect()
    }

    /// Tells systemd that this process serves from now on, and has it keep the sockets open across a restart.
    pub(super) fn announce(&self) {
        notify_if_supervised(&format!("MAINPID={}\nREADY=1\n", std::process::id()), &[]);
        forget_stored();
        notify_if_supervised(&format!("FDSTORE=1\n{STORED_AS}\n"), &self.descriptors());
    }
}

async fn listen(address: &str, inherited: &mut Vec<TcpListener>) -> Result<TcpListener> {
    let address: SocketAddr = tokio::net::lookup_host(address)
        .await?
        .next()
        .context("the name has no address")?;
    if let Some(index) = inherited
        .iter()
        .position(|socket| socket.local_addr().ok() == Some(address))
    {
        return Ok(inherited.swap_remove(index));
    }
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket.listen(BACKLOG)?.into_std()?)
}

/// Another descriptor of the same socket, to accept connections with.
pub(super) fn register(socket: &TcpListener) -> std::io::Result<tokio::net::TcpListener> {
    socket.set_nonblocking(true)?;
    tokio::net::TcpListener::from_std(socket.try_clone()?)
}
