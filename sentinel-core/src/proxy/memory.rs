//! What a proxy remembers for all of its connections.

use std::collections::BTreeSet;

const MAX_SCRIPTS: usize = 1_000;
const MAX_SCRIPT_BYTES: usize = 4 << 20;
const MAX_REDIRECTS: usize = 10_000;

/// Scripts, which replicas do not receive, and the targets of `CLIENT TRACKING ... REDIRECT`.
#[derive(Debug, Default)]
pub struct Memory {
    scripts: BTreeSet<Vec<u8>>,
    script_bytes: usize,
    /// Config epochs and client IDs.
    redirects: BTreeSet<(u64, u64)>,
}

impl Memory {
    /// The scripts to load on a new master.
    pub fn scripts(&self) -> impl Iterator<Item = &[u8]> {
        self.scripts.iter().map(Vec::as_slice)
    }

    /// Returns whether there was room for it.
    pub(super) fn remember_script(&mut self, body: Vec<u8>) -> bool {
        if self.scripts.contains(&body) {
            return true;
        }
        let fits = self.scripts.len() < MAX_SCRIPTS && self.script_bytes + body.len() <= MAX_SCRIPT_BYTES;
        if fits {
            self.script_bytes += body.len();
            self.scripts.insert(body);
        }
        fits
    }

    pub(super) fn forget_scripts(&mut self) {
        (self.scripts, self.script_bytes) = Default::default();
    }

    pub(super) fn remember_redirect(&mut self, config_epoch: u64, id: u64) {
        self.redirects.insert((config_epoch, id));
        if self.redirects.len() > MAX_REDIRECTS {
            self.redirects.pop_first();
        }
    }

    pub(super) fn is_redirect_target(&self, config_epoch: u64, id: u64) -> bool {
        self.redirects.contains(&(config_epoch, id))
    }
}
