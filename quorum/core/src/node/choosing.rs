//! The quorum disk and a copy of the database contradict each other: neither has everything of the other.
//!
//! ```text
//!   the disk is claimed, and a copy here or at a member contradicts its log ──► given back, and looked at again later
//!   a member hears of its owner that its copy contradicts the log            ──► it keeps the copy, and runs nothing by it
//! ```
//!
//! Somebody has put an older copy of the quorum disk in its place, and the cluster has gone on from there. Whatever is chosen, changes
//! are lost that people have made. So only a person chooses: the log, by [`Node::take_log`], or a copy, by a recovery.

use super::local_copy::LocalCopy;
use super::{Event, Node, Now, Output};
use crate::ids::{NodeNumber, Position};
use crate::update::{Contradiction, Found, Unlike};

impl Node {
    /// What nobody but a person can decide here.
    #[must_use]
    pub const fn contradiction(&self) -> Option<Contradiction> {
        self.contradiction
    }

    /// The disk is this node's, and its log contradicts a copy: nothing is written, and nobody gives orders.
    pub(super) fn refuse_log(&mut self, now: Now, found: Contradiction) {
        if self.contradiction.replace(found) != Some(found) {
            self.push(Output::Event(Event::Found(Found::Contradicts(found))));
        }
        self.membership.gives_way();
        self.give_up(
            now,
            "the quorum disk and a copy of the database contradict each other",
        );
    }

    /// The owner says that this node's copy contradicts the log.
    pub(super) fn is_contradicted(&mut self, log: Position) {
        let found = Contradiction {
            log,
            copy: self.copy().position(),
            node: self.me,
        };
        if self.contradiction.replace(found) != Some(found) {
            self.push(Output::Event(Event::Found(Found::Contradicts(found))));
        }
    }

    /// Does the copy of that node name the same quorum disk as this one's?
    pub(crate) fn knows_same_disk(&self, node: NodeNumber) -> bool {
        self.membership.disk_known_by(node) == Some(self.views.views.cluster.disk_since)
    }

    /// A contradiction lasts until one of the two is gone.
    pub(super) fn look_at_contradiction(&mut self) {
        self.contradiction = self.contradiction.filter(|found| {
            let mut others = self.membership.others();
            let is_there = found.node == self.me && found.copy == self.views.position
                || others.any(|other| other.node == found.node && other.applied == found.copy);
            let is_settled = self.is_ordering() && found.node == self.me;
            is_there && !is_settled
        });
    }

    /// A person says that what the quorum disk has counts. This node's copy is set aside, and kept.
    pub fn take_log(&mut self, now: Now) {
        if let LocalCopy::Follower(copy) = &mut self.local_copy
            && self
                .contradiction
                .is_some_and(|found| found.node == self.me)
        {
            let aside = copy.leave(Unlike::LogHasLost);
            self.contradiction = None;
            self.reported_to = None;
            self.set_aside(now, aside);
            self.membership.looks_again(now.at);
        }
        self.settle(now);
    }
}
