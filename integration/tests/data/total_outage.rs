//! Kills all servers and sentinels, and restarts them in random order. The group must get a master with the best data on
//! any disk. The exceptions are replicas that copied the returning master unprompted, and AOFs, which cannot be compared.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::Daemon;
use integration::harness::boot_role::launch_with_boot_role;
use integration::harness::cases::seed;
use integration::harness::data::{exec, save, wait_keys, write};
use integration::harness::data_outcome::DataOutcome;
use integration::harness::http::get_json;
use integration::harness::ports::Port;
use integration::harness::process::Process;
use integration::harness::redis::{self};
use integration::harness::resp::{Client, Value};
use integration::harness::sentinel::GROUP;
use integration::harness::time::pause_ms;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, runs, scenario};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{Rng, SeedableRng};

/// How long the group may be without a master, beyond the last start and `data-grace`.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The number of keys written in each step of `fill`.
const STEP: u64 = 100;
/// The time that restarted sentinels need to form their cluster and probe the servers.
const SETTLING_MS: u64 = 5_000;
/// The key that holds the number of the latest write.
const LAST: &str = "last";

/// What the servers keep on disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Persistence {
    Rdb,
    Aof,
    Nothing,
    Mixed,
}

/// Counts the outcomes of the rounds, for soak runs.
#[derive(Default, Debug)]
struct Tally {
    /// The master has the latest write that was on any disk.
    best: usize,
    wiped_by_the_returning_master: usize,
    /// Those of the wipes above in which a majority of the sentinels was ready before the two servers met.
    wiped_while_monitored: usize,
    hidden_by_append_only_files: usize,
    no_persistence: usize,
    better_copy_protected: usize,
}

/// How the sentinels wait for unreachable servers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitMode {
    /// `data-grace` outlasts every server's absence.
    ForAll,
    /// Like `ForAll`, with `data-park yes`: a master that may have lost data is read-only meanwhile.
    Parked,
    /// Like `Parked`, and servers ask for their role with `boot-role` before they start.
    BootRole,
    /// `data-grace` may expire before all servers return.
    Briefly,
}

fn rounds(name: &str, persistence: Persistence, waits: WaitMode) {
    let grace_ms = match (waits, is_soak()) {
        (WaitMode::Briefly, true) => 5_000,
        (WaitMode::Briefly, false) => 1_000,
        (_, true) => 90_000,
        (_, false) => 10_000,
    };
    let mut options = ClusterOptions::default();
    options.settings.extra = vec![format!("sentinel data-grace {GROUP} {grace_ms}")];
    if matches!(waits, WaitMode::Parked | WaitMode::BootRole) {
        options
            .settings
            .extra
            .push(format!("sentinel data-park {GROUP} yes"));
    }
    scenario(name, options, |cluster| {
        let seed = seed();
        let mut rng = StdRng::seed_from_u64(seed);
        let mut tally = Tally::default();
        let modes = configure(cluster, persistence, &mut rng)?;
        let mut written = 0;
        for round in 0..runs(1, if waits == WaitMode::Briefly { 10 } else { 20 }) {
            let sync = set_sync(cluster, &mut rng)?;
            println!("{name}: seed {seed} round {round}, {sync}");
            let label = format!("seed {seed}, round {round}");
            run_outage(cluster, &modes, (&mut written, waits), &mut rng, &mut tally).context(label)?;
        }
        println!("{name}: {tally:?}");
        Ok(())
    });
}

fn is_soak() -> bool {
    std::env::var_os("SENTINEL_TEST_SOAK").is_some()
}

/// Sets each server's persistence mode, and returns the modes.
fn configure(cluster: &mut Cluster, persistence: Persistence, rng: &mut StdRng) -> Result<Vec<Persistence>> {
    let mut modes = Vec::new();
    // Any three of these have both kinds.
    let mut mixed = [
        Persistence::Rdb,
        Persistence::Rdb,
        Persistence::Aof,
        Persistence::Aof,
    ];
    mixed.shuffle(rng);
    for (server, drawn) in cluster.servers.iter().zip(mixed) {
        let own = match persistence {
            Persistence::Mixed => drawn,
            other => other,
        };
        if own == Persistence::Aof {
            let mut client = server.client()?;
            for (key, value) in [("appendfsync", "always"), ("appendonly", "yes")] {
                ensure!(client.command(&["CONFIG", "SET", key, value])?.is_ok());
            }
            ensure!(client.command(&["CONFIG", "REWRITE"])?.is_ok());
        }
        modes.push(own);
    }
    Ok(modes)
}

/// Picks random full sync settings. They decide how soon a restarted master overwrites its replicas.
fn set_sync(cluster: &Cluster, rng: &mut StdRng) -> Result<&'static str> {
    let syncs = [
        ("diskless at once", "yes", "0"),
        ("diskless after 5 s", "yes", "5"),
        ("over the disk", "no", "5"),
    ];
    let (name, diskless, delay_s) = *syncs.choose(rng).context("no way to synchronise")?;
    for server in &cluster.servers {
        for words in [
            &["CONFIG", "SET", "repl-diskless-sync", diskless][..],
            &["CONFIG", "SET", "repl-diskless-sync-delay", delay_s],
            &["CONFIG", "REWRITE"],
        ] {
            // A server may still be loading from the previous round, and role changes close connections.
            wait_for("the server is configured", TIMEOUT, || {
                let reply = server.command(words)?;
                ensure!(reply.is_ok(), "{words:?} was answered {reply}");
                Ok(())
            })?;
        }
    }
    Ok(name)
}

/// Runs one outage and tallies its outcome.
fn run_outage(
    cluster: &mut Cluster,
    modes: &[Persistence],
    (written, waits): (&mut u64, WaitMode),
    rng: &mut StdRng,
    tally: &mut Tally,
) -> Result<()> {
    restore_group(cluster)?;
    let master = cluster.master_port()?;
    fill(cluster, master, modes, written, rng)?;
    kill_all(cluster, rng)?;
    let disks = disks(cluster)?;
    let starts = start_all(cluster, waits, rng)?;
    let best = disks.iter().map(|(_, last)| *last).max().unwrap_or(0);
    await_replacement(cluster, best);
    let (named, last) = wait_for(
        "there is a master that takes writes",
        TIMEOUT + grace(cluster),
        || {
            let named = agreed_master(cluster)?;
            let mut client = cluster.server_at(named)?.client()?;
            let last = last_write(&mut client)?;
            let reply = client.command(&["SET", "after", "outage"])?;
            ensure!(reply.is_ok(), "{named} answers {reply}");
            Ok((named, last))
        },
    )?;

    let label = format!(
        "written {written}, on disk {disks:?}, kept {modes:?}, the master was {master}, {starts:?}: {named} is it, with {last}"
    );
    println!("  {label}");
    let has_all_of_the_old = disks
        .iter()
        .any(|(port, saved)| *port == master && last >= *saved);
    if last >= best {
        tally.best += 1;
    } else if modes
        .iter()
        .all(|persistence| *persistence == Persistence::Nothing)
    {
        // Without persistence, the only snapshots are leftovers of old full syncs.
        tally.no_persistence += 1;
    } else if has_all_of_the_old && persistence_of(cluster, modes, master) == Some(Persistence::Aof) {
        // For a master with an AOF, only its own data is guaranteed.
        tally.hidden_by_append_only_files += 1;
    } else {
        let better = disks.into_iter().filter(|(_, saved)| *saved > last).collect();
        check_loss(cluster, better, (master, &starts), waits, tally).context(label)?;
    }
    Ok(())
}

/// Checks that each server that returned with more data than the master still has it, or copied the old master unprompted.
/// `better` has the port of each such server and the number of the last write on its disk.
fn check_loss(
    cluster: &Cluster,
    better: Vec<(u16, u64)>,
    (old, starts): (u16, &Starts),
    waits: WaitMode,
    tally: &mut Tally,
) -> Result<()> {
    ensure!(waits != WaitMode::BootRole, "asking first did not save it");
    let (mut is_wiped, mut was_monitored) = (false, false);
    for (port, saved) in better {
        match fate(cluster, port, saved)? {
            DataOutcome::SyncedByCommand => anyhow::bail!("{port} lost its data by an order"),
            DataOutcome::Kept => ensure!(waits == WaitMode::Briefly, "{port} was not waited for"),
            DataOutcome::SyncedAtStartup => {
                is_wiped = true;
                was_monitored |= starts.were_monitored([port, old]);
            }
        }
    }
    ensure!(
        !(was_monitored && waits == WaitMode::Parked),
        "parking did not save it"
    );
    tally.better_copy_protected += usize::from(!is_wiped);
    tally.wiped_by_the_returning_master += usize::from(is_wiped);
    tally.wiped_while_monitored += usize::from(was_monitored);
    Ok(())
}

/// The last write on each server's disk, by port.
fn disks(cluster: &Cluster) -> Result<Vec<(u16, u64)>> {
    let last = |server: &Daemon| {
        let dir = server.file().with_file_name("");
        Ok((server.port(), last_write_on_disk(&dir, server.port())?))
    };
    cluster.servers.iter().map(last).collect()
}

/// A master that starts last with less data serves briefly until it is replaced, so allow time for that.
fn await_replacement(cluster: &Cluster, best: u64) {
    let _ = wait_for(
        "the best data are served",
        Duration::from_millis(SETTLING_MS),
        || {
            ensure!(last_write(&mut cluster.server_at(agreed_master(cluster)?)?.client()?)? >= best);
            Ok(())
        },
    );
}

/// Waits until the server has been overwritten, or is reported as protected and still has write number `saved`.
fn fate(cluster: &Cluster, port: u16, saved: u64) -> Result<DataOutcome> {
    let server = cluster.server_at(port)?;
    wait_for("its data is replaced, or said to be held", TIMEOUT, || {
        let fate = DataOutcome::of(server)?;
        if fate == DataOutcome::Kept {
            ensure!(is_reported_protected(cluster, port), "nothing is said of {port}");
            ensure!(
                last_write(&mut server.client()?)? >= saved,
                "{port} has less than {saved}"
            );
        }
        Ok(fate)
    })
}

/// Whether any sentinel has published `+data-held` for the server since it started.
fn is_reported_protected(cluster: &Cluster, port: u16) -> bool {
    let prefix = format!("slave 127.0.0.1:{port} ");
    let is_match = |event: &serde_json::Value| {
        let about = event["payload"]
            .as_str()
            .is_some_and(|text| text.starts_with(&prefix));
        event["name"] == "+data-held" && about
    };
    cluster.nodes.iter().any(|node| {
        let events = get_json(node.admin_port(), "/v1/events?limit=1000").unwrap_or_default();
        events
            .as_array()
            .is_some_and(|events| events.iter().any(is_match))
    })
}

fn persistence_of(cluster: &Cluster, modes: &[Persistence], port: u16) -> Option<Persistence> {
    let index = cluster.servers.iter().position(|server| server.port() == port)?;
    modes.get(index).copied()
}

fn grace(cluster: &Cluster) -> Duration {
    let line = cluster.options().settings.extra.first();
    let ms = line.and_then(|line| line.rsplit(' ').next()?.parse().ok());
    Duration::from_millis(ms.unwrap_or(30_000))
}

/// Waits until all replicas are attached, running `ACCEPT-LOSS` if a protected server prevents that.
fn restore_group(cluster: &mut Cluster) -> Result<()> {
    let _ = wait_for("all are attached without help", Duration::from_secs(15), || {
        let info = cluster.master_server()?.info("replication")?;
        ensure!(info.get("connected_slaves").is_some_and(|count| count == "2"));
        Ok(())
    })
    .or_else(|_| {
        let reply = cluster.node(0)?.command(&["SENTINEL", "ACCEPT-LOSS", GROUP])?;
        println!("  ACCEPT-LOSS: {reply}");
        Ok::<(), anyhow::Error>(())
    });
    // Outages that follow each other at once share one `data-grace`.
    wait_for("the master is back for good", TIMEOUT, || {
        let master = get_json(cluster.node(0)?.admin_port(), &format!("/v1/masters/{GROUP}"))?;
        ensure!(master["lineage"]["held_ms"] == 0, "{}", master["lineage"]);
        Ok(())
    })?;
    cluster.wait_ready()
}

/// Writes in three steps, after each of which random servers save. One replica may be frozen for the last step.
fn fill(
    cluster: &mut Cluster,
    master: u16,
    modes: &[Persistence],
    written: &mut u64,
    rng: &mut StdRng,
) -> Result<()> {
    let replicas = cluster.ports_except(master);
    let mut stopped = None;
    for step in 0..3 {
        if step == 2 && rng.random_bool(0.5) {
            let port = *replicas.choose(rng).context("no replica")?;
            cluster.server_at_mut(port)?.process()?.freeze()?;
            stopped = Some(port);
        }
        let mut client = cluster.server_at(master)?.client()?;
        for _ in 0..STEP {
            *written += 1;
            let number = written.to_string();
            ensure!(
                client
                    .command(&["SET", &format!("key:{number}"), &number])?
                    .is_ok()
            );
            ensure!(client.command(&["SET", LAST, &number])?.is_ok());
        }
        let others = if stopped.is_some() { "1" } else { "2" };
        client.command(&["WAIT", others, "5000"])?;
        for (server, persistence) in cluster.servers.iter().zip(modes) {
            let can_save = stopped != Some(server.port()) && *persistence == Persistence::Rdb;
            if can_save && rng.random_bool(0.5) {
                save(cluster, server.port())?;
            }
        }
        // The sentinels may or may not observe this step.
        pause_ms(rng.random_range(0..2_000));
    }
    Ok(())
}

fn kill_all(cluster: &mut Cluster, rng: &mut StdRng) -> Result<()> {
    let servers = cluster.servers.len();
    let mut all: Vec<usize> = (0..servers + cluster.nodes.len()).collect();
    all.shuffle(rng);
    for index in all {
        match index.checked_sub(servers) {
            None => cluster
                .servers
                .get_mut(index)
                .context("no server")?
                .process()?
                .kill9()?,
            Some(node) => cluster.node_mut(node)?.process()?.kill9()?,
        }
        pause_ms(rng.random_range(0..300));
    }
    Ok(())
}

/// Start times in milliseconds.
#[derive(Debug)]
struct Starts {
    /// Time and port of each server, in start order.
    servers: Vec<(u64, u16)>,
    /// When the second of the three sentinels started.
    majority: u64,
}

impl Starts {
    /// Whether a majority of the sentinels was ready before both servers were running.
    fn were_monitored(&self, pair: [u16; 2]) -> bool {
        let of_pair = self.servers.iter().filter(|(_, port)| pair.contains(port));
        let both_running = of_pair.map(|(at, _)| *at).max().unwrap_or(0);
        both_running > self.majority + SETTLING_MS
    }
}

/// Starts all processes at random times.
fn start_all(cluster: &mut Cluster, waits: WaitMode, rng: &mut StdRng) -> Result<Starts> {
    let longest: u64 = if is_soak() { 60_000 } else { 5_000 };
    let servers = cluster.servers.len();
    let mut all: Vec<(u64, usize)> = (0..servers + cluster.nodes.len())
        .map(|index| (rng.random_range(0..longest), index))
        .collect();
    all.sort_unstable();
    let sentinels = all.iter().filter(|(_, index)| *index >= servers);
    let majority = sentinels.map(|(at, _)| *at).nth(1).context("no majority")?;
    let (mut at, mut started) = (0, Vec::new());
    for (start, index) in all {
        pause_ms(start.saturating_sub(at));
        at = start;
        match index.checked_sub(servers) {
            None => {
                let server = cluster.servers.get_mut(index).context("no server")?;
                started.push((start, server.port()));
                match waits {
                    WaitMode::BootRole => launch_with_boot_role(cluster, index)?,
                    _ => server.launch()?,
                }
            }
            Some(node) => cluster.node_mut(node)?.launch()?,
        }
    }
    Ok(Starts {
        servers: started,
        majority,
    })
}

/// The master that all sentinels name.
fn agreed_master(cluster: &Cluster) -> Result<u16> {
    let first = cluster.node(0)?.master_port()?;
    for node in &cluster.nodes {
        let named = node.master_port()?;
        ensure!(named == first, "{named} and {first} are named");
    }
    Ok(first)
}

fn last_write(client: &mut Client) -> Result<u64> {
    match client.observe(&["GET", LAST])? {
        Value::Null => Ok(0),
        other => other.text()?.parse().context("not a number"),
    }
}

/// The last write on a stopped server's disk. A temporary server reads it from a copy of the files.
fn last_write_on_disk(dir: &Path, port: u16) -> Result<u64> {
    let copy = tempfile::tempdir()?;
    copy_files(dir, copy.path())?;
    let own = Port::reserve()?;
    let text = std::fs::read_to_string(copy.path().join("redis.conf"))?;
    let lines = text.lines().filter(|line| {
        let first = line.split(' ').next().unwrap_or_default();
        !["port", "dir", "replicaof", "logfile", "pidfile"].contains(&first)
    });
    let mut config: String = lines.map(|line| format!("{line}\n")).collect();
    config += &format!(
        "port {}\ndir {}\nlogfile copy.log\n",
        own.number(),
        copy.path().display()
    );
    let path = copy.path().join("copy.conf");
    std::fs::write(&path, config)?;
    let args = [path.display().to_string()];
    let output = copy.path().join("output.log");
    let mut process = Process::spawn("copy", &redis::program()?, &args, copy.path(), &output)?;
    let last = wait_for(&format!("the copy of {port} is read"), TIMEOUT, || {
        let mut client = Client::connect(own.number(), Duration::from_secs(2))?;
        last_write(&mut client)
    })?;
    process.kill9()?;
    Ok(last)
}

fn copy_files(from: &Path, to: &Path) -> Result<()> {
    for entry in std::fs::read_dir(from)? {
        let path = entry?.path();
        let target = to.join(path.file_name().context("no name")?);
        if path.is_dir() {
            std::fs::create_dir_all(&target)?;
            copy_files(&path, &target)?;
        } else {
            std::fs::copy(&path, &target)?;
        }
    }
    Ok(())
}

#[test]
fn snapshots() {
    rounds("snapshots", Persistence::Rdb, WaitMode::ForAll);
}

#[test]
fn append_only_files() {
    rounds("append_only_files", Persistence::Aof, WaitMode::ForAll);
}

#[test]
fn nothing_on_disk() {
    rounds("nothing_on_disk", Persistence::Nothing, WaitMode::ForAll);
}

#[test]
fn mixed_persistence() {
    rounds("mixed_persistence", Persistence::Mixed, WaitMode::ForAll);
}

#[test]
fn snapshots_with_a_parked_master() {
    rounds(
        "snapshots_with_a_parked_master",
        Persistence::Rdb,
        WaitMode::Parked,
    );
}

#[test]
#[ignore = "make soak"]
fn append_only_files_with_a_parked_master() {
    rounds(
        "append_only_files_with_a_parked_master",
        Persistence::Aof,
        WaitMode::Parked,
    );
}

#[test]
#[ignore = "make soak"]
fn nothing_on_disk_with_a_parked_master() {
    rounds(
        "nothing_on_disk_with_a_parked_master",
        Persistence::Nothing,
        WaitMode::Parked,
    );
}

#[test]
#[ignore = "make soak"]
fn mixed_with_a_parked_master() {
    rounds("mixed_with_a_parked_master", Persistence::Mixed, WaitMode::Parked);
}

#[test]
fn snapshots_with_a_short_grace() {
    rounds(
        "snapshots_with_a_short_grace",
        Persistence::Rdb,
        WaitMode::Briefly,
    );
}

#[test]
#[ignore = "make soak"]
fn snapshots_with_boot_role() {
    rounds("snapshots_with_boot_role", Persistence::Rdb, WaitMode::BootRole);
}

#[test]
#[ignore = "make soak"]
fn append_only_files_with_boot_role() {
    rounds(
        "append_only_files_with_boot_role",
        Persistence::Aof,
        WaitMode::BootRole,
    );
}

#[test]
#[ignore = "make soak"]
fn nothing_on_disk_with_boot_role() {
    rounds(
        "nothing_on_disk_with_boot_role",
        Persistence::Nothing,
        WaitMode::BootRole,
    );
}

#[test]
fn mixed_with_boot_role() {
    rounds("mixed_with_boot_role", Persistence::Mixed, WaitMode::BootRole);
}

#[test]
fn a_servers_log_distinguishes_commanded_from_unprompted_syncs() {
    scenario("fates", ClusterOptions::default(), |cluster| {
        let master = cluster.master_port()?;
        let replica = cluster.ports_except(master)[0];
        let fate = |cluster: &Cluster, port| DataOutcome::of(cluster.server_at(port)?);
        cluster.stop_sentinels()?;
        ensure!(fate(cluster, master)? == DataOutcome::Kept);
        ensure!(fate(cluster, replica)? == DataOutcome::SyncedAtStartup);
        write(cluster, master, "key", 1)?;
        wait_keys(cluster, replica, 1)?;
        exec(cluster, replica, &["REPLICAOF", "NO", "ONE"])?;
        exec(cluster, master, &["SET", "lost", "1"])?;
        exec(cluster, master, &["REPLICAOF", "127.0.0.1", &replica.to_string()])?;
        wait_keys(cluster, master, 1)?;
        ensure!(fate(cluster, master)? == DataOutcome::SyncedByCommand);
        Ok(())
    });
}
