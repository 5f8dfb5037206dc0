//! Houses with many masters: what watching them costs, and how many failovers at once go.

mod query_latency;
mod fleet;
mod hogs;
mod sentinels;
mod models;
mod modelled_sentinel;
mod run;
mod serve;

pub use hogs::{Crowd, crowd};
pub use run::{Deaths, Figures, Plan, Rest, measure};
pub use serve::serve;
