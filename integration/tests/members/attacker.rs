//! A minimal client for the peer protocol, independent of the node's handshake code. `attacks.rs` uses it as a hostile peer.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use integration::harness::resp::encode;
use raft_store::codec;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use sentinel_proto::peer::{PEER_VERSION, PeerBody, PeerFrame, PeerHello, Statement};
use sentinel_proto::types::{KeyHash, PublicKey};

/// The timeout of each step. The node's own timeouts are shorter.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The domain separator at the start of the signed bytes.
const DOMAIN: &[u8] = b"sentinel on raft: proof of a peer";

/// The attacker's key pair.
pub(crate) struct Key(Ed25519KeyPair);

impl Key {
    /// Derives the key deterministically from `number`.
    pub(crate) fn new(number: u8) -> Result<Self> {
        let pair = Ed25519KeyPair::from_seed_unchecked(&[number; 32]);
        Ok(Self(pair.map_err(|_| anyhow::anyhow!("no key"))?))
    }

    pub(crate) fn public(&self) -> Result<PublicKey> {
        Ok(PublicKey(self.0.public_key().as_ref().try_into()?))
    }

    pub(crate) fn fingerprint(&self) -> Result<KeyHash> {
        Ok(self.public()?.fingerprint())
    }
}

/// A connection that `SENTINEL PEER` upgraded.
pub(crate) struct Link {
    stream: TcpStream,
    reader: BufReader<TcpStream>,
}

/// Opens a TCP connection with timeouts.
pub(crate) fn connect(port: u16) -> Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&SocketAddr::from(([127, 0, 0, 1], port)), TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

impl Link {
    /// Sends `SENTINEL PEER`. The inner `Err` is the node's refusal.
    pub(crate) fn open(port: u16, cluster_id: &str, login: &[&str]) -> Result<Result<Self, String>> {
        let mut stream = connect(port)?;
        let version = PEER_VERSION.to_string();
        let mut words = vec!["SENTINEL", "PEER", &version, cluster_id];
        words.extend_from_slice(login);
        stream.write_all(&encode(&words))?;
        let mut reader = BufReader::new(stream.try_clone()?);
        let mut line = String::new();
        reader.read_line(&mut line)?;
        Ok(match line.strip_prefix('+') {
            Some(_) => Ok(Self { stream, reader }),
            None => Err(line.trim_end().to_owned()),
        })
    }

    /// Sends one frame.
    pub(crate) fn send(&mut self, body: PeerBody) -> Result<()> {
        let bytes = codec::encode(&PeerFrame { id: 0, body })?;
        let length = u32::try_from(bytes.len())?.to_be_bytes();
        self.stream
            .write_all(&[&length[..], &bytes].concat())
            .context("say")
    }

    /// Sends bytes without framing.
    pub(crate) fn send_raw(&mut self, bytes: &[u8]) -> Result<()> {
        self.stream.write_all(bytes).context("say")
    }

    /// The next frame; an error when the connection ends.
    pub(crate) fn receive(&mut self) -> Result<PeerBody> {
        let mut length = [0; 4];
        self.reader.read_exact(&mut length).context("hear")?;
        let length = usize::try_from(u32::from_be_bytes(length))?;
        ensure!(length < 1 << 20, "a frame of {length} bytes");
        let mut bytes = vec![0; length];
        self.reader.read_exact(&mut bytes).context("hear")?;
        Ok(codec::decode::<PeerFrame>(&bytes)?.body)
    }

    /// Exchanges hellos and signatures, and returns the peer's hello. `tamper` may alter the bytes before they are signed.
    pub(crate) fn handshake(&mut self, key: &Key, tamper: impl FnOnce(&mut Vec<u8>)) -> Result<PeerHello> {
        let ours = PeerHello {
            key: key.public()?,
            nonce: rand::random(),
            announce_host: None,
            announce_port: 1,
            dialed: None,
            boot: 1,
        };
        self.send(PeerBody::Hello(ours.clone()))?;
        let theirs = match self.receive()? {
            PeerBody::Hello(hello) => hello,
            other => bail!("not a hello: {other:?}"),
        };
        let mut signed = DOMAIN.to_vec();
        signed.extend_from_slice(&PEER_VERSION.to_be_bytes());
        // 1 marks the connecting side.
        signed.push(1);
        for hello in [&ours, &theirs] {
            let bytes = codec::encode(hello)?;
            signed.extend_from_slice(&u64::try_from(bytes.len())?.to_be_bytes());
            signed.extend_from_slice(&bytes);
        }
        tamper(&mut signed);
        self.send(PeerBody::Proof(key.0.sign(&signed).as_ref().to_vec()))?;
        match self.receive()? {
            PeerBody::Proof(_) => Ok(theirs),
            other => bail!("not a proof: {other:?}"),
        }
    }

    /// Exchanges statements, in which each node describes itself and its cluster. Returns the peer's.
    pub(crate) fn exchange_statements(&mut self, statement: Statement) -> Result<Statement> {
        self.send(PeerBody::Statement(Box::new(statement)))?;
        match self.receive()? {
            PeerBody::Statement(statement) => Ok(*statement),
            other => bail!("not a statement: {other:?}"),
        }
    }

    /// Returns the frames received until the peer closes the connection.
    pub(crate) fn until_closed(&mut self) -> Vec<PeerBody> {
        let mut received = Vec::new();
        while let Ok(body) = self.receive() {
            received.push(body);
            if received.len() > 1_000 {
                break;
            }
        }
        received
    }
}
