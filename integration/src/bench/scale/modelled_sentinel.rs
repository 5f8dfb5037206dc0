//! A stock sentinel that the model servers play, as far as another one notices it at rest: for each of that one's hellos it says its own,
//! on the servers and to the sentinel itself.

use std::net::Ipv4Addr;

use anyhow::Result;
use bytes::BytesMut;
use sentinel_proto::hello::HELLO_CHANNEL;
use sentinel_proto::resp::encode_command;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::spawn_local;

/// See the module's description.
pub(super) struct Played {
    /// How its hellos begin: `ip,port,id`.
    head: String,
    /// To the real one, from its first hello on.
    line: Option<mpsc::UnboundedSender<String>>,
}

impl Played {
    pub(super) fn new(head: &str) -> Self {
        Self {
            head: head.to_owned(),
            line: None,
        }
    }

    /// Of the model server that answers for it.
    pub(super) fn address(&self) -> Option<Ipv4Addr> {
        self.head.split(',').next()?.parse().ok()
    }

    /// Its hello about the master of that one.
    pub(super) fn hello_like(&self, hello: &str) -> String {
        let about = hello.splitn(4, ',').nth(3).unwrap_or_default();
        format!("{},{about}", self.head)
    }

    /// Says its own to the sentinel that has sent it this hello.
    pub(super) fn greet_back(&mut self, hello: &str) {
        let own = self.hello_like(hello);
        let line = self.line.get_or_insert_with(|| {
            let (line, hellos) = mpsc::unbounded_channel();
            let address = hello.split(',').take(2).collect::<Vec<_>>().join(":");
            spawn_local(publish_to(address, hellos));
            line
        });
        // It ends with the sentinel.
        let _ = line.send(own);
    }
}

/// All that wait in one write, as a sentinel does it once in a turn of its loop.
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
