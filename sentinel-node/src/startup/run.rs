//! Starts and stops the components in order.
//!
//! Startup: listeners (so that a second process on the same port changes nothing), data directory, peers, Raft log, actors,
//! clients, and finally the import of the configuration file into the log.
//!
//! Shutdown: client and admin ports, transfer of Raft leadership, actors, peers, Raft log.

use std::net::IpAddr;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use raft_store::{Applied, DataDir, DirOptions, LocalFacts, RaftHandle, RaftSettings};
use sentinel_core::commit::{Attribution, Author, State};
use sentinel_core::membership::Local;
use tokio::runtime::{Builder, Handle};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio_util::sync::CancellationToken;

use super::actors::{ActorParts, Actors};
use super::listeners::{Listeners, PidFile};
use super::ports;
use crate::actors::peers::PeerBridge;
use crate::changes::credentials::CredentialStore;
use crate::changes::file_records;
use crate::changes::majority::MajorityCheck;
use crate::changes::master_surveys::MasterSurveys;
use crate::changes::proposals::{Proposals, propose_port};
use crate::changes::rewriter::{Requests, Rewriter};
use crate::changes::rewriting::RewriteSource;
use crate::changes::seeding;
use crate::changes::sync;
use crate::clients::{ClientThread, Context, Settings};
use crate::clock::{SharedClock, SystemClock};
use crate::config::settings::unjoined_settings;
use crate::config::{AuthClients, Config, ScriptPaths};
use crate::dns;
use crate::membership::{Listener, Members, MembersParts};
use crate::net::outgoing::Outgoing;
use crate::peers::{KeyPair, PeerSecret, PeerSettings, PeerTiming, Peers};
use crate::pubsub::Hub;
use crate::redis::survey::Depth;
use crate::scripts::Scripts;
use crate::service::background;
use crate::service::resign::resign;
use crate::service::signals::stop_on_signals;
use crate::service::supervise::{LivenessCheck, Systemd};
use crate::set_aside::Files;
use crate::tls::Tls;
use crate::views::view::NodeView;
use crate::views::{counters, freshness};

/// Capacity of the queue of applied entries. The Raft store waits when it is full.
const APPLIED_QUEUE: usize = 1_024;

/// Runs until stopped.
///
/// # Errors
/// When the process cannot start: the text names what is wrong and what to do.
pub fn run(config: Config) -> anyhow::Result<ExitCode> {
    let mut settings = Settings::from_config(&config);
    let read = settings.acl.read_file(&config);
    read.map_err(|reason| anyhow!(reason))?;
    // One thread: a heartbeat passes through half a dozen tasks, and two workers would spend more on waking each other.
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("cannot start the runtime")?;
    let clients = ClientThread::start("clients").context("cannot start the client thread")?;
    let admin = ClientThread::start("admin").context("cannot start the admin thread")?;
    let status = runtime.block_on(serve(config, settings, (clients.handle(), admin.handle())));
    admin.stop();
    clients.stop();
    status
}

/// `runtimes`: those on which clients and the admin port are served.
async fn serve(config: Config, settings: Settings, runtimes: (&Handle, &Handle)) -> anyhow::Result<ExitCode> {
    let clock: SharedClock = Arc::new(SystemClock::start());
    let stop = CancellationToken::new();
    stop_on_signals(&stop)?;
    let (tls, listeners) = open_listeners(&config, &clock, runtimes).await?;
    let outgoing = outgoing(&config, tls.as_ref(), &stop)?;
    let dir = open_dir(&config).await?;
    let pidfile = config.pidfile.as_deref().and_then(PidFile::write);
    tracing::info!("Sentinel ID is {}", dir.myid());

    let (facts, rewrites) = (dir.facts(), should_rewrite(&config).await?);
    let settings = with_stored_credentials(settings, &dir).await?;
    let view = start_view(&config, &dir, &clock).await?;
    let hub = Hub::start(Arc::clone(&clock));
    let scripts = start_scripts(&config, &view, &hub, &clock)?;
    let outgoing = outgoing.with_resolver(view.resolver.clone());
    let ((bridge, peer_events), members) = (PeerBridge::new(), Members::new());
    let settings_of_peers = peer_settings(&config, &settings, &dir, outgoing.clone())?;
    let listener = Arc::new(Listener::new(members.inputs(), bridge));
    let peers = Peers::start(settings_of_peers, Arc::clone(&view), Arc::clone(&clock), listener);
    let base = unjoined_settings(&config, clock.wall());
    let local = local_facts(&config, &dir, &base).await?;
    let (applied_in, applied) = mpsc::channel(APPLIED_QUEUE);
    let (raft, recovered) = open_log(&config, dir, &peers, applied_in, base).await?;
    view.state.store(Arc::clone(&recovered));

    let majority = MajorityCheck::new(raft.clone());
    let parts = ActorParts {
        clock: Arc::clone(&clock),
        runtime: Handle::current(),
        view: Arc::clone(&view),
        raft: raft.clone(),
        recovered,
        applied,
        peer_events,
        peers: peers.clone(),
        events: ports::events(&hub, &scripts, &view.resolver),
        reconfigured: ports::reconfigured(scripts, view.resolver.clone()),
        propose: propose_port(raft.clone(), majority.clone()),
        execute: ports::execute(majority.clone(), Arc::clone(&view), Arc::clone(&clock)),
        copy: ports::copy(&view, &outgoing, runtimes.1.clone()),
        outgoing: outgoing.clone(),
        kill_script: ports::kill_script(majority, Handle::current()),
        members: members.inputs(),
    };
    let actors = Actors::start(parts).await?;
    peers.serve_raft(Arc::new(raft.clone()));
    let cluster = (local, raft.clone(), peers.clone());
    let membership = members.start(members_parts(&config, cluster, &view, &clock, &actors, &facts).await?);
    let (control, surveys) = proposals(&actors, &membership.handle, &view, &raft, &clock, &outgoing);

    let pulse = ClientThread::pulse(runtimes.0, actors.liveness_check());
    let notify_ready = ready_notifier(&config, pulse, &view, &stop);
    let (clients, shared) = (runtimes.0, (&clock, &stop));
    let view_and_hub = (Arc::clone(&view), hub);
    let (context, requests) = context(settings, rewrites, view_and_hub, control, &peers, shared, clients);
    let why = actors.why_port(&context.view);
    let queries = (why, peers.reachability_port(), peers.copy_reader());
    listeners.serve(&context, &config, counters::install(), queries, outgoing.clone());
    super::password_files::watch(&config, &context, &outgoing).context("cannot watch for SIGHUP")?;
    notify_ready();
    let rewriter = context.settings.rewriter.clone();
    let source = rewrite_source(config, &raft, context, facts);
    let [failure, fresh, disk, sweeps] = spawn_raft_tasks(&raft, &view, &clock);
    let seeding = tokio::spawn(import_config(source, requests, outgoing, clock)).abort_handle();
    stop.cancelled().await;
    membership.handle.finish_change().await;
    rewriter.finish(&view).await;
    let tasks = [seeding, failure, fresh, disk, sweeps, surveys, membership.task];
    shut_down(&tasks, actors, &peers, (&raft, &view), pidfile).await;
    Ok(ExitCode::SUCCESS)
}

async fn with_stored_credentials(mut settings: Settings, dir: &DataDir) -> anyhow::Result<Settings> {
    settings.credentials =
        CredentialStore::open(dir.facts(), &mut settings.acl, &mut settings.parameters).await?;
    Ok(settings)
}

async fn should_rewrite(config: &Config) -> anyhow::Result<bool> {
    let config = config.clone();
    Ok(tokio::task::spawn_blocking(move || crate::changes::rewriter::should_rewrite(&config)).await?)
}

fn spawn_raft_tasks(raft: &RaftHandle, view: &Arc<NodeView>, clock: &SharedClock) -> [AbortHandle; 4] {
    let failure = tokio::spawn(log_storage_failures(raft.clone()));
    let fresh = tokio::spawn(freshness::keep_fresh(
        raft.clone(),
        Arc::clone(view),
        Arc::clone(clock),
    ));
    let disk = tokio::spawn(crate::service::disk::resign_on_stall(
        raft.clone(),
        Arc::clone(view),
    ));
    let propose = propose_port(raft.clone(), MajorityCheck::new(raft.clone()));
    let sweeps = tokio::spawn(crate::changes::sweeps::run(
        Arc::clone(view),
        propose,
        Arc::clone(clock),
    ));
    [failure, fresh, disk, sweeps].map(|task| task.abort_handle())
}

async fn members_parts(
    config: &Config,
    (local, raft, peers): (Local, RaftHandle, Peers),
    view: &Arc<NodeView>,
    clock: &SharedClock,
    actors: &Actors,
    facts: &LocalFacts,
) -> anyhow::Result<MembersParts> {
    let stored = facts.clone();
    Ok(MembersParts {
        votes: tokio::task::spawn_blocking(move || crate::membership::load_votes(&stored)).await??,
        quorum_actor: actors.quorum_actor.clone(),
        own: local,
        raft,
        peers,
        view: Arc::clone(view),
        clock: Arc::clone(clock),
        supervisor: actors.supervisor.clone(),
        facts: facts.clone(),
        bound: bound_ips(config),
        stale_reads: config.sentinel.stale_reads,
    })
}

/// Also returns the state at startup. `base` is the state built from the file, for a node that has not joined a cluster.
async fn open_log(
    config: &Config,
    dir: DataDir,
    peers: &Peers,
    applied: mpsc::Sender<Applied>,
    base: State,
) -> anyhow::Result<(RaftHandle, Arc<State>)> {
    let transport = Arc::new(peers.transport());
    let mut settings = RaftSettings::default();
    settings.lease_ms = config.sentinel.election_timeout_ms.unwrap_or(settings.lease_ms);
    let opened = RaftHandle::open(dir, settings, transport, applied, base).await;
    opened.map_err(anyhow::Error::from)
}

/// Returns a function to call once clients are served. It reports readiness, and starts the status reports to systemd.
fn ready_notifier(
    config: &Config,
    pulse: LivenessCheck,
    view: &Arc<NodeView>,
    stop: &CancellationToken,
) -> impl FnOnce() + use<> {
    let systemd = Systemd::from_environment(config.supervised);
    let (view, stop) = (Arc::clone(view), stop.clone());
    move || {
        background::report(background::READY);
        if let Some(systemd) = systemd {
            systemd.notify_ready();
            tokio::spawn(systemd.run(pulse, view, stop));
        }
    }
}

/// Transfers Raft leadership, stops the actors so that no more commands are sent, and closes the log last.
async fn shut_down(
    tasks: &[AbortHandle],
    actors: Actors,
    peers: &Peers,
    (raft, view): (&RaftHandle, &NodeView),
    pidfile: Option<PidFile>,
) {
    tracing::warn!("User requested shutdown...");
    tasks.iter().for_each(AbortHandle::abort);
    resign(raft, view).await;
    actors.stop().await;
    peers.stop();
    raft.shutdown().await;
    drop(pidfile);
    tracing::warn!("Sentinel is now ready to exit, bye bye...");
}

/// Creates the handler for clients' writes, and starts the task that surveys `sync` groups.
fn proposals(
    actors: &Actors,
    members: &crate::membership::MembersHandle,
    view: &Arc<NodeView>,
    raft: &RaftHandle,
    clock: &SharedClock,
    outgoing: &Outgoing,
) -> (Proposals, AbortHandle) {
    let survey = ports::surveys(view, outgoing, clock, Depth::Full);
    let masters = MasterSurveys::new(
        Arc::clone(view),
        ports::surveys(view, outgoing, clock, Depth::Brief),
    );
    let surveys = tokio::spawn(sync::run_surveys(
        raft.clone(),
        Arc::clone(&survey),
        masters,
        actors.quorum_actor.clone(),
    ));
    let proposals = Proposals {
        survey,
        gone_replicas: crate::changes::reset::gone_replicas_port(view, outgoing),
        unfence: crate::changes::unfencing::port(view, outgoing),
        raft: raft.clone(),
        main: Handle::current(),
        clock: Arc::clone(clock),
        published_index: view.published_index(),
        forced_choice: ports::forced_choice(Arc::clone(view), actors.ask_failover.clone()),
        simulate: ports::simulate(actors.quorum_actor.clone()),
        hellos: ports::direct_hellos(actors.quorum_actor.clone()),
        vote: members.vote_port(),
        members: members.clone().port(),
    };
    (proposals, surveys.abort_handle())
}

fn start_scripts(
    config: &Config,
    view: &Arc<NodeView>,
    hub: &Hub,
    clock: &SharedClock,
) -> anyhow::Result<Scripts> {
    let (dir, view, hub, clock) = (
        config.dir.clone(),
        Arc::clone(view),
        hub.clone(),
        Arc::clone(clock),
    );
    Scripts::start(dir, view, hub, clock).context("cannot watch for script exits")
}

async fn open_listeners(
    config: &Config,
    clock: &SharedClock,
    runtimes: (&Handle, &Handle),
) -> anyhow::Result<(Option<Tls>, Listeners)> {
    let tls = Tls::load(&config.tls, clock)?;
    let opened = Listeners::open(config, tls.as_ref(), runtimes).await;
    let listeners = opened.map_err(|reason| anyhow!(reason))?;
    Ok((tls, listeners))
}

/// Creates the view, which at first holds only cached host names, so that startup never waits for DNS.
async fn start_view(config: &Config, dir: &DataDir, clock: &SharedClock) -> anyhow::Result<Arc<NodeView>> {
    let sentinel = &config.sentinel;
    let names = dns::start(dir.facts(), Arc::clone(clock)).await?;
    names.set_policy(sentinel.resolve_hostnames, sentinel.announce_hostnames);
    let mut view = NodeView::new(dir.raft_id(), dir.myid().clone(), Arc::default());
    view.is_config_pending = true.into();
    view.resolver = names;
    view.copies = Files::new(config.data_dir().join("set-aside"), sentinel.set_aside);
    view.freshness.mark_awake();
    view.script_paths
        .store(Arc::new(ScriptPaths::from_config(config)));
    Ok(Arc::new(view))
}

async fn open_dir(config: &Config) -> anyhow::Result<DataDir> {
    let path = config.data_dir();
    let options = DirOptions {
        myid: config.sentinel.myid.clone(),
        accept_moved: config.sentinel.accept_moved_data,
    };
    let open = move || DataDir::open_or_repair(Path::new(&path), &options);
    tokio::task::spawn_blocking(open)
        .await?
        .map_err(anyhow::Error::from)
}

/// Configures outgoing connections, and starts watching all certificates for changes, including the listeners'.
fn outgoing(config: &Config, tls: Option<&Tls>, stop: &CancellationToken) -> anyhow::Result<Outgoing> {
    if let Some(tls) = tls {
        tls.watch(stop).context("cannot watch for SIGHUP")?;
    }
    let logins = config
        .masters
        .iter()
        .filter(|master| master.options.auth_pass.is_some())
        .map(|master| {
            (
                master.name.clone(),
                (master.options.auth_user.clone(), master.options.auth_pass.clone()),
            )
        });
    Ok(Outgoing::new(config.bind_source, tls.and_then(Tls::client)).with_file_logins(logins.collect()))
}

fn peer_settings(
    config: &Config,
    settings: &Settings,
    dir: &DataDir,
    outgoing: Outgoing,
) -> anyhow::Result<PeerSettings> {
    let (sentinel, login) = (&config.sentinel, settings.parameters.clone());
    let secret = PeerSecret::new(login.sentinel_user, login.sentinel_pass, login.requirepass);
    Ok(PeerSettings {
        key: KeyPair::from_seed(dir.secret_key())?,
        // Random, because a copy of the data directory would have the same start counter.
        boot: rand::random(),
        announce_host: sentinel.announce_ip.clone(),
        announce_port: sentinel.announce_port.unwrap_or(config.announced_port()),
        port: config.announced_port(),
        secret,
        file_masters: config.masters.iter().map(|master| master.name.clone()).collect(),
        outgoing,
        tls_authenticates: config.tls.replication && config.tls.auth_clients != AuthClients::No,
        timing: PeerTiming::default(),
    })
}

/// The local facts that the membership core starts with. `imported_by` is the cluster that last imported the file, or 0.
async fn local_facts(config: &Config, dir: &DataDir, base: &State) -> anyhow::Result<Local> {
    let facts = dir.facts();
    let masters = config.masters.clone();
    let recall = move || {
        (
            Members::load_imported_by(&facts),
            seeding::StoredLines::new(&facts).first_options(&masters),
        )
    };
    let (imported_by, file_options) = tokio::task::spawn_blocking(recall).await?;
    let quorum_of_one = config
        .masters
        .iter()
        .filter(|master| master.options.odown_quorum == 1);
    let with_password = config
        .masters
        .iter()
        .filter(|master| master.options.auth_pass.is_some());
    Ok(Local {
        key: KeyPair::from_seed(dir.secret_key())?.public(),
        myid: dir.myid().clone(),
        monitors: Arc::new(config.masters.iter().map(|master| master.name.clone()).collect()),
        with_password: with_password.map(|master| master.name.clone()).collect(),
        quorum_one_masters: quorum_of_one.map(|master| master.name.clone()).collect(),
        peers: config.sentinel.peers.clone(),
        alone: config.sentinel.alone,
        auto_recover: !config.sentinel.forbids_auto_recover,
        has_sync: config.masters.iter().any(|master| master.options.is_sync),
        settings: Arc::new(dir.unjoined_settings(base)?),
        imported_by,
        file_options: Arc::new(file_options),
    })
}

/// The addresses on which this node listens. Empty means all interfaces.
fn bound_ips(config: &Config) -> Vec<IpAddr> {
    let ips = config.bind.iter().map(|bind| bind.host.parse::<IpAddr>().ok());
    let specific = ips.map(|ip| ip.filter(|ip| !ip.is_unspecified()));
    specific.collect::<Option<_>>().unwrap_or_default()
}

/// Creates the state that client connections share, and the queue of their requests to rewrite the configuration file.
fn context(
    settings: Settings,
    rewrites: bool,
    (view, hub): (Arc<NodeView>, Hub),
    control: Proposals,
    peers: &Peers,
    (clock, stop): (&SharedClock, &CancellationToken),
    clients: &Handle,
) -> (Arc<Context>, Option<Requests>) {
    // The client and user tables run on the thread that uses them most.
    let _on = clients.enter();
    let (rewriter, requests) = Rewriter::new(rewrites);
    let settings = Settings { rewriter, ..settings };
    let (control, acceptor) = (Arc::new(control), Arc::new(peers.clone()));
    let context = Context::new(
        view,
        control,
        hub,
        acceptor,
        Arc::clone(clock),
        settings,
        stop.clone(),
    );
    peers.set_acl(context.acl.clone());
    (Arc::new(context), requests)
}

fn rewrite_source(
    config: Config,
    raft: &RaftHandle,
    context: Arc<Context>,
    facts: LocalFacts,
) -> RewriteSource {
    RewriteSource {
        config,
        raft: raft.clone(),
        view: Arc::clone(&context.view),
        acl: context.acl.clone(),
        parameters: Box::new(move || context.parameters.load_full()),
        facts,
    }
}

/// Imports the configuration file into the log. Afterwards, keeps the file up to date if rewriting is enabled.
async fn import_config(
    source: RewriteSource,
    requests: Option<Requests>,
    outgoing: Outgoing,
    clock: SharedClock,
) {
    let (myid, raft) = (source.view.myid.clone(), source.raft.clone());
    let by = || Attribution {
        author: Author {
            name: "sentinel.conf".to_owned(),
            request: "an edited line, at the start".to_owned(),
            ..Author::default()
        },
        sentinel: myid.clone(),
        at: clock.wall(),
    };
    let via = (&myid, &outgoing);
    let view = Arc::clone(&source.view);
    if requests.is_none() {
        view.file_lines
            .store(Arc::new(file_records::lines_of(&source.config.masters)));
    }
    let seeded = seeding::run(
        &source.config,
        &source.facts,
        &raft,
        (&source.view, &outgoing),
        &clock,
        by,
    )
    .await;
    source
        .view
        .is_config_pending
        .store(false, std::sync::atomic::Ordering::Release);
    let facts = requests.is_none().then(|| source.facts.clone());
    let logins = crate::changes::logins::correct(source.config.masters.clone(), &raft, via, by);
    let rewriting = futures::future::OptionFuture::from(requests.map(|requests| source.run(requests)));
    tokio::join!(
        rewriting,
        logins,
        seeding::apply_withheld(seeded.withheld, facts, &raft, via, by),
        file_records::run(seeded.file, &view, &raft, via, by)
    );
}

/// Logs storage failures. A node whose disk has failed neither votes nor acts, but still monitors and answers.
async fn log_storage_failures(raft: RaftHandle) {
    let mut status = raft.watch();
    loop {
        let failed = status.wait_for(|s| s.failed.is_some()).await;
        let Some(why) = failed.ok().and_then(|status| status.failed.clone()) else {
            return;
        };
        tracing::error!(
            "The log cannot be written: {why}. This sentinel does not vote until the disk of 'dir' has been freed or repaired."
        );
        let _ = status.wait_for(|s| s.failed.is_none()).await;
    }
}
