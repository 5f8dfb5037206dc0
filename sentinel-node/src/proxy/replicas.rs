//! Asks the sentinels which replicas may serve reads, and keeps a control connection to each of those.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use sentinel_core::deadlines::{ANSWERING_MS, LEAVE_REPLICA_MS};
use sentinel_core::model::durability::Mode;
use sentinel_core::proxy::replicas::{Report, usable};
use sentinel_core::proxy::route::Route;
use sentinel_proto::resp::Frame;
use sentinel_proto::{HostPort, MasterName};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::control::Servers;
use super::pool::{Pool, Replica};
use super::upstream::{Upstream, ask};
use crate::deadlines::STEP;

const POLL: Duration = Duration::from_millis(250);

pub(super) struct Replicas {
    pub(super) sentinels: Upstream,
    pub(super) master: MasterName,
    pub(super) servers: Rc<Servers>,
    pub(super) pool: Rc<Pool>,
    /// `--replica-max-lag`, in bytes.
    pub(super) max_lag: u64,
    /// Keyed by sentinel address.
    pub(super) reports: RefCell<BTreeMap<String, Report>>,
    /// The replicas in use, each with the route under which it was chosen. Dropping an entry sends its clients away.
    pub(super) chosen: RefCell<BTreeMap<HostPort, (Route, DropGuard)>>,
    pub(super) has_warned: Cell<bool>,
}

impl Replicas {
    /// Polls one sentinel. While none answers, the last choice stays.
    pub(super) async fn follow(self: Rc<Self>, sentinel: String) {
        loop {
            // `discovery` logs unreachable sentinels.
            let Err(_) = self.poll(&sentinel).await;
            self.reports.borrow_mut().remove(&sentinel);
            sleep(POLL).await;
        }
    }

    async fn poll(self: &Rc<Self>, address: &str) -> Result<Infallible> {
        let (mut sentinel, _) = self.sentinels.log_in(address).await?;
        let _ = self.servers.routes.clone().wait_for(Option::is_some).await;
        loop {
            let used = self.pool.in_use();
            let mut words = vec!["SENTINEL", "READABLE", self.master.as_str()];
            words.extend(used.iter().map(String::as_str));
            let reply = ask(&mut sentinel, &words, STEP).await?;
            let refusal = reply
                .as_error()
                .filter(|error| !error.starts_with("ERR No such master"));
            if let Some(error) = refusal.filter(|_| !self.has_warned.replace(true)) {
                tracing::warn!(
                    "The sentinel at {address} refuses SENTINEL READABLE ({error}). If all do, the replica address leads to the master. Upgrade it, and give the proxy's user +sentinel|readable"
                );
            }
            for (replica, run_id) in run_ids(&reply) {
                self.servers.cursor_tags.at(&replica).report(run_id);
            }
            match parse(&reply) {
                Some(report) => self.reports.borrow_mut().insert(address.to_owned(), report),
                None => self.reports.borrow_mut().remove(address),
            };
            self.choose();
            sleep(if refusal.is_some() { STEP } else { POLL }).await;
        }
    }

    fn choose(self: &Rc<Self>) {
        let Some(route) = self.servers.routes.borrow().clone() else {
            return;
        };
        let wanted = match self.servers.require_sync && route.mode != Mode::Sync {
            true => BTreeSet::new(),
            false => usable(self.reports.borrow().values(), route.config_epoch, self.max_lag),
        };
        let mut chosen = self.chosen.borrow_mut();
        chosen.retain(|name, (under, _)| wanted.contains(name) && under.keeps_clients(&route));
        for name in wanted {
            chosen.entry(name.clone()).or_insert_with(|| {
                let dropped = CancellationToken::new();
                spawn_local(Rc::clone(self).keep_connected(name, route.clone(), dropped.clone()));
                (route.clone(), dropped.drop_guard())
            });
        }
    }

    async fn keep_connected(self: Rc<Self>, name: HostPort, route: Route, dropped: CancellationToken) {
        let mut logged = String::new();
        while !dropped.is_cancelled() {
            if let Err(error) = self.serve(&name, &route, &dropped).await {
                let error = format!("{error:#}");
                if error != logged && !dropped.is_cancelled() {
                    tracing::warn!("Cannot use the replica {name}: {error}");
                }
                logged = error;
            }
            // A role change closes the connection. The next report says whether that was part of a failover.
            sleep(2 * POLL).await;
        }
    }

    async fn serve(&self, name: &HostPort, route: &Route, dropped: &CancellationToken) -> Result<()> {
        // `true`: the server must answer as a replica.
        let mut control = self.servers.control(name, true).await?;
        let (session, requests) = control.session(route, CancellationToken::new());
        let replica = self.pool.add(name, session);
        let offer = async {
            dropped
                .run_until_cancelled(self.open_while_it_answers(&replica))
                .await;
            self.pool.set_open(&replica, false);
            sleep(Duration::from_millis(LEAVE_REPLICA_MS)).await;
        };
        let result = tokio::select! {
            failed = control.run(requests) => failed.map(|never| match never {}),
            () = offer => Ok(()),
        };
        self.pool.remove(&replica);
        result
    }

    /// The sentinels need `down-after-milliseconds` to report a stalled replica, and cannot see the proxy's own link.
    async fn open_while_it_answers(&self, replica: &Replica) -> Result<Infallible> {
        loop {
            let mut answer = pin!(async {
                replica.session.check().await?;
                replica.session.provide_scripts(&[]).await
            });
            let has_scripts = match timeout(Duration::from_millis(ANSWERING_MS), &mut answer).await {
                Ok(has_scripts) => has_scripts,
                Err(_) => {
                    self.pool.set_open(replica, false);
                    answer.await
                }
            };
            replica
                .has_scripts
                .set(has_scripts.context("the control connection has ended")?);
            self.pool.set_open(replica, true);
            sleep(POLL).await;
        }
    }
}

/// The run IDs of the replicas that have a lag, and so answer that sentinel.
fn run_ids(reply: &Frame) -> impl Iterator<Item = (HostPort, &str)> {
    let entries = reply.elements().and_then(|reply| reply.get(2)?.elements());
    entries
        .into_iter()
        .flatten()
        .filter_map(|entry| match entry.elements()? {
            [address, lag, run_id, ..] if lag.as_i64()? >= 0 => {
                Some((address.as_str()?.parse().ok()?, run_id.as_str()?))
            }
            _ => None,
        })
}

fn parse(reply: &Frame) -> Option<Report> {
    let number = |frame: &Frame| u64::try_from(frame.as_i64()?).ok();
    let replica = |entry: &Frame| match entry.elements()? {
        [address, lag, ..] => Some((address.as_str()?.parse().ok()?, number(lag))),
        _ => None,
    };
    let [config_epoch, has_majority, replicas, ..] = reply.elements()? else {
        return None;
    };
    Some(Report {
        config_epoch: number(config_epoch)?,
        has_majority: number(has_majority)? > 0,
        replicas: replicas.elements()?.iter().map(replica).collect::<Option<_>>()?,
    })
}
