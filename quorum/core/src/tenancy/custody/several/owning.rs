//! Decides when a node owns a set of disks, computes its proof of ownership, and hands all disks
//! over.
//!
//! The node's proof is the oldest proof within the most recently proven majority. When that reaches
//! the self-stop age the term ends, even if the node regains the same disks a moment later.

use super::super::guards::Guard;
use super::super::io::{Ended, Hold, LogJob, Report};
use super::super::link::{Link, Wish};
use super::Several;
use super::choice::{agreed, decides};
use super::disk::{Disk, Log, Stand};
use crate::Instant;
use crate::arbitration::{Event, KeyParts};
use crate::membership::DiskNews;
use crate::views::DiskSet;

/// This node's term as the owner.
#[derive(Debug)]
pub(super) struct Term {
    /// The voting disks according to the last appended record.
    pub(super) voters: DiskSet,
    /// The last proof that the node was given.
    pub(super) proof: Instant,
    /// Whether the hand-over marks are being sent. From then on, rounds no longer prove ownership.
    pub(super) parks: bool,
    /// Whether the most recently lost disk was taken by another node.
    is_deposed: bool,
}

impl Term {
    pub(super) const fn new(voters: DiskSet, proof: Instant) -> Self {
        Self {
            voters,
            proof,
            parks: false,
            is_deposed: false,
        }
    }

    pub(super) const fn has_lost(&mut self, ended: &Ended) {
        self.is_deposed = matches!(ended, Ended::Lost(_));
    }
}

impl Several {
    /// Returns the current proof from the disks of `set`, or `None` if it is too old.
    fn proof_by(&self, link: &Link<'_>, set: &DiskSet) -> Option<Instant> {
        let of = |wwid: &str| Some(self.disk(wwid)?.hold()?.proof);
        let proof = if link.stands(Guard::ProofOfAMajority) {
            agreed(link, set, of)
        } else {
            set.voters().filter_map(|disk| of(&disk.wwid)).max()
        };
        proof.filter(|proof| link.at() < *proof + link.times().self_stop)
    }

    /// Gives the node each new proof, or ends its term.
    pub(super) fn keep_term(&mut self, link: &mut Link<'_>) {
        let Some(term) = &self.term else { return };
        if term.parks {
            return self.finish_parking(link);
        }
        match self.proof_by(link, &term.voters) {
            Some(proof) if proof > term.proof => {
                if let Some(term) = &mut self.term {
                    term.proof = proof;
                }
                link.tell_node(DiskNews::Proved { proof });
            }
            Some(_) => {}
            None if term.is_deposed => {
                let why = "another node has taken the quorum disks";
                self.end_term(link, DiskNews::Lost, why);
            }
            None => {
                let why = "a majority of the quorum disks does not respond";
                self.end_term(link, DiskNews::Silent, why);
            }
        }
    }

    /// Ends the term. The node must ask again if it still wants the disks.
    pub(super) fn end_term(&mut self, link: &mut Link<'_>, news: DiskNews, why: &str) {
        let Some(term) = self.term.take() else { return };
        self.last_proof = term.proof;
        (self.wish, self.node_waits, self.is_stale) = (Wish::Nothing, false, true);
        self.stop_writing(link);
        for disk in &mut self.disks {
            disk.silent_since = None;
        }
        link.report(Report::TermOver(why.into()));
        link.tell_node(news);
    }

    /// Makes the node the owner once the logs that were read form a quorum, and passes it the
    /// authoritative log on request.
    pub(super) fn begin(&mut self, link: &mut Link<'_>) {
        let is_due = match &self.term {
            Some(term) => self.node_waits && !term.parks,
            None => self.wish != Wish::Nothing,
        };
        if !is_due {
            return;
        }
        let read = self.disks.iter().filter(|disk| disk.log == Log::Read);
        let votes = read.filter_map(|disk| self.vote(link, disk)).collect();
        let Some(vote) = self.choose(link, votes) else {
            return;
        };
        let wwid = vote.wwid.to_owned();
        let voters = vote.set.unwrap_or(&self.known.set).clone();
        if let Some(term) = &mut self.term {
            term.voters = voters;
            return self.adopt(link, &wwid);
        }
        let Some(proof) = self.proof_by(link, &voters) else {
            return;
        };
        let holds = voters.voters();
        let holds = holds.filter_map(|place| self.disk(&place.wwid).and_then(Disk::hold));
        let moments = holds.map(|hold| hold.earlier_until);
        let earlier = if link.stands(Guard::LatestDiskCountsLeases) {
            moments.max()
        } else {
            moments.min()
        };
        // A disk that this node has held throughout does not account for the leases that the node
        // itself has granted.
        let earlier = earlier.unwrap_or(link.at()).max(self.last_proof);
        let is_marked = |wwid: &str| {
            let hold = self.disk(wwid).and_then(Disk::hold);
            hold.is_some_and(|hold| hold.after_mark)
        };
        let news = DiskNews::Held {
            earlier_until: earlier,
            after_mark: decides(link, &voters, is_marked),
            proof,
        };
        self.term = Some(Term::new(voters, proof));
        self.forget_marks();
        link.report(Report::Holds);
        link.tell_node(news);
    }

    /// Clears the hand-over marks of an earlier owner, which say nothing about this node's term.
    pub(super) fn forget_marks(&mut self) {
        for disk in &mut self.disks {
            if let Stand::Held { hold, .. } = &mut disk.stand {
                hold.after_mark = false;
            }
        }
    }

    /// Sends the hand-over mark to each disk that can accept one. The others are released
    /// afterwards.
    pub(super) fn park(&mut self, link: &mut Link<'_>) {
        self.release_records(link);
        let Some(term) = &mut self.term else { return };
        term.parks = true;
        for disk in &mut self.disks {
            let is_settled = matches!(
                disk.stand,
                Stand::Held {
                    is_settled: true,
                    ..
                }
            );
            if is_settled && disk.progress().is_some() {
                disk.stand = Stand::Parking;
                link.log(disk.slot, LogJob::Park);
            }
        }
    }

    fn finish_parking(&mut self, link: &mut Link<'_>) {
        let Some(term) = &self.term else { return };
        let is_parked = |wwid: &str| {
            self.disk(wwid)
                .is_some_and(|one| one.stand == Stand::Parked)
        };
        let waits = self.disks.iter().any(|disk| disk.stand == Stand::Parking);
        let waits = waits && link.at() < term.proof + link.times().self_stop;
        if !waits || decides(link, &term.voters, is_parked) {
            link.node.mark_sent(link.now);
            self.end_term(link, DiskNews::Parked, "the disks were handed over");
        }
    }

    /// Handles a challenger's key. An owner yields only to a node that could take a majority of the
    /// disks.
    pub(super) fn is_challenged(&mut self, link: &mut Link<'_>, index: usize, event: &Event) {
        let is_marked = |key: &KeyParts| key.is_reached() || key.marks().has_majority();
        let Some(key) = link.challenger(event).filter(is_marked) else {
            return;
        };
        let (now, times) = (link.at(), link.times());
        self.disks[index].challenged = Some((key.node, now));
        let Some(term) = &self.term else { return };
        let has_met = |wwid: &str| {
            let met = self.disk(wwid).and_then(|disk| disk.challenged);
            met.is_some_and(|(node, at)| node == key.node && now < at + times.challenge_wait * 2)
        };
        if decides(link, &term.voters, has_met) {
            link.node.challenged(link.now, key.is_reached());
        }
        // The owner cannot read the keys on a disk that the other side hosts.
        let may_have = |wwid: &str| {
            let hold = self.disk(wwid).and_then(Disk::hold);
            let is_late = |hold: &Hold| now > hold.proof + times.defend_interval + times.lateness;
            has_met(wwid) || hold.is_none_or(is_late)
        };
        if decides(link, &term.voters, may_have) {
            link.node.compare_sides(link.now, key);
        }
    }
}
