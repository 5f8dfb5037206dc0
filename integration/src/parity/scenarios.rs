//! Lists the scenarios of `make parity`. Each pairs an operation with a server version and a configuration.

use super::operations::{self as op, Operation};
use super::topology::{Persistence as P, Setup};
use super::upkeep;

use crate::harness::conditions::Conditions;

use super::sidecars::{self, Chart, Scripts};

/// One row of the table.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    /// What happens.
    pub name: &'static str,
    /// What it runs on.
    pub setup: Setup,
    /// The data rule (see `docs/DATA.md`) that intentionally differs from Redis Sentinel here.
    pub rule: Option<u8>,
    /// A planned failover, which pauses writes where Redis Sentinel would risk them.
    pub is_planned: bool,
    /// The master dies together with a majority of the sentinels, so writes wait until that majority returns or is recovered.
    pub awaits_recovery: bool,
    pub(super) operation: Operation,
}

const fn row(name: &'static str, operation: Operation, server: &'static str, persistence: P) -> Scenario {
    let setup = Setup {
        server: Some(server),
        persistence,
        has_names: false,
        down_after_ms: Some(2_000),
        has_crash_detection: false,
        conditions: Conditions::NONE,
        chart: None,
    };
    Scenario {
        name,
        setup,
        rule: None,
        is_planned: false,
        awaits_recovery: false,
        operation,
    }
}

impl Scenario {
    const fn names(mut self) -> Self {
        self.setup.has_names = true;
        self
    }

    const fn defaults(mut self) -> Self {
        self.setup.down_after_ms = None;
        self
    }

    const fn chart(mut self, scripts: Scripts, has_sentinel_volume: bool) -> Self {
        self.setup.chart = Some(Chart {
            scripts,
            has_sentinel_volume,
        });
        self.setup.has_names = matches!(scripts, Scripts::Bitnami);
        self
    }

    const fn down_after(mut self, ms: u64) -> Self {
        self.setup.down_after_ms = Some(ms);
        self
    }

    const fn recovers(mut self) -> Self {
        self.awaits_recovery = true;
        self
    }

    const fn planned(mut self) -> Self {
        self.is_planned = true;
        self
    }

    const fn rule(mut self, number: u8) -> Self {
        self.rule = Some(number);
        self
    }
}

/// All scenarios.
#[rustfmt::skip]
pub const SCENARIOS: &[Scenario] = &[
    row("master crashes", op::crash_master, "redis-8", P::Rdb).defaults(),
    row("master crashes", op::crash_master, "redis-6.2", P::None).names(),
    row("master and Raft leader crash", op::crash_master_and_raft_leader, "redis-7.0", P::Rdb),
    row("master hangs", op::hang_master, "valkey-9", P::Aof),
    row("master restarts", op::restart_master, "redis-6.2", P::Rdb),
    row("master restarts", op::restart_master, "redis-8", P::Aof),
    row("master restarts", op::restart_master, "valkey-9", P::Aof).names(),
    row("master restarts", op::restart_master, "redis-7.0", P::Rdb).defaults(),
    row("master restarts empty", op::restart_master, "redis-7.0", P::None).rule(1),
    row("master restarts stale", op::restart_master_stale, "redis-8", P::Rdb).defaults().rule(1),
    row("master loses its volume", op::replace_master_volume, "valkey-9", P::Aof).rule(1),
    row("replica loses its volume", op::replace_replica_volume, "redis-8", P::Rdb).names(),
    row("replica restarts as a master", op::restart_replica_as_master, "redis-7.0", P::Aof),
    row("replica restarts as a master", op::restart_replica_as_master, "redis-6.2", P::Rdb),
    row("replica restarts as a master", op::restart_replica_as_master, "valkey-9", P::None).defaults(),
    row("old master is in a crash loop", op::crash_loop, "redis-8", P::Rdb),
    row("master is upgraded to Valkey", op::upgrade_master_to_valkey, "redis-7.0", P::Aof),
    row("rolling restart", op::rolling_restart, "valkey-9", P::None).names(),
    row("rolling upgrade to Redis 8", op::rolling_upgrade, "redis-6.2", P::Rdb),
    row("playbook names the former master", op::rerun_playbook, "redis-7.0", P::Aof),
    row("playbook names the former master", op::rerun_playbook, "redis-8", P::Rdb),
    row("SENTINEL FAILOVER", op::sentinel_failover, "redis-8", P::Aof).planned(),
    row("SENTINEL FAILOVER while both replicas stall", op::failover_while_replicas_stall, "valkey-9", P::Rdb).defaults().planned(),
    row("SENTINEL FAILOVER while the master stalls", op::failover_while_master_stalls, "redis-7.0", P::Rdb).defaults().planned(),
    row("FAILOVER on the master", op::server_failover, "valkey-9", P::Rdb),
    row("FAILOVER on the master is stuck", op::stuck_server_failover, "redis-7.0", P::Rdb),
    row("switchover with REPLICAOF", op::manual_switchover, "redis-6.2", P::Aof),
    row("accidental promotion", op::accidental_promotion, "redis-8", P::None),
    row("manual promotion with writes", op::promotion_with_writes, "valkey-9", P::Rdb).rule(4),
    row("chained replica", op::chain_replicas, "redis-7.0", P::None),
    row("SENTINEL RESET", op::reset_sentinels, "valkey-9", P::Rdb),
    row("SENTINEL RESET during an outage", op::reset_during_outage, "redis-8", P::Rdb),
    row("sentinels restart", op::restart_sentinels, "redis-6.2", P::Aof),
    row("everything restarts", op::restart_everything, "redis-8", P::None),
    row("everything restarts", op::restart_everything, "valkey-9", P::Aof),
    row("names swap IPs while stopped", op::swap_ips, "redis-7.0", P::Rdb).names(),
    row("names swap IPs under the sentinels", op::swap_ips_under_sentinels, "redis-8", P::Aof).names(),
    row("redeployed with another master", op::redeploy_with_another_master, "redis-7.0", P::Aof),
    row("power loss, stale replica first", op::power_loss, "redis-8", P::Rdb).rule(2),
    row("master and one replica crash", op::lose_master_and_replica, "redis-6.2", P::Aof),
    row("backup is restored everywhere", op::restore_everywhere, "redis-7.0", P::Rdb),
    row("backup is restored on the master", op::restore_on_master, "redis-8", P::Rdb),
    row("import by replication", op::import_by_replication, "redis-8", P::Rdb),
    row("unrelated server at the master", op::unrelated_server_at_master, "redis-7.0", P::Rdb).rule(5),
    row("master's disk is full", op::fill_master_disk, "valkey-9", P::Rdb).defaults(),
    row("master over maxmemory hangs", op::hang_full_master, "redis-7.0", P::None),
    row("sentinels are replaced, new ones first", upkeep::replace_starting_first, "redis-8", P::Rdb),
    row("sentinels are replaced, with RESET", upkeep::replace_stopping_first, "valkey-9", P::Rdb),
    row("sentinels move to new IPs", upkeep::move_to_new_ips, "redis-7.0", P::Rdb),
    row("sentinels swap IPs", upkeep::swap_ips, "redis-6.2", P::Rdb),
    row("five sentinels become three", upkeep::scale_down, "redis-8", P::Rdb),
    row("a sentinel is rolled back", upkeep::restore_snapshot, "redis-7.0", P::Rdb),
    row("a sentinel's volume is damaged", upkeep::damage_volume, "valkey-9", P::Rdb),
    row("two sentinels are lost for good", upkeep::lose_majority, "redis-8", P::Rdb),
    row("sentinels are provisioned by a script", upkeep::provision, "redis-7.0", P::Rdb),
    row("replicas are at maxclients", op::crash_at_maxclients, "redis-7.0", P::None),
    row("endless script that has written", op::run_endless_script, "redis-8", P::Rdb).down_after(10_000),
    row("sidecars: two pods crash", sidecars::crash_master_and_replica, "redis-8", P::None).chart(Scripts::RedisHa, false).recovers(),
    row("sidecars: two pods crash, stale-reads yes", sidecars::crash_with_stale_reads, "redis-7.0", P::None).chart(Scripts::RedisHa, false).recovers(),
    row("sidecars: two pods restart with their files", sidecars::crash_master_and_replica, "redis-8", P::Aof).chart(Scripts::Bitnami, true),
    row("sidecars: both replicas are evicted", sidecars::evict_replicas, "valkey-9", P::Aof).chart(Scripts::Bitnami, false),
    row("sidecars: rolling update, 5 s per pod", sidecars::rolling_update::<5>, "redis-8", P::Aof).chart(Scripts::Bitnami, false),
    row("sidecars: rolling update, 15 s per pod", sidecars::rolling_update::<15>, "redis-8", P::Aof).chart(Scripts::Bitnami, false),
    row("sidecars: rolling update, 25 s per pod", sidecars::rolling_update::<25>, "redis-8", P::Aof).chart(Scripts::Bitnami, false),
    row("sidecars: rolling update", sidecars::rolling_update::<5>, "redis-7.0", P::None).chart(Scripts::RedisHa, false),
    row("sidecars: all restart after a failover", sidecars::restart_all_after_failover, "redis-8", P::Aof).chart(Scripts::Bitnami, true).recovers(),
    row("sidecars: scaled to zero after a failover", sidecars::stop_all_after_failover, "redis-8", P::Aof).chart(Scripts::RedisHa, true).recovers(),
];
