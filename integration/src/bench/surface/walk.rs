//! Times the rows of the catalog on one deployment.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, anyhow, ensure};
use sentinel_proto::resp::ReplyScanner;

use super::catalog::{Interface, Kind, Row, Step};
use super::site::{Site, TIMEOUT};
use crate::bench::stats::percentile;
use crate::harness::cli::TOKEN;
use crate::harness::http;
use crate::harness::ports::Port;
use crate::harness::resp::encode;
use crate::harness::time::{ms_since, now};

/// A row is repeated until it has this many samples and has taken this long, or has taken `LONGEST_MS`.
const ENOUGH: (usize, f64) = (5, 50.0);
const LONGEST_MS: f64 = 2_000.0;

pub(super) struct Walker<'a> {
    site: &'a Site,
    /// The value of each `{placeholder}`.
    values: Vec<(&'static str, String)>,
    free_port: Port,
}

impl<'a> Walker<'a> {
    pub(super) fn new(site: &'a Site) -> Result<Self> {
        let mut walker = Self {
            site,
            values: Vec::new(),
            free_port: Port::reserve()?,
        };
        walker.look_up()?;
        Ok(walker)
    }

    fn look_up(&mut self) -> Result<()> {
        let (node, name) = (self.site.node(), &self.site.name);
        let (master, replica) = (
            node.master_address(name)?,
            node.addresses("REPLICAS", name)?.pop(),
        );
        let replica = replica.context("no replica")?;
        let export = node.dir().join("export.conf");
        if self.site.program.is_ours() {
            let answer: serde_json::Value = serde_json::from_slice(&self.send_http("GET /v1/export")?.1)?;
            std::fs::write(&export, answer["text"].as_str().context("no export")?)?;
        }
        self.values = vec![
            ("{name}", name.clone()),
            ("{master-words}", master.clone()),
            ("{master}", master.replace(' ', ":")),
            ("{replica-words}", replica.replace(':', " ")),
            ("{replica}", replica),
            ("{myid}", self.site.nodes().last().context("no sentinel")?.myid()?),
            ("{free-port}", self.free_port.number().to_string()),
            ("{export}", export.display().to_string()),
            ("{copy}", "1".to_owned()),
        ];
        Ok(())
    }

    /// Whether the row means something on this deployment. One with a copy runs only the rows about copies.
    pub(super) fn applies(&self, row: &Row) -> bool {
        let is_resp = row.steps.iter().all(|step| step.interface() == Interface::Resp);
        let needs_copy = row.steps.iter().any(|step| step.text.contains("{copy}"));
        row.kind != Kind::Untimed
            && needs_copy == self.site.has_copy
            && (self.site.program.is_ours() || is_resp && row.kind != Kind::Disruptive)
    }

    /// The median time of a row's timed steps, in milliseconds.
    pub(super) fn time(&mut self, row: &Row) -> Result<f64> {
        let mut connection = TcpStream::connect(("127.0.0.1", self.site.node().port()))?;
        connection.set_nodelay(true)?;
        connection.set_read_timeout(Some(TIMEOUT))?;
        let (began, mut samples) = (now(), Vec::new());
        loop {
            let times = row.steps.iter().map(|step| self.run(step, &mut connection));
            samples.push(times.sum::<Result<f64>>()?);
            if row.kind == Kind::Disruptive {
                self.site.wait_healthy()?;
                self.look_up()?;
            }
            let spent_ms = ms_since(began);
            if row.kind == Kind::Once
                || spent_ms > LONGEST_MS
                || samples.len() >= ENOUGH.0 && spent_ms > ENOUGH.1
            {
                return Ok(percentile(&samples, 50));
            }
        }
    }

    /// Returns the milliseconds that count.
    fn run(&self, step: &Step, connection: &mut TcpStream) -> Result<f64> {
        let text = (self.values.iter()).fold(step.text.to_owned(), |text, (name, value)| {
            text.replace(name, value)
        });
        let began = now();
        let (has_succeeded, answer) = match step.interface() {
            Interface::Resp => send_command(connection, &text)?,
            Interface::Http => self.send_http(&text)?,
            Interface::Cli => self.run_cli(&text)?,
        };
        let ms = ms_since(began);
        // A refusal is not compared with Redis Sentinel's, which may only lack the command.
        let is_right = match self.site.program.is_ours() {
            true => step.succeeds.is_none_or(|expected| expected == has_succeeded),
            false => has_succeeded,
        };
        ensure!(is_right, "{text}: {:.300}", String::from_utf8_lossy(&answer));
        Ok(if step.is_timed { ms } else { 0.0 })
    }

    /// A third word names a file for the body.
    fn send_http(&self, text: &str) -> Result<(bool, Vec<u8>)> {
        let words: Vec<&str> = text.split(' ').collect();
        let body = words.get(2).map(std::fs::read_to_string).transpose()?;
        let (line, port) = (words[..2].join(" "), self.site.node().admin_port());
        let (head, body) = http::send(port, &line, "", &body.unwrap_or_default(), TIMEOUT)?;
        Ok((head.starts_with("HTTP/1.1 200"), body))
    }

    fn run_cli(&self, text: &str) -> Result<(bool, Vec<u8>)> {
        let output = Command::new(self.site.program.path()?)
            .args(text.split(' ').skip(1))
            .env(
                "SENTINEL_ADMIN_ADDRESS",
                format!("127.0.0.1:{}", self.site.node().admin_port()),
            )
            .env("SENTINEL_ADMIN_TOKEN", TOKEN)
            .stdout(Stdio::null())
            .output()?;
        Ok((output.status.code() != Some(1), output.stderr))
    }
}

/// Returns whether the reply is no error, and its last part. The reply is not decoded, which would take longer than sending it.
pub(super) fn send_command(connection: &mut TcpStream, text: &str) -> Result<(bool, Vec<u8>)> {
    connection.write_all(&encode(&text.split(' ').collect::<Vec<_>>()))?;
    let (mut scanner, mut chunk, mut is_error) = (ReplyScanner::default(), [0; 16 * 1024], None);
    loop {
        let length = connection.read(&mut chunk)?;
        let is_error = *is_error.get_or_insert(chunk[0] == b'-');
        let has_ended = scanner
            .scan(&mut &chunk[..length])
            .map_err(|_| anyhow!("no reply"))?;
        if has_ended || length == 0 {
            return Ok((
                !is_error && (has_ended || text == "SHUTDOWN"),
                chunk[..length].to_vec(),
            ));
        }
    }
}
