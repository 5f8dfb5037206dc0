//! Checks that a server has not changed since the decision to send it `REPLICAOF`. The check runs on the sending connection, so
//! it sees the same process as the command.

use sentinel_proto::info::{InstanceReport, ReportedRole};
use smol_str::SmolStr;

use crate::model::instance::ChangeMark;

/// What a server must still report for a role change to go ahead. A field that it does not report passes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Recheck {
    /// The process about which the decision was made.
    pub run_id: Option<SmolStr>,
    /// What else the decision assumed.
    pub condition: Condition,
}

/// The server state that a decision assumed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Condition {
    /// Any state will do.
    #[default]
    None,
    /// Any state will do, but the change is for `durability sync`: see `Operation::sync_role_change`.
    Strict,
    /// It is still a replica.
    Replica,
    /// It is still a replica, and its link is down.
    Unlinked,
    /// Its write counter has not moved.
    Unwritten(Option<ChangeMark>),
    /// It still has the data for which it was chosen.
    Promotable {
        /// Its replication ID then.
        id: Option<SmolStr>,
        /// The master's replication ID, if any process that has copied it will do instead.
        master_id: Option<SmolStr>,
        /// It was not empty then.
        had_data: bool,
        /// An operator named it, so its priority does not matter.
        is_named: bool,
    },
}

/// Why a role change was not sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unfit {
    /// It is loading its data.
    Loading,
    /// It has restarted.
    OtherProcess,
    /// It has copied other data.
    OtherData,
    /// It has lost its data.
    Blank,
    /// Its priority is now 0.
    PriorityZero,
    /// It may have taken writes of its own.
    Written,
    /// Its replication link is up.
    Linked,
}

impl Unfit {
    /// The reason, for the log file.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Loading => "it is loading its data",
            Self::OtherProcess => "it restarted after it was chosen",
            Self::OtherData => "it replicated other data after it was chosen",
            Self::Blank => "it is empty, and another server has data",
            Self::PriorityZero => "its priority is 0",
            Self::Written => "it may have accepted writes since it was last checked",
            Self::Linked => "its link to the master is up again",
        }
    }
}

/// A server that has only loaded an old snapshot shows the master's replication ID too, but has never had a link.
fn is_attached(info: &InstanceReport) -> bool {
    info.master_link_up == Some(true) || info.master_link_down_since_s >= Some(0)
}

impl Recheck {
    /// Checks a fresh `INFO`.
    ///
    /// # Errors
    /// What has changed since the decision.
    pub fn check(&self, info: &InstanceReport) -> Result<(), Unfit> {
        let unfit_if = |condition: bool, why: Unfit| if condition { Err(why) } else { Ok(()) };
        let differ = |a: &Option<SmolStr>, b: &Option<SmolStr>| a.is_some() && b.is_some() && a != b;
        let has_history = |id: &Option<SmolStr>| id.is_some() && (*id == info.replid || *id == info.replid2);
        let is_copy = matches!(&self.condition, Condition::Promotable { master_id, .. } if has_history(master_id) && is_attached(info));
        unfit_if(
            !is_copy && differ(&self.run_id, &info.run_id),
            Unfit::OtherProcess,
        )?;
        let is_master = info.role == Some(ReportedRole::Master);
        match &self.condition {
            Condition::None | Condition::Strict => Ok(()),
            Condition::Replica => unfit_if(is_master, Unfit::Written),
            Condition::Unlinked => {
                unfit_if(is_master, Unfit::Written)?;
                unfit_if(info.master_link_up == Some(true), Unfit::Linked)
            }
            Condition::Unwritten(mark) => {
                unfit_if(is_master && *mark != ChangeMark::of(info), Unfit::Written)
            }
            Condition::Promotable {
                id,
                had_data,
                is_named,
                ..
            } => {
                unfit_if(info.loading == Some(true), Unfit::Loading)?;
                unfit_if(
                    !is_copy && differ(id, &info.replid) && !has_history(id),
                    Unfit::OtherData,
                )?;
                unfit_if(
                    *had_data && info.is_empty() && info.master_link_up != Some(true),
                    Unfit::Blank,
                )?;
                unfit_if(!is_named && info.priority() == 0, Unfit::PriorityZero)
            }
        }
    }
}
