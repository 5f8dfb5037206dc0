//! Ranks promotion candidates whose offsets are good enough. An offset proves only that a server received a write, not that it
//! still has it.

use sentinel_proto::info::InstanceReport;

/// Reasons to prefer another candidate. Smaller is better, and the fields are in order of importance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Defects {
    /// It has neither keys nor function libraries.
    pub(crate) is_empty: bool,
    /// It acknowledged a command that it could not apply, as an older version does with a newer master's.
    pub(crate) has_failed_command: bool,
    /// Its last snapshot or AOF write failed, so as a master it would refuse writes.
    pub(crate) cannot_save: bool,
}

impl Defects {
    /// The defects that outweigh a slightly higher offset. Clients may have deleted the last key in those bytes.
    pub(crate) fn apart_from_keys(self) -> Self {
        Self {
            is_empty: false,
            ..self
        }
    }

    /// Reads a full `INFO`.
    pub(crate) fn of(info: &InstanceReport) -> Self {
        Self {
            is_empty: info.is_empty(),
            has_failed_command: info.unexpected_error_replies > Some(0),
            cannot_save: info.last_bgsave_ok == Some(false) || info.aof_write_ok == Some(false),
        }
    }
}
