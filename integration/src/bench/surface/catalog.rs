//! Reads the requests in `requests.txt`, and checks that they cover every command, route and subcommand of the program.
//!
//! A row is `[KIND:] [LABEL =] STEP ; STEP ...`. A step is a command, an HTTP request or a command line, and may begin with a mark.
//!
//! | Syntax | Meaning |
//! |---|---|
//! | `~` | The step prepares or undoes another, and is not timed |
//! | `!`, `?` | It is refused in a healthy cluster; it may be refused |
//! | `once:` | The row cannot be repeated |
//! | `disruptive:` | The group must recover after it, which Redis Sentinel is not asked to do |
//! | `untimed:` | The row needs a terminal or a peer, or has a measurement of its own |

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use sentinel_proto::command::{CommandSpec, TABLE};

use crate::harness::http::get_json;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Repeatable,
    Once,
    Disruptive,
    Untimed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Interface {
    Resp,
    Http,
    Cli,
}

#[derive(Debug)]
pub(super) struct Step {
    pub(super) text: &'static str,
    pub(super) is_timed: bool,
    /// `None` if either outcome is right.
    pub(super) succeeds: Option<bool>,
}

impl Step {
    fn parse(text: &'static str) -> Self {
        Self {
            text: text.trim_start_matches(['~', '!', '?']),
            is_timed: !text.starts_with('~'),
            succeeds: (!text.starts_with('?')).then_some(!text.starts_with('!')),
        }
    }

    pub(super) fn interface(&self) -> Interface {
        match self.text.split(' ').next() {
            Some("GET" | "POST") => Interface::Http,
            Some("sentinelctl") => Interface::Cli,
            _ => Interface::Resp,
        }
    }

    /// The command, route or subcommand that it calls.
    fn name(&self) -> String {
        let words: Vec<&str> = self.text.split([' ', '?']).take(2).collect();
        let is_container = |spec: &CommandSpec| !spec.subcommands.is_empty();
        match sentinel_proto::command::find(TABLE, words[0].as_bytes()) {
            Some(spec) if !is_container(spec) => words[0].to_owned(),
            _ => words.join(" "),
        }
    }
}

#[derive(Debug)]
pub(super) struct Row {
    pub(super) label: String,
    pub(super) kind: Kind,
    pub(super) steps: Vec<Step>,
}

impl Row {
    fn parse(line: &'static str) -> Self {
        let (kind, line) = match line.split_once(": ") {
            Some(("once", rest)) => (Kind::Once, rest),
            Some(("disruptive", rest)) => (Kind::Disruptive, rest),
            Some(("untimed", rest)) => (Kind::Untimed, rest),
            _ => (Kind::Repeatable, line),
        };
        let (label, line) = line.split_once(" = ").unwrap_or(("", line));
        let steps: Vec<Step> = line.split(" ; ").map(Step::parse).collect();
        let label = match label {
            "" => steps
                .iter()
                .filter(|step| step.is_timed)
                .map(Step::name)
                .collect(),
            label => label.to_owned(),
        };
        Self { label, kind, steps }
    }
}

pub(super) fn rows() -> Vec<Row> {
    let lines = include_str!("requests.txt").lines();
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(Row::parse).collect()
}

/// The commands, routes and subcommands of a running sentinel that no row times.
pub fn uncovered(program: &Path, admin_port: u16) -> Result<Vec<String>> {
    let rows = rows();
    let steps = rows.iter().flat_map(|row| &row.steps);
    let covered: BTreeSet<String> = (steps.filter(|step| step.is_timed))
        .map(|step| without_parameter_names(&step.name()))
        .collect();
    let all = [commands(), routes(admin_port)?, subcommands(program)?].concat();
    Ok((all.into_iter())
        .filter(|name| !covered.contains(&without_parameter_names(name)))
        .collect())
}

fn without_parameter_names(name: &str) -> String {
    name.split(['{', '}']).step_by(2).collect()
}

fn commands() -> Vec<String> {
    let leaves = TABLE.iter().flat_map(|spec| match spec.subcommands {
        [] => std::slice::from_ref(spec),
        subcommands => subcommands,
    });
    leaves
        .map(|spec| spec.name.replace('|', " ").to_uppercase())
        .collect()
}

fn routes(admin_port: u16) -> Result<Vec<String>> {
    let document = get_json(admin_port, "/v1/openapi.json")?;
    let mut routes = Vec::new();
    for (path, methods) in document["paths"].as_object().context("no paths")? {
        let methods = methods.as_object().context("no methods")?.keys();
        routes.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
    }
    Ok(routes)
}

fn subcommands(program: &Path) -> Result<Vec<String>> {
    let help = String::from_utf8(Command::new(program).arg("--help").output()?.stdout)?;
    let listed = help.lines().filter_map(|line| line.strip_prefix("  "));
    let names = listed.filter(|line| line.starts_with(|first: char| first.is_ascii_lowercase()));
    Ok(names
        .filter_map(|line| Some(format!("sentinelctl {}", line.split(' ').next()?)))
        .collect())
}
