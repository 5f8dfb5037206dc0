//! Tests that restarts keep the best copy of the data. In each plan, Redis Sentinel keeps that copy and needs no operator.

use anyhow::{Result, ensure};
use integration::harness::sentinel::Program;
use integration::parity::IN_FLIGHT;
use integration::parity::mishaps::plan::Setup;
use integration::parity::mishaps::restarts::plan::{
    Event, Exit, Outage, Persistence, Plan, Replica, Scope, away,
};
use integration::parity::mishaps::restarts::{compare, run};

mod best_copy;

/// A plan with the sample file's timeout, and with crash detection.
fn plan(persistence: Persistence, replicas: &[Replica], events: &[(i64, Event)]) -> Plan {
    Plan {
        setup: Setup {
            sentinels: 3,
            is_apart: false,
            has_passwords: false,
            has_names: false,
            has_peer_lines: false,
            has_volumes: false,
            has_crash_detection: true,
        },
        down_after_ms: None,
        has_boot_role: false,
        persistence,
        syncs_at_once: false,
        has_redis_6: false,
        steps_clocks: false,
        drain: None,
        priorities: [100, 101, 102],
        replicas: replicas.into(),
        events: events.into(),
    }
}

fn outage(exit: Exit, server: usize, for_ms: i64) -> Outage {
    Outage {
        server,
        exit,
        scope: Scope::Server,
        for_ms,
        returns_empty: false,
    }
}

/// Runs the plans side by side.
fn keep_everything(plans: &[Plan]) -> Result<()> {
    let program = Program::from_environment()?;
    let keeps_everything = |plan: &Plan| {
        let result = run(plan, &program)?;
        ensure!(
            result.lost() <= IN_FLIGHT && result.trouble.is_none(),
            "{plan}: {result} in {}: {:?}",
            result.folder.display(),
            result.trouble
        );
        Ok(())
    };
    std::thread::scope(|scope| {
        let runs: Vec<_> = plans
            .iter()
            .map(|plan| scope.spawn(|| keeps_everything(plan)))
            .collect();
        runs.into_iter().try_for_each(|run| run.join().unwrap())
    })
}

fn with_and_without_boot_role(plan: Plan) -> [Plan; 2] {
    [true, false].map(|has_boot_role| Plan {
        has_boot_role,
        ..plan.clone()
    })
}

/// Server 2 is out of date, and returns before the master. Server 1 is the first choice, and goes away during the failover.
fn first_choice_fails(exits: [Exit; 2], after_ms: i64) -> Plan {
    let stale = Replica::Stopped {
        since_ms: 5_000,
        until_ms: 500,
    };
    let events = [
        (0, away(exits[0], 0, 2_000)),
        (after_ms, away(exits[1], 1, 8_000)),
    ];
    plan(Persistence::AofEverysec, &[Replica::Current, stale], &events)
}

mod needs_root {
    use super::*;

    #[test]
    fn a_replica_that_redis_sentinel_refuses_does_not_overwrite_a_stalled_master() -> Result<()> {
        keep_everything(&[plan(
            Persistence::None,
            &[Replica::Unlinked],
            &[(0, away(Exit::Stall, 0, 9_000))],
        )])
    }

    /// Redis notices `SIGTERM` within 100 ms, so only some of these runs hit the failover.
    #[test]
    fn a_stale_replica_is_no_substitute_for_one_that_stops() -> Result<()> {
        keep_everything(&[20, 60, 100].map(|after_ms| first_choice_fails([Exit::Stop; 2], after_ms)))
    }

    /// The stalled replica has just reported, so it is chosen, and its promotion gets no reply.
    #[test]
    fn a_stale_replica_is_no_substitute_for_one_that_stalls() -> Result<()> {
        keep_everything(&with_and_without_boot_role(first_choice_fails(
            [Exit::Kill, Exit::Stall],
            60,
        )))
    }

    #[test]
    fn replicas_on_a_slow_link_do_not_replace_a_master_that_restarts() -> Result<()> {
        let events = [(0, away(Exit::Kill, 0, 2_000))];
        keep_everything(&with_and_without_boot_role(plan(
            Persistence::AofAlways,
            &[Replica::Behind; 2],
            &events,
        )))
    }

    #[test]
    fn a_retried_crashing_request_leaves_a_copy() -> Result<()> {
        let request = Event::CrashingRequest {
            retry_ms: 1_500,
            restart_ms: 10_000,
        };
        let plans = [1, 2].map(|replicas| {
            plan(
                Persistence::None,
                &vec![Replica::Current; replicas],
                &[(0, request)],
            )
        });
        // The retry can crash the new master before any replica has its first writes.
        best_copy::run_all(&plans, |result| result.keeps_writes_between(-2_000, -200))
    }

    #[test]
    fn hosts_that_boot_after_an_automatic_recovery_do_not_bring_back_the_old_master() -> Result<()> {
        keep_everything(&[2_000, 3_500, 5_000].map(|boot_ms| {
            let power_cut = |server| {
                let scope = Scope::Host {
                    boot_ms,
                    is_replaced: true,
                };
                (
                    0,
                    Event::Outage(Outage {
                        scope,
                        ..outage(Exit::Kill, server, 35_000)
                    }),
                )
            };
            let mut plan = plan(
                Persistence::AofEverysec,
                &[Replica::Current; 2],
                &[power_cut(0), power_cut(1)],
            );
            (plan.down_after_ms, plan.setup.has_crash_detection) = (Some(3_000), false);
            plan
        }))
    }

    /// The master loses its files. Only the stopped replica has the writes that followed the other's last link.
    #[test]
    fn a_replica_that_restarts_from_its_aof_beats_one_that_fell_behind_earlier() -> Result<()> {
        let stopped = Replica::Stopped {
            since_ms: 2_000,
            until_ms: 1_000,
        };
        let loss = Outage {
            returns_empty: true,
            ..outage(Exit::Kill, 0, 9_000)
        };
        let plan = plan(
            Persistence::AofAlways,
            &[stopped, Replica::Syncing],
            &[(0, Event::Outage(loss))],
        );
        let result = run(&plan, &Program::from_environment()?)?;
        ensure!(
            result.keeps_writes_between(-7_000, -4_000) && result.trouble.is_none(),
            "{result}"
        );
        Ok(())
    }

    mod needs_redis_sentinel {
        use super::*;

        #[test]
        fn seed_1_keeps_what_redis_sentinel_keeps() -> Result<()> {
            let plan = Plan {
                has_redis_6: false,
                ..Plan::draw(1)
            };
            let comparison = compare(&plan, &Program::from_environment()?)?;
            ensure!(
                comparison.is_acceptable(),
                "{plan}: {comparison}{}",
                comparison.details()
            );
            Ok(())
        }
    }
}
