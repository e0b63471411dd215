//! The faults of large clusters, in addition to those in `faults`.
//!
//! * A rack loses power, stalls, loses its path to the disks, or is cut off in one or both
//!   directions.
//! * The owner dies together with the lowest-numbered nodes, which are next in line.
//! * The whole cluster loses power.
//! * Before the other faults begin, a rack is off until its nodes are marked absent.
//!
//! Among 64 nodes, a fault on a random node rarely hits one that matters. Half of the ordinary
//! faults therefore go to the owner, its likely successors and the nodes that run groups.

use super::World;
use super::plan::pick;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

/// Maximum number of hosts in an ordinary random run.
pub(super) const SMALL_HOSTS_MAX: u8 = 5;
/// Maximum number of hosts in a large random run, which is the limit of a real cluster.
pub(super) const LARGE_HOSTS_MAX: u8 = 64;
/// Number of racks in a cluster.
const RACKS: usize = 4;
/// Time after which a node that is off is marked absent, and the owner relies on that mark.
const LONG_ABSENCE: Duration = Duration::from_secs(130);
/// Salt that makes a cluster's size independent of its other properties.
const SIZE_SALT: u64 = 0x7369_7a65;

/// Returns a cluster size from 6 to 64 for `seed`. Smaller sizes are more frequent, because they
/// exercise the same rules in less time.
#[must_use]
pub fn large_cluster_size(seed: u64) -> u8 {
    let mut rng = Rng(seed ^ SIZE_SALT);
    let limit = LARGE_HOSTS_MAX;
    let ranges = [
        (SMALL_HOSTS_MAX + 1, 8),
        (9, 16),
        (17, 32),
        (33, limit),
        (limit, limit),
    ];
    let (min, max) = pick(&mut rng, &ranges);
    pick(&mut rng, &Vec::from_iter(min..=max))
}

impl World {
    pub(super) fn is_large(&self) -> bool {
        self.hosts.len() > usize::from(SMALL_HOSTS_MAX)
    }

    /// Returns the hosts in the same rack as `number`. They have consecutive numbers.
    pub(super) fn rack_of(&self, number: u8) -> Vec<u8> {
        let size = self.hosts.len().div_ceil(RACKS);
        let rack = |host: u8| usize::from(host - 1) / size;
        let hosts = self.hosts.keys().copied();
        hosts.filter(|host| rack(*host) == rack(number)).collect()
    }

    /// Cuts the power of a random rack, and waits until the owner does without its promises.
    pub(super) fn make_rack_absent(&mut self, rng: &mut Rng) {
        let rack = self.rack_of(pick(rng, &self.host_numbers()));
        self.kill_all("fault: rack is off for long", &rack);
        self.run(LONG_ABSENCE);
    }

    /// Injects one random fault, repair or request.
    pub(super) fn inject_large_cluster_event(&mut self, rng: &mut Rng) {
        let targets = if rng.chance(500) {
            self.critical_hosts()
        } else {
            self.host_numbers()
        };
        let (one, other) = (pick(rng, &targets), pick(rng, &targets));
        let rack = self.rack_of(one);
        match rng.below(160) {
            0 | 1 => self.kill_all("fault: rack dies", &rack),
            2 => {
                let successors = self.hosts.keys().copied().take(pick(rng, &[2, 3, 5]));
                let hosts: Vec<u8> = successors.chain(self.owner()).collect();
                self.kill_all("fault: owner and next die", &hosts);
            }
            3 if rng.chance(250) => self.kill_all("fault: all hosts die", &self.host_numbers()),
            4..=6 => self.cut_rack(rng, &rack),
            7 => self.inject_fault("fault: rack loses disks", |world| world.silent.extend(rack)),
            8 => {
                let span = self.random_span(rng);
                self.inject_fault("fault: rack stalls", |world| {
                    for number in rack {
                        world.stall(number, span);
                    }
                });
            }
            9..=18 => {
                for number in rack {
                    if self.hosts[&number].node.is_none() {
                        self.restart(rng, number);
                    }
                }
            }
            // Let the current faults last long enough for leases to expire.
            19..=21 => self.run(self.random_span(rng)),
            _ => self.inject_event_on(rng, one, other),
        }
    }

    /// Returns the owner, its likely successors, and the hosts that run groups.
    fn critical_hosts(&self) -> Vec<u8> {
        let hosts = self.hosts.iter();
        let busy = hosts.filter(|(_, host)| host.monitors.running().next().is_some());
        let busy = busy.map(|(number, _)| *number);
        (1..=3).chain(self.owner()).chain(busy).collect()
    }

    /// Returns a duration of up to two leases.
    fn random_span(&self, rng: &mut Rng) -> Duration {
        let lease = u64::try_from(self.times.lease.as_millis()).unwrap_or(0);
        Duration::from_millis(rng.below(2 * lease))
    }

    fn kill_all(&mut self, fault: &'static str, hosts: &[u8]) {
        self.inject_fault(fault, |world| {
            for number in hosts {
                world.kill(*number);
            }
        });
    }

    fn cut_rack(&mut self, rng: &mut Rng, rack: &[u8]) {
        let (inbound, outbound) = pick(rng, &[(true, true), (true, false), (false, true)]);
        let mut others = self.host_numbers();
        others.retain(|number| !rack.contains(number));
        self.inject_fault("fault: rack is cut off", |world| {
            for inside in rack {
                for outside in &others {
                    if inbound {
                        world.network.cut(*outside, *inside);
                    }
                    if outbound {
                        world.network.cut(*inside, *outside);
                    }
                    world.schedule_link_update(*inside, *outside);
                }
            }
        });
    }
}
