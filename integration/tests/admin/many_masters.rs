//! Tests the requests that cover all masters, with more masters than fit into one page or batch.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::Read as _;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::bench::surface::uncovered;
use integration::harness::cli::{cli, options};
use integration::harness::http::send;
use integration::harness::resp::Client;
use integration::harness::sentinel::Program;
use integration::harness::{Cluster, ClusterOptions, scenario};
use serde_json::Value;

const MASTERS: usize = 300;

fn one_sentinel() -> ClusterOptions {
    let mut options = ClusterOptions {
        sentinels: 1,
        replicas: 0,
        ..options()
    };
    options.settings.odown_quorum = 1;
    options
}

fn apply(cluster: &Cluster, text: &str, flags: &[&str]) -> Result<()> {
    let file = cluster.base().join("masters.conf");
    std::fs::write(&file, text)?;
    let done = cli(
        cluster,
        0,
        &[&["apply", &file.to_string_lossy()], flags].concat(),
        "",
    )?;
    ensure!(done.status == 0, "{done:?}");
    Ok(())
}

/// The values of one field in the list that a subcommand prints.
fn listed(cluster: &Cluster, subcommand: &str, field: &str) -> Result<Vec<Value>> {
    let answer = cli(cluster, 0, &[subcommand, "--json"], "")?;
    let list: Vec<Value> = serde_json::from_str(&answer.text).with_context(|| answer.errors.clone())?;
    Ok(list.iter().map(|item| item[field].clone()).collect())
}

#[test]
fn a_large_export_is_applied_checked_and_listed() {
    scenario(
        "a_large_export_is_applied_checked_and_listed",
        one_sentinel(),
        |cluster| {
            cluster.require_ours();
            // Nothing listens on port 1.
            let (mut text, long) = (String::new(), "x".repeat(240));
            for number in 0..MASTERS {
                writeln!(text, "sentinel monitor {long}&{number} 127.0.0.1 1 1")?;
            }
            apply(cluster, &text, &[])?;
            let export = cli(cluster, 0, &["export"], "")?.text;
            ensure!(export.len() > 64 * 1024, "{} bytes", export.len());
            // All at once: while these masters exist, their monitors keep a busy machine's sentinel from answering soon.
            let (mut clients, timeout) = (Vec::new(), Duration::from_secs(60));
            for number in 0..MASTERS {
                let mut client = Client::connect(cluster.node(0)?.port(), timeout)?;
                client.send(&["SENTINEL", "REMOVE", &format!("{long}&{number}")])?;
                clients.push(client);
            }
            for client in &mut clients {
                let reply = client.read()?;
                ensure!(reply.is_ok(), "{reply}");
            }
            apply(cluster, &export, &[])?;
            apply(cluster, &text, &["--dry-run"])?;

            ensure!(listed(cluster, "topology", "name")?.len() == MASTERS + 1);
            let mut checked = listed(cluster, "check", "master")?;
            checked.dedup();
            let distinct = BTreeSet::from_iter(checked.iter().map(Value::to_string));
            ensure!(
                checked.len() == distinct.len() && distinct.len() >= MASTERS,
                "{} masters",
                checked.len()
            );

            let port = cluster.node(0)?.admin_port();
            let (head, packed) = send(port, "GET /metrics", "Accept-Encoding: gzip\r\n", "", timeout)?;
            let mut page = String::new();
            flate2::read::GzDecoder::new(packed.as_slice()).read_to_string(&mut page)?;
            ensure!(
                head.contains("content-encoding: gzip") && packed.len() < page.len() / 5,
                "{head}"
            );
            ensure!(page.contains(&format!("\nsentinel_masters {}\n", MASTERS + 1)));
            Ok(())
        },
    );
}

#[test]
fn the_surface_benchmark_covers_every_command_route_and_subcommand() {
    scenario(
        "the_surface_benchmark_covers_everything",
        one_sentinel(),
        |cluster| {
            cluster.require_ours();
            let missing = uncovered(&Program::ours()?, cluster.node(0)?.admin_port())?;
            ensure!(
                missing.is_empty(),
                "add to integration/src/bench/surface/requests.txt: {missing:?}"
            );
            Ok(())
        },
    );
}
