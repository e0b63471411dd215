//! The changes that nodes request to the records. Each can arrive late or twice.

use super::{Disk, HeldDisk, Holder, NodeId, Reach, Record, is_release_due, records, sources_of};
use crate::ids::Position;
use crate::views::{Edit, Group, Node, Views, key, one_line};
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};

/// A change to the records.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum Update {
    /// The group's node is about to take disks.
    #[n(0)]
    Hold {
        /// The group.
        #[n(0)]
        group: String,
        /// Its assignment.
        #[n(1)]
        assignment: Position,
        /// Whether the run began before level 4.
        #[n(2)]
        is_legacy: bool,
        /// The disks.
        #[n(3)]
        disks: Vec<HeldDisk>,
    },
    /// Under this assignment, the disk with this WWID has left its group's device stack.
    #[n(1)]
    Retire(#[n(0)] String, #[n(1)] Position),
    /// The holders with these tokens have no more writes.
    #[n(2)]
    Leave(#[n(0)] BTreeSet<u64>),
    /// The disk with this WWID has no key of this or an earlier assignment.
    #[n(3)]
    Released(#[n(0)] String, #[n(1)] Position),
    /// A node's paths to the disks with these WWIDs have changed.
    #[n(4)]
    Reach(#[n(0)] Vec<String>, #[n(1)] NodeId, #[n(2)] Reach),
    /// This assignment of a group has a gap in its protection, or no longer has one.
    #[n(5)]
    Fault(#[n(0)] String, #[n(1)] Position, #[n(2)] Option<String>),
    /// This resource (second field) of a group has mounted its file system.
    #[n(6)]
    Mounted(#[n(0)] String, #[n(1)] String),
}

impl Update {
    pub(crate) fn apply(&self, views: &Views, edit: &mut Edit<'_>) -> Result<(), String> {
        let find = |wwid| Record::of(views, wwid).cloned().ok_or("unknown data disk");
        match self {
            Self::Hold {
                group,
                assignment,
                is_legacy,
                disks,
            } => {
                let (group, node) = running(views, group, *assignment)?;
                for held in disks {
                    let holder = Holder {
                        node: NodeId::of(node),
                        name: node.name.clone(),
                        assignment: *assignment,
                        token: held.token,
                        is_legacy: *is_legacy,
                    };
                    with_holder(views, group, held, holder)?.write(edit);
                }
            }
            Self::Retire(wwid, assignment) => {
                let mut record = find(wwid)?;
                running(views, &record.group, *assignment)?;
                record.sources.clear();
                record.write(edit);
            }
            Self::Leave(tokens) => {
                let leaves = |holder: &Holder| tokens.contains(&holder.token);
                let affected = records(views).filter(|one| one.holders.iter().any(leaves));
                for mut record in affected.cloned() {
                    record.holders.retain(|holder| !leaves(holder));
                    record.write(edit);
                }
            }
            Self::Released(wwid, assignment) => {
                let mut record = find(wwid)?;
                let is_free = record.taken_by.is_none() || is_release_due(views, &record);
                if !is_free || record.assignment != *assignment {
                    return Err(format!("{wwid} is in use again"));
                }
                (record.taken_by, record.former) = (None, BTreeMap::new());
                match record.user(views) {
                    Some(_) => record.write(edit),
                    None => edit.delete(record.key()),
                }
            }
            Self::Reach(wwids, node, reach) => {
                let node = node.find(views).ok_or("unknown node")?;
                for wwid in wwids {
                    let mut record = find(wwid)?;
                    record.lost.insert(node.number.0, *reach);
                    record.lost.retain(|_, reach| *reach != Reach::Present);
                    record.write(edit);
                }
            }
            Self::Mounted(group, resource) => {
                let known = views.groups.get(group);
                known
                    .and_then(|one| one.resources.get(resource))
                    .ok_or("unknown resource")?;
                super::mark_mounted(edit, group, resource);
            }
            Self::Fault(group, assignment, text) => {
                running(views, group, *assignment)?;
                let [fault, of] =
                    ["disk_fault", "disk_fault_in"].map(|last| key(&["groups", group, last]));
                if let Some(text) = text {
                    edit.set(fault, one_line(text));
                    edit.set(of, assignment.to_string());
                } else {
                    edit.delete(fault);
                    edit.delete(of);
                }
            }
        }
        Ok(())
    }
}

/// Checks that the cluster does not use `disk` for anything but `group`.
///
/// # Errors
/// Returns the reason, with the next step.
pub fn check_claim(views: &Views, group: &Group, disk: &Disk) -> Result<(), String> {
    let (cluster, name) = (&views.cluster, &disk.name);
    let places = cluster.disks.iter().flat_map(|set| set.all());
    let places = places.chain(&cluster.next_disk).map(|place| &place.wwid);
    let single = cluster.disk.iter().filter(|_| cluster.disks.is_none());
    if places.chain(single).any(|wwid| *wwid == disk.wwid) {
        return Err(format!("{name} is a quorum disk; choose another disk"));
    }
    let repeats_key = |record: &Record| {
        let (old, new) = (record.assignment, group.assignment.as_ref());
        record.group == group.name
            && record.taken_by.is_some()
            && new.is_some_and(|new| new.at != old && new.at.place == old.place)
    };
    if Record::of(views, &disk.wwid).is_some_and(repeats_key) {
        return Err(format!(
            "{name} already has this assignment's key, from before a recovery; stop and start {}",
            group.name
        ));
    }
    let is_others = |record: &&Record| {
        let is_running = record
            .holders
            .iter()
            .any(|one| record.is_current(views, one));
        // Before level 4, groups could take turns on one disk.
        let is_claimed = group.disks.is_strict && record.user(views).is_some();
        record.group != group.name && (is_running || is_claimed)
    };
    match Record::of(views, &disk.wwid).filter(is_others) {
        Some(Record { group, .. }) => Err(format!(
            "{name} belongs to the group {group}; a disk can belong to only one group"
        )),
        None => Ok(()),
    }
}

fn running<'a>(
    views: &'a Views,
    name: &str,
    at: Position,
) -> Result<(&'a Group, &'a Node), String> {
    let found = views.groups.get(name).and_then(|group| {
        let present = group.assignment.as_ref();
        let present = present.filter(|one| one.at == at && !one.released)?;
        Some((group, views.nodes.get(&present.node)?))
    });
    found.ok_or_else(|| format!("{name} has stopped or moved"))
}

fn with_holder(
    views: &Views,
    group: &Group,
    held: &HeldDisk,
    holder: Holder,
) -> Result<Record, String> {
    check_claim(views, group, &held.disk)?;
    let known = Record::of(views, &held.disk.wwid).cloned();
    let mut record = known.unwrap_or_else(|| Record {
        disk: held.disk.clone(),
        group: group.name.clone(),
        assignment: holder.assignment,
        former: BTreeMap::new(),
        sources: BTreeSet::new(),
        holders: Vec::new(),
        taken_by: None,
        lost: BTreeMap::new(),
        traits: None,
    });
    record.holders.retain(|one| one.token != holder.token);
    if record.holders.iter().any(|one| one.node == holder.node) {
        return Err(format!(
            "{} has not torn down its previous run",
            holder.name
        ));
    }
    if record.taken_by.is_some() && holder.assignment.place < record.assignment.place {
        // A recovered log counts from 1 again, so the key on the disk looks like a later one.
        record
            .former
            .insert(record.group.clone(), record.assignment);
    }
    // A resource that has yet to start in this run must still find the disk recorded.
    let resources = group.resources.values();
    let configured = BTreeSet::from_iter(resources.flat_map(|one| sources_of(views, group, one)));
    record.sources = &(&record.sources & &configured) | &held.sources;
    record.pass_to(&group.name);
    (record.disk, record.traits) = (held.disk.clone(), held.traits.clone());
    (record.assignment, record.taken_by) = (holder.assignment, Some(holder.node.clone()));
    record.holders.push(holder);
    Ok(record)
}
