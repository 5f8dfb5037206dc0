//! Opens a connection to a Redis server: TCP, TLS if configured, `AUTH` and `CLIENT SETNAME`.

use std::io;
use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, RedisConnectionInfo};
use sentinel_core::observe::monitor::{HandshakeStep, LinkFailure};
use sentinel_proto::resp::Frame;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

use super::channel::{Channel, Relay, send};
use super::link::LinkSettings;
use super::local_errors;
use super::pipeline::{Failure, PipelinedConnection};
use super::recheck::Prefetched;
use super::reply;
use crate::clock::Moment;
use crate::deadlines::STEP;
use crate::net::stream::Stream;

/// An established connection and the task that drives it; the task ends when the connection does.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) commands: Channel,
    owner: Owner,
    pub(super) peer_ip: Option<std::net::IpAddr>,
    /// The `INFO` that was prefetched for a command that clients will wait for.
    pub(super) prefetched: Option<Prefetched>,
}

#[derive(Debug)]
enum Owner {
    /// The task that drives a connection of our own.
    Driver(JoinHandle<()>),
    /// The probe's connection is borrowed until this time. Trying to connect before each command could delay a promotion by seconds.
    Probe(Moment),
}

impl Connection {
    pub(super) fn is_closed(&self) -> bool {
        match &self.owner {
            Owner::Driver(driver) => driver.is_finished(),
            Owner::Probe(until) => !until.is_future(),
        }
    }

    pub(super) fn is_borrowed(&self) -> bool {
        matches!(self.owner, Owner::Probe(_))
    }

    /// The probe's connection, if it answers within `limit`.
    pub(super) async fn borrow(relay: &Relay, settings: &LinkSettings, limit: Duration) -> Option<Self> {
        let mut commands = Channel::Probe {
            relay: relay.clone(),
            generation: None,
        };
        let mut ping = redis::pipe();
        ping.cmd(settings.name("PING"));
        tokio::time::timeout(limit, send(&mut commands, &ping))
            .await
            .ok()?
            .ok()?;
        Some(Self {
            commands,
            owner: Owner::Probe(Moment::now().plus(STEP)),
            peer_ip: None,
            prefetched: None,
        })
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Owner::Driver(driver) = &self.owner {
            driver.abort();
        }
    }
}

/// Like [`connect_pipelined`], for use with the `redis` crate.
pub(super) async fn connect(
    settings: &LinkSettings,
    purpose: &str,
    limit: Duration,
) -> Result<Connection, Failure> {
    let (connection, _) = connect_pipelined(settings, purpose, limit).await?;
    let peer_ip = connection.peer_ip();
    // With these settings, the `redis` crate sends nothing of its own.
    let info = RedisConnectionInfo::default().set_skip_set_lib_name();
    let config = AsyncConnectionConfig::new().set_response_timeout(None);
    let (commands, driver) = MultiplexedConnection::new_with_config(&info, connection.into_stream(), config)
        .await
        .map_err(|error| (LinkFailure::Closed, error.to_string()))?;
    Ok(Connection {
        commands: Channel::Own(commands),
        owner: Owner::Driver(tokio::spawn(driver)),
        peer_ip,
        prefetched: None,
    })
}

/// A connection that bypasses the `redis` crate.
pub(super) type Connected = (PipelinedConnection, LoggedIn);

/// How a server came to accept a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LoggedIn {
    /// With the cluster's login, which may be none.
    AsConfigured,
    /// Without a password, after this `AUTH` error.
    Anonymously(String),
    /// With the login in this sentinel's file.
    WithFallback,
}

/// Connects within `limit`, then authenticates and names the connection within `reply_timeout`. `purpose` ends the name.
pub(super) async fn connect_pipelined(
    settings: &LinkSettings,
    purpose: &str,
    limit: Duration,
) -> Result<Connected, Failure> {
    let stream = dial(settings, limit).await?;
    let prepare = async {
        let stream = secure(settings, stream).await?;
        handshake(settings, purpose, PipelinedConnection::new(stream)).await
    };
    tokio::time::timeout(settings.reply_timeout, prepare)
        .await
        .map_err(|_| (LinkFailure::HandshakeTimeout, "handshake timed out".to_owned()))?
}

async fn dial(settings: &LinkSettings, limit: Duration) -> Result<TcpStream, Failure> {
    let dial = settings
        .outgoing
        .tcp_within(&settings.address.host, settings.address.port, limit);
    let stream = dial.await.map_err(|error| not_connected(&error))?;
    // Without it a probe could wait for the server's delayed acknowledgement; failing to set it is no reason to give up.
    let _ = stream.set_nodelay(true);
    Ok(stream)
}

async fn secure(settings: &LinkSettings, stream: TcpStream) -> Result<Stream, Failure> {
    let secured = settings.outgoing.secure(stream, &settings.address.host).await;
    secured.map_err(|error| (LinkFailure::Protocol, error.to_string()))
}

/// Logs in, with the fallback if the server rejects the cluster's login.
async fn handshake(
    settings: &LinkSettings,
    purpose: &str,
    mut connection: PipelinedConnection,
) -> Result<Connected, Failure> {
    let first = log_in(
        settings,
        (&settings.user, &settings.password),
        purpose,
        &mut connection,
    )
    .await;
    if matches!(first, Ok(Some(_)) | Err((LinkFailure::Auth, _)))
        && let Some((user, password)) = settings.fallback()
        && log_in(settings, (&user, &password), purpose, &mut connection).await == Ok(None)
    {
        return Ok((connection, LoggedIn::WithFallback));
    }
    Ok((
        connection,
        first?.map_or(LoggedIn::AsConfigured, LoggedIn::Anonymously),
    ))
}

/// Authenticates and names the connection, and returns the `AUTH` error if the server is usable despite one. [`HandshakeStep`]
/// decides which errors are fatal.
async fn log_in(
    settings: &LinkSettings,
    (user, password): (&Option<String>, &Option<String>),
    purpose: &str,
    connection: &mut PipelinedConnection,
) -> Result<Option<String>, Failure> {
    let mut refused = None;
    if let Some(password) = password {
        let auth = settings.name("AUTH");
        let mut words = vec![auth];
        words.extend(user.as_deref());
        words.push(password);
        let mut answer = connection.ask(&words).await?;
        if user.is_some() && has_no_users(answer.as_error().unwrap_or_default()) {
            answer = connection.ask(&[auth, password]).await?;
        }
        refused = reply::frame_error(&answer);
        match &refused {
            None if answer != Frame::OK => {
                return Err((LinkFailure::Protocol, "AUTH was not answered with OK".to_owned()));
            }
            Some(error)
                if HandshakeStep::Auth
                    .failure(error.split(' ').next(), error)
                    .is_some() =>
            {
                return Err((LinkFailure::Protocol, error.clone()));
            }
            _ => {}
        }
    }
    let name = format!("sentinel-{}-{purpose}", settings.short_id);
    let answer = connection
        .ask(&[settings.name("CLIENT"), "SETNAME", &name])
        .await?;
    let Some(error) = reply::frame_error(&answer) else {
        return Ok(refused);
    };
    match HandshakeStep::Name.failure(error.split(' ').next(), &error) {
        Some(LinkFailure::Auth) => Err((LinkFailure::Auth, refused.unwrap_or(error))),
        Some(failure) => Err((failure, error)),
        None => Ok(refused),
    }
}

/// Redis before version 6 has no ACL users.
fn has_no_users(error: &str) -> bool {
    error.contains("wrong number of arguments for 'auth' command")
}

fn not_connected(error: &io::Error) -> Failure {
    if let Some(remedy) = local_errors::remedy(error) {
        return (LinkFailure::OurFault, format!("{error}: {remedy}"));
    }
    let failure = match error.kind() {
        io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionReset => LinkFailure::Refused,
        io::ErrorKind::TimedOut => return (LinkFailure::ConnectTimeout, "connect timed out".to_owned()),
        _ => LinkFailure::Unreachable,
    };
    (failure, error.to_string())
}
