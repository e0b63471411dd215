//! Which fencing methods a node can provide. Placement knows nothing else about devices.

use crate::views::{Node, Views};
use std::time::Duration;

/// Returns how long a failover from `node` waits for its watchdog, or `None` if the node has no
/// usable one.
#[must_use]
pub(crate) fn watchdog_wait(node: &Node) -> Option<Duration> {
    node.watchdog.as_ref()?.wait().ok()
}

/// Returns whether `node` has power devices whose reports are trusted.
#[must_use]
pub fn can_power_off(_views: &Views, node: &Node) -> bool {
    node.power.can_fence()
}

/// Returns whether `node` was proven to be off, and cannot have received a lease since.
pub(crate) fn is_proven_off(_views: &Views, node: &Node) -> bool {
    node.power.is_confirmed_off()
}
