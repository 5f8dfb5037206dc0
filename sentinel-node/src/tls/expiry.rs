//! Determines when the loaded certificates expire, and publishes those times as a metric.

use std::sync::Arc;

use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::sign::CertifiedKey;
use x509_cert::Certificate;
use x509_cert::der::Decode as _;

const METRIC: &str = "sentinel_certificate_expiry_timestamp_seconds";

/// Expiry times in Unix seconds, for whichever of the `server`, `client` and `ca` certificates are configured.
#[derive(Debug, Clone, Default)]
pub struct Expiry(pub Vec<(&'static str, u64)>);

fn parsed(certificates: &[CertificateDer<'_>]) -> Vec<Certificate> {
    certificates
        .iter()
        .filter_map(|der| Certificate::from_der(der).ok())
        .collect()
}

fn not_after(certificate: &Certificate) -> u64 {
    certificate
        .tbs_certificate()
        .validity()
        .not_after
        .to_unix_duration()
        .as_secs()
}

impl Expiry {
    /// A chain expires as soon as any of its certificates does. `ca` reports the trusted CA that issued a chain or, if none
    /// did, the CA that expires last.
    pub(super) fn of(own: &[(&'static str, &Arc<CertifiedKey>)], trusted: &[CertificateDer<'_>]) -> Self {
        let trusted = parsed(trusted);
        let (mut ends, mut issuers) = (Vec::new(), Vec::new());
        for (name, key) in own {
            let chain = parsed(&key.cert);
            ends.extend(chain.iter().map(not_after).min().map(|end| (*name, end)));
            let issuer = chain.last().map(|last| last.tbs_certificate().issuer());
            let renewals = trusted
                .iter()
                .filter(|ca| Some(ca.tbs_certificate().subject()) == issuer);
            issuers.extend(renewals.map(not_after).max());
        }
        let ca = issuers.into_iter().min().or(trusted.iter().map(not_after).max());
        ends.extend(ca.map(|end| ("ca", end)));
        Self(ends)
    }

    pub(super) fn publish(&self) {
        metrics::describe_gauge!(METRIC, "When a loaded certificate expires.");
        for (name, end) in &self.0 {
            metrics::gauge!(METRIC, "certificate" => *name)
                .set(std::time::Duration::from_secs(*end).as_secs_f64());
        }
    }
}
