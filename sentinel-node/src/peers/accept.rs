//! Authenticates incoming peer connections, which the client port hands over after `SENTINEL PEER`.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use sentinel_core::clients::acl::Digest;
use sentinel_proto::peer::{PEER_VERSION, UPGRADE_REMEDY};
use subtle::ConstantTimeEq as _;
use tokio::io::AsyncWriteExt as _;
use tokio::time::timeout;

use super::handshake::{Credentials, Ended, copied_key_warning};
use super::link::{self, Via};
use super::registry::Note;
use super::service::{Peers, Shared};
use super::settings::LiveSettings;
use crate::config::{Parameters, sha256};
use crate::net::stream::Stream;

/// The cluster ID with which `SENTINEL PEER` asks for TLS. Release 0.6.0 checks only its form, and answers `+OK`.
pub(super) const ASKS_FOR_TLS: &str = "ffffffffffffffff";
pub(super) const TLS_REPLY: &str = "+TLS";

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
            secret: super::PeerSecret::new(user, pass, parameters.requirepass.clone()),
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
    let has_tls = cluster_id == ASKS_FOR_TLS && auth.is_empty() && unread.is_empty();
    let admitted = match has_tls {
        true => Ok(Credentials::default()),
        false => admit_in_clear(&shared, &auth).await,
    };
    let mut credentials =
        match admitted.and_then(|credentials| check_request(version, &cluster_id).map(|()| credentials)) {
            Ok(credentials) => credentials,
            Err(refusal) => {
                let _ = timeout(limit, send(&mut stream, &format!("-{refusal}"))).await;
                shared.handshake_limit.log_refusal(ip, refusal);
                return;
            }
        };
    credentials.has_secret |= shared.settings.tls_authenticates && stream.has_verified_certificate();
    let Some(slot) = shared.handshake_limit.acquire(ip).await else {
        return;
    };
    let upgrade = async {
        stream.set_nodelay();
        send(&mut stream, if has_tls { TLS_REPLY } else { "+OK" }).await?;
        if !has_tls {
            return Ok((stream, None));
        }
        let secured = shared.settings.key.tunnels.accept(stream).await;
        secured.map(|(stream, session)| (stream, Some(session)))
    };
    let upgraded = tokio::select! {
        // A step of the handshake is one message in each direction, and this takes two.
        upgraded = timeout(2 * limit, upgrade) => upgraded,
        () = slot.revoked() => return,
    };
    let Ok(Ok((stream, session))) = upgraded else {
        return;
    };
    credentials.session = session;
    match link::run(
        Arc::clone(&shared),
        stream,
        unread,
        Via::Accepted(remote),
        credentials,
        Some(slot),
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

/// Checks the password that release 0.6.0 sends in its request. An error is the reply to send.
async fn admit_in_clear(shared: &Shared, auth: &[Bytes]) -> Result<Credentials, String> {
    let (user, password) = match auth {
        [] => (None, None),
        [password] => (None, Some(password)),
        [user, password] => (Some(&user[..]), Some(password)),
        _ => return Err("ERR wrong number of arguments for 'sentinel|peer' command".to_owned()),
    };
    let shows = password
        .map(|given| sha256(given))
        .map(|given| move |password: &Digest| bool::from(given.ct_eq(password)));
    let admitted = shared.admit(user, shows).await?;
    Ok(Credentials {
        session: None,
        has_secret: admitted.password.is_some(),
        revoked: admitted.revoked,
    })
}

fn check_request(version: u32, cluster_id: &str) -> Result<(), String> {
    if version != PEER_VERSION {
        return Err(format!(
            "ERR sentinels of this build speak version {PEER_VERSION} with each other, not {version}: {UPGRADE_REMEDY}"
        ));
    }
    if cluster_id != "-"
        && (cluster_id.len() != 16 || !cluster_id.bytes().all(|byte| byte.is_ascii_hexdigit()))
    {
        return Err("ERR the cluster ID is neither '-' nor 16 hexadecimal digits".to_owned());
    }
    Ok(())
}
