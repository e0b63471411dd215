//! The parent's handle to a keeper: forwards deadline extensions, requests termination, and
//! receives reports about the command.

use super::ROLE;
use super::cgroup::Cgroup;
use super::family::{Family, Freezing};
use super::guard::{self, Guard, Ward};
use super::keep::DeadlineAction;
use super::message::{KeeperOrder, Report, nanoseconds};
use super::template::fork_keeper;
use crate::arbiter::Ownership;
use crate::process::threads::ReservedThread;
use crate::process::threads::{self, lock};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::Pid;
use quorum_host::process::pre_exec::pass_descriptors;
use quorum_host::process::spawned::{SpawnedChild, kill_orphans, wait_for_exit};
use quorum_protocol::Instant;
use std::ffi::{OsStr, OsString};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Write timeout, so that a stopped or overloaded keeper cannot block the sender.
const SEND_TIMEOUT: Duration = Duration::from_millis(10);

/// Interval between attempts to kill the processes that a dead keeper left behind.
const KILL_INTERVAL: Duration = Duration::from_millis(10);

/// Size of the buffer for a keeper's reports. A monitor locks one for each resource.
const REPORT_BUFFER_BYTES: usize = 128;

/// A deadline that never expires. It is the latest one that a kernel timer can represent.
pub const NO_DEADLINE: Instant =
    Instant::since_zero(Duration::from_nanos(i64::MAX.cast_unsigned()));

/// What to run, and for how long.
#[derive(Debug)]
pub struct Job {
    pub(super) command: Vec<OsString>,
    pub(super) until: Instant,
    pub(super) at_the_end: DeadlineAction,
    pub(super) environment: Vec<(OsString, OsString)>,
    pub(super) directory: Option<PathBuf>,
    pub(super) cgroup: Option<Cgroup>,
    pub(super) locks: Vec<OwnedFd>,
    pub(super) deadline: Option<OwnedFd>,
    /// The timer that follows `deadline`. A keeper that has to be executed does without it.
    pub(super) timer: Option<OwnedFd>,
    pub(super) output: Option<OwnedFd>,
    pub(super) guard: Option<Arc<guard::Shared>>,
    /// The file that describes the command's resource to the guard.
    pub(super) resource: Option<PathBuf>,
}

impl Job {
    /// Creates a job that runs `command` (a program and its arguments) until the deadline.
    #[must_use]
    pub fn new(command: Vec<OsString>, until: Instant, at_the_end: DeadlineAction) -> Self {
        Self {
            command,
            until,
            at_the_end,
            environment: Vec::new(),
            directory: None,
            cgroup: None,
            locks: Vec::new(),
            deadline: None,
            timer: None,
            output: None,
            guard: None,
            resource: None,
        }
    }

    /// Adds variables to the environment that the command inherits.
    #[must_use]
    pub fn with<N, V>(mut self, environment: impl IntoIterator<Item = (N, V)>) -> Self
    where
        N: AsRef<OsStr>,
        V: AsRef<OsStr>,
    {
        let owned = |(name, value): (N, V)| (name.as_ref().into(), value.as_ref().into());
        self.environment.extend(environment.into_iter().map(owned));
        self
    }

    /// Sets the command's working directory. With `None` it inherits ours.
    #[must_use]
    pub fn begin_in(mut self, directory: Option<PathBuf>) -> Self {
        self.directory = directory;
        self
    }

    /// Runs the command in a cgroup that nothing else may use. The cgroup is removed afterwards.
    #[must_use]
    pub fn in_cgroup(mut self, cgroup: Option<Cgroup>) -> Self {
        self.cgroup = cgroup;
        self
    }

    /// Passes locks to the keeper and all its descendants. The locks are released only when every
    /// process of the command has exited, even if this process and the keeper are killed.
    #[must_use]
    pub fn holding(mut self, locks: Vec<OwnedFd>) -> Self {
        self.locks = locks;
        self
    }

    /// Redirects the command's standard output and standard error, which are otherwise inherited.
    #[doc(hidden)]
    pub fn with_output(mut self, output: Option<OwnedFd>) -> Self {
        self.output = output;
        self
    }

    /// Sets the shared memory through which the deadline can also be extended.
    #[doc(hidden)]
    pub fn with_shared_deadline(mut self, deadline: OwnedFd) -> Self {
        self.deadline = Some(deadline);
        self
    }
}

/// An update on the state of the command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CommandUpdate {
    /// A report from the keeper.
    Told(Report),
    /// The keeper was killed. The command and all its descendants are dead.
    KeeperDied,
}

/// A command that runs under its keeper.
#[derive(Debug)]
pub struct SupervisedCommand {
    channel: Channel,
    /// Locked only briefly, and never while waiting for the keeper to exit.
    keeper: Arc<Mutex<SpawnedChild>>,
    /// The command's cgroup, without the keeper's descendants.
    family: Family,
}

impl SupervisedCommand {
    /// Starts the command. `notify` receives updates on a dedicated thread; the last one is
    /// `Ended`, `NotStarted` or `KeeperDied`.
    ///
    /// This process becomes a child subreaper. If a keeper is killed, so is every child that was
    /// not started with [`SpawnedChild::start`].
    ///
    /// # Errors
    /// Fails if the keeper cannot be started.
    pub fn start(job: Job, notify: impl FnMut(CommandUpdate) + Send + 'static) -> io::Result<Self> {
        nix::sys::prctl::set_child_subreaper(true)?;
        let listener = ReservedThread::new("keeper-reports")?;
        let family = Family::prepared(None, job.cgroup.clone());
        let left = Family::new(None, job.cgroup.clone());
        let ward = Ward::enter(&job);
        let started = fork_keeper(&job).map_or_else(|| execute_keeper(job), Ok);
        let (process, ours) = started.inspect_err(|_| ward.iter().for_each(Ward::remove))?;
        let socket = Arc::new(ours);
        if let Some(ward) = &ward {
            ward.set_keeper(process.pid(), Arc::clone(&socket));
        }
        let channel = Channel { socket, ward };
        let keeper = Arc::new(Mutex::new(process));
        let kept = Self {
            channel: channel.clone(),
            keeper: Arc::clone(&keeper),
            family,
        };
        listener.run(move || listen_for_reports(&channel, &keeper, &left, notify));
        Ok(kept)
    }

    /// Extends the deadline to `until`. A frozen command stays frozen.
    pub fn prolong(&self, until: Instant) {
        self.send(KeeperOrder::Until(until.elapsed_since_zero()));
    }

    /// Replaces the deadline, even with an earlier one. An order can get lost, so rely on it only
    /// after [`Report::Armed`]. The job must have no shared deadline.
    pub fn arm(&self, until: Instant) {
        self.send(KeeperOrder::Arm(until.elapsed_since_zero()));
    }

    /// Lets the command run while `ownership` is proved, and fences it when ownership is lost.
    /// If no thread can be started for that, fences it now.
    pub fn follow(&self, ownership: Ownership) {
        let channel = self.channel.clone();
        let relay = move || relay_ownership_proofs(&channel, &ownership);
        if threads::spawn("proofs", relay).is_err() {
            self.fence();
        }
    }

    /// Sends SIGTERM, and SIGKILL after the grace period. A frozen command is killed at once.
    pub fn stop(&self, grace: Duration) {
        self.send(KeeperOrder::Stop(grace));
    }

    /// Expires the deadline now: the command is stopped or frozen, according to [`DeadlineAction`].
    pub fn fence(&self) {
        self.send(KeeperOrder::Fence);
    }

    /// Resumes a frozen command, with `until` as its deadline.
    pub fn thaw(&self, until: Instant) {
        self.send(KeeperOrder::Thaw(until.elapsed_since_zero()));
        self.channel.ward.iter().for_each(Ward::finish_thaw);
    }

    /// Makes the keeper shut down the file system of `mount` if this process dies.
    #[doc(hidden)]
    pub fn shut_down_if_orphaned(&self, mount: &quorum_host::mounts::Mount) {
        self.send(KeeperOrder::Mount(mount.into()));
    }

    /// Kills the command with SIGKILL.
    pub fn kill(&self) {
        self.send(KeeperOrder::Kill);
    }

    /// Sends SIGKILL to the keeper itself, which may be stopped. The kernel then kills the command,
    /// and this process adopts and kills the rest. Never blocks.
    pub fn kill_keeper(&self) {
        lock(&self.keeper).kill();
        // A command that was frozen before its exec still has the keeper's end of the channel, so
        // the listener would never see that end close.
        let _closed_already = self.channel.socket.shutdown(Shutdown::Read);
    }

    /// Freezes the command from this process, in case the keeper hangs. Makes one pass over the
    /// command's processes, and returns whether all are frozen.
    pub fn freeze_from_here(&self, freezing: &mut Freezing) -> bool {
        self.with_family(|family| freezing.advance(family))
    }

    /// Returns the PIDs of the command's current processes.
    #[must_use]
    pub fn processes(&self) -> Vec<i32> {
        let members = self.with_family(Family::members);
        members.into_iter().map(Pid::as_raw).collect()
    }

    fn with_family<T>(&self, act: impl FnOnce(&Family) -> T) -> T {
        let keeper = lock(&self.keeper);
        act(&self.family.with_keeper(keeper.unreaped_pid()))
    }

    fn send(&self, order: KeeperOrder) {
        self.channel.send(order);
    }
}

impl Guard {
    /// Announces that the resource of a frozen command is restored next, for a thaw until `until`.
    pub fn begin_restore(command: &SupervisedCommand, until: Instant) {
        if let Some(ward) = &command.channel.ward {
            ward.begin_restore(until.elapsed_since_zero());
        }
    }

    /// Ends the cover of a command whose processes are dead and whose resource has been removed.
    pub fn release(command: SupervisedCommand) {
        command.channel.ward.iter().for_each(Ward::remove);
    }
}

/// The way to a command's keeper, and to its guard.
#[derive(Clone, Debug)]
struct Channel {
    socket: Arc<UnixStream>,
    ward: Option<Ward>,
}

impl Channel {
    fn send(&self, order: KeeperOrder) {
        if let Some(ward) = &self.ward {
            ward.observe(order);
        }
        send(&self.socket, order);
    }
}

/// Returns this process's end of a new channel, and the keeper's.
pub(super) fn new_channel() -> io::Result<(UnixStream, UnixStream)> {
    let (ours, theirs) = UnixStream::pair()?;
    ours.set_write_timeout(Some(SEND_TIMEOUT))?;
    Ok((ours, theirs))
}

/// Returns the command that runs this program as a keeper, without its options.
pub(super) fn keeper_command() -> Command {
    let mut keeper = Command::new("/proc/self/exe");
    // Give the keeper a distinct process name. If this program is killed by name, the keeper then
    // survives and can kill the command.
    keeper.arg0("cmd-keeper").arg(ROLE).process_group(0);
    // systemd's variables are meant for this process; the command has no watchdog to feed.
    for name in ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"] {
        keeper.env_remove(name);
    }
    keeper
}

/// Starts a keeper with the job on its command line, and returns it with its channel.
fn execute_keeper(job: Job) -> io::Result<(SpawnedChild, UnixStream)> {
    let (ours, theirs) = new_channel()?;
    let mut keeper = keeper_command();
    keeper
        .arg(format!("--channel={}", theirs.as_raw_fd()))
        .arg(format!(
            "--until-ns={}",
            nanoseconds(job.until.elapsed_since_zero())
        ));
    match job.at_the_end {
        DeadlineAction::Stop { grace } => {
            keeper.arg(format!("--loss-grace-ns={}", nanoseconds(grace)));
        }
        DeadlineAction::Freeze => {
            keeper.arg("--freeze");
        }
    }
    if let Some(deadline) = &job.deadline {
        keeper.arg(format!("--deadline={}", deadline.as_raw_fd()));
    }
    if let Some(directory) = &job.directory {
        keeper.arg("--directory").arg(directory);
    }
    if let Some(cgroup) = &job.cgroup {
        keeper.arg("--cgroup").arg(cgroup.directory());
    }
    keeper.arg("--").args(&job.command).envs(job.environment);
    if let Some(output) = job.output {
        keeper.stdout(output.try_clone()?).stderr(output);
    }
    let mut handed = job.locks;
    handed.push(theirs.into());
    handed.extend(job.deadline);
    pass_descriptors(&mut keeper, handed);
    Ok((SpawnedChild::start(&mut keeper)?, ours))
}

/// Forwards each proof of ownership to the keeper, and finally the loss of ownership.
fn relay_ownership_proofs(channel: &Channel, ownership: &Ownership) {
    let mut proved_until = ownership.proved_until();
    channel.send(KeeperOrder::Until(proved_until.elapsed_since_zero()));
    loop {
        match ownership.wait_for_proof_beyond(proved_until) {
            Ok(further) => {
                proved_until = further;
                channel.send(KeeperOrder::Until(further.elapsed_since_zero()));
            }
            Err(_fenced) => return channel.send(KeeperOrder::Fence),
        }
    }
}

pub(super) fn send(mut channel: &UnixStream, order: KeeperOrder) {
    // Errors are safe to ignore: the keeper process still enforces the last deadline that it
    // received.
    let _ignored = channel.write(order.line().as_bytes());
}

/// Waits in `poll`, because Linux wakes a thread in `read` whenever the peer has read an order.
struct Polled<'a>(&'a UnixStream);

impl Read for Polled<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let readable = PollFd::new(self.0.as_fd(), PollFlags::POLLIN);
        let _the_read_waits_too = poll(&mut [readable], PollTimeout::NONE);
        self.0.read(buffer)
    }
}

fn listen_for_reports(
    channel: &Channel,
    keeper: &Mutex<SpawnedChild>,
    left: &Family,
    mut notify: impl FnMut(CommandUpdate),
) {
    let mut final_report = None;
    for line in BufReader::with_capacity(REPORT_BUFFER_BYTES, Polled(&channel.socket)).lines() {
        let Some(report) = line.ok().as_deref().and_then(Report::parse) else {
            break;
        };
        if matches!(report, Report::Ended { .. } | Report::NotStarted { .. }) {
            final_report = Some(report);
            break;
        }
        notify(CommandUpdate::Told(report));
    }
    // The keeper has finished or violated the protocol. Kill it; this process must clean up any
    // descendants.
    let pid = lock(keeper).pid();
    lock(keeper).kill();
    wait_for_exit(pid);
    let _status = lock(keeper).wait();
    while final_report.is_none() && !(kill_orphans() & left.destroy()) {
        std::thread::sleep(KILL_INTERVAL);
    }
    channel.ward.iter().for_each(Ward::end_processes);
    // Report only now, when everything that the keeper held has been released.
    notify(final_report.map_or(CommandUpdate::KeeperDied, CommandUpdate::Told));
}
