//! One host: a node's service, its files, its clock, and what runs beside it.

use super::checkers::Silence;
use super::monitors::Monitors;
use super::slots::{HostDisk, Slots};
use super::step::Step;
use super::transitions::Standing;
use crate::clock::Clock;
use quorum_core::Instant;
use quorum_core::database::Standing as Place;
use quorum_core::ids::{Epoch, NodeNumber, Position};
use quorum_core::membership::Datagram;
use quorum_core::node::Node;
use quorum_core::tenancy::custody::{self, Custody, LastSet, Slot, Start};
use quorum_core::update::Copy;
use std::collections::VecDeque;

/// So many states of its file are remembered, each of which a restart may find.
const FILES: usize = 4;

/// What a host knows of the quorum disk beside the database.
#[derive(Clone, Default)]
pub(super) struct Seat {
    /// Which of the world's disks it is.
    pub(super) disk: usize,
    /// Its name, if the cluster has come to it from another one.
    pub(super) wwid: Option<String>,
}

pub(super) struct Host {
    pub(super) clock: Clock,
    pub(super) node: Option<Node>,
    /// How many services of it there have been.
    pub(super) life: u64,
    /// What the node was at the last look.
    pub(super) standing: Standing,
    /// Where its copy was at the last look.
    pub(super) place: Place,
    /// The same, at the last look of the checker for sets of disks.
    pub(super) checked: Position,
    /// When its service has started, by the world's time.
    pub(super) started_at: Instant,
    /// The highest epoch that it tells others.
    pub(super) epoch: Epoch,
    pub(super) silence: Silence,
    /// The last grant that has come, and from whom.
    pub(super) granted: Option<(u8, Datagram)>,
    /// Its monitors silence processes by signals, which takes longer.
    pub(super) by_signals: bool,
    /// A script has let its copy go wrong so that everybody sees it: two copies differ then.
    pub(super) is_rotten: bool,
    /// A bit has turned over in the memory of its service, and its copy may not hold what its records gave.
    pub(super) is_spoilt: bool,
    /// The copy of the database that its file has, and those that it had before: the youngest last.
    pub(super) files: VecDeque<Copy>,
    /// The other nodes, as it was told when it joined.
    pub(super) known: Vec<NodeNumber>,
    /// Its service stands still until then, by the world's time; its monitors do not.
    pub(super) stalled_until: Option<Instant>,
    /// Since when it does, or last did.
    pub(super) stalled_at: Instant,
    /// What has come to it meanwhile.
    pub(super) held_back: Vec<Step>,
    pub(super) slots: Slots,
    /// What its node does with them.
    pub(super) custody: Custody,
    /// Where its service begins when it starts.
    pub(super) seat: Seat,
    /// The set of disks that its copy has last named.
    pub(super) set: Option<LastSet>,
    /// The note that it has given its disks up for a recovery.
    pub(super) given_up: Option<u64>,
    pub(super) monitors: Monitors,
    /// When it is looked after next, by the world's time.
    pub(super) wakes_at: Option<Instant>,
}

impl Host {
    pub(super) fn new(clock: Clock, by_signals: bool, file: Copy, known: Vec<NodeNumber>) -> Self {
        Self {
            clock,
            node: None,
            life: 0,
            standing: Standing::default(),
            place: Place::default(),
            checked: Position::START,
            started_at: Instant::ZERO,
            epoch: Epoch(0),
            silence: Silence::default(),
            granted: None,
            by_signals,
            is_rotten: false,
            is_spoilt: false,
            files: VecDeque::from([file]),
            known,
            stalled_until: None,
            stalled_at: Instant::ZERO,
            held_back: Vec::new(),
            slots: Slots::default(),
            custody: Custody::new(Start::default()),
            seat: Seat::default(),
            set: None,
            given_up: None,
            monitors: Monitors::default(),
            wakes_at: None,
        }
    }

    /// Its service is about to start.
    pub(super) fn begin_at_its_disk(&mut self, guards: custody::Guards) {
        let start = Start {
            came_to: self.seat.wwid.clone(),
            set: self.set.clone(),
            given_up: self.given_up,
            ..Start::default()
        };
        self.custody = Custody::new(start).with_guards(guards);
        self.slots.add(Slot::FIRST, self.seat.disk);
    }

    /// What it takes for the single quorum disk; none when its service does not run, or the cluster has a set.
    pub(super) fn single_disk(&self) -> Option<&HostDisk> {
        self.slots.all.get(&self.custody.single()?)
    }

    /// Does its service run, and not stand still?
    pub(super) const fn is_awake(&self) -> bool {
        self.node.is_some() && self.stalled_until.is_none()
    }

    /// Does its copy hold something else than its records gave?
    pub(super) fn is_wrong(&self) -> bool {
        let mut node = self.node.iter();
        self.is_rotten || self.is_spoilt && node.any(|node| !node.copy().database().is_sound())
    }

    /// It has had a copy of the database: one that was lost means that it is a node all the same.
    pub(super) fn has_had_a_copy(&self) -> bool {
        let mut files = self.files.iter();
        files.any(|file| file.position() != Position::START)
    }

    /// Its file follows the copy.
    pub(super) fn save(&mut self) {
        let Some(node) = &self.node else { return };
        // A service writes its file from a copy beside that in use.
        if self.is_wrong() {
            return;
        }
        let last = self.files.back().map(Copy::position);
        if last == Some(node.copy().position()) {
            return;
        }
        if self.files.len() == FILES {
            self.files.pop_front();
        }
        self.files.push_back(node.copy().clone());
    }
}
