//! Describes the state of data disks for the operator.

use super::source::has_private_disks;
use super::{
    Reach, Update, is_legacy_run, is_release_due, is_unprotected, records, records_of,
    records_with_lost_paths, watches,
};
use crate::views::{Group, Node, Views};
use quorum_advice::Step;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the gap in the protection of the group's current assignment.
#[must_use]
pub fn fault(group: &Group) -> Option<&str> {
    let (of, text) = group.disks.fault.as_ref()?;
    (group.assignment.as_ref()?.at == *of).then_some(text)
}

/// A fault of data disks that makes the cluster degraded.
#[derive(Debug)]
#[expect(missing_docs, reason = "the fields are names and WWIDs")]
pub enum DiskProblem {
    /// A node has no path to disks that a group needs.
    NoPath {
        node: String,
        group: String,
        disks: Vec<String>,
    },
    /// No node reaches a disk.
    Gone { group: String, disk: String },
    /// The group's current assignment has a [`fault`].
    Unprotected { group: String, why: String },
    /// A deleted group keeps its reservations, because a node may have writes queued.
    Kept { group: String, node: String },
}

/// Returns what makes the cluster degraded.
pub fn problems(views: &Views, is_member: impl Fn(&str) -> bool) -> Vec<DiskProblem> {
    let mut lost: BTreeMap<_, Vec<String>> = BTreeMap::new();
    let mut gone = Vec::new();
    for record in records_with_lost_paths(views) {
        let is_needed = record.user(views).is_some_and(|group| group.wanted);
        let reaches = |node: &Node| {
            is_member(&node.name)
                && watches(views, record, node)
                && record.reach(node) == Reach::Present
        };
        let lacks = |node: &Node| is_member(&node.name) && record.reach(node) != Reach::Present;
        if is_needed && views.nodes.values().any(lacks) && !views.nodes.values().any(reaches) {
            let (group, disk) = (record.group.clone(), record.disk.wwid.clone());
            gone.push(DiskProblem::Gone { group, disk });
        }
        for (name, node) in &views.nodes {
            if is_needed && is_member(name) && record.reach(node) != Reach::Present {
                lost.entry((name, &record.group))
                    .or_default()
                    .push(record.disk.wwid.clone());
            }
        }
    }
    let lost = lost.into_iter().map(|((node, group), disks)| {
        let (node, group) = (node.clone(), group.clone());
        DiskProblem::NoPath { node, group, disks }
    });
    let groups = views.groups.values();
    let faults = groups.filter_map(|one| {
        let (why, group) = (fault(one)?.to_owned(), one.name.clone());
        Some(DiskProblem::Unprotected { group, why })
    });
    let names = records(views).map(|record| &record.group);
    let deleted = BTreeSet::from_iter(names.filter(|name| !views.groups.contains_key(*name)));
    let kept = deleted.into_iter().filter_map(|name| {
        let (node, group) = (earlier_holder(views, name)?, name.clone());
        Some(DiskProblem::Kept { group, node })
    });
    lost.chain(gone).chain(faults).chain(kept).collect()
}

/// Returns the remarks that follow the group's name, and do not make the cluster degraded.
pub fn warnings(views: &Views, group: &Group) -> impl Iterator<Item = String> + use<> {
    let gap = old_fencing(views, group).or_else(|| unprotected_volume(views, group));
    let kept = earlier_holder(views, &group.name)
        .map(|node| describe_kept_reservation(&group.name, &node))
        .or_else(|| detached_disk(views, group));
    gap.into_iter().chain(kept)
}

fn detached_disk(views: &Views, group: &Group) -> Option<String> {
    let record = records_of(views, &group.name).find(|one| is_release_due(views, one))?;
    (!group.wanted && has_private_disks(views, group)).then(|| {
        let wwid = &record.disk.wwid;
        format!(
            "leaves {wwid} reserved while no node is connected to it; a start and a stop free it"
        )
    })
}

fn unprotected_volume(views: &Views, group: &Group) -> Option<String> {
    let mut resources = group.resources.values();
    let volume = resources.find(|one| is_unprotected(views, group, one))?;
    Some(format!(
        "reserves no disk below {}: {}, or proof=lease to accept that",
        volume.name,
        Step::set_group(&group.name, "proof=power")
    ))
}

fn old_fencing(views: &Views, group: &Group) -> Option<String> {
    let name = &group.name;
    is_legacy_run(views, name).then(|| format!("reserves only the disks that it names, and a stop opens them to a lost node: {}, or move \
         it", Step::restart_group(name)))
}

fn earlier_holder(views: &Views, group: &str) -> Option<String> {
    records_of(views, group).find_map(|record| {
        let earlier = record
            .holders
            .iter()
            .find(|one| !record.is_current(views, one));
        Some(earlier?.name(views).to_owned())
    })
}

/// Returns the phrase that follows the name of a group whose disks stay reserved for `node`.
#[must_use]
pub fn describe_kept_reservation(group: &str, node: &str) -> String {
    format!(
        "keeps its disks reserved until {node} has cleaned up or rebooted, because {node} may \
         have writes queued. If it is off: {}",
        Step::release_group_confirmed(group, node)
    )
}

impl Update {
    /// Returns the sentence for the events.
    #[must_use]
    pub fn describe(&self, views: &Views) -> String {
        match self {
            Self::Hold { group, disks, .. } => match &disks[..] {
                [one] => format!("{group} uses the disk {}", one.disk.wwid),
                _ => format!("{group} uses {} disks", disks.len()),
            },
            Self::Retire(wwid, _) => format!("the disk {wwid} has left its group"),
            Self::Leave(tokens) => {
                let first = records(views).find_map(|record| {
                    let holder = record
                        .holders
                        .iter()
                        .find(|one| tokens.contains(&one.token))?;
                    Some((holder.name(views), record.group.as_str()))
                });
                let (node, group) = first.unwrap_or(("a node", "a group"));
                format!("{node} has no more writes for disks of {group}")
            }
            Self::Released(wwid, _) => format!("the disk {wwid} is free"),
            Self::Reach(wwids, node, reach) => {
                let disks = match &wwids[..] {
                    [one] => format!("the disk {one}"),
                    all => format!("{} data disks", all.len()),
                };
                let node = node.find(views).map_or("a node", |node| &node.name);
                match reach {
                    Reach::Present => format!("{node} no longer lacks {disks}"),
                    Reach::Lost => format!("{node} has no path to {disks}"),
                    Reach::Overdue => format!("{node} still has no path to {disks}"),
                }
            }
            Self::Mounted(group, resource) => {
                format!("{group}.{resource} has been mounted, and will not be formatted")
            }
            Self::Fault(group, _, Some(text)) => format!("{group}: {text}"),
            Self::Fault(group, _, None) => format!("the disks of {group} are in order again"),
        }
    }
}
