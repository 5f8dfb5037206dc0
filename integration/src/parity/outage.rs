//! Measures the outage that clients see, from a master's failure to the first successful write.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde::Serialize;

use super::topology::{Persistence, Setup, Topology};
use crate::harness::conditions::Conditions;
use crate::harness::firewall::Firewall;
use crate::harness::sentinel::Program;
use crate::harness::time::{ms_since, now, pause_ms};
use crate::harness::wait::wait_for_every;

/// How a master dies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum Death {
    /// Its connections close, and new ones are refused.
    Process,
    /// Its connections close, new ones get no answer, and its name stops resolving.
    Container,
    /// It falls silent, together with one sentinel.
    Host,
}

impl Death {
    /// Kills the server in this way, and returns the time of the kill.
    pub fn inject(self, d: &mut Topology, firewall: &Firewall, server: usize) -> Result<Instant> {
        let (ip, sentinel) = (d.network.ip(server), d.network.sentinel_ip(server));
        firewall.set(&match self {
            Self::Process => Vec::new(),
            Self::Container => vec![format!("ip daddr {ip} tcp flags & (syn | ack) == syn drop")],
            Self::Host => ["saddr", "daddr"]
                .map(|end| format!("ip {end} {{ {ip}, {sentinel} }} drop"))
                .into(),
        })?;
        if let Some(names) = d.names.as_ref().filter(|_| self == Self::Container) {
            names.set_hosts(&d.hosts().replace(&d.network.host(server), "gone.test"))?;
        }
        let died = now();
        d.kill(server)?;
        if self == Self::Host {
            d.kill_sentinels(&[server]);
        }
        Ok(died)
    }
}

/// One implementation with its timeouts.
#[derive(Debug, Clone)]
pub struct Contender {
    /// The sentinel.
    pub program: Program,
    /// `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// `crash-down-after-milliseconds`, which only our sentinel has.
    pub crash_down_after_ms: u64,
}

impl Contender {
    fn start(&self) -> Result<Topology> {
        let setup = Setup {
            server: None,
            persistence: Persistence::Rdb,
            has_names: false,
            down_after_ms: Some(self.down_after_ms),
            has_crash_detection: false,
            conditions: Conditions::NONE,
            chart: None,
        };
        let d = Topology::start(setup, &self.program)?;
        d.await_voters()?;
        if self.crash_down_after_ms > 0 {
            d.sentinel_command(
                0,
                "SET",
                &[
                    "crash-down-after-milliseconds",
                    &self.crash_down_after_ms.to_string(),
                ],
            )?;
        }
        // Randomize the kill's phase relative to the probes.
        pause_ms(rand::random_range(1_000..2_000));
        Ok(d)
    }

    /// Milliseconds until a client can write again. It polls the sentinels on the other two hosts every millisecond.
    pub fn outage_ms(&self, death: Death) -> Result<f64> {
        let firewall = Firewall::enter()?;
        let mut d = self.start()?;
        let (old, mut turn) = (d.master()?, 0);
        let mut sentinels = [
            d.network.sentinel((old + 1) % 3)?,
            d.network.sentinel((old + 2) % 3)?,
        ];
        let died = death.inject(&mut d, &firewall, old)?;
        let write = || {
            turn += 1;
            let named = d.network.named_by(&mut sentinels[turn % 2])?;
            ensure!(named != old, "it is still the old master");
            d.exec(named, &["SET", "writable", "1"])
        };
        wait_for_every(
            Duration::from_millis(1),
            "a write succeeds",
            Duration::from_secs(120),
            write,
        )
        .with_context(|| d.logs())?;
        Ok(ms_since(died))
    }

    /// Whether a master that stalls for three seconds stays the master.
    pub fn survives_stall(&self) -> Result<bool> {
        let mut d = self.start()?;
        let old = d.master()?;
        super::stalls::stall(&d.network, old, 3_000)?;
        d.await_stable();
        Ok(d.master()? == old)
    }
}
