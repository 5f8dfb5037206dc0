//! Models replication among the servers: streaming, partial resyncs, and full syncs that replace data.
//!
//! [`Servers::tick`] advances time. This module also applies the immediate effects of commands and faults. Authorising and
//! delaying commands is left to `links.rs`.

use std::collections::BTreeSet;

use super::super::rng::Rng;
use super::history::{History, Kind, Point};
use super::redis::{
    FullSync, Link, Loaded, Persistence, Process, Server, SetBy, Settings, Snapshot, Upstream,
};

/// The delay before a replica retries a master that does not answer.
const RETRY_MS: u64 = 1_000;
/// The size of a PING in the replication stream.
const PING_BYTES: u64 = 14;
/// An append-only file is synced this often.
const SYNC_EVERY_MS: u64 = 1_000;
/// A link that is silent for this long is closed (`repl-timeout`).
const SILENT_LINK_MS: u64 = 60_000;
/// Bounds the number of in-flight commands that a replica still receives after its master is killed.
const MAX_IN_FLIGHT: u64 = 4;

/// Records that a full sync replaced a server's data.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Replaced {
    pub(crate) server: usize,
    pub(crate) old: Point,
    pub(crate) new: Point,
    pub(crate) by: SetBy,
    /// Whether the master's process has changed since the server was told to replicate from it.
    pub(crate) other_process: bool,
}

/// All servers at addresses of a group.
#[derive(Debug)]
pub(crate) struct Servers {
    pub(crate) history: History,
    pub(crate) list: Vec<Server>,
    pub(crate) now: u64,
    /// The full syncs that the invariants have not checked yet.
    pub(crate) full_syncs: Vec<Replaced>,
    /// For each server, a bit set of the servers that it cannot reach.
    pub(crate) cut: Vec<u32>,
    /// The servers that have ever been a master, however briefly.
    pub(crate) have_been_masters: BTreeSet<usize>,
    /// The furthest data sets that a replica has acknowledged to a master.
    pub(crate) confirmed: Vec<Point>,
    /// A bit set of the servers whose confirmed writes `ACCEPT-LOSS` has given up, until they are chosen again.
    pub(crate) given_up: u32,
    next_id: u64,
    rng: Rng,
}

impl Servers {
    /// Creates the servers without starting them.
    pub(crate) fn with(settings: Vec<Settings>, rng: Rng) -> Self {
        let servers = settings.into_iter().enumerate();
        let list: Vec<Server> = servers.map(|(n, settings)| Server::new(n, settings)).collect();
        Self {
            history: History::default(),
            cut: vec![0; list.len()],
            list,
            now: 0,
            full_syncs: Vec::new(),
            have_been_masters: BTreeSet::new(),
            confirmed: Vec::new(),
            given_up: 0,
            next_id: 0xa000,
            rng,
        }
    }

    pub(crate) fn new_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    pub(crate) fn process(&self, server: usize) -> Option<&Process> {
        self.list[server].process.as_ref()
    }

    pub(crate) fn process_mut(&mut self, server: usize) -> Option<&mut Process> {
        self.list[server].process.as_mut()
    }

    /// Online replicas of a server.
    pub(crate) fn attached(&self, server: usize) -> impl Iterator<Item = usize> + '_ {
        let follows = move |p: &Process| p.is_linked() && p.upstream.is_some_and(|u| u.master == server);
        let numbered = self.list.iter().enumerate();
        numbered
            .filter(move |(_, s)| s.process.as_ref().is_some_and(follows))
            .map(|(n, _)| n)
    }

    /// Whether the server would accept a client's write now.
    pub(crate) fn is_writable(&self, server: usize) -> bool {
        let now = self.now;
        self.process(server).is_some_and(|p| {
            let answers = !p.is_loading(now) && !p.is_hung(now) && !p.is_busy(now) && !p.disk_full;
            let is_good =
                |p: &&Process| (now - p.acknowledged_at) / 1_000 <= self.list[server].settings.max_lag_s;
            let enough = || {
                self.attached(server)
                    .filter_map(|replica| self.process(replica))
                    .filter(is_good)
                    .count()
                    >= p.min_replicas
            };
            answers && p.is_master() && now >= p.paused_until.max(p.fenced_until) && enough()
        })
    }

    /// Appends a command to a master's data and replication stream.
    pub(crate) fn write(&mut self, server: usize, kind: Kind, bytes: u64) -> Option<Point> {
        let at = self.now;
        let process = self.list[server].process.as_mut()?;
        let before = process.data;
        process.data = self.history.append(before, kind, bytes, at);
        process.changes += self.history.changes(before, process.data, false);
        if process.backlog.is_some() {
            process.offset += bytes;
        }
        self.append_to_file(server);
        self.process(server).map(|p| p.data)
    }

    /// Disconnects a server's replicas. Each still receives up to `arriving` in-flight commands.
    pub(crate) fn drop_replicas(&mut self, master: usize, arriving: u64) {
        for replica in 0..self.list.len() {
            let Some(upstream) = self.process(replica).and_then(|p| p.upstream) else {
                continue;
            };
            if upstream.master != master || replica == master {
                continue;
            }
            match upstream.link {
                Link::Up => {
                    self.receive(replica, arriving, true);
                    self.link_lost(replica);
                }
                Link::FullSync(copying) => self.abort_full_sync(replica, copying),
                Link::Down { .. } => {}
            }
        }
    }

    fn link_lost(&mut self, replica: usize) {
        let (now, soon) = (self.now, self.rng.range(1, 20));
        if let Some(upstream) = self.process_mut(replica).and_then(|p| p.upstream.as_mut()) {
            upstream.down_since = Some(now);
            upstream.link = Link::Down { retry_at: now + soon };
        }
    }

    /// Interrupts a full sync. A fully received file is still loaded, but an interrupted diskless load leaves the replica empty.
    fn abort_full_sync(&mut self, replica: usize, copying: FullSync) {
        let now = self.now;
        let in_place = self.list[replica].settings.load_in_place;
        let Some(process) = self.process_mut(replica) else {
            return;
        };
        if copying.loading && !in_place {
            // Run ID 0 makes the replica find its link closed after the load.
            let last = FullSync { run: 0, ..copying };
            if let Some(upstream) = process.upstream.as_mut() {
                upstream.link = Link::FullSync(last);
            }
            return;
        }
        if copying.loading {
            process.data = Point::EMPTY;
            process.keys_loaded = 1;
        }
        if let Some(upstream) = process.upstream.as_mut() {
            upstream.down_since = upstream.down_since.or(Some(now));
            upstream.link = Link::Down {
                retry_at: now + RETRY_MS,
            };
        }
    }

    /// Applies up to `limit` commands of the master's stream. Unless `at_once`, only those older than the replica's lag qualify.
    fn receive(&mut self, replica: usize, limit: u64, at_once: bool) {
        let Some(process) = self.list[replica].process.as_ref() else {
            return;
        };
        let Some(upstream) = process.upstream else { return };
        let Some(goal) = self.process(upstream.master).map(|m| m.data) else {
            return;
        };
        let lag = if at_once {
            0
        } else {
            self.list[replica].settings.lag
        };
        let (mut data, mut offset, mut changes, mut taken) =
            (process.data, process.offset, process.changes, 0);
        while taken < limit && data != goal {
            let next = self.history.towards(data, goal);
            let step = self.history.step(next);
            if step.at + lag > self.now {
                break;
            }
            changes += self.history.changes(data, next, true);
            data = next;
            offset += step.bytes;
            taken += 1;
        }
        if taken == 0 {
            return;
        }
        let now = self.now;
        if let Some(process) = self.process_mut(replica) {
            (process.data, process.offset, process.changes) = (data, offset, changes);
            if let Some(upstream) = process.upstream.as_mut() {
                upstream.last_io = now;
            }
        }
        self.append_to_file(replica);
    }

    /// Brings a server's append-only file up to date, unless it is being rewritten.
    fn append_to_file(&mut self, server: usize) {
        let (now, host) = (self.now, &mut self.list[server]);
        let has_aof = host.settings.persistence == Persistence::Aof;
        if let Some(process) = host
            .process
            .as_ref()
            .filter(|process| has_aof && now >= process.rewriting_until)
        {
            host.disk.aof = process.data;
        }
    }

    fn record_exit(&mut self, server: usize) {
        let host = &mut self.list[server];
        host.last_data = host.process.as_ref().map_or(host.last_data, |p| p.data);
        host.was_master = host.process.as_ref().is_some_and(Process::is_master);
        host.last_run = host.process.as_ref().map_or(0, |p| p.run);
        host.data_at_exits.push(host.last_data);
    }

    /// `kill -9`, or with `power` a power loss, which also discards unsynced writes.
    pub(crate) fn kill(&mut self, server: usize, power: bool) {
        if self.process(server).is_none() {
            return;
        }
        let arriving = if power {
            0
        } else {
            self.rng.range(0, MAX_IN_FLIGHT)
        };
        self.drop_replicas(server, arriving);
        self.record_exit(server);
        let host = &mut self.list[server];
        if power && !host.settings.fsyncs_always {
            host.disk.aof = host.disk.aof_synced;
        } else {
            host.disk.aof_synced = host.disk.aof;
        }
        host.process = None;
    }

    /// SIGTERM: the replicas receive the whole stream, and the data is persisted as configured.
    pub(crate) fn stop(&mut self, server: usize) {
        if self.process(server).is_none() {
            return;
        }
        if self.list[server].settings.persistence == Persistence::Rdb {
            self.save(server);
        }
        self.drop_replicas(server, u64::MAX);
        self.record_exit(server);
        let disk = &mut self.list[server].disk;
        disk.aof_synced = disk.aof;
        self.list[server].process = None;
    }

    /// BGSAVE.
    pub(crate) fn save(&mut self, server: usize) {
        let now = self.now;
        let Some(process) = self.process_mut(server).filter(|p| !p.is_loading(now)) else {
            return;
        };
        let replicates = match process.upstream {
            None => process.backlog.is_some(),
            Some(upstream) => upstream.has_position,
        };
        let snapshot = Snapshot {
            data: process.data,
            position: replicates.then_some((process.id, process.offset)),
        };
        process.changes = 0;
        process.saved_at = now;
        self.list[server].disk.snapshot = Some(snapshot);
    }

    /// Starts a process from what is on disk.
    pub(crate) fn start(&mut self, server: usize) {
        if self.process(server).is_some() {
            return;
        }
        let (id, run, now) = (self.new_id(), self.new_id(), self.now);
        let host = &self.list[server];
        self.have_been_masters
            .extend(host.disk.follows.is_none().then_some(server));
        let Loaded {
            data,
            id,
            offset,
            former,
            has_position,
            from_snapshot,
        } = host.loaded(id);
        let empty = data == Point::EMPTY;
        let appended = host.settings.persistence == Persistence::Aof;
        let loading_until = if empty { now } else { now + host.settings.load };
        let upstream = host.disk.follows.map(|master| Upstream {
            master,
            link: Link::Down {
                retry_at: loading_until,
            },
            has_position,
            down_since: None,
            last_io: now,
            by: SetBy::File,
            master_run: 0,
        });
        let process = Process {
            run,
            started: now,
            loading_until,
            hung_until: 0,
            busy_until: 0,
            data,
            id,
            offset,
            former,
            backlog: (has_position && former.is_some()).then_some(offset + 1),
            upstream,
            no_replicas_since: now,
            // Replaying an append-only file counts each write as a change.
            changes: if appended {
                self.history.step(data).writes
            } else {
                0
            },
            saved_at: now,
            keys_loaded: if from_snapshot { self.history.keys(data) } else { 0 },
            paused_until: 0,
            paused_since: 0,
            fenced_until: 0,
            rewriting_until: 0,
            paused_by: None,
            rewrite_at: None,
            disk_full: false,
            failed_commands: 0,
            acknowledged_at: now,
            min_replicas: host.settings.min_replicas,
            pinged_at: now,
            synced_at: now,
        };
        self.list[server].process = Some(process);
    }

    /// `REPLICAOF NO ONE`.
    pub(crate) fn promote(&mut self, server: usize) {
        if self.process(server).is_none_or(Process::is_master) {
            return;
        }
        self.have_been_masters.insert(server);
        self.drop_replicas(server, 0);
        let (id, now) = (self.new_id(), self.now);
        if let Some(process) = self.process_mut(server) {
            process.former = Some((process.id, process.offset + 1));
            process.id = id;
            process.upstream = None;
            process.no_replicas_since = now;
        }
    }

    /// `REPLICAOF`. Naming the current master leaves the link unchanged.
    pub(crate) fn follow(&mut self, server: usize, master: usize, by: SetBy) {
        let now = self.now;
        let soon = self.rng.range(1, 5);
        let master_run = self.process(master).map_or(0, |p| p.run);
        let Some(process) = self.process_mut(server) else {
            return;
        };
        if let Some(upstream) = process.upstream.as_mut().filter(|u| u.master == master) {
            upstream.by = by;
            upstream.master_run = master_run;
            return;
        }
        // A master resumes from its own offset. A replica resumes from its offset in the former master's stream, if it has one.
        let (has_position, down_since) = match process.upstream {
            None => (true, None),
            Some(upstream) => {
                let was_up = matches!(upstream.link, Link::Up);
                (
                    upstream.has_position,
                    was_up.then_some(now).or(upstream.down_since),
                )
            }
        };
        process.upstream = Some(Upstream {
            master,
            link: Link::Down { retry_at: now + soon },
            has_position,
            down_since,
            last_io: now,
            by,
            master_run,
        });
    }

    /// Records that the command just executed was sent at `at`. A master process that started later is not the intended one.
    pub(crate) fn note_sent_at(&mut self, server: usize, command: u64, at: u64) {
        let upstream = self
            .process(server)
            .and_then(|p| p.upstream)
            .filter(|u| u.by == SetBy::Sentinel(command));
        let is_later = upstream
            .and_then(|u| self.process(u.master))
            .is_some_and(|p| p.started > at);
        if let Some(upstream) = self
            .process_mut(server)
            .and_then(|p| p.upstream.as_mut())
            .filter(|_| is_later)
        {
            upstream.master_run = 0;
        }
    }

    /// `CONFIG REWRITE`.
    pub(crate) fn rewrite_config(&mut self, server: usize) {
        let follows = self.process(server).and_then(|p| p.upstream).map(|u| u.master);
        self.list[server].disk.follows = follows;
        let host = &mut self.list[server];
        host.settings.min_replicas = host
            .process
            .as_ref()
            .map_or(host.settings.min_replicas, |p| p.min_replicas);
    }

    fn reaches(&self, one: usize, other: usize) -> bool {
        self.cut[one] & (1 << other) == 0 && self.cut[other] & (1 << one) == 0
    }

    /// Advances all servers to `now`.
    pub(crate) fn tick(&mut self, now: u64) {
        self.now = now;
        for server in 0..self.list.len() {
            let runs = |p: &Process| !p.is_hung(now) && !p.is_busy(now) && now >= p.loading_until;
            if !self.process(server).is_some_and(runs) {
                continue;
            }
            let is_due = |p: &mut Process| p.rewrite_at.take_if(|at| *at <= now).is_some();
            if self.process_mut(server).is_some_and(is_due) {
                self.rewrite_config(server);
            }
            if self.process(server).is_some_and(Process::is_master) {
                self.tick_master(server);
            } else {
                self.replicate(server);
            }
            self.persist(server);
        }
    }

    fn tick_master(&mut self, server: usize) {
        let (now, attached) = (self.now, self.attached(server).next().is_some());
        let settings = &self.list[server].settings;
        let (ttl, every) = (settings.backlog_ttl, settings.ping_every);
        let copied = self.sends_full_sync(server);
        let Some(process) = self.process_mut(server) else {
            return;
        };
        if attached {
            process.no_replicas_since = now;
            if now - process.pinged_at >= every && now >= process.paused_until {
                process.pinged_at = now;
                self.write(server, Kind::Ping, PING_BYTES);
            }
        } else if process.backlog.is_some() && !copied && now - process.no_replicas_since > ttl {
            process.backlog = None;
            process.former = None;
            let id = self.new_id();
            if let Some(process) = self.process_mut(server) {
                process.id = id;
            }
        }
    }

    fn sends_full_sync(&self, master: usize) -> bool {
        let copies = |p: &Process| {
            p.upstream
                .is_some_and(|u| u.master == master && matches!(u.link, Link::FullSync(_)))
        };
        self.list.iter().any(|s| s.process.as_ref().is_some_and(copies))
    }

    fn persist(&mut self, server: usize) {
        if self
            .process(server)
            .is_some_and(|process| process.rewriting_until > process.synced_at)
        {
            self.append_to_file(server);
        }
        let now = self.now;
        let host = &mut self.list[server];
        let Some(process) = host.process.as_mut() else {
            return;
        };
        if now - process.synced_at >= SYNC_EVERY_MS {
            process.synced_at = now;
            host.disk.aof_synced = host.disk.aof;
        }
        let due = host.settings.persistence == Persistence::Rdb
            && now - process.saved_at >= host.settings.save_every
            && process.changes > 0
            && !process.disk_full;
        if due {
            self.save(server);
        }
    }

    fn replicate(&mut self, replica: usize) {
        let Some(upstream) = self.process(replica).and_then(|p| p.upstream) else {
            return;
        };
        match upstream.link {
            Link::Up => self.stream(replica, upstream),
            Link::FullSync(copying) => self.advance_full_sync(replica, upstream, copying),
            Link::Down { retry_at } if self.now >= retry_at => self.ask_for_sync(replica, upstream),
            Link::Down { .. } => {}
        }
    }

    /// Whether the master is responsive and reachable from the replica.
    fn serves(&self, replica: usize, master: usize) -> bool {
        let now = self.now;
        let answers = |p: &Process| !p.is_hung(now) && !p.is_busy(now) && !p.is_loading(now);
        replica != master && self.reaches(replica, master) && self.process(master).is_some_and(answers)
    }

    fn stream(&mut self, replica: usize, upstream: Upstream) {
        let silent = self.now - upstream.last_io > SILENT_LINK_MS;
        if silent || self.process(upstream.master).is_none() {
            return self.link_lost(replica);
        }
        if !self.serves(replica, upstream.master) {
            return;
        }
        self.receive(replica, u64::MAX, false);
        self.acknowledge(replica, upstream.master);
    }

    /// Records the replica's data as confirmed. Any byte written since the master's promotion could be a client's write barrier.
    fn acknowledge(&mut self, replica: usize, master: usize) -> Option<()> {
        self.process_mut(replica)?.acknowledged_at = self.now;
        (self.given_up >> master & 1 == 0).then_some(())?;
        let (replica, master) = (self.process(replica)?, self.process(master)?);
        let confirms = master.is_master() && master.former.is_none_or(|(_, first)| replica.offset >= first);
        let (data, history) = (replica.data, &self.history);
        if confirms
            && !self
                .confirmed
                .iter()
                .any(|known| *known == data || history.excess(data, *known).0 == 0)
        {
            self.confirmed.retain(|known| history.excess(*known, data).0 > 0);
            self.confirmed.push(data);
        }
        Some(())
    }

    fn advance_full_sync(&mut self, replica: usize, upstream: Upstream, mut copying: FullSync) {
        let (now, master) = (self.now, upstream.master);
        if copying.loading {
            if now >= copying.done_at {
                self.finish_full_sync(replica, upstream, copying);
            }
            return;
        }
        let same = self.process(master).is_some_and(|p| p.run == copying.run);
        if !self.serves(replica, master) || !same {
            if !same {
                self.abort_full_sync(replica, copying);
            }
            return;
        }
        if copying.content.is_none() && now >= copying.taken_at {
            self.open_backlog(master);
            copying.content = self.process(master).map(|p| Snapshot {
                data: p.data,
                position: Some((p.id, p.offset)),
            });
        }
        if let Some(content) = copying.content.filter(|_| now >= copying.load_at) {
            if now < self.list[replica].fails_loads_until {
                return self.fail_load(replica);
            }
            copying.loading = true;
            self.load_copy(replica, upstream, content);
        }
        self.set_link(replica, Link::FullSync(copying));
    }

    /// Breaks a replica's link, and makes it fail to load any copy until then.
    pub(crate) fn fail_loads(&mut self, server: usize, until: u64) {
        self.list[server].fails_loads_until = until;
        if self.process(server).is_some_and(Process::is_linked) {
            self.link_lost(server);
        }
    }

    pub(crate) fn fail_command(&mut self, server: usize) {
        if let Some(replica) = self.process_mut(server).filter(|process| process.is_linked()) {
            replica.failed_commands += 1;
        }
    }

    /// After a failed load the replica is empty, but still reports its ID and offset.
    fn fail_load(&mut self, replica: usize) {
        self.drop_replicas(replica, 0);
        let retry_at = self.now + RETRY_MS;
        if let Some(process) = self.process_mut(replica) {
            (process.data, process.backlog) = (Point::EMPTY, None);
            if let Some(upstream) = &mut process.upstream {
                (upstream.has_position, upstream.link) = (false, Link::Down { retry_at });
            }
        }
    }

    fn set_link(&mut self, replica: usize, link: Link) {
        if let Some(upstream) = self.process_mut(replica).and_then(|p| p.upstream.as_mut()) {
            upstream.link = link;
        }
    }

    /// Starts loading a full sync, which irreversibly discards the replica's data.
    fn load_copy(&mut self, replica: usize, upstream: Upstream, content: Snapshot) {
        self.drop_replicas(replica, 0);
        let run = self.process(upstream.master).map_or(0, |p| p.run);
        let in_place = self.list[replica].settings.load_in_place;
        let Some(process) = self.process_mut(replica) else {
            return;
        };
        let old = process.data;
        process.backlog = None;
        if let Some(upstream) = process.upstream.as_mut() {
            upstream.has_position = false;
        }
        if in_place {
            process.data = Point::EMPTY;
        } else {
            self.list[replica].disk.snapshot = Some(content);
        }
        self.full_syncs.push(Replaced {
            server: replica,
            old,
            new: content.data,
            by: upstream.by,
            other_process: upstream.master_run != run,
        });
    }

    fn finish_full_sync(&mut self, replica: usize, upstream: Upstream, copying: FullSync) {
        let now = self.now;
        let Some(content) = copying.content else { return };
        let Some((id, offset)) = content.position else {
            return;
        };
        let alive = self
            .process(upstream.master)
            .is_some_and(|p| p.run == copying.run);
        let (keys, rewrite) = (
            self.history.keys(content.data),
            self.list[replica].settings.rewrite,
        );
        if let Some(process) = self.process_mut(replica) {
            process.rewriting_until = now + rewrite;
            process.data = content.data;
            (process.id, process.offset, process.former) = (id, offset, None);
            process.backlog = Some(offset + 1);
            (process.keys_loaded, process.acknowledged_at) = (keys, now);
            if let Some(upstream) = process.upstream.as_mut() {
                upstream.has_position = true;
                upstream.last_io = now;
                upstream.link = Link::Up;
            }
        }
        self.append_to_file(replica);
        if !alive {
            self.link_lost(replica);
        }
    }

    /// Creates the backlog if there is none. On a master, this also generates a new replication ID.
    fn open_backlog(&mut self, master: usize) {
        let id = self.new_id();
        let Some(process) = self.process_mut(master).filter(|p| p.backlog.is_none()) else {
            return;
        };
        if process.is_master() {
            process.id = id;
            process.former = None;
        }
        process.backlog = Some(process.offset + 1);
    }

    fn ask_for_sync(&mut self, replica: usize, upstream: Upstream) {
        let (now, master) = (self.now, upstream.master);
        let linked = |p: &Process| p.is_master() || p.is_linked();
        if !self.serves(replica, master) || !self.process(master).is_some_and(linked) {
            return self.set_link(
                replica,
                Link::Down {
                    retry_at: now + RETRY_MS,
                },
            );
        }
        if self.can_psync(replica, upstream) && now >= self.list[replica].fails_loads_until {
            return self.resume(replica, master);
        }
        let (delay, run) = (
            self.list[master].settings.sync_delay,
            self.process(master).map_or(0, |p| p.run),
        );
        let Settings { transfer, load, .. } = &self.list[replica].settings;
        let copying = FullSync {
            run,
            taken_at: now + delay,
            load_at: now + delay + transfer,
            done_at: now + delay + transfer + load,
            content: None,
            loading: false,
        };
        self.open_backlog(master);
        self.set_link(replica, Link::FullSync(copying));
    }

    /// Whether PSYNC is answered with CONTINUE.
    fn can_psync(&self, replica: usize, upstream: Upstream) -> bool {
        let (Some(own), Some(master)) = (self.process(replica), self.process(upstream.master)) else {
            return false;
        };
        let wanted = own.offset + 1;
        let same_id = own.id == master.id;
        let before = master
            .former
            .is_some_and(|(id, from)| id == own.id && wanted <= from);
        let in_backlog = master
            .backlog
            .is_some_and(|first| wanted >= first && wanted <= master.offset + 1);
        upstream.has_position && in_backlog && (same_id || before)
    }

    fn resume(&mut self, replica: usize, master: usize) {
        let now = self.now;
        let id = self.process(master).map_or(0, |p| p.id);
        let mut renamed = false;
        if let Some(process) = self.process_mut(replica) {
            if process.id != id {
                process.former = Some((process.id, process.offset + 1));
                process.id = id;
                renamed = true;
            }
            process.backlog = process.backlog.or(Some(process.offset + 1));
            process.acknowledged_at = now;
            if let Some(upstream) = process.upstream.as_mut() {
                upstream.link = Link::Up;
                upstream.last_io = now;
            }
        }
        if renamed {
            self.drop_replicas(replica, 0);
        }
    }
}
