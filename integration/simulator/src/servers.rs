//! The Redis servers of each name, as far as the membership asks for them: a channel for hellos, addresses, and who is master.

use std::collections::BTreeMap;
use std::sync::Arc;

use sentinel_core::commit::{Command, Expected, GroupOptions, State, apply};
use sentinel_proto::types::{HostPort, MasterName, SentinelId, WallTime};

use super::schedule::{File, NAMES, SLOTS};

/// Servers of each name.
const SERVERS: u8 = 3;

/// Addresses and names, made once: cores compare texts.
#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) names: Vec<MasterName>,
    pub(crate) slots: Vec<HostPort>,
}

impl Directory {
    pub(crate) fn new() -> Self {
        let names = (0..NAMES).filter_map(|n| MasterName::new(format!("name{n}")).ok());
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

    /// A server of a name; those from number 9 on belong to somebody else.
    pub(crate) fn server(name: usize, number: u8) -> HostPort {
        HostPort::new(format!("10.1.{name}.{}", number + 1), 6379)
    }

    /// Who says that it is a master, of those a node looks at: nobody promotes anything here, so it is the first server, and
    /// the second one where there is a rival.
    pub(crate) fn masters(&self, rivals: u16) -> BTreeMap<MasterName, Vec<HostPort>> {
        let of = |n: usize| (0..=u8::from(rivals & (1 << n) != 0)).map(move |server| Self::server(n, server));
        let names = self.names.iter().enumerate();
        names.map(|(n, name)| (name.clone(), of(n).collect())).collect()
    }

    /// The settings that a file makes.
    pub(crate) fn settings(&self, file: &File, own_place: usize, odown_quorum: [u32; NAMES]) -> State {
        let mut state = State::default();
        let monitored: Vec<usize> = (0..NAMES).filter(|n| file.watch & (1 << n) != 0).collect();
        for n in monitored.iter().copied() {
            let (server, config_epoch) = file.master[n];
            let others = (0..SERVERS).filter(|other| *other != server && file.replicas);
            let command = Command::Import {
                master: self.names[n].clone(),
                address: Self::server(n, server),
                options: Box::new(GroupOptions::with_quorum(odown_quorum[n])),
                config_epoch,
                current_epoch: config_epoch,
                replicas: others.map(|other| Self::server(n, other)).collect(),
                at: WallTime(0),
            };
            apply(&mut state, 0, &command);
        }
        let membership = Arc::make_mut(&mut state.membership);
        for n in monitored {
            let peers = file.peers.iter().filter(|slot| **slot != own_place);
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

/// The id that clients see.
pub(crate) fn myid(number: u64) -> SentinelId {
    let mut bytes = [0; 20];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    SentinelId::from_bytes(bytes)
}
