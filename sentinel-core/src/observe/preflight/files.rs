//! Finds the lines of the sentinels' files that differ from the values in force.

use sentinel_proto::types::NodeId;

use super::Finding;
use crate::commit::{Group, OptionChange, State, files};

/// `own` has this sentinel's lines for the master. Of the other members' lines, only those that were changed are reported.
#[must_use]
pub fn findings(state: &State, group: &Group, me: NodeId, own: &[OptionChange]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (node, member) in &state.members {
        let written = own.iter().filter(|_| *node == me);
        for line in written.chain(files::pending(state, &member.myid, group)) {
            let finding = differing_line(group, &member.address, line);
            findings.extend(finding.filter(|finding| !findings.contains(finding)));
        }
    }
    findings
}

/// The finding about one line in the file of `sentinel`, unless it is in force. A password is named, and never shown.
#[must_use]
pub fn differing_line(group: &Group, sentinel: &impl ToString, line: &OptionChange) -> Option<Finding> {
    let in_force = line.value_in(&group.options);
    (in_force != *line).then(|| {
        let what = match line.row().filter(|_| line.is_secret()) {
            Some(row) => format!("its file has another {} than the cluster", row.name),
            None => format!(
                "its file says '{}', but the cluster has '{}'",
                line.event_text(),
                in_force.event_text()
            ),
        };
        Finding::new(
            "file-differs",
            sentinel,
            what,
            longer_wait(line).unwrap_or("the cluster's value is in force until most sentinels' files change"),
            format!(
                "correct the file, or apply it with SENTINEL SET {} {}",
                group.name,
                line.arguments(if line.is_secret() { "<password>" } else { "<name>" })
            ),
        )
    })
}

/// For an option whose edit also waits for something else, the text that says so.
fn longer_wait(line: &OptionChange) -> Option<&'static str> {
    match line {
        OptionChange::AuthUser(_) | OptionChange::AuthPass(_) => Some(
            "the cluster's value is in force until most sentinels' files change, and the servers accept the new login",
        ),
        OptionChange::OdownQuorum(_) => Some(
            "the cluster's value is in force until most sentinels' files change, and there are that many sentinels",
        ),
        _ => None,
    }
}
