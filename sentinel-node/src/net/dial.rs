//! Connecting through the system resolver, for the programs that are not a sentinel.

use std::io;

use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use crate::deadlines::CONNECT;

/// Tries each address of the host in turn.
pub(crate) async fn connect(address: &str) -> io::Result<TcpStream> {
    let mut connected = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in lookup_host(address).await? {
        connected = timeout(CONNECT, TcpStream::connect(address))
            .await
            .unwrap_or_else(|late| Err(late.into()));
        if connected.is_ok() {
            break;
        }
    }
    connected
}
