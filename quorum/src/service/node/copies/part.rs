//! This node's copy of one resource, with the files that the service keeps about it.
//!
//! | file of a resource | meaning |
//! |---|---|
//! | `follows`, until the next boot | the assignment whose primary the copy follows |
//! | `follows_key`, until the next boot | the password of that primary's start |
//! | `history`, durable | the last accepted loss after which the copy followed or was promoted |
//! | `refilled`, durable | the last refill request that was carried out |

use super::replica::{Charge, line};
use crate::kinds::standby::gate::{self, Leave, Verdict};
use crate::kinds::standby::{
    self, Progress, Promotion, Sight, Site, Source, Stand, Standby, files,
};
use crate::kinds::{Outcome, Place, Trouble};
use crate::service::random;
use data_encoding::HEXLOWER;
use quorum_core::copies::{Inspection, Lineage, Look, Phase, Role};
use quorum_core::ids::Position;
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Instant;

pub(super) struct Part {
    pub(super) place: Place,
    pub(super) folder: PathBuf,
    notes: PathBuf,
    pub(super) standby: Box<dyn Standby>,
    /// The promotion request that was pending at the last inspection.
    wish: Option<String>,
    /// The promotion request and the phase at the last inspection, and when either last changed.
    seen: (Option<String>, Phase, Instant),
    /// The assignment under which this copy stopped cleanly as primary. Kept until the next
    /// assignment.
    stopped: Option<Position>,
}

impl Part {
    pub(super) fn open(place: &Place, notes: PathBuf) -> Result<Self, Trouble> {
        let folder = place.folder.clone().unwrap_or_default();
        files::make_folder(&folder)?;
        files::make_folder(&notes)?;
        Ok(Self {
            standby: standby::open(place.clone(), notes.clone())?,
            place: place.clone(),
            folder,
            notes,
            wish: None,
            seen: (None, Phase::Steady, Instant::now()),
            stopped: None,
        })
    }

    pub(super) fn retire(mut self, site: &Site) -> Outcome {
        self.standby.retire(site)?;
        for folder in [&self.folder, &self.notes] {
            fs::remove_dir_all(folder).map_err(files::at(folder))?;
            let _has_others = folder.parent().map(fs::remove_dir);
        }
        Ok(())
    }

    fn history(&self) -> Option<Position> {
        files::read(&self.notes.join("history"))?.parse().ok()
    }

    /// Returns whether a data loss has been accepted that this copy has not yet taken into account.
    pub(super) fn is_behind(&self, charge: &Charge) -> bool {
        let accepted = charge.duty.record.as_ref().and_then(|one| one.accepted);
        accepted.is_some() && self.history() != accepted
    }

    /// Returns whether one of the losses that this copy has missed was a restore.
    fn has_missed_restore(&self, charge: &Charge) -> bool {
        let restored = charge.duty.record.as_ref().and_then(|one| one.restored);
        self.is_behind(charge) && restored > self.history()
    }

    /// Returns the refill request that has not been carried out yet, if any.
    fn refill(&self, charge: &Charge) -> Option<String> {
        let mut all = charge.duty.record.iter().flat_map(|one| &one.refills);
        let asked = all
            .find(|one| one.node == charge.duty.me)?
            .at_ms
            .to_string();
        (files::read(&self.notes.join("refilled")).as_ref() != Some(&asked)).then_some(asked)
    }

    /// Records that the copy now belongs to the group's current history.
    pub(super) fn note_history(&self, charge: &Charge) -> Outcome {
        let accepted = charge.duty.record.as_ref().and_then(|one| one.accepted);
        match accepted.filter(|_| self.is_behind(charge)) {
            Some(accepted) => files::keep(&self.notes.join("history"), &accepted.to_string()),
            None => Ok(()),
        }
    }

    fn note_refill(&self, charge: &Charge) -> Outcome {
        let asked = self.refill(charge);
        asked.map_or(Ok(()), |asked| {
            files::keep(&self.notes.join("refilled"), &asked)
        })
    }

    /// Returns the id of the query to the other nodes while the resource starts or stops on this
    /// node.
    pub(super) fn question(&self) -> Option<String> {
        let (wish, phase, _) = &self.seen;
        let wish = wish.as_ref().filter(|_| self.standby.starts_closed())?;
        let is_starting = self.wish.is_some() || [Phase::Starting, Phase::Closed].contains(phase);
        let is_stopping = *phase == Phase::Stopped;
        (is_starting || is_stopping).then(|| format!("{wish} {is_stopping}"))
    }

    /// Returns whether the copy was a closed primary at the last inspection.
    pub(super) fn is_closed(&self) -> bool {
        self.seen.1 == Phase::Closed
    }

    /// Returns when the resource's start or stop entered its current phase.
    pub(super) const fn changed_at(&self) -> Instant {
        self.seen.2
    }

    pub(super) fn inspect(&mut self, charge: &Charge) -> Result<(Inspection, Sight), Trouble> {
        let (own, resource) = (charge.own_assignment(), &self.place.resource);
        let is_closing = self.standby.starts_closed();
        let wish = own.as_ref().and_then(|own| gate::wish(&self.folder, own));
        self.wish = wish
            .clone()
            .filter(|wish| gate::is_open(&self.folder, wish));
        let mut phase = gate::phase(&self.folder, wish.as_ref(), is_closing);
        if (&wish, phase) != (&self.seen.0, self.seen.1) {
            let is_starting = self.wish.is_some() && charge.duty.record.is_some();
            self.standby.refresh(is_starting)?;
            self.seen = (wish, phase, Instant::now());
        }
        let sight = self.standby.look(&charge.site);
        let is_online = self.seen.0.is_some() && self.wish.is_none() && phase == Phase::Steady;
        if sight.is_err() && is_online && !charge.is_held {
            // A worker of an older version mistakes any running server for its own.
            self.standby.refresh(true)?;
        }
        let sight = sight?;
        let is_due = self.refill(charge).is_some() && own.is_none();
        let role = match sight.stand {
            Stand::Apart => Role::Apart,
            Stand::Standby => Role::Follows(self.followed(charge).filter(|_| !is_due)),
            Stand::Primary => Role::Primary,
        };
        if phase == Phase::Closed && (role != Role::Primary || sight.lineage.is_none()) {
            phase = Phase::Starting;
        }
        let mut look = Look {
            data: sight.data,
            role,
            wants_promotion: self.wish.is_some(),
            links: sight.links.clone(),
        };
        look.links.retain(|_, _| !is_due);
        let mut copy = Inspection::new(resource, look);
        (copy.starts_closed, copy.phase) = (is_closing, phase);
        copy.waited = self.seen.2.elapsed();
        copy.lineage.clone_from(&sight.lineage);
        (copy.is_vouched, copy.acks) = (sight.is_vouched, sight.acks);
        let replayed = sight.replayed.iter();
        copy.replayed = replayed
            .map(|(node, (at, _))| (node.clone(), *at))
            .collect();
        let is_offered = charge.closed_keys.0.contains_key(resource) && !is_due;
        copy.closed_primary = charge.lineage(resource).filter(|_| is_offered);
        Ok((copy, sight))
    }

    /// Returns the assignment whose primary this copy follows, unless that primary has restarted
    /// since.
    fn followed(&self, charge: &Charge) -> Option<Position> {
        let resource = &self.place.resource;
        let key = files::read(&self.folder.join("follows_key"));
        let is_of_earlier_start = match (charge.closed_keys.0.get(resource), &key) {
            (Some(closed), _) => key.as_ref() != Some(closed),
            (None, Some(key)) => charge.keys.0.get(resource).is_some_and(|open| open != key),
            (None, None) => false,
        };
        let followed = files::read(&self.folder.join("follows"))?.parse().ok();
        followed.filter(|_| !is_of_earlier_start || !self.standby.starts_closed())
    }

    /// Makes the start of the resource fail, in whichever phase it waits.
    pub(super) fn refuse(&mut self, why: &str) -> Outcome {
        match (self.wish.take(), &self.seen) {
            (Some(wish), _) => gate::answer(&self.folder, &wish, Verdict::No(&line(why))),
            (None, (_, Phase::Closed, _)) => self.leave(Leave::No(&line(why))),
            (None, _) => Ok(()),
        }
    }

    pub(super) fn leave(&self, leave: Leave<'_>) -> Outcome {
        let wish = self.seen.0.as_ref();
        wish.map_or(Ok(()), |wish| gate::leave(&self.folder, wish, leave))
    }

    /// Allows a clean stop to complete.
    pub(super) fn finish(&mut self, charge: &Charge) -> Outcome {
        let released = charge.duty.assignment.as_ref().filter(|one| one.released);
        self.stopped = released.map(|one| one.at);
        self.leave(Leave::Finish)
    }

    /// Prepares the copy to continue as a standby if the group has just moved away. Returns whether
    /// it has moved.
    pub(super) fn warm_up(&mut self, charge: &Charge) -> Result<bool, Trouble> {
        let stopped = self.stopped.take_if(|at| Some(*at) != charge.assignment());
        let is_named = (charge.duty.record.iter()).any(|one| one.names(&charge.duty.me));
        if stopped.is_none() || !is_named || charge.site.primary().is_none() {
            return Ok(false);
        }
        self.standby.warm_up(&charge.site).map(|()| true)
    }

    pub(super) fn promote(&mut self, charge: &Charge, awaited: &BTreeSet<String>) -> Outcome {
        let Some(wish) = self.wish.clone() else {
            return Ok(());
        };
        let is_closing = self.standby.starts_closed();
        if is_closing && !gate::can_start_closed(&self.folder, &wish) {
            return self.refuse("its worker is of an earlier version: start the group again");
        }
        let own = charge.own_assignment().unwrap_or_default();
        let no_random = |why: &dyn std::fmt::Display| Trouble(why.to_string());
        if is_closing || gate::key(&self.folder, &own).is_none() {
            let key = random::bytes::<24>().map_err(|why| no_random(&why))?;
            gate::set_key(&self.folder, &own, &HEXLOWER.encode(&key))?;
        }
        let name = random::bytes::<8>().map_err(|why| no_random(&why))?;
        let record = charge.duty.record.as_ref();
        let promotion = Promotion {
            awaited,
            is_forced: self.is_behind(charge),
            is_restored: self.has_missed_restore(charge)
                && record.is_some_and(|one| one.restored == one.accepted),
            name: u64::from_be_bytes(name).max(Lineage::FIRST + 1),
            mark: record.and_then(|one| one.marks.get(&self.place.resource)),
        };
        if let Err(Trouble(why)) = self.standby.prepare(&charge.site, &promotion) {
            return self.refuse(&why);
        }
        self.note_refill(charge)?;
        self.wish = None;
        let verdict = if promotion.is_forced {
            Verdict::Force
        } else {
            Verdict::Yes
        };
        gate::answer(&self.folder, &wish, verdict)
    }

    pub(super) fn part(&mut self, site: &Site) -> Outcome {
        files::remove(&self.folder.join("follows"))?;
        self.standby.part(site)
    }

    /// Follows the group's primary. If `progress` is `None`, only continues with it, without
    /// rewinding or refilling. Returns `None` until the primary's node has sent the required
    /// information.
    pub(super) fn follow(
        &mut self,
        charge: &Charge,
        progress: Option<&mut Progress<'_>>,
    ) -> Option<Outcome> {
        let (site, resource) = (&charge.site, &self.place.resource);
        let (at, peer) = charge.assignment().zip(site.primary())?;
        let key = match progress {
            Some(_) => charge.keys.0.get(resource)?,
            None if self.standby.starts_closed() => charge.closed_keys.0.get(resource)?,
            None => "",
        };
        let (is_due, lineage) = (self.refill(charge).is_some(), charge.lineage(resource));
        let source = Source {
            peer,
            key,
            anew: is_due || self.is_behind(charge),
            is_void: is_due || self.has_missed_restore(charge),
            lineage: lineage.as_ref(),
        };
        let follow = || {
            files::put(&self.folder.join("follows"), &at.to_string())?;
            files::put(&self.folder.join("follows_key"), key)?;
            let Some(progress) = progress else {
                return self.standby.continue_with(site, &source);
            };
            self.standby.follow(site, &source, progress)?;
            self.note_history(charge)?;
            self.note_refill(charge)
        };
        Some(follow())
    }
}
