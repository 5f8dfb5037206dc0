//! Parses and verifies X.509 version 1 certificates. `openssl x509 -req` creates them by default and Redis accepts them, but
//! rustls and webpki do not.
//!
//! - Such a certificate has no key usage and cannot be a CA. It is accepted only as a leaf that a trusted certificate issued
//!   directly.
//! - The validity dates, the issuer's signature and the handshake signature are verified as for any other certificate.

use pkcs8::der::asn1::{AnyRef, BitStringRef, GeneralizedTime, UtcTime};
use pkcs8::der::{Decode as _, Reader, Result, SliceReader, Tag};
use tokio_rustls::rustls::pki_types::{
    CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, TrustAnchor, UnixTime,
};
use webpki::{Error, RawPublicKeyEntity, spki_for_anchor};

/// The fields that verification needs.
#[derive(Debug)]
pub(super) struct Version1<'a> {
    /// The bytes that the issuer signed (`tbsCertificate`).
    signed: &'a [u8],
    /// Name of the issuer, without the outermost tag (as in [`TrustAnchor`]).
    pub(super) issuer: &'a [u8],
    /// Seconds since 1970.
    not_before: u64,
    not_after: u64,
    key: SubjectPublicKeyInfoDer<'a>,
    /// Algorithm of the issuer's signature, without the outermost tag.
    algorithm: &'a [u8],
    signature: &'a [u8],
}

impl<'a> Version1<'a> {
    /// Returns `None` if the certificate is malformed or has another version.
    pub(super) fn parse(certificate: &'a CertificateDer<'_>) -> Option<Self> {
        read(certificate.as_ref()).ok()
    }

    pub(super) fn key(&self) -> &SubjectPublicKeyInfoDer<'a> {
        &self.key
    }

    /// Checks the validity dates, the issuer and the issuer's signature.
    pub(super) fn verify(
        &self,
        anchors: &[TrustAnchor<'_>],
        algorithms: &[&dyn SignatureVerificationAlgorithm],
        now: UnixTime,
    ) -> std::result::Result<(), Error> {
        let time = UnixTime::since_unix_epoch;
        let seconds = std::time::Duration::from_secs;
        if now.as_secs() < self.not_before {
            let not_before = time(seconds(self.not_before));
            return Err(Error::CertNotValidYet {
                time: now,
                not_before,
            });
        }
        if now.as_secs() > self.not_after {
            let not_after = time(seconds(self.not_after));
            return Err(Error::CertExpired { time: now, not_after });
        }
        let mut outcome = Err(Error::UnknownIssuer);
        for anchor in anchors.iter().filter(|a| a.subject.as_ref() == self.issuer) {
            let key = spki_for_anchor(anchor);
            let of_this_kind =
                |a: &&&dyn SignatureVerificationAlgorithm| a.signature_alg_id().as_ref() == self.algorithm;
            for algorithm in algorithms.iter().filter(of_this_kind) {
                let verified = RawPublicKeyEntity::try_from(&key)
                    .and_then(|key| key.verify_signature(*algorithm, self.signed, self.signature));
                match verified {
                    Ok(()) => return Ok(()),
                    // One algorithm ID covers several key types with the same hash, so try the next.
                    Err(Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_)) => {}
                    Err(error) => outcome = Err(error),
                }
            }
        }
        outcome
    }
}

fn read(certificate: &[u8]) -> Result<Version1<'_>> {
    let mut reader = SliceReader::new(certificate)?;
    let (signed, algorithm, signature) = reader.sequence(envelope)?;
    reader.finish()?;
    let mut reader = SliceReader::new(signed)?;
    let (inner_algorithm, content) = reader.sequence(content)?;
    reader.finish()?;
    if inner_algorithm != algorithm {
        return Err(Tag::Sequence.value_error().into());
    }
    Ok(Version1 {
        signed,
        algorithm: AnyRef::from_der(algorithm)?.value(),
        signature,
        ..content
    })
}

/// Reads the signed bytes, the signature algorithm and the signature.
fn envelope<'r>(reader: &mut SliceReader<'r>) -> Result<(&'r [u8], &'r [u8], &'r [u8])> {
    let signed = reader.tlv_bytes()?;
    let algorithm = reader.tlv_bytes()?;
    let signature = BitStringRef::decode(reader)?;
    let signature = signature.as_bytes().ok_or(Tag::BitString.value_error())?;
    Ok((signed, algorithm, signature))
}

/// Reads `tbsCertificate`. Also returns its copy of the signature algorithm.
fn content<'r>(reader: &mut SliceReader<'r>) -> Result<(&'r [u8], Version1<'r>)> {
    // Later versions start with a version field instead of the serial number.
    Tag::peek(reader)?.assert_eq(Tag::Integer)?;
    let _serial = reader.tlv_bytes()?;
    let algorithm = reader.tlv_bytes()?;
    let issuer = AnyRef::decode(reader)?.value();
    let (not_before, not_after) = reader.sequence(dates)?;
    let _subject = reader.tlv_bytes()?;
    let content = Version1 {
        signed: &[],
        issuer,
        not_before,
        not_after,
        key: SubjectPublicKeyInfoDer::from(reader.tlv_bytes()?),
        algorithm: &[],
        signature: &[],
    };
    Ok((algorithm, content))
}

fn dates(reader: &mut SliceReader<'_>) -> Result<(u64, u64)> {
    Ok((date(reader)?, date(reader)?))
}

fn date(reader: &mut SliceReader<'_>) -> Result<u64> {
    let since = if Tag::peek(reader)? == Tag::UtcTime {
        UtcTime::decode(reader)?.to_unix_duration()
    } else {
        GeneralizedTime::decode(reader)?.to_unix_duration()
    };
    Ok(since.as_secs())
}
