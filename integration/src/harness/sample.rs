//! Reads the shipped sample file, so that tests run with the settings that users get.

use anyhow::{Context as _, Result};

use super::sentinel::GROUP;

const FILE: &str = include_str!("../../../deploy/sentinel.conf");

/// The time after which a silent master is down.
pub const DOWN_AFTER: &str = "down-after-milliseconds";
/// The time after which a crashed master is down. The file offers it as a choice.
pub const CRASH_DOWN_AFTER: &str = "crash-down-after-milliseconds";

/// The value that the file suggests for a master's option.
pub fn value(option: &str) -> Result<u64> {
    let prefix = format!("# sentinel {option} mymaster ");
    let value = FILE.lines().find_map(|line| line.strip_prefix(&prefix));
    Ok(value
        .with_context(|| format!("the sample file has no {option}"))?
        .parse()?)
}

/// The directive that gives the tests' master that value.
pub fn line(option: &str) -> Result<String> {
    Ok(format!("sentinel {option} {GROUP} {}\n", value(option)?))
}
