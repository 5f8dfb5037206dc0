//! `sentinel-node proxy`: one address that leads to the master.
//!
//! `discovery` follows the sentinels. `master` keeps one control connection to the master that they name, and offers a
//! session while it is usable. `client` ties each client to a session, and `relay` carries its bytes by the rules of
//! [`sentinel_core::proxy`]. Under `durability sync`, replies first wait for a barrier on the control connection. `hold` stops
//! the clients for a planned failover. Everything runs on one thread.

mod client;
mod control;
mod discovery;
mod handshakes;
mod hold;
mod master;
mod options;
mod relay;
mod status;
mod upstream;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::{Semaphore, watch};
use tokio::task::{LocalSet, spawn_local};
use tokio_util::sync::CancellationToken;

use crate::clients::{OpenFiles, raise_open_files};
use crate::clock::{Moment, SystemClock};
use crate::file::Config;
use crate::service::signals::stop_on_signals;

use client::Front;
use hold::Holder;
use master::Keeper;
pub(crate) use options::ProxyArgs;

const BACKLOG: u32 = 4096;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// So many clients beyond the limit are being answered at a time. Further ones are closed without an answer.
const REFUSALS: usize = 64;
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Runs until SIGTERM or SIGINT.
pub(crate) fn run(args: &ProxyArgs) -> anyhow::Result<()> {
    crate::log::init(&Config::new(), SystemClock::start())
        .map_err(|error| anyhow::anyhow!("cannot start the log: {error}"))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let result = LocalSet::new().block_on(&runtime, serve(args));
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
    let front = Rc::new(Front {
        tls,
        servers: servers.clone(),
        handshakes: args.tls_servers.then(Rc::default),
        sessions,
        hold: Duration::from_secs(args.hold.into()),
        closes_on_switch: args.close_on_switch,
        gate: Rc::default(),
        memory: Rc::default(),
        clock: SystemClock::start(),
    });
    follow_sentinels(args, &sentinels, &routes, &front);
    let keeper = Keeper {
        servers,
        route,
        offer,
        is_exposed: !listener.local_addr()?.ip().is_loopback(),
        require_sync: args.require_sync,
        memory: Rc::clone(&front.memory),
        has_warned: Default::default(),
    };
    spawn_local(keeper.run());

    let limit = connection_limit(args.max_connections)?;
    let slots = Arc::new(Semaphore::new(limit as usize));
    tracing::info!("Proxy for {} listening on {}", args.master, args.listen);
    stop.run_until_cancelled(accept(listener, &front, &slots)).await;
    front.gate.stop();
    if tokio::time::timeout(Duration::from_secs(args.grace.into()), slots.acquire_many(limit))
        .await
        .is_err()
    {
        tracing::info!("Closing the remaining clients");
    }
    Ok(())
}

fn follow_sentinels(
    args: &ProxyArgs,
    sentinels: &upstream::Upstream,
    routes: &watch::Sender<Option<sentinel_core::route::Route>>,
    front: &Front,
) {
    let holder = Rc::new(Holder {
        sentinels: sentinels.clone(),
        master: args.master.clone(),
        routes: routes.subscribe(),
        gate: Rc::clone(&front.gate),
        has_warned: Default::default(),
    });
    for address in &args.sentinel {
        spawn_local(discovery::follow(
            sentinels.clone(),
            address.to_string(),
            args.master.clone(),
            routes.clone(),
        ));
        if !args.close_on_switch {
            spawn_local(Rc::clone(&holder).follow(address.to_string()));
        }
    }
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

async fn accept(listener: TcpListener, front: &Rc<Front>, slots: &Arc<Semaphore>) {
    let (refusals, mut warned) = (Arc::new(Semaphore::new(REFUSALS)), None::<Moment>);
    loop {
        match (listener.accept().await, Arc::clone(slots).try_acquire_owned()) {
            (Ok((stream, _)), Ok(slot)) => drop(spawn_local(Rc::clone(front).serve(stream, slot))),
            (Ok((stream, _)), Err(_)) => {
                status::dropped("limit");
                if warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
                    warned = Some(Moment::now());
                    tracing::warn!(
                        "Refusing clients: the connection limit is reached. Raise --max-connections, or run more proxies"
                    );
                }
                if let Ok(slot) = Arc::clone(&refusals).try_acquire_owned() {
                    spawn_local(Rc::clone(front).refuse(stream, slot));
                }
            }
            (Err(error), _) => {
                tracing::warn!("Cannot accept a client: {error}");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
