//! A guest's QEMU process. This module finds the process through libvirt's files, so that it can
//! freeze the guest in time even if libvirt hangs.

use super::xml::Element;
use crate::kinds::poll_timeout::PollTimeout;
use crate::kinds::{Outcome, Trouble};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_arbiter::host::now;
use quorum_arbiter::keeper::Cgroup;
use quorum_host::proc::{self, Stat};
use std::fs::{File, metadata, read_to_string};
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, SystemTime};

/// The directory of libvirt's status files for running guests.
pub(super) const STATUS_DIRECTORY: &str = "/run/libvirt/qemu";
const LOG_DIRECTORY: &str = "/var/log/libvirt/qemu";
/// Timeout for freezing a guest. It is below one second, after which the monitor gives up on the
/// freeze.
const FREEZE_TIMEOUT: Duration = Duration::from_millis(700);
/// How long a killed guest may take to exit. A large guest needs seconds to free its memory.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);
/// The exit reason of a process that libvirt replaces to revert to a snapshot.
const REVERT_REASON: &str = "from snapshot";
/// How long libvirt may take to start that replacement.
const REVERT_TIMEOUT: Duration = Duration::from_mins(1);
/// Number of trailing bytes of a guest's log that are searched.
const LOG_BYTES: u64 = 16 << 10;

/// A handle to a named guest on this host. The guest need not exist.
#[derive(Clone)]
pub(super) struct Qemu {
    name: String,
    /// The owning group, as `cluster/group`.
    pub(super) owner: String,
}

/// The contents of libvirt's status file for a guest.
pub(super) struct Status {
    /// Such as `running` or `paused`.
    pub(super) state: String,
    /// Such as `user`, `ioerror` or `migration`.
    pub(super) reason: String,
    /// A migration of the guest is still in progress in libvirt.
    pub(super) is_migrating: bool,
    /// Whether the migration target has confirmed that it received the guest. If so, libvirt never
    /// resumes the local process, even after a restart.
    pub(super) has_left: bool,
    /// A job that keeps libvirt from migrating the guest, such as `backup` or `block`.
    pub(super) job: Option<String>,
    /// The guest has this group's mark.
    pub(super) is_ours: bool,
}

impl Status {
    fn parse(record: &str, owner: &str) -> Option<Self> {
        // Search only before `<domain>`, which can contain arbitrary text from an administrator.
        let (head, domain) = record.split_once("<domain ")?;
        let value = |element: &str, name: &str| {
            let (tag, _) = head.split_once(element)?.1.split_once('>')?;
            let (_, rest) = tag.split_once(&format!(" {name}='"))?;
            Some(rest.split_once('\'')?.0)
        };
        let job = value("<job", "async").filter(|job| *job != "none");
        let has_block_job = value("<blockjobs", "active") == Some("yes");
        Some(Self {
            state: value("<domstatus", "state")?.to_owned(),
            reason: value("<domstatus", "reason").unwrap_or_default().to_owned(),
            is_migrating: matches!(job, Some("migration in" | "migration out")),
            has_left: job == Some("migration out") && value("<job", "phase") == Some("confirm3"),
            job: job.or(has_block_job.then_some("block")).map(str::to_owned),
            is_ours: ['"', '\'']
                .iter()
                .any(|quote| domain.contains(&format!(" owner={quote}{owner}{quote}"))),
        })
    }
}

impl Qemu {
    pub(super) fn new(name: &str, owner: String) -> Self {
        Self {
            name: name.to_owned(),
            owner,
        }
    }

    fn file(&self, extension: &str) -> PathBuf {
        Path::new(STATUS_DIRECTORY).join(format!("{}.{extension}", self.name))
    }

    /// Returns QEMU's PID if QEMU is running. Verifies the PID from the PID file, because it may
    /// have been reused.
    pub(super) fn pid(&self) -> Option<Pid> {
        let pid: i32 = read_to_string(self.file("pid")).ok()?.trim().parse().ok()?;
        let arguments = proc::read(pid, "cmdline");
        // Match the guest name only up to its first comma. The names of the cluster's own guests
        // never contain a comma.
        let name = format!("guest={}", self.name.split(',').next()?);
        let mut options = arguments.split(['\0', ',']);
        (pid > 1 && options.any(|one| one == name)).then_some(Pid::from_raw(pid))
    }

    /// Reads libvirt's status file, which may briefly outlive the process.
    pub(super) fn read_status_file(&self) -> Option<Status> {
        Status::parse(&read_to_string(self.file("xml")).ok()?, &self.owner)
    }

    /// Returns the status of the group's guest, if its process is alive.
    pub(super) fn status(&self) -> Option<Status> {
        self.pid()?;
        self.read_status_file().filter(|status| status.is_ours)
    }

    /// Parses all of libvirt's status file, if there is one.
    pub(super) fn status_document(&self) -> Result<Option<Element>, Trouble> {
        let text = read_to_string(self.file("xml")).ok();
        text.as_deref().map(Element::parse).transpose()
    }

    /// Returns the `<domain>` of a status file, if it has this group's ownership marker.
    pub(super) fn own_domain<'a>(&self, status: &'a Element) -> Option<&'a Element> {
        let domain = status.at("domain")?;
        let mut marks = domain.at("metadata")?.children.iter();
        marks
            .any(|mark| mark.get("owner") == Some(&self.owner))
            .then_some(domain)
    }

    /// Returns whether libvirt is between the two processes of a `snapshot-revert`.
    pub(super) fn is_reverting(&self) -> bool {
        // A status file without the job of a start belongs to a process that has ended later.
        let is_starting = |status: Status| status.job.as_deref() == Some("start");
        self.read_status_file().is_none_or(is_starting)
            && self.has_logged_within(REVERT_TIMEOUT)
            && self.exit_reason(0).as_deref() == Some(REVERT_REASON)
    }

    pub(super) fn has_logged_within(&self, span: Duration) -> bool {
        let at = metadata(self.log()).and_then(|log| log.modified());
        at.is_ok_and(|at| at.elapsed().unwrap_or_default() < span)
    }

    /// Like `exit_reason`, but ignores an exit after which the guest has continued.
    pub(super) fn final_exit_reason(&self, after: u64) -> Option<String> {
        self.exit_reason(after)
            .filter(|reason| reason != REVERT_REASON)
    }

    /// Returns when the process was started.
    pub(super) fn started_at(&self) -> Option<SystemTime> {
        metadata(self.file("pid")).ok()?.modified().ok()
    }

    /// When libvirt last recorded a change.
    pub(super) fn changed_at(&self) -> Option<SystemTime> {
        metadata(self.file("xml")).ok()?.modified().ok()
    }

    fn own_pid(&self) -> Option<Pid> {
        let pid = self.pid()?;
        // Without a status file, assume that the guest is ours. The caller has already recorded
        // that the guest name belongs to this group.
        self.read_status_file()
            .is_none_or(|status| status.is_ours)
            .then_some(pid)
    }

    /// Freezes the guest, and waits until no thread runs. A guest without its own cgroup gets
    /// SIGSTOP instead.
    pub(super) fn freeze(&self) -> Outcome {
        let Some(pid) = self.own_pid() else {
            return Ok(());
        };
        let scope = scope(pid).filter(|scope| scope.freeze().is_ok());
        if scope.is_none() {
            let _gone = kill(pid, Signal::SIGSTOP);
        }
        if wait(FREEZE_TIMEOUT, || is_halted(pid, scope.as_ref())) {
            return Ok(());
        }
        Err(Trouble(format!("failed to freeze QEMU (process {pid})")))
    }

    /// Returns QEMU's PID, unless its cgroup is frozen.
    pub(super) fn unfrozen_pid(&self) -> Option<Pid> {
        let is_frozen = |pid| scope(pid).is_some_and(|scope| scope.is_freeze_requested());
        self.pid().filter(|pid| !is_frozen(*pid))
    }

    pub(super) fn thaw(&self) -> Outcome {
        let Some(pid) = self.own_pid() else {
            return Ok(());
        };
        Cgroup::root().map_err(|why| Trouble(format!("cannot thaw the guest: {why}")))?;
        let _gone = kill(pid, Signal::SIGCONT);
        let thawed = scope(pid)
            .filter(Cgroup::is_freeze_requested)
            .map(|scope| scope.thaw());
        let thawed = thawed.unwrap_or(Ok(()));
        thawed.map_err(|why| Trouble(format!("cannot thaw the guest: {why}")))
    }

    /// Sends SIGKILL. The guest runs no further instruction, frozen or not, but its process may
    /// take a while to exit.
    pub(super) fn send_kill(&self) -> Option<Pid> {
        let pid = self.own_pid()?;
        let _gone = kill(pid, Signal::SIGKILL);
        Some(pid)
    }

    /// Kills the guest, and waits until its process has exited.
    pub(super) fn kill(&self) -> Outcome {
        match self.send_kill() {
            Some(pid) if !wait(KILL_TIMEOUT, || all_threads_in_states(pid, "ZX")) => Err(Trouble(
                format!("QEMU (process {pid}) was killed but is stuck in the kernel"),
            )),
            Some(_) | None => Ok(()),
        }
    }

    fn log(&self) -> PathBuf {
        Path::new(LOG_DIRECTORY).join(format!("{}.log", self.name))
    }

    /// The length of libvirt's log of the guest.
    pub(super) fn log_length(&self) -> u64 {
        metadata(self.log()).map_or(0, |log| log.len())
    }

    /// Returns why the guest terminated (`migrated`, `crashed`, `shutdown` and so on), according to
    /// libvirt's log past the offset `after`.
    pub(super) fn exit_reason(&self, after: u64) -> Option<String> {
        let length = self.log_length();
        if length == after {
            return None;
        }
        // If the log is now shorter than `after`, it has been rotated.
        let from = if length < after { 0 } else { after };
        let mut file = File::open(self.log()).ok()?;
        file.seek(SeekFrom::Start(from.max(length.saturating_sub(LOG_BYTES))))
            .ok()?;
        let mut bytes = Vec::new();
        file.take(LOG_BYTES).read_to_end(&mut bytes).ok()?;
        let text = String::from_utf8_lossy(&bytes);
        let (before, rest) = text.rsplit_once("+0000: shutting down, reason=")?;
        let reason = rest.lines().next()?;
        // libvirt mistakes a signal to QEMU for a guest shutdown.
        let was_killed = before
            .lines()
            .rev()
            .take(2)
            .any(|line| line.contains("terminating on signal"));
        let is_by_libvirt = before
            .lines()
            .rev()
            .take(2)
            .any(|line| line.ends_with("libvirtd)") || line.ends_with("virtqemud)"));
        let is_crash = reason == "shutdown" && was_killed && !is_by_libvirt;
        Some(if is_crash { "crashed" } else { reason }.to_owned())
    }
}

/// Polls `is_done`, and returns whether it became true within `timeout`.
pub(super) fn wait(timeout: Duration, is_done: impl Fn() -> bool) -> bool {
    let began = now();
    let mut timeout = PollTimeout::new(timeout, began);
    while !is_done() {
        if timeout.expires(now()) {
            return false;
        }
        let waited = now().saturating_since(began);
        sleep((waited / 8).clamp(Duration::from_millis(1), Duration::from_millis(50)));
    }
    true
}

/// Returns whether a process can run no more user code, after a request to freeze `scope`, or after
/// SIGSTOP if it has none.
///
/// A thread that is blocked in the kernel halts before it returns to user space. Until then, as
/// during a write to an unreachable NFS server, its cgroup is not reported as frozen, and the
/// threads that are already in the freezer appear to be asleep.
fn is_halted(pid: Pid, scope: Option<&Cgroup>) -> bool {
    match scope {
        Some(scope) => scope.is_frozen() || all_threads_in_states(pid, "SITtDZX"),
        None => all_threads_in_states(pid, "TtDZX"),
    }
}

/// Returns whether every thread of the process is in one of these states.
fn all_threads_in_states(pid: Pid, states: &str) -> bool {
    Stat::of_threads(pid).all(|stat| states.contains(stat.state))
}

fn scope(pid: Pid) -> Option<Cgroup> {
    let path = proc::cgroup(pid)?;
    Some(Cgroup::at(
        Cgroup::root()
            .ok()??
            .directory()
            .join(parse_guest_cgroup(&path)?),
    ))
}

/// Returns the cgroup that libvirt created for the guest. Prefers the child cgroup inside the
/// systemd scope. Before stopping a scope, systemd thaws the scope but not the child.
fn parse_guest_cgroup(path: &str) -> Option<PathBuf> {
    let names: Vec<&str> = path.split('/').collect();
    let is_guests =
        |name: &&str| name.starts_with("machine-qemu") || name.ends_with(".libvirt-qemu");
    let at = names.iter().rposition(is_guests)?;
    let below = usize::from(names.get(at + 1) == Some(&"libvirt"));
    Some(names[..=at + below].iter().collect())
}

#[cfg(test)]
mod tests {
    use super::{Cgroup, Duration, Pid, Status, is_halted, parse_guest_cgroup, wait};
    use std::path::PathBuf;
    use std::process::Command;

    #[test]
    fn sleeping_threads_are_halted_in_a_cgroup_whose_freeze_cannot_complete() {
        let never_frozen = Cgroup::at("/nonexistent".into());
        let mut sleeper = Command::new("sleep").arg("1000").spawn().unwrap();
        let pid = Pid::from_raw(sleeper.id().cast_signed());
        let only_in_cgroup = || is_halted(pid, Some(&never_frozen)) && !is_halted(pid, None);
        let is_halted_only_in_cgroup = wait(Duration::from_mins(1), only_in_cgroup);
        sleeper.kill().unwrap();
        sleeper.wait().unwrap();
        assert!(is_halted_only_in_cgroup);
        assert!(
            !is_halted(Pid::this(), Some(&never_frozen)),
            "this thread is running"
        );
    }

    #[test]
    fn a_guest_has_left_only_when_libvirt_has_recorded_the_confirmation() {
        let job = |phase| format!("<job type='none' async='migration out' phase='{phase}'/>");
        let status = |head: &str, metadata: &str| {
            let record = format!("<domstatus state='paused'>{head}<domain id='1'>{metadata}");
            Status::parse(&record, "alpha/web").unwrap()
        };
        assert!(status(&job("confirm3"), "").has_left);
        for phase in ["perform3", "perform3_done", "confirm3_cancelled"] {
            let status = status(&job(phase), "");
            assert!(status.is_migrating && !status.has_left, "{phase}");
        }
        let quoted = status("", &job("confirm3"));
        assert!(!quoted.is_migrating && !quoted.has_left && quoted.job.is_none());
    }

    #[test]
    fn only_a_control_group_of_the_guest_itself_is_frozen() {
        let scope = r"machine.slice/machine-qemu\x2d1\x2dweb.scope";
        let found = parse_guest_cgroup(&format!("{scope}/libvirt/emulator"));
        assert_eq!(found, Some(PathBuf::from(format!("{scope}/libvirt"))));
        let found = parse_guest_cgroup("machine/qemu-1-web.libvirt-qemu/emulator");
        assert_eq!(
            found,
            Some(PathBuf::from("machine/qemu-1-web.libvirt-qemu"))
        );
        assert_eq!(parse_guest_cgroup("system.slice/libvirtd.service"), None);
    }
}
