//! Lets a test filter packets with nftables, inside a private network namespace.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::hosts::Hosts;

/// The creating thread stays in the namespace until it drops this value. Its new threads and processes inherit the namespace.
#[derive(Debug)]
pub struct Firewall {
    _namespace: Hosts,
    _folder: TempDir,
    /// Makes the type `!Send`: on another thread, it could change the machine's real firewall.
    _same_thread: std::marker::PhantomData<*const ()>,
}

impl Firewall {
    /// Enters a new namespace. Requires root and `nft`.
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
