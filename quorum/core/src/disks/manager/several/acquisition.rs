//! Decides when a disk of a set is taken and when it is released.
//!
//! A challenger registers with all disks at once, and takes none until it can get a majority. It
//! then takes the disks in the order that all nodes share, waiting for each response before the
//! next take. The slower of two challengers therefore loses the first disk and stops, so they do
//! not split the set. A node that still ends up with too few disks releases them.

use super::super::context::{Context, Intent};
use super::super::guards::Guard;
use super::super::io::{ArbiterOrder, Hold, InitialState, LogClaim, Output};
use super::MultiDisk;
use super::disk::{Disk, Log, Reservation};
use super::log_choice::Vote;

impl MultiDisk {
    /// Passes the node's intent to each arbiter.
    pub(super) fn contend(&mut self, cx: &mut Context<'_>) {
        let intent = match &self.term {
            Some(term) if term.parking => return,
            Some(_) => Intent::Contend,
            None => self.intent,
        };
        for disk in &mut self.disks {
            let may_ask =
                disk.is_found() && disk.is_ours && disk.reservation != Reservation::Parking;
            if !may_ask || disk.intent == intent {
                continue;
            }
            disk.intent = intent;
            let order = match intent {
                Intent::Nothing => ArbiterOrder::Withdraw,
                Intent::RegisterOnly => ArbiterOrder::StandInLine,
                Intent::Contend => ArbiterOrder::Contend,
            };
            if intent == Intent::Nothing || disk.reservation == Reservation::Parked {
                disk.end_hold(cx);
                disk.reservation = Reservation::NotHeld;
            }
            cx.send_arbiter_order(disk.slot, order);
        }
    }

    /// Permits the arbiters to take the next disks.
    pub(super) fn permit_next_takes(&mut self, cx: &mut Context<'_>) {
        let now = cx.at();
        let is_ready =
            |disk: &Disk| matches!(disk.reservation, Reservation::Ready(until) if now < until);
        if !self.disks.iter().any(is_ready) {
            return;
        }
        let is_taking =
            |disk: &Disk| matches!(disk.reservation, Reservation::Permitted(until) if now < until);
        let is_taken = |disk: &Disk| {
            disk.hold().is_some()
                || matches!(disk.reservation, Reservation::Taken(until) if now < until)
        };
        let is_possible = |disk: &Disk| is_ready(disk) || is_taking(disk) || is_taken(disk);
        let takes_all = match &self.term {
            Some(term) if term.parking => return,
            Some(_) if !cx.is_enabled(Guard::OwnerTakesAll) => return,
            Some(_) => true,
            None if self.intent != Intent::Contend => return,
            None if !cx.is_enabled(Guard::LooksBeforeTaking) => true,
            None if self.expected_quorum(cx, is_taken).is_some() => {
                if !cx.is_enabled(Guard::OwnerTakesAll) {
                    return;
                }
                true
            }
            None => false,
        };
        let mut next = None;
        if !takes_all {
            let vote = self.expected_quorum(cx, is_possible);
            let Some(vote) = vote.filter(|_| !self.disks.iter().any(is_taking)) else {
                return;
            };
            let set = vote.set.unwrap_or(&self.known.set);
            let mut voters = self
                .disks
                .iter()
                .filter(|disk| set.is_voter(&disk.place.wwid));
            // The last record of a change to the disk set may exist only on a disk that is being
            // removed. That disk's log is considered once this node holds the disk.
            let leads = self.disk(vote.wwid).filter(|disk| is_ready(disk));
            let leads = leads.filter(|_| cx.is_enabled(Guard::LeadingDiskIsTaken));
            next = voters
                .find(|disk| is_ready(disk))
                .or(leads)
                .map(|disk| disk.slot);
        }
        let until = now + cx.times().command_bound * 2;
        for disk in &mut self.disks {
            if is_ready(disk) && (takes_all || next == Some(disk.slot)) {
                disk.reservation = Reservation::Permitted(until);
                cx.send_arbiter_order(disk.slot, ArbiterOrder::Permit);
            }
        }
    }

    /// Returns the winning vote, provided that the disks selected by `has` would form a quorum.
    /// This is a prediction, based on what this node knows of their logs.
    fn expected_quorum(&self, cx: &Context<'_>, has: impl Fn(&Disk) -> bool) -> Option<Vote<'_>> {
        let votes = self.disks.iter().filter(|disk| has(disk));
        let votes = votes.filter_map(|disk| {
            let from_replica = Vote {
                wwid: &disk.place.wwid,
                position: self.known.position,
                set: Some(&self.known.set),
            };
            if disk.seen.is_none() {
                return Some(from_replica);
            }
            let vote = self.vote(cx, disk)?;
            Some(if vote.position < from_replica.position {
                from_replica
            } else {
                vote
            })
        });
        self.choose_authoritative_log(cx, votes.collect())
    }

    /// Records that this node now holds the disk.
    pub(super) fn on_held(&mut self, cx: &mut Context<'_>, index: usize, mut hold: Hold) {
        // Taking a disk does not make up for an earlier gap in this node's ownership. Another node
        // may have been the owner during the gap.
        self.disks[index].end_hold(cx);
        self.poll_term(cx);
        hold.after_mark &= self.term.is_none();
        let disk = &mut self.disks[index];
        if disk.intent != Intent::Nothing {
            let is_settled = false;
            disk.reservation = Reservation::Held { hold, is_settled };
        }
    }

    /// Claims the log of each disk that is held.
    pub(super) fn claim_logs(&mut self, cx: &mut Context<'_>) {
        if self.term.as_ref().is_some_and(|term| term.parking) {
            return;
        }
        let may_refill = self.may_refill(cx);
        for disk in &mut self.disks {
            let Some(hold) = disk.hold() else { continue };
            let is_due = matches!(disk.log, Log::Failed(proof) if hold.proof > proof);
            if is_due || disk.log == Log::Closed {
                (disk.log, disk.ticket) = (Log::Reading, cx.new_ticket());
                let refill = || InitialState {
                    database: Box::new(cx.node.replica().database().clone()),
                    always: false,
                };
                let claim = LogClaim {
                    brought: may_refill.then(refill),
                    ticket: disk.ticket,
                    is_of_a_set: true,
                    ..LogClaim::default()
                };
                cx.push(Output::Claim(disk.slot, Box::new(claim)));
            }
        }
    }

    /// Returns whether this node holds a majority and is only waiting for the logs to be read.
    ///
    /// The driver aborts a read that makes no progress. A log that has already failed is not
    /// counted. Otherwise a node that is unable to read the log could keep the disks and block a
    /// healthy node.
    pub(in crate::disks::manager) fn is_reading_majority_logs(&self, cx: &Context<'_>) -> bool {
        let reads = |disk: &Disk| disk.log == Log::Reading && !disk.has_failed;
        let counts = |disk: &Disk| reads(disk) || disk.log == Log::Read;
        self.disks.iter().any(reads) && self.expected_quorum(cx, counts).is_some()
    }

    /// Releases the disks if this node has held them for a full challenge period without becoming
    /// the owner. Time spent reading the logs of a majority does not count. The node must then
    /// complete a new challenge wait before it takes the disks again.
    pub(super) fn release_minority(&mut self, cx: &mut Context<'_>) {
        let holds = self.disks.iter().any(|disk| disk.hold().is_some());
        let may_keep = !holds || self.term.is_some() || self.is_reading_majority_logs(cx);
        if may_keep || !cx.is_enabled(Guard::GivesBack) {
            self.minority_since = None;
            return;
        }
        let times = cx.times();
        let since = *self.minority_since.get_or_insert(cx.at());
        if cx.at() < since + times.challenge_wait + times.defend_interval {
            return;
        }
        self.minority_since = None;
        for disk in self.disks.iter_mut().filter(|disk| disk.hold().is_some()) {
            disk.end_hold(cx);
            disk.intent = Intent::Nothing;
            cx.send_arbiter_order(disk.slot, ArbiterOrder::Withdraw);
        }
    }
}
