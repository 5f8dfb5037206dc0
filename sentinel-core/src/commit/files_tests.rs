use sentinel_proto::peer::LOG_VERSION;
use sentinel_proto::types::{HostPort, WallTime};

use super::*;
use crate::commit::{Command, Member, Outcome, apply};
use OptionChange::{AuthPass, DownAfterMs, Durability};

/// Three voters. Due options are applied after each record, as by the Raft leader.
struct Cluster {
    state: State,
    voters: BTreeSet<NodeId>,
}

fn name() -> MasterName {
    MasterName::new("m").unwrap()
}

impl Cluster {
    fn new(template: &[OptionChange]) -> Self {
        let mut this = Self {
            state: State {
                log_version: LOG_VERSION,
                ..State::default()
            },
            voters: BTreeSet::new(),
        };
        Arc::make_mut(&mut this.state.membership).cluster_id = 1;
        let mut options = GroupOptions::with_quorum(2);
        template.iter().for_each(|line| line.apply_to(&mut options));
        this.commit(Command::Monitor {
            master: name(),
            address: HostPort::new("r", 1),
            options,
            at: WallTime(0),
        });
        (1..=3).for_each(|port| this.start(None, port, template));
        this.commit(Command::EnableFailover { master: name() });
        this
    }

    fn commit(&mut self, command: Command) {
        let index = self.state.last_applied + 1;
        assert_eq!(apply(&mut self.state, index, &command).0, Outcome::Done);
    }

    fn set(&mut self, change: OptionChange) {
        self.commit(Command::SetOptions {
            master: name(),
            changes: vec![change],
        });
    }

    /// Starts a sentinel with an empty directory at `port`, in place of the voter at the port `replaced`.
    fn start(&mut self, replaced: Option<u16>, port: u16, template: &[OptionChange]) {
        let members = &self.state.members;
        let old = self
            .voters
            .iter()
            .copied()
            .find(|node| Some(members[node].address.port) == replaced);
        let node = NodeId(self.state.last_applied);
        let member = Member::without_key(
            SentinelId::new(format!("{:040}", node.0)).unwrap(),
            HostPort::new("s", port),
        );
        self.commit(Command::Admit {
            node,
            member: Box::new(member),
        });
        let lines = FileLines::from([(name(), [template, &[OptionChange::OdownQuorum(2)]].concat())]);
        let entry = RecordFile::if_needed(&self.state, node, &self.voters, &lines).unwrap();
        self.commit(Command::RecordFile(Box::new(entry)));
        assert_eq!(
            RecordFile::if_needed(&self.state, node, &self.voters, &lines),
            None
        );
        self.voters.retain(|voter| Some(*voter) != old);
        self.voters.insert(node);
        for change in due(&self.state, &self.voters, self.state.groups.get(&name()).unwrap()) {
            self.set(change);
        }
    }

    /// Replaces the voter at `port`. The replacement's port is higher by `shift`.
    fn replace(&mut self, port: u16, shift: u16, template: &[OptionChange]) -> GroupOptions {
        self.start(Some(port), port + shift, template);
        self.state.groups.get(&name()).unwrap().options.clone()
    }
}

#[test]
fn a_change_and_its_rollback_each_apply_with_the_majority() {
    for shift in [0, 10] {
        let (old, new) = ([DownAfterMs(60)], [DownAfterMs(5)]);
        let mut cluster = Cluster::new(&old);
        assert_eq!(cluster.replace(1, shift, &new).down_after_ms, 60);
        assert_eq!(cluster.replace(2, shift, &new).down_after_ms, 5);
        assert_eq!(cluster.replace(2 + shift, shift, &old).down_after_ms, 5);
        assert_eq!(cluster.replace(1 + shift, shift, &old).down_after_ms, 60);
    }
}

#[test]
fn an_unchanged_template_never_undoes_a_runtime_change() {
    for shift in [0, 10] {
        let template = [DownAfterMs(5)];
        let mut cluster = Cluster::new(&[]);
        (1..=3).for_each(|port| drop(cluster.replace(port, shift, &template)));
        cluster.set(DownAfterMs(7));
        for (round, port) in (1..5).flat_map(|round| (1..=3).map(move |port| (round, port))) {
            assert_eq!(
                cluster
                    .replace(port + round * shift, shift, &template)
                    .down_after_ms,
                7
            );
        }
    }
}

#[test]
fn replacing_the_one_file_that_differs_ends_its_value() {
    for shift in [0, 10] {
        let mut cluster = Cluster::new(&[]);
        cluster.replace(1, 0, &[DownAfterMs(5)]);
        cluster.set(DownAfterMs(5));
        assert_eq!(cluster.replace(1, shift, &[]).down_after_ms, 30_000);
    }
}

#[test]
fn a_change_applies_while_the_cluster_forms() {
    let mut cluster = Cluster::new(&[DownAfterMs(60)]);
    Arc::make_mut(&mut cluster.state.membership).enabled = Default::default();
    assert_eq!(cluster.replace(1, 0, &[DownAfterMs(5)]).down_after_ms, 60);
    assert_eq!(cluster.replace(2, 0, &[DownAfterMs(5)]).down_after_ms, 5);
}

#[test]
fn the_last_file_to_change_applies_when_all_agree() {
    let mut cluster = Cluster::new(&[]);
    (1..=2).for_each(|port| drop(cluster.replace(port, 0, &[DownAfterMs(5)])));
    cluster.set(DownAfterMs(7));
    assert_eq!(cluster.replace(3, 0, &[DownAfterMs(5)]).down_after_ms, 5);
}

#[test]
fn an_omitted_line_returns_to_its_default_but_does_not_end_sync() {
    let mut cluster = Cluster::new(&[AuthPass(Some("secret".to_owned())), Durability(true)]);
    let options = (1..=3)
        .map(|port| cluster.replace(port, 0, &[]))
        .collect::<Vec<_>>()
        .remove(2);
    assert_eq!((options.auth_pass, options.is_sync), (None, true));
}

impl Cluster {
    /// Restarts the voter at `port` with its directory, after its file's `DownAfterMs` was edited.
    fn edit(&mut self, port: u16, (from, to): (u64, u64)) {
        let member = self
            .state
            .members
            .values()
            .find(|member| member.address.port == port);
        let myid = member.unwrap().myid.clone();
        let lines = FileLines::from([(name(), vec![OptionChange::OdownQuorum(2), DownAfterMs(to)])]);
        let replaced = FileLines::from([(name(), vec![DownAfterMs(from)])]);
        for entry in RecordFile::of_edit(&self.state, &myid, &lines, &replaced, true) {
            self.commit(Command::RecordFile(Box::new(entry)));
        }
    }

    fn due(&self) -> Vec<OptionChange> {
        due(&self.state, &self.voters, &self.state.groups[&name()])
    }
}

#[test]
fn a_master_from_a_client_follows_only_files_that_had_its_password() {
    let password = |text: &str| AuthPass(Some(text.to_owned()));
    for (known, expected) in [("guess", "guess"), ("old", "new")] {
        for shift in [0, 10] {
            let mut cluster = Cluster::new(&[password("old")]);
            Arc::make_mut(cluster.state.groups.get_mut(&name()).unwrap())
                .options
                .is_from_client = true;
            cluster.set(password(known));
            cluster.replace(1, shift, &[password("new")]);
            cluster.replace(2, shift, &[password("new")]);
            let options = cluster.replace(3, shift, &[password("new")]);
            assert_eq!(options.auth_pass.as_deref(), Some(expected));
        }
    }
}

#[test]
fn an_edit_is_due_once_most_files_have_it() {
    let mut cluster = Cluster::new(&[DownAfterMs(2)]);
    cluster.edit(1, (2, 7));
    assert_eq!(cluster.due(), []);
    cluster.edit(2, (2, 7));
    assert_eq!(cluster.due(), [DownAfterMs(7)]);
}

#[test]
fn an_edit_of_rewritten_files_counts_even_if_it_restores_the_recorded_value() {
    let mut cluster = Cluster::new(&[DownAfterMs(2)]);
    cluster.set(DownAfterMs(5));
    cluster.edit(1, (5, 2));
    cluster.edit(2, (5, 2));
    assert_eq!(cluster.due(), [DownAfterMs(2)]);
}

#[test]
fn scripts_and_overridden_lines_are_not_recorded() {
    let explicit = [
        DownAfterMs(1),
        OptionChange::NotificationScript(Some("/a".to_owned())),
        DownAfterMs(2),
    ];
    let mut options = GroupOptions::with_quorum(2);
    explicit.iter().for_each(|line| line.apply_to(&mut options));
    assert_eq!(
        recorded_lines(&options, &explicit),
        [OptionChange::OdownQuorum(2), DownAfterMs(2)]
    );
}

#[test]
fn a_fence_that_was_turned_off_under_log_version_13_stays_off() {
    use crate::commit::Fence;
    let (unset, off) = (
        OptionChange::FenceMaster(Fence::Auto),
        OptionChange::FenceMaster(Fence::No),
    );
    for (is_in_files, is_set, expected) in [
        (true, false, Fence::No),
        (false, true, Fence::No),
        (false, false, Fence::Auto),
    ] {
        let mut cluster = Cluster::new(&Vec::from_iter(is_in_files.then(|| unset.clone())));
        cluster.state.log_version = 13;
        if is_set {
            let set = |change: &OptionChange| Command::SetOptions {
                master: name(),
                changes: vec![change.clone()],
            };
            let mut command = set(&off);
            command.adapt_to(&cluster.state);
            assert_eq!(command, set(&unset));
            cluster.commit(command);
        }
        cluster.commit(Command::RaiseLogVersion { version: 14 });
        assert_eq!(cluster.state.groups[&name()].options.fence, expected);
    }
}
