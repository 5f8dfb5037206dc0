//! Exports the replicated state as a host-independent `sentinel.conf`, which Redis Sentinel can also load.

use sentinel_core::commit::State;
use sentinel_core::commit::options::OPTIONS;
use sentinel_proto::NodeId;

use super::rewrite::quote_if_needed;
use super::wanted::master_lines;
use crate::config::values::lines::EXTENSION_PREFIX;
use crate::config::values::scripts::ScriptPaths;

const HEADER: &str =
    "# Exported by sentinel-node. Add each host's own settings: port, dir, requirepass, users and TLS.\n";
/// Settings of `SENTINEL CONFIG SET` that all sentinels share.
const SHARED: [&str; 3] = ["announce-hostnames", "sentinel-user", "sentinel-pass"];

/// The text of the file. `parameters` are those of `SENTINEL CONFIG GET`.
#[must_use]
pub fn export(state: &State, parameters: &[(&str, String)], with_passwords: bool) -> String {
    let mut lines = Vec::new();
    let has_names = state
        .groups
        .values()
        .flat_map(|group| group.servers())
        .any(|server| server.ip().is_none());
    if has_names || parameters.contains(&("resolve-hostnames", "yes".to_owned())) {
        lines.push("resolve-hostnames yes".to_owned());
    }
    let shared = parameters
        .iter()
        .filter(|(name, value)| SHARED.contains(name) && !value.is_empty());
    lines.extend(shared.map(|(name, value)| format!("{name} {}", quote_if_needed(value))));
    lines.extend(
        state
            .groups
            .values()
            .flat_map(|group| master_lines(group, state, NodeId(0), &ScriptPaths::default())),
    );
    lines.push(format!("current-epoch {}", state.current_epoch));
    let lines = lines
        .iter()
        .map(|line| match line.split(' ').next().unwrap_or_default() {
            "known-sentinel" => String::new(),
            name @ ("auth-pass" | "sentinel-pass" | "rename-command") if !with_passwords => {
                format!("# {name} is left out: export with an admin token to include it\n")
            }
            name if OPTIONS.iter().any(|row| row.is_extension && row.name == name) => {
                format!("{EXTENSION_PREFIX}sentinel {line}\n")
            }
            _ => format!("sentinel {line}\n"),
        });
    std::iter::once(HEADER.to_owned()).chain(lines).collect()
}
