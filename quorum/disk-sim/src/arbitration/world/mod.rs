//! Simulates several arbitration state machines and a disk on a virtual clock.
//!
//! | file | responsibility |
//! |---|---|
//! | this file | the event loop |
//! | `actions` | external actions on the nodes and the disk |
//! | `arbiter` | a node's arbiter: its steps and orders |
//! | `beliefs` | each node's ownership events and proofs |
//! | `commands` | a command's trip to the disk and back |
//! | `keeper` | stopping, freezing and thawing a node's command |
//! | `lapses` | what is observed of twins and of lapsed terms |
//! | `operator` | starting processes again, and machines that visit |
//! | `rehearsals` | the steps of a takeover, and the changes that an owner times |
//! | `retimes` | `qctl log retime`, and the times in the log's label |
//! | `storage_network` | faults of paths and of the array; what must survive them |
//! | `stop_marks` | hand-overs without a log |
//! | `successors` | hand-overs to a named node |
//! | `tenancies` | a node's use of the disk, decided by the production machine |
//! | `stalls` | host stalls, and how they are reported to the machine |
//! | `watch` | passing each node's inputs and outputs to the checkers |
//! | `writes` | a data write's trip from the host to the medium, and its acknowledgement |
//!
//! Each node runs the shipped `Control`, so the world only plays its threads. It starts a process
//! only when no write of an earlier one is in flight on the node's nexuses, unless it informs the
//! machine of them. See [`crate::arbitration::faults`] for the fault model and
//! [`crate::arbitration::checkers`] for the properties.

mod actions;
mod arbiter;
mod beliefs;
mod commands;
mod keeper;
mod lapses;
mod operator;
mod rehearsals;
pub(super) mod retimes;
mod stalls;
mod stop_marks;
mod storage_network;
mod successors;
pub(super) mod tenancies;
#[cfg(test)]
mod tests;
mod watch;
mod writes;

use crate::arbitration::checkers::{Checkers, survival::Survival};
use crate::arbitration::counts::Counts;
use crate::arbitration::disk::{Disk, Nexus};
use crate::arbitration::faults::{Chances, FaultKind};
use crate::arbitration::log::QuorumLog;
use crate::arbitration::node::{Belief, Node, TriggeredEvent};
use crate::arbitration::trial::Trials;
use crate::arbitration::words::ms;
use crate::clock::Clock;
use crate::phases::Suffering;
use crate::rng::Rng;
use crate::san::Array;
use crate::schedule::Schedule;
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{Config, Message, Mode, ParkedMark, PathId, Request};
use quorum_protocol::tenancy::FreezeInput;
use scsi::logical_unit::Behaviour;
use scsi::reservation::{Key, Verb};
use std::time::Duration;
use writes::Writes;

/// A simulated disk with its nodes, event queue and checkers.
pub struct World {
    /// The world's time.
    pub now: Instant,
    /// The disk.
    pub disk: Disk,
    nodes: Vec<Node>,
    queue: Schedule<Step>,
    /// The source of all randomness.
    pub rng: Rng,
    /// The fault rates.
    pub chances: Chances,
    /// A node that is exempt from faults.
    pub spared: Option<u8>,
    /// Whether the fault phase is over. Faults that were already scheduled are skipped too.
    pub healed: bool,
    /// The trace, which stays empty if tracing is off.
    pub timeline: Vec<String>,
    trace_level: TimelineDetail,
    /// The property checkers.
    pub checkers: Checkers,
    /// The statistics.
    pub counts: Counts,
    /// The state of guard trials, if enabled.
    pub trials: Option<Trials>,
    /// The hand-over marker in the modelled superblock. That superblock also holds `epoch` and
    /// `epoch_term`.
    mark: Option<ParkedMark>,
    epoch: Option<Key>,
    epoch_term: u64,
    next_nexus: u32,
    writes: Writes,
    /// The real log, if this world has one.
    log: Option<QuorumLog>,
    /// How long an accepted write stays in the target's queue, unless a fault delays it.
    pub linger: Duration,
    /// How often an owner writes, and how often a node's application signals to its arbiter that it
    /// is healthy.
    pub rhythm: ActivityIntervals,
    /// Rate of timers that exceed the allowed lateness, per thousand. With `None`, each node uses
    /// its fixed lateness.
    pub late_timers: Option<u64>,
    /// The end of the current disk outage.
    outage_until: Instant,
    /// When the disk lost its reservation, and which healthy node owned the disk at that time.
    open_since: Option<DiskOpenSince>,
    /// Whether an operator left the disk unreserved, which is possible even with APTPL.
    opened_by_operator: bool,
    last_owner: Option<u8>,
    violations_traced: usize,
    /// Whether the disk has been unreserved at any time since the last `Held` event.
    opened_since_held: bool,
    /// The time of the last `Held` on any node.
    held_at: Instant,
    /// When a foreign initiator disabled APTPL.
    aptpl_off_since: Option<Instant>,
    /// Whether a CLEAR or a power loss has ever removed all registrations.
    was_ever_cleared: bool,
    /// Whether this is a [SAN world](crate::arbitration::san_run). Its processes end with their
    /// term and start again, and its hosts queue their writes.
    pub(crate) is_san: bool,
    array: Array,
    survival: Survival,
    /// Number of commands and leaders that have started.
    services: u64,
    pub(crate) retimes: retimes::Retimes,
    successors: successors::Successors,
    /// The source of extra hand-overs, in a storm with stop marks.
    stop_mark_rng: Option<Rng>,
}

/// The moment at which the disk became open.
#[derive(Clone, Copy, Debug)]
struct DiskOpenSince {
    at: Instant,
    owner: Option<u8>,
}

/// The timeline's level of detail.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TimelineDetail {
    /// No tracing.
    Nothing,
    /// The machines' events, except successful reservation checks.
    Events,
    /// Events, faults and commands.
    Everything,
}

/// The intervals of periodic activity.
#[derive(Clone, Copy, Debug)]
pub struct ActivityIntervals {
    /// Interval between an owner's writes.
    pub write: Duration,
    /// Interval at which the application signals to its arbiter that it is healthy.
    pub feed: Duration,
}

/// A scheduled event.
#[derive(Clone, Debug)]
enum Step {
    Effect(ArrivingCommand),
    Reply {
        node: u8,
        incarnation: u32,
        message: Message,
    },
    /// The keeper reports that it has frozen or thawed the command, or with `None`, ended it.
    Keeper {
        node: u8,
        incarnation: u32,
        report: Option<FreezeInput>,
    },
    /// Starts a process, unless the node has had another since `incarnation`.
    Again {
        node: u8,
        incarnation: u32,
    },
    /// A visiting machine is switched off.
    VisitEnds {
        node: u8,
    },
    /// The service that was promised to survive a pause must be running by now.
    PromiseDue,
    Feed {
        node: u8,
        incarnation: u32,
    },
    WriteArrives {
        token: u64,
    },
    WriteLands {
        token: u64,
    },
    WriteEnds {
        token: u64,
        landed: Option<writes::WriteOutcome>,
    },
    Resume {
        node: u8,
        pause: u32,
    },
    /// A path comes back.
    PathUp {
        node: u8,
        path: u16,
    },
    /// Tries again to start a process. The start is delayed until the previous process's commands
    /// have completed.
    StartDrained {
        node: u8,
    },
    Fed {
        node: u8,
    },
    Ambush {
        node: u8,
        what: TriggeredEvent,
    },
    NotEating {
        node: u8,
    },
}

/// A command that reaches the disk.
#[derive(Clone, Debug)]
struct ArrivingCommand {
    node: u8,
    incarnation: u32,
    nexus: Nexus,
    path: PathId,
    verb: Verb,
    sent_at: Instant,
    reply_at: Option<Instant>,
    late: bool,
    /// Whether the sender's clock had stopped during the term in which it sent the command.
    clock_stopped: bool,
}

impl Suffering for World {
    fn now(&self) -> Instant {
        self.now
    }

    fn run(&mut self, span: Duration) {
        Self::run(self, span);
    }

    fn is_broken(&self) -> bool {
        !self.checkers.violations.is_empty()
    }
}

impl World {
    /// Creates a fault-free world with a disk and no nodes.
    #[must_use]
    pub fn new(seed: u64, disk: Disk) -> Self {
        Self {
            now: Instant::ZERO,
            disk,
            nodes: Vec::new(),
            queue: Schedule::default(),
            rng: Rng(seed),
            chances: Chances::default(),
            spared: None,
            healed: false,
            timeline: Vec::new(),
            trace_level: TimelineDetail::Events,
            checkers: Checkers::default(),
            counts: Counts::default(),
            trials: None,
            mark: None,
            epoch: None,
            epoch_term: 0,
            next_nexus: 1,
            writes: Writes::default(),
            log: None,
            linger: Duration::from_millis(1),
            rhythm: ActivityIntervals {
                write: Duration::from_millis(37),
                feed: Duration::from_millis(50),
            },
            late_timers: None,
            outage_until: Instant::ZERO,
            open_since: None,
            opened_by_operator: false,
            last_owner: None,
            violations_traced: 0,
            opened_since_held: false,
            held_at: Instant::ZERO,
            aptpl_off_since: None,
            was_ever_cleared: false,
            is_san: false,
            array: Array::default(),
            survival: Survival::default(),
            services: 0,
            retimes: retimes::Retimes::default(),
            successors: successors::Successors::default(),
            stop_mark_rng: None,
        }
    }

    /// Makes owners keep a real `qlog` on the disk.
    pub(crate) fn keep_a_log(&mut self) {
        self.log = Some(QuorumLog::new());
    }

    /// Sets the timeline's level of detail.
    pub(crate) const fn set_timeline_detail(&mut self, timeline_detail: TimelineDetail) {
        self.trace_level = timeline_detail;
    }

    // ----------------------------------------------------------------- nodes

    /// Adds a node without starting it.
    pub fn add(&mut self, config: Config, clock: Clock) {
        let times = config.times;
        let window = (times.challenge_wait + times.self_stop + times.defend_interval * 2) * 11 / 10;
        self.checkers.live_owner.set_window(window);
        let mut node = Node::new(config, clock);
        for _ in 0..node.config.paths {
            node.nexuses.push(self.new_nexus());
        }
        self.nodes.push(node);
    }

    /// Adds a clone, which has the original's node number in `config` but its own nexuses. The
    /// world identifies the clone by `number`.
    #[cfg(feature = "script")]
    pub(crate) fn add_copy(&mut self, number: u8, config: Config, clock: Clock) {
        self.add(config, clock);
        if let Some(copy) = self.nodes.last_mut() {
            copy.number = number;
        }
    }

    /// Returns the nodes in the order in which they were added.
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Looks up a node by number.
    pub fn node(&mut self, number: u8) -> Option<&mut Node> {
        self.nodes.iter_mut().find(|node| node.number == number)
    }

    fn index_of(&self, number: u8) -> usize {
        let place = self.nodes.iter().position(|node| node.number == number);
        place.unwrap_or_else(|| panic!("there is no node {number}"))
    }

    fn new_nexus(&mut self) -> Nexus {
        let nexus = Nexus(self.next_nexus);
        self.next_nexus += 1;
        self.disk.log_in(nexus);
        nexus
    }

    /// Returns the nodes that consider themselves `Held` or `Owner`.
    pub(crate) fn nodes_claiming_ownership(&self) -> impl Iterator<Item = &Node> {
        self.nodes
            .iter()
            .filter(|node| node.belief != Belief::Nothing)
    }

    // ------------------------------------------------------------------ time

    /// Runs the world for `span`.
    pub fn run(&mut self, span: Duration) {
        let end = self.now + span;
        while let Some((at, what)) = self.next(end) {
            self.now = self.now.max(at);
            self.checkers.now = self.now;
            self.counts.events += 1;
            match what {
                NextEvent::Tick(index) => self.tick(index),
                NextEvent::Write(index) => self.write(index),
                NextEvent::Queue => {
                    if let Some(step) = self.queue.take() {
                        self.execute_step(step);
                    }
                }
            }
            if self.checkers.violations.len() > self.violations_traced {
                self.violations_traced = self.checkers.violations.len();
                let last = self.checkers.violations.last().map(ToString::to_string);
                self.trace_detail(|| format!("!! VIOLATED {}", last.unwrap_or_default()));
            }
        }
        self.now = end;
        self.counts.simulated += span;
    }

    /// Returns the next event up to `end`. Ties go to timers, then writes, then queued events.
    fn next(&self, end: Instant) -> Option<(Instant, NextEvent)> {
        let mut best: Option<(Instant, NextEvent)> = None;
        let mut offer = |at: Instant, next: NextEvent| {
            let at = at.max(self.now);
            if at <= end && best.is_none_or(|(sooner, _)| at < sooner) {
                best = Some((at, next));
            }
        };
        for (index, node) in self.nodes.iter().enumerate() {
            if let Some(at) = node.tick_at() {
                offer(at, NextEvent::Tick(index));
            }
        }
        for (index, node) in self.nodes.iter().enumerate() {
            if let Some(at) = node.next_write_time() {
                offer(at, NextEvent::Write(index));
            }
        }
        if let Some(at) = self.queue.next_at() {
            offer(at, NextEvent::Queue);
        }
        best
    }

    fn schedule(&mut self, after: Duration, step: Step) {
        self.queue.put(self.now + after, step);
    }

    fn execute_step(&mut self, step: Step) {
        match step {
            Step::Effect(effect) => self.apply_arriving_command(effect),
            Step::Reply {
                node,
                incarnation,
                message,
            } => {
                if let Some(index) = self.process(node, incarnation) {
                    self.deliver(index, message);
                }
            }
            Step::Feed { node, incarnation } => {
                if let Some(index) = self.process(node, incarnation) {
                    self.feed(index);
                }
            }
            Step::Keeper {
                node,
                incarnation,
                report,
            } => {
                if let Some(index) = self.process(node, incarnation) {
                    self.on_keeper_report(index, report);
                }
            }
            Step::Again { node, incarnation } => {
                if let Some(index) = self.process(node, incarnation) {
                    self.start_again(index);
                }
            }
            Step::VisitEnds { node } => self.end_visit(node),
            Step::PromiseDue => self.check_promise(),
            Step::WriteArrives { token } => self.on_write_arrived(token),
            Step::WriteLands { token } => self.apply_write(token),
            Step::WriteEnds { token, landed } => self.deliver_write_result(token, landed),
            Step::Resume { node, pause } => {
                let index = self.index_of(node);
                if self.nodes[index].pauses == pause {
                    self.resume(node);
                }
            }
            Step::PathUp { node, path } => self.path(node, path, true),
            Step::StartDrained { node } => self.start_drained(node),
            Step::Ambush { node, what } => self.inject_triggered_event(node, what),
            Step::Fed { node } => {
                let index = self.index_of(node);
                self.nodes[index].hungry = false;
                // The application resumes feeding the arbiter a little later, so the fault still
                // counts.
                self.checkers.live_owner.on_node_fault(self.now, node);
            }
            Step::NotEating { node } => {
                let index = self.index_of(node);
                self.nodes[index].eats_attentions = false;
            }
        }
    }

    /// Returns the index of a node, unless its process `incarnation` has been replaced.
    fn process(&self, number: u8, incarnation: u32) -> Option<usize> {
        Some(self.index_of(number)).filter(|index| self.nodes[*index].incarnation == incarnation)
    }

    /// Runs one turn of the application's loop, which feeds the arbiter and ticks the tenancy.
    fn feed(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if !node.hungry && !node.paused {
            node.fed_at = node.clock.to_local_time(self.now);
            let fed = Request::Fed(node.fed_at);
            self.request(index, fed);
        }
        // A process that ends below takes this step with it.
        let node = &self.nodes[index];
        let (node, incarnation) = (node.number, node.incarnation);
        if !self.tick_retime(index) && self.tick_tenancy_or_exit(index) {
            return self.exit(index);
        }
        self.schedule(self.rhythm.feed, Step::Feed { node, incarnation });
    }

    // -------------------------------------------------------------- machines

    fn tick(&mut self, index: usize) {
        self.notice_lateness(index);
        self.run_arbiter(index);
        self.draw_lateness(index);
    }

    /// Appends a line to the timeline.
    fn append_to_timeline(&mut self, text: &str) {
        let at = ms(self.now.elapsed_since_zero());
        self.timeline.push(format!("{at:>8} {text}"));
    }

    /// Traces a fault or action, if full tracing is on.
    fn trace_detail(&mut self, text: impl FnOnce() -> String) {
        if self.trace_level == TimelineDetail::Everything {
            let text = text();
            self.append_to_timeline(&text);
        }
    }

    /// Counts and traces a fault.
    fn count_and_trace_fault(&mut self, kind: FaultKind, about: impl FnOnce() -> String) {
        self.counts.count_fault(kind);
        self.survival.on_fault(self.now);
        self.trace_detail(|| format!("!! {}: {}", kind.name(), about()));
    }

    fn is_hostile(&self) -> bool {
        self.disk.behaviour() == Behaviour::Hostile
    }

    fn mode(&self) -> Mode {
        self.nodes
            .first()
            .map_or(Mode::Persistent, |node| node.config.mode)
    }
}

#[derive(Clone, Copy)]
enum NextEvent {
    Tick(usize),
    Write(usize),
    Queue,
}
