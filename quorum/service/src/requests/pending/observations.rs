//! The observations from which the core decides whether a request is complete.

use super::{PendingRequests, Requester, goals};
use crate::base::Context;
use crate::base::changes::Goal;
use quorum_core::completion::Observations;
use quorum_core::ids::Position;
use quorum_core::node::has_applied_eviction;
use quorum_core::update::Reached;

/// The service as one request sees it.
pub(super) struct Observer<'a> {
    pub(super) cx: &'a Context,
    pub(super) others: &'a PendingRequests,
    pub(super) requester: &'a Requester,
    pub(super) goal: Option<&'a Goal>,
}

impl Observations for Observer<'_> {
    fn started_evicted(&self) -> bool {
        !self.cx.node.has_been_member() && self.cx.is_shut_out()
    }

    fn has_left(&self) -> bool {
        self.cx.node.has_left() || has_applied_eviction(&self.cx.node)
    }

    fn replica_has_reached(&self, position: Position) -> bool {
        self.cx.node.replica().reached(position) != Reached::NotYet
    }

    fn unmet_condition(&self) -> Option<String> {
        goals::unmet_condition(self.cx, self.goal?)
    }

    fn is_client_connected(&self) -> bool {
        matches!(self.requester, Requester::Client(ask) if ask.reply.is_wanted())
    }

    fn late_changes(&self) -> usize {
        self.others.late_commands().count()
    }
}
