//! Compares clients that are never idle during a handover with a control server. When the old proxy closes them, exactly the
//! requests that it has answered must have run.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use anyhow::{Result, ensure};
use integration::harness::resp::{Client, Value, encode};
use simulator::rng::Rng;

use crate::group::with_servers;
use crate::proxy_moves::start_proxy;
use crate::{TIMEOUT, wait, words};

const CLIENTS: usize = 8;
/// `@` stands for the client's number.
const BATCHES: [&str; 4] = [
    "INCR @n",
    "INCR @n, RPUSH @list a b, LPOP @list",
    "MULTI, INCR @n, RPUSH @list c, EXEC",
    "RPUSH @list d, BLPOP @list 0, BLPOP @none 0.05, INCR @n",
];

/// Sends batches until the connection is closed. Returns the answered requests with their replies.
fn converse(port: u16, number: usize, started: &AtomicUsize) -> Result<Vec<(String, Value)>> {
    let (mut client, mut rng) = (Client::connect(port, TIMEOUT)?, Rng::new(number as u64));
    let mut answered = Vec::new();
    loop {
        let batch = rng.pick(&BATCHES).replace('@', &number.to_string());
        let requests: Vec<_> = batch.split(", ").map(|line| encode(&words(line))).collect();
        if client.send_raw(&requests.concat()).is_err() {
            return Ok(answered);
        }
        for line in batch.split(", ") {
            let Ok(reply) = client.read() else {
                return Ok(answered);
            };
            answered.push((line.to_owned(), reply));
            started.fetch_add(usize::from(answered.len() == 10), SeqCst);
        }
    }
}

#[test]
fn busy_clients_get_the_reply_to_every_request_that_has_run() {
    for durability in ["async", "sync"] {
        with_servers(|group| {
            let control = super::prepare_servers(group)?;
            group.start_sentinels(durability)?;
            group.await_ready()?;
            let mut proxy = start_proxy(group, "--handover socket --grace 1")?;
            group.delay.client_replies_ms.store(50, SeqCst);
            let (port, started) = (proxy.port(), &AtomicUsize::new(0));
            let conversations = std::thread::scope(|scope| {
                let clients: Vec<_> = (0..CLIENTS)
                    .map(|number| scope.spawn(move || converse(port, number, started)))
                    .collect();
                let is_busy = wait("all clients are busy", || {
                    ensure!(started.load(SeqCst) == CLIENTS);
                    Ok(())
                });
                ensure!(proxy.start_successor()?.wait_exit(TIMEOUT)?.success());
                is_busy?;
                clients
                    .into_iter()
                    .map(|client| client.join().unwrap())
                    .collect::<Result<Vec<_>>>()
            })?;
            let (mut direct, mut proxied) = (control.client()?, proxy.session()?);
            for (number, answered) in conversations.iter().enumerate() {
                for (line, reply) in answered {
                    let expected = direct.command(&words(line))?;
                    ensure!(*reply == expected, "{line}: {reply} instead of {expected}");
                }
                for line in [format!("GET {number}n"), format!("LRANGE {number}list 0 -1")] {
                    let (found, expected) = (proxied.command(&words(&line))?, direct.command(&words(&line))?);
                    ensure!(found == expected, "{line}: {found} instead of {expected}");
                }
            }
            Ok(())
        });
    }
}
