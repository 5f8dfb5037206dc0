//! Holds the node's key pair, and builds the transcript that is signed in a handshake with release 0.6.0.
//!
//! Each side signs both hellos, with both nonces, the version and its own role: a recorded proof is worth nothing on another
//! connection, and one side's proof cannot be sent back as the other's.

use std::fmt;
use std::sync::Arc;

use raft_store::codec::{self, CodecError};
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use sentinel_proto::PublicKey;
use sentinel_proto::peer::{PEER_VERSION, PeerHello};

use super::tunnel::Tunnels;

/// First bytes of everything that is signed here, so that a signature means nothing elsewhere.
const DOMAIN: &[u8] = b"sentinel on raft: proof of a peer";

/// The seed is not a valid secret key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the node's secret key cannot be used: its data directory is damaged")]
pub struct KeyError;

/// An Ed25519 key pair. Cheap to clone; never printed.
#[derive(Clone)]
pub struct KeyPair {
    pair: Arc<Ed25519KeyPair>,
    public: PublicKey,
    pub(super) tunnels: Tunnels,
}

impl fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyPair({:?})", self.public)
    }
}

impl KeyPair {
    /// Derives the pair from a secret key.
    ///
    /// # Errors
    /// When the library refuses it.
    pub fn from_seed(seed: &[u8; 32]) -> Result<Self, KeyError> {
        let pair = Ed25519KeyPair::from_seed_unchecked(seed).map_err(|_| KeyError)?;
        let public = pair.public_key().as_ref().try_into().map_err(|_| KeyError)?;
        Ok(Self {
            pair: Arc::new(pair),
            public: PublicKey(public),
            tunnels: Tunnels::new(seed, PublicKey(public)).map_err(|_| KeyError)?,
        })
    }

    /// The public key, which identifies this node.
    #[must_use]
    pub fn public(&self) -> PublicKey {
        self.public
    }

    /// Signs `message`.
    #[must_use]
    pub fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.pair.sign(message).as_ref().to_vec()
    }
}

/// Verifies a signature. Always fails for the all-zero key, which stands for "no key".
#[must_use]
pub fn verify(key: &PublicKey, message: &[u8], signature: &[u8]) -> bool {
    !key.is_none()
        && UnparsedPublicKey::new(&ED25519, key.0)
            .verify(message, signature)
            .is_ok()
}

/// Which end of a connection signs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Dialer = 1,
    Acceptor = 2,
}

impl Role {
    pub(super) fn other(self) -> Self {
        match self {
            Self::Dialer => Self::Acceptor,
            Self::Acceptor => Self::Dialer,
        }
    }
}

/// The bytes that `signer` signs on the connection with these hellos.
pub(super) fn transcript(
    signer: Role,
    dialer: &PeerHello,
    acceptor: &PeerHello,
) -> Result<Vec<u8>, CodecError> {
    let mut signed = DOMAIN.to_vec();
    signed.extend_from_slice(&PEER_VERSION.to_be_bytes());
    signed.push(signer as u8);
    for hello in [dialer, acceptor] {
        let bytes = codec::encode(hello)?;
        signed.extend_from_slice(&u64::try_from(bytes.len()).unwrap_or(u64::MAX).to_be_bytes());
        signed.extend_from_slice(&bytes);
    }
    Ok(signed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(nonce: u8) -> PeerHello {
        PeerHello {
            key: PublicKey([nonce; 32]),
            nonce: [nonce; 32],
            announce_host: None,
            announce_port: 26379,
            dialed: None,
            boot: 1,
        }
    }

    #[test]
    fn a_signature_verifies_only_for_its_key_and_message() {
        let pair = KeyPair::from_seed(&[1; 32]).unwrap();
        assert_eq!(pair.public(), KeyPair::from_seed(&[1; 32]).unwrap().public());
        let other = KeyPair::from_seed(&[2; 32]).unwrap();
        let signature = pair.sign(b"text");
        assert_eq!(signature.len(), 64);
        assert!(verify(&pair.public(), b"text", &signature));
        assert!(!verify(&other.public(), b"text", &signature));
        assert!(!verify(&pair.public(), b"texts", &signature));
        assert!(!verify(&pair.public(), b"text", &signature[..63]));
        assert!(!verify(&pair.public(), b"text", b""));
    }

    /// The signature (R = the key itself, S = 0) holds for a quarter of all messages under the key of zeros, whose order is 4.
    #[test]
    fn the_zero_key_never_verifies() {
        let mut forged = [0; 64];
        for first in 0..=255 {
            forged[0] = first;
            for message in 0..32u8 {
                assert!(!verify(&PublicKey::default(), &[message], &forged));
            }
        }
    }

    #[test]
    fn the_transcript_depends_on_role_nonces_and_order() {
        let (a, b, c) = (hello(1), hello(2), hello(3));
        let mut texts: Vec<Vec<u8>> = [
            (Role::Dialer, &a, &b),
            (Role::Acceptor, &a, &b),
            (Role::Dialer, &b, &a),
            (Role::Acceptor, &b, &a),
            (Role::Dialer, &a, &c),
            (Role::Dialer, &c, &b),
        ]
        .into_iter()
        .map(|(role, dialer, acceptor)| transcript(role, dialer, acceptor).unwrap())
        .collect();
        texts.sort();
        texts.dedup();
        assert_eq!(texts.len(), 6);
    }

    #[test]
    fn the_secret_is_not_printed() {
        let pair = KeyPair::from_seed(&[7; 32]).unwrap();
        let public: String = pair.public().0[..16].iter().map(|b| format!("{b:02x}")).collect();
        assert_eq!(format!("{pair:?}"), format!("KeyPair(key {public})"));
    }
}
