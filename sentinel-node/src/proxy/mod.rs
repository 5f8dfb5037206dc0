//! `sentinel-node proxy`: one address that leads to the master.
//!
//! `discovery` follows the sentinels. `master` keeps one control connection to the master that they name, and offers a
//! session while it is usable. `client` ties each client to a session, and copies bytes both ways without parsing them.
//! Under `durability sync`, bytes from the server first wait for a barrier on the control connection.

mod client;
mod discovery;
mod master;
mod options;
mod status;
mod upstream;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use crate::clients::{OpenFiles, raise_open_files};
use crate::clock::SystemClock;
use crate::file::Config;
use crate::service::signals::stop_on_signals;

use client::Front;
pub(crate) use options::ProxyArgs;

const BACKLOG: u32 = 4096;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Runs until SIGTERM or SIGINT.
pub(crate) fn run(args: &ProxyArgs) -> anyhow::Result<()> {
    crate::log::init(&Config::new(), SystemClock::start())
        .map_err(|error| anyhow::anyhow!("cannot start the log: {error}"))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let result = runtime.block_on(serve(args));
    runtime.shutdown_background();
    crate::log::flush();
    result
}

async fn serve(args: &ProxyArgs) -> anyhow::Result<()> {
    let stop = CancellationToken::new();
    stop_on_signals(&stop)?;
    let (tls, servers, sentinels) = args.links(&stop)?;
    let listener = listen(&args.listen).await.with_context(|| {
        format!(
            "cannot listen on {}; choose a free address of this host",
            args.listen
        )
    })?;
    let (routes, route) = watch::channel(None);
    let (offer, sessions) = watch::channel(Err("no sentinel has named the master yet".to_owned()));
    if let Some(address) = &args.http {
        let listener = listen(address)
            .await
            .with_context(|| format!("cannot listen on {address}; change --http"))?;
        status::serve(listener, sessions.clone(), stop.clone())?;
    }
    for address in &args.sentinel {
        tokio::spawn(discovery::follow(
            sentinels.clone(),
            address.to_string(),
            args.master.clone(),
            routes.clone(),
        ));
    }
    let is_exposed = !listener.local_addr()?.ip().is_loopback();
    tokio::spawn(
        master::Keeper {
            servers: servers.clone(),
            route,
            offer,
            is_exposed,
            require_sync: args.require_sync,
        }
        .run(),
    );

    let limit = connection_limit(args.max_connections)?;
    let slots = Arc::new(Semaphore::new(limit as usize));
    let front = Arc::new(Front {
        tls,
        servers,
        sessions,
        hold: Duration::from_secs(args.hold.into()),
    });
    tracing::info!("Proxy for {} listening on {}", args.master, args.listen);
    stop.run_until_cancelled(accept(listener, &front, &slots)).await;
    if tokio::time::timeout(Duration::from_secs(args.grace.into()), slots.acquire_many(limit))
        .await
        .is_err()
    {
        tracing::info!("Closing the remaining clients");
    }
    Ok(())
}

async fn listen(address: &str) -> anyhow::Result<TcpListener> {
    let address = tokio::net::lookup_host(address)
        .await?
        .next()
        .context("the name has no address")?;
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket.listen(BACKLOG)?)
}

/// Each client takes two descriptors.
fn connection_limit(wanted: u32) -> anyhow::Result<u32> {
    match raise_open_files(wanted * 2, 0) {
        OpenFiles::Enough | OpenFiles::Raised(_) => Ok(wanted),
        OpenFiles::Fewer(descriptors, _) => {
            tracing::warn!(
                "The open file limit allows only {} clients. Raise it with 'ulimit -n' or LimitNOFILE",
                descriptors / 2
            );
            Ok(descriptors / 2)
        }
        OpenFiles::TooFew(why) => bail!(why),
    }
}

async fn accept(listener: TcpListener, front: &Arc<Front>, slots: &Arc<Semaphore>) {
    loop {
        match (listener.accept().await, Arc::clone(slots).try_acquire_owned()) {
            (Ok((stream, _)), Ok(slot)) => drop(tokio::spawn(Arc::clone(front).serve(stream, slot))),
            (Ok(_), Err(_)) => status::dropped("limit"),
            (Err(error), _) => {
                tracing::warn!("Cannot accept a client: {error}");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
