//! The journal's events about power fencing.

use crate::base::Context;
use crate::base::event_text::new_event;
use quorum_core::database::{Effect, Transaction, TransactionPayload};
use quorum_core::power::{AUTHOR, PowerEvent};

pub(super) fn report(cx: &Context, event: &PowerEvent) {
    let (kind, node) = match event {
        PowerEvent::AgentFailed { node, .. } | PowerEvent::Withheld { node, .. } => {
            ("fencing-failed", node)
        }
        PowerEvent::CheckFailed { node, .. } => ("power-device-failed", node),
        PowerEvent::CheckRecovered { node, .. } => ("power-device-restored", node),
    };
    cx.journal
        .log_event(new_event(kind, &[node], event.to_string()));
}

/// Logs `node-powered-off` if this node, as the owner, has recorded that a device reported "off".
pub(crate) fn report_power_off(cx: &Context, transaction: &Transaction) {
    if let TransactionPayload::Change(effects) = &transaction.what
        && transaction.owner == cx.me
        && transaction.who == AUTHOR
    {
        for node in effects.iter().filter_map(confirmed_node) {
            let text = format!("{node} is fenced: its power is off");
            cx.journal
                .log_event(new_event("node-powered-off", &[node], text));
        }
    }
}

fn confirmed_node(effect: &Effect) -> Option<&str> {
    let Effect::Set(key, _) = effect else {
        return None;
    };
    key.as_str()
        .strip_prefix("nodes/")?
        .strip_suffix("/off_confirmed")
}
