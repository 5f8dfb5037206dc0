//! Writes the log on a dedicated thread, which commits each batch of queued requests with one transaction and one sync.
//!
//! ```text
//! RaftCore ─ append / vote / truncate / purge ─> queue ─> batch ─> redb commit (fsync) ─> callbacks
//! ```
//!
//! Invariants:
//! * Requests take effect in queue order, and a callback reports success only after the sync.
//! * After the first error, nothing is written and every request fails. A failed `fsync` is never retried, because the kernel
//!   may already have marked the unwritten pages as clean. [`crate::restart`] reopens the log instead.
//!
//! Records carry their own checksum over key and value: redb verifies its pages when it opens, not at each read.

use std::io;
use std::thread;

use openraft::storage::IOFlushed;
use redb::{Database, Durability, TableDefinition};
use tokio::sync::{mpsc, oneshot, watch};

use crate::disk::Disk;
use crate::types::TypeConfig;

/// Maps log indexes to entry records.
pub(crate) const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");
/// Maps the keys below to metadata records.
pub(crate) const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");
/// Key of the vote in [`META`].
pub(crate) const VOTE: &str = "vote";
/// Key of the last purged log id in [`META`].
pub(crate) const PURGED: &str = "purged";
/// Key of the owner's node id in [`META`].
pub(crate) const OWNER: &str = "owner";

/// The capacity of the request queue. `RaftCore` waits while it is full.
const QUEUE: usize = 1024;
/// The maximum number of requests in one transaction.
const MAX_BATCH: usize = 256;

type Done = oneshot::Sender<io::Result<()>>;

/// A request to the writer thread.
pub(crate) enum Op {
    /// Stores entries: index and record.
    Append(Vec<(u64, Vec<u8>)>, IOFlushed<TypeConfig>),
    /// Stores the vote.
    Vote(Vec<u8>, Done),
    /// Removes all entries from this index on.
    Truncate(u64, Done),
    /// Removes all entries up to this index and stores the purged log ID. It has no callback, because a lost purge only
    /// leaves extra entries.
    Purge(u64, Vec<u8>),
    /// Closes the file and ends the thread.
    Stop(oneshot::Sender<()>),
}

/// The async handle to the writer thread.
#[derive(Clone, Debug)]
pub(crate) struct Writer {
    queue: mpsc::Sender<Op>,
    failed: watch::Receiver<Option<String>>,
}

impl Writer {
    /// Starts the thread.
    pub(crate) fn start(db: Database, disk: Disk) -> io::Result<Self> {
        let (queue, requests) = mpsc::channel(QUEUE);
        let (failure, failed) = watch::channel(None);
        thread::Builder::new()
            .name("raft-log".to_owned())
            .spawn(move || run(db, &disk, requests, &failure))?;
        Ok(Self { queue, failed })
    }

    /// The first error; nothing was written after it.
    pub(crate) fn failed(&self) -> watch::Receiver<Option<String>> {
        self.failed.clone()
    }

    /// Queues a request.
    pub(crate) async fn submit(&self, op: Op) -> io::Result<()> {
        self.queue.send(op).await.map_err(|_| closed())
    }

    /// Queues a request and waits until it is durable.
    pub(crate) async fn perform(&self, op: impl FnOnce(Done) -> Op) -> io::Result<()> {
        let (done, result) = oneshot::channel();
        self.submit(op(done)).await?;
        result.await.map_err(|_| closed())?
    }

    /// Waits for what is queued, closes the file and ends the thread.
    pub(crate) async fn stop(&self) {
        let (done, stopped) = oneshot::channel();
        if self.submit(Op::Stop(done)).await.is_ok() {
            // An error means that the thread has ended already.
            let _ = stopped.await;
        }
    }
}

fn closed() -> io::Error {
    io::Error::other("the log is closed")
}

fn run(db: Database, disk: &Disk, mut requests: mpsc::Receiver<Op>, failure: &watch::Sender<Option<String>>) {
    let mut stopped = None;
    while stopped.is_none() {
        let Some(first) = requests.blocking_recv() else {
            break;
        };
        let mut batch = Vec::new();
        let mut next = Some(first);
        while let Some(op) = next {
            if let Op::Stop(done) = op {
                stopped = Some(done);
                break;
            }
            batch.push(op);
            next = if batch.len() < MAX_BATCH {
                requests.try_recv().ok()
            } else {
                None
            };
        }
        if failure.borrow().is_none() && !batch.is_empty() {
            if let Err(e) = disk.timed(|| write(&db, &batch)) {
                tracing::error!(error = %e, "raft log: write failed");
                failure.send_replace(Some(e.to_string()));
            }
        }
        let failed = failure.borrow().clone();
        for op in batch {
            complete(op, failed.as_deref());
        }
    }
    drop(db);
    if let Some(done) = stopped {
        // The caller may have stopped waiting.
        let _ = done.send(());
    }
}

fn write(db: &Database, batch: &[Op]) -> Result<(), redb::Error> {
    let mut transaction = db.begin_write()?;
    transaction.set_durability(Durability::Immediate)?;
    {
        let mut log = transaction.open_table(LOG)?;
        // Opened lazily, because most transactions only append.
        let meta = || transaction.open_table(META);
        for op in batch {
            match op {
                Op::Append(records, _) => {
                    for (index, record) in records {
                        log.insert(index, record.as_slice())?;
                    }
                }
                Op::Vote(record, _) => {
                    meta()?.insert(VOTE, record.as_slice())?;
                }
                Op::Truncate(from, _) => log.retain_in(*from.., |_, _| false)?,
                Op::Purge(upto, record) => {
                    log.retain_in(..=*upto, |_, _| false)?;
                    meta()?.insert(PURGED, record.as_slice())?;
                }
                Op::Stop(_) => {}
            }
        }
    }
    Ok(transaction.commit()?)
}

fn complete(op: Op, failed: Option<&str>) {
    let result = || match failed {
        None => Ok(()),
        Some(reason) => Err(io::Error::other(format!("raft log: {reason}"))),
    };
    match op {
        Op::Append(_, flushed) => flushed.io_completed(result()),
        // The receiver may be gone during shutdown.
        Op::Vote(_, done) | Op::Truncate(_, done) => drop(done.send(result())),
        Op::Purge(..) | Op::Stop(_) => {}
    }
}
