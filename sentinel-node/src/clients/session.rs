//! Holds a connection's protocol state: its user, RESP version, labels and subscriptions.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use sentinel_core::clients::acl::User;
use sentinel_proto::resp::Protocol;

use crate::acl::Acl;

use super::outside::Side;
use crate::client_table::Labels;

/// State of one connection that requests read and change. Owned by its task.
#[derive(Debug)]
pub(crate) struct Session {
    /// CLIENT ID.
    pub(crate) id: u64,
    pub(crate) side: Side,
    /// The ACL user, which is `default` until the client authenticates.
    pub(crate) user: Arc<User>,
    /// The ACL generation at which `user` was last refreshed.
    acl_generation: u64,
    /// The client has authenticated, or needed no password when it connected.
    authenticated: bool,
    /// As chosen with HELLO.
    pub(crate) protocol: Protocol,
    /// The client's names and last command, for `CLIENT LIST`.
    pub(crate) labels: Labels,
    /// The labels or the protocol have changed since they were published to the client table.
    pub(crate) labels_changed: bool,
    /// SUBSCRIBE.
    pub(crate) channels: BTreeSet<Bytes>,
    /// PSUBSCRIBE.
    pub(crate) patterns: BTreeSet<Bytes>,
    pub(crate) reply_mode: ReplyMode,
}

/// CLIENT REPLY.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplyMode {
    /// Replies are sent.
    #[default]
    On,
    /// None is sent.
    Off,
    /// The next one is not sent.
    Skip,
}

/// Bounds the memory that a client can use in the pub/sub hub. Redis has no limit; a sentinel has about sixty channels.
pub(crate) const MAX_SUBSCRIPTIONS: usize = 1024;
/// The maximum length of a channel name or pattern.
pub(crate) const MAX_CHANNEL_BYTES: usize = 1024;

impl Session {
    pub(crate) fn new(id: u64, acl: &Acl) -> Self {
        let acl_generation = acl.generation();
        let user = Arc::clone(acl.users().default_user());
        Self {
            id,
            side: Side::default(),
            authenticated: user.is_open(),
            user,
            acl_generation,
            protocol: Protocol::default(),
            labels: Labels::default(),
            labels_changed: false,
            channels: BTreeSet::new(),
            patterns: BTreeSet::new(),
            reply_mode: ReplyMode::default(),
        }
    }

    /// Whether the ACL users are unchanged since the last `refresh`.
    pub(crate) fn is_fresh(&self, acl: &Acl) -> bool {
        self.acl_generation == acl.generation()
    }

    /// Picks up changes to the session's user. Returns false if that user was deleted.
    pub(crate) fn refresh(&mut self, acl: &Acl) -> bool {
        if self.is_fresh(acl) {
            return true;
        }
        // Read the generation before the users, so that a concurrent change triggers another refresh.
        let generation = acl.generation();
        match acl.users().get(self.user.name()) {
            Some(user) if user.is_same(&self.user) => {
                self.user = Arc::clone(user);
                self.acl_generation = generation;
                true
            }
            _ => false,
        }
    }

    /// Switches to `user` after a successful authentication.
    pub(crate) fn become_user(&mut self, user: Arc<User>) {
        self.labels_mut().user = String::from_utf8_lossy(user.name()).into_owned();
        self.authenticated = true;
        self.user = user;
    }

    /// A client that has sent no password counts as authenticated while the `default` user needs none.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.authenticated || self.user.is_open()
    }

    /// Whether every subscription is still allowed.
    pub(crate) fn may_listen(&self) -> bool {
        let mut channels = self.channels.iter();
        let mut patterns = self.patterns.iter();
        // The flag says whether the name is a pattern.
        channels.all(|channel| self.user.may_listen(channel, false))
            && patterns.all(|pattern| self.user.may_listen(pattern, true))
    }

    /// Records the command for `CLIENT LIST`. Most clients repeat one command, so only a change is published.
    pub(crate) fn note_command(&mut self, command: &'static str) {
        if !std::ptr::eq(self.labels.command, command) {
            self.labels.command = command;
            self.labels_changed = true;
        }
    }

    /// Marks the labels as changed and returns them.
    pub(crate) fn labels_mut(&mut self) -> &mut Labels {
        self.labels_changed = true;
        &mut self.labels
    }

    /// Channels plus patterns: the count in confirmations.
    pub(crate) fn subscriptions(&self) -> usize {
        self.channels.len().saturating_add(self.patterns.len())
    }

    /// In RESP2 a subscribed client may only send a few commands.
    pub(crate) fn is_restricted(&self) -> bool {
        self.protocol == Protocol::Resp2 && self.subscriptions() > 0
    }
}
