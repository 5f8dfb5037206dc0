//! The steps that the failover procedures share: select, hold, pause, promote, revoke, switch and reconfigure, or roll back.
//!
//! Each step works on a plan, the log's record of one failover, and is called repeatedly until it completes or aborts.

pub(super) mod hold;
pub(super) mod pause;
pub(super) mod promote;
pub(super) mod reconfigure;
pub(super) mod revoke;
pub(super) mod rollback;
pub(super) mod select;
pub(super) mod switch;
