//! Tests passwords and TLS on the proxy's connections to clients, servers and sentinels.

use std::fmt::Write;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::sentinel::{GROUP, Program};
use integration::harness::{ClusterOptions, Daemon, ports::Port, redis::Access, scenario};
use rustix::process::{Resource, getrlimit, setrlimit};

use crate::certs::Ca;
use crate::tls_world::World;
use crate::{contains, wait, words};
use integration::harness::proxy::Proxy;

fn addresses(ports: &[u16]) -> Vec<String> {
    ports.iter().map(|port| format!("127.0.0.1:{port}")).collect()
}

#[test]
fn the_proxy_and_its_clients_authenticate_separately() {
    let mut options = ClusterOptions::down_after(5000);
    options.access = Access::Acl;
    options.settings.password = Some("sentinel-secret".to_owned());
    scenario(
        "the_proxy_and_its_clients_authenticate_separately",
        options,
        |cluster| {
            for user in [
                "barrier on >barrier-secret +spublish +wait &__sentinel__:barrier",
                "app on >app-secret +set ~*",
            ] {
                cluster
                    .master_server()?
                    .command(&words(&format!("ACL SETUSER {user}")))?
                    .text()?;
            }
            let sentinels = addresses(&cluster.sentinel_ports());
            let start = |options: &str| {
                Proxy::start(
                    &sentinels,
                    &format!("--sentinel-password sentinel-secret {options}"),
                )
            };
            let serves = |proxy: Proxy| {
                let mut client = proxy.connect()?;
                contains(client.command(&["SET", "key", "1"])?, "NOAUTH")?;
                contains(client.command(&["AUTH", "app", "app-secret"])?, "+OK")?;
                contains(client.command(&["SET", "key", "1"])?, "+OK")
            };
            serves(start("")?)?;
            wait("sync is enabled", || {
                cluster
                    .node(0)?
                    .command(&["SENTINEL", "SET", GROUP, "durability", "sync"])?
                    .text()
            })?;
            serves(start("--require-sync --user barrier --password barrier-secret")?)?;
            for (proxy, reason) in [
                (start("")?, "refuses barriers"),
                (start("--user app --password app-secret")?, "refuses barriers"),
                (
                    start("--password wrong-secret")?,
                    "rejects the proxy's user or password",
                ),
                (
                    Proxy::start(&sentinels, "--sentinel-password wrong-secret")?,
                    "--sentinel-password",
                ),
            ] {
                wait("the log names the cause", || contains(proxy.log(), reason))?;
                proxy.await_page("/readyz", 503, "")?;
                ensure!(!proxy.log().contains("-secret"), "the log shows a password");
            }
            Ok(())
        },
    );
}

fn tls_sentinel(world: &World, master: &Daemon, options: &[&str]) -> Result<Daemon> {
    let mut lines = format!(
        "bind 127.0.0.1\nsentinel monitor {GROUP} 127.0.0.1 {} 1\n",
        master.port()
    );
    for (name, value) in options.iter().filter_map(|option| option.split_once(' ')) {
        writeln!(lines, "sentinel {name} {GROUP} {value}")?;
    }
    world.sentinel(
        "sentinel",
        Port::reserve()?,
        &lines,
        &Program::from_environment()?,
    )
}

fn tls_proxy(world: &World, sentinel: &Daemon, ca: &Ca, more: &str) -> Result<Proxy> {
    let options = format!(
        "--tls-servers --tls-sentinels --tls-cert-file {} --tls-key-file {} --tls-ca-cert-file {} {more}",
        world.certificate.cert.display(),
        world.certificate.key.display(),
        ca.file.display()
    );
    Proxy::start(&addresses(&[sentinel.port()]), options.trim_end())
}

#[test]
fn tls_works_on_all_links_across_a_failover() -> Result<()> {
    let world = World::new();
    let mut master = world.redis("master", Port::reserve()?, None)?;
    let replica = |name| world.redis(name, Port::reserve()?, Some(master.port()));
    let _replicas = [replica("first")?, replica("second")?];
    let sentinel = tls_sentinel(
        &world,
        &master,
        &["down-after-milliseconds 2000", "durability sync"],
    )?;
    let start = |ca: &Ca| {
        tls_proxy(
            &world,
            &sentinel,
            ca,
            "--require-sync --tls-clients --tls-auth-clients",
        )
    };
    let proxy = start(&world.ca)?;
    proxy.await_metric("ready 1")?;
    let ask = |line| world.cli_as(proxy.port(), Some(&world.certificate), &words(line));
    wait("a write is confirmed", || contains(ask("SET key kept")?, "OK"))?;

    let other = Ca::new(world.path(), "other");
    for certificate in [None, Some(&other.issue(world.path(), "untrusted"))] {
        ensure!(world.cli_as(proxy.port(), certificate, &["PING"]).is_err());
    }
    ensure!(proxy.session().is_err(), "a client without TLS was served");
    let distrustful = start(&other)?;
    wait("the sentinel's certificate is rejected", || {
        contains(distrustful.log(), "certificate")
    })?;

    master.kill()?;
    wait("the new master answers", || contains(ask("GET key")?, "kept"))
}

#[test]
fn a_client_that_leaves_the_handshake_queue_has_its_commands_discarded() -> Result<()> {
    let world = World::new();
    let mut master = world.redis("master", Port::reserve()?, None)?;
    let sentinel = tls_sentinel(&world, &master, &[])?;
    let proxy = tls_proxy(&world, &sentinel, &world.ca, "")?;
    let mut connected = proxy.session()?;

    master.process()?.freeze()?;
    let mut patient = (0..100).map(|_| proxy.connect()).collect::<Result<Vec<_>>>()?;
    let mut impatient = proxy.connect()?;
    proxy.await_metric("connections 102")?;
    impatient.set_read_timeout(Some(Duration::from_millis(300)))?;
    ensure!(impatient.command(&["SET", "abandoned", "1"]).is_err());
    drop(impatient);
    master.process()?.thaw()?;

    for client in &mut patient {
        contains(client.command(&["PING"])?, "PONG")?;
    }
    proxy.await_metric("dropped_total{reason=\"no-master\"} 1")?;
    contains(connected.command(&["TYPE", "abandoned"])?, "none")
}

mod needs_descriptors {
    use super::*;

    mod needs_idle_machine {
        use super::*;

        #[test]
        fn thousands_of_handshakes_do_not_make_the_master_look_dead() -> Result<()> {
            let mut files = getrlimit(Resource::Nofile);
            files.current = files.current.map(|current| current.max(12_000));
            setrlimit(Resource::Nofile, files)?;
            let world = World::new();
            let master = world.redis("master", Port::reserve()?, None)?;
            let sentinel = tls_sentinel(&world, &master, &["down-after-milliseconds 1000"])?;
            let proxy = tls_proxy(&world, &sentinel, &world.ca, "")?;
            proxy.session()?;

            let mut clients = (0..4_000).map(|_| proxy.connect()).collect::<Result<Vec<_>>>()?;
            for client in &mut clients {
                contains(client.command(&["PING"])?, "PONG")?;
            }
            ensure!(!sentinel.log().contains("+sdown"), "{}", sentinel.log());
            ensure!(!proxy.log().contains("no answer in time"), "{}", proxy.log());
            Ok(())
        }
    }
}
