//! Questions to the quorum actor: why is a master not failed over, and what would happen if it died now?

use std::sync::Arc;

use actix::{Message, Recipient};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use sentinel_core::operators::Explanation;
use sentinel_proto::MasterName;

use crate::deadlines::EXPLANATION;
use crate::views::view::NodeView;

/// Masters in one question: probes and failovers share the thread of the actor, and must not wait for an answer about thousands.
const AT_ONCE: usize = 4;

/// About these masters; those that are not known are left out.
#[derive(Debug, Message)]
#[rtype(result = "Vec<Explanation>")]
pub struct AskWhy(pub Vec<MasterName>);

/// Asks about one master, or all; `None` = no answer in time. An unknown name has no explanation.
pub type WhyPort =
    Arc<dyn Fn(Option<MasterName>) -> BoxFuture<'static, Option<Vec<Explanation>>> + Send + Sync>;

/// The port of the actor.
#[must_use]
pub fn port(quorum_actor: Recipient<AskWhy>, view: Arc<NodeView>) -> WhyPort {
    Arc::new(move |name| {
        let all = || view.state.load().groups.keys().cloned().collect();
        let names: Vec<MasterName> = name.map_or_else(all, |name| vec![name]);
        let quorum_actor = quorum_actor.clone();
        async move {
            let mut explained = Vec::new();
            for few in names.chunks(AT_ONCE) {
                let asked = quorum_actor.send(AskWhy(few.to_vec()));
                explained.extend(tokio::time::timeout(EXPLANATION, asked).await.ok()?.ok()?);
            }
            Some(explained)
        }
        .boxed()
    })
}
