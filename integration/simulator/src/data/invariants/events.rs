//! Each entry is news once on each node, in the order of the log, and a switch is told with it: also after a restart, which
//! applies again what was applied before.
//!
//! Source: docs/COMPATIBILITY.md, events: subscribers act on each, so none may come twice or in another order.

use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Debug, Default)]
pub(crate) struct Events(BTreeMap<usize, usize>);

impl Events {
    /// `counts`: switches in the entry, or between the two ends of a snapshot, and how many `+switch-master` were said.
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
        let (switches, said) = counts;
        if index != expected {
            return Err(format!("n{node} tells entry {index} where {expected} is next"));
        }
        if switches != said {
            return Err(format!(
                "n{node} says +switch-master {said} times for {switches} switches"
            ));
        }
        Ok(())
    }
}
