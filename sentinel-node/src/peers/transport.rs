//! Implements `raft_store::Transport` over the peer connections.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use raft_store::transport::{Transport, TransportError};
use sentinel_proto::NodeId;
use sentinel_proto::peer::PeerBody;

use super::service::Shared;

/// Sends requests to peers by node id; cheap to clone.
#[derive(Debug, Clone)]
pub struct PeerTransport {
    shared: Arc<Shared>,
}

impl PeerTransport {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }
}

impl Transport for PeerTransport {
    fn call(
        &self,
        target: NodeId,
        request: Vec<u8>,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, TransportError>> {
        let route = self.shared.route_to(target);
        Box::pin(async move {
            let link = route.ok_or(TransportError::Unreachable)?;
            match link.request(PeerBody::Raft(request), deadline).await? {
                PeerBody::RaftReply(reply) => Ok(reply),
                // The peer did not process the request.
                PeerBody::Refused(_) => Err(TransportError::Unreachable),
                _ => Err(TransportError::Closed("unexpected reply".to_owned())),
            }
        })
    }

    fn is_connected(&self, target: NodeId) -> bool {
        self.shared
            .route_to(target)
            .is_some_and(|link| link.is_responsive())
    }
}
