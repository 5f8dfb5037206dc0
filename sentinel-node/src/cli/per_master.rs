//! Queries masters with one request each, because a single request for all of them could time out.

use sentinel_proto::MasterName;
use serde::de::DeserializeOwned;

use super::failover::path_of;
use super::http::Client;
use super::progress::show_progress;
use crate::admin::model::MasterSummary;

/// Gets `/v1/masters/{name}{rest}` for the master `only`, or for every master.
///
/// # Errors
/// Returns a message for the user when a request fails.
pub(super) fn get_per_master<T: DeserializeOwned>(
    client: &Client,
    only: Option<&MasterName>,
    rest: &str,
) -> Result<Vec<T>, String> {
    let progress = show_progress("querying masters");
    let names = match only {
        Some(name) => vec![name.to_string()],
        None => {
            let all: Vec<MasterSummary> = client.get("/v1/masters")?;
            all.into_iter().map(|master| master.name).collect()
        }
    };
    progress.set_length(u64::try_from(names.len()).unwrap_or(u64::MAX));
    let each = names.iter().map(|name| client.get(&(path_of(name) + rest)));
    progress.wrap_iter(each).collect()
}
