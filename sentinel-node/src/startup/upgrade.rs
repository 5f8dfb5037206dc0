//! Upgrading from release 1247ca4, which speaks another peer protocol and had a more open admin port.

use std::time::Duration;

use anyhow::ensure;
use futures::future::join_all;
use sentinel_proto::HostPort;

use crate::clock::SharedClock;
use crate::config::Config;
use crate::net::outgoing::Outgoing;

/// Refuses to convert a data directory while its peers still run the old release: their later changes would be lost.
pub(super) async fn refuse_old_peers(
    config: &Config,
    outgoing: &Outgoing,
    clock: &SharedClock,
) -> anyhow::Result<()> {
    let dir = config.data_dir();
    // Opening the directory reports any error.
    let Ok(Some(state)) = tokio::task::spawn_blocking(move || raft_store::read_unconverted(&dir)).await?
    else {
        return Ok(());
    };
    let outgoing = outgoing.clone().with_resolver(crate::dns::Resolver::start(
        clock.clone(),
        crate::dns::system(),
        Default::default(),
    ));
    // Request a peer connection from each member. The wording of the refusal identifies the old release.
    let request = crate::peers::upgrade_request(0, &super::run::peer_secret(config));
    let ask = async |address: &HostPort| {
        let refusal = crate::peers::refusal(&outgoing, address, &request, Duration::from_secs(1)).await?;
        (refusal.contains("speak version 1 ") || refusal.contains("is neither a member nor named"))
            .then(|| address.to_string())
    };
    let old: Vec<String> = join_all(state.members.values().map(|member| ask(&member.address)))
        .await
        .into_iter()
        .flatten()
        .collect();
    ensure!(
        old.is_empty(),
        "The sentinels at {} still run release 1247ca4, which cannot share a cluster with this one. Upgrade all at once: stop every sentinel, then start the new version. The data directory was not converted",
        old.join(", ")
    );
    Ok(())
}

/// Whether `/metrics` is served without a token.
pub(super) fn has_open_metrics(config: &Config) -> bool {
    config.open_metrics.unwrap_or_else(|| {
  let is_open = raft_store::was_converted(&config.data_dir());
  if is_open { tracing::warn!("/metrics is served without a token, as before the upgrade from 1247ca4. Set 'admin-open-metrics no' to close it, or 'yes' to keep it"); }
  is_open
 })
}
