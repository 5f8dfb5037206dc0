//! Tests sentinels that miss a failover or lack CPU time, and the clients that rely on them.

use integration::harness::events::Events;
use integration::parity::mishaps::clients::SmallClient;

use super::*;

impl Case {
    fn await_clients(&self, clients: &[SmallClient]) -> Result<()> {
        wait("the small clients write to the master", || {
            let stranded = clients
                .iter()
                .find(|client| !client.writes_to(self.site.master()));
            ensure!(
                stranded.is_none(),
                "{:?} does not",
                stranded.map(|client| client.habit)
            );
            Ok(())
        })
    }

    /// Checks for a while that a sentinel does not name this server.
    fn never_names(&self, sentinel: usize, server: usize) -> Result<()> {
        holds_for("the sentinel does not name it", Duration::from_secs(8), || {
            ensure!(self.site.named_by(sentinel).ok() != Some(server), "it does");
            Ok(())
        })
    }

    /// Leaves sentinel 0 alone, kills the master, and promotes server 1 by hand.
    fn promote_without_a_majority(&mut self) -> Result<()> {
        let deployment = &mut self.site.deployment;
        deployment.nodes[1].discard();
        deployment.nodes[2].discard();
        deployment.servers[0].discard();
        deployment.servers[1].expect_ok(&["REPLICAOF", "NO", "ONE"])?;
        deployment.servers[2].expect_ok(&[
            "REPLICAOF",
            &Hosts::ip(self.site.servers[1].host),
            &SERVER_PORT.to_string(),
        ])?;
        deployment.wait_attached(1, 1)
    }

    fn cut_off(&mut self, host: usize) -> Result<()> {
        let mut others = (0..self.site.hosts.count()).filter(|other| *other != host);
        others.try_for_each(|other| self.site.hosts.cut(host, other))
    }
}

/// The other sentinels fail over during a fault of the clients' first one.
fn clients_follow_despite(fault: &Step, end: &Step) -> Result<()> {
    running(APART, |case| {
        let (clients, mut events) = (case.site.small_clients(0), Events::new());
        let subscriber = case.site.deployment.nodes[0].client()?;
        events.listen(0, subscriber)?;
        case.await_clients(&clients)?;
        case.apply(fault)?;
        case.fail_over()?;
        case.await_clients(&clients)?;
        case.apply(end)?;
        wait("it has caught up", || case.can_fail_over(&[0]))?;
        let switches = events.count_at(0, "+switch-master");
        ensure!(switches == 1, "+switch-master was published {switches} times");
        Ok(())
    })
}

mod needs_root {
    use super::*;

    #[test]
    fn clients_of_a_sentinel_that_cannot_write_follow_a_failover() -> Result<()> {
        clients_follow_despite(
            &Step::Shortage(vec![0], Shortage::ReadOnlyDisk),
            &Step::EndShortage(vec![0], Shortage::ReadOnlyDisk),
        )
    }

    #[test]
    fn clients_of_a_sentinel_without_peers_follow_a_failover() -> Result<()> {
        clients_follow_despite(&Step::CutFromPeers(0, Block::Drop), &Step::OpenPorts)
    }

    /// The master returns before the sentinel, so the client reconnects to it after its demotion.
    #[test]
    fn a_client_leaves_the_demoted_master_once_its_sentinel_has_caught_up() -> Result<()> {
        running(APART, |case| {
            let (clients, late) = (case.site.small_clients(0), case.site.sentinels[0].host);
            case.await_clients(&clients)?;
            case.cut_off(late)?;
            case.site.hosts.set_plugged(case.site.servers[0].host, false)?;
            wait("the others fail over", || {
                ensure!(case.site.named_by(1)? != 0, "not yet");
                Ok(())
            })?;
            case.site.hosts.set_plugged(case.site.servers[0].host, true)?;
            wait("the main client moves", || {
                ensure!(case.site.master() != 0, "not yet");
                Ok(())
            })?;
            case.never_names(0, case.site.master())?;
            case.apply(&Step::OpenPorts)?;
            case.await_clients(&clients)
        })
    }

    #[test]
    fn a_suspended_cluster_names_the_master_that_the_other_has_promoted() -> Result<()> {
        running(APART, |case| {
            case.apply(&Step::ReplaceSentinels(vec![0, 1, 2]))?;
            case.await_ready()?;
            case.apply(&Step::Return)?;
            let all = 0..case.site.deployment.nodes.len();
            wait("one cluster is suspended", || {
                let nodes = case.site.deployment.nodes.iter();
                ensure!(
                    nodes.filter(|node| node.logged("+suspended") > 0).count() == 3,
                    "not yet"
                );
                Ok(())
            })?;
            case.site.deployment.servers[0].discard();
            wait("all six name another master", || {
                let named = all
                    .clone()
                    .map(|sentinel| case.site.named_by(sentinel))
                    .collect::<Result<Vec<_>>>()?;
                ensure!(
                    named.iter().all(|server| *server != 0 && *server == named[0]),
                    "{named:?}"
                );
                Ok(())
            })
        })
    }

    #[test]
    fn a_forged_hello_changes_no_answer_of_a_late_sentinel() -> Result<()> {
        running(APART, |case| {
            let myid = case.site.deployment.nodes[1].myid()?;
            case.site.deployment.nodes[1].discard();
            case.site.deployment.nodes[2].discard();
            case.await_why(0, "obstacle", "no-majority")?;
            let [sender, named] = [case.site.sentinels[1].host, case.site.servers[2].host].map(Hosts::ip);
            let hello = format!("{sender},{SENTINEL_PORT},{myid},99,{GROUP},{named},{SERVER_PORT},99");
            let servers = &case.site.deployment.servers;
            let answer_stays = |wanted: Option<usize>| {
                wait("the answer settles", || {
                    ensure!(case.site.named_by(0).ok() == wanted, "not yet");
                    Ok(())
                })?;
                holds_for("the answer stays", Duration::from_secs(4), || {
                    servers.iter().try_for_each(|server| {
                        server
                            .command(&["PUBLISH", "__sentinel__:hello", &hello])
                            .map(drop)
                    })?;
                    ensure!(case.site.named_by(0).ok() == wanted, "it has changed");
                    Ok(())
                })
            };
            answer_stays(Some(0))?;
            // Nor is the hello believed about a server that is a master.
            servers[2].expect_ok(&["REPLICAOF", "NO", "ONE"])?;
            answer_stays(None)
        })
    }

    #[test]
    fn a_lone_sentinel_names_a_promoted_replica_under_async_only() -> Result<()> {
        running(APART, |case| {
            case.promote_without_a_majority()?;
            wait("it names the replica", || {
                ensure!(case.site.named_by(0)? == 1, "not yet");
                Ok(())
            })
        })?;
        running(APART, |case| {
            wait("sync is enabled", || {
                case.sentinel_command(0, &format!("SET {GROUP} durability sync"))
            })?;
            case.await_sync()?;
            case.promote_without_a_majority()?;
            case.await_why(0, "obstacle", "no-majority")?;
            case.never_names(0, 1)
        })
    }

    #[test]
    fn starved_sentinels_keep_a_dead_master_down_and_replace_it() -> Result<()> {
        running(APART, |case| {
            case.apply(&Step::Shortage(vec![0, 1, 2], Shortage::NoCpu(1_000)))?;
            case.site.client.wait_more(200, TIMEOUT)?;
            let flaps = |case: &Case| {
                case.site
                    .deployment
                    .nodes
                    .iter()
                    .map(|node| node.logged("-sdown master"))
                    .sum::<usize>()
            };
            let before = flaps(case);
            case.fail_over()?;
            ensure!(flaps(case) == before, "SDOWN ended without a reply");
            Ok(())
        })
    }
}
