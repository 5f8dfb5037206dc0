//! Changes a deployment as configuration management does: it edits the template, writes the files again, and restarts.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;

use super::plan::{Change, Rollout, Setup};
use super::site::{PASSWORD, SENTINEL_PORT, SERVER_PORT, Site};
use super::steps::{StepState, wipe, with_disk};
use crate::harness::time::pause;

const NEW_PASSWORD: &str = "rotated-secret";
/// The time between two restarts of a rollout.
const PACE: Duration = Duration::from_secs(4);

/// The values that all files are written from.
#[derive(Debug, Clone)]
pub(super) struct Template {
    /// The per-master directives. `quorum` goes into the `sentinel monitor` line.
    pub(super) directives: BTreeMap<&'static str, u64>,
    pub(super) server_password: Option<&'static str>,
    pub(super) sentinel_password: Option<&'static str>,
    pub(super) server_port: u16,
    pub(super) sentinel_port: u16,
}

impl Template {
    pub(super) fn new(setup: Setup, down_after_ms: u64, failover_timeout_ms: Option<u64>) -> Self {
        let mut directives = BTreeMap::from([
            ("quorum", setup.sentinels as u64 / 2 + 1),
            ("down-after-milliseconds", down_after_ms),
        ]);
        directives.extend(failover_timeout_ms.map(|ms| ("failover-timeout", ms)));
        let password = setup.has_passwords.then_some(PASSWORD);
        Self {
            directives,
            server_password: password,
            sentinel_password: password,
            server_port: SERVER_PORT,
            sentinel_port: SENTINEL_PORT,
        }
    }

    fn edit(&mut self, change: Change) {
        match change {
            Change::Directive(name, value) => drop(self.directives.insert(name, value)),
            Change::Omit(name) => drop(self.directives.remove(name)),
            Change::ServerPassword => self.server_password = Some(NEW_PASSWORD),
            Change::SentinelPassword => self.sentinel_password = Some(NEW_PASSWORD),
            Change::ServerPort => self.server_port += 1,
            Change::SentinelPort => self.sentinel_port += 1,
            Change::Addresses => {}
        }
    }
}

/// Applies a change to all files. A change of the servers' ports or of the addresses always stops everything first.
pub(super) fn roll_out(site: &mut Site, state: &StepState, change: Change, rollout: Rollout) -> Result<()> {
    let (before, mut all) = (site.template.clone(), site.roster.sentinels.clone());
    // A careful rollout leaves the master's host to the end.
    all.sort_by_key(|sentinel| site.sentinels[*sentinel].host == site.servers[site.master()].host);
    site.template.edit(change);
    if matches!(change, Change::ServerPort | Change::Addresses) {
        move_everything(site, change == Change::Addresses)?;
        return restart(site, state, &all);
    }
    let in_turn = |site: &mut Site, order: &[usize], count: usize| {
        (0..count).try_for_each(|turn| {
            set_server_passwords(site, &order[turn + 1..])?;
            restart(site, state, &order[turn..=turn]).map(|()| pause(PACE))
        })
    };
    match rollout {
        Rollout::AllAtOnce => set_server_passwords(site, &[]).and_then(|()| restart(site, state, &all)),
        Rollout::InTurn => in_turn(site, &all, all.len()),
        Rollout::RolledBackAfter(count) => {
            in_turn(site, &all, count)?;
            site.template = before;
            in_turn(site, &all[..count], count)
        }
    }
}

/// Restarts these sentinels together, with files from the template.
fn restart(site: &mut Site, state: &StepState, sentinels: &[usize]) -> Result<()> {
    let (roster, master) = (site.roster.clone(), site.master());
    for sentinel in sentinels {
        site.deployment.nodes[*sentinel].discard();
        let placement = &mut site.sentinels[*sentinel];
        (placement.port, placement.password) = (site.template.sentinel_port, site.template.sentinel_password);
    }
    site.publish_names()?;
    for sentinel in sentinels {
        with_disk(site, state, *sentinel, |site| {
            if !site.setup.has_volumes {
                wipe(site.hosts.disk_from_outside(*sentinel))?;
            }
            site.write_sentinel_file(*sentinel, &roster, master, None)
        })?;
    }
    site.start_sentinels(sentinels)
}

/// Gives the running servers the template's password, and closes the connections that logged in with the old one. A server
/// that shares its host with one of the sentinels in `later` waits for that one's turn.
fn set_server_passwords(site: &mut Site, later: &[usize]) -> Result<()> {
    let password = site.template.server_password;
    for server in site.roster.servers.clone() {
        let waits = later
            .iter()
            .any(|sentinel| site.sentinels[*sentinel].host == site.servers[server].host);
        if site.servers[server].password != password && !waits {
            let (mut client, text) = (
                site.deployment.servers[server].client()?,
                password.unwrap_or_default(),
            );
            client
                .command(&["CONFIG", "SET", "masterauth", text, "requirepass", text])?
                .text()?;
            client.command(&["CONFIG", "REWRITE"])?.text()?;
            for kind in ["normal", "pubsub"] {
                client.command(&["CLIENT", "KILL", "TYPE", kind])?;
            }
            site.servers[server].password = password;
        }
    }
    site.publish_names()
}

/// Stops all processes, and starts the servers again at the template's port, on new hosts if asked.
fn move_everything(site: &mut Site, has_new_hosts: bool) -> Result<()> {
    let (roster, master) = (site.roster.clone(), site.master());
    for sentinel in &roster.sentinels {
        site.deployment.nodes[*sentinel].discard();
    }
    for server in site.roles() {
        site.deployment.servers[server].stop()?;
        site.servers[server].port = site.template.server_port;
    }
    if !site.setup.has_volumes {
        site.client.exempt_past_writes();
    }
    let mut moved = BTreeMap::new();
    let servers = site
        .servers
        .iter_mut()
        .enumerate()
        .filter(|(at, _)| roster.servers.contains(at));
    let sentinels = site
        .sentinels
        .iter_mut()
        .enumerate()
        .filter(|(at, _)| roster.sentinels.contains(at));
    for (_, placement) in servers.chain(sentinels).filter(|_| has_new_hosts) {
        placement.host = match moved.get(&placement.host) {
            Some(host) => *host,
            None => *moved.entry(placement.host).or_insert(site.hosts.add()?),
        };
    }
    site.publish_names()?;
    site.roles().into_iter().try_for_each(|server| {
        if !site.setup.has_volumes {
            wipe(site.deployment.servers[server].dir().to_owned())?;
        }
        site.write_server_file(server, Some(master).filter(|master| *master != server))?;
        site.start_server(server)
    })
}
