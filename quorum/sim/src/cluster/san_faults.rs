//! The storage network of a cluster, and what each [`SanFault`] does to it.
//!
//! A world without a SAN's faults has one link for each host, and never breaks it.

use super::World;
use super::initial_log::node_name;
use super::san_runs::SanMistake;
use super::twins::Twin;
use quorum_core::Instant;
use quorum_core::change::Verb as Change;
use quorum_core::node::Node;
use quorum_disk_sim::arbitration::disk::Nexus;
use quorum_disk_sim::rng::Rng;
use quorum_disk_sim::san::{Array, Fate, Link, SanFault, Visitor};
use scsi::reservation::{Answer, Refusal, Verb};
use scsi::wire::sense::Sense;
use std::collections::BTreeMap;
use std::time::Duration;

/// How many leases an operator waits for a clean stop before killing the service.
const STOP_LEASES: u32 = 4;

/// The reply of an array that cannot store a reservation change.
const INTERNAL_TARGET_FAILURE: Sense = Sense::new(0x04, 0x44, 0x00);

pub(super) struct San {
    /// A stream of its own, so that these faults shift no other.
    pub(super) rng: Rng,
    /// Whether this world has a SAN's faults.
    pub(super) is_faulty: bool,
    /// The number of links of each host. A link leads to all disks.
    pub(super) paths: u16,
    /// Whether the hosts use multipath, which adds the paths that appear.
    pub(super) is_map: bool,
    pub(super) mistake: Option<SanMistake>,
    pub(super) twin: Option<Box<Twin>>,
    pub(super) has_had_twin: bool,
    /// When the last fault so far ends.
    pub(super) calm_at: Instant,
    /// The nexuses that the disk takes for other ones.
    pub(super) aliases: BTreeMap<Nexus, Nexus>,
    /// The host on which the disk's name leads to another disk, which its service refuses.
    pub(super) misnamed: Option<u8>,
    /// The hosts whose reservation changes are refused.
    pub(super) refused_changes: Vec<u8>,
    arrays: BTreeMap<usize, Array>,
    links: BTreeMap<(u8, u16), Link>,
    /// The services that are being stopped.
    stops: BTreeMap<u8, CleanStop>,
}

struct CleanStop {
    incarnation: u64,
    killed_at: Instant,
}

impl San {
    pub(super) const fn new(rng: Rng) -> Self {
        Self {
            rng,
            is_faulty: false,
            paths: 1,
            is_map: false,
            mistake: None,
            twin: None,
            has_had_twin: false,
            calm_at: Instant::ZERO,
            aliases: BTreeMap::new(),
            misnamed: None,
            refused_changes: Vec::new(),
            arrays: BTreeMap::new(),
            links: BTreeMap::new(),
            stops: BTreeMap::new(),
        }
    }

    /// Returns the nexus that the disk sees.
    pub(super) fn nexus_behind(&self, nexus: Nexus) -> Nexus {
        self.aliases.get(&nexus).copied().unwrap_or(nexus)
    }

    fn route(&self, number: u8, disk: usize, link: u16) -> (Array, Link) {
        let (array, link) = (self.arrays.get(&disk), self.links.get(&(number, link)));
        (
            array.copied().unwrap_or_default(),
            link.copied().unwrap_or_default(),
        )
    }
}

impl World {
    /// Returns whether a read or a write on this link gets through.
    pub(super) fn link_works(&self, number: u8, disk: usize, link: u16) -> bool {
        let (array, link) = self.san.route(number, disk, link);
        array.is_reachable(&link, self.now) && !self.is_silent(disk, number)
    }

    pub(super) fn working_links(&self, number: u8, disk: usize) -> impl Iterator<Item = u16> {
        (0..self.san.paths).filter(move |link| self.link_works(number, disk, *link))
    }

    /// Returns the answer with which a link or the array refuses a read at once, if one does.
    pub(super) fn refusal(&self, number: u8, disk: usize, link: u16) -> Option<Answer> {
        let (array, link) = self.san.route(number, disk, link);
        let timeout = Duration::MAX;
        match array.fate(&link, self.now, &Verb::ReadState, timeout, &mut Rng(0)) {
            Fate::Refused { answer, .. } => Some(answer),
            Fate::Delayed(_) | Fate::Lost | Fate::Stuck(_) => None,
        }
    }

    pub(super) fn is_link_down(&self, number: u8, disk: usize, link: u16) -> bool {
        matches!(self.refusal(number, disk, link), Some(Answer::NotSent(_)))
    }

    /// Decides what happens to a command that is sent now.
    pub(super) fn fate(
        &mut self,
        (number, disk): (u8, usize),
        link: u16,
        verb: &Verb,
        timeout: Duration,
    ) -> Fate {
        if self.is_silent(disk, number) {
            return Fate::Lost;
        }
        if !verb.is_read() && self.san.refused_changes.contains(&number) {
            return Fate::Refused {
                answer: Answer::Refused(Refusal::Sense(INTERNAL_TARGET_FAILURE)),
                is_executed: false,
            };
        }
        let (array, link) = self.san.route(number, disk, link);
        array.fate(&link, self.now, verb, timeout, &mut self.san.rng)
    }

    /// Injects a fault. If it concerns one host or one disk, it hits these.
    pub(super) fn inject_san_fault(&mut self, fault: SanFault, number: u8, disk: usize) {
        let (now, all, paths) = (self.now, self.host_numbers(), self.san.paths);
        let is_up = self.hosts[&number].node.is_some();
        match fault {
            SanFault::Stop | SanFault::Kill if !is_up => return,
            // Nothing in the product detects two nodes on one nexus, or keeps them apart.
            SanFault::Visitor(Visitor::Neighbour, _) => return,
            _ => {}
        }
        self.count("fault: in the SAN");
        self.count(fault.name());
        self.trace(number, || format!("{fault:?}"));
        let san = &mut self.san;
        let mut end_after = |span| {
            san.calm_at = san.calm_at.max(now + span);
            now + span
        };
        let (hosts, links, breakage, until) = match fault {
            SanFault::Path(link, how, span) => (vec![number], link..link + 1, how, end_after(span)),
            SanFault::Fabric(link, how, span) => (all, link..link + 1, how, end_after(span)),
            SanFault::Cut(how, span) => (vec![number], 0..paths, how, end_after(span)),
            SanFault::Pause(symptom, span) => {
                let array = san.arrays.entry(disk).or_default();
                return array.pause_until(symptom, end_after(span));
            }
            SanFault::SlowChanges { latency, span } => {
                let array = san.arrays.entry(disk).or_default();
                return array.slow_changes_until(latency, end_after(span));
            }
            SanFault::Visitor(kind, span) => {
                let dies_at = end_after(span);
                return self.start_twin(number, kind, dies_at);
            }
            SanFault::Stop => return self.begin_clean_stop(number),
            SanFault::Kill => return self.stop_service(number),
            SanFault::Reboot => return self.kill(number),
        };
        for host in hosts {
            for link in links.clone() {
                let link = san.links.entry((host, link)).or_default();
                link.break_until(breakage, until);
            }
        }
    }

    /// Asks a node to leave, as the stop of its unit does.
    fn begin_clean_stop(&mut self, number: u8) {
        let stop = CleanStop {
            incarnation: self.hosts[&number].incarnation,
            killed_at: self.now + self.times.lease * STOP_LEASES,
        };
        self.san.calm_at = self.san.calm_at.max(stop.killed_at);
        self.san.stops.insert(number, stop);
        let node = node_name(number);
        self.request_as_client(number, Change::LeaveNode { node }, None);
    }

    /// Ends the services that were to stop, once they have left or their time is up.
    pub(super) fn finish_clean_stops(&mut self) {
        for (number, stop) in std::mem::take(&mut self.san.stops) {
            let host = &self.hosts[&number];
            if host.incarnation != stop.incarnation {
                continue;
            }
            let has_left = host.node.as_ref().is_some_and(Node::has_left);
            if has_left {
                self.count("node stops cleanly");
            }
            if has_left || self.now >= stop.killed_at {
                self.trace(number, || "its service ends".into());
                self.stop_service(number);
            } else {
                self.san.stops.insert(number, stop);
            }
        }
    }
}
