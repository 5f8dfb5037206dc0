//! Reserves free ports, so that concurrent tests never collide.
//!
//! Ports come from below the kernel's ephemeral range, and must have no listener. Each reservation holds a file lock, which
//! also excludes tests in other processes.

use std::fs::{File, OpenOptions};
use std::io::ErrorKind;
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use rand::Rng;
use rustix::fs::{FlockOperation, flock};
use rustix::process::geteuid;

const FIRST: u16 = 20_000;
const LAST: u16 = 31_999;
/// The offset of a node's default admin port. Every other block of this size is left free for those ports.
const ADMIN_OFFSET: u16 = 1_000;
const ATTEMPTS: usize = 4_000;

/// A port on 127.0.0.1, reserved until this is dropped.
#[derive(Debug)]
pub struct Port {
    number: u16,
    _lock: File,
}

impl Port {
    /// Takes a free port.
    pub fn reserve() -> Result<Self> {
        let folder = lock_folder()?;
        let mut rng = rand::rng();
        for _ in 0..ATTEMPTS {
            let number = rng.random_range(FIRST..=LAST);
            if (number / ADMIN_OFFSET) % 2 == 1 {
                continue;
            }
            let path = folder.join(number.to_string());
            let Ok(lock) = OpenOptions::new()
                .create(true)
                .truncate(false)
                .write(true)
                .open(&path)
            else {
                continue;
            };
            if flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
                continue;
            }
            // Do not probe by binding: a process that another thread is spawning would briefly inherit the listener.
            if TcpStream::connect(("127.0.0.1", number))
                .is_err_and(|e| e.kind() == ErrorKind::ConnectionRefused)
            {
                return Ok(Self { number, _lock: lock });
            }
        }
        bail!("no free port between {FIRST} and {LAST}")
    }

    /// The number.
    #[must_use]
    pub fn number(&self) -> u16 {
        self.number
    }
}

/// The directory of the lock files. The first Unix user to run tests owns the shared one, and other users get their own.
/// Between users, only the check for a listener prevents collisions.
fn lock_folder() -> Result<PathBuf> {
    let me = geteuid().as_raw();
    let shared = std::env::temp_dir().join("sentinel-test-ports");
    let own = shared.with_extension(me.to_string());
    for folder in [shared, own] {
        std::fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        if std::fs::metadata(&folder).context("folder of ports")?.uid() == me {
            return Ok(folder);
        }
    }
    bail!("the folders for locks of ports belong to somebody else")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_reservations_never_share_a_port() {
        let ports: Vec<Port> = (0..50).map(|_| Port::reserve().unwrap()).collect();
        let distinct: std::collections::BTreeSet<u16> = ports.iter().map(Port::number).collect();
        assert_eq!(distinct.len(), ports.len());
    }
}
