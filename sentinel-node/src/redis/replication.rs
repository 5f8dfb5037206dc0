//! Speaks the replica's side of `PSYNC`, to read a server's backlog or snapshot. It never acknowledges an offset, so no `WAIT`
//! counts it. Errors are the result of the attempt to set the server's writes aside.

use std::io;

use bytes::BytesMut;
use sentinel_core::model::set_aside::{CopyResult, Failure};
use sentinel_core::observe::preflight::{Access, Surveyed};
use sentinel_proto::resp::encode_command;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

use super::connect::connect_pipelined;
use super::link::LinkSettings;
use super::pipeline::{self, PipelinedConnection};
use super::survey::options;
use crate::deadlines::{CONNECT, STEP};
use crate::net::stream::Stream;

const BUFFER_BYTES: usize = 256 * 1024;
const MAX_LINE_BYTES: u64 = 4_096;

/// A connection to the server that is being copied.
#[derive(Debug)]
pub(crate) struct Source<'a> {
    settings: &'a LinkSettings,
    stream: BufReader<Stream>,
    /// It has said that it keeps neither snapshots nor an AOF.
    pub(crate) has_no_persistence: bool,
}

fn interrupted(why: impl std::fmt::Display) -> CopyResult {
    Failure::Interrupted.with(format!("the connection to it failed: {why}"))
}

/// A server that is preparing a snapshot sends an empty line every second.
async fn in_time<T>(
    settings: &LinkSettings,
    work: impl Future<Output = io::Result<T>>,
) -> Result<T, CopyResult> {
    let answer = tokio::time::timeout(STEP.max(settings.reply_timeout), work).await;
    answer
        .map_err(|_| interrupted("no answer in time"))?
        .map_err(interrupted)
}

async fn has_no_persistence(
    settings: &LinkSettings,
    connection: &mut PipelinedConnection,
) -> Result<bool, pipeline::Failure> {
    let surveyed = Surveyed {
        config: options(settings, connection, &["save", "appendonly"])
            .await?
            .unwrap_or_default(),
        ..Surveyed::new(settings.address.clone(), Access::Open)
    };
    Ok(surveyed.keeps_nothing())
}

impl<'a> Source<'a> {
    pub(crate) async fn connect(settings: &'a LinkSettings) -> Result<Self, CopyResult> {
        let connect = async {
            let (mut connection, _) = connect_pipelined(settings, "copy", CONNECT).await?;
            Ok(Self {
                settings,
                has_no_persistence: has_no_persistence(settings, &mut connection).await?,
                stream: BufReader::with_capacity(BUFFER_BYTES, connection.into_stream()),
            })
        };
        in_time(settings, async {
            connect
                .await
                .map_err(|(_, why): pipeline::Failure| io::Error::other(why))
        })
        .await
    }

    /// The next line that is not empty.
    async fn line(&mut self) -> Result<String, CopyResult> {
        loop {
            let (mut line, mut stream) = (Vec::new(), (&mut self.stream).take(MAX_LINE_BYTES));
            if in_time(self.settings, stream.read_until(b'\n', &mut line)).await? == 0 {
                return Err(interrupted("the server closed it"));
            }
            if !line.trim_ascii().is_empty() {
                return Ok(String::from_utf8_lossy(line.trim_ascii()).into_owned());
            }
        }
    }

    /// Sends a command, whose reply must begin with `expected`.
    async fn ask(&mut self, command: &str, arguments: [&str; 2], expected: &str) -> Result<(), CopyResult> {
        let mut request = BytesMut::new();
        encode_command(
            &[self.settings.name(command), arguments[0], arguments[1]],
            &mut request,
        );
        let stream = self.stream.get_mut();
        let send = async {
            stream.write_all(&request).await?;
            stream.flush().await
        };
        in_time(self.settings, send).await?;
        let reply = self.line().await?;
        match reply.split(' ').next().unwrap_or_default() {
            word if word == expected => Ok(()),
            "-NOPERM" => Err(Failure::Refused.with(format!(
                "it refused {command}: grant the sentinels' user +psync +replconf"
            ))),
            "-NOMASTERLINK" | "-LOADING" | "-BUSY" | "+FULLRESYNC" => {
                Err(Failure::Interrupted.with(format!("it changed during the copy, and answered {reply}")))
            }
            // The error of an unknown command repeats its name, which may be a secret.
            _ => Err(Failure::Refused.with(format!(
                "it refused {command}: {}",
                reply.replace(self.settings.name(command), command)
            ))),
        }
    }

    /// Asks for the stream after this offset.
    pub(crate) async fn continue_from(&mut self, id: &str, offset: u64) -> Result<(), CopyResult> {
        self.ask("PSYNC", [id, &offset.saturating_add(1).to_string()], "+CONTINUE")
            .await
    }

    /// Returns once the server has forked. Without the capability `eof`, that is at once, and it sends the length first.
    pub(crate) async fn begin_snapshot(&mut self) -> Result<(), CopyResult> {
        self.ask("REPLCONF", ["rdb-only", "1"], "+OK").await?;
        self.ask("PSYNC", ["?", "-1"], "+FULLRESYNC").await
    }

    pub(crate) async fn snapshot_length(&mut self) -> Result<u64, CopyResult> {
        let line = self.line().await?;
        let length = line.strip_prefix('$').and_then(|length| length.parse().ok());
        length.ok_or_else(|| Failure::Refused.with(format!("it sent no snapshot: {line}")))
    }

    /// Appends some of the `left` bytes to `into`, and counts them off.
    pub(crate) async fn read(&mut self, left: &mut u64, into: &mut BytesMut) -> Result<(), CopyResult> {
        into.reserve(BUFFER_BYTES);
        let mut stream = (&mut self.stream).take(*left);
        match in_time(self.settings, stream.read_buf(into)).await? {
            0 => return Err(interrupted("the server closed it")),
            _ => *left = stream.limit(),
        }
        Ok(())
    }

    pub(crate) async fn read_all(&mut self, mut left: u64) -> Result<BytesMut, CopyResult> {
        let mut bytes = BytesMut::new();
        while left > 0 {
            self.read(&mut left, &mut bytes).await?;
        }
        Ok(bytes)
    }
}
