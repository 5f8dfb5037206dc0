//! What the sentinels watch are instances: servers under one of their addresses. Each server answers at two, as one with two
//! interfaces does; it says only the first. The instance at the first has the number of its server.

use sentinel_proto::types::HostPort;

use super::replication::Servers;

/// The instance at a server's second address has a number that is so much higher. There are never so many servers.
pub(crate) const SECOND: usize = 32;

/// Who answers there.
pub(crate) const fn server_of(instance: usize) -> usize {
    instance % SECOND
}

impl Servers {
    pub(crate) fn address_of(&self, instance: usize) -> HostPort {
        let first = &self.list[server_of(instance)].address;
        match instance.checked_sub(SECOND) {
            None => first.clone(),
            Some(server) => HostPort::new(format!("10.3.0.{}", server + 1), first.port),
        }
    }

    pub(crate) fn instance_at(&self, address: &HostPort) -> Option<usize> {
        let first = self.list.iter().position(|s| s.address == *address);
        first.or_else(|| {
            (SECOND..SECOND + self.list.len()).find(|second| self.address_of(*second) == *address)
        })
    }

    /// Number of the server at an address.
    pub(crate) fn number_of(&self, address: &HostPort) -> Option<usize> {
        self.instance_at(address).map(server_of)
    }
}
