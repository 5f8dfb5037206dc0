//! Builds a model server's replies: errors such as BUSY and LOADING, and the output of INFO and ROLE.

use sentinel_proto::role::{ReplicaLink, RoleReport};
use sentinel_proto::types::HostPort;

use super::redis::{InfoContext, Link};
use super::replication::Servers;

/// The classes of command that differ in which errors they can get.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CommandClass {
    Ping,
    Info,
    Role,
    ReplicaOf,
    Pause,
    ScriptKill,
}

impl Servers {
    /// The error with which a running server rejects the command, if it does.
    pub(crate) fn error_for(&self, server: usize, class: CommandClass) -> Option<&'static str> {
        let process = self.process(server)?;
        let denied = self.list[server].settings.denied;
        let may_not = match class {
            CommandClass::Pause => denied.pause,
            CommandClass::Role => denied.role,
            _ => false,
        };
        // A loading server still reports its role.
        let ok_while_loading = matches!(
            class,
            CommandClass::Info | CommandClass::Role | CommandClass::Pause
        );
        if may_not {
            Some("NOPERM this user has no permissions to run this command")
        } else if process.is_busy(self.now) && class != CommandClass::ScriptKill {
            Some("BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.")
        } else if process.is_loading(self.now) && !ok_while_loading {
            Some("LOADING Redis is loading the dataset in memory")
        } else if process.disk_full && class == CommandClass::Ping {
            Some(
                "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk.",
            )
        } else if class == CommandClass::ScriptKill && !process.is_busy(self.now) {
            Some("NOTBUSY No scripts in execution right now.")
        } else {
            None
        }
    }

    /// Each online replica, its offset, and the seconds since its last acknowledgement.
    fn attached_with_offsets(&self, server: usize) -> Vec<(HostPort, u64, u64)> {
        let attached = self.attached(server);
        attached
            .map(|replica| {
                let (offset, at) = self
                    .process(replica)
                    .map_or((0, 0), |p| (p.offset, p.acknowledged_at));
                (
                    self.list[replica].address.clone(),
                    offset,
                    (self.now - at) / 1_000,
                )
            })
            .collect()
    }

    /// INFO of a running server: all sections if `full`, otherwise only the replication section.
    pub(crate) fn info(&self, server: usize, full: bool) -> Option<String> {
        let process = self.process(server)?;
        let attached = self.attached_with_offsets(server);
        let context = InfoContext {
            now: self.now,
            history: &self.history,
            master: process.upstream.map(|u| &self.list[u.master].address),
            attached: &attached,
        };
        Some(self.list[server].info(process, &context, full))
    }

    /// ROLE of a running server.
    pub(crate) fn role(&self, server: usize) -> Option<RoleReport> {
        let process = self.process(server)?;
        let signed = |offset: u64| i64::try_from(offset).unwrap_or(i64::MAX);
        Some(match process.upstream {
            None => RoleReport::Master {
                offset: signed(process.offset),
                replicas: self
                    .attached_with_offsets(server)
                    .into_iter()
                    .map(|(address, offset, _)| (address, signed(offset)))
                    .collect(),
            },
            Some(upstream) => RoleReport::Replica {
                master: self.list[upstream.master].address.clone(),
                link: match upstream.link {
                    Link::Up => ReplicaLink::Connected,
                    Link::FullSync(_) => ReplicaLink::Sync,
                    Link::Down { .. } => ReplicaLink::Connect,
                },
                offset: match upstream.link {
                    Link::Up => signed(process.offset),
                    _ => -1,
                },
            },
        })
    }
}
