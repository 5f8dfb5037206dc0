//! Connects through the system resolver, for the programs that run without a sentinel's DNS cache.

use std::io;
use std::net::{IpAddr, SocketAddr};

use futures::FutureExt as _;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::race::race;
use crate::deadlines::CONNECT;

/// Connects to the address of the host that answers first.
pub(crate) async fn connect(address: &str) -> io::Result<TcpStream> {
    let found: Vec<SocketAddr> = lookup_host(address).await?.collect();
    connect_any(&found).await
}

/// Connects to the address that answers first.
pub(crate) async fn connect_any(found: &[SocketAddr]) -> io::Result<TcpStream> {
    let attempt = |ip: IpAddr| {
        let address = found.iter().copied().find(|address| address.ip() == ip);
        async move {
            let address = address.ok_or(io::ErrorKind::AddrNotAvailable)?;
            timeout(CONNECT, TcpStream::connect(address)).await?
        }
        .boxed()
    };
    let known = found.iter().map(SocketAddr::ip).collect();
    Ok(race(known, std::future::pending(), attempt).await?.1)
}
