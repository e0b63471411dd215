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

mod catch_up;
mod changing;
mod choice;
mod disk;
mod finding;
mod owning;
mod taking;
mod writing;

pub(super) use choice::Lead;

use super::io::{ArbiterOrder, Ended, Hold, LogNews, News, Report, Slot};
use super::link::{Link, Wish};
use crate::Instant;
use crate::ids::{DiskSince, Epoch};
use crate::membership::DiskNews;
use crate::node::{DiskOrder, LogOrder};
use changing::Announcement;
use disk::{Disk, Reach};
use owning::Term;
use writing::Writing;

/// The state that single-disk mode passes to multi-disk mode.
#[derive(Debug)]
pub(super) struct Bequest {
    /// The set whose discovery caused the switch.
    pub(super) lead: Lead,
    pub(super) wish: Wish,
    /// The single disk, if it is held and belongs to the set, and whether its settle time has
    /// passed.
    pub(super) held: Option<(Slot, Hold, bool)>,
    /// The last proof that the node was given, if it is the owner.
    pub(super) proof: Option<Instant>,
}

/// Manages a node's set of quorum disks.
#[derive(Debug)]
pub(super) struct Several {
    /// The disks, sorted by world-wide name. Every node takes them in this order.
    disks: Vec<Disk>,
    /// The set according to this node's replica, or to the log that revealed it if that log is
    /// newer.
    known: Lead,
    /// The latest recovery that any log has shown. Logs from before it have no vote.
    since: DiskSince,
    /// Whether the list of named disks may have changed.
    is_stale: bool,
    /// The slots that the driver was last given as voters.
    voters: Vec<Slot>,
    wish: Wish,
    term: Option<Term>,
    writing: Option<Writing>,
    /// Whether the node has requested the log and is still waiting for it.
    node_waits: bool,
    /// The highest epoch that this node has found or claimed on any disk.
    highest: Epoch,
    /// The last proof of this node's earlier terms.
    last_proof: Instant,
    /// When this node began to hold disks without being the owner.
    short_since: Option<Instant>,
    announcement: Announcement,
}

impl Several {
    pub(super) fn new(link: &mut Link<'_>, bequest: Bequest) -> Self {
        let Bequest {
            lead,
            wish,
            held,
            proof,
        } = bequest;
        let held = held.and_then(|(slot, hold, is_settled)| {
            let place = lead.set.place(hold.wwid.as_ref()?)?.clone();
            link.arbiter(slot, ArbiterOrder::AskFirst);
            Some(Disk::held(slot, place, hold, is_settled))
        });
        let term = proof.map(|proof| Term::new(lead.set.clone(), proof));
        let mut several = Self {
            disks: held.into_iter().collect(),
            since: lead.since,
            known: lead,
            is_stale: true,
            voters: Vec::new(),
            wish,
            node_waits: term.is_some() && link.node.waits_for_log(),
            term,
            writing: None,
            highest: Epoch(0),
            last_proof: Instant::ZERO,
            short_since: None,
            announcement: Announcement::None,
        };
        if several.term.is_some() {
            several.forget_marks();
            if !several.node_waits {
                link.node
                    .begin_again(link.now, "the cluster has a set of quorum disks");
            }
        }
        several
    }

    /// If the cluster has a single disk again, leaves all disks of the set and returns the node's
    /// intent for the single disk.
    pub(super) fn hand_back(&mut self, link: &mut Link<'_>) -> Option<Wish> {
        let cluster = &link.node.views().cluster;
        let copy = (cluster.disk_since, link.node.copy().position());
        if cluster.disks.is_some() || copy <= self.known.rank() {
            return None;
        }
        let wish = self.wish;
        for disk in self.disks.drain(..) {
            link.arbiter(disk.slot, ArbiterOrder::Leave);
        }
        if self.term.is_none() {
            return Some(wish);
        }
        link.tell_node(DiskNews::Lost);
        Some(Wish::Nothing)
    }

    pub(super) fn proof(&self) -> Option<Instant> {
        self.term.as_ref().map(|term| term.proof)
    }

    /// Runs all due steps in order. Stops early if a step leaves the node with outputs, because
    /// those must be handled first.
    pub(super) fn advance(&mut self, link: &mut Link<'_>) {
        let steps: [fn(&mut Self, &mut Link<'_>); 9] = [
            Self::keep_term,
            Self::keep_disks,
            Self::contend,
            Self::take,
            Self::read,
            Self::begin,
            Self::write,
            Self::change,
            Self::give_back,
        ];
        for step in steps {
            step(self, link);
            if link.node.has_outputs() {
                return;
            }
        }
    }

    pub(super) fn order_disk(&mut self, link: &mut Link<'_>, order: DiskOrder) {
        match order {
            DiskOrder::StandInLine => self.wish = Wish::StandInLine,
            DiskOrder::Contend => self.wish = Wish::Contend,
            DiskOrder::Withdraw => {
                self.wish = Wish::Nothing;
                self.forget_logs();
                self.end_term(link, DiskNews::Parked, "the disks were given back");
            }
            DiskOrder::LookForMark => {
                for disk in self.disks.iter().filter(|disk| disk.is_found()) {
                    link.arbiter(disk.slot, ArbiterOrder::LookForMark);
                }
            }
            // Each disk was parked when its own mark was sent, and the next round comes within a
            // defend interval.
            DiskOrder::Park | DiskOrder::Prove => {}
        }
    }

    pub(super) fn order_log(&mut self, link: &mut Link<'_>, order: LogOrder) {
        match order {
            LogOrder::Claim => {
                self.stop_writing(link);
                self.node_waits = true;
            }
            LogOrder::Append(record) => self.append(link, record),
            LogOrder::Checkpoint { upto, database } => self.go_on_from(link, upto, database),
            LogOrder::Park => self.park(link),
            LogOrder::Close => {
                self.stop_writing(link);
                self.node_waits = false;
            }
            LogOrder::Look => self.look_at_all(link),
        }
    }

    pub(super) fn hear(&mut self, link: &mut Link<'_>, slot: Slot, news: News) {
        let Some(index) = self.disks.iter().position(|disk| disk.slot == slot) else {
            // The disk is no longer needed.
            if news == News::Found(Ok(())) {
                link.arbiter(slot, ArbiterOrder::Leave);
            }
            return;
        };
        let disk = &mut self.disks[index];
        match news {
            News::Found(Ok(())) => {
                (disk.reach, self.is_stale) = (Reach::Found, true);
                link.arbiter(slot, ArbiterOrder::AskFirst);
                disk.report(link, None);
            }
            News::Found(Err(why)) => {
                disk.reach = Reach::Missing(link.at() + finding::FIND_AGAIN);
                disk.report(link, Some(why));
            }
            News::Held(hold) => self.holds(link, index, hold),
            News::Owner(_) => disk.settle(),
            News::Proved(round) => disk.prove(round),
            News::Ended(ended) => {
                if let Some(term) = self.term.as_mut().filter(|_| disk.hold().is_some()) {
                    term.has_lost(&ended);
                }
                disk.let_go(link);
                if let Ended::Silent(why) | Ended::Lost(why) = ended {
                    disk.report(link, Some(why));
                }
            }
            News::CannotContend(why) => disk.report(link, Some(why)),
            News::Event(event) => {
                disk.hear_arbiter(link, &event);
                self.is_challenged(link, index, &event);
                // The same events occur on every disk, so report them only once.
                let first = self.disks.iter().position(Disk::is_well);
                if first == Some(index) && !event.is_ready() {
                    link.report(Report::Event(event));
                }
            }
            News::Log(_, LogNews::MarkSent) => disk.has_parked(link),
            News::Log(ticket, news) if disk.ticket == ticket => self.hear_of_log(link, index, news),
            News::Log(..) => {}
            News::Seen(log) => self.has_looked(link, index, log),
        }
    }

    fn disk(&self, wwid: &str) -> Option<&Disk> {
        self.disks.iter().find(|disk| disk.place.wwid == wwid)
    }
}
