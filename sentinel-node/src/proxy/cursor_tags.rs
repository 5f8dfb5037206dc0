//! Keeps the tag of each server's scan cursors. It comes from the run ID that the sentinels report, because the proxy may have no
//! rights on the server.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use sentinel_core::proxy::CursorTag;
use sentinel_proto::HostPort;

use crate::clock::Moment;

/// For this long after a server may have restarted, a sentinel's report may be about the earlier process.
const REPORTS_MAY_BE_OLD: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct CursorTags(RefCell<BTreeMap<HostPort, Arc<Process>>>);

/// The process at a server's address: its tag, and when the proxy last lost it.
pub(super) struct Process(ArcSwap<(CursorTag, Option<Moment>)>);

impl CursorTags {
    pub(super) fn at(&self, server: &HostPort) -> Arc<Process> {
        let unreported = || {
            let tag = CursorTag::of(server.to_string().as_bytes());
            Arc::new(Process(ArcSwap::from_pointee((tag, None))))
        };
        Arc::clone(
            self.0
                .borrow_mut()
                .entry(server.clone())
                .or_insert_with(unreported),
        )
    }
}

impl Process {
    pub(super) fn tag(&self) -> CursorTag {
        self.0.load().0
    }

    /// Takes the report of a sentinel that is connected to the server.
    pub(super) fn report(&self, run_id: &str) {
        let (_, lost_at) = **self.0.load();
        if lost_at.is_none_or(|at| at.elapsed() >= REPORTS_MAY_BE_OLD) && !run_id.is_empty() {
            self.0.store(Arc::new((CursorTag::of(run_id.as_bytes()), None)));
        }
    }
}

/// Lasts as long as a control connection. After that, the server may restart unnoticed.
pub(super) struct Connected(pub(super) Arc<Process>);

impl Drop for Connected {
    fn drop(&mut self) {
        let unique = CursorTag::of(&rand::random::<[u8; 8]>());
        self.0.0.store(Arc::new((unique, Some(Moment::now()))));
    }
}
