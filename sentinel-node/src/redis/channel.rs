//! Sends commands to a server over a dedicated connection or, if none can be opened, over the probe's connection.

use std::io;

use futures::channel::{mpsc, oneshot};
use redis::aio::MultiplexedConnection;
use redis::{Pipeline, RedisError, Value};
use sentinel_proto::resp::{Frame, Protocol};

/// Commands for the probe to send.
pub(super) struct Relayed {
    /// The probe connection that must carry them. `None` means the current one.
    pub(super) generation: Option<u64>,
    pub(super) request: Vec<u8>,
    /// The number of commands in `request`, and so of replies to collect.
    pub(super) count: usize,
    pub(super) replies: Vec<Frame>,
    /// Receives the generation of the connection that was used, and the replies.
    pub(super) answer: oneshot::Sender<(u64, Vec<Frame>)>,
}

/// The probe's queue. The command task waits for each answer, so the queue stays short.
pub(super) type Relay = mpsc::Sender<Box<Relayed>>;

/// One connection to one process.
#[derive(Debug, Clone)]
pub(super) enum Channel {
    Own(MultiplexedConnection),
    Probe { relay: Relay, generation: Option<u64> },
}

/// Sends a pipeline. Error replies are values, not errors.
pub(super) async fn send(channel: &mut Channel, pipe: &Pipeline) -> Result<Vec<Value>, RedisError> {
    let count = pipe.cmd_iter().count();
    let (relay, generation) = match channel {
        Channel::Own(connection) => return connection.send_packed_commands(pipe, 0, count).await,
        Channel::Probe { relay, generation } => (relay, generation),
    };
    let closed = || io::Error::new(io::ErrorKind::NotConnected, "the probe connection is closed");
    let (answer, answered) = oneshot::channel();
    let relayed = Relayed {
        generation: *generation,
        request: pipe.get_packed_pipeline(),
        count,
        replies: Vec::new(),
        answer,
    };
    relay.try_send(Box::new(relayed)).map_err(|_| closed())?;
    let (used, replies) = answered.await.map_err(|_| closed())?;
    *generation = Some(used);
    replies
        .iter()
        .map(|reply| redis::parse_redis_value(&reply.to_bytes(Protocol::Resp2)))
        .collect()
}
