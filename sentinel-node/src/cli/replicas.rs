//! `sentinelctl add-replica` adds a server to a master's group, and `declare-destroyed` removes one that will never run again.

use std::process::ExitCode;

use sentinel_proto::{HostPort, MasterName};

use super::http::{Client, url_encode};
use super::output::print_message;
use crate::admin::model::Health;

#[derive(Debug, clap::Args)]
pub(super) struct ReplicaArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    master: MasterName,
    /// The server, host:port
    server: HostPort,
}

pub(super) fn post(client: &Client, action: &str, master: &str, server: &HostPort) -> Result<Health, String> {
    client.post(&format!(
        "/v1/masters/{}/{action}?server={}",
        url_encode(master),
        url_encode(&server.to_string())
    ))
}

pub(super) fn add(client: &Client, ReplicaArgs { master, server }: &ReplicaArgs) -> ExitCode {
    let done = post(client, "add-replica", master.as_str(), server);
    print_message(
        client,
        done.map(|_| format!("{server} belongs to {master}, and is attached once it answers.\n")),
    )
}

pub(super) fn destroy(client: &Client, ReplicaArgs { master, server }: &ReplicaArgs) -> ExitCode {
    let done = post(client, "declare-destroyed", master.as_str(), server);
    print_message(
        client,
        done.map(|_| format!("{server} no longer belongs to {master}.\n")),
    )
}
