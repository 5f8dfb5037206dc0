//! Holds the state that all of a proxy's connections share, and that determines whether they can move to another server.

use std::collections::BTreeSet;

use sha1_smol::Digest;

use super::scripts::Script;

const MAX_SCRIPTS: usize = 1_000;
const MAX_SCRIPT_BYTES: usize = 4 << 20;
const MAX_REDIRECTS: usize = 10_000;

/// Scripts, which replicas do not receive, and the targets of `CLIENT TRACKING ... REDIRECT`.
#[derive(Debug, Default)]
pub struct Memory {
    scripts: BTreeSet<Vec<u8>>,
    digests: BTreeSet<Digest>,
    script_bytes: usize,
    version: u64,
    /// Config epochs and client IDs.
    redirects: BTreeSet<(u64, u64)>,
}

impl Memory {
    /// The scripts to load on a new master.
    pub fn scripts(&self) -> impl Iterator<Item = &[u8]> {
        self.scripts.iter().map(Vec::as_slice)
    }

    /// Changes whenever a server that had all scripts may lack one.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    pub(super) fn has_script(&self, script: &Script) -> bool {
        match script {
            Script::Body(body) => self.scripts.contains(body),
            Script::Digest(digest) => self.digests.contains(digest),
        }
    }

    /// Gives the script back if its text is unknown, or there is no room for it.
    pub(super) fn remember_script(&mut self, script: Script) -> Result<(), Script> {
        if self.has_script(&script) {
            return Ok(());
        }
        let fits = self.scripts.len() < MAX_SCRIPTS && self.script_bytes + script.bytes() <= MAX_SCRIPT_BYTES;
        match (script.digest(), script) {
            (digest, Script::Body(body)) if fits => {
                self.script_bytes += body.len();
                self.version += 1;
                self.scripts.insert(body);
                self.digests.insert(digest);
                Ok(())
            }
            (_, script) => Err(script),
        }
    }

    /// A server may have run `SCRIPT FLUSH`. The scripts are forgotten only if the master certainly has.
    pub(super) fn flush_scripts(&mut self, is_everywhere: bool) {
        self.version += 1;
        if is_everywhere {
            (self.scripts, self.digests, self.script_bytes) = Default::default();
        }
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
