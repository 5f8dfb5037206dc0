//! Formats the part of an event that identifies a master, replica or sentinel (`sentinel.c: sentinelEvent`, `%@`).

use std::fmt;

use crate::types::{HostPort, MasterName, SentinelId};

/// An instance as it appears in an event's payload, with its announced address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum InstanceRef {
    /// `master NAME IP PORT`.
    Master {
        /// The master's name.
        name: MasterName,
        /// The master's address.
        address: HostPort,
    },
    /// `slave IP:PORT IP PORT @ NAME MASTERIP MASTERPORT`.
    Replica {
        /// Its own address.
        address: HostPort,
        /// The master's name.
        master: MasterName,
        /// Its master's address.
        master_address: HostPort,
    },
    /// `sentinel ID IP PORT @ NAME MASTERIP MASTERPORT`.
    Sentinel {
        /// `myid` of that sentinel.
        id: SentinelId,
        /// Where clients reach it.
        address: HostPort,
        /// The master's name.
        master: MasterName,
        /// Its master's address.
        master_address: HostPort,
    },
}

impl InstanceRef {
    /// A master.
    #[must_use]
    pub fn master(name: &MasterName, address: &HostPort) -> Self {
        Self::Master {
            name: name.clone(),
            address: address.clone(),
        }
    }

    /// A replica of `master` at `master_address`.
    #[must_use]
    pub fn replica(address: &HostPort, master: &MasterName, master_address: &HostPort) -> Self {
        Self::Replica {
            address: address.clone(),
            master: master.clone(),
            master_address: master_address.clone(),
        }
    }

    /// Another sentinel that monitors `master` at `master_address`.
    #[must_use]
    pub fn sentinel(
        id: &SentinelId,
        address: &HostPort,
        master: &MasterName,
        master_address: &HostPort,
    ) -> Self {
        Self::Sentinel {
            id: id.clone(),
            address: address.clone(),
            master: master.clone(),
            master_address: master_address.clone(),
        }
    }

    /// Maps every address through `convert`, which translates between host names and IP addresses.
    #[must_use]
    pub fn map_addresses(&self, convert: &dyn Fn(&HostPort) -> HostPort) -> Self {
        match self {
            Self::Master { name, address } => Self::master(name, &convert(address)),
            Self::Replica {
                address,
                master,
                master_address,
            } => Self::replica(&convert(address), master, &convert(master_address)),
            Self::Sentinel {
                id,
                address,
                master,
                master_address,
            } => Self::sentinel(id, &convert(address), master, &convert(master_address)),
        }
    }

    /// The name of the master that the instance belongs to.
    #[must_use]
    pub fn master_name(&self) -> &MasterName {
        match self {
            Self::Master { name, .. } => name,
            Self::Replica { master, .. } | Self::Sentinel { master, .. } => master,
        }
    }

    /// Its own address.
    #[must_use]
    pub fn address(&self) -> &HostPort {
        match self {
            Self::Master { address, .. } | Self::Replica { address, .. } | Self::Sentinel { address, .. } => {
                address
            }
        }
    }
}

impl fmt::Display for InstanceRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let HostPort { host, port } = self.address();
        match self {
            Self::Master { name, .. } => write!(f, "master {name} {host} {port}"),
            Self::Replica {
                address,
                master,
                master_address: at,
            } => write!(
                f,
                "slave {address} {host} {port} @ {master} {} {}",
                at.host, at.port
            ),
            Self::Sentinel {
                id,
                master,
                master_address: at,
                ..
            } => write!(
                f,
                "sentinel {id} {host} {port} @ {master} {} {}",
                at.host, at.port
            ),
        }
    }
}
