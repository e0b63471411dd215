//! Where one disk of a set stands for this node: whether it is found, whether it is held, and what its log is used for.

use super::super::io::{ArbiterOrder, Hold, LogJob, LogState, Report, Slot};
use super::super::link::{Link, Wish};
use crate::Instant;
use crate::arbitration::Event;
use crate::ids::{Epoch, NodeNumber, Position};
use crate::update::Record;
use crate::views::DiskPlace;

/// Does this host have a way to the disk?
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Reach {
    /// It is looked for again then.
    Missing(Instant),
    Sought,
    Found,
}

/// How far its reservation is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Stand {
    Outside,
    /// This node's key has survived the wait, or the disk was handed over. It counts until then unless it is repeated.
    Ready(Instant),
    /// The arbiter may take it; that is given up then.
    Permitted(Instant),
    /// The take was answered, and the first clean round has not come yet.
    Taken(Instant),
    Held {
        hold: Hold,
        is_settled: bool,
    },
    /// The mark of a hand-over is on its way.
    Parking,
    Parked,
}

/// What its log is used for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Log {
    Closed,
    /// It is claimed again after a later proof than this: without one it would fail again at once.
    Failed(Instant),
    Reading,
    /// It is claimed, and [`Disk::seen`] is what it holds.
    Read,
    Written(Progress),
}

/// A disk that gets the records of this term.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Progress {
    /// The epoch whose claim it has acknowledged.
    pub(super) claimed: Epoch,
    /// It has been given the state that the records follow.
    pub(super) has_base: bool,
    /// It has acknowledged everything up to there; none before it has the base.
    pub(super) has: Option<Position>,
    /// A checkpoint is being stored.
    pub(super) stores: bool,
    /// It was full at this record, with this base.
    pub(super) full: Option<(Position, Position)>,
}

#[derive(Debug)]
pub(super) struct Disk {
    pub(super) place: DiskPlace,
    pub(super) slot: Slot,
    pub(super) reach: Reach,
    /// It is known to be this cluster's. A node that was off must not reserve a disk that has been put to another use since.
    pub(super) is_ours: bool,
    /// What its arbiter was last asked for.
    pub(super) asked: Wish,
    pub(super) stand: Stand,
    pub(super) log: Log,
    /// Its log has failed during the present hold.
    pub(super) has_failed: bool,
    /// The claim of its log that counts.
    pub(super) ticket: u64,
    /// What its log said when it was last read.
    pub(super) seen: Option<LogState>,
    /// The last records of its log when that was last claimed.
    pub(super) recent: Vec<Record>,
    /// A look at its log is under way.
    pub(super) looks: bool,
    pub(super) looks_again_at: Instant,
    /// The last key of another node that a network leads to, and when it was removed.
    pub(super) challenged: Option<(NodeNumber, Instant)>,
    /// Since when the owner cannot write to it.
    pub(super) silent_since: Option<Instant>,
    /// It has had the log of this term.
    pub(super) was_current: bool,
    /// What was last reported to be wrong with it.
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

    /// Does it have the log of this term, but for what is on its way?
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

    /// How far a challenge is.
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

    /// The hold is over, and with it everything that the log has acknowledged under it.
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

    /// Its log takes nothing more from this handle.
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

    /// Reports what is wrong with it, or that nothing is, when that changes.
    pub(super) fn report(&mut self, link: &mut Link<'_>, trouble: Option<String>) {
        if self.trouble.is_some() != trouble.is_some() {
            self.trouble.clone_from(&trouble);
            link.report(Report::OfTheSet(self.place.clone(), trouble));
        }
    }
}
