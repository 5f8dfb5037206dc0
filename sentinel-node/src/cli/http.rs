//! Implements the CLI's HTTP client for the admin port, which the global options configure.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::sleep;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use super::target::Target;
use crate::admin::model::Problem;
use crate::config::os_text;
use crate::deadlines::{CONNECT, HTTP_CONNECTION, REQUEST};
use crate::net::dial::connect_any;
use crate::net::stream::Stream;
use crate::tls;

const MAX_REPLY_BYTES: usize = 64 * 1024 * 1024;

#[derive(Clone, clap::Args)]
#[command(next_help_heading = "Global options")]
pub(super) struct Client {
    /// Admin address of a sentinel, or an http:// or https:// URL, whose default ports are 80 and 443. Of several, separated
    /// by commas, the first that answers with a majority is used
    #[arg(
        long,
        global = true,
        value_name = "HOST:PORT",
        env = "SENTINEL_ADMIN_ADDRESS",
        default_value = "127.0.0.1:27379",
        value_delimiter = ','
    )]
    pub(super) admin: Vec<String>,
    /// Admin token. Prefer the environment variable: other users can see arguments
    #[arg(long, global = true, env = "SENTINEL_ADMIN_TOKEN", hide_env_values = true)]
    pub(super) token: Option<String>,
    /// File whose first line is the admin token. It takes precedence over --token
    #[arg(long, global = true, value_name = "FILE", env = "SENTINEL_ADMIN_TOKEN_FILE")]
    token_file: Option<PathBuf>,
    /// Print JSON instead of text
    #[arg(long, global = true)]
    pub(super) json: bool,
    /// Connect to the admin port with TLS, trusting the CA file in SENTINEL_ADMIN_CACERT
    #[arg(long, global = true)]
    pub(super) tls: bool,
    /// Connect to the admin port with TLS, trusting this CA file
    #[arg(long, global = true, value_name = "FILE")]
    pub(super) cacert: Option<PathBuf>,
}

/// The end of a query that skips the check of a login.
pub(super) fn force_parameter(force: bool) -> &'static str {
    if force { "&force=true" } else { "" }
}

impl Client {
    pub(super) fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, String> {
        self.request(Method::GET, path, "", REQUEST)
    }

    pub(super) fn get_bytes(&self, path: &str) -> Result<Bytes, String> {
        self.request_bytes(Method::GET, path, "", REQUEST)
    }

    pub(super) fn post<T: DeserializeOwned>(&self, path: &str) -> Result<T, String> {
        self.request(Method::POST, path, "", REQUEST)
    }

    pub(super) fn post_text<T: DeserializeOwned>(&self, path: &str, text: &str) -> Result<T, String> {
        self.request(Method::POST, path, text, HTTP_CONNECTION)
    }

    /// A POST that must be answered within `limit`.
    pub(super) fn post_within<T: DeserializeOwned>(&self, path: &str, limit: Duration) -> Result<T, String> {
        self.request(Method::POST, path, "", limit)
    }

    /// An admin address, and the CA file if the connection uses TLS.
    pub(super) fn target(&self, admin: &str) -> Result<(Target, Option<PathBuf>), String> {
        let mut address = Target::parse(admin.trim())?;
        let inline = address.ca.take();
        if !address.is_https && !self.tls && self.cacert.is_none() {
            return Ok((address, None));
        }
        let ca = self
            .cacert
            .clone()
            .or(inline)
            .or_else(|| std::env::var_os("SENTINEL_ADMIN_CACERT").map(PathBuf::from));
        let ca = ca.ok_or(
            "--tls needs the sentinel's tls-ca-cert-file: pass --cacert FILE or set SENTINEL_ADMIN_CACERT",
        )?;
        Ok((address, Some(ca)))
    }

    fn request<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: &str,
        limit: Duration,
    ) -> Result<T, String> {
        let body = self.request_bytes(method, path, body, limit)?;
        serde_json::from_slice(&body).map_err(|error| format!("{path}: unexpected JSON: {error}"))
    }

    fn request_bytes(
        &self,
        method: Method,
        path: &str,
        body: &str,
        limit: Duration,
    ) -> Result<Bytes, String> {
        let (head, body) = self.send_in_turn(&method, path, body, limit)?.into_parts();
        let status = head.status;
        if status != StatusCode::OK {
            return Err(match serde_json::from_slice::<Problem>(&body) {
                Ok(problem) => format!("{} ({})", problem.error, problem.remedy),
                Err(_) => format!("{path}: HTTP status {status}"),
            });
        }
        Ok(body)
    }

    /// Tries the sentinels, beginning with the last one that answered. A change is never sent twice.
    fn send_in_turn(
        &self,
        method: &Method,
        path: &str,
        body: &str,
        limit: Duration,
    ) -> Result<Response<Bytes>, String> {
        static LAST_ANSWERED: AtomicUsize = AtomicUsize::new(0);
        let targets: Vec<_> = self
            .admin
            .iter()
            .map(|admin| self.target(admin))
            .collect::<Result<_, _>>()?;
        let order = targets
            .iter()
            .enumerate()
            .cycle()
            .skip(LAST_ANSWERED.load(Ordering::Relaxed));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| os_text(&error))?;
        let send = async {
            let (mut without_majority, mut errors) = (None, Vec::new());
            for (index, (target, ca)) in order.take(targets.len()) {
                // A stopped process still accepts connections, so only a reply shows that a sentinel runs.
                if targets.len() > 1 {
                    let probe = self.build(target, &Method::GET, "/healthz", "")?;
                    if let Err(error) = send_to_any(target, ca.clone(), &probe, CONNECT).await {
                        errors.push(error);
                        continue;
                    }
                }
                let request = self.build(target, method, path, body)?;
                let reply = send_to_any(target, ca.clone(), &request, limit).await?;
                if !lacks_majority(&reply) {
                    LAST_ANSWERED.store(index, Ordering::Relaxed);
                    return Ok(reply);
                }
                without_majority.get_or_insert(reply);
            }
            without_majority.ok_or_else(|| errors.join("\n"))
        };
        let answer = runtime.block_on(send);
        // A name lookup cannot be cancelled, and must not outlast the limit.
        runtime.shutdown_background();
        answer
    }

    fn build(
        &self,
        target: &Target,
        method: &Method,
        path: &str,
        body: &str,
    ) -> Result<Request<Full<Bytes>>, String> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", target.prefix))
            .header(HOST, &target.authority)
            .header(CONTENT_TYPE, "text/plain");
        let from_file = self
            .token_file
            .as_deref()
            .map(crate::config::read_password)
            .transpose()?;
        if let Some(token) = from_file.as_ref().or(self.token.as_ref()) {
            if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err("the token contains spaces or non-ASCII characters: copy it again".to_owned());
            }
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        request
            .body(Full::from(body.to_owned()))
            .map_err(|error| format!("cannot send this request: {error}"))
    }
}

/// A change that was answered with 503 was not applied.
fn lacks_majority(reply: &Response<Bytes>) -> bool {
    reply.status() == StatusCode::SERVICE_UNAVAILABLE
        || reply.headers().contains_key(crate::admin::NO_MAJORITY_HEADER)
}

/// Tries each address of the target's host until a sentinel with a majority answers. If none does, returns the first answer.
async fn send_to_any(
    target: &Target,
    ca: Option<PathBuf>,
    request: &Request<Full<Bytes>>,
    limit: Duration,
) -> Result<Response<Bytes>, String> {
    let (address, mut deadline) = (&target.address, pin!(sleep(limit)));
    let is_change = request.method() == Method::POST;
    let caveat = if is_change {
        " The change may have been applied: check with 'sentinelctl audit'."
    } else {
        ""
    };
    let unreachable = |error: std::io::Error| {
        format!(
            "cannot connect to the sentinel at {address}: {}. Check that it is running, and pass its admin port (port + 1000 by default) with --admin HOST:PORT",
            os_text(&error)
        )
    };
    let mut untried: Vec<SocketAddr> = tokio::select! {
        found = lookup_host(address) => found.map_err(unreachable)?.collect(),
        () = &mut deadline => return Err(unreachable(std::io::ErrorKind::TimedOut.into())),
    };
    let mut first = None;
    loop {
        let connected = tokio::select! {
            connected = connect_any(&untried) => connected.and_then(|stream| Ok((stream.peer_addr()?, stream))),
            () = &mut deadline => Err(std::io::ErrorKind::TimedOut.into()),
        };
        let (peer, stream) = match connected {
            Ok(connected) => connected,
            Err(error) => return first.ok_or_else(|| unreachable(error)),
        };
        untried.retain(|other| *other != peer);
        let reply = tokio::select! {
            reply = exchange(stream, &target.host, ca.clone(), request.clone()) => reply,
            () = &mut deadline => Err("timed out".into()),
        };
        let reply = match reply {
            Ok(reply) => reply,
            Err(error) => return first.filter(|_| !is_change).ok_or_else(|| format!("no HTTP answer from {address}: {error}. Check that this is the admin port; with 'admin-tls yes' it needs --tls.{caveat}")),
        };
        if !lacks_majority(&reply) {
            return Ok(reply);
        }
        let earliest = first.take().unwrap_or(reply);
        if untried.is_empty() {
            return Ok(earliest);
        }
        first = Some(earliest);
    }
}

async fn exchange(
    stream: TcpStream,
    host: &str,
    ca: Option<PathBuf>,
    request: Request<Full<Bytes>>,
) -> Result<Response<Bytes>, axum::BoxError> {
    let stream = match ca {
        None => Stream::Tcp(stream),
        Some(ca) => {
            let connector = TlsConnector::from(tls::anonymous_client(&ca).map_err(|error| error.reason)?);
            // A host name is sent as SNI, by which a reverse proxy may route.
            let name = ServerName::try_from(host.to_owned()).unwrap_or(stream.peer_addr()?.ip().into());
            Stream::Tls(Box::new(connector.connect(name, stream).await?.into()))
        }
    };
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let (head, body) = sender.send_request(request).await?.into_parts();
    Ok(Response::from_parts(
        head,
        Limited::new(body, MAX_REPLY_BYTES).collect().await?.to_bytes(),
    ))
}

/// Encodes a path segment or a query value.
pub(super) fn url_encode(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}
