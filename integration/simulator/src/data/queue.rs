//! What is due, in order: by time, and of the same time in the order in which it was put in.
//!
//! Nearly everything is due within two seconds, and goes on a wheel with one list for each millisecond. The rest waits in a map.

use std::collections::BTreeMap;

/// Milliseconds that the wheel holds.
const WHEEL_MS: u64 = 2_048;
/// The end of a list.
const END: usize = usize::MAX;

#[derive(Debug)]
pub(crate) struct Queue<T> {
    /// Nothing is due before.
    now: u64,
    /// First and last place of each millisecond.
    wheel: Vec<(usize, usize)>,
    /// Events, each with the place of the next one of its millisecond.
    places: Vec<(Option<T>, usize)>,
    free: Vec<usize>,
    /// By time and order. They were put in before any on the wheel that are due at the same time.
    later: BTreeMap<(u64, u64), T>,
    sequence: u64,
}

impl<T> Queue<T> {
    pub(crate) fn new() -> Self {
        Self {
            now: 0,
            wheel: vec![(END, END); WHEEL_MS as usize],
            places: Vec::new(),
            free: Vec::new(),
            later: BTreeMap::new(),
            sequence: 0,
        }
    }

    /// `at` is not before what was taken out last.
    pub(crate) fn push(&mut self, at: u64, event: T) {
        if at - self.now >= WHEEL_MS {
            self.sequence += 1;
            self.later.insert((at, self.sequence), event);
        } else {
            self.put_on_wheel(at, event);
        }
    }

    fn put_on_wheel(&mut self, at: u64, event: T) {
        let place = self.free.pop().unwrap_or_else(|| {
            self.places.push((None, END));
            self.places.len() - 1
        });
        self.places[place] = (Some(event), END);
        let (first, last) = &mut self.wheel[(at % WHEEL_MS) as usize];
        match *first {
            END => *first = place,
            _ => self.places[*last].1 = place,
        }
        *last = place;
    }

    /// What is due first, and when.
    pub(crate) fn pop(&mut self) -> Option<(u64, T)> {
        loop {
            let (first, _) = &mut self.wheel[(self.now % WHEEL_MS) as usize];
            if let Some((event, next)) = self.places.get_mut(*first) {
                self.free.push(std::mem::replace(first, *next));
                return Some((self.now, event.take()?));
            }
            if self.free.len() == self.places.len() && self.later.is_empty() {
                return None;
            }
            self.turn();
        }
    }

    /// The millisecond that is over becomes the last one of the wheel.
    fn turn(&mut self) {
        let last = self.now + WHEEL_MS;
        self.now += 1;
        while let Some(entry) = self.later.first_entry().filter(|entry| entry.key().0 == last) {
            let event = entry.remove();
            self.put_on_wheel(last, event);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_time_keeps_the_order() {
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
    fn what_waited_beside_the_wheel_comes_before_what_was_put_in_later() {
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
