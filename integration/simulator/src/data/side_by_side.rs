//! Exposes the model servers to the tests that compare them with real Redis servers.

use sentinel_proto::role::RoleReport;

use super::super::rng::Rng;
use super::history::{Kind, Point};
use super::redis::{Persistence, SetBy, Settings};
use super::replication::Servers;
use super::replies::CommandClass;

/// Time passes in steps of this many milliseconds.
const TICK_MS: u64 = 5;
/// Length of a write in the stream.
const WRITE_BYTES: u64 = 40;

/// Model servers without sentinels or clients.
#[derive(Debug)]
pub struct ModelServers {
    servers: Servers,
}

impl ModelServers {
    /// Creates `count` stopped servers.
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

    /// Sets how a server persists its data.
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

    /// Makes a server flush its data before it loads a full sync, which takes `ms`.
    pub fn load_in_place(&mut self, server: usize, ms: u64) {
        self.servers.list[server].settings.load_in_place = true;
        self.servers.list[server].settings.load = ms;
    }

    /// Sets how long a server takes to load data.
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

    /// Writes `count` new keys.
    pub fn write(&mut self, server: usize, count: u64) {
        for _ in 0..count {
            self.servers.write(server, Kind::Write, WRITE_BYTES);
        }
    }

    /// Expires `count` keys.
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
    pub fn promote(&mut self, server: usize) {
        self.servers.promote(server);
    }

    /// REPLICAOF.
    pub fn follow(&mut self, server: usize, master: usize) {
        self.servers.follow(server, master, SetBy::Operator);
    }

    /// Blocks a server with a script for `ms`.
    pub fn busy(&mut self, server: usize, ms: u64) {
        let until = self.servers.now + ms;
        if let Some(process) = self.servers.process_mut(server) {
            process.busy_until = until;
        }
    }

    /// Advances time.
    pub fn advance(&mut self, ms: u64) {
        let end = self.servers.now + ms;
        while self.servers.now < end {
            self.servers.tick(self.servers.now + TICK_MS);
        }
    }

    /// The reply to INFO, which may be an error, or `None` if the server is not running.
    #[must_use]
    pub fn info(&self, server: usize) -> Option<Result<String, String>> {
        let text = self.servers.info(server, true)?;
        Some(match self.servers.error_for(server, CommandClass::Info) {
            Some(error) => Err(error.to_owned()),
            None => Ok(text),
        })
    }

    /// ROLE.
    #[must_use]
    pub fn role(&self, server: usize) -> Option<RoleReport> {
        self.servers.role(server)
    }

    /// The error, if any, that the server returns for `PING`, `INFO`, `ROLE` or `REPLICAOF`.
    #[must_use]
    pub fn error_for(&self, server: usize, command: &str) -> Option<&'static str> {
        let asked = match command {
            "PING" => CommandClass::Ping,
            "INFO" => CommandClass::Info,
            "ROLE" => CommandClass::Role,
            _ => CommandClass::ReplicaOf,
        };
        self.servers.error_for(server, asked)
    }

    /// The data that a server actually has, whatever it reports.
    #[must_use]
    pub fn data(&self, server: usize) -> Option<Point> {
        self.servers.process(server).map(|p| p.data)
    }
}
