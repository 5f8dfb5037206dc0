//! An answer to `ROLE`, read in place: enough to tell that it says what the one before said.
//!
//! Whatever is not spelled exactly as Redis does it for a master, or for a replica that receives, is left to [`crate::role`].

use std::hash::{DefaultHasher, Hasher as _};

use crate::resp::in_place::{Rest, decimal};
use crate::types::HostPort;

/// A hash of the role and of the addresses that are named with it, in any order. Of this process: it is neither stored nor sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoleGist(u64);

impl RoleGist {
    /// Of a master that lists these replicas.
    #[must_use]
    pub fn of_master(replicas: &[HostPort]) -> Self {
        let hashes = replicas.iter().map(|r| hash(r.host.as_bytes(), r.port.into()));
        Self(hashes.fold(0, u64::wrapping_add))
    }

    /// Of a replica that receives from this master.
    #[must_use]
    pub fn of_replica(master: &HostPort) -> Self {
        Self(!hash(master.host.as_bytes(), master.port.into()))
    }

    /// The answer that `bytes` begin with, its offset, and what follows it. `None` = it is incomplete, or another one.
    #[must_use]
    pub fn read(bytes: &[u8]) -> Option<(Self, u64, &[u8])> {
        if let Some(rest) = bytes.strip_prefix(b"*3\r\n$6\r\nmaster\r\n") {
            let mut rest = Rest(rest);
            let (offset, mut sum) = (rest.number(b':')?, 0u64);
            for _ in 0..rest.number(b'*')? {
                rest.skip(b"*3\r\n")?;
                let (host, port, _offset) = (rest.bulk()?, decimal(rest.bulk()?)?, rest.bulk()?);
                sum = sum.wrapping_add(hash(host, port));
            }
            return Some((Self(sum), offset, rest.0));
        }
        let mut rest = Rest(bytes.strip_prefix(b"*5\r\n$5\r\nslave\r\n")?);
        let (host, port) = (rest.bulk()?, rest.number(b':')?);
        rest.skip(b"$9\r\nconnected\r\n")?;
        Some((Self(!hash(host, port)), rest.number(b':')?, rest.0))
    }
}

fn hash(host: &[u8], port: u64) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write_u64(port);
    hasher.write(host);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MASTER: &[u8] = b"*3\r\n$6\r\nmaster\r\n:1402\r\n*2\r\n\
        *3\r\n$3\r\n::1\r\n$4\r\n6381\r\n$4\r\n1400\r\n*3\r\n$2\r\nr1\r\n$4\r\n6380\r\n$1\r\n0\r\n";
    const REPLICA: &[u8] = b"*5\r\n$5\r\nslave\r\n$2\r\nr1\r\n:6380\r\n$9\r\nconnected\r\n:77\r\n";

    #[test]
    fn it_is_that_of_the_addresses_in_any_order_and_of_no_others() {
        let (one, other) = (HostPort::new("r1", 6380), HostPort::new("::1", 6381));
        let both = RoleGist::of_master(&[one.clone(), other.clone()]);
        assert_eq!(RoleGist::read(MASTER), Some((both, 1_402, &b""[..])));
        let follows = RoleGist::of_replica(&one);
        let more = [REPLICA, b"+next"].concat();
        assert_eq!(RoleGist::read(&more), Some((follows, 77, &b"+next"[..])));
        let crossed = [HostPort::new("r1", 6381), HostPort::new("::1", 6380)];
        for replicas in [&crossed[..], &[one], &[]] {
            assert!(![both, follows].contains(&RoleGist::of_master(replicas)));
        }
        assert_ne!(RoleGist::of_replica(&other), follows);
    }

    #[test]
    fn a_part_of_an_answer_is_none_and_so_is_a_link_that_is_down() {
        for whole in [MASTER, REPLICA] {
            assert!((0..whole.len()).all(|length| RoleGist::read(&whole[..length]).is_none()));
        }
        let down = b"*5\r\n$5\r\nslave\r\n$2\r\nr1\r\n:6380\r\n$7\r\nconnect\r\n:-1\r\n";
        assert_eq!(RoleGist::read(down), None);
    }

    proptest! {
        #[test]
        fn no_bytes_are_a_panic(at in 0..MASTER.len(), tail in prop::collection::vec(any::<u8>(), 0..40)) {
            let _ = RoleGist::read(&[&MASTER[..at], &tail].concat());
        }
    }
}
