//! Opens and locks the data directory, which holds the node's identity and its Raft files.
//! "Sealed" files are checksummed and replaced atomically: see `crate::sealed`.
//!
//! ```text
//! <dir>/raft-<port>/        0700, files 0600
//!   LOCK                    flock while the node runs; holds its pid
//!   identity                myid, secret key and the directory's fingerprint (sealed)
//!   boot                    start counter (sealed); updating it at each start tests that the disk is writable
//!   facts/<name>            small values that are not replicated (sealed)
//!   lone                    settings used while not joined (sealed); absent until something is set
//!   CURRENT                 the active generation, with its Raft ID and cluster (sealed): see crate::generation
//!   gen-<number>/
//!     log.redb              log entries and vote; absent until the node joins a cluster
//!     committed             highest committed index (checksum, not synced)
//!     snapshot              last snapshot (sealed)
//! ```
//!
//! Invariants:
//! * An identity is durable before it is used, and is never changed or shared by two nodes.
//! * An error leaves the files as they are.
//! * A copy of the directory is refused: see `fingerprint.rs`.
//! * A directory of release 1247ca4 is converted: see `legacy.rs`.
//!
//! All functions block on the disk; call them before the runtime is busy or from a blocking thread.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::FlockOperation;
use sentinel_core::commit::State;
use sentinel_proto::types::{NodeId, SentinelId};
use serde::{Deserialize, Serialize};

use crate::error::OpenError;
use crate::facts::LocalFacts;
use crate::fingerprint::{self, DirFingerprint};
use crate::generation::{self, Generation};
use crate::legacy;
use crate::log;
use crate::sealed::{self, Kind};
use crate::snapshot;
use crate::types::SnapshotMeta;

const LOCK: &str = "LOCK";
pub(crate) const IDENTITY: &str = "identity";
pub(crate) const BOOT: &str = "boot";
const FACTS: &str = "facts";
const UNJOINED: &str = "lone";
pub(crate) const LOG: &str = "log.redb";
pub(crate) const COMMITTED: &str = "committed";
pub(crate) const SNAPSHOT: &str = "snapshot";

/// How to open a data directory.
#[derive(Debug, Clone, Default)]
pub struct DirOptions {
    /// The configured `sentinel myid`, or `None` for a random one. After the first start, a mismatch only logs a warning.
    pub myid: Option<SentinelId>,
    /// Accept a directory that was moved to another file system. This is safe only if the original will never run again.
    pub accept_moved: bool,
}

/// The node's identity, which lasts as long as its data directory.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) myid: SentinelId,
    /// Seed of the Ed25519 key pair.
    pub(crate) secret_key: [u8; 32],
    pub(crate) fingerprint: DirFingerprint,
}

impl Identity {
    pub(crate) fn new(myid: SentinelId, fingerprint: DirFingerprint) -> Self {
        Self {
            myid,
            secret_key: rand::random(),
            fingerprint,
        }
    }
}

impl fmt::Debug for Identity {
    /// Omits the secret key, so that it is never logged.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity")
            .field("myid", &self.myid)
            .field("place", &self.fingerprint)
            .finish_non_exhaustive()
    }
}

/// The initial contents of a generation's directory.
#[derive(Debug)]
pub(crate) enum Content {
    /// No files, for an unjoined node.
    Nothing,
    /// An empty log, for a node that joins an existing cluster.
    EmptyLog,
    /// A log that begins with this snapshot.
    Bootstrapped(SnapshotMeta, Arc<State>),
}

/// An opened data directory: held exclusively until dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    identity: Identity,
    generation: Generation,
    boot: u64,
    lock: Arc<File>,
    /// Called after each durable step of a generation change.
    #[cfg(test)]
    pub(crate) after_step: StepHook,
}

impl DataDir {
    /// Opens `path` (`<dir>/raft-<port>`), creating it at first start; its parent must exist.
    ///
    /// # Errors
    /// Each cause has its variant of [`OpenError`]; nothing is overwritten.
    pub fn open(path: &Path, options: &DirOptions) -> Result<Self, OpenError> {
        sealed::create_dir(path)?;
        let lock = take_lock(path)?;
        remove_leftovers(&[path.to_path_buf(), path.join(FACTS)])?;
        let fingerprint = fingerprint::of(path, &path.join(LOCK), &lock)?;
        let identity_file = path.join(IDENTITY);
        if sealed::is_of_kind(&identity_file, Kind::OldIdentity)? {
            legacy::convert(path, &fingerprint, options)?;
        }
        let stored = sealed::read_value::<Identity>(&identity_file, Kind::Identity)?;
        let identity = match stored {
            Some(identity) => check_identity(path, identity, fingerprint, options)?,
            None => new_identity(path, fingerprint, options)?,
        };
        legacy::set_aside(path)?;
        let generation = open_generation(path)?;
        let boot_file = path.join(BOOT);
        let boot = match legacy::read_boot_count(&boot_file)? {
            Some(boot) => boot,
            None => sealed::read_value::<u64>(&boot_file, Kind::Boot)?.unwrap_or(0),
        };
        let boot = boot.wrapping_add(1);
        match sealed::write_value(&boot_file, Kind::Boot, &boot) {
            // A member can start on a full disk, because its log has reserved space.
            Err(OpenError::Full { .. }) if !generation.is_unjoined() => {}
            written => written?,
        }
        sealed::create_dir(&path.join(FACTS))?;
        Ok(Self {
            path: path.to_path_buf(),
            identity,
            generation,
            boot,
            lock: Arc::new(lock),
            #[cfg(test)]
            after_step: StepHook::default(),
        })
    }

    /// The directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Identity shown to clients.
    #[must_use]
    pub fn myid(&self) -> &SentinelId {
        &self.identity.myid
    }

    /// The seed of the node's Ed25519 key pair. It must never be logged or displayed.
    #[must_use]
    pub fn secret_key(&self) -> &[u8; 32] {
        &self.identity.secret_key
    }

    /// The active generation.
    #[must_use]
    pub fn generation(&self) -> &Generation {
        &self.generation
    }

    /// The active generation's Raft ID, which is never 0.
    #[must_use]
    pub fn raft_id(&self) -> NodeId {
        self.generation.raft_id
    }

    /// The active generation's cluster ID, or 0 if the node has not joined.
    #[must_use]
    pub fn cluster_id(&self) -> u64 {
        self.generation.cluster_id
    }

    /// How many times this directory was opened, this time included.
    #[must_use]
    pub fn boot_count(&self) -> u64 {
        self.boot
    }

    /// The settings stored while the node was not joined, or else `base`, from its configuration file. Blocks on the disk.
    ///
    /// # Errors
    /// As [`DataDir::open`].
    pub fn unjoined_settings(&self, base: &State) -> Result<State, OpenError> {
        crate::unjoined::settings(&self.path.join(UNJOINED), base, self.raft_id(), self.myid())
    }

    /// The store of this node's unreplicated values. It may be used while the Raft engine runs.
    #[must_use]
    pub fn facts(&self) -> LocalFacts {
        LocalFacts::new(self.path.join(FACTS), Arc::clone(&self.lock))
    }

    pub(crate) fn unjoined_file(&self) -> PathBuf {
        unjoined_file(&self.path)
    }

    /// Creates and syncs the files of the next generation, without activating it.
    pub(crate) fn prepare(&self, next: &Generation, content: &Content) -> Result<(), OpenError> {
        // Never overwrite a generation in which Raft may have run.
        if next.number <= self.generation.number && !self.generation.is_unjoined() {
            return Err(OpenError::Raft(format!(
                "generation {} has already been used",
                next.number
            )));
        }
        let path = generation::make_empty(&self.path, next.number)?;
        self.step("directory")?;
        if let Content::Bootstrapped(meta, state) = content {
            snapshot::create(&path.join(SNAPSHOT), meta, state)?;
            self.step("snapshot")?;
        }
        if !matches!(content, Content::Nothing) {
            log::create(&path.join(LOG), next.raft_id.0)?;
            self.step("log")?;
        }
        Ok(())
    }

    /// Activates a prepared generation. After an error, either generation may be active until `CURRENT` is read again.
    pub(crate) fn activate(&mut self, next: Generation) -> Result<(), OpenError> {
        generation::write(&self.path, &next)?;
        self.step("CURRENT")?;
        let previous = std::mem::replace(&mut self.generation, next);
        if previous.number != self.generation.number {
            // An unjoined node had no log.
            let _ = crate::reserve::release(&previous.path(&self.path).join(LOG));
        }
        if let Err(e) = generation::remove_old(&self.path, &self.generation) {
            tracing::warn!(error = %e, "raft: cannot remove old generations");
        }
        Ok(())
    }

    /// Reads the active generation after a failed write, and writes it back to test the disk.
    pub(crate) fn reopen(&mut self) -> Result<(), OpenError> {
        let generation = open_generation(&self.path)?;
        generation::write(&self.path, &generation)?;
        self.generation = generation;
        Ok(())
    }

    #[cfg(not(test))]
    #[expect(
        clippy::unused_self,
        clippy::unnecessary_wraps,
        reason = "a hook of the tests"
    )]
    fn step(&self, _name: &str) -> Result<(), OpenError> {
        Ok(())
    }

    #[cfg(test)]
    fn step(&self, name: &str) -> Result<(), OpenError> {
        (self.after_step.0)(name).map_err(|e| OpenError::from_io(&self.path, e))
    }
}

/// Lets tests copy the directory, or inject an error, after each durable step of a generation change.
#[cfg(test)]
pub(crate) struct StepHook(pub(crate) Step);

#[cfg(test)]
type Step = Box<dyn Fn(&str) -> io::Result<()> + Send + Sync>;

#[cfg(test)]
impl Default for StepHook {
    fn default() -> Self {
        Self(Box::new(|_| Ok(())))
    }
}

#[cfg(test)]
impl fmt::Debug for StepHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StepHook")
    }
}

/// The file that holds an unjoined node's settings.
pub(crate) fn unjoined_file(dir: &Path) -> PathBuf {
    dir.join(UNJOINED)
}

pub(crate) fn take_lock(path: &Path) -> Result<File, OpenError> {
    let lock_path = path.join(LOCK);
    let io_error = |e: io::Error| OpenError::from_io(&lock_path, e);
    let mut lock = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&lock_path)
        .map_err(io_error)?;
    if let Err(e) = rustix::fs::flock(lock.as_fd(), FlockOperation::NonBlockingLockExclusive) {
        if e == rustix::io::Errno::WOULDBLOCK {
            let mut text = String::new();
            let pid = lock
                .read_to_string(&mut text)
                .ok()
                .and_then(|_| text.trim().parse().ok());
            return Err(OpenError::InUse {
                dir: path.to_path_buf(),
                pid,
            });
        }
        return Err(io_error(e.into()));
    }
    let pid = format!("{}\n", std::process::id());
    // Overwrite in place: on a full disk, a block freed by truncation may not be available again.
    lock.rewind()
        .and_then(|()| lock.write_all(pid.as_bytes()))
        .and_then(|()| lock.set_len(pid.len() as u64))
        .and_then(|()| lock.sync_all())
        .map_err(io_error)?;
    Ok(lock)
}

/// Removes temporary files left by a crash. They were never renamed, so nothing depends on them.
fn remove_leftovers(dirs: &[PathBuf]) -> Result<(), OpenError> {
    for dir in dirs {
        let entries = match fs::read_dir(dir) {
            Ok(entries) => entries,
            Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
            Err(e) => return Err(OpenError::from_io(dir, e)),
        };
        for entry in entries.flatten() {
            let file = entry.path();
            if file.extension().is_some_and(|e| e == "tmp") {
                fs::remove_file(&file).map_err(|e| OpenError::from_io(&file, e))?;
            }
        }
    }
    Ok(())
}

/// Checks the stored `myid` and fingerprint. Returns `true` if the directory was moved and `options` accepts that.
pub(crate) fn check_fingerprint(
    path: &Path,
    myid: &SentinelId,
    stored: &DirFingerprint,
    current: &DirFingerprint,
    options: &DirOptions,
) -> Result<bool, OpenError> {
    if let Some(configured) = options.myid.as_ref().filter(|configured| *configured != myid) {
        tracing::warn!(
            "The file says 'sentinel myid {configured}', but the data directory {} belongs to sentinel {myid}, and that ID stays. Correct \
             the line, or use another 'dir' to start as a new sentinel",
            path.display()
        );
    }
    match fingerprint::mismatch(stored, current) {
        None => Ok(false),
        Some(_) if options.accept_moved => Ok(true),
        Some(reason) => Err(OpenError::Copied {
            dir: path.to_path_buf(),
            reason,
        }),
    }
}

fn check_identity(
    path: &Path,
    stored: Identity,
    current: DirFingerprint,
    options: &DirOptions,
) -> Result<Identity, OpenError> {
    if !check_fingerprint(path, &stored.myid, &stored.fingerprint, &current, options)? {
        return Ok(stored);
    }
    let identity = Identity {
        fingerprint: current,
        ..stored
    };
    sealed::write_value(&path.join(IDENTITY), Kind::Identity, &identity)?;
    Ok(identity)
}

pub(crate) fn new_identity(
    path: &Path,
    fingerprint: DirFingerprint,
    options: &DirOptions,
) -> Result<Identity, OpenError> {
    let identity_file = path.join(IDENTITY);
    let found = [LOG, legacy::CLUSTER_ID_FILE, SNAPSHOT]
        .iter()
        .map(|name| path.join(name))
        .chain([generation::current_file(path), unjoined_file(path)])
        .find(|file| file.exists());
    if let Some(file) = found {
        return Err(OpenError::Corrupt {
            path: identity_file,
            reason: format!("missing, although {} exists", file.display()),
        });
    }
    let myid = options
        .myid
        .clone()
        .unwrap_or_else(|| SentinelId::from_bytes(rand::random()));
    let identity = Identity::new(myid, fingerprint);
    sealed::write_value(&identity_file, Kind::Identity, &identity)?;
    Ok(identity)
}

/// Returns the active generation, creating the first one if there is none.
fn open_generation(path: &Path) -> Result<Generation, OpenError> {
    let generation = match generation::read(path)? {
        Some(generation) => generation,
        None => first_generation(path)?,
    };
    generation::remove_unfinished(path, &generation)?;
    let dir = generation.path(path);
    if generation.is_unjoined() {
        sealed::create_dir(&dir)?;
    }
    remove_leftovers(&[dir])?;
    Ok(generation)
}

fn first_generation(path: &Path) -> Result<Generation, OpenError> {
    for number in generation::list_numbers(path)? {
        let dir = generation::path(path, number);
        // `gen-0` holds only the files of a converted release.
        let used = number > 0 && dir.join(LOG).exists();
        if used {
            return Err(OpenError::Corrupt {
                path: generation::current_file(path),
                reason: format!("missing, although {} exists", dir.display()),
            });
        }
    }
    let first = Generation::first(Vec::new());
    generation::make_empty(path, first.number)?;
    generation::write(path, &first)?;
    Ok(first)
}
