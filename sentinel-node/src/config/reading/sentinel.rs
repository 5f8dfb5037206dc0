//! Applies `sentinel` lines in three passes, so that they may come in any order: global settings, `monitor` lines, then the rest.
//!
//! References: sentinel.c `sentinelHandleConfiguration`, `queueSentinelConfig`, `loadSentinelConfigFromQueue`.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use sentinel_core::commit::Fence;
use sentinel_core::commit::limits::MAX_GROUPS;
use sentinel_core::commit::options::{QUORUM, ValueKind, option_named};
use sentinel_core::commit::{GroupOptions, OptionChange};
use sentinel_proto::{HostPort, MasterName, SentinelId};

use crate::config::values::kind::memory;
use crate::config::values::learned::{self, Learned, address, parse_epoch};
use crate::config::values::lines::{ConfigError, Includes, Line, lenient_number};
use crate::config::values::types::{Config, MasterConfig, SetAsideLimits, StaleReads};

const UNRECOGNIZED: &str = "Unrecognized sentinel configuration statement.";
const NO_SUCH_MASTER: &str = "No such master with specified name.";

const MAX_PEERS: usize = 256;
/// The lower limit is the default. The upper one keeps the loss of a Raft leader from delaying a failover for long.
const ELECTION_TIMEOUT_MS: std::ops::RangeInclusive<u64> = 800..=10_000;

pub(super) const GLOBALS: [&str; 25] = [
    "announce-ip",
    "announce-port",
    "deny-scripts-reconfig",
    "sentinel-user",
    "sentinel-pass",
    "current-epoch",
    "myid",
    "resolve-hostnames",
    "announce-hostnames",
    "peer",
    "stale-reads",
    "rewrite-config",
    "auto-recover",
    "election-timeout",
    "set-aside-max-size",
    "set-aside-max-count",
    "set-aside-max-age",
    "set-aside-timeout",
    "replay-switch",
    "alone",
    "accept-moved-data",
    "state-config-file",
    "outside-port",
    "outside-address",
    "tls-verify-hostnames",
];
/// The statements about a master that set none of its options.
pub(super) const PER_MASTER: [&str; 5] = [
    "config-epoch",
    "leader-epoch",
    "known-replica",
    "known-slave",
    "known-sentinel",
];

/// The index of each master in [`Config::masters`].
type MasterIndexes = BTreeMap<MasterName, usize>;

pub(in crate::config) fn apply_all(
    config: &mut Config,
    queued: &[Line],
    disk: &dyn Includes,
) -> Result<(), ConfigError> {
    let round = |line: &Line| match subcommand(line).as_str() {
        "monitor" => 1,
        sub if GLOBALS.contains(&sub) => 0,
        _ => 2,
    };
    let mut indexes = MasterIndexes::new();
    for wanted in 0..=2 {
        for line in queued.iter().filter(|line| round(line) == wanted) {
            match wanted {
                0 => global(config, line)?,
                1 => monitor(config, &mut indexes, line)?,
                _ => per_master(config, &indexes, line, disk)?,
            }
        }
    }
    learned::finish(config);
    Ok(())
}

fn subcommand(line: &Line) -> String {
    line.args()
        .first()
        .map(|word| word.to_ascii_lowercase())
        .unwrap_or_default()
}

/// Arguments after the sub-command.
fn rest(line: &Line) -> &[String] {
    line.args().get(1..).unwrap_or_default()
}

fn global(config: &mut Config, line: &Line) -> Result<(), ConfigError> {
    let sub = subcommand(line);
    let value = match (sub.as_str(), rest(line)) {
        ("peer", _) => return peer(config, line),
        ("outside-address", _) => return outside_address(config, line),
        (_, [value]) => value,
        _ => return Err(line.error(UNRECOGNIZED)),
    };
    let text = || (!value.is_empty()).then(|| value.clone());
    match sub.as_str() {
        "announce-ip" => config.sentinel.announce_ip = text(),
        "announce-port" => {
            let port = u16::try_from(lenient_number(value));
            if port.is_err() && config.warnings.len() < super::parse::MAX_WARNINGS {
                config.warnings.push(format!(
                    "{}, line {}: {value} is not a port: announcing the listening port instead",
                    line.file, line.number
                ));
            }
            config.sentinel.announce_port = port.ok().filter(|port| *port > 0);
        }
        "sentinel-user" => config.sentinel.sentinel_user = text(),
        "sentinel-pass" => config.sentinel.sentinel_pass = text(),
        // Redis Sentinel's error text has the plural "options".
        "deny-scripts-reconfig" => {
            config.sentinel.deny_scripts_reconfig = yes_no(line, value, "deny-scripts-reconfig options")?;
        }
        "resolve-hostnames" => {
            config.sentinel.resolve_hostnames = yes_no(line, value, "resolve-hostnames option")?;
        }
        "announce-hostnames" => {
            config.sentinel.announce_hostnames = yes_no(line, value, "announce-hostnames option")?;
        }
        "myid" => {
            let id = SentinelId::new(value.as_str());
            config.sentinel.myid = Some(id.map_err(|_| line.error("Malformed Sentinel id in myid option."))?);
        }
        "stale-reads" => config.sentinel.stale_reads = stale_reads(line, value)?,
        "rewrite-config" if value.eq_ignore_ascii_case("auto") => config.sentinel.rewrite_config = None,
        "rewrite-config" => {
            config.sentinel.rewrite_config = Some(yes_no(line, value, "rewrite-config option")?)
        }
        "auto-recover" => config.sentinel.forbids_auto_recover = !yes_no(line, value, "auto-recover option")?,
        "election-timeout" => config.sentinel.election_timeout_ms = Some(election_timeout(line, value)?),
        _ if sub.starts_with("set-aside-") => set_aside_limit(&mut config.sentinel.set_aside, line, value)?,
        "replay-switch" => {
            config.sentinel.replay_switch = yes_no(line, value, "replay-switch option")?;
        }
        "outside-port" => {
            let port: u16 = value.parse().map_err(|_| line.error("Invalid port number."))?;
            config.sentinel.outside_port = (port > 0).then_some(port);
        }
        "tls-verify-hostnames" => {
            config.tls.verifies_hostnames = yes_no(line, value, "tls-verify-hostnames option")?
        }
        "alone" => config.sentinel.alone = yes_no(line, value, "alone option")?,
        "accept-moved-data" => {
            config.sentinel.accept_moved_data = yes_no(line, value, "accept-moved-data option")?;
        }
        "current-epoch" => {
            config.sentinel.current_epoch = config.sentinel.current_epoch.max(parse_epoch(value));
        }
        // `state-config-file` is ignored: the state is in the Raft log and the data directory.
        _ => {}
    }
    Ok(())
}

fn set_aside_limit(limits: &mut SetAsideLimits, line: &Line, value: &str) -> Result<(), ConfigError> {
    let name = subcommand(line);
    let invalid = |expected: &str| {
        line.error(format!(
            "{name} must be {expected}. To make no copies, use set-aside-max-size 0."
        ))
    };
    let positive = |expected: &str| {
        value
            .parse::<NonZeroU64>()
            .map(u64::from)
            .map_err(|_| invalid(expected))
    };
    match name.as_str() {
        "set-aside-max-size" => {
            limits.max_bytes = memory(value)
                .map_err(|_| invalid("a size, such as 512mb"))?
                .unsigned_abs();
        }
        "set-aside-max-count" => {
            limits.max_count = positive("a positive number")?.try_into().unwrap_or(usize::MAX)
        }
        "set-aside-max-age" => limits.max_age_ms = positive("a positive number of milliseconds")?,
        _ => limits.timeout_ms = positive("a positive number of milliseconds")?,
    }
    Ok(())
}

fn election_timeout(line: &Line, value: &str) -> Result<u64, ConfigError> {
    let (least, most) = ELECTION_TIMEOUT_MS.into_inner();
    let ms = value.parse().ok().filter(|ms| ELECTION_TIMEOUT_MS.contains(ms));
    ms.ok_or_else(|| {
        line.error(format!(
            "election-timeout must be a number of milliseconds from {least} to {most}."
        ))
    })
}

fn peer(config: &mut Config, line: &Line) -> Result<(), ConfigError> {
    let [host, port] = rest(line) else {
        return Err(line.error(UNRECOGNIZED));
    };
    let port = port
        .parse::<u16>()
        .ok()
        .filter(|port| *port > 0)
        .ok_or_else(|| line.error("Invalid port number."))?;
    if host.is_empty() {
        return Err(line.error("Can't resolve instance hostname."));
    }
    let peer = HostPort::new(host.as_str(), port);
    if !config.sentinel.peers.contains(&peer) {
        config.sentinel.peers.push(peer);
    }
    if config.sentinel.peers.len() > MAX_PEERS {
        return Err(line.error(format!(
            "there are more than {MAX_PEERS} peers; list only this cluster's sentinels"
        )));
    }
    Ok(())
}

fn outside_address(config: &mut Config, line: &Line) -> Result<(), ConfigError> {
    let parse = |word: &String| {
        let address: HostPort = word.parse().ok()?;
        (address.port > 0 && word.bytes().all(|byte| byte.is_ascii_graphic())).then_some(address)
    };
    let addresses: Vec<_> = rest(line).iter().map(parse).collect();
    let [Some(inside), Some(outside)] = addresses.as_slice() else {
        return Err(
            line.error("outside-address takes the inside and the outside address, each as host:port.")
        );
    };
    match config
        .sentinel
        .outside_addresses
        .insert(inside.clone(), outside.clone())
    {
        Some(other) if other != *outside => Err(line.error(format!(
            "{inside} already has the outside address {other}; delete one of the lines."
        ))),
        _ => Ok(()),
    }
}

fn monitor(config: &mut Config, indexes: &mut MasterIndexes, line: &Line) -> Result<(), ConfigError> {
    let [name, host, port, odown_quorum] = rest(line) else {
        return Err(line.error(UNRECOGNIZED));
    };
    let odown_quorum = match lenient_number(odown_quorum) {
        odown_quorum @ 1.. => u32::try_from(odown_quorum).unwrap_or(u32::MAX),
        _ => return Err(line.error("Quorum must be 1 or greater.")),
    };
    let address = address(line, host, port, config.sentinel.resolve_hostnames)?;
    let name = MasterName::new(name.as_str()).map_err(|error| line.error(error.to_string()))?;
    if indexes.insert(name.clone(), config.masters.len()).is_some() {
        return Err(line.error("Duplicate master name."));
    }
    if indexes.len() > MAX_GROUPS {
        return Err(line.error(format!(
            "there are more than {MAX_GROUPS} masters; divide them among several sentinel clusters"
        )));
    }
    config.masters.push(MasterConfig {
        name,
        address,
        options: GroupOptions::with_quorum(odown_quorum),
        explicit_options: Vec::new(),
        learned: Learned::default(),
    });
    Ok(())
}

fn per_master(
    config: &mut Config,
    indexes: &MasterIndexes,
    line: &Line,
    disk: &dyn Includes,
) -> Result<(), ConfigError> {
    let sub = subcommand(line);
    let args = rest(line);
    let expected = match sub.as_str() {
        "config-epoch" | "leader-epoch" => 2..=2,
        "rename-command" | "known-replica" | "known-slave" => 3..=3,
        "known-sentinel" => 3..=4,
        // In a file, only the `monitor` line sets the ODOWN quorum.
        sub if sub != QUORUM && option_named(sub).is_some() => 2..=2,
        _ => return Err(line.error(UNRECOGNIZED)),
    };
    let Some(name) = args.first().filter(|_| expected.contains(&args.len())) else {
        return Err(line.error(UNRECOGNIZED));
    };
    // Like Redis Sentinel, ignore the legacy form without an ID, even if the master is unknown.
    if sub == "known-sentinel" && args.len() == 3 {
        return Ok(());
    }
    let Some(&at) = indexes.get(name.as_str()) else {
        return Err(line.error(NO_SUCH_MASTER));
    };
    match sub.as_str() {
        "notification-script" => check_executable(config, line, disk, "Notification script")?,
        "client-reconfig-script" => check_executable(config, line, disk, "Client reconfiguration script")?,
        _ => {}
    }
    let hostnames = config.sentinel.resolve_hostnames;
    let Some(master) = config.masters.get_mut(at) else {
        return Err(line.error(NO_SUCH_MASTER));
    };
    match PER_MASTER.contains(&sub.as_str()) {
        true => master.learned.apply_line(line, &sub, args, hostnames),
        false => option(master, line, &sub, args),
    }
}

fn check_executable(
    config: &Config,
    line: &Line,
    disk: &dyn Includes,
    subject: &str,
) -> Result<(), ConfigError> {
    let path = rest(line).get(1).map_or("", String::as_str);
    if disk.is_executable(&config.dir, path) {
        return Ok(());
    }
    Err(line.error(format!("{subject} seems non existing or non executable.")))
}

fn option(master: &mut MasterConfig, line: &Line, sub: &str, args: &[String]) -> Result<(), ConfigError> {
    let value = args.get(1).map_or("", String::as_str);
    let text = || (!value.is_empty()).then(|| value.to_owned());
    let change = match option_named(sub).map(|row| row.kind) {
        Some(ValueKind::Ms(min, change)) => change(milliseconds(line, value, min)?),
        // Redis Sentinel accepts any number here, but below 1 no replica would ever be reconfigured.
        Some(ValueKind::Count(change)) => {
            change(u32::try_from(lenient_number(value).max(1)).unwrap_or(u32::MAX))
        }
        Some(ValueKind::SyncAsync(change)) => match value.to_ascii_lowercase().as_str() {
            "sync" => change(true),
            "async" => change(false),
            _ => return Err(line.error("durability must be 'sync' or 'async'.")),
        },
        Some(ValueKind::AutoYesNo(change)) => match Fence::named(value) {
            Some(fence) => change(fence),
            None => return Err(line.error(format!("{sub} must be 'auto', 'yes' or 'no'."))),
        },
        Some(ValueKind::YesNo(change)) => change(yes_no(line, value, &format!("{sub} option"))?),
        Some(ValueKind::Text(change) | ValueKind::Secret(change) | ValueKind::Script(change)) => {
            change(text())
        }
        None if sub == "rename-command" => {
            let old = value.to_ascii_uppercase();
            if master.options.rename_commands.contains_key(&old) {
                return Err(line.error("Same command renamed multiple times with rename-command."));
            }
            OptionChange::RenameCommand(old, args.get(2).cloned().unwrap_or_default())
        }
        None => return Err(line.error(UNRECOGNIZED)),
    };
    change.apply_to(&mut master.options);
    if master.options.has_conflict() {
        return Err(line.error(format!("{}.", sentinel_core::commit::Rejection::FenceWithSync)));
    }
    master.explicit_options.push(change);
    Ok(())
}

fn milliseconds(line: &Line, value: &str, min: u64) -> Result<u64, ConfigError> {
    let ms = u64::try_from(lenient_number(value)).ok();
    ms.filter(|ms| *ms >= min).ok_or_else(|| {
        line.error(match min {
            0 => "negative time parameter.",
            _ => "negative or zero time parameter.",
        })
    })
}

/// Parses `yes` or `no`. `subject` names the option in Redis Sentinel's error text.
fn yes_no(line: &Line, value: &str, subject: &str) -> Result<bool, ConfigError> {
    if value.eq_ignore_ascii_case("yes") {
        Ok(true)
    } else if value.eq_ignore_ascii_case("no") {
        Ok(false)
    } else {
        Err(line.error(format!("Please specify yes or no for the {subject}.")))
    }
}

fn stale_reads(line: &Line, value: &str) -> Result<StaleReads, ConfigError> {
    match value.to_ascii_lowercase().as_str() {
        "known" => Ok(StaleReads::Known),
        "auto" => Ok(StaleReads::Auto),
        "yes" => Ok(StaleReads::Yes),
        "no" => Ok(StaleReads::No),
        _ => Err(line.error("Please specify known, auto, yes or no for the stale-reads option.")),
    }
}
