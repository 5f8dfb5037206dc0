//! Tests a lost majority that leaves two members connected to each other.

use super::*;

/// One sentinel restarts empty, and another dies before the first is a voter again. Two of the three still run.
fn fails_over_with_a_learner(kills_raft_leader: bool) -> Result<()> {
    running(
        Setup {
            has_volumes: false,
            ..PLAIN
        },
        |case| {
            let raft_leader = case.raft_leader()?;
            let [restarted, other] = [1, 2].map(|step| (raft_leader + step) % 3);
            case.apply(&Step::RestartSentinels(vec![restarted]))?;
            wait_for_every(Duration::from_millis(20), "it has the log", TIMEOUT, || {
                case.site.deployment.check_enabled_on(&[restarted], GROUP)
            })?;
            case.site.deployment.nodes[if kills_raft_leader { raft_leader } else { other }].discard();
            case.fail_over().map(drop)
        },
    )
}

mod needs_root {
    use super::*;

    #[test]
    fn a_follower_reports_that_its_raft_leader_has_no_majority() -> Result<()> {
        running(
            Setup {
                sentinels: 5,
                ..PLAIN
            },
            |case| {
                let raft_leader = case.raft_leader()?;
                let [follower, lost @ ..] = [1, 2, 3, 4].map(|step| (raft_leader + step) % 5);
                for sentinel in lost {
                    case.site.deployment.nodes[sentinel].discard();
                }
                let is_reported = || contains(&case.site.why(follower)?["obstacle"]["reason"], "no-majority");
                wait("the follower notices", is_reported)?;
                // The leader's heartbeats pause and resume every few seconds.
                holds_for("it does not forget", Duration::from_secs(8), is_reported)?;
                wait("it logs the remedy", || {
                    ensure!(case.site.deployment.nodes[follower].logged("no majority; not connected") > 0);
                    Ok(())
                })?;
                case.site.start_sentinels(&lost)?;
                case.await_ready()
            },
        )
    }

    /// A hung disk holds the promotion of a replacement in its joint configuration, in which one seat has two voters.
    #[test]
    fn a_seat_counts_once_when_a_replacement_returns_empty_during_its_promotion() -> Result<()> {
        running(
            Setup {
                has_volumes: false,
                ..APART
            },
            |case| {
                let raft_leader = case.raft_leader()?;
                let [replaced, second] = [1, 2].map(|step| (raft_leader + step) % 3);
                let has = |case: &Case, count: usize, role: fn(&str) -> bool| {
                    wait_for_every(
                        Duration::from_millis(10),
                        "the members have changed",
                        TIMEOUT,
                        || {
                            let members = case.site.deployment.nodes[raft_leader].members()?.members;
                            ensure!(
                                members.iter().filter(|member| role(&member.role)).count() == count,
                                "{members:?}"
                            );
                            Ok(())
                        },
                    )
                };
                case.apply(&Step::RestartSentinels(vec![replaced]))?;
                has(case, 1, |role| role == "learner")?;
                // The promotion begins only after that, so the disk must not hang sooner.
                wait_for_every(
                    Duration::from_millis(10),
                    "the learner's entry is committed",
                    TIMEOUT,
                    || {
                        let status = case.site.deployment.nodes[raft_leader]
                            .command(&["SENTINEL", "RAFT", "STATUS"])?
                            .pairs()?;
                        ensure!(status["committed"] == status["last-log"], "{status:?}");
                        Ok(())
                    },
                )?;
                case.site.disks.set_hung(second, true)?;
                has(case, 4, |role| role != "learner")?;
                case.site.deployment.nodes[second].discard();
                case.apply(&Step::RestartSentinels(vec![replaced]))?;
                // Without a password, it earns trust through a server that outlives the master.
                wait_for_every(Duration::from_millis(10), "it knows a replica", TIMEOUT, || {
                    let replicas =
                        case.site.deployment.nodes[replaced].command(&["SENTINEL", "REPLICAS", GROUP])?;
                    ensure!(!replicas.array()?.is_empty(), "none yet");
                    Ok(())
                })?;
                case.fail_over().map(drop)
            },
        )
    }

    /// The last two move before the first is a voter again, so three dead voters face three newcomers.
    #[test]
    fn sentinels_that_move_to_another_port_in_haste_recover() -> Result<()> {
        let setup = Setup {
            has_volumes: false,
            has_peer_lines: true,
            ..PLAIN
        };
        running(setup, |case| {
            let raft_leader = case.raft_leader()?;
            let [first, second] = [1, 2].map(|step| (raft_leader + step) % 3);
            case.site.set_sentinel_port(first, SENTINEL_PORT + 1)?;
            case.apply(&Step::RestartSentinels(vec![first]))?;
            wait_for_every(Duration::from_millis(20), "it has the log", TIMEOUT, || {
                case.site.deployment.check_enabled_on(&[first], GROUP)
            })?;
            for sentinel in [raft_leader, second] {
                case.site.set_sentinel_port(sentinel, SENTINEL_PORT + 1)?;
            }
            case.apply(&Step::RestartSentinels(vec![raft_leader, second]))?;
            case.await_ready()?;
            case.fail_over().map(drop)
        })
    }

    #[test]
    fn a_learner_and_the_raft_leader_fail_over() -> Result<()> {
        fails_over_with_a_learner(false)
    }

    #[test]
    fn a_learner_and_a_follower_fail_over() -> Result<()> {
        fails_over_with_a_learner(true)
    }
}
