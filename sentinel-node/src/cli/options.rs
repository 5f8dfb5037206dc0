//! `sentinel-node set` and `auto`: the options of a master.

use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use sentinel_proto::MasterName;

use crate::admin::model::Health;

use super::args::ChangeArgs;
use super::http;
use super::members::{change, said};
use super::status::encoded;

/// Arguments of `set`.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(
    name = "sentinel-node set",
    about = "Changes options of a master on all sentinels, as SENTINEL SET does: all of them, or none"
)]
pub struct SetArgs {
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    pub master: MasterName,
    /// Options with their values, such as down-after-milliseconds=5000
    #[arg(required = true, value_parser = pair)]
    pub options: Vec<(String, String)>,
    #[command(flatten)]
    #[expect(missing_docs, reason = "clap would show it as the description of the command")]
    pub change: ChangeArgs,
}

/// Whether sentinels act by themselves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Auto {
    /// They replace a master that is down.
    On,
    /// Only an operator does.
    Off,
}

/// Arguments of `auto`.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
#[command(
    name = "sentinel-node auto",
    about = "Says whether the sentinels replace a master that is down by themselves; 'failover' does it in any case"
)]
pub struct AutoArgs {
    /// on or off
    pub auto: Auto,
    /// Name of the master
    #[arg(value_parser = |name: &str| MasterName::new(name))]
    pub master: MasterName,
    #[command(flatten)]
    #[expect(missing_docs, reason = "clap would show it as the description of the command")]
    pub change: ChangeArgs,
}

fn pair(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(option, _)| !option.is_empty());
    let (option, value) = pair.ok_or("this is no option=value")?;
    Ok((option.to_owned(), value.to_owned()))
}

/// The exit status is 0 when it is done, here and below.
#[must_use]
pub fn set(args: &SetArgs) -> ExitCode {
    // Options go in the body: one may be a password, and URLs appear in errors and in the logs of proxies.
    let options = args.options.iter();
    let pairs: Vec<String> = options
        .map(|(option, value)| format!("{}={}", encoded(option), encoded(value)))
        .collect();
    let path = format!("/v1/masters/{}/options", encoded(args.master.as_str()));
    let token = args.change.token.clone().or_else(http::token_of_environment);
    let done = http::post_text::<Health>(
        &args.change.admin,
        &path,
        token.as_ref().map(super::Token::secret),
        &pairs.join("&"),
    );
    said(done.map(|_| {
        let why = super::members::look(
            &args.change,
            &format!("/v1/masters/{}/why", encoded(args.master.as_str())),
        );
        if let Some(obstacle) = why.ok().as_ref().and_then(super::why::obstacle) {
            eprint!("Warning: {obstacle}");
        }
        format!("Done for {}.\n", args.master)
    }))
}

/// Switches automatic failovers of a master on or off.
#[must_use]
pub fn auto(args: &AutoArgs) -> ExitCode {
    let (value, text) = match args.auto {
        Auto::On => ("yes", "is failed over by the sentinels when it is down"),
        Auto::Off => (
            "no",
            "is not failed over until you say so: 'sentinel-node failover', or 'auto on'",
        ),
    };
    let name = args.master.as_str();
    let path = format!("/v1/masters/{}/options?auto-failover={value}", encoded(name));
    said(change::<Health>(&args.change, &path).map(|_| format!("{name} {text}.\n")))
}
