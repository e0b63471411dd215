//! One of the systemd units that make up a service. Its processes are watched, frozen and killed
//! without contacting systemd.
//!
//! Most services consist of one unit. Some only start other units that do the work, and those units
//! must be frozen. For example, `postgresql.service` runs `/bin/true`, and its servers are units
//! such as `postgresql@15-main.service` with `PartOf=postgresql.service`. A socket that activates
//! the service also counts as a part. So does a scope into which the service has moved processes.

use super::super::{Outcome, Trouble};
use super::drop_in::DropIn;
use super::freeze::{FreezeGuard, UnitCgroup};
use super::name;
use crate::kinds::poll_timeout::PollTimeout;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use quorum_arbiter::host::now;
use quorum_host::proc::describe_process;
use scsi::host::files::create_dirs;
use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

/// Timeout after which a freeze is reported as failed. It normally takes milliseconds.
const FREEZE_TIMEOUT: Duration = Duration::from_millis(250);
/// Number of consecutive scans that must find everything frozen. A process that is forked during a
/// scan can be missed once, but not twice.
const FROZEN_SCANS: u32 = 2;
/// How long killed or signalled processes may take to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Part {
    pub(super) name: String,
    pub(super) drop_in: DropIn,
    /// Whether this unit was started with the service and must stay active.
    pub(super) is_needed: bool,
    /// Whether this unit had a main process when systemd was last queried.
    pub(super) had_process: bool,
    freeze_guard: Option<FreezeGuard>,
}

impl Part {
    pub(super) fn new(name: String, drop_in: DropIn) -> Self {
        Self {
            name,
            drop_in,
            is_needed: false,
            had_process: false,
            freeze_guard: None,
        }
    }

    pub(super) fn is_service(&self) -> bool {
        self.name.ends_with(".service")
    }

    pub(super) fn is_socket(&self) -> bool {
        name::is_socket(&self.name)
    }

    pub(super) fn is_scope(&self) -> bool {
        name::is_scope(&self.name)
    }

    /// Returns the part's cgroup, if it has one.
    pub(super) fn unit_cgroup(&self) -> Option<UnitCgroup> {
        let unit = (!name::is_trigger(&self.name)).then_some(&self.name);
        name::cgroup(unit?).map(UnitCgroup::new)
    }

    /// Returns whether this is a service that has no cgroup yet.
    pub(super) fn may_be_starting(&self) -> bool {
        self.is_service() && self.unit_cgroup().is_none()
    }

    /// Returns whether this unit has a cgroup that no freeze guard keeps frozen.
    pub(super) fn needs_freezing(&self) -> bool {
        self.freeze_guard.is_none() && self.unit_cgroup().is_some()
    }

    pub(super) fn processes(&self) -> BTreeSet<Pid> {
        let tree = self.unit_cgroup();
        tree.map(|tree| tree.family().members()).unwrap_or_default()
    }

    pub(super) fn has_processes(&self) -> bool {
        !self.processes().is_empty()
    }

    /// Moves this unit's processes into the child cgroup in which they can be frozen.
    pub(super) fn move_into_child_cgroup(&self) -> Outcome {
        // Skip services that set `Delegate=`, because they manage their own cgroups. Also skip
        // scopes, because PID 1 starts no processes in them.
        let tree = self.unit_cgroup().filter(|_| self.drop_in.manages_cgroup());
        let gathered = tree.map_or(Ok(()), |tree| tree.move_into_child_cgroup());
        gathered.map_err(|error| {
            Trouble(format!(
                "cannot move the processes of {} to their own control group: {error}",
                self.name
            ))
        })
    }

    /// Creates a cgroup for an active service that has no processes. The cgroup is needed to
    /// prevent systemd from running the service's commands.
    pub(super) fn ensure_cgroup(&self, slice: &str) -> Outcome {
        let home = name::cgroup_path(slice, &self.name).filter(|_| self.unit_cgroup().is_none());
        home.map_or(Ok(()), create_dirs).map_err(|error| {
            Trouble(format!(
                "cannot create a control group for {}: {error}",
                self.name
            ))
        })
    }

    /// Removes a stopped service's cgroup, unless systemd already has.
    pub(super) fn remove_cgroup(&self) {
        if let Some(tree) = self.unit_cgroup() {
            let _not_empty = tree.remove();
        }
    }

    /// Removes leftovers of an earlier run that would block the next start.
    pub(super) fn prepare_start(&mut self) -> Outcome {
        self.freeze_guard = None;
        self.kill_if_frozen()?;
        if let Some(tree) = self.unit_cgroup() {
            tree.allow_commands();
            // An empty cgroup stays frozen, and would freeze the new processes.
            tree.thaw();
        }
        Ok(())
    }

    pub(super) fn is_frozen(&self) -> bool {
        self.unit_cgroup().is_some_and(|tree| tree.is_frozen())
    }

    /// Kills this unit if it is frozen, because a systemd job would block on a frozen unit.
    pub(super) fn kill_if_frozen(&self) -> Outcome {
        if self.is_frozen() {
            self.kill()
        } else {
            Ok(())
        }
    }

    /// Freezes this unit, and prevents systemd from starting the unit's commands.
    pub(super) fn block_and_freeze(&self) {
        if let Some(tree) = self.unit_cgroup() {
            let _gone = tree.block_commands();
            tree.freeze();
        }
    }

    /// Kills all the part's processes, frozen or not.
    pub(super) fn kill(&self) -> Outcome {
        let until = now() + EXIT_TIMEOUT;
        while let Some(tree) = self.unit_cgroup() {
            if tree.kill() {
                break;
            }
            if now() >= until {
                return Err(Trouble(format!(
                    "{} was killed, but some of its processes are still blocked on a device: {}",
                    self.name,
                    describe_processes(&tree)
                )));
            }
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Checks that no process is left, since a unit may be configured to stop only its main
    /// process. Waits briefly, because an init script's stop often only sends a signal.
    pub(super) fn wait_for_exit(&self) -> Outcome {
        let until = now() + EXIT_TIMEOUT;
        while self.has_processes() && now() < until {
            sleep(STOP_POLL_INTERVAL);
        }
        match self.unit_cgroup().filter(|_| self.has_processes()) {
            None => Ok(()),
            Some(tree) => Err(Trouble(format!(
                "{} has stopped and left processes behind: {}",
                self.name,
                describe_processes(&tree)
            ))),
        }
    }

    /// Freezes the part and keeps it frozen.
    fn keep_frozen(&mut self) -> Outcome {
        let Some(tree) = self.unit_cgroup().filter(|_| self.freeze_guard.is_none()) else {
            return Ok(());
        };
        let signal = self.drop_in.kill_signal().unwrap_or(Signal::SIGTERM as i32);
        let held = FreezeGuard::hold(tree.clone(), signal);
        tree.freeze();
        let held =
            held.map_err(|error| Trouble(format!("cannot keep {} frozen: {error}", self.name)))?;
        self.freeze_guard = Some(held);
        Ok(())
    }

    pub(super) fn restore(&mut self) {
        self.freeze_guard = None;
        if let Some(tree) = self.unit_cgroup() {
            tree.allow_commands();
            tree.thaw();
        }
    }
}

/// Returns the scope's inode, which distinguishes it from a later scope of the same name. Returns
/// `None` if the scope is gone.
pub(super) fn scope_inode(scope: &str) -> Option<u64> {
    UnitCgroup::new(name::cgroup(scope)?).inode()
}

/// Freezes all units of a service, and waits until they are frozen.
pub(super) fn freeze_parts(parts: &mut [Part]) -> Outcome {
    // Start freezing all units before waiting for any of them. Continue after a failure.
    let mut held = Ok(());
    for part in parts.iter_mut() {
        held = held.and(part.keep_frozen());
    }
    let trees: Vec<(&str, UnitCgroup)> = parts
        .iter()
        .filter_map(|part| Some((part.name.as_str(), part.unit_cgroup()?)))
        .collect();
    let mut timeout = PollTimeout::new(FREEZE_TIMEOUT, now());
    let mut frozen_scans = 0;
    while frozen_scans < FROZEN_SCANS {
        let frozen = trees.iter().map(|(_, tree)| tree.freeze());
        let frozen: Vec<bool> = frozen.collect();
        let moving = frozen.iter().position(|frozen| !frozen);
        frozen_scans = if moving.is_none() {
            frozen_scans + 1
        } else {
            0
        };
        if let Some((name, tree)) = moving.and_then(|place| trees.get(place))
            && timeout.expires(now())
        {
            return Err(Trouble(format!(
                "failed to freeze {name}: {}",
                describe_processes(tree)
            )));
        }
        sleep(POLL_INTERVAL);
    }
    held
}

fn describe_processes(tree: &UnitCgroup) -> String {
    let names: Vec<String> = tree
        .family()
        .members()
        .iter()
        .take(4)
        .map(describe_process)
        .collect();
    names.join(", ")
}
