//! Generates the lines of a rewritten configuration file from the applied state and this node's settings, in Redis
//! Sentinel's format and order.
//!
//! References: sentinel.c `rewriteConfigSentinelOption`; config.c `rewriteConfig`.

use std::collections::BTreeMap;
use std::path::Path;

use sentinel_core::commit::options::OPTIONS;
use sentinel_core::commit::{Group, GroupOptions, OptionChange, State};
use sentinel_proto::{MasterName, NodeId, SentinelId};

use crate::config::values::scripts::{ScriptKind, ScriptPaths};

use super::rewrite::{Content, WantedLine, key_of, quote_if_needed, words_of};
use crate::config::values::known;
use crate::config::values::types::LogLevel;
use sentinel_proto::conf::quoted;

/// The `sentinel` directives that this node maintains, besides [`OPTIONS`]. A rewrite blanks their obsolete lines.
const OWNED: &[&str] = &[
    "myid",
    "deny-scripts-reconfig",
    "resolve-hostnames",
    "announce-hostnames",
    "monitor",
    "config-epoch",
    "leader-epoch",
    "known-replica",
    "known-sentinel",
    "rename-command",
    "current-epoch",
    "announce-ip",
    "announce-port",
    "sentinel-user",
    "sentinel-pass",
    "auth-pass-file",
];
/// Directives that have no effect on a sentinel, and that Redis Sentinel removes.
const REMOVED: &[&str] = &["save", "loadmodule", "replicaof"];

/// This node's identity and its local, unreplicated settings.
#[derive(Debug, Clone, Copy)]
pub struct LocalSettings<'a> {
    /// The Raft node ID.
    pub node: NodeId,
    /// `myid`.
    pub myid: &'a SentinelId,
    /// `dir`, absolute.
    pub dir: &'a Path,
    /// The effective `port`.
    pub port: u16,
    /// `protected-mode`.
    pub protected_mode: bool,
    /// The current `loglevel`.
    pub loglevel: LogLevel,
    /// `sentinel deny-scripts-reconfig`.
    pub deny_scripts_reconfig: bool,
    /// The names and values that `SENTINEL CONFIG GET` returns.
    pub parameters: &'a [(&'static str, String)],
    /// The scripts that this node runs.
    pub scripts: &'a ScriptPaths,
    /// The users to write, as `user NAME RULES...` lines, or `None` to leave the file's `user` lines unchanged.
    pub users: Option<&'a [String]>,
}

/// Collects the lines in Sentinel's order.
struct Lines<'a> {
    content: Content,
    /// Lines of included files and of the command line.
    elsewhere: &'a [Vec<String>],
}

impl Lines<'_> {
    /// Adds a line, unless an included file or the command line has an identical one. A line that is not `needed` only replaces
    /// an existing one, and is never appended.
    fn push(&mut self, line: String, needed: bool) {
        let Some(words) = words_of(&line) else {
            return;
        };
        if self.elsewhere.contains(&words) {
            return;
        }
        if let Some(key) = key_of(&words) {
            self.content.wanted.push(WantedLine { key, line, needed });
        }
    }

    fn sentinel(&mut self, line: String) {
        self.push(format!("sentinel {line}"), true);
    }
}

/// The desired contents of the main file, whose current text is `main`. `elsewhere` holds the tokenised lines of included
/// files and the command line.
pub(in crate::config) fn content(
    main: &str,
    elsewhere: &[Vec<String>],
    own: &LocalSettings<'_>,
    state: &State,
) -> Content {
    let present: Vec<Vec<String>> = main.lines().filter_map(words_of).collect();
    let mut lines = Lines {
        content: Content {
            foreign_masters: monitored(elsewhere).cloned().collect(),
            ..Content::default()
        },
        elsewhere,
    };
    let owned = &mut lines.content.owned;
    let options = OPTIONS.iter().map(|row| row.name);
    owned.extend(
        options
            .chain(OWNED.iter().copied())
            .map(|sub| format!("sentinel {sub}")),
    );
    owned.extend(REMOVED.iter().map(|&directive| directive.to_owned()));
    server_directives(&present, own, &mut lines);
    if let Some(users) = own.users {
        lines.content.owned.insert("user".to_owned());
        // A user that another file declares must not be declared twice.
        let declared = |user: &&String| {
            let name = words_of(user).and_then(|words| words.get(1).cloned());
            elsewhere
                .iter()
                .any(|line| line.first().is_some_and(|word| word == "user") && line.get(1) == name.as_ref())
        };
        let ours = users.iter().filter(|user| !declared(user));
        ours.for_each(|user| lines.push(user.clone(), true));
    }
    before_masters(own, &mut lines);
    for group in in_file_order(&present, state) {
        if !lines.content.foreign_masters.contains(group.name.as_str()) {
            for line in master_lines(
                &with_pending_lines(group, state, own.myid),
                state,
                own.node,
                own.scripts,
            ) {
                lines.sentinel(line);
            }
        }
    }
    // The line of a removed master would not load.
    for words in &present {
        if let [_, _, master, path] = &words[..]
            && key_of(words).is_some_and(|key| key == "sentinel auth-pass-file")
            && state.groups.get(master.as_str()).is_some()
            && !lines.content.foreign_masters.contains(master)
        {
            lines.sentinel(format!(
                "auth-pass-file {} {}",
                quote_if_needed(master),
                quote_if_needed(path)
            ));
        }
    }
    after_masters(own, state, &mut lines);
    lines.content
}

/// A line to which this sentinel's file has changed stays in it until the option is set.
fn with_pending_lines(group: &Group, state: &State, myid: &SentinelId) -> Group {
    let mut written = group.clone();
    sentinel_core::commit::files::pending(state, myid, group)
        .for_each(|line| line.apply_to(&mut written.options));
    written
}

/// The lines of `text` that this node maintains. A difference from what it last wrote indicates an external edit.
pub(in crate::config) fn owned_lines(text: &str) -> Vec<Vec<String>> {
    let is_ours = |words: &Vec<String>| {
        key_of(words).is_some_and(|key| {
            let sub = key.strip_prefix("sentinel ");
            let is_option = |sub| OPTIONS.iter().any(|row| row.name == sub);
            sub.is_some_and(|sub| is_option(sub) || OWNED.contains(&sub)) || key == "loglevel"
        })
    };
    text.lines().filter_map(words_of).filter(is_ours).collect()
}

/// Names in `sentinel monitor` lines, in order.
fn monitored(lines: &[Vec<String>]) -> impl Iterator<Item = &String> {
    let is_monitor = |words: &&Vec<String>| key_of(words).is_some_and(|key| key == "sentinel monitor");
    lines.iter().filter(is_monitor).filter_map(|words| words.get(2))
}

/// Masters in the order of the file, new ones after them by name, so that unchanged lines stay where they are.
fn in_file_order<'s>(present: &[Vec<String>], state: &'s State) -> Vec<&'s Group> {
    let mut left: BTreeMap<&MasterName, &Group> = state.groups.iter().map(|(n, g)| (n, &**g)).collect();
    let mut ordered = Vec::new();
    for name in monitored(present).filter_map(|name| MasterName::new(name.as_str()).ok()) {
        ordered.extend(left.remove(&name));
    }
    ordered.extend(left.into_values());
    ordered
}

/// Adds the single-valued server directives, keeping the last occurrence of each in Redis's canonical form.
/// Those that Redis Sentinel always writes come first.
fn server_directives(present: &[Vec<String>], own: &LocalSettings<'_>, lines: &mut Lines<'_>) {
    let mut last: BTreeMap<String, String> = BTreeMap::new();
    for words in present {
        let (Some(first), Some(key)) = (words.first(), key_of(words)) else {
            continue;
        };
        if let Some(kind) = known::kind(first).filter(|kind| kind.is_single()) {
            last.insert(key.clone(), kind.line(&key, words.get(1..).unwrap_or_default()));
        }
    }
    let has = |key: &str| last.contains_key(key);
    let mut forced = vec![format!("dir {}", quoted(&own.dir.display().to_string()))];
    if !has("latency-tracking-info-percentiles") {
        forced.push("latency-tracking-info-percentiles 50 99 99.9".to_owned());
    }
    if !has("port")
        && !lines
            .elsewhere
            .iter()
            .any(|words| words.first().is_some_and(|w| w == "port"))
    {
        forced.push(format!("port {}", own.port));
    }
    if !has("protected-mode") {
        forced.push(format!("protected-mode {}", yes_no(own.protected_mode)));
    }
    if has("loglevel") || own.loglevel != LogLevel::default() {
        forced.push(format!("loglevel {}", own.loglevel.name()));
    }
    for line in forced {
        let Some(key) = words_of(&line).as_deref().and_then(key_of) else {
            continue;
        };
        lines.content.owned.insert(key.clone());
        if last.remove(&key).is_some() {
            // Keep an existing line even if the command line repeats it, because the next start may use other arguments.
            let needed = true;
            lines.content.wanted.push(WantedLine { key, line, needed });
        } else {
            lines.push(line, true);
        }
    }
    for (key, line) in last {
        // Bypass `push`: the line is already in this file, so it stays even if another file has it too.
        lines.content.owned.insert(key.clone());
        lines.content.wanted.push(WantedLine {
            key,
            line,
            needed: false,
        });
    }
}

fn yes_no(flag: bool) -> &'static str {
    if flag { "yes" } else { "no" }
}

fn parameter<'a>(own: &'a LocalSettings<'_>, name: &str) -> &'a str {
    let found = own.parameters.iter().find(|(known, _)| *known == name);
    found.map_or("", |(_, value)| value)
}

fn before_masters(own: &LocalSettings<'_>, lines: &mut Lines<'_>) {
    lines.sentinel(format!("myid {}", own.myid));
    let deny = own.deny_scripts_reconfig;
    lines.push(format!("sentinel deny-scripts-reconfig {}", yes_no(deny)), !deny);
    for name in ["resolve-hostnames", "announce-hostnames"] {
        let value = parameter(own, name);
        lines.push(
            format!("sentinel {name} {}", yes_no(value == "yes")),
            value == "yes",
        );
    }
}

fn after_masters(own: &LocalSettings<'_>, state: &State, lines: &mut Lines<'_>) {
    lines.sentinel(format!("current-epoch {}", state.current_epoch));
    let announce_ip = parameter(own, "announce-ip");
    if !announce_ip.is_empty() {
        lines.sentinel(format!("announce-ip {}", quoted(announce_ip)));
    }
    let announce_port = parameter(own, "announce-port");
    if !announce_port.is_empty() && announce_port != "0" {
        lines.sentinel(format!("announce-port {announce_port}"));
    }
    for name in ["sentinel-user", "sentinel-pass"] {
        let value = parameter(own, name);
        if !value.is_empty() {
            lines.sentinel(format!("{name} {}", quote_if_needed(value)));
        }
    }
}

/// The lines of one master, without the leading `sentinel`.
pub(super) fn master_lines(group: &Group, state: &State, me: NodeId, scripts: &ScriptPaths) -> Vec<String> {
    let mut lines = Vec::new();
    let name = quote_if_needed(group.name.as_str());
    let (address, options) = (&group.address, &group.options);
    lines.push(format!(
        "monitor {name} {} {} {}",
        quote_if_needed(&address.host),
        address.port,
        options.odown_quorum
    ));
    for (option, value) in non_default_options(group, state, scripts, false) {
        lines.push(format!("{option} {name} {}", quote_if_needed(&value)));
    }
    lines.push(format!("config-epoch {name} {}", group.config_epoch));
    lines.push(format!("leader-epoch {name} {}", leader_epoch(group)));
    for replica in group.replicas.keys() {
        lines.push(format!(
            "known-replica {name} {} {}",
            quote_if_needed(&replica.host),
            replica.port
        ));
    }
    // A sentinel that is rejoining under a new Raft ID has two member records, and a file may name each `myid` only once.
    let mut myids: Vec<&SentinelId> = state.members.get(&me).map(|own| &own.myid).into_iter().collect();
    for (node, member) in &state.members {
        if *node != me && !myids.contains(&&member.myid) {
            myids.push(&member.myid);
            let (host, port) = (quote_if_needed(&member.address.host), member.address.port);
            lines.push(format!("known-sentinel {name} {host} {port} {}", member.myid));
        }
    }
    for (old, new) in &options.rename_commands {
        lines.push(format!(
            "rename-command {name} {} {}",
            quote_if_needed(old),
            quote_if_needed(new)
        ));
    }
    for (option, value) in non_default_options(group, state, scripts, true) {
        lines.push(format!("{option} {name} {}", quote_if_needed(&value)));
    }
    lines
}

/// The non-default options, in Redis Sentinel's order: this program's extensions if `ours`, and otherwise the standard ones.
fn non_default_options(
    group: &Group,
    state: &State,
    scripts: &ScriptPaths,
    ours: bool,
) -> Vec<(&'static str, String)> {
    let defaults = GroupOptions::with_quorum(group.options.odown_quorum);
    let rows = OPTIONS.iter().filter(|row| row.is_extension == ours);
    let given = rows.filter_map(|row| {
        let change = row.value_in(&group.options);
        let script = |kind| scripts.path(kind, &group.name, state);
        let value = match change {
            // This node's script may differ from the replicated one.
            OptionChange::NotificationScript(_) => script(ScriptKind::Notification),
            OptionChange::ClientReconfigScript(_) => script(ScriptKind::ClientReconfig),
            _ => (change != row.value_in(&defaults)).then(|| change.value()),
        };
        Some((row.name, value?))
    });
    given.collect()
}

/// The epoch of the master's latest failover, which stands in for the epoch of Redis Sentinel's last vote.
fn leader_epoch(group: &Group) -> u64 {
    let open = group.plan.as_deref().map(|plan| plan.failover_epoch);
    let closed = group.history.iter().map(|plan| plan.plan.failover_epoch);
    closed.chain(open).fold(group.config_epoch, u64::max)
}

#[cfg(test)]
#[path = "wanted_tests.rs"]
mod tests;
