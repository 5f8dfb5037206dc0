//! Servers that were heard a moment ago, but have not told yet what they hold now.

use sentinel_proto::EvidenceClass;
use sentinel_proto::types::HostPort;

use super::line::Position;
use super::relation::are_more_keys;
use super::room::Room;
use crate::instance::InstanceFacts;

/// Who has not told for this long is not waited for: it is asked ten times a second.
const UNTOLD_MS: u64 = 2_000;
/// ... unless it answers PING all the time: then its INFO is on its way.
const UNTOLD_ALIVE_MS: u64 = 5_000;
/// A replica that is in sync is asked for it this often.
const CALM_INFO_MS: u64 = 10_000;

impl Room<'_> {
    /// Whether `late` told a moment ago that it holds more than a second of writes beyond the candidate, and is to be heard before
    /// that one is promoted.
    #[must_use]
    pub fn is_late_with_more(&self, late: &HostPort, candidate: &HostPort) -> bool {
        let facts = self.instances.get(late);
        let is_gone = |f: &InstanceFacts| f.class == EvidenceClass::Refused;
        let last = facts.and_then(|f| f.shown.as_ref().filter(|_| !is_gone(f)));
        let is_alive = facts.is_some_and(|f| f.connected && f.silent_since.is_none());
        let was_linked = last.is_some_and(|shown| shown.is_linked);
        let patience_ms = match (is_alive, was_linked) {
            (true, true) => UNTOLD_ALIVE_MS.saturating_add(CALM_INFO_MS),
            (true, false) => UNTOLD_ALIVE_MS,
            (false, _) => UNTOLD_MS,
        };
        let told = last.filter(|shown| self.now.ms_since(shown.at) < patience_ms);
        // Probes have told how it went on from there.
        let probed = facts.and_then(|f| f.report.as_ref().filter(|_| was_linked));
        let place = told
            .and_then(|shown| shown.position(&self.line))
            .map(|place| Position {
                offset: place.offset.max(probed.map_or(0, |report| report.offset)),
                ..place
            });
        let server = self.server(candidate);
        match (place, server.position()) {
            (Some(place), Some(own)) => {
                let beyond = self.line.excess(&place, own, server.owns_its_id());
                // Who was ahead while it still received has got more since.
                let went_on_ms = told
                    .filter(|s| s.is_linked)
                    .map_or(0, |s| self.now.ms_since(s.at));
                let since = self.window().saturating_mul(went_on_ms) / 1_000;
                beyond.is_some_and(|excess| excess.bytes > self.window().saturating_sub(since))
            }
            // The candidate may just have copied a master that came back with less.
            (Some(_), None) => told.and_then(|shown| shown.keys) > Some(self.keys_of_kin(candidate)),
            // It has copied the master since its last INFO: probes have told how far.
            (None, Some(own))
                if told.is_some_and(|shown| shown.offset == Some(0))
                    && facts
                        .and_then(|f| f.report.as_ref())
                        .is_some_and(|r| r.offset > own.offset.saturating_add(self.window())) =>
            {
                true
            }
            // An append-only file tells nothing but its keys; nor does the copy of a master that nobody saw.
            (None, _) => told.is_some_and(|shown| {
                let keys = shown.counted().zip(server.shown.and_then(|shown| shown.keys));
                keys.is_some_and(|(keys, own)| keys > own && (shown.has_aof || are_more_keys(keys, own)))
            }),
        }
    }
}
