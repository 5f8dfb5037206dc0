//! A packet filter in a private network namespace.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::hosts::Hosts;

/// The thread that creates it is in the namespace until it drops it, and so is everything that the thread starts.
#[derive(Debug)]
pub struct Firewall {
    _namespace: Hosts,
    _folder: TempDir,
    /// Another thread would change the machine's own firewall.
    _same_thread: std::marker::PhantomData<*const ()>,
}

impl Firewall {
    /// Needs root and `nft`.
    pub fn enter() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let firewall = Self {
            _namespace: Hosts::new(folder.path(), 0)?,
            _folder: folder,
            _same_thread: std::marker::PhantomData,
        };
        firewall.set(&[]).map(|()| firewall)
    }

    /// Replaces the rules for arriving packets. They are in the syntax of `nft`.
    pub fn set(&self, rules: &[String]) -> Result<()> {
        let mut script = "add table ip test; add chain ip test input { type filter hook input priority 0; }; flush table ip test".to_owned();
        script.extend(
            rules
                .iter()
                .map(|rule| format!("; add rule ip test input {rule}")),
        );
        let output = Command::new("nft")
            .arg(script)
            .output()
            .context("cannot run nft: install nftables")?;
        ensure!(
            output.status.success(),
            "nft: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    }
}
