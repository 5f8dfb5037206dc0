//! Applies changed password files while the sentinel runs. A file that cannot be read leaves its previous password in use.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use sentinel_proto::MasterName;

use crate::clients::Context;
use crate::config::{Config, Secret, read_password};
use crate::file_changes::FileChanges;
use crate::net::outgoing::Outgoing;

type Passwords = BTreeMap<PathBuf, String>;

/// Starts the task, if there are password files. `changes::file_records` takes a new `auth-pass` from `outgoing` to the log.
pub(super) fn watch(config: &Config, context: &Arc<Context>, outgoing: &Outgoing) -> std::io::Result<()> {
    let (files, mut passwords) = (config.password_files.clone(), config.included.passwords.clone());
    passwords.retain(|path, _| files.values().any(|used| used == path));
    if files.is_empty() {
        return Ok(());
    }
    // The first poll counts as a change, because a file may have been replaced since it was read.
    let mut changes = FileChanges::new(passwords.keys().cloned().collect())?;
    let (context, outgoing) = (Arc::clone(context), outgoing.clone());
    tokio::spawn(async move {
        while let Some(is_due) = context.stop.run_until_cancelled(changes.poll()).await {
            if is_due {
                let known = passwords.clone();
                let changed = tokio::task::spawn_blocking(move || read_changed(&known))
                    .await
                    .unwrap_or_default();
                apply(&files, &changed, &context, &outgoing).await;
                for path in changed.keys() {
                    tracing::info!("Password reloaded from {}", path.display());
                }
                passwords.extend(changed);
            }
        }
    });
    Ok(())
}

fn read_changed(known: &Passwords) -> Passwords {
    let changed = known.iter().filter_map(|(path, old)| {
        let read = read_password(path)
            .inspect_err(|why| tracing::warn!("The previous password stays in use: {why}"));
        Some((path.clone(), read.ok().filter(|new| new != old)?))
    });
    changed.collect()
}

async fn apply(
    files: &BTreeMap<Secret, PathBuf>,
    changed: &Passwords,
    context: &Context,
    outgoing: &Outgoing,
) {
    let mut masters = BTreeMap::new();
    for (secret, password) in files
        .iter()
        .filter_map(|(secret, path)| Some((secret, changed.get(path)?)))
    {
        match secret {
            Secret::AuthPass(name) => {
                masters.extend(MasterName::new(name.as_str()).map(|name| (name, password.clone())))
            }
            Secret::Requirepass => context.set_requirepass(password).await,
            Secret::SentinelPass => context.set_sentinel_pass(password).await,
            Secret::SentinelUser | Secret::AuthUser(_) => {}
        }
    }
    outgoing.set_file_passwords(&masters);
}
