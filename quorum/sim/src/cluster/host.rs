//! A simulated host: a node's service, files, clock and monitors.

use super::checkers::Silence;
use super::monitors::Monitors;
use super::mounts::Mount;
use super::slots::{HostDisk, Slots};
use super::step::Step;
use super::transitions::NodeRole;
use quorum_core::Instant;
use quorum_core::database::Standing as Place;
use quorum_core::disks::manager::{self, DiskManager, LastSet, Slot, Start};
use quorum_core::ids::{Epoch, NodeNumber, Position};
use quorum_core::level::Level;
use quorum_core::membership::Datagram;
use quorum_core::node::Node;
use quorum_core::update::{DatabaseReplica, SetAsideReplica};
use quorum_disk_sim::clock::Clock;
use std::collections::VecDeque;

/// Number of versions of the replica file that are kept. A restart may find any of them.
const FILE_VERSIONS: usize = 4;

/// A host's record of the quorum disk, stored outside the database.
#[derive(Clone, Default)]
pub(super) struct QuorumDiskRecord {
    /// The disk's index in the world.
    pub(super) disk: usize,
    /// The disk's WWID, if the cluster moved to it from another disk.
    pub(super) wwid: Option<String>,
}

pub(super) struct Host {
    pub(super) clock: Clock,
    pub(super) node: Option<Node>,
    /// Number of incarnations of the service so far.
    pub(super) incarnation: u64,
    /// The operators' ticket for each ticket of the service, which starts at 0 in each incarnation.
    pub(super) tickets: Vec<u64>,
    /// The node's role at the last check.
    pub(super) standing: NodeRole,
    /// The replica's standing at the last check.
    pub(super) place: Place,
    /// The replica's position when the disk set checker last ran.
    pub(super) checked: Position,
    /// The global simulation time at which the service started.
    pub(super) started_at: Instant,
    /// The highest epoch that the node has announced.
    pub(super) epoch: Epoch,
    pub(super) silence: Silence,
    /// Number of datagrams sent and received.
    pub(super) packets: u64,
    /// The last grant received, with its sender.
    pub(super) granted: Option<(u8, Datagram)>,
    /// Whether the monitors freeze processes with signals, which takes longer.
    pub(super) by_signals: bool,
    /// The protocol level that the peers see in this host's datagrams.
    pub(super) level: Level,
    /// Whether the service may contend for the disk although it starts without a replica.
    pub(super) belongs: bool,
    /// Whether the host has booted since its node last had no reason to wait for a peer.
    pub(super) has_booted: bool,
    /// The replicas that were set aside, and not yet compared with the log.
    pub(super) discarded: Vec<SetAsideReplica>,
    /// Whether a script has corrupted the replica detectably, so that it differs from the others.
    pub(super) is_visibly_corrupt: bool,
    /// Whether a bit has flipped in the service's memory, so that the replica may not match its
    /// records.
    pub(super) has_bit_flip: bool,
    /// The versions of the replica file, oldest first.
    pub(super) files: VecDeque<DatabaseReplica>,
    /// The peers that the node learned of when it joined.
    pub(super) known: Vec<NodeNumber>,
    /// The global simulation time at which the service's stall ends. Monitors keep running during a
    /// stall.
    pub(super) stalled_until: Option<Instant>,
    /// The start of the current or last stall.
    pub(super) stalled_at: Instant,
    /// The local time at which the kernel hung, if it still hangs.
    pub(super) hung_at: Option<Instant>,
    /// The events that arrived during the stall.
    pub(super) held_back: Vec<Step>,
    pub(super) slots: Slots,
    /// The quorum disk manager, which controls the arbiter and the log of each quorum disk.
    pub(super) custody: DiskManager,
    /// The disk that the service uses at startup.
    pub(super) seat: QuorumDiskRecord,
    /// The last disk set named in the replica.
    pub(super) set: Option<LastSet>,
    /// The persistent record that the node has given up its disks for a recovery.
    pub(super) given_up: Option<u64>,
    pub(super) profile: super::profiles::HostProfile,
    pub(super) monitors: Monitors,
    pub(super) mount: Option<Mount>,
    /// The recorder of outages, or `None` if this simulation keeps no history.
    pub(super) recorder: Option<super::recorders::Recorder>,
    /// The world time of the host's next poll.
    pub(super) wakes_at: Option<Instant>,
}

impl Host {
    pub(super) fn new(
        clock: Clock,
        by_signals: bool,
        file: DatabaseReplica,
        known: Vec<NodeNumber>,
    ) -> Self {
        Self {
            clock,
            node: None,
            incarnation: 0,
            tickets: Vec::new(),
            standing: NodeRole::default(),
            place: Place::default(),
            checked: Position::START,
            started_at: Instant::ZERO,
            epoch: Epoch(0),
            silence: Silence::default(),
            packets: 0,
            granted: None,
            by_signals,
            level: Level::NEWEST,
            belongs: false,
            has_booted: false,
            discarded: Vec::new(),
            is_visibly_corrupt: false,
            has_bit_flip: false,
            files: VecDeque::from([file]),
            known,
            stalled_until: None,
            stalled_at: Instant::ZERO,
            hung_at: None,
            held_back: Vec::new(),
            slots: Slots::default(),
            custody: DiskManager::new(Start::default()),
            seat: QuorumDiskRecord::default(),
            set: None,
            given_up: None,
            profile: super::profiles::HostProfile::default(),
            monitors: Monitors::default(),
            mount: None,
            recorder: None,
            wakes_at: None,
        }
    }

    /// Initializes the quorum disk manager for a starting service.
    pub(super) fn init_disk_manager(&mut self, guards: manager::Guards) {
        let start = Start {
            came_to: self.seat.wwid.clone(),
            set: self.set.clone(),
            given_up: self.given_up,
            ..Start::default()
        };
        self.custody = DiskManager::new(start).with_guards(guards);
        self.slots.add(Slot::FIRST, self.seat.disk);
    }

    /// Returns the host's single quorum disk, or `None` if the service is down or the cluster uses
    /// a set.
    pub(super) fn single_disk(&self) -> Option<&HostDisk> {
        self.slots.all.get(&self.custody.single()?)
    }

    /// Returns whether the service is running and not stalled.
    pub(super) const fn is_awake(&self) -> bool {
        self.node.is_some() && self.stalled_until.is_none()
    }

    /// Returns whether the replica no longer matches its records.
    pub(super) fn is_corrupt(&self) -> bool {
        let mut node = self.node.iter();
        self.is_visibly_corrupt
            || self.has_bit_flip && node.any(|node| !node.replica().database().is_sound())
    }

    /// Returns whether the host has ever had a replica. If so, it counts as a node, even if the
    /// replica has since been lost.
    pub(super) fn has_had_replica(&self) -> bool {
        let mut files = self.files.iter();
        files.any(|file| file.position() != Position::START)
    }

    /// Saves the replica to its file.
    pub(super) fn save(&mut self) {
        let Some(node) = &self.node else { return };
        // The real service writes its replica file from a separate in-memory copy, so memory
        // corruption does not reach the file.
        if self.is_corrupt() {
            return;
        }
        let last = self.files.back().map(DatabaseReplica::position);
        if last == Some(node.replica().position()) {
            return;
        }
        if self.files.len() == FILE_VERSIONS {
            self.files.pop_front();
        }
        self.files.push_back(node.replica().clone());
    }
}
