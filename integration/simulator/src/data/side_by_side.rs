//! The model servers as a test uses them that runs real ones beside them.

use sentinel_proto::role::RoleReport;

use super::super::rng::Rng;
use super::history::{Kind, Point};
use super::redis::{By, Persistence, Settings};
use super::replication::Servers;
use super::replies::Asked;

/// Time passes in steps of this many milliseconds.
const TICK_MS: u64 = 5;
/// Length of a write in the stream.
const WRITE_BYTES: u64 = 40;

/// Model servers without a world around them.
#[derive(Debug)]
pub struct ModelServers {
    servers: Servers,
}

impl ModelServers {
    /// So many servers; none runs.
    #[must_use]
    pub fn new(count: usize) -> Self {
        let settings = (0..count).map(|_| Settings {
            save_every: u64::MAX,
            ping_every: u64::MAX,
            load: 100,
            ..Settings::new(Persistence::Rdb)
        });
        Self {
            servers: Servers::with(settings.collect(), Rng::new(1)),
        }
    }

    /// What outlives its process.
    pub fn persist(&mut self, server: usize, persistence: Persistence) {
        self.servers.list[server].settings.persistence = persistence;
    }

    /// `repl-ping-replica-period`.
    pub fn ping_every(&mut self, server: usize, ms: u64) {
        self.servers.list[server].settings.ping_every = ms;
    }

    /// `repl-backlog-ttl`.
    pub fn backlog_ttl(&mut self, server: usize, ms: u64) {
        self.servers.list[server].settings.backlog_ttl = ms;
    }

    /// It empties itself before it loads a copy, and needs so long for that.
    pub fn load_in_place(&mut self, server: usize, ms: u64) {
        self.servers.list[server].settings.load_in_place = true;
        self.servers.list[server].settings.load = ms;
    }

    /// It needs so long to load.
    pub fn load_for(&mut self, server: usize, ms: u64) {
        self.servers.list[server].settings.load = ms;
    }

    /// `replicaof` in its file.
    pub fn file_follows(&mut self, server: usize, master: Option<usize>) {
        self.servers.list[server].disk.follows = master;
    }

    /// Starts its process.
    pub fn start(&mut self, server: usize) {
        self.servers.start(server);
    }

    /// `kill -9`.
    pub fn kill(&mut self, server: usize) {
        self.servers.kill(server, false);
    }

    /// SIGTERM.
    pub fn stop(&mut self, server: usize) {
        self.servers.stop(server);
    }

    /// New keys.
    pub fn write(&mut self, server: usize, count: u64) {
        for _ in 0..count {
            self.servers.write(server, Kind::Write, WRITE_BYTES);
        }
    }

    /// Keys expire.
    pub fn expire(&mut self, server: usize, count: u64) {
        for _ in 0..count {
            self.servers.write(server, Kind::Expiry, WRITE_BYTES);
        }
    }

    /// FLUSHALL.
    pub fn flush(&mut self, server: usize) {
        self.servers.write(server, Kind::Flush, WRITE_BYTES);
    }

    /// SAVE.
    pub fn save(&mut self, server: usize) {
        self.servers.save(server);
    }

    /// REPLICAOF NO ONE.
    pub fn no_one(&mut self, server: usize) {
        self.servers.no_one(server);
    }

    /// REPLICAOF.
    pub fn follow(&mut self, server: usize, master: usize) {
        self.servers.follow(server, master, By::Hand);
    }

    /// A script runs for so long.
    pub fn busy(&mut self, server: usize, ms: u64) {
        let until = self.servers.now + ms;
        if let Some(process) = self.servers.process_mut(server) {
            process.busy_until = until;
        }
    }

    /// Time passes.
    pub fn pass(&mut self, ms: u64) {
        let end = self.servers.now + ms;
        while self.servers.now < end {
            self.servers.tick(self.servers.now + TICK_MS);
        }
    }

    /// INFO; `Err` = its error, `None` = no process.
    #[must_use]
    pub fn info(&self, server: usize) -> Option<Result<String, String>> {
        let text = self.servers.info(server, true)?;
        Some(match self.servers.error_to(server, Asked::Info) {
            Some(error) => Err(error.to_owned()),
            None => Ok(text),
        })
    }

    /// ROLE.
    #[must_use]
    pub fn role(&self, server: usize) -> Option<RoleReport> {
        self.servers.role(server)
    }

    /// The error that a command is answered with, of `PING`, `INFO`, `ROLE` and `REPLICAOF`.
    #[must_use]
    pub fn error_to(&self, server: usize, command: &str) -> Option<&'static str> {
        let asked = match command {
            "PING" => Asked::Ping,
            "INFO" => Asked::Info,
            "ROLE" => Asked::Role,
            _ => Asked::ReplicaOf,
        };
        self.servers.error_to(server, asked)
    }

    /// What a server really has.
    #[must_use]
    pub fn data(&self, server: usize) -> Option<Point> {
        self.servers.process(server).map(|p| p.data)
    }
}
