//! The deployments, listeners and searches that these tests share.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::redis::Access;
use integration::harness::relay::{Relay, Verdict};
use integration::harness::resp::{Client, Credentials, Value};
use integration::harness::sentinel::Program;
use integration::harness::time::now;
use integration::harness::wait::wait_for;
use integration::harness::{Daemon, Deployment};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// The servers' password.
pub(crate) const AUTH_PASS: &str = "hush-servers";
/// The sentinels' password.
pub(crate) const REQUIREPASS: &str = "hush-sentinels";
pub(crate) const TOKEN: &str = "hush-token";
pub(crate) const ALL: [usize; 3] = [0, 1, 2];

pub(crate) fn login(password: &str) -> Option<Credentials> {
    Some(Credentials {
        user: None,
        password: password.to_owned(),
    })
}

/// The ACL rule that gives a password by its hash.
pub(crate) fn hash_rule(password: &str) -> String {
    let hash = sentinel_node::config::sha256(password.as_bytes());
    hash.iter()
        .fold("#".to_owned(), |rule, byte| format!("{rule}{byte:02x}"))
}

/// Starts a master and a replica that need [`AUTH_PASS`], and returns the master's port. The user `chat` may only use Pub/Sub.
pub(crate) fn servers(world: &mut Deployment) -> Result<u16> {
    let lines = format!(
        "requirepass {AUTH_PASS}\nmasterauth {AUTH_PASS}\nuser chat on >chat &* +ping +info +role +client +subscribe +publish\n"
    );
    let first = world.servers.len();
    let master = world.port()?;
    for (port, more) in [
        (master, String::new()),
        (world.port()?, format!("replicaof 127.0.0.1 {master}\n")),
    ] {
        let name = format!("redis-{}", world.servers.len());
        let server = Daemon::server(
            &name,
            world.base(),
            ("127.0.0.1", port),
            Access::Open,
            &format!("{lines}{more}"),
        )?;
        let mut server = server.with_credentials(login(AUTH_PASS));
        server.start()?;
        world.servers.push(server);
    }
    world.wait_attached(first, 1)?;
    Ok(master)
}

/// The lines that monitor a master `m`, without its password.
pub(crate) fn monitor(master: u16) -> String {
    format!(
        "sentinel monitor m 127.0.0.1 {master} 2\nsentinel down-after-milliseconds m 1000\nsentinel failover-timeout m 10000\n"
    )
}

/// The same with the password.
pub(crate) fn monitor_with_password(master: u16) -> String {
    format!("{}sentinel auth-pass m {AUTH_PASS}\n", monitor(master))
}

/// Adds a sentinel with these lines, without starting it. The tests log in to it with `password`.
pub(crate) fn sentinel(world: &mut Deployment, lines: &str, password: Option<&str>) -> Result<usize> {
    let port = world.port()?;
    let node = world.node(port, |dir| {
        format!("port {port}\ndir {}\nlogfile process.log\n{lines}", dir.display())
    })?;
    world.nodes[node].set_credentials(password.and_then(login));
    Ok(node)
}

/// Adds three sentinels with these lines, and with `password` as their `requirepass`.
pub(crate) fn three(world: &mut Deployment, lines: &str, password: Option<&str>) -> Result<()> {
    let requirepass = password
        .map(|password| format!("requirepass {password}\n"))
        .unwrap_or_default();
    ALL.iter()
        .try_for_each(|_| sentinel(world, &format!("{lines}{requirepass}"), password).map(drop))
}

/// Waits until exactly these sentinels are the voters, and can fail `m` over.
pub(crate) fn await_voters(world: &Deployment, nodes: &[usize]) -> Result<()> {
    world.wait_enabled(nodes, "m", now(), TIMEOUT)?;
    wait_for("they are the only members, and all vote", TIMEOUT, || {
        world.members(nodes)?.iter().try_for_each(|status| {
            ensure!(
                status.members.len() == nodes.len()
                    && status.count("voter") == nodes.len()
                    && status.members.iter().all(|member| member.healthy),
                "{status:?}"
            );
            Ok(())
        })
    })
}

pub(crate) fn form(world: &mut Deployment) -> Result<()> {
    world.start_nodes(&ALL)?;
    await_voters(world, &ALL)
}

/// Gives a stopped sentinel an admin port, and returns it.
pub(crate) fn with_admin_port(world: &mut Deployment, node: usize) -> Result<u16> {
    let port = world.port()?;
    world.nodes[node].set_program(&Program::ours()?, &["--admin-port", &port.to_string()])?;
    Ok(port)
}

/// The command line, without a token.
pub(crate) fn command(admin: u16, args: &[&str]) -> Result<Command> {
    let mut command = Command::new(Program::ours()?);
    command
        .args(args)
        .args(["--admin", &format!("127.0.0.1:{admin}")]);
    Ok(command)
}

/// Runs a command with [`TOKEN`], and types `input`.
pub(crate) fn operate(admin: u16, args: &[&str], input: &str) -> Result<Output> {
    let mut command = command(admin, args)?;
    command
        .env("SENTINEL_ADMIN_TOKEN", TOKEN)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn()?;
    child
        .stdin
        .take()
        .context("no input")?
        .write_all(input.as_bytes())?;
    Ok(child.wait_with_output()?)
}

pub(crate) fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// Sends a request and waits as long as a change may take, for example while a cluster forms.
pub(crate) trait Patient {
    fn request(&self, words: &[&str]) -> Result<Value>;

    fn change(&self, words: &[&str]) -> Result<()> {
        let reply = self.request(words)?;
        ensure!(reply.is_ok(), "{words:?}: {reply}");
        Ok(())
    }
}

impl Patient for Daemon {
    fn request(&self, words: &[&str]) -> Result<Value> {
        let mut client = self.client()?;
        client.set_read_timeout(Some(TIMEOUT))?;
        client.command(words)
    }
}

pub(crate) fn accepts(node: &Daemon, password: &str) -> Result<bool> {
    Ok(Client::connect(node.port(), TIMEOUT)?
        .command(&["AUTH", password])?
        .is_ok())
}

pub(crate) fn await_log(node: &Daemon, text: &str) -> Result<()> {
    wait_for(text, TIMEOUT, || {
        ensure!(node.logged(text) > 0, "it is not in the log");
        Ok(())
    })
}

/// Fails if the bytes hold a secret of these tests. All of them begin alike.
pub(crate) fn expect_no_secret(what: &str, bytes: &[u8]) -> Result<()> {
    let found = bytes.windows(5).position(|window| window == b"hush-");
    let around = |at: usize| {
        String::from_utf8_lossy(&bytes[at.saturating_sub(60)..bytes.len().min(at + 30)]).into_owned()
    };
    ensure!(found.is_none(), "{what} has a secret: {:?}", found.map(around));
    Ok(())
}

/// Searches the files below `path`, except in the files and directories that `skips`.
pub(crate) fn search(path: &Path, skips: &dyn Fn(&Path) -> bool) -> Result<()> {
    match (skips(path), path.is_dir()) {
        (true, _) => Ok(()),
        (false, true) => std::fs::read_dir(path)?.try_for_each(|entry| search(&entry?.path(), skips)),
        // A temporary file may be gone by now.
        (false, false) => expect_no_secret(
            &path.display().to_string(),
            &std::fs::read(path).unwrap_or_default(),
        ),
    }
}

/// A listener that relays to a port, and records both directions.
pub(crate) struct Listener {
    pub(crate) relay: Relay,
    passed: Receiver<Vec<u8>>,
    seen: Vec<u8>,
}

impl Listener {
    pub(crate) fn start(target: u16) -> Result<Self> {
        Self::altering(target, |_| {})
    }

    /// `alter` may change the bytes before they are passed on.
    pub(crate) fn altering(
        target: u16,
        alter: impl Fn(&mut Vec<u8>) + Send + Sync + 'static,
    ) -> Result<Self> {
        let (record, passed) = channel();
        let relay = Relay::start(format!("127.0.0.1:{target}"), move |_, bytes| {
            let _ = record.send(bytes.clone());
            alter(bytes);
            Verdict::Forward(bytes.len())
        })?;
        Ok(Self {
            relay,
            passed,
            seen: Vec::new(),
        })
    }

    /// Waits until the listener has seen this text, and searches all that it has seen.
    pub(crate) fn expect_no_secret_with(&mut self, text: &str) -> Result<()> {
        wait_for(text, TIMEOUT, || {
            self.seen.extend(self.passed.try_iter().flatten());
            ensure!(String::from_utf8_lossy(&self.seen).contains(text), "not seen");
            Ok(())
        })?;
        expect_no_secret("the listener", &self.seen)
    }
}
