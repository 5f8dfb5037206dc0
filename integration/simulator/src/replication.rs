//! Models the three servers of the first master for cluster merges: their roles, and under which cluster each accepted writes.
//!
//! A cluster that acts lets clients write to its master. It attaches every other server that it reaches and does not protect, as
//! late as the real repairs do.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_core::commit::Group;
use sentinel_core::membership::recovery::{Processes, Roles};
use sentinel_proto::types::HostPort;

use crate::net::Net;
use crate::schedule::Bits;
use crate::servers::Directory;
use crate::world::CHECK_MS;

/// A server with the wrong role is attached after this long.
const REPAIR_MS: u64 = 8_000;

#[derive(Debug, Clone)]
pub(crate) struct Server {
    number: u8,
    pub(crate) address: HostPort,
    /// The server that it replicates from, or `None` on a master.
    source: Option<HostPort>,
    is_off: bool,
    restarts: u32,
    /// The cluster under which it last accepted a write as a master.
    pub(crate) written: Option<u64>,
    /// The clusters that have begun a failover away from it. Their last writes are lost by design.
    deposed_by: BTreeSet<u64>,
    promoted_by: Option<u64>,
    /// For how long each cluster has seen it with the wrong role.
    wrong_ms: BTreeMap<u64, u64>,
}

impl Server {
    fn is_reached(&self, net: &Net, slot: usize) -> bool {
        !self.is_off && net.reaches_server(slot, self.number)
    }
}

#[derive(Debug)]
pub(crate) struct Replication {
    pub(crate) servers: Vec<Server>,
}

impl Replication {
    pub(crate) fn new() -> Self {
        let server = |number| Server {
            number,
            address: Directory::server(0, number),
            source: (number > 0).then(|| Directory::server(0, 0)),
            is_off: false,
            restarts: 0,
            written: None,
            deposed_by: BTreeSet::new(),
            promoted_by: None,
            wrong_ms: BTreeMap::new(),
        };
        Self {
            servers: (0..3).map(server).collect(),
        }
    }

    /// The roles that a sentinel at `slot` sees.
    pub(crate) fn roles(&self, net: &Net, slot: usize) -> Roles {
        let reached = self.servers.iter().filter(|server| server.is_reached(net, slot));
        reached
            .map(|server| (server.address.clone(), server.source.clone()))
            .collect()
    }

    pub(crate) fn processes(&self) -> Processes {
        let run_id = |server: &Server| {
            (
                server.address.clone(),
                format!("{}-{}", server.number, server.restarts).into(),
            )
        };
        Processes {
            run_ids: self.servers.iter().map(run_id).collect(),
            ..Processes::default()
        }
    }

    /// Switches these servers off, and all others on. A server restarts in the role that it had.
    pub(crate) fn switch_off(&mut self, servers: Bits) {
        for server in &mut self.servers {
            let is_off = servers >> server.number & 1 == 1;
            server.restarts += u32::from(server.is_off && !is_off);
            server.is_off = is_off;
        }
    }

    pub(crate) fn was_promoted_by(&self, address: &HostPort, cluster_id: u64) -> bool {
        self.servers
            .iter()
            .any(|server| server.address == *address && server.promoted_by == Some(cluster_id))
    }

    /// A failover by a sentinel at `slot`, which attaches the replicas that it reaches. Its cluster gives up the old master.
    pub(crate) fn promote(
        &mut self,
        net: &Net,
        (slot, cluster_id): (usize, u64),
        (old, chosen): &(HostPort, HostPort),
    ) {
        for server in self.servers.iter_mut().filter(|server| server.address == *old) {
            server.written = None;
            server.deposed_by.insert(cluster_id);
        }
        for server in self
            .servers
            .iter_mut()
            .filter(|server| server.is_reached(net, slot))
        {
            if server.address == *chosen {
                (server.source, server.promoted_by) = (None, Some(cluster_id));
                server.deposed_by.clear();
            } else if server.source.is_some() {
                server.source = Some(chosen.clone());
            }
        }
    }

    /// A merge must not prefer a restarted master to one that has served all along, which it would then have to protect.
    pub(crate) fn check_restarted_master(&self, group: &Group) -> Result<(), String> {
        let is_restarted_master = |server: &Server| server.address == group.address && server.restarts > 0;
        let is_deposed =
            |server: &Server| group.lineage.protected.contains_key(&server.address) && server.restarts == 0;
        match self.servers.iter().any(is_restarted_master) && self.servers.iter().any(is_deposed) {
            true => Err("a restarted master prevailed over the one that served".to_owned()),
            false => Ok(()),
        }
    }

    /// Runs one check interval of a cluster that acts from `slot`. Returns the masters that it has overwritten.
    pub(crate) fn serve(&mut self, net: &Net, slot: usize, writer: u64, group: &Group) -> Vec<Server> {
        let has_master = self.roles(net, slot).get(&group.address) == Some(&None);
        let mut overwritten = Vec::new();
        for server in &mut self.servers {
            let is_served = has_master && server.is_reached(net, slot);
            if is_served && server.address == group.address && !server.deposed_by.contains(&writer) {
                server.written = Some(writer);
            }
            let is_right = server.address == group.address
                || server.source.as_ref() == Some(&group.address)
                || group.lineage.protected.contains_key(&server.address);
            let wrong_ms = server.wrong_ms.entry(writer).or_default();
            *wrong_ms = if is_served && !is_right {
                *wrong_ms + CHECK_MS
            } else {
                0
            };
            if *wrong_ms > REPAIR_MS {
                overwritten.extend(server.source.is_none().then(|| server.clone()));
                (server.source, server.written) = (Some(group.address.clone()), None);
                server.wrong_ms.clear();
            }
        }
        overwritten
    }
}
