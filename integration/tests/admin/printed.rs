//! Tests the text that operators read: the samples in the manual, and the advice of `why`.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::cli::{options, sentinelctl};
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, scenario};

const TIMEOUT: Duration = Duration::from_secs(40);

/// The lines of an output, without what varies between runs: numbers, units, IDs and addresses.
fn shape(output: &str) -> BTreeSet<String> {
    let is_id = |word: &str| word.len() >= 8 && word.chars().all(|c| c.is_ascii_hexdigit());
    let is_fixed = |word: &&str| {
        let word = word.trim_end_matches([',', ';', '.']);
        !word.contains(|c: char| c.is_ascii_digit()) && !is_id(word) && !["ms", "s", "min"].contains(&word)
    };
    let output = output.replace(GROUP, "mymaster");
    let words = |line: &str| Vec::from_iter(line.split_whitespace().filter(is_fixed)).join(" ");
    output
        .lines()
        .map(words)
        .filter(|line| !line.is_empty())
        .collect()
}

/// Waits until the command prints every line of the page's sample.
fn expect_sample(cluster: &mut Cluster, page: &str, command: &str) -> Result<()> {
    let text = std::fs::read_to_string(format!("{}/../{page}", env!("CARGO_MANIFEST_DIR")))?;
    let (_, rest) = text
        .split_once(&format!("$ sentinelctl {command}\n"))
        .context("no sample")?;
    let sample = shape(rest.split("```").next().context("no end")?);
    ensure!(!sample.is_empty(), "the sample is empty");
    let command = command.replace("mymaster", GROUP);
    wait_for(
        &format!("'{command}' prints the sample of {page}"),
        TIMEOUT,
        || {
            let leader = cluster.raft_leader()?;
            let printed = shape(&sentinelctl(cluster, leader, &Vec::from_iter(command.split(' ')))?.text);
            ensure!(
                sample.is_subset(&printed),
                "it lacks {:?}",
                sample.difference(&printed)
            );
            Ok(())
        },
    )
}

fn expect_text(cluster: &Cluster, args: &[&str], wanted: &str) -> Result<String> {
    wait_for(&format!("{args:?} prints '{wanted}'"), TIMEOUT, || {
        let text = sentinelctl(cluster, 0, args)?.text;
        ensure!(text.contains(wanted), "{text}");
        Ok(text)
    })
}

#[test]
fn the_samples_in_the_manual_are_what_the_commands_print() {
    scenario("samples_in_the_manual", options(), |cluster| {
        cluster.require_ours();
        expect_sample(cluster, "docs/QUICKSTART.md", "members")?;
        sentinelctl(cluster, 0, &["pause", GROUP])?;
        expect_sample(cluster, "docs/TROUBLESHOOTING.md", "why")?;
        sentinelctl(cluster, 0, &["resume", GROUP])?;
        expect_sample(cluster, "docs/QUICKSTART.md", "why")?;

        let old = cluster.master_port()?;
        cluster.server_at_mut(old)?.kill()?;
        cluster.wait_new_master(old, TIMEOUT)?;
        expect_sample(cluster, "docs/QUICKSTART.md", "timeline mymaster")
    });
}

#[test]
fn help_and_advice_name_the_commands_of_sentinelctl() {
    scenario("help_and_advice", options(), |cluster| {
        cluster.require_ours();
        let quorum = |count| ["set", GROUP, count];
        let commands: [&[&str]; 9] = [
            &["--help"],
            &["why", "--help"],
            &["timeline"],
            &quorum("quorum=4"),
            &["why"],
            &quorum("quorum=2"),
            &["pause", GROUP],
            &["why"],
            &["members"],
        ];
        let mut all = String::new();
        for command in commands {
            let answer = sentinelctl(cluster, 0, command)?;
            all.extend([answer.text, answer.errors]);
        }
        ensure!(all.contains(&format!("sentinelctl resume {GROUP}")), "{all}");
        for wrong in [
            "sentinel-node",
            "SENTINEL RAFT",
            "SENTINEL RESUME",
            "SENTINEL SET",
        ] {
            ensure!(!all.contains(wrong), "{wrong}: {all}");
        }
        Ok(())
    });
}

#[test]
fn a_failover_is_reported_as_done_and_a_waiting_replica_as_synchronising() {
    scenario("failover_and_waiting_replica", options(), |cluster| {
        cluster.require_ours();
        let old = cluster.master_port()?;
        let text = expect_text(cluster, &["failover", GROUP], "nothing was lost")?;
        ensure!(
            !text.contains("would") && !text.contains("last failover"),
            "{text}"
        );

        let new = cluster.wait_new_master(old, TIMEOUT)?;
        for (option, value) in [("repl-diskless-sync", "yes"), ("repl-diskless-sync-delay", "600")] {
            cluster
                .server_at(new)?
                .expect_ok(&["CONFIG", "SET", option, value])?;
        }
        cluster.server_at_mut(old)?.kill()?;
        cluster.server_at_mut(old)?.start()?;
        expect_text(cluster, &["topology"], "synchronising").map(drop)
    });
}

#[test]
fn a_group_that_is_held_after_a_power_cut_gets_one_piece_of_advice() {
    scenario("held_after_a_power_cut", options(), |cluster| {
        cluster.require_ours();
        let enabled = sentinelctl(cluster, 0, &["set", GROUP, "durability=sync"])?;
        ensure!(enabled.status == 0 && enabled.errors.is_empty(), "{enabled:?}");
        expect_text(cluster, &["why"], "Durability sync is healthy")?;
        cluster.servers.iter_mut().try_for_each(|server| server.kill())?;
        let parked = ["--replicaof", "127.0.0.1", "0"].map(str::to_owned);
        cluster
            .servers
            .iter_mut()
            .try_for_each(|server| server.launch_as(&parked))?;
        wait_for("why gives one piece of advice", TIMEOUT, || {
            let text = expect_text(cluster, &["why"], "waiting will not help")?;
            ensure!(
                text.matches("what to do").count() == 1 && !text.contains("unrelated"),
                "{text}"
            );
            Ok(())
        })
    });
}
