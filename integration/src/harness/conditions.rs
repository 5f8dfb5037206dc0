//! Runs real processes with slow networks, slow disks, stalling servers or TLS, using the helpers in `integration/conditions/`.

use std::fmt;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::str::FromStr;

use anyhow::{Context as _, Result, bail, ensure};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// The infrastructure under a deployment, written as `rtt=70,loss=2,fsync=200,hung-disk,stall=3000,tls` or `none`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Conditions {
    /// The round trip between any two servers or sentinels. The test's own client is not delayed.
    pub rtt_ms: u64,
    /// The share of packets lost on those links, each way.
    pub loss_percent: u64,
    /// The time of each `fsync` on every sentinel.
    pub fsync_ms: u64,
    /// Once the cluster has formed, the disk of the Raft leader hangs. Under Redis Sentinel it is that of the first sentinel.
    pub has_hung_disk: bool,
    /// The servers take turns to stall for this long.
    pub stall_ms: u64,
    /// Servers and sentinels connect to each other with TLS.
    pub has_tls: bool,
}

impl Conditions {
    /// Loopback, and the machine's own disk.
    pub const NONE: Self = Self {
        rtt_ms: 0,
        loss_percent: 0,
        fsync_ms: 0,
        has_hung_disk: false,
        stall_ms: 0,
        has_tls: false,
    };
}

impl FromStr for Conditions {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut this = Self::NONE;
        for part in text.split(',') {
            let number = |value: &str| {
                value
                    .parse()
                    .with_context(|| format!("{part}: not a whole number"))
            };
            match part.split_once('=').unwrap_or((part, "")) {
                ("rtt", ms) => this.rtt_ms = number(ms)?,
                ("loss", percent) => this.loss_percent = number(percent)?,
                ("fsync", ms) => this.fsync_ms = number(ms)?,
                ("stall", ms) => this.stall_ms = number(ms)?,
                ("hung-disk", "") => this.has_hung_disk = true,
                ("tls", "") => this.has_tls = true,
                ("none", "") => {}
                _ => bail!(
                    "unknown condition '{part}': use rtt=MS, loss=PERCENT, fsync=MS, hung-disk, stall=MS, tls or none"
                ),
            }
        }
        Ok(this)
    }
}

impl fmt::Display for Conditions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = |name, value| (value > 0).then(|| format!("{name}={value}"));
        let parts = [
            number("rtt", self.rtt_ms),
            number("loss", self.loss_percent),
            number("fsync", self.fsync_ms),
            self.has_hung_disk.then(|| "hung-disk".to_owned()),
            number("stall", self.stall_ms),
            self.has_tls.then(|| "tls".to_owned()),
        ];
        let text = parts.into_iter().flatten().collect::<Vec<_>>().join(",");
        f.write_str(if text.is_empty() { "none" } else { &text })
    }
}

/// Compiles the `LD_PRELOAD` library `integration/conditions/<name>.c` into `folder`, and returns its path.
pub fn compile_library(name: &str, folder: &Path) -> Result<PathBuf> {
    let library = folder.join(format!("{name}.so"));
    let compiled = Command::new("cc")
        .args(["-shared", "-fPIC", "-Wall", "-Werror", "-o"])
        .arg(&library)
        .arg(in_repository(&format!("integration/conditions/{name}.c")))
        .arg("-ldl")
        .status();
    ensure!(
        compiled.context("cannot run cc")?.success(),
        "cannot compile {name}.c"
    );
    Ok(library)
}

/// Truncates the AOF files of a stopped server that ran with `synced_sizes`, as a power cut does. Returns the bytes discarded.
pub fn discard_unsynced(dir: &Path) -> Result<u64> {
    let parts = std::fs::read_dir(dir.join("appendonlydir"))
        .into_iter()
        .flatten()
        .flatten();
    let mut discarded = 0;
    for path in parts
        .map(|part| part.path())
        .chain([dir.join("appendonly.aof")])
        .filter(|path| path.exists())
    {
        let file = std::fs::File::options().write(true).open(path)?;
        let metadata = file.metadata()?;
        let record = std::fs::read_to_string(dir.join(format!("synced/{}.size", metadata.ino())));
        let synced = record
            .ok()
            .and_then(|size| size.parse().ok())
            .unwrap_or(0)
            .min(metadata.len());
        discarded += metadata.len() - synced;
        file.set_len(synced)?;
    }
    Ok(discarded)
}

fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

/// The options that give a server, a sentinel or a proxy the test certificate.
#[must_use]
pub fn tls_files() -> Vec<String> {
    [("cert", "ec.crt"), ("key", "ec.key"), ("ca-cert", "ca.crt")]
        .into_iter()
        .flat_map(|(option, file)| {
            let path = in_repository("sentinel-node/src/tls/testdata").join(file);
            [format!("--tls-{option}-file"), path.display().to_string()]
        })
        .collect()
}

/// A private network namespace in which traffic between loopback addresses is slow, except for that of 127.0.0.1.
///
/// The creating thread stays in the namespace until it drops this value. Its new threads and processes inherit the namespace.
#[derive(Debug)]
pub struct SlowNetwork {
    relay: Child,
    original_namespace: File,
}

impl SlowNetwork {
    /// Returns `None` if the conditions need no such network.
    pub fn enter(conditions: Conditions) -> Result<Option<Self>> {
        if conditions.rtt_ms == 0 && conditions.loss_percent == 0 {
            return Ok(None);
        }
        super::needs::declared("root");
        let original_namespace = File::open("/proc/thread-self/ns/net")?;
        let relay = Command::new("unshare")
            .args(["--net", "python3"])
            .arg(in_repository("integration/conditions/slow_link.py"))
            .args(["127.0.0.0/8", "--direct", "127.0.0.1"])
            .arg(format!("--rtt={}", conditions.rtt_ms))
            .arg(format!("--loss={}", conditions.loss_percent))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot run unshare")?;
        let mut this = Self {
            relay,
            original_namespace,
        };
        let mut line = String::new();
        BufReader::new(this.relay.stdout.take().context("no output")?).read_line(&mut line)?;
        ensure!(
            line.trim() == "ready",
            "cannot create a slow network: run as root on Linux, with python3, iproute2 and /dev/net/tun"
        );
        let namespace = File::open(format!("/proc/{}/ns/net", this.relay.id()))?;
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        Ok(Some(this))
    }
}

impl Drop for SlowNetwork {
    fn drop(&mut self) {
        let _ = move_into_link_name_space(self.original_namespace.as_fd(), Some(LinkNameSpaceType::Network));
        let _ = self.relay.kill();
        let _ = self.relay.wait();
    }
}

/// The disks of the sentinels, each of which can be slow, hung or failing.
#[derive(Debug)]
pub struct SlowDisks {
    folder: PathBuf,
    fsync_ms: u64,
}

impl SlowDisks {
    /// Like `compile`, but returns `None` if the conditions need no slow or hung disk.
    pub fn new(conditions: Conditions, folder: &Path) -> Result<Option<Self>> {
        if conditions.fsync_ms == 0 && !conditions.has_hung_disk {
            return Ok(None);
        }
        Self::compile(folder, conditions.fsync_ms).map(Some)
    }

    /// Compiles the `LD_PRELOAD` library `slow_disk.c` into `folder`.
    pub fn compile(folder: &Path, fsync_ms: u64) -> Result<Self> {
        compile_library("slow_disk", folder)?;
        Ok(Self {
            folder: folder.to_owned(),
            fsync_ms,
        })
    }

    fn control(&self, disk: usize) -> PathBuf {
        self.folder.join(format!("disk-{disk}.state"))
    }

    /// Makes a disk hang, or work again.
    pub fn set_hung(&self, disk: usize, is_hung: bool) -> Result<()> {
        self.set_fault(disk, is_hung.then_some("hung"))
    }

    /// Gives a disk one of the faults that `slow_disk.c` lists, or none.
    pub fn set_fault(&self, disk: usize, fault: Option<&str>) -> Result<()> {
        let text = fault.map_or_else(|| self.fsync_ms.to_string(), str::to_owned);
        Ok(std::fs::write(self.control(disk), text)?)
    }

    /// Clears the disk's fault, and returns the command that runs `program` on that disk.
    pub fn wrap(&self, disk: usize, program: &Path, args: &[String]) -> Result<(PathBuf, Vec<String>)> {
        self.set_hung(disk, false)?;
        let prefix = [
            format!("LD_PRELOAD={}", self.folder.join("slow_disk.so").display()),
            format!("SLOW_DISK={}", self.control(disk).display()),
            program.display().to_string(),
        ];
        Ok(("env".into(), [&prefix, args].concat()))
    }
}

#[test]
fn conditions_round_trip_through_text() {
    for text in [
        "none",
        "rtt=70",
        "rtt=300,loss=2,fsync=500,hung-disk,stall=3000,tls",
    ] {
        assert_eq!(text.parse::<Conditions>().unwrap().to_string(), text);
    }
    for text in ["", "rtt", "rtt=fast", "tls=1", "latency=70"] {
        assert!(text.parse::<Conditions>().is_err(), "{text}");
    }
}
