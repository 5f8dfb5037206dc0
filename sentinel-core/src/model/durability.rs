//! Implements the rules of `durability sync`, under which a failover loses no confirmed write.
//!
//! A server is *parked* when it is a read-only replica of an unreachable address, so that its offset cannot move. A *receipt* is
//! a server's report of its offset, and the *floor* is the offset that a future master must have reached.
//!
//! A write is confirmed once a replica has acknowledged it. The [`Ledger`] in the Raft log maintains one invariant: **every
//! confirmed write is covered by the floor, or was acknowledged by a current sync replica.** A process is *enrolled* (recorded as
//! a sync replica) before it is attached, and is *released* (removed again) only by raising the floor. So once all are released,
//! any server at the floor has every confirmed write, and the old master has no replica left to confirm another.
//!
//! A parked master process has every confirmed write, so it can vouch for a sync replica that cannot be reached. That replica is
//! then a **stray**: it still replicates from its master's address, and would acknowledge writes if a master appeared there. So
//! it is enrolled again before a server at that address is promoted.
//!
//! Offsets are comparable only within one replication ID, so the floor holds one offset for each ID that can still satisfy it,
//! oldest first. Raising it drops the older IDs. That is why a diverged server's higher offset never counts.

use std::collections::BTreeMap;

use sentinel_proto::info::InstanceReport;
use sentinel_proto::types::{HostPort, PARKING_ADDRESS};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use crate::model::fitness::Defects;
use crate::model::history::Position;

/// The durability of a group, which decides whether a proxy's replies wait for a replica. Later variants promise more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// `durability async`.
    Async,
    /// `durability sync` is configured, but not yet in force.
    Pending,
    /// `durability sync` is in force.
    Sync,
}

impl Mode {
    /// The `durability` field of `SENTINEL MASTER`, which is absent for an `async` master.
    #[must_use]
    pub fn field(self) -> Option<&'static str> {
        match self {
            Self::Async => None,
            Self::Pending => Some("pending"),
            Self::Sync => Some("sync"),
        }
    }
}

/// How many old IDs and processes the ledger keeps. Forgetting an ID can block a failover, and forgetting a process can raise
/// the alarm. Neither can lose a write.
const MAX_REMEMBERED: usize = 32;

/// What the Raft log stores about a group under `durability sync`. The layout cannot change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    /// The index of the entry that wrote it. An update must name the version that it replaces.
    pub version: u64,
    /// The `run_id` of the committed master.
    pub master: SmolStr,
    /// A future master must have reached one of these. The last is in the master's own ID.
    pub floor: Vec<Position>,
    /// The processes that may acknowledge writes.
    pub replicas: BTreeMap<HostPort, SyncReplica>,
    /// The failover epoch, and the server that this failover may promote.
    pub chosen: Option<(u64, HostPort)>,
    /// A server that became a linked replica or a master without a command from the sentinels. It voids the guarantee.
    pub alarm: Option<HostPort>,
    /// Processes that the sentinels gave a role earlier, and that may still have it.
    former: Vec<SmolStr>,
    /// Serialized separately. `None` until an entry has carried the list, which replay must tell from an empty one.
    #[serde(skip)]
    pub strays: Option<Strays>,
    /// Under `trust-aof`: the master's AOF has every confirmed write. Serialized separately.
    #[serde(skip)]
    pub is_aof_trusted: bool,
}

/// Replicas that were released without being parked, each with the address that it replicates from.
pub type Strays = BTreeMap<HostPort, (HostPort, SyncReplica)>;

/// An enrolled process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncReplica {
    /// Its `run_id`; `None` once an operator has declared it destroyed.
    pub run_id: Option<SmolStr>,
    /// Its position at enrolment. If it is still at that position, it has acknowledged nothing.
    enrolled_at: Position,
}

/// What a server reported about its data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    pub(crate) run_id: SmolStr,
    pub(crate) position: Position,
    /// Where its ID forked from the previous one.
    pub(crate) fork: Option<Position>,
    pub(crate) priority: u32,
    pub(crate) keys: u64,
    pub(crate) defects: Defects,
    /// It flushed its data for a full copy that it could not load, and still shows its old offset.
    pub(crate) has_failed_load: bool,
}

/// Receipts by server.
pub(crate) type Receipts = BTreeMap<HostPort, Receipt>;

impl Receipt {
    /// Reads a full `INFO`.
    #[must_use]
    pub fn of(info: &InstanceReport) -> Option<Self> {
        Some(Self {
            run_id: info.run_id.clone()?,
            position: Position {
                id: info.replid.clone()?,
                offset: u64::try_from(info.master_repl_offset?).ok()?,
            },
            fork: Position::before(info),
            priority: u32::try_from(info.priority()).ok()?,
            keys: info.keys.unwrap_or(0),
            defects: Defects::of(info),
            has_failed_load: info.is_empty()
                && info.slave_repl_offset == Some(1)
                && info.master_repl_offset > Some(1),
        })
    }
}

/// Why no server can be proved to have every confirmed write.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Blocker {
    /// A sync replica cannot be parked.
    #[error("sync replica {0} is unreachable, and may have confirmed writes that no other replica has")]
    Unreachable(HostPort),
    /// A sync replica no longer knows what it acknowledged.
    #[error("sync replica {0} has restarted or was destroyed, so it is unknown which writes it confirmed")]
    Restarted(HostPort),
    /// A sync replica's offset cannot be compared.
    #[error("sync replica {0} has an unknown replication ID")]
    Unexplained(HostPort),
    /// No candidate is at the floor.
    #[error("no promotable server has reached offset {0}, up to which writes may be confirmed")]
    BelowFloor(u64),
}

/// What the next master must have of a parked master's writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kept {
    ConfirmedWrites,
    AllWrites,
}

impl Ledger {
    /// Enables the guarantee for a master and the replicas that stream from it.
    #[must_use]
    pub fn new(master: &Receipt, replicas: &Receipts) -> Self {
        let mut ledger = Self {
            master: master.run_id.clone(),
            floor: vec![master.position.clone()],
            ..Self::default()
        };
        for (address, replica) in replicas {
            ledger.enrol(
                address,
                &Receipt {
                    position: master.position.clone(),
                    ..replica.clone()
                },
            );
        }
        ledger
    }

    /// The floor in the master's replication ID.
    #[must_use]
    pub fn floor_offset(&self) -> u64 {
        self.floor.last().map_or(0, |floor| floor.offset)
    }

    pub(crate) fn is_enrolled(&self, server: &HostPort, run_id: &str) -> bool {
        self.replicas
            .get(server)
            .is_some_and(|replica| replica.run_id.as_deref() == Some(run_id))
    }

    /// The address under which a process is enrolled.
    pub(crate) fn address_of(&self, run_id: &SmolStr) -> Option<&HostPort> {
        self.replicas
            .iter()
            .find(|(_, replica)| replica.run_id.as_ref() == Some(run_id))
            .map(|(server, _)| server)
    }

    /// Whether the sentinels ever gave this process a role. Any other must be parked.
    pub(crate) fn knows(&self, run_id: &SmolStr) -> bool {
        self.master == *run_id
            || self.former.contains(run_id)
            || self
                .strays
                .iter()
                .flatten()
                .map(|(_, (_, stray))| stray)
                .chain(self.replicas.values())
                .any(|replica| replica.run_id.as_ref() == Some(run_id))
    }

    /// The strays that replicate from `address`.
    pub(crate) fn strays_of<'a>(
        &'a self,
        address: &'a HostPort,
    ) -> impl Iterator<Item = (&'a HostPort, &'a SyncReplica)> {
        self.strays
            .iter()
            .flatten()
            .filter(move |(_, (of, _))| of == address)
            .map(|(server, (_, replica))| (server, replica))
    }

    /// Records that an operator has declared a replica destroyed. It stays enrolled, without a `run_id`, until the floor is raised.
    pub(crate) fn without(mut self, server: &HostPort) -> Self {
        self.forget_stray(server);
        self.replicas
            .entry(server.clone())
            .and_modify(|replica| replica.run_id = None);
        self
    }

    fn forget_stray(&mut self, server: &HostPort) {
        self.strays.as_mut().and_then(|strays| strays.remove(server));
    }

    /// A server's furthest position, as an index into `floor` and an offset under that ID. It may be below the floor.
    pub(crate) fn progress(&self, server: &Receipt) -> Option<(usize, u64)> {
        self.positions(server).max()
    }

    pub(crate) fn is_at_floor(&self, server: &Receipt) -> bool {
        self.positions(server)
            .any(|(index, offset)| offset >= self.floor[index].offset)
    }

    fn positions(&self, server: &Receipt) -> impl Iterator<Item = (usize, u64)> {
        std::iter::once(&server.position)
            .chain(&server.fork)
            .filter_map(|at| Some((self.index_of(at)?, at.offset)))
    }

    fn index_of(&self, position: &Position) -> Option<usize> {
        self.floor.iter().position(|floor| floor.id == position.id)
    }

    fn raise(&mut self, to: &Position) {
        // Offset 0 marks an ID that began without a backlog. It can have writes that moved no offset.
        let is_raised =
            |index: &usize| to.offset > self.floor[*index].offset || self.floor[*index].offset == 0;
        if let Some(index) = self.index_of(to).filter(is_raised) {
            self.floor.splice(..=index, [to.clone()]);
        }
    }

    fn begin_id(&mut self, position: Position) {
        self.floor.retain(|floor| floor.id != position.id);
        push_bounded(&mut self.floor, position);
    }

    /// Records the master's ID. Redis generates a new one when it creates or frees its backlog; only a full copy can have that ID.
    fn observe(&mut self, master: &Receipt) {
        if self
            .floor
            .last()
            .is_some_and(|floor| floor.id == master.position.id)
        {
            return;
        }
        match master.fork {
            None => self.begin_id(Position {
                offset: 0,
                ..master.position.clone()
            }),
            // A fork means that the process was promoted again, and no switch recorded the new ID. It still has every confirmed
            // write, so its own position is a safe floor. The older entries do not cover writes under the new ID.
            Some(_) => self.floor = vec![master.position.clone()],
        }
    }

    fn enrol(&mut self, server: &HostPort, parked: &Receipt) {
        let replica = SyncReplica {
            run_id: Some(parked.run_id.clone()),
            enrolled_at: parked.position.clone(),
        };
        self.replicas.insert(server.clone(), replica);
        self.forget_stray(server);
    }

    fn remember(&mut self, run_id: SmolStr) {
        self.former.retain(|known| *known != run_id);
        push_bounded(&mut self.former, run_id);
    }

    fn release(&mut self, server: &HostPort) {
        if let Some(run_id) = self.replicas.remove(server).and_then(|replica| replica.run_id) {
            self.remember(run_id);
        }
    }

    /// Releases every sync replica. Those that are not parked become strays of `address`, unless they are strays already.
    fn release_all(&mut self, parked: &Receipts, address: &HostPort) {
        let running = self
            .replicas
            .iter()
            .filter(|(_, replica)| replica.run_id.is_some());
        let strays = self.strays.get_or_insert_default();
        for (server, replica) in running {
            strays
                .entry(server.clone())
                .or_insert((address.clone(), replica.clone()));
        }
        strays.retain(|server, _| !parked.contains_key(server));
        for server in self.replicas.keys().cloned().collect::<Vec<_>>() {
            self.release(&server);
        }
    }

    /// Between failovers: releases restarted and destroyed replicas, and enrols the `parked` servers.
    /// `master` must have been read after those were.
    pub(crate) fn maintained(&self, master: &Receipt, parked: &Receipts) -> Option<Self> {
        let mut next = (master.run_id == self.master).then(|| self.clone())?;
        next.observe(master);
        for (server, replica) in &self.replicas {
            // Earlier releases enrolled a process once for each of its addresses.
            let is_second_address = self
                .replicas
                .range(..server)
                .any(|(_, other)| other.run_id == replica.run_id);
            if replica.run_id.is_none() || parked.contains_key(server) || is_second_address {
                next.raise(&master.position);
                next.release(server);
            }
        }
        for (server, receipt) in parked {
            // It may have acknowledged writes without being enrolled.
            if self.alarm.is_some() {
                next.raise(&master.position);
            }
            next.enrol(server, receipt);
        }
        Some(next)
    }

    /// Releases every sync replica. The new floor covers the confirmed writes.
    pub(crate) fn released(&self, parked: &Receipts) -> Result<Self, Blocker> {
        self.released_keeping(parked, Kept::ConfirmedWrites)
    }

    fn released_keeping(&self, parked: &Receipts, kept: Kept) -> Result<Self, Blocker> {
        let voucher = parked.iter().find(|(_, server)| server.run_id == self.master);
        let master = voucher.map(|(_, master)| master);
        let mut next = self.clone();
        master.into_iter().for_each(|master| next.observe(master));
        let mut reached: Vec<&Receipt> = master.filter(|_| kept == Kept::AllWrites).into_iter().collect();
        for (server, replica) in &self.replicas {
            let by_master = |blocker: fn(HostPort) -> Blocker| master.ok_or_else(|| blocker(server.clone()));
            match (parked.get(server), &replica.run_id) {
                (None, Some(_)) => reached.push(by_master(Blocker::Unreachable)?),
                (Some(receipt), Some(run_id)) if receipt.run_id == *run_id => {
                    match next.index_of(&receipt.position) {
                        _ if receipt.position == replica.enrolled_at => {}
                        Some(_) => reached.push(receipt),
                        None => reached.push(by_master(Blocker::Unexplained)?),
                    }
                }
                _ => reached.push(by_master(Blocker::Restarted)?),
            }
        }
        // Without a voucher, every running replica is parked and none becomes a stray.
        next.release_all(parked, voucher.map_or(&PARKING_ADDRESS, |(address, _)| address));
        reached
            .into_iter()
            .for_each(|receipt| next.raise(&receipt.position));
        Ok(next)
    }

    /// Releases every sync replica for a planned failover, which also keeps the master's unconfirmed writes. If the master is known
    /// to have sent only `PING`s beyond `last_write`, no candidate needs those.
    pub(crate) fn handed_over(
        &self,
        parked: &Receipts,
        last_write: Option<&Position>,
    ) -> Result<Self, Blocker> {
        let mut parked = parked.clone();
        for position in parked.values_mut().map(|receipt| &mut receipt.position) {
            if let Some(last) = last_write.filter(|last| last.id == position.id) {
                position.offset = position.offset.min(last.offset);
            }
        }
        self.released_keeping(&parked, Kept::AllWrites)
    }

    /// For `ACCEPT-LOSS`: releases every sync replica unchecked, and resets the floor to `kept`. `address` is the master's.
    pub(crate) fn overridden(&self, kept: &Receipt, parked: &Receipts, address: &HostPort) -> Self {
        let mut next = Self {
            floor: vec![kept.position.clone()],
            ..self.clone()
        };
        next.release_all(parked, address);
        next
    }

    /// Under `trust-aof`: the ledger whose floor is the master's position after a power cut. The master and every sync replica must
    /// have restarted. A replica that kept running might show that the master's files are older than they should be.
    pub(crate) fn resumed(&self, parked: &Receipts, address: &HostPort) -> Option<Self> {
        let has_restarted = |server: &HostPort| {
            parked
                .get(server)
                .is_some_and(|receipt| !self.knows(&receipt.run_id))
        };
        let applies = self.is_aof_trusted
            && self.chosen.is_none()
            && self.alarm.is_none()
            && self.replicas.keys().chain([address]).all(has_restarted);
        let master = parked
            .get(address)
            .filter(|master| applies && !master.defects.is_empty)?;
        Some(self.overridden(master, parked, address))
    }

    /// Records the server to promote. If it has strays, they can confirm its writes before the switch is committed, so it becomes
    /// the ledger's master now.
    pub(crate) fn choose(&mut self, failover_epoch: u64, server: &HostPort, parked: &Receipt) {
        // An interrupted promotion gave it this ID, and the next one will erase the fork that explains it.
        if self.index_of(&parked.position).is_none() {
            self.floor
                .drain(..self.floor.len().saturating_sub(MAX_REMEMBERED - 1));
            self.floor.insert(0, parked.position.clone());
        }
        self.remember(parked.run_id.clone());
        self.chosen = Some((failover_epoch, server.clone()));
        self.replicas = self
            .strays_of(server)
            .map(|(stray, replica)| (stray.clone(), replica.clone()))
            .collect();
        if !self.replicas.is_empty() {
            let old = std::mem::replace(&mut self.master, parked.run_id.clone());
            self.remember(old);
            self.floor = vec![parked.position.clone()];
        }
    }

    /// Whether this process is chosen, and would still be at the floor afterwards. A promotion erases its previous ID, so after an
    /// interrupted one it must be chosen again, which adds its present ID to the floor.
    pub(crate) fn may_promote(&self, failover_epoch: u64, server: &HostPort, parked: &Receipt) -> bool {
        self.is_chosen(failover_epoch, server, parked) && self.index_of(&parked.position).is_some()
    }

    /// Whether this failover has committed its choice of this process.
    pub(crate) fn is_chosen(&self, failover_epoch: u64, server: &HostPort, receipt: &Receipt) -> bool {
        self.chosen == Some((failover_epoch, server.clone()))
            && (self.replicas.is_empty() || self.master == receipt.run_id)
            && self.knows(&receipt.run_id)
            && self.is_at_floor(receipt)
    }

    /// Makes the `promoted` process the master, and enrols the other `parked` servers.
    pub(crate) fn switched(&self, promoted: &Receipt, parked: &Receipts) -> Self {
        let mut next = Self {
            master: promoted.run_id.clone(),
            chosen: None,
            ..self.clone()
        };
        next.remember(self.master.clone());
        // The receipt may be later than the promotion. Only a floor at the fork is raised by every write under the new ID.
        let forked_at = promoted.fork.as_ref().map_or(u64::MAX, |fork| fork.offset);
        next.begin_id(Position {
            offset: promoted.position.offset.min(forked_at),
            ..promoted.position.clone()
        });
        for (server, receipt) in parked.iter().filter(|(_, other)| other.run_id != promoted.run_id) {
            // A stray that was enrolled at the choice may have acknowledged writes before it was parked, so its record stays.
            if !next.replicas.contains_key(server) && next.address_of(&receipt.run_id).is_none() {
                next.enrol(server, receipt);
            }
        }
        next
    }
}

fn push_bounded<T>(list: &mut Vec<T>, item: T) {
    list.push(item);
    list.drain(..list.len().saturating_sub(MAX_REMEMBERED));
}

#[cfg(test)]
#[path = "durability_tests.rs"]
mod tests;
