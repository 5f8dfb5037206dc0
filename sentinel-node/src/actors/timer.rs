//! Gives each actor a timer, and multiplexes all timers of a thread onto one tokio timer.
//!
//! After each step, an actor sets its timer to its core's next deadline, so a late wake-up causes one step and never a burst.
//! With thousands of actors, setting and cancelling a tokio timer for each costs a fifth of a sentinel's CPU. The deadlines are
//! therefore kept in one sorted list. Many probes are due at the same time, so one wake-up serves them all.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll, Waker, ready};
use std::time::Duration;

use actix::fut::ActorFuture;
use actix::{Actor, AsyncContext, Context};
use sentinel_core::time::MonoTime;
use tokio::time::{Instant, Sleep};

use crate::clock::SharedClock;

thread_local! {
    static ALARMS: RefCell<Alarms> = RefCell::default();
}

/// The deadlines of this thread's actors.
#[derive(Default)]
struct Alarms {
    due: BTreeMap<(MonoTime, u64), Rc<Signal>>,
    last_signal_id: u64,
    /// Whether a `Driver` is running. It ends with its runtime.
    has_driver: bool,
    /// The `Driver`'s waker, and the deadline that it is waiting for.
    driver: Option<(Waker, Option<MonoTime>)>,
}

impl Alarms {
    fn set(&mut self, at: MonoTime, signal: &Rc<Signal>) {
        self.due.insert((at, signal.number), Rc::clone(signal));
        if let Some((driver, until)) = &self.driver {
            if until.is_none_or(|until| at < until) {
                driver.wake_by_ref();
            }
        }
    }

    fn unset(&mut self, at: MonoTime, signal: &Signal) {
        self.due.remove(&(at, signal.number));
    }

    /// Removes and returns the alarms that are due by `until`.
    fn take(&mut self, until: MonoTime) -> Vec<Rc<Signal>> {
        let later = self.due.split_off(&(until.plus(1), 0));
        std::mem::replace(&mut self.due, later).into_values().collect()
    }
}

/// Wakes one actor.
#[derive(Default)]
struct Signal {
    number: u64,
    fired: Cell<bool>,
    actor: RefCell<Option<Waker>>,
}

impl Signal {
    /// Whether the signal has fired since the last call. Registers `task` to be woken the next time.
    fn take_fired(&self, task: &TaskContext<'_>) -> bool {
        let mut actor = self.actor.borrow_mut();
        if !actor.as_ref().is_some_and(|known| known.will_wake(task.waker())) {
            *actor = Some(task.waker().clone());
        }
        self.fired.take()
    }

    fn fire(&self) {
        self.fired.set(true);
        if let Some(actor) = &*self.actor.borrow() {
            actor.wake_by_ref();
        }
    }
}

/// The task that repeatedly sleeps until the earliest deadline and wakes the actors that are due.
struct Driver {
    sleep: Pin<Box<Sleep>>,
    /// The same moment on both clocks.
    anchor: (Instant, MonoTime),
}

impl Driver {
    fn instant(&self, at: MonoTime) -> Instant {
        let (instant, mono) = self.anchor;
        let later = instant + Duration::from_millis(at.ms_since(mono));
        let earlier = Duration::from_millis(mono.ms_since(at));
        later.checked_sub(earlier).unwrap_or(later)
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let _ = ALARMS.try_with(|alarms| {
            let mut alarms = alarms.borrow_mut();
            (alarms.has_driver, alarms.driver) = (false, None);
        });
    }
}

impl Future for Driver {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<()> {
        loop {
            let first = ALARMS.with_borrow_mut(|alarms| {
                let first = alarms.due.first_key_value().map(|((at, _), _)| *at);
                alarms.driver = Some((cx.waker().clone(), first));
                first
            });
            let Some(first) = first else {
                return Poll::Pending;
            };
            let at = self.instant(first);
            if self.sleep.deadline() != at {
                self.sleep.as_mut().reset(at);
            }
            ready!(self.sleep.as_mut().poll(cx));
            let due = ALARMS.with_borrow_mut(|alarms| alarms.take(first));
            due.iter().for_each(|signal| signal.fire());
        }
    }
}

/// The future that runs an actor's callback when its timer fires.
struct Alarm<A: Actor> {
    signal: Rc<Signal>,
    fire: fn(&mut A, &mut A::Context),
}

impl<A: Actor> ActorFuture<A> for Alarm<A> {
    type Output = ();

    fn poll(
        self: Pin<&mut Self>,
        actor: &mut A,
        ctx: &mut A::Context,
        task: &mut TaskContext<'_>,
    ) -> Poll<()> {
        if self.signal.take_fired(task) {
            (self.fire)(actor, ctx);
        }
        Poll::Pending
    }
}

/// An actor's timer. The first call of `arm` fixes its callback.
pub(super) struct Timer {
    clock: SharedClock,
    signal: Option<Rc<Signal>>,
    armed: Option<MonoTime>,
}

impl Timer {
    pub(super) fn new(clock: &SharedClock) -> Self {
        Self {
            clock: Arc::clone(clock),
            signal: None,
            armed: None,
        }
    }

    /// Makes the timer fire at `at`. `None` cancels it.
    pub(super) fn arm<A>(
        &mut self,
        ctx: &mut Context<A>,
        now: MonoTime,
        at: Option<MonoTime>,
        fire: fn(&mut A, &mut Context<A>),
    ) where
        A: Actor<Context = Context<A>>,
    {
        if self.signal.is_none() {
            let signal = Rc::clone(self.signal());
            ctx.spawn(Alarm { signal, fire });
        }
        self.set(now, at);
    }

    /// Polls the timer from the actor's own future. This fixes the polling order, which actix does not preserve among futures.
    pub(super) fn poll_fired(&mut self, task: &TaskContext<'_>) -> bool {
        self.signal().take_fired(task)
    }

    fn signal(&mut self) -> &Rc<Signal> {
        self.signal.get_or_insert_with(|| new_signal(&self.clock))
    }

    /// Like `arm`, but without a callback: see `poll_fired`.
    pub(super) fn set(&mut self, now: MonoTime, at: Option<MonoTime>) {
        // Keep an overdue deadline. If each message reset it, the timer of a busy actor would never fire.
        let is_due = |time: Option<MonoTime>| time.is_some_and(|time| time <= now);
        if self.armed == at || is_due(self.armed) && is_due(at) {
            return;
        }
        let before = std::mem::replace(&mut self.armed, at);
        let signal = self.signal();
        // The step that has just run covers any earlier wake-up.
        signal.fired.set(false);
        ALARMS.with_borrow_mut(|alarms| {
            if let Some(before) = before {
                alarms.unset(before, signal);
            }
            if let Some(at) = at {
                alarms.set(at, signal);
            }
        });
    }

    /// Disarms the timer after it has fired, and returns its deadline.
    pub(super) fn take_deadline(&mut self) -> Option<MonoTime> {
        self.armed.take()
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        if let (Some(signal), Some(at)) = (&self.signal, self.armed) {
            // At the end of the thread the list may be gone before the actor.
            let _ = ALARMS.try_with(|alarms| alarms.borrow_mut().unset(at, signal));
        }
    }
}

/// The first call on a runtime also starts the `Driver`.
fn new_signal(clock: &SharedClock) -> Rc<Signal> {
    let (number, has_driver) = ALARMS.with_borrow_mut(|alarms| {
        alarms.last_signal_id += 1;
        (
            alarms.last_signal_id,
            std::mem::replace(&mut alarms.has_driver, true),
        )
    });
    if !has_driver {
        let sleep = Box::pin(tokio::time::sleep(Duration::ZERO));
        // Read the clock again: the step's own timestamp can be old, because steps are slow at startup.
        let anchor = (sleep.deadline(), clock.mono());
        actix::spawn(Driver { sleep, anchor });
    }
    Rc::new(Signal {
        number,
        ..Signal::default()
    })
}

#[cfg(test)]
mod tests {
    use actix::System;
    use sentinel_core::time::WallTime;
    use tokio::sync::mpsc;

    use super::*;
    use crate::clock::Clock;

    /// A frozen clock, so that deadlines are relative to the start of the test.
    #[derive(Debug)]
    struct FrozenClock;

    impl Clock for FrozenClock {
        fn mono(&self) -> MonoTime {
            MonoTime(0)
        }

        fn wall(&self) -> WallTime {
            WallTime(0)
        }
    }

    /// Reports the deadline whenever its timer fires, and sets the next one.
    struct Sleeper {
        timer: Timer,
        times: Vec<u64>,
        sender: mpsc::UnboundedSender<u64>,
    }

    impl Sleeper {
        fn next(&mut self, ctx: &mut Context<Self>) {
            let at = self.times.pop().map(MonoTime);
            self.timer.arm(ctx, MonoTime(0), at, Self::wake);
        }

        fn wake(&mut self, ctx: &mut Context<Self>) {
            if let Some(at) = self.timer.take_deadline() {
                let _ = self.sender.send(at.0);
            }
            self.next(ctx);
        }
    }

    impl Actor for Sleeper {
        type Context = Context<Self>;

        fn started(&mut self, ctx: &mut Context<Self>) {
            // This deadline never fires, because an earlier one replaces it at once.
            self.timer
                .arm(ctx, MonoTime(0), Some(MonoTime(60_000)), Self::wake);
            self.next(ctx);
        }
    }

    /// An actor with an overdue timer and a constant stream of messages.
    struct Busy {
        timer: Timer,
        now: MonoTime,
        sender: mpsc::UnboundedSender<Option<MonoTime>>,
    }

    #[derive(actix::Message)]
    #[rtype(result = "()")]
    struct Work;

    impl Actor for Busy {
        type Context = Context<Self>;
    }

    impl actix::Handler<Work> for Busy {
        type Result = ();

        fn handle(&mut self, _: Work, ctx: &mut Context<Self>) {
            let wake = |busy: &mut Self, _: &mut Context<Self>| {
                busy.sender.send(busy.timer.take_deadline()).unwrap()
            };
            self.timer.arm(ctx, self.now, Some(self.now), wake);
            self.now = self.now.plus(1);
        }
    }

    #[test]
    fn due_alarms_are_taken_in_order() {
        let mut alarms = Alarms::default();
        for (number, at) in [(1, 40), (2, 30), (3, 0), (4, 2)] {
            alarms.set(
                MonoTime(at),
                &Rc::new(Signal {
                    number,
                    ..Signal::default()
                }),
            );
        }
        let due: Vec<u64> = alarms
            .take(MonoTime(30))
            .iter()
            .map(|signal| signal.number)
            .collect();
        assert_eq!(due, [3, 4, 2]);
    }

    #[test]
    fn messages_do_not_postpone_an_overdue_timer() {
        System::new().block_on(async {
            let (sender, mut receiver) = mpsc::unbounded_channel();
            let clock: SharedClock = Arc::new(FrozenClock);
            let (timer, now) = (Timer::new(&clock), MonoTime(0));
            let busy = Busy { timer, now, sender }.start();
            (0..5).for_each(|_| busy.try_send(Work).unwrap());
            assert_eq!(receiver.recv().await, Some(Some(MonoTime(0))));
        });
    }

    #[test]
    fn each_deadline_fires_once_and_never_early() {
        // Run twice on one thread, because the `Driver` ends with its runtime.
        for _ in 0..2 {
            System::new().block_on(async {
                let (sender, mut receiver) = mpsc::unbounded_channel();
                let began = crate::clock::Moment::now();
                for times in [vec![40, 1], vec![30, 2, 0]] {
                    let clock: SharedClock = Arc::new(FrozenClock);
                    let (timer, sender) = (Timer::new(&clock), sender.clone());
                    Sleeper { timer, times, sender }.start();
                }
                let mut all = Vec::new();
                while all.len() < 5 {
                    let at = receiver.recv().await.unwrap();
                    assert!(began.elapsed() >= Duration::from_millis(at));
                    all.push(at);
                }
                // After a stall several times are due together, and their actors run in any order.
                all.sort_unstable();
                assert_eq!(all, [0, 1, 2, 30, 40]);
            });
        }
    }
}
