//! Makes help and advice name the program as the operator does.
//!
//! The sentinels advise `sentinel-node <command>`, which every installation has. Under its other name, the command line
//! prints `sentinelctl <command>` instead.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

pub(super) const SENTINELCTL: &str = "sentinelctl";
const ADVISED: &str = "sentinel-node ";

static IS_SENTINELCTL: AtomicBool = AtomicBool::new(false);
static COMMANDS: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let all = super::commands::definition();
    all.get_subcommands()
        .map(|command| command.get_name().to_owned())
        .collect()
});

/// From now on, [`as_invoked`] renames the program.
pub(super) fn use_sentinelctl() {
    IS_SENTINELCTL.store(true, Ordering::Relaxed);
}

pub(super) fn as_invoked(text: &str) -> Cow<'_, str> {
    match IS_SENTINELCTL.load(Ordering::Relaxed) {
        true => Cow::Owned(renamed(text)),
        false => Cow::Borrowed(text),
    }
}

/// Renames the program wherever one of its subcommands follows.
pub(super) fn renamed(text: &str) -> String {
    let mut parts = text.split(ADVISED);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |done, rest| {
        let word = rest.split(|c: char| !c.is_ascii_lowercase() && c != '-').next();
        let starts_word = !done.ends_with(|c: char| c.is_alphanumeric() || "-_./".contains(c));
        match starts_word && word.is_some_and(|word| COMMANDS.contains(word)) {
            true => done + SENTINELCTL + " " + rest,
            false => done + ADVISED + rest,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_are_renamed() {
        assert_eq!(
            renamed("run 'sentinel-node why', or: sentinel-node accept-loss m"),
            "run 'sentinelctl why', or: sentinelctl accept-loss m"
        );
        for text in [
            "sentinel-node is paused",
            "my-sentinel-node failover",
            "sentinel-node /etc/s.conf",
        ] {
            assert_eq!(renamed(text), text);
        }
    }
}
