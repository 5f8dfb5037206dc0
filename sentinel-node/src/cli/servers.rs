//! `sentinelctl drain` prepares a Redis server to be stopped, and `boot-role` prints the `replicaof` line to start it with.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use sentinel_core::operators::drain::Drained;
use sentinel_proto::{HostPort, MasterName};

use crate::admin::servers::{Boot, Drain};
use crate::clock::Moment;
use crate::deadlines::REQUEST;

use super::hosts::Servers;
use super::http::{Client, url_encode};
use super::output::{failed, json, print};
use super::progress::show_progress;
use crate::clock::pause;

const PERIOD: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct DrainArgs {
    /// The server as host:port, or a host for all its servers
    server: Servers,
    /// Seconds to wait in all; 0 asks once
    #[arg(long, default_value_t = 60)]
    timeout: u64,
    /// Only show whether it is safe to stop
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct BootRoleArgs {
    /// The server's host:port, as other hosts reach it
    server: HostPort,
    /// Retry until the sentinel answers with a role
    #[arg(long)]
    wait: bool,
    /// The server's data directory, to check whether it will start empty
    #[arg(long)]
    dir: Option<PathBuf>,
    /// The master that a new server joins
    #[arg(long, value_parser = |name: &str| MasterName::new(name))]
    master: Option<MasterName>,
}

/// Exits with 0 if the server may be stopped, 3 if it may but that leaves the master without a replica, 2 if it may not,
/// and 1 if the request fails.
pub(super) fn drain(client: &Client, args: &DrainArgs) -> ExitCode {
    let answers = match args
        .server
        .find(client)
        .and_then(|all| drain_all(client, args, &all))
    {
        Ok(answers) => answers,
        Err(text) => return failed(&text),
    };
    if client.json {
        print(&match args.server {
            Servers::One(_) => json(&answers.values().next()),
            Servers::OnHost(_) => json(&answers),
        });
    }
    ExitCode::from(match answers.values().all(|drain| drain.may_stop) {
        true if answers.values().all(|drain| drain.state == Drained::Yes.name()) => 0,
        true => 3,
        false => 2,
    })
}

/// Asks until every server may be stopped or the time is up, and returns the last answers.
fn drain_all(client: &Client, args: &DrainArgs, all: &[String]) -> Result<BTreeMap<String, Drain>, String> {
    let progress = show_progress("draining");
    let began = Moment::now();
    let remaining = || Duration::from_secs(args.timeout).saturating_sub(began.elapsed());
    // Waiting does not help if the group has no other server.
    let is_final = |drain: &Drain| drain.may_stop || drain.state == Drained::OnlyServer.name();
    let mut answers: BTreeMap<String, Drain> = BTreeMap::new();
    loop {
        for server in all {
            let last = answers.get(server);
            let path = format!("/v1/drain?server={}&dry_run={}", url_encode(server), args.dry_run);
            let limit = match args.timeout {
                0 => REQUEST,
                _ => remaining().min(REQUEST),
            };
            let drain: Drain = match client.post_within(&path, limit) {
                Ok(drain) => drain,
                // `--timeout` ran out during the request, so report the previous answers.
                Err(_) if last.is_some() && remaining().is_zero() => return Ok(answers),
                Err(text) => return Err(text),
            };
            if last.is_none_or(|last| last.text != drain.text) && !client.json {
                progress.suspend(|| print(&format!("{server}: {}\n", drain.text)));
            }
            answers.insert(server.clone(), drain);
        }
        if answers.values().all(is_final) || args.dry_run || remaining() <= PERIOD {
            return Ok(answers);
        }
        pause(PERIOD);
    }
}

/// Exits with 0 after printing the line, 2 if the server has no role yet, and 1 if the server is unknown or the request fails.
pub(super) fn boot_role(client: &Client, args: &BootRoleArgs) -> ExitCode {
    let mut path = format!("/v1/boot-role?server={}", url_encode(&args.server.to_string()));
    match args.dir.as_deref().map(has_data).transpose() {
        Ok(None) => {}
        Ok(Some(data)) => path.push_str(&format!("&data={data}")),
        Err(text) => return failed(&text),
    }
    if let Some(master) = &args.master {
        path.push_str(&format!("&master={}", url_encode(master.as_str())));
    }
    let mut printed = String::new();
    let mut waited = Duration::ZERO;
    let progress = show_progress("waiting for a role");
    loop {
        let began = Moment::now();
        let reply = client.get::<Boot>(&format!("{path}&waited={}", waited.as_millis()));
        let reply = reply.and_then(|boot| match boot.needs_adding {
            true => super::replicas::post(client, "add-replica", &boot.master, &args.server).map(|_| boot),
            false => Ok(boot),
        });
        let is_last = |boot: &&Boot| client.json && (boot.line.is_some() || !args.wait);
        if let Some(boot) = reply.as_ref().ok().filter(is_last) {
            progress.suspend(|| print(&json(boot)));
            return ExitCode::from(if boot.line.is_some() { 0 } else { 2 });
        }
        let (reason, status) = match reply {
            Ok(Boot { line: Some(line), .. }) => {
                progress.suspend(|| print(&format!("{line}\n")));
                return ExitCode::SUCCESS;
            }
            Ok(boot) => {
                // `data-grace` limits the wait for servers that may have more data. Failed requests do not count towards it:
                // without an answer, those servers cannot start either.
                waited = waited.saturating_add(began.elapsed() + PERIOD);
                (boot.reason.unwrap_or_default(), 2)
            }
            Err(text) => (text, 1),
        };
        // Standard output is reserved for the server's configuration line.
        if reason != printed {
            progress.suspend(|| super::output::warn(&reason));
        }
        if !args.wait {
            return ExitCode::from(status);
        }
        printed = reason;
        pause(PERIOD);
    }
}

/// Whether `dir` contains an RDB or AOF file.
fn has_data(dir: &Path) -> Result<bool, String> {
    let unreadable = |error: std::io::Error| {
        format!(
            "cannot look for data in {}: {error} (--dir is the 'dir' of redis.conf)",
            dir.display()
        )
    };
    for entry in dir.read_dir().map_err(unreadable)? {
        let path = entry.map_err(unreadable)?.path();
        // 'appenddirname' can be any name. Other folders, such as lost+found, may be unreadable.
        let contains_data = match path.is_dir() {
            true => path
                .read_dir()
                .into_iter()
                .flatten()
                .flatten()
                .any(|entry| is_data_file(&entry.path())),
            false => is_data_file(&path),
        };
        if contains_data {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Redis allows any file name, so a file with an unusual one is recognised by its first bytes.
fn is_data_file(path: &Path) -> bool {
    const SIGNATURES: [&[u8]; 4] = [b"REDIS0", b"VALKEY0", b"*2\r\n$6\r\nSELECT", b"#TS:"];
    if !path
        .metadata()
        .is_ok_and(|metadata| metadata.is_file() && metadata.len() > 0)
    {
        return false;
    }
    let mut head = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(16).read_to_end(&mut head));
    path.extension().is_some_and(|end| end == "rdb" || end == "aof")
        || read.is_ok() && SIGNATURES.iter().any(|signature| head.starts_with(signature))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_files_of_any_name_are_found() {
        for (name, text) in [
            ("redis.db", "REDIS0010"),
            ("data", "VALKEY080"),
            ("journal/1", "*2\r\n$6\r\nSELECT\r\n"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            std::fs::create_dir(dir.path().join("journal")).unwrap();
            std::fs::write(dir.path().join(name), text).unwrap();
            assert_eq!(has_data(dir.path()), Ok(true), "{name}");
        }
    }

    #[test]
    fn files_with_data_are_found() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(has_data(dir.path()), Ok(false));
        for (name, text, expected) in [
            ("redis.conf", "x", false),
            ("appendonly.aof", "", false),
            ("dump.rdb", "REDIS", true),
        ] {
            std::fs::write(dir.path().join(name), text).unwrap();
            assert_eq!(has_data(dir.path()), Ok(expected), "{name}");
        }
        std::fs::remove_file(dir.path().join("dump.rdb")).unwrap();
        std::fs::create_dir(dir.path().join("appendonlydir")).unwrap();
        assert_eq!(has_data(dir.path()), Ok(false));
        std::fs::write(dir.path().join("appendonlydir/appendonly.aof.1.base.rdb"), "x").unwrap();
        assert_eq!(has_data(dir.path()), Ok(true));
        let missing = has_data(&dir.path().join("no")).unwrap_err();
        assert!(missing.contains("--dir"), "{missing}");
    }
}
