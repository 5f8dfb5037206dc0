//! Client libraries, job queues and a benchmark do not notice switchovers through two proxies, with passwords and TLS.
//!
//! `make soak` runs twenty switchovers in each mode, and five with a round trip of 70 ms.

use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use anyhow::{Context, Result, ensure};
use integration::harness::client_runtime::script;
use integration::harness::conditions::SlowNetwork;
use integration::harness::driver::{Driver, Task};
use integration::harness::libraries::{LIBRARIES, Library, job_runtime};
use integration::harness::process::{Process, find_program, tail};
use integration::harness::proxy::Proxy;
use integration::harness::resp::Credentials;
use integration::harness::sentinel::{GROUP, Program};
use integration::harness::{Daemon, Deployment, redis, runs};

use crate::tls_world::World;
use crate::{contains, wait};

/// The IP of the servers and sentinels. Applications and proxies use 127.0.0.1.
const IP: &str = "127.0.0.2";
/// The proxy's ACL user, as given in the manual.
const PROXY_USER: &str = "user proxy on >proxy-secret resetchannels &__sentinel__:barrier +spublish +wait +role +client|unblock +script|load +script|exists";

/// Starts three servers and three sentinels, which use TLS among each other. Returns the sentinels' TLS addresses.
fn deploy(world: &mut Deployment, tls: &World, durability: &str) -> Result<Vec<String>> {
    let (ports, sentinel) = (world.free_ports(12)?, Program::ours()?);
    let (plain, secure) = ports.split_at(6);
    for (index, (port, tls_port)) in plain.iter().zip(secure).enumerate() {
        let mut text = format!(
            "{}port {port}\nbind {IP}\nprotected-mode no\nlogfile process.log\n",
            tls.tls_lines(*tls_port)
        );
        let master = format!("{IP} {}", secure[0]);
        let (program, list) = if index < 3 {
            text += &format!(
                "save \"\"\nrepl-diskless-sync-delay 0\nreplica-announce-ip {IP}\nrequirepass secret\nmasterauth secret\n{PROXY_USER}\nuser app on >app-secret +@all ~* &*\n"
            );
            text.extend((index > 0).then(|| format!("replicaof {master}\n")));
            (redis::program()?, &mut world.servers)
        } else {
            text += &format!(
                "admin-port 0\nrequirepass secret\nsentinel announce-ip {IP}\nsentinel monitor {GROUP} {master} 2\nsentinel auth-pass {GROUP} secret\nsentinel down-after-milliseconds {GROUP} 5000\nsentinel durability {GROUP} {durability}\n"
            );
            (sentinel.clone(), &mut world.nodes)
        };
        let mut daemon = Daemon::prepare(&format!("process-{index}"), tls.path(), &program, (IP, *port))?
            .with_credentials(Some(Credentials {
                user: None,
                password: "secret".to_owned(),
            }));
        daemon.write(&text)?;
        daemon.start()?;
        list.push(daemon);
    }
    wait("the cluster has formed", || {
        world
            .nodes
            .iter()
            .try_for_each(|node| node.check_info(GROUP, "slaves=2,sentinels=3"))
    })?;
    wait("failover is enabled", || {
        world.check_enabled_on(&[0, 1, 2], GROUP)
    })?;
    Ok(secure[3..].iter().map(|port| format!("{IP}:{port}")).collect())
}

/// Starts each library twice: with RESP2 through the plain proxy, and with RESP3 through the TLS proxy.
fn start_drivers(proxies: &[Proxy; 2], tls: &World) -> Result<Vec<Driver>> {
    let mut drivers = Vec::new();
    for (name, driver) in [
        ("redis-py", "busy_redis_py.py"),
        ("ioredis", "busy_node.js"),
        ("node-redis", "busy_node.js"),
        ("redis (crate)", "busy_redis_rs"),
    ] {
        let library = LIBRARIES
            .into_iter()
            .find(|library| library.name == name)
            .context("no such library")?;
        let (program, folder) = Library { driver, ..library }.program()?;
        for (proxy, protocol) in proxies.iter().zip([2, 3]) {
            drivers.push(Driver::start(&Task {
                program: program.clone(),
                folder: folder.clone(),
                library: library.package().to_owned(),
                sentinels: vec![proxy.port()],
                master: GROUP.to_owned(),
                key: format!("{name}:resp{protocol}"),
                sentinel_access: None,
                access: Some(Credentials {
                    user: Some("app".to_owned()),
                    password: "app-secret".to_owned(),
                }),
                ca: (protocol == 3).then(|| tls.ca.file.clone()),
            })?);
        }
    }
    Ok(drivers)
}

/// Starts RQ and BullMQ. Returns the workers first, then the producers.
fn start_queues(proxy: &Proxy, folder: &Path) -> Result<Vec<Process>> {
    let mut processes = Vec::new();
    for (role, framework) in ["worker", "producer"]
        .into_iter()
        .flat_map(|role| [(role, "rq"), (role, "bullmq")])
    {
        let mut args = job_runtime(framework)?;
        // RQ forks and needs many round trips for each job, so it falls behind on a slow link or a busy machine.
        args.insert(0, "JOB_BACKLOG=3".to_owned());
        args.extend([
            role.to_owned(),
            format!("redis://app:app-secret@127.0.0.1:{}", proxy.port()),
        ]);
        let env = find_program("env").context("env is not installed")?;
        let name = format!("{framework}.{role}");
        processes.push(Process::spawn(&name, &env, &args, folder, &folder.join(&name))?);
    }
    Ok(processes)
}

fn lines(file: &Path) -> Vec<String> {
    std::fs::read_to_string(file)
        .unwrap_or_default()
        .lines()
        .map(str::to_owned)
        .collect()
}

fn await_work(drivers: &mut [Driver], queues: &mut [Process], folder: &Path) -> Result<()> {
    drivers.iter_mut().try_for_each(Driver::poll_output)?;
    let written: Vec<usize> = drivers.iter().map(|driver| driver.written().len()).collect();
    let ran = || ["rq", "bullmq"].map(|framework| lines(&folder.join(format!("{framework}.ran"))).len());
    let before = ran();
    let outcome = wait("every application works", || {
        for (driver, before) in drivers.iter_mut().zip(&written) {
            driver.poll_output()?;
            ensure!(
                driver.errors() > 0 || driver.written().len() > before + 1,
                "{}",
                driver.key()
            );
        }
        ensure!(
            ran().iter().zip(before).all(|(now, before)| *now > before),
            "jobs: {:?}",
            ran()
        );
        Ok(())
    });
    for driver in drivers {
        ensure!(driver.errors() == 0, "{}: {}", driver.key(), driver.tail());
    }
    for process in queues {
        let printed = tail(&folder.join(process.name()), 30);
        // Only the RQ worker prints anything in normal operation.
        ensure!(
            process.exit_status().is_none() && (printed.trim().is_empty() || process.name() == "rq.worker"),
            "{}: {printed}",
            process.name()
        );
    }
    outcome
}

/// Runs until `is_over` is set, and returns the number of `INCR`s sent.
fn benchmark(proxy: &Proxy, requests: u64, is_over: &AtomicBool) -> Result<u64> {
    let valkey = script("../../target/servers/valkey-9/bin/valkey-benchmark");
    let program = Some(valkey)
        .filter(|path| path.is_file())
        .or(find_program("redis-benchmark"))
        .context("redis-benchmark is not installed")?;
    let mut sent = 0;
    while !is_over.load(SeqCst) {
        let line = format!(
            "-p {} --user app -a app-secret -c 2 -P 4 -n {requests} -q INCR benchmark",
            proxy.port()
        );
        let output = Command::new(&program).args(line.split(' ')).output()?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        sent += requests;
    }
    Ok(sent)
}

fn switch_over(world: &Deployment) -> Result<()> {
    let old = world.nodes[0].master_port_of(GROUP)?;
    wait("the switchover is accepted", || {
        let attached = world.servers.iter().map(|server| {
            Ok(server
                .ask(&["INFO", "replication"])?
                .matches("state=online")
                .count())
        });
        ensure!(attached.sum::<Result<usize>>()? == 2, "a replica is not attached");
        world.nodes[0].expect_ok(&["SENTINEL", "FAILOVER", GROUP])
    })?;
    world
        .wait_new_master(&[0, 1, 2], GROUP, old, crate::TIMEOUT)
        .map(drop)
}

fn expect_jobs_ran_once(queues: &mut [Process], folder: &Path) -> Result<()> {
    queues[2..].iter_mut().try_for_each(Process::kill9)?;
    for framework in ["rq", "bullmq"] {
        let [accepted, ran] = ["accepted", "ran"].map(|file| folder.join(format!("{framework}.{file}")));
        wait("every accepted job has run", || {
            let ran = lines(&ran);
            ensure!(
                lines(&accepted).iter().all(|job| ran.contains(job)),
                "{framework}: {} have run",
                ran.len()
            );
            Ok(())
        })?;
        let ran = lines(&ran);
        ensure!(
            ran.iter().collect::<std::collections::BTreeSet<_>>().len() == ran.len(),
            "{framework} ran a job twice"
        );
    }
    Ok(())
}

fn run_switchovers(
    world: &mut Deployment,
    tls: &World,
    durability: &str,
    switchovers: usize,
    is_slow: bool,
) -> Result<()> {
    let sentinels = deploy(world, tls, durability)?;
    let options = format!(
        "--user proxy --password proxy-secret --sentinel-password secret --tls-servers --tls-sentinels --tls-ca-cert-file {} --tls-cert-file {} --tls-key-file {} {}",
        tls.ca.file.display(),
        tls.certificate.cert.display(),
        tls.certificate.key.display(),
        if durability == "sync" {
            "--require-sync"
        } else {
            ""
        }
    );
    let proxies = [
        Proxy::start(&sentinels, &options)?,
        Proxy::start(&sentinels, &format!("{options} --tls-clients"))?,
    ];
    proxies
        .iter()
        .try_for_each(|proxy| proxy.await_hold_polling(&world.nodes[0], 2))?;
    let (mut drivers, mut queues) = (
        start_drivers(&proxies, tls)?,
        start_queues(&proxies[0], tls.path())?,
    );
    let is_over = AtomicBool::new(false);
    let sent = std::thread::scope(|scope| {
        let benchmark = scope.spawn(|| benchmark(&proxies[0], if is_slow { 80 } else { 4_000 }, &is_over));
        let outcome = (0..=switchovers).try_for_each(|done| {
            await_work(&mut drivers, &mut queues, tls.path())?;
            if done < switchovers {
                switch_over(world)
            } else {
                Ok(())
            }
        });
        is_over.store(true, SeqCst);
        println!(
            "{durability}, {switchovers} switchovers, closed: {:?}",
            proxies.each_ref().map(Proxy::dropped)
        );
        outcome.and(benchmark.join().unwrap())
    })?;
    let mut client = proxies[0].connect()?;
    client.command(&["AUTH", "app", "app-secret"])?;
    ensure!(
        client.command(&["GET", "benchmark"])?.text()? == sent.to_string(),
        "{sent} INCRs were sent"
    );
    expect_jobs_ran_once(&mut queues, tls.path())?;
    // RQ's worker subscribes to a channel for commands.
    proxies.iter().try_for_each(|proxy| {
        proxy
            .dropped()?
            .iter()
            .try_for_each(|sample| contains(sample, "subscriber"))
    })
}

fn run(durability: &str, conditions: &str, switchovers: usize) -> Result<()> {
    // Packages are installed while the network is still reachable.
    for library in LIBRARIES
        .iter()
        .filter(|library| ["redis-py", "ioredis", "redis (crate)"].contains(&library.name))
    {
        library.program()?;
    }
    ["rq", "bullmq"]
        .into_iter()
        .try_for_each(|framework| job_runtime(framework).map(drop))?;
    let slow = SlowNetwork::enter(conditions.parse()?)?;
    if slow.is_some() {
        // Once the address is assigned, connections to it also use it as their source, so the proxies' links are delayed too.
        ensure!(
            Command::new("ip")
                .args(["address", "add", IP, "dev", "lo"])
                .status()?
                .success()
        );
    }
    let (tls, mut world) = (World::for_libraries(), Deployment::new()?);
    run_switchovers(&mut world, &tls, durability, switchovers, slow.is_some())
        .with_context(|| world.tails(25))
}

mod needs_python {
    use super::*;

    mod needs_node {
        use super::*;

        #[test]
        #[ignore = "keeps two cores busy for minutes; make proxy-test runs it"]
        fn under_async() -> Result<()> {
            run("async", "none", runs(3, 20))
        }

        #[test]
        #[ignore = "keeps two cores busy for minutes; make proxy-test runs it"]
        fn under_sync() -> Result<()> {
            run("sync", "none", runs(3, 20))
        }

        mod needs_root {
            use super::*;

            #[test]
            #[ignore = "takes minutes; make soak runs it"]
            fn over_a_slow_link_under_async() -> Result<()> {
                run("async", "rtt=70", 5)
            }

            #[test]
            #[ignore = "takes minutes; make soak runs it"]
            fn over_a_slow_link_under_sync() -> Result<()> {
                run("sync", "rtt=70", 5)
            }
        }
    }
}
