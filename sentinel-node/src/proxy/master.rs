//! Keeps a control connection to the master, and offers clients a session while that is usable.
//!
//! A client's connection to the server is opened after the control connection has answered. Every role change and every
//! restart closes the control connection. So a barrier (the `WAIT` that confirms replication under `durability sync`) that
//! succeeds on it comes from the same master as the client's replies.

use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use sentinel_core::model::durability::Mode;
use sentinel_core::proxy::route::Route;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::control::{RETRY, Servers, is_busy};
use super::session::Offer;
use super::upstream::{Rejected, ask, has_code};
use crate::deadlines::STEP;

const LOGIN_EVERY: Duration = Duration::from_secs(5);

/// Offers a session whenever the route leads to a usable master.
pub(super) struct MasterConnector {
    pub(super) servers: Rc<Servers>,
    pub(super) offer: watch::Sender<Offer>,
}

impl MasterConnector {
    pub(super) async fn run(self) {
        let mut routes = self.servers.routes.clone();
        while let Some(route) = routes
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|route| route.clone())
        {
            let moved = CancellationToken::new();
            let stays = |next: &Route| {
                route.keeps_clients(next) && (!self.servers.require_sync || next.mode == route.mode)
            };
            tokio::select! {
                _ = routes.wait_for(|next| !next.as_ref().is_some_and(stays)) => {}
                () = self.keep_connected(&route, &moved) => {}
                () = self.test_login(&route) => {}
            }
            self.withdraw("the master or its durability has changed".to_owned());
            moved.cancel();
        }
    }

    fn withdraw(&self, why: String) {
        metrics::gauge!("sentinel_proxy_ready").set(0);
        if self.offer.send_replace(Err(why.clone())).err().as_ref() != Some(&why) {
            tracing::warn!("Holding new connections: {why}");
        }
    }

    /// The control connection stays logged in after a password has changed, and would only fail at the next failover.
    async fn test_login(&self, route: &Route) {
        let mut was_accepted = true;
        loop {
            sleep(LOGIN_EVERY).await;
            let address = route.address.to_string();
            let login = async {
                let (mut connection, _) = self.servers.upstream.log_in(&address).await?;
                // Under TLS 1.3, a server rejects a client's certificate only after the handshake.
                let reply = ask(&mut connection, &["ROLE"], STEP).await?;
                ensure!(route.mode == Mode::Async || !has_code(&reply, "NOAUTH"), Rejected);
                Ok(())
            };
            let problem = match login.await {
                Ok(()) => None,
                Err(error) if error.is::<Rejected>() => Some("correct --user and --password".to_owned()),
                // The control connection, which still works, would notice a server that is down.
                Err(error) => Some(format!("{error:#}")),
            };
            metrics::gauge!("sentinel_proxy_login_ok").set(u8::from(problem.is_none()));
            if let (true, Some(problem)) = (std::mem::replace(&mut was_accepted, problem.is_none()), problem)
            {
                tracing::warn!(
                    "{address} rejects new logins of the proxy, which could not follow a failover: {problem}"
                );
            }
        }
    }

    async fn keep_connected(&self, route: &Route, moved: &CancellationToken) {
        let mut clients = (String::new(), moved.child_token());
        loop {
            let Err(error) = self.serve(route, &mut clients, moved).await;
            self.withdraw(format!("cannot use {}: {error:#}", route.address));
            // Without barriers, open connections do not depend on the control connection.
            if route.mode != Mode::Async {
                clients.1.cancel();
            }
            sleep(RETRY).await;
        }
    }

    /// `clients` is the address that the open connections go to, and the token that detaches them.
    async fn serve(
        &self,
        route: &Route,
        clients: &mut (String, CancellationToken),
        moved: &CancellationToken,
    ) -> Result<Infallible> {
        ensure!(
            !self.servers.require_sync || route.mode == Mode::Sync,
            "--require-sync is set, but durability sync is not in force; see 'sentinelctl why'"
        );
        // `false`: the server must answer as a master, not as a replica.
        let mut control = self.servers.control(&route.address, false).await?;
        let has_barriers = route.mode != Mode::Async;
        // A barrier that waits for no replica tests the proxy's permissions.
        if has_barriers && let Some(error) = control.barrier("0").await?.err().filter(|error| !is_busy(error))
        {
            bail!(
                "it refuses barriers ({error}); set --user and --password to a user with +spublish +wait &__sentinel__:barrier"
            );
        }
        // The master's host name may now resolve to another host, while the old one is unresponsive.
        if clients.0 != control.address || clients.1.is_cancelled() {
            std::mem::replace(clients, (control.address.clone(), moved.child_token()))
                .1
                .cancel();
        }
        let (session, requests) = control.session(route, clients.1.clone());
        self.offer.send_modify(|offer| *offer = Ok(session));
        metrics::gauge!("sentinel_proxy_ready").set(1);
        metrics::gauge!("sentinel_proxy_barriers_enabled").set(u8::from(has_barriers));
        tracing::info!(
            "Forwarding to {}{}",
            route.address,
            if has_barriers { " with barriers" } else { "" }
        );
        control.run(requests).await
    }
}
