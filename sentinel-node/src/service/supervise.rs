//! Implements `supervised`: detects the service manager and sends notifications to systemd.
//!
//! systemd receives `READY=1` once clients are served, `STATUS=` when the status changes, and `STOPPING=1` at shutdown.
//! With `WatchdogSec=`, it also receives `WATCHDOG=1` twice per interval, but only while the main runtime, the actors'
//! thread and the clients' thread all respond. systemd then kills and restarts a stuck process, which is safe because its
//! decisions are in the Raft log.
//!
//! References: server.c `redisIsSupervised`, `redisCommunicateSystemd`; sd_notify(3), sd_watchdog_enabled(3).

use std::ffi::{OsStr, OsString};
use std::os::fd::BorrowedFd;

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::config::Supervised;
use crate::views::view::NodeView;

/// How often the status is checked if there is no watchdog.
const STATUS_PERIOD: Duration = Duration::from_secs(5);

/// A liveness check. The receiver completes when all the checked threads have responded.
pub type LivenessCheck = Box<dyn Fn() -> oneshot::Receiver<()> + Send>;

/// The service manager found in the environment, if `supervised` allows it. `INFO` reports this name.
#[must_use]
pub fn supervisor(supervised: Supervised) -> Option<&'static str> {
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    match supervised {
        Supervised::Upstart | Supervised::Auto if is_set("UPSTART_JOB") => Some("upstart"),
        Supervised::Systemd | Supervised::Auto if is_set("NOTIFY_SOCKET") => Some("systemd"),
        _ => None,
    }
}

/// A client of systemd's notification socket.
#[derive(Debug, Clone)]
pub struct Systemd {
    socket: OsString,
    /// Half of `WatchdogSec=`.
    watchdog: Option<Duration>,
}

impl Systemd {
    /// Returns `None` unless systemd started this process and `supervised` allows it.
    #[must_use]
    pub fn from_environment(supervised: Supervised) -> Option<Self> {
        if supervisor(supervised) != Some("systemd") {
            if supervised == Supervised::Systemd {
                tracing::warn!(
                    "systemd supervision error: NOTIFY_SOCKET not found! Continuing unsupervised; use a unit with Type=notify"
                );
            }
            return None;
        }
        let text = |name: &str| std::env::var(name).ok();
        Some(Self {
            socket: std::env::var_os("NOTIFY_SOCKET")?,
            watchdog: watchdog(text("WATCHDOG_USEC"), text("WATCHDOG_PID"), std::process::id()),
        })
    }

    /// Reports that the process is ready to serve clients.
    pub fn notify_ready(&self) {
        if let Err(error) = notify(&self.socket, b"STATUS=Ready to accept connections\nREADY=1\n") {
            tracing::warn!("systemd supervision requested, but the notification failed: {error}");
        }
    }

    /// Reports that the process is shutting down.
    pub fn notify_stopping(&self) {
        // Best effort: systemd notices the exit in any case.
        let _ = notify(&self.socket, b"STATUS=Stopping\nSTOPPING=1\n");
    }

    /// Sends status and watchdog notifications until `stop` is cancelled.
    pub async fn run(self, check_liveness: LivenessCheck, view: Arc<NodeView>, stop: CancellationToken) {
        let period = self.watchdog.unwrap_or(STATUS_PERIOD);
        let mut last_status = String::new();
        let mut silent = false;
        loop {
            tokio::select! {
                () = stop.cancelled() => return self.notify_stopping(),
                () = tokio::time::sleep(period) => {}
            }
            let is_responsive = matches!(tokio::time::timeout(period, check_liveness()).await, Ok(Ok(())));
            if !is_responsive && !silent {
                tracing::warn!(
                    "An internal thread is not responding; withholding the systemd watchdog notification"
                );
            }
            silent = !is_responsive;
            let mut text = String::new();
            if is_responsive && self.watchdog.is_some() {
                text.push_str("WATCHDOG=1\n");
            }
            let status = status(&view);
            if is_responsive && status != last_status {
                text.push_str(&format!("STATUS={status}\n"));
                last_status = status;
            }
            if !text.is_empty() {
                let _ = notify(&self.socket, text.as_bytes());
            }
        }
    }
}

/// One line for `systemctl status`.
fn status(view: &NodeView) -> String {
    let majority = if view.has_majority() {
        "in touch with a majority of the sentinels"
    } else {
        "NOT in touch with a majority of the sentinels"
    };
    let masters = view.state.load().groups.len();
    format!("Ready to accept connections; masters monitored: {masters}; {majority}")
}

/// Half of the watchdog interval, unless `WATCHDOG_PID` names another process.
fn watchdog(usec: Option<String>, pid: Option<String>, me: u32) -> Option<Duration> {
    if pid.is_some_and(|pid| pid.parse() != Ok(me)) {
        return None;
    }
    let usec: u64 = usec?.parse().ok()?;
    (usec > 0).then(|| Duration::from_micros(usec / 2))
}

/// Sends a notification with descriptors, if systemd has started this process.
pub(crate) fn notify_if_supervised(text: &str, descriptors: &[BorrowedFd<'_>]) {
    let socket = std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty());
    if let Some(Err(error)) = socket.map(|socket| notify_with(&socket, text.as_bytes(), descriptors)) {
        tracing::warn!("Cannot notify systemd: {error}");
    }
}

fn notify(socket: &OsStr, text: &[u8]) -> std::io::Result<()> {
    notify_with(socket, text, &[])
}

/// Sends one datagram. A leading `@` denotes an abstract socket name, which the `sd-notify` crate does not support.
fn notify_with(socket: &OsStr, text: &[u8], descriptors: &[BorrowedFd<'_>]) -> std::io::Result<()> {
    let address = match socket.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    let sender = UnixDatagram::unbound()?;
    // An unresponsive service manager must not block this process.
    sender.set_nonblocking(true)?;
    sender.connect_addr(&address)?;
    crate::net::descriptors::send(sender, text, descriptors)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notification_reaches_the_socket() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        notify(path.as_os_str(), b"READY=1\n").unwrap();
        let mut bytes = [0; 64];
        let length = socket.recv(&mut bytes).unwrap();
        assert_eq!(&bytes[..length], b"READY=1\n");
        assert!(notify(OsStr::new("/nonexistent/notify"), b"READY=1\n").is_err());
    }

    #[test]
    fn watchdog_applies_only_to_the_named_process() {
        let some = |text: &str| Some(text.to_owned());
        assert_eq!(watchdog(some("2000000"), None, 7), Some(Duration::from_secs(1)));
        assert_eq!(
            watchdog(some("2000000"), some("7"), 7),
            Some(Duration::from_secs(1))
        );
        assert_eq!(watchdog(some("2000000"), some("8"), 7), None);
        assert_eq!(watchdog(some("0"), None, 7), None);
        assert_eq!(watchdog(None, some("7"), 7), None);
    }
}
