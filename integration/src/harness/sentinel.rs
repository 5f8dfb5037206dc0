//! Configures and queries sentinel processes: either `sentinel-node`, or the system's `redis-sentinel` with the same settings.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use super::daemon::Daemon;
use super::members::Members;
use super::ports::Port;
use super::process::find_program;
use super::redis::Access;
use super::resp::{Client, Credentials, Value};

/// The name of the master that tests monitor.
pub const GROUP: &str = "redis-master-node";

/// Which program is tested.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Program {
    /// A `sentinel-node` binary.
    Ours(PathBuf),
    /// The system's `redis-sentinel`.
    Stock,
}

impl Program {
    /// The program in `SENTINEL_PROGRAM`, or else the `sentinel-node` built alongside this binary.
    pub fn from_environment() -> Result<Self> {
        match std::env::var("SENTINEL_PROGRAM") {
            Ok(name) if name == "stock" => Ok(Self::Stock),
            Ok(path) => {
                ensure!(
                    Path::new(&path).is_file(),
                    "SENTINEL_PROGRAM={path} is not a file"
                );
                Ok(Self::Ours(std::path::absolute(path).context("SENTINEL_PROGRAM")?))
            }
            Err(_) => Self::built_here(),
        }
    }

    /// `sentinel-node` of the same target folder and profile as the running binary.
    pub fn built_here() -> Result<Self> {
        super::built::sentinel_node().map(Self::Ours)
    }

    /// Whether this is `sentinel-node`.
    #[must_use]
    pub fn is_ours(&self) -> bool {
        matches!(self, Self::Ours(_))
    }

    /// The `sentinel-node` under test.
    pub fn ours() -> Result<PathBuf> {
        match Self::from_environment()? {
            Self::Ours(path) => Ok(path),
            Self::Stock => bail!("this test needs sentinel-node: unset SENTINEL_PROGRAM"),
        }
    }

    /// The binary.
    pub fn path(&self) -> Result<PathBuf> {
        match self {
            Self::Ours(path) => Ok(path.clone()),
            Self::Stock => find_program("redis-sentinel").context("redis-sentinel is not installed"),
        }
    }
}

/// The settings to write to `sentinel.conf`.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Sentinels that must agree for ODOWN.
    pub odown_quorum: u32,
    /// `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// `failover-timeout`.
    pub failover_timeout_ms: u64,
    /// `crash-down-after-milliseconds`, for `sentinel-node` only. Omitted if 0.
    pub crash_down_after_ms: u64,
    /// The sentinels' `requirepass`, if any. They also use it with each other.
    pub password: Option<String>,
    /// Extra lines, written verbatim.
    pub extra: Vec<String>,
}

impl Daemon {
    /// A sentinel with its ports and folder, but no file yet.
    pub fn sentinel(index: usize, program: &Program, base: &Path) -> Result<Self> {
        let port = Port::reserve()?;
        let mut node = Self::prepare(
            &format!("sentinel-{index}"),
            base,
            &program.path()?,
            ("127.0.0.1", port.number()),
        )?;
        node.index = index;
        node.with_file_name("sentinel.conf").with_ports(port)
    }

    /// Starts one sentinel with any command line, and waits until it answers on `port`.
    pub fn run(program: &Path, args: &[String], folder: &Path, file: PathBuf, port: u16) -> Result<Self> {
        let mut node = Self::on_file("sentinel", file, program, ("127.0.0.1", port)).in_folder(folder);
        node.launch_command(program, args)?;
        node.wait_ping()?;
        Ok(node)
    }

    /// Writes `text` to `sentinel.conf` in `folder`, and starts `sentinel-node` with it.
    pub fn start_with_config(folder: &Path, text: &str, port: u16) -> Result<Self> {
        let file = folder.join("sentinel.conf");
        std::fs::write(&file, text)?;
        Self::run(
            &Program::ours()?,
            &[file.display().to_string()],
            folder,
            file,
            port,
        )
    }

    /// The test logs in with this `requirepass`.
    #[must_use]
    pub fn with_password(self, password: Option<String>) -> Self {
        self.with_credentials(password.map(|password| Credentials { user: None, password }))
    }

    /// Writes `sentinel.conf`. `peers` are the ports of all other sentinels.
    pub fn write_config(
        &self,
        master: u16,
        peers: &[u16],
        access: Access,
        settings: &Settings,
    ) -> Result<()> {
        let mut text = format!(
            "port {}\ndir {}\nlogfile sentinel.log\nsentinel monitor {GROUP} 127.0.0.1 {master} {}\n",
            self.port(),
            self.dir().display(),
            settings.odown_quorum
        );
        if let Some(credentials) = access.credentials() {
            if let Some(user) = credentials.user {
                writeln!(text, "sentinel auth-user {GROUP} {user}").context("config")?;
            }
            writeln!(text, "sentinel auth-pass {GROUP} {}", credentials.password).context("config")?;
        }
        writeln!(
            text,
            "sentinel down-after-milliseconds {GROUP} {}",
            settings.down_after_ms
        )
        .context("config")?;
        writeln!(
            text,
            "sentinel failover-timeout {GROUP} {}",
            settings.failover_timeout_ms
        )
        .context("config")?;
        if !self.program().ends_with("redis-sentinel") {
            for peer in peers {
                writeln!(text, "sentinel peer 127.0.0.1 {peer}").context("config")?;
            }
            writeln!(text, "admin-port {}", self.admin_port()).context("config")?;
            if settings.crash_down_after_ms > 0 {
                writeln!(
                    text,
                    "sentinel crash-down-after-milliseconds {GROUP} {}",
                    settings.crash_down_after_ms
                )
                .context("config")?;
            }
        } else {
            text.push_str("bind 127.0.0.1\nprotected-mode no\n");
        }
        if let Some(password) = &settings.password {
            writeln!(text, "requirepass {password}\nsentinel sentinel-pass {password}").context("config")?;
        }
        for line in &settings.extra {
            writeln!(text, "{line}").context("config")?;
        }
        self.write(&text)
    }

    /// Sets `program` for the next start, and appends the peer and admin port directives to the existing file.
    pub fn migrate_to(&mut self, program: &Program, peers: &[u16]) -> Result<()> {
        ensure!(!self.is_running(), "node {} is running", self.index);
        let path = self.file();
        let mut text = std::fs::read_to_string(&path).context("cannot read sentinel.conf")?;
        for peer in peers {
            writeln!(text, "sentinel peer 127.0.0.1 {peer}").context("config")?;
        }
        writeln!(text, "admin-port {}", self.admin_port()).context("config")?;
        std::fs::write(path, text).context("cannot write sentinel.conf")?;
        self.set_program(&program.path()?, &[])
    }

    /// The zero-based index in the cluster.
    #[must_use]
    pub fn index(&self) -> usize {
        self.index
    }

    /// The port of the admin API; 0 if it has none.
    #[must_use]
    pub fn admin_port(&self) -> u16 {
        self.reserved.get(1).map_or(0, Port::number)
    }

    /// `SENTINEL RAFT STATUS` as a map.
    pub fn raft_status(&self) -> Result<BTreeMap<String, String>> {
        self.command(&["SENTINEL", "RAFT", "STATUS"])?.pairs()
    }

    /// The messages of its log (without process id, time and level), in order.
    pub fn log_messages(&self) -> Result<Vec<String>> {
        let bytes = std::fs::read(self.log_path()).context("cannot read the log")?;
        Ok(String::from_utf8_lossy(&bytes)
            .lines()
            .filter_map(message_of)
            .map(str::to_owned)
            .collect())
    }

    /// How many log messages begin with `prefix`.
    pub fn log_count(&self, prefix: &str) -> Result<usize> {
        Ok(self
            .log_messages()?
            .iter()
            .filter(|message| message.starts_with(prefix))
            .count())
    }

    /// `SENTINEL MASTER` of [`GROUP`].
    pub fn master(&self) -> Result<BTreeMap<String, String>> {
        self.master_of(GROUP)
    }

    /// The port that this sentinel reports for the master `GROUP`.
    pub fn master_port(&self) -> Result<u16> {
        self.master_port_of(GROUP)
    }

    /// The line of `INFO sentinel` about `GROUP`.
    pub fn info_line(&self) -> Result<String> {
        self.info_line_of(GROUP)
    }

    /// `SENTINEL GET-MASTER-ADDR-BY-NAME` as `host port`.
    pub fn master_address(&self, name: &str) -> Result<String> {
        let reply = self.command(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name])?;
        Ok(reply
            .array()?
            .iter()
            .map(Value::text)
            .collect::<Result<Vec<_>>>()?
            .join(" "))
    }

    /// `SENTINEL RAFT MEMBERS`.
    pub fn members(&self) -> Result<Members> {
        Members::ask(&mut self.client()?)
    }

    /// Checks that this node's cluster can fail over `name`.
    pub fn check_enabled(&self, name: &str) -> Result<()> {
        self.members()?
            .check_enabled(name)
            .with_context(|| format!("{} does not say that its group acts", self.name()))
    }

    /// The line of `INFO sentinel` about `name`.
    pub fn info_line_of(&self, name: &str) -> Result<String> {
        let info = self.info("sentinel")?;
        let start = format!("name={name},");
        let line = info.values().find(|line| line.starts_with(&start));
        line.cloned()
            .with_context(|| format!("no {name} in INFO sentinel: {info:?}"))
    }

    /// One field of the `INFO sentinel` line for `name`.
    pub fn info_field(&self, name: &str, field: &str) -> Result<String> {
        let line = self.info_line_of(name)?;
        let start = format!("{field}=");
        let value = line.split(',').find_map(|part| part.strip_prefix(&start));
        value
            .map(str::to_owned)
            .with_context(|| format!("no {field} in {line}"))
    }

    /// Checks that the `INFO sentinel` line for `name` has all the comma-separated fields in `wanted`.
    pub fn check_info(&self, name: &str, wanted: &str) -> Result<()> {
        let line = self.info_line_of(name)?;
        let has = |part: &str| line.split(',').any(|found| found == part);
        ensure!(
            wanted.split(',').all(has),
            "{} says {line} instead of {wanted}",
            self.name()
        );
        Ok(())
    }

    /// `SENTINEL MASTER` as a map.
    pub fn master_of(&self, name: &str) -> Result<BTreeMap<String, String>> {
        self.command(&["SENTINEL", "MASTER", name])?.pairs()
    }

    /// A numeric field of `SENTINEL MASTER`.
    pub fn master_number(&self, name: &str, field: &str) -> Result<u64> {
        let master = self.master_of(name)?;
        let value = master.get(field).with_context(|| format!("no {field}"))?;
        value.parse().with_context(|| format!("{field} {value}"))
    }

    /// Port that `SENTINEL GET-MASTER-ADDR-BY-NAME` answers.
    pub fn master_port_of(&self, name: &str) -> Result<u16> {
        let reply = self.command(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name])?;
        let port = reply.array()?.get(1).context("no port in the answer")?.text()?;
        port.parse().with_context(|| format!("bad port {port:?}"))
    }

    /// `SENTINEL REPLICAS` or `SENTINEL SENTINELS` as maps.
    pub fn instances(&self, subcommand: &str, name: &str) -> Result<Vec<BTreeMap<String, String>>> {
        let reply = self.command(&["SENTINEL", subcommand, name])?;
        reply.array()?.iter().map(Value::pairs).collect()
    }

    /// The sorted `ip:port` addresses from `instances`.
    pub fn addresses(&self, subcommand: &str, name: &str) -> Result<Vec<String>> {
        let field =
            |instance: &BTreeMap<String, String>, key: &str| instance.get(key).cloned().unwrap_or_default();
        let mut found: Vec<String> = self
            .instances(subcommand, name)?
            .iter()
            .map(|instance| format!("{}:{}", field(instance, "ip"), field(instance, "port")))
            .collect();
        found.sort();
        Ok(found)
    }

    /// `SENTINEL MYID`.
    pub fn myid(&self) -> Result<String> {
        self.command(&["SENTINEL", "MYID"])?.text()
    }
}

/// Port that `GET-MASTER-ADDR-BY-NAME` answers over a connection.
pub fn master_port(client: &mut Client) -> Result<u16> {
    let reply = client.command(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP])?;
    let items = reply.array()?;
    let port = items.get(1).context("no port in the answer")?.text()?;
    port.parse().with_context(|| format!("bad port {port:?}"))
}

/// Extracts the message from `PID:X DD Mon YYYY HH:MM:SS.mmm L message`.
fn message_of(line: &str) -> Option<&str> {
    let mut rest = line;
    for _ in 0..6 {
        rest = rest.split_once(' ')?.1;
    }
    Some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_of_a_log_line_is_found() {
        let line = "17785:X 17 Aug 2023 13:44:20.854 # +sdown master m 127.0.0.1 6379";
        assert_eq!(message_of(line), Some("+sdown master m 127.0.0.1 6379"));
    }
}
