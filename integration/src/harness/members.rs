//! Parses `SENTINEL RAFT MEMBERS`, which gives one node's view of the cluster and any reason why failover is disabled.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};

use super::resp::{Client, Value};

/// The whole reply.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    /// The cluster ID in hex, or `None` if the node has not joined.
    pub cluster_id: Option<String>,
    /// How many voters may fail.
    pub failures_tolerated: i64,
    /// Why failover is disabled for all masters. If it is empty, see `masters`.
    pub reason: String,
    /// The monitored masters, by name.
    pub masters: BTreeMap<String, MasterStatus>,
    /// The members, followed by sentinels that are expected or have not joined.
    pub members: Vec<MemberStatus>,
}

/// The status of one master.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MasterStatus {
    /// Failover is enabled.
    pub enabled: bool,
    /// The ID of another cluster to which this one defers, or empty.
    pub suspended_for: String,
    /// How many Redis Sentinel instances were heard from.
    pub redis_sentinel: i64,
    /// Why failover is disabled, or empty.
    pub reason: String,
}

/// One sentinel.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberStatus {
    /// Identity shown to clients.
    pub myid: String,
    /// `host:port`.
    pub address: String,
    /// `voter`, `learner`, `expected` or `lone` (not joined).
    pub role: String,
    /// The node that was asked.
    pub is_self: bool,
    /// It is the Raft leader.
    pub leads: bool,
    /// It is connected.
    pub healthy: bool,
    /// The masters that it monitors.
    pub monitors: BTreeSet<String>,
}

impl Members {
    /// Sends the command and parses the reply.
    pub fn ask(client: &mut Client) -> Result<Self> {
        Self::parse(&client.command(&["SENTINEL", "RAFT", "MEMBERS"])?).context("SENTINEL RAFT MEMBERS")
    }

    /// Parses a RESP2 reply. On the wire, `gid` is the cluster ID, and `settled` means that failover is enabled.
    pub fn parse(reply: &Value) -> Result<Self> {
        let fields = Fields::of(reply)?;
        let cluster_id = fields.text("gid")?;
        let mut masters = BTreeMap::new();
        for name in fields.get("names")?.array()? {
            let name = Fields::of(name)?;
            let status = MasterStatus {
                enabled: name.flag("settled")?,
                suspended_for: name.text("suspended-for")?,
                redis_sentinel: name.number("classic-sentinels")?,
                reason: name.text("reason")?,
            };
            masters.insert(name.text("name")?, status);
        }
        let members = fields.get("members")?.array()?;
        Ok(Self {
            cluster_id: (cluster_id != "-" && !cluster_id.is_empty()).then_some(cluster_id),
            failures_tolerated: fields.number("failures-tolerated")?,
            reason: fields.text("reason")?,
            masters,
            members: members.iter().map(MemberStatus::parse).collect::<Result<_>>()?,
        })
    }

    /// Checks that failover is enabled and not suspended for `name`, the cluster has a Raft leader, and this node is healthy.
    pub fn check_enabled(&self, name: &str) -> Result<()> {
        ensure!(self.cluster_id.is_some(), "it is lone: {}", self.why(name));
        let status = self
            .masters
            .get(name)
            .with_context(|| format!("it does not know {name}"))?;
        let has_leader = self.members.iter().any(|member| member.leads);
        let is_healthy = self
            .members
            .iter()
            .all(|member| !member.is_self || member.healthy);
        let is_enabled = status.enabled && status.suspended_for.is_empty() && status.reason.is_empty();
        ensure!(
            is_enabled && has_leader && is_healthy,
            "settled: {}, led: {has_leader}, able: {is_healthy}, and: {}",
            status.enabled,
            self.why(name)
        );
        Ok(())
    }

    /// Whether the queried node is the Raft leader of a cluster that can fail over `name`.
    #[must_use]
    pub fn is_leader_for(&self, name: &str) -> bool {
        self.check_enabled(name).is_ok() && self.members.iter().any(|member| member.is_self && member.leads)
    }

    /// Why failover is disabled for `name`, or an empty string.
    #[must_use]
    pub fn why(&self, name: &str) -> String {
        let own = self.masters.get(name).map_or("", |status| status.reason.as_str());
        if own.is_empty() {
            self.reason.clone()
        } else {
            own.to_owned()
        }
    }

    /// The number of sentinels with this role.
    #[must_use]
    pub fn count(&self, role: &str) -> usize {
        self.members.iter().filter(|member| member.role == role).count()
    }

    /// The IDs and roles of voters and learners, for checking that the membership has not changed.
    #[must_use]
    pub fn roles_by_id(&self) -> BTreeMap<String, String> {
        let members = self
            .members
            .iter()
            .filter(|member| member.role == "voter" || member.role == "learner");
        members
            .map(|member| (member.myid.clone(), member.role.clone()))
            .collect()
    }
}

impl MemberStatus {
    fn parse(value: &Value) -> Result<Self> {
        let fields = Fields::of(value)?;
        Ok(Self {
            myid: fields.text("myid")?,
            address: format!("{}:{}", fields.text("ip")?, fields.text("port")?),
            role: fields.text("role")?,
            is_self: fields.flag("self")?,
            leads: fields.flag("raft-leader")?,
            healthy: fields.flag("healthy")?,
            monitors: fields.list("watches")?,
        })
    }
}

/// A flat array of names and values, of which some are arrays.
struct Fields<'a>(BTreeMap<String, &'a Value>);

impl<'a> Fields<'a> {
    fn of(value: &'a Value) -> Result<Self> {
        let mut fields = BTreeMap::new();
        for pair in value.array()?.chunks(2) {
            if let [name, value] = pair {
                fields.insert(name.text()?, value);
            }
        }
        Ok(Self(fields))
    }

    fn get(&self, name: &str) -> Result<&'a Value> {
        self.0
            .get(name)
            .copied()
            .with_context(|| format!("no field {name}"))
    }

    fn text(&self, name: &str) -> Result<String> {
        match self.get(name)? {
            Value::Null => Ok(String::new()),
            value => value.text().with_context(|| name.to_owned()),
        }
    }

    fn number(&self, name: &str) -> Result<i64> {
        self.text(name)?.parse().with_context(|| name.to_owned())
    }

    fn flag(&self, name: &str) -> Result<bool> {
        let text = self.text(name)?;
        Ok(text == "yes" || text == "1")
    }

    fn list(&self, name: &str) -> Result<BTreeSet<String>> {
        if let Value::Array(items) = self.get(name)? {
            return items.iter().map(Value::text).collect();
        }
        let text = self.text(name)?;
        Ok(text
            .split(',')
            .filter(|part| !part.is_empty())
            .map(str::to_owned)
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn array(words: &[Value]) -> Value {
        Value::Array(words.to_vec())
    }

    fn bulk(text: &str) -> Value {
        Value::Bulk(text.as_bytes().to_vec())
    }

    fn map(pairs: &[(&str, Value)]) -> Value {
        let flat = pairs.iter().flat_map(|(name, value)| [bulk(name), value.clone()]);
        Value::Array(flat.collect())
    }

    fn reply(enabled: &str, reason: &str) -> Value {
        let name = map(&[
            ("name", bulk("m")),
            ("settled", bulk(enabled)),
            ("suspended-for", bulk("")),
            ("classic-sentinels", Value::Int(1)),
            ("reason", bulk(reason)),
        ]);
        let member = map(&[
            ("myid", bulk("aa")),
            ("ip", bulk("127.0.0.1")),
            ("port", Value::Int(5000)),
            ("role", bulk("voter")),
            ("self", bulk("yes")),
            ("raft-leader", bulk("yes")),
            ("watches", array(&[bulk("m")])),
            ("healthy", bulk("yes")),
            ("last-contact-ms", Value::Int(0)),
        ]);
        map(&[
            ("gid", bulk("00000000000000ff")),
            ("names", array(&[name])),
            ("failures-tolerated", Value::Int(0)),
            ("reason", bulk("")),
            ("members", array(&[member])),
        ])
    }

    #[test]
    fn the_parsed_reply_shows_whether_failover_is_enabled() {
        let status = Members::parse(&reply("yes", "")).unwrap();
        assert!(status.check_enabled("m").is_ok() && status.is_leader_for("m"));
        assert!(status.check_enabled("n").is_err());
        assert_eq!(status.members[0].address, "127.0.0.1:5000");
        assert_eq!(
            status.roles_by_id(),
            BTreeMap::from([("aa".to_owned(), "voter".to_owned())])
        );
        let status = Members::parse(&reply("no", "too few")).unwrap();
        assert!(
            status
                .check_enabled("m")
                .unwrap_err()
                .to_string()
                .contains("too few")
        );
        assert!(Members::parse(&Value::Error("ERR no".to_owned())).is_err());
    }
}
