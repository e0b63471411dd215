//! Clusters without shared storage, in which each node and up to two witnesses host a quorum disk.
//!
//! A hosted disk responds while its host's service runs and the network works in both directions.
//! The owner selects the disks with the production [`Choice`], using probe results that may be a
//! second old.
//!
//! | event | effect |
//! |---|---|
//! | any fault of a node | also affects its disk |
//! | a witness dies | its disk is unresponsive until it is repaired |
//! | a witness joins or is removed | requested by an operator |
//!
//! Not simulated: erasing a machine while its disk is still in the set of quorum disks.

use super::World;
use super::disks::QuorumDisk;
use super::initial_log::{fingerprint, node_name};
use super::large::SMALL_HOSTS_MAX;
use super::log::RegionHandle;
use super::sets::{disk_place, draw_index};
use super::step::Step;
use quorum_core::database::Database;
use quorum_core::disks::hosted::{Choice, Host, Layout};
use quorum_core::node::FreshBoot;
use quorum_core::views::DiskPlace;
use quorum_disk_sim::rng::Rng;
use std::collections::BTreeSet;
use std::time::Duration;

/// Interval at which the owner evaluates the disk set.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Number of evaluations between two probes.
const POLLS_PER_PROBE: u64 = 10;

/// The state of a world with hosted disks.
#[derive(Default)]
pub(super) struct HostedDisksState {
    /// The witnesses that the cluster has admitted.
    pub(super) witnesses: BTreeSet<u8>,
    /// The machines that responded to the last probe.
    responding: BTreeSet<u8>,
    polls: u64,
    /// Whether a disk's name identifies its node, as it does in a real cluster.
    names_nodes: bool,
}

fn wwid(machine: u8) -> String {
    format!("wwid-{machine}")
}

impl World {
    /// Returns the machine numbers of the witnesses. Each machine has the same number as its disk.
    pub(super) fn witnesses(&self) -> [u8; 2] {
        let last_host = self.hosts.keys().next_back().copied().unwrap_or(0);
        [1, 2].map(|offset| last_host.max(SMALL_HOSTS_MAX) + offset)
    }

    /// Gives every machine a disk. The first node's disk is already the quorum disk.
    pub(super) fn create_hosted_disks(&mut self) {
        for machine in self
            .host_numbers()
            .into_iter()
            .skip(1)
            .chain(self.witnesses())
        {
            let disk = QuorumDisk::new(wwid(machine), RegionHandle::empty(), self.host_numbers());
            self.disks.push(disk);
        }
        // A hosted disk flushes before it responds.
        self.keeps_writes = true;
        self.hosted = Some(HostedDisksState::default());
        self.schedule(POLL_INTERVAL, Step::Choose);
    }

    /// Like `create_hosted_disks`, with names from which the planner can tell each disk's node.
    pub(super) fn create_named_hosted_disks(&mut self, has_witness: bool) {
        self.create_hosted_disks();
        self.hosted = Some(HostedDisksState {
            witnesses: has_witness
                .then_some(self.witnesses()[0])
                .into_iter()
                .collect(),
            names_nodes: true,
            ..HostedDisksState::default()
        });
    }

    fn hosted_place(&self, machine: u8) -> DiskPlace {
        let mut place = disk_place(&wwid(machine));
        if self
            .hosted
            .as_ref()
            .is_some_and(|hosted| hosted.names_nodes)
            && !self.witnesses().contains(&machine)
        {
            place.name = format!("node:{}@/{}", node_name(machine), fingerprint(machine));
        }
        place
    }

    /// Returns what the service tells a node whose machine has booted.
    pub(super) fn fresh_boot(&self, machine: u8) -> FreshBoot {
        let log = self
            .disk_of(machine)
            .and_then(|own| self.disks[own].log.read());
        FreshBoot::new(
            self.hosted.iter().map(|_| wwid(machine)).collect(),
            log.as_ref(),
        )
    }

    pub(super) fn disk_of(&self, machine: u8) -> Option<usize> {
        self.hosted.as_ref()?;
        self.disk_named(&wwid(machine))
    }

    /// Returns whether `disk` is a hosted disk that the node cannot reach.
    pub(super) fn is_out_of_reach(&self, disk: usize, number: u8) -> bool {
        if self.hosted.is_none() {
            return false;
        }
        match self.hosts.iter().nth(disk) {
            Some((machine, _)) if *machine == number => false,
            Some((machine, host)) => {
                let passes = |from, to| self.network.passes(from, to);
                !(host.is_awake() && passes(number, *machine) && passes(*machine, number))
            }
            None => self.unplugged.contains(&number),
        }
    }

    /// Returns whether the cluster uses or has requested this machine's disk.
    pub(super) fn needs_disk_of(&self, machine: u8) -> bool {
        let set = self.truth.database.views().cluster.disks.as_ref();
        let is_named = set.map_or(machine == 1, |set| set.place(&wwid(machine)).is_some());
        self.hosted.is_some() && is_named
    }

    /// Returns the layout that a node with this replica would switch to, given which machines
    /// respond.
    pub(super) fn next_layout(
        &self,
        copy: &Database,
        responds: impl Fn(u8) -> bool,
    ) -> Option<(Choice, Layout)> {
        let views = copy.views();
        let nodes = self.hosts.keys().filter_map(|number| {
            let node = views.nodes.get(&node_name(*number));
            let node = node.filter(|node| !node.evicted)?;
            Some((*number, node.is_withdrawn() || node.leaving))
        });
        let witnesses = self.hosted.as_ref()?.witnesses.iter();
        let machines = nodes.chain(witnesses.map(|machine| (*machine, false)));
        let hosts = machines.map(|(machine, is_stopping)| Host {
            disk: self.hosted_place(machine),
            is_witness: self.witnesses().contains(&machine),
            responds: responds(machine),
            is_stopping,
        });
        let choice = Choice::of(&views.cluster, self.hosted_place(1), |_| true);
        let choice = choice.with_guards(self.guards.disks);
        let layout = choice.next(hosts.collect())?;
        Some((choice, layout))
    }

    /// Makes the owner evaluate the machines and request a suitable disk set.
    pub(super) fn choose_disks(&mut self) {
        self.schedule(POLL_INTERVAL, Step::Choose);
        let Some(owner) = self.owner().filter(|owner| self.hosts[owner].is_awake()) else {
            return;
        };
        let machines = self.host_numbers().into_iter().chain(self.witnesses());
        let answers = |disk| !self.is_unresponsive(disk, owner);
        let responding = machines.filter(|machine| self.disk_of(*machine).is_some_and(answers));
        let responding: BTreeSet<u8> = responding.collect();
        let Some(hosted) = &mut self.hosted else {
            return;
        };
        if hosted.polls.is_multiple_of(POLLS_PER_PROBE) {
            hosted.responding = responding;
        }
        hosted.polls += 1;
        let probed = hosted.responding.clone();
        let node = self.hosts[&owner].node.as_ref();
        let next = node.and_then(|node| {
            self.next_layout(node.replica().database(), |machine| {
                probed.contains(&machine)
            })
        });
        let Some(verb) = next.and_then(|(choice, layout)| choice.verb_for(&layout)) else {
            return;
        };
        self.trace(owner, || format!("chooses {verb:?}"));
        if let Some(ticket) = self.request_change(owner, verb) {
            self.count("owner: other hosted disks");
            // Do not wait for the reply. The owner's next evaluation of the disk set repeats the
            // request if necessary.
            self.operators.open.remove(&ticket);
        }
    }

    /// Randomly adds, removes or kills a witness.
    pub(super) fn vary_witnesses(&mut self, rng: &mut Rng) {
        let witness = self.witnesses()[draw_index(rng, self.witnesses().len())];
        let (Some(disk), Some(hosted)) = (self.disk_of(witness), &mut self.hosted) else {
            return;
        };
        let is_admitted = hosted.witnesses.contains(&witness);
        match rng.below(400) {
            0 | 1 if !is_admitted => {
                hosted.witnesses.insert(witness);
                self.inject_fault("operator: witness joins", |_| ());
            }
            2..=4 if is_admitted => {
                hosted.witnesses.remove(&witness);
                self.inject_fault("operator: witness is removed", |_| ());
            }
            5..=24 if is_admitted => self.inject_fault("fault: witness dies", |world| {
                world.switch_off(witness, disk);
            }),
            _ => {}
        }
    }

    /// Cuts the power of a node or witness.
    pub(super) fn switch_off(&mut self, machine: u8, disk: usize) {
        if self.hosts.contains_key(&machine) {
            return self.kill(machine);
        }
        let all = self.host_numbers();
        self.disks[disk].silent.extend(all);
        self.disks[disk].unit.lose_power();
    }
}
