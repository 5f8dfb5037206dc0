//! Orders to the servers of one host take turns. When a machine with hundreds of masters dies, their replicas are often on one other
//! machine, and each order has a server sync its file to that disk.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use sentinel_core::operation::{Operation, OperationResult};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Orders to one host that have their turn.
const AT_ONCE: usize = 64;
/// A server that takes longer goes on without its place: those that hang must not keep their neighbours from being promoted.
const TURN: Duration = Duration::from_millis(100);
/// An order that waited for so long is not sent: it is decided anew.
const WAIT: Duration = Duration::from_secs(1);

/// Nothing is sent before it is polled.
type Order = BoxFuture<'static, OperationResult>;

/// The orders that come in hundreds, and rewrite a file. They look at their server when it is their turn; the others rest on what was
/// seen before, or clients wait for them.
#[must_use]
pub fn takes_turns(what: &Operation) -> bool {
    matches!(
        what,
        Operation::Promote { .. }
            | Operation::Follow {
                resume_writes: false,
                ..
            }
    )
}

/// The hosts that have orders on their way, as the log spells them.
#[derive(Debug, Default)]
pub struct Hosts(BTreeMap<String, Weak<Semaphore>>);

impl Hosts {
    /// The same order, begun when it is its turn; [`OperationResult::Denied`] when that does not come.
    pub fn in_turn(&mut self, host: &str, mut order: Order) -> Order {
        let places = self.0.get(host).and_then(Weak::upgrade).unwrap_or_else(|| {
            let places = Arc::new(Semaphore::new(AT_ONCE));
            self.0.retain(|_, places| places.strong_count() > 0);
            self.0.insert(host.to_owned(), Arc::downgrade(&places));
            places
        });
        Box::pin(async move {
            let Ok(place) = timeout(WAIT, places.acquire()).await else {
                return OperationResult::Denied("too many commands are waiting for its host".to_owned());
            };
            if let Ok(result) = timeout(TURN, &mut order).await {
                return result;
            }
            drop(place);
            order.await
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_full_host_keeps_its_own_orders_waiting_but_not_for_those_that_hang() {
        let answer = OperationResult::Done {
            role: None,
            report: None,
        };
        let quick = || std::future::ready(answer.clone()).boxed();
        let mut hosts = Hosts::default();
        for _ in 0..AT_ONCE {
            let mut hangs = hosts.in_turn("a", std::future::pending().boxed());
            assert_eq!(tokio::task::unconstrained(&mut hangs).now_or_never(), None);
            tokio::spawn(hangs);
        }
        let mut next = hosts.in_turn("a", quick());
        assert_eq!((&mut next).now_or_never(), None);
        assert!(hosts.in_turn("b", quick()).now_or_never().is_some());
        assert_eq!(next.await, answer);
    }
}
