//! Manages this node's ACL users. The rules and permission checks are in `sentinel_core::clients::acl`.
//!
//! ```text
//! file --start--> Users (an immutable snapshot) <--read-- connections, peers
//!                   ^ one writer: the task <-- ACL SETUSER, DELUSER, LOAD, SAVE, LOG
//! ```
//!
//! - A connection caches its user until the generation counter changes, so an unrestricted user costs one comparison per request.
//! - A change closes the connections of deleted users, and makes subscribers recheck their channel permissions.
//! - Changes survive a restart (`changes::credentials`). With an `aclfile`, they need `ACL SAVE`, as in Redis.

mod file;
mod logins;
mod task;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::{ArcSwap, Guard};
use bytes::Bytes;
use sentinel_core::clients::acl::{Denial, Digest, LogEntry, User, Users};
use sentinel_proto::reply::ErrorReply;
use tokio::sync::{mpsc, oneshot};

use crate::client_table::Clients;
use crate::clock::SharedClock;
use crate::config::{Config, Secret, policy, sha256};

use logins::{ChangedUsers, may_peer};
use task::{Message, Task};

/// The capacity of the task's queue. When it is full, commands wait and `ACL LOG` entries are dropped.
const QUEUE_CAPACITY: usize = 1024;

/// The ACL users and settings at startup.
#[derive(Debug, Clone)]
pub struct AclSettings {
    /// The configured users.
    pub users: Users,
    /// The users after an earlier run's changes, if it made any.
    pub restored: Option<Users>,
    /// `aclfile`, absolute.
    pub file: Option<PathBuf>,
    /// `acllog-max-len`.
    pub log_max_len: usize,
    /// `acl-pubsub-default allchannels`.
    pub all_channels: bool,
}

impl AclSettings {
    /// Extracts the settings from the configuration, without reading the ACL file.
    #[must_use]
    pub fn from_config(config: &Config) -> Self {
        let acl = &config.acl;
        let mut users = acl.users.clone();
        // A `user default` line overrides `requirepass`, in either order.
        if !acl.declares_default {
            let password = config.requirepass.as_ref().map(String::as_bytes);
            users.set_default_password(password, &policy(acl.all_channels));
        }
        Self {
            users,
            restored: None,
            file: acl.file.as_ref().map(|path| config.dir.join(path)),
            log_max_len: acl.log_max_len,
            all_channels: acl.all_channels,
        }
    }

    /// Loads the ACL file, if one is configured. Its users replace all others, and `requirepass` is ignored.
    ///
    /// # Errors
    /// The file is unreadable or invalid, or the configuration also has `user` lines. The node must not start.
    pub fn read_file(&mut self, config: &Config) -> Result<(), String> {
        let Some(path) = &self.file else {
            for user in self.users.all() {
                if !user.is_enabled() {
                    tracing::info!(
                        "The user '{}' is disabled (there is no 'on' modifier in the user description). Make sure this \
                         is not a configuration error.",
                        String::from_utf8_lossy(user.name())
                    );
                }
            }
            return Ok(());
        };
        if config.acl.declares_users {
            return Err(
                "Configuring Redis with users defined in redis.conf and at the same setting an ACL file path is \
                 invalid. This setup is very likely to lead to configuration errors and security holes, please define \
                 either an ACL file or declare users directly in your redis.conf, but not both."
                    .to_owned(),
            );
        }
        self.users = file::read(path, &policy(self.all_channels))
            .map_err(|reason| format!("Aborting Redis startup because of ACL errors: {reason}"))?;
        Ok(())
    }
}

/// A cheaply cloneable handle to the users and to the task that changes them.
#[derive(Debug, Clone)]
pub struct Acl {
    shared: Arc<Shared>,
    sender: mpsc::Sender<Message>,
}

#[derive(Debug)]
struct Shared {
    users: ArcSwap<Users>,
    changed: ArcSwap<ChangedUsers>,
    /// Incremented after each change of the users.
    generation: AtomicU64,
    file: Option<PathBuf>,
}

impl Acl {
    /// Starts the task. Must be called on a tokio runtime.
    #[must_use]
    pub(crate) fn start(settings: AclSettings, clients: Clients, clock: SharedClock) -> Self {
        let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let mut changed = ChangedUsers::default();
        settings
            .restored
            .iter()
            .for_each(|restored| changed.record(&settings.users, restored));
        let shared = Arc::new(Shared {
            users: ArcSwap::from_pointee(settings.restored.unwrap_or(settings.users)),
            changed: ArcSwap::from_pointee(changed),
            generation: AtomicU64::new(0),
            file: settings.file,
        });
        let task = Task::new(
            Arc::clone(&shared),
            policy(settings.all_channels),
            settings.log_max_len,
            clients,
            clock,
        );
        tokio::spawn(task.run(receiver));
        Self { shared, sender }
    }

    /// A snapshot of the current users.
    #[must_use]
    pub fn users(&self) -> Guard<Arc<Users>> {
        self.shared.users.load()
    }

    /// A counter that increases whenever the users change.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.shared.generation.load(Ordering::Acquire)
    }

    /// The `user` lines for `sentinel.conf`, or `None` if the users are stored in an ACL file.
    ///
    /// A line for `default` overrides `requirepass`, so there is one only if the operator or an `ACL` command has made it differ.
    #[must_use]
    pub fn config_lines(&self, config: &Config, requirepass: Option<&str>) -> Option<Vec<String>> {
        const DEFAULT: &str = "user default ";
        if self.shared.file.is_some() {
            return None;
        }
        let (users, mut plain) = (self.users(), Users::default());
        plain.set_default_password(requirepass.map(str::as_bytes), &policy(config.acl.all_channels));
        let user = users.default_user();
        let has_requirepass =
            requirepass.is_some_and(|password| user.is_proven_by(password.as_bytes(), sha256));
        // The data directory keeps such a change.
        let would_leak = has_requirepass
            && config.supplied_elsewhere.contains(&Secret::Requirepass)
            && !config.acl.declares_default;
        let is_omitted = would_leak || user.line() == plain.default_user().line();
        let lines = users
            .config_lines()
            .into_iter()
            .filter_map(|line| match line.strip_prefix(DEFAULT) {
                Some(_) if is_omitted => None,
                // Without this rule, the next start would take the line for a copy of an earlier `requirepass`.
                Some(rules) if requirepass.is_some() && !has_requirepass => {
                    Some(format!("{DEFAULT}resetpass {rules}"))
                }
                _ => Some(line),
            });
        Some(lines.collect())
    }

    /// Returns the user if it accepts the password.
    #[must_use]
    pub fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<Arc<User>> {
        let users = self.users();
        let user = users.get(name)?;
        user.accepts(password, sha256).then(|| Arc::clone(user))
    }

    /// The hashes of a user's passwords, if it may run `SENTINEL PEER`. Permission for the queries that Redis Sentinels send each
    /// other is not enough: monitoring tools have it, and a peer may propose any log entry. A `nopass` user has none.
    pub(crate) fn peer_passwords(&self, name: &[u8]) -> Vec<Digest> {
        let users = self.users();
        let user = users.get(name).filter(|user| may_peer(user));
        user.map(|user| user.usable_hashes().to_vec()).unwrap_or_default()
    }

    /// Whether an ACL command has revoked these credentials.
    pub(crate) fn has_revoked(&self, name: &[u8], password: &str) -> bool {
        let users = self.users();
        self.shared
            .changed
            .load()
            .revokes(&users, (name, password.as_bytes()))
    }

    /// Records another sentinel's login. The result resolves when its connection must be closed.
    pub(crate) async fn log_in(&self, user: Bytes) -> oneshot::Receiver<()> {
        let (open, closed) = oneshot::channel();
        // An error drops `open`, which closes the connection.
        let _ = self.ask(|reply| Message::LogIn { user, open, reply }).await;
        closed
    }

    /// Applies `CLIENT KILL USER` to the connections of other sentinels, and returns how many it closed.
    pub(crate) async fn kill_logins(&self, user: Bytes) -> usize {
        self.ask(|reply| Message::Kill { user, reply }).await.unwrap_or(0)
    }

    /// Runs `ACL SETUSER` on behalf of a client.
    pub(crate) async fn set(&self, client_id: u64, name: Bytes, rules: Vec<Bytes>) -> Result<(), ErrorReply> {
        self.ask(|reply| Message::Set {
            client_id,
            name,
            rules,
            reply,
        })
        .await
    }

    /// Runs `ACL DELUSER`, and returns the number of deleted users.
    pub(crate) async fn delete(&self, client_id: u64, names: Vec<Bytes>) -> Result<usize, ErrorReply> {
        self.ask(|reply| Message::Delete {
            client_id,
            names,
            reply,
        })
        .await
    }

    /// Replaces one of the default user's passwords.
    pub(crate) async fn replace_password(&self, old: &str, new: &str) {
        let (old, new) = (Bytes::from(old.to_owned()), Bytes::from(new.to_owned()));
        // Fails only while the process ends.
        let _ = self
            .ask(|reply| Message::ReplacePassword { old, new, reply })
            .await;
    }

    /// ACL LOAD.
    pub(crate) async fn load(&self, client_id: u64) -> Result<(), ErrorReply> {
        self.ask(|reply| Message::Load { client_id, reply }).await
    }

    /// ACL SAVE.
    pub(crate) async fn save(&self) -> Result<(), ErrorReply> {
        self.ask(|reply| Message::Save { reply }).await
    }

    /// ACL LOG.
    pub(crate) async fn log(&self, count: usize) -> Result<Vec<LogEntry>, ErrorReply> {
        self.ask(|reply| Message::Log { count, reply }).await
    }

    /// ACL LOG RESET.
    pub(crate) async fn reset_log(&self) -> Result<(), ErrorReply> {
        self.ask(|reply| Message::ResetLog { reply }).await
    }

    /// Records a denial in `ACL LOG`. `client` is the client's line in `CLIENT LIST`.
    pub(crate) fn log_denial(&self, denial: Denial, client: String) {
        // Denials that overflow the queue are too many to be read anyway.
        let _ = self.sender.try_send(Message::Denied { denial, client });
    }

    async fn ask<T>(
        &self,
        message: impl FnOnce(oneshot::Sender<Result<T, ErrorReply>>) -> Message,
    ) -> Result<T, ErrorReply> {
        let (reply, answer) = oneshot::channel();
        let stopping = || ErrorReply::err("this sentinel is shutting down");
        self.sender.send(message(reply)).await.map_err(|_| stopping())?;
        answer.await.map_err(|_| stopping())?
    }
}
