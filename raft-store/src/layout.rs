//! Encodes the replicated state for storage and transfer, in a format that later releases can extend.
//! A fixed set of base fields comes first. Every field added since then follows as a numbered part.
//!
//! ```text
//! [version 3] [base fields: positional, never changed] { [number: u32 LE] [length: u32 LE] [part] }*
//! ```
//!
//! * A new field of [`State`] takes the next number. A part's layout never changes: a new layout also needs a new number.
//! * Empty parts are omitted, so a build that knows no parts can read the state until a newer feature is used. No feature is
//!   used before all members support it (`sentinel_proto::peer::LOG_VERSION`).
//! * A part with an unknown number is kept and written back unchanged.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use sentinel_core::commit::provenance::Provenance;
use sentinel_core::commit::{Group, MasterMap, Member, Membership, State};
use sentinel_proto::peer::MAX_FRAME_BYTES;
use sentinel_proto::types::{MasterName, NodeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::codec::{self, CODEC_VERSION, CodecError};
use crate::error::OpenError;
use crate::sealed::{self, Kind};

/// The log version that all members support.
const COMMON_LOG_VERSION: u32 = 1;
/// [`State::audit`].
const AUDIT: u32 = 2;
/// [`Group::downtimes`] of all groups.
const DOWNTIMES: u32 = 3;
/// `Lineage::protected` of all groups.
const PROTECTED: u32 = 4;
/// [`Group::ledger`] of all groups.
const LEDGERS: u32 = 5;
/// [`State::recovery`].
const RECOVERY: u32 = 6;
/// The strays of all ledgers: replicas that were released without being parked.
const STRAYS: u32 = 7;
/// For all groups, the servers that `drain` is preparing to be stopped.
const DRAINING: u32 = 8;
/// For all groups, the entry that last changed each setting.
const STAMPS: u32 = 9;
/// Which other clusters' changes the state contains.
const PROVENANCE: u32 = 10;
/// [`State::files`].
const FILES: u32 = 11;
/// [`Group::left_fenced`].
const LEFT_FENCED: u32 = 12;
/// The groups whose ledger trusts the master's AOF.
const TRUSTED_AOFS: u32 = 13;
/// [`Group::set_aside`].
const SET_ASIDE: u32 = 14;

type Groups = MasterMap<Arc<Group>>;

type Parts = BTreeMap<u32, Vec<u8>>;

/// The size of a part's number, and of its length.
const NUMBER_BYTES: usize = 4;

/// The base fields. None may be added, moved or removed.
#[derive(Serialize, Deserialize)]
struct BaseFields {
    last_applied: u64,
    current_epoch: u64,
    members: BTreeMap<NodeId, Member>,
    groups: BTreeMap<MasterName, Arc<Group>>,
    membership: Arc<Membership>,
}

/// Encodes a state.
///
/// # Errors
/// As [`codec::encode`].
pub fn encode(state: &State) -> Result<Vec<u8>, CodecError> {
    // Destructure exhaustively, so that a new field does not compile until it is encoded.
    let State {
        last_applied,
        current_epoch,
        members,
        groups,
        membership,
        log_version,
        audit,
        recovery,
        provenance,
        files,
        unknown,
    } = state;
    let mut bytes = codec::encode(&BaseFields {
        last_applied: *last_applied,
        current_epoch: *current_epoch,
        members: members.clone(),
        groups: groups
            .iter()
            .map(|(name, group)| (name.clone(), Arc::clone(group)))
            .collect(),
        membership: Arc::clone(membership),
    })?;
    let mut parts: BTreeMap<u32, Vec<u8>> = BTreeMap::clone(unknown);
    if *log_version > 0 {
        parts.insert(COMMON_LOG_VERSION, codec::encode(log_version)?);
    }
    if audit.entries().next().is_some() {
        parts.insert(AUDIT, codec::encode(&**audit)?);
    }
    encode_groups(groups, &mut parts)?;
    if **provenance != Provenance::default() {
        parts.insert(PROVENANCE, codec::encode(&**provenance)?);
    }
    if !files.is_empty() {
        parts.insert(FILES, codec::encode(&**files)?);
    }
    if *recovery != sentinel_core::commit::Recovery::default() {
        parts.insert(RECOVERY, codec::encode(recovery)?);
    }
    for (number, part) in parts {
        let too_large = |_| CodecError::TooLarge { bytes: part.len() };
        let length = u32::try_from(part.len()).map_err(too_large)?;
        bytes.extend_from_slice(&number.to_le_bytes());
        bytes.extend_from_slice(&length.to_le_bytes());
        bytes.extend_from_slice(&part);
    }
    match bytes.len() {
        0..=MAX_FRAME_BYTES => Ok(bytes),
        bytes => Err(CodecError::TooLarge { bytes }),
    }
}

/// Encodes the fields of `Group` that are not in the base layout.
fn encode_groups(groups: &Groups, parts: &mut Parts) -> Result<(), CodecError> {
    fn non_empty<K, V>(map: &BTreeMap<K, V>) -> Option<&BTreeMap<K, V>> {
        (!map.is_empty()).then_some(map)
    }
    put_each(parts, DOWNTIMES, groups, |group| non_empty(&group.downtimes))?;
    put_each(parts, PROTECTED, groups, |group| {
        non_empty(&group.lineage.protected)
    })?;
    put_each(parts, LEDGERS, groups, |group| group.ledger.as_ref())?;
    put_each(parts, STRAYS, groups, |group| {
        group.ledger.as_ref()?.strays.as_ref()
    })?;
    put_each(parts, DRAINING, groups, |group| group.draining.as_ref())?;
    put_each(parts, LEFT_FENCED, groups, |group| non_empty(&group.left_fenced))?;
    put_each(parts, TRUSTED_AOFS, groups, |group| {
        Some(&group.ledger.as_ref()?.is_aof_trusted).filter(|is_trusted| **is_trusted)
    })?;
    put_each(parts, SET_ASIDE, groups, |group| non_empty(&group.set_aside))?;
    put_each(parts, STAMPS, groups, |group| non_empty(&group.stamps))
}

fn decode_groups(groups: &mut Groups, parts: &mut Parts) -> Result<(), CodecError> {
    take_each(parts, DOWNTIMES, groups, |group, found| group.downtimes = found)?;
    take_each(parts, PROTECTED, groups, |group, found| {
        Arc::make_mut(&mut group.lineage).protected = found
    })?;
    take_each(parts, LEDGERS, groups, |group, found| group.ledger = Some(found))?;
    take_each(parts, STRAYS, groups, |group, found| {
        if let Some(ledger) = &mut group.ledger {
            ledger.strays = Some(found);
        }
    })?;
    take_each(parts, DRAINING, groups, |group, found| {
        group.draining = Some(found)
    })?;
    take_each(parts, LEFT_FENCED, groups, |group, found| {
        group.left_fenced = found
    })?;
    take_each(parts, TRUSTED_AOFS, groups, |group, found| {
        group
            .ledger
            .iter_mut()
            .for_each(|ledger| ledger.is_aof_trusted = found)
    })?;
    take_each(parts, SET_ASIDE, groups, |group, found| group.set_aside = found)?;
    take_each(parts, STAMPS, groups, |group, found| group.stamps = found)
}

/// Adds a part that maps each master's name to one field of its group.
fn put_each<T: Serialize>(
    parts: &mut Parts,
    number: u32,
    groups: &Groups,
    field: impl Fn(&Group) -> Option<&T>,
) -> Result<(), CodecError> {
    let each = groups
        .iter()
        .filter_map(|(name, group)| Some((name, field(group)?)));
    let each: BTreeMap<&MasterName, &T> = each.collect();
    if !each.is_empty() {
        parts.insert(number, codec::encode(&each)?);
    }
    Ok(())
}

fn take_each<T: DeserializeOwned>(
    parts: &mut Parts,
    number: u32,
    groups: &mut Groups,
    set: impl Fn(&mut Group, T),
) -> Result<(), CodecError> {
    for (name, found) in take::<BTreeMap<MasterName, T>>(parts, number)? {
        if let Some(group) = groups.get_mut(&name) {
            set(Arc::make_mut(group), found);
        }
    }
    Ok(())
}

/// Decodes exactly one state, which an earlier or later build may have written.
///
/// # Errors
/// As [`codec::decode`].
pub fn decode(bytes: &[u8]) -> Result<State, CodecError> {
    let (base, mut rest) = codec::decode_first::<BaseFields>(CODEC_VERSION, bytes)?;
    let mut unknown = BTreeMap::new();
    while !rest.is_empty() {
        let (number, part, after) = next_part(rest).ok_or(CodecError::Trailing { left: rest.len() })?;
        // Part numbers must strictly increase, so that each state has only one encoding.
        if unknown.last_key_value().is_some_and(|(last, _)| *last >= number) {
            return Err(CodecError::Malformed(format!("part {number} is out of order")));
        }
        unknown.insert(number, part.to_vec());
        rest = after;
    }
    let log_version = take(&mut unknown, COMMON_LOG_VERSION)?;
    let audit = take(&mut unknown, AUDIT)?;
    let mut groups = MasterMap::from_iter(base.groups);
    decode_groups(&mut groups, &mut unknown)?;
    Ok(State {
        last_applied: base.last_applied,
        current_epoch: base.current_epoch,
        members: base.members,
        groups,
        membership: base.membership,
        log_version,
        audit: Arc::new(audit),
        recovery: take(&mut unknown, RECOVERY)?,
        provenance: Arc::new(take(&mut unknown, PROVENANCE)?),
        files: Arc::new(take(&mut unknown, FILES)?),
        unknown: Arc::new(unknown),
    })
}

/// Returns the first part's number, its contents, and the bytes after it.
fn next_part(bytes: &[u8]) -> Option<(u32, &[u8], &[u8])> {
    let (number, rest) = bytes.split_first_chunk::<NUMBER_BYTES>()?;
    let (length, rest) = rest.split_first_chunk::<NUMBER_BYTES>()?;
    let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
    let (part, rest) = rest.split_at_checked(length)?;
    Some((u32::from_le_bytes(*number), part, rest))
}

/// Removes and decodes a known part. A missing part yields the default value.
fn take<T: DeserializeOwned + Default>(
    parts: &mut BTreeMap<u32, Vec<u8>>,
    number: u32,
) -> Result<T, CodecError> {
    let part = parts.remove(&number);
    part.map_or_else(|| Ok(T::default()), |part| codec::decode(&part))
}

/// Reads a state from a sealed file; `None` when there is none.
pub(crate) fn read(path: &Path, kind: Kind) -> Result<Option<State>, OpenError> {
    let Some(bytes) = sealed::read(path, kind)? else {
        return Ok(None);
    };
    let state = decode(&bytes).map_err(|e| OpenError::undecodable(path, &e))?;
    Ok(Some(state))
}

/// Writes a state into a sealed file, as [`sealed::write`] does.
pub(crate) fn write(path: &Path, kind: Kind, state: &State) -> Result<(), OpenError> {
    let bytes = encode(state)
        .map_err(|e| OpenError::from_io(path, io::Error::new(io::ErrorKind::InvalidInput, e)))?;
    sealed::write(path, kind, &bytes)
}

#[cfg(test)]
mod tests {
    use sentinel_core::commit::payload::SetDowntime;
    use sentinel_core::commit::{Attribution, Author, Command, Downtime, GroupOptions, apply};
    use sentinel_proto::types::{HostPort, SentinelId, WallTime};

    use super::*;

    fn monitor() -> Command {
        Command::Monitor {
            master: MasterName::new("m").unwrap(),
            address: HostPort::new("10.0.0.1", 6379),
            options: GroupOptions::with_quorum(2),
            at: WallTime(1),
        }
    }

    fn attributed(command: Command) -> Command {
        let by = Attribution {
            author: Author::default(),
            sentinel: SentinelId::from_bytes([1; 20]),
            at: WallTime(1),
        };
        Command::Attributed {
            by: Box::new(by),
            command: Box::new(command),
        }
    }

    fn with(command: &Command) -> State {
        let mut state = State::default();
        apply(&mut state, 1, command);
        assert_eq!(state.groups.len(), 1);
        state
    }

    #[test]
    fn a_state_without_newer_features_has_only_the_base_fields() {
        let state = with(&monitor());
        let bytes = encode(&state).unwrap();
        let base: BaseFields = codec::decode(&bytes).expect("nothing follows the first fields");
        assert_eq!(MasterMap::from_iter(base.groups), state.groups);
        assert_eq!(decode(&bytes).unwrap(), state);
    }

    #[test]
    fn the_ledger_is_stored() {
        let mut state = with(&monitor());
        let group = Arc::make_mut(state.groups.get_mut(&MasterName::new("m").unwrap()).unwrap());
        group.options.is_sync = true;
        group.ledger.get_or_insert_default().strays = Some(BTreeMap::new());
        group.ledger.get_or_insert_default().is_aof_trusted = true;
        group.options.trusts_aof = true;
        group.left_fenced.insert(group.address.clone(), ());
        group.ledger.get_or_insert_default().alarm = Some(HostPort::new("10.0.0.2", 6379));
        assert_eq!(decode(&encode(&state).unwrap()).unwrap(), state);
    }

    #[test]
    fn change_stamps_and_drain_marks_are_stored() {
        let mut state = State {
            log_version: sentinel_proto::peer::LOG_VERSION,
            ..State::default()
        };
        Arc::make_mut(&mut state.membership).cluster_id = 7;
        Arc::make_mut(&mut state.provenance).included.insert(6, 100);
        apply(&mut state, 1, &monitor());
        let group = Arc::make_mut(state.groups.values_mut().next().unwrap());
        let hand_over = Some((group.address.clone(), HostPort::new("10.0.0.2", 6379)));
        group.draining.get_or_insert_default().hand_over = hand_over;
        assert_eq!(group.stamps.len(), 1);
        assert_eq!(decode(&encode(&state).unwrap()).unwrap(), state);
    }

    #[test]
    fn the_records_of_the_files_are_stored() {
        use sentinel_core::commit::{OptionChange, files::RecordFile};
        let mut state = with(&monitor());
        let record = RecordFile {
            myid: sentinel_proto::SentinelId::new("a".repeat(40)).unwrap(),
            predecessors: Vec::new(),
            masters: [(MasterName::new("m").unwrap(), vec![OptionChange::DownAfterMs(5)])].into(),
        };
        apply(&mut state, 2, &Command::RecordFile(Box::new(record)));
        assert_eq!(state.files.len(), 1);
        assert_eq!(decode(&encode(&state).unwrap()).unwrap(), state);
    }

    #[test]
    fn what_was_set_aside_is_stored() {
        use sentinel_core::model::set_aside::{Failure, SetAside};
        let mut state = with(&monitor());
        let group = Arc::make_mut(state.groups.values_mut().next().unwrap());
        let record = SetAside {
            server: HostPort::new("10.0.0.2", 6379),
            run_id: "r".into(),
            position: None,
            was_replica: true,
            sentinel: sentinel_proto::SentinelId::new("a".repeat(40)).unwrap(),
            at: sentinel_proto::WallTime(5),
            config_epoch: 1,
            failover_epoch: Some(1),
            is_current: true,
            result: Some(Failure::Disk.with("full")),
        };
        group.set_aside.insert(1, record);
        assert_eq!(decode(&encode(&state).unwrap()).unwrap(), state);
    }

    #[test]
    fn protection_is_stored() {
        let mut state = with(&monitor());
        let group = Arc::make_mut(state.groups.get_mut(&MasterName::new("m").unwrap()).unwrap());
        Arc::make_mut(&mut group.lineage).protected.insert(
            HostPort::new("10.0.0.2", 6379),
            sentinel_core::model::history::Protection::NotAwaited,
        );
        assert_eq!(decode(&encode(&state).unwrap()).unwrap(), state);
    }

    #[test]
    fn parts_survive_and_unknown_ones_are_kept() {
        let mut state = with(&attributed(monitor()));
        state.log_version = 3;
        state.unknown = Arc::new([(70, vec![1, 2, 3]), (77, Vec::new())].into());
        let command = Command::SetDowntime(SetDowntime {
            master: MasterName::new("m").unwrap(),
            server: HostPort::new("10.0.0.1", 6379),
            downtime: Downtime {
                until: WallTime(9),
                reason: "a new disk".to_owned(),
                by: "anna".to_owned(),
            },
            at: WallTime(1),
        });
        apply(&mut state, 2, &command);
        let bytes = encode(&state).unwrap();
        assert!(
            codec::decode::<BaseFields>(&bytes).is_err(),
            "an earlier build says so"
        );
        assert_eq!(decode(&bytes).unwrap(), state);
        assert_eq!(state.audit.entries().count(), 1);
        assert!(state.groups.values().all(|group| group.downtimes.len() == 1));
    }

    #[test]
    fn damaged_parts_are_errors() {
        let mut state = with(&attributed(monitor()));
        state.unknown = Arc::new([(70, vec![1, 2, 3])].into());
        let whole = encode(&state).unwrap();
        let base = encode(&with(&monitor())).unwrap().len();
        for end in base + 1..whole.len() {
            let cut = decode(&whole[..end]);
            // Truncation between two parts leaves a valid state. Only the file's checksum detects that.
            assert!(cut.is_err() || cut.unwrap().unknown.is_empty(), "cut at {end}");
        }
        let mut twice = whole.clone();
        twice.extend_from_slice(&[70, 0, 0, 0, 0, 0, 0, 0]);
        assert!(matches!(decode(&twice), Err(CodecError::Malformed(_))));
        let mut vast = whole;
        vast.extend_from_slice(&[71, 0, 0, 0, 255, 255, 255, 255]);
        assert_eq!(decode(&vast), Err(CodecError::Trailing { left: 8 }));
    }

    /// Each level of nesting costs a few input bytes but a whole stack frame, so deep nesting could overflow the stack.
    #[test]
    fn a_nested_attribution_is_rejected() {
        let once = attributed(monitor());
        assert_eq!(codec::decode(&codec::encode(&once).unwrap()), Ok(once.clone()));
        let twice = codec::encode(&attributed(once)).unwrap();
        let refused = codec::decode::<Command>(&twice);
        assert!(
            matches!(&refused, Err(CodecError::Malformed(why)) if why.contains("two authors")),
            "{refused:?}"
        );
    }
}
