//! Groups that run on several nodes at once.
//!
//! ```text
//!   groups/dns/...      the parent: settings and resources; never assigned
//!   groups/dns@1/...    an instance: assignment, failures, and the resources that it runs
//! ```
//!
//! An instance is an ordinary group that reads its settings from its parent. Its first assignment
//! copies the parent's resources, so a later change reaches it only when the planner updates it.

use super::fields::GROUP_FIELDS;
use super::read::{Broken, Reader};
use super::{Group, NODES_MAX, Resource, Views};
use crate::database::{Database, Value};
use crate::ids::Position;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// The parameter that gives an OCF agent its clone number and the number of clones, as `0/3`.
pub const CLONE_PARAMETER: &str = "/clone";

/// How many instances a group has.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Instances {
    /// One on each allowed node. Its key is the node's name, and it never moves.
    All,
    /// A fixed number, on different nodes. Their keys count from 1.
    Count(u8),
}

impl fmt::Display for Instances {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("all"),
            Self::Count(count) => count.fmt(f),
        }
    }
}

impl FromStr for Instances {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse::<u8>() {
            _ if text == "all" => Ok(Self::All),
            Ok(count) if (1..=NODES_MAX).contains(&usize::from(count)) => Ok(Self::Count(count)),
            Ok(_) | Err(_) => Err(format!(
                "must be all or a number from 1 to {NODES_MAX}, not {text:?}"
            )),
        }
    }
}

/// How far an instance has followed the changes of its parent.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct InstanceUpdate {
    /// When the instance copied its parent's resources. Without a copy it reads the parent's.
    pub copied: Option<Position>,
    /// Whether the parent's resources have changed since then, or a restart was requested.
    pub is_outdated: bool,
    /// Whether the instance was restarted for an update, and has not been stable since.
    pub has_turn: bool,
    /// Whether a resource failed with the present copy, while other instances were outdated.
    pub has_failed: bool,
    /// The setting `settle_s`.
    pub(crate) settle_s: Option<u32>,
}

impl InstanceUpdate {
    pub(super) fn read(database: &Database, name: &str, read: &Reader<'_>) -> Result<Self, Broken> {
        let settle_s = read.optional_number("settle_s")?;
        let Some((parent, _)) = split_instance_name(name) else {
            return Ok(Self {
                settle_s,
                ..Self::default()
            });
        };
        let copied = read.position("copied")?;
        let is_outdated = copied.is_some()
            && (read.position("restart")? > copied
                || copied_values(database, name) != copied_values(database, parent));
        Ok(Self {
            copied,
            is_outdated,
            has_turn: read.flag("turn")?,
            has_failed: read.flag("update_failed")?,
            settle_s,
        })
    }
}

/// Returns the name of an instance. No other group's name can contain `@`.
#[must_use]
pub fn instance_name(parent: &str, key: &str) -> String {
    format!("{parent}@{key}")
}

/// Returns the parent and the key, if `name` has the form of an instance's name.
#[must_use]
pub fn split_instance_name(name: &str) -> Option<(&str, &str)> {
    name.split_once('@')
}

/// Returns the name under which a group is configured: its parent's, or else its own.
#[must_use]
pub fn configured_name(name: &str) -> &str {
    split_instance_name(name).map_or(name, |(parent, _)| parent)
}

/// Returns the values of a group's resources that an instance copies, with keys relative to
/// `resources`. Stopping a resource and clearing its failures affect all instances at once.
pub(crate) fn copied_values(database: &Database, group: &str) -> Vec<(String, Value)> {
    let above = format!("groups/{group}/resources");
    let values = database.below(&above).filter_map(|(key, value)| {
        let path = key.below(&above)?;
        let is_shared = matches!(path.split_once('/'), Some((_, "wanted" | "cleared")));
        (!is_shared).then(|| (path.to_owned(), value.clone()))
    });
    values.collect()
}

/// Returns a reader for the group at `prefix`, which includes what an instance inherits.
pub(super) fn group_reader<'a>(
    database: &'a Database,
    prefix: &'a str,
) -> Result<Option<Reader<'a>>, Broken> {
    let Some((parent_prefix, _)) = split_instance_name(prefix) else {
        return Reader::of(database, prefix, GROUP_FIELDS);
    };
    if database.below(prefix).next().is_none() {
        return Ok(None);
    }
    let own = Reader::new(database, prefix, GROUP_FIELDS);
    match Reader::of(database, parent_prefix, GROUP_FIELDS)? {
        // A parent has no assignment, so its only state is what applies to all instances.
        Some(parent) => Ok(Some(own.with_defaults(parent))),
        None => Err(own.field_error("wanted", "belongs to an instance without a parent")),
    }
}

/// Applies the values that are not copied to the resources of one of `parent`'s instances.
pub(super) fn apply_shared_values(
    database: &Database,
    parent: &str,
    resources: &mut BTreeMap<String, Resource>,
) {
    for (name, resource) in resources {
        let get = |field| database.get(&format!("groups/{parent}/resources/{name}/{field}"));
        let cleared = get("cleared").and_then(|value| value.text()?.parse().ok());
        resource.wanted = get("wanted").and_then(Value::flag).unwrap_or(true);
        resource.cleared = resource.cleared.max(cleared);
    }
}

impl Group {
    /// Returns the name of the parent, if the group is an instance.
    #[must_use]
    pub fn parent(&self) -> Option<&str> {
        Some(split_instance_name(&self.name)?.0)
    }

    /// Restricts an instance to the node that it is bound to.
    pub(super) fn with_bound_node(mut self) -> Self {
        if let Some(node) = self.bound_node() {
            self.only = vec![node.to_owned()];
            self.prefer.clear();
        }
        self
    }

    /// Returns whether the group has instances.
    #[must_use]
    pub(crate) fn is_parent(&self) -> bool {
        self.instances.is_some() && self.parent().is_none()
    }

    /// Returns the name by which other groups refer to this one.
    #[must_use]
    pub fn configured_name(&self) -> &str {
        configured_name(&self.name)
    }

    /// Returns the only node of an instance whose parent has `instances=all`.
    #[must_use]
    pub fn bound_node(&self) -> Option<&str> {
        self.instances.filter(|all| *all == Instances::All)?;
        Some(split_instance_name(&self.name)?.1)
    }
}

impl Views {
    /// Looks up an ordinary group, an instance or a parent.
    #[must_use]
    pub fn configured_group(&self, name: &str) -> Option<&Group> {
        self.groups.get(name).or_else(|| self.parents.get(name))
    }

    /// Returns the groups that operators have created: the ordinary ones, then the parents.
    pub fn configured_groups(&self) -> impl Iterator<Item = &Group> + Clone {
        let ordinary = self.groups.values().filter(|one| one.parent().is_none());
        ordinary.chain(self.parents.values())
    }

    /// Returns the instances of `parent`, including those that are being deleted.
    pub fn instances_of<'a>(&'a self, parent: &str) -> impl Iterator<Item = &'a Group> + use<'a> {
        let prefix = instance_name(parent, "");
        let following = self.groups.range_from(&prefix).map(|(_, group)| group);
        following.take_while(move |group| group.name.starts_with(&prefix))
    }

    /// Returns what runs under `name`: the instances of a parent, or else the group itself.
    pub fn members_of<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Group> + use<'a> {
        let group = self.groups.get(name);
        let instances = group.is_none().then(|| self.instances_of(name));
        group.into_iter().chain(instances.into_iter().flatten())
    }

    /// Returns whether the named group, or one of its instances, is assigned to a node.
    #[must_use]
    pub fn is_assigned(&self, name: &str) -> bool {
        self.members_of(name).any(|one| one.assignment.is_some())
    }

    /// Returns whether a bound instance should be stopped, because its node is drained or leaving.
    #[must_use]
    pub fn is_drained(&self, group: &Group) -> bool {
        let node = group.bound_node().and_then(|node| self.nodes.get(node));
        node.is_some_and(|node| node.leaving || node.is_draining() && !group.keeps_running)
    }

    /// Returns whether a failure of one of the instance's resources would halt an update: it has
    /// the change, and another instance runs without. One that is held or lost may do so for weeks.
    pub(crate) fn failure_halts_update(&self, group: &Group) -> bool {
        let is_waiting = |one: &Group| {
            let node = one.node().and_then(|name| self.nodes.get(name));
            let runs =
                one.wanted && !one.held && node.is_some_and(|node| node.incarnation.is_some());
            runs && one.update.is_outdated
        };
        let (update, parent) = (group.update, group.parent());
        update.copied.is_some()
            && !update.is_outdated
            && !update.has_failed
            && parent.is_some_and(|parent| self.instances_of(parent).any(is_waiting))
    }

    /// Returns the name to pass to `group unhold`: the parent's if that is held, or else the
    /// group's own.
    pub(crate) fn name_to_unhold<'a>(&'a self, group: &'a Group) -> &'a str {
        let parent = group.parent().and_then(|name| self.parents.get(name));
        &parent.filter(|one| one.held).unwrap_or(group).name
    }

    /// Returns the instance of `parent` that is bound to `node`.
    #[must_use]
    pub fn instance_on(&self, parent: &str, node: &str) -> Option<&Group> {
        let instance = self.groups.get(&instance_name(parent, node));
        instance.filter(|instance| instance.bound_node().is_some())
    }
}
