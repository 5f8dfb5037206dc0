//! Works out why this node cannot fail over, so that operators get a reason and a remedy (R14 in docs/dev/MEMBERSHIP.md).

use std::collections::BTreeSet;

use sentinel_proto::peer::JoinRefusal;
use sentinel_proto::types::{HostPort, MasterName};

use super::admission::Refusal;
use super::announcer::round_ms;
use super::knowledge::Knowledge;
use super::output::Output;
use super::phase::may_only_join;
use super::reasons::Reason;
use super::types::Dialled;
use super::{GONE_MS, NO_LEADER_MS};
use crate::observe::infrastructure::{Infrastructure, Measurements, Trouble};
use crate::time::MonoTime;

/// A node reaches no server if its hellos do not return for this many rounds.
const NO_SERVER_ROUNDS: u64 = 3;

pub(super) fn unjoined(known: &Knowledge, out: &mut Output<'_>) {
    let now = out.now;
    if let Some(reason) = local_fault(known).or_else(|| why_unjoined(known, now)) {
        out.reasons.insert(None, reason);
    }
    let timeout_ms = round_ms(known).saturating_mul(NO_SERVER_ROUNDS);
    for name in known.monitored() {
        let lacks_echo =
            !known.hellos.echoed_within(&name, timeout_ms, now) && now.ms_since(known.started) >= timeout_ms;
        if let Some(reason) = hello_refused(known, &name).or(lacks_echo.then_some(Reason::NoServer)) {
            out.reasons.insert(Some(name), reason);
        }
    }
    note_migration(known, out);
}

/// While Redis Sentinels run, having too few of ours is no fault, and the remedy is the migration's next step.
fn note_migration(known: &Knowledge, out: &mut Output<'_>) {
    let all_are_redis = |addresses: &[HostPort]| addresses.iter().all(|at| known.is_redis_sentinel(None, at));
    for (name, _) in known.hellos.redis_sentinel_epochs() {
        let key = Some(name.clone());
        let is_migrating = match out.reasons.get(&key).or(out.reasons.get(&None)) {
            Some(Reason::Alone { .. } | Reason::TooFewSentinels { .. }) => true,
            Some(Reason::OtherCluster { cluster_id: None }) => known.voted(out.now).contains(name),
            Some(Reason::WaitsForExpected(missing)) => all_are_redis(missing),
            Some(Reason::NoMajorityOfSentinels {
                unreachable,
                expected,
                ..
            }) => unreachable.is_empty() && expected.is_empty(),
            _ => false,
        };
        if is_migrating {
            let sentinels = known.hellos.redis_sentinels(name).into_values();
            out.reasons.insert(key, Reason::Migrating(sentinels.collect()));
        }
    }
}

pub(super) fn member(known: &Knowledge, out: &mut Output<'_>) {
    let (state, now) = (&known.raft.state, out.now);
    if let Some(reason) = local_fault(known).or_else(|| why_cluster_is_idle(known, now)) {
        out.reasons.insert(None, reason);
    }
    // Rebuilding a cluster of two voters (R10) needs hellos.
    if known.raft.config.voters().len() == 2 && known.leaderless_ms(now) >= NO_LEADER_MS {
        for name in known.monitored() {
            out.reasons
                .extend(hello_refused(known, &name).map(|reason| (Some(name), reason)));
        }
    }
    for (name, other) in &state.membership.suspended {
        out.reasons.insert(Some(name.clone()), Reason::Suspended(*other));
    }
    for name in state.groups.keys().filter(|name| !known.is_enabled(name)) {
        let key = Some(name.clone());
        let refused = known
            .refusals
            .given
            .values()
            .next()
            .filter(|_| out.reasons.get(&key) == Some(&Reason::UnjoinedNode));
        if let Some(Refusal { peer, why, .. }) = refused.cloned() {
            out.reasons.insert(key, Reason::Refusing { peer, why });
        } else if let Some(reason) = hello_refused(known, name).filter(|_| !known.hears_itself(name, now)) {
            out.reasons.insert(key, reason);
        } else if let Some((address, _)) = known.raft_leader() {
            out.reasons.entry(key).or_insert(Reason::AskRaftLeader(address));
        }
    }
    note_migration(known, out);
}

/// A warning for each new kind of network or disk trouble. All members log it, because a stalled one's log may be on the same disk.
pub(super) fn new_trouble(known: &Knowledge, measured: &Measurements) -> Option<String> {
    let trouble = |measured| Infrastructure::of(measured).trouble(&known.raft.state);
    let previous = trouble(&known.measured).as_ref().map(std::mem::discriminant);
    let new = trouble(measured).filter(|new| previous != Some(std::mem::discriminant(new)))?;
    Some(format!("{new}: {}", new.remedy()))
}

fn local_fault(known: &Knowledge) -> Option<Reason> {
    let copied = known.key_conflict.clone().map(|(at, _)| Reason::DuplicateKey(at));
    copied.or_else(|| known.store_error.clone().map(|(why, _)| Reason::StoreFailed(why)))
}

fn hello_refused(known: &Knowledge, name: &MasterName) -> Option<Reason> {
    known
        .hellos
        .refusal(name)
        .map(|why| Reason::HelloRefused(why.to_owned()))
}

fn refused(refusal: &Refusal) -> Reason {
    Reason::Refused {
        by: refusal.peer.clone(),
        why: refusal.why.clone(),
    }
}

fn why_unjoined(known: &Knowledge, now: MonoTime) -> Option<Reason> {
    let received = known.refusals.received.as_ref();
    if let Some(refusal) = received.filter(|refusal| now.ms_since(refusal.at) < GONE_MS) {
        return Some(refused(refusal));
    }
    if let Some((_, key, sender)) = known
        .hellos
        .senders()
        .find(|(_, _, sender)| sender.cluster_id != 0)
    {
        // A sentinel that has a state to hand over asks only once there is a Raft leader.
        if known
            .peers
            .find(*key)
            .is_some_and(|(_, peer)| !super::succession::has_leader(&peer.statement))
        {
            return Some(Reason::Refused {
                by: sender.address.clone(),
                why: JoinRefusal::NoRaftLeader,
            });
        }
        let why = match known.peers.dialled(&sender.address) {
            Some(Dialled::Failed(why)) => why.clone(),
            _ if known.peers.find(*key).is_some() => "a request is pending".to_owned(),
            _ => "connecting".to_owned(),
        };
        return Some(Reason::ClusterNotReached {
            at: sender.address.clone(),
            cluster_id: sender.cluster_id,
            why,
        });
    }
    if may_only_join(&known.raft.left) {
        return Some(Reason::Rejoining);
    }
    if let Some((_, first)) = known
        .unjoined_peers(now)
        .min_by_key(|(_, peer)| &peer.statement.myid)
    {
        return Some(match first.statement.myid < known.local.myid {
            true => Reason::WaitsForBootstrapper(first.address.clone()),
            false => Reason::Bootstrapping,
        });
    }
    let heard = known
        .hellos
        .senders()
        .filter(|(_, key, _)| known.peers.find(**key).is_none());
    let mut unreached = heard.filter_map(|(_, _, sender)| match known.peers.dialled(&sender.address)? {
        Dialled::Failed(why) => Some(Reason::NotReached(sender.address.clone(), why.clone())),
        Dialled::Myself | Dialled::Key(_) => None,
    });
    if let Some(reason) = unreached.next() {
        return Some(reason);
    }
    let missing: BTreeSet<HostPort> = known
        .expected_addresses()
        .filter(|address| !known.is_own_address(address))
        .collect();
    if !missing.is_empty() {
        return Some(Reason::WaitsForExpected(missing.into_iter().collect()));
    }
    let groups = known.raft.state.groups.values();
    let odown_quorum = groups.map(|group| group.options.odown_quorum).max()?;
    Some(Reason::Alone { odown_quorum })
}

fn why_cluster_is_idle(known: &Knowledge, now: MonoTime) -> Option<Reason> {
    let (raft, refusal) = (&known.raft, known.refusals.received.as_ref());
    if raft.dissolve_in_log {
        Some(Reason::Dissolving)
    } else if let Some(trouble) = blocking_trouble(known, now) {
        Some(Reason::Infrastructure(trouble))
    } else if !raft.has_log {
        Some(refusal.map_or(Reason::NoLog, refused))
    } else if is_leaderless(known, now) {
        let unreachable = known.addresses(raft.config.voters().difference(&known.connected_members()));
        let banned = refusal.filter(|refusal| refusal.why == JoinRefusal::Removed);
        Some(banned.map_or(Reason::NoRaftLeader(unreachable), refused))
    } else {
        None
    }
}

/// There is no Raft leader, or it reports that no majority confirms it.
fn is_leaderless(known: &Knowledge, now: MonoTime) -> bool {
    known.leaderless_ms(now) >= NO_LEADER_MS / 4 || known.has_stale_leader()
}

/// The trouble, if it has stopped this sentinel or a connected majority.
fn blocking_trouble(known: &Knowledge, now: MonoTime) -> Option<Trouble> {
    let infrastructure = Infrastructure::of(&known.measured);
    let trouble = infrastructure.trouble(&known.raft.state)?;
    let (config, connected) = (&known.raft.config, known.connected_members());
    let is_stuck = is_leaderless(known, now) || !config.is_majority(&(&connected - &infrastructure.stalled));
    (infrastructure.stalled.contains(&known.raft.raft_id) || is_stuck && config.is_majority(&connected))
        .then_some(trouble)
}
