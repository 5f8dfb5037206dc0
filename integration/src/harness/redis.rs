//! Configures and starts real `redis-server` processes for tests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use super::daemon::Daemon;
use super::ports::Port;
use super::process::find_program;
use super::resp::{Client, Credentials};
use super::wait::wait_for;

/// Deadline of one request to a server.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Ports to try for a server.
const ATTEMPTS: usize = 3;

/// How the data servers authenticate clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// No password anywhere.
    Open,
    /// As in the tutorial: the default user has a password, and replicas and sentinels use `master_user`.
    Acl,
}

impl Access {
    /// What a sentinel or replica authenticates with.
    #[must_use]
    pub fn credentials(self) -> Option<Credentials> {
        match self {
            Self::Open => None,
            Self::Acl => Some(Credentials {
                user: Some(String::from("master_user")),
                password: String::from("master_password"),
            }),
        }
    }

    fn config(self) -> &'static str {
        match self {
            Self::Open => "",
            Self::Acl => {
                "user default on >default_password ~* &* +@all\n\
                 user master_user on >master_password ~* &* +@all\n\
                 masteruser \"master_user\"\n\
                 masterauth \"master_password\"\n"
            }
        }
    }
}

/// The path of `REDIS_SERVER`, which defaults to `redis-server`.
pub fn program() -> Result<PathBuf> {
    let name = std::env::var("REDIS_SERVER").unwrap_or_else(|_| String::from("redis-server"));
    find_program(&name)
        .with_context(|| format!("{name} is not installed: run tools/install-deps.sh, or set REDIS_SERVER"))
}

/// The path of a server that `tools/install-servers` has installed, such as `redis-6.2`.
pub fn installed(version: &str) -> Result<PathBuf> {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../target/servers/{version}/bin/redis-server"));
    anyhow::ensure!(
        path.exists(),
        "{version} is not installed: run tools/install-servers"
    );
    Ok(path)
}

/// Whether a server is too old for `enable-debug-command`.
pub fn is_redis_6(program: &Path) -> Result<bool> {
    let version = std::process::Command::new(program).arg("--version").output()?;
    Ok(String::from_utf8(version.stdout)?.contains("v=6."))
}

/// The line that allows `DEBUG` on a server, if it needs one.
pub fn debug_line(program: &Path) -> Result<&'static str> {
    Ok(if is_redis_6(program)? {
        ""
    } else {
        "enable-debug-command yes\n"
    })
}

impl Daemon {
    /// A `redis-server` with these lines, besides those that every test server has. It is not started.
    pub fn server(
        name: &str,
        base: &Path,
        (ip, port): (&str, u16),
        access: Access,
        lines: &str,
    ) -> Result<Self> {
        let server = Self::prepare(name, base, &program()?, (ip, port))?.with_file_name("redis.conf");
        server.write(&format!(
            "bind {ip}\nport {port}\ndir {}\nlogfile redis.log\nsave \"\"\nappendonly no\n\
             repl-diskless-sync yes\nrepl-diskless-sync-delay 0\n{}{}{lines}",
            server.dir().display(),
            debug_line(server.program())?,
            access.config(),
        ))?;
        Ok(server.with_credentials(access.credentials()))
    }

    /// Starts a server on a free port, as a replica if `replica_of` names a port.
    pub fn start_server(name: &str, base: &Path, access: Access, replica_of: Option<u16>) -> Result<Self> {
        let lines = replica_of
            .map(|master| format!("replicaof 127.0.0.1 {master}\n"))
            .unwrap_or_default();
        for _ in 0..ATTEMPTS {
            let port = Port::reserve()?;
            let mut server = Self::server(name, base, ("127.0.0.1", port.number()), access, &lines)?;
            server.reserved.push(port);
            match server.restart() {
                Ok(()) => return Ok(server),
                Err(error) if server.is_running() => return Err(error),
                // A program outside these tests has taken the port.
                Err(_) => {}
            }
        }
        bail!(
            "{name} ended {ATTEMPTS} times at its start: see {}",
            base.display()
        )
    }

    /// Starts a server from its own file, and waits until it has loaded its data.
    pub fn restart(&mut self) -> Result<()> {
        self.start()?;
        wait_for("the data is loaded", Duration::from_secs(20), || {
            self.command(&["PING"])?.text()
        })
        .map(drop)
    }

    /// Starts the server through a shell command, which must `exec` it.
    pub fn launch_through(&mut self, command: &str) -> Result<()> {
        self.launch_command(Path::new("/bin/sh"), &[String::from("-c"), command.to_owned()])
    }
}

/// The fields of `INFO section` over a connection.
pub fn info_fields(client: &mut Client, section: &str) -> Result<BTreeMap<String, String>> {
    let text = client.observe(&["INFO", section])?.text()?;
    Ok(text
        .lines()
        .filter_map(|line| line.split_once(':'))
        .map(|(key, value)| (key.to_owned(), value.trim_end().to_owned()))
        .collect())
}

/// First word of `ROLE` over a connection.
pub fn role_of(client: &mut Client) -> Result<String> {
    let reply = client.observe(&["ROLE"])?;
    reply.array()?.first().context("empty ROLE")?.text()
}
