//! What a node does with a quorum disk, from the moment that it is held until it is given back or lost: the order of it.
//!
//! ```text
//!   Contending ──Held── mount ── claim the log ──Owner──► Owning ──command ends──► Releasing ──► over
//!        │                                                  │  └─asked to stop─► Stopping ──┘
//!        │                                                  └──loss──► Losing: the command is ended ──► over
//!        └──asked to stop, or nobody waits any longer──► Releasing
//! ```
//!
//! | file | what it decides |
//! |---|---|
//! | `taking` | from `Held` to the start of the command: what has to be there before |
//! | `working` | what becomes of the command, and of the disk when it ends |
//! | `leaving` | the ways out: given back, handed over by a mark in the log, lost, or left since something hangs |
//! | [`custody`] | everything between a cluster's node and its quorum disks, one or several |
//! | [`moving`] | how a cluster's owner goes to another disk |
//! | [`disks`] | which disk a node takes for the quorum disk |
//! | [`hosted`] | which disks of nodes and witnesses vote |
//! | [`recovery`] | how a cluster begins anew on a disk |
//! | [`Written`] | what may come next in the log of a term |
//!
//! The [arbiter's machine](crate::arbitration) says whose the disk is; this one has no say in that. A driver tells it
//! [the right](Tenancy::sees) that the arbiter sees, and then what has happened, and carries out what it leaves.
//!
//! Invariants:
//! * nothing is mounted or claimed before `Held`, and the command starts only under a proof that holds at that moment;
//! * the disk is given back only when nothing of the command is left, nothing is mounted, and nothing is under way on it;
//! * the mark of a hand-over is sent only by an owner that still has the disk, and after it there is no way back;
//! * a loss is acted on once; nothing is waited for without an end.

pub mod custody;
pub mod disks;
pub mod hosted;
mod io;
mod leaving;
pub mod moving;
pub mod recovery;
mod taking;
mod working;
mod written;

pub use io::{Input, LogPlace, Output, Past, Phase, Plan, Right};
pub use written::Written;

use crate::arbitration::Stopped;
use crate::{Instant, Machine};
use std::collections::VecDeque;
use std::time::Duration;

/// How long after its KILL was due a keeper may have nothing to say: it is stopped, or broken.
const KEEPER_LATE: Duration = Duration::from_secs(2);

/// The file system on the disk.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
enum Files {
    #[default]
    Unmounted,
    Mounting,
    Mounted,
    Unmounting,
    Detaching,
}

/// The log.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Log {
    /// Claims that are under way.
    claims: u32,
    /// It may be written.
    claimed: bool,
    /// The mark is to be sent after a clean round that was sent since then.
    mark_when_proved: Option<Instant>,
    /// The mark is being sent: whether it is on the disk is not known yet.
    mark: Option<Marking>,
    /// Whoever reads it takes the disk at once.
    marked: bool,
}

/// A mark under way.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Marking {
    /// The disk was lost meanwhile; what that means, the mark decides.
    lost: Option<(Instant, Stopped)>,
}

/// The command.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Command {
    /// It runs, or may.
    is_there: bool,
    /// How often its start was tried.
    starts: u32,
    /// When its keeper has to be gone, and the command with it.
    kill_keeper_at: Option<Instant>,
}

/// What a node does with the disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Tenancy {
    plan: Plan,
    now: Instant,
    right: Right,
    outbox: VecDeque<Output>,
    phase: Phase,
    /// The disk is ours as far as the arbiter is concerned; what has to be there before the command may still be missing.
    is_owner: bool,
    owned_since: Option<Instant>,
    files: Files,
    log: Log,
    command: Command,
    /// When nobody waits for the end of what is under way any more.
    give_up_at: Option<Instant>,
    /// It was asked to stop.
    asked: bool,
    arbiter_over: bool,
    /// What was waited for hangs.
    gave_up: bool,
    past: Past,
}

impl Tenancy {
    /// One that has not begun.
    #[must_use]
    pub fn new(plan: Plan) -> Self {
        Self {
            plan,
            now: Instant::ZERO,
            right: Right::NoTerm,
            outbox: VecDeque::new(),
            phase: Phase::Contending,
            is_owner: false,
            owned_since: None,
            files: Files::Unmounted,
            log: Log::default(),
            command: Command::default(),
            give_up_at: None,
            asked: false,
            arbiter_over: false,
            gave_up: false,
            past: Past::default(),
        }
    }

    /// What the arbiter says of the right to the disk now. Told before every input, for it may have changed since the last.
    pub const fn sees(&mut self, right: Right) {
        self.right = right;
    }

    /// How far it has come.
    #[must_use]
    pub const fn phase(&self) -> Phase {
        self.phase
    }

    /// What the ending is made of.
    #[must_use]
    pub const fn past(&self) -> &Past {
        &self.past
    }

    /// Nothing is left to do, or nothing that anybody waits for.
    #[must_use]
    pub const fn is_over(&self) -> bool {
        self.gave_up || self.past.left || self.arbiter_over && !self.has_work()
    }

    /// Something of it has not ended, or has not been heard.
    const fn has_work(&self) -> bool {
        let on_the_disk = matches!(
            self.files,
            Files::Mounting | Files::Unmounting | Files::Detaching
        );
        self.command.is_there || self.log.claims > 0 || self.log.mark.is_some() || on_the_disk
    }

    fn push(&mut self, output: Output) {
        self.outbox.push_back(output);
    }

    fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.push(Output::Enter(phase));
    }

    fn hear(&mut self, input: Input) {
        match input {
            Input::Tick => {}
            Input::Held => self.held(),
            Input::Owner => {
                self.is_owner = true;
                self.own();
            }
            Input::Retaken => self.retaken(),
            Input::Defended { proved_at } => self.defended(proved_at),
            Input::Stopped { at, why } => self.stopped(at, why),
            Input::Fenced => self.lose(),
            Input::ArbiterOver => {
                self.arbiter_over = true;
                let told = self
                    .log
                    .mark
                    .as_ref()
                    .is_some_and(|mark| mark.lost.is_some());
                if self.past.stopped.is_none() && !told {
                    self.lose();
                }
            }
            Input::AskedToStop => self.asked_to_stop(),
            Input::Mounted => self.mounted(),
            Input::NotMounted => self.not_mounted(),
            Input::Unmounted { error } => self.unmounted(error),
            Input::Detached => self.files = Files::Unmounted,
            Input::LogClaimed => self.log_claimed(),
            Input::LogFailed { fenced } => self.log_failed(fenced),
            Input::Marked { error, arrived } => self.marked(error, arrived),
            Input::NotMarked => self.not_marked(),
            Input::NotStarted { errno, unproved } => self.not_started(errno, unproved),
            Input::Killing => self.killing(),
            Input::Ended { status } => {
                self.past.status = Some(status);
                self.command_ended();
            }
        }
    }

    /// When nobody waits for the disk any longer. Whoever holds it waits for nobody.
    fn waits_until(&self) -> Option<Instant> {
        let contends = self.phase == Phase::Contending && !self.past.held;
        self.plan.wait_until.filter(|_| contends)
    }

    fn look_at_the_clock(&mut self) {
        let has_come = |at: Option<Instant>| at.is_some_and(|at| self.now >= at);
        let (waits_no_longer, kill_keeper) = (
            has_come(self.waits_until()),
            has_come(self.command.kill_keeper_at),
        );
        if waits_no_longer {
            self.past.waited_out = true;
            self.release();
        }
        if kill_keeper {
            self.command.kill_keeper_at = None;
            if self.command.is_there {
                self.push(Output::KillKeeper);
            }
        }
        if self.give_up_at.is_some_and(|at| self.now >= at) {
            self.give_up();
        }
    }
}

impl Machine for Tenancy {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Instant, input: Input) {
        self.now = now;
        self.hear(input);
        if !self.is_over() {
            self.look_at_the_clock();
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outbox.pop_front()
    }

    fn next_deadline(&self) -> Option<Instant> {
        let all = [
            self.waits_until(),
            self.command.kill_keeper_at,
            self.give_up_at,
        ];
        all.into_iter().flatten().min()
    }
}
