//! What an owner may grant, and what it has granted.

use super::book::Book;
use super::datagram::{Age, Body, Grant, Heard};
use super::{Guard, Membership, NodeStanding, Output, Suspicion};
use crate::Instant;
use crate::ids::{Epoch, Life, NodeNumber, Position};
use std::collections::{BTreeMap, BTreeSet};

/// What the arbiter tells of the quorum disk.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum DiskNews {
    /// This node holds the disk, and nobody else can write.
    Held {
        /// G: the latest moment at which an earlier owner can have sent a clean round that completed. That is when REGISTER
        /// was answered after a full challenge, when the parked mark was read, or else when the first clean round was answered.
        earlier_until: Instant,
        /// The owner before had given the disk away: it orders nothing any more.
        after_mark: bool,
        /// R: when the first clean round was sent.
        proof: Instant,
    },
    /// A clean round was answered, which was sent then.
    Proved {
        /// R.
        proof: Instant,
    },
    /// The owner's last proof is too old: it orders nothing any more, and the log is closed. The disk is not lost to anybody yet.
    Silent,
    /// Somebody else has the disk, or this node gave the contest up.
    Lost,
    /// This node has given the disk away.
    Parked,
}

/// One time as the owner, and afterwards, while the disk is silent, as the one that was.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Term {
    /// R.
    pub(super) proof: Instant,
    pub(super) orders_from: Instant,
    /// Its epoch, when that is durable.
    pub(super) epoch: Option<Epoch>,
    begun: Position,
    pub(super) book: Book,
    /// When the last question was asked that each node has answered with a promise.
    pub(super) answered: BTreeMap<NodeNumber, Instant>,
    /// The disk is silent.
    pub(super) over: bool,
    /// Somebody knows a higher epoch, since then.
    outdone: Option<Instant>,
    /// New nodes that all others know.
    pub(super) known: BTreeSet<NodeNumber>,
    parks: bool,
}

impl Membership {
    /// The arbiter has news of the quorum disk.
    pub fn disk(&mut self, now: Instant, news: DiskNews) {
        self.listen(now);
        match news {
            DiskNews::Held {
                earlier_until,
                after_mark,
                proof,
            } => self.takes_the_disk(now, earlier_until, after_mark, proof),
            DiskNews::Proved { proof } => self.proves(proof),
            DiskNews::Silent => {
                if let Some(term) = &mut self.term {
                    (term.over, term.outdone) = (true, None);
                    self.suspect(Suspicion::DiskSilent);
                }
            }
            DiskNews::Lost => {
                self.term = None;
                self.waits_for_an_owner(self.times.suspicion());
            }
            DiskNews::Parked => {
                self.term = None;
                self.has_parked();
                self.beat(now, None);
            }
        }
        self.look(now);
    }

    fn takes_the_disk(&mut self, now: Instant, earlier: Instant, after_mark: bool, proof: Instant) {
        // Whoever used this node's promise counted on it from then on.
        let promised = self.promised.take().unwrap_or(Instant::ZERO);
        let counted_from = if self.stands(Guard::PromiseIsKept) {
            earlier.max(promised)
        } else {
            earlier
        };
        let lease = self.elsewhere(self.times.lease);
        let over_at = if self.stands(Guard::EarlierGrantsCount) {
            counted_from + lease
        } else {
            Instant::ZERO
        };
        // Told again in one term, what this owner itself has granted stays in its book.
        let before = self.term.take().filter(|term| !term.over);
        let mut book = before.map_or_else(|| Book::new(over_at), |term| term.book);
        book.raise(over_at);
        if !self.stands(Guard::ExpelledNodesCount) {
            let expelled =
                |(_, standing): &(_, &NodeStanding)| **standing == NodeStanding::Expelled;
            for (node, _) in self.nodes.iter().filter(expelled) {
                book.forget(*node);
            }
        }
        let settles = !after_mark && self.stands(Guard::OrdersWait);
        self.term = Some(Term {
            proof,
            orders_from: if settles {
                earlier + self.elsewhere(self.times.arbitration.self_stop)
            } else {
                now
            },
            epoch: None,
            begun: Position::START,
            book,
            answered: BTreeMap::new(),
            over: false,
            outdone: None,
            known: BTreeSet::new(),
            parks: false,
        });
        self.grants.run_until(proof + self.times.lease);
        self.succession.owns(self.me);
        // The winner calls the others.
        self.beat(now, None);
    }

    fn proves(&mut self, proof: Instant) {
        let end = proof + self.times.lease;
        let Some(term) = self.term.as_mut().filter(|term| !term.over) else {
            return;
        };
        term.proof = term.proof.max(proof);
        let acts = term.epoch.is_some();
        let answered = term.outdone.take_if(|since| proof >= *since).is_some();
        self.grants.run_until(end);
        if acts {
            self.grants.act_until(end);
        }
        if answered {
            let above = self.epoch;
            self.push(Output::BeginEpoch { above });
        }
    }

    /// The owner's epoch has begun: its transaction, at this position, is durable, and this node's copy has it. Calls again for
    /// each epoch that it begins after [`Output::BeginEpoch`]. To a node that owns nothing it says nothing.
    pub fn ordering(&mut self, now: Instant, position: Position) {
        self.listen(now);
        self.moves_on(now, position);
        self.epoch = self.epoch.max(position.epoch);
        self.grants.applied(self.applied);
        if let Some(term) = self.term.as_mut().filter(|term| !term.over) {
            term.epoch = Some(position.epoch);
            // The last epoch may have ended before its record that a node is known was durable.
            term.known.clear();
            term.begun = term.begun.max(position);
            let end = term.proof + self.times.lease;
            self.grants.act_until(end);
        }
        self.look(now);
    }

    /// This owner is the first that the cluster has ever had: there was nobody to grant anybody anything.
    pub(crate) const fn is_first_owner(&mut self) {
        if let Some(term) = &mut self.term {
            term.book.has_no_earlier();
        }
    }

    /// An owner without its copy gives nothing but time, to others and to itself, before its next epoch.
    pub(super) fn begins_anew(&mut self) {
        if let Some(term) = &mut self.term {
            term.epoch = None;
        }
    }

    /// The owner is about to write the transaction at this position. From now on no node acts under a new grant without it.
    pub fn begun(&mut self, position: Position) {
        if let Some(term) = &mut self.term {
            term.begun = term.begun.max(position);
        }
    }

    /// From when on this owner may answer requests, *latest* reads and "done": an earlier owner has surely stopped by then.
    /// None when it owns nothing, or its epoch has not begun.
    #[must_use]
    pub fn orders_from(&self) -> Option<Instant> {
        let term = self.ownership().filter(|_| self.may_order());
        term.filter(|term| term.epoch.is_some())
            .map(|term| term.orders_from)
    }

    /// When every earlier owner has surely stopped giving orders; none when this node owns nothing.
    pub(crate) fn settled_from(&self) -> Option<Instant> {
        self.ownership().map(|term| term.orders_from)
    }

    /// When the latest clean round was sent; none when this node owns nothing.
    pub(crate) fn proved_at(&self) -> Option<Instant> {
        self.ownership().map(|term| term.proof)
    }

    /// The owner's book; none when this node owns nothing.
    #[must_use]
    pub fn book(&self) -> Option<&Book> {
        self.ownership().map(|term| &term.book)
    }

    pub(super) fn ownership(&self) -> Option<&Term> {
        self.term.as_ref().filter(|term| !term.over)
    }

    fn elsewhere(&self, span: std::time::Duration) -> std::time::Duration {
        if self.stands(Guard::ClocksDiffer) {
            self.times.elsewhere(span)
        } else {
            span
        }
    }

    /// An expelled owner orders nothing.
    fn may_order(&self) -> bool {
        let standing = self.nodes.get(&self.me);
        standing.is_some_and(|standing| *standing != NodeStanding::Expelled)
            || !self.stands(Guard::ExpelledWinnerParks)
    }

    /// Does the database say that this node is none any more?
    pub(crate) fn is_expelled(&self) -> bool {
        !self.nodes.is_empty() && !self.may_order()
    }

    /// An owner that finds itself expelled gives the disk away.
    pub(super) fn park_if_expelled(&mut self) {
        let expelled = self.is_expelled();
        if let Some(term) = self.term.as_mut().filter(|term| !term.over && !term.parks)
            && expelled
        {
            term.parks = true;
            self.push(Output::Park);
        }
    }

    /// An epoch was heard of.
    pub(super) fn saw(&mut self, now: Instant, epoch: Epoch) {
        self.epoch = self.epoch.max(epoch);
        let (answers, ends) = (
            self.stands(Guard::HigherEpochIsAnswered),
            self.stands(Guard::OutdoneOwnerAsksNoMore),
        );
        let Some(term) = &mut self.term else { return };
        let outdone = term.epoch.is_some_and(|own| own < epoch);
        if !outdone {
            return;
        }
        if term.over {
            if ends {
                self.term = None;
            }
        } else if term.outdone.is_none() && answers {
            term.outdone = Some(now);
            self.push(Output::Prove);
        }
    }

    /// The node of this life has stopped everything, and takes no grant any more.
    pub(super) fn left(&mut self, node: NodeNumber, life: Life) {
        let any_life = !self.stands(Guard::LeavingNamesLife);
        if let Some(term) = &mut self.term {
            term.book.left(node, life, any_life);
        }
    }

    /// Answers a heartbeat with as much time as the last proof is good for.
    pub(super) fn grant(&mut self, now: Instant, to: NodeNumber, answers: Heard) {
        let expelled = self.nodes.get(&to) == Some(&NodeStanding::Expelled);
        let deaf = !self.acknowledges(to);
        if expelled && self.stands(Guard::ExpelledNodesGetNone)
            || deaf && self.stands(Guard::DeafMembersGetNone)
        {
            return;
        }
        let promised = self.promised_by_all();
        let Some(term) = &self.term else { return };
        let read_at = if self.stands(Guard::AgeIsReadAfterwards) {
            now
        } else {
            self.beats.latest().unwrap_or(now)
        };
        let proof = (!term.over).then_some(term.proof);
        let Some(since) = proof.max(promised) else {
            return;
        };
        // What runs there may be what only lost records name. So it comes to an end, unless the node learns what is true now.
        let runs = if term.epoch.is_none() || self.is_up_to_date(to) {
            since
        } else {
            since.min(self.epoch_since)
        };
        let time_alone = self.stands(Guard::PromisesGiveTimeAlone);
        let proof = if time_alone { proof } else { Some(since) };
        let position = if self.stands(Guard::PositionIsBegun) {
            term.begun
        } else {
            self.applied
        };
        let durable = term.epoch.is_some() || !self.stands(Guard::EarlyGrantsAreTime);
        let position = (proof.is_some() && durable).then_some(position);
        let age = |since: Instant| read_at.saturating_since(since);
        let lease = self.times.lease;
        if age(since) >= lease {
            return;
        }
        // A grant without any time left must not postpone the node's end in the book.
        let end = |since: Instant| match lease.saturating_sub(age(since)) {
            left if left.is_zero() => Instant::ZERO,
            left => now + self.elsewhere(left),
        };
        let acts = proof.filter(|_| position.is_some());
        let (runs_end, acts_end) = (end(runs), acts.map(|proof| end(proof.min(runs))));
        let grant = Grant {
            answers,
            runs: Age::from(age(runs)),
            proof: proof.map(|proof| Age::from(age(proof))),
            position,
        };
        if self.stands(Guard::GrantsAreBooked)
            && let Some(term) = &mut self.term
        {
            term.book.granted(to, answers.life, runs_end, acts_end);
        }
        self.send(to, Body::Grant(grant));
    }
}
