//! Runs `sentinel-node proxy` in a test, and reads its health checks and metrics.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use tempfile::TempDir;

use super::http;
use super::ports::Port;
use super::process::{Process, tail};
use super::resp::Client;
use super::sentinel::{GROUP, Program};
use super::wait::wait_for;

const TIMEOUT: Duration = Duration::from_secs(45);

/// A running proxy, killed on drop.
#[derive(Debug)]
pub struct Proxy {
    /// Its process.
    pub process: Process,
    args: Vec<String>,
    port: Port,
    http: Port,
    folder: TempDir,
}

impl Proxy {
    /// Starts the proxy under test for [`GROUP`]. `sentinels` are `host:port` addresses.
    pub fn start(sentinels: &[String], options: &str) -> Result<Self> {
        Self::start_program(&Program::ours()?, sentinels, options)
    }

    /// Like `start`, with a different `sentinel-node` binary.
    pub fn start_program(program: &Path, sentinels: &[String], options: &str) -> Result<Self> {
        let (port, http, folder) = (Port::reserve()?, Port::reserve()?, tempfile::tempdir()?);
        let line = format!(
            "proxy {GROUP} 127.0.0.1:{} --http 127.0.0.1:{} --sentinel {} {options}",
            port.number(),
            http.number(),
            sentinels.join(" ")
        );
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let process = Process::spawn("proxy", program, &args, folder.path(), &folder.path().join("log"))?;
        let proxy = Self {
            process,
            args,
            port,
            http,
            folder,
        };
        proxy.await_page("/healthz", 200, "ok")?;
        Ok(proxy)
    }

    /// The port for clients.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// A new connection.
    pub fn connect(&self) -> Result<Client> {
        Client::connect(self.port(), TIMEOUT)
    }

    /// A connection that has reached the master.
    pub fn session(&self) -> Result<Client> {
        let mut client = self.connect()?;
        let reply = client.command(&["PING"])?.text()?;
        ensure!(reply == "PONG", "{reply}");
        Ok(client)
    }

    /// Waits until an HTTP path answers with this status and contains this text.
    pub fn await_page(&self, path: &str, status: u16, text: &str) -> Result<()> {
        wait_for(
            &format!("the proxy's {path} answers {status} with {text:?}"),
            TIMEOUT,
            || {
                let answer = http::get(self.http.number(), path)?;
                ensure!(
                    answer.0 == status && answer.1.contains(text),
                    "{answer:?}\n{}",
                    self.log()
                );
                Ok(())
            },
        )
    }

    /// Waits for a metric sample, given without the `sentinel_proxy_` prefix.
    pub fn await_metric(&self, sample: &str) -> Result<()> {
        self.await_page("/metrics", 200, &format!("\nsentinel_proxy_{sample}\n"))
    }

    /// The sum of a metric's samples. Its name is given without the prefix.
    pub fn total(&self, metric: &str) -> Result<u64> {
        let (_, page) = http::get(self.http.number(), "/metrics")?;
        let name = format!("sentinel_proxy_{metric}");
        let samples = page
            .lines()
            .filter(|line| line.split(['{', ' ']).next() == Some(&name));
        samples
            .map(|line| Ok(line.rsplit(' ').next().unwrap_or_default().parse::<u64>()?))
            .sum()
    }

    /// Starts another process with the same arguments, and returns the previous one, which still runs.
    pub fn start_successor(&mut self) -> Result<Process> {
        let folder = self.folder.path();
        let next = Process::spawn(
            "proxy",
            &Program::ours()?,
            &self.args,
            folder,
            &folder.join("log"),
        )?;
        Ok(std::mem::replace(&mut self.process, next))
    }

    /// The reasons for which it has closed clients, with their counts.
    pub fn dropped(&self) -> Result<Vec<String>> {
        let (_, page) = http::get(self.http.number(), "/metrics")?;
        let samples = page
            .lines()
            .filter_map(|line| line.strip_prefix("sentinel_proxy_dropped_total"));
        Ok(samples
            .filter(|sample| !sample.ends_with(" 0"))
            .map(str::to_owned)
            .collect())
    }

    /// Waits until the proxy has a master, and at least `proxies` proxies poll this sentinel with `SENTINEL HOLD`.
    /// That command tells a proxy when to hold its clients' requests for a planned failover.
    pub fn await_hold_polling(&self, sentinel: &super::Daemon, proxies: usize) -> Result<()> {
        self.await_metric("ready 1")?;
        wait_for("the proxy polls for holds", TIMEOUT, || {
            let clients = sentinel.ask(&["CLIENT", "LIST"])?;
            ensure!(
                clients.matches("cmd=sentinel|hold").count() >= proxies,
                "{clients}"
            );
            Ok(())
        })
    }

    /// The end of its log.
    #[must_use]
    pub fn log(&self) -> String {
        tail(&self.folder.path().join("log"), 30)
    }
}
