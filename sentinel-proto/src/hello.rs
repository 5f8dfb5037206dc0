//! Parses and formats the discovery messages on `__sentinel__:hello`.
//!
//! Redis Sentinel's have eight fields (`sentinel.c: sentinelSendHello, sentinelProcessHelloMessage`). This project's have ten,
//! which makes Redis Sentinel ignore them.

use std::fmt;
use std::str::FromStr;

use crate::types::{HostPort, KeyHash, MasterName, SentinelId};

/// The channel on which sentinels discover each other.
pub const HELLO_CHANNEL: &str = "__sentinel__:hello";

/// A Redis Sentinel's hello: `ip,port,id,current-epoch,master-name,master-ip,master-port,config-epoch`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    /// Where the sender accepts connections.
    pub address: HostPort,
    /// The sender's `myid`.
    pub id: SentinelId,
    /// The highest epoch that the sender knows.
    pub current_epoch: u64,
    /// The master's name.
    pub master_name: MasterName,
    /// The master's address.
    pub master: HostPort,
    /// The epoch of that address.
    pub config_epoch: u64,
}

/// A hello has the wrong number of fields, or a malformed one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a hello message of a sentinel")]
pub struct HelloError;

impl fmt::Display for Hello {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{},{},{},{},{},{},{},{}",
            self.address.host,
            self.address.port,
            self.id,
            self.current_epoch,
            self.master_name,
            self.master.host,
            self.master.port,
            self.config_epoch
        )
    }
}

impl Hello {
    /// Formats a hello that announces a new master to Redis Sentinels. The current epoch gets a leading `+`, which Redis Sentinel
    /// accepts. This project's parser rejects it, so its sentinels never mistake each other for Redis Sentinels.
    #[must_use]
    pub fn announcement(&self) -> String {
        let Self {
            address,
            id,
            current_epoch,
            master_name,
            master,
            config_epoch,
        } = self;
        format!(
            "{},{},{id},+{current_epoch},{master_name},{},{},{config_epoch}",
            address.host, address.port, master.host, master.port
        )
    }
}

impl FromStr for Hello {
    type Err = HelloError;

    fn from_str(text: &str) -> Result<Self, HelloError> {
        let fields: Vec<&str> = text.splitn(9, ',').collect();
        let [ip, port, id, current, name, master_ip, master_port, config] = fields.as_slice() else {
            return Err(HelloError);
        };
        if current.starts_with('+') {
            return Err(HelloError);
        }
        Ok(Self {
            address: address(ip, port)?,
            id: SentinelId::new(*id).map_err(|_| HelloError)?,
            current_epoch: current.parse().map_err(|_| HelloError)?,
            master_name: MasterName::new(*name).map_err(|_| HelloError)?,
            master: address(master_ip, master_port)?,
            config_epoch: config.parse().map_err(|_| HelloError)?,
        })
    }
}

/// This project's hello: `2,host,port,myid,keyhash,cluster-id,rank,master-name,failover-enabled,quorum`. A receiver only
/// remembers the sender for a few seconds, and connects to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterHello {
    /// Where the sender accepts connections.
    pub address: HostPort,
    /// The sender's `myid`.
    pub id: SentinelId,
    /// Fingerprint of its key.
    pub key: KeyHash,
    /// The sender's cluster ID; 0 = not joined.
    pub cluster_id: u64,
    /// The cluster's precedence when two clusters meet: the smaller rank wins.
    pub rank: u64,
    /// The master's name.
    pub master_name: MasterName,
    /// The cluster has enabled failover for this master.
    pub enabled: bool,
    /// The master's `quorum` setting.
    pub odown_quorum: u32,
}

/// First field of a [`ClusterHello`]: its version.
const CLUSTER_HELLO: &str = "2";

impl fmt::Display for ClusterHello {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{CLUSTER_HELLO},{},{},{},{},{:016x},{:016x},{},{},{}",
            self.address.host,
            self.address.port,
            self.id,
            self.key,
            self.cluster_id,
            self.rank,
            self.master_name,
            u8::from(self.enabled),
            self.odown_quorum,
        )
    }
}

impl FromStr for ClusterHello {
    type Err = HelloError;

    fn from_str(text: &str) -> Result<Self, HelloError> {
        // A master's name may contain commas, so the two fields after it are split off first.
        let (rest, odown_quorum) = text.rsplit_once(',').ok_or(HelloError)?;
        let (rest, enabled) = rest.rsplit_once(',').ok_or(HelloError)?;
        let fields: Vec<&str> = rest.splitn(8, ',').collect();
        let [CLUSTER_HELLO, host, port, id, key, cluster_id, rank, name] = fields.as_slice() else {
            return Err(HelloError);
        };
        let hex = |text: &str| u64::from_str_radix(text, 16).map_err(|_| HelloError);
        Ok(Self {
            address: address(host, port)?,
            id: SentinelId::new(*id).map_err(|_| HelloError)?,
            key: key.parse().map_err(|_| HelloError)?,
            cluster_id: hex(cluster_id)?,
            rank: hex(rank)?,
            master_name: MasterName::new(*name).map_err(|_| HelloError)?,
            enabled: match enabled {
                "0" => false,
                "1" => true,
                _ => return Err(HelloError),
            },
            odown_quorum: odown_quorum.parse().map_err(|_| HelloError)?,
        })
    }
}

fn address(host: &str, port: &str) -> Result<HostPort, HelloError> {
    if host.is_empty() {
        return Err(HelloError);
    }
    Ok(HostPort::new(host, port.parse().map_err(|_| HelloError)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "::1,26379,8c9ec52ac1a98be6e5a2eca98e9b880d2f39381d,3,mymaster,127.0.0.1,6380,2";

    #[test]
    fn a_hello_round_trips() {
        let hello: Hello = TEXT.parse().unwrap();
        assert_eq!(hello.address, HostPort::new("::1", 26379));
        assert_eq!(hello.master, HostPort::new("127.0.0.1", 6380));
        assert_eq!(hello.to_string(), TEXT);
    }

    #[test]
    fn a_cluster_hello_round_trips_and_is_not_a_redis_sentinel_hello() {
        let id = "8c9ec52ac1a98be6e5a2eca98e9b880d2f39381d";
        let key = "00112233445566778899aabbccddeeff";
        for name in ["mymaster", "a,b"] {
            let text = format!("2,::1,26379,{id},{key},00000000000000ff,0000000000000001,{name},1,2");
            let hello: ClusterHello = text.parse().unwrap();
            assert_eq!((hello.cluster_id, hello.rank, hello.enabled), (255, 1, true));
            assert_eq!(hello.master_name.as_str(), name);
            assert_eq!(hello.to_string(), text);
            assert!(text.parse::<Hello>().is_err());
        }
        let good = format!("2,h,1,{id},{key},1,1,m,0,2");
        assert!(good.parse::<ClusterHello>().is_ok());
        for (from, to) in [
            ("2,h", "3,h"),
            ("m,0", "m,2"),
            ("m,0,2", "m,0"),
            ("0011", "zz11"),
            (",h,", ",,"),
        ] {
            assert!(
                good.replacen(from, to, 1).parse::<ClusterHello>().is_err(),
                "{from} {to}"
            );
        }
        assert!(TEXT.parse::<ClusterHello>().is_err());
    }

    #[test]
    fn other_texts_are_refused() {
        let more = format!("{TEXT},9");
        let id = TEXT.replace("8c9e", "zzzz");
        let port = TEXT.replace("26379", "262144");
        for text in ["", "a,b", more.as_str(), id.as_str(), port.as_str(), ",,,,,,,"] {
            assert!(text.parse::<Hello>().is_err(), "{text}");
        }
    }
}
