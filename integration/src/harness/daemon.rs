//! One process with its folder, file and address. `redis.rs` adds what is special to servers, and `sentinel.rs` to sentinels.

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

const START: Duration = Duration::from_secs(30);

/// A process, its folder, its file and the address where it answers.
#[derive(Debug)]
pub struct Daemon {
    name: String,
    ip: String,
    port: u16,
    dir: PathBuf,
    file: PathBuf,
    output: PathBuf,
    program: PathBuf,
    /// Its place among the sentinels.
    pub(super) index: usize,
    /// Its port and its admin port, if it has reserved them itself.
    pub(super) reserved: Vec<Port>,
    /// Given after the name of the file.
    args: Vec<String>,
    credentials: Option<Credentials>,
    names: Option<PrivateNames>,
    process: Option<Process>,
}

impl Daemon {
    /// Makes the folder `base/name`; starts nothing.
    pub fn prepare(name: &str, base: &Path, program: &Path, address: (&str, u16)) -> Result<Self> {
        let dir = base.join(name);
        std::fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        Ok(Self::on_file(name, dir.join("process.conf"), program, address))
    }

    /// It runs in the folder of its file.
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

    /// It runs in another folder than that of its file.
    #[must_use]
    pub fn in_folder(mut self, folder: &Path) -> Self {
        (self.dir, self.output) = (folder.to_owned(), folder.join("output.log"));
        self
    }

    /// Gives its file another name. Its log has the same stem.
    #[must_use]
    pub fn with_file_name(mut self, name: &str) -> Self {
        self.file.set_file_name(name);
        self
    }

    /// For a process without a `logfile` line: what it prints goes to its log.
    #[must_use]
    pub fn logging_to_stdout(mut self) -> Self {
        self.output = self.log_path();
        self
    }

    /// Owns its port and an admin port from now on.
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

    /// Further arguments, after the file.
    #[must_use]
    pub fn with_args(mut self, args: &[&str]) -> Self {
        self.args = args.iter().map(|arg| (*arg).to_owned()).collect();
        self
    }

    /// How tests log in.
    #[must_use]
    pub fn with_credentials(mut self, credentials: Option<Credentials>) -> Self {
        self.credentials = credentials;
        self
    }

    /// How tests log in from now on.
    pub fn set_credentials(&mut self, credentials: Option<Credentials>) {
        self.credentials = credentials;
    }

    /// Hosts and resolver of its own.
    #[must_use]
    pub fn with_names(mut self, names: Option<&PrivateNames>) -> Self {
        self.names = names.cloned();
        self
    }

    /// Writes its whole file.
    pub fn write(&self, text: &str) -> Result<()> {
        std::fs::write(self.file(), text).with_context(|| format!("cannot write {}", self.file().display()))
    }

    /// Its file as it is now.
    pub fn text(&self) -> Result<String> {
        std::fs::read_to_string(self.file()).with_context(|| format!("cannot read {}", self.file().display()))
    }

    /// Replaces text in its file, as an operator with an editor does.
    pub fn edit(&self, from: &str, to: &str) -> Result<()> {
        let text = self.text()?;
        ensure!(
            text.contains(from),
            "the file of {} does not contain {from:?}",
            self.name
        );
        self.write(&text.replace(from, to))
    }

    /// The next start runs another program on the present file.
    pub fn set_program(&mut self, program: &Path, args: &[&str]) -> Result<()> {
        ensure!(!self.is_running(), "{} is running", self.name);
        self.program = program.to_owned();
        self.args = args.iter().map(|arg| (*arg).to_owned()).collect();
        Ok(())
    }

    /// Starts it.
    pub fn launch(&mut self) -> Result<()> {
        self.launch_as(&self.args.clone())
    }

    /// The same with other options, which override the file.
    pub fn launch_as(&mut self, options: &[String]) -> Result<()> {
        let args = [&[self.file.display().to_string()], options].concat();
        self.launch_command(&self.program.clone(), &args)
    }

    /// Runs any command that ends up as this process.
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

    /// Starts it, and waits until this very process answers.
    pub fn start(&mut self) -> Result<()> {
        self.launch()?;
        self.wait_ping()
    }

    /// Waits until this very process answers.
    pub fn wait_ping(&mut self) -> Result<()> {
        self.wait_ping_for(START)
    }

    /// The same for longer: with hundreds of masters, Redis Sentinel answers nobody for minutes.
    pub fn wait_ping_for(&mut self, patience: Duration) -> Result<()> {
        let pid = self.process()?.id().to_string();
        let what = format!(
            "process {pid} answers as {} at {}:{}",
            self.name, self.ip, self.port
        );
        wait_for(&what, patience, || {
            if let Some(status) = self.process()?.exit_status() {
                // There is no use in waiting longer.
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

    /// SIGTERM, and its orderly end.
    pub fn stop(&mut self) -> Result<()> {
        let status = self.process()?.terminate()?;
        ensure!(status.success(), "{} ended with {status}", self.name);
        Ok(())
    }

    /// SIGKILL, if it runs.
    pub fn kill(&mut self) -> Result<()> {
        if self.is_running() {
            self.process()?.kill9()?;
        }
        Ok(())
    }

    /// Whether the process lives (a stopped one does).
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

    /// Everything in its folder is lost, but its file and its logs: as when a volume is empty after a restart.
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

    /// Name given at its making.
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

    /// Path of its log, which its file must name.
    #[must_use]
    pub fn log_path(&self) -> PathBuf {
        self.file.with_extension("log")
    }

    /// What it printed to stdout and stderr.
    #[must_use]
    pub fn output_path(&self) -> PathBuf {
        self.output.clone()
    }

    /// The program that it runs.
    #[must_use]
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// A new connection, logged in.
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

    /// One command on a connection of its own.
    pub fn command(&self, words: &[&str]) -> Result<Value> {
        self.talk(|client| client.command(words))
    }

    /// Sentinels disconnect a data server's clients whenever they reconfigure it, so that is asked again.
    /// A sentinel has no such excuse.
    fn talk<T>(&self, question: impl Fn(&mut Client) -> Result<T>) -> Result<T> {
        let is_server = self.program.to_string_lossy().ends_with("-server");
        match is_server && !self.args.iter().any(|arg| arg == "--sentinel") {
            true => ask(|| self.client(), question),
            false => question(&mut self.client()?),
        }
    }

    /// The same with the reply as text, and an error with its `-`.
    pub fn ask(&self, words: &[&str]) -> Result<String> {
        let reply = self.talk(|client| {
            client.set_read_timeout(Some(Duration::from_secs(5)))?;
            client.command(words)
        })?;
        Ok(reply.text().unwrap_or_else(|_| reply.to_string()))
    }

    /// A command that must be answered OK.
    pub fn do_it(&self, words: &[&str]) -> Result<()> {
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

    /// How often a data server was asked for a command, by `INFO commandstats` (`config|set` for a part of it).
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

    /// Last lines of its log and output, for reports of failures.
    #[must_use]
    pub fn tails(&self, count: usize) -> String {
        let log = tail(&self.log_path(), count);
        let output = tail(&self.output, 10);
        format!("--- {} ({}:{})\n{log}\n{output}\n", self.name, self.ip, self.port)
    }
}
