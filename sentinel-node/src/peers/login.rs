//! Lets two sentinels show each other their passwords without sending them.
//!
//! A proof is an HMAC of the sender's role and the TLS session's binding, keyed with the password's SHA-256. An ACL user's hash
//! is therefore enough to check one. The acceptor answers only for the passwords that the dialler has proved, so connecting to a
//! sentinel yields nothing to guess from.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ring::hmac;
use sentinel_core::clients::acl::Digest;
use sentinel_core::membership::secret_masters;
use sentinel_proto::peer::{Login, PasswordProof};
use subtle::ConstantTimeEq as _;
use tokio::sync::oneshot;

use super::keys::Role;
use super::service::Shared;
use super::tunnel::Session;
use crate::config::sha256;

/// What an acceptor knows after a peer's login.
pub(super) struct Admitted {
    /// The hash of the password that the peer has shown.
    pub(super) password: Option<Digest>,
    /// Resolves if that login is revoked.
    pub(super) revoked: Option<oneshot::Receiver<()>>,
}

fn proof(session: &Session, role: Role, password: &Digest) -> PasswordProof {
    let message = [&[role as u8][..], &session.binding].concat();
    let mut proof = PasswordProof::default();
    proof.copy_from_slice(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, password), &message).as_ref());
    proof
}

impl Shared {
    /// Whether a peer needs no password. If clients need one, so do sentinels.
    fn is_open(&self) -> bool {
        self.live.load().secret.is_none()
            && self
                .acl
                .get()
                .is_none_or(|acl| acl.users().default_user().is_open())
    }

    /// Whether this node's secret is a sentinel password or a certificate. An `auth-pass` then earns no trust.
    pub(super) fn needs_credentials(&self) -> bool {
        !self.is_open() || self.settings.tls_authenticates
    }

    /// The hash of each `auth-pass` that this node has, and whether it is a secret of the cluster.
    fn master_passwords(&self) -> BTreeMap<Digest, bool> {
        let (state, in_file) = (self.view.state.load(), self.settings.outgoing.file_passwords());
        let any = state
            .groups
            .values()
            .filter_map(|group| group.options.auth_pass.as_deref());
        let secrets = secret_masters(&state, &self.settings.file_masters).map(|(_, password)| password);
        let secrets = secrets.chain(in_file.iter().map(String::as_str));
        let all = any
            .map(|password| (password, false))
            .chain(secrets.map(|password| (password, true)));
        all.map(|(password, is_secret)| (sha256(password.as_bytes()), is_secret))
            .collect()
    }

    /// This node's `auth-pass` values that the peer has proved, and whether that earns trust.
    fn proved_masters(&self, session: &Session, role: Role, theirs: &Login) -> (Vec<Digest>, bool) {
        let proofs: BTreeSet<&PasswordProof> = theirs.masters.iter().collect();
        let mut proved = self.master_passwords();
        proved.retain(|password, _| !proofs.is_empty() && proofs.contains(&proof(session, role, password)));
        let has_secret = proved.values().any(|is_secret| *is_secret) && !self.needs_credentials();
        (proved.into_keys().collect(), has_secret)
    }

    /// Checks a login as `user`. `shows` tells whether the peer has shown the password with this hash, and is `None` if it gave none.
    ///
    /// # Errors
    /// The refusal, as Redis words it.
    pub(super) async fn admit(
        &self,
        user: Option<&[u8]>,
        shows: Option<impl Fn(&Digest) -> bool>,
    ) -> Result<Admitted, String> {
        let (acl, name) = (self.acl.get(), user.unwrap_or(b"default"));
        let check = || {
            let live = self.live.load();
            let own = live
                .secret
                .passwords_of(user)
                .filter(|password| acl.is_none_or(|acl| !acl.has_revoked(name, password)));
            let of_user = acl.into_iter().flat_map(|acl| acl.peer_passwords(name));
            let mut accepted = own.map(|password| sha256(password.as_bytes())).chain(of_user);
            match (shows.as_ref().map(|shows| accepted.find(shows)), self.is_open()) {
                (None, false) => Err("NOAUTH Authentication required.".to_owned()),
                (Some(None), false) => {
                    Err("WRONGPASS invalid username-password pair or user is disabled.".to_owned())
                }
                (password, _) => Ok(password.flatten()),
            }
        };
        check()?;
        let revoked =
            futures::future::OptionFuture::from(acl.map(|acl| acl.log_in(Bytes::copy_from_slice(name))))
                .await;
        // The user may have been deleted meanwhile.
        Ok(Admitted {
            password: check()?,
            revoked,
        })
    }
}

/// The dialler's half of the exchange.
pub(super) struct Offer {
    pub(super) login: Login,
    password: Option<Digest>,
}

impl Offer {
    pub(super) fn new(shared: &Shared, session: &Session) -> Self {
        let live = shared.live.load();
        let (user, password) = live.secret.outgoing().unzip();
        let password = password.map(|password| sha256(password.as_bytes()));
        let prove = |password: &Digest| proof(session, Role::Dialer, password);
        let mut masters: Vec<PasswordProof> = shared.master_passwords().keys().map(prove).collect();
        // The order of the hashes would say something about them.
        masters.sort_unstable();
        let login = Login {
            user: user.flatten().map(str::to_owned),
            password: password.as_ref().map(prove),
            masters,
        };
        Self { login, password }
    }

    /// Whether the acceptor's answer proves this node's secret.
    pub(super) fn is_matched(&self, shared: &Shared, session: &Session, answer: &Login) -> bool {
        let has_password = self
            .password
            .zip(answer.password)
            .is_some_and(|(password, given)| proof(session, Role::Acceptor, &password).ct_eq(&given).into());
        has_password || shared.proved_masters(session, Role::Acceptor, answer).1
    }
}

/// The acceptor's half. Returns its answer, whether the dialler has proved this node's secret, and the dialler's login.
pub(super) async fn answer(
    shared: &Shared,
    session: &Session,
    theirs: &Login,
) -> Result<(Login, bool, Admitted), String> {
    let shows = theirs.password.map(|given| {
        move |password: &Digest| bool::from(proof(session, Role::Dialer, password).ct_eq(&given))
    });
    let admitted = shared
        .admit(theirs.user.as_deref().map(str::as_bytes), shows)
        .await?;
    let (masters, has_secret) = shared.proved_masters(session, Role::Dialer, theirs);
    let prove = |password: &Digest| proof(session, Role::Acceptor, password);
    let answer = Login {
        user: None,
        password: admitted.password.as_ref().map(prove),
        masters: masters.iter().map(prove).collect(),
    };
    Ok((answer, has_secret || admitted.password.is_some(), admitted))
}
