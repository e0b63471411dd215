//! A set of quorum disks. Each is arbitrated and logged like a single disk, and the node that holds
//! a majority is the owner.
//!
//! ```text
//!   find ─► inspect ─► register ─► ready on a majority ─► take in a fixed order
//!     ─► read the logs ─► adopt the highest and become the owner
//!     ─► claim the epoch on a majority ─► bring each disk to the adopted state ─► append to all
//! ```
//!
//! | file | responsibility |
//! |---|---|
//! | `disk` | the state of one disk |
//! | `discovery` | which disks to track, and how far to trust unclaimed logs |
//! | `log_choice` | which log, and therefore which set, is authoritative |
//! | `acquisition` | when a disk is taken and released |
//! | `ownership` | when the node is the owner, its proof, and handing all disks over |
//! | `replication` | what each disk is sent, and when a record is committed |
//! | `write_failures` | test writes, and giving way |
//! | `damage` | repairing and refilling damaged logs |
//! | `reconfiguration` | changing the set, spares, and reporting unresponsive disks |
//!
//! Invariants:
//! * Two nodes' rights to one disk never overlap, and any two majorities share a disk, so there is
//!   one owner at a time.
//! * A node is notified that it is the owner only after it has read logs that determine which disks
//!   vote.
//! * A committed record is on a majority, and every later owner adopts a log that contains it.
//! * While the set changes, anything that needs a majority needs one in both the old and the new
//!   set.

mod acquisition;
mod catch_up;
mod damage;
mod discovery;
mod disk;
mod log_choice;
mod ownership;
mod reconfiguration;
mod replication;
mod write_failures;

pub(super) use log_choice::KnownSet;

use super::context::{Context, Intent};
use super::io::{ArbiterOrder, Ended, Hold, LogUpdate, Report, Slot, SlotEvent};
use crate::Instant;
use crate::ids::{DiskSince, Epoch};
use crate::membership::DiskStatusUpdate;
use crate::node::{DiskOrder, LogOrder};
use disk::{Disk, Presence};
use ownership::Term;
use reconfiguration::Announcement;
use replication::Writer;

/// The state that single-disk mode passes to multi-disk mode.
#[derive(Debug)]
pub(super) struct HandOver {
    /// The set whose discovery caused the switch.
    pub(super) known: KnownSet,
    pub(super) intent: Intent,
    /// The former single quorum disk, if this node holds it and it is part of the new set. The flag
    /// says whether its settle time has passed.
    pub(super) held: Option<(Slot, Hold, bool)>,
    /// The node's last proof of disk ownership, if the node is the owner.
    pub(super) proof: Option<Instant>,
}

/// Manages a node's set of quorum disks.
#[derive(Debug)]
pub(super) struct MultiDisk {
    /// The disks, sorted by world-wide name. Every node takes them in this order.
    disks: Vec<Disk>,
    /// The disk set according to this node's replica. If the set was discovered in a newer log,
    /// that log takes precedence.
    known: KnownSet,
    /// The latest recovery found in any log. Logs from before that recovery do not count towards a
    /// quorum.
    since: DiskSince,
    /// Whether the list of named disks may have changed.
    is_stale: bool,
    /// The slots last reported to the driver as voters.
    voters: Vec<Slot>,
    intent: Intent,
    term: Option<Term>,
    writing: Option<Writer>,
    /// Whether the node has requested the log and is still waiting for it.
    node_waits: bool,
    /// The highest epoch that this node has found or claimed on any disk.
    highest: Epoch,
    /// The last proof of disk ownership from this node's earlier periods as the owner.
    last_proof: Instant,
    /// When this node began to hold disks without being the owner.
    minority_since: Option<Instant>,
    announcement: Announcement,
}

impl MultiDisk {
    pub(super) fn new(cx: &mut Context<'_>, hand_over: HandOver) -> Self {
        let HandOver {
            known: known_set,
            intent: wish,
            held,
            proof,
        } = hand_over;
        let held = held.and_then(|(slot, hold, is_settled)| {
            let place = known_set.set.place(hold.wwid.as_ref()?)?.clone();
            cx.send_arbiter_order(slot, ArbiterOrder::AskFirst);
            Some(Disk::new_held(slot, place, hold, is_settled))
        });
        let term = proof.map(|proof| Term::new(known_set.set.clone(), proof));
        let mut several = Self {
            disks: held.into_iter().collect(),
            since: known_set.since,
            known: known_set,
            is_stale: true,
            voters: Vec::new(),
            intent: wish,
            node_waits: term.is_some() && cx.node.waits_for_log(),
            term,
            writing: None,
            highest: Epoch(0),
            last_proof: Instant::ZERO,
            minority_since: None,
            announcement: Announcement::None,
        };
        if several.term.is_some() {
            several.clear_hand_over_marks();
            if !several.node_waits {
                cx.node
                    .restart_epoch(cx.now, "the cluster has a set of quorum disks");
            }
        }
        several
    }

    /// If the cluster has a single disk again, leaves all disks of the set and returns the node's
    /// intent for the single disk.
    pub(super) fn switch_to_single(&mut self, cx: &mut Context<'_>) -> Option<Intent> {
        let cluster = &cx.node.views().cluster;
        let replica = (cluster.disk_since, cx.node.replica().position());
        if cluster.disks.is_some() || replica <= self.known.rank() {
            return None;
        }
        let intent = self.intent;
        for disk in self.disks.drain(..) {
            cx.send_arbiter_order(disk.slot, ArbiterOrder::Leave);
        }
        if self.term.is_none() {
            return Some(intent);
        }
        cx.notify_node(DiskStatusUpdate::Lost);
        Some(Intent::Nothing)
    }

    pub(super) fn proof(&self) -> Option<Instant> {
        self.term.as_ref().map(|term| term.proof)
    }

    /// Runs all due steps in order. Stops early if a step leaves the node with outputs, because
    /// those must be handled first.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>) {
        let steps: [fn(&mut Self, &mut Context<'_>); 12] = [
            Self::poll_term,
            Self::give_way,
            Self::poll_disks,
            Self::contend,
            Self::permit_next_takes,
            Self::claim_logs,
            Self::begin_term,
            Self::write,
            Self::test_writes,
            Self::repair_logs,
            Self::reconfigure,
            Self::release_minority,
        ];
        for step in steps {
            step(self, cx);
            if cx.node.has_outputs() {
                return;
            }
        }
    }

    pub(super) fn on_disk_order(&mut self, cx: &mut Context<'_>, order: DiskOrder) {
        match order {
            DiskOrder::StandInLine => self.intent = Intent::RegisterOnly,
            DiskOrder::Contend => self.intent = Intent::Contend,
            DiskOrder::Withdraw => {
                self.intent = Intent::Nothing;
                self.forget_logs();
                self.end_term(cx, DiskStatusUpdate::Parked, "the disks were released");
            }
            DiskOrder::LookForMark => {
                for disk in self.disks.iter().filter(|disk| disk.is_found()) {
                    cx.send_arbiter_order(disk.slot, ArbiterOrder::LookForMark);
                }
            }
            // Nothing to do. Each disk's arbiter was already stopped when its hand-over marker was
            // sent. The next reservation check is due within one defence interval anyway.
            DiskOrder::Park | DiskOrder::Prove => {}
        }
    }

    pub(super) fn on_log_order(&mut self, cx: &mut Context<'_>, order: LogOrder) {
        match order {
            LogOrder::Claim => {
                self.stop_writing(cx);
                self.node_waits = true;
            }
            LogOrder::Append(record) => self.append(cx, record),
            LogOrder::Checkpoint { upto, database } => {
                self.continue_from_replica(cx, upto, database);
            }
            LogOrder::Park => self.park(cx),
            LogOrder::Close => {
                self.stop_writing(cx);
                self.node_waits = false;
            }
            LogOrder::Look => self.inspect_logs(cx),
        }
    }

    pub(super) fn on_event(&mut self, cx: &mut Context<'_>, slot: Slot, input: SlotEvent) {
        let Some(index) = self.disks.iter().position(|disk| disk.slot == slot) else {
            // The disk is no longer needed.
            if input == SlotEvent::Found(Ok(())) {
                cx.send_arbiter_order(slot, ArbiterOrder::Leave);
            }
            return;
        };
        let disk = &mut self.disks[index];
        match input {
            SlotEvent::Found(Ok(())) => {
                (disk.presence, self.is_stale) = (Presence::Found, true);
                cx.send_arbiter_order(slot, ArbiterOrder::AskFirst);
                disk.report_problem(cx, None);
            }
            SlotEvent::Found(Err(why)) => {
                disk.presence = Presence::Missing(cx.at() + discovery::SEARCH_INTERVAL);
                disk.report_problem(cx, Some(why));
            }
            SlotEvent::Held(hold) => self.on_held(cx, index, hold),
            SlotEvent::Owner(_) => disk.settle(),
            SlotEvent::Proved(round) => disk.record_proof(round),
            SlotEvent::Ended(ended) => {
                if let Some(term) = self.term.as_mut().filter(|_| disk.hold().is_some()) {
                    term.on_disk_lost(&ended);
                }
                disk.end_hold(cx);
                if let Ended::Silent(why) | Ended::Lost(why) = ended {
                    disk.report_problem(cx, Some(why));
                }
            }
            SlotEvent::CannotContend(why) => disk.report_problem(cx, Some(why)),
            SlotEvent::Event(event) => {
                cx.node.on_arbitration_event(&event);
                disk.on_arbiter_event(cx, &event);
                self.on_challenge(cx, index, &event);
                // The same events occur on every disk, so report them only once.
                let first = self.disks.iter().position(Disk::is_healthy);
                if first == Some(index) && !event.is_ready() {
                    cx.report(Report::Event(event));
                }
            }
            SlotEvent::Log(_, LogUpdate::MarkSent) => disk.on_mark_sent(cx),
            SlotEvent::Log(ticket, input) if disk.ticket == ticket => {
                self.on_log_event(cx, index, input);
            }
            SlotEvent::Log(..) => {}
            SlotEvent::Seen(log) => self.on_log_inspected(cx, index, log),
            SlotEvent::SeenDamaged => {
                disk.is_ours = true;
                self.on_log_inspected(cx, index, None);
            }
        }
    }

    fn disk(&self, wwid: &str) -> Option<&Disk> {
        self.disks.iter().find(|disk| disk.place.wwid == wwid)
    }
}
