//! Defines the JSON types of the admin API, which the CLI also deserialises. Their doc comments appear in the OpenAPI document.
//!
//! Ages and durations are milliseconds before now; `at` is milliseconds since the Unix epoch.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// `GET /v1/status`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// The role of the request's token: `reader`, `operator` or `admin`; null = no known token was sent.
    pub role: Option<String>,
    /// The answering node.
    pub node: Node,
    /// Fields of SENTINEL RAFT STATUS.
    pub raft: serde_json::Map<String, serde_json::Value>,
    /// All sentinels, this one first.
    pub sentinels: Vec<Sentinel>,
    /// All masters by name.
    pub masters: Vec<MasterSummary>,
}

/// The answering node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Node {
    /// `myid`.
    pub myid: String,
    /// Raft identity, as text: it needs 64 bits.
    pub node_id: String,
    /// Version of this program.
    pub version: String,
    /// Time since the process started.
    pub uptime_ms: u64,
    /// Whether it reaches a Raft majority.
    pub has_majority: bool,
    /// Time spent in TILT mode; null = not in TILT mode.
    pub tilt_ms: Option<u64>,
    /// Why failover is disabled for all masters; null = see each master.
    pub not_acting: Option<String>,
    /// Index of the last applied log entry.
    pub last_applied: u64,
    /// Highest failover or config epoch.
    pub current_epoch: u64,
}

/// A sentinel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Sentinel {
    /// `myid`.
    pub myid: String,
    /// Raft identity.
    pub node_id: String,
    /// Where clients and peers reach it.
    pub address: String,
    /// The answering node itself.
    pub this: bool,
    /// Connected.
    pub connected: bool,
    /// Subjectively down.
    pub s_down: bool,
    /// Time since its last message; null = never seen, or this node.
    pub last_seen_ms: Option<u64>,
}

/// The summary of a master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MasterSummary {
    /// Name.
    pub name: String,
    /// `ok`, `sdown` or `odown`.
    pub status: String,
    /// Committed address.
    pub address: String,
    /// Epoch of that address; 0 = as configured.
    pub config_epoch: u64,
    /// Known replicas.
    pub replicas: usize,
    /// Replicas with a working link to the master.
    pub replicas_attached: usize,
    /// Sentinels, this one included.
    pub sentinels: usize,
    /// Sentinels that must agree for ODOWN.
    pub odown_quorum: u32,
    /// Sentinels that currently report it down.
    pub agreeing: usize,
    /// Phase of the failover in progress; null = none.
    pub plan_phase: Option<String>,
    /// Whether this cluster may fail it over, unless it is suspended or paused.
    #[serde(rename = "settled")]
    pub enabled: bool,
    /// The other sentinel cluster that manages it; null = not suspended.
    pub suspended_for: Option<String>,
    /// Whether an operator has paused its failover.
    pub paused: bool,
    /// Why its failover is disabled, with the remedy; null = enabled.
    pub not_acting: Option<String>,
    /// Its servers that are under maintenance.
    pub downtimes: Vec<Downtime>,
    /// Its servers that `drain` has marked within the last minute.
    #[serde(default)]
    pub draining: Vec<String>,
}

/// A server under maintenance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Downtime {
    /// Its address.
    pub server: String,
    /// The end, in milliseconds since 1970.
    pub until: u64,
    /// The operator's note, which may be empty.
    pub reason: String,
    /// Who announced the maintenance.
    pub by: String,
}

/// `GET /v1/masters/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Master {
    /// The same summary as in `/v1/status`.
    #[serde(flatten)]
    pub summary: MasterSummary,
    /// What blocks a failover despite ODOWN; null = nothing.
    pub hold: Option<String>,
    /// Options, without passwords.
    pub options: Options,
    /// The master, then its replicas, as this node sees them.
    pub instances: Vec<Instance>,
    /// Each sentinel's report on the master.
    pub opinions: Vec<Opinion>,
    /// What distinguishes this master's servers from unrelated ones.
    pub lineage: Lineage,
    /// The failover in progress.
    pub plan: Option<Plan>,
    /// Finished failovers, latest first.
    pub history: Vec<ClosedPlan>,
    /// The writes that were set aside, or could not be, oldest first.
    #[serde(default)]
    pub set_aside: Vec<super::set_aside::SetAside>,
}

/// The committed replication history of a master and its replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Lineage {
    /// Replication ids that its masters had, the newest last.
    pub replication_ids: Vec<String>,
    /// Configuration files that its servers run from; one may be empty.
    pub config_files: Vec<String>,
    /// Its servers as they were when last recorded.
    pub servers: Vec<RecordedServer>,
    /// How much of `data-grace` has been spent waiting for unreachable servers. Updated every second.
    pub held_ms: u64,
    /// The master's `run_id` if it is parked, which means read-only because unreachable servers may have more data.
    pub parked: Option<String>,
}

/// The last committed state of a Redis server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordedServer {
    /// Address.
    pub address: String,
    /// If true, a failover waits up to `data-grace` for it when it may have more data than any candidate.
    pub in_sync: bool,
    /// `run_id` of the process.
    pub run_id: String,
    /// Replication ID and offset; null = it reported none of this master's IDs.
    pub position: Option<(String, u64)>,
    /// Number of keys.
    pub keys: u64,
    /// Whether it is expected to keep its keys across a restart.
    pub persists: bool,
    /// When this was recorded, in milliseconds since 1970.
    pub seen_ms: u64,
}

/// Options of a master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Options {
    /// `quorum`.
    pub odown_quorum: u32,
    /// `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// `crash-down-after-milliseconds`; 0 = off.
    pub crash_down_after_ms: u64,
    /// `failover-timeout`.
    pub failover_timeout_ms: u64,
    /// `parallel-syncs`.
    pub parallel_syncs: u32,
    /// `replica-witness`.
    pub replica_witness: bool,
    /// `auth-user`.
    pub auth_user: Option<String>,
    /// A password is set.
    pub auth_pass_set: bool,
    /// Every option, under its `SENTINEL SET` name. A password is `******`, and an unset option is empty.
    pub all: BTreeMap<String, String>,
}

/// One Redis server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Instance {
    /// Its intended role: `master` or `slave`.
    pub role: String,
    /// Address.
    pub address: String,
    /// Flags as in SENTINEL MASTER.
    pub flags: String,
    /// The result of the last probe, or `unknown` if it is not monitored.
    pub evidence: String,
    /// How long probes have had this result.
    pub evidence_ms: u64,
    /// Age of the last acceptable reply; null = no monitor.
    pub last_ok_ms: Option<u64>,
    /// Time spent subjectively down; null = up.
    pub s_down_ms: Option<u64>,
    /// Role that it reports.
    pub role_reported: String,
    /// Age of the last INFO; null = never.
    pub info_ms: Option<u64>,
    /// Run id, empty until known.
    pub run_id: String,
    /// Replication offset.
    pub offset: u64,
    /// Bytes behind the master, as far as both offsets are known; null for the master.
    pub lag_bytes: Option<u64>,
    /// Replica: link to its master is up.
    pub link_up: Option<bool>,
    /// Replica: it is in a full sync, or waits for its master to begin one.
    pub syncing: bool,
    /// Replica: the master it follows.
    pub follows: Option<String>,
    /// Replica: `slave_priority`.
    pub priority: Option<u32>,
}

/// One sentinel's report on the master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Opinion {
    /// The sentinel's `myid`, or its Raft identity if it is no longer a member.
    pub sentinel: String,
    /// Whether it considers the master down.
    pub down: bool,
    /// The address that it probed.
    pub address: String,
    /// The result of its last probe.
    pub evidence: String,
    /// How long probes had had this result when the report was sent.
    pub evidence_ms: u64,
    /// Milliseconds since an acceptable reply, when it was sent; null = never.
    pub silent_ms: Option<u64>,
    /// Refused probes in a row.
    pub refused_count: u32,
    /// Replicas that it reaches and could promote.
    pub promotable_replicas: u32,
    /// Age of the report.
    pub age_ms: u64,
}

/// A failover.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Plan {
    /// Unique number; becomes the config epoch of the new address.
    pub failover_epoch: u64,
    /// `odown`, `forced`, `named` or `coordinated`.
    pub cause: String,
    /// Sentinels that agreed, for `odown`.
    pub agreeing: Option<u32>,
    /// `myid` of the failover leader.
    #[serde(rename = "executor")]
    pub failover_leader: String,
    /// Starts at 1, and rises whenever another sentinel takes over the failover.
    #[serde(rename = "executor_generation")]
    pub leader_generation: u32,
    /// The old master's address.
    pub from: String,
    /// Chosen replica.
    pub to: Option<String>,
    /// `opened`, `chosen` or `switched`.
    pub phase: String,
    /// The sentinels' probe results when the failover started.
    pub evidence: Vec<Evidence>,
    /// Replicas that were not chosen, with the reason.
    pub refused: Vec<Refusal>,
    /// Replicas whose promotion failed.
    pub failed: Vec<String>,
    /// When it began: wall clock of the first step.
    pub started_at: Option<u64>,
    /// Steps with milliseconds since the first one.
    pub timeline: Vec<Step>,
}

/// A probe result that was recorded with a failover.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Evidence {
    /// `myid` of the observer.
    pub observer: String,
    /// The result of its last probe.
    pub evidence: String,
    /// How long probes had had this result.
    pub age_ms: u64,
}

/// A replica that was not chosen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Refusal {
    /// Its address.
    pub replica: String,
    /// Why it was not chosen.
    pub reason: String,
}

/// A step of a failover.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Step {
    /// Name.
    pub step: String,
    /// Milliseconds since the first step.
    pub offset_ms: u64,
}

/// A finished failover.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClosedPlan {
    /// The failover.
    #[serde(flatten)]
    pub plan: Plan,
    /// How it ended.
    pub outcome: String,
    /// Upper bound on lost bytes: an estimate, or the count when the old master was demoted; null = unknown.
    pub loss_bound_bytes: Option<u64>,
}

/// `GET /v1/members`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Members {
    /// The cluster ID, as 16 hexadecimal digits; null = this sentinel has not joined a cluster.
    #[serde(rename = "gid")]
    pub cluster_id: Option<String>,
    /// All monitored masters.
    pub names: Vec<MemberName>,
    /// How many more voters can fail without losing the majority.
    pub failures_tolerated: u64,
    /// Why failover is disabled for all masters; null = see each master.
    pub reason: Option<String>,
    /// The members, then the sentinels that have not joined yet.
    pub members: Vec<Member>,
}

/// A master that the cluster monitors.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberName {
    /// Name.
    pub name: String,
    /// Whether this cluster may fail it over, unless it is suspended or paused.
    #[serde(rename = "settled")]
    pub enabled: bool,
    /// The other sentinel cluster that manages it; null = not suspended.
    pub suspended_for: Option<String>,
    /// Whether an operator has paused its failover.
    pub paused: bool,
    /// Number of Redis Sentinels whose hello messages this node receives for it.
    #[serde(rename = "classic_sentinels")]
    pub redis_sentinels: u32,
    /// Why its failover is disabled, with the remedy; null = enabled.
    pub reason: Option<String>,
}

impl MemberName {
    /// Whether this cluster currently fails over and repairs the master.
    #[must_use]
    pub fn is_failover_enabled(&self) -> bool {
        self.enabled && self.suspended_for.is_none() && self.reason.is_none()
    }
}

/// A current or expected member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Member {
    /// `myid`; null = only its address is known.
    pub myid: Option<String>,
    /// Where clients and peers reach it.
    pub address: String,
    /// `voter`, `learner`, `expected` or `lone`.
    pub role: String,
    /// The answering node itself.
    pub this: bool,
    /// Whether it is the Raft leader.
    pub raft_leader: bool,
    /// The masters that it monitors.
    #[serde(rename = "watches")]
    pub monitors: Vec<String>,
    /// Connected, or this node, and its disk works.
    pub healthy: bool,
    /// Microseconds for a ping from the answering sentinel; null = not connected, or the same sentinel.
    pub round_trip_us: Option<u64>,
    /// Microseconds of its last `fsync`, or of an unfinished one that has taken longer; null = not known.
    pub fsync_us: Option<u64>,
    /// A write to its disk is long overdue.
    pub disk_stalled: bool,
    /// Time since its last message; null = never seen.
    pub last_contact_ms: Option<u64>,
    /// Its last log index; null = unknown. The Raft leader knows it for every member.
    pub last_index: Option<u64>,
    /// For how long it has been connected without a break; null = it is not, or this node.
    pub stable_since_ms: Option<u64>,
    /// The peer protocol version in use with it; null = unknown.
    pub version: Option<u32>,
}

/// `POST /v1/members/{myid}/remove`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Removal {
    /// False after a dry run.
    pub removed: bool,
    /// The state of the cluster after the removal.
    pub prediction: String,
}

/// One event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// Higher than that of all events before it on this node.
    pub index: u64,
    /// Wall clock.
    pub at: u64,
    /// Its name, such as `+sdown`.
    pub name: String,
    /// Payload.
    pub payload: String,
    /// `verbose`, `notice` or `warning`.
    pub level: String,
}

/// `POST /v1/masters/{name}/failover?dry_run=true`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Prediction {
    /// The present master.
    pub from: String,
    /// The replica that would be promoted; null = another sentinel would choose.
    pub to: Option<String>,
    /// Upper bound on the bytes that would be lost; null = unknown.
    pub loss_bytes: Option<u64>,
    /// Milliseconds until clients are told the new address, as in this master's last failover; null = it has had none.
    pub switch_ms: Option<u64>,
    /// A description for people.
    pub prediction: String,
}

/// `GET /healthz` and `/readyz`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Health {
    /// `ok` or `not ready`.
    pub status: String,
    /// Why it is not ready.
    pub reasons: Vec<String>,
}

/// `POST /v1/apply`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Applied {
    /// False after a dry run.
    pub applied: bool,
    /// The masters that differed from the request.
    pub masters: Vec<Declared>,
    /// Differences that `apply` reports but does not change.
    pub remarks: Vec<String>,
}

/// A master that differed from the request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Declared {
    /// Its name.
    pub master: String,
    /// One line for each change.
    pub changes: Vec<String>,
    /// Commands for redis-cli that undo the changes.
    pub undo: Vec<String>,
}

/// Any error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// What is wrong.
    pub error: String,
    /// What to do about it.
    pub remedy: String,
}

impl Prediction {
    /// Whether the named server is the master already.
    pub(crate) fn is_nothing(&self) -> bool {
        self.to.as_ref() == Some(&self.from) && self.switch_ms == Some(0)
    }
}
