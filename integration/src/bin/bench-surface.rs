//! Implements `make bench-surface`. Exits with 1 if a request fails or a target is missed.

use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Parser, ValueEnum as _};
use integration::bench::scale::serve_if_asked;
use integration::bench::surface::{Axis, Report};
use integration::harness::sentinel::Program;
use integration::harness::time::{ms_since, now};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Times every command, route and subcommand along each axis, beside Redis Sentinel, and the proxy beside HAProxy.
#[derive(Parser)]
struct Args {
    /// What to measure: proxy, or an axis with optional sizes, such as replicas=2,37 [default: everything]
    parts: Vec<String>,
    /// Time only the requests with this text in their name
    #[arg(long, default_value = "")]
    only: String,
    /// Leave out Redis Sentinel
    #[arg(long)]
    no_control: bool,
}

fn deployments(part: &str) -> Result<Vec<(Axis, usize)>> {
    let (name, sizes) = part.split_once('=').unzip();
    let axis = Axis::from_str(name.unwrap_or(part), true).map_err(anyhow::Error::msg)?;
    let sizes = match sizes {
        Some(sizes) => sizes
            .split(',')
            .map(str::parse)
            .collect::<Result<_, _>>()
            .context("a size")?,
        None => axis.sizes().to_vec(),
    };
    Ok(sizes.into_iter().map(|size| (axis, size)).collect())
}

fn main() -> Result<ExitCode> {
    if serve_if_asked()? {
        return Ok(ExitCode::SUCCESS);
    }
    let mut args = Args::parse();
    if args.parts.is_empty() {
        args.parts
            .extend(Axis::value_variants().iter().map(|axis| format!("{axis:?}")));
        args.parts.push("proxy".to_owned());
    }
    let ours = Program::Ours(Program::ours()?);
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    )?;
    // Each deployment gets its own subnet, because connections to the previous one may still be closing.
    let (mut report, mut net) = (Report::default(), u8::try_from(std::process::id() % 100)? + 100);
    for part in &args.parts {
        if part == "proxy" {
            report.measure_proxy(&ours);
            continue;
        }
        for (axis, size) in deployments(part)? {
            let has_control = !args.no_control && axis != Axis::Writes;
            for program in [Some(&ours), has_control.then_some(&Program::Stock)]
                .into_iter()
                .flatten()
            {
                let began = now();
                net = net.wrapping_add(1).max(100);
                report.measure(program, (axis, size), net, &args.only);
                eprintln!("{program:?}, {size} {axis:?}: {:.0} s", ms_since(began) / 1_000.0);
            }
        }
    }
    Ok(ExitCode::from(u8::from(!report.print())))
}
