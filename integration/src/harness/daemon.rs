//! Manages one server or sentinel process in a test. `redis.rs` adds the methods for servers, and `sentinel.rs` those for sentinels.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::names::PrivateNames;
use super::ports::Port;
use super::process::{Process, tail};
use super::redis::{REQUEST_TIMEOUT, info_fields, role_of};
use super::resp::{Client, Credentials, Value, ask};
use super::wait::wait_for;

const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A restartable process with its directory, configuration file and address.
#[derive(Debug)]
pub struct Daemon {
    name: String,
    ip: String,
    port: u16,
    dir: PathBuf,
    file: PathBuf,
    output: PathBuf,
    program: PathBuf,
    /// Its index among the sentinels.
    pub(super) index: usize,
    /// Its port and its admin port, if it has reserved them itself.
    pub(super) reserved: Vec<Port>,
    /// Arguments that follow the configuration file.
    args: Vec<String>,
    credentials: Option<Credentials>,
    names: Option<PrivateNames>,
    process: Option<Process>,
}

impl Daemon {
    /// Creates the directory `base/name` without starting the process.
    pub fn prepare(name: &str, base: &Path, program: &Path, address: (&str, u16)) -> Result<Self> {
        let dir = base.join(name);
        std::fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        Ok(Self::on_file(name, dir.join("process.conf"), program, address))
    }

    /// Describes a process that runs in the directory of its configuration file.
    #[must_use]
    pub fn on_file(name: &str, file: PathBuf, program: &Path, (ip, port): (&str, u16)) -> Self {
        let dir = file.parent().unwrap_or(&file).to_owned();
        Self {
            name: name.to_owned(),
            ip: ip.to_owned(),
            port,
            output: dir.join("output.log"),
            dir,
            file,
            program: program.to_owned(),
            index: 0,
            reserved: Vec::new(),
            args: Vec::new(),
            credentials: None,
            names: None,
            process: None,
        }
    }

    /// Sets a different working directory.
    #[must_use]
    pub fn in_folder(mut self, folder: &Path) -> Self {
        (self.dir, self.output) = (folder.to_owned(), folder.join("output.log"));
        self
    }

    /// Sets the name of the configuration file. The log has the same stem.
    #[must_use]
    pub fn with_file_name(mut self, name: &str) -> Self {
        self.file.set_file_name(name);
        self
    }

    /// Redirects output to the log, for a process without a `logfile` directive.
    #[must_use]
    pub fn logging_to_stdout(mut self) -> Self {
        self.output = self.log_path();
        self
    }

    /// Takes ownership of `port`, and reserves an admin port.
    pub fn with_ports(mut self, port: Port) -> Result<Self> {
        self.reserved = vec![port, Port::reserve()?];
        Ok(self)
    }

    /// Moves it to another IP while it is stopped.
    pub fn move_to(&mut self, ip: &str) -> Result<()> {
        self.edit(&format!("bind {}\n", self.ip), &format!("bind {ip}\n"))?;
        ip.clone_into(&mut self.ip);
        Ok(())
    }

    /// Sets the address at which the test connects to it. Its file is left alone.
    pub fn set_address(&mut self, ip: &str, port: u16) {
        (self.ip, self.port) = (ip.to_owned(), port);
    }

    /// Sets the arguments that follow the configuration file.
    #[must_use]
    pub fn with_args(mut self, args: &[&str]) -> Self {
        self.args = args.iter().map(|arg| (*arg).to_owned()).collect();
        self
    }

    /// Sets the credentials that tests log in with.
    #[must_use]
    pub fn with_credentials(mut self, credentials: Option<Credentials>) -> Self {
        self.credentials = credentials;
        self
    }

    /// Replaces the credentials that tests log in with.
    pub fn set_credentials(&mut self, credentials: Option<Credentials>) {
        self.credentials = credentials;
    }

    /// Gives the process a private `/etc/hosts` and `/etc/resolv.conf`.
    #[must_use]
    pub fn with_names(mut self, names: Option<&PrivateNames>) -> Self {
        self.names = names.cloned();
        self
    }

    /// Overwrites the configuration file.
    pub fn write(&self, text: &str) -> Result<()> {
        std::fs::write(self.file(), text).with_context(|| format!("cannot write {}", self.file().display()))
    }

    /// Reads the configuration file.
    pub fn text(&self) -> Result<String> {
        std::fs::read_to_string(self.file()).with_context(|| format!("cannot read {}", self.file().display()))
    }

    /// Replaces text in the configuration file. Fails if `from` does not occur.
    pub fn edit(&self, from: &str, to: &str) -> Result<()> {
        let text = self.text()?;
        ensure!(
            text.contains(from),
            "the file of {} does not contain {from:?}",
            self.name
        );
        self.write(&text.replace(from, to))
    }

    /// Sets the program for the next start, keeping the configuration file.
    pub fn set_program(&mut self, program: &Path, args: &[&str]) -> Result<()> {
        ensure!(!self.is_running(), "{} is running", self.name);
        self.program = program.to_owned();
        self.args = args.iter().map(|arg| (*arg).to_owned()).collect();
        Ok(())
    }

    /// Starts the process without waiting for it.
    pub fn launch(&mut self) -> Result<()> {
        self.launch_as(&self.args.clone())
    }

    /// Like `launch`, but with these options, which override the file.
    pub fn launch_as(&mut self, options: &[String]) -> Result<()> {
        let args = [&[self.file.display().to_string()], options].concat();
        self.launch_command(&self.program.clone(), &args)
    }

    /// Starts the process through an arbitrary command, which must `exec` it.
    pub fn launch_command(&mut self, program: &Path, args: &[String]) -> Result<()> {
        ensure!(!self.is_running(), "{} is running", self.name);
        let (program, args) = match &self.names {
            None => (program.to_owned(), args.to_vec()),
            Some(names) => names.wrap(program, args)?,
        };
        self.process = Some(Process::spawn(
            &self.name,
            &program,
            &args,
            &self.dir,
            &self.output,
        )?);
        Ok(())
    }

    /// Starts the process and waits until it replies.
    pub fn start(&mut self) -> Result<()> {
        self.launch()?;
        self.wait_ping()
    }

    /// Waits until this process, and not another on the same port, replies.
    pub fn wait_ping(&mut self) -> Result<()> {
        self.wait_ping_for(START_TIMEOUT)
    }

    /// Like `wait_ping`, with a custom timeout. With hundreds of masters, Redis Sentinel is unresponsive for minutes.
    pub fn wait_ping_for(&mut self, timeout: Duration) -> Result<()> {
        let pid = self.process()?.id().to_string();
        let what = format!(
            "process {pid} answers as {} at {}:{}",
            self.name, self.ip, self.port
        );
        wait_for(&what, timeout, || {
            if let Some(status) = self.process()?.exit_status() {
                // The outer `Ok` stops the polling.
                return Ok(Err(anyhow::anyhow!(
                    "{} ended: {status}\n{}",
                    self.name,
                    tail(&self.output, 20)
                )));
            }
            // A test may have denied or renamed INFO.
            match self
                .info("server")
                .ok()
                .and_then(|mut info| info.remove("process_id"))
            {
                Some(found) => ensure!(found == pid, "process {found} has its port"),
                None => ensure!(self.ask(&["PING"])? == "PONG", "no PONG"),
            }
            Ok(Ok(()))
        })?
    }

    /// Kills the process and forgets it.
    pub fn discard(&mut self) {
        self.process = None;
    }

    /// Whether it was started and not discarded, even if it has ended by itself.
    #[must_use]
    pub fn is_started(&self) -> bool {
        self.process.is_some()
    }

    /// Sends SIGTERM and waits for a successful exit.
    pub fn stop(&mut self) -> Result<()> {
        let status = self.process()?.terminate()?;
        ensure!(status.success(), "{} ended with {status}", self.name);
        Ok(())
    }

    /// Sends SIGKILL if the process is running.
    pub fn kill(&mut self) -> Result<()> {
        if self.is_running() {
            self.process()?.kill9()?;
        }
        Ok(())
    }

    /// Whether the process is alive, even if suspended by SIGSTOP.
    pub fn is_running(&mut self) -> bool {
        self.process
            .as_mut()
            .is_some_and(|process| process.exit_status().is_none())
    }

    /// The process.
    pub fn process(&mut self) -> Result<&mut Process> {
        let name = &self.name;
        self.process
            .as_mut()
            .with_context(|| format!("{name} was never started"))
    }

    /// Deletes all subdirectories, to simulate a lost volume. The configuration file and the logs remain.
    pub fn wipe(&mut self) -> Result<()> {
        if self.is_running() {
            bail!("{} is running", self.name);
        }
        for entry in std::fs::read_dir(&self.dir).context("cannot list the folder")? {
            let path = entry.context("entry")?.path();
            if path.is_dir() {
                std::fs::remove_dir_all(&path)
                    .with_context(|| format!("cannot remove {}", path.display()))?;
            }
        }
        Ok(())
    }

    /// The name used in reports.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its port.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Its folder.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Its configuration file.
    #[must_use]
    pub fn file(&self) -> PathBuf {
        self.file.clone()
    }

    /// The path of the log. The `logfile` directive must match it.
    #[must_use]
    pub fn log_path(&self) -> PathBuf {
        self.file.with_extension("log")
    }

    /// The file that captures stdout and stderr.
    #[must_use]
    pub fn output_path(&self) -> PathBuf {
        self.output.clone()
    }

    /// The program that it runs.
    #[must_use]
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// Opens an authenticated connection.
    pub fn client(&self) -> Result<Client> {
        let mut client = Client::connect_to(&self.ip, self.port, REQUEST_TIMEOUT)?;
        if let Some(Credentials { user, password }) = &self.credentials {
            let words: Vec<&str> = ["AUTH"]
                .into_iter()
                .chain(user.as_deref())
                .chain([password.as_str()])
                .collect();
            let reply = client.command(&words)?;
            ensure!(reply.is_ok(), "AUTH was answered {reply}");
        }
        Ok(client)
    }

    /// Runs one command on a new connection.
    pub fn command(&self, words: &[&str]) -> Result<Value> {
        self.with_client(|client| client.command(words))
    }

    /// Retries if a data server closes the connection, because sentinels disconnect its clients whenever they reconfigure it.
    /// If this process is itself a sentinel, a closed connection is an error.
    fn with_client<T>(&self, request: impl Fn(&mut Client) -> Result<T>) -> Result<T> {
        let is_server = self.program.to_string_lossy().ends_with("-server");
        match is_server && !self.args.iter().any(|arg| arg == "--sentinel") {
            true => ask(|| self.client(), request),
            false => request(&mut self.client()?),
        }
    }

    /// Like `command`, but returns the reply as text. An error reply keeps its leading `-`.
    pub fn ask(&self, words: &[&str]) -> Result<String> {
        let reply = self.with_client(|client| {
            client.set_read_timeout(Some(Duration::from_secs(5)))?;
            client.command(words)
        })?;
        Ok(reply.text().unwrap_or_else(|_| reply.to_string()))
    }

    /// Runs a command, and fails unless the reply is OK.
    pub fn expect_ok(&self, words: &[&str]) -> Result<()> {
        let reply = self.command(words)?;
        ensure!(reply.is_ok(), "{} was answered {reply}", words.join(" "));
        Ok(())
    }

    /// The fields of `INFO section`.
    pub fn info(&self, section: &str) -> Result<BTreeMap<String, String>> {
        ask(|| self.client(), |client| info_fields(client, section))
    }

    /// First word of `ROLE`.
    pub fn role(&self) -> Result<String> {
        ask(|| self.client(), role_of)
    }

    /// A command's call count in `INFO commandstats`. Subcommands are written like `config|set`.
    pub fn calls(&self, command: &str) -> Result<u64> {
        let stats = self.info("commandstats")?;
        let Some(line) = stats.get(&format!("cmdstat_{command}")) else {
            return Ok(0);
        };
        let calls = line.split(',').find_map(|field| field.strip_prefix("calls="));
        calls.context("no calls=")?.parse().context("calls")
    }

    /// Its whole log.
    #[must_use]
    pub fn log(&self) -> String {
        let bytes = std::fs::read(self.log_path()).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// How many lines of its log contain `text`.
    #[must_use]
    pub fn logged(&self, text: &str) -> usize {
        self.log().lines().filter(|line| line.contains(text)).count()
    }

    /// The last lines of the log and output, for failure reports.
    #[must_use]
    pub fn tails(&self, count: usize) -> String {
        let log = tail(&self.log_path(), count);
        let output = tail(&self.output, 10);
        format!("--- {} ({}:{})\n{log}\n{output}\n", self.name, self.ip, self.port)
    }
}
