//! Who belongs to the cluster, and how long anybody may act: heartbeats, grants, leases, and whose turn at the disk it is.
//!
//! The quorum disk is the only judge. Every right is handed down from it, and each right ends before anybody else can be
//! given the same right:
//!
//! ```text
//!   disk ──clean round──► owner ──grant──► member ──end of the lease──► what runs
//! ```
//!
//! So suspicion is cheap. To suspect an owner costs it one answer to a challenge, and to suspect a member costs nothing
//! until its lease is over.
//!
//! | question | file |
//! |---|---|
//! | what nodes tell each other | `datagram` |
//! | what a grant allows, and until when | `lease`, `member` |
//! | what an owner grants, and when all that is over | `owner`, `book` |
//! | how groups live on while the disk is silent | `promises` |
//! | who contends for the disk, and when | `succession` |
//! | which nodes are on this side of a partition | `sides` |
//! | which of two quorum disks counts | `quorum_disk` |
//! | who is silent | `heed`: by the time in which this node has listened |
//! | what people are told of a regroup | `event` |
//! | which conditions keep all that, and which script and which world notices each | `guards`, `tests/membership` |
//!
//! What a driver owes: it reads its clock *after* a message has arrived, and passes that as `now`; it calls
//! [`Membership::begun`] before the first byte of a transaction is written, [`Membership::applied`] after it has been
//! applied; and it stops what runs at the end of the lease without asking again.
//!
//! Letters: L length of a lease, h heartbeat interval, R the last proof of ownership, G the latest moment at which an
//! earlier owner can have had one, U the last promise.

mod beats;
mod book;
mod datagram;
mod event;
mod guards;
mod heed;
mod lease;
mod member;
mod owner;
mod peers;
mod promises;
mod quorum_disk;
mod sides;
mod succession;

pub use book::Book;
pub use datagram::{Age, Body, Datagram, Grant, Heard, Heartbeat, Misread, Promise, Says};
pub use event::{MembershipEvent, Output, Stage, Suspicion};
#[doc(hidden)]
pub use guards::{Guard, Guards};
pub use lease::Lease;
pub use owner::DiskNews;
pub use peers::Seen;

use crate::Instant;
use crate::ids::{ClusterId, Epoch, Life, NodeNumber, Position};
use crate::times::ClusterTimes;
use beats::Beats;
use heed::Listener;
use lease::Grants;
use owner::Term;
use peers::Peer;
use quorum_disk::QuorumDisk;
use std::collections::{BTreeMap, VecDeque};
use succession::Succession;

/// What the database says about a node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum NodeStanding {
    /// A node like any other.
    Full,
    /// Admitted by this transaction, and not all others are known to have applied it. It leaves the quorum disk alone.
    New {
        /// The transaction.
        admitted: Position,
    },
    /// Expelled. It stays in the database until everything is over that it may still do.
    Expelled,
}

/// What this node is at present.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Role {
    /// It has no lease, and looks for an owner.
    Seeking,
    /// It has a lease of this owner, which it hears.
    Member {
        /// The owner.
        owner: NodeNumber,
    },
    /// Its owner is silent, and its lease runs.
    Orphan,
    /// It owns the quorum disk.
    Owner {
        /// Its epoch has begun: it may append.
        ordering: bool,
    },
}

/// The membership of one node, for one life of its service.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Membership {
    cluster: ClusterId,
    me: NodeNumber,
    life: Life,
    times: ClusterTimes,
    guards: Guards,
    nodes: BTreeMap<NodeNumber, NodeStanding>,
    peers: BTreeMap<NodeNumber, Peer>,
    applied: Position,
    /// Since when this node's copy is of its epoch.
    epoch_since: Instant,
    epoch: Epoch,
    listener: Listener,
    beats: Beats,
    grants: Grants,
    /// U: when this node last promised to count the leases under earlier owners from then on.
    promised: Option<Instant>,
    /// When a node was last removed from this node's database.
    removed_at: Option<Instant>,
    term: Option<Term>,
    succession: Succession,
    quorum_disk: QuorumDisk,
    uses_sides: bool,
    leaving: bool,
    stage: Option<Stage>,
    outputs: VecDeque<Output>,
}

impl Membership {
    /// A cluster has at most so many nodes: each hears each, many times a second.
    pub const NODES_MAX: usize = 64;

    /// A node whose service has just started. It knows nobody before [`Self::nodes`].
    #[must_use]
    pub fn new(
        cluster: ClusterId,
        me: NodeNumber,
        life: Life,
        times: ClusterTimes,
        now: Instant,
    ) -> Self {
        Self {
            cluster,
            me,
            life,
            times,
            guards: Guards::ALL_ON,
            nodes: BTreeMap::new(),
            peers: BTreeMap::new(),
            applied: Position::START,
            epoch_since: now,
            epoch: Epoch(0),
            listener: Listener::new(now),
            beats: Beats::new(now),
            grants: Grants::default(),
            promised: None,
            removed_at: None,
            term: None,
            succession: Succession::new(times.discovery),
            quorum_disk: QuorumDisk::default(),
            uses_sides: false,
            leaving: false,
            stage: None,
            outputs: VecDeque::new(),
        }
    }

    /// The same with one guard off: for the tests that each is noticed.
    #[doc(hidden)]
    #[must_use]
    pub fn with_guards(self, guards: Guards) -> Self {
        Self { guards, ..self }
    }

    fn stands(&self, guard: Guard) -> bool {
        self.guards.stands(guard)
    }

    /// Every node of this node's database, itself too. Expelled ones stay in it until everything of theirs is over.
    pub fn nodes(&mut self, now: Instant, nodes: &BTreeMap<NodeNumber, NodeStanding>) {
        self.listen(now);
        if self.nodes.keys().any(|node| !nodes.contains_key(node)) {
            self.removed_at = Some(now);
        }
        self.nodes.clone_from(nodes);
        self.peers.retain(|node, _| nodes.contains_key(node));
        for node in nodes.keys().filter(|node| **node != self.me) {
            let unheard = || Peer::unheard(now);
            self.peers.entry(*node).or_insert_with(unheard);
        }
        self.look(now);
    }

    /// This node's copy of the database has moved on to here.
    pub fn applied(&mut self, now: Instant, position: Position) {
        self.listen(now);
        self.moves_on(now, position);
        self.grants.applied(self.applied);
        if self.ownership().is_some() {
            // An owner's copy has only what this node wrote or found in the log: that is no news of another owner.
            self.epoch = self.epoch.max(position.epoch);
        } else {
            self.saw(now, position.epoch);
        }
        self.look(now);
    }

    fn moves_on(&mut self, now: Instant, position: Position) {
        if position.epoch > self.applied.epoch {
            self.epoch_since = now;
        }
        self.applied = self.applied.max(position);
    }

    /// This node's copy was set aside, and the one that it has now goes only this far. What it was granted for more counts no
    /// more: it would act by what was true long ago.
    pub fn set_aside(&mut self, now: Instant, position: Position) {
        self.listen(now);
        if self.stands(Guard::CopiesMayGoBack) {
            self.applied = position;
            self.grants.act_no_more();
            self.begins_anew();
        }
        self.look(now);
    }

    /// A message has come from this node, by a clock that was read since.
    pub fn received(&mut self, now: Instant, from: NodeNumber, datagram: &Datagram) {
        self.listen(now);
        let known = from != self.me && self.nodes.contains_key(&from);
        if !known || datagram.from != from || datagram.cluster != self.cluster {
            return;
        }
        let is_old = self.lacks_the_disk(datagram);
        if !is_old {
            self.saw(now, datagram.epoch);
        }
        match &datagram.body {
            Body::Heartbeat(heartbeat) if is_old => {
                let heartbeat = Heartbeat {
                    says: heartbeat.says.without_the_disk(),
                    asks: false,
                    ..*heartbeat
                };
                self.heartbeat(now, datagram, &heartbeat);
            }
            Body::Heartbeat(heartbeat) => self.heartbeat(now, datagram, heartbeat),
            Body::Grant(_) if is_old => {}
            Body::Grant(grant) => self.granted(now, from, grant),
            Body::Promise(promise) => self.promised(from, promise),
        }
        self.look(now);
    }

    /// Time has passed.
    pub fn tick(&mut self, now: Instant) {
        self.listen(now);
        if now >= self.beats.next {
            self.beats.next = now.max(self.beats.next + self.times.heartbeat);
            if self.beats.next == now {
                self.beats.next = now + self.times.heartbeat;
            }
            self.beat(now, None);
        }
        self.look(now);
    }

    /// This node has stopped everything that it ran, and leaves. It takes no grant in this life any more.
    pub fn leave(&mut self, now: Instant) {
        self.listen(now);
        self.leaving = true;
        self.grants = Grants::default();
        self.waits_for_an_owner(self.times.discovery);
        self.beat(now, None);
        self.look(now);
    }

    /// What is to be done next; `None` when all is.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// When to [`tick`](Self::tick), if nothing else comes before.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        let patience = self.patience_ends();
        Some(patience.map_or(self.beats.next, |end| end.min(self.beats.next)))
    }

    /// Until when this node may do what.
    #[must_use]
    pub fn lease(&self) -> Lease {
        let lease = self.grants.lease();
        let belongs = self.nodes.is_empty() || self.nodes.contains_key(&self.me);
        let is_outside = !belongs && self.stands(Guard::OutsidersActNoMore);
        if !is_outside && !self.lacks_the_latest_disk() {
            return lease;
        }
        Lease {
            acts_until: Instant::ZERO,
            ..lease
        }
    }

    /// The highest epoch that this node has seen anywhere: a new one is above it.
    #[must_use]
    pub const fn highest_epoch(&self) -> Epoch {
        self.epoch
    }

    /// Since when this node's copy of the database is of its epoch.
    pub(crate) const fn epoch_since(&self) -> Instant {
        self.epoch_since
    }

    /// What this node is.
    #[must_use]
    pub fn role(&self, now: Instant) -> Role {
        if let Some(term) = self.ownership() {
            return Role::Owner {
                ordering: term.epoch.is_some(),
            };
        }
        match self.follows() {
            Some(owner) => Role::Member { owner },
            None if self.lease().runs(now) => Role::Orphan,
            None => Role::Seeking,
        }
    }

    fn push(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    fn tell(&mut self, event: MembershipEvent) {
        self.push(Output::Event(event));
    }

    /// Of the time since the last input, only what an awake node lets pass counts as listening.
    fn listen(&mut self, now: Instant) {
        let awake = self.times.heartbeat + self.times.arbitration.lateness;
        let most = if self.stands(Guard::StallIsNoSilence) {
            awake
        } else {
            std::time::Duration::MAX
        };
        self.listener.listen(now, most);
    }

    /// A member's heartbeats go out when its owner's come in: each node wakes once for all of them. Its own timer is for an owner
    /// that is not heard.
    fn beat_with_owner(&mut self, now: Instant) {
        self.beats.next = now + self.times.heartbeat + self.times.heartbeat / 4;
        self.beat(now, None);
    }

    /// Tells all others, or this one, that this node lives.
    fn beat(&mut self, now: Instant, only: Option<NodeNumber>) {
        let number = self.beats.note(now, self.listener.heed());
        let asks = self.term.is_some();
        if asks && self.ownership().is_none() && self.stands(Guard::AskerIsBound) {
            self.promised = Some(now);
        }
        let says = self.says(now);
        let others: Vec<NodeNumber> = match only {
            Some(one) => vec![one],
            None => self.peers.keys().copied().collect(),
        };
        for to in others {
            let heard = self.peers.get(&to).and_then(Peer::last);
            let heartbeat = Heartbeat {
                number,
                heard,
                says,
                applied: self.applied,
                asks,
            };
            self.send(to, Body::Heartbeat(heartbeat));
        }
    }

    fn says(&self, now: Instant) -> Says {
        if self.leaving {
            return Says::Leaves;
        }
        if let Some(term) = self.ownership() {
            return Says::Owns(Age::from(now.saturating_since(term.proof)));
        }
        match self.role(now) {
            Role::Member { owner } if self.is_grant_overdue() => Says::Overdue(owner),
            Role::Member { owner } => Says::Follows(owner),
            _ if self.succession.parked && self.succession.for_another_side => Says::GaveWay,
            _ if self.succession.parked => Says::Parked,
            Role::Orphan | Role::Owner { .. } => Says::Waits,
            Role::Seeking => Says::Seeks,
        }
    }

    fn send(&mut self, to: NodeNumber, body: Body) {
        let datagram = Datagram {
            cluster: self.cluster,
            from: self.me,
            life: self.life,
            epoch: self.epoch,
            body,
            disk_since: self.knows_disk_since(),
        };
        self.push(Output::Send { to, datagram });
    }

    /// What follows from everything that is known now.
    fn look(&mut self, now: Instant) {
        self.give_back_an_old_disk(now);
        self.look_at_peers(now);
        self.look_at_the_disk();
        let stage = self.stage_at(now);
        if stage != self.stage {
            self.stage = stage;
            if let Some(stage) = stage {
                self.tell(MembershipEvent::Regroup(stage));
            }
        }
    }

    fn stage_at(&self, now: Instant) -> Option<Stage> {
        if let Some(term) = self.ownership() {
            return Some(if term.epoch.is_none() {
                Stage::Gather
            } else if now < term.orders_from || !self.everybody_is_settled(now) {
                Stage::Settle
            } else {
                Stage::Stable
            });
        }
        if self.succession.contending {
            return Some(Stage::Contend);
        }
        match self.follows() {
            Some(_) if self.lease().acts(now) => Some(Stage::Stable),
            Some(_) => Some(Stage::Gather),
            None if self.succession.suspected => Some(Stage::Suspect),
            // A node that has just booted has nothing to tell.
            None => None,
        }
    }
}
