//! A minimal HTTP client for the admin API.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result};

use super::cli::TOKEN;

const TIMEOUT: Duration = Duration::from_secs(3);

/// Status and body of `GET path` from a port of 127.0.0.1.
pub fn get(port: u16, path: &str) -> Result<(u16, String)> {
    let (head, body) = get_with_headers(port, path)?;
    let status = head
        .split(' ')
        .nth(1)
        .and_then(|code| code.parse().ok())
        .context("no HTTP status")?;
    Ok((status, body))
}

/// Returns the response's headers and body.
pub fn get_with_headers(port: u16, path: &str) -> Result<(String, String)> {
    exchange(port, &format!("GET {path}"), "\r\n", TIMEOUT).map(as_text)
}

/// Posts `body` with the tests' admin token, and returns the response's headers and body.
pub fn post(port: u16, path: &str, body: &str) -> Result<(String, String)> {
    send(port, &format!("POST {path}"), "", body, TIMEOUT).map(as_text)
}

/// Sends any request with the tests' admin token. Each line of `headers` has its line ending.
pub fn send(
    port: u16,
    method_and_path: &str,
    headers: &str,
    body: &str,
    timeout: Duration,
) -> Result<(String, Vec<u8>)> {
    let length = body.len();
    let rest = format!("{headers}Authorization: Bearer {TOKEN}\r\nContent-Length: {length}\r\n\r\n{body}");
    exchange(port, method_and_path, &rest, timeout)
}

fn as_text((head, body): (String, Vec<u8>)) -> (String, String) {
    (head, String::from_utf8_lossy(&body).into_owned())
}

/// `rest` holds any further headers, the empty line and the body.
fn exchange(port: u16, method_and_path: &str, rest: &str, timeout: Duration) -> Result<(String, Vec<u8>)> {
    let mut stream = TcpStream::connect_timeout(&SocketAddr::from(([127, 0, 0, 1], port)), timeout)
        .with_context(|| format!("cannot connect to the admin port {port}"))?;
    stream.set_read_timeout(Some(timeout)).context("timeout")?;
    let request =
        format!("{method_and_path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nConnection: close\r\n{rest}");
    stream.write_all(request.as_bytes()).context("cannot write")?;
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).context("cannot read")?;
    let end = bytes.windows(4).position(|window| window == b"\r\n\r\n");
    let head: Vec<u8> = bytes
        .drain(..end.context("no end of the HTTP header")? + 4)
        .collect();
    Ok((String::from_utf8_lossy(&head).trim_end().to_owned(), bytes))
}

/// The JSON document at `path`.
pub fn get_json(port: u16, path: &str) -> Result<serde_json::Value> {
    let (status, body) = get(port, path)?;
    anyhow::ensure!(status == 200, "GET {path} was answered {status}: {body}");
    serde_json::from_str(&body).with_context(|| format!("GET {path} is not JSON: {body}"))
}
