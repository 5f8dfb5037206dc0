//! A fixture that starts servers and sentinels with TLS, and queries them with the system's `redis-cli`.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::Daemon;
use integration::harness::Deployment;
use integration::harness::ports::Port;
use integration::harness::sentinel::{GROUP, Program};
use integration::harness::wait::wait_for;

use crate::certs::{Ca, CertAndKey};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(40);

/// A temporary directory with a CA and one certificate, which all processes present.
pub(crate) struct World {
    deployment: Deployment,
    pub(crate) ca: Ca,
    pub(crate) certificate: CertAndKey,
    /// The value of `tls-auth-clients`.
    auth_clients: &'static str,
}

impl World {
    pub(crate) fn new() -> Self {
        let deployment = Deployment::new().unwrap();
        let ca = Ca::new(deployment.base(), "ca");
        let certificate = ca.issue(deployment.base(), "server");
        Self {
            deployment,
            ca,
            certificate,
            auth_clients: "yes",
        }
    }

    /// For client libraries: a certificate for 127.0.0.1, and clients need none.
    pub(crate) fn for_libraries() -> Self {
        let mut world = Self::new();
        world.certificate = world.ca.issue_for_address(world.path(), "address");
        world.auth_clients = "no";
        world
    }

    pub(crate) fn path(&self) -> &Path {
        self.deployment.base()
    }

    /// The TLS directives, valid for both servers and sentinels.
    pub(crate) fn tls_lines(&self, port: u16) -> String {
        format!(
            "port 0\ntls-port {port}\ntls-replication yes\ntls-cert-file {}\ntls-key-file {}\ntls-ca-cert-file {}\n\
             tls-auth-clients {}\n",
            self.certificate.cert.display(),
            self.certificate.key.display(),
            self.ca.file.display(),
            self.auth_clients,
        )
    }

    fn start(&self, name: &str, port: Port, text: &str, program: &Path) -> Result<Daemon> {
        let mut node =
            Daemon::prepare(name, self.path(), program, ("127.0.0.1", port.number()))?.with_ports(port)?;
        let own = match program.ends_with("sentinel-node") {
            true => format!("admin-port {}\n", node.admin_port()),
            false => String::new(),
        };
        node.write(&format!(
            "dir {}\nlogfile process.log\n{own}{text}",
            node.dir().display()
        ))?;
        node.launch()?;
        wait_for(&format!("{name} answers"), TIMEOUT, || {
            ensure!(node.is_running(), "it ended: {}", node.tails(20));
            let pong = self.cli(&node, &["PING"])?;
            ensure!(pong == "PONG", "{pong}");
            Ok(())
        })?;
        Ok(node)
    }

    /// Starts a Redis server, as a replica if `master` is given.
    pub(crate) fn redis(&self, name: &str, port: Port, master: Option<u16>) -> Result<Daemon> {
        let mut text = self.tls_lines(port.number());
        text.push_str("bind 127.0.0.1\nprotected-mode no\nsave \"\"\nrepl-diskless-sync yes\nrepl-diskless-sync-delay 0\n");
        if let Some(master) = master {
            text.push_str(&format!("replicaof 127.0.0.1 {master}\n"));
        }
        let program = integration::harness::redis::program()?;
        self.start(name, port, &text, &program)
    }

    /// Starts a sentinel with the TLS directives and `lines`.
    pub(crate) fn sentinel(&self, name: &str, port: Port, lines: &str, program: &Program) -> Result<Daemon> {
        let text = format!("{}{lines}", self.tls_lines(port.number()));
        let program = program.path()?;
        self.start(name, port, &text, &program)
    }

    /// Starts a single sentinel on a free port.
    pub(crate) fn single_sentinel(&self, name: &str, lines: &str) -> Daemon {
        let program = Program::from_environment().unwrap();
        self.sentinel(name, Port::reserve().unwrap(), lines, &program)
            .unwrap()
    }

    /// Runs `redis-cli` over TLS with an optional client certificate, and returns its output.
    pub(crate) fn cli_as(
        &self,
        port: u16,
        certificate: Option<&CertAndKey>,
        words: &[&str],
    ) -> Result<String> {
        let mut command = Command::new("timeout");
        command
            .args(["10", "redis-cli", "--tls", "--cacert"])
            .arg(&self.ca.file);
        command.args(["-p", &port.to_string()]);
        if let Some(pair) = certificate {
            command.arg("--cert").arg(&pair.cert).arg("--key").arg(&pair.key);
        }
        let output = command.args(words).output().context("redis-cli")?;
        let printed = String::from_utf8_lossy(&output.stdout).trim_end().to_owned();
        ensure!(
            output.status.success(),
            "redis-cli: {printed} {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(printed)
    }

    /// Like `cli_as`, with the shared certificate.
    pub(crate) fn cli(&self, node: &Daemon, words: &[&str]) -> Result<String> {
        self.cli_as(node.port(), Some(&self.certificate), words)
    }

    /// Port of the master that a sentinel names.
    pub(crate) fn master(&self, sentinel: &Daemon) -> Result<u16> {
        let answer = self.cli(sentinel, &["SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP])?;
        let port = answer.lines().nth(1).with_context(|| answer.clone())?;
        Ok(port.parse()?)
    }

    /// A field of a flat reply that redis-cli prints line by line.
    pub(crate) fn field(&self, node: &Daemon, words: &[&str], name: &str) -> Result<String> {
        let printed = self.cli(node, words)?;
        let mut lines = printed.lines();
        lines
            .find(|line| *line == name)
            .with_context(|| printed.clone())?;
        Ok(lines.next().unwrap_or_default().to_owned())
    }
}
