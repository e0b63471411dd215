//! This node's state for one disk of a set: whether the disk is found, whether it is held, and how
//! its log is used.

use super::super::io::{ArbiterOrder, Hold, LogJob, LogState, Report, Slot};
use super::super::link::{Link, Wish};
use crate::Instant;
use crate::arbitration::Event;
use crate::ids::{Epoch, NodeNumber, Position};
use crate::update::Record;
use crate::views::DiskPlace;

/// Whether this host has a path to the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Reach {
    /// The disk was not found. The search is repeated at this time.
    Missing(Instant),
    Sought,
    Found,
}

/// The state of this node's reservation of the disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Stand {
    Outside,
    /// This node's key has survived the challenge wait, or the disk was handed over. Expires at
    /// this time unless renewed.
    Ready(Instant),
    /// The arbiter may take the disk. The attempt is abandoned at this time.
    Permitted(Instant),
    /// The disk has responded to the take, but the first clean round is still pending.
    Taken(Instant),
    Held {
        hold: Hold,
        is_settled: bool,
    },
    /// The hand-over mark is being sent.
    Parking,
    Parked,
}

/// How the disk's log is being used.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Log {
    Closed,
    /// The log has failed. It is claimed again only after a proof newer than this, because it would
    /// otherwise fail again immediately.
    Failed(Instant),
    Reading,
    /// The log is claimed, and [`Disk::seen`] has its contents.
    Read,
    Written(Progress),
}

/// The replication progress of a disk that receives this term's records.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Progress {
    /// The epoch whose claim the disk has acknowledged.
    pub(super) claimed: Epoch,
    /// Whether the disk has been sent the base state that the records follow.
    pub(super) has_base: bool,
    /// The last position that the disk has acknowledged, or `None` until it has the base state.
    pub(super) has: Option<Position>,
    /// Whether a checkpoint is being stored.
    pub(super) stores: bool,
    /// The positions of the rejected record and of the base when the log was last full.
    pub(super) full: Option<(Position, Position)>,
}

#[derive(Debug)]
pub(super) struct Disk {
    pub(super) place: DiskPlace,
    pub(super) slot: Slot,
    pub(super) reach: Reach,
    /// Whether the disk is known to belong to this cluster. A node that was offline must not
    /// reserve a disk that has been repurposed since.
    pub(super) is_ours: bool,
    /// The intent that was last sent to the disk's arbiter.
    pub(super) asked: Wish,
    pub(super) stand: Stand,
    pub(super) log: Log,
    /// Whether the log has failed since the disk was taken.
    pub(super) has_failed: bool,
    /// The ticket of the current log claim.
    pub(super) ticket: u64,
    /// The log's contents when it was last read.
    pub(super) seen: Option<LogState>,
    /// The tail of the log when it was last claimed.
    pub(super) recent: Vec<Record>,
    /// Whether the log is being read without a claim.
    pub(super) looks: bool,
    pub(super) looks_again_at: Instant,
    /// The last challenger whose key showed network connectivity, and when that key was removed.
    pub(super) challenged: Option<(NodeNumber, Instant)>,
    /// When the owner became unable to write to the disk.
    pub(super) silent_since: Option<Instant>,
    /// Whether the disk has been up to date at some point in this term.
    pub(super) was_current: bool,
    /// The problem that was last reported for the disk.
    trouble: Option<String>,
}

impl Disk {
    pub(super) const fn new(slot: Slot, place: DiskPlace) -> Self {
        Self {
            place,
            slot,
            reach: Reach::Missing(Instant::ZERO),
            is_ours: false,
            asked: Wish::Nothing,
            stand: Stand::Outside,
            log: Log::Closed,
            has_failed: false,
            ticket: 0,
            seen: None,
            recent: Vec::new(),
            looks: false,
            looks_again_at: Instant::ZERO,
            challenged: None,
            silent_since: None,
            was_current: false,
            trouble: None,
        }
    }

    pub(super) fn held(slot: Slot, place: DiskPlace, hold: Hold, is_settled: bool) -> Self {
        Self {
            reach: Reach::Found,
            is_ours: true,
            asked: Wish::Contend,
            stand: Stand::Held { hold, is_settled },
            ..Self::new(slot, place)
        }
    }

    pub(super) fn is_found(&self) -> bool {
        self.reach == Reach::Found
    }

    pub(super) fn is_well(&self) -> bool {
        self.is_found() && self.trouble.is_none()
    }

    pub(super) const fn hold(&self) -> Option<&Hold> {
        if let Stand::Held { hold, .. } = &self.stand {
            Some(hold)
        } else {
            None
        }
    }

    pub(super) const fn progress(&self) -> Option<&Progress> {
        if let Log::Written(progress) = &self.log {
            Some(progress)
        } else {
            None
        }
    }

    /// Returns whether the disk has this term's log, except for records in flight.
    pub(super) fn is_current(&self) -> bool {
        self.progress().is_some_and(|disk| disk.has.is_some())
    }

    pub(super) fn prove(&mut self, round: Instant) {
        if let Stand::Held { hold, .. } = &mut self.stand {
            hold.proof = hold.proof.max(round);
        }
    }

    pub(super) const fn settle(&mut self) {
        if let Stand::Held { is_settled, .. } = &mut self.stand {
            *is_settled = true;
        }
    }

    /// Tracks the progress of a challenge from the arbiter's events.
    pub(super) fn hear_arbiter(&mut self, link: &Link<'_>, event: &Event) {
        let (now, times) = (link.at(), link.times());
        let until = now + times.defend_interval + times.command_bound;
        self.stand = match &self.stand {
            Stand::Held { .. } | Stand::Parking => return,
            Stand::Permitted(end) if event.is_ready() && now < *end => return,
            Stand::Outside | Stand::Ready(_) | Stand::Permitted(_) | Stand::Taken(_)
                if event.is_ready() =>
            {
                Stand::Ready(until)
            }
            Stand::Permitted(_) if *event == Event::Taken => Stand::Taken(until),
            Stand::Ready(_) | Stand::Permitted(_) | Stand::Taken(_)
                if matches!(event, Event::Lost { .. } | Event::Stopped(_)) =>
            {
                Stand::Outside
            }
            Stand::Outside
            | Stand::Ready(_)
            | Stand::Permitted(_)
            | Stand::Taken(_)
            | Stand::Parked => return,
        };
    }

    /// Records that the disk is no longer held, which voids everything that its log acknowledged
    /// while it was held.
    pub(super) fn let_go(&mut self, link: &mut Link<'_>) {
        if self.stand != Stand::Parked {
            self.stand = Stand::Outside;
        }
        self.close(link);
        (self.log, self.has_failed) = (Log::Closed, false);
    }

    pub(super) fn close(&mut self, link: &mut Link<'_>) {
        if !matches!(self.log, Log::Closed | Log::Failed(_)) {
            (self.log, self.ticket) = (Log::Closed, 0);
            link.log(self.slot, LogJob::Close);
        }
    }

    /// Closes the log handle after a failure, and reports the reason.
    pub(super) fn fail(&mut self, link: &mut Link<'_>, why: String) {
        self.close(link);
        if let Some(hold) = self.hold() {
            (self.log, self.has_failed) = (Log::Failed(hold.proof), true);
        } else if self.stand == Stand::Parking {
            self.stand = Stand::Outside;
        }
        self.report(link, Some(why));
    }

    pub(super) fn has_parked(&mut self, link: &mut Link<'_>) {
        link.arbiter(self.slot, ArbiterOrder::Park);
        (self.stand, self.asked) = (Stand::Parked, Wish::Nothing);
        self.let_go(link);
    }

    /// Reports a problem with the disk when it appears and when it is resolved.
    pub(super) fn report(&mut self, link: &mut Link<'_>, trouble: Option<String>) {
        if self.trouble.is_some() != trouble.is_some() {
            self.trouble.clone_from(&trouble);
            link.report(Report::OfTheSet(self.place.clone(), trouble));
        }
    }
}
