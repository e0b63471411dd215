//! Typed views of the cluster's database, which give its keys their meaning.
//!
//! ```text
//!   nodes/b/paused = yes ──► Node { name: "b", paused: true, … }
//! ```
//!
//! Invariants:
//! * Each key has one [`Field`], which defines its valid values and who may set it. Readers and
//!   writers both follow that definition.
//! * *Desired* state is stored next to *actual* state: `groups/web/wanted` and `groups/web/node`.
//! * An invalid value is reported with its key, and does not prevent other objects from being read.
//! * A database caches its views. After a change, only the affected objects are read again.
//! * No view imports a module that decides. The records of rolls, power devices, data disks and the
//!   like are defined here, and the modules that decide about them give them their public paths.

mod absence;
mod alert;
mod cache;
mod cluster;
mod copies;
pub(crate) mod data_disks;
mod days;
mod dependencies;
mod disclosure;
mod disk_set;
pub(crate) mod episode_step;
mod exclusive;
pub(crate) mod fencing_wait;
mod fields;
pub(crate) mod foreign_guests;
mod group;
mod guest;
pub(crate) mod guest_parameters;
pub(crate) mod health_check;
pub(crate) mod hold;
mod index;
mod instances;
mod labels;
mod main_resources;
pub(crate) mod marks;
pub(crate) mod migration;
mod network;
mod node;
mod objects;
pub(crate) mod power;
mod priorities;
mod profile_change;
mod read;
mod recovery;
mod resource;
pub(crate) mod roll;
pub(crate) mod secrets;
mod strays;
mod subsets;
pub(crate) mod unfenced_storage;
pub(crate) mod watchdog;
mod write;

pub use absence::AbsenceMark;
pub use alert::{Alert, EVENTS, is_chosen};
pub(crate) use cache::ViewCache;
pub use cluster::{Cluster, DiskPlace, HandOver, ResourceType};
pub(crate) use cluster::{DISK_KEYS, DISK_SINCE_KEYS, NEXT_DISK_KEYS, is_disk_key};
pub use copies::{Copies, Quorum, Replication};
pub use days::Days;
pub(crate) use disclosure::is_private;
pub use disclosure::{Content, holds_password, is_password_name};
pub use disk_set::DiskSet;
pub use exclusive::{Duplicate, exclusive_directory};
pub use fields::{
    FILES_BYTES_MAX, Field, FieldWriter, Form, fields_of, form_of, is_resource_setting,
};
pub use group::{Assignment, Failback, Failure, Group};
pub use guest::{Size, memory_text};
pub(crate) use index::{AddressHolder, Index, Load, ReferenceTarget};
pub(crate) use instances::copied_values;
pub use instances::{
    CLONE_PARAMETER, InstanceUpdate, Instances, configured_name, instance_name, split_instance_name,
};
pub(crate) use labels::allows_node;
pub use labels::is_label;
pub use network::{Network, Prefix, Purpose};
pub use node::Node;
pub(crate) use objects::Object;
pub(crate) use priorities::{Occupancy, Totals};
pub(crate) use profile_change::ProfileChange;
pub use read::Broken;
pub use read::objects_read;
pub(crate) use recovery::{Measurement, Patience, TOLERANCE_MAX_S};
pub(crate) use resource::without_stray_suffix;
pub use resource::{OnFailure, Resource};
pub use strays::StrayRule;
pub use subsets::Subset;
pub(crate) use write::{Edit, one_line};

use crate::SharedMap;
use crate::database::{Database, Key, is_at_or_below};
use crate::ids::NodeNumber;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Maximum length in bytes of a node, group, resource, network or type name. Such a name fits in a
/// host name and in a systemd unit name.
pub const NAME_BYTES_MAX: usize = 63;
/// Maximum number of nodes in a cluster.
pub const NODES_MAX: usize = 64;
/// Maximum number of groups.
pub const GROUPS_MAX: usize = 8192;
/// Maximum number of resources per group, and of parameters per resource.
pub const RESOURCES_MAX: usize = 64;
/// Maximum number of networks.
pub const NETWORKS_MAX: usize = 16;

/// Typed views of all cluster objects in a database. Cloning is cheap.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Views {
    /// Cluster-wide settings and state.
    pub cluster: Cluster,
    /// The nodes, by name.
    pub nodes: SharedMap<String, Node>,
    /// The groups that can be assigned to a node, by name: ordinary groups and instances.
    pub groups: SharedMap<String, Group>,
    /// The groups that have instances, by name.
    pub parents: SharedMap<String, Group>,
    /// The networks, by name.
    pub networks: SharedMap<String, Network>,
    /// The user-defined resource types, by name.
    pub types: SharedMap<String, ResourceType>,
    /// The current or the last roll.
    pub roll: Option<roll::Roll>,
    /// The invalid values in the database. An object that has an invalid value is omitted from the
    /// other fields.
    pub broken: Vec<Broken>,
    /// The reverse index of references between objects.
    pub(crate) index: Index,
    /// The effective priorities of the groups.
    pub(crate) priorities: priorities::LazyPriorities,
    /// The records of the data disks.
    pub(crate) data_disks: data_disks::Records,
}

impl Views {
    /// Returns the views of `database`.
    #[must_use]
    pub fn of(database: &Database) -> Self {
        database.views().clone()
    }

    /// Returns whether a node with this number exists and has not been evicted.
    #[must_use]
    pub fn has_node(&self, number: NodeNumber) -> bool {
        let mut nodes = self.nodes.values();
        nodes.any(|node| node.number == number && !node.evicted)
    }

    /// Reads all objects, bypassing the cache.
    pub(crate) fn read(database: &Database) -> Self {
        let named = |above, object: fn(String) -> Object| {
            let names = database.names_below(above);
            names.map(move |name| object(name.to_owned()))
        };
        let nodes = named("nodes", Object::Node);
        let groups = named("groups", Object::Group);
        let networks = named("networks", Object::Network);
        let types = named("types", Object::Type);
        let objects = nodes.chain(groups).chain(networks).chain(types);
        let objects = objects.chain(named(data_disks::ROOT, Object::DataDisk));
        let objects = objects.chain([Object::Cluster, Object::Roll]).collect();
        Self::default().with_reloaded(&objects, database)
    }

    /// Returns a copy of these views with the `changed` objects reloaded from `database`.
    pub(crate) fn with_reloaded(&self, changed: &BTreeSet<Object>, database: &Database) -> Self {
        let mut views = self.clone();
        for object in changed {
            views.reload_object(object, database);
            if let Object::Group(name) = object {
                for instance in self.instances_of(name) {
                    views.reload_object(&Object::Group(instance.name.clone()), database);
                }
            }
        }
        for object in views.affected_by_labels(self, changed) {
            views.reload_object(&object, database);
        }
        let is_held = |views: &Self| views.cluster.held_until_ms.is_some();
        if is_held(self) != is_held(&views) {
            // The index does not depend on holds, and copying is much faster than reading.
            let is_held = database.get(Cluster::HOLD_KEY).is_some();
            let with_hold = |group: &Group| group.clone().with_hold(is_held);
            views.groups = views.groups.map_values(with_hold);
            views.parents = views.parents.map_values(with_hold);
        }
        views.priorities = self.priorities.for_groups(&views.groups);
        let kinds = ["cluster", "nodes", "groups", "networks", "types"];
        let kind = |broken: &Broken| kinds.iter().position(|kind| broken.key.starts_with(kind));
        let place = |broken: &Broken| (kind(broken), broken.key.clone());
        views.broken.sort_by_cached_key(place);
        views
    }

    fn reload_object(&mut self, object: &Object, database: &Database) {
        let Some(above) = object.key_prefix() else {
            return;
        };
        let (index, broken) = (&mut self.index, &mut self.broken);
        broken.retain(|broken| !is_at_or_below(&broken.key, &above));
        match object {
            Object::Cluster => {
                self.cluster = Cluster::of(database).unwrap_or_else(|why| {
                    broken.push(why);
                    Cluster::default()
                });
            }
            Object::Node(name) => {
                let read = ok_or_record(Node::of(database, name), broken);
                replace_object(&mut self.nodes, name, read, |node, is_present| {
                    index.update_node(node, is_present);
                });
            }
            Object::Group(name) => {
                let read = ok_or_record(Group::of(database, name), broken);
                let read = read.map(|group| group.with_resolved_labels(&self.nodes));
                let (home, other) = if read.as_ref().is_some_and(Group::is_parent) {
                    (&mut self.parents, &mut self.groups)
                } else {
                    (&mut self.groups, &mut self.parents)
                };
                let mut note = |group: &Group, is_present| index.update_group(group, is_present);
                if other.contains_key(name) {
                    replace_object(other, name, None, &mut note);
                }
                replace_object(home, name, read, note);
            }
            Object::Network(name) => {
                let read = ok_or_record(Network::of(database, name), broken);
                replace_object(&mut self.networks, name, read, |_, _| {});
            }
            Object::Type(name) => {
                let read = ok_or_record(ResourceType::of(database, name), broken);
                let read = read.map(|kind| ResourceType {
                    only: labels::resolve(&self.nodes, &kind.only),
                    ..kind
                });
                replace_object(&mut self.types, name, read, |_, _| {});
            }
            Object::Roll => self.roll = ok_or_record(roll::read(database), broken),
            Object::DataDisk(name) => broken.extend(self.data_disks.reload(database, name).err()),
            Object::Other => {}
        }
    }

    /// Looks up a node by number and key fingerprint. The number alone is not enough, because
    /// another machine may reuse a removed node's number.
    #[must_use]
    pub fn node_by_identity(&self, number: NodeNumber, fingerprint: &str) -> Option<&Node> {
        let own = self.nodes.values().find(|node| node.number == number)?;
        let known = own.fingerprint.as_deref();
        known
            .is_none_or(|known| known == fingerprint)
            .then_some(own)
    }

    /// Returns the network that contains `address`.
    #[must_use]
    pub fn network_of(&self, address: IpAddr) -> Option<&Network> {
        let mut networks = self.networks.values();
        networks.find(|network| network.prefix.has(address))
    }

    /// Returns whether `address` may carry cluster traffic. Always true for an address outside all
    /// configured networks.
    #[must_use]
    pub fn serves_cluster(&self, address: IpAddr) -> bool {
        let network = self.network_of(address);
        network.is_none_or(|network| network.purpose.serves_cluster())
    }
}

/// The result of reading an object: `None` if it does not exist.
type ReadResult<T> = Result<Option<T>, Broken>;

/// Returns the object, or records the error in `broken`.
fn ok_or_record<T>(read: ReadResult<T>, broken: &mut Vec<Broken>) -> Option<T> {
    read.unwrap_or_else(|why| {
        broken.push(why);
        None
    })
}

/// Inserts, replaces or removes an object. Calls `note` with `false` for the old object and with
/// `true` for the new one.
fn replace_object<T>(
    all: &mut SharedMap<String, T>,
    name: &str,
    object: Option<T>,
    mut note: impl FnMut(&T, bool),
) {
    if let Some(before) = all.get(name) {
        note(before, false);
    }
    if let Some(object) = object {
        note(&object, true);
        all.insert(name.to_owned(), object);
    } else {
        all.remove(name);
    }
}

/// Validates an object name. A valid name is safe in a key, a table, a path and a unit name.
///
/// # Errors
/// Returns the reason, phrased to follow "the name".
pub fn check_name(name: &str) -> Result<(), String> {
    if name.is_empty() {
        return Err("is empty".into());
    }
    if name.len() > NAME_BYTES_MAX {
        return Err(format!("is longer than {NAME_BYTES_MAX} bytes"));
    }
    let fits = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if let Some(odd) = name.chars().find(|c| !fits(*c)) {
        return Err(format!(
            "contains {odd:?}; only letters, digits, \"-\", \"_\" and \".\" are allowed"
        ));
    }
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) {
        return Err("does not begin with a letter or a digit".into());
    }
    Ok(())
}

/// Builds a key from its components.
///
/// # Panics
/// May panic if a name has not passed [`check_name`].
pub(crate) fn key(names: &[&str]) -> Key {
    Key::of(names).expect("validated names form a valid key")
}

#[cfg(test)]
mod tests;
