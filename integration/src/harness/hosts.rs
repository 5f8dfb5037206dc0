//! Simulates hosts for real processes. Each has a network namespace behind a private router, its own `/etc/hosts`, and access
//! to small disks.
//!
//! Every namespace belongs to a child that waits for its input to close, so nothing outlives the test.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// The size of each disk. A sentinel sets nothing aside unless 64 MiB stay free.
const DISK_SIZE: &str = "96m";

/// A network namespace and a mount namespace.
#[derive(Debug)]
struct Namespaces(Child);

impl Namespaces {
    /// `command` must run its remaining arguments. `script` prepares the namespaces from inside.
    fn create(mut command: Command, script: &str) -> Result<Self> {
        let child = command
            .args(["--net", "--mount", "--propagation", "private", "sh", "-ec"])
            .arg(format!("ip link set lo up\n{script}\necho ready\nexec cat"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let mut this = Self(child.context("cannot run unshare")?);
        super::needs::declared("root");
        let mut line = String::new();
        BufReader::new(this.0.stdout.take().context("no output")?).read_line(&mut line)?;
        ensure!(
            line.trim() == "ready",
            "cannot create a host: run as root on Linux, with iproute2 and util-linux"
        );
        Ok(this)
    }

    /// The arguments of `nsenter` that precede a command.
    fn arguments(&self) -> Vec<String> {
        ["--net", "--mount", "--target", &self.0.id().to_string(), "--"]
            .map(str::to_owned)
            .into()
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.args(self.arguments()).arg(program);
        command
    }

    fn run(&self, script: &str) -> Result<()> {
        let done = self.command("sh").args(["-ec", script]).output()?;
        ensure!(
            done.status.success(),
            "{script}: {}",
            String::from_utf8_lossy(&done.stderr)
        );
        Ok(())
    }

    fn enter(&self) -> Result<()> {
        enter(&File::open(format!("/proc/{}/ns/net", self.0.id()))?)
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn enter(namespace: &File) -> Result<()> {
    Ok(move_into_link_name_space(
        namespace.as_fd(),
        Some(LinkNameSpaceType::Network),
    )?)
}

/// What a firewall does to a connection attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Block {
    /// It discards the packets.
    Drop,
    /// It answers with an error.
    Reject,
    /// It discards the packets of new connections, and keeps the open ones.
    DropNew,
}

/// The hosts of one test, and the router between them.
///
/// The creating thread and the threads that it starts run in the router's namespace, so they reach every host. Dropping this
/// value restores the creating thread's namespace.
#[derive(Debug)]
pub struct Hosts {
    router: Namespaces,
    hosts: Vec<Namespaces>,
    folder: PathBuf,
    original_namespace: File,
    /// The firewall rules in force.
    rules: Vec<String>,
}

impl Hosts {
    /// Creates the router with this many disks, which every host can use.
    pub fn new(folder: &Path, disks: usize) -> Result<Self> {
        std::fs::write(
            folder.join("resolv.conf"),
            "nameserver 127.0.0.1\noptions timeout:1 attempts:1\n",
        )?;
        let mut script = "echo 1 >/proc/sys/net/ipv4/ip_forward\n".to_owned();
        for disk in 0..disks {
            let path = folder.join(format!("disk-{disk}"));
            std::fs::create_dir(&path)?;
            script += &format!(
                "mount -t tmpfs -o size={DISK_SIZE},mode=755 tmpfs '{}'\n",
                path.display()
            );
        }
        let this = Self {
            original_namespace: File::open("/proc/thread-self/ns/net")?,
            router: Namespaces::create(Command::new("unshare"), &script)?,
            hosts: Vec::new(),
            folder: folder.to_owned(),
            rules: Vec::new(),
        };
        this.router.enter()?;
        Ok(this)
    }

    /// Adds a host, and returns its number.
    pub fn add(&mut self) -> Result<usize> {
        let host = self.hosts.len();
        self.set_names(host, "")?;
        self.hosts.push(self.create(host)?);
        self.set_plugged(host, true)?;
        Ok(host)
    }

    /// Gives a host whose processes have ended a new kernel state, unplugged. It resets the old connections, instead of closing them.
    pub fn reboot(&mut self, host: usize) -> Result<()> {
        self.router.run(&format!("ip link del host{host}"))?;
        self.hosts[host] = self.create(host)?;
        Ok(())
    }

    fn create(&self, host: usize) -> Result<Namespaces> {
        let folder = self.folder.display();
        let script = format!(
            "mount --bind '{folder}/hosts-{host}' /etc/hosts\nmount --bind '{folder}/resolv.conf' /etc/resolv.conf"
        );
        let namespaces = Namespaces::create(self.router.command("unshare"), &script)?;
        self.router.run(&format!(
            "ip link add name host{host} type veth peer name eth0 netns {}\n\
             ip addr add 10.0.{host}.1/24 dev host{host}\nip link set host{host} up",
            namespaces.0.id()
        ))?;
        namespaces.run(&format!("ip addr add {}/24 dev eth0", Self::ip(host)))?;
        Ok(namespaces)
    }

    /// The number of hosts.
    #[must_use]
    pub fn count(&self) -> usize {
        self.hosts.len()
    }

    /// A host's address.
    #[must_use]
    pub fn ip(host: usize) -> String {
        format!("10.0.{host}.2")
    }

    /// Connects a host to the network, or disconnects it without closing its connections.
    pub fn set_plugged(&self, host: usize, is_plugged: bool) -> Result<()> {
        self.hosts[host].run(&match is_plugged {
            true => format!("ip link set eth0 up\nip route replace default via 10.0.{host}.1"),
            false => "ip link set eth0 down".to_owned(),
        })
    }

    /// Limits what a host receives to this many Mbit/s, or ends the limit.
    pub fn set_bandwidth(&self, host: usize, mbit: Option<u64>) -> Result<()> {
        self.router.run(&match mbit {
            Some(mbit) => {
                format!("tc qdisc replace dev host{host} root tbf rate {mbit}mbit burst 32k latency 50ms")
            }
            None => format!("tc qdisc replace dev host{host} root pfifo"),
        })
    }

    /// Replaces a host's `/etc/hosts`. No other names resolve.
    pub fn set_names(&self, host: usize, text: &str) -> Result<()> {
        // In place, because the file itself is mounted.
        let file = self.folder.join(format!("hosts-{host}"));
        Ok(std::fs::write(file, format!("127.0.0.1 localhost\n{text}"))?)
    }

    /// Blocks the packets from one host to a port of another. Connections in the other direction still work.
    pub fn close_port(&mut self, from: usize, to: usize, port: u16, block: Block) -> Result<()> {
        let action = match block {
            Block::Drop => "blackhole",
            Block::Reject => "prohibit",
            Block::DropNew => {
                // This makes new connections recognizable by their source port.
                self.hosts[from].run("echo 61000 65000 >/proc/sys/net/ipv4/ip_local_port_range")?;
                "sport 61000-65000 blackhole"
            }
        };
        self.add_rule(format!(
            "from {} to {} ipproto tcp dport {port} {action}",
            Self::ip(from),
            Self::ip(to)
        ))
    }

    /// Drops all packets between two hosts.
    pub fn cut(&mut self, one: usize, other: usize) -> Result<()> {
        [(one, other), (other, one)]
            .into_iter()
            .try_for_each(|(from, to)| {
                self.add_rule(format!("from {} to {} blackhole", Self::ip(from), Self::ip(to)))
            })
    }

    fn add_rule(&mut self, rule: String) -> Result<()> {
        if !self.rules.contains(&rule) {
            self.router.run(&format!("ip rule add priority 100 {rule}"))?;
            self.rules.push(rule);
        }
        Ok(())
    }

    /// Removes all firewall rules.
    pub fn open_all(&mut self) -> Result<()> {
        let script: String = self
            .rules
            .drain(..)
            .map(|rule| format!("ip rule del {rule}\n"))
            .collect();
        self.router.run(&script)
    }

    /// The arguments of `nsenter` that run a program on a host. The program keeps the PID of `nsenter`.
    #[must_use]
    pub fn wrap(&self, host: usize, program: &Path, args: &[String]) -> Vec<String> {
        [
            &self.hosts[host].arguments()[..],
            &[program.display().to_string()],
            args,
        ]
        .concat()
    }

    /// Runs `work` in a host's network namespace, where it can reach that host's loopback interface.
    pub fn on<T>(&self, host: usize, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.hosts[host].enter()?;
        let result = work();
        self.router.enter()?;
        result
    }

    /// The path of a disk on the hosts.
    #[must_use]
    pub fn disk(&self, disk: usize) -> PathBuf {
        self.folder.join(format!("disk-{disk}"))
    }

    /// The path of a disk as seen by the test process, which is outside the hosts' mount namespaces.
    #[must_use]
    pub fn disk_from_outside(&self, disk: usize) -> PathBuf {
        format!("/proc/{}/root{}", self.router.0.id(), self.disk(disk).display()).into()
    }

    /// Fills a disk, or frees that space. Filling it again takes whatever has become free.
    pub fn set_full(&self, disk: usize, is_full: bool) -> Result<()> {
        let path = self.disk_from_outside(disk).join("filler");
        let mut filler = File::options().create(true).append(true).open(&path)?;
        if !is_full {
            return Ok(std::fs::remove_file(path)?);
        }
        while filler.write_all(&[1; 65_536]).is_ok() {}
        Ok(())
    }

    /// Remounts a disk. The kernel refuses to make it read-only while a file is open for writing.
    pub fn set_read_only(&self, disk: usize, is_read_only: bool) -> Result<()> {
        let mode = if is_read_only { "ro" } else { "rw" };
        self.router.run(&format!(
            "mount -o remount,{mode} '{}'",
            self.disk(disk).display()
        ))
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        let _ = enter(&self.original_namespace);
    }
}
