//! Encodes and decodes the messages of a merge, in which a node offers its former cluster's state to the Raft leader of the
//! cluster that it joins (rule R20 in docs/dev/MEMBERSHIP.md).

use std::sync::Arc;

use raft_store::layout;
use sentinel_core::membership::{Input, Offer};
use sentinel_proto::PublicKey;
use sentinel_proto::peer::MergeMessage;

/// `None` if the state cannot be encoded. The core then gives up after its deadline, and reports that.
pub(super) fn encode(offer: &Offer) -> Option<MergeMessage> {
    Some(MergeMessage::Offer {
        part: offer.part,
        is_last: offer.is_last,
        state: layout::encode(&offer.state).ok()?,
    })
}

pub(super) fn decode(from: PublicKey, message: MergeMessage) -> Option<Input> {
    match message {
        MergeMessage::Ack(part) => Some(Input::OfferAcked(from, part)),
        MergeMessage::Offer { part, is_last, state } => {
            let state =
                layout::decode(&state).inspect_err(|why| tracing::debug!("an offer cannot be read: {why}"));
            let state = Arc::new(state.ok()?);
            Some(Input::Offered(from, Offer { part, is_last, state }))
        }
    }
}
