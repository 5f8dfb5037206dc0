//! Runs some scenarios of `make parity`, the comparison with Redis Sentinel, on our sentinels and the system's Redis.

use integration::harness::cases::seed;
use integration::harness::sentinel::Program;
use integration::parity::{Outcome, SCENARIOS, Scenario, Setup, run, run_random};

fn scenario(name: &str) -> Scenario {
    let mut scenario = *SCENARIOS.iter().find(|scenario| scenario.name == name).unwrap();
    scenario.setup.server = None;
    scenario
}

fn recovers(scenario: Scenario) -> Outcome {
    let outcome = run(&scenario, &Program::from_environment().unwrap()).unwrap();
    assert!(outcome.is_healthy(), "{outcome:?}");
    outcome
}

#[test]
fn a_replica_that_restarts_as_a_master_from_its_aof_is_attached() {
    assert_eq!(recovers(scenario("replica restarts as a master")).lost, 0);
}

#[test]
fn a_backup_restored_on_all_servers_is_accepted() {
    assert_eq!(recovers(scenario("backup is restored everywhere")).lost, 0);
}

#[test]
fn the_manuals_procedure_restores_a_backup_on_the_master() {
    assert_eq!(recovers(scenario("backup is restored on the master")).lost, 0);
}

#[test]
fn a_master_may_import_from_an_outside_server() {
    recovers(scenario("import by replication"));
}

#[test]
fn replicas_at_maxclients_can_be_promoted() {
    recovers(scenario("replicas are at maxclients"));
}

#[test]
fn a_forced_failover_passes_an_unrelated_server() {
    recovers(scenario("unrelated server at the master"));
}

#[test]
fn a_master_stuck_in_a_failover_command_is_replaced() {
    assert_eq!(recovers(scenario("FAILOVER on the master is stuck")).lost, 0);
}

#[test]
fn a_master_over_maxmemory_is_demoted() {
    recovers(scenario("master over maxmemory hangs"));
}

#[test]
fn a_master_with_a_full_disk_is_replaced_with_default_timeouts() {
    assert_eq!(recovers(scenario("master's disk is full")).lost, 0);
}

#[test]
fn an_edited_monitor_line_moves_the_master_after_a_failover() {
    recovers(scenario("redeployed with another master"));
}

#[test]
fn a_reset_during_an_outage_keeps_the_replicas() {
    recovers(scenario("SENTINEL RESET during an outage"));
}

#[test]
fn random_operations_end_with_one_master() {
    let setup: Setup = scenario("master hangs").setup;
    let outcome = run_random(setup, &Program::from_environment().unwrap(), seed(), 4).unwrap();
    assert!(outcome.is_healthy(), "{outcome:?}");
}

mod needs_root {
    use super::*;

    #[test]
    fn host_names_may_swap_ips_under_running_sentinels() {
        assert_eq!(recovers(scenario("names swap IPs under the sentinels")).lost, 0);
    }

    #[test]
    fn host_names_may_swap_ips() {
        assert_eq!(recovers(scenario("names swap IPs while stopped")).lost, 0);
    }
}
