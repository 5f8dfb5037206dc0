//! Tests the admin API over HTTP, and the subcommands that call it, against a node with fixed snapshots.
//! `server.writes` records requested changes as text, and `freshness.end()` simulates the loss of the Raft majority.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    unreachable_pub,
    dead_code,
    reason = "a test fails by panicking"
)]

mod changes;
mod every_route;
mod servers;

use std::net::SocketAddr;
use std::sync::Arc;

use crate::server_support::{Server, at, healthy, members, name, start, state};
use sentinel_core::commit::{
    ClosedPlan, EvidenceNote, Phase, Plan, PlanCause, PlanOutcome, Refusal, RefusalReason, Step,
};
use sentinel_core::membership::Role;
use sentinel_core::operators::{Explanation, Forecast, Obstacle, Stage};
use sentinel_core::time::WallTime;
use sentinel_node::admin::{self, Access, Admin, Surveyor};
use sentinel_node::config::{self, AdminConfig, AdminToken};
use sentinel_node::net::outgoing::Outgoing;
use sentinel_node::views::view::{GroupView, ReportedRole};
use sentinel_proto::peer::Opinion;
use sentinel_proto::{Event, EvidenceClass, MasterName, NodeId, SentinelId};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// A stub for `why`, which describes a master without replicas.
fn explained(asked: Option<&MasterName>) -> Vec<Explanation> {
    if asked.is_some_and(|asked| *asked != name("m")) {
        return Vec::new();
    }
    vec![Explanation {
        preferred: None,
        stall: None,
        failing_replicas: Vec::new(),
        unlinked_replicas: Vec::new(),
        safeguards: Vec::new(),
        master: name("m"),
        address: at(6379),
        stage: Stage::Healthy,
        master_answers: true,
        agreeing: 0,
        odown_quorum: 2,
        obstacle: Some(Obstacle::NoReplica),
        until_ms: None,
        forecast: Forecast::default(),
        server_notes: Vec::new(),
        sync_health: None,
    }]
}

/// Starts the admin server. An admin `token` also enables the reader token `look` and the operator token `steer`.
async fn serve(server: &Server, token: Option<&str>) -> SocketAddr {
    serve_as_if_on(server, token, "127.0.0.1").await
}

/// Applies the access rules of `admin-bind <bind>`, but still listens on loopback.
async fn serve_as_if_on(server: &Server, token: Option<&str>, bind: &str) -> SocketAddr {
    let tokens = [
        AdminToken::from_plain("grafana", config::Role::Reader, "look"),
        AdminToken::from_plain("anna", config::Role::Operator, "steer"),
    ];
    let listener = admin::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let address = listener.local_addr().unwrap();
    let admin = Admin {
        context: Arc::clone(&server.context),
        access: Arc::new(Access::new(&AdminConfig {
            port: None,
            bind: bind.parse().unwrap(),
            token: token.map(str::to_owned),
            tokens: token.map(|_| tokens.to_vec()).unwrap_or_default(),
        })),
        why: Arc::new(|asked| Box::pin(async move { Some(explained(asked.as_ref())) })),
        reachability: Arc::new(|_| Box::pin(async { Default::default() })),
        copies: Arc::new(|_, _, _| Box::pin(async { Err("there are no copies".to_owned()) })),
        surveyor: Arc::new(Surveyor::new(Outgoing::new(None, None))),
        recorder: None,
    };
    tokio::spawn(admin::serve(listener, None, admin));
    address
}

async fn http(address: SocketAddr, request: &str, headers: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let text = format!("{request} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\r\n");
    stream.write_all(text.as_bytes()).await.unwrap();
    let mut reply = String::new();
    stream.read_to_string(&mut reply).await.unwrap();
    let (head, body) = reply.split_once("\r\n\r\n").unwrap();
    (head[9..12].parse().unwrap(), body.to_owned())
}

async fn json(address: SocketAddr, path: &str) -> Value {
    let (status, body) = http(address, &format!("GET {path}"), "").await;
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).unwrap()
}

fn finished() -> ClosedPlan {
    ClosedPlan {
        plan: Plan {
            failover_epoch: 1,
            cause: PlanCause::ObjectivelyDown {
                agreeing: 2,
                odown_quorum: 2,
            },
            failover_leader: NodeId(2),
            leader_generation: 1,
            previous_failover_leader: None,
            old_address: at(6379),
            phase: Phase::Switched { replica: at(6380) },
            evidence: vec![EvidenceNote {
                observer: SentinelId::from_bytes([2; 20]),
                class: EvidenceClass::Refused,
                age_ms: 210,
            }],
            refused: vec![Refusal {
                replica: at(6381),
                reason: RefusalReason::RankedLower,
            }],
            failed: Vec::new(),
            timeline: vec![
                (Step::FirstDown, WallTime(1000)),
                (Step::Switched, WallTime(1018)),
            ],
        },
        outcome: PlanOutcome::Done,
        loss_bound_bytes: Some(14),
    }
}

fn with_history(server: &Server) {
    let mut state = (*state(9, 6380)).clone();
    let group = Arc::make_mut(state.groups.get_mut(&name("m")).unwrap());
    group.options.auth_pass = Some("secret-password".to_owned());
    group.history = vec![finished()];
    server.view.state.store(Arc::new(state));
    let opinion = Opinion {
        master: name("m"),
        address: at(6380),
        config_epoch: 0,
        down: true,
        class: EvidenceClass::Hung,
        class_age_ms: 5,
        refused_count: 0,
        silent_ms: None,
        promotable_replicas: 2,
        flags: Default::default(),
    };
    let now = server.context.clock.mono();
    let observations = GroupView {
        opinions: std::iter::once((NodeId(2), (opinion, now))).collect(),
        delay_reason: Some("its replicas still receive from it".to_owned()),
        ..GroupView::default()
    };
    server.view.groups.store(Arc::new(
        [(name("m"), Arc::new(arc_swap::ArcSwap::from_pointee(observations)))].into(),
    ));
}

#[tokio::test]
async fn master_details_are_complete_but_omit_the_password() {
    let server = start(|_| {});
    with_history(&server);
    let address = serve(&server, None).await;
    let master = json(address, "/v1/masters/m").await;
    assert_eq!(master["address"], "127.0.0.1:6380");
    assert_eq!(master["agreeing"], 1);
    assert_eq!(master["hold"], "its replicas still receive from it");
    assert_eq!(master["options"]["auth_pass_set"], true);
    assert_eq!(master["options"]["all"]["auth-pass"], "******");
    assert_eq!(master["options"]["all"]["data-grace"], "30000");
    assert_eq!(master["opinions"][0]["evidence"], "hung");
    assert_eq!(master["instances"][0]["role"], "master");
    let last = &master["history"][0];
    assert_eq!(last["outcome"], "done");
    assert_eq!(last["executor"], "0202020202020202020202020202020202020202");
    assert_eq!(last["evidence"][0]["evidence"], "refused");
    assert_eq!(last["refused"][0]["reason"], "ranked-lower");
    assert_eq!(last["timeline"][1]["step"], "switched");
    assert_eq!(last["timeline"][1]["offset_ms"], 18);
    assert!(!master.to_string().contains("secret-password"));
    let status = json(address, "/v1/status").await;
    assert_eq!(status["sentinels"].as_array().unwrap().len(), 3);
    assert_eq!(status["sentinels"][0]["this"], true);
    assert_eq!(json(address, "/v1/raft").await["term"], "7");
    server.hub.publish(Event::tilt_entered());
    assert_eq!(json(address, "/v1/events?limit=5").await[0]["name"], "+tilt");
}

#[tokio::test]
async fn instances_carry_the_flags_of_sentinel_replicas() {
    let server = start(|_| {});
    let address = serve(&server, None).await;
    let now = server.context.clock.mono();
    let mut down = healthy(ReportedRole::Replica, now);
    down.sdown_since = Some(now);
    server.view.instances.load()[&(name("m"), at(6380))].store(Arc::new(down));
    let master = json(address, "/v1/masters/m").await;
    assert_eq!(master["instances"][1]["flags"], "s_down,slave");
    assert_eq!(master["instances"][1]["lag_bytes"], 0);
    assert_eq!(master["replicas_attached"], 1);
}

#[tokio::test]
async fn probes_metrics_and_errors() {
    let server = start(|_| {});
    let address = serve(&server, None).await;
    assert_eq!(json(address, "/healthz").await["status"], "ok");
    assert_eq!(json(address, "/readyz").await["status"], "ok");
    server.view.freshness.end();
    let (status, body) = http(address, "GET /readyz", "").await;
    assert!(status == 503 && body.contains("Raft majority"), "{status} {body}");
    let (_, page) = http(address, "GET /metrics", "").await;
    assert!(page.contains("\nsentinel_has_majority 0\n"), "{page}");
    assert!(
        page.contains("\nsentinel_master_replicas{master=\"m\"} 2\n"),
        "{page}"
    );
    for (request, expected) in [
        ("GET /nothing", 404),
        ("GET /v1/masters/x", 404),
        ("POST /v1/status", 405),
        ("POST /v1/masters/m/failover", 403),
    ] {
        let (status, body) = http(address, request, "").await;
        let problem: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(status, expected, "{request}");
        assert!(
            problem["error"].is_string() && problem["remedy"].is_string(),
            "{request}: {body}"
        );
    }
}

#[tokio::test]
async fn changes_need_the_token() {
    let mut server = start(|_| {});
    let address = serve(&server, Some("t0ken")).await;
    let request = "POST /v1/masters/m/failover";
    assert_eq!(http(address, request, "").await.0, 401);
    assert_eq!(
        http(address, request, "Authorization: Bearer t0kem\r\n").await.0,
        401
    );
    assert!(server.writes.try_recv().is_err());
    let (status, body) = http(address, request, "Authorization: Bearer look\r\n").await;
    assert!(
        status == 403 && body.contains("'grafana' has the role reader"),
        "{status} {body}"
    );
    assert!(server.writes.try_recv().is_err());
    let auth = "Authorization: Bearer t0ken\r\n";
    assert_eq!(http(address, request, auth).await.0, 200);
    assert_eq!(server.writes.recv().await.unwrap(), "failover m");
    assert_eq!(http(address, "POST /v1/masters/x/failover", auth).await.0, 404);
}

#[tokio::test]
async fn failover_obstacles_appear_in_why_metrics_and_readiness() {
    let server = start(|_| {});
    let address = serve(&server, None).await;
    let why = json(address, "/v1/masters/m/why").await;
    assert_eq!(why["can_fail_over"], false);
    assert_eq!(why["obstacle"]["reason"], "no-replica");
    assert_eq!(json(address, "/v1/why").await[0], why);
    assert_eq!(http(address, "GET /v1/masters/x/why", "").await.0, 404);
    let (_, page) = http(address, "GET /metrics", "").await;
    let line = "\nsentinel_master_can_failover{master=\"m\",reason=\"no-replica\"} 0\n";
    assert!(page.contains(line), "{page}");
    let ready = json(address, "/readyz").await;
    assert_eq!(ready["status"], "ok", "it is no reason to keep clients away");
    let (status, text, _) = run_cli(address, &["why"], None).await;
    assert_eq!(status, Some(2));
    assert!(
        text.starts_with("m (127.0.0.1:6379) is healthy. If it died now, it would not be replaced"),
        "{text}"
    );
    assert!(text.contains("what to do: add one"), "{text}");
}

#[tokio::test]
async fn events_resume_from_an_index() {
    let server = start(|_| {});
    let address = serve(&server, None).await;
    server.hub.publish(Event::tilt_entered());
    server.hub.publish(Event::tilt_exited());
    let all = json(address, "/v1/events").await;
    let (first, second) = (
        all[0]["index"].as_u64().unwrap(),
        all[1]["index"].as_u64().unwrap(),
    );
    assert!(first > 1_700_000_000_000 && second == first + 1, "{all}");
    let later = json(address, &format!("/v1/events?after={first}")).await;
    assert_eq!(
        (later.as_array().unwrap().len(), &later[0]["name"]),
        (1, &"-tilt".into())
    );
    assert_eq!(
        json(address, &format!("/v1/events?after={second}")).await,
        Value::Array(Vec::new())
    );
    assert_eq!(http(address, "GET /v1/events?since=1", "").await.0, 400);

    let mut stream = TcpStream::connect(address).await.unwrap();
    let request =
        format!("GET /v1/events/stream HTTP/1.1\r\nHost: localhost\r\nLast-Event-ID: {first}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut received = String::new();
    let mut buffer = [0; 4096];
    let mut published = false;
    while !received.contains(&format!("id: {}", second + 1)) {
        let read = tokio::time::timeout(std::time::Duration::from_secs(10), stream.read(&mut buffer));
        let count = read.await.expect("no event in time").unwrap();
        assert!(count > 0, "it ended: {received}");
        received.push_str(&String::from_utf8_lossy(&buffer[..count]));
        if received.contains(&format!("id: {second}")) && !std::mem::replace(&mut published, true) {
            server.hub.publish(Event::tilt_entered());
        }
    }
    assert!(!received.contains(&format!("id: {first}\n")), "{received}");
    assert!(
        received.contains("event: -tilt") && received.contains("event: +tilt"),
        "{received}"
    );
}

#[tokio::test]
async fn failover_supports_dry_runs_and_a_target_replica() {
    let mut server = start(|_| {});
    let address = serve(&server, Some("t0ken")).await;
    let auth = "Authorization: Bearer t0ken\r\n";
    let path = "POST /v1/masters/m/failover";
    for (query, expected, write) in [
        ("?dry_run=true", 200, Some("would fail over m to 127.0.0.1:6380")),
        (
            "?dry_run=true&to=127.0.0.1:6381",
            200,
            Some("would fail over m to 127.0.0.1:6381"),
        ),
        ("?dry_run=true&to=127.0.0.1:6379", 200, None),
        (
            "?to=127.0.0.1:6381",
            200,
            Some("failover m to 127.0.0.1:6381 false"),
        ),
        (
            "?to=127.0.0.1:6381&accept_loss=true",
            200,
            Some("failover m to 127.0.0.1:6381 true"),
        ),
        ("?coordinated=true", 200, Some("failover m")),
        ("?dryrun=true", 400, None),
        ("?dry_run=yes", 400, None),
        ("?accept_loss=true", 400, None),
        ("?to=nowhere", 400, None),
    ] {
        let (status, body) = http(address, &format!("{path}{query}"), auth).await;
        assert_eq!(status, expected, "{query}: {body}");
        assert_eq!(server.writes.try_recv().ok().as_deref(), write, "{query}");
    }
    let (_, body) = http(address, &format!("{path}?dry_run=true"), auth).await;
    let answer: Value = serde_json::from_str(&body).unwrap();
    assert_eq!(answer["to"], "127.0.0.1:6380");
    assert_eq!(
        server.writes.try_recv().unwrap(),
        "would fail over m to 127.0.0.1:6380"
    );
    assert_eq!(http(address, &format!("{path}?dry_run=true"), "").await.0, 401);
    assert_eq!(http(address, "POST /v1/masters/m/pause", "").await.0, 401);
    assert_eq!(http(address, "POST /v1/masters/m/pause", auth).await.0, 200);
    let write = server.writes.try_recv().unwrap();
    assert!(write.starts_with("Suspend { master: \"m\""), "{write}");
    let give_up = "POST /v1/masters/m/accept-loss?server=127.0.0.1:6381";
    assert_eq!(http(address, give_up, "").await.0, 401);
    assert_eq!(http(address, give_up, auth).await.0, 200);
    assert_eq!(
        server.writes.try_recv().unwrap(),
        "failover m to 127.0.0.1:6381 true"
    );

    let dry = ["failover", "m", "--dry-run"];
    let (status, text, _) = run_cli(address, &dry, Some("t0ken")).await;
    assert_eq!(status, Some(0));
    assert_eq!(
        text,
        "127.0.0.1:6380 would take the place of 127.0.0.1:6379, and nothing would be lost.\n"
    );
    assert!(server.writes.try_recv().unwrap().starts_with("would"));
    assert!(server.writes.try_recv().is_err(), "nothing was changed");
}

#[tokio::test]
async fn cluster_state_appears_in_members_metrics_and_readiness() {
    let server = start(|_| {});
    let address = serve(&server, None).await;
    let cluster = json(address, "/v1/members").await;
    assert_eq!(cluster["gid"], "00000000000000ff");
    assert_eq!(cluster["members"][0]["role"], "voter");
    assert_eq!(cluster["members"][0]["this"], true);
    assert_eq!(cluster["names"][0]["settled"], true);

    let mut snapshot = members();
    snapshot.masters[0].suspended_for = Some(0xaa.into());
    snapshot.masters[0].reason = Some("another group acts on it: SENTINEL RAFT RESUME m".to_owned());
    snapshot.masters[0].redis_sentinels = 2;
    snapshot.members[2].role = Role::Expected;
    server.view.members.store(Arc::new(snapshot));
    let (status, body) = http(address, "GET /readyz", "").await;
    assert!(
        status == 503 && body.contains("m: another group acts on it"),
        "{status} {body}"
    );
    let summary = json(address, "/v1/masters/m").await;
    assert_eq!(summary["settled"], true);
    assert_eq!(summary["suspended_for"], "00000000000000aa");
    assert_eq!(
        summary["not_acting"],
        "another group acts on it: SENTINEL RAFT RESUME m"
    );
    let (_, page) = http(address, "GET /metrics", "").await;
    for line in [
        "sentinel_members{role=\"voter\"} 2",
        "sentinel_members{role=\"learner\"} 0",
        "sentinel_members{role=\"expected\"} 1",
        "sentinel_members{role=\"lone\"} 0",
        "sentinel_failures_tolerated 1",
        "sentinel_settled{master=\"m\"} 1",
        "sentinel_suspended{master=\"m\"} 1",
        "sentinel_classic_sentinels{master=\"m\"} 2",
    ] {
        assert!(
            page.contains(&format!("\n{line}\n")),
            "'{line}' is missing in {page}"
        );
    }

    let mut unjoined = members();
    unjoined.cluster_id = 0;
    unjoined.members.truncate(1);
    unjoined.members[0].role = Role::Unjoined;
    unjoined.masters[0].enabled = false;
    unjoined.reason = Some("no other sentinel was met: start the others".to_owned());
    server.view.members.store(Arc::new(unjoined));
    server.view.freshness.end();
    let (status, body) = http(address, "GET /readyz", "").await;
    assert_eq!(status, 503);
    assert!(
        body.contains("not joined") && body.contains("start the others"),
        "{body}"
    );
    assert!(!body.contains("majority"), "a lone node has none to miss: {body}");
    let status = json(address, "/v1/status").await;
    assert_eq!(
        status["node"]["not_acting"],
        "no other sentinel was met: start the others"
    );
}

#[tokio::test]
async fn membership_changes_need_the_token_and_valid_parameters() {
    let mut server = start(|_| {});
    let address = serve(&server, Some("t0ken")).await;
    let auth = "Authorization: Bearer t0ken\r\n";
    let (two, own) = ("02".repeat(20), "01".repeat(20));
    let remove = format!("POST /v1/members/{two}/remove");
    for request in [
        "POST /v1/members/found",
        remove.as_str(),
        &format!("{remove}?dry_run=true"),
        "POST /v1/masters/m/resume",
    ] {
        assert_eq!(http(address, request, "").await.0, 401, "{request}");
    }
    for (request, expected) in [
        ("POST /v1/masters/nosuch/resume".to_owned(), 404),
        ("POST /v1/members/xyz/remove".to_owned(), 400),
        (format!("{remove}?dryrun=true"), 400),
        (format!("{remove}?dry_run=1"), 400),
        ("GET /v1/members/found".to_owned(), 405),
    ] {
        let (status, body) = http(address, &request, auth).await;
        let problem: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(status, expected, "{request}");
        assert!(problem["remedy"].is_string(), "{request}: {body}");
    }
    assert!(server.writes.try_recv().is_err());
    for (request, removed, write) in [
        (
            format!("{remove}?dry_run=true"),
            Some(false),
            format!("remove sentinel {two} dry"),
        ),
        (
            format!("{remove}?dry_run=false"),
            Some(true),
            format!("remove sentinel {two}"),
        ),
        (remove.clone(), Some(true), format!("remove sentinel {two}")),
        ("POST /v1/members/found".to_owned(), None, "found".to_owned()),
        (
            "POST /v1/masters/m/resume".to_owned(),
            None,
            "resume m".to_owned(),
        ),
    ] {
        let (status, body) = http(address, &request, auth).await;
        assert_eq!(status, 200, "{request}: {body}");
        assert_eq!(server.writes.recv().await.unwrap(), write, "{request}");
        let answer: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(answer["removed"].as_bool(), removed, "{request}");
    }
    let (status, body) = http(address, &format!("POST /v1/members/{own}/remove"), auth).await;
    let problem: Value = serde_json::from_str(&body).unwrap();
    assert_eq!(status, 409);
    assert_eq!(problem["error"], "a sentinel does not remove itself");
}

/// Runs `sentinel-node` with `token` in its environment. Returns the exit code, stdout and stderr.
async fn run_cli(address: SocketAddr, args: &[&str], token: Option<&str>) -> (Option<i32>, String, String) {
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_sentinel-node"));
    command.args(args).args(["--admin", &address.to_string()]);
    command.env_remove("SENTINEL_ADMIN_TOKEN");
    if let Some(token) = token {
        command.env("SENTINEL_ADMIN_TOKEN", token);
    }
    let run = move || command.output();
    let output = tokio::task::spawn_blocking(run).await.unwrap().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code(), text(output.stdout), text(output.stderr))
}

#[tokio::test]
async fn the_cli_shows_the_cluster() {
    let server = start(|_| {});
    let address = serve(&server, None).await;
    let (status, page, _) = run_cli(address, &["members"], None).await;
    assert_eq!(status, Some(2), "{page}");
    assert!(page.contains("would not be replaced: it has no replica"));
    assert!(page.starts_with("cluster 00000000000000ff, 3 voters, 1 failure is tolerated\n"));
    let (status, page, _) = run_cli(address, &["members", "--json"], None).await;
    assert_eq!(status, Some(2));
    assert_eq!(
        serde_json::from_str::<Value>(&page).unwrap()["failures_tolerated"],
        1
    );

    let mut snapshot = members();
    snapshot.masters[0].enabled = false;
    snapshot.masters[0].reason = Some("1 voter(s): newcomers are being taken in".to_owned());
    server.view.members.store(Arc::new(snapshot));
    let (status, page, _) = run_cli(address, &["members"], None).await;
    assert_eq!(status, Some(2));
    assert!(
        page.contains("\n\nm: 1 voter(s): newcomers are being taken in\n"),
        "{page}"
    );
    let (_, page, _) = run_cli(address, &["status"], None).await;
    for expected in [
        "ENABLED",
        "m       ok      NO       127.0.0.1:6379",
        "  failover disabled: 1 voter(s): newcomers are being taken in\n",
    ] {
        assert!(page.contains(expected), "'{expected}' is missing in\n{page}");
    }
}

#[tokio::test]
async fn the_cli_changes_cluster_membership() {
    let mut server = start(|_| {});
    let address = serve(&server, Some("t0ken")).await;
    let token = Some("t0ken");
    let two = "02".repeat(20);
    let (status, _, error) = run_cli(address, &["remove", &two], None).await;
    assert!(status == Some(1) && error.contains("token is missing"), "{error}");
    let (status, _, error) = run_cli(address, &["remove", &two, "--token", "a b"], token).await;
    assert!(status == Some(1) && error.contains("spaces"), "{error}");
    assert!(server.writes.try_recv().is_err());

    let (status, page, _) = run_cli(address, &["remove", &two, "--dry-run"], token).await;
    assert_eq!(status, Some(0));
    assert_eq!(
        page,
        format!("Removal of {two}: after this, 1 failure is tolerated.\n")
    );
    assert_eq!(
        server.writes.try_recv().unwrap(),
        format!("remove sentinel {two} dry")
    );
    assert!(server.writes.try_recv().is_err());
    let (status, page, _) = run_cli(address, &["remove", &two, "--token", "t0ken"], None).await;
    assert!(status == Some(0) && page.ends_with("\nRemoved.\n"), "{page}");
    assert_eq!(
        server.writes.try_recv().unwrap(),
        format!("remove sentinel {two} dry")
    );
    assert_eq!(
        server.writes.try_recv().unwrap(),
        format!("remove sentinel {two}")
    );

    let (status, _, error) = run_cli(address, &["remove", &"01".repeat(20)], token).await;
    assert!(
        status == Some(1) && error.contains("does not remove itself"),
        "{error}"
    );
    assert!(server.writes.try_recv().unwrap().ends_with(" dry"));
    assert!(
        server.writes.try_recv().is_err(),
        "what is refused dry is not tried"
    );

    assert_eq!(run_cli(address, &["found"], token).await.0, Some(0));
    assert_eq!(server.writes.try_recv().unwrap(), "found");
    assert_eq!(run_cli(address, &["resume", "m"], token).await.0, Some(0));
    assert_eq!(server.writes.try_recv().unwrap(), "resume m");
}

#[tokio::test]
async fn status_prints_a_readable_summary() {
    let server = start(|_| {});
    with_history(&server);
    let address = serve(&server, None).await;
    let status = move || {
        std::process::Command::new(env!("CARGO_BIN_EXE_sentinel-node"))
            .args(["status", "--admin", &address.to_string()])
            .output()
    };
    let output = tokio::task::spawn_blocking(status).await.unwrap().unwrap();
    let page = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(2), "{page}");
    for expected in [
        "would not be replaced: it has no replica",
        "raft leader, term 7",
        "majority reached",
        "01010101  127.0.0.1:26379  this node",
        "127.0.0.1:6381  slave",
        "failover delayed: its replicas still receive from it",
        "last failover in epoch 1 (the master was down): 127.0.0.1:6379 -> 127.0.0.1:6380, done, estimated loss 14 B",
        "+18 ms: clients are told the new address",
    ] {
        assert!(page.contains(expected), "'{expected}' is missing in\n{page}");
    }
}

#[tokio::test]
async fn option_changes_are_atomic() {
    let mut server = start(|_| {});
    let address = serve(&server, Some("t0ken")).await;
    let auth = "Authorization: Bearer t0ken\r\n";
    let options = "POST /v1/masters/m/options";
    assert_eq!(
        http(address, &format!("{options}?auto-failover=no"), "").await.0,
        401
    );
    for bad in [
        "",
        "?nosuch=1",
        "?auto-failover=maybe",
        "?auto-failover=no&down-after-milliseconds=x",
    ] {
        let (status, body) = http(address, &format!("{options}{bad}"), auth).await;
        let problem: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(status, 400, "{bad}: {body}");
        assert!(problem["remedy"].is_string(), "{bad}: {body}");
    }
    let (status, _) = http(address, &format!("{options}?auto-failover=no&data-grace=5"), auth).await;
    assert_eq!(status, 200);
    assert_eq!(
        server.writes.try_recv().unwrap(),
        "set m [auto-failover no, data-grace 5]"
    );
}

#[tokio::test]
async fn apply_adds_and_updates_masters_from_config_text() {
    let mut server = start(|_| {});
    let address = serve(&server, Some("t0ken")).await;
    let send = |query: &'static str, text: &'static str, token: &'static str| async move {
        let headers = format!("{token}Content-Length: {}\r\n\r\n{text}", text.len());
        http(address, &format!("POST /v1/apply{query}"), &headers).await
    };
    let auth = "Authorization: Bearer t0ken\r\n";
    let text = "sentinel monitor m 127.0.0.1 6379 3\nsentinel monitor other 10.0.0.1 6379 2\n";
    assert_eq!(send("", text, "").await.0, 401);
    for (query, text) in [
        ("", ""),
        ("", "port 1"),
        ("", "sentinel monitor m"),
        ("?dryrun=1", text),
        (
            "",
            "sentinel monitor m 127.0.0.1 6379 2\nsentinel notification-script m /nosuch",
        ),
    ] {
        let (status, body) = send(query, text, auth).await;
        assert_eq!(status, 400, "{query} {text}: {body}");
    }
    let (status, body) = send("?dry_run=true", text, auth).await;
    assert_eq!(status, 200, "{body}");
    let report: Value = serde_json::from_str(&body).unwrap();
    assert_eq!(report["masters"][0]["changes"][0], "quorum 2 -> 3", "{body}");
    assert!(server.writes.try_recv().is_err(), "a dry run");
    let (status, body) = send("", text, auth).await;
    assert_eq!(status, 200, "{body}");
    assert_eq!(server.writes.try_recv().unwrap(), "set m [quorum 3]");
    assert_eq!(server.writes.try_recv().unwrap(), "monitor other 10.0.0.1:6379 2");
}
