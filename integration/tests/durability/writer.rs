//! A client that adds 1, 2, 3, ... to a set, and retries each number on a new connection until it is confirmed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::daemon::Daemon;
use integration::harness::resp::{Client, Value};
use integration::harness::{sentinel::master_port, time::pause_ms};

const TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) enum Route {
    /// Asks these sentinels for the master, and sends its own barriers.
    Direct(Vec<String>),
    Proxy(u16),
}

impl Route {
    fn connect(&self) -> Result<Client> {
        let ask = |address: &String| {
            let (ip, port) = address.split_once(':')?;
            master_port(&mut Client::connect_to(ip, port.parse().ok()?, TIMEOUT).ok()?).ok()
        };
        let port = match self {
            Self::Direct(sentinels) => sentinels.iter().find_map(ask).context("no sentinel answers")?,
            Self::Proxy(port) => *port,
        };
        Client::connect(port, TIMEOUT)
    }

    fn add(&self, client: Option<Client>, key: &str, number: u64) -> Result<Client> {
        let mut client = client.map_or_else(|| self.connect(), Ok)?;
        client.command(&["SADD", key, &number.to_string()])?.text()?;
        ensure!(
            matches!(self, Self::Proxy(_)) || barrier(&mut client)?,
            "unconfirmed"
        );
        Ok(client)
    }
}

pub(crate) fn barrier(client: &mut Client) -> Result<bool> {
    client
        .command(&["SPUBLISH", "__sentinel__:barrier", "x"])?
        .text()?;
    Ok(matches!(client.command(&["WAIT", "1", "300"])?, Value::Int(1..)))
}

/// Writes until it is dropped.
pub(crate) struct Writer {
    pub(crate) key: String,
    confirmed: Arc<AtomicU64>,
}

impl Writer {
    pub(crate) fn start(key: String, route: Route) -> Self {
        let writer = Self {
            key: key.clone(),
            confirmed: Arc::default(),
        };
        let confirmed = Arc::downgrade(&writer.confirmed);
        std::thread::spawn(move || {
            let mut client = None;
            while let Some(confirmed) = confirmed.upgrade() {
                client = route.add(client, &key, confirmed.load(SeqCst) + 1).ok();
                confirmed.fetch_add(u64::from(client.is_some()), SeqCst);
                pause_ms(if client.is_some() { 20 } else { 100 });
            }
        });
        writer
    }

    pub(crate) fn confirmed(&self) -> u64 {
        self.confirmed.load(SeqCst)
    }
}

pub(crate) fn expect_members(server: &Daemon, key: &str, numbers: impl Iterator<Item = u64>) -> Result<()> {
    let members: BTreeSet<String> = server
        .command(&["SMEMBERS", key])?
        .array()?
        .iter()
        .map(Value::text)
        .collect::<Result<_>>()?;
    let lost: Vec<u64> = numbers
        .filter(|number| !members.contains(&number.to_string()))
        .collect();
    ensure!(
        lost.is_empty(),
        "{} lacks confirmed writes to {key}: {lost:?}",
        server.name()
    );
    Ok(())
}
