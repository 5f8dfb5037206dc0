//! Verifies peer certificates against the CAs in `tls-ca-cert-file` and `tls-ca-cert-dir`.
//!
//! - The chain, the validity dates, the extended key usage (if present) and the handshake signature are verified. Host names
//!   are verified only on request; the parent module explains why.
//! - As in OpenSSL, a certificate that is itself trusted is accepted even if it is a CA certificate. Small installations use
//!   one self-signed certificate everywhere.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::crypto::{
    WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};
use webpki::{EndEntityCert, KeyUsage, RawPublicKeyEntity, anchor_from_trusted_cert};

use super::version1::Version1;
use crate::config::TlsConfig;

/// Trusted certificates.
#[derive(Debug, Default)]
pub(super) struct Trust {
    anchors: Vec<TrustAnchor<'static>>,
    /// The full certificates of `anchors`, in the same order.
    pub(super) certificates: Vec<CertificateDer<'static>>,
}

impl Trust {
    pub(super) fn add(&mut self, certificate: CertificateDer<'static>) -> Result<(), String> {
        let anchor = anchor_from_trusted_cert(&certificate).map_err(|error| error.to_string())?;
        self.anchors.push(anchor.to_owned());
        self.certificates.push(certificate);
        Ok(())
    }

    /// Appends the intermediate certificates that only the CA file has, as OpenSSL does.
    pub(super) fn complete_chain(&self, mut own: Arc<CertifiedKey>) -> Arc<CertifiedKey> {
        let issuer_of = |certificate: &CertificateDer<'_>| match Version1::parse(certificate) {
            Some(v1) => Some(v1.issuer.to_vec()),
            None => Some(EndEntityCert::try_from(certificate).ok()?.issuer().to_vec()),
        };
        while let Some(issuer) = own.cert.last().and_then(issuer_of) {
            let mut trusted = self.anchors.iter().zip(&self.certificates);
            let next = trusted.find(|(anchor, certificate)| {
                *anchor.subject == *issuer
                    && issuer_of(certificate).as_ref() != Some(&issuer)
                    && !own.cert.contains(certificate)
            });
            let Some((_, next)) = next else { break };
            Arc::make_mut(&mut own).cert.push(next.clone());
        }
        own
    }

    pub(super) fn is_empty(&self) -> bool {
        self.anchors.is_empty()
    }

    fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        usage: KeyUsage,
    ) -> Result<(), Error> {
        let algorithms = algorithms();
        if let Some(v1) = Version1::parse(certificate) {
            return v1.verify(&self.anchors, algorithms.all, now).map_err(refusal);
        }
        let parsed = EndEntityCert::try_from(certificate).map_err(refusal)?;
        let verified = parsed.verify_for_usage(
            algorithms.all,
            &self.anchors,
            intermediates,
            now,
            usage,
            None,
            None,
        );
        match verified {
            Ok(_) => Ok(()),
            // webpki checks the validity dates before it reports this error.
            Err(webpki::Error::CaUsedAsEndEntity)
                if self.certificates.iter().any(|trusted| trusted == certificate) =>
            {
                Ok(())
            }
            Err(error) => Err(refusal(error)),
        }
    }
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    ring::default_provider().signature_verification_algorithms
}

/// Converts the error so that rustls sends the matching alert.
fn refusal(error: webpki::Error) -> Error {
    let reason = match error {
        webpki::Error::BadDer | webpki::Error::BadDerTime => CertificateError::BadEncoding,
        webpki::Error::CertExpired { .. } => CertificateError::Expired,
        webpki::Error::CertNotValidYet { .. } => CertificateError::NotValidYet,
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    };
    Error::InvalidCertificate(reason)
}

/// Verifies a TLS 1.3 handshake signature.
fn signature13(
    message: &[u8],
    cert: &CertificateDer<'_>,
    dss: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    match Version1::parse(cert) {
        Some(v1) => verify_tls13_signature_with_raw_key(message, v1.key(), dss, &algorithms()),
        None => verify_tls13_signature(message, cert, dss, &algorithms()),
    }
}

/// Verifies a TLS 1.2 handshake signature.
fn signature12(
    message: &[u8],
    cert: &CertificateDer<'_>,
    dss: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let Some(v1) = Version1::parse(cert) else {
        return verify_tls12_signature(message, cert, dss, &algorithms());
    };
    let key = RawPublicKeyEntity::try_from(v1.key()).map_err(refusal)?;
    let mapping = algorithms().mapping;
    let named = mapping.iter().filter(|(scheme, _)| *scheme == dss.scheme);
    let verified = named
        .flat_map(|(_, algorithms)| algorithms.iter())
        .any(|algorithm| key.verify_signature(*algorithm, message, dss.signature()).is_ok());
    if verified {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(Error::InvalidCertificate(CertificateError::BadSignature))
    }
}

/// Verifies servers: Redis, and other sentinels.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    trust: Arc<Trust>,
    expected_names: Vec<ServerName<'static>>,
    verifies_hostnames: bool,
}

impl ServerVerifier {
    pub(super) fn new(trust: Arc<Trust>, settings: &TlsConfig) -> Self {
        Self {
            trust,
            expected_names: settings.expected_names.clone(),
            verifies_hostnames: settings.verifies_hostnames,
        }
    }

    fn verify_name(&self, certificate: &CertificateDer<'_>, dialled: &ServerName<'_>) -> Result<(), Error> {
        let (names, directive) = match self.expected_names.as_slice() {
            [] if !self.verifies_hostnames => return Ok(()),
            [] => (std::slice::from_ref(dialled), "sentinel tls-verify-hostnames"),
            names => (names, "tls-expected-peer-name"),
        };
        let has_one = |parsed: EndEntityCert<'_>| {
            names
                .iter()
                .any(|name| parsed.verify_is_valid_for_subject_name(name).is_ok())
        };
        if EndEntityCert::try_from(certificate).is_ok_and(has_one) {
            return Ok(());
        }
        let names: Vec<_> = names.iter().map(ServerName::to_str).collect();
        Err(Error::General(format!(
            "its certificate does not have {} as a subject alternative name, which '{directive}' requires",
            names.join(" or ")
        )))
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust
            .verify(end_entity, intermediates, now, KeyUsage::server_auth())?;
        self.verify_name(end_entity, server_name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature12(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature13(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}

/// Verifies clients, including other sentinels.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    trust: Arc<Trust>,
    mandatory: bool,
}

impl ClientVerifier {
    /// `mandatory`: a client without a certificate is refused.
    pub(super) fn new(trust: Arc<Trust>, mandatory: bool) -> Self {
        Self { trust, mandatory }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.mandatory
    }

    /// Like Redis, send no hints, so that clients present whichever certificate they have.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust
            .verify(end_entity, intermediates, now, KeyUsage::client_auth())?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature12(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature13(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}
