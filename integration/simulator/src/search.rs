//! Searches a range of seeds in parallel for the first one that produces a result.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

/// The result of the lowest seed for which `try_seed` returns `Some`, regardless of the number of cores.
pub(crate) fn first<T: Send>(seeds: Range<u64>, try_seed: impl Fn(u64) -> Option<T> + Sync) -> Option<T> {
    let next = AtomicU64::new(seeds.start);
    let end = AtomicU64::new(seeds.end);
    let search = || {
        loop {
            let seed = next.fetch_add(1, Ordering::SeqCst);
            if seed >= end.load(Ordering::SeqCst) {
                return None;
            }
            if let Some(found) = try_seed(seed) {
                // The other workers still finish the lower seeds that they have started.
                end.fetch_min(seed, Ordering::SeqCst);
                return Some((seed, found));
            }
        }
    };
    let found = thread::scope(|scope| {
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(search)).collect();
        let joined = workers.into_iter().map(|worker| match worker.join() {
            Ok(found) => found,
            Err(panic) => std::panic::resume_unwind(panic),
        });
        joined.flatten().min_by_key(|(seed, _)| *seed)
    });
    found.map(|(_, result)| result)
}
