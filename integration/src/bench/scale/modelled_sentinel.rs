//! Simulates an idle peer of a real Redis Sentinel. For each hello from the real one, it sends a matching hello, both through
//! the servers and directly to that sentinel.

use std::net::Ipv4Addr;

use anyhow::Result;
use bytes::BytesMut;
use sentinel_proto::hello::HELLO_CHANNEL;
use sentinel_proto::resp::encode_command;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::spawn_local;

/// A simulated Redis Sentinel.
pub(super) struct SimulatedSentinel {
    /// The prefix of its hellos: `ip,port,id`.
    hello_prefix: String,
    /// Sends hellos to the real sentinel. Opened when the first hello from that sentinel arrives.
    connection: Option<mpsc::UnboundedSender<String>>,
}

impl SimulatedSentinel {
    pub(super) fn new(head: &str) -> Self {
        Self {
            hello_prefix: head.to_owned(),
            connection: None,
        }
    }

    /// The address of the simulated server that replies on its behalf.
    pub(super) fn address(&self) -> Option<Ipv4Addr> {
        self.hello_prefix.split(',').next()?.parse().ok()
    }

    /// Builds this sentinel's hello for the same master as `hello`.
    pub(super) fn hello_like(&self, hello: &str) -> String {
        let about = hello.splitn(4, ',').nth(3).unwrap_or_default();
        format!("{},{about}", self.hello_prefix)
    }

    /// Sends a matching hello directly to the sender of `hello`.
    pub(super) fn answer_hello(&mut self, hello: &str) {
        let own = self.hello_like(hello);
        let connection = self.connection.get_or_insert_with(|| {
            let (connection, hellos) = mpsc::unbounded_channel();
            let address = hello.split(',').take(2).collect::<Vec<_>>().join(":");
            spawn_local(publish_to(address, hellos));
            connection
        });
        // The channel closes when the real sentinel exits.
        let _ = connection.send(own);
    }
}

/// Batches all pending hellos into one write, as Redis Sentinel does in each event loop iteration.
async fn publish_to(address: String, mut hellos: mpsc::UnboundedReceiver<String>) -> Result<()> {
    let (mut answers, mut requests) = TcpStream::connect(address).await?.into_split();
    spawn_local(async move { tokio::io::copy(&mut answers, &mut tokio::io::sink()).await });
    let (mut waiting, mut bytes) = (Vec::new(), BytesMut::new());
    while hellos.recv_many(&mut waiting, usize::MAX).await > 0 {
        for hello in waiting.drain(..) {
            encode_command(&["PUBLISH", HELLO_CHANNEL, &hello], &mut bytes);
        }
        requests.write_all_buf(&mut bytes).await?;
    }
    Ok(())
}
