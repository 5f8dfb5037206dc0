//! Mounts small disks for tests that fill them.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

/// A small file system in memory, unmounted when dropped.
#[derive(Debug)]
pub struct Tmpfs {
    /// Where it is mounted.
    pub path: PathBuf,
}

impl Tmpfs {
    /// `None` where this process may not mount.
    #[must_use]
    pub fn mount(path: &Path, size: &str) -> Option<Self> {
        super::needs::declared("root");
        let done = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={size},mode=755"), "tmpfs"])
            .arg(path)
            .output()
            .ok()?;
        done.status.success().then(|| Self {
            path: path.to_path_buf(),
        })
    }

    /// Makes every write fail.
    pub fn remount_read_only(&self) -> Result<()> {
        let done = Command::new("mount")
            .args(["-o", "remount,ro"])
            .arg(&self.path)
            .output()
            .context("mount")?;
        ensure!(
            done.status.success(),
            "remount: {}",
            String::from_utf8_lossy(&done.stderr)
        );
        Ok(())
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.path).output();
    }
}
