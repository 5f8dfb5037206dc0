//! Compares two-client sessions with `redis-sentinel`, for commands by which one client sees or affects the other.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use anyhow::{Context, Result, ensure};
use integration::harness::resp::encode;
use sentinel_proto::resp::split_words;

use super::normalize::Placeholders;
use super::reply::{self, Reply};
use super::{Side, TIMEOUT, cases, single};
use integration::harness::scenario::require;
use integration::harness::sentinel::Program;

const CONVERSATIONS: &str = include_str!("several.txt");

/// One client and its unparsed input.
struct Client {
    stream: TcpStream,
    input: Vec<u8>,
    id: String,
    addr: String,
}

impl Client {
    fn connect(port: u16) -> Result<Self> {
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let stream = TcpStream::connect_timeout(&address, TIMEOUT).context("connect")?;
        stream.set_read_timeout(Some(TIMEOUT)).context("timeout")?;
        let addr = stream.local_addr().context("address")?.to_string();
        let mut client = Self {
            stream,
            input: Vec::new(),
            id: String::new(),
            addr,
        };
        client.send(&["CLIENT", "ID"])?;
        if let Some(Reply::Line(b':', id)) = client.replies(1)?.first() {
            client.id.clone_from(id);
        }
        Ok(client)
    }

    fn send(&mut self, words: &[&str]) -> Result<()> {
        // `replies` reports a closed connection.
        match self.stream.write_all(&encode(words)) {
            Ok(()) => Ok(()),
            Err(error) if is_closed(&error) => Ok(()),
            Err(error) => Err(error).context("write"),
        }
    }

    /// Reads `count` replies, or fewer if the connection closes.
    fn replies(&mut self, count: usize) -> Result<Vec<Reply>> {
        let mut buffer = [0; 4096];
        loop {
            if let Ok(replies) = reply::read_all(&self.input) {
                if replies.len() >= count {
                    self.input.clear();
                    return Ok(replies);
                }
            }
            let read = match self.stream.read(&mut buffer) {
                Ok(read) => read,
                Err(error) if is_closed(&error) => 0,
                Err(error) => return Err(error).context("read"),
            };
            if read == 0 {
                let mut replies = reply::read_all(&std::mem::take(&mut self.input))?;
                replies.push(Reply::Line(b'-', String::from("(closed)")));
                return Ok(replies);
            }
            self.input.extend_from_slice(&buffer[..read]);
        }
    }
}

fn is_closed(error: &std::io::Error) -> bool {
    use std::io::ErrorKind::{BrokenPipe, ConnectionReset};
    matches!(error.kind(), BrokenPipe | ConnectionReset)
}

/// Runs one case and returns the normalized replies to both clients.
fn run_session(port: u16, placeholders: &Placeholders, case: &str) -> Result<String> {
    let mut clients = BTreeMap::from([("a", Client::connect(port)?), ("b", Client::connect(port)?)]);
    let marks: Vec<(String, String)> = clients
        .iter()
        .flat_map(|(name, client)| {
            [
                (format!("<{name}>"), client.id.clone()),
                (format!("<addr-{name}>"), client.addr.clone()),
            ]
        })
        .collect();
    let mut text = String::new();
    for step in case.split(" | ") {
        let (who, request) = step.split_once(": ").context("no name before the request")?;
        let filled = marks.iter().fold(request.to_owned(), |text, (mark, value)| {
            text.replace(mark, value)
        });
        let words = split_words(filled.as_bytes()).context("bad quotes")?;
        let words: Vec<String> = words
            .iter()
            .map(|word| String::from_utf8_lossy(word).into_owned())
            .collect();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let client = clients.get_mut(who).context("nobody of that name")?;
        client.send(&words)?;
        // The SUBSCRIBE commands reply once per channel.
        let confirmations = words[0].ends_with("SUBSCRIBE").then(|| words.len() - 1);
        for reply in client.replies(confirmations.unwrap_or(1).max(1))? {
            // Redis 7.2 added these fields.
            let shown = placeholders
                .normalize(&reply)
                .render()
                .replace(" lib-name= lib-ver=", "");
            let shown = marks.iter().fold(shown, |shown, (mark, number)| {
                shown.replace(&format!(":{number}\n"), &format!(":{mark}\n"))
            });
            text.push_str(&format!("{who} {shown}"));
        }
    }
    Ok(text)
}

fn compare() -> Result<()> {
    require("redis-sentinel");
    // `false`: neither sentinel requires a password.
    let stock = Side::start(Program::Stock, single(&[]), false).context("redis-sentinel")?;
    let ours = Side::start(Program::built_here()?, single(&[]), false).context("sentinel-node")?;
    let mut failures = Vec::new();
    for case in cases(CONVERSATIONS) {
        let theirs = run_session(stock.port, &stock.placeholders, case)?;
        let mine = run_session(ours.port, &ours.placeholders, case)?;
        if theirs != mine {
            failures.push(format!(
                "=== {case}\n--- redis-sentinel\n{theirs}--- sentinel-node\n{mine}"
            ));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

mod needs_redis_sentinel {
    use super::*;

    #[test]
    fn two_clients_see_the_same_of_each_other() {
        crate::assert_passed("several::two_clients_see_the_same_of_each_other", compare());
    }
}
