//! Invariant: each node publishes the events of each entry exactly once and in log order, with one `+switch-master` per switch.
//! This also holds across a restart, which reapplies entries.
//!
//! Source: docs/COMPATIBILITY.md, events: subscribers act on each, so none may come twice or in another order.

use std::collections::BTreeMap;
use std::ops::Range;

/// For each node, the next entry whose events it must publish.
#[derive(Debug, Default)]
pub(crate) struct Events(BTreeMap<usize, usize>);

impl Events {
    /// `counts` has the number of switches in the entry or across the snapshot, and the number of `+switch-master` events.
    pub(crate) fn published(
        &mut self,
        node: usize,
        entries: Range<usize>,
        counts: (usize, usize),
    ) -> Result<(), String> {
        let next = self.0.entry(node).or_insert(0);
        let expected = *next;
        let index = entries.start;
        *next = entries.end;
        let (switches, published) = counts;
        if index != expected {
            return Err(format!("n{node} tells entry {index} where {expected} is next"));
        }
        if switches != published {
            return Err(format!(
                "n{node} says +switch-master {published} times for {switches} switches"
            ));
        }
        Ok(())
    }
}
