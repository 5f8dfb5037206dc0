//! Merges the state that sentinels bring from another branch of this cluster. The Raft leader suspends repairs and failovers of the
//! disputed masters meanwhile. This is the receiving side of R20 in docs/dev/MEMBERSHIP.md; `offer.rs` is the sending side.
//!
//! An offer is the state that such a sentinel sends, in numbered parts. Its statement is its description of itself.
//! Two clusters are branches if an automatic recovery has left both running. A master is disputed if they disagree on its address.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::peer::{LeaveReason, Statement};
use sentinel_proto::types::{MasterName, PublicKey};

use crate::commit::merge::MergeStep;
use crate::commit::{Attribution, Author, Command, State, Suspension};
use crate::membership::MERGE_MS;
use crate::membership::knowledge::Knowledge;
use crate::membership::merge::{MasterMerge, removed_there};
use crate::membership::mutants::Mutant;
use crate::membership::offer::Offer;
use crate::membership::output::Output;
use crate::membership::peers::Peer;
use crate::membership::recovery::Roles;
use crate::membership::succession::{has_leader, is_branch};
use crate::membership::types::{Effect, Topic};
use crate::time::{MonoTime, WallTime};

/// A server that has not answered after this long is unreachable.
const ROLE_TIMEOUT_MS: u64 = 4_000;

#[derive(Debug, Default)]
pub(super) struct Merging {
    /// Since when masters have been suspended for a merge.
    since: Option<MonoTime>,
    /// The peers whose state the current suspension waits for, with their former clusters.
    awaited: BTreeMap<PublicKey, u64>,
    /// The clusters whose state did not arrive in time. Masters are not suspended for them again.
    given_up: BTreeSet<u64>,
}

impl Merging {
    pub(super) fn step(&mut self, known: &Knowledge, out: &mut Output<'_>) {
        let now = out.now;
        if !known.mutants.has(Mutant::MergeWithoutHold) {
            self.suspend_disputed(known, out);
        }
        let offer = known
            .trusted(now)
            .find_map(|(key, peer)| Some((key, peer, peer.offer.as_ref()?)));
        if let Some((key, peer, received)) = offer
            && !out.is_proposing(&Topic::Merge)
            && !out.is_proposing(&Topic::Merged(key, received.offer.part))
        {
            merge_offer(
                known,
                (key, peer),
                &received.offer,
                now.ms_since(received.since),
                out,
            );
        }
    }

    fn suspend_disputed(&mut self, known: &Knowledge, out: &mut Output<'_>) {
        let (state, now) = (&known.raft.state, out.now);
        let mut disputed = BTreeSet::new();
        for (key, peer) in known.trusted(now) {
            let Some(cluster_id) =
                leaving_cluster(known, peer).filter(|cluster_id| !self.given_up.contains(cluster_id))
            else {
                continue;
            };
            for name in disputed_by(known, &peer.statement) {
                self.awaited.insert(key, cluster_id);
                disputed.insert(name);
            }
        }
        let active: Vec<MasterName> = disputed
            .iter()
            .filter(|name| state.may_act(name))
            .map(|name| (*name).clone())
            .collect();
        if !active.is_empty() {
            out.propose(
                Topic::SuspendForMerge,
                vec![merge_command(MergeStep::Suspend(active))],
            );
        }
        if !state
            .membership
            .suspended
            .values()
            .any(|suspended_for| *suspended_for == Suspension::Merging)
        {
            if disputed.is_empty() && !out.is_proposing(&Topic::SuspendForMerge) {
                self.awaited.clear();
            }
            self.since = None;
            return;
        }
        // A peer joins only after its state has been merged.
        let has_joined = |key| {
            known
                .peers
                .get(key)
                .is_some_and(|peer| peer.statement.cluster_id == known.raft.cluster_id)
        };
        let is_merged =
            disputed.is_empty() && (self.awaited.is_empty() || self.awaited.keys().any(has_joined));
        let has_run_out = now.ms_since(*self.since.get_or_insert(now)) >= MERGE_MS;
        if has_run_out {
            self.given_up.extend(self.awaited.values());
        }
        if is_merged || has_run_out {
            out.propose(Topic::SuspendForMerge, vec![merge_command(MergeStep::Resume)]);
        }
    }
}

/// The cluster whose state a peer is about to bring.
fn leaving_cluster(known: &Knowledge, peer: &Peer) -> Option<u64> {
    let (raft, statement) = (&known.raft, &peer.statement);
    if statement.cluster_id == 0 {
        let left = statement
            .former_memberships
            .last()
            .filter(|left| left.why == LeaveReason::SuccessorSeen);
        return left.map(|left| left.cluster_id);
    }
    let yields =
        !has_leader(statement) || (statement.rank, statement.cluster_id) > (raft.rank, raft.cluster_id);
    (is_branch(known, statement) && yields).then_some(statement.cluster_id)
}

/// The masters for which a peer names another address. A member without a Raft leader is usually a retired sentinel with an old
/// address, and needs ten seconds to leave. It counts only if its master runs.
fn disputed_by<'a>(known: &'a Knowledge, statement: &'a Statement) -> impl Iterator<Item = &'a MasterName> {
    let is_remnant = statement.cluster_id != 0 && !has_leader(statement);
    statement.masters.iter().filter_map(move |(name, about)| {
        let group = known
            .raft
            .state
            .groups
            .get(name)
            .filter(|group| group.ledger.is_none())?;
        let runs = known
            .reported_masters
            .get(name)
            .is_some_and(|masters| masters.contains(&about.address));
        (group.address != about.address && (runs || !is_remnant)).then_some(name)
    })
}

fn is_ancestor(state: &State, cluster_id: u64) -> bool {
    cluster_id == state.membership.cluster_id || state.membership.predecessors.contains(&cluster_id)
}

fn is_relative(state: &State, cluster_id: u64) -> bool {
    is_ancestor(state, cluster_id) || state.provenance.included.contains_key(&cluster_id)
}

fn merge_command(step: MergeStep) -> Command {
    Command::Merge(Box::new(step))
}

/// Proposes what is still to be done about one part of an offer.
fn merge_offer(
    known: &Knowledge,
    (key, peer): (PublicKey, &Peer),
    offer: &Offer,
    waited_ms: u64,
    out: &mut Output<'_>,
) {
    let (ours, theirs) = (&*known.raft.state, &*offer.state);
    let is_related = theirs
        .provenance
        .included
        .keys()
        .any(|cluster_id| is_relative(ours, *cluster_id));
    let departure = theirs.provenance.departure.as_ref().filter(|_| is_related);
    // A predecessor's retired member has nothing newer. Its master is one that this cluster has replaced.
    let is_merged = ours.has_merged(theirs);
    let departure = departure.filter(|departure| !is_merged || !is_ancestor(ours, departure.cluster_id));
    let Some(departure) = departure else {
        return out.propose(Topic::Merged(key, offer.part), Vec::new());
    };
    let by = attribution(known);
    let sides: Vec<MasterMerge<'_>> = (theirs.groups.values())
        .filter(|other| !departure.file_masters.contains(&other.name))
        .map(|their_group| MasterMerge {
            ours,
            theirs,
            their_group,
            is_serving: (peer.statement.masters.get(&their_group.name))
                .is_some_and(|about| about.is_master && about.address == their_group.address),
            processes: &known.processes,
            mutants: known.mutants,
        })
        .collect();
    if is_merged {
        let protections = sides.iter().filter_map(|master| master.late_protection(&by));
        let commands = protections.map(|merged| merge_command(MergeStep::Master(Box::new(merged))));
        return out.propose(Topic::Merged(key, offer.part), commands.collect());
    }
    let Some(commands) = changes(known, &sides, waited_ms, &by, out) else {
        return;
    };
    if !commands.is_empty() {
        return out.propose(Topic::Merge, commands);
    }
    let commands = conclusion(ours, (peer, offer), &sides, &by, out);
    out.propose(Topic::Merged(key, offer.part), commands);
}

/// Records what was not taken over and, after the last part, that the merge is complete.
fn conclusion(
    ours: &State,
    (peer, offer): (&Peer, &Offer),
    sides: &[MasterMerge<'_>],
    by: &Attribution,
    out: &mut Output<'_>,
) -> Vec<Command> {
    let theirs = &*offer.state;
    let mut lost: Vec<(&MasterName, String)> = Vec::new();
    for master in sides {
        lost.extend(
            master
                .lost()
                .into_iter()
                .map(|summary| (&master.their_group.name, summary)),
        );
    }
    if offer.is_last {
        let removed = removed_there(ours, theirs, |name| peer.statement.masters.contains_key(name));
        lost.extend(removed.map(|name| (name, format!("lost in a merge: SENTINEL REMOVE {name}"))));
    }
    lost.iter()
        .for_each(|(_, summary)| out.push(Effect::Log(summary.clone())));
    let lost = lost
        .into_iter()
        .map(|(name, summary)| MergeStep::Lost(by.clone(), name.clone(), summary));
    let departure = theirs.provenance.departure.as_ref().filter(|_| offer.is_last);
    let done = departure.map(|departure| MergeStep::Done {
        by: by.clone(),
        cluster_id: departure.cluster_id,
        included: theirs.provenance.included.clone(),
        current_epoch: theirs.current_epoch,
    });
    lost.chain(done).map(merge_command).collect()
}

/// `None` while the servers of a disputed master have not reported, or a failover under `durability sync` is under way.
fn changes(
    known: &Knowledge,
    sides: &[MasterMerge<'_>],
    waited_ms: u64,
    by: &Attribution,
    out: &mut Output<'_>,
) -> Option<Vec<Command>> {
    let (none, mut commands, mut is_waiting) = (Roles::new(), Vec::new(), false);
    for master in sides {
        let (other, own) = (
            master.their_group,
            master.ours.groups.get(&master.their_group.name),
        );
        let roles = known.roles.get(&other.name).unwrap_or(&none);
        // A stopped server can only come back restarted, and then its role would not count.
        let is_settled = |server| roles.contains_key(server) || known.processes.stopped.contains(server);
        match own {
            Some(own) if own.ledger.is_some() && own.plan.is_some() => is_waiting = true,
            Some(own)
                if master.is_disputed()
                    && waited_ms < ROLE_TIMEOUT_MS
                    && !own.has_server(&other.address)
                    && own.ledger.is_none() =>
            {
                // Only a known server is monitored.
                commands.push(Command::AddReplicas {
                    master: own.name.clone(),
                    listed_by: own.address.clone(),
                    replicas: other.servers().cloned().collect(),
                    at: WallTime::default(),
                });
            }
            Some(own)
                if master.is_disputed() && waited_ms < ROLE_TIMEOUT_MS && !own.servers().all(is_settled) =>
            {
                is_waiting = true;
            }
            _ => {
                if let Some(merged) = master.changes(roles, by) {
                    out.log(merged.to_string());
                    commands.push(merge_command(MergeStep::Master(Box::new(merged))));
                }
            }
        }
    }
    (!is_waiting || !commands.is_empty()).then_some(commands)
}

/// The code that runs the effect fills in the time.
fn attribution(known: &Knowledge) -> Attribution {
    Attribution {
        author: Author {
            name: "auto-recover".to_owned(),
            request: "merge of two clusters".to_owned(),
            ..Author::default()
        },
        sentinel: known.local.myid.clone(),
        at: WallTime::default(),
    }
}
