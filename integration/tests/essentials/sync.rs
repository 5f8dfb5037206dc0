//! Under `durability sync`, the proxy replies only once a replica has the write, and no failover loses it.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::Cluster;
use integration::harness::proxy::Proxy;
use integration::harness::resp::Client;
use integration::harness::sentinel::GROUP;
use integration::harness::writer::Writer;

use crate::{TIMEOUT, options, start_proxy, with_group};

fn with_sync(body: impl FnOnce(&mut Cluster, u16, &Proxy) -> Result<()>) {
    let mut options = options();
    options
        .settings
        .extra
        .push(format!("sentinel durability {GROUP} sync"));
    with_group(options, |cluster, master| {
        let proxy = start_proxy(cluster, "--require-sync")?;
        body(cluster, master, &proxy)
    });
}

#[test]
fn a_write_is_not_acknowledged_until_a_replica_has_it() {
    with_sync(|cluster, master, proxy| {
        let (mut client, replicas) = (proxy.session()?, cluster.ports_except(master));
        (replicas.iter()).try_for_each(|port| cluster.server_at_mut(*port)?.process()?.freeze())?;
        client.send(&["SET", "late", "1"])?;
        client.set_read_timeout(Some(Duration::from_secs(1)))?;
        let reply = client.read();
        ensure!(reply.is_err(), "{reply:?}");
        (replicas.iter()).try_for_each(|port| cluster.server_at_mut(*port)?.process()?.thaw())?;
        proxy
            .session()?
            .command(&["SET", "confirmed", "1"])?
            .text()
            .map(drop)
    });
}

#[test]
fn a_crash_loses_no_acknowledged_write() {
    with_sync(|cluster, _, proxy| {
        let port = proxy.port();
        let connect = move || Client::connect(port, Duration::from_secs(5));
        let writer = Writer::through(connect, Duration::ZERO, |_| Ok(true));
        writer.wait_more(100, TIMEOUT)?;
        let (_, new) = cluster.fail_over(&[0, 1, 2], GROUP, TIMEOUT)?;
        writer.wait_more(100, TIMEOUT)?;
        let lost = writer.stop()?.missing(new, None)?;
        ensure!(lost.is_empty(), "{lost:?} are lost");
        Ok(())
    });
}
