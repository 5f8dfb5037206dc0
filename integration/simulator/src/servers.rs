//! Defines the addresses, master names and server roles of the membership simulation, and the state that a node's file yields.

use std::collections::BTreeMap;
use std::sync::Arc;

use sentinel_core::commit::payload::Import;
use sentinel_core::commit::{Command, Expected, GroupOptions, State, apply};
use sentinel_proto::types::{HostPort, MasterName, SentinelId, WallTime};

use super::schedule::{File, MASTERS, SLOTS};

/// The number of servers in each group.
const SERVERS: u8 = 3;

/// The master names and sentinel addresses. The cores compare them as strings, so they are formatted once.
#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) names: Vec<MasterName>,
    pub(crate) slots: Vec<HostPort>,
}

impl Directory {
    pub(crate) fn new() -> Self {
        let names = (0..MASTERS).filter_map(|n| MasterName::new(format!("name{n}")).ok());
        let slots = (0..SLOTS).map(|slot| HostPort::new(format!("10.0.0.{}", slot + 1), 26379));
        Self {
            names: names.collect(),
            slots: slots.collect(),
        }
    }

    pub(crate) fn slot_of(&self, address: &HostPort) -> Option<usize> {
        self.slots.iter().position(|slot| slot == address)
    }

    pub(crate) fn name_index(&self, name: &MasterName) -> Option<usize> {
        self.names.iter().position(|known| known == name)
    }

    /// The address of one of a master's servers. Numbers from 9 on are unrelated servers.
    pub(crate) fn server(name: usize, number: u8) -> HostPort {
        HostPort::new(format!("10.1.{name}.{}", number + 1), 6379)
    }

    /// The servers that report the master role. Promotions are not modelled here, so this is each group's first server, and
    /// also its second if the group is in `rivals`.
    pub(crate) fn masters(&self, rivals: u16) -> BTreeMap<MasterName, Vec<HostPort>> {
        let of = |n: usize| (0..=u8::from(rivals & (1 << n) != 0)).map(move |server| Self::server(n, server));
        let names = self.names.iter().enumerate();
        names.map(|(n, name)| (name.clone(), of(n).collect())).collect()
    }

    /// The state that results from importing a file.
    pub(crate) fn settings(&self, file: &File, own_slot: usize, odown_quorum: [u32; MASTERS]) -> State {
        let mut state = State::default();
        let monitored: Vec<usize> = (0..MASTERS).filter(|n| file.monitors & (1 << n) != 0).collect();
        for n in monitored.iter().copied() {
            let (server, config_epoch) = file.master[n];
            let others = (0..SERVERS).filter(|other| *other != server && file.replicas);
            let command = Command::Import(Import {
                master: self.names[n].clone(),
                address: Self::server(n, server),
                options: Box::new(GroupOptions::with_quorum(odown_quorum[n])),
                config_epoch,
                current_epoch: config_epoch,
                replicas: others.map(|other| Self::server(n, other)).collect(),
                at: WallTime(0),
            });
            apply(&mut state, 0, &command);
        }
        let membership = Arc::make_mut(&mut state.membership);
        for n in monitored {
            let peers = file.peers.iter().filter(|slot| **slot != own_slot);
            Arc::make_mut(&mut membership.expected).extend(peers.map(|slot| Expected {
                master: self.names[n].clone(),
                myid: None,
                address: self.slots[*slot].clone(),
            }));
        }
        Arc::make_mut(&mut membership.expected).extend(file.known.iter().map(|(n, id, slot)| Expected {
            master: self.names[*n].clone(),
            myid: Some(myid(*id)),
            address: self.slots[*slot].clone(),
        }));
        state
    }
}

/// The sentinel ID that clients see.
pub(crate) fn myid(number: u64) -> SentinelId {
    let mut bytes = [0; 20];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    SentinelId::from_bytes(bytes)
}
