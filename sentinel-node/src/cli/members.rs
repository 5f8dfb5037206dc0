//! `sentinel-node members`, `found`, `remove` and `resume`.

use std::process::ExitCode;

use crate::admin::model::{Health, Members, Removal};

use super::args::{ChangeArgs, FoundArgs, MembersArgs, RemoveArgs, ResumeArgs, Token};
use super::progress::meanwhile;
use super::status::{encoded, print};
use super::{http, members_page};

/// Prints the group. The exit status is 0 when every master can fail over, 2 when one cannot, 1 when the sentinel cannot be asked.
#[must_use]
pub fn members(args: &MembersArgs) -> ExitCode {
    let path = "/v1/members";
    let asked = http::get::<serde_json::Value>(&args.admin, path).and_then(|value| {
        let members: Members = serde_json::from_value(value.clone())
            .map_err(|error| format!("{path}: not the expected JSON: {error}"))?;
        let obstacles = super::why::obstacles(&args.admin).unwrap_or_else(|error| error + "\n");
        let text = match args.json {
            true => format!("{value:#}\n"),
            false => members_page::page(&members) + &obstacles,
        };
        Ok((text, members_page::acts(&members) && obstacles.is_empty()))
    });
    match asked {
        Ok((text, acts)) => {
            print(&text);
            ExitCode::from(if acts { 0 } else { 2 })
        }
        Err(text) => failed(&text),
    }
}

/// Founds a group. The exit status is 0 when it is done, here and below.
#[must_use]
pub fn found(args: &FoundArgs) -> ExitCode {
    let done = meanwhile("founding", || change::<Health>(&args.change, "/v1/members/found"));
    said(done.map(|_| "A group is founded; 'sentinel-node members' shows it.\n".to_owned()))
}

/// Lets the group act again on a master.
#[must_use]
pub fn resume(args: &ResumeArgs) -> ExitCode {
    let name = args.master.as_str();
    let done = change::<Health>(&args.change, &format!("/v1/masters/{}/resume", encoded(name)));
    said(done.map(|_| format!("This group acts on {name} again.\n")))
}

/// Says what the removal of a sentinel means, then removes it.
#[must_use]
pub fn remove(args: &RemoveArgs) -> ExitCode {
    let path = format!("/v1/members/{}/remove", args.myid);
    let removal = |query: &str| {
        meanwhile("asking the group", || {
            change::<Removal>(&args.change, &format!("{path}{query}"))
        })
    };
    let before = match removal("?dry_run=true") {
        Ok(before) => before.prediction,
        Err(text) => return failed(&text),
    };
    print(&format!("Removal of {}: {before}.\n", args.myid));
    if args.dry_run {
        return ExitCode::SUCCESS;
    }
    // The group may have changed since it was asked.
    said(removal("").map(|done| match done.prediction == before {
        true => "Removed.\n".to_owned(),
        false => format!("Removed: {}.\n", done.prediction),
    }))
}

pub(super) fn change<T: serde::de::DeserializeOwned>(args: &ChangeArgs, path: &str) -> Result<T, String> {
    let token = args.token.clone().or_else(http::token_of_environment);
    http::post(&args.admin, path, token.as_ref().map(Token::secret))
}

/// A read by who may change something.
pub(super) fn look<T: serde::de::DeserializeOwned>(args: &ChangeArgs, path: &str) -> Result<T, String> {
    let token = args.token.clone().or_else(http::token_of_environment);
    http::get_as(&args.admin, path, token.as_ref())
}

pub(super) fn said(result: Result<String, String>) -> ExitCode {
    match result {
        Ok(text) => {
            print(&text);
            ExitCode::SUCCESS
        }
        Err(text) => failed(&text),
    }
}

pub(super) fn failed(text: &str) -> ExitCode {
    eprintln!("{text}");
    ExitCode::FAILURE
}
