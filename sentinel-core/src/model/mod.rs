//! The types that all stages share: servers, their replication history, and the ledger of `durability sync`.

pub mod durability;
pub mod fitness;
pub mod history;
pub mod hostnames;
pub mod instance;
pub mod lag;
pub mod set_aside;
pub(crate) mod small_map;
