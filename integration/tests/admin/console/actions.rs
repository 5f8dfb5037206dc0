//! Tests that each action does what its command does, to the state that its dialog showed, and says how it ended.

use integration::harness::cli::cli;
use integration::harness::ports::Port;

use super::front::{Fault, Front};
use super::*;

fn button(action: &str, port: u16) -> String {
    format!("[data-do={action}][data-server='{}']", address(port))
}

/// Opens the switchover dialog and chooses a replica, without confirming.
fn choose_successor(page: &mut Console, master: u16, next: u16) -> Result<()> {
    page.activate("[data-do=switchover]")?;
    page.choose(&address(next))?;
    page.expect("[data-do=confirm]", &format!("Make {} the master", address(next)))?;
    page.expect("dialog .effect", &address(master))
}

fn drain(page: &mut Console, port: u16) -> Result<()> {
    page.activate(&button("drain", port))?;
    page.expect("dialog .body", "If you confirm")?;
    page.confirm(&address(port))?;
    page.result(&format!("Done: {}: it may be stopped", address(port)))
        .map(drop)
}

mod needs_chromium {
    use super::*;

    mod needs_idle_machine {
        use super::*;

        #[test]
        fn a_switchover_is_followed_to_its_end() {
            let name = "a_switchover_is_followed_to_its_end";
            with_console(name, |cluster, page| {
                let master = cluster.master_port()?;
                let replicas = cluster.ports_except(master);
                allow_promotion(cluster, &replicas, "-")?;
                choose_successor(page, master, replicas[0])?;
                page.photograph("switchover")?;
                page.confirm("the master")?;
                page.expect(".headline", "was not replaced")?;
                let text = page.text("body")?;
                ensure!(
                    !text.contains("about to replace") && !text.contains("loss is unknown"),
                    "{text}"
                );
                ensure!(
                    page.result("Refused: ")?.contains("was not replaced")
                        && cluster.master_port()? == master
                );

                allow_promotion(cluster, &replicas, "+")?;
                cluster.server_at_mut(replicas[0])?.kill()?;
                page.expect(".tree .bad", &address(replicas[0]))?;
                choose_successor(page, master, replicas[1])?;
                page.choose(&address(replicas[0]))?;
                page.expect("dialog .effect", "cannot take over")?;
                page.choose(&address(replicas[1]))?;
                page.confirm(&address(replicas[1]))?;
                ensure!(
                    page.result("Done: ")?.contains("no write was lost")
                        && cluster.master_port()? == replicas[1]
                );
                page.expect("#changes", &format!("SENTINEL FAILOVER {GROUP} TO"))
            });
        }

        #[test]
        fn a_dialog_does_not_act_on_a_later_master() {
            let name = "a_dialog_does_not_act_on_a_later_master";
            with_console(name, |cluster, page| {
                for action in ["switchover", "drain", "downtime", "pause"] {
                    let master = cluster.master_port()?;
                    let replicas = cluster.ports_except(master);
                    page.expect(".tree > li > .server", &address(master))?;
                    match action {
                        "switchover" => choose_successor(page, master, replicas[0])?,
                        "pause" => page.activate("[data-do=pause]")?,
                        _ => page.activate(&button(action, replicas[1]))?,
                    }
                    if action == "downtime" {
                        page.choose("1800")?;
                    }
                    ensure!(
                        cli(
                            cluster,
                            1,
                            &["failover", GROUP, "--to", &address(replicas[1])],
                            ""
                        )?
                        .status
                            == 0
                    );
                    cluster.wait_ready()?;
                    page.confirm("")?;
                    page.result(&format!("Refused: the master of {GROUP} has changed"))?;
                    ensure!(cluster.master_port()? == replicas[1], "{action}");
                }
                page.expect("#verdict", "is healthy")?;
                ensure!(page.value("document.querySelector('.mark')")?.is_null());
                Ok(())
            });
        }

        #[test]
        fn a_drained_replica_is_marked_everywhere_and_not_promoted() {
            let name = "a_drained_replica_is_marked_everywhere_and_not_promoted";
            with_console(name, |cluster, page| {
                let master = cluster.master_port()?;
                let replicas = cluster.ports_except(master);
                cluster
                    .server_at(replicas[0])?
                    .expect_ok(&["CONFIG", "SET", "replica-priority", "1"])?;
                let other = &mut Console::on(cluster.node(1)?.admin_port())?;
                drain(page, replicas[0])?;
                other.expect(
                    &format!(".tree [data-key='{}']", address(replicas[0])),
                    "draining",
                )?;
                drain(page, master)?;
                ensure!(
                    cluster.master_port()? == replicas[1],
                    "the drained replica was promoted"
                );
                other.expect(".fold", "2 draining")
            });
        }

        #[test]
        fn downtimes_and_pauses_are_shown_by_every_sentinel() {
            let name = "downtimes_and_pauses_are_shown_by_every_sentinel";
            with_console(name, |cluster, page| {
                let replica = cluster.ports_except(cluster.master_port()?)[0];
                let other = &mut Console::on(cluster.node(1)?.admin_port())?;
                // The second dialog must not keep the choice that was cancelled.
                for is_cancelled in [true, false] {
                    page.activate(&button("downtime", replica))?;
                    ensure!(
                        page.value("document.querySelector('dialog :checked')")?.is_null(),
                        "a choice is left"
                    );
                    page.choose("1800")?;
                    page.activate(if is_cancelled {
                        "[data-do=close]"
                    } else {
                        "[data-do=confirm]"
                    })?;
                }
                page.result("Done: ")?;
                page.activate("[data-do=pause]")?;
                page.confirm("Pause")?;
                page.result(&format!("Done: {GROUP} is paused"))?;
                other.expect(".tree", "in downtime until")?;
                other.expect(".badge", "paused")?;
                page.activate("[data-do=resume]")?;
                page.confirm("Resume")?;
                page.result("Done: ")?;
                page.activate(&button("downtime", replica))?;
                page.confirm("End the downtime")?;
                page.result("Done: ")?;
                other.expect("#events", "-downtime")?;
                other.expect(".badge", "healthy")
            });
        }

        #[test]
        fn an_unanswered_action_is_reported_as_unknown() {
            let name = "an_unanswered_action_is_reported_as_unknown";
            scenario(name, options(), |cluster| {
                cluster.require_ours();
                let front = Front::start(cluster.node(0)?.admin_port())?;
                let page = &mut signed_in(front.port())?;
                page.activate("[data-do=pause]")?;
                page.focus("[data-do=confirm]")?;
                cluster.node_mut(0)?.process()?.freeze()?;
                page.confirm("Pause")?;
                ensure!(page.result("Unknown: ")?.contains("may still be"));
                ensure!(page.value("document.querySelector('[data-do=pause]').disabled")? == true);
                cluster.node_mut(0)?.process()?.thaw()?;

                front.inject(Fault::Timeout("POST ", "<h1>Timeout</h1>"));
                cluster.wait_attached()?;
                page.activate(&button(
                    "downtime",
                    cluster.ports_except(cluster.master_port()?)[0],
                ))?;
                page.choose("1800")?;
                page.confirm("Set for")?;
                page.result("Unknown: ").map(drop)
            });
        }

        #[test]
        fn a_refusal_has_the_remedy_of_its_own_cause() {
            let name = "a_refusal_has_the_remedy_of_its_own_cause";
            with_console(name, |cluster, page| {
                let unused = Port::reserve()?;
                sentinel(cluster, &format!("MONITOR ghost 127.0.0.1 {} 2", unused.number()))?;
                page.activate("[data-do=open][data-master=ghost]")?;
                page.activate("[data-key=ghost] [data-do=pause]")?;
                page.confirm("Pause ghost")?;
                let text = page.result("not enabled")?;
                ensure!(
                    text.starts_with("Refused: ") && !text.contains("recover"),
                    "{text}"
                );
                sentinel(cluster, &format!("PAUSE {GROUP}"))?;
                let errors = cli(cluster, 0, &["failover", GROUP], "")?.errors;
                ensure!(
                    errors.contains("paused") && !errors.contains("recover"),
                    "{errors}"
                );
                Ok(())
            });
        }
    }
}
