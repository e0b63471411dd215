//! Read-only snapshots of a node.
//!
//! The thread that drives a node decides lease expiry and disk ownership, so queries must not delay
//! it. Taking a snapshot is cheap regardless of the number of groups, and its contents are
//! formatted on another thread.

use super::asks::Asks;
use super::local_copy::LocalCopy;
use super::memory::Memory;
use super::{Node, Runner};
use crate::Instant;
use crate::update::Copy;
use std::collections::VecDeque;
use std::ops::Deref;

/// A read-only snapshot of a [`Node`].
#[derive(Clone, Debug)]
pub struct Picture(Node);

impl Deref for Picture {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.0
    }
}

impl Node {
    /// Takes a snapshot of this node.
    #[must_use]
    pub fn picture(&self) -> Picture {
        let nothing = Runner::new(Instant::ZERO, self.times.frozen_at_most);
        Picture(Self {
            local_copy: LocalCopy::Follower(Copy::new(self.local_copy.copy().database().picture())),
            runner: nothing,
            asks: Asks::default(),
            memory: Memory::default(),
            outputs: VecDeque::new(),
            fingerprint: self.fingerprint.clone(),
            networks: self.networks.clone(),
            membership: self.membership.clone(),
            views: self.views.clone(),
            states: self.states.clone(),
            links: self.links.clone(),
            levels: self.levels.clone(),
            unanswered: self.unanswered.clone(),
            backlogs: self.backlogs.clone(),
            unsettled: self.unsettled.clone(),
            ..*self
        })
    }
}
