//! Defines the JSON types of the admin API, which the CLI also deserialises. Their doc comments appear in the OpenAPI document.
//!
//! Ages and durations are milliseconds before now; `at` is milliseconds since the Unix epoch.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// `GET /v1/status`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// What the token that was sent may do: `reader`, `operator` or `admin`; null = none was sent, or it is not known.
    #[serde(default)]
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
    /// Since the start.
    pub uptime_ms: u64,
    /// In touch with a Raft majority.
    pub has_majority: bool,
    /// For how long in TILT; null = not.
    pub tilt_ms: Option<u64>,
    /// Why nothing acts at all; null = see the masters.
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
    /// Age of its last sign of life; null = never, or this node.
    pub last_seen_ms: Option<u64>,
}

/// One line about a master.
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
    /// Sentinels with a fresh opinion that it is down.
    pub agreeing: usize,
    /// Phase of the open plan; null = none.
    pub plan_phase: Option<String>,
    /// The group may act on it, unless suspended.
    #[serde(rename = "settled")]
    pub enabled: bool,
    /// The group that acts on it instead; null = not suspended.
    pub suspended_for: Option<String>,
    /// An operator paused the sentinels for it.
    #[serde(default)]
    pub paused: bool,
    /// Why the group does not act on it, and what to do; null = it acts.
    pub not_acting: Option<String>,
    /// Its servers on which somebody works.
    #[serde(default)]
    pub downtimes: Vec<Downtime>,
}

/// A server on which somebody works.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Downtime {
    /// Its address.
    pub server: String,
    /// The end, in milliseconds since 1970.
    pub until: u64,
    /// What is done; may be empty.
    pub reason: String,
    /// Who said so.
    pub by: String,
}

/// `GET /v1/masters/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Master {
    /// The line of the overview.
    #[serde(flatten)]
    pub summary: MasterSummary,
    /// Why ODOWN does not lead to a failover right now; null = nothing holds it.
    pub hold: Option<String>,
    /// Options, without passwords.
    pub options: Options,
    /// The master, then its replicas, as this node sees them.
    pub instances: Vec<Instance>,
    /// What each sentinel thinks of the master.
    pub opinions: Vec<Opinion>,
    /// By what a server of this group is told from one of others.
    pub lineage: Lineage,
    /// The open plan.
    pub plan: Option<Plan>,
    /// Finished plans, latest first.
    pub history: Vec<ClosedPlan>,
}

/// What the log knows of a group's data and servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Lineage {
    /// Replication ids that its masters had, the newest last.
    pub replication_ids: Vec<String>,
    /// Configuration files that its servers run from; one may be empty.
    pub config_files: Vec<String>,
    /// Its servers as they were when last recorded.
    pub servers: Vec<RecordedServer>,
    /// For how long candidates have been held, or the master parked, of `data-grace`, in milliseconds; as recorded every second.
    pub held_ms: u64,
    /// `run_id` of the master's process if it is parked: read-only, because servers that are away may hold more.
    pub parked: Option<String>,
}

/// What the log remembers of a data server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordedServer {
    /// Address.
    pub address: String,
    /// A failover waits for it, as long as `data-grace` says, if it may hold more than any candidate.
    pub in_sync: bool,
    /// `run_id` of the process.
    pub run_id: String,
    /// Replication id and offset; `None` = it showed none of the group's.
    pub position: Option<(String, u64)>,
    /// Keys.
    pub keys: u64,
    /// It would come back with them after a restart, as far as can be told.
    pub persists: bool,
    /// When, in milliseconds since 1970.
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
    /// All of them by the names that `SENTINEL SET` knows, with their values; a password as `******`, and what is not set as nothing.
    #[serde(default)]
    pub all: BTreeMap<String, String>,
}

/// One Redis server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Instance {
    /// `master` or `slave`: what it should be.
    pub role: String,
    /// Address.
    pub address: String,
    /// Flags as in SENTINEL MASTER.
    pub flags: String,
    /// Last evidence, `unknown` without a monitor.
    pub evidence: String,
    /// For how long this evidence.
    pub evidence_ms: u64,
    /// Age of the last acceptable reply; null = no monitor.
    pub last_ok_ms: Option<u64>,
    /// For how long subjectively down; null = up.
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
    /// Replica: the master it follows.
    pub follows: Option<String>,
    /// Replica: `slave_priority`.
    pub priority: Option<u32>,
}

/// One sentinel's opinion of the master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Opinion {
    /// `myid` of the sentinel; its Raft identity when it is no member any more.
    pub sentinel: String,
    /// It says: down.
    pub down: bool,
    /// About which address.
    pub address: String,
    /// Evidence.
    pub evidence: String,
    /// For how long, when it was sent.
    pub evidence_ms: u64,
    /// Milliseconds since an acceptable reply, when it was sent; null = never.
    pub silent_ms: Option<u64>,
    /// Refused probes in a row.
    pub refused_count: u32,
    /// Replicas that it reaches and could promote.
    pub promotable_replicas: u32,
    /// Age of the opinion.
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
    /// `myid` of the executor.
    #[serde(rename = "executor")]
    pub failover_leader: String,
    /// 1, more after a take-over.
    #[serde(rename = "executor_generation")]
    pub leader_generation: u32,
    /// Address before.
    pub from: String,
    /// Chosen replica.
    pub to: Option<String>,
    /// `opened`, `chosen` or `switched`.
    pub phase: String,
    /// What the sentinels had seen when the plan was opened.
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

/// Evidence noted in a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Evidence {
    /// `myid` of the observer.
    pub observer: String,
    /// What it saw.
    pub evidence: String,
    /// For how long.
    pub age_ms: u64,
}

/// A replica that was not chosen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Refusal {
    /// Its address.
    pub replica: String,
    /// Why.
    pub reason: String,
}

/// A step of a plan.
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
    /// The plan.
    #[serde(flatten)]
    pub plan: Plan,
    /// How it ended.
    pub outcome: String,
    /// What was lost at most: an estimate, or what was counted when the old master was made a replica; null = unknown.
    pub loss_bound_bytes: Option<u64>,
}

/// `GET /v1/members`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Members {
    /// The group, as 16 hexadecimal digits; null = this sentinel is lone.
    #[serde(rename = "gid")]
    pub cluster_id: Option<String>,
    /// All names.
    pub names: Vec<MemberName>,
    /// Voters that may fail while a majority is left, those that are away counted as failed.
    pub failures_tolerated: u64,
    /// Why nothing acts at all; null = see the names.
    pub reason: Option<String>,
    /// Members, then those who are expected or lone.
    pub members: Vec<Member>,
}

/// A name that members watch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberName {
    /// Name.
    pub name: String,
    /// The group may act on it, unless suspended.
    #[serde(rename = "settled")]
    pub enabled: bool,
    /// The group that acts on it instead; null = not suspended.
    pub suspended_for: Option<String>,
    /// An operator paused the sentinels for it.
    #[serde(default)]
    pub paused: bool,
    /// Classic sentinels that this node hears on its servers.
    #[serde(rename = "classic_sentinels")]
    pub redis_sentinels: u32,
    /// Why the group does not act on it, and what to do; null = it acts.
    pub reason: Option<String>,
}

impl MemberName {
    /// Whether this cluster currently fails over and repairs the master.
    #[must_use]
    pub fn is_failover_enabled(&self) -> bool {
        self.enabled && self.suspended_for.is_none() && self.reason.is_none()
    }
}

/// A sentinel as the group knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Member {
    /// `myid`; null = expected by its address only.
    pub myid: Option<String>,
    /// Where clients and peers reach it.
    pub address: String,
    /// `voter`, `learner`, `expected` or `lone`.
    pub role: String,
    /// The answering node itself.
    pub this: bool,
    /// It is the raft_leader.
    pub raft_leader: bool,
    /// Names that it watches.
    #[serde(rename = "watches")]
    pub monitors: Vec<String>,
    /// Connected, or this node, and its disk works.
    pub healthy: bool,
    /// Microseconds for a ping from the answering sentinel; null = not connected, or the same sentinel.
    #[serde(default)]
    pub round_trip_us: Option<u64>,
    /// Microseconds of its last `fsync`, or of an unfinished one that has taken longer; null = not known.
    #[serde(default)]
    pub fsync_us: Option<u64>,
    /// A write to its disk is long overdue.
    #[serde(default)]
    pub disk_stalled: bool,
    /// Since it was last heard; null = never.
    pub last_contact_ms: Option<u64>,
    /// Up to where it has the log; null = not known here (the raft_leader knows it of all).
    pub last_index: Option<u64>,
    /// For how long it has been connected without a break; null = it is not, or this node.
    pub stable_since_ms: Option<u64>,
    /// Version of what sentinels speak with it; null = not known.
    pub version: Option<u32>,
}

/// `POST /v1/members/{myid}/remove`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Removal {
    /// False = with `dry_run`: nothing was changed.
    pub removed: bool,
    /// What is the case afterwards.
    pub prediction: String,
}

/// One event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// Higher than that of all events before it on this node.
    #[serde(default)]
    pub index: u64,
    /// Wall clock.
    pub at: u64,
    /// Name, `+sdown`.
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
    /// Who would be promoted; null = another sentinel would choose.
    pub to: Option<String>,
    /// Bytes of writes that would be lost at most; null = nobody can say.
    pub loss_bytes: Option<u64>,
    /// Milliseconds until clients are told the new address, as in this master's last failover; null = it has had none.
    pub switch_ms: Option<u64>,
    /// In words.
    pub prediction: String,
}

/// `GET /healthz` and `/readyz`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Health {
    /// `ok` or `not ready`.
    pub status: String,
    /// Why not.
    pub reasons: Vec<String>,
    /// What an operator should look at, though this sentinel serves as it should: masters that could not be failed over.
    #[serde(default)]
    pub remarks: Vec<String>,
}

/// `POST /v1/apply`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Applied {
    /// False after a dry run.
    pub applied: bool,
    /// Masters that were not as the text says.
    pub masters: Vec<Declared>,
    /// What the text says, and nobody changes for that.
    pub remarks: Vec<String>,
}

/// A master that was not as declared.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Declared {
    /// Its name.
    pub master: String,
    /// What changes, a line each.
    pub changes: Vec<String>,
    /// Commands for redis-cli that bring back what was before.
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
