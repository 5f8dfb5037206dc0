//! Drives the `redis` crate through a proxy with pipelines, transactions, scripts and blocking pops, and checks every result.
//! It never reconnects.

use std::error::Error;
use std::time::Duration;

use client_drivers::{Settings, error, write};
use redis::{Client, Connection, RedisResult, TlsCertificates, cmd};

fn connect(settings: &Settings) -> RedisResult<Connection> {
    let ((host, port), (user, password)) = (&settings.sentinels[0], settings.server.clone());
    let scheme = if settings.ca.is_some() { "rediss" } else { "redis" };
    // The key's last character selects the RESP version.
    let protocol = &settings.key[settings.key.len() - 1..];
    let (user, password) = (user.unwrap_or_default(), password.unwrap_or_default());
    let url = format!("{scheme}://{user}:{password}@{host}:{port}/1?protocol={protocol}");
    let client = match settings.ca.clone() {
        Some(ca) => Client::build_with_tls(url, TlsCertificates { client_tls: None, root_cert: Some(ca) })?,
        None => Client::open(url)?,
    };
    client.get_connection()
}

fn produce(settings: &Settings) -> Result<(), Box<dyn Error>> {
    let (connection, key) = (&mut connect(settings)?, &settings.key);
    let sha: String = cmd("SCRIPT").arg("LOAD").arg("return redis.call('INCR', KEYS[1])").query(connection)?;
    let mut batch = redis::pipe();
    batch.incr(key, 1).cmd("EVALSHA").arg(sha).arg(1).arg(key);
    for n in 0u64.. {
        let mut results: Vec<u64> = vec![cmd("INCR").arg(key).query(connection)?];
        results.extend(batch.query::<Vec<u64>>(connection)?);
        results.extend(batch.clone().atomic().query::<Vec<u64>>(connection)?);
        // Each round increments five times: once alone, twice in a pipeline and twice in a transaction.
        if !results.iter().copied().eq(5 * n + 1..5 * n + 6) {
            return Err(format!("round {n} received {results:?}").into());
        }
        cmd("RPUSH").arg(format!("{key}:jobs")).arg(n).exec(connection)?;
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

fn consume(settings: &Settings) -> Result<(), Box<dyn Error>> {
    let connection = &mut connect(settings)?;
    for n in 0u64.. {
        let (_, popped): (String, u64) = cmd("BLPOP").arg(format!("{}:jobs", settings.key)).arg(0).query(connection)?;
        if popped != n {
            return Err(format!("expected {n}, but received {popped}").into());
        }
        write(n);
    }
    Ok(())
}

fn main() {
    let settings = &Settings::read();
    std::thread::scope(|scope| {
        scope.spawn(|| produce(settings).map_err(|why| error("produce", why)));
        scope.spawn(|| consume(settings).map_err(|why| error("consume", why)));
    });
}
