//! Validates the simulator's model of Redis. Each script runs against the model and against real servers, and both must
//! report the same state, apart from the exact replication IDs and offsets.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::daemon::Daemon;
use integration::harness::ports::Port;
use integration::harness::redis::program;
use integration::harness::resp::{Client, Value};
use integration::harness::wait::wait_for;
use simulator::data::{ModelServers, Persistence};

const TIMEOUT: Duration = Duration::from_secs(30);

/// The description of a wait during which the model expires its keys.
const EXPIRED: &str = "they expired";

/// The size of a PING in the replication stream. Every write is longer.
const PING_BYTES: i64 = 14;

type Fields = BTreeMap<String, String>;

/// The operations that a script performs on real or modelled servers.
trait Servers {
    /// Applies a setting for the server's next start.
    fn set(&mut self, server: usize, setting: Setting) -> Result<()>;
    fn start(&mut self, server: usize) -> Result<()>;
    fn kill(&mut self, server: usize) -> Result<()>;
    fn order(&mut self, server: usize, action: Action) -> Result<()>;
    /// The fields of INFO. Fails if the server does not serve it.
    fn info(&mut self, server: usize) -> Result<Fields>;
    /// The error code in the reply to `command`, or "none".
    fn error_to(&mut self, server: usize, command: &[&str]) -> Result<String>;
    /// Waits until the server's INFO satisfies the condition.
    fn wait(&mut self, server: usize, what: &str, condition: &dyn Fn(&Fields) -> bool) -> Result<Fields>;
}

#[derive(Debug, Clone, Copy)]
enum Setting {
    Persistence(Persistence),
    ReplicaOf(usize),
    PingEverySecond,
    BacklogTtlOneSecond,
    /// Diskless load: the replica empties itself before a full sync, and then loads for seconds.
    DisklessLoad,
    /// Large, uncompressed snapshots.
    Large,
    LoadsSlowly,
}

#[derive(Debug, Clone, Copy)]
enum Action {
    /// Writes this many new keys.
    Write(u64),
    /// Writes this many keys with a short TTL.
    Expire(u64),
    Flush,
    Save,
    ReplicaOfNoOne,
    ReplicaOf(usize),
    /// Runs an endless Lua script.
    Busy,
}

/// The modelled servers, and a pending expiry: the server and the number of keys that the next `EXPIRED` wait removes.
#[derive(Debug)]
struct Model(ModelServers, Option<(usize, u64)>);

impl Servers for Model {
    fn set(&mut self, server: usize, setting: Setting) -> Result<()> {
        let Self(servers, _) = self;
        match setting {
            Setting::Persistence(persistence) => servers.persist(server, persistence),
            Setting::ReplicaOf(master) => servers.file_follows(server, Some(master)),
            Setting::PingEverySecond => servers.ping_every(server, 1_000),
            Setting::BacklogTtlOneSecond => servers.backlog_ttl(server, 1_000),
            Setting::DisklessLoad => servers.load_in_place(server, 10_000),
            Setting::LoadsSlowly => servers.load_for(server, 3_000),
            Setting::Large => {}
        }
        Ok(())
    }

    fn start(&mut self, server: usize) -> Result<()> {
        self.0.start(server);
        Ok(())
    }

    fn kill(&mut self, server: usize) -> Result<()> {
        self.0.kill(server);
        Ok(())
    }

    fn order(&mut self, server: usize, action: Action) -> Result<()> {
        let Self(servers, _) = self;
        match action {
            Action::Write(count) => servers.write(server, count),
            Action::Expire(count) => {
                servers.write(server, count);
                servers.save(server);
                self.1 = Some((server, count));
            }
            Action::Flush => servers.flush(server),
            Action::Save => servers.save(server),
            Action::ReplicaOfNoOne => servers.promote(server),
            Action::ReplicaOf(master) => servers.follow(server, master),
            Action::Busy => servers.busy(server, 60_000),
        }
        Ok(())
    }

    fn info(&mut self, server: usize) -> Result<Fields> {
        let text = self.0.info(server).context("no process")?;
        let text = text.map_err(anyhow::Error::msg)?;
        let fields = text.lines().filter_map(|line| line.split_once(':'));
        Ok(fields
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect())
    }

    fn error_to(&mut self, server: usize, command: &[&str]) -> Result<String> {
        let error = self.0.error_for(server, command.first().unwrap_or(&""));
        Ok(error
            .and_then(|e| e.split(' ').next())
            .unwrap_or("none")
            .to_owned())
    }

    fn wait(&mut self, server: usize, what: &str, condition: &dyn Fn(&Fields) -> bool) -> Result<Fields> {
        if let Some((server, count)) = self.1.take_if(|_| what == EXPIRED) {
            self.0.expire(server, count);
        }
        for _ in 0..12_000 {
            self.0.advance(5);
            let fields = self.info(server)?;
            if condition(&fields) {
                return Ok(fields);
            }
        }
        anyhow::bail!("the model never comes to: {what}; {:?}", self.info(server)?)
    }
}

struct Real {
    daemons: Vec<Daemon>,
    /// The text of each server's config file.
    lines: Vec<String>,
    /// The connections that run endless Lua scripts, kept open.
    scripts: Vec<Client>,
    /// The number of keys written so far, which makes each key name unique.
    written: u64,
    /// Ports and folder live as long as the servers.
    _ports: Vec<Port>,
    _folder: tempfile::TempDir,
}

impl Real {
    fn new(count: usize) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("sentinel-test-").tempdir()?;
        let ports = (0..count).map(|_| Port::reserve()).collect::<Result<Vec<_>>>()?;
        let program: PathBuf = program()?;
        let daemon = |(number, port): (usize, &Port)| {
            let name = format!("r{number}");
            Daemon::prepare(&name, folder.path(), &program, ("127.0.0.1", port.number()))
        };
        let daemons = ports.iter().enumerate().map(daemon).collect::<Result<Vec<_>>>()?;
        let lines = daemons.iter().map(|daemon| {
            format!(
                "bind 127.0.0.1\nport {}\ndir {}\nlogfile process.log\nenable-debug-command yes\nhz 50\n\
                 repl-diskless-sync-delay 0\nrepl-ping-replica-period 3600\nbusy-reply-threshold 50\n",
                daemon.port(),
                daemon.dir().display()
            )
        });
        Ok(Self {
            lines: lines.collect(),
            daemons,
            scripts: Vec::new(),
            written: 0,
            _ports: ports,
            _folder: folder,
        })
    }

    /// Retries, because SAVE fails during a full sync.
    fn save(&self, server: usize) -> Result<()> {
        wait_for("it is saved", TIMEOUT, || {
            self.daemons[server].expect_ok(&["SAVE"])
        })
    }

    fn write(&mut self, server: usize, count: u64, ttl: &[&str]) -> Result<()> {
        let large = self.lines[server].contains("# large");
        let mut client = self.daemons[server].client()?;
        let value = "x".repeat(if large { 20_000 } else { 3 });
        for _ in 0..count {
            self.written += 1;
            let key = format!("key:{}", self.written);
            let words = [&["SET", &key, &value], ttl].concat();
            ensure!(client.command(&words)?.is_ok(), "a write was refused");
        }
        Ok(())
    }
}

impl Servers for Real {
    fn set(&mut self, server: usize, setting: Setting) -> Result<()> {
        let line = match setting {
            Setting::Persistence(Persistence::Rdb) => "save 3600 100000".to_owned(),
            Setting::Persistence(Persistence::Aof) => {
                // With `everysec`, a write may wait for the previous fsync.
                "save \"\"\nappendonly yes\nappendfsync always".to_owned()
            }
            Setting::Persistence(Persistence::Nothing) => "save \"\"".to_owned(),
            Setting::ReplicaOf(master) => format!("replicaof 127.0.0.1 {}", self.daemons[master].port()),
            Setting::PingEverySecond => "repl-ping-replica-period 1".to_owned(),
            Setting::BacklogTtlOneSecond => "repl-backlog-ttl 1".to_owned(),
            Setting::DisklessLoad => "repl-diskless-load on-empty-db\nkey-load-delay 20000\n\
                loading-process-events-interval-bytes 1024"
                .to_owned(),
            Setting::LoadsSlowly => {
                "key-load-delay 30000\nloading-process-events-interval-bytes 1024".to_owned()
            }
            Setting::Large => "# large\nrdbcompression no".to_owned(),
        };
        let lines = &mut self.lines[server];
        lines.push_str(&line);
        lines.push('\n');
        self.daemons[server].write(lines)
    }

    fn start(&mut self, server: usize) -> Result<()> {
        self.daemons[server].start()
    }

    fn kill(&mut self, server: usize) -> Result<()> {
        self.daemons[server].kill()
    }

    fn order(&mut self, server: usize, action: Action) -> Result<()> {
        match action {
            Action::Write(count) => return self.write(server, count, &[]),
            Action::Expire(count) => {
                self.write(server, count, &["PX", "2000"])?;
                return self.save(server);
            }
            Action::Busy => {
                let mut client = self.daemons[server].client()?;
                client.send(&["EVAL", "while true do end", "0"])?;
                self.scripts.push(client);
                return wait_for("it is busy", TIMEOUT, || {
                    let answer = self.daemons[server].command(&["PING"])?;
                    ensure!(answer.error().is_some(), "{answer}");
                    Ok(())
                });
            }
            Action::Flush | Action::Save | Action::ReplicaOfNoOne | Action::ReplicaOf(_) => {}
        }
        let daemon = &self.daemons[server];
        match action {
            Action::Flush => daemon.expect_ok(&["FLUSHALL"]),
            Action::Save => self.save(server),
            Action::ReplicaOf(master) => {
                let port = self.daemons[master].port().to_string();
                daemon.expect_ok(&["REPLICAOF", "127.0.0.1", &port])
            }
            _ => daemon.expect_ok(&["REPLICAOF", "NO", "ONE"]),
        }
    }

    fn info(&mut self, server: usize) -> Result<Fields> {
        self.daemons[server].info("everything")
    }

    fn error_to(&mut self, server: usize, command: &[&str]) -> Result<String> {
        let answer: Value = self.daemons[server].command(command)?;
        let code = answer.error().and_then(|e| e.split(' ').next());
        Ok(code.unwrap_or("none").to_owned())
    }

    fn wait(&mut self, server: usize, what: &str, condition: &dyn Fn(&Fields) -> bool) -> Result<Fields> {
        wait_for(what, TIMEOUT, || {
            let fields = self.info(server)?;
            ensure!(condition(&fields), "{:?}", replication_of(&fields));
            Ok(fields)
        })
    }
}

fn replication_of(fields: &Fields) -> Vec<(&String, &String)> {
    let is_relevant = |key: &str| key.starts_with("master") || key.contains("repl") || key.starts_with("db");
    fields.iter().filter(|(key, _)| is_relevant(key)).collect()
}

/// A comparable transcript: replication IDs become letters, and offsets are given relative to the script's marks.
#[derive(Default)]
struct Transcript {
    /// Replication IDs in order of appearance. The first is shown as `A`.
    ids: Vec<String>,
    /// The offsets that the script has named.
    marks: Vec<(&'static str, i64)>,
    lines: Vec<String>,
}

fn number(fields: &Fields, key: &str) -> Option<i64> {
    fields.get(key)?.parse().ok()
}

fn keys_of(fields: &Fields) -> i64 {
    let keys = fields.get("db0").and_then(|line| {
        let keys = line.split(',').find_map(|field| field.strip_prefix("keys="))?;
        keys.parse().ok()
    });
    keys.unwrap_or(0)
}

impl Transcript {
    fn mark(&mut self, name: &'static str, fields: &Fields) {
        let offset = number(fields, "master_repl_offset").unwrap_or(-1);
        self.marks.push((name, offset));
    }

    fn id(&mut self, id: &str) -> String {
        if !id.is_empty() && id.chars().all(|c| c == '0') {
            return "-".to_owned();
        }
        let at = self.ids.iter().position(|known| known == id).unwrap_or_else(|| {
            self.ids.push(id.to_owned());
            self.ids.len() - 1
        });
        let letter = u8::try_from(at).map_or('?', |at| char::from(b'A' + at));
        letter.to_string()
    }

    fn offset(&self, offset: Option<i64>) -> String {
        let Some(offset) = offset else {
            return "none".to_owned();
        };
        // Treat a single PING as offset 0. Redis pings on the first tick of its replication timer, whatever the period. After a
        // slow load, that tick comes up to a second after the start, when a replica may already be attached.
        let offset = if offset == PING_BYTES { 0 } else { offset };
        if (-1..=1).contains(&offset) {
            return offset.to_string();
        }
        let marks = self.marks.iter().map(|(name, mark)| {
            let sign = match offset.cmp(mark) {
                std::cmp::Ordering::Less => '<',
                std::cmp::Ordering::Equal => '=',
                std::cmp::Ordering::Greater => '>',
            };
            format!("{sign}{name}")
        });
        marks.collect::<Vec<_>>().join(" ")
    }

    fn record(&mut self, what: &str, fields: &Fields) {
        let text = |key: &str| fields.get(key).cloned().unwrap_or_default();
        let id = self.id(&text("master_replid"));
        let former = self.id(&text("master_replid2"));
        let second = number(fields, "second_repl_offset").map(|o| if o > 0 { o - 1 } else { o });
        let down = number(fields, "master_link_down_since_seconds").map(|s| s.min(0));
        let changes = number(fields, "rdb_changes_since_last_save").unwrap_or(-1);
        let loaded = number(fields, "rdb_last_load_keys_loaded").map(|n| n > 0);
        self.lines.push(format!(
            "{what}: {} link {} keys {} id {id} at [{}] former {former} to [{}] as replica [{}] down {down:?} backlog {} changes \
             {changes} loaded {loaded:?} aof {}",
            text("role"),
            text("master_link_status"),
            keys_of(fields),
            self.offset(number(fields, "master_repl_offset")),
            self.offset(second),
            self.offset(number(fields, "slave_repl_offset")),
            text("repl_backlog_active"),
            text("aof_enabled"),
        ));
    }
}

/// Also requires the AOF rewrite after a full sync to have ended: a replica killed before then restarts empty.
fn is_up(fields: &Fields) -> bool {
    let rewrites = fields.get("aof_rewrite_in_progress").is_some_and(|s| s == "1")
        || fields.get("aof_rewrite_scheduled").is_some_and(|s| s == "1");
    fields.get("master_link_status").is_some_and(|s| s == "up") && !rewrites
}

fn is_down(fields: &Fields) -> bool {
    fields.get("master_link_status").is_some_and(|s| s == "down")
}

fn has_loaded(fields: &Fields) -> bool {
    fields.get("loading").is_some_and(|s| s == "0")
}

fn has_keys(keys: i64) -> impl Fn(&Fields) -> bool {
    move |fields| keys_of(fields) == keys && has_loaded(fields)
}

type Script = fn(&mut dyn Servers, &mut Transcript) -> Result<()>;

/// Runs `script` against the model and real servers, and compares the transcripts.
fn compare(count: usize, script: Script) {
    let lines_of = |servers: &mut dyn Servers| {
        let mut transcript = Transcript::default();
        script(servers, &mut transcript).unwrap();
        transcript.lines
    };
    let model = lines_of(&mut Model(ModelServers::new(count), None));
    let real = lines_of(&mut Real::new(count).unwrap());
    assert!(!real.is_empty());
    assert_eq!(
        model.join("\n"),
        real.join("\n"),
        "left: the model, right: the real server"
    );
}

/// Starts server 0 as the master and server 1 as its replica.
fn start_pair(servers: &mut dyn Servers, persistence: Persistence) -> Result<()> {
    servers.set(0, Setting::Persistence(persistence))?;
    servers.set(1, Setting::Persistence(persistence))?;
    servers.set(1, Setting::ReplicaOf(0))?;
    servers.start(0)?;
    servers.start(1)?;
    servers.wait(1, "the link is up", &is_up)?;
    Ok(())
}

/// Waits until server 1 has reached the offset of server 0, and returns its INFO.
fn caught_up(servers: &mut dyn Servers) -> Result<Fields> {
    let of_master = servers.info(0)?;
    let offset = of_master.get("master_repl_offset").cloned();
    servers.wait(1, "it has everything", &|fields| {
        is_up(fields) && fields.get("slave_repl_offset") == offset.as_ref()
    })
}

#[test]
fn a_master_that_restarts_from_an_older_snapshot_wipes_its_replica() {
    compare(2, |servers, transcript| {
        start_pair(servers, Persistence::Rdb)?;
        servers.order(0, Action::Write(10))?;
        servers.order(0, Action::Save)?;
        transcript.mark("saved", &servers.info(0)?);
        servers.order(0, Action::Write(5))?;
        transcript.mark("last", &caught_up(servers)?);
        transcript.record("master", &servers.info(0)?);
        transcript.record("replica", &servers.info(1)?);
        servers.kill(0)?;
        transcript.record("without master", &servers.wait(1, "its link is down", &is_down)?);
        servers.start(0)?;
        transcript.record("started", &servers.wait(0, "it has loaded", &has_loaded)?);
        servers.wait(1, "it was wiped", &has_keys(10))?;
        transcript.record("wiped", &servers.wait(1, "its link is up", &is_up)?);
        Ok(())
    });
}

#[test]
fn a_restart_from_an_aof_keeps_keys_but_no_replication_history() {
    compare(2, |servers, transcript| {
        start_pair(servers, Persistence::Aof)?;
        servers.order(0, Action::Write(10))?;
        transcript.mark("last", &caught_up(servers)?);
        servers.kill(0)?;
        servers.wait(1, "its link is down", &is_down)?;
        servers.kill(1)?;
        servers.start(1)?;
        transcript.record("replica", &servers.wait(1, "it has loaded", &has_keys(10))?);
        servers.start(0)?;
        transcript.record("master", &servers.wait(0, "it has loaded", &has_keys(10))?);
        transcript.record("attached", &servers.wait(1, "its link is up", &is_up)?);
        Ok(())
    });
}

#[test]
fn a_replica_that_restarts_from_a_snapshot_knows_its_position_and_not_its_age() {
    compare(2, |servers, transcript| {
        start_pair(servers, Persistence::Rdb)?;
        servers.order(0, Action::Write(10))?;
        transcript.mark("saved", &caught_up(servers)?);
        servers.order(1, Action::Save)?;
        servers.order(0, Action::Write(5))?;
        transcript.mark("last", &caught_up(servers)?);
        servers.kill(0)?;
        servers.wait(1, "its link is down", &is_down)?;
        servers.kill(1)?;
        servers.start(1)?;
        transcript.record("replica", &servers.wait(1, "it has loaded", &has_keys(10))?);
        Ok(())
    });
}

#[test]
fn a_promoted_replica_gets_a_new_replication_id() {
    compare(2, |servers, transcript| {
        start_pair(servers, Persistence::Nothing)?;
        servers.order(0, Action::Write(10))?;
        transcript.mark("last", &caught_up(servers)?);
        servers.order(1, Action::ReplicaOfNoOne)?;
        transcript.record("promoted", &servers.info(1)?);
        servers.order(0, Action::ReplicaOf(1))?;
        transcript.record("demoted", &servers.wait(0, "its link is up", &is_up)?);
        Ok(())
    });
}

#[test]
fn a_replica_of_itself_keeps_its_data_and_serves_no_sync() {
    compare(2, |servers, transcript| {
        start_pair(servers, Persistence::Rdb)?;
        servers.order(0, Action::Write(10))?;
        transcript.mark("last", &caught_up(servers)?);
        servers.order(1, Action::Save)?;
        servers.kill(1)?;
        servers.order(0, Action::ReplicaOf(0))?;
        transcript.record("parked", &servers.wait(0, "its link is down", &is_down)?);
        servers.start(1)?;
        servers.wait(1, "it has loaded", &has_keys(10))?;
        transcript.record("nobody to copy", &servers.wait(1, "its link is down", &is_down)?);
        servers.order(0, Action::ReplicaOfNoOne)?;
        transcript.record("released", &servers.info(0)?);
        transcript.record("attached", &servers.wait(1, "its link is up", &is_up)?);
        Ok(())
    });
}

#[test]
fn a_master_that_was_written_to_after_the_promotion_is_copied_over() {
    compare(2, |servers, transcript| {
        start_pair(servers, Persistence::Nothing)?;
        servers.order(0, Action::Write(10))?;
        transcript.mark("last", &caught_up(servers)?);
        servers.order(1, Action::ReplicaOfNoOne)?;
        servers.order(0, Action::Write(3))?;
        servers.order(1, Action::Write(2))?;
        servers.order(0, Action::ReplicaOf(1))?;
        servers.wait(0, "its link is up", &|fields| is_up(fields) && has_loaded(fields))?;
        transcript.record("demoted", &servers.wait(0, "it was wiped", &has_keys(12))?);
        Ok(())
    });
}

#[test]
fn an_expired_backlog_changes_the_id_and_freezes_the_offset() {
    compare(2, |servers, transcript| {
        servers.set(0, Setting::BacklogTtlOneSecond)?;
        start_pair(servers, Persistence::Nothing)?;
        servers.order(0, Action::Write(10))?;
        let before = caught_up(servers)?;
        transcript.mark("last", &before);
        transcript.record("replica", &before);
        servers.kill(1)?;
        let has_no_backlog = |fields: &Fields| fields.get("repl_backlog_active").is_some_and(|s| s == "0");
        transcript.record("alone", &servers.wait(0, "the backlog is gone", &has_no_backlog)?);
        servers.order(0, Action::Write(5))?;
        transcript.record("written to", &servers.info(0)?);
        servers.start(1)?;
        transcript.record("attached", &servers.wait(1, "its link is up", &is_up)?);
        transcript.record("master", &servers.info(0)?);
        Ok(())
    });
}

#[test]
fn an_interrupted_diskless_load_leaves_the_replica_empty() {
    compare(3, |servers, transcript| {
        servers.set(1, Setting::DisklessLoad)?;
        start_pair(servers, Persistence::Nothing)?;
        servers.order(0, Action::Write(10))?;
        servers.order(0, Action::Flush)?;
        let before = caught_up(servers)?;
        transcript.mark("last", &before);
        transcript.record("replica", &before);
        servers.set(2, Setting::Large)?;
        servers.set(2, Setting::Persistence(Persistence::Nothing))?;
        servers.start(2)?;
        servers.order(2, Action::Write(1_500))?;
        servers.order(1, Action::ReplicaOf(2))?;
        servers.wait(1, "it loads", &|fields| !has_loaded(fields))?;
        servers.kill(2)?;
        transcript.record("hollow", &servers.wait(1, "it gave up", &has_loaded)?);
        servers.order(1, Action::ReplicaOfNoOne)?;
        transcript.record("promoted", &servers.info(1)?);
        Ok(())
    });
}

#[test]
fn a_server_running_a_script_answers_busy_to_everything() {
    compare(1, |servers, transcript| {
        servers.set(0, Setting::Persistence(Persistence::Nothing))?;
        servers.start(0)?;
        servers.order(0, Action::Busy)?;
        record_errors(servers, transcript)
    });
}

#[test]
fn a_loading_server_reports_its_role_but_refuses_replicaof() {
    compare(1, |servers, transcript| {
        servers.set(0, Setting::Persistence(Persistence::Rdb))?;
        servers.set(0, Setting::Large)?;
        servers.start(0)?;
        servers.order(0, Action::Write(100))?;
        servers.order(0, Action::Save)?;
        servers.kill(0)?;
        servers.set(0, Setting::LoadsSlowly)?;
        servers.start(0)?;
        record_errors(servers, transcript)
    });
}

fn record_errors(servers: &mut dyn Servers, transcript: &mut Transcript) -> Result<()> {
    for command in [&["PING"][..], &["INFO"], &["ROLE"], &["REPLICAOF", "NO", "ONE"]] {
        let error = servers.error_to(0, command)?;
        transcript.lines.push(format!("{command:?}: {error}"));
    }
    Ok(())
}

#[test]
fn an_idle_master_sends_pings_of_fourteen_bytes() {
    compare(2, |servers, transcript| {
        servers.set(0, Setting::PingEverySecond)?;
        start_pair(servers, Persistence::Nothing)?;
        servers.order(0, Action::Write(1))?;
        let offset = |fields: &Fields| number(fields, "master_repl_offset").unwrap_or(0);
        let before = offset(&servers.info(0)?);
        let after = servers.wait(0, "two pings", &|fields| offset(fields) - before >= 28)?;
        let sent = offset(&after) - before;
        transcript
            .lines
            .push(format!("a multiple of 14: {}", sent % 14 == 0));
        Ok(())
    });
}

#[test]
fn expiry_moves_the_offset_and_not_the_count_of_changes() {
    compare(2, |servers, transcript| {
        start_pair(servers, Persistence::Rdb)?;
        servers.order(0, Action::Write(1))?;
        servers.order(0, Action::Expire(5))?;
        transcript.mark("written", &caught_up(servers)?);
        servers.wait(0, EXPIRED, &has_keys(1))?;
        let after = caught_up(servers)?;
        transcript.record("replica", &after);
        transcript.record("master", &servers.info(0)?);
        Ok(())
    });
}
