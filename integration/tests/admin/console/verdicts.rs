//! Tests that the console, `why` and the metrics have the same verdict in each state.

use integration::harness::cli::cli;
use integration::harness::data::{save, wait_keys, write};
use integration::harness::wait::wait_for;

use super::*;

fn expect(cluster: &Cluster, page: &mut Console, label: &str) -> Result<()> {
    page.expect_verdict(cluster.node(0)?.admin_port(), label)?;
    wait_for("the command line agrees", TIMEOUT, || {
        let text = cli(cluster, 0, &["why"], "")?.text;
        let line = text.lines().nth(1).unwrap_or_default();
        let has_verdict =
            ["  notice: ", "  warning: ", "  critical: "].map(|severity| line.strip_prefix(severity));
        let verdict = has_verdict.into_iter().flatten().next().unwrap_or("healthy");
        ensure!(verdict.starts_with(label), "{text}");
        Ok(())
    })
}

fn set(cluster: &Cluster, option: &str) -> Result<()> {
    sentinel(cluster, &format!("SET {GROUP} {option}"))
}

mod needs_chromium {
    use super::*;

    mod needs_idle_machine {
        use super::*;

        #[test]
        fn a_serving_master_has_the_verdict_of_why() {
            let name = "a_serving_master_has_the_verdict_of_why";
            with_console(name, |cluster, page| {
                let replicas = cluster.ports_except(cluster.master_port()?);
                expect(cluster, page, "healthy")?;
                for (change, label, undo) in [
                    ("PAUSE #", "paused", "RESUME #"),
                    (
                        "SET # auto-failover no",
                        "auto-failover off",
                        "SET # auto-failover yes",
                    ),
                    ("SET # quorum 4", "cannot fail over", "SET # quorum 2"),
                ] {
                    sentinel(cluster, &change.replace('#', GROUP))?;
                    expect(cluster, page, label)?;
                    sentinel(cluster, &undo.replace('#', GROUP))?;
                }
                cluster
                    .server_at(replicas[0])?
                    .expect_ok(&["CONFIG", "SET", "masterauth", "wrong"])?;
                cluster
                    .server_at(replicas[0])?
                    .expect_ok(&["CONFIG", "SET", "masteruser", "nobody"])?;
                cluster
                    .master_server()?
                    .command(&["CLIENT", "KILL", "TYPE", "replica"])?;
                expect(cluster, page, "needs attention")?;
                sentinel(cluster, &format!("DOWNTIME 127.0.0.1 {} 600", replicas[0]))?;
                cluster.server_at_mut(replicas[1])?.kill()?;
                expect(cluster, page, "replica down")?;
                cluster.node_mut(1)?.kill()?;
                cluster.node_mut(2)?.kill()?;
                expect(cluster, page, "no majority")
            });
        }

        #[test]
        fn a_failing_master_has_the_verdict_of_why() {
            let name = "a_failing_master_has_the_verdict_of_why";
            with_console(name, |cluster, page| {
                let master = cluster.master_port()?;
                let replicas = cluster.ports_except(master);
                set(cluster, "down-after-milliseconds 3600000 failover-timeout 180000")?;
                allow_promotion(cluster, &replicas, "-")?;
                cluster.server_at_mut(master)?.kill()?;
                expect(cluster, page, "suspect")?;
                sentinel(cluster, &format!("DOWNTIME 127.0.0.1 {master} 600"))?;
                set(cluster, "down-after-milliseconds 1000")?;
                expect(cluster, page, "down in downtime")?;
                set(cluster, "auto-failover no")?;
                sentinel(cluster, &format!("DOWNTIME 127.0.0.1 {master} 0"))?;
                expect(cluster, page, "down")?;
                set(cluster, "auto-failover yes")?;
                expect(cluster, page, "failing over")?;
                allow_promotion(cluster, &replicas, "+")?;
                expect(cluster, page, "replica down")
            });
        }

        #[test]
        fn a_parked_master_has_the_verdict_of_why() {
            let name = "a_parked_master_has_the_verdict_of_why";
            with_console(name, |cluster, page| {
                let master = cluster.master_port()?;
                set(cluster, "data-park yes data-grace 600000")?;
                write(cluster, master, "key", 300)?;
                let replicas = cluster.ports_except(master);
                for replica in &replicas {
                    wait_keys(cluster, *replica, 300)?;
                    save(cluster, *replica)?;
                }
                cluster.wait_recorded()?;
                for port in replicas.into_iter().chain([master]) {
                    cluster.server_at_mut(port)?.kill()?;
                }
                cluster.server_at_mut(master)?.restart()?;
                expect(cluster, page, "parked")
            });
        }
    }
}
