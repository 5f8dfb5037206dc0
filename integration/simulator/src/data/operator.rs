//! An operator who comes after all faults are over, reads what the sentinels say, and does what docs/DATA.md says to do about it.
//! What is left alone by design is not left for ever.

use sentinel_core::data::{AttachRow, Attachment, Return, ReturnRow, Room, Truth};
use sentinel_core::failover::Wish;
use sentinel_core::replicated::Command;
use sentinel_proto::info::InstanceReport;

use super::redis::By;
use super::schedule::Profile;
use super::world::{Event, World};

/// He comes that long after healing: what comes right by itself has done so.
pub(crate) const COMES_AFTER_MS: u64 = 30_000;
/// ... and looks again.
const LOOKS_EVERY_MS: u64 = 5_000;

impl World {
    pub(crate) fn operator_looks(&mut self) {
        self.at(self.now + LOOKS_EVERY_MS, Event::Operator);
        let Some(node) = self.log.leader.filter(|leader| self.has_contact(*leader)) else {
            return;
        };
        let master = self.committed_master();
        let left: Vec<_> = (0..self.servers.list.len())
            .filter(|server| *server != master)
            .filter_map(|server| Some((server, self.left_alone(node, server)?)))
            .collect();
        let Some((server, row)) = left.first().copied() else {
            return self.look_at_master(node, master);
        };
        self.coverage.note("an operator decided");
        self.say(|| format!("-- the operator decides about R{server}, {row:?}"));
        // The loss of all servers is no ordinary day for the one that was not waited for.
        let is_expected = left
            .iter()
            .any(|(server, _)| self.invariants.unawaited.had_no_more(*server));
        if self.schedule.profile == Profile::Ordinary && !is_expected {
            let what = format!("R{server} needs an operator after an ordinary day: {row:?}");
            self.invariants.fail(super::invariants::Kind::Left, what);
        }
        if row == AttachRow::Foreign {
            self.coverage
                .note("an operator attached a server that was taken for somebody else's");
        }
        match row {
            // Whoever holds the data is named.
            AttachRow::MasterBlank => {
                self.others_given_up(server);
                let wish = Wish {
                    master: self.master.clone(),
                    target: Some(self.servers.list[server].address.clone()),
                    accept_loss: true,
                    coordinated: false,
                };
                self.ask_failover(node, wish);
            }
            AttachRow::Foreign => self.servers.follow(server, master, By::Hand),
            _ => {
                self.others_given_up(master);
                self.accept_loss(node, master);
            }
        }
    }

    /// A master that is asked about (its snapshot has an id that no sentinel ever saw) is the truth: nobody else holds more.
    fn look_at_master(&mut self, node: usize, master: usize) {
        let returned = |node: usize| self.room_of(node).and_then(|room| room.returned());
        // One sentinel has seen where its data comes from, and says so (`+foreign-instance`); too few others have.
        let is_kept = |node: usize| matches!(returned(node), None | Some((Return::Keep, _)));
        let is_disputed =
            || (0..self.nodes.len()).any(|node| self.nodes[node].memory.is_some() && is_kept(node));
        let decides = match returned(node) {
            Some((Return::Ask, row)) => Some(row),
            Some((Return::Replace, row @ ReturnRow::ForeignReplaced)) => is_disputed().then_some(row),
            // Its replicas have copied it, so it stays; that it is of the group nobody has seen.
            Some((Return::Keep, row)) => self.is_told_of(node, master).then_some(row),
            _ => None,
        };
        if let Some(row) = decides {
            self.coverage.note("an operator decided");
            self.say(|| format!("-- the operator decides about the master, {row:?}"));
            self.others_given_up(master);
            self.accept_loss(node, master);
        }
    }

    /// Whether `why` says that a server is somebody else's.
    fn is_told_of(&self, node: usize, server: usize) -> bool {
        let of = &self.nodes[node];
        let (now, wall) = (of.mono(self.now), of.wall(self.now));
        let explained = of
            .memory
            .as_ref()
            .and_then(|m| m.groups.explain(&self.master, now, wall));
        let mut remarks = explained.into_iter().flat_map(|explained| explained.remarks);
        remarks.any(|r| r.server == self.servers.list[server].address && r.name() == "foreign-instance")
    }

    /// What a node knows while no plan is open.
    fn room_of(&self, node: usize) -> Option<Room<'_>> {
        let state = &self.log.states[self.nodes[node].applied];
        let soft = self.nodes[node]
            .memory
            .as_ref()?
            .groups
            .groups()
            .get(&self.master)?;
        let group = state
            .groups
            .get(&self.master)
            .filter(|group| group.plan.is_none())?;
        let (now, wall) = (self.nodes[node].mono(self.now), self.nodes[node].wall(self.now));
        Some(Room::new(group, &soft.instances, now, wall))
    }

    /// Why a server stays as it is, for a node.
    pub(crate) fn left_alone(&self, node: usize, server: usize) -> Option<AttachRow> {
        let room = self.room_of(node)?;
        match room.attach(&self.servers.list[server].address) {
            (Attachment::Ask | Attachment::Refuse, row) => Some(row),
            _ => None,
        }
    }

    /// `SENTINEL ACCEPT-LOSS <name>`.
    fn accept_loss(&mut self, node: usize, master: usize) {
        let report = |server: usize| self.servers.info(server, true).map(InstanceReport::parse);
        let others: Vec<_> = (0..self.servers.list.len())
            .filter(|server| *server != master && self.answering(node, *server).is_some())
            .filter_map(|server| Some((&self.servers.list[server].address, report(server)?)))
            .collect();
        let shown = others.iter().map(|(address, report)| (*address, report));
        let truth = report(master).and_then(|master| Truth::of(&master, shown));
        let address = self.servers.list[master].address.clone();
        if let Some(truth) = truth {
            let master = self.master.clone();
            self.propose(
                node,
                None,
                Command::AcceptLoss {
                    master,
                    address,
                    truth,
                },
            );
        }
    }
}
