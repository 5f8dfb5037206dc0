//! What all connections of the node are made of: [`stream::Stream`], and [`outgoing::Outgoing`] for those that it makes.

pub(crate) mod descriptors;
pub(crate) mod dial;
pub mod outgoing;
mod race;
pub mod stream;
