//! One loop that does the routines of all monitors of a crowd ([`Routine`]).
//!
//! A monitor leaves its routine and its connection at its seat, and sleeps. The loop sends the probes of a slot, reads their answers a moment
//! later or with the next ones, and tells the quorum actor of dozens in one message. Nobody is woken for an answer; but for a connection that ends, at once.
//!
//! The loop decides nothing. It wakes a monitor whose routine is over, and that takes both back: as it does before any other input. Where
//! it only stopped for an INFO or an assignment, and the core has a routine still, that begins at once.
//!
//! All of it is on the thread of the actors, so neither waits for the other.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};

use sentinel_core::groups::GroupsInput;
use sentinel_core::monitor::{Routine, Turn};
use sentinel_core::names::Names;
use sentinel_core::time::MonoTime;
use sentinel_proto::{HostPort, MasterName};

use super::messages::ToQuorum;
use super::monitor::MonitorPorts;
use super::timer::Timer;
use crate::clock::SharedClock;
use crate::net::hangups::Hangups;
use crate::read::counted::Mailbox;
use crate::read::view::{LastAnswer, NodeView};
use crate::redis::lent::{Found, Info, Lent};

/// After so many seats, less than a millisecond, the actors of this thread have their turn: each step of a failover waits for that.
const AT_ONCE: usize = 64;

/// What a monitor leaves at its seat.
pub(super) struct Errand {
    pub(super) routine: Routine,
    pub(super) connection: Lent,
    pub(super) master: MasterName,
    pub(super) address: HostPort,
    pub(super) last_answer: Arc<LastAnswer>,
    /// What host names resolved to when it began: with others it is over.
    pub(super) names: Arc<Names>,
    pub(super) monitor: Waker,
    /// For the monitor to read. Nothing is done before it has.
    pub(super) info: Option<Info>,
    /// The monitor has to go on with the connection.
    pub(super) is_over: bool,
}

impl Errand {
    fn goes_on(&self) -> bool {
        !self.is_over && self.info.is_none()
    }

    fn end(&mut self) {
        self.is_over = true;
        self.monitor.wake_by_ref();
    }

    /// Reads an answer that has come, before the monitor goes on. Returns whether the progress is to be told.
    pub(super) fn catch_up(&mut self, now: MonoTime) -> bool {
        let look = self.routine.closing_look();
        look.is_some_and(|look| self.take(look, now))
    }

    /// Returns whether the progress is to be told.
    fn take(&mut self, turn: Turn, now: MonoTime) -> bool {
        match turn {
            Turn::Ask { with_role, with_info } => self.is_over = !self.connection.ask(with_role, with_info),
            Turn::Look(role) => match self.connection.look(role) {
                Found::Nothing => {}
                Found::Expected(offset, info) => {
                    self.info = info;
                    return self.answered(offset, now);
                }
                Found::Other => self.is_over = true,
            },
            Turn::Over => self.is_over = true,
        }
        false
    }

    fn answered(&mut self, offset: Option<u64>, now: MonoTime) -> bool {
        let is_to_be_told = self.routine.answered(offset, now);
        let progress = self.routine.progress();
        let times = (self.routine.answered_probe(), progress.last_ok());
        self.last_answer.set(Some(times), progress.offset());
        self.last_answer.has_lain.store(true, Ordering::Relaxed);
        is_to_be_told
    }
}

/// See the module's description.
#[derive(Clone)]
pub(super) struct Round(Rc<RefCell<Seats>>);

struct Seats {
    clock: SharedClock,
    ports: Arc<MonitorPorts>,
    view: Arc<NodeView>,
    timer: Timer,
    /// There from the first errand on, with the task that goes round.
    hangups: Option<Hangups>,
    /// By seat. Monitors that were made together are probed together, and so lie side by side.
    errands: Vec<Option<Errand>>,
    free: Vec<usize>,
    /// When to look at which seats. An errand that was taken back may still be named.
    due: BTreeMap<MonoTime, Vec<usize>>,
}

impl Round {
    /// One without seats.
    pub(super) fn new(clock: &SharedClock, ports: &Arc<MonitorPorts>, view: &Arc<NodeView>) -> Self {
        Self(Rc::new(RefCell::new(Seats {
            clock: Arc::clone(clock),
            ports: Arc::clone(ports),
            view: Arc::clone(view),
            timer: Timer::new(clock),
            hangups: None,
            errands: Vec::new(),
            free: Vec::new(),
            due: BTreeMap::new(),
        })))
    }

    /// For as long as the runtime lives.
    async fn go(self) {
        loop {
            let (at, seats) = poll_fn(|cx| self.0.borrow_mut().poll_due(cx)).await;
            for few in seats.chunks(AT_ONCE) {
                self.0.borrow_mut().visit(at, few, seats.len());
                tokio::task::yield_now().await;
            }
            self.0.borrow_mut().set_timer();
        }
    }

    /// A seat for the life of a monitor.
    pub(super) fn seat(&self) -> Seat {
        let mut seats = self.0.borrow_mut();
        let number = seats.free.pop().unwrap_or(seats.errands.len());
        if number == seats.errands.len() {
            seats.errands.push(None);
        }
        Seat {
            round: self.clone(),
            number,
        }
    }
}

impl Seats {
    fn errand(&mut self, seat: usize) -> Option<&mut Errand> {
        self.errands.get_mut(seat)?.as_mut()
    }

    /// Ends the errands whose connections are closed. Ready with the seats of a slot that is due.
    fn poll_due(&mut self, cx: &mut Context<'_>) -> Poll<(MonoTime, Vec<usize>)> {
        for seat in self.hangups.as_ref().map(|h| h.closed(cx)).unwrap_or_default() {
            self.errand(seat).map(Errand::end);
        }
        if !self.timer.has_rung(cx) {
            return Poll::Pending;
        }
        self.timer.fired();
        let (at, mut seats) = self.due.pop_first().unwrap_or_default();
        seats.sort_unstable();
        seats.dedup();
        Poll::Ready((at, seats))
    }

    /// `slot`: how many are due with these. Mostly they all are due together again.
    fn visit(&mut self, at: MonoTime, seats: &[usize], slot: usize) {
        let (names, mut went_on) = (self.ports.names.names(), Vec::new());
        let mut next = Vec::with_capacity(seats.len());
        for &seat in seats {
            // Read for each: this process may be stopped between any two.
            let now = self.clock.mono().max(at);
            let is_due = |errand: &&mut Errand| errand.goes_on() && errand.routine.due() == at;
            let Some(errand) = self.errand(seat).filter(is_due) else {
                continue;
            };
            errand.is_over = !Arc::ptr_eq(&errand.names, &names);
            while errand.goes_on() && errand.routine.due() <= at {
                let turn = errand.routine.turn(now);
                if errand.take(turn, now) {
                    // Not before: a visit that only asks has nothing to tell.
                    went_on.reserve_exact(seats.len().saturating_sub(went_on.len()));
                    went_on.push((
                        errand.master.clone(),
                        errand.address.clone(),
                        errand.routine.progress(),
                    ));
                }
            }
            if errand.goes_on() {
                next.push((errand.routine.due(), seat));
            } else {
                errand.monitor.wake_by_ref();
            }
        }
        for together in next.chunk_by(|one, other| one.0 == other.0) {
            if let Some((due, _)) = together.first() {
                self.due
                    .entry(*due)
                    .or_insert_with(|| Vec::with_capacity(slot))
                    .extend(together.iter().map(|(_, seat)| seat));
            }
        }
        // What does not fit is told again in a second.
        let news = (!went_on.is_empty()).then_some(ToQuorum(GroupsInput::WentOn(went_on)));
        if news.is_some_and(|news| self.ports.quorum_actor.try_send(news).is_err()) {
            Mailbox::Quorum.was_full();
        }
    }

    fn set_timer(&mut self) {
        let first = self.due.first_key_value().map(|(at, _)| *at);
        self.timer.set(self.clock.mono(), first);
    }
}

/// Where one monitor leaves its errand.
pub(super) struct Seat {
    round: Round,
    number: usize,
}

impl Seat {
    /// Whether errands are taken: not on a system that cannot tell of connections that end, nor without a descriptor for that.
    pub(super) fn is_served(&self) -> bool {
        let mut seats = self.round.0.borrow_mut();
        if seats.hangups.is_none() {
            seats.hangups = Hangups::new().ok();
            if seats.hangups.is_some() {
                actix::spawn(self.round.clone().go());
            }
        }
        seats.hangups.is_some()
    }

    /// Leaves an errand with a connection that comes from the probe.
    pub(super) fn leave(&self, mut errand: Errand) {
        let is_watched = |hangups: &Hangups| hangups.watch(errand.connection.socket(), self.number).is_ok();
        if !self.round.0.borrow().hangups.as_ref().is_some_and(is_watched) {
            errand.end();
        }
        self.round
            .0
            .borrow()
            .view
            .routines
            .fetch_add(1, Ordering::Relaxed);
        self.put_back(errand);
    }

    /// Leaves one with the connection of the errand that was taken last.
    pub(super) fn put_back(&self, errand: Errand) {
        let mut seats = self.round.0.borrow_mut();
        seats
            .due
            .entry(errand.routine.due())
            .or_default()
            .push(self.number);
        seats.set_timer();
        if let Some(place) = seats.errands.get_mut(self.number) {
            *place = Some(errand);
        }
    }

    /// Whether an errand is being done.
    pub(super) fn is_busy(&self) -> bool {
        let mut seats = self.round.0.borrow_mut();
        seats.errand(self.number).is_some_and(|errand| errand.goes_on())
    }

    /// Says a hello on the connection of the errand. `false` = that is for the probe to do.
    pub(super) fn publish(&self, text: &str) -> bool {
        let mut seats = self.round.0.borrow_mut();
        let errand = seats.errand(self.number);
        errand.is_some_and(|errand| errand.goes_on() && errand.connection.publish(text))
    }

    /// Takes the errand, over or not; `None` = there is none. Its connection is put back, or released.
    pub(super) fn take(&self) -> Option<Errand> {
        self.round.0.borrow_mut().errands.get_mut(self.number)?.take()
    }

    /// The same, if it waits for the monitor.
    pub(super) fn take_if_stopped(&self) -> Option<Errand> {
        let mut seats = self.round.0.borrow_mut();
        seats
            .errands
            .get_mut(self.number)?
            .take_if(|errand| !errand.goes_on())
    }

    /// The connection goes back to the probe.
    pub(super) fn release(&self, connection: &Lent) {
        let seats = self.round.0.borrow();
        seats.view.routines.fetch_sub(1, Ordering::Relaxed);
        if let Some(hangups) = &seats.hangups {
            hangups.forget(connection.socket());
        }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        if let Some(errand) = self.take() {
            self.release(&errand.connection);
        }
        self.round.0.borrow_mut().free.push(self.number);
    }
}
