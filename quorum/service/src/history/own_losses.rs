//! Notes what happens to this node while it has no lease, to explain its loss when it is back.

use crate::base::Context;
use quorum_core::Instant;
use quorum_core::history::{Downtime, LossCause};
use quorum_core::ids::NodeNumber;
use quorum_core::node::Node;

pub(super) struct OwnLosses {
    /// The time of the last loss that needs no explanation, as the node's record has it.
    known_ms: Option<u64>,
    /// The best explanation since the node last had a lease, or `None` while it has one.
    noticed: Option<LossCause>,
    observed_at: Option<Instant>,
    /// The time and the cause of a loss that has yet to be recorded.
    pub(super) unrecorded: Option<(u64, LossCause)>,
}

fn last_loss_ms(node: &Node, me: NodeNumber) -> Option<u64> {
    let own = node.views().nodes.get(node.name_of(me)?)?;
    own.losses.last().copied()
}

impl OwnLosses {
    /// Begins with a service that has just started. `downtime` is `None` if it is unknown.
    pub(super) fn new(node: &Node, me: NodeNumber, downtime: Option<Downtime>) -> Self {
        let noticed = if matches!(downtime, Some(Downtime::Reboot)) {
            LossCause::Rebooted
        } else {
            LossCause::Restarted
        };
        Self {
            known_ms: last_loss_ms(node, me),
            noticed: Some(noticed),
            observed_at: None,
            unrecorded: None,
        }
    }

    /// Observes the node, at least once for each heartbeat. Returns whether a loss is explained.
    pub(super) fn observe(&mut self, cx: &Context, at: Instant) -> bool {
        let before = self.observed_at.replace(at).unwrap_or(at);
        if at.saturating_since(before) >= cx.times.lease / 2 {
            self.noticed = self.noticed.max(Some(LossCause::Stalled));
        }
        // A node acts only once its replica has every entry that preceded its lease.
        if !cx.node.lease().acts(at) {
            let cause = if cx.node.is_isolated() {
                LossCause::NoLink
            } else {
                LossCause::CutOff
            };
            self.noticed = self.noticed.max(Some(cause));
            return false;
        }
        let Some(cause) = self.noticed.take() else {
            return false;
        };
        let last_ms = last_loss_ms(&cx.node, cx.me);
        let is_new = std::mem::replace(&mut self.known_ms, last_ms) != last_ms;
        let loss = last_ms.filter(|_| is_new).map(|at_ms| (at_ms, cause));
        self.unrecorded = loss.or(self.unrecorded);
        loss.is_some()
    }
}
