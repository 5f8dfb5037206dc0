//! Warnings for files that load, but probably do not do what their author wants. `check-config` prints them.

use std::path::Path;

use crate::config::values::types::Config;

/// Directories that a reboot or a cleaner empties.
const TEMPORARY: [&str; 4] = ["/tmp", "/var/tmp", "/dev/shm", "/run"];
/// Directives that suggest a `redis.conf`.
const SERVER_DIRECTIVES: [&str; 5] = ["save", "appendonly", "dbfilename", "replicaof", "slaveof"];

pub(crate) fn advice(config: &Config) -> Vec<String> {
    let checks: [fn(&Config) -> Option<String>; 5] = [
        no_master,
        temporary_dir,
        unreachable,
        closed_admin_port,
        short_down_after,
    ];
    checks.iter().filter_map(|check| check(config)).collect()
}

fn no_master(config: &Config) -> Option<String> {
    let mut directives = config
        .main_text
        .lines()
        .filter_map(|line| line.split_whitespace().next());
    let is_for_server =
        config.port == 6379 || directives.any(|directive| SERVER_DIRECTIVES.contains(&directive));
    (config.masters.is_empty() && config.sentinel.peers.is_empty()).then(|| match is_for_server {
        true => "this looks like a redis.conf: it has a server's settings and no 'sentinel monitor' line. Check the path".to_owned(),
        false => "no master is monitored: add a 'sentinel monitor' line, or use SENTINEL MONITOR".to_owned(),
    })
}

fn temporary_dir(config: &Config) -> Option<String> {
    // A file in the same temporary directory is probably a test, unless `dir` is exactly that directory, as in Redis's sample.
    let is_temporary = |root: &&str| {
        config.dir == Path::new(root) || config.dir.starts_with(root) && !config.path.starts_with(root)
    };
    TEMPORARY.iter().any(is_temporary).then(|| {
        format!(
            "dir is {}, where the Raft log may not survive a reboot: use a persistent directory, such as /var/lib/sentinel",
            config.dir.display()
        )
    })
}

fn unreachable(config: &Config) -> Option<String> {
    let is_remote = |address: &sentinel_proto::HostPort| address.ip().is_some_and(|ip| !ip.is_loopback());
    let mut others = config
        .masters
        .iter()
        .map(|master| &master.address)
        .chain(&config.sentinel.peers);
    let is_open = config.requirepass.is_none() && !config.acl.declares_default && config.acl.file.is_none();
    (config.protected_mode && is_open && others.any(is_remote))
        .then(|| "protected-mode refuses clients and sentinels on other hosts: set the same requirepass on every sentinel".to_owned())
}

fn closed_admin_port(config: &Config) -> Option<String> {
    let admin = &config.admin;
    (config.admin_port().is_some() && !admin.bind.is_loopback() && admin.token.is_none() && admin.tokens.is_empty()).then(|| {
        "with this admin-bind, sentinelctl and boot-role need a token, and none is set: run 'sentinelctl token operator NAME'".to_owned()
    })
}

fn short_down_after(config: &Config) -> Option<String> {
    let master = config
        .masters
        .iter()
        .find(|master| master.options.down_after_ms < 100)?;
    // A value such as `5s` has its own warning.
    config.misread_numbers.is_empty().then(|| {
        format!(
            "down-after-milliseconds of {} is {} ms, so any delay starts a failover: the unit is not seconds",
            master.name, master.options.down_after_ms
        )
    })
}
