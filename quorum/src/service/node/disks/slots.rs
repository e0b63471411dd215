//! The threads of one quorum disk: a contender for its reservation, and a writer for its log.

use crate::arbiter::Ownership;
use crate::service::disk::{self, Contender, Writer};
use crate::service::node::Letter;
use quorum_core::Instant;
use quorum_core::database::Database;
use quorum_core::tenancy::custody::{LogClaim, News, Slot};
use std::io;
use std::sync::mpsc::Sender;

/// A disk that was found.
pub(super) struct OpenSlot {
    /// How this host names it.
    pub(super) name: String,
    pub(super) contender: Contender,
    pub(super) writer: Writer,
    /// The right of the last hold of which the custody has heard.
    pub(super) ownership: Option<Ownership>,
    /// The last clean round of which it has heard.
    proof: Instant,
}

impl OpenSlot {
    /// Starts its threads. With a world-wide name, no other disk is taken for it.
    pub(super) fn start(
        slot: Slot,
        seat: disk::Seat,
        wwid: Option<&str>,
        letters: Sender<Letter>,
    ) -> io::Result<Self> {
        let report = move |news, ownership| {
            let _ended = letters.send(Letter::Disk(slot, Box::new(news), ownership));
        };
        let of_log = report.clone();
        let of_log = Box::new(move |ticket, news| of_log(News::Log(ticket, news), None));
        Ok(Self {
            name: seat.disk.clone(),
            writer: Writer::of_slot(seat.log_name(), seat.times, seat.node.0, of_log)?,
            contender: Contender::of_slot(seat, wwid.map(str::to_owned), Box::new(report))?,
            ownership: None,
            proof: Instant::ZERO,
        })
    }

    /// Nothing comes of it when the hold has just ended; the custody is about to hear of that.
    pub(super) fn claim(&self, claim: LogClaim, copy: Database) {
        if let (Some(lun), Some(ownership)) = (self.contender.lun(), &self.ownership) {
            self.writer.claim_on(claim, lun, ownership.clone(), copy);
        }
    }

    /// The last clean round, if that is news. Rounds wake nobody, so they are looked for.
    pub(super) fn new_proof(&mut self) -> Option<Instant> {
        let round = self.ownership.as_ref()?.last_proof();
        (std::mem::replace(&mut self.proof, round) < round).then_some(round)
    }
}
