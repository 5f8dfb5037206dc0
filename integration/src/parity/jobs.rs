//! Runs Celery, RQ and BullMQ workers through failovers. Two plain clients run alongside, to count errors that frameworks hide.
//!
//! A worker that exits is restarted after the failover, and catches up before the next. A busy worker exits by chance under
//! either sentinel, so a busy row fails only if ours adds exits in more than half of the failovers. On a saturated machine, a
//! busy worker may never catch up, and its row is then an error.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::operations::{self as op, Operation};
use super::topology::{ALL, Network, Setup, Topology};
use crate::harness::libraries::job_runtime;
use crate::harness::process::{Process, find_program, tail};
use crate::harness::sentinel::{GROUP, Program};
use crate::harness::time::pause_ms;
use crate::harness::wait::wait_for;

const FRAMEWORKS: [&str; 3] = ["celery", "rq", "bullmq"];

/// A workload and a series of failovers.
#[derive(Debug, Clone, Copy)]
pub struct JobScenario {
    /// The row's name.
    pub name: &'static str,
    /// Jobs arrive ten times a second.
    pub is_busy: bool,
    /// How many failovers there are.
    pub failovers: usize,
    pub operation: Operation,
}

/// All scenarios with workers.
#[rustfmt::skip]
pub const JOB_SCENARIOS: [JobScenario; 4] = [
    JobScenario { name: "idle workers, planned failovers", is_busy: false, failovers: 10, operation: op::sentinel_failover },
    JobScenario { name: "busy workers, planned failovers", is_busy: true, failovers: 10, operation: op::sentinel_failover },
    JobScenario { name: "idle workers, crashes", is_busy: false, failovers: 5, operation: op::crash_master },
    JobScenario { name: "busy workers, crashes", is_busy: true, failovers: 5, operation: op::crash_master },
];

/// What happened to one framework.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Exits of the worker, which is then restarted.
    pub exits: usize,
    /// Accepted jobs that did not run.
    pub never_ran: usize,
    /// Jobs that ran more than once.
    pub ran_twice: usize,
}

/// How one run ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct JobOutcome {
    /// For Celery, RQ and BullMQ.
    pub frameworks: [Counts; 3],
    /// `-UNBLOCKED` and `-READONLY` replies to the plain clients.
    pub errors: usize,
}

impl JobOutcome {
    /// Whether any count is worse than in `other`. A job may be in flight when its connection closes.
    ///
    /// Under either implementation, a busy worker exits if a failover interrupts a job, which is likelier on a busy machine.
    /// Extra exits therefore count only if they exceed half the failovers. Chance can still cause that, mostly with few failovers.
    #[must_use]
    pub fn is_worse_than(&self, other: &Self, scenario: &JobScenario) -> bool {
        let by_chance = if scenario.is_busy {
            scenario.failovers.div_ceil(2)
        } else {
            0
        };
        let is_worse = |(own, other): (&Counts, &Counts)| {
            own.exits > other.exits + by_chance
                || own.never_ran > other.never_ran + super::IN_FLIGHT
                || own.ran_twice > other.ran_twice + super::IN_FLIGHT
        };
        self.errors > other.errors || self.frameworks.iter().zip(&other.frameworks).any(is_worse)
    }
}

impl fmt::Display for JobOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (
            name,
            Counts {
                exits,
                never_ran,
                ran_twice,
            },
        ) in FRAMEWORKS.iter().zip(self.frameworks)
        {
            write!(f, "{name} {exits}/{never_ran}/{ran_twice}, ")?;
        }
        write!(f, "{} errors", self.errors)
    }
}

struct Framework {
    name: &'static str,
    folder: PathBuf,
    /// The arguments of `env`, to which `spawn` appends the role.
    command: Vec<String>,
    sentinels: Vec<String>,
    worker: Option<Process>,
    exits: usize,
}

impl Framework {
    fn new(name: &'static str, d: &Topology) -> Result<Self> {
        let port = d.network.sentinel_port.number();
        Ok(Self {
            name,
            folder: d.file(name, 0, "log").parent().context("no folder")?.to_owned(),
            command: job_runtime(name)?,
            sentinels: ALL
                .map(|at| format!("{}:{port}", d.network.sentinel_ip(at)))
                .into(),
            worker: None,
            exits: 0,
        })
    }

    fn file(&self, extension: &str) -> PathBuf {
        self.folder.join(format!("{}.{extension}", self.name))
    }

    fn spawn(&self, role: &str) -> Result<Process> {
        let args = [
            &self.command[..],
            &[role.to_owned(), GROUP.to_owned()],
            &self.sentinels,
        ]
        .concat();
        let env = find_program("env").context("env is not installed")?;
        Process::spawn(self.name, &env, &args, &self.folder, &self.file(role))
    }

    /// Restarts a worker that has exited, as a service manager would.
    fn supervise(&mut self) -> Result<()> {
        if self
            .worker
            .as_mut()
            .is_none_or(|worker| worker.exit_status().is_some())
        {
            self.exits += usize::from(self.worker.is_some());
            self.worker = Some(self.spawn("worker")?);
        }
        Ok(())
    }

    /// Waits as long as the worker makes progress, so that jobs still in the queue do not count as lost.
    fn drain(&mut self) {
        while let left @ 1.. = self.counts().never_ran {
            let progress = wait_for("a queued job runs", Duration::from_secs(20), || {
                self.supervise()?;
                ensure!(self.counts().never_ran < left);
                Ok(())
            });
            if progress.is_err() {
                return;
            }
        }
    }

    /// Waits until the worker has run another job.
    fn await_job(&mut self) -> Result<()> {
        let before = line_counts(&self.file("ran")).len();
        let _producer = self.spawn("one-job")?;
        wait_for("the worker runs a job", Duration::from_secs(90), || {
            self.supervise()?;
            ensure!(
                line_counts(&self.file("ran")).len() > before,
                "{}",
                tail(&self.file("worker"), 20)
            );
            Ok(())
        })
    }

    /// Waits until the worker has no backlog, including the jobs that arrive meanwhile.
    ///
    /// A worker with a backlog is never idle, so the next crash would always interrupt a job, before any sentinel acts.
    fn catch_up(&mut self) -> Result<()> {
        self.await_job()?;
        wait_for("the worker catches up", Duration::from_secs(90), || {
            self.supervise()?;
            let accepted = std::fs::read_to_string(self.file("accepted")).unwrap_or_default();
            let ran = line_counts(&self.file("ran"));
            let newest = accepted.lines().next_back();
            ensure!(newest.is_none_or(|job| ran.contains_key(job)));
            Ok(())
        })
    }

    /// Starts a producer and waits for its jobs. RQ's exits if the master is down when it starts.
    fn start_producer(&self) -> Result<Process> {
        let accepted = || line_counts(&self.file("accepted")).len();
        let (before, producer) = (accepted(), self.spawn("producer")?);
        wait_for("the producer adds jobs", Duration::from_secs(90), || {
            // The first may be that of `await_job`.
            ensure!(accepted() > before + 1, "{}", tail(&self.file("producer"), 20));
            Ok(())
        })?;
        Ok(producer)
    }

    fn counts(&self) -> Counts {
        let ran = line_counts(&self.file("ran"));
        let accepted = line_counts(&self.file("accepted"));
        Counts {
            exits: self.exits,
            never_ran: accepted.keys().filter(|job| !ran.contains_key(*job)).count(),
            ran_twice: ran.values().filter(|times| **times > 1).count(),
        }
    }
}

/// How often each line occurs.
fn line_counts(file: &Path) -> BTreeMap<String, usize> {
    let mut times = BTreeMap::new();
    for line in std::fs::read_to_string(file).unwrap_or_default().lines() {
        *times.entry(line.to_owned()).or_default() += 1;
    }
    times
}

/// Repeats a command, reconnects at once through the sentinels without checking the role, and counts error replies.
fn count_errors(network: &Network, words: &[&str], is_over: &AtomicBool) -> usize {
    let mut errors = 0;
    for sentinel in ALL
        .into_iter()
        .cycle()
        .take_while(|_| !is_over.load(Ordering::SeqCst))
    {
        let master = network.master_at(sentinel);
        let Ok(mut client) = master.and_then(|master| network.connect(master, Duration::from_secs(10)))
        else {
            pause_ms(20);
            continue;
        };
        while let Ok(reply) = client.command(words) {
            let is_error = reply
                .error()
                .is_some_and(|error| error.starts_with("UNBLOCKED") || error.starts_with("READONLY"));
            errors += usize::from(is_error);
            pause_ms(2);
            if is_error || is_over.load(Ordering::SeqCst) {
                break;
            }
        }
    }
    errors
}

/// Runs `steps` while one client blocks and another writes, and counts their `-UNBLOCKED` and `-READONLY` replies.
pub fn errors_during(d: &mut Topology, steps: impl FnOnce(&mut Topology) -> Result<()>) -> Result<usize> {
    let (network, is_over) = (&*d.network.clone(), &AtomicBool::new(false));
    std::thread::scope(|scope| {
        let clients = [["BLPOP", "nothing", "2"], ["SET", "plain", "1"]]
            .map(|words| scope.spawn(move || count_errors(network, &words, is_over)));
        let is_blocked = |d: &Topology| {
            let clients = d.connect(d.master()?)?.observe(&["CLIENT", "LIST"])?.text()?;
            ensure!(clients.contains("cmd=blpop"));
            Ok(())
        };
        let done = d
            .wait("a client is blocked", || is_blocked(d))
            .and_then(|()| steps(d));
        is_over.store(true, Ordering::SeqCst);
        let errors: Option<usize> = clients.into_iter().map(|client| client.join().ok()).sum();
        done.and(errors.context("a client panicked"))
    })
}

/// Runs one scenario. An error means that its steps could not be carried out.
pub fn run_jobs(scenario: &JobScenario, setup: Setup, program: &Program) -> Result<JobOutcome> {
    let mut d = Topology::start(setup, program)?;
    let mut frameworks = Vec::new();
    for name in FRAMEWORKS {
        frameworks.push(Framework::new(name, &d)?);
    }
    frameworks.iter_mut().try_for_each(Framework::await_job)?;
    let busy = frameworks.iter().filter(|_| scenario.is_busy);
    let mut producers: Vec<Process> = busy.map(Framework::start_producer).collect::<Result<_>>()?;
    let errors = errors_during(&mut d, |d| {
        (0..scenario.failovers).try_for_each(|_| {
            (scenario.operation)(d)?;
            d.await_stable();
            ensure!(!d.is_stuck, "the group did not recover\n{}", d.logs());
            frameworks.iter_mut().try_for_each(Framework::catch_up)
        })
    })?;
    let is_running = |producer: &mut Process| producer.exit_status().is_none();
    ensure!(producers.iter_mut().all(is_running), "a producer has exited");
    drop(producers);
    frameworks.iter_mut().for_each(Framework::drain);
    Ok(JobOutcome {
        frameworks: std::array::from_fn(|at| frameworks[at].counts()),
        errors,
    })
}
