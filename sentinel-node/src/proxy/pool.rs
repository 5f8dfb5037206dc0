//! Balances the clients of `--replica-listen` over the usable replicas by connection count.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use sentinel_proto::HostPort;
use tokio::sync::Notify;

use super::handshakes::Handshakes;
use super::session::Session;
use crate::clock::Moment;

/// Rebalancing stops this long after a replica opens. Otherwise short-lived connections would keep the others moving.
const REBALANCE_FOR: Duration = Duration::from_secs(10);

/// A replica with a working control connection.
pub(super) struct Replica {
    /// The address that the sentinels report.
    pub(super) name: HostPort,
    pub(super) session: Session,
    pub(super) handshakes: Rc<Handshakes>,
    /// It takes new clients. Otherwise its clients leave if they can.
    is_open: Cell<bool>,
    /// It has loaded all Lua scripts that the proxy remembers for its clients.
    pub(super) has_scripts: Cell<bool>,
    clients: Cell<usize>,
    gauge: metrics::Gauge,
}

impl Replica {
    fn is_usable(&self) -> bool {
        self.is_open.get() && self.session.is_current()
    }
}

/// Counts one client of a replica, until it is dropped.
pub(super) struct Lease(pub(super) Rc<Replica>);

impl Drop for Lease {
    fn drop(&mut self) {
        self.0.clients.update(|clients| clients - 1);
        self.0.gauge.decrement(1);
    }
}

#[derive(Default)]
pub(super) struct Pool {
    /// The least recently chosen first.
    replicas: RefCell<Vec<Rc<Replica>>>,
    /// When a replica last opened.
    grown_at: Cell<Option<Moment>>,
    /// Notified when a replica opens or closes.
    pub(super) changed: Notify,
}

impl Pool {
    /// Adds a replica, which is not open yet.
    pub(super) fn add(&self, name: &HostPort, session: Session) -> Rc<Replica> {
        let replica = Rc::new(Replica {
            name: name.clone(),
            session,
            handshakes: Rc::default(),
            is_open: Cell::new(false),
            has_scripts: Cell::new(false),
            clients: Cell::new(0),
            gauge: metrics::gauge!("sentinel_proxy_replica_connections", "server" => name.to_string()),
        });
        self.replicas.borrow_mut().push(Rc::clone(&replica));
        replica
    }

    /// Also detaches its remaining clients.
    pub(super) fn remove(&self, replica: &Rc<Replica>) {
        self.set_open(replica, false);
        self.replicas
            .borrow_mut()
            .retain(|other| !Rc::ptr_eq(other, replica));
        replica.session.ended.cancel();
    }

    pub(super) fn set_open(&self, replica: &Replica, is_open: bool) {
        if replica.is_open.replace(is_open) == is_open {
            return;
        }
        let gauge = metrics::gauge!("sentinel_proxy_replicas");
        if is_open {
            tracing::info!("Reading from the replica {}", replica.name);
            self.grown_at.set(Some(Moment::now()));
            gauge.increment(1);
        } else {
            tracing::info!("Leaving the replica {}", replica.name);
            gauge.decrement(1);
        }
        self.changed.notify_waiters();
    }

    /// The replicas that have clients, or may get some.
    pub(super) fn in_use(&self) -> Vec<String> {
        let replicas = self.replicas.borrow();
        let used = replicas
            .iter()
            .filter(|replica| replica.is_open.get() || replica.clients.get() > 0);
        used.map(|replica| replica.name.to_string()).collect()
    }

    fn least_loaded(&self) -> Option<Rc<Replica>> {
        let replicas = self.replicas.borrow();
        let usable = replicas.iter().filter(|replica| replica.is_usable());
        usable.min_by_key(|replica| replica.clients.get()).cloned()
    }

    /// Picks the replica with the fewest clients. Ties are broken round-robin.
    pub(super) fn lease(&self) -> Option<Lease> {
        let replica = self.least_loaded()?;
        self.replicas
            .borrow_mut()
            .sort_by_key(|other| Rc::ptr_eq(other, &replica));
        replica.clients.update(|clients| clients + 1);
        replica.gauge.increment(1);
        Some(Lease(replica))
    }

    /// Resolves when a replica no longer takes new clients.
    pub(super) async fn closed(&self, replica: &Replica) {
        while replica.is_open.get() {
            self.changed.notified().await;
        }
    }

    /// Whether a client should leave its replica, or the master if it has no lease. The argument of `can_move` says whether the
    /// next server is expected to have the clients' Lua scripts.
    pub(super) fn should_move(&self, from: Option<&Lease>, can_move: impl FnOnce(bool) -> bool) -> bool {
        let is_rebalancing = || self.grown_at.get().is_some_and(|at| at.elapsed() < REBALANCE_FOR);
        match (from, self.least_loaded()) {
            (Some(Lease(own)), next) if !own.is_usable() => {
                can_move(next.as_ref().unwrap_or(own).has_scripts.get())
            }
            (Some(Lease(own)), Some(next)) => {
                own.clients.get() > next.clients.get() + 1
                    && is_rebalancing()
                    && can_move(next.has_scripts.get())
            }
            (None, Some(next)) => can_move(next.has_scripts.get()),
            (_, None) => false,
        }
    }
}
