//! Requests to the admin server: HTTP/1.1, one a connection, in TLS if its address says so (see [`super::address`]).

use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, TcpStream, ToSocketAddrs as _};
use std::path::Path;
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio_rustls::rustls::{ClientConnection, StreamOwned};

use crate::admin::model::Problem;
use crate::file::os_text;
use crate::tls;

use super::address::{Address, CA_VARIABLE};
use super::args::Token;

/// Where the token is looked for when it is no argument.
const TOKEN_VARIABLE: &str = "SENTINEL_ADMIN_TOKEN";

const CONNECT_DEADLINE: Duration = Duration::from_secs(2);
/// A check waits for servers and sentinels that do not answer.
const READ_DEADLINE: Duration = Duration::from_secs(10);
/// A group of thousands of masters stays far below.
const MAX_REPLY_BYTES: u64 = 64 * 1024 * 1024;

/// The JSON at `path`.
///
/// # Errors
/// Text for the user.
pub(super) fn get<T: DeserializeOwned>(admin: &str, path: &str) -> Result<T, String> {
    get_as(admin, path, token_of_environment().as_ref())
}

/// The same, for whoever has this token.
///
/// # Errors
/// Text for the user.
pub(super) fn get_as<T: DeserializeOwned>(
    admin: &str,
    path: &str,
    token: Option<&Token>,
) -> Result<T, String> {
    let headers = authorization(token.map(Token::secret))?;
    json(path, fetch(admin, &request("GET", admin, path, &headers))?)
}

/// The JSON that answers a change.
///
/// # Errors
/// Text for the user.
pub(super) fn post<T: DeserializeOwned>(admin: &str, path: &str, token: Option<&str>) -> Result<T, String> {
    let headers = format!("Content-Length: 0\r\n{}", authorization(token)?);
    json(path, fetch(admin, &request("POST", admin, path, &headers))?)
}

/// The same, with a text that the change is about.
///
/// # Errors
/// Text for the user.
pub(super) fn post_text<T: DeserializeOwned>(
    admin: &str,
    path: &str,
    token: Option<&str>,
    text: &str,
) -> Result<T, String> {
    let headers = format!(
        "Content-Type: text/plain\r\nContent-Length: {}\r\n{}",
        text.len(),
        authorization(token)?
    );
    let request = request("POST", admin, path, &headers) + text;
    json(path, fetch(admin, &request)?)
}

/// The token where others on this machine do not see it.
pub(super) fn token_of_environment() -> Option<Token> {
    std::env::var(TOKEN_VARIABLE).ok().map(Token::from)
}

fn authorization(token: Option<&str>) -> Result<String, String> {
    match token {
        None => Ok(String::new()),
        Some(token) if token.bytes().all(|byte| byte.is_ascii_graphic()) => {
            Ok(format!("Authorization: Bearer {token}\r\n"))
        }
        Some(_) => Err("the token has blanks, or characters that HTTP cannot carry".to_owned()),
    }
}

fn request(method: &str, admin: &str, path: &str, headers: &str) -> String {
    let host = Address::read(admin).host_port;
    format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\r\n")
}

fn json<T: DeserializeOwned>(path: &str, (status, body): (u16, Vec<u8>)) -> Result<T, String> {
    if status != 200 {
        return Err(match serde_json::from_slice::<Problem>(&body) {
            Ok(problem) => format!("{}: {} ({})", path, problem.error, problem.remedy),
            Err(_) => format!("{path}: HTTP status {status}"),
        });
    }
    serde_json::from_slice(&body).map_err(|error| format!("{path}: not the expected JSON: {error}"))
}

fn fetch(admin: &str, request: &str) -> Result<(u16, Vec<u8>), String> {
    let Address { host_port, tls } = Address::read(admin);
    let admin = host_port.as_str();
    let failed = |error: &std::io::Error| {
        format!(
            "cannot ask the sentinel at {admin}: {} (is it running? its admin-port is port + 1000 unless set; use \
             --admin host:port)",
            os_text(error)
        )
    };
    let mut connected = Err(format!("'{admin}' is not a host:port"));
    for address in admin.to_socket_addrs().map_err(|error| failed(&error))? {
        connected = connected.or_else(|_| {
            let stream = TcpStream::connect_timeout(&address, CONNECT_DEADLINE);
            stream
                .map(|stream| (address, stream))
                .map_err(|error| failed(&error))
        });
    }
    let (address, stream) = connected?;
    let timeout = stream.set_read_timeout(Some(READ_DEADLINE));
    timeout.map_err(|error| failed(&error))?;
    let reply = match tls {
        None => exchange(stream, request),
        Some(ca_file) => exchange(secured(stream, address.ip(), ca_file.as_deref())?, request),
    };
    let reply = reply.map_err(|error| {
        format!(
            "no answer from the sentinel at {admin}: {} (what was asked for may have been done: look with \
             'sentinel-node members')",
            os_text(&error)
        )
    })?;
    split(&reply).ok_or_else(|| {
        format!("{admin} does not answer in HTTP: is it the admin port? With 'admin-tls yes' it needs --tls")
    })
}

fn exchange(mut stream: impl Read + Write, request: &str) -> std::io::Result<Vec<u8>> {
    let mut reply = Vec::new();
    stream.write_all(request.as_bytes())?;
    match stream.take(MAX_REPLY_BYTES).read_to_end(&mut reply) {
        // The end of TLS need not be said; whether the answer is whole shows when it is read.
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(reply),
        read => read.map(|_| reply),
    }
}

/// Only that a trusted CA has issued the certificate counts, as on all links of sentinels.
fn secured(
    stream: TcpStream,
    ip: IpAddr,
    ca_file: Option<&Path>,
) -> Result<StreamOwned<ClientConnection, TcpStream>, String> {
    let ca_file = ca_file.ok_or_else(|| {
        format!("--tls needs to know whom to trust: --cacert file, or {CA_VARIABLE} in the environment; it is the tls-ca-cert-file of the sentinel")
    })?;
    let rules = tls::asking(ca_file).map_err(|error| error.reason)?;
    let connection = ClientConnection::new(rules, ip.into()).map_err(|error| error.to_string())?;
    Ok(StreamOwned::new(connection, stream))
}

/// Status and body; bodies of the admin server are never chunked.
fn split(reply: &[u8]) -> Option<(u16, Vec<u8>)> {
    let end = reply.windows(4).position(|window| window == b"\r\n\r\n")?;
    let head = std::str::from_utf8(reply.get(..end)?).ok()?;
    let status = head.strip_prefix("HTTP/1.1 ")?.get(..3)?.parse().ok()?;
    Some((status, reply.get(end.checked_add(4)?..)?.to_vec()))
}
