//! Distributes the nodes' runtime states. Members report to the owner, which forwards to all.
//!
//! A small cluster sends complete states after each change. Other clusters send deltas:
//!
//! ```text
//!   member                         owner
//!     ── OwnDelta ──────────────────►    after a change, and to each new owner or connection
//!     ◄───────────────── WantState ──    if the owner lacks the delta's base
//!     ── Own ───────────────────────►
//!
//!     ◄───────────────── AllDeltas ──    after changes; one message for all members
//!     ── WantStates ────────────────►    if a base is missing, and to each new owner or connection
//!     ◄─────────────────────── All ──    only the states that the member lacks
//! ```
//!
//! The owner keeps no record of what each member has. Messages are lost only together with their
//! connection, and the next connection starts by comparing versions. Every node handles both forms,
//! so nodes need not switch between them at the same moment.

use super::report::NodeReport;
use super::state_delta::{ReportDelta, StateVersion};
use super::{Message, Node, Now, Output};
use crate::Instant;
use crate::ids::NodeNumber;
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum number of nodes in a cluster that sends complete states, which need no round trip.
const SMALL_NODES_MAX: usize = 5;
/// Maximum number of groups in such a cluster.
const SMALL_GROUPS_MAX: usize = 63;
/// Minimum interval between two batches of deltas, per recipient. When all nodes report at once, as
/// in a failover, forwarding each report separately would take a quadratic number of messages.
const FORWARD_INTERVAL_PER_NODE: Duration = Duration::from_millis(2);

/// The content of a [`Message::Reports`], which a driver passes on unread.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
#[cbor(transparent)]
pub struct Reports(#[n(0)] pub(super) Box<Exchanged>);

#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub(super) enum Exchanged {
    /// To the owner: the sender's report.
    #[n(0)]
    Own(#[n(0)] NodeReport),
    /// To the owner: what has changed on the sender since its last report.
    #[n(1)]
    OwnDelta(#[n(0)] ReportDelta),
    /// From the owner: the reports of all nodes, or of those that the recipient asked about.
    #[n(2)]
    All(#[n(0)] BTreeMap<NodeNumber, NodeReport>),
    /// From the owner: what has changed on each node since the last such message.
    #[n(3)]
    AllDeltas(#[n(0)] BTreeMap<NodeNumber, ReportDelta>),
}

impl Reports {
    /// Returns the message in which a node sends its own report.
    #[must_use]
    pub fn own(report: NodeReport) -> Self {
        Self(Box::new(Exchanged::Own(report)))
    }

    /// Returns the nodes that this message from `sender` is about.
    #[must_use]
    pub fn nodes(&self, sender: NodeNumber) -> Vec<NodeNumber> {
        match &*self.0 {
            Exchanged::Own(_) | Exchanged::OwnDelta(_) => vec![sender],
            Exchanged::All(all) => all.keys().copied().collect(),
            Exchanged::AllDeltas(all) => all.keys().copied().collect(),
        }
    }
}

/// What this node has sent so far.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct StateExchange {
    uses_deltas: bool,
    /// This node's last report to an owner, and the base of its next one.
    reported: Option<NodeReport>,
    /// The states that this owner last forwarded, and the bases of its next deltas.
    forwarded: BTreeMap<NodeNumber, NodeReport>,
    /// Whether changes are waiting to be forwarded.
    is_pending: bool,
    /// The nodes that have sent a [`Message::EarlyReport`].
    unread: BTreeSet<NodeNumber>,
    /// The earliest time for the next batch of deltas.
    next_batch_at: Instant,
}

impl StateExchange {
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.is_pending.then_some(self.next_batch_at)
    }

    /// Starts a term on the assumption that the members know the same states as this node. Those
    /// that do not will ask, unless the cluster sends complete states. They may then have missed a
    /// change that this node has reported to a deposed owner.
    pub(super) fn begin_term(&mut self, states: &BTreeMap<NodeNumber, NodeReport>) {
        self.forwarded.clone_from(states);
        self.is_pending |= !self.uses_deltas;
    }
}

impl Node {
    /// Sends changed states from a member to the owner, or from the owner to all members.
    pub(super) fn publish_states(&mut self, now: Now) {
        self.choose_state_form();
        if self.states.changed && now.at >= self.published_at + self.full_pass_interval() {
            (self.states.changed, self.published_at) = (false, now.at);
            self.plan_at = Instant::ZERO;
            if self.term.is_some() {
                self.exchange.is_pending = true;
            } else if let Some((owner, _)) = self.reported_to
                && (!self.exchange.uses_deltas || self.has_unreported_state())
            {
                self.report_state(owner);
            }
        }
        if self.exchange.next_deadline().is_some_and(|at| now.at >= at) {
            self.exchange.is_pending = false;
            if self.term.is_some() {
                self.forward_states(now);
            }
        }
    }

    /// Switches between complete states and deltas when the cluster's size changes.
    fn choose_state_form(&mut self) {
        let views = self.views();
        let is_small =
            views.nodes.len() <= SMALL_NODES_MAX && views.groups.len() <= SMALL_GROUPS_MAX;
        let uses_deltas = !is_small;
        if self.exchange.uses_deltas != uses_deltas {
            self.exchange.uses_deltas = uses_deltas;
            self.states.changed = true;
            if let Some(owner) = self.state_source() {
                self.resync_states(owner);
            }
        }
    }

    /// Returns the owner whose forwarded states this node accepts. A deposed owner could replace a
    /// node's state with that of an earlier incarnation, and no delta would correct that.
    pub(crate) fn state_source(&self) -> Option<NodeNumber> {
        let (owner, _) = self.reported_to?;
        (owner != self.me && self.term.is_none()).then_some(owner)
    }

    fn has_unreported_state(&self) -> bool {
        let reported = self.exchange.reported.as_ref().map(StateVersion::of);
        reported != self.states.all.get(&self.me).map(StateVersion::of)
    }

    /// Catches up in both directions with a new owner, or after messages may have been lost.
    pub(super) fn resync_states(&mut self, owner: NodeNumber) {
        self.report_state(owner);
        if self.exchange.uses_deltas {
            self.request_states(owner);
        }
    }

    fn report_state(&mut self, owner: NodeNumber) {
        let Some(state) = self.states.all.get(&self.me) else {
            return;
        };
        let base = self.exchange.reported.replace(state.clone());
        let message = if self.exchange.uses_deltas {
            Exchanged::OwnDelta(ReportDelta::between(base.as_ref(), state))
        } else {
            Exchanged::Own(state.clone())
        };
        self.send_reports(vec![owner], message);
    }

    fn request_states(&mut self, owner: NodeNumber) {
        let known = self.states.all.iter();
        let known = known.map(|(node, state)| (*node, StateVersion::of(state)));
        let message = Message::WantStates(known.collect());
        self.push(Output::Message(vec![owner], message));
    }

    fn forward_states(&mut self, now: Now) {
        let to: Vec<NodeNumber> = self.links.iter().copied().collect();
        let message = if self.exchange.uses_deltas {
            let deltas = self.take_deltas();
            if deltas.is_empty() {
                return;
            }
            let recipients = u32::try_from(to.len()).unwrap_or(u32::MAX);
            self.exchange.next_batch_at = now.at + FORWARD_INTERVAL_PER_NODE * recipients;
            Exchanged::AllDeltas(deltas)
        } else {
            self.exchange.forwarded.clone_from(&self.states.all);
            Exchanged::All(self.states.all.clone())
        };
        if !to.is_empty() {
            self.send_reports(to, message);
        }
    }

    /// Returns the changes since the last batch, and marks them as forwarded.
    fn take_deltas(&mut self) -> BTreeMap<NodeNumber, ReportDelta> {
        let mut deltas = BTreeMap::new();
        for (node, state) in &self.states.all {
            let base = self.exchange.forwarded.get(node);
            if base.map(StateVersion::of) != Some(StateVersion::of(state)) {
                deltas.insert(*node, ReportDelta::between(base, state));
                self.exchange.forwarded.insert(*node, state.clone());
            }
        }
        deltas
    }

    fn send_reports(&mut self, to: Vec<NodeNumber>, reports: Exchanged) {
        let message = Message::Reports(Reports(Box::new(reports)));
        self.push(Output::Message(to, message));
    }

    pub(super) fn on_reports(&mut self, now: Now, from: NodeNumber, reports: Exchanged) {
        match reports {
            Exchanged::Own(state) => self.states.update(now.at, from, state),
            Exchanged::OwnDelta(delta) => self.on_state_delta(now, from, delta),
            Exchanged::All(states) => self.on_states(now, from, states),
            Exchanged::AllDeltas(deltas) => self.on_state_deltas(now, from, deltas),
        }
    }

    pub(super) fn on_early_report(&mut self, from: NodeNumber) {
        self.exchange.unread.insert(from);
    }

    /// Asks again for a report that was skipped. Called for each datagram, and not at once, because
    /// the reply has the same encoding for as long as the sender's replica is behind.
    pub(super) fn request_unread_report(&mut self, from: NodeNumber) {
        if self.exchange.unread.remove(&from) {
            self.push(Output::Message(vec![from], Message::WantState));
        }
    }

    fn on_state_delta(&mut self, now: Now, from: NodeNumber, delta: ReportDelta) {
        match delta.apply_to(self.states.all.get(&from)) {
            Some(state) => self.states.update(now.at, from, state),
            None => self.push(Output::Message(vec![from], Message::WantState)),
        }
    }

    pub(super) fn on_want_state(&mut self, from: NodeNumber) {
        if let Some(state) = self.exchange.reported.clone() {
            self.send_reports(vec![from], Exchanged::Own(state));
        }
    }

    fn on_state_deltas(
        &mut self,
        now: Now,
        from: NodeNumber,
        mut deltas: BTreeMap<NodeNumber, ReportDelta>,
    ) {
        if self.state_source() != Some(from) {
            return;
        }
        deltas.remove(&self.me);
        let mut lacks_base = false;
        for (node, delta) in deltas {
            match delta.apply_to(self.states.all.get(&node)) {
                Some(state) => self.states.update(now.at, node, state),
                None => lacks_base = true,
            }
        }
        if lacks_base {
            self.request_states(from);
        }
    }

    /// Replies with the states that a member lacks. Even an empty reply matters, because a new
    /// member starts no guest before it has one.
    pub(super) fn on_want_states(
        &mut self,
        from: NodeNumber,
        known: &BTreeMap<NodeNumber, StateVersion>,
    ) {
        // The next term has a new epoch, in which the member asks again.
        if self.term.is_none() {
            return;
        }
        let forwarded = self.exchange.forwarded.iter();
        let missing = forwarded
            .filter(|(node, state)| !known.get(node).is_some_and(|known| known.covers(state)))
            .map(|(node, state)| (*node, state.clone()))
            .collect();
        self.send_reports(vec![from], Exchanged::All(missing));
    }

    fn on_states(
        &mut self,
        now: Now,
        from: NodeNumber,
        mut states: BTreeMap<NodeNumber, NodeReport>,
    ) {
        if self.exchange.uses_deltas && self.state_source() != Some(from) {
            return;
        }
        states.remove(&self.me);
        self.states.has_others = true;
        for (node, state) in states {
            self.states.update(now.at, node, state);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_owner_forwards_complete_states_unasked() {
        for uses_deltas in [false, true] {
            let mut exchange = StateExchange {
                uses_deltas,
                ..StateExchange::default()
            };
            exchange.begin_term(&BTreeMap::new());
            assert_eq!(exchange.next_deadline().is_some(), !uses_deltas);
        }
    }
}
