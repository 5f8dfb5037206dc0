//! Combines the sentinels' answers about a master into the route that a proxy uses, so that a stale answer cannot undo a newer one.

use sentinel_proto::types::HostPort;

use crate::model::durability::Mode;

/// A master's address and settings, as a sentinel reports them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    /// The master's address.
    pub address: HostPort,
    /// The epoch of that address.
    pub config_epoch: u64,
    /// Its durability.
    pub mode: Mode,
    /// How long a reply may wait for a barrier, which is a replica's acknowledgement under `durability sync`.
    pub down_after_ms: u64,
}

impl Route {
    /// Merges a report that may be out of date. Only a higher config epoch or a stronger durability mode is accepted.
    #[must_use]
    pub fn advanced_by(&self, report: &Self) -> Self {
        let newer = if report.config_epoch > self.config_epoch {
            report
        } else {
            self
        };
        Self {
            mode: self.mode.max(report.mode),
            ..newer.clone()
        }
    }

    /// Whether connections that were opened under `self` can stay open under `next`.
    #[must_use]
    pub fn keeps_clients(&self, next: &Self) -> bool {
        self.address == next.address
            && (self.mode == next.mode || (self.mode, next.mode) == (Mode::Pending, Mode::Sync))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(port: u16, config_epoch: u64, mode: Mode) -> Route {
        Route {
            address: HostPort::new("h", port),
            config_epoch,
            mode,
            down_after_ms: 1,
        }
    }

    #[test]
    fn a_stale_sentinel_neither_moves_the_proxy_back_nor_turns_barriers_off() {
        let known = route(2, 5, Mode::Sync);
        assert_eq!(known.advanced_by(&route(1, 4, Mode::Async)), known);
        assert_eq!(
            known.advanced_by(&route(3, 6, Mode::Async)),
            route(3, 6, Mode::Sync)
        );
    }

    #[test]
    fn clients_from_before_barriers_are_closed() {
        assert!(!route(1, 1, Mode::Async).keeps_clients(&route(1, 1, Mode::Pending)));
        assert!(route(1, 1, Mode::Pending).keeps_clients(&route(1, 2, Mode::Sync)));
    }
}
