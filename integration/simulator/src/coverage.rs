//! Counts the kinds of event in a run of membership histories. The run fails if a required kind never occurred, because it
//! would have tested less than it claims.
//!
//! In the labels, "found" means bootstrap, "refound" rebuild, "settle" enable failover, "group" cluster, "lines" the imported
//! config file, and "by word" at an operator's request.

use std::collections::BTreeMap;

use sentinel_core::membership::{BootstrapCause, ConfigChange, Effect, Reason, RebuildCause};
use sentinel_proto::peer::{JoinAnswer, JoinRefusal, LeaveReason};

/// Counts by kind.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Coverage(BTreeMap<&'static str, u64>);

impl Coverage {
    pub(crate) fn note(&mut self, label: &'static str) {
        *self.0.entry(label).or_insert(0) += 1;
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        for (label, count) in &other.0 {
            *self.0.entry(label).or_insert(0) += count;
        }
    }

    /// Everything that occurred, and how often.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.iter().map(|(label, count)| (*label, *count))
    }

    /// The required events that are missing from a long run of [`crate::evictions`].
    #[must_use]
    pub fn missing_in_evictions(&self, histories: u64) -> Vec<&'static str> {
        let missing = EVICTIONS
            .into_iter()
            .filter(|label| histories >= 1_000 && !self.0.contains_key(label));
        missing.collect()
    }

    /// The required events that are missing from a run of this length.
    #[must_use]
    pub fn missing(&self, histories: u64) -> Vec<&'static str> {
        let usual = REQUIRED.iter().filter(|_| histories >= 1_000);
        let rare = RARE.iter().filter(|_| histories >= 20_000);
        let missing = usual.chain(rare).filter(|label| !self.0.contains_key(*label));
        missing.copied().collect()
    }

    pub(crate) fn effect(&mut self, effect: &Effect) {
        self.note(match effect {
            Effect::Publish { .. } => "effect publish",
            Effect::SendStatement(_) => "effect say",
            Effect::Dial(_) => "effect dial",
            Effect::Close(..) => "effect close",
            Effect::AskJoin(..) => "effect ask-join",
            Effect::AnswerJoin(_, _, answer) => return self.answer(answer),
            Effect::Bootstrap { by, .. } => match by {
                BootstrapCause::Meeting => "founded by meeting",
                BootstrapCause::Complete => "founded by complete",
                BootstrapCause::Silence => "founded by silence",
                BootstrapCause::Operator => "founded by word",
            },
            Effect::Enter { .. } => "effect enter",
            Effect::Leave { why, .. } => leave_label(*why),
            Effect::Rebuild {
                cause: RebuildCause::Automatic,
                ..
            } => "automatic recovery",
            Effect::Rebuild { .. } => "effect refound",
            Effect::AnnounceSwitch(_) => "effect announce-switch",
            Effect::SendSupport(_, support) if support.is_veto => "effect object",
            Effect::SendSupport(..) => "effect back",
            Effect::Offer(..) => "effect offer",
            Effect::AckOffer(..) => "effect take",
            Effect::Propose(..) => "effect propose",
            Effect::Change(change, _) => match change {
                ConfigChange::AddLearner(_) => "change add-learner",
                ConfigChange::Promote(_, gone) if gone.is_empty() => "change promote",
                ConfigChange::Promote(..) => "change replace",
                ConfigChange::RemoveLearner(_) => "change remove-learner",
                ConfigChange::Demote(_) => "change demote",
                ConfigChange::FinishJoint => "change finish-joint",
            },
            Effect::FileImported(_) => "effect lines-applied",
            Effect::Log(_) => "effect log",
        });
    }

    fn answer(&mut self, answer: &JoinAnswer) {
        self.note(match answer {
            JoinAnswer::Accepted { .. } => "answer yes",
            JoinAnswer::Redirect { .. } => "answer see",
            JoinAnswer::Refused(refusal) => match refusal {
                JoinRefusal::Untrusted => "refused untrusted",
                JoinRefusal::SameId(_) => "refused same-id",
                JoinRefusal::Removed => "refused removed",
                JoinRefusal::UnrelatedMaster { .. } => "refused other-data",
                JoinRefusal::Dissolving => "refused dissolving",
                JoinRefusal::NoRaftLeader => "refused no-raft-leader",
                JoinRefusal::NothingInCommon => "refused nothing-in-common",
            },
        });
    }

    pub(crate) fn reason(&mut self, reason: &Reason) {
        self.note(match reason {
            Reason::DuplicateKey(_) => "reason copied",
            Reason::StoreFailed(_) => "reason exchange",
            Reason::Refused { .. } => "reason refused",
            Reason::Refusing { .. } => "reason refusing",
            Reason::ClusterNotReached { .. } => "reason group-not-reached",
            Reason::NotReached { .. } => "reason not-reached",
            Reason::WaitsForBootstrapper(_) => "reason waits-for-founder",
            Reason::WaitsForExpected(_) => "reason waits-for-expected",
            Reason::Alone { .. } => "reason alone",
            Reason::Rejoining => "reason rejoining",
            Reason::Bootstrapping => "reason founding",
            Reason::HelloRefused(_) => "reason hello-refused",
            Reason::NoServer => "reason no-server",
            Reason::TooFewSentinels { .. } => "reason too-few-watchers",
            Reason::HellosNotEchoed { .. } => "reason not-heard",
            Reason::TooFewVoters { .. } => "reason too-few-voters",
            Reason::NoMajorityOfSentinels { .. } => "reason no-majority-of-sentinels",
            Reason::Migrating(_) => "reason migrating",
            Reason::OtherCluster { .. } => "reason other-group",
            Reason::FilesNotImported(_) => "reason lines-unread",
            Reason::Rival { .. } => "reason rival",
            Reason::UnjoinedNode => "reason lone-node",
            Reason::AwaitingStability => "reason quiet",
            Reason::Suspended(_) => "reason suspended",
            Reason::NoRaftLeader(_) => "reason no-raft-leader",
            Reason::Infrastructure(_) => "reason infrastructure",
            Reason::NoLog => "reason no-log",
            Reason::Dissolving => "reason dissolving",
            Reason::AskRaftLeader(_) => "reason ask-raft-leader",
        });
    }
}

fn leave_label(why: LeaveReason) -> &'static str {
    match why {
        LeaveReason::Dissolved => "left dissolved",
        LeaveReason::HalfFormed => "left half-made",
        LeaveReason::Rebuilt => "left refounded",
        LeaveReason::SuccessorSeen => "left successor-met",
        LeaveReason::Removed => "left removed",
        LeaveReason::Upgraded => "left upgraded",
    }
}

/// Required in every run of 1,000 histories or more. This excludes what only REMOVE, an upgrade or a copied directory causes
/// (`refused removed`, `left removed`, `left upgraded`, `reason copied`); `left refounded`, which is part of `effect refound`;
/// and `refused nothing-in-common`, because no node asks to join a cluster with which it shares no master.
const REQUIRED: [&str; 67] = [
    "change demote",
    "effect publish",
    "effect say",
    "effect dial",
    "effect close",
    "effect ask-join",
    "effect enter",
    "effect refound",
    "effect propose",
    "effect lines-applied",
    "effect log",
    "founded by meeting",
    "founded by complete",
    "founded by silence",
    "founded by word",
    "left dissolved",
    "left half-made",
    "change add-learner",
    "change promote",
    "change replace",
    "change remove-learner",
    "change finish-joint",
    "answer yes",
    "answer see",
    "refused untrusted",
    "refused same-id",
    "refused other-data",
    "refused dissolving",
    "refused no-raft-leader",
    "reason exchange",
    "reason refused",
    "reason group-not-reached",
    "reason waits-for-founder",
    "reason waits-for-expected",
    "reason alone",
    "reason founding",
    "reason hello-refused",
    "reason too-few-watchers",
    "reason not-heard",
    "reason too-few-voters",
    "reason no-majority-of-sentinels",
    "reason other-group",
    "reason lone-node",
    "reason lines-unread",
    "reason rival",
    "reason quiet",
    "reason suspended",
    "reason no-raft-leader",
    "reason no-log",
    "reason dissolving",
    "reason ask-raft-leader",
    "duel of two groups",
    "settle applied",
    "suspend applied",
    "dissolve applied",
    "address moved by an import before settle",
    "crash before vote",
    "crash after vote",
    "crash before log",
    "crash after log",
    "crash before committed",
    "crash after committed",
    "crash before generation",
    "crash after generation",
    "crash after lines",
    "end: one acts",
    "end: a reason",
];

const EVICTIONS: [&str; 12] = [
    "automatic recovery",
    "merge holds",
    "merge adopts a master",
    "merge takes an option",
    "merge protects a server",
    "merge loses a change",
    "effect object",
    "change replace",
    "suspend applied",
    "left successor-met",
    "end: one acts",
    "end: sync forbids a recovery",
];

/// Also required in runs of 20,000 histories or more.
const RARE: [&str; 4] = [
    "left successor-met",
    "dissolve rejected: settled",
    "settle rejected: dissolved",
    "refound with an uncommitted tail",
];
