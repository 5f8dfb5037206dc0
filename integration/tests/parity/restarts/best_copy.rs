//! Tests that the right copy wins under the default settings. `REDIS_SERVER` selects the server.

use integration::harness::redis;
use integration::parity::mishaps::restarts::RunResult;
use integration::parity::mishaps::restarts::plan::Drain;

use super::*;

fn default_plan(persistence: Persistence, replicas: &[Replica], events: &[(i64, Event)]) -> Plan {
    let mut plan = plan(persistence, replicas, events);
    plan.setup.has_crash_detection = false;
    plan
}

/// Runs the plans side by side. Each must recover, keep every confirmed write that it can, and pass `check`.
pub(super) fn run_all(plans: &[Plan], check: impl Fn(&RunResult) -> bool + Sync) -> Result<()> {
    let program = Program::from_environment()?;
    let passes = |plan: &Plan| {
        let result = run(plan, &program)?;
        ensure!(
            result.confirmed > 0 && result.wrongly_lost() == 0 && result.trouble.is_none() && check(&result),
            "{plan}: {result}, master {}, in {}: {:?}",
            result.master,
            result.folder.display(),
            result.trouble
        );
        Ok(())
    };
    std::thread::scope(|scope| {
        let runs: Vec<_> = plans.iter().map(|plan| scope.spawn(|| passes(plan))).collect();
        runs.into_iter().try_for_each(|run| run.join().unwrap())
    })
}

fn keeps_the_master(result: &RunResult) -> bool {
    result.master == 0 && result.lost() == 0
}

mod needs_root {
    use super::*;

    #[test]
    fn a_master_whose_keys_were_drained_is_not_replaced_by_a_replica_that_has_them() -> Result<()> {
        let stale = Replica::Stopped {
            since_ms: 5_000,
            until_ms: 3_000,
        };
        let plans = [Drain::Deleted, Drain::Expired].map(|drain| Plan {
            drain: Some(drain),
            ..default_plan(
                Persistence::AofEverysec,
                &[stale, Replica::Current],
                &[(0, away(Exit::Stop, 0, 800))],
            )
        });
        run_all(&plans, keeps_the_master)
    }

    #[test]
    fn a_replica_replaces_a_master_that_returns_from_a_power_cut() -> Result<()> {
        let events = [(0, away(Exit::PowerCut, 0, 2_000))];
        let plan = default_plan(Persistence::AofEverysec, &[Replica::Current; 2], &events);
        run_all(&with_and_without_boot_role(plan), |result| result.master != 0)
    }

    #[test]
    fn a_master_whose_aof_is_whole_stays() -> Result<()> {
        let plans = [
            (Persistence::AofAlways, Exit::PowerCut),
            (Persistence::AofEverysec, Exit::Kill),
        ]
        .map(|(persistence, exit)| {
            default_plan(persistence, &[Replica::Current; 2], &[(0, away(exit, 0, 2_000))])
        });
        run_all(&plans, keeps_the_master)
    }

    #[test]
    fn replicas_without_a_sync_delay_do_not_all_copy_an_emptied_master() -> Result<()> {
        let plans = [1_000, 2_000].map(|for_ms| Plan {
            syncs_at_once: true,
            ..default_plan(
                Persistence::None,
                &[Replica::Current; 2],
                &[(0, away(Exit::Kill, 0, for_ms))],
            )
        });
        run_all(&plans, |result| result.keeps_writes_between(-2_000, -500))
    }

    #[test]
    fn a_higher_offset_beats_a_better_priority() -> Result<()> {
        let replicas = [Replica::JustBehind, Replica::Current];
        let plan = default_plan(
            Persistence::AofEverysec,
            &replicas,
            &[(0, away(Exit::PowerCut, 0, 9_000))],
        );
        run_all(&[plan], |result| result.master == 2)
    }

    #[test]
    fn a_master_that_restarts_from_an_unfinished_aof_is_not_copied() -> Result<()> {
        let events = [(0, Event::Failover), (2_500, away(Exit::Kill, 1, 800))];
        let plan = default_plan(
            Persistence::AofEverysec,
            &[Replica::Rewriting, Replica::Current],
            &events,
        );
        run_all(&[plan], |result| result.keeps_writes_between(-8_000, 2_000))
    }

    /// The child that rewrites its AOF keeps the sentinels' connections open.
    #[test]
    fn the_restart_of_a_master_that_was_promoted_during_a_fork_is_noticed() -> Result<()> {
        let events = [(0, Event::Failover), (2_500, away(Exit::Kill, 1, 200))];
        let plan = Plan {
            down_after_ms: Some(30_000),
            ..default_plan(
                Persistence::AofEverysec,
                &[Replica::Rewriting, Replica::Current],
                &events,
            )
        };
        run_all(&[plan], |result| result.keeps_writes_between(-8_000, 2_000))
    }

    #[test]
    fn an_emptied_master_takes_no_writes_that_a_returning_replica_would_discard() -> Result<()> {
        let emptied = Event::Outage(Outage {
            server: 0,
            exit: Exit::Stop,
            scope: Scope::Server,
            for_ms: 200,
            returns_empty: true,
        });
        let plans = [
            (Persistence::AofEverysec, Exit::Kill),
            (Persistence::None, Exit::Stall),
            // This replica first saves as it stops.
            (Persistence::Snapshots, Exit::Stop),
        ]
        .map(|(persistence, exit)| {
            let events = [(0, away(exit, 1, 9_000)), (100, emptied)];
            default_plan(persistence, &[Replica::Current], &events)
        });
        run_all(&plans, |result| {
            result.keeps_writes_between(-2_000, -500) && !result.has_writes_between(4_000, 8_000)
        })
    }

    /// On Redis 6.2, the full sync of the first plan leaves the master an old snapshot.
    #[test]
    fn a_restarted_master_waits_for_a_replica_that_outlived_it() -> Result<()> {
        let plans = [
            (Persistence::Snapshots, Replica::Rewriting, Exit::Kill, 1_000),
            (Persistence::AofEverysec, Replica::Current, Exit::PowerCut, 3_000),
        ]
        .map(|(persistence, replica, exit, after_ms)| {
            let events = [
                (0, away(exit, 0, after_ms + 500)),
                (after_ms, away(Exit::Stop, 1, 6_000)),
            ];
            Plan {
                syncs_at_once: true,
                down_after_ms: Some(30_000),
                ..default_plan(persistence, &[replica], &events)
            }
        });
        run_all(&plans, |result| {
            result.master == 1 && result.keeps_writes_between(-1_000, -100)
        })
    }

    /// The replica stops too soon for a probe to see it outlive the master, whose snapshot is from the full sync on Redis 6.2.
    #[test]
    fn a_replica_that_stops_as_the_master_loses_power_replaces_it() -> Result<()> {
        // Later versions sync late and without a file, so a full sync would add only a race.
        let replica = match redis::is_redis_6(&redis::program()?)? {
            true => Replica::Rewriting,
            false => Replica::Current,
        };
        let plans = [20, 70].map(|after_ms| {
            let events = [
                (0, away(Exit::PowerCut, 0, 9_000)),
                (after_ms, away(Exit::Stop, 1, 1_500)),
            ];
            default_plan(Persistence::Snapshots, &[replica], &events)
        });
        run_all(&plans, |result| result.keeps_writes_between(-1_000, -200))
    }

    /// The master's snapshot is from its clean stop. The replica stops just before the crash, or long before it.
    #[test]
    fn a_master_that_restarts_from_an_old_snapshot_waits_for_a_stopped_replica() -> Result<()> {
        let plans = [0, 15_000].map(|earlier_ms| {
            let events = [
                (0, away(Exit::Stop, 0, 500)),
                (21_000 - earlier_ms, away(Exit::Stop, 1, earlier_ms + 9_000)),
                (earlier_ms + 50, away(Exit::Kill, 0, 1_000)),
            ];
            default_plan(Persistence::Snapshots, &[Replica::Current], &events)
        });
        // Redis 6.2 loads no offset, so its master stays, unless the replica was seen to outlive it.
        let has_offsets = !redis::is_redis_6(&redis::program()?)?;
        run_all(&plans, |result| match has_offsets {
            true => result.master == 1 && !result.has_writes_between(24_000, 29_000),
            false => result.master == 0 || result.keeps_writes_between(3_000, 20_000),
        })
    }

    /// Only the replica with priority 0 has what the master took between its restarts.
    #[test]
    fn a_replica_on_a_discarded_branch_is_copied() -> Result<()> {
        let mut emptied = away(Exit::Kill, 0, 9_000);
        if let Event::Outage(outage) = &mut emptied {
            outage.returns_empty = true;
        }
        let events = [
            (0, away(Exit::Kill, 0, 2_000)),
            (110, away(Exit::Kill, 1, 23_000)),
            (12_000, emptied),
        ];
        let mut plan = default_plan(Persistence::AofAlways, &[Replica::Current; 2], &events);
        plan.priorities[2] = 0;
        let gives_snapshots = !redis::is_redis_6(&redis::program()?)?;
        run_all(&[plan], |result| {
            let outcomes = &result.set_aside;
            if !gives_snapshots {
                return outcomes.keys().any(|name| name.ends_with("(old-server)"));
            }
            outcomes.get("In a copy") > Some(&20)
                && outcomes.iter().all(|(name, count)| {
                    // The emptied master's few writes get no snapshot while the other replica gives one.
                    let gave_way =
                        name.ends_with("(only-replica)") && Some(count) < outcomes.get("In a copy");
                    gave_way || !name.starts_with("Overwritten")
                })
        })
    }

    #[test]
    fn a_replica_that_restarts_empty_does_not_replace_a_stalled_master() -> Result<()> {
        let events = [
            (0, away(Exit::Stall, 0, 9_000)),
            (1_000, away(Exit::Kill, 1, 200)),
        ];
        let plan = default_plan(Persistence::None, &[Replica::Current], &events);
        run_all(&[plan], keeps_the_master)
    }

    /// It is away for less than the step of 10 s, so its uptime seems to overlap its predecessor's.
    #[test]
    fn a_replaced_master_whose_clock_is_stepped_is_demoted() -> Result<()> {
        let plan = Plan {
            steps_clocks: true,
            ..default_plan(
                Persistence::AofEverysec,
                &[Replica::Current; 2],
                &[(0, away(Exit::Kill, 0, 7_000))],
            )
        };
        run_all(&[plan], |result| result.master != 0)
    }
}
