//! Who contends for the quorum disk, and when.
//!
//! Whoever has had a lease contends when its owner is silent, or says itself that its proof is old. Whoever has just booted
//! looks for others first. Of those that hear each other two contend at a time, in the order of their numbers. When they
//! have had time enough to win, the next two try. The winner calls, and the others withdraw.
//!
//! From protocol level 2 on, an owner that is heard but grants nothing counts as silent,
//! because it may be unable to hear.
//!
//! After a power cut nothing runs anywhere, and nobody knows. An owner that no network leads to may have lived until a moment
//! ago: only a key that it has not removed proves that it has granted nothing since. So whoever boots stands in line at the disk
//! while it looks for others, and the leases of before are counted from then. Without a link it looks for nobody, and waits for one.

use super::datagram::{Age, Says};
use super::heed::Heed;
use super::peers::Peer;
use super::{Guard, Membership, MembershipEvent, Output, Suspicion};
use crate::Instant;
use crate::ids::{Mode, NodeNumber};
use std::time::Duration;

/// Whoever gives way leaves the disk alone for so long: the others look for its mark now and then only, and do not hear of it.
const GIVEN_WAY: Duration = Duration::from_secs(30);

/// So many contend at a time.
const AT_A_TIME: usize = 2;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Succession {
    /// The last owner that was heard.
    owner: Option<NodeNumber>,
    /// When it last granted this node something under a young proof.
    granted_at: Option<Heed>,
    /// This node waits for an owner from then on, for so long.
    since: Heed,
    patience: Duration,
    why: Suspicion,
    /// It has waited in vain, and said so.
    pub(super) suspected: bool,
    pub(super) contending: bool,
    /// The end of the last turn that this node was given for good.
    turn_ends: Heed,
    /// It has a key on the disk, and takes nothing yet.
    in_line: bool,
    /// This node gave the disk away, and has heard of no owner since.
    pub(super) parked: bool,
    /// It is giving the disk to a better node, and then leaves it alone for this long.
    gives_way: Option<Duration>,
    /// It parks the disk, or has parked it, for another side of a partition.
    pub(super) for_another_side: bool,
    /// The disk is promised to this node.
    heir: Option<NodeNumber>,
    /// No network has led to this node since its host was switched on: it looks for others when one does.
    waits_for_link: bool,
    /// This node received no changes from its last owner.
    lags: bool,
    /// It had no connection for changes to any other node then.
    is_unconnected: bool,
}

impl Succession {
    pub(super) const fn new(discovery: Duration) -> Self {
        Self {
            owner: None,
            granted_at: None,
            since: Heed::BEGINNING,
            patience: discovery,
            why: Suspicion::Silent,
            suspected: false,
            contending: false,
            turn_ends: Heed::BEGINNING,
            in_line: false,
            parked: false,
            gives_way: None,
            for_another_side: false,
            heir: None,
            waits_for_link: false,
            lags: false,
            is_unconnected: false,
        }
    }

    /// This node has taken the disk.
    pub(super) fn owns(&mut self, me: NodeNumber) {
        (self.owner, self.granted_at) = (Some(me), None);
        (self.contending, self.suspected, self.parked) = (false, false, false);
        (self.in_line, self.lags) = (false, false);
        self.keeps_the_disk();
    }

    /// Forgets an intention to give way.
    const fn keeps_the_disk(&mut self) {
        (self.gives_way, self.for_another_side) = (None, false);
    }

    fn ends(&self) -> Heed {
        self.since.after(self.patience)
    }
}

impl Membership {
    /// The owner is to give the disk to this node; none when it keeps it. The others leave it the first turn.
    pub const fn heir(&mut self, heir: Option<NodeNumber>) {
        self.succession.heir = heir;
    }

    /// Records whether this node receives no changes from its owner, and whether it has no
    /// connection for them at all.
    pub(crate) const fn lags(&mut self, lags: bool, is_unconnected: bool) {
        self.succession.lags = lags;
        self.succession.is_unconnected = is_unconnected;
    }

    /// Whether this node can hear nobody at all, since no network has led to it from its boot on.
    pub fn waits_for_link(&mut self, now: Instant, waits: bool) {
        if self.succession.waits_for_link != waits {
            self.listen(now);
            self.keep_looking_for_others();
            self.succession.waits_for_link = waits;
            self.look(now);
        }
    }

    /// Without a link nobody is looked for: that begins when there is one.
    fn keep_looking_for_others(&mut self) {
        if self.succession.waits_for_link && self.stands(Guard::LinksComeFirst) {
            let waited = self.listener.heed().since(self.succession.since);
            self.succession.patience = waited + self.times.discovery;
        }
    }

    /// This node is about to give the disk away because no network leads to it.
    pub const fn gives_way(&mut self) {
        self.succession.gives_way = Some(GIVEN_WAY);
    }

    /// This node is about to give the disk to a better side, which needs at most a turn to take it.
    pub(crate) fn gives_way_for_a_turn(&mut self) {
        self.succession.gives_way = Some(self.times.turn());
        self.succession.for_another_side = true;
    }

    /// The log has ended before it took the mark of the hand-over.
    pub(crate) const fn has_not_given_way(&mut self) {
        self.succession.keeps_the_disk();
    }

    pub(crate) const fn contends(&self) -> bool {
        self.succession.contending || self.succession.in_line
    }

    /// Whether the last grant is half as old as one that makes this node suspect its owner.
    pub(super) fn is_grant_overdue(&self) -> bool {
        let is_old = |at| self.listener.heed().since(at) > self.times.suspicion() / 2;
        self.uses_sides && self.succession.granted_at.is_some_and(is_old)
    }

    /// This node has left the disk alone for a while, and need not do so any more.
    pub(crate) fn looks_again(&mut self, now: Instant) {
        self.listen(now);
        if self.ownership().is_none() && self.follows().is_none() {
            self.waits_for_an_owner(self.times.discovery);
        }
    }

    /// It has given the disk away, and waits for another owner.
    pub(super) fn has_parked(&mut self) {
        let patience = self.succession.gives_way.take();
        self.waits_for_an_owner(patience.unwrap_or(self.times.discovery));
        self.succession.parked = true;
    }

    /// The node that a disk which was given away is left to, if it is there.
    fn heir_of_parked(&self) -> Option<NodeNumber> {
        let parked = self.succession.why == Suspicion::Parked;
        let takes_part = |heir: &NodeNumber| {
            *heir == self.me || self.peers.get(heir).is_some_and(Peer::takes_part)
        };
        let heir = self.succession.heir.filter(|_| parked);
        heir.filter(takes_part)
            .filter(|_| self.stands(Guard::HeirGoesFirst))
    }

    /// The owner that this node has a lease of, and hears.
    pub(super) fn follows(&self) -> Option<NodeNumber> {
        let heed = self.listener.heed();
        let granted_at = self.succession.granted_at?;
        let fresh =
            heed.since(granted_at) <= self.times.suspicion() && heed < self.succession.ends();
        self.succession.owner.filter(|_| fresh)
    }

    /// When this node will have waited long enough for an owner; none when it need not wait.
    pub(super) fn patience_ends(&self) -> Option<Instant> {
        let ends = self.succession.ends();
        let waits = self.ownership().is_none() && ends > self.listener.heed();
        waits.then(|| self.listener.when(ends))
    }

    /// Nobody is suspected before this has passed without a word of an owner.
    pub(super) fn waits_for_an_owner(&mut self, patience: Duration) {
        let succession = &mut self.succession;
        (succession.since, succession.patience) = (self.listener.heed(), patience);
        (succession.owner, succession.granted_at) = (None, None);
        (succession.contending, succession.suspected) = (false, false);
        succession.why = Suspicion::Silent;
    }

    /// There is nothing to wait for.
    pub(super) fn suspect(&mut self, why: Suspicion) {
        let heed = self.listener.heed();
        let succession = &mut self.succession;
        if heed < succession.ends() || why == Suspicion::DiskSilent {
            (succession.since, succession.patience) = (heed, Duration::ZERO);
            succession.why = why;
        }
    }

    /// Another node says what it is.
    pub(super) fn hears_of_an_owner(&mut self, now: Instant, from: NodeNumber, says: Says) {
        match says {
            Says::Owns(proof) => {
                let is_known = self.succession.owner == Some(from);
                let is_young = proof.span() <= self.times.old_proof();
                // Only a grant shows that the owner also hears this node.
                if !(self.uses_sides && is_known && is_young) {
                    self.hears_owner(now, from, proof);
                }
            }
            Says::Parked if self.succession.owner == Some(from) => self.suspect(Suspicion::Parked),
            // If the other side does not take the disk, the former owner must get it back: only that
            // node knows not to give way again.
            Says::GaveWay if self.follows() == Some(from) => {
                self.waits_for_an_owner(self.times.turn() + self.times.arbitration.challenge_wait);
            }
            // A broken link to the owner is no reason to disturb it for ever.
            Says::Follows(owner) | Says::Overdue(owner) if owner != self.me => {
                let without_lease = !self.lease().runs(now) && self.term.is_none();
                if without_lease && self.stands(Guard::OthersAreBelieved) && !self.has_majority() {
                    self.succession.since = self.listener.heed();
                    self.succession.patience = self.times.discovery;
                    self.succession.suspected = false;
                }
            }
            Says::Follows(_)
            | Says::Overdue(_)
            | Says::Parked
            | Says::GaveWay
            | Says::Waits
            | Says::Seeks
            | Says::Leaves => {}
        }
    }

    /// An owner is heard, whose proof has this age. Tells whether that is young.
    fn hears_owner(&mut self, now: Instant, from: NodeNumber, proof: Age) -> bool {
        let old = proof.span() > self.times.old_proof() && self.stands(Guard::OldProofIsSuspect);
        let known = self.succession.owner == Some(from);
        if old {
            if known {
                self.suspect(Suspicion::OldProof);
            }
            return false;
        }
        let member_once = self.lease().runs_until > Instant::ZERO;
        let succession = &mut self.succession;
        succession.owner = Some(from);
        succession.since = self.listener.heed();
        succession.patience = if member_once {
            self.times.suspicion()
        } else {
            self.times.discovery
        };
        succession.why = Suspicion::Silent;
        (succession.suspected, succession.parked) = (false, false);
        if !known {
            succession.granted_at = None;
            // It answers heartbeats, and the next one may be far.
            self.beat(now, Some(from));
        }
        true
    }

    /// An owner has granted something under its own proof.
    pub(super) fn is_granted_by(&mut self, now: Instant, from: NodeNumber, proof: Age) {
        if self.hears_owner(now, from, proof) {
            self.succession.granted_at = Some(self.listener.heed());
        }
        let former = self.term.as_ref().is_some_and(|term| term.over);
        if former && self.stands(Guard::GrantedOwnerAsksNoMore) {
            self.term = None;
        }
    }

    /// Contends, or withdraws.
    pub(super) fn look_at_the_disk(&mut self) {
        self.park_if_expelled();
        if self.ownership().is_some() {
            return;
        }
        self.keep_looking_for_others();
        let heed = self.listener.heed();
        let member_once = self.lease().runs_until > Instant::ZERO;
        let looks_first = member_once || self.stands(Guard::DiscoveryComesFirst);
        let in_vain = heed >= self.succession.ends() || !looks_first;
        if in_vain && !self.succession.suspected && !self.leaving {
            self.succession.suspected = true;
            let event = MembershipEvent::Suspected {
                owner: self.succession.owner,
                why: self.succession.why,
            };
            self.tell(event);
        }
        let wants = self.wants_the_disk(in_vain);
        // At first the nodes are still learning who else contends. The order must be final before
        // any of them can take a disk. A former owner contends out of turn.
        let waited = heed.since(self.succession.ends());
        if wants && self.term.is_none() && waited >= self.times.arbitration.challenge_wait / 2 {
            let turns = self.times.turn() * self.turn().saturating_add(1);
            self.succession.turn_ends = self.succession.ends().after(turns);
        }
        let in_line = !wants && !in_vain && self.boots_in_line();
        let succession = &mut self.succession;
        if (wants, in_line) != (succession.contending, succession.in_line) {
            (succession.contending, succession.in_line) = (wants, in_line);
            succession.parked &= !wants;
            self.push(if wants {
                Output::Contend {
                    forms: !member_once,
                }
            } else if in_line {
                Output::StandInLine
            } else {
                Output::Withdraw
            });
        }
    }

    /// It has just booted, and nobody has told it of an owner. Under SCSI-2 there is no line: each challenge resets the disk.
    fn boots_in_line(&self) -> bool {
        let succession = &self.succession;
        let looks = succession.since == Heed::BEGINNING && !succession.waits_for_link;
        let knows_nobody = succession.owner.is_none() && looks;
        let has_line = self.times.mode == Mode::Persistent && self.stands(Guard::BootsInLine);
        knows_nobody && has_line && self.may_contend() && self.has_its_turn()
    }

    fn wants_the_disk(&self, in_vain: bool) -> bool {
        if !self.may_contend() {
            return false;
        }
        if !in_vain {
            return self.succession.contending && !self.stands(Guard::WinnerIsHeard);
        }
        // A silent disk may still be held by who was its owner.
        self.term.is_some() || self.has_its_turn() || !self.stands(Guard::TwoAtATime)
    }

    /// How many turns have passed without an owner.
    fn turn(&self) -> u32 {
        let waited = self.listener.heed().since(self.succession.ends());
        let turn = waited.as_nanos() / self.times.turn().as_nanos().max(1);
        u32::try_from(turn).unwrap_or(u32::MAX)
    }

    fn has_its_turn(&self) -> bool {
        // Turns depend on which nodes are heard. If a late heartbeat or a restarted node could end
        // one, the contender would give back the disks that it has just won.
        if self.succession.contending && self.listener.heed() < self.succession.turn_ends {
            return true;
        }
        // Nodes that are heard from the other side of a partition do not contend for this one.
        let is_split = self.uses_sides && self.succession.why == Suspicion::Silent;
        let peers = self.peers.iter().filter(|(node, peer)| {
            peer.takes_part() && (!is_split || self.lacks_an_owner_too(**node))
        });
        let before = peers.clone().filter(|(node, _)| **node < self.me).count();
        let all = peers.clone().count() + 1;
        let turn = self.turn();
        // A node that received no changes could probably not pass them on either. If the fault was
        // the owner's, the members are equally far and connected to each other, so none waits.
        let is_better =
            |(_, peer): (_, &Peer)| peer.applied > self.applied || self.succession.is_unconnected;
        if self.succession.lags && turn == 0 && peers.clone().any(is_better) {
            return false;
        }
        if let Some(heir) = self.heir_of_parked().filter(|_| turn == 0) {
            return heir == self.me;
        }
        let turn = if self.stands(Guard::TurnsMoveOn) {
            usize::try_from(turn).unwrap_or(usize::MAX)
        } else {
            0
        };
        let first = turn.saturating_mul(AT_A_TIME) % all;
        (before + all - first) % all < AT_A_TIME
    }
}
