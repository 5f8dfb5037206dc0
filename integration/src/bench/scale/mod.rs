//! Houses with many masters: what watching them costs, and how many failovers at once go.

mod asker;
mod fleet;
mod hogs;
mod house;
mod models;
mod played;
mod run;
mod serve;

pub use hogs::{Crowd, crowd};
pub use run::{Deaths, Figures, Plan, Rest, measure};
pub use serve::serve;
