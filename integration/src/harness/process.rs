//! Wraps a child process: captures its output in a file, sends it signals, and kills it on drop.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::time::{now, pause_ms};
use super::wait::wait_for_every;

/// Waits until SIGSTOP has stopped every thread of a process. On a busy machine, they can run for a while after the signal.
pub fn wait_stopped(pid: u32) -> Result<()> {
    let (interval, deadline) = (Duration::from_millis(1), Duration::from_secs(30));
    wait_for_every(interval, "the process has stopped", deadline, || {
        for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
            let status = std::fs::read_to_string(thread?.path().join("status"))?;
            ensure!(
                status.contains("State:\tT") || status.contains("State:\tZ"),
                "{status}"
            );
        }
        Ok(())
    })
}

/// A running (or ended) child.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    ended: Option<ExitStatus>,
}

impl Process {
    /// Starts `program args` in `dir`; what it prints is appended to `output`.
    pub fn spawn(name: &str, program: &Path, args: &[String], dir: &Path, output: &Path) -> Result<Self> {
        let out = append_to(output)?;
        let err = out.try_clone().context("cannot share the output file")?;
        let child = Command::new(program)
            .args(args)
            .current_dir(dir)
            .stdin(Stdio::null())
            .stdout(out)
            .stderr(err)
            .spawn()
            .with_context(|| format!("cannot start {}", program.display()))?;
        Ok(Self {
            name: name.to_owned(),
            child,
            ended: None,
        })
    }

    /// Name given at start.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Process id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal; an error if the process has ended.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        if let Some(status) = self.exit_status() {
            bail!("{} has ended already: {status}", self.name);
        }
        let pid = i32::try_from(self.child.id())
            .ok()
            .and_then(Pid::from_raw)
            .context("no process id")?;
        kill_process(pid, signal).with_context(|| format!("cannot send {signal:?} to {}", self.name))
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill9(&mut self) -> Result<()> {
        self.kill9_no_wait()?;
        self.wait_exit(Duration::from_secs(10)).map(drop)
    }

    /// Sends SIGKILL without waiting, so that several processes can be killed together.
    pub fn kill9_no_wait(&mut self) -> Result<()> {
        self.signal(Signal::KILL)
    }

    /// Sends SIGTERM and waits for the exit.
    pub fn terminate(&mut self) -> Result<ExitStatus> {
        self.signal(Signal::TERM)?;
        self.wait_exit(Duration::from_secs(20))
    }

    /// Sends SIGSTOP. The process hangs, but its connections stay open.
    pub fn freeze(&mut self) -> Result<()> {
        self.signal(Signal::STOP)?;
        wait_stopped(self.id())
    }

    /// Sends SIGCONT.
    pub fn thaw(&mut self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    /// The exit status, or `None` while the process is alive.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        if self.ended.is_none() {
            self.ended = self.child.try_wait().ok().flatten();
        }
        self.ended
    }

    /// Waits for the process to exit.
    pub fn wait_exit(&mut self, deadline: Duration) -> Result<ExitStatus> {
        let start = now();
        loop {
            if let Some(status) = self.exit_status() {
                return Ok(status);
            }
            if start.elapsed() > deadline {
                bail!(
                    "{} (pid {}) did not end within {deadline:?}",
                    self.name,
                    self.id()
                );
            }
            pause_ms(2);
        }
    }

    /// Resident memory in bytes, or `None` if `/proc` does not report it.
    #[must_use]
    pub fn resident_bytes(&self) -> Option<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id())).ok()?;
        let line = status.lines().find(|line| line.starts_with("VmRSS:"))?;
        let kib: u64 = line.split_ascii_whitespace().nth(1)?.parse().ok()?;
        kib.checked_mul(1024)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.exit_status().is_none() {
            // SIGKILL ends a stopped process too.
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}

fn append_to(path: &Path) -> Result<File> {
    File::options()
        .create(true)
        .append(true)
        .open(path)
        .with_context(|| format!("cannot open {}", path.display()))
}

/// Path of a program: as given if it contains a slash, else looked up in `PATH`.
#[must_use]
pub fn find_program(name: &str) -> Option<PathBuf> {
    super::needs::program_is_declared(name);
    if name.contains('/') {
        let path = PathBuf::from(name);
        return path.is_file().then_some(path);
    }
    let paths = std::env::var_os("PATH")?;
    std::env::split_paths(&paths)
        .map(|folder| folder.join(name))
        .find(|path| path.is_file())
}

/// The last `count` lines of a file, for failure reports.
#[must_use]
pub fn tail(path: &Path, count: usize) -> String {
    let Ok(bytes) = std::fs::read(path) else {
        return String::from("(no such file)");
    };
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    lines
        .get(lines.len().saturating_sub(count)..)
        .unwrap_or_default()
        .join("\n")
}
