use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::peer::{LOG_VERSION, MasterStatement};
use sentinel_proto::types::{MasterName, NodeId, WallTime};

use super::*;
use crate::commit::{Command, GroupOptions, State, apply};
use crate::model::history::Record;

const CLUSTER: u64 = 7;

fn at(port: u16) -> HostPort {
    HostPort::new("10.0.0.1", port)
}

/// A group whose stored master, at port 1, is dead. Its replicas are at ports 2 and 3.
struct Case {
    group: Group,
    peers: Vec<Arc<Statement>>,
    /// Each running server's run ID, and the master that it is linked to.
    servers: BTreeMap<HostPort, (&'static str, Option<HostPort>)>,
}

impl Case {
    fn new() -> Self {
        let (mut state, master) = (State::default(), MasterName::new("m").unwrap());
        let options = GroupOptions::with_quorum(2);
        apply(
            &mut state,
            1,
            &Command::Monitor {
                master: master.clone(),
                address: at(1),
                options,
                at: WallTime(0),
            },
        );
        let mut group = Group::clone(&state.groups[&master]);
        for port in [2, 3] {
            group
                .replicas
                .insert(at(port), KnownReplica { since: WallTime(0) });
            let record = Record {
                in_sync: true,
                run_id: "first".into(),
                position: None,
                keys: 1,
                persists: false,
                has_aof: false,
                was_master: false,
                config_file: "".into(),
                executable: "".into(),
                seen: WallTime(0),
            };
            Arc::make_mut(&mut group.lineage).servers.insert(at(port), record);
        }
        let servers = [(at(2), ("first", None)), (at(3), ("first", Some(at(2))))].into();
        Self {
            group,
            peers: Vec::new(),
            servers,
        }
    }

    fn hear(&mut self, cluster_id: u64, enabled: bool, port: u16, config_epoch: u64) {
        let named = MasterStatement {
            monitored: true,
            enabled,
            address: at(port),
            config_epoch,
            replicas: BTreeSet::new(),
            is_master: true,
            hears_own_hellos: true,
            hears_other_cluster: false,
            hears_other_sentinels: false,
            knows_unjoined: false,
            redis_sentinels: BTreeMap::new(),
        };
        self.peers = vec![Arc::new(Statement {
            version: LOG_VERSION,
            myid: sentinel_proto::SentinelId::new("a".repeat(40)).unwrap(),
            raft_id: NodeId(1),
            cluster_id,
            rank: cluster_id,
            former_memberships: Vec::new(),
            monitors_all: true,
            masters: [(self.group.name.clone(), named)].into(),
            cluster: None,
            expected_keys: None,
            config_applied: true,
            vouched_keys: BTreeMap::new(),
        })];
    }

    fn served(&self, may_infer: bool, current: Option<&LateAddress>) -> Option<LateAddress> {
        let sources = Sources {
            peers: &self.peers,
            cluster_id: CLUSTER,
            may_infer,
            hostnames: &Hostnames::default(),
        };
        sources.late_address(&self.group, current, |server| {
            self.servers
                .get(server)
                .map(|(run_id, follows)| ServerObservation {
                    answered_probe: None,
                    is_up: true,
                    role: Some(if follows.is_some() {
                        ReportedRole::Replica
                    } else {
                        ReportedRole::Master
                    }),
                    follows: follows.as_ref(),
                    is_linked: follows.is_some(),
                    run_id,
                })
        })
    }
}

#[test]
fn a_peer_is_believed_only_about_a_known_master_in_a_higher_epoch() {
    let mut case = Case::new();
    case.servers.insert(at(9), ("other", None));
    for (enabled, port, config_epoch, is_served) in [
        (true, 2, 1, true),
        (false, 2, 1, false),
        (true, 2, 0, false),
        (true, 3, 1, false),
        (true, 9, 1, false),
    ] {
        case.hear(CLUSTER, enabled, port, config_epoch);
        let wanted = is_served.then(|| LateAddress {
            address: at(port),
            config_epoch,
            is_inferred: false,
        });
        assert_eq!(
            case.served(false, None),
            wanted,
            "{enabled} {port} {config_epoch}"
        );
    }
}

#[test]
fn under_sync_only_the_own_cluster_names_the_master() {
    let mut case = Case::new();
    case.group.options.is_sync = true;
    case.hear(CLUSTER + 1, true, 2, 1);
    assert_eq!(case.served(true, None), None);
    case.hear(CLUSTER, true, 2, 1);
    assert_eq!(case.served(true, None).map(|late| late.address), Some(at(2)));
}

#[test]
fn only_a_single_promoted_replica_with_a_replica_of_its_own_is_inferred() {
    let inferred = LateAddress {
        address: at(2),
        config_epoch: 0,
        is_inferred: true,
    };
    assert_eq!(Case::new().served(true, None), Some(inferred));
    assert_eq!(Case::new().served(false, None), None);
    for (port, server) in [
        (2, ("restarted", None)),
        (3, ("first", None)),
        (3, ("first", Some(at(1)))),
    ] {
        let mut case = Case::new();
        case.servers.insert(at(port), server.clone());
        assert_eq!(case.served(true, None), None, "{port} {server:?}");
    }
}

#[test]
fn a_late_address_outlasts_its_server_but_not_the_stored_masters_return() {
    let mut case = Case::new();
    let current = case.served(true, None);
    case.servers.clear();
    assert_eq!(case.served(true, current.as_ref()), current);
    case.servers.insert(at(1), ("first", None));
    assert_eq!(case.served(true, current.as_ref()), None);
}
