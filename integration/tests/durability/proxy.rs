//! A running proxy.

use anyhow::{Context, Result, bail, ensure};
use integration::harness::process::{Process, tail};
use integration::harness::resp::Client;
use integration::harness::sentinel::{GROUP, Program};
use integration::harness::{http, ports::Port};
use std::io::{self, ErrorKind};
use tempfile::TempDir;

use crate::{PATIENCE, contains, wait};

pub(crate) struct Proxy {
    pub(crate) process: Process,
    port: Port,
    http: Port,
    folder: TempDir,
}

impl Proxy {
    pub(crate) fn start(sentinels: &[String], options: &str) -> Result<Self> {
        let Program::Ours(program) = Program::from_environment()? else {
            bail!("Redis Sentinel has no proxy")
        };
        let (port, http, folder) = (Port::reserve()?, Port::reserve()?, tempfile::tempdir()?);
        let line = format!(
            "proxy {GROUP} 127.0.0.1:{} --http 127.0.0.1:{} --sentinel {} {options}",
            port.number(),
            http.number(),
            sentinels.join(" ")
        );
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let process = Process::spawn(
            "proxy",
            &program,
            &args,
            folder.path(),
            &folder.path().join("log"),
        )?;
        let proxy = Self {
            process,
            port,
            http,
            folder,
        };
        proxy.await_page("/healthz", 200, "ok")?;
        Ok(proxy)
    }

    pub(crate) fn port(&self) -> u16 {
        self.port.number()
    }

    pub(crate) fn connect(&self) -> Result<Client> {
        Client::connect(self.port(), PATIENCE)
    }

    /// A connection that has reached the master.
    pub(crate) fn session(&self) -> Result<Client> {
        let mut client = self.connect()?;
        contains(client.command(&["PING"])?, "PONG")?;
        Ok(client)
    }

    pub(crate) fn await_page(&self, path: &str, status: u16, text: &str) -> Result<()> {
        wait(&format!("the proxy's {path} answers {status}"), || {
            let answer = http::get(self.http.number(), path)?;
            ensure!(answer.0 == status, "{answer:?}");
            contains(answer.1, text)
        })
    }

    pub(crate) fn await_metric(&self, sample: &str) -> Result<()> {
        self.await_page("/metrics", 200, &format!("\nsentinel_proxy_{sample}\n"))
    }

    pub(crate) fn log(&self) -> String {
        tail(&self.folder.path().join("log"), 30)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        println!("--- proxy {}\n{}", self.port(), self.log());
    }
}

/// The connection ends without a reply. A timeout does not count.
pub(crate) fn expect_closed(client: &mut Client) -> Result<()> {
    let error = match client.read() {
        Ok(reply) => bail!("expected a closed connection, but received {reply}"),
        Err(error) => error,
    };
    let kind = error
        .root_cause()
        .downcast_ref::<io::Error>()
        .context("a malformed reply")?
        .kind();
    ensure!(
        matches!(kind, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset),
        "the connection is still open: {error:#}"
    );
    Ok(())
}
