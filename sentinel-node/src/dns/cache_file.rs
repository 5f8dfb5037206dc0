//! Persists resolved host names, so that a node that starts while DNS is down still finds its servers.

use std::net::IpAddr;
use std::time::Duration;

use raft_store::LocalFacts;
use sentinel_core::model::hostnames::Hostnames;

use super::Resolver;

/// The key in `LocalFacts`.
const STORAGE_KEY: &str = "host-names";
/// The minimum interval between writes.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// Reads the cache of an earlier run. Blocks on the disk.
pub(super) fn load(facts: &LocalFacts) -> Hostnames {
    match facts.get(STORAGE_KEY) {
        Ok(bytes) => from_text(&String::from_utf8_lossy(&bytes.unwrap_or_default())),
        Err(error) => {
            tracing::warn!("cannot read the host name cache: {error}");
            Hostnames::default()
        }
    }
}

/// Writes changes for as long as the node runs.
pub(super) async fn save_changes(resolver: Resolver, facts: LocalFacts) {
    let mut changes = resolver.shared.changes.subscribe();
    let mut written = None;
    loop {
        let text = to_text(resolver.shared.snapshot.load().in_use());
        if written.as_ref() != Some(&text) && !(text.is_empty() && written.is_none()) {
            let (facts, bytes) = (facts.clone(), text.clone().into_bytes());
            let result = tokio::task::spawn_blocking(move || facts.put(STORAGE_KEY, &bytes)).await;
            if let Ok(Err(error)) = result {
                tracing::debug!("cannot write the host name cache: {error}");
            }
            written = Some(text);
        }
        tokio::time::sleep(WRITE_INTERVAL).await;
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// A line for each name: the name, then its IPs.
fn to_text<'a>(names: impl Iterator<Item = (&'a str, &'a [IpAddr])>) -> String {
    let line = |(host, ips): (&str, &[IpAddr])| {
        let words = ips.iter().map(ToString::to_string);
        let words: Vec<String> = std::iter::once(host.to_owned()).chain(words).collect();
        words.join(" ") + "\n"
    };
    // No quoting is needed, because a name that contains a space does not resolve.
    names.map(line).collect()
}

fn from_text(text: &str) -> Hostnames {
    let mut names = Hostnames::default();
    for line in text.lines() {
        let mut words = line.split(' ');
        let host = words.next().unwrap_or_default();
        let ips: Vec<IpAddr> = words.filter_map(|word| word.parse().ok()).collect();
        if !host.is_empty() && !ips.is_empty() {
            names.note(host, &ips);
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_survive_and_damage_is_skipped() {
        let mut names = Hostnames::default();
        names.note("db1", &["10.0.0.1".parse().unwrap(), "::1".parse().unwrap()]);
        names.note("gone", &[]);
        let text = to_text(names.iter().filter(|(_, ips)| !ips.is_empty()));
        assert_eq!(text, "db1 10.0.0.1 ::1\n");
        assert_eq!(from_text(&text).ips("DB1"), names.ips("db1"));
        assert!(from_text("\n \nx\ny z\n").is_empty());
    }
}
