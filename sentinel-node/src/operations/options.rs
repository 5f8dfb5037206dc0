//! Converts the arguments of `SENTINEL SET` to option changes. One invalid pair rejects all of them, whereas Redis Sentinel
//! applies the pairs that precede it.

use sentinel_core::commit::Fence;
use sentinel_core::commit::OptionChange;
use sentinel_core::commit::options::{ValueKind, option_named};
use sentinel_proto::command::SetPair;
use sentinel_proto::reply::ErrorReply;
use sentinel_proto::resp::parse_integer;

use crate::config::is_executable;

use super::Operations;

impl Operations {
    /// Reads the arguments of `SENTINEL SET`.
    pub(crate) fn option_changes(&self, pairs: &[SetPair]) -> Result<Vec<OptionChange>, ErrorReply> {
        match &self.scripts_dir {
            Some(dir) => changes(pairs, Some(&|path| is_executable(dir, path))),
            None => changes(pairs, None),
        }
    }

    /// The same for names and values from an HTTP request or a file.
    pub(crate) fn named_options(
        &self,
        pairs: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Vec<OptionChange>, ErrorReply> {
        let pair = |(option, value): (String, String)| SetPair {
            key: option.to_ascii_lowercase(),
            option,
            value,
            second: None,
        };
        self.option_changes(&pairs.into_iter().map(pair).collect::<Vec<_>>())
    }
}

/// Parses all pairs. `scripts` tests whether a path is executable, and is `None` under `deny-scripts-reconfig`.
fn changes(
    pairs: &[SetPair],
    scripts: Option<&dyn Fn(&str) -> bool>,
) -> Result<Vec<OptionChange>, ErrorReply> {
    pairs.iter().map(|pair| change(pair, scripts)).collect()
}

fn change(pair: &SetPair, scripts: Option<&dyn Fn(&str) -> bool>) -> Result<OptionChange, ErrorReply> {
    let invalid = || ErrorReply::set_invalid(&pair.option, &pair.value);
    let number = || parse_integer(pair.value.as_bytes()).and_then(|number| u64::try_from(number).ok());
    let text = || (!pair.value.is_empty()).then(|| pair.value.clone());
    let Some(row) = option_named(&pair.key) else {
        return match pair.key.as_str() {
            "rename-command" => rename(pair),
            _ => Err(ErrorReply::set_unknown(&pair.option)),
        };
    };
    match row.kind {
        ValueKind::Ms(least, change) => {
            let ms = number().filter(|ms| *ms >= least);
            ms.map(change).ok_or_else(invalid)
        }
        ValueKind::Count(change) => {
            let count = number().and_then(|count| u32::try_from(count).ok());
            count.filter(|count| *count > 0).map(change).ok_or_else(invalid)
        }
        ValueKind::SyncAsync(change) => match pair.value.to_ascii_lowercase().as_str() {
            "sync" => Ok(change(true)),
            "async" => Ok(change(false)),
            _ => Err(invalid()),
        },
        ValueKind::AutoYesNo(change) => Fence::named(&pair.value).map(change).ok_or_else(invalid),
        ValueKind::YesNo(change) => match pair.value.to_ascii_lowercase().as_str() {
            "yes" => Ok(change(true)),
            "no" => Ok(change(false)),
            _ => Err(invalid()),
        },
        ValueKind::Text(change) | ValueKind::Secret(change) => Ok(change(text())),
        ValueKind::Script(change) => {
            let not_executable = match change(None) {
                OptionChange::NotificationScript(_) => ErrorReply::notification_script,
                _ => ErrorReply::client_reconfig_script,
            };
            script(&pair.value, scripts, not_executable)?;
            Ok(change(text()))
        }
    }
}

fn script(
    path: &str,
    scripts: Option<&dyn Fn(&str) -> bool>,
    not_executable: fn() -> ErrorReply,
) -> Result<(), ErrorReply> {
    let executable = scripts.ok_or_else(ErrorReply::scripts_denied)?;
    if path.is_empty() || executable(path) {
        Ok(())
    } else {
        Err(not_executable())
    }
}

fn rename(pair: &SetPair) -> Result<OptionChange, ErrorReply> {
    let new = pair.second.clone().unwrap_or_default();
    for name in [&pair.value, &new] {
        if name.is_empty() {
            return Err(ErrorReply::set_invalid(&pair.option, name));
        }
    }
    Ok(OptionChange::RenameCommand(pair.value.to_ascii_uppercase(), new))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use sentinel_proto::command::{Request, SentinelRequest};

    use super::*;

    fn run(words: &str, scripts: Option<&dyn Fn(&str) -> bool>) -> Result<Vec<OptionChange>, String> {
        let words: Vec<Bytes> = format!("sentinel set m {words}")
            .split(' ')
            .map(|word| Bytes::from(word.replace('_', "")))
            .collect();
        let request = Request::parse(&words).map_err(|error| error.to_string())?;
        let Request::Sentinel(SentinelRequest::Set { pairs, malformed, .. }) = request else {
            panic!("{request:?}");
        };
        changes(&pairs, scripts)
            .and_then(|changes| malformed.map_or(Ok(changes), Err))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn pairs_become_changes() {
        let all = run(
            "down-after-milliseconds 5 FAILOVER-TIMEOUT 6 parallel-syncs 7 quorum 8 auth-pass p auth-user _ \
             crash-down-after-milliseconds 0 data-grace 9 data-park YES rename-command info x master-reboot-down-after-period 0",
            None,
        );
        assert_eq!(
            all.unwrap(),
            [
                OptionChange::DownAfterMs(5),
                OptionChange::FailoverTimeoutMs(6),
                OptionChange::ParallelSyncs(7),
                OptionChange::OdownQuorum(8),
                OptionChange::AuthPass(Some("p".into())),
                OptionChange::AuthUser(None),
                OptionChange::CrashDownAfterMs(0),
                OptionChange::DataGraceMs(9),
                OptionChange::DataPark(true),
                OptionChange::RenameCommand("INFO".into(), "x".into()),
                OptionChange::MasterRebootDownAfterMs(0),
            ]
        );
    }

    #[test]
    fn one_bad_pair_refuses_all_with_sentinels_texts() {
        let cases = [
            ("quorum 0", "ERR Invalid argument '0' for SENTINEL SET 'quorum'"),
            (
                "quorum 2 down-after-milliseconds -1",
                "ERR Invalid argument '-1' for SENTINEL SET 'down-after-milliseconds'",
            ),
            (
                "parallel-syncs 1x",
                "ERR Invalid argument '1x' for SENTINEL SET 'parallel-syncs'",
            ),
            (
                "quorum 4294967296",
                "ERR Invalid argument '4294967296' for SENTINEL SET 'quorum'",
            ),
            (
                "foo 1",
                "ERR Unknown option or number of arguments for SENTINEL SET 'foo'",
            ),
            (
                "quorum 1 auth-pass",
                "ERR Unknown option or number of arguments for SENTINEL SET 'auth-pass'",
            ),
            (
                "quorum x foo 1",
                "ERR Invalid argument 'x' for SENTINEL SET 'quorum'",
            ),
            (
                "foo 1 quorum x",
                "ERR Unknown option or number of arguments for SENTINEL SET 'foo'",
            ),
            (
                "rename-command a _",
                "ERR Invalid argument '' for SENTINEL SET 'rename-command'",
            ),
        ];
        for (words, text) in cases {
            assert_eq!(run(words, None).unwrap_err(), text, "{words}");
        }
        assert!(
            run("notification-script /x", None)
                .unwrap_err()
                .contains("denied for security")
        );
        assert_eq!(
            run("notification-script /x", Some(&|_| false)).unwrap_err(),
            "ERR Notification script seems non existing or non executable"
        );
        assert!(run("client-reconfig-script _", Some(&|_| false)).is_ok());
    }
}
