//! Encrypts the link between two sentinels with TLS 1.3, in which each presents its Ed25519 key (RFC 7250).
//!
//! Any key is accepted here: TLS shows only that the peer has it. [`super::login`] and the membership rules decide on trust.

use std::io;
use std::sync::Arc;

use sentinel_proto::PublicKey;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use tokio_rustls::rustls::crypto::{WebPkiSupportedAlgorithms, ring, verify_tls13_signature_with_raw_key};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{
    ClientConfig, ConnectionCommon, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    SignatureScheme,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::net::stream::Stream;

/// What precedes the 32 bytes of an Ed25519 key in PKCS #8, and in a `SubjectPublicKeyInfo` (RFC 8410).
const PRIVATE_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
const PUBLIC_PREFIX: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";
const EXPORTER_LABEL: &[u8] = b"EXPORTER-sentinel-on-raft-login";

/// What TLS has established.
#[derive(Clone, Copy)]
pub(super) struct Session {
    /// The peer's key.
    pub(super) key: PublicKey,
    /// Known only to both ends of this session. A listener that relays between two sessions has two different values.
    pub(super) binding: [u8; 32],
}

impl Session {
    fn of<Side>(connection: &ConnectionCommon<Side>) -> io::Result<Self> {
        let presented = connection.peer_certificates().and_then(<[_]>::first);
        let key = presented
            .and_then(|der| der.strip_prefix(PUBLIC_PREFIX)?.try_into().ok())
            .map(PublicKey);
        Ok(Self {
            // The key of zeros stands for "no key", and anyone can sign for it.
            key: key
                .filter(|key| !key.is_none())
                .ok_or_else(|| io::Error::other("it has no Ed25519 key"))?,
            binding: connection
                .export_keying_material([0; 32], EXPORTER_LABEL, None)
                .map_err(io::Error::other)?,
        })
    }
}

/// Both roles' TLS settings for one key.
#[derive(Clone)]
pub(super) struct Tunnels {
    connector: TlsConnector,
    acceptor: TlsAcceptor,
}

impl Tunnels {
    pub(super) fn new(seed: &[u8; 32], public: PublicKey) -> Result<Self, Error> {
        let provider = Arc::new(ring::default_provider());
        let signer = ring::sign::any_eddsa_type(&[PRIVATE_PREFIX, seed].concat().into())?;
        let own = Arc::new(CertifiedKey::new(
            vec![[PUBLIC_PREFIX, &public.0].concat().into()],
            signer,
        ));
        let verifier = Arc::new(AnyKey(provider.signature_verification_algorithms));
        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(&verifier) as _)
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(Arc::clone(&own))));
        client.resumption = Resumption::disabled();
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(own)));
        (server.session_storage, server.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 0);
        Ok(Self {
            connector: Arc::new(client).into(),
            acceptor: Arc::new(server).into(),
        })
    }

    pub(super) async fn connect(&self, stream: Stream) -> io::Result<(Stream, Session)> {
        // Nothing checks the name, and an IP address is not sent.
        let name = ServerName::from(std::net::Ipv4Addr::UNSPECIFIED);
        let stream = self.connector.connect(name, stream).await?;
        let session = Session::of(stream.get_ref().1)?;
        Ok((Stream::Tunnel(Box::new(stream.into())), session))
    }

    pub(super) async fn accept(&self, stream: Stream) -> io::Result<(Stream, Session)> {
        let stream = self.acceptor.accept(stream).await?;
        let session = Session::of(stream.get_ref().1)?;
        Ok((Stream::Tunnel(Box::new(stream.into())), session))
    }
}

/// Verifies the handshake's signature under whichever key the peer presents.
#[derive(Debug)]
struct AnyKey(WebPkiSupportedAlgorithms);

type Verified = Result<HandshakeSignatureValid, Error>;

/// The methods that both verifier traits have.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Verified {
            Err(Error::General("TLS 1.2 is not offered".to_owned()))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            key: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Verified {
            verify_tls13_signature_with_raw_key(message, &key.as_ref().into(), signed, &self.0)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for AnyKey {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ClientCertVerifier for AnyKey {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}
