//! The guard process.
//!
//! | when | the guard |
//! |---|---|
//! | the deadline of a command that freezes has passed | freezes it, and never thaws it |
//! | the deadline of a command that stops has passed | sends TERM for a stopped keeper, and later KILL |
//! | such a deadline has passed under a stopped program, or the program is gone | hides the command's resource |
//! | the program and the command's keeper are both gone | kills the command |
//! | the program and all commands are gone | exits |

use super::super::deadline::Deadline;
use super::super::family::{Family, Freezing};
use super::super::job_transfer::receive_descriptors;
use super::super::processes::{Process, ThreadState, thread_states};
use super::silencing::{Silence, Silencer, Silencing};
use super::table::{CgroupId, Record};
use super::{launch, wake};
use crate::host::now;
use crate::host::realtime::make_thread_preferred;
use crate::process::{descriptors, memory};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal, kill, killpg};
use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use nix::unistd::Pid;
use quorum_host::proc::{children, descendants};
use quorum_host::process::oom;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

/// How long after a deadline the guard acts, so that a working keeper comes first.
const HEAD_START: Duration = Duration::from_millis(10);

/// Minimum pause between two passes over the commands.
const PAUSE_MIN: Duration = Duration::from_millis(5);

/// Interval between checks of a keeper that has outlived the program, and between kills.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Interval at which a frozen command is checked, and at which the processes of a command without
/// a cgroup are listed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs as the guard of the program at the other end of standard input. Call this on the only
/// thread of a dedicated process.
///
/// # Errors
/// Fails if the system denies a resource, or if no program has started this process as its guard.
pub fn serve(silence: Silence) -> io::Result<()> {
    nix::sys::prctl::set_name(launch::NAME)?;
    // These signals are meant for the program, as in a keeper.
    SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP]).thread_block()?;
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut received = receive_descriptors(&socket)?.into_iter();
    socket.set_nonblocking(true)?;
    let mut watch = Watch {
        shared: Arc::new(Silencer {
            silence,
            table: received.next().ok_or(Errno::EBADF)?.into(),
            socket,
        }),
        program: Pid::parent(),
        deadline: received.next().map(Deadline::from),
        timer: TimerFd::new(ClockId::CLOCK_BOOTTIME, TimerFlags::TFD_CLOEXEC)?,
        is_orphaned: false,
        commands: BTreeMap::new(),
    };
    memory::lock(memory::Code::Libraries);
    descriptors::reserve(descriptors::FOR_ONE_THREAD)?;
    oom::protect();
    let _best_effort = make_thread_preferred();
    wake(&watch.shared.socket);
    watch.run()
}

struct Watch {
    shared: Arc<Silencer>,
    program: Pid,
    deadline: Option<Deadline>,
    timer: TimerFd,
    /// Whether the program has died.
    is_orphaned: bool,
    /// The commands, by their row in the table.
    commands: BTreeMap<usize, Watched>,
}

struct Watched {
    record: Record,
    /// Without a cgroup, the processes at the last check. Nothing else leads to them once the
    /// keeper is dead.
    known: BTreeSet<Process>,
    listed_at: Duration,
    freezing: Freezing,
    silencing: Silencing,
    /// When to kill a command that stops, once its deadline has passed.
    kill_at: Option<Duration>,
}

impl Watch {
    fn run(&mut self) -> io::Result<()> {
        let mut is_stale = true;
        loop {
            // A deadline that is read after the clock cannot be too old for that time.
            let at = clock();
            let shared = self.deadline.as_ref().and_then(Deadline::get);
            let shared = shared.map_or(Duration::ZERO, |until| until.elapsed_since_zero());
            is_stale |= self.read_socket();
            if is_stale || self.commands.values().any(|one| at >= one.acts_at(shared)) {
                is_stale = !self.read_table();
            }
            let due = self.pass(at, shared);
            if self.is_orphaned && due.is_none() {
                return Ok(());
            }
            // Processes need CPU time to freeze, so pause at least as long as this pass took.
            let pause = clock().saturating_sub(at).clamp(PAUSE_MIN, POLL_INTERVAL);
            if is_stale || due.is_some_and(|due| due <= at + pause) {
                std::thread::sleep(pause);
            } else if self.wait(due)? {
                // Many commands often start together.
                std::thread::sleep(PAUSE_MIN);
            }
        }
    }

    /// Returns whether the program has sent a wake-up, or has died since the last call.
    fn read_socket(&mut self) -> bool {
        let mut has_update = false;
        while !self.is_orphaned {
            match (&self.shared.socket).read(&mut [0; 256]) {
                Ok(1..) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Ok(0) | Err(_) => self.is_orphaned = true,
            }
            has_update = true;
        }
        has_update
    }

    /// Returns whether the whole table could be read.
    fn read_table(&mut self) -> bool {
        let (records, is_complete) = self.shared.table.read();
        let mut before = std::mem::take(&mut self.commands);
        for (index, record) in records {
            let same = before.remove(&index);
            let command = match same.filter(|one| one.record.number == record.number) {
                Some(same) => Watched { record, ..same },
                None => Watched::new(record),
            };
            self.commands.insert(index, command);
        }
        is_complete
    }

    /// Does what is due, and returns when the next pass is.
    fn pass(&mut self, at: Duration, shared: Duration) -> Option<Duration> {
        let mut dues = Vec::new();
        let mut has_frozen = false;
        for (index, command) in &mut self.commands {
            let listing_due = command.list_processes(at);
            if self.is_orphaned {
                // Without descriptors, a keeper would seem to be gone.
                if descriptors::make_room() && command.keeper().is_none() && command.destroy() {
                    continue;
                }
                dues.push(at + POLL_INTERVAL);
                if command.record.resource.is_some() {
                    // Its worker must not start again what is hidden below.
                    command.freeze();
                }
            }
            dues.extend(listing_due);
            let acts_at = command.acts_at(shared);
            dues.push(if at < acts_at {
                (command.freezing, command.kill_at) = Default::default();
                acts_at
            } else if let Some(grace) = command.record.grace {
                command.stop(at, grace)
            } else if command.is_left_to_keeper() {
                at + CHECK_INTERVAL
            } else {
                let is_frozen = command.freeze();
                has_frozen |= self.shared.table.record_freeze(*index, clock()).is_ok();
                if is_frozen { at + CHECK_INTERVAL } else { at }
            });
        }
        if has_frozen {
            wake(&self.shared.socket);
        }
        // All processes freeze first, so that none of them notices what is hidden.
        dues.extend(self.silence_resources(at, shared));
        dues.into_iter().min()
    }

    /// Hides the resources that the program should have hidden. Returns when to continue.
    fn silence_resources(&mut self, at: Duration, shared: Duration) -> Option<Duration> {
        let is_program_at_work = LazyCell::new(|| {
            let state = thread_states(self.program).first().copied();
            matches!(state, Some(ThreadState::Running | ThreadState::Sleeping))
        });
        let mut is_pending = false;
        for (index, command) in &mut self.commands {
            let acts_at = command.acts_at(shared);
            let Some(file) = &command.record.resource else {
                continue;
            };
            let silencing = &mut command.silencing;
            is_pending |= if self.is_orphaned {
                // No deadline matters, because the next program ends all that this one has left.
                !silencing.advance(&self.shared, *index, file, Duration::ZERO)
            } else if at < acts_at {
                false
            } else if *is_program_at_work {
                // It may yet be stopped before it has finished.
                at < acts_at + CHECK_INTERVAL
            } else {
                !silencing.advance(&self.shared, *index, file, acts_at)
            };
        }
        is_pending.then_some(at + POLL_INTERVAL)
    }

    /// Blocks until `due`, or until the socket is readable. Returns whether it is.
    fn wait(&self, due: Option<Duration>) -> io::Result<bool> {
        match due.map(|due| Expiration::OneShot(TimeSpec::from_duration(due))) {
            Some(due) => self.timer.set(due, TimerSetTimeFlags::TFD_TIMER_ABSTIME)?,
            None => self.timer.unset()?,
        }
        let mut waited_for = vec![PollFd::new(self.timer.as_fd(), PollFlags::POLLIN)];
        if !self.is_orphaned {
            waited_for.push(PollFd::new(self.shared.socket.as_fd(), PollFlags::POLLIN));
        }
        match poll(&mut waited_for, PollTimeout::NONE) {
            Ok(_) | Err(Errno::EINTR) => Ok(waited_for.get(1).and_then(PollFd::any) == Some(true)),
            Err(errno) => Err(errno.into()),
        }
    }
}

impl Watched {
    fn new(record: Record) -> Self {
        Self {
            record,
            known: BTreeSet::new(),
            listed_at: clock(),
            freezing: Freezing::default(),
            silencing: Silencing::default(),
            kill_at: None,
        }
    }

    fn acts_at(&self, shared: Duration) -> Duration {
        self.record.until.max(shared) + HEAD_START
    }

    /// Returns the keeper and its state, unless it is dead.
    fn keeper(&self) -> Option<(Pid, ThreadState)> {
        let pid = self.record.keeper?.pid()?;
        let state = *thread_states(pid).first()?;
        (state != ThreadState::Exited).then_some((pid, state))
    }

    fn family(&self) -> Family {
        let cgroup = self.record.cgroup.as_ref().and_then(CgroupId::find);
        Family::new(self.keeper().map(|(pid, _)| pid), cgroup)
    }

    /// Lists the processes of a command without a cgroup, if that is due. Returns when it is next.
    fn list_processes(&mut self, at: Duration) -> Option<Duration> {
        if self.record.cgroup.is_some() {
            return None;
        }
        if at >= self.listed_at + CHECK_INTERVAL {
            if let Some((keeper, _)) = self.keeper() {
                self.known.retain(|process| process.pid().is_some());
                let found = descendants(keeper).into_iter();
                self.known.extend(found.filter_map(Process::of));
            }
            self.listed_at = at;
        }
        Some(self.listed_at + CHECK_INTERVAL)
    }

    /// Sends a signal to the known processes and their descendants, if the keeper is dead. Returns
    /// whether none of them was alive.
    fn signal_orphans(&mut self, signal: Signal) -> bool {
        if self.known.is_empty() || self.keeper().is_some() {
            return true;
        }
        let roots = self.known.iter().filter_map(|process| process.pid());
        let all = roots.flat_map(|root| descendants(root).into_iter().chain([root]));
        let is_alive = |pid: &Pid| {
            thread_states(*pid)
                .iter()
                .any(|one| *one != ThreadState::Exited)
        };
        let all: BTreeSet<Pid> = all.filter(is_alive).collect();
        self.known = all.iter().copied().filter_map(Process::of).collect();
        for pid in &all {
            let _gone = kill(*pid, signal);
        }
        all.is_empty()
    }

    /// Returns whether the cgroup is being frozen already, under a keeper that can do the rest.
    fn is_left_to_keeper(&self) -> bool {
        let cgroup = self.record.cgroup.as_ref().and_then(CgroupId::find);
        cgroup.is_some_and(|cgroup| cgroup.is_freeze_requested())
            && matches!(
                self.keeper(),
                Some((_, ThreadState::Running | ThreadState::Sleeping))
            )
    }

    /// Makes one pass of a freeze, and returns whether it is complete.
    fn freeze(&mut self) -> bool {
        self.signal_orphans(Signal::SIGSTOP);
        let family = self.family();
        self.freezing.advance(&family)
    }

    /// Continues a stop, and returns when its next step is due.
    fn stop(&mut self, at: Duration, grace: Duration) -> Duration {
        if self.kill_at.is_none()
            && let Some((keeper, ThreadState::Stopped)) = self.keeper()
        {
            // The command leads its own process group.
            for child in children(keeper) {
                let _gone = killpg(child, Signal::SIGTERM);
                let _gone = killpg(child, Signal::SIGCONT);
            }
        }
        let kill_at = *self.kill_at.get_or_insert(at + grace);
        if at < kill_at {
            return kill_at;
        }
        self.signal_orphans(Signal::SIGKILL);
        self.family().kill();
        at + POLL_INTERVAL
    }

    /// Kills what a dead keeper has left. Returns whether that was nothing.
    fn destroy(&mut self) -> bool {
        // A stopped process cannot fork while its descendants are listed.
        self.signal_orphans(Signal::SIGSTOP);
        self.signal_orphans(Signal::SIGKILL) & self.family().destroy()
    }
}

fn clock() -> Duration {
    now().elapsed_since_zero()
}
