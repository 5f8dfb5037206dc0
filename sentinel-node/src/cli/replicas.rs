//! `sentinel-node add-replica` adds a server to a master's group, and `declare-destroyed` removes one that will never run again.

use std::process::ExitCode;

use sentinel_proto::{HostPort, MasterName};

use super::http::{Client, encoded};
use super::output::said;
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
        encoded(master),
        encoded(&server.to_string())
    ))
}

pub(super) fn add(client: &Client, ReplicaArgs { master, server }: &ReplicaArgs) -> ExitCode {
    let done = post(client, "add-replica", master.as_str(), server);
    said(
        client,
        done.map(|_| format!("{server} belongs to {master}, and is attached once it answers.\n")),
    )
}

pub(super) fn destroy(client: &Client, ReplicaArgs { master, server }: &ReplicaArgs) -> ExitCode {
    let done = post(client, "declare-destroyed", master.as_str(), server);
    said(
        client,
        done.map(|_| format!("{server} no longer belongs to {master}.\n")),
    )
}
