//! Unmodified client libraries find the master by name, keep writing through failovers and the loss of any sentinel, read
//! from replicas, and authenticate. docs/COMPATIBILITY.md has the results.
//!
//! All libraries share one deployment and run at the same time. `SENTINEL_TEST_CLIENTS=fred,predis` selects some of them,
//! `SENTINEL_TEST_DRIVERS` selects external drivers, and `SENTINEL_PROGRAM=stock` tests the system's `redis-sentinel`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use integration::harness::driver::{Driver, Task};
use integration::harness::libraries::{self, DISCOVERY, Lack, Library};
use integration::harness::redis::Access;
use integration::harness::resp::Credentials;
use integration::harness::sentinel::GROUP;
use integration::harness::time::{ms_since, now, pause_ms};
use integration::harness::{Cluster, ClusterOptions, scenario};

/// How long a library may take to recover. node-redis polls the sentinels only every ten seconds.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A library and its running driver program.
struct Client {
    library: Library,
    driver: Driver,
    /// Milliseconds until it wrote to the new master, for each failover.
    recovery_ms: Vec<f64>,
}

/// The credentials of the drivers.
#[derive(Clone, Default)]
struct Identity {
    /// Credentials for the sentinels. With `per_library_users`, each library substitutes its own user name.
    sentinel: Option<Credentials>,
    per_library_users: bool,
    server: Option<Credentials>,
}

impl Identity {
    fn sentinel_credentials(&self, library: &Library) -> Option<Credentials> {
        let mut access = self.sentinel.clone();
        if self.per_library_users
            && let Some(access) = &mut access
        {
            access.user = Some(user_of(library));
        }
        access
    }
}

/// The library's ACL user on the sentinels.
fn user_of(library: &Library) -> String {
    library.name.replace([' ', '(', ')'], "-")
}

/// A library with its program and the folder to run it in.
type Installed = (Library, Vec<PathBuf>, PathBuf);

/// Installs the selected libraries, except those with any of the limitations in `lacks`.
fn install_all(lacks: &[Lack]) -> Result<Vec<Installed>> {
    let mut installed = Vec::new();
    for library in libraries::wanted()? {
        if library.lacks.iter().any(|lack| lacks.contains(lack)) {
            println!(
                "LEFT OUT: {} cannot do this, see docs/COMPATIBILITY.md",
                library.name
            );
        } else {
            let (program, folder) = library.program()?;
            installed.push((library, program, folder));
        }
    }
    Ok(installed)
}

fn start_all(cluster: &Cluster, installed: &[Installed], identity: &Identity) -> Result<Vec<Client>> {
    let mut clients = Vec::new();
    for (library, program, folder) in installed {
        let task = Task {
            program: program.clone(),
            folder: folder.clone(),
            library: library.package().to_owned(),
            sentinels: cluster.sentinel_ports(),
            master: GROUP.to_owned(),
            key: format!("written:{}:{}", library.name, identity.per_library_users),
            sentinel_access: identity.sentinel_credentials(library),
            access: identity.server.clone(),
            ca: None,
        };
        let driver = Driver::start(&task).context(library.name)?;
        clients.push(Client {
            library: *library,
            driver,
            recovery_ms: Vec::new(),
        });
    }
    Ok(clients)
}

/// Waits until `done` holds for every client. On a timeout, the error lists the remaining ones.
fn wait_all(
    clients: &mut [Client],
    what: &str,
    mut done: impl FnMut(&mut Client, usize) -> Result<bool>,
) -> Result<()> {
    let start = now();
    let mut missing: Vec<usize> = (0..clients.len()).collect();
    loop {
        let mut pending = Vec::new();
        for index in missing {
            let Some(client) = clients.get_mut(index) else {
                continue;
            };
            let ended = client.driver.poll_output();
            if let Err(reason) = ended {
                bail!("{}: {reason}\n    {}", client.library.name, client.driver.tail());
            }
            if !done(client, index)? {
                pending.push(index);
            }
        }
        if pending.is_empty() {
            return Ok(());
        }
        if now().saturating_duration_since(start) > TIMEOUT {
            let reports: Vec<String> = pending
                .iter()
                .filter_map(|index| clients.get(*index))
                .map(|client| format!("{}:\n    {}", client.library.name, client.driver.tail()))
                .collect();
            bail!("still not: {what}: {}", reports.join("\n"));
        }
        missing = pending;
        pause_ms(5);
    }
}

/// Reads that a replica answered, plus the stray ones, which a master answered.
fn all_reads(client: &Client) -> usize {
    client.driver.reads() + client.driver.stray_reads()
}

/// Waits until all clients write and read. Only the first reads must come from a replica: a library that asks between the
/// promotion and the switch gets the old replica list, and then keeps reading from the new master.
fn wait_working(clients: &mut [Client]) -> Result<()> {
    let before: Vec<(usize, usize)> = clients
        .iter()
        .map(|client| (client.driver.written().len(), all_reads(client)))
        .collect();
    wait_all(clients, "it writes, and reads from a replica", |client, index| {
        let (written, reads) = before.get(index).copied().unwrap_or_default();
        let reads_replicas = !client.library.lacks.contains(&Lack::ReplicaReads);
        Ok(client.driver.written().len() >= written + 20
            && all_reads(client) > reads
            && (!reads_replicas || client.driver.reads() > 0))
    })
}

/// Waits until all clients write to the new master at `port`.
fn wait_moved(cluster: &Cluster, clients: &mut [Client], port: u16, since: Instant) -> Result<()> {
    for client in clients.iter_mut() {
        client.driver.poll_output().context(client.library.name)?;
    }
    let marks: Vec<u64> = clients
        .iter()
        .map(|client| client.driver.written().last().copied().unwrap_or(0))
        .collect();
    let server = cluster.server_at(port)?;
    wait_all(clients, "it writes to the new master", |client, index| {
        let mark = marks.get(index).copied().unwrap_or(0);
        let Some(last) = client.driver.written().last().copied() else {
            return Ok(false);
        };
        // The old master may have accepted a write before its demotion, so look for the write on the new one.
        if last <= mark {
            return Ok(false);
        }
        let has = server.command(&["SISMEMBER", client.driver.key(), &last.to_string()])?;
        if has.text()? != "1" {
            return Ok(false);
        }
        client.recovery_ms.push(ms_since(since));
        Ok(true)
    })
}

/// Kills the master, waits for the clients to move, and restarts it as a replica.
fn crash_master(cluster: &mut Cluster, clients: &mut [Client]) -> Result<()> {
    let old = cluster.master_port()?;
    cluster.server_at_mut(old)?.process()?.kill9()?;
    let since = now();
    let new = cluster.wait_new_master(old, TIMEOUT)?;
    wait_moved(cluster, clients, new, since)?;
    cluster.server_at_mut(old)?.restart()?;
    cluster.wait_ready()?;
    wait_working(clients).with_context(|| replica_flags(cluster))
}

/// Kills one sentinel, then runs `SENTINEL FAILOVER` on a live master. Clients that queried or subscribed to that sentinel
/// must learn of the switch from another one.
fn lose_sentinel(cluster: &mut Cluster, clients: &mut [Client], index: usize) -> Result<()> {
    cluster.node_mut(index)?.process()?.kill9()?;
    let old = cluster.master_port()?;
    let other = *cluster.running().first().context("no sentinel is left")?;
    let reply = integration::harness::wait::wait_for("the failover is accepted", TIMEOUT, || {
        let reply = cluster.node(other)?.command(&["SENTINEL", "FAILOVER", GROUP])?;
        ensure!(reply.is_ok(), "SENTINEL FAILOVER was answered {reply}");
        Ok(reply)
    });
    reply?;
    let since = now();
    let new = cluster.wait_new_master(old, TIMEOUT)?;
    wait_moved(cluster, clients, new, since)?;
    cluster.node_mut(index)?.start()?;
    cluster.wait_ready()?;
    wait_working(clients).with_context(|| replica_flags(cluster))
}

/// The replica flags that each sentinel reports. Libraries choose a replica by them.
fn replica_flags(cluster: &Cluster) -> String {
    let flags = |index: usize| -> Result<String> {
        let reply = cluster.node(index)?.command(&["SENTINEL", "REPLICAS", GROUP])?;
        let replicas = reply.array()?.iter().map(|replica| {
            let pairs = replica.pairs()?;
            let field = |name: &str| pairs.get(name).cloned().unwrap_or_default();
            Ok(format!("{} {}", field("name"), field("flags")))
        });
        Ok(replicas.collect::<Result<Vec<_>>>()?.join("; "))
    };
    let lines = (0..cluster.nodes.len()).map(|index| match flags(index) {
        Ok(flags) => format!("sentinel {index}: {flags}"),
        Err(reason) => format!("sentinel {index}: {reason}"),
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// The denials in the sentinels' `ACL LOG`.
fn refusals(cluster: &Cluster) -> String {
    let refused = |index: usize| -> Result<Vec<String>> {
        let log = cluster.node(index)?.command(&["ACL", "LOG"])?;
        let entries = log.array()?.iter().map(|entry| {
            let pairs = entry.pairs()?;
            let field = |name: &str| pairs.get(name).cloned().unwrap_or_default();
            Ok(format!("{}: {}", field("username"), field("object")))
        });
        entries.collect()
    };
    let mut all: Vec<String> = (0..cluster.nodes.len())
        .flat_map(|index| refused(index).unwrap_or_else(|reason| vec![format!("{reason:#}")]))
        .collect();
    all.sort();
    all.dedup();
    format!("refused at the sentinels: {}", all.join("; "))
}

/// Acknowledged writes that the master does not have.
fn lost_writes(cluster: &Cluster, driver: &Driver) -> Result<usize> {
    let mut master = cluster.master_server()?.client()?;
    let members = master.command(&["SMEMBERS", driver.key()])?;
    let members = members.array()?.iter().map(|member| member.text());
    let members = members.collect::<Result<BTreeSet<_>>>()?;
    let written = driver.written().iter();
    Ok(written
        .filter(|number| !members.contains(&number.to_string()))
        .count())
}

/// Replication is asynchronous: a crash may lose the last writes, so they are counted, not forbidden.
fn report(cluster: &Cluster, clients: &[Client]) -> Result<()> {
    println!(
        "| Library | Version | Writing again after (ms) | Errors | Lost | Reads from a replica, a master |"
    );
    println!("|---|---|---|---|---|---|");
    for client in clients {
        let times: Vec<String> = client.recovery_ms.iter().map(|ms| format!("{ms:.0}")).collect();
        println!(
            "| {} | {} | {} | {} of {} | {} | {}, {} |",
            client.library.name,
            client.driver.version(),
            times.join(", "),
            client.driver.errors(),
            client.driver.written().len() + client.driver.errors(),
            lost_writes(cluster, &client.driver)?,
            client.driver.reads(),
            client.driver.stray_reads()
        );
    }
    Ok(())
}

mod needs_clients {
    use super::*;

    #[test]
    fn clients_follow_failovers_and_survive_the_loss_of_any_sentinel() {
        scenario(
            "clients_follow_failovers_and_survive_the_loss_of_any_sentinel",
            ClusterOptions::default(),
            |cluster| {
                let mut clients = start_all(cluster, &install_all(&[])?, &Identity::default())?;
                wait_working(&mut clients)?;
                crash_master(cluster, &mut clients)?;
                for index in 0..cluster.nodes.len() {
                    lose_sentinel(cluster, &mut clients, index)?;
                }
                report(cluster, &clients)
            },
        );
    }

    #[test]
    fn clients_authenticate_at_sentinels_and_servers() {
        let mut options = ClusterOptions {
            access: Access::Acl,
            ..ClusterOptions::default()
        };
        let secret = "sentinel_password";
        options.settings.password = Some(String::from(secret));
        for library in libraries::wanted().unwrap() {
            let (name, needs) = (user_of(&library), library.needs);
            let user = format!("user {name} on >{secret} {DISCOVERY} {needs}");
            options.settings.extra.push(user.trim_end().to_owned());
        }
        let identity = |per_library_users| Identity {
            sentinel: Some(Credentials {
                user: None,
                password: String::from(secret),
            }),
            per_library_users,
            server: Access::Acl.credentials(),
        };
        scenario(
            "clients_authenticate_at_sentinels_and_servers",
            options,
            |cluster| {
                let installed = install_all(&[Lack::SentinelPassword, Lack::User])?;
                // First as the sentinels' default user, then as read-only users.
                let mut clients = start_all(cluster, &installed, &identity(false))?;
                wait_all(&mut clients, "it writes", |client, _| {
                    Ok(!client.driver.written().is_empty())
                })?;
                drop(clients);
                let mut clients = start_all(cluster, &installed, &identity(true))?;
                wait_working(&mut clients).with_context(|| refusals(cluster))?;
                crash_master(cluster, &mut clients)?;
                println!("{}", refusals(cluster));
                report(cluster, &clients)
            },
        );
    }
}
