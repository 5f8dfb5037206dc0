//! Houses with many masters: what watching them costs, and how many failovers at once go.

mod fleet;
mod hogs;
mod modelled_sentinel;
mod models;
mod query_latency;
mod run;
mod sentinels;
mod serve;

pub use hogs::{Crowd, crowd};
pub use run::{Deaths, Figures, Plan, Rest, measure};
pub use serve::serve;
