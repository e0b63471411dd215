//! The events `node-lost` and `node-left`.
//!
//! Missing heartbeats do not tell a failure from a restart of the service. The owner therefore
//! emits these events only when it removes the node's incarnation from the database, which it does
//! once the node's lease has ended.

use crate::base::Context;
use crate::base::event_text::new_event;
use quorum_core::database::{Effect, TransactionPayload};
use quorum_core::ids::Position;

/// Logs an event for each departure that this node has recorded after a position.
pub(crate) fn report_after(cx: &Context, after: Position) {
    for record in cx.node.replica().records_after(after).into_iter().flatten() {
        let transaction = record.transaction();
        if let TransactionPayload::Change(effects) = &transaction.what
            && transaction.owner == cx.me
        {
            for name in effects.iter().filter_map(departed_node) {
                report(cx, name);
            }
        }
    }
}

fn departed_node(effect: &Effect) -> Option<&str> {
    let Effect::Delete(key) = effect else {
        return None;
    };
    key.as_str().strip_prefix("nodes/")?.strip_suffix("/life")
}

fn report(cx: &Context, name: &str) {
    let views = cx.node.replica().database().views();
    let Some(node) = views.nodes.get(name).filter(|node| !node.evicted) else {
        return;
    };
    let (kind, what) = if node.leaving {
        ("node-left", "has left the cluster cleanly")
    } else if views.cluster.stopped {
        ("node-left", "went offline while the cluster is stopped")
    } else {
        (
            "node-lost",
            "is offline: it stopped responding, and its lease has expired",
        )
    };
    cx.journal
        .log_event(new_event(kind, &[name], format!("{name} {what}")));
}
