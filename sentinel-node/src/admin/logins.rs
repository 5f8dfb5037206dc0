//! Refuses a change of `auth-user` or `auth-pass` that would lock every sentinel out of a server.

use axum::http::StatusCode;
use sentinel_core::commit::OptionChange;
use sentinel_proto::MasterName;

use super::failure::Failure;
use super::routes::Admin;
use crate::changes::logins::rejecting_server;

/// Tries the new login on the master's servers, unless the request is forced.
pub(super) async fn check(
    admin: &Admin,
    master: &MasterName,
    changes: &[OptionChange],
    force: bool,
) -> Result<(), Failure> {
    let view = &admin.context.view;
    let Some(group) = view.state.load().groups.get(master).filter(|_| !force).cloned() else {
        return Ok(());
    };
    let server = rejecting_server(&group, changes, (&view.myid, &admin.surveyor.outgoing)).await;
    server.map_or(Ok(()), |server| {
        Err(Failure::new(
            StatusCode::CONFLICT,
            format!("{server} accepts the present login of {master} and rejects the new one, so nothing was changed"),
            "correct the login, or add it to the servers first; --force, or force=true, skips this check",
        ))
    })
}
