//! Authenticates incoming peer connections, which the client port hands over after `SENTINEL PEER`.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use sentinel_proto::peer::{PEER_VERSION, UPGRADE_REMEDY};
use tokio::io::AsyncWriteExt as _;
use tokio::time::timeout;

use super::dial::cluster_id_text;
use super::handshake::{Ended, copied_key_warning};
use super::link::{self, Via};
use super::registry::Note;
use super::service::{Peers, Shared};
use super::settings::LiveSettings;
use crate::acl::credentials;
use crate::config::Parameters;
use crate::net::stream::Stream;

/// Takes over a client connection that asked to become a peer connection. Called on the runtime of the clients.
pub trait PeerAcceptor: Send + Sync + 'static {
    /// `unread` holds the bytes that followed the request. `version`, `cluster_id` and `auth` are its arguments.
    fn accept(&self, stream: Stream, unread: BytesMut, version: u32, cluster_id: String, auth: Vec<Bytes>);

    /// Applies the announced address and credentials from `SENTINEL CONFIG SET`. Existing connections stay open.
    fn reconfigure(&self, _parameters: &Parameters) {}
}

impl PeerAcceptor for Peers {
    fn accept(&self, stream: Stream, unread: BytesMut, version: u32, cluster_id: String, auth: Vec<Bytes>) {
        let shared = Arc::clone(&self.shared);
        // Leave the clients' runtime, so that client load cannot delay traffic between sentinels.
        self.shared.runtime.spawn(async move {
            if let Ok(stream) = stream.move_to_current_runtime() {
                serve(shared, stream, unread, version, cluster_id, auth).await;
            }
        });
    }

    fn reconfigure(&self, parameters: &Parameters) {
        let settings = &self.shared.settings;
        let (user, pass) = (parameters.sentinel_user.clone(), parameters.sentinel_pass.clone());
        self.shared.live.store(Arc::new(LiveSettings {
            announce_host: parameters.announce_ip.clone(),
            announce_port: parameters.announce_port.unwrap_or(settings.port),
            secret: settings.secret.with_sentinel(user, pass),
        }));
        self.shared.request_refresh();
    }
}

async fn serve(
    shared: Arc<Shared>,
    mut stream: Stream,
    unread: BytesMut,
    version: u32,
    cluster_id: String,
    auth: Vec<Bytes>,
) {
    // A Unix socket has no address by which a peer could be known.
    let Some(remote) = stream.peer_addr() else { return };
    let ip = remote.ip();
    let limit = shared.settings.timing.connect_timeout;
    let mut login = None;
    let mut admitted = admit(&shared, &stream, version, &cluster_id, &auth);
    if let (Ok(_), Some(acl)) = (&admitted, shared.acl.get()) {
        login = Some(acl.log_in(Bytes::copy_from_slice(credentials(&auth).0)).await);
        // The user may have been deleted meanwhile.
        admitted = admit(&shared, &stream, version, &cluster_id, &auth);
    }
    let secret = match admitted {
        Ok(secret) => secret,
        Err(refusal) => {
            let _ = timeout(limit, send(&mut stream, &format!("-{refusal}"))).await;
            shared.handshake_limit.log_refusal(ip, refusal);
            return;
        }
    };
    let Some(slot) = shared.handshake_limit.acquire(ip).await else {
        return;
    };
    let sent = tokio::select! {
        sent = timeout(limit, send(&mut stream, "+OK")) => sent,
        () = slot.revoked() => return,
    };
    if !matches!(sent, Ok(Ok(()))) {
        return;
    }
    let via = Via::Accepted(remote);
    match link::run(
        Arc::clone(&shared),
        stream,
        unread,
        via,
        secret,
        Some(slot),
        login,
    )
    .await
    {
        Ended::Refused(reason) => shared.handshake_limit.log_refusal(ip, reason),
        Ended::Copied(address) => {
            let text = copied_key_warning(&address.to_string());
            let _ = shared.notes.send(Note::Copied(address, text)).await;
        }
        Ended::Myself | Ended::Duplicate(_) | Ended::Lost(_) | Ended::Failed(_) => {}
    }
}

async fn send(stream: &mut Stream, reply: &str) -> std::io::Result<()> {
    stream.write_all(format!("{reply}\r\n").as_bytes()).await?;
    stream.flush().await
}

/// Returns whether the peer presented the cluster's secret or an equivalent certificate. With `Ok(false)` it may still prove
/// its key, and the membership rules decide whether to trust it. An error is the reply to send.
fn admit(
    shared: &Shared,
    stream: &Stream,
    version: u32,
    cluster_id: &str,
    auth: &[Bytes],
) -> Result<bool, String> {
    let secret = &shared.live.load().secret;
    let acl = shared.acl.get();
    let is_user = acl.is_some_and(|acl| acl.authenticates_peer(auth));
    // If clients need a password, so do sentinels.
    let is_open = secret.is_none() && acl.is_none_or(|acl| acl.users().default_user().is_open());
    let knows_secret =
        !secret.is_none() && secret.accepts(auth) && acl.is_none_or(|acl| !acl.has_revoked(auth));
    if !(is_user || is_open || knows_secret) {
        return Err(if auth.is_empty() {
            "NOAUTH Authentication required.".to_owned()
        } else {
            "WRONGPASS invalid username-password pair or user is disabled.".to_owned()
        });
    }
    if version != PEER_VERSION {
        return Err(format!(
            "ERR sentinels of this build speak version {PEER_VERSION} with each other, not {version}: {UPGRADE_REMEDY}"
        ));
    }
    if cluster_id != cluster_id_text(0)
        && (cluster_id.len() != 16 || !cluster_id.bytes().all(|byte| byte.is_ascii_hexdigit()))
    {
        return Err("ERR the cluster ID is neither '-' nor 16 hexadecimal digits".to_owned());
    }
    let has_certificate = shared.settings.tls_authenticates && stream.has_verified_certificate();
    Ok(is_user || knows_secret || has_certificate)
}
