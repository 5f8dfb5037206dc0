//! Performs the peer handshake. Each side sends a login, a hello, and a statement that describes its identity, cluster and
//! masters. No other frame is accepted before these.
//!
//! ```text
//!   dialer                 acceptor
//!   Login          --->
//!                  <---    Login
//!   Hello          <-->    Hello
//!   Statement      <-->    Statement
//! ```
//!
//! * Release 0.6.0 has neither TLS nor `Login`. After the hellos, each side proves its key by signing both.
//! * A key is not trusted until it is proved, even to conclude that the peer is this node or a copy of it.
//! * Each step has a deadline and a size limit.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use sentinel_proto::peer::{OLDEST_LOG_VERSION, PeerBody, PeerFrame, PeerHello, Statement, UPGRADE_REMEDY};
use sentinel_proto::{HostPort, PublicKey};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::frame::{
    Encoded, FrameReader, MAX_HELLO_BYTES, MAX_LOGIN_BYTES, MAX_STATEMENT_BYTES, encode, next_piece,
};
use super::keys::{Role, transcript, verify};
use super::link::{ONE_WAY, Via};
use super::login::{self, Offer};
use super::service::{OwnStatement, Shared};
use super::tunnel::Session;

/// Ends the nonce of every sentinel that has TLS. The nonce is signed, so a listener between two of them cannot pass off each as
/// release 0.6.0, and read what they send.
const HAS_TLS: [u8; 8] = *b"HAS TLS\0";

pub(super) fn nonce() -> [u8; 32] {
    let mut nonce: [u8; 32] = rand::random();
    nonce
        .iter_mut()
        .rev()
        .zip(HAS_TLS.iter().rev())
        .for_each(|(byte, mark)| *byte = *mark);
    nonce
}

/// What is known about a peer's credentials. The handshake completes it.
#[derive(Default)]
pub(super) struct Credentials {
    /// `None` on a link with release 0.6.0.
    pub(super) session: Option<Session>,
    /// The peer has proved this node's secret.
    pub(super) has_secret: bool,
    /// Resolves if the peer's ACL login is revoked.
    pub(super) revoked: Option<oneshot::Receiver<()>>,
}

/// How a connection ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Ended {
    /// The other end is this process.
    Myself,
    /// The peer at this address is another process with this node's key.
    Copied(HostPort),
    /// There is a connection to that node already.
    Duplicate(PublicKey),
    /// One side refused the other, for this reason.
    Refused(String),
    /// The connection was established, and later lost.
    Lost(String),
    /// The connection was never established.
    Failed(String),
}

/// The result of a successful handshake.
#[derive(Debug)]
pub(super) struct Handshake {
    /// The peer's hello. Its key has been proved.
    pub(super) hello: PeerHello,
    /// The peer's first statement.
    pub(super) statement: Arc<Statement>,
    /// Updates to this node's statement since the one that was sent.
    pub(super) own_statement: watch::Receiver<Option<Arc<OwnStatement>>>,
}

impl Handshake {
    /// Keeps only the cluster ID of the peer's statement, which grows with the number of masters and is soon out of date.
    pub(super) fn into_parts(self) -> (PeerHello, u64, watch::Receiver<Option<Arc<OwnStatement>>>) {
        (self.hello, self.statement.cluster_id, self.own_statement)
    }
}

/// Runs the handshake.
pub(super) async fn shake_hands<R, W>(
    shared: &Shared,
    via: &Via,
    credentials: &mut Credentials,
    reader: &mut FrameReader<R>,
    write: &mut W,
) -> Result<Handshake, Ended>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let step_timeout = shared.settings.timing.connect_timeout;
    let mut connection = Connection {
        reader,
        write,
        step_timeout,
    };
    if let Some(session) = credentials.session {
        connection.reader.set_limit(MAX_LOGIN_BYTES);
        log_in(shared, via, (&session, credentials), &mut connection).await?;
    }
    connection.reader.set_limit(MAX_HELLO_BYTES);
    let hello = greet(shared, via, credentials.session, &mut connection).await?;
    if hello.key == shared.settings.key.public() {
        return Err(on_own_key(shared, via, &hello, &mut connection).await);
    }
    // Check before sending the statement, so that the peer does not register a connection that closes at once.
    if via.dialed().is_some() && shared.dialed_link(&hello.key, hello.boot).is_some() {
        return Err(Ended::Duplicate(hello.key));
    }
    let mut own_statement = shared.own_statement.subscribe();
    let first = match timeout(step_timeout, own_statement.wait_for(Option::is_some)).await {
        Ok(Ok(own_statement)) => own_statement.clone(),
        _ => None,
    };
    let Some(first) = first else {
        return Err(connection.refuse("this sentinel is still starting").await);
    };
    connection.send(first.frame.clone()).await?;
    connection.reader.set_limit(MAX_STATEMENT_BYTES);
    let statement: Arc<Statement> = match connection.receive("statement").await? {
        PeerBody::Statement(statement) => Arc::from(statement),
        _ => return Err(connection.refuse("its third frame was not a statement").await),
    };
    if statement.version < OLDEST_LOG_VERSION {
        let reason = format!(
            "the sentinel at {} is too old to share a cluster with this release: {UPGRADE_REMEDY}",
            via.address(&hello)
        );
        return Err(connection.refuse(&reason).await);
    }
    if let Some(reason) = id_conflict(&statement, &first.statement, via, &hello) {
        return Err(connection.refuse(&reason).await);
    }
    Ok(Handshake {
        hello,
        statement,
        own_statement,
    })
}

/// Exchanges the proofs of passwords.
async fn log_in<R, W>(
    shared: &Shared,
    via: &Via,
    (session, credentials): (&Session, &mut Credentials),
    connection: &mut Connection<'_, R, W>,
) -> Result<(), Ended>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let offer = via.dialed().map(|_| Offer::new(shared, session));
    if let Some(offer) = &offer {
        connection.send_body(PeerBody::Login(offer.login.clone())).await?;
    }
    let PeerBody::Login(theirs) = connection.receive("login").await? else {
        return Err(connection.refuse("its first frame was not a login").await);
    };
    if let Some(offer) = offer {
        credentials.has_secret |= offer.is_matched(shared, session, &theirs);
        return Ok(());
    }
    match login::answer(shared, session, &theirs).await {
        Ok((answer, has_secret, admitted)) => {
            credentials.has_secret |= has_secret;
            credentials.revoked = admitted.revoked;
            connection.send_body(PeerBody::Login(answer)).await
        }
        Err(refusal) => Err(connection.refuse(&refusal).await),
    }
}

/// Exchanges hellos, and returns the peer's once its key is proved.
async fn greet<R, W>(
    shared: &Shared,
    via: &Via,
    session: Option<Session>,
    connection: &mut Connection<'_, R, W>,
) -> Result<PeerHello, Ended>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let role = via.role();
    let ours = shared.hello(via.dialed());
    connection.send_body(PeerBody::Hello(ours.clone())).await?;
    let PeerBody::Hello(hello) = connection.receive("hello").await? else {
        return Err(connection.refuse("its first frame was not a hello").await);
    };
    match session {
        Some(session) if session.key == hello.key => return Ok(hello),
        Some(_) => {
            return Err(connection
                .refuse("its hello has another key than its TLS session")
                .await);
        }
        None => {}
    }
    let signed = |signer: Role| {
        let (dialer, acceptor) = match role {
            Role::Dialer => (&ours, &hello),
            Role::Acceptor => (&hello, &ours),
        };
        transcript(signer, dialer, acceptor).map_err(|e| Ended::Failed(e.to_string()))
    };
    let proof = shared.settings.key.sign(&signed(role)?);
    connection.send_body(PeerBody::Proof(proof)).await?;
    let PeerBody::Proof(proof) = connection.receive("proof").await? else {
        return Err(connection.refuse("its second frame was not a proof").await);
    };
    if !verify(&hello.key, &signed(role.other())?, &proof) {
        let reason = format!(
            "it could not prove its key {}: restart it, and check for a proxy that alters the traffic",
            hello.key.fingerprint()
        );
        return Err(connection.refuse(&reason).await);
    }
    if hello.nonce.ends_with(&HAS_TLS) {
        return Err(connection
            .refuse(
                "both sentinels have TLS, but this link has none: check for a proxy that alters the traffic",
            )
            .await);
    }
    Ok(hello)
}

/// The other side proved our own key.
async fn on_own_key<R, W>(
    shared: &Shared,
    via: &Via,
    hello: &PeerHello,
    connection: &mut Connection<'_, R, W>,
) -> Ended
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    if hello.boot == shared.settings.boot {
        return Ended::Myself;
    }
    let address = via.address(hello);
    connection.refuse(&copied_key_warning(&address.to_string())).await;
    Ended::Copied(address)
}

/// The warning about another process with this node's key.
pub(super) fn copied_key_warning(address: &str) -> String {
    format!(
        "the sentinel at {address} has the same key as this one: its data directory is a copy, so both are \
         disabled. Stop one of the two and remove its data directory; it then starts as a new sentinel"
    )
}

/// Returns the reason for refusing a peer that has this node's `myid` under another key.
pub(super) fn id_conflict(
    theirs: &Statement,
    ours: &Statement,
    via: &Via,
    hello: &PeerHello,
) -> Option<String> {
    (theirs.myid == ours.myid).then(|| {
        format!(
            "the sentinel at {} has the same id {} under another key: remove the 'sentinel myid' line from one of the two \
             configuration files, and that node's data directory",
            via.address(hello),
            theirs.myid
        )
    })
}

/// Both halves of a connection, and the timeout for one step.
struct Connection<'a, R, W> {
    reader: &'a mut FrameReader<R>,
    write: &'a mut W,
    step_timeout: Duration,
}

impl<R: AsyncRead + Unpin, W: AsyncWrite + Unpin> Connection<'_, R, W> {
    async fn receive(&mut self, expected: &str) -> Result<PeerBody, Ended> {
        match timeout(self.step_timeout, self.reader.next()).await {
            Ok(Ok(frame)) => match frame.body {
                PeerBody::Goodbye(reason) => Err(Ended::Refused(format!("it says: {reason}"))),
                body => Ok(body),
            },
            Ok(Err(e)) => Err(Ended::Failed(e.to_string())),
            Err(_) => Err(Ended::Failed(format!("no {expected} in time"))),
        }
    }

    async fn send_body(&mut self, body: PeerBody) -> Result<(), Ended> {
        let encoded = encode(&PeerFrame { id: ONE_WAY, body }).map_err(|e| Ended::Failed(e.to_string()))?;
        self.send(encoded).await
    }

    async fn send(&mut self, encoded: Encoded) -> Result<(), Ended> {
        let mut out = BytesMut::new();
        match encoded {
            Encoded::Whole(bytes) => out.extend_from_slice(&bytes),
            Encoded::Bulk(mut rest) => {
                while !rest.is_empty() {
                    next_piece(&mut rest, &mut out);
                }
            }
        }
        match timeout(self.step_timeout, send(self.write, &out)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(e)) => Err(Ended::Failed(e.to_string())),
            Err(_) => Err(Ended::Failed("the peer is not reading".to_owned())),
        }
    }

    /// Sends the reason for closing, on a best-effort basis.
    async fn refuse(&mut self, reason: &str) -> Ended {
        let _ = self.send_body(PeerBody::Goodbye(reason.to_owned())).await;
        Ended::Refused(reason.to_owned())
    }
}

/// TLS keeps what it cannot write at once until a flush.
pub(super) async fn send<W: AsyncWrite + Unpin>(io: &mut W, bytes: &[u8]) -> std::io::Result<()> {
    io.write_all(bytes).await?;
    io.flush().await
}
