//! Operations on one replication group.

use sentinel_core::commit::{Attribution, Command, LedgerChange, Rejection};
use sentinel_core::operators::requests;
use sentinel_proto::command::FailoverKind;
use sentinel_proto::{EvidenceClass, HostPort, MasterName};

use super::{Operations, Result};
use crate::changes::control::{ControlError, Write};
use crate::views::view::ReportedRole;

impl Operations {
    /// Whether a failover names the running master, and so has nothing to do.
    pub(crate) async fn is_master_already(&self, master: &MasterName, kind: &FailoverKind) -> Result<bool> {
        let FailoverKind::To { target, .. } = kind else {
            return Ok(false);
        };
        let is_master = || {
            let reader = self.reader();
            reader.group(master.as_str()).is_some_and(|group| {
                let serves = reader.instance(group, &group.address).is_some_and(|server| {
                    server.connected && server.sdown_since.is_none() && server.role == ReportedRole::Master
                });
                let is_leaving = group
                    .plan
                    .as_ref()
                    .is_some_and(|plan| plan.old_address == group.address);
                serves && !is_leaving && self.view.resolver.same(target, &group.address)
            })
        };
        if !is_master() {
            return Ok(false);
        }
        // A state that lags behind cannot show that there is nothing to do.
        self.control.catch_up().await.map(|()| is_master())
    }

    /// Pauses or resumes each master, and reports the first error.
    pub(crate) async fn set_paused(
        &self,
        by: Attribution,
        masters: Vec<MasterName>,
        is_paused: bool,
    ) -> Result {
        // A state that lags behind cannot show that there is nothing to do.
        let state = self.view.state.load_full();
        let seems_done =
            |master| requests::is_paused(&state, master).is_ok_and(|was_paused| was_paused == is_paused);
        if masters.iter().any(seems_done) && !state.is_unjoined() {
            self.control.catch_up().await?;
        }
        let mut result = Ok(());
        for master in masters {
            result = result.and(match is_paused {
                true => self.pause(by.clone(), master).await,
                false => self.resume(by.clone(), master).await,
            });
        }
        result
    }

    /// Stops failovers and repairs on all sentinels. A failover in progress is not interrupted: the pause is refused.
    async fn pause(&self, by: Attribution, master: MasterName) -> Result {
        let Some(command) = requests::pause(&self.view.state.load_full(), &master)? else {
            return Ok(());
        };
        self.change(by.clone(), command).await?;
        // A failover may have been opened meanwhile.
        if let Err(denial) = requests::pause(&self.view.state.load_full(), &master) {
            self.change(by, Command::Resume { master }).await?;
            return Err(denial.into());
        }
        Ok(())
    }

    /// Ends an operator's pause. Failover stays suspended if another sentinel cluster is the cause.
    async fn resume(&self, by: Attribution, master: MasterName) -> Result {
        match requests::is_paused(&self.view.state.load_full(), &master)? {
            true => self.change(by, Command::Resume { master }).await,
            false => Ok(()),
        }
    }

    /// Keeps one server's data, by default the master's, and gives up conflicting writes on the others.
    pub(crate) async fn accept_loss(
        &self,
        by: Attribution,
        master: MasterName,
        server: Option<HostPort>,
    ) -> Result {
        let state = self.view.state.load_full();
        let group = state
            .groups
            .get(&master)
            .ok_or(ControlError::Rejected(Rejection::NoSuchMaster))?;
        let report = |server: &HostPort| {
            let view = self.view.instance(&group.name, server)?;
            let is_fresh = view.connected && view.class == EvidenceClass::Alive && view.sdown_since.is_none();
            Some(view.info_text.as_ref().filter(|_| is_fresh)?.report())
        };
        let write = match server {
            // Only `durability sync` has a ledger. The override promotes a server even if it lacks confirmed writes.
            _ if group.ledger.is_some() => Write::Override(master, server),
            Some(target) if !self.view.resolver.same(&group.address, &target) => Write::Failover(
                master,
                FailoverKind::To {
                    target,
                    accept_loss: true,
                },
                None,
            ),
            _ => requests::keep_masters_data(group, report)?.into(),
        };
        self.change(by, write).await
    }

    /// Adds a server to the ledger. A parked server replicates from no master, so it cannot be discovered.
    pub(crate) async fn add_replica(&self, by: Attribution, master: MasterName, server: HostPort) -> Result {
        let change = LedgerChange::Add(self.recorded_address(&master, server), self.clock.wall());
        self.change(by, Command::Ledger(master, Box::new(change))).await
    }

    pub(crate) async fn declare_destroyed(
        &self,
        by: Attribution,
        master: MasterName,
        server: HostPort,
    ) -> Result {
        let change = LedgerChange::Destroy(self.recorded_address(&master, server));
        self.change(by, Command::Ledger(master, Box::new(change))).await
    }

    /// The recorded form of an address.
    fn recorded_address(&self, master: &MasterName, server: HostPort) -> HostPort {
        let state = self.view.state.load();
        let group = state
            .groups
            .get(master)
            .filter(|group| !group.has_server(&server));
        let known = group.and_then(|group| {
            group
                .servers()
                .find(|known| self.view.resolver.same(known, &server))
        });
        known.cloned().unwrap_or(server)
    }
}
