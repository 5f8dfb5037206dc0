//! Gives the processes of a test a private `/etc/hosts` and `/etc/resolv.conf`, through a mount namespace.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::process::find_program;

/// `/etc/hosts` and `/etc/resolv.conf` as the processes of one test see them; both may be rewritten while they run.
#[derive(Debug, Clone)]
pub struct PrivateNames {
    hosts: PathBuf,
    resolv: PathBuf,
}

impl PrivateNames {
    /// Writes both files. Fails if the machine does not allow mount namespaces.
    pub fn new(base: &Path) -> Result<Self> {
        let names = Self {
            hosts: base.join("hosts"),
            resolv: base.join("resolv.conf"),
        };
        names.set_hosts("")?;
        // No DNS server listens there, so lookups fail immediately.
        names.set_resolver("nameserver 127.0.0.1\noptions timeout:1 attempts:1\n")?;
        let (program, args) = names.wrap(Path::new("/bin/true"), &[])?;
        let done = Command::new(program).args(args).output().context("unshare")?;
        let why = String::from_utf8_lossy(&done.stderr).into_owned();
        ensure!(done.status.success(), "no mount namespace here: {}", why.trim());
        Ok(names)
    }

    /// Replaces `/etc/hosts`; `localhost` stays.
    pub fn set_hosts(&self, text: &str) -> Result<()> {
        // Write in place, because a bind mount refers to the inode.
        std::fs::write(&self.hosts, format!("127.0.0.1 localhost\n{text}")).context("hosts")
    }

    /// Replaces `/etc/resolv.conf`.
    pub fn set_resolver(&self, text: &str) -> Result<()> {
        std::fs::write(&self.resolv, text).context("resolv.conf")
    }

    /// The command that runs `program` with these files. It uses `exec`, so the PID stays the same.
    pub fn wrap(&self, program: &Path, args: &[String]) -> Result<(PathBuf, Vec<String>)> {
        let unshare = find_program("unshare").context("unshare is not installed")?;
        let script = "mount --bind \"$1\" /etc/hosts && mount --bind \"$2\" /etc/resolv.conf && shift 2 && exec \"$@\"";
        let mut words: Vec<String> = ["-m", "--propagation", "private", "sh", "-c", script, "sh"]
            .map(str::to_owned)
            .into();
        words.extend([&self.hosts, &self.resolv].map(|path| path.display().to_string()));
        words.push(program.display().to_string());
        words.extend_from_slice(args);
        Ok((unshare, words))
    }
}
