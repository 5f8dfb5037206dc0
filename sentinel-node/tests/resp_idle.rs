//! Tests the memory use of idle connections. It measures the process's resident size, so it needs its own test binary.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    unreachable_pub,
    dead_code,
    reason = "a test fails by panicking"
)]

#[path = "servers/server_support.rs"]
mod server_support;

use server_support::{Client, start};

#[tokio::test]
async fn idle_connections_hold_no_buffers() {
    let _ = sentinel_node::clients::raise_open_files(10_000, 0);
    let server = start(|_| {});
    let rss_kb = || -> u64 {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
        line.split_whitespace().nth(1).unwrap().parse().unwrap()
    };
    let before = rss_kb();
    let mut clients = Vec::new();
    for _ in 0..1500 {
        let mut client = Client::connect(&server).await;
        assert_eq!(client.text("PING").await, "PONG");
        clients.push(client);
    }
    let each = rss_kb().saturating_sub(before) / 1500;
    // This includes both ends of the connection. A 16 kB buffer on the server side alone would exceed it.
    assert!(each < 14, "{each} kB per connection");
    drop(clients);
}
