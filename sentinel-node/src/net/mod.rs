//! Network primitives: [`stream::Stream`] for all connections, and [`outgoing::Outgoing`] for those that this node opens.

pub(crate) mod descriptors;
pub(crate) mod dial;
pub mod outgoing;
mod race;
pub mod stream;
