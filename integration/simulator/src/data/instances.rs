//! Maps instances to servers. An instance is a server as monitored at one address. Each server has two addresses, like a host
//! with two interfaces, but announces only the first. The instance at the first address has the server's own number.

use sentinel_proto::types::HostPort;

use super::replication::Servers;

/// Added to a server's number to get the instance at its second address. It exceeds the number of servers.
pub(crate) const SECOND_ADDRESS: usize = 32;

pub(crate) const fn server_of(instance: usize) -> usize {
    instance % SECOND_ADDRESS
}

impl Servers {
    pub(crate) fn address_of(&self, instance: usize) -> HostPort {
        let first = &self.list[server_of(instance)].address;
        match instance.checked_sub(SECOND_ADDRESS) {
            None => first.clone(),
            Some(server) => HostPort::new(format!("10.3.0.{}", server + 1), first.port),
        }
    }

    pub(crate) fn instance_at(&self, address: &HostPort) -> Option<usize> {
        let first = self.list.iter().position(|s| s.address == *address);
        first.or_else(|| {
            (SECOND_ADDRESS..SECOND_ADDRESS + self.list.len())
                .find(|second| self.address_of(*second) == *address)
        })
    }

    /// Number of the server at an address.
    pub(crate) fn number_of(&self, address: &HostPort) -> Option<usize> {
        self.instance_at(address).map(server_of)
    }
}
