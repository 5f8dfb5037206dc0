//! Handles `GET /v1/check` and `/v1/masters/{name}/check`, which query the servers and sentinels for problems that would
//! break a failover. The checks are in [`sentinel_core::observe::preflight`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Json, Response};
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use sentinel_core::commit::Group;
use sentinel_core::observe::preflight::{self, Observer, Surveyed, preflight, weak_protection};
use sentinel_proto::peer::{Reachability, Targets};
use sentinel_proto::{HostPort, NodeId};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use utoipa::ToSchema;

use crate::net::outgoing::Outgoing;
use crate::redis::link::LinkSettings;
use crate::redis::survey::{Depth, missing_copy_permissions, survey};

use super::failover::bad_query;
use super::failure::Failure;
use super::routes::{Admin, Name};

/// How many masters are checked at a time.
pub(crate) const MASTERS_AT_ONCE: usize = 32;
/// A check's share of the 256 descriptors that are withheld from clients.
const MAX_CONNECTIONS: usize = 96;

/// Connects to the servers for a check. Only one check runs at a time, so requests cannot exhaust the servers' connections.
#[derive(Debug)]
pub struct Surveyor {
    pub(super) outgoing: Outgoing,
    is_busy: AtomicBool,
    connections: Semaphore,
}

impl Surveyor {
    /// Takes the same connection settings that the probes use.
    #[must_use]
    pub fn new(outgoing: Outgoing) -> Self {
        Self {
            outgoing,
            is_busy: AtomicBool::new(false),
            connections: Semaphore::new(MAX_CONNECTIONS),
        }
    }
}

/// Marks the surveyor as busy until dropped.
struct BusyGuard(Arc<Surveyor>);

impl BusyGuard {
    fn try_acquire(surveyor: &Arc<Surveyor>) -> Option<Self> {
        let was_busy = surveyor.is_busy.swap(true, Ordering::AcqRel);
        (!was_busy).then(|| Self(Arc::clone(surveyor)))
    }
}

impl Drop for BusyGuard {
    fn drop(&mut self) {
        self.0.is_busy.store(false, Ordering::Release);
    }
}

/// A configuration problem.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// The name of the affected master.
    pub master: String,
    /// A stable code, such as `small-backlog`.
    pub code: String,
    /// The server, or the name of the master.
    pub about: String,
    /// A description of the problem.
    pub what: String,
    /// Why it matters.
    pub why: String,
    /// What to do.
    pub remedy: String,
}

/// A part of the masters, in the order of `/v1/masters`.
#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Page {
    /// Start with this master.
    #[serde(default)]
    from: String,
    /// Check at most this many masters.
    limit: Option<usize>,
}

#[utoipa::path(
    get, path = "/v1/check", operation_id = "check_all",
    summary = "Settings and permissions that would break a failover",
    params(Page),
    responses((status = 200, body = Vec<Finding>))
)]
pub(super) async fn all(State(admin): State<Admin>, page: Result<Query<Page>, QueryRejection>) -> Response {
    let Page { from, limit } = match page {
        Ok(Query(page)) => page,
        Err(rejected) => return bad_query(&rejected).into_response(),
    };
    let state = admin.context.view.state.load_full();
    let groups = state
        .groups
        .values()
        .skip_while(|group| group.name.as_str() < from.as_str());
    check(
        &admin,
        groups.take(limit.unwrap_or(usize::MAX)).cloned().collect(),
    )
    .await
}

#[utoipa::path(
    get, path = "/v1/masters/{name}/check", operation_id = "check_one",
    summary = "The findings for one master",
    params(("name" = String, Path)),
    responses((status = 200, body = Vec<Finding>))
)]
pub(super) async fn one(State(admin): State<Admin>, Name(name): Name) -> Response {
    let group = admin.context.view.state.load().groups.get(name.as_str()).cloned();
    match group {
        Some(group) => check(&admin, vec![group]).await,
        None => Failure::no_such_master(&name).into_response(),
    }
}

async fn check(admin: &Admin, groups: Vec<Arc<Group>>) -> Response {
    let Some(_busy) = BusyGuard::try_acquire(&admin.surveyor) else {
        return Failure::new(
            StatusCode::CONFLICT,
            "another check is under way",
            "try again in a few seconds",
        )
        .into_response();
    };
    let reached = (admin.reachability)(Targets::Sentinels).await;
    let each = stream::iter(groups).map(|group| check_group(admin, group, &reached));
    Json(each.buffered(MASTERS_AT_ONCE).concat().await).into_response()
}

async fn survey_server(admin: &Admin, group: &Group, address: &HostPort) -> Surveyed {
    let (context, _slot) = (&admin.context, admin.surveyor.connections.acquire().await);
    let settings = LinkSettings::of(
        group,
        address.clone(),
        &context.view.myid,
        &admin.surveyor.outgoing,
    );
    let mut surveyed = survey(&settings, Depth::Full, || context.clock.wall()).await;
    if context.view.copies.limits.max_bytes > 0 && surveyed.would_be_copied(group) {
        surveyed.missing_for_copies = missing_copy_permissions(&settings).await;
    }
    surveyed
}

/// `reached` says which other sentinels each sentinel reaches.
async fn check_group(
    admin: &Admin,
    group: Arc<Group>,
    reached: &BTreeMap<NodeId, Reachability>,
) -> Vec<Finding> {
    let (context, group) = (&admin.context, &*group);
    let state = context.view.state.load_full();
    let surveys = join_all(
        group
            .servers()
            .map(|address| survey_server(admin, group, address)),
    );
    let reachability = (admin.reachability)(Targets::Servers(group.name.clone()));
    let (surveyed, mut reachability) = tokio::join!(surveys, reachability);
    let observers = state.members.iter().map(|(node, member)| Observer {
        address: member.address.clone(),
        servers: reachability.remove(node),
        sentinels: reached.get(node).cloned(),
    });
    let observers: Vec<Observer> = observers.collect();
    let explained = (admin.why)(Some(group.name.clone())).await.unwrap_or_default();
    let members = context.view.members.load();
    let obstacles = explained
        .iter()
        .filter_map(|explained| explained.obstacle.as_ref());
    let mut found = Vec::from_iter(obstacles.map(|obstacle| preflight::Finding {
        code: obstacle.name(),
        about: group.name.to_string(),
        what: obstacle.text(),
        why: "the master would not be replaced if it failed now",
        remedy: super::members::remedy(&members, &group.name, obstacle),
    }));
    found.extend(preflight(
        &state,
        group,
        &surveyed,
        &observers,
        context.clock.wall(),
    ));
    let lacks_rights = found
        .iter()
        .any(|finding| finding.code == preflight::OPTIONAL_RIGHTS);
    for explained in explained {
        let safeguards = explained.safeguards.iter();
        let safeguards = safeguards.filter(|safeguard| !(lacks_rights && safeguard.cannot_pause()));
        found.extend(safeguards.filter_map(|safeguard| safeguard.finding(group)));
        found.extend(
            explained
                .server_notes
                .iter()
                .filter_map(|note| note.finding(&group.name)),
        );
        found.extend(
            explained
                .sync_health
                .into_iter()
                .flat_map(|health| health.findings),
        );
    }
    found.extend(sentinel_findings(admin, group));
    if let Some(master) = members.master(&group.name) {
        let next_step = master.reason.as_deref().filter(|_| !master.enabled);
        preflight::note_migration(&mut found, group, master.redis_sentinels, next_step);
    }
    Vec::from_iter(found.into_iter().map(|finding| Finding {
        master: group.name.to_string(),
        code: finding.code.to_owned(),
        about: finding.about,
        what: finding.what,
        why: finding.why.to_owned(),
        remedy: finding.remedy,
    }))
}

/// Findings about the sentinels themselves, which need no survey.
fn sentinel_findings(admin: &Admin, group: &Group) -> Vec<sentinel_core::observe::preflight::Finding> {
    let view = &admin.context.view;
    let members = view.members.load();
    let warnings = members
        .warnings
        .iter()
        .filter(|warning| warning.about == group.name.as_str());
    let no_token = sentinel_core::observe::preflight::no_recovery_token(&view.state.load(), group)
        .filter(|_| !admin.access.has_admin_token());
    let file = view.file_lines.load();
    let own = file.get(&group.name).map(Vec::as_slice).unwrap_or_default();
    let lines =
        sentinel_core::observe::preflight::files::findings(&view.state.load(), group, view.node(), own);
    let parameters = admin.context.parameters.load();
    let password = parameters
        .sentinel_pass
        .as_deref()
        .or(parameters.requirepass.as_deref());
    let weak = weak_protection(
        group,
        admin.context.settings.is_open_for("sentinel|set"),
        password,
    );
    let state = view.state.load();
    let sentinels = state
        .members
        .iter()
        .filter(|(node, _)| state.monitors(**node, &group.name));
    let all = group
        .servers()
        .chain(sentinels.map(|(_, member)| &member.address));
    let settings = &admin.context.settings;
    let unmapped = all
        .map(|address| view.resolver.announced(address))
        .filter(|inside| settings.outside_port.is_some() && !settings.outside_addresses.contains_key(inside));
    let unmapped: Vec<_> = unmapped
        .map(|inside| preflight::no_outside_address(&inside))
        .collect();
    warnings
        .cloned()
        .chain(unmapped)
        .chain(no_token)
        .chain(lines)
        .chain(weak)
        .collect()
}
