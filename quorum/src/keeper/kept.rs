//! The end of whoever started a keeper: hands every prolongation on, asks for the end, and hears what became of the
//! command.

use super::ROLE;
use super::cgroup::Cgroup;
use super::family::{Family, Freezing};
use super::keep::AtTheEnd;
use super::leash::hand_down;
use super::message::{KeeperOrder, Report, nanoseconds};
use super::own::{Own, end_orphans, until_ended};
use crate::arbiter::Ownership;
use nix::unistd::Pid;
use quorum_core::Instant;
use std::ffi::{OsStr, OsString};
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A keeper that is stopped or swamped must not hold up the one who speaks to it.
const SEND_MAX: Duration = Duration::from_millis(10);

/// Between two looks at what a dead keeper has left.
const KILL_AGAIN: Duration = Duration::from_millis(10);

/// What to run, and for how long.
#[derive(Debug)]
pub struct Job {
    command: Vec<OsString>,
    until: Instant,
    at_the_end: AtTheEnd,
    environment: Vec<(OsString, OsString)>,
    directory: Option<PathBuf>,
    cgroup: Option<Cgroup>,
    locks: Vec<OwnedFd>,
    deadline: Option<OwnedFd>,
    output: Option<OwnedFd>,
}

impl Job {
    /// This command and its arguments, until this point.
    #[must_use]
    pub fn new(command: Vec<OsString>, until: Instant, at_the_end: AtTheEnd) -> Self {
        Self {
            command,
            until,
            at_the_end,
            environment: Vec::new(),
            directory: None,
            cgroup: None,
            locks: Vec::new(),
            deadline: None,
            output: None,
        }
    }

    /// What it finds in its environment, beside ours.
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

    /// Its working directory; ours, if none is said.
    #[must_use]
    pub fn begin_in(mut self, directory: Option<PathBuf>) -> Self {
        self.directory = directory;
        self
    }

    /// A control group that nobody else uses. It is removed at the end.
    #[must_use]
    pub fn in_cgroup(mut self, cgroup: Option<Cgroup>) -> Self {
        self.cgroup = cgroup;
        self
    }

    /// Locks that the keeper and all that it starts hold too: they are free when nothing of the command lives, though we
    /// and the keeper were killed.
    #[must_use]
    pub fn holding(mut self, locks: Vec<OwnedFd>) -> Self {
        self.locks = locks;
        self
    }

    /// Its standard output and standard error go there instead of to ours.
    #[cfg(feature = "cluster")]
    pub(crate) fn printing_to(mut self, output: Option<OwnedFd>) -> Self {
        self.output = output;
        self
    }

    /// Its time is prolonged in this memory, too.
    #[cfg(feature = "cluster")]
    pub(crate) fn heeding(mut self, deadline: OwnedFd) -> Self {
        self.deadline = Some(deadline);
        self
    }
}

/// What became of the command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// The keeper says so.
    Told(Report),
    /// The keeper was killed. The command is dead, and everything that it had started.
    KeeperDied,
}

/// A command that runs under its keeper.
#[derive(Debug)]
pub struct Kept {
    channel: Arc<UnixStream>,
    /// Locked for a moment only, never while somebody waits for its end.
    keeper: Arc<Mutex<Own>>,
    cgroup: Option<Cgroup>,
}

impl Kept {
    /// Starts the command. `tell` hears what becomes of it, on a thread of its own; the last word is
    /// `Ended`, `NotStarted` or `KeeperDied`.
    ///
    /// This process becomes a child subreaper. When a keeper is killed, every child is ended that was not started with
    /// [`Own::start`].
    ///
    /// # Errors
    /// When the keeper cannot be started.
    pub fn start(job: Job, tell: impl FnMut(Fate) + Send + 'static) -> io::Result<Self> {
        nix::sys::prctl::set_child_subreaper(true)?;
        let (ours, theirs) = UnixStream::pair()?;
        let mut keeper = Command::new("/proc/self/exe");
        // Not our own name: whoever kills us by that must leave somebody to kill the command.
        keeper
            .arg0("cmd-keeper")
            .arg(ROLE)
            .arg(format!("--channel={}", theirs.as_raw_fd()))
            .arg(format!(
                "--until-ns={}",
                nanoseconds(job.until.elapsed_since_zero())
            ));
        match job.at_the_end {
            AtTheEnd::Stop { grace } => {
                keeper.arg(format!("--loss-grace-ns={}", nanoseconds(grace)));
            }
            AtTheEnd::Freeze => {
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
        keeper
            .arg("--")
            .args(&job.command)
            // What systemd tells us is not for the command: it has no watchdog to feed.
            .env_remove("NOTIFY_SOCKET")
            .env_remove("WATCHDOG_USEC")
            .env_remove("WATCHDOG_PID")
            .envs(job.environment)
            .process_group(0);
        if let Some(output) = job.output {
            keeper.stdout(output.try_clone()?).stderr(output);
        }
        let mut handed = job.locks;
        handed.push(theirs.into());
        handed.extend(job.deadline);
        hand_down(&mut keeper, handed);
        let process = Own::start(&mut keeper)?;
        // It owns what it hands down; ours has to be the only end that is left here.
        drop(keeper);
        ours.set_write_timeout(Some(SEND_MAX))?;
        let channel = Arc::new(ours);
        let keeper = Arc::new(Mutex::new(process));
        let kept = Self {
            channel: Arc::clone(&channel),
            keeper: Arc::clone(&keeper),
            cgroup: job.cgroup.clone(),
        };
        let left = Family::new(None, job.cgroup);
        std::thread::spawn(move || listen(&channel, &keeper, &left, tell));
        Ok(kept)
    }

    /// It may run until then. A frozen command stays frozen.
    pub fn prolong(&self, until: Instant) {
        self.send(KeeperOrder::Until(until.elapsed_since_zero()));
    }

    /// It may run while this ownership is proved, and is fenced with it.
    pub fn follow(&self, ownership: Ownership) {
        let channel = Arc::clone(&self.channel);
        std::thread::spawn(move || relay(&channel, &ownership));
    }

    /// TERM, and KILL after the grace. A frozen command is killed at once.
    pub fn stop(&self, grace: Duration) {
        self.send(KeeperOrder::Stop(grace));
    }

    /// Its time is over now: it is stopped or frozen, as [`AtTheEnd`] says.
    pub fn fence(&self) {
        self.send(KeeperOrder::Fence);
    }

    /// A frozen command goes on, until then.
    pub fn thaw(&self, until: Instant) {
        self.send(KeeperOrder::Thaw(until.elapsed_since_zero()));
    }

    /// KILL.
    pub fn kill(&self) {
        self.send(KeeperOrder::Kill);
    }

    /// KILL to the keeper itself, which may be stopped: the kernel kills the command with it, and what is
    /// left comes to us and is killed. Never blocks.
    pub fn kill_keeper(&self) {
        lock(&self.keeper).kill();
    }

    /// Does from here what the keeper does at the end of the time, in case that it hangs: goes over all processes of the
    /// command once, and tells them to stand still. Do all do so?
    pub fn freeze_from_here(&self, freezing: &mut Freezing) -> bool {
        self.with_family(|family| freezing.go_on(family))
    }

    /// The processes of the command at this moment.
    #[must_use]
    pub fn processes(&self) -> Vec<i32> {
        let members = self.with_family(Family::members);
        members.into_iter().map(Pid::as_raw).collect()
    }

    fn with_family<T>(&self, act: impl FnOnce(&Family) -> T) -> T {
        let keeper = lock(&self.keeper);
        act(&Family::new(keeper.surely(), self.cgroup.clone()))
    }

    fn send(&self, order: KeeperOrder) {
        send(&self.channel, order);
    }
}

/// Hands every proof on as it comes, and the loss.
fn relay(channel: &UnixStream, ownership: &Ownership) {
    let mut proved_until = ownership.proved_until();
    send(
        channel,
        KeeperOrder::Until(proved_until.elapsed_since_zero()),
    );
    loop {
        match ownership.wait_for_proof_beyond(proved_until) {
            Ok(further) => {
                proved_until = further;
                send(channel, KeeperOrder::Until(further.elapsed_since_zero()));
            }
            Err(_fenced) => return send(channel, KeeperOrder::Fence),
        }
    }
}

fn send(mut channel: &UnixStream, order: KeeperOrder) {
    // A keeper that does not hear acts at the point up to which it may let the command run.
    let _unheard = channel.write(order.line().as_bytes());
}

fn lock(keeper: &Mutex<Own>) -> MutexGuard<'_, Own> {
    keeper.lock().unwrap_or_else(PoisonError::into_inner)
}

fn listen(channel: &UnixStream, keeper: &Mutex<Own>, left: &Family, mut tell: impl FnMut(Fate)) {
    let mut last_word = None;
    for line in BufReader::new(channel).lines() {
        let Some(report) = line.ok().as_deref().and_then(Report::parse) else {
            break;
        };
        if matches!(report, Report::Ended { .. } | Report::NotStarted { .. }) {
            last_word = Some(report);
            break;
        }
        tell(Fate::Told(report));
    }
    // It has ended, or it broke its word: then it goes, and what it kept is ours to end.
    let pid = lock(keeper).pid();
    lock(keeper).kill();
    until_ended(pid);
    let _status = lock(keeper).wait();
    // Only now all that it held is free.
    if let Some(report) = last_word {
        return tell(Fate::Told(report));
    }
    while !(end_orphans() & left.end()) {
        std::thread::sleep(KILL_AGAIN);
    }
    tell(Fate::KeeperDied);
}
