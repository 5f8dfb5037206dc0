//! Parses the `SENTINEL` subcommands. Those marked as extensions do not exist in Redis Sentinel.
//!
//! Some requests carry a parse error instead of failing, so that the server can report errors in the same order as Redis Sentinel.

use bytes::Bytes;

use super::failover::FailoverKind;
use super::{Request, rest, text, text_at};
use crate::literal::literal_ip;
use crate::reply::ErrorReply;
use crate::resp::parse_integer;
use crate::types::{HostPort, SentinelId};

pub(super) type Parsed = Result<Request, ErrorReply>;

/// SENTINEL and its subcommands. Valkey's spellings (PRIMARY, PRIMARIES, ...) are the same requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SentinelRequest {
    /// MASTERS.
    Masters,
    /// MASTER.
    Master(String),
    /// REPLICAS and SLAVES.
    Replicas(String),
    /// SENTINELS.
    Sentinels(String),
    /// GET-MASTER-ADDR-BY-NAME.
    GetMasterAddr(String),
    /// MYID.
    MyId,
    /// IS-MASTER-DOWN-BY-ADDR.
    IsMasterDown {
        /// The master's address. A port outside 1..=65535 becomes 0.
        address: HostPort,
        /// The sender's current epoch.
        current_epoch: i64,
        /// `*`, or the id of a sentinel that asks for a vote.
        run_id: String,
    },
    /// MONITOR.
    Monitor(MonitorArgs),
    /// REMOVE.
    Remove(String),
    /// SET. The options are checked from left to right, after the master has been looked up.
    Set {
        /// Name of the master.
        master: String,
        /// Options in their order, up to the first malformed one.
        pairs: Vec<SetPair>,
        /// The error for the first malformed option. It is the reply unless an earlier option has an invalid value.
        malformed: Option<ErrorReply>,
    },
    /// RESET, with a case-sensitive glob pattern.
    Reset(Bytes),
    /// FAILOVER. An unknown master is reported before an invalid option.
    Failover {
        /// Name of the master.
        master: String,
        /// The parsed options, or their error.
        kind: Result<FailoverKind, ErrorReply>,
    },
    /// ACCEPT-LOSS (extension): keep one server's data and discard conflicting writes.
    AcceptLoss {
        /// Name of the master.
        master: String,
        /// The server whose data is kept; `None` = the master. An error is reported only if the master exists.
        server: Result<Option<HostPort>, ErrorReply>,
    },
    /// PAUSE (extension): stop failovers and repairs of one master, or of all.
    Pause(Option<String>),
    /// RESUME (extension): end a pause.
    Resume(Option<String>),
    /// DRAIN (extension): prepare a server to be stopped.
    Drain(HostPort),
    /// ADD-REPLICA (extension): add a parked server, one that replicates from `127.0.0.1:0`, to a master's group.
    AddReplica(String, HostPort),
    /// DECLARE-DESTROYED (extension): forget a replica that will never run again.
    DeclareDestroyed(String, HostPort),
    /// HOLD (extension): a proxy asks whether to hold its clients for a planned failover of this master. The number identifies
    /// the last hold for which the proxy has drained its requests, or is 0.
    Hold(String, u64),
    /// READABLE (extension): a proxy lists the replicas that it reads from, and asks which it may use.
    Readable(String, Vec<HostPort>),
    /// DOWNTIME (extension) without arguments: list all maintenance windows.
    Downtimes,
    /// DOWNTIME (extension): start or end a server's maintenance window.
    Downtime {
        /// The server under maintenance.
        server: HostPort,
        /// The duration; 0 ends the downtime.
        seconds: u64,
        /// The operator's reason, which may be empty.
        reason: String,
    },
    /// BOOT-ROLE (extension): ask which role a starting server should take.
    BootRole {
        /// The server.
        server: HostPort,
        /// Whether its disk has data (DATA or EMPTY); `None` = not specified.
        has_data: Option<bool>,
        /// WAITED: how long it has already waited for a role.
        waited_ms: u64,
    },
    /// CKQUORUM.
    CkQuorum(String),
    /// FLUSHCONFIG.
    FlushConfig,
    /// INFO-CACHE: at least one name, each once.
    InfoCache(Vec<String>),
    /// PENDING-SCRIPTS.
    PendingScripts,
    /// CONFIG GET, with case-insensitive glob patterns.
    ConfigGet(Vec<Bytes>),
    /// CONFIG SET, with lower-case parameter names and unvalidated values, up to the first unknown, repeated or malformed pair.
    /// That pair's error is the reply, unless an earlier value is invalid.
    ConfigSet(Vec<(String, String)>, Option<ErrorReply>),
    /// DEBUG, with unvalidated names and values. Without any, it lists the parameters. If the last name has no value, the
    /// earlier pairs are applied and the error is the reply.
    Debug(Vec<(String, String)>, Option<ErrorReply>),
    /// SIMULATE-FAILURE: replaces what was armed before, whatever the reply is.
    SimulateFailure(Vec<SimulatedFailure>, SimulationReply),
    /// HELP.
    Help,
    /// RAFT STATUS (extension).
    RaftStatus,
    /// RAFT MEMBERS (extension).
    RaftMembers,
    /// RAFT AUDIT (extension), with the maximum number of entries.
    RaftAudit(Option<usize>),
    /// RAFT FOUND (extension): bootstrap a cluster from this sentinel.
    RaftFound,
    /// RAFT REMOVE (extension): remove a stopped sentinel from the cluster.
    RaftRemove {
        /// The sentinel.
        myid: SentinelId,
        /// DRYRUN: report the effect without changing anything.
        dry_run: bool,
    },
    /// RAFT RESUME (extension): resume managing a master that another cluster also manages.
    RaftResume(String),
    /// PEER (extension): upgrade the connection to the protocol between sentinels.
    Peer {
        /// The sender's [`crate::peer::PEER_VERSION`].
        version: u32,
        /// The sender's cluster ID, sent in hexadecimal; `None` (`-`) if it has not joined one.
        cluster_id: Option<u64>,
        /// The remaining arguments (authentication).
        rest: Vec<Bytes>,
    },
}

/// Arguments of MONITOR. Sentinel checks in this order: quorum and port are numbers, quorum is positive (all
/// done here), host, duplicate name, range of the port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MonitorArgs {
    /// Name as given.
    pub name: String,
    /// Host as given.
    pub host: String,
    /// Port as given: any number.
    pub port: i64,
    /// At least 1.
    pub odown_quorum: u32,
}

impl MonitorArgs {
    /// The address when host names are off.
    ///
    /// # Errors
    /// Not a literal IP address; a port outside 0..=65535.
    pub fn literal_address(&self) -> Result<HostPort, ErrorReply> {
        if literal_ip(&self.host).is_none() {
            return Err(ErrorReply::invalid_host());
        }
        let port = u16::try_from(self.port).map_err(|_| ErrorReply::port_out_of_range())?;
        Ok(HostPort::new(self.host.as_str(), port))
    }
}

/// One option of SET and its value or values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetPair {
    /// The option name as the client wrote it, which errors and `+set` echo.
    pub option: String,
    /// In lower case; one of [`SET_OPTIONS`].
    pub key: String,
    /// Its value.
    pub value: String,
    /// The second value of `rename-command`.
    pub second: Option<String>,
}

/// Options that SET knows; `rename-command` takes two values, all others one.
pub const SET_OPTIONS: &[&str] = &[
    "down-after-milliseconds",
    "failover-timeout",
    "parallel-syncs",
    "durability",
    "quorum",
    "notification-script",
    "client-reconfig-script",
    "auth-pass",
    "auth-user",
    "rename-command",
    "master-reboot-down-after-period",
    "primary-reboot-down-after-period",
    "crash-down-after-milliseconds",
    "replica-witness",
    "data-grace",
    "data-park",
    "auto-failover",
    "forget-replicas-after",
    "fence-isolated-master",
    "trust-aof",
];

/// Parameters of CONFIG SET and GET, in the order of GET's reply.
pub const CONFIG_PARAMETERS: &[&str] = &[
    "resolve-hostnames",
    "announce-hostnames",
    "announce-ip",
    "announce-port",
    "sentinel-user",
    "sentinel-pass",
    "loglevel",
];

/// What SIMULATE-FAILURE answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SimulationReply {
    /// All modes are known.
    Armed,
    /// Parsing stopped at HELP, so the reply lists the modes.
    Help,
    /// Parsing stopped at an unknown mode.
    Unknown,
}

/// Where SIMULATE-FAILURE crashes the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SimulatedFailure {
    /// `crash-after-election`: this sentinel has become the failover leader.
    AfterElection,
    /// `crash-after-promotion`: the replica was promoted.
    AfterPromotion,
    /// `crash-after-open` (extension): the start of the failover is committed.
    AfterOpen,
    /// `crash-after-choose` (extension): the chosen replica is committed.
    AfterChoose,
    /// `crash-after-switch` (extension): the new master's address is committed.
    AfterSwitch,
}

pub(super) fn request(request: SentinelRequest) -> Parsed {
    Ok(Request::Sentinel(request))
}

macro_rules! without_arguments {
    ($($name:ident => $variant:ident,)*) => {
        $(pub(super) fn $name(_: &[Bytes]) -> Parsed {
            request(SentinelRequest::$variant)
        })*
    };
}

macro_rules! with_name {
    ($($name:ident => $variant:ident,)*) => {
        $(pub(super) fn $name(words: &[Bytes]) -> Parsed {
            request(SentinelRequest::$variant(text_at(words, 2)))
        })*
    };
}

without_arguments! {
    masters => Masters,
    myid => MyId,
    flushconfig => FlushConfig,
    pending_scripts => PendingScripts,
    help => Help,
}

with_name! {
    master => Master,
    replicas => Replicas,
    sentinels => Sentinels,
    get_master_addr => GetMasterAddr,
    remove => Remove,
    ckquorum => CkQuorum,
}

pub(super) fn is_master_down(words: &[Bytes]) -> Parsed {
    let number = |index: usize| {
        let word = words.get(index).map_or(&b""[..], |word| word);
        parse_integer(word).ok_or_else(ErrorReply::not_an_integer)
    };
    let port = u16::try_from(number(3)?).unwrap_or(0);
    request(SentinelRequest::IsMasterDown {
        address: HostPort::new(text_at(words, 2), port),
        current_epoch: number(4)?,
        run_id: text_at(words, 5),
    })
}

/// Rejects control characters, as newer Sentinel versions do. They would corrupt event lines and the rewritten configuration.
fn no_control_characters(words: &[Bytes], command: &str) -> Result<(), ErrorReply> {
    let has_one = |word: &Bytes| word.iter().any(u8::is_ascii_control);
    match words.iter().position(has_one) {
        Some(index) => Err(ErrorReply::control_characters(command, index)),
        None => Ok(()),
    }
}

pub(super) fn monitor(words: &[Bytes]) -> Parsed {
    no_control_characters(words, "MONITOR")?;
    if words
        .get(2)
        .is_some_and(|name| std::str::from_utf8(name).is_err())
    {
        return Err(ErrorReply::err("a master name must be UTF-8"));
    }
    let number = |index: usize| words.get(index).and_then(|word| parse_integer(word));
    let odown_quorum = number(5).ok_or_else(ErrorReply::invalid_quorum)?;
    let port = number(4).ok_or_else(ErrorReply::invalid_port)?;
    if odown_quorum <= 0 {
        return Err(ErrorReply::quorum_too_low());
    }
    request(SentinelRequest::Monitor(MonitorArgs {
        name: text_at(words, 2),
        host: text_at(words, 3),
        port,
        odown_quorum: u32::try_from(odown_quorum).map_err(|_| ErrorReply::invalid_quorum())?,
    }))
}

pub(super) fn set(words: &[Bytes]) -> Parsed {
    let mut pairs = Vec::new();
    let read = no_control_characters(words, "SET").and_then(|()| set_pairs(rest(words, 3), &mut pairs));
    request(SentinelRequest::Set {
        master: text_at(words, 2),
        pairs,
        malformed: read.err(),
    })
}

fn set_pairs(mut words: &[Bytes], pairs: &mut Vec<SetPair>) -> Result<(), ErrorReply> {
    while let [option, values @ ..] = words {
        let option = text(option);
        let key = option.to_ascii_lowercase();
        if !SET_OPTIONS.contains(&key.as_str()) {
            return Err(ErrorReply::set_unknown(&option));
        }
        let (value, second, more) = match (key.as_str(), values) {
            ("rename-command", [old, new, more @ ..]) => (old, Some(text(new)), more),
            ("rename-command", _) | (_, []) => return Err(ErrorReply::set_unknown(&option)),
            (_, [value, more @ ..]) => (value, None, more),
        };
        let is_text = std::str::from_utf8(value).is_ok();
        let value = text(value);
        if !is_text {
            return Err(ErrorReply::set_invalid(&option, &value));
        }
        pairs.push(SetPair {
            option,
            key,
            value,
            second,
        });
        words = more;
    }
    Ok(())
}

pub(super) fn reset(words: &[Bytes]) -> Parsed {
    let pattern = words.get(2).cloned().unwrap_or_default();
    request(SentinelRequest::Reset(pattern))
}

pub(super) fn info_cache(words: &[Bytes]) -> Parsed {
    let mut seen = std::collections::BTreeSet::new();
    let mut names: Vec<String> = rest(words, 2).iter().map(|word| text(word)).collect();
    names.retain(|name| seen.insert(name.clone()));
    request(SentinelRequest::InfoCache(names))
}

pub(super) fn config(words: &[Bytes]) -> Parsed {
    match rest(words, 2) {
        [word, patterns @ ..] if word.eq_ignore_ascii_case(b"get") && !patterns.is_empty() => {
            request(SentinelRequest::ConfigGet(patterns.to_vec()))
        }
        [word, pairs @ ..] if word.eq_ignore_ascii_case(b"set") && pairs.len() >= 2 => {
            no_control_characters(words, "CONFIG SET")?;
            let mut read = Vec::new();
            let malformed = config_pairs(pairs, &mut read).err();
            request(SentinelRequest::ConfigSet(read, malformed))
        }
        _ => Err(ErrorReply::config_usage()),
    }
}

fn config_pairs(words: &[Bytes], pairs: &mut Vec<(String, String)>) -> Result<(), ErrorReply> {
    for pair in words.chunks(2) {
        let parameter = text_at(pair, 0);
        let key = parameter.to_ascii_lowercase();
        if !CONFIG_PARAMETERS.contains(&key.as_str()) {
            return Err(ErrorReply::config_unknown(&parameter));
        }
        if pairs.iter().any(|(known, _)| *known == key) {
            return Err(ErrorReply::config_duplicate(&parameter));
        }
        let [_, value] = pair else {
            return Err(ErrorReply::config_missing(&parameter));
        };
        if std::str::from_utf8(value).is_err() {
            return Err(ErrorReply::config_invalid(&parameter, &text(value)));
        }
        pairs.push((key, text(value)));
    }
    Ok(())
}

pub(super) fn debug(words: &[Bytes]) -> Parsed {
    let mut pairs = Vec::new();
    for pair in rest(words, 2).chunks(2) {
        let parameter = text_at(pair, 0);
        let [_, value] = pair else {
            let incomplete = Some(ErrorReply::debug_unknown(&parameter));
            return request(SentinelRequest::Debug(pairs, incomplete));
        };
        pairs.push((parameter, text(value)));
    }
    request(SentinelRequest::Debug(pairs, None))
}

pub(super) fn simulate_failure(words: &[Bytes]) -> Parsed {
    let mut failures = Vec::new();
    for word in rest(words, 2) {
        failures.push(match word.to_ascii_lowercase().as_slice() {
            b"crash-after-election" => SimulatedFailure::AfterElection,
            b"crash-after-promotion" => SimulatedFailure::AfterPromotion,
            b"crash-after-open" => SimulatedFailure::AfterOpen,
            b"crash-after-choose" => SimulatedFailure::AfterChoose,
            b"crash-after-switch" => SimulatedFailure::AfterSwitch,
            b"help" => return request(SentinelRequest::SimulateFailure(failures, SimulationReply::Help)),
            _ => {
                return request(SentinelRequest::SimulateFailure(
                    failures,
                    SimulationReply::Unknown,
                ));
            }
        });
    }
    request(SentinelRequest::SimulateFailure(failures, SimulationReply::Armed))
}

pub(super) fn raft(words: &[Bytes]) -> Parsed {
    let given = words.get(2).cloned().unwrap_or_default();
    match (given.to_ascii_lowercase().as_slice(), rest(words, 3)) {
        (b"status", []) => request(SentinelRequest::RaftStatus),
        (b"members", []) => request(SentinelRequest::RaftMembers),
        (b"audit", []) => request(SentinelRequest::RaftAudit(None)),
        (b"audit", [count]) => match text(count).parse() {
            Ok(count) => request(SentinelRequest::RaftAudit(Some(count))),
            Err(_) => Err(ErrorReply::not_an_integer()),
        },
        (b"found", []) => request(SentinelRequest::RaftFound),
        (b"remove", [myid]) => remove_sentinel(myid, false),
        (b"remove", [myid, word]) if word.eq_ignore_ascii_case(b"dryrun") => remove_sentinel(myid, true),
        // A misspelt DRYRUN must not remove the sentinel.
        (b"remove", [_, _]) => Err(ErrorReply::syntax()),
        (b"resume", [name]) => request(SentinelRequest::RaftResume(text(name))),
        (b"status" | b"members" | b"audit" | b"found" | b"remove" | b"resume", _) => {
            Err(ErrorReply::wrong_arity("sentinel|raft"))
        }
        _ => Err(ErrorReply::unknown_subcommand("sentinel", &given)),
    }
}

fn remove_sentinel(myid: &Bytes, dry_run: bool) -> Parsed {
    let myid = SentinelId::new(text(myid)).map_err(|_| ErrorReply::invalid_sentinel_id(myid))?;
    request(SentinelRequest::RaftRemove { myid, dry_run })
}

pub(super) fn peer(words: &[Bytes]) -> Parsed {
    let version = text_at(words, 2).parse();
    let cluster_id = match text_at(words, 3).as_str() {
        "-" => Ok(None),
        text => u64::from_str_radix(text, 16).map(Some),
    };
    match (version, cluster_id) {
        (Ok(version), Ok(cluster_id)) => request(SentinelRequest::Peer {
            version,
            cluster_id,
            rest: rest(words, 4).to_vec(),
        }),
        _ => Err(ErrorReply::not_an_integer()),
    }
}
