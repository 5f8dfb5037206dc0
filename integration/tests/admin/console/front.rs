//! A relay in front of an admin port that delays requests, drops them, or answers 504 for the sentinel.

use std::collections::BTreeMap;

use anyhow::Result;
use integration::harness::relay::{Relay, Verdict};
use integration::harness::time::pause_ms;
use tokio::sync::watch::Sender;

#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    None,
    /// Each request takes this many milliseconds.
    Slow(u64),
    /// Nothing passes, and nothing is closed.
    Drop,
    /// A request that starts with the first text reaches the sentinel, and is answered 504 with the second.
    Timeout(&'static str, &'static str),
}

pub(super) struct Front {
    relay: Relay,
    fault: Sender<Fault>,
}

impl Front {
    pub(super) fn start(admin: u16) -> Result<Self> {
        let fault = Sender::new(Fault::None);
        // For each connection whose response is replaced, what remains to be sent instead.
        let (shared, answers) = (fault.clone(), Sender::new(BTreeMap::<usize, String>::new()));
        let relay = Relay::start(format!("127.0.0.1:{admin}"), move |link, bytes| {
            let fault = *shared.borrow();
            match fault {
                Fault::Drop => return Verdict::Delay,
                Fault::Slow(ms) if link.is_request && !bytes.is_empty() => pause_ms(ms),
                Fault::Timeout(request, body) if link.is_request && bytes.starts_with(request.as_bytes()) => {
                    let length = body.len();
                    let head = format!(
                        "HTTP/1.1 504 Gateway Timeout\r\nConnection: close\r\nContent-Length: {length}"
                    );
                    answers.send_modify(|answers| {
                        drop(answers.insert(link.number, format!("{head}\r\n\r\n{body}")))
                    });
                }
                _ => {}
            }
            answers.send_modify(|answers| {
                if let Some(answer) = answers.get_mut(&link.number).filter(|_| !link.is_request) {
                    *bytes = std::mem::take(answer).into_bytes();
                }
            });
            Verdict::Forward(bytes.len())
        })?;
        Ok(Self { relay, fault })
    }

    pub(super) fn port(&self) -> u16 {
        self.relay.port()
    }

    pub(super) fn inject(&self, fault: Fault) {
        self.fault.send_replace(fault);
    }
}
