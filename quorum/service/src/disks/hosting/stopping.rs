//! Moves the quorum vote to another node's disk before the node that hosts the only voting disk
//! pauses, leaves or is evicted.
//!
//! The request to stop the node waits until the vote has moved. The requester may switch the
//! machine off as soon as it gets the reply. Also, a node that has left no longer receives log
//! updates.

use crate::base::Context;
use crate::base::changes::Goal;
use crate::base::client::{Ask, is_validation_only};
use crate::disks::hosting::Hosting;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::change::Verb;
use std::time::Duration;

/// Timeout for moving the vote to another node's disk. When it expires, the node stops anyway, with
/// a warning. A shutdown waits ten seconds for progress.
const MOVE_TIMEOUT: Duration = Duration::from_secs(8);

/// A request that is deferred until the vote has moved to another node's disk.
pub(super) struct PendingStop {
    node: String,
    ask: Ask,
    verb: Verb,
    goal: Option<Goal>,
    pub(super) until: Instant,
}

/// Returns the node that may be switched off after this change.
pub(crate) fn stopped_node(verb: &Verb) -> Option<String> {
    let (Verb::PauseNode { node, .. }
    | Verb::PauseDisplacing { node }
    | Verb::LeaveNode { node }
    | Verb::EvictNode { node, .. }) = verb
    else {
        return None;
    };
    Some(node.clone())
}

impl Hosting {
    /// Submits a change that stops `node`, once that node no longer hosts the only voting disk.
    pub(crate) fn prepare_node_stop(
        &mut self,
        cx: &mut Context,
        node: &str,
        ask: Ask,
        verb: Verb,
        goal: Option<Goal>,
    ) {
        if self.sole_voter(cx).is_none_or(|disk| disk.host != *node) {
            let warning = self.votes(cx).quorum_loss_without(node).map(|lack| {
                format!("switching {node} off now would stop every group: there is {lack}")
            });
            return cx
                .changes
                .submit(ask, verb, goal, warning.into_iter().collect());
        }
        if is_validation_only(&ask) || matches!(verb, Verb::EvictNode { yes: false, .. }) {
            return cx.changes.submit(ask, verb, goal, Vec::new());
        }
        // Moving the vote first would change the log position that `--if` expects. If the request
        // has `--if`, the owner therefore moves the vote after the change.
        let terms = ask.body::<Option<quorum_api::requests::Terms>>();
        let is_conditional = terms.is_ok_and(|terms| terms.is_some_and(|it| it.only_at.is_some()));
        let timeout = if is_conditional {
            Duration::ZERO
        } else {
            MOVE_TIMEOUT
        };
        self.stops.push(PendingStop {
            node: node.to_owned(),
            ask,
            verb,
            goal,
            until: now() + timeout,
        });
        self.poll_pending_stops(cx);
    }

    pub(super) fn poll_pending_stops(&mut self, cx: &mut Context) {
        // A client that has given up may already have requested the opposite.
        self.stops.retain(|stop| stop.ask.reply.is_wanted());
        for stop in std::mem::take(&mut self.stops) {
            let hosts = self.hosts(cx);
            let decides = hosts.sole_voter().filter(|disk| disk.host == stop.node);
            let away = decides.and_then(|disk| {
                let wwid = disk.place(self.cluster).wwid;
                let wanted = self.wanted_layout(cx, &hosts, Some(&stop.node))?;
                (wanted.disks.len() > 1 || wanted.disks[0].wwid != wwid).then_some(wanted)
            });
            let may_move = away.is_some() || hosts.choice.is_changing() || !self.has_probed(&hosts);
            if may_move && now() < stop.until {
                if let Some(layout) = away {
                    self.request_layout(cx, &hosts, layout);
                }
                self.stops.push(stop);
                continue;
            }
            let has_others = hosts.all.iter().filter(|one| one.node.is_some()).count() > 1;
            let warning = decides.filter(|_| has_others).map(|disk| {
                let node = &disk.host;
                format!(
                    "the quorum disk of {node} still has the only vote, so no other node can run \
                     groups while {node} is off"
                )
            });
            cx.changes.submit(
                stop.ask,
                stop.verb,
                stop.goal,
                warning.into_iter().collect(),
            );
        }
    }
}
