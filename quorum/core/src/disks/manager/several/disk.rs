//! This node's state for one disk of a set: whether the disk is found, whether it is held, and how
//! its log is used.

use super::super::context::{Context, Intent};
use super::super::io::{ArbiterOrder, Hold, LogJob, LogState, Report, Slot};
use super::super::log_health::LogHealth;
use super::super::write_test::WriteTest;
use crate::Instant;
use crate::arbitration::Event;
use crate::database::Database;
use crate::ids::{Epoch, NodeNumber, Position};
use crate::update::Record;
use crate::views::DiskPlace;

/// Whether this host has a path to the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Presence {
    /// The disk was not found. The search is repeated at this time.
    Missing(Instant),
    Searching,
    Found,
}

/// The state of this node's reservation of the disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Reservation {
    NotHeld,
    /// This node's key has survived the challenge wait, or the disk was handed over. Expires at
    /// this time unless renewed.
    Ready(Instant),
    /// The arbiter may take the disk. The attempt is abandoned at this time.
    Permitted(Instant),
    /// The command to take the disk has completed, but no reservation check has succeeded yet.
    Taken(Instant),
    Held {
        hold: Hold,
        is_settled: bool,
    },
    /// The hand-over marker is being sent.
    Parking,
    Parked,
}

/// How the disk's log is being used.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Log {
    Closed,
    /// The log has failed. The node claims it again only after a proof of disk ownership newer than
    /// this time. An earlier attempt would fail immediately.
    Failed(Instant),
    Reading,
    /// The log is claimed, and [`Disk::seen`] has its contents.
    Read,
    Written(Progress),
}

/// The replication progress of a disk to which the current owner writes its log records.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Progress {
    /// The epoch whose claim the disk has acknowledged.
    pub(super) claimed: Epoch,
    /// Whether the owner has sent the base state to the disk. The owner's log records apply on top
    /// of that state.
    pub(super) has_base: bool,
    /// The last position that the disk has acknowledged, or `None` until it has the base state.
    pub(super) acked: Option<Position>,
    /// Whether a checkpoint is being stored.
    pub(super) checkpointing: bool,
    /// Two positions from the last time the log was full: first the rejected record, then the base
    /// state.
    pub(super) full: Option<(Position, Position)>,
}

#[derive(Debug)]
pub(super) struct Disk {
    pub(super) place: DiskPlace,
    pub(super) slot: Slot,
    pub(super) presence: Presence,
    /// Whether the disk is known to belong to this cluster. A node that was offline must not
    /// reserve a disk that has been repurposed since.
    pub(super) is_ours: bool,
    /// The intent that was last sent to the disk's arbiter.
    pub(super) intent: Intent,
    pub(super) reservation: Reservation,
    pub(super) log: Log,
    /// Whether the log has failed since the disk was taken.
    pub(super) has_failed: bool,
    /// The ticket of the current log claim.
    pub(super) ticket: u64,
    /// The log's contents when it was last read.
    pub(super) seen: Option<LogState>,
    /// The position of this node's replica when the log was last read, if the log was empty.
    pub(super) empty_at: Option<Position>,
    /// The log's contents, if its last claim in the present hold could read but not write.
    pub(super) unclaimed: Option<Box<Database>>,
    pub(super) write_test: WriteTest,
    pub(super) health: LogHealth,
    /// The tail of the log when it was last claimed.
    pub(super) recent: Vec<Record>,
    /// Whether the log is being read without a claim.
    pub(super) inspecting: bool,
    pub(super) next_inspection_at: Instant,
    /// The last challenger whose key showed network connectivity, and when that key was removed.
    pub(super) challenged: Option<(NodeNumber, Instant)>,
    /// When the owner became unable to write to the disk.
    pub(super) unresponsive_since: Option<Instant>,
    /// Whether the disk has been up to date at any point since this node became the owner.
    pub(super) was_current: bool,
    /// The problem that was last reported for the disk.
    pub(super) problem: Option<String>,
}

impl Disk {
    pub(super) fn new(slot: Slot, place: DiskPlace) -> Self {
        Self {
            place,
            slot,
            presence: Presence::Missing(Instant::ZERO),
            is_ours: false,
            intent: Intent::Nothing,
            reservation: Reservation::NotHeld,
            log: Log::Closed,
            has_failed: false,
            ticket: 0,
            seen: None,
            empty_at: None,
            unclaimed: None,
            write_test: WriteTest::default(),
            health: LogHealth::default(),
            recent: Vec::new(),
            inspecting: false,
            next_inspection_at: Instant::ZERO,
            challenged: None,
            unresponsive_since: None,
            was_current: false,
            problem: None,
        }
    }

    pub(super) fn new_held(slot: Slot, place: DiskPlace, hold: Hold, is_settled: bool) -> Self {
        Self {
            presence: Presence::Found,
            is_ours: true,
            intent: Intent::Contend,
            reservation: Reservation::Held { hold, is_settled },
            ..Self::new(slot, place)
        }
    }

    pub(super) fn is_found(&self) -> bool {
        self.presence == Presence::Found
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.is_found() && self.problem.is_none()
    }

    pub(super) const fn hold(&self) -> Option<&Hold> {
        if let Reservation::Held { hold, .. } = &self.reservation {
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

    /// Returns whether the disk has the whole log and accepts writes of every size.
    pub(super) fn is_current(&self) -> bool {
        self.has_whole_log() && !self.write_test.has_failed()
    }

    /// Returns whether the disk has all of the current owner's log, except for records in flight.
    pub(super) fn has_whole_log(&self) -> bool {
        self.progress().is_some_and(|disk| disk.acked.is_some())
    }

    pub(super) fn record_proof(&mut self, round: Instant) {
        if let Reservation::Held { hold, .. } = &mut self.reservation {
            hold.proof = hold.proof.max(round);
        }
    }

    pub(super) const fn settle(&mut self) {
        if let Reservation::Held { is_settled, .. } = &mut self.reservation {
            *is_settled = true;
        }
    }

    /// Tracks the progress of a challenge from the arbiter's events.
    pub(super) fn on_arbiter_event(&mut self, cx: &Context<'_>, event: &Event) {
        let (now, times) = (cx.at(), cx.times());
        let until = now + times.defend_interval + times.command_bound;
        self.reservation = match &self.reservation {
            Reservation::Held { .. } | Reservation::Parking => return,
            Reservation::Permitted(end) if event.is_ready() && now < *end => return,
            Reservation::NotHeld
            | Reservation::Ready(_)
            | Reservation::Permitted(_)
            | Reservation::Taken(_)
                if event.is_ready() =>
            {
                Reservation::Ready(until)
            }
            Reservation::Permitted(_) if *event == Event::Taken => Reservation::Taken(until),
            Reservation::Ready(_) | Reservation::Permitted(_) | Reservation::Taken(_)
                if matches!(event, Event::Lost { .. } | Event::Stopped(_)) =>
            {
                Reservation::NotHeld
            }
            Reservation::NotHeld
            | Reservation::Ready(_)
            | Reservation::Permitted(_)
            | Reservation::Taken(_)
            | Reservation::Parked => return,
        };
    }

    /// Records that this node no longer holds the disk. All acknowledgements received from the
    /// disk's log become invalid.
    pub(super) fn end_hold(&mut self, cx: &mut Context<'_>) {
        if self.reservation != Reservation::Parked {
            self.reservation = Reservation::NotHeld;
        }
        self.close(cx);
        (self.log, self.has_failed) = (Log::Closed, false);
        (self.unclaimed, self.write_test) = (None, WriteTest::default());
    }

    pub(super) fn close(&mut self, cx: &mut Context<'_>) {
        if !matches!(self.log, Log::Closed | Log::Failed(_)) {
            (self.log, self.ticket) = (Log::Closed, 0);
            cx.queue_log_job(self.slot, LogJob::Close);
        }
    }

    /// Closes the log handle after a failure, and reports the reason.
    pub(super) fn fail_log(&mut self, cx: &mut Context<'_>, why: String) {
        self.close(cx);
        if let Some(hold) = self.hold() {
            (self.log, self.has_failed) = (Log::Failed(hold.proof), true);
        } else if self.reservation == Reservation::Parking {
            self.reservation = Reservation::NotHeld;
        }
        self.report_problem(cx, Some(why));
    }

    pub(super) fn on_mark_sent(&mut self, cx: &mut Context<'_>) {
        cx.send_arbiter_order(self.slot, ArbiterOrder::Park);
        (self.reservation, self.intent) = (Reservation::Parked, Intent::Nothing);
        self.end_hold(cx);
    }

    /// Reports a problem with the disk when it appears and when it is resolved.
    pub(super) fn report_problem(&mut self, cx: &mut Context<'_>, problem: Option<String>) {
        if problem.is_none() && self.write_test.has_failed() {
            return;
        }
        if self.problem.is_some() != problem.is_some() {
            self.problem.clone_from(&problem);
            cx.report(Report::OfTheSet(self.place.clone(), problem));
        }
    }
}
