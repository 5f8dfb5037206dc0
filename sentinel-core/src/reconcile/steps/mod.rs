//! The steps that the procedures share: select, hold, pause, promote, revoke, switch and reconfigure, or roll back.

pub(super) mod hold;
pub(super) mod pause;
pub(super) mod promote;
pub(super) mod reconfigure;
pub(super) mod revoke;
pub(super) mod rollback;
pub(super) mod select;
pub(super) mod switch;
