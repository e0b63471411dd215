//! Keeps a service frozen regardless of what systemd does.
//!
//! ```text
//!   system.slice/nginx.service  systemd's; never frozen, since PID 1 waits for commands here
//!     ├─ qctl-group             ours: the service's processes, which are frozen here
//!     ├─ .control               systemd's: ExecReload=, ExecStop= and ExecStopPost=
//!     └─ …                      the service's own child cgroups, which are frozen as well
//! ```
//!
//! Once the service has started, its processes are moved into a child cgroup. When the lease
//! expires, a single write therefore freezes nearly all of them. Any processes that have appeared
//! in the unit's own cgroup in the meantime are then moved one by one.
//!
//! systemd is unaware of the freeze, and may try to reload or stop the service, for example at
//! shutdown. The unit's reload or stop commands would then run while another node has the group. We
//! therefore prevent systemd from creating a cgroup for these commands, so it cannot start them. If
//! systemd signals the frozen service to stop, we kill the service without thawing it. Otherwise
//! systemd would wait for the whole stop timeout.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_arbiter::host::now;
use quorum_arbiter::keeper::{Cgroup, Family};
use quorum_arbiter::process::{descriptors, periodic};
use quorum_host::proc::Fields;
use std::fs::{create_dir, metadata, write};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The name of our child cgroup. (Earlier versions used a different name, and watch for that.)
const QCTL_CGROUP: &str = "qctl-group";

/// The child cgroup in which systemd starts a unit's commands if the unit sets `Delegate=`.
const CONTROL_CGROUP: &str = ".control";

/// The file that limits the number of child cgroups. A limit of zero prevents systemd from creating
/// its own child cgroup.
const MAX_DESCENDANTS_FILE: &str = "cgroup.max.descendants";

/// Maximum number of passes over processes that keep forking.
const PASSES_MAX: u32 = 100;

/// Minimum interval between scans of a frozen service. After a slow scan, the interval is the
/// scan's duration times `PAUSE_FACTOR`.
const SCAN_INTERVAL: Duration = Duration::from_millis(10);
const PAUSE_FACTOR: u32 = 20;

/// Number of consecutive empty scans after which the service is considered gone.
const EMPTY_SCANS: u32 = 100;

/// The control group of a unit.
#[derive(Clone, Debug)]
pub(super) struct UnitCgroup {
    unit: Cgroup,
    ours: Cgroup,
}

impl UnitCgroup {
    pub(super) fn new(unit: Cgroup) -> Self {
        let ours = Cgroup::at(unit.directory().join(QCTL_CGROUP));
        Self { unit, ours }
    }

    /// Returns the cgroup's inode, which distinguishes it from a later cgroup of the same name.
    /// Returns `None` if the cgroup is gone.
    pub(super) fn inode(&self) -> Option<u64> {
        let directory = metadata(self.unit.directory());
        directory.ok().map(|directory| directory.ino())
    }

    /// Every process of the unit.
    pub(super) fn family(&self) -> Family {
        Family::new(None, Some(self.unit.clone()))
    }

    /// Moves the service's processes into our child cgroup, where they can be frozen.
    pub(super) fn move_into_child_cgroup(&self) -> io::Result<()> {
        for _ in 0..PASSES_MAX {
            let own = self.unit.own_processes();
            if own.is_empty() {
                break;
            }
            self.create_child_cgroup()?;
            for pid in own {
                // Ignore errors: the process may have exited. Freezing the service finds any
                // process that was not moved.
                let _gone = self.ours.add_process(pid);
            }
        }
        Ok(())
    }

    fn create_child_cgroup(&self) -> io::Result<()> {
        match create_dir(self.ours.directory()) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            made => made,
        }
    }

    /// Removes the cgroup if it is empty.
    pub(super) fn remove(&self) -> io::Result<()> {
        self.unit.remove()
    }

    /// Lets systemd start the unit's commands again.
    pub(super) fn allow_commands(&self) {
        let _gone = self.set_max_descendants("max");
    }

    /// Prevents systemd from starting the unit's commands. Takes effect once the unit's `.control`
    /// cgroup is gone.
    pub(super) fn block_commands(&self) -> io::Result<()> {
        if !self.ours.directory().exists() {
            // Lift any earlier limit on child cgroups, which would prevent us from creating our
            // own.
            self.allow_commands();
            self.create_child_cgroup()?;
        }
        self.set_max_descendants("0")
    }

    fn set_max_descendants(&self, groups_max: &str) -> io::Result<()> {
        write(self.unit.directory().join(MAX_DESCENDANTS_FILE), groups_max)
    }

    /// Freezes the child cgroups, and moves stray processes into our frozen cgroup. Returns whether
    /// everything was already frozen.
    pub(super) fn freeze(&self) -> bool {
        let mut frozen = true;
        for group in self.unit.children().filter(|group| !is_control(group)) {
            if group != self.ours {
                // If the service sets `Delegate=`, systemd may start the service's process in one
                // of its child cgroups.
                kill_forks_of_init(&group.own_processes());
            }
            frozen &= Family::new(None, Some(group)).freeze();
        }
        frozen & self.capture_strays()
    }

    /// Moves unfrozen processes into our frozen cgroup. Returns `true` if there were none.
    fn capture_strays(&self) -> bool {
        let control = Cgroup::at(self.unit.directory().join(CONTROL_CGROUP));
        let mut outside = self.unit.own_processes();
        outside.extend(control.own_processes());
        kill_forks_of_init(&outside);
        for pid in &outside {
            let _gone = self.ours.add_process(*pid);
        }
        // The limit on child cgroups prevents systemd from recreating `.control`.
        let _not_there = control.remove();
        outside.is_empty()
    }

    /// Resumes the service.
    pub(super) fn thaw(&self) {
        for group in self.unit.children() {
            let _gone = group.thaw();
        }
        // Earlier versions also froze the unit's own cgroup.
        let _gone = self.unit.thaw();
    }

    /// Returns whether a freeze has been requested for any of the service's cgroups.
    pub(super) fn is_frozen(&self) -> bool {
        self.unit.is_freeze_requested()
            || self
                .unit
                .children()
                .any(|group| group.is_freeze_requested())
    }

    /// Kills all processes without thawing them or triggering the unit's commands. Returns `true`
    /// if there were none.
    pub(super) fn kill(&self) -> bool {
        let _gone = self.block_commands();
        self.freeze();
        self.family().kill() == 0
    }

    /// Returns whether the stop signal is pending for any of the service's processes.
    fn has_pending_stop(&self, signal: i32) -> bool {
        let members = self.family().members();
        members
            .iter()
            .any(|pid| Fields::status(*pid).is_pending(signal))
    }
}

fn is_control(group: &Cgroup) -> bool {
    group.directory().ends_with(CONTROL_CGROUP)
}

/// Kills processes that PID 1 has forked but that have not called exec yet. PID 1 may wait for the
/// exec, so freezing them could block PID 1 forever.
fn kill_forks_of_init(processes: &[Pid]) {
    let program = |pid: i32| {
        let file = metadata(format!("/proc/{pid}/exe")).ok()?;
        Some((file.dev(), file.ino()))
    };
    let Some(of_process_1) = program(1).filter(|_| !processes.is_empty()) else {
        return;
    };
    for pid in processes {
        if program(pid.as_raw()) == Some(of_process_1) {
            let _gone = kill(*pid, Signal::SIGKILL);
        }
    }
}

/// Keeps a service frozen until dropped.
pub(super) struct FreezeGuard {
    /// Whether the guard is active. Each scan holds this lock, so that it never kills or moves a
    /// process that has been thawed.
    is_active: Arc<Mutex<bool>>,
}

impl FreezeGuard {
    /// Keeps the unit frozen and blocks its commands. `signal` is the one that systemd sends to
    /// stop the unit.
    pub(super) fn hold(tree: UnitCgroup, signal: i32) -> io::Result<Self> {
        match tree.block_commands() {
            // The service has already stopped.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            closed => closed?,
        }
        // The cgroup of the unit's next run has the same name, so compare inodes.
        let number = tree.inode();
        let is_active = Arc::new(Mutex::new(true));
        let guard = Self {
            is_active: Arc::clone(&is_active),
        };
        let (mut is_ending, mut empty_scans) = (false, 0);
        let scan = move || {
            let began = now();
            let is_active = is_active.lock().unwrap_or_else(PoisonError::into_inner);
            if !*is_active || tree.inode() != number {
                return None;
            }
            // Without descriptors, the service would seem to have ended.
            if !descriptors::make_room() {
                return Some(SCAN_INTERVAL);
            }
            tree.freeze();
            is_ending = is_ending || tree.has_pending_stop(signal);
            let is_empty = if is_ending {
                tree.kill()
            } else {
                tree.family().members().is_empty()
            };
            empty_scans = if is_empty { empty_scans + 1 } else { 0 };
            let took = now().saturating_since(began);
            (empty_scans < EMPTY_SCANS).then(|| SCAN_INTERVAL.max(took * PAUSE_FACTOR))
        };
        periodic::repeat("still", scan)?;
        Ok(guard)
    }
}

/// After the drop, the service may be thawed.
impl Drop for FreezeGuard {
    fn drop(&mut self) {
        *self
            .is_active
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = false;
    }
}
