use std::sync::Arc;

use sentinel_proto::types::{MasterName, WallTime};

use super::*;
use crate::fixture::{at, name, options, three_nodes};

fn good(port: u16) -> Surveyed {
    let config = [
        ("save", "3600 1"),
        ("appendonly", "no"),
        ("repl-backlog-size", "1048576"),
        ("requirepass", ""),
        ("masterauth", ""),
        ("min-replicas-to-write", "0"),
        ("min-replicas-max-lag", "10"),
        ("replica-read-only", "yes"),
        ("replica-priority", "100"),
        ("maxmemory", "0"),
        ("repl-ping-replica-period", "10"),
    ];
    Surveyed {
        config: config
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
        version: "7.0.15".to_owned(),
        received_per_s: 100,
        ..Surveyed::new(at(port), Access::Open)
    }
}

struct World {
    state: State,
    servers: Vec<Surveyed>,
}

impl World {
    fn set(&mut self, server: usize, option: &str, value: &str) {
        self.servers[server]
            .config
            .insert(option.to_owned(), value.to_owned());
    }

    fn group(&mut self) -> &mut Group {
        Arc::make_mut(self.state.groups.get_mut(&name()).unwrap())
    }
}

fn found(change: impl FnOnce(&mut World)) -> Vec<&'static str> {
    let mut world = World {
        state: three_nodes(options()),
        servers: vec![good(6379), good(6380), good(6381)],
    };
    change(&mut world);
    let group = world.state.groups.get(&name()).unwrap();
    let findings = preflight(&world.state, group, &world.servers, &[], WallTime(1));
    for finding in &findings {
        assert!(
            !finding.remedy.is_empty() && !finding.what.is_empty(),
            "{finding:?}"
        );
        assert!(!format!("{finding:?}").contains("s3cret"), "{finding:?}");
    }
    findings.iter().map(|finding| finding.code).collect()
}

#[test]
fn a_good_deployment_has_no_finding() {
    assert_eq!(found(|_| {}), [""; 0]);
}

/// A fault, and the code of the expected finding.
type Fault = (fn(&mut World), &'static str);

#[test]
fn each_fault_is_found_and_nothing_else() {
    let faults: [Fault; 20] = [
        (
            |w| w.servers[1].access = Access::Denied("WRONGPASS".to_owned()),
            "credentials",
        ),
        (
            |w| w.servers[1].access = Access::Failed("refused".to_owned()),
            "unreachable",
        ),
        (
            |w| w.servers[1].refused = vec![("CONFIG REWRITE".to_owned(), "NOPERM no".to_owned())],
            "no-right",
        ),
        (
            |w| w.servers[1].refused = vec![("SLAVEOF".to_owned(), "ERR unknown command".to_owned())],
            "renamed-command",
        ),
        (|w| w.servers[2].has_config_file = false, "no-config-file"),
        (|w| w.set(0, "save", ""), "keeps-nothing"),
        (|w| w.set(1, "repl-backlog-size", "5999"), "small-backlog"),
        (
            |w| {
                w.set(0, "requirepass", "s3cret");
                w.set(2, "masterauth", "s3cret");
            },
            "no-masterauth",
        ),
        (|w| w.set(1, "min-replicas-to-write", "2"), "min-replicas"),
        (|w| w.set(1, "replica-read-only", "no"), "writable-replica"),
        (|w| w.set(1, "repl-timeout", "5"), "repl-timeout"),
        (|w| w.servers[1].clock_skew_ms = -60_000, "clock"),
        (|w| w.set(1, "maxmemory", "1000"), "less-memory"),
        (
            |w| (1..3).for_each(|server| w.set(server, "replica-priority", "0")),
            "no-candidate",
        ),
        (|w| w.group().options.odown_quorum = 4, "quorum"),
        (
            |w| w.group().options.failover_timeout_ms = 500,
            "failover-timeout",
        ),
        (|w| w.servers[1].version = "6.2.1".to_owned(), "versions"),
        (
            |w| {
                let mut other = w.group().clone();
                other.name = MasterName::new("old").unwrap();
                w.state.groups.insert(other.name.clone(), Arc::new(other));
            },
            "two-names",
        ),
        (
            |w| {
                for member in w.state.members.values_mut().take(2) {
                    member.address = HostPort::new("10.0.0.1", member.address.port);
                }
            },
            "sentinels-on-one-host",
        ),
        (
            |w| w.group().address = HostPort::new("10.0.0.1", 6379),
            "loopback-address",
        ),
    ];
    for (fault, code) in faults {
        assert_eq!(found(fault), [code]);
    }
}

#[test]
fn too_few_servers_and_machines_are_found() {
    let alone = found(|world| {
        world.group().replicas.clear();
        world.servers.truncate(1);
    });
    assert_eq!(alone, ["no-replica"]);
    let one_host = found(|world| {
        let on = |port| HostPort::new("10.0.0.1", port);
        let group = world.group();
        group.address = on(6379);
        let replicas = std::mem::take(&mut group.replicas);
        group.replicas = replicas
            .into_iter()
            .map(|(address, known)| (on(address.port), known))
            .collect();
    });
    assert_eq!(one_host, ["data-on-one-host"]);
}

#[test]
fn a_sentinel_beside_the_master_is_a_fault_only_where_it_is_needed() {
    for (odown_quorum, is_fault) in [(2, false), (3, true)] {
        let found = found(|world| {
            world.group().address = HostPort::new("10.0.0.1", 6379);
            world.group().options.odown_quorum = odown_quorum;
            world.state.members.values_mut().next().unwrap().address = HostPort::new("10.0.0.1", 26379);
        });
        assert_eq!(found.contains(&"sentinels-beside-master"), is_fault, "{found:?}");
    }
}

#[test]
fn neither_reads_nor_full_copies_count_as_writes() {
    for (input, output, replicas, expected) in [(900, 20, 2, 10), (10, 9_000, 2, 10), (10, 0, 0, 10)] {
        let info = format!(
            "instantaneous_input_kbps:{input}.00\r\ninstantaneous_output_repl_kbps:{output}.00\r\n\
             connected_slaves:{replicas}\r\n"
        );
        assert_eq!(received_per_s(&info), expected * 1_024, "{info}");
    }
    assert_eq!(
        received_per_s("a:1\r\ninstantaneous_input_kbps:12.34\r\n"),
        12 * 1_024
    );
    assert_eq!(received_per_s(""), 0);
}

#[test]
fn an_early_failover_is_advised_against_only_with_appendfsync_always() {
    let with = |crash_down_after_ms, fsync| {
        found(|world| {
            world.group().options.crash_down_after_ms = crash_down_after_ms;
            world.set(0, "appendonly", "yes");
            world.set(0, "appendfsync", fsync);
        })
    };
    assert_eq!(with(100, "always"), ["early-failover"]);
    assert_eq!(with(100, "everysec"), [""; 0]);
    assert_eq!(with(0, "always"), [""; 0]);
}
