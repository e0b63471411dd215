//! Log entries which record that a node has joined, was lost, has left, or is removed.

use super::Order;
use super::board::{Board, OrderBuilder};
use super::candidates::QUARANTINE_DURATION;
use crate::views::Node;
use std::time::Duration;

/// How long the loss of a node stays on record. Older losses cannot count towards a quarantine.
const LOSSES_PERIOD: Duration = QUARANTINE_DURATION.saturating_add(Duration::from_hours(1));

/// How long a returning node may take to get its first lease before it is recorded as lost again.
/// This delays only the record and its alert, never a failover.
const FIRST_LEASE_TIMEOUT: Duration = Duration::from_secs(10);

impl Board<'_> {
    /// Returns the decision that is due for this node, if any.
    pub(super) fn order_for_node(&self, node: &Node) -> Option<Order> {
        let name = &node.name;
        let seen = self.seen.nodes.get(name)?;
        let mut draft = OrderBuilder::for_prefix(self, format!("nodes/{name}"), "membership");
        if node.evicted {
            let has_groups = self.views.index.group_count_on(name) > 0;
            // The machine must not rejoin while an `off` may still be on its way to it.
            let is_fenced = node.power.request.is_some_and(|request| !request.by_hand);
            if has_groups || is_fenced || !self.seen.is_certainly_stopped(name) {
                return None;
            }
            draft.clear_all();
            return draft.build_order(format!("{name} was evicted and its last lease has expired"));
        }
        match (seen.incarnation, node.incarnation) {
            (Some(observed), known) if known != Some(observed) => {
                draft.set("life", format!("{:016x}", observed.0));
                draft.set("joined", self.database.position().to_string());
                draft.clear(&["leaving"]);
                if known.is_some() {
                    return draft.build_order(format!("the service on {name} has restarted"));
                }
                draft.build_order(format!("{name} has joined"))
            }
            (None, Some(_)) if self.seen.is_certainly_stopped(name) && !self.seen.cold => {
                draft.clear(&["life"]);
                if node.leaving {
                    return draft.build_order(format!("{name} has left"));
                }
                let is_returning =
                    seen.has_returned_without_lease() && seen.up_for < FIRST_LEASE_TIMEOUT;
                if is_returning || self.tolerates_silence(node) {
                    return None;
                }
                // Losing a node does not count towards its quarantine during a cluster-wide
                // maintenance hold, such as for work on a switch, if an operator fences it, or
                // during its turn in a roll.
                let is_planned = node.power.demand.is_some() || node.is_rolling();
                if self.views.cluster.held_until_ms.is_none() && !is_planned {
                    draft.set(
                        "losses",
                        self.append_current_timestamp(&node.losses, LOSSES_PERIOD),
                    );
                }
                draft.build_order(format!("{name} was lost"))
            }
            _ => None,
        }
    }
}
