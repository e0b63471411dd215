//! Changes the set of quorum disks, and records which disks respond to the owner.
//!
//! ```text
//!   wanted ──added disks have the whole log──► "old and new" ──committed in this epoch──► "new"
//! ```
//!
//! Between the two records, both sets need a majority. The owner acts on its replica, which
//! contains only committed records, so a new owner that finds a change in progress completes it by
//! the same rule.

use super::super::link::Link;
use super::Several;
use super::disk::Disk;
use crate::change::Verb;
use crate::views::{DiskPlace, DiskSet};
use std::time::Duration;

/// How long a disk must be unresponsive before a spare replaces it.
const SPARE_AFTER: Duration = Duration::from_mins(1);

/// Number of challenge waits after which a disk that the owner has not held yet is reported as
/// unresponsive. Taking a disk may need two.
const SILENT_AFTER_WAITS: u32 = 3;

/// Tracks whether all nodes know that the cluster has a set. A node that does not would treat the
/// first disk as the only one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Announcement {
    None,
    /// Waiting for the request with this ticket to be applied everywhere. After that, no node acts
    /// on an older replica.
    Asked(u64),
    Everywhere,
}

impl Several {
    pub(in crate::tenancy::custody) fn everywhere(&mut self, ticket: u64) {
        if self.announcement == Announcement::Asked(ticket) {
            self.announcement = Announcement::Everywhere;
        }
    }

    /// Orders the next change to the set, if one is due.
    pub(super) fn change(&mut self, link: &mut Link<'_>) {
        let orders = self.term.as_ref().is_some_and(|term| !term.parks);
        if !orders || self.writing.is_none() || !link.node.has_begun() {
            return;
        }
        for disk in &mut self.disks {
            let since = disk.silent_since.unwrap_or(link.at());
            disk.silent_since = (!disk.is_current()).then_some(since);
            disk.was_current |= disk.is_current();
        }
        let step = self.complete().or_else(|| self.note_silence(link));
        let step = step.or_else(|| self.start(link));
        if let Some((set, reason)) = step.or_else(|| self.use_spare(link)) {
            link.node.order_disks(link.now, &set, reason);
        }
    }

    fn is_current(&self, place: &DiskPlace) -> bool {
        self.disk(&place.wwid).is_some_and(Disk::is_current)
    }

    fn is_silent_for(&self, link: &Link<'_>, place: &DiskPlace, span: Duration) -> bool {
        let since = self.disk(&place.wwid).and_then(|disk| disk.silent_since);
        since.is_some_and(|since| link.at() >= since + span)
    }

    fn start(&mut self, link: &mut Link<'_>) -> Option<(DiskSet, String)> {
        let set = &self.known.set;
        if set.wanted.is_empty() {
            return None;
        }
        if set.present.len() == 1 && self.announcement != Announcement::Everywhere {
            if self.announcement == Announcement::None {
                let entries = Vec::new();
                let ticket = link.ask(Verb::SetConfig { entries }, true);
                self.announcement = Announcement::Asked(ticket);
            }
            return None;
        }
        let is_ready = |place: &DiskPlace| set.counts(&place.wwid) || self.is_current(place);
        let current = set.wanted.iter().filter(|place| self.is_current(place));
        if !set.wanted.iter().all(is_ready) || current.count() <= set.wanted.len() / 2 {
            return None;
        }
        let mut both = set.clone();
        both.next = std::mem::take(&mut both.wanted);
        let reason = format!("the quorum disks change to {}", names(&both.next));
        Some((both, reason))
    }

    fn complete(&self) -> Option<(DiskSet, String)> {
        if self.known.set.next.is_empty() {
            return None;
        }
        let mut set = self.known.set.clone();
        set.present = std::mem::take(&mut set.next);
        let reason = match set.present.as_slice() {
            [only] => format!("the quorum disk is {}", only.short_name()),
            all => format!("the quorum disks are {}", names(all)),
        };
        Some((set, reason))
    }

    /// Records unresponsive disks in the database for all nodes to see. Only the owner knows which
    /// disks accept its records.
    fn note_silence(&self, link: &Link<'_>) -> Option<(DiskSet, String)> {
        let known = &self.known.set;
        if known.silent.is_empty() && self.disks.iter().all(Disk::is_current) {
            return None;
        }
        let patience = link.times().challenge_wait * SILENT_AFTER_WAITS;
        let is_silent = |place: &DiskPlace| {
            let was = !known.responds(&place.wwid);
            let has_dropped_out = (self.disk(&place.wwid))
                .is_some_and(|disk| disk.was_current && disk.progress().is_none());
            let is_due = was || has_dropped_out || self.is_silent_for(link, place, patience);
            is_due && !self.is_current(place)
        };
        let all = known.all();
        let silent = all.iter().filter(|place| is_silent(place));
        let mut set = known.clone();
        set.silent = silent.map(|place| place.wwid.clone()).collect();
        let news = all.iter().filter_map(|place| {
            let (did, does) = (known.responds(&place.wwid), set.responds(&place.wwid));
            let what = if does {
                "responds again"
            } else {
                "does not respond"
            };
            (did != does).then(|| format!("the quorum disk {} {what}", place.short_name()))
        });
        let mut news: Vec<String> = news.collect();
        if news.is_empty() {
            if set.silent.len() == known.silent.len() {
                return None;
            }
            news.push("a disk that did not respond is no longer in use".into());
        }
        Some((set, news.join("; ")))
    }

    /// Replaces a lost disk with a spare. The replaced disk becomes the spare in case it comes
    /// back.
    fn use_spare(&self, link: &Link<'_>) -> Option<(DiskSet, String)> {
        let known = &self.known.set;
        if known.spares.is_empty() || !known.wanted.is_empty() {
            return None;
        }
        let is_lost = |place: &DiskPlace| self.is_silent_for(link, place, SPARE_AFTER);
        let lost = known.present.iter().position(is_lost)?;
        let is_free = |place: &DiskPlace| !known.counts(&place.wwid) && self.is_current(place);
        let spare = known.spares.iter().position(is_free)?;
        let mut set = known.clone();
        set.wanted = known.present.clone();
        std::mem::swap(&mut set.wanted[lost], &mut set.spares[spare]);
        let reason = format!(
            "the spare {} takes the place of {}, which has not responded for a minute",
            set.wanted[lost].short_name(),
            set.spares[spare].short_name()
        );
        Some((set, reason))
    }
}

fn names(disks: &[DiskPlace]) -> String {
    let names: Vec<&str> = disks.iter().map(DiskPlace::short_name).collect();
    names.join(", ")
}
