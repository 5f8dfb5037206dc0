//! A planned failover loses no write.

use std::time::Duration;

use anyhow::ensure;
use integration::harness::cli::cli;
use integration::harness::sentinel::GROUP;
use integration::harness::writer::Writer;

use crate::{TIMEOUT, options, switch_over, with_group};

/// The writers never rest, so any moment in which the old master is not paused loses a write.
fn loses_no_write(failover_options: &[&str]) {
    with_group(options(), |cluster, _| {
        let writers = [(); 2].map(|()| Writer::start(cluster.sentinel_ports(), Duration::ZERO, None));
        let mut master = 0;
        for _ in 0..3 {
            writers
                .iter()
                .try_for_each(|writer| writer.wait_more(100, TIMEOUT))?;
            master = switch_over(cluster, failover_options)?;
        }
        writers
            .iter()
            .try_for_each(|writer| writer.wait_more(100, TIMEOUT))?;
        for writer in writers {
            let lost = writer.stop()?.missing(master, None)?;
            ensure!(lost.is_empty(), "{} writes are lost", lost.len());
        }
        Ok(())
    });
}

#[test]
fn a_forced_failover_loses_no_write() {
    loses_no_write(&[]);
}

#[test]
fn a_coordinated_failover_loses_no_write() {
    loses_no_write(&["COORDINATED"]);
}

#[test]
fn the_command_line_promotes_the_named_replica() {
    with_group(options(), |cluster, old| {
        let named = cluster.ports_except(old)[1];
        let answer = cli(
            cluster,
            0,
            &["failover", GROUP, "--to", &format!("127.0.0.1:{named}")],
            "",
        )?;
        ensure!(answer.status == 0, "{answer:?}");
        ensure!(cluster.wait_new_master(old, TIMEOUT)? == named);
        cluster.wait_attached_port(named, 2)
    });
}
