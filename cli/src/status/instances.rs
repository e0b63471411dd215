//! Prints a group with instances as one line, followed by the instances that need attention.

use super::{failed_resource_name, has_warning};
use quorum_api::documents::{Group, ParentGroup, Resource};
use quorum_core::views::configured_name;
use std::collections::BTreeMap;

/// The groups that have instances, by name.
pub(crate) type Parents = BTreeMap<String, ParentGroup>;

/// One line of a list of groups.
pub(super) enum Row<'a> {
    Parent(&'a str, &'a ParentGroup),
    Group(&'a Group),
}

impl<'a> Row<'a> {
    pub(super) fn name(&self) -> &'a str {
        match self {
            Self::Parent(name, _) => name,
            Self::Group(group) => &group.name,
        }
    }
}

/// Returns whether `group` has this name, or is an instance of the group that has.
pub(crate) fn belongs_to(group: &str, name: &str) -> bool {
    group == name || configured_name(group) == name
}

pub(crate) fn is_instance(group: &Group) -> bool {
    configured_name(&group.name) != group.name
}

/// Returns the rows in order. Unless `detailed`, a parent stands for its unremarkable instances.
pub(super) fn rows<'a>(groups: &'a [Group], parents: &'a Parents, detailed: bool) -> Vec<Row<'a>> {
    let shown = groups.iter().filter(|group| {
        let parent = parents.get(configured_name(&group.name));
        detailed || parent.is_none_or(|parent| stands_out(group, parent))
    });
    let parents = parents.iter().map(|(name, one)| Row::Parent(name, one));
    let mut rows: Vec<_> = parents.chain(shown.map(Row::Group)).collect();
    rows.sort_by_key(|row| configured_name(row.name()));
    rows
}

pub(super) fn stands_out(instance: &Group, parent: &ParentGroup) -> bool {
    let mut resources = instance.resources.values();
    instance.state != if parent.wanted { "online" } else { "stopped" }
        || instance.held
        || failed_resource_name(instance).is_some()
        || resources.any(|one| has_warning(one) || one.check_failure.is_some())
}

/// Reads a parent's resources from the database `values`, since its instances may run older ones.
/// A resource counts as online if it is online in any instance.
pub(crate) fn parent_resources(
    parent: &str,
    groups: &[Group],
    values: &BTreeMap<String, String>,
) -> BTreeMap<String, Resource> {
    let below = |prefix: String| {
        values
            .range(prefix.clone()..)
            .map_while(move |(key, value)| Some((key.strip_prefix(&prefix)?, value)))
    };
    let prefix = format!("groups/{parent}/resources/");
    let resources = below(prefix.clone()).filter_map(|(path, kind)| {
        let (name, _) = path.split_once('/').filter(|(_, field)| *field == "kind")?;
        let instances = groups.iter().filter(|one| belongs_to(&one.name, parent));
        let is_online = instances
            .filter_map(|one| one.resources.get(name))
            .any(|one| one.state == "online");
        let parameters = below(format!("{prefix}{name}/parameters/"));
        let resource = Resource {
            kind: kind.clone(),
            state: if is_online { "online" } else { "offline" }.to_owned(),
            why: None,
            check_failure: None,
            job_failure: None,
            parameters: parameters
                .map(|(key, value)| (key.to_owned(), value.clone()))
                .collect(),
        };
        Some((name.to_owned(), resource))
    });
    resources.collect()
}
