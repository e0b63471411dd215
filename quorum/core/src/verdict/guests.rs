//! The conditions of guests, and the progress of their migrations.

use super::details::{Condition, GroupDetails};
use crate::foreign_guests::{missing_from, sighted_guests};
use crate::guest::Notice;
use crate::migration::{Stage, Step};
use crate::node::{Endpoint, Node};
use crate::placement::Facts;
use crate::views::{Group, Subset};

/// Returns the status suffix for a guest that is migrating or has failed to migrate. It follows
/// text such as "is online on a", where `a` is a node.
pub fn migration_status(node: &Node, group: &Group) -> Option<String> {
    let here = node.views().nodes.get(group.node()?)?;
    let Some(open) = &group.migration else {
        if let Some(to) = &group.target {
            return Some(format!(", and is queued for live migration to {to}"));
        }
        let (failure, why) = group.stayed.last().zip(group.stayed_why.as_ref())?;
        return here
            .is_withdrawn()
            .then(|| format!(", but its live migration to {} failed: {why}", failure.node));
    };
    let source = Endpoint::Source(group.name.clone());
    let progress = node.reports().get(&here.number).and_then(|state| {
        let steps = &state.endpoints.get(&source)?.remarks;
        steps.get(Step::Send.name()).map(ToString::to_string)
    });
    let how = match open.stage {
        Stage::Check => "both nodes are running pre-migration checks",
        Stage::Quiet => "its other resources are stopping",
        Stage::Copy => progress.as_deref().unwrap_or("the transfer is starting"),
        Stage::Cancel | Stage::Resume => "the migration is being aborted",
        Stage::Switched => return None,
    };
    Some(format!(", and is moving live to {}: {how}", open.to))
}

/// Returns the guest notices that make the cluster unhealthy, and the guests that no node reports.
pub(super) fn conditions(node: &Node, seen: &Facts) -> Vec<Condition> {
    let (views, mut found) = (node.views(), Vec::new());
    for group in views.groups_in(Subset::WithGuest) {
        for (notice, can_adopt) in [(Notice::Foreign, true), (Notice::Fault, false)] {
            for (node, why) in seen.notices(notice, &group.name) {
                let (node, why) = (node.to_owned(), why.to_owned());
                let details = if can_adopt {
                    GroupDetails::AdoptableGuest { node, why }
                } else {
                    GroupDetails::GuestFault { node, why }
                };
                found.push(details.about(&group.name));
            }
        }
    }
    for (group, nodes) in sighted_guests(views) {
        let missing =
            missing_from(group).map(|node| GroupDetails::GuestMissing { node: node.into() });
        let lost = nodes.into_iter().filter(|node| !seen.is_member(node));
        let lost = lost.map(|node| GroupDetails::GuestUnreported { node: node.into() });
        found.extend(
            missing
                .into_iter()
                .chain(lost)
                .map(|one| one.about(&group.name).unknown()),
        );
    }
    found
}
