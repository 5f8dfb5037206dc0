//! Asks the quorum actor why a master is not being failed over, and what would happen if it failed now.

use std::sync::Arc;

use actix::{Message, Recipient};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use sentinel_core::operators::Explanation;
use sentinel_proto::MasterName;

use crate::deadlines::EXPLANATION;
use crate::views::view::NodeView;

/// Masters per request. Probes and failovers share the actor's thread, and must not wait for thousands of explanations.
const BATCH_SIZE: usize = 4;

/// Requests explanations for these masters. Unknown masters are omitted.
#[derive(Debug, Message)]
#[rtype(result = "Vec<Explanation>")]
pub struct AskWhy(pub Vec<MasterName>);

/// Explains one master, or all. Returns `None` on a timeout. An unknown master has no explanation.
pub type WhyPort =
    Arc<dyn Fn(Option<MasterName>) -> BoxFuture<'static, Option<Vec<Explanation>>> + Send + Sync>;

/// Creates a `WhyPort` that asks the quorum actor.
#[must_use]
pub fn port(quorum_actor: Recipient<AskWhy>, view: Arc<NodeView>) -> WhyPort {
    Arc::new(move |name| {
        let all = || view.state.load().groups.keys().cloned().collect();
        let names: Vec<MasterName> = name.map_or_else(all, |name| vec![name]);
        let quorum_actor = quorum_actor.clone();
        let has_lost_majority = view.members.load().has_lost_majority;
        async move {
            let mut explained = Vec::new();
            for batch in names.chunks(BATCH_SIZE) {
                let asked = quorum_actor.send(AskWhy(batch.to_vec()));
                explained.extend(tokio::time::timeout(EXPLANATION, asked).await.ok()?.ok()?);
            }
            if has_lost_majority {
                explained.iter_mut().for_each(Explanation::note_lost_majority);
            }
            Some(explained)
        }
        .boxed()
    })
}
