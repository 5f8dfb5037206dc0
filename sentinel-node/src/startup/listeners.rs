//! Opens and serves the client and admin ports, and manages the pid file.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio_rustls::rustls::ServerConfig;

use crate::actors::why::WhyPort;
use crate::admin;
use crate::clients::{self, ClientListeners, Context};
use crate::config::{Config, os_text};
use crate::net::outgoing::Outgoing;
use crate::peers::{CopyReader, ReachabilityPort};
use crate::tls::Tls;

/// Open listeners: bound before anything is written to disk, so that a second process on the same port changes nothing.
#[derive(Debug)]
pub(super) struct Listeners {
    clients: ClientListeners,
    admin: AdminPort,
    admin_runtime: Handle,
    /// The admin port's TLS configuration, or `None` for plain HTTP.
    admin_tls: Option<Arc<ArcSwap<ServerConfig>>>,
}

#[derive(Debug)]
enum AdminPort {
    Off,
    Open(TcpListener),
    /// Another process is using the port. It is opened when it becomes free.
    Taken(SocketAddr),
}

impl Listeners {
    /// Opens the client ports, to be served by the runtime `clients`, and the admin port unless it is off.
    ///
    /// # Errors
    /// A message for the log, if a required port cannot be opened.
    pub(super) async fn open(
        config: &Config,
        tls: Option<&Tls>,
        (clients, admin_runtime): (&Handle, &Handle),
    ) -> Result<Self, String> {
        let mut clients = ClientListeners::on(clients);
        let backlog = config.tcp_backlog;
        if config.port != 0 {
            clients.tcp(&config.bind, config.port, backlog, None)?;
        }
        if let (Some(tls), true) = (tls, config.tls.port != 0) {
            clients.tcp(&config.bind, config.tls.port, backlog, Some(&tls.server()))?;
        }
        if let Some(path) = &config.unixsocket {
            clients.unix(path, config.unixsocketperm, backlog)?;
        }
        if clients.is_empty() {
            return Err(
                "Configured to not listen anywhere, exiting. Set port or tls-port, and bind to an address."
                    .to_owned(),
            );
        }
        if let Some(port) = config.sentinel.outside_port {
            let tls = tls.filter(|_| config.tls.port != 0).map(Tls::server);
            clients.tcp(&config.bind, port, backlog, tls.as_ref())?;
        }
        let admin = match config.admin_port() {
            Some(port) => {
                let address = SocketAddr::new(config.admin.bind, port);
                let bound = admin_runtime.spawn(admin::bind(address)).await;
                match bound.map_err(|error| error.to_string())? {
                    Ok(listener) => AdminPort::Open(listener),
                    // The port was not configured explicitly, so a conflict must not break a stock Redis Sentinel file.
                    Err(reason) if config.admin.port.is_none() => {
                        tracing::warn!("{reason}. Retrying until it is free");
                        AdminPort::Taken(address)
                    }
                    Err(reason) => return Err(reason),
                }
            }
            None => AdminPort::Off,
        };
        let admin_tls = tls.and_then(Tls::admin);
        Ok(Self {
            clients,
            admin,
            admin_runtime: admin_runtime.clone(),
            admin_tls,
        })
    }

    /// Starts serving; returns at once. Everything ends when `context.stop` is cancelled.
    pub(super) fn serve(
        self,
        context: &Arc<Context>,
        config: &Config,
        recorder: Option<PrometheusHandle>,
        (why, reachability, copies): (WhyPort, ReachabilityPort, CopyReader),
        outgoing: Outgoing,
    ) {
        clients::serve(context, self.clients);
        let admin = admin::Admin {
            context: Arc::clone(context),
            access: Arc::new(admin::Access::new(&config.admin).with_open_metrics(config.open_metrics)),
            recorder,
            why,
            reachability,
            copies,
            surveyor: Arc::new(admin::Surveyor::new(outgoing)),
        };
        match self.admin {
            AdminPort::Off => {}
            AdminPort::Open(listener) => drop(self.admin_runtime.spawn(admin::serve(
                listener,
                self.admin_tls,
                admin,
            ))),
            AdminPort::Taken(address) => {
                drop(
                    self.admin_runtime
                        .spawn(admin::serve_when_free(address, self.admin_tls, admin)),
                );
            }
        }
    }
}

/// A pid file, removed when dropped.
#[derive(Debug)]
pub(super) struct PidFile(PathBuf);

impl PidFile {
    /// Writes this process's ID to `path`. As in Redis, a failure is only logged.
    #[must_use]
    pub(super) fn write(path: &Path) -> Option<Self> {
        match std::fs::write(path, format!("{}\n", std::process::id())) {
            Ok(()) => Some(Self(path.to_path_buf())),
            Err(error) => {
                tracing::warn!("Failed to write PID file {}: {}", path.display(), os_text(&error));
                None
            }
        }
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        tracing::info!("Removing the pid file.");
        // A successor can start while this process hands over its vote.
        let owner = std::fs::read_to_string(&self.0)
            .ok()
            .and_then(|text| text.trim().parse().ok());
        if owner.is_none_or(|pid: u32| pid == std::process::id()) {
            let _ = std::fs::remove_file(&self.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_own_pid_file_is_removed() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("pid");
        drop(PidFile::write(&path));
        assert!(!path.exists());
        let own = PidFile::write(&path);
        std::fs::write(&path, format!("{}\n", std::process::id() + 1)).unwrap();
        drop(own);
        assert!(path.exists());
    }
}
