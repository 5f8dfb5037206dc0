//! Carries out operators' requests. The Redis port and the admin API parse a request, call a method here, and format the result.
//!
//! The rules are in [`sentinel_core::operators::requests`]. This service gives them the committed state and the monitors' reports.

mod boot_role;
mod masters;
mod options;
mod servers;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use sentinel_core::clients::stale_reads::StaleReads;
use sentinel_core::commit::{Attribution, Command};
use sentinel_core::operators::requests;
use sentinel_proto::MasterName;

pub(crate) use boot_role::BootAnswer;

use crate::changes::control::{Control, ControlError, Write};
use crate::clock::SharedClock;
use crate::deadlines::FORMING;
use crate::views::instances::Reader;
use crate::views::view::NodeView;

const POLL_EVERY: Duration = Duration::from_millis(20);

type Result<T = ()> = std::result::Result<T, ControlError>;

pub(crate) struct Operations {
    pub(crate) view: Arc<NodeView>,
    pub(crate) control: Arc<dyn Control>,
    pub(crate) clock: SharedClock,
    pub(crate) stale_reads: StaleReads,
    /// Where scripts run; `None` under `deny-scripts-reconfig`.
    pub(crate) scripts_dir: Option<PathBuf>,
}

impl Operations {
    /// Makes a change that needs no preparation. Returns a message for the operator, which is usually empty.
    pub(crate) async fn write(&self, by: Attribution, write: Write) -> Result<String> {
        match &write {
            // A reset may be what lets the cluster form.
            Write::Commit(command) if matches!(**command, Command::Reset { .. }) => {}
            Write::Commit(_) => self.await_forming(None).await,
            Write::Failover(master, ..) | Write::Override(master, _) => {
                self.await_forming(Some(master)).await
            }
            Write::Monitor(..) | Write::Members(_) => {}
        }
        if let Write::Failover(master, kind, _) = &write
            && self.is_master_already(master, kind).await?
        {
            return Ok(String::new());
        }
        self.control.write(by, write).await
    }

    /// [`Self::write`] without its text.
    pub(crate) async fn change(&self, by: Attribution, write: impl Into<Write>) -> Result {
        self.write(by, write.into()).await.map(drop)
    }

    /// Given a config epoch, refuses if the master has been replaced since.
    pub(crate) async fn expect_epoch(&self, master: &MasterName, config_epoch: Option<u64>) -> Result {
        if config_epoch.is_some() && !self.view.state.load().is_unjoined() {
            self.control.catch_up().await?;
        }
        Ok(requests::expect_epoch(
            &self.view.state.load(),
            master,
            config_epoch,
        )?)
    }

    /// Whether this sentinel is about to join a cluster or, given a master, to enable failover for it.
    pub(crate) fn is_forming(&self, master: Option<&MasterName>) -> bool {
        let state = self.view.state.load();
        self.view.members.load().is_forming
            && master.map_or(state.is_unjoined(), |name| {
                !state.membership.enabled.contains(name)
            })
    }

    /// Waits, for a bounded time, until `is_forming` is false.
    pub(crate) async fn await_forming(&self, master: Option<&MasterName>) {
        let formed = async {
            while self.is_forming(master) {
                tokio::time::sleep(POLL_EVERY).await;
            }
        };
        let _ = tokio::time::timeout(FORMING, formed).await;
    }

    /// The name, if such a master is monitored.
    pub(crate) fn master(&self, name: &str) -> Option<MasterName> {
        MasterName::new(name)
            .ok()
            .filter(|name| self.view.state.load().groups.contains_key(name))
    }

    fn reader(&self) -> Reader<'_> {
        Reader::new(&self.view, self.clock.mono(), self.stale_reads)
    }
}
