//! Lets `drain` and `downtime` name one server, or all servers on a host.

use std::net::{IpAddr, ToSocketAddrs as _};
use std::str::FromStr;

use sentinel_proto::HostPort;

use super::http::Client;
use crate::admin::model::Master;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Servers {
    One(HostPort),
    OnHost(String),
}

impl FromStr for Servers {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // An IPv6 host needs its brackets, because `::1:6379` is also an address with a port.
        match text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            Some(host) => Ok(Self::OnHost(host.to_owned())),
            None if text.contains(':') => text.parse().map(Self::One).map_err(|error| format!("{error}")),
            None => Ok(Self::OnHost(text.to_owned())),
        }
    }
}

impl Servers {
    /// Their addresses. Replicas come first, so that a draining master does not hand over to its neighbour.
    pub(super) fn find(&self, client: &Client) -> Result<Vec<String>, String> {
        let host = match self {
            Self::One(server) => return Ok(vec![server.to_string()]),
            Self::OnHost(host) => host,
        };
        let resolved = (host.as_str(), 0).to_socket_addrs().into_iter().flatten();
        let ips: Vec<IpAddr> = resolved.map(|address| address.ip()).collect();
        let is_there = |address: HostPort| {
            address.host.eq_ignore_ascii_case(host) || address.ip().is_some_and(|ip| ips.contains(&ip))
        };
        let masters: Vec<Master> = client.get("/v1/topology")?;
        let mut found: Vec<_> = masters
            .into_iter()
            .flat_map(|master| master.instances)
            .filter(|server| server.address.parse().is_ok_and(is_there))
            .collect();
        if found.is_empty() {
            return Err(format!(
                "no monitored server is on {host}: 'sentinelctl topology' shows their addresses"
            ));
        }
        found.sort_by_key(|server| server.role == "master");
        Ok(found.into_iter().map(|server| server.address).collect())
    }
}
