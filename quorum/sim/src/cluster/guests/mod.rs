//! A guest that migrates: the shipped nodes, with a model of libvirt and of the workers that drive it.
//!
//! | file | what it does |
//! |---|---|
//! | `libvirt` | the processes of the guest, and a migration between them, phase by phase |
//! | `workers` | the resource and the steps of a migration, as `quorum::kinds::vm` does them |
//! | `lives` | one fault at every moment of a migration, and random worlds |
//! | `script` | such worlds as text |
//!
//! What must hold: two processes of the guest never run at once, none continues from old memory,
//! and the cluster boots none beside one that an administrator has started.

mod libvirt;
mod lives;
#[cfg(feature = "script")]
mod script;
mod workers;

pub(super) use lives::one_fault;
pub use lives::{lives_with_guests, run_with_guests};
#[cfg(feature = "script")]
pub use script::GuestScript;

use super::World;
use super::first::node_name;
use libvirt::{Phase, Qemu, Transfer};
use quorum_core::Instant;
use quorum_core::ids::Position;
use quorum_core::migration::Verdict;
use quorum_core::resource::Unit;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The group of the guest.
const GROUP: &str = "web";

/// The guest, on all hosts.
#[derive(Default)]
pub(super) struct Guests {
    /// This world has one.
    is_there: bool,
    sites: BTreeMap<u8, Site>,
    transfers: Vec<Transfer>,
    /// The memory of the process that has run last.
    newest: u64,
    boots: u64,
    /// Since when no process has run, and the longest such time after the first boot.
    down_since: Option<Instant>,
    longest_down: Duration,
    /// libvirt takes no further step of a migration once it has reached this phase.
    holds_at: Option<Phase>,
    /// libvirt leaves the source paused when a migration fails. Otherwise it resumes it, whatever the target has.
    leaves_paused: bool,
    /// libvirt does not answer until then.
    silent_until: Instant,
    /// What has happened, for scripts.
    told: Vec<String>,
}

/// What one host has of the guest. A loss of power takes all of it.
#[derive(Default)]
struct Site {
    /// The start of the host that this is of.
    boot: u64,
    qemu: Option<Qemu>,
    /// An administrator has started the guest here.
    has_foreign: bool,
    /// The worker that freezes and ends the process.
    holder: Option<Unit>,
    /// The last migration that was begun here, and its verdict.
    sent: Option<(Position, Option<Verdict>)>,
    /// libvirt has logged that the guest of that migration has left.
    has_left: bool,
    cancelled: Option<Position>,
    /// The workers that are online, with what they have said.
    online: BTreeMap<Unit, String>,
    /// The workers whose `virsh migrate` has been started.
    sending: BTreeSet<Unit>,
}

impl Guests {
    fn site(&mut self, number: u8) -> &mut Site {
        self.sites.entry(number).or_default()
    }

    fn note(&mut self, number: u8, what: &str) {
        self.told.push(format!("{}: {what}", node_name(number)));
    }

    fn running(&self) -> Vec<u8> {
        let runs = |site: &Site| site.qemu.as_ref().is_some_and(Qemu::runs);
        let sites = self.sites.iter().filter(|(_, site)| runs(site));
        sites.map(|(number, _)| *number).collect()
    }
}

impl World {
    /// Something may have started, stopped, frozen or thawed.
    fn look_at_guest(&mut self) {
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
                let qemu = guests.site(number).qemu.as_mut();
                let memory = qemu.map(|qemu| std::mem::replace(&mut qemu.memory, newest + 1));
                (memory != Some(newest))
                    .then(|| format!("the guest continues on {number} from old memory"))
            }
            [one, other, ..] => Some(format!("the guest runs on {one} and on {other}")),
        };
        if let Some(violation) = violation {
            self.checkers.blame(now, violation);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Qemu, World};
    use crate::clock::Clock;
    use quorum_core::arbitration::Mode;
    use quorum_core::times::{ClusterTimes, Profile};

    /// What the checker reports when processes with these states of memory run, one on each host.
    fn violations(memories: &[u64]) -> Vec<String> {
        let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
        let mut world = World::new(Mode::Persistent, times, &[Clock::default(); 2], 2, &[], 1);
        world.guests.newest = 5;
        for (number, &memory) in (1..).zip(memories) {
            world.guests.site(number).qemu = Some(Qemu {
                is_paused: false,
                is_frozen: false,
                is_incoming: false,
                memory,
            });
        }
        world.look_at_guest();
        world.checkers.violations
    }

    #[test]
    fn a_guest_that_runs_twice_or_from_old_memory_is_reported() {
        assert!(violations(&[5]).is_empty());
        assert!(violations(&[5, 5])[0].contains("runs on 1 and on 2"));
        assert!(violations(&[4])[0].contains("from old memory"));
    }
}
