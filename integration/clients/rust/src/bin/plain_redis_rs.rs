//! Drives the `redis` crate's plain client, and reconnects after each error. The only address in `sentinels` is a proxy.

use std::time::Duration;

use client_drivers::{Settings, error, write};
use redis::{Client, Connection, RedisResult};

fn add(client: &Client, open: Option<Connection>, key: &str, n: u64) -> RedisResult<Connection> {
    let mut connection = open.map_or_else(|| client.get_connection(), Ok)?;
    redis::cmd("SADD").arg(key).arg(n).exec(&mut connection)?;
    write(n);
    Ok(connection)
}

fn main() -> RedisResult<()> {
    let settings = Settings::read();
    let client = Client::open(settings.sentinels[0].clone())?;
    let mut open = None;
    for n in 1.. {
        open = add(&client, open, &settings.key, n)
            .map_err(|why| error("write", why))
            .ok();
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}
