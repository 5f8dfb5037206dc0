//! The event queue, ordered by time and then by insertion.
//!
//! Nearly all events are due within two seconds, and go on a timing wheel with one list per millisecond. The rest wait in a map.

use std::collections::BTreeMap;

/// The time span of the wheel.
const WHEEL_MS: u64 = 2_048;
/// The end of a list.
const END: usize = usize::MAX;

#[derive(Debug)]
pub(crate) struct Queue<T> {
    /// No event is due before this time.
    now: u64,
    /// The head and tail of each millisecond's list, as indexes into `nodes`.
    wheel: Vec<(usize, usize)>,
    /// The list nodes: an event and the index of the next node.
    nodes: Vec<(Option<T>, usize)>,
    free: Vec<usize>,
    /// Events beyond the wheel, by time and sequence number. They precede any pushed directly onto the wheel for the same time.
    overflow: BTreeMap<(u64, u64), T>,
    sequence: u64,
}

impl<T> Queue<T> {
    pub(crate) fn new() -> Self {
        Self {
            now: 0,
            wheel: vec![(END, END); WHEEL_MS as usize],
            nodes: Vec::new(),
            free: Vec::new(),
            overflow: BTreeMap::new(),
            sequence: 0,
        }
    }

    /// `at` must not be earlier than the last popped event.
    pub(crate) fn push(&mut self, at: u64, event: T) {
        if at - self.now >= WHEEL_MS {
            self.sequence += 1;
            self.overflow.insert((at, self.sequence), event);
        } else {
            self.put_on_wheel(at, event);
        }
    }

    fn put_on_wheel(&mut self, at: u64, event: T) {
        let index = self.free.pop().unwrap_or_else(|| {
            self.nodes.push((None, END));
            self.nodes.len() - 1
        });
        self.nodes[index] = (Some(event), END);
        let (first, last) = &mut self.wheel[(at % WHEEL_MS) as usize];
        match *first {
            END => *first = index,
            _ => self.nodes[*last].1 = index,
        }
        *last = index;
    }

    /// Removes the earliest event, and returns it with its time.
    pub(crate) fn pop(&mut self) -> Option<(u64, T)> {
        loop {
            let (first, _) = &mut self.wheel[(self.now % WHEEL_MS) as usize];
            if let Some((event, next)) = self.nodes.get_mut(*first) {
                self.free.push(std::mem::replace(first, *next));
                return Some((self.now, event.take()?));
            }
            if self.free.len() == self.nodes.len() && self.overflow.is_empty() {
                return None;
            }
            self.turn();
        }
    }

    /// Advances by one millisecond, and reuses the emptied list for the far end of the wheel.
    fn turn(&mut self) {
        let last = self.now + WHEEL_MS;
        self.now += 1;
        while let Some(entry) = self.overflow.first_entry().filter(|entry| entry.key().0 == last) {
            let event = entry.remove();
            self.put_on_wheel(last, event);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simultaneous_events_keep_insertion_order() {
        let mut queue = Queue::new();
        for (at, what) in [(5, "c"), (1, "a"), (5, "d"), (2, "b")] {
            queue.push(at, what);
        }
        assert_eq!(queue.pop(), Some((1, "a")));
        queue.push(5, "e");
        let rest: Vec<&str> = std::iter::from_fn(|| queue.pop()).map(|(_, what)| what).collect();
        assert_eq!(rest, ["b", "c", "d", "e"]);
    }

    #[test]
    fn events_beyond_the_wheel_keep_insertion_order() {
        let mut queue = Queue::new();
        for (at, what) in [(3 * WHEEL_MS, "d"), (WHEEL_MS, "b"), (1, "a")] {
            queue.push(at, what);
        }
        assert_eq!(queue.pop(), Some((1, "a")));
        queue.push(WHEEL_MS, "c");
        let rest: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();
        assert_eq!(rest, [(WHEEL_MS, "b"), (WHEEL_MS, "c"), (3 * WHEEL_MS, "d")]);
    }
}
