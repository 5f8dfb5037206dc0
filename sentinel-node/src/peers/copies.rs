//! Reads a copy from the member that has set it aside, and answers such requests.

use std::sync::Arc;

use futures::future::BoxFuture;
use sentinel_proto::MasterName;
use sentinel_proto::peer::PeerBody;

use super::service::{Peers, Shared};
use crate::deadlines::TASK;

/// Returns a piece of a master's copy, given its number and an offset, or why that is not possible.
pub type CopyReader =
    Arc<dyn Fn(MasterName, u64, u64) -> BoxFuture<'static, Result<Vec<u8>, String>> + Send + Sync>;

impl Peers {
    /// Creates the callback with which the admin server reads copies.
    #[must_use]
    pub fn copy_reader(&self) -> CopyReader {
        let shared = Arc::clone(&self.shared);
        Arc::new(move |master, number, offset| Box::pin(ask(Arc::clone(&shared), master, number, offset)))
    }
}

async fn ask(shared: Arc<Shared>, master: MasterName, number: u64, offset: u64) -> Result<Vec<u8>, String> {
    let state = shared.view.state.load_full();
    let record = state
        .groups
        .get(&master)
        .and_then(|group| group.set_aside.get(&number));
    let sentinel = &record.ok_or("the log no longer lists it")?.sentinel;
    if *sentinel == shared.view.myid {
        return read_own(&shared, &master, number, offset).await;
    }
    let mut holders = state
        .members
        .iter()
        .filter(|(_, member)| member.myid == *sentinel);
    let link = holders.find_map(|(node, _)| shared.route_to(*node));
    let link = link.ok_or("that sentinel is not connected")?;
    match link
        .request(
            PeerBody::ReadCopy {
                master,
                number,
                offset,
            },
            TASK,
        )
        .await
    {
        Ok(PeerBody::CopyPiece(bytes)) => Ok(bytes),
        Ok(PeerBody::Refused(why)) => Err(why),
        Ok(_) | Err(_) => Err("that sentinel does not answer".to_owned()),
    }
}

pub(super) async fn read_own(
    shared: &Shared,
    master: &MasterName,
    number: u64,
    offset: u64,
) -> Result<Vec<u8>, String> {
    let state = shared.view.state.load_full();
    let group = state
        .groups
        .get(master)
        .ok_or("its sentinel does not know the master")?;
    shared.view.copies.read(group, number, offset).await
}
