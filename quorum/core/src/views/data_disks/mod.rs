//! What the database stores about each data disk.

mod source;
mod traits;

pub(crate) use source::{GroupDisks, fence_list};
pub use source::{Source, activates_volumes};
pub use traits::Traits;

use super::{Broken, Edit, Node, Views, key};
use crate::database::{Database, Key, Value};
use crate::ids::Position;
use crate::{SharedMap, wire};
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};

/// The parent key of all records. They are outside `groups`, so that they outlive their group.
pub(crate) const ROOT: &str = "data_disks";

/// A disk that can be reserved.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Disk {
    /// The world-wide name.
    #[n(0)]
    pub wwid: String,
    /// A name under which one node has opened the disk.
    #[n(1)]
    pub name: String,
    /// Whether the kernel lists the disk with its WWID. If not, `name` is valid on every node.
    #[n(2)]
    pub is_in_sysfs: bool,
}

/// A machine. Names can change, and numbers are reused.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct NodeId(#[n(0)] u8, #[n(1)] Option<String>);

impl NodeId {
    /// Returns the identity of `node`.
    #[must_use]
    pub fn of(node: &Node) -> Self {
        Self(node.number.0, node.fingerprint.clone())
    }

    pub(crate) fn is(&self, node: &Node) -> bool {
        self.0 == node.number.0 && self.1 == node.fingerprint
    }

    pub(crate) fn find<'a>(&self, views: &'a Views) -> Option<&'a Node> {
        views.nodes.values().find(|node| self.is(node))
    }
}

/// A node that may have writes for a disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Holder {
    /// The machine.
    #[n(0)]
    pub node: NodeId,
    /// The node's name when it took the disk.
    #[n(1)]
    pub(crate) name: String,
    /// The assignment under which it took the disk.
    #[n(2)]
    pub assignment: Position,
    /// A random number. An assignment can outlast a reboot, so it does not identify a run.
    #[n(3)]
    pub token: u64,
    /// Whether the group started before level 4, so that its resources reserve their own disks.
    #[n(4)]
    pub(crate) is_legacy: bool,
}

impl Holder {
    pub(crate) fn name<'a>(&'a self, views: &'a Views) -> &'a str {
        self.node.find(views).map_or(&self.name, |node| &node.name)
    }
}

/// Whether a node has a path to a disk.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum Reach {
    /// At least one path works.
    #[n(0)]
    Present,
    /// No path works.
    #[n(1)]
    Lost,
    /// No path has worked for the group's `lost_disk_s`.
    #[n(2)]
    Overdue,
}

/// The state of one data disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Record {
    /// The disk.
    #[n(0)]
    pub disk: Disk,
    /// The group that took the disk last. It may have been deleted.
    #[n(1)]
    pub group: String,
    /// That group's last assignment that took the disk.
    #[n(2)]
    pub assignment: Position,
    /// Other group names whose keys may be on the disk, each with its last assignment. The group's
    /// own name stands for its key from before a recovery of the log.
    #[n(3)]
    pub former: BTreeMap<String, Position>,
    /// The settings that lead to the disk. Empty once the disk has left the device stack.
    #[n(4)]
    pub sources: BTreeSet<Source>,
    /// The nodes that may have writes for the disk.
    #[n(5)]
    pub holders: Vec<Holder>,
    /// The node that took the disk last, or `None` if the disk has been released since.
    #[n(6)]
    pub taken_by: Option<NodeId>,
    /// The nodes without a path, by number.
    #[n(7)]
    pub(crate) lost: BTreeMap<u8, Reach>,
    /// How the group's node sees the disk.
    #[n(8)]
    pub traits: Option<Traits>,
}

impl Record {
    /// Looks up the record of a disk.
    #[must_use]
    pub fn of<'a>(views: &'a Views, wwid: &str) -> Option<&'a Self> {
        views.data_disks.all.get(&key_name(wwid))
    }

    /// Returns what `node` has last reported about its paths.
    #[must_use]
    pub fn reach(&self, node: &Node) -> Reach {
        *self.lost.get(&node.number.0).unwrap_or(&Reach::Present)
    }

    /// Returns whether the group is still assigned as it was when `holder` took the disk.
    pub(crate) fn is_current(&self, views: &Views, holder: &Holder) -> bool {
        let group = views.groups.get(&self.group);
        let assignment = group.and_then(|group| group.assignment.as_ref());
        assignment.is_some_and(|one| one.at == holder.assignment)
    }

    /// Gives the disk to another group name, which may then preempt the keys of the present one.
    pub(crate) fn pass_to(&mut self, group: &str) {
        let before = std::mem::replace(&mut self.group, group.to_owned());
        if before != group && self.taken_by.is_some() {
            self.former.insert(before, self.assignment);
        }
    }

    pub(crate) fn selectors(&self, source: &Source) -> Option<&BTreeSet<String>> {
        self.traits.as_ref()?.selectors.get(source)
    }

    pub(crate) fn key(&self) -> Key {
        key(&[ROOT, &key_name(&self.disk.wwid)])
    }

    pub(crate) fn write(&self, edit: &mut Edit<'_>) {
        edit.set(self.key(), Value::Bytes(wire::to_bytes(self)));
    }
}

/// Returns the last component of a record's key. A T10 name can be long and have any character.
fn key_name(wwid: &str) -> String {
    let plain = |c: &char| c.is_ascii_alphanumeric() || *c == '.';
    let readable: String = wwid.chars().filter(plain).take(256).collect();
    format!("{readable}-{:08x}", crc32fast::hash(wwid.as_bytes()))
}

/// All records, by the last component of their keys.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Records {
    all: SharedMap<String, Record>,
    by_group: SharedMap<String, BTreeSet<String>>,
    with_lost_paths: SharedMap<String, ()>,
}

impl Records {
    pub(crate) fn reload(&mut self, database: &Database, name: &str) -> Result<(), Broken> {
        if let Some(old) = self.all.remove(name) {
            self.edit_index(&old.group, |names| names.remove(name));
            self.with_lost_paths.remove(name);
        }
        let key = format!("{ROOT}/{name}");
        let record: Option<Record> = match database.get(&key) {
            None => return Ok(()),
            Some(Value::Bytes(bytes)) => minicbor::decode(bytes).ok(),
            Some(_) => None,
        };
        let why = "is not the record of a data disk".to_owned();
        let record = record.ok_or(Broken { key, why })?;
        self.edit_index(&record.group, |names| names.insert(name.to_owned()));
        if !record.lost.is_empty() && !record.sources.is_empty() {
            self.with_lost_paths.insert(name.to_owned(), ());
        }
        self.all.insert(name.to_owned(), record);
        Ok(())
    }

    fn edit_index(&mut self, group: &str, edit: impl FnOnce(&mut BTreeSet<String>) -> bool) {
        let mut names = self.by_group.get(group).cloned().unwrap_or_default();
        edit(&mut names);
        if names.is_empty() {
            self.by_group.remove(group);
        } else {
            self.by_group.insert(group.to_owned(), names);
        }
    }
}

/// Returns the records of all data disks.
pub fn records(views: &Views) -> impl Iterator<Item = &Record> {
    views.data_disks.all.values()
}

/// Returns the records of the disks that `group` took last.
pub fn records_of<'a>(views: &'a Views, group: &str) -> impl Iterator<Item = &'a Record> + use<'a> {
    let names = views.data_disks.by_group.get(group).into_iter().flatten();
    names.filter_map(|name| views.data_disks.all.get(name))
}

/// Returns the groups whose records differ in anything that a standby compares.
#[must_use]
pub fn groups_with_changed_records(before: &Views, after: &Views) -> BTreeSet<String> {
    let (before, after) = (&before.data_disks.all, &after.data_disks.all);
    let mut groups = BTreeSet::new();
    for name in after.changed_since(before) {
        let both = [before.get(name), after.get(name)];
        let [old, new] =
            both.map(|one| one.map(|one| (&one.group, &one.sources, &one.traits, &one.lost)));
        if old != new {
            groups.extend(both.into_iter().flatten().map(|one| one.group.clone()));
        }
    }
    groups
}

/// Returns the records of the disks that are in a device stack, and that some node cannot reach.
pub(crate) fn records_with_lost_paths(views: &Views) -> impl Iterator<Item = &Record> {
    let names = views.data_disks.with_lost_paths.keys();
    names.filter_map(|name| views.data_disks.all.get(name))
}
