//! Keeps `ACL` changes and `SENTINEL CONFIG SET sentinel-pass` across restarts, by the rules of [`sentinel_core::clients::credentials`].

use raft_store::LocalFacts;
use sentinel_core::clients::acl::{Users, load};
use sentinel_core::clients::credentials::{Credentials, restore, runtime_changes};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::acl::AclSettings;
use crate::config::{Parameters, policy};

const STORAGE_KEY: &str = "runtime-credentials";
const USER: &[u8] = b"sentinel-user";
const PASSWORD: &[u8] = b"sentinel-pass";
const ACL_USER: &[u8] = b"user ";
/// Capacity of the save queue. Further saves are refused with a warning.
const QUEUE_CAPACITY: usize = 64;

enum Message {
    /// The credentials now in use, and the channel for the result of storing them.
    Save(Credentials, oneshot::Sender<Result<(), String>>),
    /// A password file has changed what the files give.
    FileChanged(Box<dyn FnOnce(&mut Configured) + Send>),
}

/// What the files give.
struct Configured {
    acl: AclSettings,
    parameters: Parameters,
}

/// Stores this sentinel's credentials in its data directory. The default stores nothing.
#[derive(Debug, Clone, Default)]
pub struct CredentialStore(Option<mpsc::Sender<Message>>);

impl CredentialStore {
    /// Applies the stored changes to what the file says.
    pub(crate) async fn open(
        facts: LocalFacts,
        acl: &mut AclSettings,
        parameters: &mut Parameters,
    ) -> anyhow::Result<Self> {
        let file = credentials(&acl.users, parameters);
        let configured = Configured {
            acl: acl.clone(),
            parameters: parameters.clone(),
        };
        let source = facts.clone();
        let stored = match spawn_blocking(move || source.get(STORAGE_KEY)).await? {
            Ok(None) => Ok(Vec::new()),
            Ok(Some(bytes)) => serde_json::from_slice(&bytes).map_err(anyhow::Error::from),
            Err(error) => Err(error.into()),
        };
        let changes = stored.unwrap_or_else(|error| {
            tracing::warn!(
                "Cannot read the credentials that were set at run time, so the file's apply: {error}"
            );
            Vec::new()
        });
        let had_changes = !changes.is_empty();
        // As in Redis, only ACL SAVE changes the users of an aclfile.
        let restored = restore(&file, changes, |subject| {
            acl.file.is_none() || !subject.starts_with(ACL_USER)
        });
        for subject in &restored.discarded {
            tracing::warn!(
                "The change of {subject:?} at run time no longer applies: its line was edited, or ACL SAVE was not run"
            );
        }
        if !restored.kept.is_empty() {
            tracing::warn!(
                "Keeping {:?} as set at run time. Copy the values into the file, in case the data directory is lost",
                restored.kept
            );
            apply(&restored.credentials, acl, parameters).map_err(anyhow::Error::msg)?;
        }
        let (sender, saves) = mpsc::channel(QUEUE_CAPACITY);
        if had_changes {
            // A discarded change must not return when its line is edited again.
            let _ = sender.try_send(Message::Save(restored.credentials, oneshot::channel().0));
        }
        tokio::spawn(write(facts, configured, saves));
        Ok(Self(Some(sender)))
    }

    /// Notes a changed `requirepass-file`, so that its password does not count as set at run time.
    pub(crate) fn replace_password(&self, old: &str, new: &str) {
        let (old, new) = (old.to_owned(), new.to_owned());
        self.note(move |Configured { acl, .. }| {
            acl.users
                .replace_default_password(old.as_bytes(), new.as_bytes(), &policy(acl.all_channels))
        });
    }

    /// The same for `sentinel-pass-file`.
    pub(crate) fn set_sentinel_pass(&self, password: &str) {
        let password = password.to_owned();
        self.note(|configured| configured.parameters.sentinel_pass = Some(password));
    }

    fn note(&self, change: impl FnOnce(&mut Configured) + Send + 'static) {
        if let Some(sender) = &self.0 {
            let _ = sender.try_send(Message::FileChanged(Box::new(change)));
        }
    }

    /// Returns when the credentials are on disk, or after logging a warning.
    pub(crate) async fn save(&self, users: &Users, parameters: &Parameters) {
        let Some(sender) = &self.0 else { return };
        let (done, answer) = oneshot::channel();
        let _ = sender.try_send(Message::Save(credentials(users, parameters), done));
        let why = match timeout(crate::deadlines::CONTACT, answer).await {
            Ok(Ok(Ok(()))) => return,
            Ok(Ok(Err(why))) => why,
            _ => "the disk does not respond".to_owned(),
        };
        tracing::warn!(
            "Cannot store the changed credentials, so a restart may revert them: {why}. Put them in the file"
        );
    }
}

fn credentials(users: &Users, parameters: &Parameters) -> Credentials {
    let login = [
        (USER, &parameters.sentinel_user),
        (PASSWORD, &parameters.sentinel_pass),
    ];
    let login = login
        .into_iter()
        .filter_map(|(subject, value)| Some((subject.to_vec(), value.clone()?.into_bytes())));
    let users = users
        .all()
        .into_iter()
        .map(|user| ([ACL_USER, user.name()].concat(), user.line()));
    login.chain(users).collect()
}

fn apply(
    credentials: &Credentials,
    acl: &mut AclSettings,
    parameters: &mut Parameters,
) -> Result<(), String> {
    let text = |subject| {
        credentials
            .get(subject)
            .map(|value| String::from_utf8_lossy(value).into_owned())
    };
    (parameters.sentinel_user, parameters.sentinel_pass) = (text(USER), text(PASSWORD));
    let users = credentials
        .iter()
        .filter(|(subject, _)| subject.starts_with(ACL_USER));
    let lines: Vec<&[u8]> = users.map(|(_, line)| line.as_slice()).collect();
    acl.restored = Some(load(STORAGE_KEY, &lines.join(&b'\n'), &policy(acl.all_channels))?);
    Ok(())
}

/// Stores how each save differs from what the files give.
async fn write(facts: LocalFacts, mut configured: Configured, mut messages: mpsc::Receiver<Message>) {
    while let Some(message) = messages.recv().await {
        let (runtime, done) = match message {
            Message::Save(runtime, done) => (runtime, done),
            Message::FileChanged(change) => {
                change(&mut configured);
                continue;
            }
        };
        let file = credentials(&configured.acl.users, &configured.parameters);
        let (facts, changes) = (facts.clone(), runtime_changes(&file, &runtime));
        let put = move || -> anyhow::Result<()> {
            let bytes = serde_json::to_vec(&changes)?;
            if facts
                .get(STORAGE_KEY)
                .is_ok_and(|stored| stored.as_deref().unwrap_or(b"[]") == bytes)
            {
                return Ok(());
            }
            Ok(facts.put(STORAGE_KEY, &bytes)?)
        };
        let written = spawn_blocking(put)
            .await
            .unwrap_or_else(|error| Err(error.into()));
        let _ = done.send(written.map_err(|error| error.to_string()));
    }
}
