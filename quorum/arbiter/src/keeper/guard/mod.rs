//! The *guard*: one process that stands in for all keepers of a program, if the program and its
//! keepers are stopped or killed together. Tools such as `killall` select them together, by their
//! name or their executable. The guard has [neither](launch).
//!
//! ```text
//!   program ──writes──► [ table: each command's keeper, cgroup and deadline ] ◄──reads── guard
//!      └──── socket: wake-ups in both directions; its end means that the other is dead ────┘
//! ```
//!
//! This file is the program's side, and [`watch`] is the guard's.
//!
//! Invariants:
//! * the table has each deadline before the keeper does, so the guard never acts early;
//! * the program never waits for the guard, and a new guard finds everything in the table;
//! * a keeper is ordered to freeze what the guard has frozen. It could otherwise wake up to an
//!   extended deadline, and take a frozen command for a running one. The usual thaw then applies;
//! * the same holds for a resource that the guard has [hidden](silencing) since its last thaw
//!   began, because the guard may have undone what that thaw restored.

mod cover;
mod launch;
mod silencing;
mod table;
mod watch;

pub use cover::Cover;
pub use launch::probe;
pub use silencing::Silence;
pub use watch::serve;

use super::deadline::Deadline;
use super::keep::DeadlineAction;
use super::kept::{Job, send};
use super::message::KeeperOrder;
use super::processes::Process;
use crate::host::now;
use crate::process::threads;
use nix::sys::socket::{self, MsgFlags};
use nix::unistd::Pid;
use quorum_host::process::spawned::{SpawnedChild, wait_for_exit};
use std::io::{self, Read};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;
use table::{CgroupId, FileId, Record, Table};

/// The hidden first argument that makes a program run as a guard.
pub const ROLE: &str = "keep-guard";

/// Bounds of the pause before a guard is replaced. It doubles while no guard starts.
const RESTART_PAUSE_MIN: Duration = Duration::from_millis(100);
const RESTART_PAUSE_MAX: Duration = Duration::from_secs(60);

/// Keeps a guard running. Dropping this ends the guard, unless it still has a command.
#[derive(Debug)]
pub struct Guard {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
pub(super) struct Shared {
    table: Table,
    /// The deadline that extends that of every command.
    deadline: Option<OwnedFd>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The commands, by their row in the table.
    rows: Vec<Option<Row>>,
    /// The number of commands so far.
    count: u64,
    process: Option<(SpawnedChild, Arc<UnixStream>)>,
    is_closed: bool,
}

#[derive(Debug)]
struct Row {
    record: Record,
    keeper: Option<Arc<UnixStream>>,
    /// The time before which the guard's freezes need no order: the keeper has had one since, or a
    /// thaw has undone them.
    settled_at: Duration,
    /// When the program last began to restore the command's resource.
    restored_at: Duration,
}

impl Guard {
    /// Starts a guard in the background. The program must call [`serve`] when its first argument is
    /// [`ROLE`]. All guarded jobs must have `deadline` as their shared deadline.
    ///
    /// If this host cannot run a guard, `report` gets a message, and commands run without one.
    pub fn start(
        deadline: Option<&Deadline>,
        report: impl Fn(String) + Clone + Send + 'static,
    ) -> Option<Self> {
        let report = move |why: io::Error| {
            report(format!(
                "cannot run the guard process, so commands keep running if all qctl processes are stopped or killed: {why}"
            ));
        };
        let start = |report| {
            let shared = Arc::new(Shared {
                table: Table::new()?,
                deadline: deadline.map(Deadline::share).transpose()?,
                state: Mutex::default(),
            });
            let for_thread = Arc::clone(&shared);
            let thread = threads::spawn("guard", move || for_thread.keep_running(report))?;
            let thread = Some(thread);
            Ok(Self { shared, thread })
        };
        start(report.clone()).map_err(report).ok()
    }

    /// Puts the job's command under `guard`. If the file `resource` describes more that the command
    /// has on the host, the guard passes it to [`Silence`] in place of a stopped or dead program.
    #[must_use]
    pub fn cover(guard: Option<&Self>, mut job: Job, resource: Option<&Path>) -> Job {
        job.resource = resource.map(Path::to_owned);
        job.guard = guard.map(|guard| Arc::clone(&guard.shared));
        job
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        if state.rows.iter().any(Option::is_some) {
            return;
        }
        state.is_closed = true;
        if let Some((process, _)) = &mut state.process {
            process.kill();
        }
        drop(state);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            let _panicked = thread.join();
        }
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn keep_running(&self, report: impl Fn(io::Error)) {
        let mut pause = RESTART_PAUSE_MIN;
        loop {
            let outcome = self.run_one();
            if self.lock().is_closed {
                return;
            }
            match outcome {
                Ok(()) => pause = RESTART_PAUSE_MIN,
                Err(why) => {
                    if pause == RESTART_PAUSE_MIN {
                        report(why);
                    }
                    pause = (pause * 2).min(RESTART_PAUSE_MAX);
                }
            }
            std::thread::park_timeout(pause);
            if self.lock().is_closed {
                return;
            }
        }
    }

    /// Runs one guard until it dies. Fails if it has not become ready.
    fn run_one(&self) -> io::Result<()> {
        let (mut process, socket) = launch::spawn(&self.table, self.deadline.as_ref())?;
        let (pid, socket) = (process.pid(), Arc::new(socket));
        let mut state = self.lock();
        if state.is_closed {
            process.kill();
        }
        // The guard may have read the table before it could be woken.
        wake(&socket);
        state.process = Some((process, Arc::clone(&socket)));
        drop(state);
        let outcome = launch::wait_until_ready(&socket);
        while matches!((&*socket).read(&mut [0; 256]), Ok(1..)) {
            self.order_freezes();
        }
        self.order_freezes();
        if let Some((process, _)) = &mut self.lock().process {
            process.kill();
        }
        wait_for_exit(pid);
        let dead = self.lock().process.take();
        let _status = dead.map(|(mut process, _)| process.wait());
        outcome
    }

    /// Orders the keepers to freeze what the guard has frozen.
    fn order_freezes(&self) {
        let rows = self.lock().rows.len();
        (0..rows).for_each(|index| self.order_freeze(index));
    }

    fn order_freeze(&self, index: usize) {
        if let Some(row) = &mut self.lock().rows[index]
            && row.record.grace.is_none()
            && let Some(keeper) = &row.keeper
            && let Some(at) = self.table.frozen_at(index)
            && (at > row.settled_at || self.table.silenced_at(index) > Some(row.restored_at))
        {
            row.settled_at = row.settled_at.max(at);
            send(keeper, KeeperOrder::Fence);
        }
    }
}

/// A command's row in the table.
#[derive(Clone, Debug)]
pub(super) struct Ward {
    shared: Arc<Shared>,
    index: usize,
    number: u64,
}

impl Ward {
    /// Enters a job whose keeper is about to start. Returns `None` if it gets no guard.
    pub(super) fn enter(job: &Job) -> Option<Self> {
        let shared = job.guard.clone()?;
        let mut state = shared.lock();
        state.count += 1;
        let record = Record {
            number: state.count,
            keeper: None,
            cgroup: job.cgroup.as_ref().and_then(CgroupId::of),
            resource: job.resource.as_deref().and_then(FileId::of),
            until: job.until.elapsed_since_zero(),
            grace: match job.at_the_end {
                DeadlineAction::Stop { grace } => Some(grace),
                DeadlineAction::Freeze => None,
            },
        };
        let free = state.rows.iter().position(Option::is_none);
        let (index, number) = (free.unwrap_or(state.rows.len()), record.number);
        shared.table.write(index, Some(&record)).ok()?;
        if free.is_none() {
            state.rows.push(None);
        }
        state.rows[index] = Some(Row {
            record,
            keeper: None,
            settled_at: now().elapsed_since_zero(),
            restored_at: now().elapsed_since_zero(),
        });
        state.wake_guard();
        drop(state);
        Some(Self {
            shared,
            index,
            number,
        })
    }

    pub(super) fn set_keeper(&self, keeper: Pid, channel: Arc<UnixStream>) {
        let keeper = Process::of(keeper);
        self.change(|row| (row.record.keeper, row.keeper) = (keeper, Some(channel)));
        self.shared.lock().wake_guard();
    }

    /// Records an order that the keeper is about to get.
    pub(super) fn observe(&self, order: KeeperOrder) {
        match order {
            KeeperOrder::Until(at) => {
                self.change(|row| row.record.until = row.record.until.max(at));
            }
            KeeperOrder::Arm(at) => {
                self.change(|row| row.record.until = at);
                // The guard may sleep until a later deadline.
                self.shared.lock().wake_guard();
            }
            KeeperOrder::Thaw(at) => {
                self.change(|row| {
                    row.record.until = row.record.until.max(at);
                    row.settled_at = now().elapsed_since_zero();
                });
                // The guard checks a frozen command less often than its new deadline may need.
                self.shared.lock().wake_guard();
            }
            KeeperOrder::Fence
            | KeeperOrder::Stop(_)
            | KeeperOrder::Kill
            | KeeperOrder::Mount(_) => {}
        }
    }

    /// Records that the program is about to restore the resource, for a thaw until `until`.
    pub(super) fn begin_restore(&self, until: Duration) {
        self.change(|row| {
            row.record.until = row.record.until.max(until);
            row.restored_at = now().elapsed_since_zero();
        });
        self.shared.lock().wake_guard();
    }

    /// Repeats a freeze that the keeper has ignored, because it came before the thaw just sent.
    pub(super) fn finish_thaw(&self) {
        self.shared.order_freeze(self.index);
    }

    /// Removes the row of a command whose processes are gone, unless it has a resource.
    pub(super) fn end_processes(&self) {
        self.remove_if(|record| record.resource.is_none());
    }

    /// Removes the row of a command of which nothing is left.
    pub(super) fn remove(&self) {
        self.remove_if(|_| true);
    }

    fn remove_if(&self, is_over: impl FnOnce(&Record) -> bool) {
        let mut state = self.shared.lock();
        let row = state.rows[self.index]
            .take_if(|row| row.record.number == self.number && is_over(&row.record));
        let _written_before = row.map(|_| self.shared.table.write(self.index, None));
    }

    fn change(&self, change: impl FnOnce(&mut Row)) {
        let mut state = self.shared.lock();
        let row = state.rows[self.index].as_mut();
        if let Some(row) = row.filter(|row| row.record.number == self.number) {
            change(row);
            // The row's memory exists, so this write needs nothing that could be denied.
            let _written_before = self.shared.table.write(self.index, Some(&row.record));
        }
    }
}

impl State {
    fn wake_guard(&self) {
        if let Some((_, socket)) = &self.process {
            wake(socket);
        }
    }
}

/// Makes the other process read the table.
fn wake(socket: &UnixStream) {
    let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL;
    // If the socket is full, a wake-up is already pending.
    let _full = socket::send(socket.as_raw_fd(), &[0], flags);
}
