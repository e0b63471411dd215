//! The keeper: a small process between a program and its command, which stops or freezes the
//! command when necessary.
//!
//! ```text
//!   program ───socket───► keeper ──────► CMD ──► grandchildren …
//!     dies (SIGKILL too)  ─►  KILL to all descendants
//!     hangs, is stopped   ─►  at the deadline: TERM, grace, KILL; or everything is frozen
//!     sends stop or fence ─►  the same, immediately
//!             keeper dies ─►  the kernel kills CMD (parent-death signal);
//!                             the program adopts and kills the rest
//! ```
//!
//! Invariants:
//! * no descendant outlives the keeper, which reports `ended` only when none is left;
//! * the keeper uses CLOCK_BOOTTIME, and acts at the deadline without a message from the program;
//! * the keeper reads pending orders before it checks the clock, and starts nothing after the
//!   deadline;
//! * the command gets SIGTERM once; a later order can only bring SIGKILL forward;
//! * a command that is frozen at the deadline is never thawed in order to be stopped;
//! * a command that is started from a terminal owns the terminal until it exits (see [`terminal`]).
//!
//! [`terminal`]: super::terminal

use super::cgroup::Cgroup;
use super::deadline::Deadline;
use super::family::{Family, Freezing};
use super::message::{DEADLINE_EXPIRED_ERRNO, KeeperOrder, Report};
use super::shared_timer;
use super::terminal::Terminal;
use crate::host::now;
use crate::host::realtime::make_thread_preferred;
use crate::process::{descriptors, memory, process_name};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal, killpg};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use quorum_host::process::oom;
use quorum_host::process::pre_exec::{
    default_sigchld, die_with_parent, enter_cgroup, spawn_in_cgroup, take_inherited_fd,
    unblock_signals,
};
use quorum_host::shutdown::MountKey;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// Maximum length of an unterminated line from the parent, in bytes. Valid messages are far
/// shorter.
const LINE_MAX: usize = 256;

/// Maximum number of reads before the clock is checked again. Enough to drain a full socket.
const READS_MAX: usize = 4096;

/// Initial interval between SIGKILL passes. It starts short to catch newly forked processes, and
/// then backs off for processes that are blocked in the kernel.
const KILL_INTERVAL: Duration = Duration::from_millis(2);
const KILL_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Interval between checks of whether a freeze has completed.
const FREEZE_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Interval between checks that a frozen command is still frozen. Other processes can resume it
/// with a signal or a write to its cgroup.
const FROZEN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long to wait for the freeze that precedes a kill. After that the command is killed anyway.
const PRE_KILL_FREEZE_TIMEOUT: Duration = Duration::from_millis(100);

/// What a keeper does when its command's deadline expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeadlineAction {
    /// Send SIGTERM, and SIGKILL after the grace period.
    Stop {
        /// The time between SIGTERM and SIGKILL.
        grace: Duration,
    },
    /// Freeze the command until it is thawed or killed.
    Freeze,
}

/// The command-line arguments of a keeper process.
#[derive(Debug)]
pub struct KeeperArgs {
    /// `--channel`: the descriptor of the socket connected to the parent program.
    pub channel: RawFd,
    /// `--until-ns`: the command's deadline, on CLOCK_BOOTTIME.
    pub until: Duration,
    /// `--deadline`: the descriptor of the shared memory through which the parent extends the
    /// deadline. The parent can also extend it with a message.
    pub deadline: Option<RawFd>,
    /// `--loss-grace-ns` or `--freeze`.
    pub at_the_end: DeadlineAction,
    /// `--directory`: the command's working directory.
    pub directory: Option<PathBuf>,
    /// `--cgroup`: the command's cgroup, which must already exist.
    pub cgroup: Option<PathBuf>,
    /// After `--`: the command and its arguments. Must not be empty.
    pub command: Vec<OsString>,
}

/// Supervises a command until all its processes have exited. Call this on the main thread of a
/// dedicated process.
///
/// # Errors
/// Fails if the system denies a resource that the keeper needs. The command has not been started in
/// that case.
pub fn keep(charge: KeeperArgs) -> io::Result<()> {
    // The cgroup's path or the command may contain the name by which the parent is killed.
    let _best_effort = process_name::erase_arguments();
    keep_with(&charge, Extras::default())
}

/// What only a forked keeper gets.
#[derive(Default)]
pub(super) struct Extras {
    /// Additional variables for the command.
    pub(super) environment: Vec<(OsString, OsString)>,
    /// The [timer](shared_timer) that follows the shared deadline.
    pub(super) timer: Option<OwnedFd>,
}

/// Like [`keep`], for a forked keeper.
pub(super) fn keep_with(charge: &KeeperArgs, extras: Extras) -> io::Result<()> {
    let mut keeper = Keeper::new(charge, extras.timer)?;
    let ran = keeper.run(charge, &extras.environment);
    if let Some(mount) = keeper.mount.filter(|_| keeper.is_orphaned) {
        // The parent's next start tries again.
        let _best_effort = mount.shut_down();
    }
    ran
}

struct Keeper {
    channel: UnixStream,
    received: Vec<u8>,
    /// Whether the parent program has died, in which case no more requests will arrive.
    is_orphaned: bool,
    /// The parent's file system, whose cached writes must not outlive the parent.
    mount: Option<MountKey>,
    timer: TimerFd,
    shared_timer: Option<OwnedFd>,
    children: SignalFd,
    until: Duration,
    deadline: Option<Deadline>,
    at_the_end: DeadlineAction,
    terminal: Option<Terminal>,
    /// The command's PID, once started. The command leads its own process group.
    command: Option<Pid>,
    /// Whether the command itself has exited.
    has_exited: bool,
    family: Family,
    termination: Termination,
    freeze_state: FreezeState,
}

/// The progress of terminating the command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Termination {
    /// Termination has not begun.
    NotRequested,
    /// SIGTERM was sent, and SIGKILL follows at `kill_at`.
    Terminating { kill_at: Duration },
    /// The command is being frozen. It is killed once frozen, or at `kill_at` at the latest.
    Freezing { kill_at: Duration },
    /// SIGKILL was sent, and is repeated until no process is left.
    Killing {
        again_at: Duration,
        interval: Duration,
    },
}

/// Whether the command is frozen.
#[derive(Clone, Copy, Debug)]
enum FreezeState {
    /// The command may run.
    Thawed,
    /// The command's processes are being frozen.
    InProgress {
        freezing: Freezing,
        again_at: Duration,
    },
    /// All processes are frozen, and are checked again at `check_at`.
    Frozen { check_at: Duration },
}

/// The result of a non-blocking wait for children.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ReapOutcome {
    /// A child exited with the given status (128 + n after signal n).
    Exited(Pid, u8),
    /// A child was stopped by a signal.
    Stopped(Pid),
    /// There are children, but none has exited.
    NoneYet,
    /// No children are left, and therefore no descendants.
    NoneLeft,
}

impl Keeper {
    fn new(charge: &KeeperArgs, shared_timer: Option<OwnedFd>) -> io::Result<Self> {
        // Use a distinct process name. If the parent program is killed by name, the keeper then
        // survives and can kill the command.
        nix::sys::prctl::set_name(c"cmd-keeper")?;
        // From now on, orphaned descendants become children of this process.
        nix::sys::prctl::set_child_subreaper(true)?;
        let mut signals = SigSet::empty();
        for signal in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP] {
            signals.add(signal);
        }
        // The signals above are meant for the parent program, which will send the keeper a request.
        // They can arrive here too: systemd sends SIGTERM to every process of a unit. SIGTTOU would
        // stop the keeper when it hands over the terminal from the background.
        signals.add(Signal::SIGTTOU);
        signals.thread_block()?;
        let mut child = SigSet::empty();
        child.add(Signal::SIGCHLD);
        child.thread_block()?;
        default_sigchld()?;
        let channel = UnixStream::from(take_inherited_fd(charge.channel)?);
        channel.set_nonblocking(true)?;
        let terminal = match charge.at_the_end {
            DeadlineAction::Stop { .. } => Terminal::of_parent(),
            // The command is a service and gets no terminal, however it was started.
            DeadlineAction::Freeze => None,
        };
        let deadline = charge.deadline.map(take_inherited_fd).transpose()?;
        let deadline = deadline.map(Deadline::from);
        memory::lock(memory::Code::Libraries);
        descriptors::reserve(descriptors::FOR_ONE_THREAD)?;
        // Outside a cluster, the operator's adjustment applies to both keeper and command.
        if charge.at_the_end == DeadlineAction::Freeze {
            oom::protect();
        }
        let cgroup = charge.cgroup.clone().map(Cgroup::at);
        Ok(Self {
            channel,
            received: Vec::new(),
            is_orphaned: false,
            mount: None,
            timer: TimerFd::new(ClockId::CLOCK_BOOTTIME, TimerFlags::TFD_CLOEXEC)?,
            shared_timer,
            children: SignalFd::with_flags(&child, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?,
            until: charge.until,
            deadline,
            at_the_end: charge.at_the_end,
            terminal,
            command: None,
            has_exited: false,
            family: Family::prepared(Some(Pid::this()), cgroup),
            termination: Termination::NotRequested,
            freeze_state: FreezeState::Thawed,
        })
    }

    fn run(&mut self, charge: &KeeperArgs, environment: &[(OsString, OsString)]) -> io::Result<()> {
        if !self.may_start() {
            self.send_report(Report::NotStarted {
                errno: DEADLINE_EXPIRED_ERRNO,
            });
            return Ok(());
        }
        let pid = match start_command(charge, environment) {
            Ok(pid) => pid,
            Err(error) => {
                let errno = error.raw_os_error().unwrap_or(0);
                self.family.destroy_cgroup();
                self.send_report(Report::NotStarted { errno });
                return Ok(());
            }
        };
        self.command = Some(pid);
        if let Some(terminal) = &self.terminal {
            terminal.set_foreground_group(pid);
        }
        self.send_report(Report::Started { pid: pid.as_raw() });
        if self.at_the_end == DeadlineAction::Freeze {
            // Raise the priority (best effort) to meet the deadline on a busy host. The command
            // keeps its normal priority.
            let _best_effort = make_thread_preferred();
        }
        let status = self.supervise_command(pid)?;
        if let Some(terminal) = &self.terminal {
            terminal.restore_foreground();
        }
        // A health check runs in the command's cgroup but is not its descendant. Wait for the check
        // to exit, or the next start would be refused.
        let until = clock() + KILL_INTERVAL_MAX;
        while !self.family.destroy_cgroup() && clock() < until {
            std::thread::sleep(KILL_INTERVAL);
        }
        self.send_report(Report::Ended { status });
        Ok(())
    }

    /// Returns whether the deadline is still ahead and no stop has been requested.
    fn may_start(&mut self) -> bool {
        self.read_orders();
        let at = clock();
        self.refresh_deadline(at);
        self.termination == Termination::NotRequested
            && matches!(self.freeze_state, FreezeState::Thawed)
            && at < self.until
    }

    /// Supervises the command until no descendant is left, and returns its exit status.
    fn supervise_command(&mut self, pid: Pid) -> io::Result<u8> {
        let mut status = None;
        loop {
            match reap() {
                ReapOutcome::Exited(ended, with) => {
                    if ended == pid {
                        status = Some(with);
                        self.has_exited = true;
                    }
                    continue;
                }
                ReapOutcome::Stopped(stopped) => {
                    if stopped == pid
                        && self.termination == Termination::NotRequested
                        && self.terminal.is_some()
                    {
                        // The command was stopped by ^Z, or because it read from the terminal
                        // before owning it. No other process would resume it.
                        let _gone = killpg(pid, Signal::SIGCONT);
                    }
                    continue;
                }
                ReapOutcome::NoneLeft => return Ok(status.unwrap_or(u8::MAX)),
                // Kill leftover processes too: callers rely on nothing surviving the command.
                ReapOutcome::NoneYet if status.is_some() => self.kill(),
                ReapOutcome::NoneYet => {}
            }
            // This process may have been scheduled late, so read pending deadline extensions before
            // checking the deadline.
            self.read_orders();
            let at = clock();
            self.refresh_deadline(at);
            if !matches!(self.termination, Termination::Killing { .. }) {
                self.poll_freeze(at);
            }
            self.handle_timers(at);
            self.wait(at)?;
        }
    }

    /// Rereads the deadline from shared memory once the cached value has expired. Keepers are not
    /// woken when the shared deadline is extended.
    fn refresh_deadline(&mut self, at: Duration) {
        if at >= self.until
            && let Some(until) = self.deadline.as_ref().and_then(Deadline::get)
        {
            self.until = self.until.max(until.elapsed_since_zero());
        }
    }

    fn handle_timers(&mut self, at: Duration) {
        match self.termination {
            Termination::NotRequested if at >= self.until => self.fence(true),
            Termination::Terminating { kill_at } if at >= kill_at => self.kill(),
            Termination::Terminating { kill_at } if at >= self.until => match self.at_the_end {
                DeadlineAction::Stop { grace } => {
                    let sooner = kill_at.min(self.until + grace);
                    self.termination = Termination::Terminating { kill_at: sooner };
                }
                // The deadline applies even while a clean stop is in progress.
                DeadlineAction::Freeze => self.kill(),
            },
            Termination::Freezing { kill_at } if at >= kill_at => self.kill_now(),
            Termination::Killing { again_at, interval } if at >= again_at => {
                self.family.kill();
                let interval = (interval * 2).min(KILL_INTERVAL_MAX);
                self.termination = Termination::Killing {
                    again_at: at + interval,
                    interval,
                };
            }
            Termination::NotRequested
            | Termination::Terminating { .. }
            | Termination::Freezing { .. }
            | Termination::Killing { .. } => {}
        }
    }

    /// Returns when the next timer is due.
    fn next_timer_at(&self, at: Duration) -> Duration {
        let freeze_due = match self.freeze_state {
            FreezeState::Thawed => None,
            FreezeState::InProgress { again_at, .. } => Some(again_at),
            FreezeState::Frozen { check_at } => Some(check_at),
        };
        let ending = match self.termination {
            // A frozen command has no deadline to wait for.
            Termination::NotRequested => freeze_due.is_none().then_some(self.until),
            Termination::Terminating { kill_at } if self.until > at => {
                Some(kill_at.min(self.until))
            }
            Termination::Terminating { kill_at } | Termination::Freezing { kill_at } => {
                Some(kill_at)
            }
            Termination::Killing { again_at, .. } => return again_at,
        };
        let due = freeze_due.into_iter().chain(ending).min();
        due.unwrap_or(at + FROZEN_CHECK_INTERVAL)
    }

    /// Blocks until a child exits, a request arrives or a timer is due.
    fn wait(&self, at: Duration) -> io::Result<()> {
        let awaits_only_deadline = self.termination == Termination::NotRequested
            && matches!(self.freeze_state, FreezeState::Thawed);
        let timer = match &self.shared_timer {
            Some(shared) if awaits_only_deadline && shared_timer::is_running(shared) => {
                self.timer.unset()?;
                shared.as_fd()
            }
            Some(_) | None => {
                let due = self.next_timer_at(at).max(Duration::from_nanos(1));
                let due = Expiration::OneShot(TimeSpec::from_duration(due));
                self.timer.set(due, TimerSetTimeFlags::TFD_TIMER_ABSTIME)?;
                self.timer.as_fd()
            }
        };
        let mut waited_for = vec![
            PollFd::new(timer, PollFlags::POLLIN),
            PollFd::new(self.children.as_fd(), PollFlags::POLLIN),
        ];
        // A dead program's socket stays readable forever, so stop polling it.
        if !self.is_orphaned && !matches!(self.termination, Termination::Killing { .. }) {
            waited_for.push(PollFd::new(self.channel.as_fd(), PollFlags::POLLIN));
        }
        match poll(&mut waited_for, PollTimeout::NONE) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(errno.into()),
        }
        while let Ok(Some(_)) = self.children.read_signal() {}
        Ok(())
    }

    /// Reads and executes all pending requests.
    fn read_orders(&mut self) {
        let mut bytes = [0; LINE_MAX];
        for _ in 0..READS_MAX {
            match self.channel.read(&mut bytes) {
                Ok(0) => return self.handle_parent_death(),
                Ok(count) => self.received.extend_from_slice(&bytes[..count]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return self.handle_parent_death(),
            }
            self.handle_buffered_orders();
        }
    }

    fn handle_parent_death(&mut self) {
        self.is_orphaned = true;
        self.kill();
    }

    fn handle_buffered_orders(&mut self) {
        while let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = self.received.drain(..=end).collect();
            match std::str::from_utf8(&line).ok().and_then(KeeperOrder::parse) {
                Some(order) => self.handle_order(order),
                // The parent sent an invalid message, so its deadlines cannot be trusted either.
                None => self.kill(),
            }
        }
        if self.received.len() > LINE_MAX {
            self.kill();
        }
    }

    fn handle_order(&mut self, order: KeeperOrder) {
        match order {
            KeeperOrder::Until(at) => self.until = self.until.max(at),
            KeeperOrder::Arm(until) => {
                self.until = until;
                self.send_report(Report::Armed { until });
            }
            KeeperOrder::Fence => self.fence(false),
            KeeperOrder::Thaw(until) => self.thaw(until),
            KeeperOrder::Stop(_) if !matches!(self.freeze_state, FreezeState::Thawed) => {
                self.kill();
            }
            KeeperOrder::Stop(grace) => self.terminate(grace, false),
            KeeperOrder::Kill => self.kill(),
            KeeperOrder::Mount(key) => self.mount = Some(key),
        }
    }

    /// Stops or freezes the command because it may no longer run.
    fn fence(&mut self, unproved: bool) {
        match self.at_the_end {
            DeadlineAction::Stop { grace } => self.terminate(grace, unproved),
            DeadlineAction::Freeze => self.freeze(),
        }
    }

    fn terminate(&mut self, grace: Duration, unproved: bool) {
        let kill_at = clock() + grace;
        match self.termination {
            Termination::NotRequested => {
                self.termination = Termination::Terminating { kill_at };
                if let Some(pid) = self.command {
                    // SIGCONT follows because a stopped command cannot handle SIGTERM.
                    let _gone = killpg(pid, Signal::SIGTERM);
                    let _gone = killpg(pid, Signal::SIGCONT);
                    self.send_report(Report::Terminating { unproved });
                }
            }
            Termination::Terminating { kill_at: before } => {
                let kill_at = kill_at.min(before);
                self.termination = Termination::Terminating { kill_at };
            }
            Termination::Freezing { .. } | Termination::Killing { .. } => {}
        }
    }

    /// Starts freezing all processes of the command.
    fn freeze(&mut self) {
        if matches!(self.freeze_state, FreezeState::Thawed) {
            let at = clock();
            self.freeze_state = FreezeState::InProgress {
                freezing: Freezing::default(),
                again_at: at,
            };
            self.poll_freeze(at);
        }
    }

    /// Advances a freeze in progress, or checks that a frozen command is still frozen.
    fn poll_freeze(&mut self, at: Duration) {
        match self.freeze_state {
            FreezeState::InProgress { freezing, again_at } if at >= again_at => {
                self.continue_freeze(freezing, at);
            }
            FreezeState::Frozen { check_at } if at >= check_at => {
                if self.family.freeze() {
                    let check_at = at + FROZEN_CHECK_INTERVAL;
                    self.freeze_state = FreezeState::Frozen { check_at };
                } else {
                    self.continue_freeze(Freezing::default(), at);
                }
            }
            FreezeState::Thawed | FreezeState::InProgress { .. } | FreezeState::Frozen { .. } => {}
        }
    }

    fn continue_freeze(&mut self, mut freezing: Freezing, at: Duration) {
        if !freezing.advance(&self.family) {
            // The processes need CPU time to freeze, so pause at least as long as this scan took.
            let done = clock();
            let again_at = done + FREEZE_POLL_INTERVAL.max(done.saturating_sub(at));
            self.freeze_state = FreezeState::InProgress { freezing, again_at };
            return;
        }
        let check_at = at + FROZEN_CHECK_INTERVAL;
        self.freeze_state = FreezeState::Frozen { check_at };
        // The parent would take the leftovers of an exited command for one that can be thawed.
        if !self.has_exited {
            self.send_report(Report::Frozen);
        }
        if matches!(self.termination, Termination::Freezing { .. }) {
            self.kill_now();
        }
    }

    fn thaw(&mut self, until: Duration) {
        self.until = self.until.max(until);
        if self.termination == Termination::NotRequested && clock() < self.until {
            // Thaw in any case: the parent may have frozen the command itself.
            self.freeze_state = FreezeState::Thawed;
            self.family.thaw();
            self.send_report(Report::Thawed);
        }
    }

    /// Kills the command. In freeze mode the command is frozen first, because a large process takes
    /// long to die and must do no harm in the meantime.
    fn kill(&mut self) {
        match (self.at_the_end, self.freeze_state, self.termination) {
            (_, _, Termination::Freezing { .. } | Termination::Killing { .. }) => {}
            (DeadlineAction::Stop { .. }, _, _) | (_, FreezeState::Frozen { .. }, _) => {
                self.kill_now();
            }
            (DeadlineAction::Freeze, FreezeState::Thawed | FreezeState::InProgress { .. }, _) => {
                let kill_at = clock() + PRE_KILL_FREEZE_TIMEOUT;
                self.termination = Termination::Freezing { kill_at };
                self.freeze();
            }
        }
    }

    fn kill_now(&mut self) {
        self.termination = Termination::Killing {
            again_at: clock() + KILL_INTERVAL,
            interval: KILL_INTERVAL,
        };
        let processes = self.family.kill();
        if processes > 0 {
            self.send_report(Report::Killing { processes });
        }
    }

    /// Sends a report, ignoring errors: the command must terminate even if the program is dead or
    /// stopped.
    fn send_report(&mut self, report: Report) {
        let _ignored = self.channel.write(report.line().as_bytes());
    }
}

fn clock() -> Duration {
    now().elapsed_since_zero()
}

/// Starts the command in its own process group. The kernel kills the command if the keeper dies.
fn start_command(charge: &KeeperArgs, environment: &[(OsString, OsString)]) -> io::Result<Pid> {
    let (program, arguments) = charge.command.split_first().ok_or(Errno::EINVAL)?;
    let mut child = Command::new(program);
    child.args(arguments).process_group(0);
    child.envs(environment.iter().map(|(name, value)| (name, value)));
    if let Some(directory) = &charge.directory {
        child.current_dir(directory);
    }
    die_with_parent(&mut child);
    unblock_signals(&mut child);
    oom::unprotect(&mut child);
    if let Some(cgroup) = charge.cgroup.clone().map(Cgroup::at) {
        if !cgroup.processes().is_empty() {
            // The cgroup holds processes of another command. They must not be thawed, and this
            // command must not be frozen with them.
            return Err(Errno::EBUSY.into());
        }
        cgroup.thaw()?;
        if let Some(pid) = spawn_in_cgroup(&mut child, &File::open(cgroup.directory())?)? {
            return Ok(pid);
        }
        // This hook must run last: the cgroup may be frozen from outside, and a child that freezes
        // there must still die with the keeper.
        enter_cgroup(&mut child, cgroup.open_procs_file()?);
    }
    let child = child.spawn()?;
    let pid = i32::try_from(child.id()).map_err(io::Error::other)?;
    Ok(Pid::from_raw(pid))
}

/// Collects one child that has exited or stopped, without blocking. All children of a keeper belong
/// to its one command.
fn reap() -> ReapOutcome {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG | WaitPidFlag::WUNTRACED)) {
            Ok(WaitStatus::Exited(pid, code)) => {
                return ReapOutcome::Exited(pid, u8::try_from(code & 0xff).unwrap_or(u8::MAX));
            }
            Ok(WaitStatus::Signaled(pid, signal, _)) => {
                return ReapOutcome::Exited(pid, 128 + u8::try_from(signal as i32).unwrap_or(0));
            }
            Ok(WaitStatus::Stopped(pid, _)) => return ReapOutcome::Stopped(pid),
            Ok(WaitStatus::StillAlive) => return ReapOutcome::NoneYet,
            Ok(
                WaitStatus::Continued(_)
                | WaitStatus::PtraceEvent(..)
                | WaitStatus::PtraceSyscall(_),
            )
            | Err(Errno::EINTR) => {}
            Err(_) => return ReapOutcome::NoneLeft,
        }
    }
}
