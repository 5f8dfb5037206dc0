//! Simulates many Redis replication groups, each a master with two replicas. It has no sockets or clock; `serve` adds those.
//!
//! It models just enough for monitoring and failover: roles, replication IDs, offsets, and an INFO reply of realistic size.
//! A master's offset grows steadily, and a replica has its master's offset while its link is up.

use std::fmt::Write as _;
use std::net::Ipv4Addr;

/// Servers per group, including the master.
pub(super) const SERVERS: usize = 3;
/// All simulated servers use this port, each on its own IP address.
pub(super) const PORT: u16 = 6379;
/// Bytes a second that clients write to each master.
const BYTES_PER_S: u64 = 1_000;
const NO_ID: &str = "0000000000000000000000000000000000000000";
/// The sections of INFO that no sentinel reads, as Redis 7.0 fills them.
const INFO_PADDING: &str = include_str!("info.txt");

/// Address of server `index` of group `group`; `net` tells runs apart.
#[must_use]
pub(super) fn address(net: u8, group: usize, index: usize) -> Ipv4Addr {
    let number = group * SERVERS + index;
    let [.., high, low] = u32::try_from(number).unwrap_or(u32::MAX).to_be_bytes();
    // Two bytes suffice for 65,536 servers.
    Ipv4Addr::new(127, net, high, low)
}

/// The port that a replica has been told to connect to. Only the parking address is not a simulated server's.
pub(super) fn port_of(master: Ipv4Addr) -> u16 {
    if master == Ipv4Addr::LOCALHOST { 0 } else { PORT }
}

#[derive(Debug, Clone)]
pub(super) struct Server {
    address: Ipv4Addr,
    run_id: String,
    /// The configured master, or `None` if this server is a master.
    replica_of: Option<Ipv4Addr>,
    replid: String,
    /// The previous replication ID, and the offset at which it ended.
    replid2: Option<(String, u64)>,
    /// Its offset at `since_ms`.
    offset: u64,
    since_ms: u64,
    /// When its link to the master went down.
    unlinked_ms: Option<u64>,
    alive: bool,
}

/// All servers, by group.
#[derive(Debug)]
pub(super) struct Fleet {
    servers: Vec<Server>,
    /// The index of this fleet's first server among the servers of all processes.
    first: usize,
    /// The counter from which run IDs and replication IDs are generated.
    last_id: u64,
}

impl Fleet {
    /// Creates `groups` groups, numbered from `first`.
    #[must_use]
    pub(super) fn new(net: u8, first: usize, groups: usize) -> Self {
        let mut fleet = Self {
            servers: Vec::new(),
            first: first * SERVERS,
            last_id: u64::try_from(first * SERVERS * 1_000).unwrap_or(0),
        };
        for group in first..first + groups {
            let id = fleet.fresh_id();
            for index in 0..SERVERS {
                let run_id = fleet.fresh_id();
                fleet.servers.push(Server {
                    address: address(net, group, index),
                    run_id,
                    replica_of: (index > 0).then(|| address(net, group, 0)),
                    replid: id.clone(),
                    replid2: None,
                    offset: 100_000,
                    since_ms: 0,
                    unlinked_ms: None,
                    alive: true,
                });
            }
        }
        fleet
    }

    /// The number of servers.
    #[must_use]
    pub(super) fn count(&self) -> usize {
        self.servers.len()
    }

    /// Where a server listens.
    #[must_use]
    pub(super) fn address_of(&self, server: usize) -> Option<Ipv4Addr> {
        self.servers.get(server).map(|s| s.address)
    }

    fn fresh_id(&mut self) -> String {
        self.last_id += 1;
        // Vary the leading digits too, as real IDs do.
        let high = self.last_id.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        format!("{high:016x}{:024x}", self.last_id)
    }

    fn group_of(server: usize) -> std::ops::Range<usize> {
        let first = server - server % SERVERS;
        first..first + SERVERS
    }

    /// The live replicas that are connected to `server`.
    pub(super) fn replicas(&self, server: usize) -> impl Iterator<Item = usize> + '_ {
        let address = self.address_of(server);
        Self::group_of(server).filter(move |other| {
            let other = self.servers.get(*other);
            other.is_some_and(|o| o.alive && o.replica_of == address && o.unlinked_ms.is_none())
        })
    }

    fn index_of(&self, address: Ipv4Addr) -> Option<usize> {
        let [.., high, low] = address.octets();
        let number = usize::from(high) * 256 + usize::from(low);
        let server = number.checked_sub(self.first)?;
        (self.address_of(server) == Some(address)).then_some(server)
    }

    fn master_of(&self, server: &Server) -> Option<&Server> {
        self.servers.get(self.index_of(server.replica_of?)?)
    }

    fn offset(&self, server: &Server, now_ms: u64) -> u64 {
        match self.master_of(server).filter(|_| server.unlinked_ms.is_none()) {
            Some(master) if master.replica_of.is_none() => self.offset(master, now_ms),
            None if server.replica_of.is_none() => {
                server.offset + now_ms.saturating_sub(server.since_ms) * BYTES_PER_S / 1_000
            }
            // A replica does not advance while its link is down, or while its master is itself a replica.
            _ => server.offset,
        }
    }

    /// Stores the server's current offset, so that it survives a change of role or link.
    fn store_offset(&mut self, server: usize, now_ms: u64) {
        let Some(offset) = self.servers.get(server).map(|s| self.offset(s, now_ms)) else {
            return;
        };
        if let Some(server) = self.servers.get_mut(server) {
            (server.offset, server.since_ms) = (offset, now_ms);
        }
    }

    /// Simulates `kill -9`.
    pub(super) fn kill(&mut self, server: usize, now_ms: u64) {
        for replica in self.replicas(server).collect::<Vec<_>>() {
            self.store_offset(replica, now_ms);
            if let Some(replica) = self.servers.get_mut(replica) {
                replica.unlinked_ms = Some(now_ms);
            }
        }
        self.store_offset(server, now_ms);
        if let Some(server) = self.servers.get_mut(server) {
            server.alive = false;
        }
    }

    /// Restarts a dead server as a master with its old data. Replicas that still point to it reconnect.
    pub(super) fn revive(&mut self, server: usize, now_ms: u64) {
        let (run_id, id) = (self.fresh_id(), self.fresh_id());
        let Some(revived) = self.servers.get_mut(server).filter(|s| !s.alive) else {
            return;
        };
        let former = std::mem::replace(&mut revived.replid, id);
        revived.replid2 = Some((former, revived.offset));
        (revived.run_id, revived.alive, revived.replica_of) = (run_id, true, None);
        (revived.since_ms, revived.unlinked_ms) = (now_ms, None);
        self.relink(server, now_ms);
    }

    /// If `server` is a live master, reconnects and syncs the replicas that point to it.
    fn relink(&mut self, server: usize, now_ms: u64) {
        let Some(master) = self.servers.get(server).cloned() else {
            return;
        };
        for other in Self::group_of(server) {
            if let Some(other) = self.servers.get_mut(other) {
                let follows = other.alive && other.replica_of == Some(master.address);
                if follows && master.alive && master.replica_of.is_none() {
                    (other.replid, other.replid2) = (master.replid.clone(), master.replid2.clone());
                    (other.unlinked_ms, other.since_ms) = (None, now_ms);
                }
            }
        }
    }

    /// Applies `REPLICAOF`. `None` means `NO ONE`.
    pub(super) fn set_master(&mut self, server: usize, master: Option<Ipv4Addr>, now_ms: u64) {
        self.store_offset(server, now_ms);
        let id = self.fresh_id();
        let Some(changed) = self.servers.get_mut(server).filter(|s| s.replica_of != master) else {
            return;
        };
        changed.replica_of = master;
        changed.unlinked_ms = master.map(|_| now_ms);
        if master.is_none() {
            let former = std::mem::replace(&mut changed.replid, id);
            changed.replid2 = Some((former, changed.offset + 1));
        }
        let followed = master.and_then(|address| self.index_of(address));
        self.relink(followed.unwrap_or(server), now_ms);
    }

    /// The indices of the live masters.
    #[must_use]
    pub(super) fn masters(&self) -> Vec<usize> {
        let servers = self.servers.iter().enumerate();
        let masters = servers.filter(|(_, s)| s.alive && s.replica_of.is_none());
        masters.map(|(server, _)| server).collect()
    }

    /// The contents of the ROLE reply.
    #[must_use]
    pub(super) fn role(&self, server: usize, now_ms: u64) -> Role {
        let Some(this) = self.servers.get(server) else {
            return Role::Master(0, Vec::new());
        };
        let offset = self.offset(this, now_ms);
        match this.replica_of {
            None => Role::Master(
                offset,
                self.replicas(server).filter_map(|r| self.address_of(r)).collect(),
            ),
            Some(master) => Role::Replica(master, this.unlinked_ms.is_none(), offset),
        }
    }

    /// The INFO reply. Unless `all` is set, it has only the replication section.
    #[must_use]
    pub(super) fn info(&self, server: usize, all: bool, now_ms: u64) -> String {
        let mut text = String::with_capacity(if all { 5_000 } else { 800 });
        let Some(this) = self.servers.get(server) else {
            return text;
        };
        // Writing to a string does not fail.
        let _ = if all {
            write_head(&mut text, this, now_ms)
        } else {
            Ok(())
        };
        let _ = self.write_replication(&mut text, server, this, now_ms);
        if all {
            text.push_str("\r\n# Keyspace\r\ndb0:keys=1000,expires=0,avg_ttl=0\r\n");
        }
        text
    }

    fn write_replication(
        &self,
        text: &mut String,
        server: usize,
        this: &Server,
        now_ms: u64,
    ) -> std::fmt::Result {
        let offset = self.offset(this, now_ms);
        text.push_str("# Replication\r\n");
        match this.replica_of {
            None => write!(text, "role:master\r\n")?,
            Some(master) => {
                let (up, port) = (this.unlinked_ms.is_none(), port_of(master));
                write!(
                    text,
                    "role:slave\r\nmaster_host:{master}\r\nmaster_port:{port}\r\n"
                )?;
                write!(text, "master_link_status:{}\r\n", if up { "up" } else { "down" })?;
                let silent = if up { 0 } else { -1 };
                write!(
                    text,
                    "master_last_io_seconds_ago:{silent}\r\nmaster_sync_in_progress:0\r\n"
                )?;
                write!(
                    text,
                    "slave_read_repl_offset:{offset}\r\nslave_repl_offset:{offset}\r\n"
                )?;
                if let Some(since) = this.unlinked_ms {
                    let seconds = now_ms.saturating_sub(since) / 1_000;
                    write!(text, "master_link_down_since_seconds:{seconds}\r\n")?;
                }
                text.push_str("slave_priority:100\r\nslave_read_only:1\r\nreplica_announced:1\r\n");
            }
        }
        let replicas: Vec<Ipv4Addr> = self.replicas(server).filter_map(|r| self.address_of(r)).collect();
        write!(text, "connected_slaves:{}\r\n", replicas.len())?;
        for (number, ip) in replicas.iter().enumerate() {
            write!(
                text,
                "slave{number}:ip={ip},port={PORT},state=online,offset={offset},lag=0\r\n"
            )?;
        }
        let (former, second) = match &this.replid2 {
            Some((id, offset)) => (id.as_str(), offset.to_string()),
            None => (NO_ID, "-1".to_owned()),
        };
        write!(
            text,
            "master_failover_state:no-failover\r\nmaster_replid:{}\r\n",
            this.replid
        )?;
        write!(text, "master_replid2:{former}\r\nmaster_repl_offset:{offset}\r\n")?;
        write!(text, "second_repl_offset:{second}\r\nrepl_backlog_active:1\r\n")?;
        write!(
            text,
            "repl_backlog_size:1048576\r\nrepl_backlog_histlen:1048576\r\n"
        )
    }
}

fn write_head(text: &mut String, this: &Server, now_ms: u64) -> std::fmt::Result {
    let uptime = 100_000 + now_ms / 1_000;
    text.push_str("# Server\r\nredis_version:7.0.15\r\nredis_mode:standalone\r\narch_bits:64\r\n");
    write!(
        text,
        "process_id:{}\r\nrun_id:{}\r\ntcp_port:{PORT}\r\n",
        1_000, this.run_id
    )?;
    write!(
        text,
        "server_time_usec:{}\r\nuptime_in_seconds:{uptime}\r\n",
        now_ms * 1_000
    )?;
    text.push_str("executable:/usr/bin/redis-server\r\nconfig_file:/etc/redis/redis.conf\r\n\r\n");
    for line in INFO_PADDING.lines() {
        text.push_str(line);
        text.push_str("\r\n");
    }
    text.push_str("\r\n# Persistence\r\nloading:0\r\nasync_loading:0\r\n");
    write!(text, "rdb_changes_since_last_save:{}\r\n", now_ms / 100)?;
    text.push_str("rdb_bgsave_in_progress:0\r\nrdb_last_save_time:1700000000\r\n");
    text.push_str("rdb_last_bgsave_status:ok\r\nrdb_last_load_keys_loaded:1000\r\naof_enabled:0\r\n\r\n");
    Ok(())
}

/// The contents of a ROLE reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Role {
    /// The offset and the connected replicas.
    Master(u64, Vec<Ipv4Addr>),
    /// Its master, whether the link is up, and offset.
    Replica(Ipv4Addr, bool, u64),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_and_offsets_track_a_failover_and_the_old_masters_return() {
        let mut fleet = Fleet::new(9, 0, 2);
        let at = |index| address(9, 0, index);
        assert_eq!(fleet.masters(), [0, 3]);
        fleet.kill(0, 1_000);
        assert_eq!(fleet.role(1, 2_000), Role::Replica(at(0), false, 101_000));
        fleet.set_master(1, None, 2_000);
        fleet.set_master(2, Some(at(1)), 2_000);
        assert_eq!(fleet.role(1, 3_000), Role::Master(102_000, vec![at(2)]));
        assert_eq!(fleet.role(2, 3_000), Role::Replica(at(1), true, 102_000));
        fleet.revive(0, 3_000);
        assert_eq!(fleet.masters(), [0, 1, 3]);
        fleet.set_master(0, Some(at(1)), 3_000);
        assert_eq!(fleet.role(0, 3_000), Role::Replica(at(1), true, 102_000));
        let info = sentinel_proto::info::InstanceReport::parse(fleet.info(1, true, 3_000));
        assert_eq!((info.keys, info.replicas.len()), (Some(1_000), 2));
        assert!((4_000..6_000).contains(&fleet.info(1, true, 3_000).len()));
    }
}
