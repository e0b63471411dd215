//! The threads of one quorum disk: a contender for its reservation, and a writer for its log.

use crate::base::{Event, EventSender};
use crate::disks::driver as disk;
use crate::disks::driver::{Contender, Writer};
use quorum_arbiter::arbiter::Ownership;
use quorum_core::Instant;
use quorum_core::database::Database;
use quorum_core::disks::manager::{LogClaim, Slot, SlotEvent};
use quorum_core::times::Times;
use std::io;
use std::sync::Arc;

/// A quorum disk that has been found, with its threads.
pub(crate) struct OpenSlot {
    /// The disk's name on this host.
    pub(super) name: String,
    pub(crate) contender: Contender,
    pub(crate) writer: Writer,
    /// This node's ownership of the disk, as of the last "held" report to the quorum disk manager.
    pub(crate) ownership: Option<Ownership>,
    /// The time of the last successful reservation check that was reported to the quorum disk
    /// manager.
    proof: Instant,
}

impl OpenSlot {
    /// Starts the threads for one quorum disk. If `wwid` is given, they reject any disk with a
    /// different world-wide name.
    pub(super) fn start(
        slot: Slot,
        seat: disk::Seat,
        founding: Times,
        wwid: Option<&str>,
        inbox: EventSender,
    ) -> io::Result<Self> {
        let report = move |update, ownership| {
            let _ended = inbox.send(Event::Disk(slot, Box::new(update), ownership));
        };
        let report_log = report.clone();
        let report_log =
            Box::new(move |ticket, update| report_log(SlotEvent::Log(ticket, update), None));
        let rival = Arc::default();
        Ok(Self {
            name: seat.disk.clone(),
            writer: Writer::for_slot(&seat, founding, Arc::clone(&rival), report_log)?,
            contender: Contender::for_slot(
                seat,
                founding,
                wwid.map(str::to_owned),
                rival,
                Box::new(report),
            )?,
            ownership: None,
            proof: Instant::ZERO,
        })
    }

    /// Claims the log. Does nothing if this node has just stopped holding the disk; the quorum disk
    /// manager will learn of that shortly.
    pub(super) fn claim(&self, claim: LogClaim, replica: Database) {
        if let (Some(lun), Some(ownership)) = (self.contender.lun(), &self.ownership) {
            self.writer.claim(claim, lun, ownership.clone(), replica);
        }
    }

    /// Returns the time of the last successful reservation check, unless it was already returned.
    pub(super) fn take_new_clean_round(&mut self) -> Option<Instant> {
        let round = self.ownership.as_ref()?.last_proof();
        (std::mem::replace(&mut self.proof, round) < round).then_some(round)
    }
}
