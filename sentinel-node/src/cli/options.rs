//! `sentinelctl set` and `auto` change the options of a master.

use std::process::ExitCode;
use std::time::Duration;

use clap::ValueEnum;
use sentinel_core::decide::quorum::sync::Level;
use sentinel_proto::MasterName;

use crate::admin::model::Health;
use crate::admin::why::Why;

use super::failover::poll_for;
use super::http::{Client, force_parameter, url_encode};
use super::output::{failed, print_message, warn};

/// How long `set` waits for `durability sync` to become healthy before it warns.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct SetArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    master: MasterName,
    /// Options with their values, such as down-after-milliseconds=5000
    #[arg(required_unless_present = "password_stdin", value_parser = pair)]
    options: Vec<(String, String)>,
    /// Also set auth-pass, to the first line of standard input
    #[arg(long)]
    password_stdin: bool,
    /// Set a login even if a server rejects it
    #[arg(long)]
    force: bool,
}

/// Whether sentinels act by themselves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Auto {
    /// The sentinels replace a failed master.
    On,
    /// Only an operator starts a failover.
    Off,
}

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct AutoArgs {
    /// on or off
    auto: Auto,
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    master: MasterName,
}

fn pair(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(option, _)| !option.is_empty());
    let (option, value) = pair.ok_or("expected option=value")?;
    Ok((option.to_owned(), value.to_owned()))
}

/// The obstacles that an operator has asked for.
const CHOSEN: [&str; 3] = ["auto-failover-off", "paused", "downtime"];
/// The obstacle that lasts only until the servers report again, as after a change of their login.
const PASSING: &str = "reports";

/// Sets the options, and exits with 3 if that has created another obstacle to a failover.
pub(super) fn set(client: &Client, args: &SetArgs) -> ExitCode {
    // Options go in the body: one may be a password, and URLs appear in errors and in the logs of proxies.
    let password = match args
        .password_stdin
        .then(|| crate::config::first_line(std::io::stdin()))
        .transpose()
    {
        Ok(password) => password.map(|password| ("auth-pass".to_owned(), password)),
        Err(why) => return failed(&format!("cannot read a password from standard input: {why}")),
    };
    let options = args.options.iter().chain(&password);
    let pairs: Vec<String> = options
        .map(|(option, value)| format!("{}={}", url_encode(option), url_encode(value)))
        .collect();
    let path = format!("/v1/masters/{}/options", url_encode(args.master.as_str()));
    let why = || {
        client
            .get::<Why>(&(super::failover::path(&args.master) + "/why"))
            .ok()
    };
    let reason = |why: &Why| Some(why.obstacle.as_ref()?.reason.clone());
    let before = why().as_ref().and_then(reason);
    if let Err(text) = client.post_text::<Health>(&path, &(pairs.join("&") + force_parameter(args.force))) {
        return failed(&text);
    }
    // The sentinels need a moment to store a new guarantee, and to check the servers for it.
    let is_settling = |why: &Why| {
        why.durability
            .as_ref()
            .is_some_and(|sync| sync.state != Level::Healthy.name())
    };
    let mut names = args.options.iter().map(|(option, _)| option);
    if names.any(|option| option.eq_ignore_ascii_case("durability")) {
        poll_for(SETTLE_TIMEOUT, || {
            (!why().as_ref().is_some_and(is_settling)).then_some(())
        });
    }
    let done = print_message(client, Ok(format!("Done for {}.\n", args.master)));
    let is_passing = |why: &Why| reason(why).is_some_and(|after| after == PASSING);
    let mut latest = why();
    if latest.as_ref().is_some_and(is_passing) {
        poll_for(SETTLE_TIMEOUT, || {
            latest = why();
            (!latest.as_ref().is_some_and(is_passing)).then_some(())
        });
    }
    let Some(why) = latest else {
        return done;
    };
    let is_expected =
        reason(&why).is_none_or(|after| CHOSEN.contains(&after.as_str()) || Some(after) == before);
    super::why::obstacle(&why).map_or(done, |obstacle| {
        warn(&format!("Warning: {}", obstacle.trim_end()));
        if is_expected { done } else { ExitCode::from(3) }
    })
}

/// Switches automatic failovers of a master on or off.
pub(super) fn auto(client: &Client, args: &AutoArgs) -> ExitCode {
    let (value, text) = match args.auto {
        Auto::On => ("yes", "now fails over automatically"),
        Auto::Off => (
            "no",
            "no longer fails over automatically: use 'sentinelctl failover', or 'auto on'",
        ),
    };
    let name = args.master.as_str();
    let path = format!("/v1/masters/{}/options?auto-failover={value}", url_encode(name));
    print_message(
        client,
        client.post::<Health>(&path).map(|_| format!("{name} {text}.\n")),
    )
}
