//! Runs `sentinel-node` subcommands against a test cluster, as an operator would.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

use super::cluster::{Cluster, ClusterOptions};
use super::sentinel::Program;

/// The admin token that [`options`] configures.
pub const TOKEN: &str = "operator-of-the-test";

/// The result of a subcommand.
#[derive(Debug)]
pub struct Answer {
    /// Exit status.
    pub status: i32,
    /// Standard output.
    pub text: String,
    /// Standard error.
    pub errors: String,
}

/// A deployment whose admin ports accept the token that [`cli`] sends.
#[must_use]
pub fn options() -> ClusterOptions {
    let mut options = ClusterOptions::default();
    options.settings.extra = vec![format!("admin-token {TOKEN}")];
    options
}

/// Runs a subcommand against sentinel `node`, with `typed` as its standard input.
pub fn cli(cluster: &Cluster, node: usize, args: &[&str], typed: &str) -> Result<Answer> {
    run_as("sentinel-node", cluster, node, args, typed)
}

/// Runs a subcommand against sentinel `node`, under the program's other name.
pub fn sentinelctl(cluster: &Cluster, node: usize, args: &[&str]) -> Result<Answer> {
    run_as("sentinelctl", cluster, node, args, "")
}

fn run_as(name: &str, cluster: &Cluster, node: usize, args: &[&str], typed: &str) -> Result<Answer> {
    let Program::Ours(program) = Program::from_environment()? else {
        bail!("only ours has a command line");
    };
    let admin = format!("127.0.0.1:{}", cluster.node(node)?.admin_port());
    let mut child = Command::new(program)
        .arg0(name)
        .args(args)
        .args(["--admin", &admin])
        .env("SENTINEL_ADMIN_TOKEN", TOKEN)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .context("the command line")?;
    let mut stdin = child.stdin.take().context("no standard input")?;
    // The process may have exited without reading.
    let _ = stdin.write_all(typed.as_bytes());
    drop(stdin);
    let output = child.wait_with_output().context("the command line")?;
    let answer = Answer {
        status: output.status.code().context("it was killed")?,
        text: String::from_utf8_lossy(&output.stdout).into_owned(),
        errors: String::from_utf8_lossy(&output.stderr).into_owned(),
    };
    println!("{args:?}: {}\n{}{}", answer.status, answer.text, answer.errors);
    Ok(answer)
}
