//! Tests `sentinel outside-port`: what it shows, and client libraries in a namespace that has only the outside addresses.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::harness::cli::{self, sentinelctl};
use integration::harness::driver::{Driver, Task};
use integration::harness::hosts::Hosts;
use integration::harness::resp::{Client, Credentials, Value};
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, Daemon, libraries};

const TIMEOUT: Duration = Duration::from_secs(60);
/// The outside ports of the first server and the first sentinel.
const SERVERS: u16 = 7000;
const SENTINELS: u16 = 7100;

fn login() -> Option<Credentials> {
    Some(Credentials {
        user: None,
        password: "the-password-of-the-sentinels".to_owned(),
    })
}

/// Maps all sentinels and this many servers to `host`. Returns the sentinels' outside ports.
fn start(host: &str, servers: usize) -> Result<(Cluster, Vec<u16>)> {
    let mut options = cli::options();
    options.settings.password = login().map(|login| login.password);
    let mut cluster = Cluster::start_servers(options)?;
    let ports = cluster.free_ports(3)?;
    let all = cluster
        .servers
        .iter()
        .zip(SERVERS..)
        .take(servers)
        .chain(cluster.nodes.iter().zip(SENTINELS..));
    let line = |(inside, port): (&Daemon, u16)| {
        format!(
            "sentinel outside-address 127.0.0.1:{} {host}:{port}\n",
            inside.port()
        )
    };
    let lines: String = all.map(line).collect();
    for (node, port) in cluster.nodes.iter().zip(&ports) {
        node.write(&format!("{}sentinel outside-port {port}\n{lines}", node.text()?))?;
    }
    cluster.start_nodes(&[0, 1, 2])?;
    cluster.wait_ready()?;
    Ok((cluster, ports))
}

#[test]
fn the_outside_port_names_only_outside_addresses() -> Result<()> {
    let (mut cluster, ports) = start("db.example", 2)?;
    let refusal = Client::connect(ports[0], TIMEOUT)?.command(&["SENTINEL", "MASTERS"])?;
    ensure!(
        refusal.error().is_some_and(|error| error.starts_with("NOAUTH")),
        "{refusal}"
    );
    let connect = || Client::connect_as(ports[0], TIMEOUT, login().as_ref());
    let (mut client, mut events) = (connect()?, connect()?);
    events.command(&["PSUBSCRIBE", "*"])?;
    for (line, outside) in [
        ("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", "7000"),
        ("SENTINEL MASTER mymaster", "7000"),
        ("SENTINEL MASTERS", "7000"),
        ("SENTINEL REPLICAS mymaster", "db.example:7001"),
        ("SENTINEL SENTINELS mymaster", "7102"),
        ("INFO", "address=db.example:7000"),
        ("SENTINEL INFO-CACHE mymaster", "main port"),
        ("SENTINEL FAILOVER mymaster", "main port"),
        ("CLIENT LIST", "main port"),
    ] {
        let reply = client
            .command(&line.replace("mymaster", GROUP).split(' ').collect::<Vec<_>>())?
            .to_string();
        ensure!(
            reply.contains(outside) && !reply.contains("127.0.0.1"),
            "{line}: {reply}"
        );
    }
    let (old, unmapped) = (cluster.servers[0].port(), cluster.servers[2].port());
    ensure!(cluster.master_port()? == old, "inside clients see no change");
    let report = sentinelctl(&cluster, 0, &["check"])?;
    ensure!(report.status == 2 && report.text.matches("outside-address").count() == 1);
    ensure!(
        report
            .text
            .contains(&format!("outside-address 127.0.0.1:{unmapped}"))
    );

    let fail_over_to = |cluster: &Cluster, server: usize| {
        let to = format!("127.0.0.1:{}", cluster.servers[server].port());
        ensure!(sentinelctl(cluster, 0, &["failover", GROUP, "--to", &to])?.status == 0);
        Ok(())
    };
    fail_over_to(&cluster, 1)?;
    cluster.wait_ready()?;
    fail_over_to(&cluster, 2)?;
    for switch in [
        "mymaster db.example 7000 db.example 7001",
        "mymaster db.example 7001 ? 0",
    ] {
        loop {
            let event = events.read()?.to_string();
            ensure!(!event.contains("127.0.0.1"), "{event}");
            if event.contains(&switch.replace("mymaster", GROUP)) {
                break;
            }
        }
    }
    ensure!(client.command(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP])? == Value::Null);
    Ok(())
}

/// Forwards a port, as NAT would, until the listener is shut down.
fn forward(listener: TcpListener, port: u16) {
    for outer in listener.incoming().map_while(Result::ok) {
        let Ok(inner) = TcpStream::connect(("127.0.0.1", port)) else {
            continue;
        };
        for (from, to) in [(&outer, &inner), (&inner, &outer)] {
            let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
            std::thread::spawn(move || {
                let _ = std::io::copy(&mut from, &mut to);
                let _ = to.shutdown(Shutdown::Both);
            });
        }
    }
}

/// Waits until the master has a new write of every driver.
fn all_write(cluster: &Cluster, drivers: &mut [Driver]) -> Result<()> {
    let master = cluster.server_at(cluster.master_port()?)?;
    for driver in drivers {
        let count = |driver: &Driver| master.ask(&["SCARD", driver.key()]);
        let before = count(driver)?;
        wait_for(&format!("{} grows", driver.key()), TIMEOUT, || {
            driver.poll_output()?;
            ensure!(count(driver)? != before, "{}", driver.tail());
            Ok(())
        })?;
    }
    Ok(())
}

mod needs_root {
    mod needs_clients {
        use super::super::*;

        #[test]
        fn outside_and_inside_clients_write_through_failovers() -> Result<()> {
            let wanted = libraries::wanted()?
                .into_iter()
                .filter(|library| ["redis-py", "ioredis"].contains(&library.name));
            let installed: Vec<_> = wanted
                .map(|library| Ok((library, library.program()?)))
                .collect::<Result<_>>()?;
            ensure!(
                installed.len() == 2,
                "SENTINEL_TEST_CLIENTS must include redis-py and ioredis"
            );
            let folder = tempfile::tempdir()?;
            let mut hosts = Hosts::new(folder.path(), 0)?;
            let outside = hosts.add()?;
            hosts.set_plugged(outside, false)?;
            let (mut cluster, ports) = start("127.0.0.1", 3)?;
            let mut listeners = Vec::new();
            for (to, from) in cluster
                .servers
                .iter()
                .map(Daemon::port)
                .zip(SERVERS..)
                .chain(ports.into_iter().zip(SENTINELS..))
            {
                let listener = hosts.on(outside, || Ok(TcpListener::bind(("127.0.0.1", from))?))?;
                listeners.push(listener.try_clone()?);
                std::thread::spawn(move || forward(listener, to));
            }
            let mut drivers = Vec::new();
            for (library, (program, folder)) in installed {
                let task = |side: &str, sentinels| Task {
                    program: program.clone(),
                    folder: folder.clone(),
                    library: library.package().to_owned(),
                    sentinels,
                    master: GROUP.to_owned(),
                    key: format!("{}:{side}", library.name),
                    sentinel_access: login(),
                    access: None,
                    ca: None,
                };
                drivers.push(Driver::start(&task("inside", cluster.sentinel_ports()))?);
                drivers.push(hosts.on(outside, || {
                    Driver::start(&task("outside", (SENTINELS..).take(3).collect()))
                })?);
            }
            all_write(&cluster, &mut drivers)?;
            let (old, new) = cluster.fail_over(&[0, 1, 2], GROUP, TIMEOUT)?;
            all_write(&cluster, &mut drivers).context("after a crash")?;
            cluster.return_as_replica(old, new, TIMEOUT)?;
            cluster.wait_ready()?;
            ensure!(sentinelctl(&cluster, 0, &["failover", GROUP])?.status == 0);
            cluster.wait_new_master(new, TIMEOUT)?;
            all_write(&cluster, &mut drivers).context("after a planned failover")?;
            for listener in listeners {
                rustix::net::shutdown(listener, rustix::net::Shutdown::Both)?;
            }
            Ok(())
        }
    }
}
