//! Limits concurrent role changes per host. When a machine with hundreds of masters fails, their replicas are often on one
//! other machine, and each role change makes a server sync its configuration file to that machine's disk.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use sentinel_core::operation::{Operation, OperationResult};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// The maximum number of concurrent commands per host.
const SLOTS_PER_HOST: usize = 64;
/// A command that takes longer releases its slot, so that hung servers do not block the promotion of their neighbours.
const SLOT_TIMEOUT: Duration = Duration::from_millis(100);
/// A command that has been queued for this long is dropped, and decided again.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);

/// A command. Nothing is sent until it is polled.
type PendingCommand = BoxFuture<'static, OperationResult>;

/// Whether the limit applies. These commands come in hundreds, rewrite a file, and recheck their server after queueing.
/// Others must not be delayed, because they rely on an earlier observation or clients are waiting for them.
#[must_use]
pub fn is_host_limited(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::Promote { .. }
            | Operation::Follow {
                resume_writes: false,
                ..
            }
    )
}

/// A semaphore for each host with commands in flight, keyed by the host's recorded name.
#[derive(Debug, Default)]
pub struct HostLimits(BTreeMap<String, Weak<Semaphore>>);

impl HostLimits {
    /// Runs the command once the host has a free slot. Yields [`OperationResult::Denied`] if the wait times out.
    pub fn limit(&mut self, host: &str, mut command: PendingCommand) -> PendingCommand {
        let slots = self.0.get(host).and_then(Weak::upgrade).unwrap_or_else(|| {
            let slots = Arc::new(Semaphore::new(SLOTS_PER_HOST));
            self.0.retain(|_, slots| slots.strong_count() > 0);
            self.0.insert(host.to_owned(), Arc::downgrade(&slots));
            slots
        });
        Box::pin(async move {
            let Ok(slot) = timeout(QUEUE_TIMEOUT, slots.acquire()).await else {
                return OperationResult::Denied("too many commands are waiting for its host".to_owned());
            };
            if let Ok(result) = timeout(SLOT_TIMEOUT, &mut command).await {
                return result;
            }
            drop(slot);
            command.await
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn the_limit_is_per_host_and_hung_commands_release_their_slots() {
        let answer = OperationResult::Done {
            role: None,
            report: None,
        };
        let quick = || std::future::ready(answer.clone()).boxed();
        let mut hosts = HostLimits::default();
        for _ in 0..SLOTS_PER_HOST {
            let mut hangs = hosts.limit("a", std::future::pending().boxed());
            assert_eq!(tokio::task::unconstrained(&mut hangs).now_or_never(), None);
            tokio::spawn(hangs);
        }
        let mut next = hosts.limit("a", quick());
        assert_eq!((&mut next).now_or_never(), None);
        assert!(hosts.limit("b", quick()).now_or_never().is_some());
        assert_eq!(next.await, answer);
    }
}
