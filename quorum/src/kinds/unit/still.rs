//! A service that stands still whatever systemd does.
//!
//! ```text
//!   system.slice/nginx.service     systemd's, and never frozen: process 1 starts commands in it, and waits for each to begin
//!                ├─ qctl-group     ours: the processes of the service, which are frozen here
//!                ├─ .control       systemd's: what ExecReload=, ExecStop= and ExecStopPost= start
//!                └─ …              a service that divides its group itself has its own here; they are frozen as well
//! ```
//!
//! The processes are moved when the service has started, so that at the end of a lease one write freezes nearly all of them.
//! Those that have come into the unit's own group since follow one by one.
//!
//! systemd knows nothing of this, and may want to reload or stop what stands still, as at a shutdown. Its commands would run beside
//! the node that has the group now. So it may make no group for them meanwhile, and fails to start them. What it has asked to end is
//! killed as it stands: systemd itself would wait until the time to stop is over.

use crate::host::now;
use crate::keeper::{Cgroup, Family};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::{create_dir, metadata, read_to_string, write};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{Builder, sleep};
use std::time::Duration;

/// Our group below the unit's. (Earlier versions had one of another name there, and watch for that.)
const OURS: &str = "qctl-group";

/// Where systemd starts commands of a unit that divides its group itself.
const CONTROL: &str = ".control";

/// How many groups there may be below the unit's. With none at all systemd cannot make its own.
const GROUPS_MAX: &str = "cgroup.max.descendants";

/// Processes that fork all the time are not followed for ever.
const LOOKS_MAX: u32 = 100;

/// From one look at what stands still to the next. A look that takes long is followed by a pause that is as many times longer.
const LOOK_AGAIN: Duration = Duration::from_millis(10);
const PAUSE_TIMES: u32 = 20;

/// A service of which nothing has been left for so many looks does not come back by itself.
const EMPTY_LOOKS: u32 = 100;

/// The control group of a unit.
#[derive(Clone, Debug)]
pub(super) struct Tree {
    unit: Cgroup,
    ours: Cgroup,
}

impl Tree {
    pub(super) fn new(unit: Cgroup) -> Self {
        let ours = Cgroup::at(unit.directory().join(OURS));
        Self { unit, ours }
    }

    /// What tells the group apart from later ones. None when it is gone.
    pub(super) fn number(&self) -> Option<u64> {
        let directory = metadata(self.unit.directory());
        directory.ok().map(|directory| directory.ino())
    }

    /// Every process of the unit.
    pub(super) fn family(&self) -> Family {
        Family::new(None, Some(self.unit.clone()))
    }

    /// Moves the processes of the service into our group, where they are frozen when that has to be.
    pub(super) fn gather(&self) -> io::Result<()> {
        for _ in 0..LOOKS_MAX {
            let own = self.unit.own_processes();
            if own.is_empty() {
                break;
            }
            self.make_ours()?;
            for pid in own {
                // It may have ended. Whoever cannot be moved now is found again when all have to stand still.
                let _gone = self.ours.take_in(pid);
            }
        }
        Ok(())
    }

    fn make_ours(&self) -> io::Result<()> {
        match create_dir(self.ours.directory()) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            made => made,
        }
    }

    /// Takes it away, when nobody is in it.
    pub(super) fn remove(&self) -> io::Result<()> {
        self.unit.remove()
    }

    /// systemd may start commands of the unit again.
    pub(super) fn open(&self) {
        let _gone = self.limit("max");
    }

    /// From here on systemd starts none, once nobody is where it did so before.
    pub(super) fn close(&self) -> io::Result<()> {
        if !self.ours.directory().exists() {
            // A limit of an earlier time would be in our own way.
            self.open();
            self.make_ours()?;
        }
        self.limit("0")
    }

    fn limit(&self, groups_max: &str) -> io::Result<()> {
        write(self.unit.directory().join(GROUPS_MAX), groups_max)
    }

    /// Tells everybody to stand still, and brings in who is outside; did all stand still already?
    pub(super) fn freeze(&self) -> bool {
        let mut stands = true;
        for group in self.unit.below().filter(|group| !is_control(group)) {
            if group != self.ours {
                // A service that divides its group may have named one where systemd starts it.
                end_what_process_1_waits_for(&group.own_processes());
            }
            stands &= Family::new(None, Some(group)).freeze();
        }
        stands & self.bring_in()
    }

    /// Moves into our frozen group whoever is in none; was there nobody?
    fn bring_in(&self) -> bool {
        let control = Cgroup::at(self.unit.directory().join(CONTROL));
        let mut outside = self.unit.own_processes();
        outside.extend(control.own_processes());
        end_what_process_1_waits_for(&outside);
        for pid in &outside {
            let _gone = self.ours.take_in(*pid);
        }
        // systemd cannot make it again.
        let _not_there = control.remove();
        outside.is_empty()
    }

    /// The service goes on.
    pub(super) fn thaw(&self) {
        for group in self.unit.below() {
            let _gone = group.thaw();
        }
        // An earlier version has frozen that one, too.
        let _gone = self.unit.thaw();
    }

    /// Was anything of the service told to stand still?
    pub(super) fn is_frozen(&self) -> bool {
        self.unit.is_to_be_frozen() || self.unit.below().any(|group| group.is_to_be_frozen())
    }

    /// KILL to everything as it stands; was there nothing? No command of the unit runs because of that.
    pub(super) fn kill(&self) -> bool {
        let _gone = self.close();
        self.freeze();
        self.family().kill() == 0
    }

    /// Has somebody asked the service to end, who waits for that now?
    fn is_asked_to_end(&self, signal: i32) -> bool {
        let members = self.family().members();
        members.iter().any(|pid| has_pending(*pid, signal))
    }
}

fn is_control(group: &Cgroup) -> bool {
    group.directory().ends_with(CONTROL)
}

/// Kills what process 1 has made to run a command, and what has yet to become that. Process 1 may wait until it has, and would do so for
/// ever when it stands still.
fn end_what_process_1_waits_for(processes: &[Pid]) {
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

/// Does this signal wait for the process?
fn has_pending(pid: Pid, signal: i32) -> bool {
    let status = read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    is_pending(&status, signal)
}

fn is_pending(status: &str, signal: i32) -> bool {
    let masks = status.lines().filter_map(|line| {
        let mask = line.strip_prefix("ShdPnd:");
        let mask = mask.or_else(|| line.strip_prefix("SigPnd:"))?;
        u64::from_str_radix(mask.trim(), 16).ok()
    });
    let all = masks.fold(0, |all, mask| all | mask);
    u32::try_from(signal - 1).is_ok_and(|bit| all.checked_shr(bit).unwrap_or(0) & 1 == 1)
}

/// Keeps a service so.
pub(super) struct Still {
    /// Held during each look, so that nothing is killed or moved that goes on already.
    holds: Arc<Mutex<bool>>,
}

impl Still {
    /// Keeps systemd from starting commands of the unit. `signal` is the one by which it asks the service to end.
    pub(super) fn hold(tree: Tree, signal: i32) -> io::Result<Self> {
        match tree.close() {
            // It has ended.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            closed => closed?,
        }
        // The group of the unit's next life has the same name.
        let number = tree.number();
        let holds = Arc::new(Mutex::new(true));
        let still = Self {
            holds: Arc::clone(&holds),
        };
        let watch = move || {
            let mut is_ending = false;
            let mut empty_looks = 0;
            while empty_looks < EMPTY_LOOKS {
                let began = now();
                let holds = holds.lock().unwrap_or_else(PoisonError::into_inner);
                if !*holds || tree.number() != number {
                    return;
                }
                tree.freeze();
                is_ending = is_ending || tree.is_asked_to_end(signal);
                let is_empty = if is_ending {
                    tree.kill()
                } else {
                    tree.family().members().is_empty()
                };
                empty_looks = if is_empty { empty_looks + 1 } else { 0 };
                drop(holds);
                let took = now().saturating_since(began);
                sleep(LOOK_AGAIN.max(took * PAUSE_TIMES));
            }
        };
        Builder::new().name("still".to_owned()).spawn(watch)?;
        Ok(still)
    }
}

/// From here on it may be thawed.
impl Drop for Still {
    fn drop(&mut self) {
        *self.holds.lock().unwrap_or_else(PoisonError::into_inner) = false;
    }
}

#[cfg(test)]
mod tests {
    use super::is_pending;

    #[test]
    fn a_signal_that_waits_is_seen_whichever_thread_it_is_for() {
        let status = |own: &str, shared: &str| {
            format!("Name:\ta\nSigPnd:\t{own}\nShdPnd:\t{shared}\nSigBlk:\tffffffffffffffff\n")
        };
        let none = "0000000000000000";
        assert!(is_pending(&status(none, "0000000000004000"), 15));
        assert!(is_pending(&status("0000000000000004", none), 3));
        assert!(!is_pending(&status("0000000000000004", none), 15));
        assert!(!is_pending(&status(none, none), 0));
        assert!(!is_pending("", 15));
    }
}
