//! Simulates live migration with the production nodes and a model of libvirt and its workers.
//!
//! | file | contents |
//! |---|---|
//! | `libvirt` | the guest's processes, and the phases of a migration |
//! | `workers` | the resource and the migration steps, modelled on `quorum_resources::kinds::vm` |
//! | `scenarios` | one fault at every moment of a migration, and random worlds |
//! | `mixed` | the guest as one feature of a mixed run |
//! | `script` | scripted worlds |
//!
//! Invariants: two QEMU processes of the guest never run at once. No process resumes from stale
//! memory. The cluster never boots the guest while a manually started instance is running.

#[cfg(feature = "script")]
mod foreign;
mod libvirt;
mod mixed;
mod scenarios;
#[cfg(feature = "script")]
mod script;
mod workers;

pub(super) use mixed::add_guest;
pub(super) use scenarios::run_one_fault_scenario;
pub use scenarios::{guest_scenario_count, run_with_guests};
#[cfg(feature = "script")]
pub use script::GuestScript;

use super::World;
use super::initial_log::node_name;
use libvirt::{Phase, Qemu, Transfer};
use quorum_core::Instant;
use quorum_core::ids::Position;
use quorum_core::migration::Verdict;
use quorum_core::resource::Unit;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The group of the guest.
const GROUP: &str = "web";

/// The guest's state across all hosts.
#[derive(Default)]
pub(super) struct Guests {
    /// Whether this world has a guest.
    enabled: bool,
    sites: BTreeMap<u8, HostGuestState>,
    transfers: Vec<Transfer>,
    /// The memory version of the process that ran last.
    newest: u64,
    boots: u64,
    /// When the guest's current downtime began. `longest_down` is the longest downtime since the
    /// first boot.
    down_since: Option<Instant>,
    longest_down: Duration,
    /// The phase at which libvirt stops advancing a migration.
    holds_at: Option<Phase>,
    /// Whether libvirt leaves the source paused after a failed migration. Otherwise it resumes the
    /// source, regardless of the target's state.
    leaves_paused: bool,
    /// The time until which libvirt is unresponsive.
    silent_until: Instant,
    /// The time of the next scan for foreign guests, once a script has started one.
    #[cfg(feature = "script")]
    next_scan: Option<Instant>,
    /// The trace lines for scripts.
    trace: Vec<String>,
}

/// The guest's state on one host. All of it is lost when the host loses power.
#[derive(Default)]
struct HostGuestState {
    /// The host boot to which this state belongs.
    boot: u64,
    qemu: Option<Qemu>,
    /// Whether an administrator has started the guest manually on this host.
    has_foreign: bool,
    /// Whether an administrator has migrated the guest away from this host.
    #[cfg(feature = "script")]
    has_departure: bool,
    /// The worker that is responsible for freezing and terminating the guest's QEMU process.
    holder: Option<Unit>,
    /// The last outgoing migration, and its outcome.
    sent: Option<(Position, Option<Verdict>)>,
    /// Whether libvirt has logged that the guest left this host during the migration in `sent`.
    has_left: bool,
    cancelled: Option<Position>,
    /// The online workers, with their status texts.
    online: BTreeMap<Unit, String>,
    /// The workers whose `virsh migrate` has been started.
    sending: BTreeSet<Unit>,
}

impl Guests {
    fn host_state_mut(&mut self, number: u8) -> &mut HostGuestState {
        self.sites.entry(number).or_default()
    }

    fn note(&mut self, number: u8, what: &str) {
        self.trace.push(format!("{}: {what}", node_name(number)));
    }

    fn running(&self) -> Vec<u8> {
        let runs = |site: &HostGuestState| site.qemu.as_ref().is_some_and(Qemu::runs);
        let sites = self.sites.iter().filter(|(_, site)| runs(site));
        sites.map(|(number, _)| *number).collect()
    }
}

impl World {
    /// Checks the invariants after a possible start, stop, freeze or thaw.
    fn check_guest(&mut self) {
        let (now, guests) = (self.now, &mut self.guests);
        let violation = match guests.running()[..] {
            [] => {
                guests.down_since.get_or_insert(now);
                None
            }
            [number] => {
                if let Some(since) = guests.down_since.take().filter(|_| guests.newest > 1) {
                    guests.longest_down = guests.longest_down.max(now.saturating_since(since));
                }
                let newest = guests.newest;
                guests.newest += 1;
                let qemu = guests.host_state_mut(number).qemu.as_mut();
                let memory = qemu.map(|qemu| std::mem::replace(&mut qemu.memory, newest + 1));
                (memory != Some(newest))
                    .then(|| format!("the guest continues on {number} from old memory"))
            }
            [one, other, ..] => Some(format!("the guest runs on {one} and on {other}")),
        };
        if let Some(violation) = violation {
            self.checkers.record_violation(now, violation);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Qemu, World};
    use quorum_core::arbitration::Mode;
    use quorum_core::times::{ClusterTimes, Profile};
    use quorum_disk_sim::clock::Clock;

    /// Returns the violations for running processes with these memory versions, one per host.
    fn violations(memories: &[u64]) -> Vec<String> {
        let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
        let mut world = World::new(Mode::Persistent, times, &[Clock::default(); 2], 2, &[], 1);
        world.guests.newest = 5;
        for (number, &memory) in (1..).zip(memories) {
            world.guests.host_state_mut(number).qemu = Some(Qemu {
                is_paused: false,
                is_frozen: false,
                is_incoming: false,
                memory,
            });
        }
        world.check_guest();
        world.checkers.violations
    }

    #[test]
    fn a_guest_that_runs_twice_or_from_old_memory_is_reported() {
        assert!(violations(&[5]).is_empty());
        assert!(violations(&[5, 5])[0].contains("runs on 1 and on 2"));
        assert!(violations(&[4])[0].contains("from old memory"));
    }
}
