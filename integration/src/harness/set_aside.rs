//! Reads the numbers that a [`super::writer::Writer`] wrote from the copies that the sentinels have set aside.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::deployment::Deployment;
use super::process::Process;
use super::wait::wait_for;
use super::writer::KEY;

impl Deployment {
    /// The numbers in all complete copies below these directories. Each snapshot is loaded into a real server.
    pub fn set_aside_numbers(&self, mut dirs: Vec<PathBuf>) -> Result<BTreeSet<u64>> {
        let mut numbers = BTreeSet::new();
        while let Some(dir) = dirs.pop() {
            for entry in std::fs::read_dir(&dir).into_iter().flatten().flatten() {
                if dir.ends_with("set-aside") {
                    numbers.extend(numbers_in(&entry.path(), self.servers[0].program())?);
                } else if entry.file_type()?.is_dir() {
                    dirs.push(entry.path());
                }
            }
        }
        Ok(numbers)
    }
}

fn numbers_in(file: &Path, server: &Path) -> Result<Vec<u64>> {
    let text = match file.extension().and_then(|extension| extension.to_str()) {
        Some("resp") => String::from_utf8_lossy(&std::fs::read(file)?).into_owned(),
        Some("rdb") => members_in_snapshot(file, server)?,
        _ => String::new(),
    };
    Ok(text.lines().filter_map(|line| line.parse().ok()).collect())
}

fn members_in_snapshot(file: &Path, server: &Path) -> Result<String> {
    let dir = tempfile::tempdir()?;
    std::fs::copy(file, dir.path().join("dump.rdb"))?;
    let args = ["--port", "0", "--unixsocket", "socket", "--save", ""].map(str::to_owned);
    let _spare = Process::spawn("spare", server, &args, dir.path(), &dir.path().join("log"))?;
    wait_for("the snapshot is loaded", Duration::from_secs(30), || {
        let mut client = Command::new("redis-cli");
        let reply = client
            .current_dir(dir.path())
            .args(["-s", "socket", "SMEMBERS", KEY])
            .output()?;
        let members = String::from_utf8(reply.stdout).context("the members")?;
        ensure!(
            reply.status.success() && !members.contains("LOADING"),
            "{members}"
        );
        Ok(members)
    })
}
