//! Runs the task that serialises all changes to the ACL users and owns `ACL LOG`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use sentinel_core::clients::acl::{AclLog, Denial, LogEntry, Policy, Users};
use sentinel_proto::reply::ErrorReply;
use tokio::sync::{mpsc, oneshot};

use crate::client_table::Clients;
use crate::clock::SharedClock;

use super::logins::{ChangedUsers, Logins};
use super::{Shared, file};

type Reply<T> = oneshot::Sender<Result<T, ErrorReply>>;

/// A request to the task. `client_id` is the requester; that connection rechecks its own user after replying.
#[derive(Debug)]
pub(super) enum Message {
    Set {
        client_id: u64,
        name: Bytes,
        rules: Vec<Bytes>,
        reply: Reply<()>,
    },
    Delete {
        client_id: u64,
        names: Vec<Bytes>,
        reply: Reply<usize>,
    },
    Load {
        client_id: u64,
        reply: Reply<()>,
    },
    Save {
        reply: Reply<()>,
    },
    ReplacePassword {
        old: Bytes,
        new: Bytes,
        reply: Reply<()>,
    },

    LogIn {
        user: Bytes,
        /// Dropped to close the connection of the sentinel that logged in.
        open: oneshot::Sender<()>,
        reply: Reply<()>,
    },
    Kill {
        user: Bytes,
        reply: Reply<usize>,
    },
    Denied {
        denial: Denial,
        /// The client's line in `CLIENT LIST`.
        client: String,
    },
    Log {
        count: usize,
        reply: Reply<Vec<LogEntry>>,
    },
    ResetLog {
        reply: Reply<()>,
    },
}

pub(super) struct Task {
    shared: Arc<Shared>,
    policy: Policy,
    log: AclLog,
    logins: Logins,
    clients: Clients,
    clock: SharedClock,
}

impl Task {
    pub(super) fn new(
        shared: Arc<Shared>,
        policy: Policy,
        log_max_len: usize,
        clients: Clients,
        clock: SharedClock,
    ) -> Self {
        Self {
            shared,
            policy,
            log: AclLog::new(log_max_len),
            logins: Logins::default(),
            clients,
            clock,
        }
    }

    pub(super) async fn run(mut self, mut receiver: mpsc::Receiver<Message>) {
        while let Some(message) = receiver.recv().await {
            self.handle(message).await;
        }
    }

    /// Send errors are ignored: a change stays in effect even if its client has disconnected.
    async fn handle(&mut self, message: Message) {
        match message {
            Message::Set {
                client_id,
                name,
                rules,
                reply,
            } => {
                let _ = reply.send(self.set(client_id, &name, &rules).await);
            }
            Message::Delete {
                client_id,
                names,
                reply,
            } => {
                let _ = reply.send(self.delete(client_id, &names).await);
            }
            Message::Load { client_id, reply } => {
                let _ = reply.send(self.load(client_id).await);
            }
            Message::Save { reply } => {
                let _ = reply.send(self.save().await);
            }
            Message::ReplacePassword { old, new, reply } => {
                let mut users = self.users();
                users.replace_default_password(&old, &new, &self.policy);
                self.publish(0, users).await;
                let _ = reply.send(Ok(()));
            }
            Message::LogIn { user, open, reply } => {
                self.logins.add(user, open);
                let _ = reply.send(Ok(()));
            }
            Message::Kill { user, reply } => {
                let _ = reply.send(Ok(self.logins.close(|name| name == user)));
            }
            Message::Denied { denial, client } => self.log.add(denial, client, self.clock.mono()),
            Message::Log { count, reply } => {
                let _ = reply.send(Ok(self.log.newest(count)));
            }
            Message::ResetLog { reply } => {
                self.log.reset();
                let _ = reply.send(Ok(()));
            }
        }
    }

    fn users(&self) -> Users {
        Users::clone(&self.shared.users.load())
    }

    async fn set(&mut self, client_id: u64, name: &[u8], rules: &[Bytes]) -> Result<(), ErrorReply> {
        let mut users = self.users();
        users.set(name, rules, &self.policy).map_err(ErrorReply::err)?;
        self.publish(client_id, users).await;
        Ok(())
    }

    async fn delete(&mut self, client_id: u64, names: &[Bytes]) -> Result<usize, ErrorReply> {
        let mut users = self.users();
        let count = users.delete(names).ok_or_else(ErrorReply::acl_default_stays)?;
        if count > 0 {
            self.publish(client_id, users).await;
        }
        Ok(count)
    }

    async fn load(&mut self, client_id: u64) -> Result<(), ErrorReply> {
        let (path, policy) = (self.path()?, self.policy);
        let read = tokio::task::spawn_blocking(move || file::read(&path, &policy)).await;
        let loaded = read.map_err(ErrorReply::err)?.map_err(ErrorReply::err)?;
        let mut users = self.users();
        users.replace(&loaded);
        self.publish(client_id, users).await;
        Ok(())
    }

    async fn save(&self) -> Result<(), ErrorReply> {
        let (path, lines) = (self.path()?, self.shared.users.load().lines());
        let written = tokio::task::spawn_blocking(move || file::write(&path, &lines)).await;
        match written {
            Ok(Ok(())) => Ok(()),
            Ok(Err(reason)) => {
                tracing::warn!("{reason}");
                Err(ErrorReply::acl_not_saved())
            }
            Err(error) => Err(ErrorReply::err(error)),
        }
    }

    fn path(&self) -> Result<std::path::PathBuf, ErrorReply> {
        self.shared.file.clone().ok_or_else(ErrorReply::acl_no_file)
    }

    /// Installs `users`, closes revoked connections, and has subscribers recheck their channels. Skips the requesting client.
    async fn publish(&mut self, client_id: u64, users: Users) {
        let before = self.shared.users.load_full();
        let mut changed = ChangedUsers::clone(&self.shared.changed.load());
        changed.record(&before, &users);
        self.shared.changed.store(Arc::new(changed));
        self.shared.users.store(Arc::new(users));
        self.shared.generation.fetch_add(1, Ordering::Release);
        let users = self.shared.users.load_full();
        self.logins.close_revoked(&before, &users);
        for client in self.clients.list().await {
            if client.id == client_id {
                continue;
            }
            if users.get(client.labels.load().user.as_bytes()).is_none() {
                client.close.cancel();
            } else if client.is_subscribed() {
                client.recheck.notify_one();
            }
        }
    }
}
