//! Implements `sentinel-node proxy`, which offers one fixed address for the master, and optionally one for the replicas.
//!
//! `discovery` follows the sentinels. `master` keeps one control connection to the master that they name, and offers a
//! session while it is usable. `client` ties each client to a session, and `relay` carries its bytes by the rules of
//! [`sentinel_core::proxy`]. Under `durability sync`, replies first wait for a barrier: a `WAIT` on the control connection that
//! confirms replication. `hold` pauses the clients for a planned failover. `replicas` does for the replicas what `discovery`
//! and `master` do for the master, and `pool` spreads clients over them. Everything runs on one thread.

mod client;
mod control;
mod cursor_tags;
mod detach;
mod discovery;
mod handover;
mod handshakes;
mod hold;
mod listeners;
mod master;
mod options;
mod pool;
mod relay;
mod replicas;
mod session;
mod status;
mod upstream;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use sentinel_core::deadlines::LONGEST_DRAIN_MS;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::task::{JoinSet, LocalSet, spawn_local};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::clients::{OpenFiles, raise_open_files};
use crate::clock::{Moment, SystemClock};
use crate::config::Config;
use crate::service::signals::stop_on_signals;

use client::Frontend;
use control::Servers;
use handover::Handover;
use hold::HoldPoller;
use listeners::{Listeners, register};
use master::MasterConnector;
pub(crate) use options::ProxyArgs;
use replicas::Replicas;

const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How many clients over the limit can be sent an error concurrently. Further clients are closed without a reply.
const MAX_REFUSALS: usize = 64;
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Runs until SIGTERM or SIGINT, or until another proxy takes over.
pub(crate) fn run(args: &ProxyArgs) -> anyhow::Result<()> {
    if args.detach && !detach::is_detached() {
        return detach::start();
    }
    detach::await_adoption();
    let inherited = listeners::from_systemd();
    crate::log::init(&Config::new(), SystemClock::start())
        .map_err(|error| anyhow::anyhow!("cannot start the log: {error}"))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let result = LocalSet::new().block_on(&runtime, serve(args, inherited));
    runtime.shutdown_background();
    crate::log::flush();
    result
}

async fn serve(args: &ProxyArgs, mut inherited: Vec<std::net::TcpListener>) -> anyhow::Result<()> {
    let (stop, replaced) = (CancellationToken::new(), CancellationToken::new());
    stop_on_signals(&stop)?;
    let (limit, mut handover) = (connection_limit(args.max_connections)?, None);
    if let Some(path) = &args.handover {
        let opened = Handover::open(path, &args.master, &mut inherited).await;
        handover = Some(opened.with_context(|| format!("cannot use --handover {}", path.display()))?);
    }
    let listeners = Listeners::open(args, inherited).await?;
    let front = start(args, listeners.is_exposed(), &stop)?;
    let pages = args
        .http
        .is_some()
        .then(|| status::routes(front.sessions.clone(), stop.clone()))
        .transpose()?;
    if let Some(handover) = &handover {
        let caught_up = stop.run_until_cancelled(handover.catch_up(&listeners, front.sessions.clone()));
        caught_up.await.context("stopped before taking over")??;
    }
    if let Some((socket, pages)) = listeners.http.as_ref().zip(pages) {
        tokio::spawn(crate::admin::serve_routes(
            register(socket)?,
            None,
            pages,
            replaced.clone(),
        ));
    }
    let (slots, mut accepting) = (Arc::new(Semaphore::new(limit as usize)), JoinSet::new());
    for (socket, is_reader) in [
        (Some(&listeners.master), false),
        (listeners.replicas.as_ref(), true),
    ] {
        if let Some(socket) = socket {
            accepting.spawn_local(accept(
                register(socket)?,
                is_reader,
                Rc::clone(&front),
                Arc::clone(&slots),
            ));
        }
    }
    tracing::info!("Proxy for {} listening on {}", args.master, args.listen);
    listeners.announce();
    detach::report_ready();
    if let Some(handover) = handover
        && stop
            .run_until_cancelled(handover.run(&listeners, &front.sessions))
            .await
            .is_some()
    {
        replaced.cancel();
        stop.cancel();
    }
    stop.cancelled().await;
    drop((accepting, listeners));
    let all_closed = || slots.acquire_many(limit);
    front.gate.stop();
    if timeout(Duration::from_secs(args.grace.into()), all_closed())
        .await
        .is_err()
    {
        tracing::info!("Closing the remaining clients once they have their replies");
        front.gate.close();
        let _ = timeout(Duration::from_millis(LONGEST_DRAIN_MS), all_closed()).await;
    }
    Ok(())
}

/// Starts the tasks that follow the sentinels and the servers.
fn start(args: &ProxyArgs, is_exposed: bool, stop: &CancellationToken) -> anyhow::Result<Rc<Frontend>> {
    let (tls, upstream, sentinels) = args.links(stop)?;
    let (routes, route) = watch::channel(None);
    let (offer, sessions) = watch::channel(Err("no sentinel has named the master yet".to_owned()));
    let servers = Rc::new(Servers {
        upstream,
        routes: route,
        memory: Default::default(),
        cursor_tags: Rc::default(),
        is_exposed,
        require_sync: args.require_sync,
        refused: Default::default(),
    });
    let front = Rc::new(Frontend {
        tls,
        servers: Rc::clone(&servers),
        pool: Rc::default(),
        handshakes: args.tls_servers.then(Rc::default),
        sessions,
        master_wait: Duration::from_secs(args.hold.into()),
        closes_on_switch: args.close_on_switch,
        gate: Rc::default(),
        clock: SystemClock::start(),
    });
    follow_sentinels(args, &sentinels, &routes, &front);
    spawn_local(MasterConnector { servers, offer }.run());
    Ok(front)
}

fn follow_sentinels(
    args: &ProxyArgs,
    sentinels: &upstream::Upstream,
    routes: &watch::Sender<Option<sentinel_core::proxy::route::Route>>,
    front: &Frontend,
) {
    let poller = Rc::new(HoldPoller {
        sentinels: sentinels.clone(),
        master: args.master.clone(),
        routes: routes.subscribe(),
        gate: Rc::clone(&front.gate),
        has_warned: Default::default(),
    });
    let replicas = Rc::new(Replicas {
        sentinels: sentinels.clone(),
        master: args.master.clone(),
        servers: Rc::clone(&front.servers),
        pool: Rc::clone(&front.pool),
        max_lag: args.replica_max_lag,
        reports: Default::default(),
        chosen: Default::default(),
        has_warned: Default::default(),
    });
    for address in &args.sentinel {
        if args.replica_listen.is_some() {
            spawn_local(Rc::clone(&replicas).follow(address.to_string()));
        }
        spawn_local(discovery::follow(
            sentinels.clone(),
            address.to_string(),
            args.master.clone(),
            routes.clone(),
            Rc::clone(&front.servers.cursor_tags),
        ));
        if !args.close_on_switch {
            spawn_local(Rc::clone(&poller).follow(address.to_string()));
        }
    }
}

/// Each client takes two descriptors.
fn connection_limit(wanted: u32) -> anyhow::Result<u32> {
    match raise_open_files(wanted * 2, 0) {
        OpenFiles::Enough | OpenFiles::Raised(_) => Ok(wanted),
        OpenFiles::ClientsReduced(descriptors, _) => {
            tracing::warn!(
                "The open file limit allows only {} clients. Raise it with 'ulimit -n' or LimitNOFILE",
                descriptors / 2
            );
            Ok(descriptors / 2)
        }
        OpenFiles::TooFew(why) => bail!(why),
    }
}

async fn accept(listener: TcpListener, is_reader: bool, front: Rc<Frontend>, slots: Arc<Semaphore>) {
    let (refusals, mut warned) = (Arc::new(Semaphore::new(MAX_REFUSALS)), None::<Moment>);
    loop {
        match (listener.accept().await, Arc::clone(&slots).try_acquire_owned()) {
            (Ok((stream, _)), Ok(slot)) => {
                drop(spawn_local(Rc::clone(&front).serve(stream, is_reader, slot)))
            }
            (Ok((stream, _)), Err(_)) => {
                status::dropped("limit");
                if warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
                    warned = Some(Moment::now());
                    tracing::warn!(
                        "Refusing clients: the connection limit is reached. Raise --max-connections, or run more proxies"
                    );
                }
                if let Ok(slot) = Arc::clone(&refusals).try_acquire_owned() {
                    spawn_local(Rc::clone(&front).refuse(stream, slot));
                }
            }
            (Err(error), _) => {
                tracing::warn!("Cannot accept a client: {error}");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
