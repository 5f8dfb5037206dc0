//! Maps the OpenSSL syntax of `tls-protocols`, `tls-ciphers`, `tls-ciphersuites` and `tls-groups` to rustls.
//!
//! rustls supports TLS 1.2 and 1.3 with nine cipher suites, all of them strong, and a cipher list selects from those.
//! A name that matches none is only a warning, because many existing lists include obsolete ciphers.

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::crypto::ring::default_provider;
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{CipherSuite, NamedGroup, SupportedProtocolVersion};

/// A TLS 1.2 cipher suite, with its OpenSSL name and the OpenSSL keywords that match it.
struct Cipher {
    suite: CipherSuite,
    name: &'static str,
    keywords: &'static [&'static str],
}

macro_rules! cipher {
    ($suite:ident, $name:literal, $($word:literal),*) => {
        Cipher { suite: CipherSuite::$suite, name: $name, keywords: &[$($word),*] }
    };
}

/// In the order in which rustls prefers them.
const TLS12_CIPHERS: [Cipher; 6] = [
    cipher!(
        TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
        "ECDHE-ECDSA-AES256-GCM-SHA384",
        "aECDSA",
        "ECDSA",
        "AES",
        "AES256",
        "AESGCM",
        "SHA384"
    ),
    cipher!(
        TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        "ECDHE-ECDSA-AES128-GCM-SHA256",
        "aECDSA",
        "ECDSA",
        "AES",
        "AES128",
        "AESGCM",
        "SHA256"
    ),
    cipher!(
        TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
        "ECDHE-ECDSA-CHACHA20-POLY1305",
        "aECDSA",
        "ECDSA",
        "CHACHA20"
    ),
    cipher!(
        TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
        "ECDHE-RSA-AES256-GCM-SHA384",
        "aRSA",
        "RSA",
        "AES",
        "AES256",
        "AESGCM",
        "SHA384"
    ),
    cipher!(
        TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
        "ECDHE-RSA-AES128-GCM-SHA256",
        "aRSA",
        "RSA",
        "AES",
        "AES128",
        "AESGCM",
        "SHA256"
    ),
    cipher!(
        TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
        "ECDHE-RSA-CHACHA20-POLY1305",
        "aRSA",
        "RSA",
        "CHACHA20"
    ),
];

/// OpenSSL keywords that match every entry of `TLS12_CIPHERS`.
const MATCH_ALL: [&str; 9] = [
    "DEFAULT", "ALL", "HIGH", "ECDHE", "EECDH", "kECDHE", "kEECDH", "TLSv1.2", "FIPS",
];
/// Valid OpenSSL keywords that match no supported cipher. They usually follow a `!`.
const MATCH_NONE: [&str; 44] = [
    "LOW",
    "MEDIUM",
    "EXP",
    "EXPORT",
    "NULL",
    "eNULL",
    "aNULL",
    "MD5",
    "SHA",
    "SHA1",
    "RC4",
    "RC2",
    "DES",
    "3DES",
    "IDEA",
    "SEED",
    "CAMELLIA",
    "CAMELLIA128",
    "CAMELLIA256",
    "ARIA",
    "ARIA128",
    "ARIA256",
    "ARIAGCM",
    "PSK",
    "kPSK",
    "aPSK",
    "kECDHEPSK",
    "kDHEPSK",
    "kRSAPSK",
    "SRP",
    "DSS",
    "aDSS",
    "DH",
    "DHE",
    "EDH",
    "kDHE",
    "kEDH",
    "ADH",
    "AECDH",
    "kRSA",
    "ECDH",
    "AESCCM",
    "AESCCM8",
    "COMPLEMENTOFDEFAULT",
];
const TLS13_SUITES: [(&str, CipherSuite); 3] = [
    ("TLS_AES_256_GCM_SHA384", CipherSuite::TLS13_AES_256_GCM_SHA384),
    ("TLS_AES_128_GCM_SHA256", CipherSuite::TLS13_AES_128_GCM_SHA256),
    (
        "TLS_CHACHA20_POLY1305_SHA256",
        CipherSuite::TLS13_CHACHA20_POLY1305_SHA256,
    ),
];

/// The enabled TLS versions and cipher suites, in order of preference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CipherPolicy {
    tls12: bool,
    tls13: bool,
    /// The TLS 1.2 suites. `None` enables all.
    ciphers: Option<Vec<CipherSuite>>,
    /// The TLS 1.3 suites. `None` enables all.
    suites: Option<Vec<CipherSuite>>,
    /// The key exchange groups. An empty list enables all.
    groups: Vec<NamedGroup>,
}

impl Default for CipherPolicy {
    /// As in Redis: TLS 1.2 and 1.3.
    fn default() -> Self {
        Self {
            tls12: true,
            tls13: true,
            ciphers: None,
            suites: None,
            groups: Vec::new(),
        }
    }
}

impl CipherPolicy {
    /// The versions, for a rustls builder.
    #[must_use]
    pub fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let all = [(self.tls13, &TLS13), (self.tls12, &TLS12)];
        all.into_iter()
            .filter(|(wanted, _)| *wanted)
            .map(|(_, version)| version)
            .collect()
    }

    /// The `ring` provider, restricted to the enabled suites.
    #[must_use]
    pub fn provider(&self) -> CryptoProvider {
        let mut provider = default_provider();
        let all = provider.cipher_suites.clone();
        let named = |wanted: &Option<Vec<CipherSuite>>, version: &SupportedProtocolVersion| match wanted {
            None => all
                .iter()
                .filter(|suite| suite.version() == version)
                .copied()
                .collect::<Vec<_>>(),
            Some(names) => names
                .iter()
                .filter_map(|name| all.iter().find(|suite| suite.suite() == *name).copied())
                .collect(),
        };
        provider.cipher_suites = named(&self.suites, &TLS13);
        provider.cipher_suites.extend(named(&self.ciphers, &TLS12));
        if !self.groups.is_empty() {
            let all = std::mem::take(&mut provider.kx_groups);
            let named = |name: &NamedGroup| all.iter().find(|group| group.name() == *name);
            provider.kx_groups.extend(self.groups.iter().filter_map(named));
        }
        provider
    }
}

/// Applies `tls-groups`. `Ok(Some)` is a warning about ignored names.
pub(crate) fn set_groups(policy: &mut CipherPolicy, value: &str) -> Result<Option<String>, String> {
    let (mut groups, mut unknown) = (Vec::new(), Vec::new());
    for word in words(value).flat_map(|tuple| tuple.split('/')) {
        // These prefixes ask for a key share, and mark a group as optional.
        let group = match word.trim_start_matches(['*', '?']).to_ascii_lowercase().as_str() {
            "x25519" => NamedGroup::X25519,
            "p-256" | "prime256v1" | "secp256r1" => NamedGroup::secp256r1,
            "p-384" | "secp384r1" => NamedGroup::secp384r1,
            _ => {
                unknown.push(word);
                continue;
            }
        };
        groups.extend((!groups.contains(&group)).then_some(group));
    }
    if groups.is_empty() && !unknown.is_empty() {
        return Err("none of these groups is supported. Supported: X25519:P-256:P-384".to_owned());
    }
    policy.groups = groups;
    Ok(unsupported_warning(&unknown))
}

/// Applies `tls-protocols`. `Ok(Some)` is a warning about ignored versions.
pub(crate) fn set_protocols(policy: &mut CipherPolicy, value: &str) -> Result<Option<String>, String> {
    if value.is_empty() {
        (policy.tls12, policy.tls13) = (true, true);
        return Ok(None);
    }
    let (mut tls12, mut tls13, mut old) = (false, false, Vec::new());
    for word in value.split_whitespace() {
        match word.to_ascii_lowercase().as_str() {
            "tlsv1" | "tlsv1.1" => old.push(word),
            "tlsv1.2" => tls12 = true,
            "tlsv1.3" => tls13 = true,
            _ => {
                return Err(format!(
                    "Invalid tls-protocols specified ('{word}'). Use a combination of 'TLSv1.2' and 'TLSv1.3'."
                ));
            }
        }
    }
    if !tls12 && !tls13 {
        return Err(format!(
            "{} cannot be used: these versions are insecure and unsupported. Use 'TLSv1.2' and 'TLSv1.3'.",
            old.join(" and ")
        ));
    }
    (policy.tls12, policy.tls13) = (tls12, tls13);
    Ok((!old.is_empty()).then(|| {
        format!(
            "does not offer {}: these versions are insecure and unsupported",
            old.join(" and ")
        )
    }))
}

/// Applies `tls-ciphersuites`, a colon-separated list of TLS 1.3 suites. `Ok(Some)` is a warning about ignored names.
pub(crate) fn set_suites(policy: &mut CipherPolicy, value: &str) -> Result<Option<String>, String> {
    if value.is_empty() {
        policy.suites = None;
        return Ok(None);
    }
    let (mut suites, mut unknown) = (Vec::new(), Vec::new());
    for word in words(value) {
        match TLS13_SUITES.iter().find(|(name, _)| *name == word) {
            Some((_, suite)) if suites.contains(suite) => {}
            Some((_, suite)) => suites.push(*suite),
            None => unknown.push(word),
        }
    }
    if suites.is_empty() {
        let known = TLS13_SUITES.map(|(name, _)| name).join(":");
        return Err(format!(
            "none of these cipher suites is supported. Supported: {known}"
        ));
    }
    policy.suites = Some(suites);
    Ok(unsupported_warning(&unknown))
}

/// Applies `tls-ciphers`, an OpenSSL cipher list for TLS 1.2. `Ok(Some)` is a warning about ignored names.
pub(crate) fn set_ciphers(policy: &mut CipherPolicy, value: &str) -> Result<Option<String>, String> {
    if value.is_empty() {
        policy.ciphers = None;
        return Ok(None);
    }
    let (mut list, mut killed): (Vec<&Cipher>, Vec<&Cipher>) = (Vec::new(), Vec::new());
    let mut unknown = Vec::new();
    for word in words(value) {
        // Ignore `@STRENGTH`, since the suites are already in that order, and `@SECLEVEL`, since all have at least 112 bits.
        let word = word.split('@').next().unwrap_or_default();
        // `+` moves the matching ciphers to the end, `-` removes them, and `!` also bars later terms from adding them.
        // A space stands for no operator, which appends them.
        let (operator, term) = match word.chars().next() {
            Some(sign @ ('!' | '-' | '+')) => (sign, word.get(1..).unwrap_or_default()),
            _ => (' ', word),
        };
        if term.is_empty() {
            continue;
        }
        let matching: Vec<&Cipher> = TLS12_CIPHERS.iter().filter(|c| matches(c, term)).collect();
        if matching.is_empty() && operator == ' ' && !term.split('+').all(is_keyword) {
            unknown.push(term);
        }
        if operator == ' ' {
            let new = |cipher: &&Cipher| !has(&list, cipher) && !has(&killed, cipher);
            let added: Vec<&Cipher> = matching.into_iter().filter(new).collect();
            list.extend(added);
            continue;
        }
        let (hit, kept): (Vec<&Cipher>, Vec<&Cipher>) =
            list.into_iter().partition(|cipher| has(&matching, cipher));
        list = kept;
        match operator {
            '+' => list.extend(hit),
            '!' => killed.extend(matching),
            _ => {}
        }
    }
    if list.is_empty() {
        let known = TLS12_CIPHERS.map(|cipher| cipher.name).join(":");
        return Err(format!("leaves no supported cipher. Supported: {known}"));
    }
    policy.ciphers = Some(list.iter().map(|cipher| cipher.suite).collect());
    Ok(unsupported_warning(&unknown))
}

fn words(value: &str) -> impl Iterator<Item = &str> {
    value.split([':', ',', ' ', ';']).filter(|word| !word.is_empty())
}

fn has(list: &[&Cipher], cipher: &Cipher) -> bool {
    list.iter().any(|listed| listed.suite == cipher.suite)
}

/// `term` is a cipher's name, or keywords joined by `+` that must all match.
fn matches(cipher: &Cipher, term: &str) -> bool {
    cipher.name == term
        || term
            .split('+')
            .all(|word| MATCH_ALL.contains(&word) || cipher.keywords.contains(&word))
}

/// Whether `word` is a known OpenSSL keyword, even one that matches no supported cipher.
fn is_keyword(word: &str) -> bool {
    MATCH_ALL.contains(&word)
        || MATCH_NONE.contains(&word)
        || TLS12_CIPHERS.iter().any(|c| c.keywords.contains(&word))
}

fn unsupported_warning(unknown: &[&str]) -> Option<String> {
    (!unknown.is_empty()).then(|| format!("ignores unsupported names: {}", unknown.join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(list: &str) -> Vec<&'static str> {
        let mut policy = CipherPolicy::default();
        set_ciphers(&mut policy, list).unwrap();
        let suites = policy.ciphers.unwrap();
        suites
            .iter()
            .map(|suite| TLS12_CIPHERS.iter().find(|c| c.suite == *suite).unwrap().name)
            .collect()
    }

    #[test]
    fn openssl_lists_select_and_order_ciphers() {
        assert_eq!(names("DEFAULT:!MEDIUM").len(), 6, "the example of the stock file");
        assert_eq!(
            names("ECDHE-RSA-AES128-GCM-SHA256:ECDHE-RSA-AES256-GCM-SHA384"),
            ["ECDHE-RSA-AES128-GCM-SHA256", "ECDHE-RSA-AES256-GCM-SHA384"]
        );
        assert_eq!(
            names("HIGH:!aNULL:!MD5:!aECDSA:!CHACHA20@STRENGTH"),
            ["ECDHE-RSA-AES256-GCM-SHA384", "ECDHE-RSA-AES128-GCM-SHA256"]
        );
        assert_eq!(names("ECDHE+CHACHA20").len(), 2);
        assert_eq!(names("!AESGCM:ALL").len(), 2, "killed ciphers do not come back");
        assert_eq!(names("ALL:-AESGCM:ALL").len(), 6, "removed ones may");
        let moved = names("aRSA:+AES256");
        assert_eq!(moved.last(), Some(&"ECDHE-RSA-AES256-GCM-SHA384"));
    }

    #[test]
    fn unknown_names_warn_and_an_empty_selection_fails() {
        let mut policy = CipherPolicy::default();
        let warning = set_ciphers(
            &mut policy,
            "ECDHE-RSA-AES128-GCM-SHA256:DHE-RSA-AES128-SHA:bogus",
        )
        .unwrap();
        assert_eq!(
            warning.unwrap(),
            "ignores unsupported names: DHE-RSA-AES128-SHA bogus"
        );
        let error = set_ciphers(&mut policy, "AES128-SHA").unwrap_err();
        assert!(error.contains("ECDHE-RSA-AES128-GCM-SHA256"), "{error}");
        let warning = set_suites(&mut policy, "TLS_AES_128_GCM_SHA256:TLS_AES_128_CCM_SHA256").unwrap();
        assert!(warning.unwrap().ends_with("TLS_AES_128_CCM_SHA256"));
        assert!(set_suites(&mut policy, "x").is_err());
        let suites = policy.provider().cipher_suites;
        assert_eq!(suites.len(), 2, "one of TLS 1.3 and one of TLS 1.2: {suites:?}");
    }

    #[test]
    fn old_versions_are_left_out_or_refused() {
        let mut policy = CipherPolicy::default();
        assert_eq!(set_protocols(&mut policy, "TLSv1.2 TLSv1.3"), Ok(None));
        assert!(
            set_protocols(&mut policy, "tlsv1 TLSv1.1 TLSv1.2")
                .unwrap()
                .is_some()
        );
        assert_eq!(policy.versions(), [&TLS12]);
        let error = set_protocols(&mut policy, "TLSv1").unwrap_err();
        assert!(error.contains("Use 'TLSv1.2'"), "{error}");
        assert!(set_protocols(&mut policy, "SSLv3").unwrap_err().contains("SSLv3"));
    }

    #[test]
    fn every_suite_exists_in_rustls() {
        let all = CipherPolicy::default().provider().cipher_suites;
        assert_eq!(all.len(), TLS12_CIPHERS.len() + TLS13_SUITES.len());
        for suite in &all {
            let known = TLS12_CIPHERS.iter().any(|c| c.suite == suite.suite())
                || TLS13_SUITES.iter().any(|(_, s)| *s == suite.suite());
            assert!(known, "{suite:?}");
        }
    }
}
