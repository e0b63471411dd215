//! Everything between a cluster's node and its quorum disks, decided in one place for the service and for the simulator.
//!
//! ```text
//!   Node ◄──────► Custody ──orders──► slot 1: Contention ── arbiter      TermLog ── log
//!                   │     ◄──news───  slot 2: …
//!                   ├─ single     one disk, and the way from it to another one
//!                   └─ several    a set of disks, of which a majority decides
//! ```
//!
//! A *slot* is one disk in a driver's hands. The driver runs a [`Contention`] and a [`TermLog`] for each, carries out
//! [`Output`]s, and reports [`News`]. It decides nothing.
//!
//! The driver never polls its node. After it has called the node it calls [`Custody::settle`], and carries out what
//! [`Custody::poll_output`] gives: the node's own outputs come through there. The custody takes everything that the node has ordered
//! before it looks at any news. So its decisions are the same whether a driver drains after each message or after many.

mod contention;
mod giving_up;
mod guards;
mod io;
mod last_set;
mod link;
mod several;
mod single;
mod term_log;

pub use contention::{Contention, Step, Turn};
pub use giving_up::AGREEMENT_MAX;
#[doc(hidden)]
pub use guards::{Guard, Guards};
pub use io::{
    ArbiterOrder, Brought, Ended, Hold, LogClaim, LogJob, LogNews, LogState, News, Output, Report,
    Slot,
};
pub use last_set::LastSet;
pub use link::OWNER;
pub use term_log::{Replayed, TermLog};

use crate::Instant;
use crate::node::{self, DiskOrder, Node, Now};
use giving_up::GivenUp;
use link::{Link, Orders};
use several::Several;
use single::Single;

/// What a machine's files say about its quorum disk when its service starts. That disk is [`Slot::FIRST`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Start {
    /// Its world-wide name, if the cluster has come to it from another one.
    pub came_to: Option<String>,
    /// The machine does without it, by an operator's word: the first slot is a file that takes its place.
    pub without_disk: bool,
    /// The machine did, and what has changed meanwhile is not on the disk yet.
    pub returns: bool,
    /// The set of disks that the machine has last known.
    pub set: Option<LastSet>,
    /// The note of [`Custody::give_disks_up`], if the machine has one.
    pub given_up: Option<u64>,
}

/// A node's quorum disks.
#[derive(Debug)]
pub struct Custody {
    disks: Disks,
    orders: Orders,
    /// It leaves the disks alone, whatever the node wants.
    given_up: Option<GivenUp>,
    /// What the node has wanted last.
    wish: Option<DiskOrder>,
}

#[derive(Debug)]
enum Disks {
    Single(Box<Single>),
    Several(Box<Several>),
}

impl Custody {
    /// That of a service that has just started.
    #[must_use]
    pub fn new(start: Start) -> Self {
        Self {
            given_up: start.given_up.map(GivenUp::noted),
            disks: Disks::Single(Box::new(Single::new(Slot::FIRST, start))),
            orders: Orders::default(),
            wish: None,
        }
    }

    /// The same with other guards: for the tests that each is noticed.
    #[doc(hidden)]
    #[must_use]
    pub const fn with_guards(mut self, guards: Guards) -> Self {
        self.orders.guards = guards;
        self
    }

    /// What is to be done next; none when all is.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.orders.poll()
    }

    /// Takes what the node has ordered, and does what has become due. A driver calls it at least with every heartbeat.
    pub fn settle(&mut self, node: &mut Node, now: Now) {
        loop {
            self.choose_rules(node, now);
            self.follow_recovery(node, now);
            while let Some(output) = node.poll_output() {
                self.route(node, now, output);
            }
            let link = &mut Link::new(node, now, &mut self.orders);
            match &mut self.disks {
                Disks::Single(single) => single.advance(link),
                Disks::Several(several) => several.advance(link),
            }
            if !node.has_outputs() {
                return;
            }
        }
    }

    /// A slot has news.
    pub fn hear(&mut self, node: &mut Node, now: Now, slot: Slot, news: News) {
        // What the node has ordered for a term that is over must not hit the next one.
        if node.has_outputs() {
            self.settle(node, now);
        }
        let link = &mut Link::new(node, now, &mut self.orders);
        match &mut self.disks {
            Disks::Single(single) => single.hear(link, slot, news),
            Disks::Several(several) => several.hear(link, slot, news),
        }
        self.settle(node, now);
    }

    fn route(&mut self, node: &mut Node, now: Now, output: node::Output) {
        let link = &mut Link::new(node, now, &mut self.orders);
        if let node::Output::Log(order) = output {
            return match &mut self.disks {
                Disks::Single(single) => single.order_log(link, order),
                Disks::Several(several) => several.order_log(link, order),
            };
        }
        if let node::Output::Disk(order) = output {
            link.push(Output::Node(output));
            let is_wish = matches!(
                order,
                DiskOrder::StandInLine | DiskOrder::Contend | DiskOrder::Withdraw
            );
            if is_wish {
                self.wish = Some(order);
            }
            if !(is_wish && self.has_given_disks_up()) {
                self.order_disk(node, now, order);
            }
            return;
        }
        if let node::Output::Everywhere { ticket, .. } = output {
            match &mut self.disks {
                Disks::Single(single) => single.everywhere(link, ticket),
                Disks::Several(several) => several.everywhere(ticket),
            }
        }
        link.push(Output::Node(output));
    }

    fn order_disk(&mut self, node: &mut Node, now: Now, order: DiskOrder) {
        let link = &mut Link::new(node, now, &mut self.orders);
        match &mut self.disks {
            Disks::Single(single) => single.order_disk(link, order),
            Disks::Several(several) => several.order_disk(link, order),
        }
    }

    /// A cluster has a set of disks from the first wish for one on. It has a single disk again after a recovery.
    fn choose_rules(&mut self, node: &mut Node, now: Now) {
        let link = &mut Link::new(node, now, &mut self.orders);
        match &mut self.disks {
            Disks::Single(single) => {
                if let Some(bequest) = single.hand_on(link) {
                    self.disks = Disks::Several(Box::new(Several::new(link, bequest)));
                }
            }
            Disks::Several(several) => {
                if let Some(wish) = several.hand_back(link) {
                    let slot = link.new_slot();
                    link.push(Output::AtSeat(slot));
                    let mut single = Single::new(slot, Start::default());
                    single.resume(link, wish);
                    self.disks = Disks::Single(Box::new(single));
                }
            }
        }
    }

    /// The last proof that the node was given; none while it owns nothing.
    #[must_use]
    pub fn proof(&self) -> Option<Instant> {
        match &self.disks {
            Disks::Single(single) => single.proof(),
            Disks::Several(several) => several.proof(),
        }
    }

    /// The slot of the single quorum disk; none when the cluster has a set.
    #[must_use]
    pub fn single(&self) -> Option<Slot> {
        match &self.disks {
            Disks::Single(single) => Some(single.slot()),
            Disks::Several(_) => None,
        }
    }

    /// An operator has said that this machine does without its single quorum disk. The driver puts a file in its place, at the slot
    /// that this returns, before it carries out any output.
    pub fn do_without_disk(&mut self, node: &mut Node, now: Now) -> Option<Slot> {
        let Disks::Single(single) = &mut self.disks else {
            return None;
        };
        Some(single.do_without(&mut Link::new(node, now, &mut self.orders)))
    }

    /// The quorum disk has left a question of that time without an answer. No proof on the file in its place is newer than that: a
    /// node that takes the disk when it is back counts leases from then on.
    pub fn disk_is_silent(&mut self, asked: Instant) {
        if let Disks::Single(single) = &mut self.disks {
            single.is_silent(asked);
        }
    }

    /// The quorum disk answers again. This machine contends for it like any other, and brings what has changed.
    pub fn disk_is_back(&mut self, node: &mut Node, now: Now) {
        if let Disks::Single(single) = &mut self.disks {
            single.is_back(&mut Link::new(node, now, &mut self.orders));
        }
    }
}
