//! The keeper itself: a small process between a program and its command, which silences the command when it must.
//!
//! ```text
//!   program ───socket───► keeper ──────► CMD ──► grandchildren …
//!     dies (SIGKILL too)  ─►  KILL to everything below
//!     hangs, is stopped   ─►  at the end of the time: TERM, grace, KILL; or everything is frozen
//!     says stop or fence  ─►  the same, now
//!             keeper dies ─►  the kernel kills CMD (parent-death signal); the program adopts and kills the rest
//! ```
//!
//! Invariants:
//! * nothing below the keeper outlives it, and it says `ended` only when nothing is left below;
//! * its own clock is CLOCK_BOOTTIME, and it needs no word from the program to act at the end of the time;
//! * it hears what has come before it looks at that clock, and starts nothing when the time is over;
//! * the command is TERMed once; a later order can only bring the KILL nearer;
//! * a command that is frozen at the end is never thawed in order to be stopped;
//! * a command that is started from a terminal has it, until it ends (see [`terminal`]).
//!
//! [`terminal`]: super::terminal

use super::cgroup::Cgroup;
use super::deadline::Deadline;
use super::family::{Family, Freezing};
use super::leash::{
    be_born_in, begin_in, default_sigchld, die_with_parent, inherited, unblock_signals,
};
use super::message::{KeeperOrder, Report, UNPROVED};
use super::terminal::Terminal;
use crate::host::now;
use crate::host::realtime::make_thread_preferred;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal, killpg};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, RawFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// What of a line is kept when no line end comes: orders are far shorter.
const LINE_MAX: usize = 256;

/// So many reads at most before the next look at the clock: more than a socket holds.
const READS_MAX: usize = 4096;

/// From one look at what a KILL has left to the next: soon at first, for what was forked meanwhile, and
/// then ever later, for what hangs in the kernel.
const KILL_AGAIN: Duration = Duration::from_millis(2);
const KILL_AGAIN_MAX: Duration = Duration::from_secs(1);

/// From one look at whether all stand still to the next.
const FREEZE_AGAIN: Duration = Duration::from_millis(1);

/// How often it is seen to that what is frozen stays so: anybody may send a signal, or write to a control group.
const FROZEN_LOOK: Duration = Duration::from_secs(1);

/// What has to die is killed then, frozen or not.
const FREEZE_MAX: Duration = Duration::from_millis(100);

/// What a keeper does when the time of its command is over.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AtTheEnd {
    /// TERM, and KILL after the grace.
    Stop {
        /// Between the two.
        grace: Duration,
    },
    /// The command stands still until it is thawed or killed.
    Freeze,
}

/// What a keeper is told when it is started: the arguments of its process.
#[derive(Debug)]
pub struct Charge {
    /// `--channel`: the descriptor of the socket to the program.
    pub channel: RawFd,
    /// `--until-ns`: the command may run until this point on CLOCK_BOOTTIME.
    pub until: Duration,
    /// `--deadline`: the descriptor of the memory in which that point is moved on. Orders move it on as well.
    pub deadline: Option<RawFd>,
    /// `--loss-grace-ns` or `--freeze`.
    pub at_the_end: AtTheEnd,
    /// `--directory`: where the command begins.
    pub directory: Option<PathBuf>,
    /// `--cgroup`: the control group of the command, made already.
    pub cgroup: Option<PathBuf>,
    /// Behind `--`: the command and its arguments, at least one.
    pub command: Vec<OsString>,
}

/// Keeps a command until nothing of it is left. For a process that does nothing else, on its main thread.
///
/// # Errors
/// When the system refuses what a keeper needs; nothing was started then.
pub fn keep(charge: Charge) -> io::Result<()> {
    Keeper::new(&charge)?.run(&charge)
}

struct Keeper {
    channel: UnixStream,
    received: Vec<u8>,
    /// Nothing more will come: the program is dead.
    is_alone: bool,
    timer: TimerFd,
    children: SignalFd,
    until: Duration,
    deadline: Option<Deadline>,
    at_the_end: AtTheEnd,
    terminal: Option<Terminal>,
    /// The command, once it was started; it leads its own group.
    command: Option<Pid>,
    family: Family,
    ending: Ending,
    frost: Frost,
}

/// How far the end of the command has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ending {
    /// It may run.
    Not,
    /// TERM was sent, KILL follows then.
    Terminating { kill_at: Duration },
    /// It is being frozen, to be killed when it stands still, or then.
    Freezing { kill_at: Duration },
    /// KILL was sent, and is sent again until nothing is left.
    Killing {
        again_at: Duration,
        interval: Duration,
    },
}

/// Whether the command stands still.
#[derive(Clone, Copy, Debug)]
enum Frost {
    /// It may move.
    Not,
    /// Everybody is being told to.
    Coming {
        freezing: Freezing,
        again_at: Duration,
    },
    /// Everybody does; the next look is then.
    There { look_at: Duration },
}

/// What waiting for the children brought.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reaped {
    /// This one has ended, with this status (128 + n after signal n).
    One(Pid, u8),
    /// This one has been stopped, and stands still.
    Stood(Pid),
    /// There are children, and none of them has ended.
    NoneYet,
    /// There is no child, and so no descendant, any more.
    NoneLeft,
}

impl Keeper {
    fn new(charge: &Charge) -> io::Result<Self> {
        // Not the program's name: whoever kills that must leave somebody to kill the command.
        nix::sys::prctl::set_name(c"cmd-keeper")?;
        // From now on orphans below this process become its children.
        nix::sys::prctl::set_child_subreaper(true)?;
        let mut signals = SigSet::empty();
        for signal in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP] {
            signals.add(signal);
        }
        // They mean the program, which will say what to do; systemd sends TERM to every process of a unit.
        // Whoever hands a terminal over from the background is stopped, unless it blocks this.
        signals.add(Signal::SIGTTOU);
        signals.thread_block()?;
        let mut child = SigSet::empty();
        child.add(Signal::SIGCHLD);
        child.thread_block()?;
        default_sigchld()?;
        let channel = UnixStream::from(inherited(charge.channel)?);
        channel.set_nonblocking(true)?;
        let terminal = match charge.at_the_end {
            AtTheEnd::Stop { .. } => Terminal::of_parent(),
            // A service, whoever started it.
            AtTheEnd::Freeze => None,
        };
        let deadline = charge.deadline.map(inherited).transpose()?;
        let deadline = deadline.map(Deadline::from);
        let cgroup = charge.cgroup.clone().map(Cgroup::at);
        Ok(Self {
            channel,
            received: Vec::new(),
            is_alone: false,
            timer: TimerFd::new(ClockId::CLOCK_BOOTTIME, TimerFlags::TFD_CLOEXEC)?,
            children: SignalFd::with_flags(&child, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?,
            until: charge.until,
            deadline,
            at_the_end: charge.at_the_end,
            terminal,
            command: None,
            family: Family::new(Some(Pid::this()), cgroup),
            ending: Ending::Not,
            frost: Frost::Not,
        })
    }

    fn run(mut self, charge: &Charge) -> io::Result<()> {
        if !self.may_start() {
            self.report(Report::NotStarted { errno: UNPROVED });
            return Ok(());
        }
        let pid = match start(charge) {
            Ok(pid) => pid,
            Err(error) => {
                let errno = error.raw_os_error().unwrap_or(0);
                self.family.end_childless();
                self.report(Report::NotStarted { errno });
                return Ok(());
            }
        };
        self.command = Some(pid);
        if let Some(terminal) = &self.terminal {
            terminal.hand_to(pid);
        }
        self.report(Report::Started { pid: pid.as_raw() });
        if self.at_the_end == AtTheEnd::Freeze {
            // On a host that is busy the deadline holds all the same. Best effort; the command is ordinary.
            let _as_it_is = make_thread_preferred();
        }
        let status = self.keep(pid)?;
        if let Some(terminal) = &self.terminal {
            terminal.take_back();
        }
        self.family.end_childless();
        self.report(Report::Ended { status });
        Ok(())
    }

    /// Is there time at this moment, and has nobody asked for the end?
    fn may_start(&mut self) -> bool {
        self.hear();
        let at = clock();
        self.look_at_deadline(at);
        self.ending == Ending::Not && matches!(self.frost, Frost::Not) && at < self.until
    }

    /// Until nothing is left below: the command's status.
    fn keep(&mut self, pid: Pid) -> io::Result<u8> {
        let mut status = None;
        loop {
            match reap() {
                Reaped::One(ended, with) => {
                    if ended == pid {
                        status = Some(with);
                    }
                    continue;
                }
                Reaped::Stood(stopped) => {
                    if stopped == pid && self.ending == Ending::Not && self.terminal.is_some() {
                        // By ^Z, or by a read before the terminal was its own: nobody else would let it go on.
                        let _gone = killpg(pid, Signal::SIGCONT);
                    }
                    continue;
                }
                Reaped::NoneLeft => return Ok(status.unwrap_or(u8::MAX)),
                // What it leaves behind ends too: whoever waits for the end may rely on it.
                Reaped::NoneYet if status.is_some() => self.kill(),
                Reaped::NoneYet => {}
            }
            // A prolongation that has come in time counts, however late this process runs.
            self.hear();
            let at = clock();
            self.look_at_deadline(at);
            if !matches!(self.ending, Ending::Killing { .. }) {
                self.see_to_frost(at);
            }
            self.act_on_time(at);
            self.wait(at)?;
        }
    }

    /// Whoever prolongs the time of many wakes none of them: each looks when its own is over.
    fn look_at_deadline(&mut self, at: Duration) {
        if at >= self.until
            && let Some(until) = self.deadline.as_ref().and_then(Deadline::get)
        {
            self.until = self.until.max(until.elapsed_since_zero());
        }
    }

    fn act_on_time(&mut self, at: Duration) {
        match self.ending {
            Ending::Not if at >= self.until => self.fence(true),
            Ending::Terminating { kill_at } if at >= kill_at => self.kill(),
            Ending::Terminating { kill_at } if at >= self.until => match self.at_the_end {
                AtTheEnd::Stop { grace } => {
                    let sooner = kill_at.min(self.until + grace);
                    self.ending = Ending::Terminating { kill_at: sooner };
                }
                // Its time to stop in good order is over as well.
                AtTheEnd::Freeze => self.kill(),
            },
            Ending::Freezing { kill_at } if at >= kill_at => self.kill_now(),
            Ending::Killing { again_at, interval } if at >= again_at => {
                self.family.kill();
                let interval = (interval * 2).min(KILL_AGAIN_MAX);
                self.ending = Ending::Killing {
                    again_at: at + interval,
                    interval,
                };
            }
            Ending::Not
            | Ending::Terminating { .. }
            | Ending::Freezing { .. }
            | Ending::Killing { .. } => {}
        }
    }

    /// When something is due next, if nothing comes before.
    fn due(&self, at: Duration) -> Duration {
        let frost = match self.frost {
            Frost::Not => None,
            Frost::Coming { again_at, .. } => Some(again_at),
            Frost::There { look_at } => Some(look_at),
        };
        let ending = match self.ending {
            // What is frozen has no end to wait for.
            Ending::Not => frost.is_none().then_some(self.until),
            Ending::Terminating { kill_at } if self.until > at => Some(kill_at.min(self.until)),
            Ending::Terminating { kill_at } | Ending::Freezing { kill_at } => Some(kill_at),
            Ending::Killing { again_at, .. } => return again_at,
        };
        let due = frost.into_iter().chain(ending).min();
        due.unwrap_or(at + FROZEN_LOOK)
    }

    /// Until a child ends, an order comes, or something is due.
    fn wait(&self, at: Duration) -> io::Result<()> {
        let due = TimeSpec::from_duration(self.due(at).max(Duration::from_nanos(1)));
        let flags = TimerSetTimeFlags::TFD_TIMER_ABSTIME;
        self.timer.set(Expiration::OneShot(due), flags)?;
        let mut waited_for = vec![
            PollFd::new(self.timer.as_fd(), PollFlags::POLLIN),
            PollFd::new(self.children.as_fd(), PollFlags::POLLIN),
        ];
        // A dead program's socket is readable for ever; there is nothing more to hear then.
        if !self.is_alone && !matches!(self.ending, Ending::Killing { .. }) {
            waited_for.push(PollFd::new(self.channel.as_fd(), PollFlags::POLLIN));
        }
        match poll(&mut waited_for, PollTimeout::NONE) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(errno.into()),
        }
        while let Ok(Some(_)) = self.children.read_signal() {}
        Ok(())
    }

    /// Takes all the orders that have come.
    fn hear(&mut self) {
        let mut bytes = [0; LINE_MAX];
        for _ in 0..READS_MAX {
            match self.channel.read(&mut bytes) {
                Ok(0) => return self.be_alone(),
                Ok(count) => self.received.extend_from_slice(&bytes[..count]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return self.be_alone(),
            }
            self.obey_received();
        }
    }

    fn be_alone(&mut self) {
        self.is_alone = true;
        self.kill();
    }

    fn obey_received(&mut self) {
        while let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = self.received.drain(..=end).collect();
            match std::str::from_utf8(&line).ok().and_then(KeeperOrder::parse) {
                Some(order) => self.obey(order),
                // Not our program, or a broken one: nobody says how long the command may run.
                None => self.kill(),
            }
        }
        if self.received.len() > LINE_MAX {
            self.kill();
        }
    }

    fn obey(&mut self, order: KeeperOrder) {
        match order {
            KeeperOrder::Until(at) => self.until = self.until.max(at),
            KeeperOrder::Fence => self.fence(false),
            KeeperOrder::Thaw(until) => self.thaw(until),
            KeeperOrder::Stop(_) if !matches!(self.frost, Frost::Not) => self.kill(),
            KeeperOrder::Stop(grace) => self.terminate(grace, false),
            KeeperOrder::Kill => self.kill(),
        }
    }

    /// The time of the command is over.
    fn fence(&mut self, unproved: bool) {
        match self.at_the_end {
            AtTheEnd::Stop { grace } => self.terminate(grace, unproved),
            AtTheEnd::Freeze => self.freeze(),
        }
    }

    fn terminate(&mut self, grace: Duration, unproved: bool) {
        let kill_at = clock() + grace;
        match self.ending {
            Ending::Not => {
                self.ending = Ending::Terminating { kill_at };
                if let Some(pid) = self.command {
                    // A stopped command could not hear the TERM.
                    let _gone = killpg(pid, Signal::SIGTERM);
                    let _gone = killpg(pid, Signal::SIGCONT);
                    self.report(Report::Terminating { unproved });
                }
            }
            Ending::Terminating { kill_at: before } => {
                let kill_at = kill_at.min(before);
                self.ending = Ending::Terminating { kill_at };
            }
            Ending::Freezing { .. } | Ending::Killing { .. } => {}
        }
    }

    /// Everybody is to stand still.
    fn freeze(&mut self) {
        if matches!(self.frost, Frost::Not) {
            let at = clock();
            self.frost = Frost::Coming {
                freezing: Freezing::default(),
                again_at: at,
            };
            self.see_to_frost(at);
        }
    }

    /// Goes on until everybody stands still, and sees to it that this stays so.
    fn see_to_frost(&mut self, at: Duration) {
        match self.frost {
            Frost::Coming { freezing, again_at } if at >= again_at => {
                self.freeze_more(freezing, at);
            }
            Frost::There { look_at } if at >= look_at => {
                if self.family.freeze() {
                    let look_at = at + FROZEN_LOOK;
                    self.frost = Frost::There { look_at };
                } else {
                    self.freeze_more(Freezing::default(), at);
                }
            }
            Frost::Not | Frost::Coming { .. } | Frost::There { .. } => {}
        }
    }

    fn freeze_more(&mut self, mut freezing: Freezing, at: Duration) {
        if !freezing.go_on(&self.family) {
            // Those that are to stand still need the processors at least as long as this look did.
            let done = clock();
            let again_at = done + FREEZE_AGAIN.max(done.saturating_sub(at));
            self.frost = Frost::Coming { freezing, again_at };
            return;
        }
        let look_at = at + FROZEN_LOOK;
        self.frost = Frost::There { look_at };
        self.report(Report::Frozen);
        if matches!(self.ending, Ending::Freezing { .. }) {
            self.kill_now();
        }
    }

    fn thaw(&mut self, until: Duration) {
        self.until = self.until.max(until);
        if self.ending == Ending::Not && clock() < self.until {
            // Whoever started us may have frozen it from there.
            self.frost = Frost::Not;
            self.family.thaw();
            self.report(Report::Thawed);
        }
    }

    /// The end. What is frozen at the end of its time is frozen before it is killed as well: a large process takes long to
    /// die, and does no harm meanwhile.
    fn kill(&mut self) {
        match (self.at_the_end, self.frost, self.ending) {
            (_, _, Ending::Freezing { .. } | Ending::Killing { .. }) => {}
            (AtTheEnd::Stop { .. }, _, _) | (_, Frost::There { .. }, _) => self.kill_now(),
            (AtTheEnd::Freeze, Frost::Not | Frost::Coming { .. }, _) => {
                let kill_at = clock() + FREEZE_MAX;
                self.ending = Ending::Freezing { kill_at };
                self.freeze();
            }
        }
    }

    fn kill_now(&mut self) {
        self.ending = Ending::Killing {
            again_at: clock() + KILL_AGAIN,
            interval: KILL_AGAIN,
        };
        let processes = self.family.kill();
        if processes > 0 {
            self.report(Report::Killing { processes });
        }
    }

    /// The program may be dead or stopped; the command ends all the same.
    fn report(&mut self, report: Report) {
        let _unheard = self.channel.write(report.line().as_bytes());
    }
}

fn clock() -> Duration {
    now().elapsed_since_zero()
}

/// Starts the command, in a process group of its own, to be killed by the kernel when the keeper dies.
fn start(charge: &Charge) -> io::Result<Pid> {
    let (program, arguments) = charge.command.split_first().ok_or(Errno::EINVAL)?;
    let mut child = Command::new(program);
    child.args(arguments).process_group(0);
    if let Some(directory) = &charge.directory {
        child.current_dir(directory);
    }
    die_with_parent(&mut child);
    unblock_signals(&mut child);
    if let Some(cgroup) = charge.cgroup.clone().map(Cgroup::at) {
        if !cgroup.processes().is_empty() {
            // Something of another command: neither may it be thawed, nor this one be frozen with it.
            return Err(Errno::EBUSY.into());
        }
        cgroup.thaw()?;
        if let Some(pid) = be_born_in(&mut child, &File::open(cgroup.directory())?)? {
            return Ok(pid);
        }
        // Last: the group may be frozen from outside, and what stands still there has to die with us all the same.
        begin_in(&mut child, cgroup.entrance()?);
    }
    let child = child.spawn()?;
    let pid = i32::try_from(child.id()).map_err(io::Error::other)?;
    Ok(Pid::from_raw(pid))
}

/// Waits for one child that has ended or was stopped, without blocking. Every child of a keeper is of its one command.
fn reap() -> Reaped {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG | WaitPidFlag::WUNTRACED)) {
            Ok(WaitStatus::Exited(pid, code)) => {
                return Reaped::One(pid, u8::try_from(code & 0xff).unwrap_or(u8::MAX));
            }
            Ok(WaitStatus::Signaled(pid, signal, _)) => {
                return Reaped::One(pid, 128 + u8::try_from(signal as i32).unwrap_or(0));
            }
            Ok(WaitStatus::Stopped(pid, _)) => return Reaped::Stood(pid),
            Ok(WaitStatus::StillAlive) => return Reaped::NoneYet,
            Ok(
                WaitStatus::Continued(_)
                | WaitStatus::PtraceEvent(..)
                | WaitStatus::PtraceSyscall(_),
            )
            | Err(Errno::EINTR) => {}
            Err(_) => return Reaped::NoneLeft,
        }
    }
}
