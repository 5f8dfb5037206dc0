//! The election timer. It replaces openraft's, whose fixed timeout cannot suit both loopback and a slow disk.
//!
//! A node starts a Pre-Vote one lease after it last heard a Raft leader. It retries often, because a Pre-Vote is not disruptive
//! and late replies still count. A real election must not be interrupted, so the timer pauses while this node saves a vote for
//! any candidate. The timeout then doubles with each vote, until a Raft leader is heard.

use std::time::Duration;

use crate::observe::Observer;
use crate::types::Raft;

/// The timeout grows to eight leases.
const MAX_DOUBLINGS: u32 = 3;

/// Runs until it is dropped. `saving_vote` is true while a vote is being written.
pub(crate) async fn campaign(
    raft: Raft,
    observer: Observer,
    mut saving_vote: tokio::sync::watch::Receiver<bool>,
) {
    let (lease, max_jitter_ms) = (observer.settings.lease(), observer.settings.max_jitter_ms());
    let mut heard = observer.heard_leader.clone();
    let (mut timeout, mut doublings) = (lease, 0);
    loop {
        let jitter = Duration::from_millis(rand::random_range(0..=max_jitter_ms));
        let is_saving = *saving_vote.borrow();
        tokio::select! {
            biased;
            Ok(()) = saving_vote.changed() => if !*saving_vote.borrow() {
                timeout = lease * 2u32.pow(doublings);
                doublings = MAX_DOUBLINGS.min(doublings + 1);
            },
            Ok(()) = heard.changed() => (timeout, doublings) = (lease, 0),
            () = tokio::time::sleep(timeout + jitter), if !is_saving => if observer.is_leading() {
                (timeout, doublings) = (lease, 0);
            } else {
                timeout = lease / 4;
                // `true` runs a Pre-Vote first.
                if raft.trigger().elect(true).await.is_err() {
                    return;
                }
            },
            else => return,
        }
    }
}
