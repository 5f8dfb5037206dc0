//! Tests that specific faults and operator mistakes do not silently disable failover, and runs a few seeds of the random search.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::harness::hosts::{Block, Hosts};
use integration::harness::resp::Value;
use integration::harness::runs;
use integration::harness::sentinel::{GROUP, Program};
use integration::harness::time::{now, pause_ms};
use integration::harness::wait::{holds_for, wait_for_every};
use integration::parity::IN_FLIGHT;
use integration::parity::mishaps::plan::{Mistake, Setup, Shortage, Step, Target};
use integration::parity::mishaps::site::{SENTINEL_PORT, SERVER_PORT, Site};
use integration::parity::mishaps::steps::StepState;
use integration::parity::mishaps::{Plan, compare};

mod fence;
mod files;
mod isolation;
mod late;
mod majority;

const TIMEOUT: Duration = Duration::from_secs(60);
const PLAIN: Setup = Setup {
    sentinels: 3,
    is_apart: false,
    has_passwords: false,
    has_names: false,
    has_peer_lines: false,
    has_volumes: true,
    has_crash_detection: false,
};
const APART: Setup = Setup {
    is_apart: true,
    ..PLAIN
};

struct Case {
    site: Site,
    state: StepState,
}

fn wait<T>(what: &str, check: impl FnMut() -> Result<T>) -> Result<T> {
    wait_for_every(Duration::from_millis(200), what, TIMEOUT, check)
}

fn contains(text: impl ToString, wanted: &str) -> Result<()> {
    let text = text.to_string();
    ensure!(text.contains(wanted), "no {wanted:?} in {text}");
    Ok(())
}

/// Runs a test whose sentinels have not started yet.
fn prepared(setup: Setup, test: impl FnOnce(&mut Case) -> Result<()>) -> Result<()> {
    let mut case = Case {
        site: Site::new(setup, &Program::from_environment()?)?,
        state: StepState::default(),
    };
    test(&mut case).with_context(|| case.site.deployment.tails(30))
}

fn running(setup: Setup, test: impl FnOnce(&mut Case) -> Result<()>) -> Result<()> {
    prepared(setup, |case| {
        case.site.start()?;
        case.await_ready()?;
        test(case)
    })
}

impl Case {
    fn apply(&mut self, step: &Step) -> Result<()> {
        step.apply(&mut self.site, &mut self.state)
    }

    fn sentinel_command(&self, sentinel: usize, line: &str) -> Result<()> {
        let words: Vec<&str> = ["SENTINEL"].into_iter().chain(line.split(' ')).collect();
        self.site.deployment.nodes[sentinel].expect_ok(&words)
    }

    /// Checks that these sentinels form one cluster, and that each reports that it could fail over.
    fn can_fail_over(&self, sentinels: &[usize]) -> Result<()> {
        self.site.deployment.check_enabled_on(sentinels, GROUP)?;
        sentinels.iter().try_for_each(|sentinel| {
            let why = self.site.why(*sentinel)?;
            ensure!(why["can_fail_over"] == true && why["state"] == "healthy", "{why}");
            Ok(())
        })
    }

    fn await_ready(&self) -> Result<()> {
        let sentinels = &self.site.roster.sentinels;
        wait("all sentinels are ready", || {
            self.can_fail_over(sentinels)?;
            sentinels.iter().try_for_each(|sentinel| {
                let members = self.site.deployment.nodes[*sentinel].members()?.members;
                let voters = members
                    .iter()
                    .filter(|member| member.role != "learner" && member.healthy);
                ensure!(voters.count() >= sentinels.len(), "{members:?}");
                Ok(())
            })
        })?;
        self.site.client.wait_more(20, TIMEOUT)
    }

    /// Kills the master, waits until the client writes to another, and returns the old one.
    fn fail_over(&mut self) -> Result<usize> {
        self.site.client.wait_more(20, TIMEOUT)?;
        let old = self.site.master();
        self.site.deployment.servers[old].discard();
        wait("the client writes to another master", || {
            ensure!(self.site.master() != old, "not yet");
            Ok(())
        })?;
        self.site.client.wait_more(20, TIMEOUT)?;
        Ok(old)
    }

    /// Like `fail_over`, and then restarts the old master as a replica.
    fn fail_over_and_back(&mut self) -> Result<usize> {
        let (old, master) = (self.fail_over()?, self.site.master());
        self.site.write_server_file(old, Some(master))?;
        self.site.start_server(old)?;
        self.site.deployment.wait_attached(master, 2)?;
        Ok(old)
    }

    fn raft_leader(&self) -> Result<usize> {
        wait("a Raft leader", || {
            let mut nodes = self.site.deployment.nodes.iter();
            let found =
                nodes.position(|node| node.raft_status().is_ok_and(|status| status["role"] == "leader"));
            found.context("none")
        })
    }

    fn cut_raft_leader_from(&mut self, servers: &[usize]) -> Result<()> {
        let host = self.site.sentinels[self.raft_leader()?].host;
        servers
            .iter()
            .try_for_each(|server| self.site.hosts.cut(host, self.site.servers[*server].host))
    }

    fn lost(&mut self) -> Result<usize> {
        let mut master = self.site.deployment.servers[self.site.master()].client()?;
        Ok(self.site.client.finish()?.lost(&mut master)?.len())
    }

    /// Waits for every sentinel, because each judges `durability sync` by its own probes.
    fn await_sync(&self) -> Result<()> {
        let mut sentinels = self.site.roster.sentinels.iter();
        sentinels.try_for_each(|sentinel| self.await_why(*sentinel, "durability", "healthy"))
    }

    fn await_why(&self, sentinel: usize, field: &str, wanted: &str) -> Result<()> {
        wait("why says so", || {
            contains(&self.site.why(sentinel)?[field], wanted)
        })
    }
}

/// The sentinel with the lowest ID bootstraps the cluster, and so becomes its Raft leader.
fn replaces_cut_off_master(raft_leader: usize) -> Result<()> {
    prepared(PLAIN, |case| {
        case.site
            .add_line(raft_leader, &format!("sentinel myid {:040}", 1))?;
        case.site.start()?;
        case.await_ready()?;
        for server in &case.site.deployment.servers {
            server.expect_ok(&["CONFIG", "SET", "repl-timeout", "600"])?;
        }
        case.apply(&Step::ClosePort(vec![1, 2], Target::Master, Block::Drop))?;
        wait("the client writes to another master", || {
            ensure!(case.site.master() != 0, "not yet");
            Ok(())
        })
    })
}

fn passes(plan: &Plan) -> Result<()> {
    let comparison = compare(plan, &Program::from_environment()?)?;
    ensure!(
        comparison.verdict.is_acceptable(),
        "{plan}: {comparison}\n{}",
        comparison.details()
    );
    Ok(())
}

mod needs_root {
    use super::*;

    /// `make soak` runs 20 failovers and ten minutes of writes.
    #[test]
    fn failovers_go_on_while_all_disks_are_full() -> Result<()> {
        running(APART, |case| {
            let (full, began) = (Step::Shortage(vec![0, 1, 2], Shortage::FullDisk), now());
            case.apply(&full)?;
            for count in 1..=25 {
                case.sentinel_command(count % 3, &format!("SET {GROUP} parallel-syncs {count}"))?;
            }
            for _ in 0..runs(3, 20) {
                case.apply(&full)?;
                case.fail_over_and_back()?;
                case.await_ready()?;
            }
            let rest = Duration::from_secs(runs(0, 600) as u64).saturating_sub(began.elapsed());
            holds_for("the client writes", rest, || {
                case.apply(&full)?;
                case.site.client.wait_more(250, TIMEOUT)
            })?;
            case.apply(&Step::EndShortage(vec![0, 1, 2], Shortage::FullDisk))?;
            let freed = now();
            case.await_ready()?;
            println!(
                "full for {:?}, healthy {:?} later",
                freed - began,
                freed.elapsed()
            );
            case.fail_over().map(drop)
        })
    }

    #[test]
    fn sentinels_vote_again_once_their_disks_are_repaired() -> Result<()> {
        running(APART, |case| {
            for fault in ["read-only", "eio"] {
                (0..3).try_for_each(|disk| case.site.disks.set_fault(disk, Some(fault)))?;
                ensure!(
                    case.sentinel_command(0, &format!("SET {GROUP} parallel-syncs 2"))
                        .is_err()
                );
                case.await_why(1, "obstacle", "disk")?;
                (0..3).try_for_each(|disk| case.site.disks.set_fault(disk, None))?;
                case.await_ready()?;
                case.fail_over_and_back()?;
            }
            Ok(())
        })
    }

    #[test]
    fn a_sentinel_rejoins_if_its_failed_disk_returns_damaged() -> Result<()> {
        running(APART, |case| {
            case.site.disks.set_fault(0, Some("eio"))?;
            case.sentinel_command(1, &format!("SET {GROUP} parallel-syncs 2"))
                .ok();
            wait("its engine has stopped", || {
                contains(case.site.deployment.nodes[0].log(), "write failed")
            })?;
            let store = case
                .site
                .hosts
                .disk_from_outside(0)
                .join(format!("raft-{SENTINEL_PORT}"));
            for generation in std::fs::read_dir(&store)? {
                let log = generation?.path().join("log.redb");
                if log.exists() {
                    std::fs::write(log, [0xA5; 20_000])?;
                }
            }
            case.site.disks.set_fault(0, None)?;
            wait("it says so", || {
                contains(case.site.deployment.nodes[0].log(), "is damaged")
            })?;
            case.await_ready()?;
            ensure!(store.join("damaged-1").is_dir());
            case.site.deployment.nodes[2].discard();
            case.fail_over().map(drop)
        })
    }

    #[test]
    fn a_file_that_names_loopback_leaves_the_others_to_fail_over() -> Result<()> {
        prepared(PLAIN, |case| {
            case.apply(&Step::Differ(0, Mistake::Loopback))?;
            case.site.start()?;
            wait("the other two are ready", || case.can_fail_over(&[1, 2]))?;
            case.fail_over().map(drop)
        })
    }

    #[test]
    fn one_mistyped_password_does_not_lock_the_cluster_out() -> Result<()> {
        let setup = Setup {
            has_passwords: true,
            has_peer_lines: true,
            ..APART
        };
        prepared(setup, |case| {
            case.apply(&Step::Differ(0, Mistake::ServerPassword))?;
            // The lowest ID bootstraps the cluster.
            case.site.add_line(0, &format!("sentinel myid {:040}", 0))?;
            case.site.start()?;
            case.await_ready()?;
            case.fail_over().map(drop)
        })
    }

    #[test]
    fn a_mistaken_edit_of_one_file_is_not_applied() -> Result<()> {
        running(PLAIN, |case| {
            for (sentinel, mistake) in [Mistake::Loopback, Mistake::UnusedAddress, Mistake::Quorum(5)]
                .into_iter()
                .enumerate()
            {
                case.apply(&Step::Differ(sentinel, mistake))?;
                let warning = match mistake {
                    Mistake::Quorum(_) => "is in force until most sentinels' files change",
                    _ => "stays in use until",
                };
                wait("it warns", || {
                    contains(case.site.deployment.nodes[sentinel].log(), warning)
                })?;
                case.await_ready()?;
            }
            case.fail_over().map(drop)
        })
    }

    #[test]
    fn a_reused_address_suspends_neither_deployment() -> Result<()> {
        running(PLAIN, |case| {
            case.apply(&Step::SecondDeployment)?;
            let second = case.state.second.clone().context("no second deployment")?;
            wait("it is ready", || case.can_fail_over(&second.sentinels))?;
            case.apply(&Step::ReuseAddress(0))?;
            let (first, second) = (
                case.site.roster.clone(),
                case.state.second.clone().context("none")?,
            );
            let both = || {
                case.can_fail_over(&first.sentinels)?;
                case.can_fail_over(&second.sentinels)
            };
            wait("both are ready", both)?;
            holds_for("both stay ready", Duration::from_secs(15), both)?;
            second.servers.iter().try_for_each(|server| {
                contains(
                    case.site.deployment.servers[*server].ask(&["GET", "second"])?,
                    "deployment",
                )
            })?;
            case.fail_over().map(drop)
        })
    }

    #[test]
    fn deployments_that_form_at_a_reused_address_stay_apart() -> Result<()> {
        prepared(APART, |case| {
            case.site.start()?;
            case.apply(&Step::ReuseAddress(1))?;
            let (first, second) = (
                case.site.roster.clone(),
                case.state.second.clone().context("none")?,
            );
            wait("each cluster names its own master", || {
                [&first, &second].into_iter().try_for_each(|roster| {
                    case.site.deployment.check_enabled_on(&roster.sentinels, GROUP)?;
                    roster.sentinels.iter().try_for_each(|sentinel| {
                        ensure!(
                            case.site.named_by(*sentinel)? == roster.servers[0],
                            "{sentinel} does not"
                        );
                        Ok(())
                    })
                })
            })?;
            case.fail_over().map(drop)
        })
    }

    /// The sentinel is lost while the others are still learners, or voters without a majority. Another deployment then takes its
    /// address, and the master dies too.
    #[test]
    fn the_loss_of_the_bootstrapping_sentinel_delays_failover_once() -> Result<()> {
        let setup = Setup {
            has_peer_lines: true,
            ..PLAIN
        };
        prepared(setup, |case| {
            case.apply(&Step::SecondDeployment)?;
            case.site.add_line(2, &format!("sentinel myid {:040}", 1))?;
            case.site.start()?;
            wait_for_every(Duration::from_millis(5), "a sentinel joins", TIMEOUT, || {
                let members = case.site.deployment.nodes[2].members()?.members;
                let joined = members
                    .iter()
                    .filter(|member| !["expected", "lone"].contains(&member.role.as_str()));
                ensure!(joined.count() > 1, "{members:?}");
                Ok(())
            })?;
            case.site.deployment.nodes[2].discard();
            case.apply(&Step::ReuseAddress(2))?;
            case.fail_over()?;
            let second = case.state.second.clone().context("no second deployment")?;
            let foreign_replica = &case.site.deployment.servers[second.servers[2]];
            holds_for(
                "the other deployment keeps its replica",
                Duration::from_secs(10),
                || {
                    let commands = foreign_replica.ask(&["INFO", "commandstats"])?;
                    ensure!(
                        !commands.contains("replicaof") && !commands.contains("slaveof"),
                        "{commands}"
                    );
                    contains(foreign_replica.ask(&["GET", "second"])?, "deployment")
                },
            )
        })
    }

    /// The sentinel on the master's host still reaches it, and the replicas report their links as up until `repl-timeout`.
    #[test]
    fn a_master_whose_writes_reach_no_replica_is_replaced() -> Result<()> {
        [0, 1].into_iter().try_for_each(replaces_cut_off_master)
    }

    #[test]
    fn retired_sentinels_do_not_undo_a_failover() -> Result<()> {
        running(APART, |case| {
            case.apply(&Step::ReplaceSentinels(vec![1, 2]))?;
            case.await_ready()?;
            let old = case.fail_over_and_back()?;
            let lost = case
                .site
                .client
                .written()
                .lost(&mut case.site.deployment.servers[case.site.master()].client()?)?;
            let near = [
                case.site.sentinels[1].host,
                case.site.sentinels[2].host,
                case.site.servers[old].host,
            ];
            for far in (0..case.site.hosts.count()).filter(|host| !near.contains(host)) {
                near[..2]
                    .iter()
                    .try_for_each(|host| case.site.hosts.cut(*host, far))?;
            }
            case.apply(&Step::Return)?;
            wait("they have a Raft leader", || {
                case.site.deployment.check_enabled_on(&[1, 2], GROUP)
            })?;
            holds_for("it stays a replica", Duration::from_secs(20), || {
                contains(case.site.deployment.servers[old].role()?, "slave")
            })?;
            let master = case.site.master();
            case.apply(&Step::OpenPorts)?;
            wait("all are one cluster", || case.can_fail_over(&[0, 1, 2, 3, 4]))?;
            ensure!(case.site.named_by(1)? == master && case.site.master() == master);
            ensure!(case.lost()? == lost.len() && lost.len() <= IN_FLIGHT);
            Ok(())
        })
    }

    #[test]
    fn retired_sentinels_adopt_the_changes_that_they_missed() -> Result<()> {
        running(APART, |case| {
            case.apply(&Step::ReplaceSentinels(vec![1, 2]))?;
            case.await_ready()?;
            // One new server, without sentinels of its own.
            let other = case.site.add_roster(1, 0, true)?.servers[0];
            let address = Hosts::ip(case.site.servers[other].host);
            case.sentinel_command(0, &format!("MONITOR other {address} {SERVER_PORT} 2"))?;
            case.sentinel_command(0, &format!("SET {GROUP} parallel-syncs 7"))?;
            case.fail_over_and_back()?;
            let config_epoch = case.site.deployment.nodes[0].master_number(GROUP, "config-epoch")?;
            case.apply(&Step::Return)?;
            wait("all are one cluster with all changes", || {
                let nodes = &case.site.deployment.nodes;
                // The three current sentinels must never report an older config epoch during the merge.
                for sentinel in &case.site.roster.sentinels {
                    let shown = nodes[*sentinel].master_number(GROUP, "config-epoch");
                    assert!(
                        shown.as_ref().ok().is_none_or(|shown| *shown >= config_epoch),
                        "{shown:?} after {config_epoch}"
                    );
                }
                case.can_fail_over(&[0, 1, 2, 3, 4])?;
                case.site.deployment.check_enabled_on(&[0, 1, 2, 3, 4], "other")?;
                nodes.iter().try_for_each(|node| {
                    ensure!(node.master_number(GROUP, "parallel-syncs")? == 7);
                    ensure!(node.master_number(GROUP, "config-epoch")? >= config_epoch);
                    Ok(())
                })
            })?;
            case.fail_over().map(drop)
        })
    }

    #[test]
    fn a_survivor_recovers_with_sentinels_beside_new_replicas() -> Result<()> {
        running(PLAIN, |case| {
            case.apply(&Step::ReplaceHosts(vec![1, 2]))?;
            case.await_ready()?;
            case.fail_over()?;
            wait("the survivor names the new master", || {
                ensure!(case.site.named_by(0)? == case.site.master());
                Ok(())
            })
        })
    }

    #[test]
    fn sync_is_degraded_while_replicas_accept_no_new_connections() -> Result<()> {
        running(APART, |case| {
            wait("sync is enabled", || {
                case.sentinel_command(0, &format!("SET {GROUP} durability sync"))
            })?;
            case.await_sync()?;
            case.apply(&Step::ClosePort(vec![0, 1, 2], Target::Replicas, Block::DropNew))?;
            case.await_why(0, "durability", "degraded")?;
            case.await_why(0, "remarks", "accepts no new connections")?;
            case.apply(&Step::OpenPorts)?;
            case.await_sync()?;
            case.await_ready()
        })
    }

    #[test]
    fn a_failover_needs_no_new_connection() -> Result<()> {
        for durability in ["async", "sync"] {
            running(APART, |case| {
                wait("the durability is set", || {
                    case.sentinel_command(0, &format!("SET {GROUP} durability {durability}"))
                })?;
                if durability == "sync" {
                    case.await_sync()?;
                }
                case.apply(&Step::ClosePort(vec![0, 1, 2], Target::Replicas, Block::DropNew))?;
                case.can_fail_over(&[0, 1, 2])?;
                case.fail_over().map(drop)
            })
            .context(durability)?;
        }
        Ok(())
    }

    #[test]
    fn sentinels_without_descriptors_fail_over() -> Result<()> {
        running(APART, |case| {
            let raft_leader = case.raft_leader()?;
            let short = vec![raft_leader, (raft_leader + 1) % 3];
            case.apply(&Step::Shortage(short, Shortage::NoDescriptors))?;
            case.fail_over().map(drop)
        })
    }

    #[test]
    fn an_old_master_is_demoted_although_the_raft_leader_cannot_reach_it() -> Result<()> {
        running(APART, |case| {
            let old = case.fail_over()?;
            case.cut_raft_leader_from(&[old])?;
            case.site.start_server(old)?;
            wait("it is a replica", || {
                contains(case.site.deployment.servers[old].role()?, "slave")
            })
        })
    }

    #[test]
    fn parked_replicas_are_attached_although_the_raft_leader_reaches_no_server() -> Result<()> {
        running(APART, |case| {
            wait("sync is enabled", || {
                case.sentinel_command(0, &format!("SET {GROUP} durability sync"))
            })?;
            case.await_sync()?;
            case.cut_raft_leader_from(&[0, 1, 2])?;
            // A planned failover leaves the replicas parked like this if its leader is cut off halfway.
            for replica in &case.site.deployment.servers[1..] {
                replica.expect_ok(&["REPLICAOF", "127.0.0.1", "0"])?;
            }
            wait("both replicate from the master again", || {
                case.site.deployment.servers[1..].iter().try_for_each(|replica| {
                    contains(replica.ask(&["INFO", "replication"])?, "master_link_status:up")
                })
            })
        })
    }

    #[test]
    fn replicas_do_not_copy_an_emptied_master_that_the_raft_leader_cannot_reach() -> Result<()> {
        running(APART, |case| {
            let mut master = case.site.deployment.servers[0].client()?;
            master.command(&["SET", "before", "kept"])?;
            ensure!(master.command(&["WAIT", "2", "0"])? == Value::Int(2));
            case.cut_raft_leader_from(&[0])?;
            case.site.deployment.servers[0].discard();
            case.site.deployment.servers[0].wipe()?;
            // It returns before `down-after-milliseconds`, as under a service manager.
            pause_ms(1_000);
            case.site.start_server(0)?;
            wait("a replica with the data is the master", || {
                ensure!(case.site.master() != 0, "not yet");
                contains(
                    case.site.deployment.servers[case.site.master()].ask(&["GET", "before"])?,
                    "kept",
                )
            })
        })
    }

    #[test]
    fn why_names_a_copied_myid() -> Result<()> {
        prepared(PLAIN, |case| {
            (0..3)
                .try_for_each(|sentinel| case.site.add_line(sentinel, &format!("sentinel myid {:040}", 7)))?;
            case.site.start()?;
            (0..3).try_for_each(|sentinel| case.await_why(sentinel, "obstacle", "myid"))
        })
    }

    #[test]
    fn why_names_replicas_with_a_wrong_address() -> Result<()> {
        // 127.0.0.6 is the address that a master sees behind a service mesh proxy.
        for announced in ["127.0.0.6", "redis-0.test"] {
            prepared(
                Setup {
                    has_names: true,
                    ..PLAIN
                },
                |case| {
                    for replica in &case.site.deployment.servers[1..] {
                        replica.expect_ok(&["CONFIG", "SET", "replica-announce-ip", announced])?;
                        replica.command(&["CLIENT", "KILL", "TYPE", "master"])?;
                    }
                    wait("the master lists them so", || {
                        let listed = case.site.deployment.servers[0].ask(&["INFO", "replication"])?;
                        ensure!(listed.matches(announced).count() == 2, "{listed}");
                        Ok(())
                    })?;
                    case.site.start()?;
                    (0..3)
                        .try_for_each(|sentinel| case.await_why(sentinel, "obstacle", "replica-announce-ip"))
                },
            )?;
        }
        Ok(())
    }

    #[test]
    fn why_names_an_old_master_without_masterauth() -> Result<()> {
        running(
            Setup {
                has_passwords: true,
                ..APART
            },
            |case| {
                let old = case.fail_over()?;
                let server = &case.site.deployment.servers[old];
                server.edit("masterauth", "# masterauth")?;
                case.site.start_server(old)?;
                case.await_why(0, "remarks", "masterauth")
            },
        )
    }

    mod needs_redis_sentinel {
        use super::*;

        #[test]
        fn seed_1_ends_no_worse_than_under_redis_sentinel() -> Result<()> {
            passes(&Plan::draw(1))
        }

        /// Two sentinels with the same `myid` enter the cluster at once.
        #[test]
        fn seed_70_ends_no_worse_than_under_redis_sentinel() -> Result<()> {
            passes(&Plan::faults(70))
        }

        /// Hosts are replaced while the cluster forms, and another deployment takes an address.
        #[test]
        fn seed_134_ends_no_worse_than_under_redis_sentinel() -> Result<()> {
            passes(&Plan::faults(134))
        }
    }
}
