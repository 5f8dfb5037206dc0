//! Parses a Redis server's `INFO` reply (`sentinel.c: sentinelRefreshInstanceInfo`).
//!
//! The input is untrusted: any field may be missing, malformed, huge or repeated. Parsing never fails. A malformed field counts
//! as missing, and the last of repeated fields wins.

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use crate::types::HostPort;

/// The role that a server reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ReportedRole {
    /// `role:master`.
    Master,
    /// `role:slave` (or `replica`, should a server ever say so).
    Replica,
}

impl ReportedRole {
    /// The name used on the wire: `master` or `slave`.
    #[must_use]
    pub fn wire(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Replica => "slave",
        }
    }
}

/// One `slaveN:` line of a master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttachedReplica {
    /// The address that the replica announces to its master.
    pub address: HostPort,
    /// `state=online`: the replica receives the replication stream. `None` = not reported.
    pub online: Option<bool>,
    /// Acknowledged offset.
    pub offset: Option<i64>,
    /// Seconds since its last acknowledgement.
    pub lag_s: Option<i64>,
}

/// The fields read from `INFO`. `None` means that a field was missing or malformed.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct InstanceReport {
    /// `run_id`: changes at each start of the process.
    pub run_id: Option<SmolStr>,
    /// `config_file`; empty when the server runs without one.
    pub config_file: Option<SmolStr>,
    /// `redis_version` (a Valkey server gives its Redis compatibility version here).
    pub version: Option<String>,
    /// `valkey_version`.
    pub valkey_version: Option<String>,
    /// `kvrocks_version`.
    pub kvrocks_version: Option<String>,
    /// `uptime_in_seconds`.
    pub uptime_s: Option<u64>,
    /// `role`.
    pub role: Option<ReportedRole>,
    /// Addresses of the `slaveN:` lines, in their order.
    pub replicas: Vec<HostPort>,
    /// The same lines with their state.
    pub attached: Vec<AttachedReplica>,
    /// `connected_slaves`.
    pub connected_replicas: Option<u64>,
    /// `master_host` of a replica.
    pub master_host: Option<String>,
    /// `master_port` of a replica.
    pub master_port: Option<u16>,
    /// `master_link_status:up` (`Some(true)`) or anything else (`Some(false)`).
    pub master_link_up: Option<bool>,
    /// `master_link_down_since_seconds`; only present while the link is down. -1 = never was up.
    pub master_link_down_since_s: Option<i64>,
    /// `master_last_io_seconds_ago`; -1 while the link is down.
    pub master_last_io_s: Option<i64>,
    /// `master_sync_in_progress`.
    pub master_sync_in_progress: Option<bool>,
    /// `slave_priority`; 0 = never promote. Absent means 100, see [`InstanceReport::priority`].
    pub slave_priority: Option<i64>,
    /// `slave_repl_offset`: what this replica has processed.
    pub slave_repl_offset: Option<i64>,
    /// `slave_read_repl_offset`: what this replica has read from its master's socket. Since Redis 7.0.
    pub slave_read_repl_offset: Option<i64>,
    /// `slave_read_only`.
    pub slave_read_only: Option<bool>,
    /// `replica_announced`; `Some(false)` hides it from `SENTINEL REPLICAS`.
    pub replica_announced: Option<bool>,
    /// `master_repl_offset`: end of this node's own replication stream.
    pub master_repl_offset: Option<i64>,
    /// `master_replid`: the current replication ID.
    pub replid: Option<SmolStr>,
    /// `master_replid2`: the previous replication ID.
    pub replid2: Option<SmolStr>,
    /// `second_repl_offset`: the offset up to which `replid2` is valid; -1 = none.
    pub second_repl_offset: Option<i64>,
    /// `master_failover_state` (`no-failover`, `waiting-for-sync`, ...).
    pub failover_state: Option<String>,
    /// `min_slaves_good_slaves` is present, so `min-replicas-to-write` is in effect.
    pub has_write_fence: bool,
    /// A rewrite of the AOF is running or scheduled, or the last one has failed.
    pub has_unfinished_aof_rewrite: bool,
    /// `repl_backlog_active`.
    pub repl_backlog_active: Option<bool>,
    /// `repl_backlog_size`.
    pub repl_backlog_size: Option<u64>,
    /// `repl_backlog_histlen`: the bytes in the backlog.
    pub repl_backlog_histlen: Option<u64>,
    /// `loading`.
    pub loading: Option<bool>,
    /// `rdb_changes_since_last_save`.
    pub rdb_changes_since_last_save: Option<u64>,
    /// `rdb_last_save_time`, in Unix seconds on the server's clock. It is the start time until the first save.
    pub rdb_last_save_time: Option<i64>,
    /// `rdb_last_load_keys_loaded`: the number of keys in the last RDB file loaded. Since Redis 7.0.
    pub rdb_last_load_keys_loaded: Option<u64>,
    /// `aof_base_size`: 0 if the process found no AOF at its start.
    pub aof_base_size: Option<u64>,
    /// `aof_current_size`, with the `aof_buffer_length` that is about to be written.
    pub aof_bytes: u64,
    /// `total_net_input_bytes`.
    pub received_bytes: u64,
    /// `sync_full`.
    pub sync_full: Option<u32>,
    /// `client_output_buffer_limit_disconnections`.
    pub output_overflows: Option<u32>,
    /// `number_of_libraries`: function libraries.
    pub libraries: Option<u64>,
    /// `aof_enabled`.
    pub aof_enabled: Option<bool>,
    /// `rdb_last_bgsave_status:ok`.
    pub last_bgsave_ok: Option<bool>,
    /// `aof_last_write_status:ok`.
    pub aof_write_ok: Option<bool>,
    /// `unexpected_error_replies`: on a replica, commands of its master that failed.
    pub unexpected_error_replies: Option<u64>,
    /// `redis_mode` or `server_mode` (`standalone`, `cluster`, `sentinel`).
    pub mode: Option<String>,
    /// Keys in all databases; `None` = the text has no `# Keyspace` section, or the server does not count them.
    pub keys: Option<u64>,
    /// One bit for each database with keys. The last bit stands for all higher numbers.
    pub databases: u32,
}

/// The maximum number of `slaveN:` lines read from one reply. It bounds memory, and is far above any real count.
const MAX_REPLICAS: usize = 10_000;

/// The last bit of [`InstanceReport::databases`].
const HIGHER_DATABASES: u32 = u32::BITS - 1;

impl InstanceReport {
    /// The number of the only database in a set like [`Self::databases`], if it has just one.
    #[must_use]
    pub fn only_database(databases: u32) -> Option<u32> {
        Some(databases.trailing_zeros())
            .filter(|number| databases.is_power_of_two() && *number < HIGHER_DATABASES)
    }

    /// Whether the server has neither keys nor function libraries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keys == Some(0) && self.libraries.unwrap_or(0) == 0
    }

    /// Whether a `FAILOVER` command is in progress on the server.
    #[must_use]
    pub fn is_handing_over(&self) -> bool {
        self.failover_state
            .as_deref()
            .is_some_and(|state| state != "no-failover")
    }

    /// Reads a whole INFO text, or any part of one. Lines may end in CR LF or LF.
    #[must_use]
    pub fn parse(text: impl AsRef<[u8]>) -> Self {
        let (text, mut report) = (text.as_ref(), Self::default());
        match std::str::from_utf8(text) {
            Ok(text) => sections(text).for_each(|section| report.parse_section(section)),
            // Skip only the lines that are not UTF-8.
            Err(_) => {
                let lines = text.split(|byte| *byte == b'\n');
                let lines = lines.filter_map(|line| std::str::from_utf8(line).ok());
                lines.for_each(|line| report.parse_line(line));
            }
        }
        // Kvrocks shows the result of its last scan, which is 0 until a client requests one.
        report.keys.take_if(|_| report.kvrocks_version.is_some());
        report
    }

    fn parse_section(&mut self, section: &str) {
        // The two longest sections have few useful lines, so search for those directly.
        let wanted: [(&str, &[&str]); 2] = [
            ("# Memory", &["\nnumber_of_libraries:"]),
            (
                "# Stats",
                &[
                    "\ntotal_net_input_bytes:",
                    "\nunexpected_error_replies:",
                    "\nsync_full:",
                    "\nclient_output_buffer_limit_disconnections:",
                ],
            ),
        ];
        if let Some((_, keys)) = wanted.iter().find(|(title, _)| section.starts_with(title)) {
            let found = keys
                .iter()
                .filter_map(|key| memchr::memmem::find(section.as_bytes(), key.as_bytes()));
            let lines = found.filter_map(|at| section.get(at..)?.lines().nth(1));
            return lines.for_each(|line| self.parse_line(line));
        }
        let mut start = 0;
        for end in memchr::memchr_iter(b'\n', section.as_bytes()).chain([section.len()]) {
            let line = section.get(start..end).unwrap_or_default();
            // These sections have no useful lines.
            if start == 0 && matches!(line.trim_end(), "# Clients" | "# CPU") {
                return;
            }
            self.parse_line(line);
            start = end.saturating_add(1);
        }
    }

    fn parse_line(&mut self, line: &str) {
        // This is a hot path: a thousand masters produce 60,000 lines a second.
        let colon = memchr::memchr(b':', line.as_bytes());
        match colon.and_then(|at| line.get(..at).zip(line.get(at.saturating_add(1)..))) {
            Some((key, value)) => self.parse_field(key, value.trim_end()),
            None if line.trim_end() == "# Keyspace" => self.keys = Some(self.keys.unwrap_or(0)),
            None => {}
        }
    }

    /// The priority used for selection: Redis's default where the field is missing.
    #[must_use]
    pub fn priority(&self) -> i64 {
        self.slave_priority.unwrap_or(100)
    }

    /// The address of the master that a replica names.
    #[must_use]
    pub fn master(&self) -> Option<HostPort> {
        Some(HostPort::new(self.master_host.clone()?, self.master_port?))
    }

    /// The replication offset that counts for the reported role.
    #[must_use]
    pub fn offset(&self) -> Option<i64> {
        match self.role {
            Some(ReportedRole::Replica) => self.slave_repl_offset,
            _ => self.master_repl_offset,
        }
    }

    fn parse_field(&mut self, key: &str, value: &str) {
        match key {
            "run_id" => self.run_id = text(value),
            "config_file" => self.config_file = Some(value.into()),
            "redis_version" => self.version = text(value),
            "valkey_version" => self.valkey_version = text(value),
            "kvrocks_version" => self.kvrocks_version = text(value),
            "uptime_in_seconds" => self.uptime_s = value.parse().ok(),
            "role" => self.role = role(value),
            "connected_slaves" => self.connected_replicas = value.parse().ok(),
            "master_host" => self.master_host = text(value),
            "master_port" => self.master_port = value.parse().ok(),
            "master_link_status" => self.master_link_up = Some(value == "up"),
            "master_link_down_since_seconds" => {
                self.master_link_down_since_s = value.parse().ok();
            }
            "master_last_io_seconds_ago" => self.master_last_io_s = value.parse().ok(),
            "master_sync_in_progress" => self.master_sync_in_progress = flag(value),
            "slave_priority" => self.slave_priority = value.parse().ok(),
            "slave_repl_offset" => self.slave_repl_offset = value.parse().ok(),
            "slave_read_repl_offset" => self.slave_read_repl_offset = value.parse().ok(),
            "slave_read_only" => self.slave_read_only = flag(value),
            "replica_announced" => self.replica_announced = flag(value),
            "master_repl_offset" => self.master_repl_offset = value.parse().ok(),
            "master_replid" => self.replid = text(value),
            "master_replid2" => self.replid2 = text(value),
            "second_repl_offset" => self.second_repl_offset = value.parse().ok(),
            "master_failover_state" => self.failover_state = text(value),
            "repl_backlog_active" => self.repl_backlog_active = flag(value),
            "repl_backlog_size" => self.repl_backlog_size = value.parse().ok(),
            "repl_backlog_histlen" => self.repl_backlog_histlen = value.parse().ok(),
            "loading" => self.loading = flag(value),
            "min_slaves_good_slaves" => self.has_write_fence = true,
            "aof_rewrite_in_progress" | "aof_rewrite_scheduled" | "aof_last_bgrewrite_status" => {
                self.has_unfinished_aof_rewrite |= !matches!(value, "0" | "ok");
            }
            "rdb_changes_since_last_save" => self.rdb_changes_since_last_save = value.parse().ok(),
            "rdb_last_save_time" => self.rdb_last_save_time = value.parse().ok(),
            "rdb_last_load_keys_loaded" => self.rdb_last_load_keys_loaded = value.parse().ok(),
            "aof_current_size" | "aof_buffer_length" => {
                self.aof_bytes = self.aof_bytes.saturating_add(value.parse().unwrap_or(0));
            }
            "total_net_input_bytes" => self.received_bytes = value.parse().unwrap_or(0),
            "sync_full" => self.sync_full = value.parse().ok(),
            "client_output_buffer_limit_disconnections" => self.output_overflows = value.parse().ok(),
            "aof_base_size" => self.aof_base_size = value.parse().ok(),
            "number_of_libraries" => self.libraries = value.parse().ok(),
            "aof_enabled" => self.aof_enabled = flag(value),
            "rdb_last_bgsave_status" => self.last_bgsave_ok = Some(value == "ok"),
            "aof_last_write_status" => self.aof_write_ok = Some(value == "ok"),
            "unexpected_error_replies" => self.unexpected_error_replies = value.parse().ok(),
            "redis_mode" | "server_mode" => self.mode = text(value),
            _ if key.starts_with("db") => self.parse_database_line(key, value),
            _ => self.parse_replica_line(key, value),
        }
    }

    /// `db0:keys=1,expires=0,avg_ttl=0`.
    fn parse_database_line(&mut self, key: &str, value: &str) {
        let number = key.strip_prefix("db").unwrap_or_default();
        let is_database = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
        let keys = value.split(',').find_map(|field| field.strip_prefix("keys="));
        if let Some(keys) = keys
            .filter(|_| is_database)
            .and_then(|keys| keys.parse::<u64>().ok())
        {
            self.keys = Some(self.keys.unwrap_or(0).saturating_add(keys));
            self.databases |= 1
                << number
                    .parse()
                    .map_or(HIGHER_DATABASES, |number: u32| number.min(HIGHER_DATABASES));
        }
    }

    fn parse_replica_line(&mut self, key: &str, value: &str) {
        let number = key.strip_prefix("slave").unwrap_or_default();
        if number.is_empty() || !number.bytes().all(|byte| byte.is_ascii_digit()) {
            return;
        }
        // During a dual-channel full sync, Valkey lists the RDB connection as an additional replica.
        if value.split(',').any(|field| field == "type=rdb-channel") {
            self.connected_replicas = self.connected_replicas.map(|count| count.saturating_sub(1));
            return;
        }
        if self.replicas.len() >= MAX_REPLICAS {
            return;
        }
        let replica = if value.contains("ip=") {
            named_fields(value)
        } else {
            positional_fields(value)
        };
        if let Some(replica) = replica {
            self.replicas.push(replica.address.clone());
            self.attached.push(replica);
        }
    }
}

/// Splits the text before each line that begins with `#`.
fn sections(text: &str) -> impl Iterator<Item = &str> {
    let begins_a_line = |at: &usize| text.get(..*at).is_some_and(|before| before.ends_with('\n'));
    let ends = memchr::memchr_iter(b'#', text.as_bytes()).filter(begins_a_line);
    let mut start = 0;
    ends.chain([text.len()])
        .filter_map(move |end| text.get(std::mem::replace(&mut start, end)..end))
}

fn text<'a, T: From<&'a str>>(value: &'a str) -> Option<T> {
    (!value.is_empty()).then(|| value.into())
}

fn flag(value: &str) -> Option<bool> {
    match value {
        "1" => Some(true),
        "0" => Some(false),
        _ => None,
    }
}

fn role(value: &str) -> Option<ReportedRole> {
    match value {
        "master" | "primary" => Some(ReportedRole::Master),
        "slave" | "replica" => Some(ReportedRole::Replica),
        _ => None,
    }
}

fn address(host: &str, port: &str) -> Option<HostPort> {
    let port: u16 = port.parse().ok()?;
    (!host.is_empty() && port != 0).then(|| HostPort::new(host, port))
}

/// `ip=127.0.0.1,port=6380,state=online,offset=14,lag=0`, in any order.
fn named_fields(value: &str) -> Option<AttachedReplica> {
    const NAMES: [&str; 5] = ["ip=", "port=", "state=", "offset=", "lag="];
    let mut found = [None; NAMES.len()];
    for field in value.split(',') {
        for (name, found) in NAMES.iter().zip(&mut found) {
            *found = found.or_else(|| field.strip_prefix(name));
        }
    }
    let [ip, port, state, offset, lag] = found;
    Some(AttachedReplica {
        address: address(ip?, port?)?,
        online: state.map(|state| state == "online"),
        offset: offset.and_then(|offset| offset.parse().ok()),
        lag_s: lag.and_then(|lag| lag.parse().ok()),
    })
}

/// `127.0.0.1,6380,online`, as servers before 2.8 wrote it.
fn positional_fields(value: &str) -> Option<AttachedReplica> {
    let mut fields = value.split(',');
    let (host, port) = (fields.next()?, fields.next()?);
    Some(AttachedReplica {
        address: address(host, port)?,
        online: fields.next().map(|state| state == "online"),
        offset: None,
        lag_s: None,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MASTER: &str = "# Server\r\nredis_version:7.0.15\r\nredis_mode:standalone\r\nrun_id:ff6c\r\n\
        uptime_in_seconds:12\r\n\r\n# Persistence\r\nloading:0\r\nrdb_last_bgsave_status:ok\r\n\
        # Replication\r\nrole:master\r\nconnected_slaves:2\r\n\
        slave0:ip=127.0.0.1,port=6380,state=online,offset=1400,lag=0\r\n\
        slave1:ip=::1,port=6381,state=wait_bgsave,offset=0,lag=1\r\nslave_weird:x\r\nslave2:10.0.0.9,7000,online\r\n\
        master_failover_state:no-failover\r\nmaster_replid:aa\r\nmaster_replid2:0000\r\n\
        master_repl_offset:1400\r\nsecond_repl_offset:-1\r\n";

    #[test]
    fn a_dual_channel_rdb_connection_is_not_a_replica() {
        let report = InstanceReport::parse(
            "connected_slaves:2\r\nslave0:ip=10.0.0.2,port=6379,state=wait_bgsave,offset=0,lag=0,type=rdb-channel\r\n\
             slave1:ip=replica,port=6379,state=bg_transfer,offset=0,lag=0,type=main-channel\r\n",
        );
        assert_eq!(report.replicas, [HostPort::new("replica", 6379)]);
        assert_eq!((report.attached.len(), report.connected_replicas), (1, Some(1)));
    }

    const REPLICA: &str = "role:slave\nmaster_host:fe80::1\nmaster_port:6379\nmaster_link_status:down\n\
        master_last_io_seconds_ago:-1\nmaster_sync_in_progress:1\nslave_repl_offset:77\n\
        master_link_down_since_seconds:5\nslave_priority:0\nslave_read_only:1\nreplica_announced:0\n";

    #[test]
    fn the_library_count_and_the_following_section_are_parsed() {
        for (lines, expected) in [
            ("number_of_libraries:7\r\n", Some(7)),
            (
                "hash_number_of_libraries:1\r\nnumber_of_libraries:7\r\nevicted_keys:2\r\n",
                Some(7),
            ),
            ("evicted_keys:2\r\n", None),
        ] {
            let report =
                InstanceReport::parse(format!("# Memory\r\n{lines}# Replication\r\nrole:master\r\n"));
            assert_eq!(
                (report.libraries, report.role),
                (expected, Some(ReportedRole::Master))
            );
        }
    }

    #[test]
    fn lf_and_crlf_parse_identically() {
        for title in ["Memory", "Stats", "Clients", "CPU", "Keyspace", "Server"] {
            let text = format!("# {title}\nrole:master\nnumber_of_libraries:7\nunexpected_error_replies:1\n");
            assert_eq!(
                InstanceReport::parse(text.replace('\n', "\r\n")),
                InstanceReport::parse(text),
                "{title}"
            );
        }
    }

    #[test]
    fn a_master_is_read() {
        let report = InstanceReport::parse(MASTER);
        assert_eq!(report.role, Some(ReportedRole::Master));
        assert_eq!(report.run_id.as_deref(), Some("ff6c"));
        assert_eq!(report.loading, Some(false));
        assert_eq!(
            report.replicas,
            [
                HostPort::new("127.0.0.1", 6380),
                HostPort::new("::1", 6381),
                HostPort::new("10.0.0.9", 7000)
            ]
        );
        assert_eq!(report.attached[0].offset, Some(1400));
        assert_eq!(report.attached[1].online, Some(false));
        assert_eq!(report.offset(), Some(1400));
        assert_eq!(report.second_repl_offset, Some(-1));
        assert_eq!(report.priority(), 100);
    }

    #[test]
    fn a_replica_is_read() {
        let report = InstanceReport::parse(REPLICA);
        assert_eq!(report.role, Some(ReportedRole::Replica));
        assert_eq!(report.master(), Some(HostPort::new("fe80::1", 6379)));
        assert_eq!(report.master_link_up, Some(false));
        assert_eq!(report.master_link_down_since_s, Some(5));
        assert_eq!(report.priority(), 0);
        assert_eq!(report.replica_announced, Some(false));
        assert_eq!(report.offset(), Some(77));
    }

    #[test]
    fn malformed_fields_count_as_missing() {
        let report = InstanceReport::parse(
            "role:king\nmaster_port:99999999999999999999\nslave0:ip=,port=1\nslave1:ip=h,port=0\n\
             slave2:ip=h\nslave3:\nslave:\nslave_repl_offset:1e5\nmaster_host:\n:::\nreplica_announced:2\n",
        );
        assert_eq!(report, InstanceReport::default());
    }

    #[test]
    fn the_last_of_repeated_fields_counts() {
        let report = InstanceReport::parse("role:master\nrole:slave\nrun_id:a\nrun_id:b");
        assert_eq!(report.role, Some(ReportedRole::Replica));
        assert_eq!(report.run_id.as_deref(), Some("b"));
    }

    #[test]
    fn replica_lines_are_bounded() {
        let text: String = (0..20_000)
            .map(|n| format!("slave{n}:ip=h{n},port=1\n"))
            .collect();
        assert_eq!(InstanceReport::parse(text).replicas.len(), MAX_REPLICAS);
    }

    proptest! {
        #[test]
        fn garbage_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..2000)) {
            let _ = InstanceReport::parse(&bytes);
        }

        #[test]
        fn mutilated_info_never_panics(cut in 0usize..MASTER.len(), insert in ".{0,20}") {
            let text = format!("{}{insert}{}", &MASTER[..cut], &MASTER[cut..]);
            let _ = InstanceReport::parse(text);
        }
    }
}
