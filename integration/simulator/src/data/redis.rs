//! Models one Redis 7.0 server: its process, disk, configuration file and INFO output.
//!
//! A data set is a [`Point`] in the tree of writes. As in Redis, what a server reports (IDs, offsets, keys) can differ from what it
//! has: a promotion changes the ID but not the data, an append-only file keeps the data but not the ID, and a replica whose load
//! was interrupted has no data but reports its old ID. Tests compare each behaviour with a real server.
//!
//! References: Redis 7.0 replication.c (`replicationSetMaster`, `replicationUnsetMaster`, `masterTryPartialResynchronization`,
//! `replicationAttachToNewMaster`, `replicationCron`), server.c (`loadDataFromDisk`, `genRedisInfoString`), rdb.c
//! (`rdbPopulateSaveInfo`).

use std::collections::BTreeMap;
use std::fmt::Write as _;

use sentinel_proto::types::HostPort;

use super::history::{History, Point};

/// How a server persists its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Persistence {
    /// Snapshots, taken periodically after writes and at a clean shutdown.
    Rdb,
    /// An append-only file, synced each second.
    Aof,
    /// No persistence, except for the snapshot that a replica receives in a full sync.
    Nothing,
}

/// The commands that are denied to the sentinels' user, or renamed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Denied {
    pub(crate) config: bool,
    pub(crate) pause: bool,
    pub(crate) kill: bool,
    pub(crate) role: bool,
}

/// A server's configuration and timing. Durations are in milliseconds.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) persistence: Persistence,
    /// With an append-only file: `appendfsync always`.
    pub(crate) fsyncs_always: bool,
    /// The interval between snapshots, if the data has changed.
    pub(crate) save_every: u64,
    pub(crate) priority: u64,
    /// `min-replicas-to-write` in its file.
    pub(crate) min_replicas: usize,
    /// `min-replicas-max-lag`.
    pub(crate) max_lag_s: u64,
    pub(crate) denied: Denied,
    /// As a replica, it applies the stream this much later.
    pub(crate) lag: u64,
    /// As a master, it waits this long before it starts a full sync.
    pub(crate) sync_delay: u64,
    /// The time to receive a full sync.
    pub(crate) transfer: u64,
    /// The time to load a full sync or its own data file.
    pub(crate) load: u64,
    /// The time to rewrite its append-only file after a full sync.
    pub(crate) rewrite: u64,
    /// Whether it flushes its data and loads a full sync directly from the socket.
    pub(crate) load_in_place: bool,
    pub(crate) backlog_ttl: u64,
    pub(crate) ping_every: u64,
    /// The number in the name of its configuration file.
    pub(crate) file: u8,
}

impl Settings {
    pub(crate) fn new(persistence: Persistence) -> Self {
        Self {
            persistence,
            fsyncs_always: false,
            save_every: 60_000,
            priority: 100,
            min_replicas: 0,
            max_lag_s: u64::MAX,
            denied: Denied::default(),
            lag: 0,
            sync_delay: 0,
            transfer: 5,
            load: 20,
            rewrite: 0,
            load_in_place: false,
            backlog_ttl: 3_600_000,
            ping_every: 10_000,
            file: 1,
        }
    }
}

impl Settings {
    /// The replies to `CONFIG GET` that a survey needs.
    pub(crate) fn config(&self) -> BTreeMap<String, String> {
        let has_aof = if self.persistence == Persistence::Aof {
            "yes"
        } else {
            "no"
        };
        let fsync = if self.fsyncs_always { "always" } else { "everysec" };
        [
            ("appendonly", has_aof),
            ("appendfsync", fsync),
            ("no-appendfsync-on-rewrite", "no"),
            ("repl-diskless-sync", "yes"),
            ("repl-diskless-sync-delay", &(self.sync_delay / 1_000).to_string()),
        ]
        .map(|(option, value)| (option.to_owned(), value.to_owned()))
        .into()
    }

    /// `config_file`.
    pub(crate) fn file_name(&self) -> String {
        format!("/etc/redis/{}.conf", self.file)
    }
}

/// A snapshot on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(crate) data: Point,
    /// The replication ID and offset, or `None` if the server had no replication history.
    pub(crate) position: Option<(u64, u64)>,
}

/// The state that survives a restart.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Disk {
    pub(crate) snapshot: Option<Snapshot>,
    /// The content of the append-only file. Only `aof_synced` survives a power loss.
    pub(crate) aof: Point,
    pub(crate) aof_synced: Point,
    /// `replicaof` in its file.
    pub(crate) follows: Option<usize>,
}

/// The origin of a server's `replicaof` setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SetBy {
    /// Its configuration file.
    File,
    /// An operator.
    Operator,
    /// The sentinel command with this number.
    Sentinel(u64),
}

/// A full sync in progress.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FullSync {
    /// The run ID of the sending master.
    pub(crate) run: u64,
    pub(crate) taken_at: u64,
    pub(crate) load_at: u64,
    pub(crate) done_at: u64,
    /// The snapshot, once the master has taken it.
    pub(crate) content: Option<Snapshot>,
    pub(crate) loading: bool,
}

/// A replica's link to its master.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Link {
    Down { retry_at: u64 },
    FullSync(FullSync),
    Up,
}

/// A replica's master, and the state of its replication.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Upstream {
    pub(crate) master: usize,
    pub(crate) link: Link,
    /// Whether it has an ID and offset with which to request a partial resync.
    pub(crate) has_position: bool,
    /// When the link went down, or `None` if it has never been up.
    pub(crate) down_since: Option<u64>,
    pub(crate) last_io: u64,
    pub(crate) by: SetBy,
    /// The master's run ID at the time of `REPLICAOF`, or 0 if it was not running.
    pub(crate) master_run: u64,
}

/// The volatile state of a running server.
#[derive(Debug, Clone)]
pub(crate) struct Process {
    /// `run_id`.
    pub(crate) run: u64,
    pub(crate) started: u64,
    pub(crate) loading_until: u64,
    pub(crate) hung_until: u64,
    pub(crate) busy_until: u64,
    pub(crate) data: Point,
    /// `master_replid`.
    pub(crate) id: u64,
    pub(crate) offset: u64,
    /// `master_replid2` and `second_repl_offset`.
    pub(crate) former: Option<(u64, u64)>,
    /// First byte of the backlog.
    pub(crate) backlog: Option<u64>,
    pub(crate) upstream: Option<Upstream>,
    /// The time since which it has had no replica.
    pub(crate) no_replicas_since: u64,
    /// This process's changes since its last snapshot. A full sync does not reset the count.
    pub(crate) changes: u64,
    pub(crate) saved_at: u64,
    pub(crate) keys_loaded: u64,
    /// `min-replicas-to-write`.
    pub(crate) min_replicas: usize,
    /// The end of `CLIENT PAUSE WRITE`.
    pub(crate) paused_until: u64,
    pub(crate) paused_since: u64,
    /// The end of the pause that `fence-isolated-master` has set.
    pub(crate) fenced_until: u64,
    /// When the rewrite after a full sync ends. The file has the earlier data until then.
    pub(crate) rewriting_until: u64,
    /// The generation of the failover leader that is responsible for the pause.
    pub(crate) paused_by: Option<u32>,
    /// When a delayed `CONFIG REWRITE` arrives.
    pub(crate) rewrite_at: Option<u64>,
    /// Snapshots fail, so it refuses writes and answers PING with MISCONF.
    pub(crate) disk_full: bool,
    /// Replicated commands that it acknowledged, but could not apply.
    pub(crate) failed_commands: u64,
    /// When its master last received an acknowledgement from it.
    pub(crate) acknowledged_at: u64,
    pub(crate) pinged_at: u64,
    /// When the append-only file was last synced to disk.
    pub(crate) synced_at: u64,
}

impl Process {
    pub(crate) fn is_master(&self) -> bool {
        self.upstream.is_none()
    }

    pub(crate) fn is_loading(&self, now: u64) -> bool {
        let copy = matches!(self.upstream.map(|u| u.link), Some(Link::FullSync(c)) if c.loading);
        now < self.loading_until || copy
    }

    pub(crate) fn is_hung(&self, now: u64) -> bool {
        now < self.hung_until
    }

    pub(crate) fn is_busy(&self, now: u64) -> bool {
        now < self.busy_until
    }

    pub(crate) fn is_linked(&self) -> bool {
        matches!(self.upstream.map(|u| u.link), Some(Link::Up))
    }
}

/// The server at one address, running or not.
#[derive(Debug, Clone)]
pub(crate) struct Server {
    pub(crate) address: HostPort,
    pub(crate) settings: Settings,
    pub(crate) disk: Disk,
    pub(crate) process: Option<Process>,
    /// Its data when its last process ended.
    pub(crate) last_data: Point,
    /// Whether that process was a master.
    pub(crate) was_master: bool,
    /// The run ID of that process, or 0 if there was none.
    pub(crate) last_run: u64,
    /// Its data at the end of each process so far.
    pub(crate) data_at_exits: Vec<Point>,
    /// If this is an unrelated server, the group's own server whose address it has taken.
    pub(crate) replaced: Option<Box<Server>>,
    /// Until then, it needs a full copy from any master, and cannot load it.
    pub(crate) fails_loads_until: u64,
}

impl Server {
    pub(crate) fn new(number: usize, settings: Settings) -> Self {
        Self {
            address: HostPort::new(format!("10.2.0.{}", number + 1), 6379 + number as u16),
            settings,
            disk: Disk {
                snapshot: None,
                aof: Point::EMPTY,
                aof_synced: Point::EMPTY,
                follows: None,
            },
            process: None,
            last_data: Point::EMPTY,
            was_master: false,
            last_run: 0,
            data_at_exits: Vec::new(),
            replaced: None,
            fails_loads_until: 0,
        }
    }

    pub(crate) fn is_foreign(&self) -> bool {
        self.replaced.is_some()
    }

    /// The data and replication state that a new process loads from disk. `id` is a fresh replication ID.
    pub(crate) fn loaded(&self, id: u64) -> Loaded {
        let empty = Loaded {
            data: Point::EMPTY,
            id,
            offset: 0,
            former: None,
            has_position: false,
            from_snapshot: false,
        };
        if self.settings.persistence == Persistence::Aof {
            return Loaded {
                data: self.disk.aof,
                ..empty
            };
        }
        let Some(snapshot) = self.disk.snapshot else {
            return empty;
        };
        let whole = Loaded {
            data: snapshot.data,
            from_snapshot: true,
            ..empty
        };
        match (snapshot.position, self.disk.follows) {
            (None, _) => whole,
            (Some((saved_id, offset)), Some(_)) => Loaded {
                id: saved_id,
                offset,
                has_position: true,
                ..whole
            },
            (Some((saved_id, offset)), None) => Loaded {
                offset,
                former: Some((saved_id, offset + 1)),
                has_position: true,
                ..whole
            },
        }
    }
}

/// See [`Server::loaded`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Loaded {
    pub(crate) data: Point,
    pub(crate) id: u64,
    pub(crate) offset: u64,
    pub(crate) former: Option<(u64, u64)>,
    /// Whether the ID and offset were restored. A master then has a backlog, and a replica can request a partial resync.
    pub(crate) has_position: bool,
    pub(crate) from_snapshot: bool,
}

/// What INFO needs beside the process itself.
pub(crate) struct InfoContext<'a> {
    pub(crate) now: u64,
    pub(crate) history: &'a History,
    /// The address of its master.
    pub(crate) master: Option<&'a HostPort>,
    /// Its replicas, with what they acknowledged and how many seconds ago.
    pub(crate) attached: &'a [(HostPort, u64, u64)],
}

/// Formats a run ID or replication ID as 40 hexadecimal digits.
pub(crate) fn hex_id(id: u64) -> String {
    // The literal zeros are faster, because `format!` pads with one call per character.
    format!("000000000000000000000000{id:016x}")
}

impl Server {
    /// The INFO reply: all sections if `full`, otherwise only the replication section.
    pub(crate) fn info(&self, process: &Process, context: &InfoContext<'_>, full: bool) -> String {
        let mut text = String::with_capacity(1_200);
        // Writing to a `String` cannot fail.
        let _ = self.sections(&mut text, process, context, full);
        text
    }

    fn sections(
        &self,
        text: &mut String,
        process: &Process,
        context: &InfoContext<'_>,
        full: bool,
    ) -> std::fmt::Result {
        if full {
            self.process_lines(text, process, context.now)?;
        }
        writeln!(text, "# Replication")?;
        if let (Some(upstream), Some(master)) = (&process.upstream, context.master) {
            self.replica_lines(text, process, upstream, (master, context.now))?;
        } else {
            writeln!(text, "role:master")?;
        }
        writeln!(text, "connected_slaves:{}", context.attached.len())?;
        if process.min_replicas > 0 {
            let good = context
                .attached
                .iter()
                .filter(|(.., lag)| *lag <= self.settings.max_lag_s);
            writeln!(text, "min_slaves_good_slaves:{}", good.count())?;
        }
        for (number, (replica, offset, lag)) in context.attached.iter().enumerate() {
            let (ip, port) = (&replica.host, replica.port);
            writeln!(
                text,
                "slave{number}:ip={ip},port={port},state=online,offset={offset},lag={lag}"
            )?;
        }
        let (former, second) = process.former.map_or((0, -1), |(id, from)| {
            (id, i64::try_from(from).unwrap_or(i64::MAX))
        });
        let active = u8::from(process.backlog.is_some());
        writeln!(
            text,
            "master_failover_state:no-failover\nmaster_replid:{}",
            hex_id(process.id)
        )?;
        writeln!(
            text,
            "master_replid2:{}\nmaster_repl_offset:{}",
            hex_id(former),
            process.offset
        )?;
        writeln!(text, "second_repl_offset:{second}\nrepl_backlog_active:{active}")?;
        if let Some(first) = process.backlog {
            writeln!(
                text,
                "repl_backlog_histlen:{}",
                (process.offset + 1).saturating_sub(first)
            )?;
        }
        if full {
            writeln!(text, "# Keyspace")?;
            match context.history.keys(process.data) {
                0 => {}
                keys => writeln!(text, "db0:keys={keys},expires=0,avg_ttl=0")?,
            }
        }
        Ok(())
    }

    fn process_lines(&self, text: &mut String, process: &Process, now: u64) -> std::fmt::Result {
        let loading = u8::from(process.is_loading(now));
        let uptime = now.saturating_sub(process.started) / 1_000;
        writeln!(
            text,
            "# Server\nredis_version:7.0.15\nredis_mode:standalone\nrun_id:{}",
            hex_id(process.run)
        )?;
        writeln!(
            text,
            "uptime_in_seconds:{uptime}\nexecutable:/usr/bin/redis-server"
        )?;
        writeln!(text, "config_file:{}", self.settings.file_name())?;
        let aof = u8::from(self.settings.persistence == Persistence::Aof);
        let bgsave = if process.disk_full { "err" } else { "ok" };
        writeln!(text, "# Persistence\nloading:{loading}")?;
        writeln!(text, "rdb_changes_since_last_save:{}", process.changes)?;
        writeln!(text, "rdb_last_save_time:{}", process.saved_at / 1_000)?;
        writeln!(text, "rdb_last_bgsave_status:{bgsave}")?;
        writeln!(
            text,
            "rdb_last_load_keys_loaded:{}\naof_enabled:{aof}",
            process.keys_loaded
        )?;
        if now < process.rewriting_until {
            writeln!(text, "aof_rewrite_in_progress:1")?;
        }
        if process.failed_commands > 0 {
            writeln!(
                text,
                "# Stats\nunexpected_error_replies:{}",
                process.failed_commands
            )?;
        }
        Ok(())
    }

    fn replica_lines(
        &self,
        text: &mut String,
        process: &Process,
        upstream: &Upstream,
        (master, now): (&HostPort, u64),
    ) -> std::fmt::Result {
        let up = matches!(upstream.link, Link::Up);
        let syncing = u8::from(matches!(upstream.link, Link::FullSync(_)));
        let position = if upstream.has_position { process.offset } else { 1 };
        writeln!(
            text,
            "role:slave\nmaster_host:{}\nmaster_port:{}",
            master.host, master.port
        )?;
        writeln!(text, "master_link_status:{}", if up { "up" } else { "down" })?;
        let last_io = up.then(|| now.saturating_sub(upstream.last_io) / 1_000);
        match last_io {
            Some(seconds) => writeln!(text, "master_last_io_seconds_ago:{seconds}")?,
            None => writeln!(text, "master_last_io_seconds_ago:-1")?,
        }
        writeln!(text, "master_sync_in_progress:{syncing}")?;
        writeln!(
            text,
            "slave_read_repl_offset:{position}\nslave_repl_offset:{position}"
        )?;
        if !up {
            match upstream.down_since {
                Some(since) => {
                    let seconds = now.saturating_sub(since) / 1_000;
                    writeln!(text, "master_link_down_since_seconds:{seconds}")?;
                }
                None => writeln!(text, "master_link_down_since_seconds:-1")?,
            }
        }
        writeln!(
            text,
            "slave_priority:{}\nslave_read_only:1",
            self.settings.priority
        )?;
        writeln!(text, "replica_announced:1")
    }
}
