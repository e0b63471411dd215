//! Checks that nodes rebuild each other's runtime states correctly from deltas, and from the
//! messages of older protocol levels.

use crate::cluster::World;
use crate::cluster::transitions::NodeRole;
use quorum_core::ids::NodeNumber;
use quorum_core::node::{Message, NodeReport};

/// Returns the nodes whose states `message` updates.
pub(crate) fn updated_by(message: &Message, sender: u8) -> Vec<u8> {
    match message {
        Message::Reports(reports) => {
            let nodes = reports.nodes(NodeNumber(sender));
            nodes.iter().map(|node| node.0).collect()
        }
        _ => Vec::new(),
    }
}

fn state_on(world: &World, holder: u8, subject: u8) -> Option<&NodeReport> {
    let node = world.hosts.get(&holder)?.node.as_ref()?;
    node.reports().get(&NodeNumber(subject))
}

/// Checks that `holder` has the same state as `subject`, if it has the same version.
pub(super) fn check_same_content(world: &World, holder: u8, subject: u8) -> Option<String> {
    let (held, actual) = state_on(world, holder, subject).zip(state_on(world, subject, subject))?;
    ((held.incarnation, held.number) == (actual.incarnation, actual.number) && held != actual)
        .then(|| format!("{holder} has a wrong state of {subject}: {held:?}, not {actual:?}"))
}

/// Checks that every member of a large cluster has the current state of every other member.
pub(super) fn check_converged(world: &World) -> Option<String> {
    if !world.is_large() {
        return None;
    }
    let mut members = world.host_numbers();
    members.retain(|number| {
        let role = world.hosts[number].standing;
        matches!(role, NodeRole::Member | NodeRole::Owner) && world.is_cluster_node(*number)
    });
    members.iter().find_map(|subject| {
        let actual = state_on(world, *subject, *subject);
        let differs = |holder: &&u8| state_on(world, **holder, *subject) != actual;
        let holder = members.iter().find(differs)?;
        Some(format!(
            "{holder} lacks the state of {subject} after everything was healed"
        ))
    })
}
