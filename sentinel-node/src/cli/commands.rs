//! Defines the subcommands, under the headings that `--help` shows, and dispatches them.

use std::process::ExitCode;

use clap::{CommandFactory as _, Parser, Subcommand};

use super::http::Client;
use super::output::failed;
use super::{
    apply, audit, check, check_config, downtime, events, failover, members, options, recovery, reference,
    replicas, rollback, servers, set_aside, status, switchover, timeline, token, top, topology, why,
};

/// The name under which the program is only a command line. All advice uses it.
pub(super) const SENTINELCTL: &str = "sentinelctl";

const USAGE: &str = "sentinel-node /path/to/sentinel.conf [--directive value ...] [-]\n       sentinel-node [OPTIONS] <COMMAND>";

/// The first paragraph does not apply to `sentinelctl`.
const NOTES: &str = "\
With a file, sentinel-node runs a sentinel. Options after the file override its directives, and a
single - reads more directives from standard input. -v or --version prints the version.

Commands that change something need a token. So do reads, unless admin-bind is a loopback address.

Exit status: 0 success or healthy; 1 refused or unreachable; 2 unfinished or unhealthy; 3 done with warnings.";

/// A parsed subcommand with its options.
#[derive(Parser)]
#[command(name = "sentinel-node", about = "Automatic failover for Redis and Valkey, compatible with Redis Sentinel", after_help = NOTES)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    pub(super) client: Client,
}

#[derive(Subcommand)]
enum Command {
    #[command(flatten)]
    Inspect(Inspect),
    #[command(flatten)]
    Maintain(Maintain),
    #[command(flatten)]
    Configure(Configure),
    #[command(flatten)]
    Cluster(Cluster),
    #[command(flatten)]
    Other(Other),
}

#[derive(Subcommand)]
enum Inspect {
    /// Show this sentinel, its cluster and every master
    #[command(after_help = example("status --watch"))]
    Status(status::StatusArgs),
    /// Explain whether a master can fail over, and what blocks it
    #[command(after_help = example("why mymaster"))]
    Why(why::WhyArgs),
    /// Check the servers for settings and permissions that would break a failover
    #[command(after_help = example("check mymaster"))]
    Check(check::CheckArgs),
    /// Show the replication tree
    #[command(after_help = example("topology mymaster"))]
    Topology(topology::TopologyArgs),
    /// Watch masters and events in an interactive terminal view
    #[command(after_help = example("top"))]
    Top,
    /// Show recent events
    #[command(after_help = example("events --follow"))]
    Events(events::EventsArgs),
    /// List the recent failovers of a master
    #[command(after_help = example("history mymaster"))]
    History(events::HistoryArgs),
    /// Explain a failover step by step
    #[command(after_help = example("timeline mymaster"))]
    Timeline(timeline::TimelineArgs),
    /// Show who changed what, and when
    #[command(after_help = example("audit mymaster --limit 20"))]
    Audit(audit::AuditArgs),
}

#[derive(Subcommand)]
enum Maintain {
    /// Promote a replica interactively, without losing writes
    #[command(after_help = example("switchover mymaster --to 10.0.0.2:6379"))]
    Switchover(switchover::SwitchoverArgs),
    /// Promote a replica now and wait for the result
    #[command(after_help = example("failover mymaster --dry-run"))]
    Failover(failover::FailoverArgs),
    /// Move the master role off a server and wait until it is safe to stop
    #[command(after_help = example("drain 10.0.0.1:6379"))]
    Drain(servers::DrainArgs),
    /// Exclude a server from alerts, promotion and automatic failover for a time
    #[command(after_help = example("downtime 10.0.0.2:6379 30m --reason upgrade"))]
    Downtime(downtime::DowntimeArgs),
    /// Print the replicaof line that a Redis server should start with
    #[command(after_help = example("boot-role 10.0.0.1:6379 --wait --dir /var/lib/redis"))]
    BootRole(servers::BootRoleArgs),
    /// Keep one server's data and permanently discard conflicting writes elsewhere
    #[command(after_help = example("accept-loss mymaster 10.0.0.2:6379"))]
    AcceptLoss(failover::AcceptLossArgs),
    /// List, show, export or delete the writes that a failover discarded
    #[command(after_help = example("set-aside mymaster show 1"))]
    SetAside(set_aside::SetAsideArgs),
    /// Add a parked server to a master with durability sync, replacing its data
    #[command(after_help = example("add-replica mymaster 10.0.0.4:6379"))]
    AddReplica(replicas::ReplicaArgs),
    /// Forget a replica that will never run again, so that it stops blocking failovers
    #[command(after_help = example("declare-destroyed mymaster 10.0.0.3:6379"))]
    DeclareDestroyed(replicas::ReplicaArgs),
    /// Stop all failovers and repairs of a master
    #[command(after_help = example("pause mymaster"))]
    Pause(failover::PauseArgs),
    /// End a pause, or a suspension caused by another sentinel cluster
    #[command(after_help = example("resume mymaster"))]
    Resume(members::ResumeArgs),
}

#[derive(Subcommand)]
enum Configure {
    /// Check a configuration file without starting a sentinel
    #[command(after_help = example("check-config /etc/sentinel/sentinel.conf"))]
    CheckConfig(check_config::CheckConfigArgs),
    /// Change options of a master on all sentinels, atomically
    #[command(after_help = example("set mymaster down-after-milliseconds=5000"))]
    Set(options::SetArgs),
    /// Turn automatic failover of a master on or off
    #[command(after_help = example("auto off mymaster"))]
    Auto(options::AutoArgs),
    /// Apply the masters and options in a file, leaving others unchanged
    #[command(after_help = example("apply masters.conf --dry-run"))]
    Apply(apply::ApplyArgs),
    /// Forget a master's unreachable replicas and sentinels
    #[command(after_help = example("reset mymaster"))]
    Reset(failover::PauseArgs),
    /// Restore a master's options to their values before an audited change
    #[command(after_help = example("rollback mymaster 42"))]
    Rollback(rollback::RollbackArgs),
    /// Print the current state as a sentinel.conf that Redis Sentinel also loads
    #[command(after_help = example("export > backup.conf"))]
    Export(recovery::ExportArgs),
    /// Create an admin token and the configuration line that accepts it
    #[command(after_help = example("token operator on-call"))]
    Token(token::TokenArgs),
}

#[derive(Subcommand)]
enum Cluster {
    /// Show the sentinel cluster and how many failures it tolerates
    #[command(after_help = example("members"))]
    Members,
    /// Bootstrap a cluster from this sentinel without waiting for others
    #[command(after_help = example("found"))]
    Found,
    /// Permanently remove a stopped sentinel, or a master, from the cluster
    #[command(after_help = example("remove 3f2a9c1e --dry-run"))]
    Remove(members::RemoveArgs),
    /// Rebuild the cluster from this sentinel after the majority is lost for good
    #[command(after_help = example("recover --dry-run"))]
    Recover(recovery::RecoverArgs),
}

#[derive(Subcommand)]
enum Other {
    /// Serve one address that always leads to the master
    #[command(after_help = example("proxy mymaster 127.0.0.1:6380 --sentinel s1:26379 s2:26379 s3:26379"))]
    Proxy(Box<crate::proxy::ProxyArgs>),
    /// Print a shell completion script
    #[command(after_help = example("completion bash > ~/.bash_completion"))]
    Completion(reference::CompletionArgs),
    /// Print the manual page
    #[command(after_help = example("man | man -l -"))]
    Man,
}

fn example(arguments: &str) -> String {
    format!("Example: {SENTINELCTL} {arguments}")
}

/// Each heading, as a command that holds the subcommands under it.
pub(super) fn groups() -> [clap::Command; 5] {
    [
        Inspect::augment_subcommands(clap::Command::new("Inspection")),
        Maintain::augment_subcommands(clap::Command::new("Failover and maintenance")),
        Configure::augment_subcommands(clap::Command::new("Configuration")),
        Cluster::augment_subcommands(clap::Command::new("Sentinel cluster")),
        Other::augment_subcommands(clap::Command::new("Other")),
    ]
}

/// The whole command line. clap has no headings for subcommands, so the help template lists them.
pub(super) fn definition() -> clap::Command {
    let listed = groups().map(|group| {
        group
            .disable_help_subcommand(true)
            .help_template("{name}:\n{subcommands}")
            .render_help()
            .to_string()
    });
    Cli::command().override_usage(USAGE).help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{}\nOptions:\n{{options}}{{after-help}}",
        listed.join("\n")
    ))
}

/// The command line of `sentinelctl`, which cannot run a sentinel.
pub(super) fn sentinelctl_definition() -> clap::Command {
    definition()
        .name(SENTINELCTL)
        .override_usage("sentinelctl [OPTIONS] <COMMAND>")
        .after_help(NOTES.split_once("\n\n").map_or(NOTES, |(_, rest)| rest))
}

impl Cli {
    /// Runs the subcommand.
    #[must_use]
    pub fn run(&self) -> ExitCode {
        let client = &self.client;
        match &self.command {
            Command::Inspect(Inspect::Status(args)) => status::run(client, args),
            Command::Inspect(Inspect::Why(args)) => why::run(client, args),
            Command::Inspect(Inspect::Check(args)) => check::check(client, args),
            Command::Inspect(Inspect::Topology(args)) => topology::topology(client, args),
            Command::Inspect(Inspect::Top) => top::top(client),
            Command::Inspect(Inspect::Events(args)) => events::events(client, args),
            Command::Inspect(Inspect::History(args)) => events::history(client, args),
            Command::Inspect(Inspect::Timeline(args)) => timeline::timeline(client, args),
            Command::Inspect(Inspect::Audit(args)) => audit::audit(client, args),
            Command::Maintain(Maintain::Switchover(args)) => switchover::switchover(client, args),
            Command::Maintain(Maintain::Failover(args)) => failover::failover(client, args),
            Command::Maintain(Maintain::Drain(args)) => servers::drain(client, args),
            Command::Maintain(Maintain::Downtime(args)) => downtime::downtime(client, args),
            Command::Maintain(Maintain::BootRole(args)) => servers::boot_role(client, args),
            Command::Maintain(Maintain::AcceptLoss(args)) => failover::accept_loss(client, args),
            Command::Maintain(Maintain::SetAside(args)) => set_aside::set_aside(client, args),
            Command::Maintain(Maintain::AddReplica(args)) => replicas::add(client, args),
            Command::Maintain(Maintain::DeclareDestroyed(args)) => replicas::destroy(client, args),
            Command::Maintain(Maintain::Pause(args)) => failover::pause_master(client, args),
            Command::Maintain(Maintain::Resume(args)) => members::resume(client, args),
            Command::Configure(Configure::CheckConfig(args)) => check_config::check_config(client, args),
            Command::Configure(Configure::Set(args)) => options::set(client, args),
            Command::Configure(Configure::Auto(args)) => options::auto(client, args),
            Command::Configure(Configure::Apply(args)) => apply::apply(client, args),
            Command::Configure(Configure::Reset(args)) => failover::reset(client, args),
            Command::Configure(Configure::Rollback(args)) => rollback::rollback(client, args),
            Command::Configure(Configure::Export(args)) => recovery::export(client, args),
            Command::Configure(Configure::Token(args)) => token::token(client, args),
            Command::Cluster(Cluster::Members) => members::members(client),
            Command::Cluster(Cluster::Found) => members::bootstrap(client),
            Command::Cluster(Cluster::Remove(args)) => members::remove(client, args),
            Command::Cluster(Cluster::Recover(args)) => recovery::recover(client, args),
            Command::Other(Other::Completion(args)) => reference::completion(args),
            Command::Other(Other::Proxy(_)) if client.tls || client.cacert.is_some() => failed(
                "--tls and --cacert are for the admin port: the proxy takes --tls-clients, --tls-servers and --tls-sentinels",
            ),
            Command::Other(Other::Proxy(args)) => crate::proxy::run(args)
                .map_or_else(|error| failed(&format!("{error:#}")), |()| ExitCode::SUCCESS),
            Command::Other(Other::Man) => reference::man(),
        }
    }
}
