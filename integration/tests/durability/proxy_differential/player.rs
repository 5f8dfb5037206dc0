//! Plays a session against one address. It has its own RESP reader, so that it cannot share a mistake with the proxy.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use anyhow::{Context, Result, ensure};
use integration::harness::redis::role_of;
use integration::harness::resp::{Client, Value, encode};
use integration::harness::time::{pause, pause_ms};

use super::session::{Session, sha1};
use crate::{TIMEOUT, wait, words};

/// Pushes two jobs in each database, once however often it is sent.
const FEED: &str = "for db = 0, 1 do redis.call('SELECT', db)
    if redis.call('SETNX', KEYS[1] .. ARGV[1], 1) == 1 then redis.call('RPUSH', KEYS[1], 'a' .. ARGV[1], 'b' .. ARGV[1]) end end return 1";
/// The fields of `CLIENT INFO` that describe the session.
const SETTINGS: [&str; 9] = [
    "name", "db", "user", "resp", "flags", "lib-name", "lib-ver", "capa", "multi",
];

/// Where a session connects, and the servers behind that.
pub(super) struct Side {
    pub(super) port: u16,
    pub(super) servers: Vec<u16>,
    /// Whether to wait out each batch's pause, so that switchovers fall within the session.
    pub(super) has_pauses: bool,
    /// The number of sessions that have had their first reply.
    pub(super) connected: AtomicUsize,
}

impl Side {
    /// The replies until the session or the connection ends.
    pub(super) fn play(&self, session: &Session) -> Result<Vec<String>> {
        let mut replies = Vec::new();
        let is_close = |error: &io::Error| {
            matches!(
                error.kind(),
                ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe
            )
        };
        match self.converse(session, &mut replies) {
            Err(error) if !error.downcast_ref().is_some_and(is_close) => {
                Err(error.context(format!("after {replies:?}")))
            }
            _ => Ok(replies),
        }
    }

    fn converse(&self, session: &Session, replies: &mut Vec<String>) -> Result<()> {
        let mut stream = Client::connect(self.port, TIMEOUT)?.handle()?;
        let mut reader = BufReader::new(stream.try_clone()?);
        // The master can change between loading the script and using it.
        while let Some(script) = &session.preloaded_script {
            self.on_master(|master| master.command(&["SCRIPT", "LOAD", script])?.text())?;
            stream.write_all(&encode(&["EVALSHA", &sha1(script), "1", "scratch"]))?;
            if read(&mut reader)?.starts_with(':') {
                break;
            }
        }
        for (number, batch) in session.batches.iter().enumerate() {
            let (bytes, delay) = (batch.requests.concat(), batch.pause * u32::from(self.has_pauses));
            let (first, second) = bytes.split_at(if batch.cut < bytes.len() { batch.cut } else { 0 });
            pause(delay);
            stream.write_all(first)?;
            pause_ms(if first.is_empty() { 0 } else { 10 });
            stream.write_all(second)?;
            if let Some(list) = &batch.feed_list {
                pause(delay * 5);
                self.on_master(|master| {
                    master
                        .command(&["EVAL", FEED, "1", list, &number.to_string()])?
                        .text()
                })?;
            }
            for request in &batch.requests {
                let (reply, request) = (read(&mut reader)?, String::from_utf8_lossy(request));
                // The numbers that `CLIENT ID` and `WAIT` return depend on the server, so they are not compared.
                let is_local =
                    reply.starts_with(':') && (request.ends_with("ID\r\n") || request.contains("WAIT"));
                self.connected.fetch_add(usize::from(replies.is_empty()), SeqCst);
                replies.push(if is_local { ":".to_owned() } else { reply });
            }
        }
        Ok(())
    }

    fn on_master<T>(&self, work: impl Fn(&mut Client) -> Result<T>) -> Result<T> {
        wait("the master answers", || {
            let attempt = |port: &u16| {
                let mut server = Client::connect(*port, TIMEOUT)?;
                ensure!(role_of(&mut server)? == "master");
                work(&mut server)
            };
            self.servers
                .iter()
                .find_map(|port| attempt(port).ok())
                .context("none does")
        })
    }

    /// The values of all keys that a session can write.
    pub(super) fn data(&self, session: &Session) -> Result<Vec<Value>> {
        let reads = "GET @n, GET @s, LRANGE @l 0 -1, LRANGE @m 0 -1, LRANGE @jobs 0 -1, ZRANGE @z 0 -1, HGETALL @h, XLEN @x";
        let lines = format!("{reads}, SELECT 1, {reads}").replace('@', &format!("{}:", session.seed));
        self.on_master(|master| {
            lines
                .split(", ")
                .map(|line| master.command(&words(line)))
                .collect()
        })
    }
}

/// One reply as text, without client IDs and statistics.
fn read(reader: &mut BufReader<TcpStream>) -> Result<String> {
    let mut line = String::new();
    while !line.ends_with("\r\n") {
        if reader.read_line(&mut line)? == 0 {
            return Err(io::Error::from(ErrorKind::UnexpectedEof).into());
        }
    }
    let (kind, rest) = line.trim_end().split_at_checked(1).context("an empty line")?;
    Ok(match (kind, rest.parse::<usize>()) {
        ("$" | "=" | "!", Ok(length)) => {
            let mut body = vec![0; length + 2];
            io::Read::read_exact(reader, &mut body)?;
            // Valkey keeps showing `multi=0` after a transaction has ended. `flags` shows whether one is open.
            let text = String::from_utf8_lossy(&body[..length]).replace(" multi=0 ", " multi=-1 ");
            let is_kept = |field: &&str| {
                !text.contains(" laddr=")
                    || field
                        .split_once('=')
                        .is_some_and(|(name, _)| SETTINGS.contains(&name))
            };
            format!(
                "{kind}{}",
                text.split(' ').filter(is_kept).collect::<Vec<_>>().join(" ")
            )
        }
        ("*" | "~" | ">" | "%", Ok(count)) => {
            let count = if kind == "%" { 2 * count } else { count };
            let mut elements = (0..count).map(|_| read(reader)).collect::<Result<Vec<_>>>()?;
            // The client ID in the reply to `HELLO`.
            if let Some(at) = elements.iter().position(|element| element == "$id") {
                elements[at + 1].clear();
            }
            format!("{kind}[{}]", elements.join(", "))
        }
        _ => format!("{kind}{rest}"),
    })
}
