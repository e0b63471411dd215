//! The disk that the cluster is about to go to, beside the present one.

use super::Disks;
use crate::arbiter::Ownership;
use crate::host::now;
use crate::service::disk::{Contender, Ended, Told};
use crate::service::node::{Service, clock, telling};
use quorum_core::membership::DiskNews;
use quorum_core::tenancy::disks::Input;
use quorum_core::views::DiskPlace;

/// A disk that was found.
pub(super) struct Next {
    /// How this host names it.
    pub(super) name: String,
    /// Who contends for it, and the number by which its letters are known.
    pub(super) contender: Contender,
    pub(super) number: u64,
    ownership: Option<Ownership>,
}

impl Disks {
    /// Somebody who may contend for this disk, and does not yet.
    pub(super) fn contender_at(&mut self, name: String, place: &DiskPlace) -> Result<Next, String> {
        let seat = self.seat_at(&name, place.log_bytes);
        let (number, contender) = self.contender(seat).map_err(|why| why.to_string())?;
        Ok(Next {
            name,
            contender,
            number,
            ownership: None,
        })
    }

    /// Nobody wants what was found any more.
    pub(super) fn leave_found(&mut self) {
        if let Some(found) = self.found.take() {
            found.contender.leave();
        }
    }
}

impl Service {
    pub(super) fn feed_next_disk(&self) {
        if let Some(next) = &self.disks.next {
            next.contender.feed(self.node.is_reached(now()));
        }
    }

    /// The disk that is wanted was looked for.
    pub(in crate::service::node) fn next_disk_found(
        &mut self,
        place: DiskPlace,
        found: Result<String, String>,
    ) {
        let found = found.and_then(|name| self.disks.contender_at(name, &place));
        let is_there = found.is_ok();
        match found {
            Ok(found) => self.disks.found = Some(found),
            Err(why) => self.next_disk_fails(why),
        }
        self.way(Input::NextFound(place, is_there));
        self.disks.leave_found();
    }

    pub(super) fn take_next_disk(&mut self) {
        if let Some(found) = self.disks.found.take() {
            found.contender.contend();
            self.disks.next = Some(found);
        }
    }

    pub(super) fn leave_next_disk(&mut self) {
        if let Some(next) = self.disks.next.take() {
            next.contender.leave();
        }
    }

    fn next_disk_fails(&mut self, why: String) {
        let Some(next) = &self.node.views().cluster.next_disk else {
            return;
        };
        if self.disks.next_fails != why {
            let text = format!(
                "the cluster cannot go to the quorum disk {} yet: {why}. To keep the present one: qctl cluster disk {}",
                next.name, self.seat.disk
            );
            self.disks.next_fails = why;
            self.journal.tell(telling::quorum_disk(text));
        }
    }

    /// The contender for the next disk has said something.
    pub(super) fn next_disk_told(&mut self, number: u64, told: Told) {
        let next = self.disks.next.as_mut();
        let Some(next) = next.filter(|next| next.number == number) else {
            return;
        };
        match told {
            Told::Held(ownership) => {
                next.ownership = Some(ownership);
                self.way(Input::NextHeld);
            }
            Told::Owner => self.way(Input::NextOwned),
            Told::Ended(ended) => {
                next.ownership = None;
                self.way(Input::NextLost);
                if let Ended::Silent(why) | Ended::Lost(why) = ended {
                    self.next_disk_fails(why);
                }
            }
            Told::CannotContend(why) => self.next_disk_fails(why),
            // Its log is nobody's yet.
            Told::Opened { .. }
            | Told::Durable(_)
            | Told::LogEnded(_)
            | Told::LogFull(_)
            | Told::Checkpointed(_)
            | Told::WantsCheckpoint
            | Told::MarkSent
            | Told::LogSeen(_)
            | Told::Event(_) => {}
        }
    }

    /// The cluster is there now. What this node holds there already is the next proof.
    pub(super) fn go_to_next_disk(&mut self, place: &DiskPlace) {
        let Some(mut next) = self.disks.next.take() else {
            return;
        };
        let ownership = next.ownership.take().filter(|held| held.check().is_ok());
        self.use_disk(next, place);
        self.ownership = ownership;
        if self.ownership.is_some() {
            self.held();
        } else {
            self.node.disk(clock(), DiskNews::Lost);
        }
    }
}
