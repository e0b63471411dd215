//! Consistency checks across values that are each valid: dangling references, cycles and exceeded
//! limits.
//!
//! A change can invalidate only the objects that it modifies and the objects that refer to them.
//! Only these are checked, regardless of the number of groups.

use super::code;
use super::cycles::find_cycle;
use crate::database::Effect;
use crate::health_check::Target;
use crate::kinds::TypeFacts;
use crate::level::Level;
use crate::type_rules::TypeRules;
use crate::views::{
    AddressHolder, GROUPS_MAX, Group, Instances, NETWORKS_MAX, NODES_MAX, Object, ReferenceTarget,
    Resource, Views, configured_name, is_label,
};
use quorum_advice::{Advice, advice};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// A consistency violation.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Problem {
    pub(super) code: u8,
    pub(super) text: Advice,
}

/// The objects that a change may have invalidated.
#[derive(Debug, Default)]
pub(super) struct Scope {
    pub(super) groups: BTreeSet<String>,
    /// The groups that start after a changed group. They are in `groups` instead if its [`outline`]
    /// changes, because nothing else about it can invalidate them.
    pub(super) successors: BTreeSet<String>,
    addresses: BTreeSet<IpAddr>,
    /// Nodes that may be referenced although they have not joined yet.
    pub(super) awaited: BTreeSet<String>,
    /// Maximum number of nodes, by default `NODES_MAX`.
    pub(super) node_limit: Option<usize>,
}

impl Scope {
    /// Returns the scope of the effects that turn `before` into `after`.
    pub(super) fn of(effects: &[Effect], before: &Views, after: &Views) -> Self {
        let mut scope = Self::default();
        let objects = effects.iter().filter_map(|effect| {
            let (Effect::Set(key, _) | Effect::Delete(key)) = effect;
            Object::of(key)
        });
        let objects: BTreeSet<Object> = objects.collect();
        for views in [before, after] {
            for object in &objects {
                scope.add_object(views, object);
            }
        }
        for object in &objects {
            if let Object::Group(name) = object {
                let target = ReferenceTarget::After(name.clone());
                let referrers = after.index.referrers(&target);
                let names = referrers.map(|name| configured_name(name).to_owned());
                if outline(before, name) == outline(after, name) {
                    scope.successors.extend(names);
                } else {
                    scope.groups.extend(names);
                }
            }
        }
        let is_relabelled = |object: &Object| {
            let Object::Node(name) = object else {
                return false;
            };
            let both = before.nodes.get(name).zip(after.nodes.get(name));
            both.is_some_and(|(old, new)| !new.evicted && old.labels != new.labels)
        };
        if objects.iter().any(is_relabelled) {
            let groups = after.groups.values().chain(after.parents.values());
            let spread = groups.filter(|group| group.spread.is_some());
            scope
                .groups
                .extend(spread.map(|group| group.configured_name().to_owned()));
        }
        scope
    }

    fn add_object(&mut self, views: &Views, object: &Object) {
        let mut naming = |named| {
            let naming = views.index.referrers(&named);
            self.groups
                .extend(naming.map(|name| configured_name(name).to_owned()));
        };
        match object {
            Object::Group(name) => {
                naming(ReferenceTarget::Apart(name.clone()));
                naming(ReferenceTarget::With(name.clone()));
                self.groups.insert(name.clone());
                let resources = views.groups.get(name).into_iter();
                let resources = resources.flat_map(|group| group.resources.values());
                let addresses = resources.filter_map(|one| one.address());
                self.addresses.extend(addresses);
            }
            Object::Node(name) => {
                naming(ReferenceTarget::Node(name.clone()));
                let node = views.nodes.get(name).into_iter();
                self.addresses.extend(node.flat_map(|node| node.ips()));
            }
            Object::Network(name) => {
                naming(ReferenceTarget::Network(name.clone()));
                if let Some(network) = views.networks.get(name) {
                    let all = views.index.holders_from(network.prefix.first());
                    let in_network = all.take_while(|(address, _)| network.prefix.has(*address));
                    self.addresses
                        .extend(in_network.map(|(address, _)| address));
                }
            }
            Object::Cluster
            | Object::Type(_)
            | Object::Roll
            | Object::DataDisk(_)
            | Object::Other => {}
        }
    }
}

/// Returns the problems within `scope`, sorted.
pub(super) fn find_problems(views: &Views, scope: &Scope) -> BTreeSet<Problem> {
    let mut found = Findings(BTreeSet::new(), &scope.awaited);
    let node_limit = scope.node_limit.unwrap_or(NODES_MAX);
    for broken in &views.broken {
        found.report(code::USAGE, broken.to_string());
    }
    for (what, count, most) in [
        ("nodes", views.nodes.len(), node_limit),
        ("groups", views.groups.len(), GROUPS_MAX),
        ("networks", views.networks.len(), NETWORKS_MAX),
    ] {
        if count > most {
            found.report(
                code::REFUSED,
                format!("a cluster can have at most {most} {what}"),
            );
        }
    }
    for name in &scope.groups {
        if let Some(group) = group_unless_deleting(views, name) {
            found.check_group(views, group);
            for refusal in super::dependencies::check_settings(views, group) {
                found.report(refusal.code, refusal.into_advice());
            }
        }
    }
    found.check_nodes_reachable(views);
    found.check_topology(views);
    for address in &scope.addresses {
        found.check_address(views, *address);
    }
    for kind in views.types.values() {
        found.check_node_list(
            views,
            &format!("the type {}", kind.name),
            "only",
            &kind.only,
        );
    }
    let changed = scope.groups.iter().map(|name| configured_name(name));
    let predecessors = |name| {
        let group = group_unless_deleting(views, name);
        group.into_iter().flat_map(Group::predecessors)
    };
    if let Some(cycle) = find_cycle(changed, predecessors) {
        let text = format!("these groups would wait for each other: {cycle}");
        found.report(code::USAGE, text);
    }
    found.0
}

/// Returns all that the checks of a group read about a group after which it starts.
fn outline(views: &Views, name: &str) -> Option<(Option<Instances>, bool)> {
    group_unless_deleting(views, name).map(|group| (group.instances, group.keeps_running))
}

/// Returns the named group, or the parent of an instance, unless it is being deleted.
fn group_unless_deleting<'a>(views: &'a Views, name: &str) -> Option<&'a Group> {
    views
        .configured_group(configured_name(name))
        .filter(|group| !group.deleting)
}

/// The problems found so far, and the nodes that have yet to join.
pub(super) struct Findings<'a>(BTreeSet<Problem>, &'a BTreeSet<String>);

impl Findings<'_> {
    pub(super) fn report(&mut self, code: u8, text: impl Into<Advice>) {
        let text = text.into();
        self.0.insert(Problem { code, text });
    }

    fn check_health_check(&mut self, group: &str, resource: &Resource) {
        let Some(check) = &resource.check else {
            if let Some(option) = resource.check_option() {
                let name = &resource.name;
                let text = format!("{group}.{name} has no check: set check, or remove {option}");
                self.report(code::USAGE, text);
            }
            return;
        };
        let Resource { name, kind, .. } = resource;
        if !TypeFacts::of(kind).takes_health_check() {
            let text = format!(
                "{group}.{name} has the type {kind}: set the health check on a unit or a command"
            );
            self.report(code::USAGE, text);
        }
        let expects_response = check.statuses.is_some() || check.text.is_some();
        if expects_response && !matches!(check.target, Target::Http(_)) {
            let text = format!(
                "the check of {group}.{name} is not an HTTP check: remove check_status and \
                 check_text"
            );
            self.report(code::USAGE, text);
        }
    }

    /// Checks that the cluster's level and the resource's type support what the resource uses.
    fn check_features(&mut self, views: &Views, group: &str, resource: &Resource) {
        let Resource { name, kind, .. } = resource;
        let mut allowed = Ok(());
        if resource.reload_signal().is_some() && !TypeFacts::of(kind).is_command() {
            let text = format!("{group}.{name} is not a command: remove its reload_signal");
            self.report(code::USAGE, text);
        }
        if resource.own_stray_rule().is_some() {
            allowed = views.cluster.require_level(Level::SEVEN, "strays");
            if !TypeFacts::of(kind).is_third_party() {
                let text = format!("{group}.{name} has no agent: remove its setting strays");
                self.report(code::USAGE, text);
            }
        }
        if let Err(why) = crate::secret::check_resource(resource) {
            self.report(code::USAGE, format!("use_secrets of {group}.{name}: {why}"));
        }
        if let Err(refusal) = allowed {
            self.report(
                refusal.code,
                advice!("{group}.{name}: {}", refusal.into_advice()),
            );
        }
    }

    fn check_group(&mut self, views: &Views, group: &Group) {
        if let Err(refusal) = super::instances::check_group(views, group) {
            self.report(refusal.code, refusal.into_advice());
        }
        let consents = [
            (group.disks.accepts_no_aptpl, "accept_no_aptpl"),
            (group.accepts_async_loss, "accept_async_loss"),
            (group.may_fall_back_to_lease, "proof=auto-or-lease"),
        ];
        for (is_given, setting) in consents {
            if is_given && let Err(refusal) = views.cluster.require_level(Level::SEVEN, setting) {
                self.report(refusal.code, refusal.into_advice());
            }
        }
        let name = group.name.as_str();
        self.check_node_list(views, name, "prefer", &group.prefer);
        self.check_node_list(views, name, "only", &group.only);
        self.check_group_topology(views, group);
        let odd = |node: &&String| {
            let may_get_label = group.is_restricted_by_label() && self.1.contains(*node);
            !group.only.is_empty() && !group.only.contains(node) && !may_get_label
        };
        if let Some(node) = group.prefer.iter().find(odd) {
            let text = format!("{name} prefers {node}, which is not one of its allowed nodes");
            self.report(code::USAGE, text);
        }
        for leader in group
            .with
            .iter()
            .filter_map(|name| group_unless_deleting(views, name))
        {
            let other = &leader.name;
            if let Some(next) = leader.with.first().filter(|_| other != name) {
                let text = format!(
                    "{name} would follow {other}, which follows {next}: groups that stay together must all \
                     follow the same group"
                );
                self.report(code::USAGE, text);
            }
            if group.apart.contains(other) || leader.apart.contains(&group.name) {
                self.report(
                    code::USAGE,
                    format!("{name} cannot stay both with {other} and apart from it"),
                );
            }
        }
        for (field, others) in group.group_lists() {
            for other in others {
                if other == name {
                    self.report(
                        code::USAGE,
                        format!("{name} refers to itself in \"{field}\""),
                    );
                } else if group_unless_deleting(views, other).is_none() {
                    let text = format!("{name} refers to unknown group {other} in \"{field}\"");
                    self.report(code::NO_SUCH, text);
                }
            }
        }
        for resource in group.resources.values() {
            self.check_health_check(name, resource);
            self.check_features(views, name, resource);
            if let Some(rules) = TypeRules::of(&resource.kind)
                && let Err(why) = (rules.check)(group, resource)
            {
                self.report(code::REFUSED, format!("{name}.{}: {why}", resource.name));
            }
            let missing = |need: &&String| !group.resources.contains_key(*need);
            if let Some(need) = resource.needs.iter().find(missing) {
                let text = format!(
                    "{name}.{} needs {need}, but {name} has no such resource",
                    resource.name
                );
                self.report(code::NO_SUCH, text);
            }
        }
        for duplicate in views.duplicates_of(group) {
            let ([one, other], shared) = (duplicate.resources, duplicate.shared);
            let text = format!(
                "{one} and {other} would both use {shared}: change one of them, or remove it first"
            );
            self.report(code::REFUSED, text);
        }
        let needs = |name| {
            let resource = group.resources.get(name);
            resource.into_iter().flat_map(|resource| &resource.needs)
        };
        if let Some(cycle) = find_cycle(group.resources.keys().map(String::as_str), needs) {
            let text = format!("these resources of {name} would depend on each other: {cycle}");
            self.report(code::USAGE, text);
        }
    }

    /// Checks that every node has an address at which the others can reach it.
    fn check_nodes_reachable(&mut self, views: &Views) {
        for node in views.nodes.values().filter(|node| !node.evicted) {
            let mut addresses = node.ips().peekable();
            if addresses.peek().is_some() && !addresses.any(|address| views.serves_cluster(address))
            {
                let name = &node.name;
                let text = format!(
                    "{name} would be unreachable: it has no address on a network that carries cluster traffic"
                );
                self.report(code::REFUSED, text);
            }
        }
    }

    /// Checks that a resource's address is in a client network and has only one holder. Two holders
    /// would take the address from each other.
    fn check_address(&mut self, views: &Views, address: IpAddr) {
        let name = |holder: &AddressHolder| match holder {
            AddressHolder::Node(node) => format!("the node {node}"),
            AddressHolder::Resource(group, resource) => format!("{group}.{resource}"),
        };
        let network = views.network_of(address);
        let closed = network.filter(|network| !network.purpose.serves_clients());
        let mut taken: Option<&AddressHolder> = None;
        for holder in views.index.holders(address) {
            // Nodes are listed first. Duplicate addresses among nodes do not concern groups.
            if let AddressHolder::Node(_) = holder {
                taken = Some(holder);
                continue;
            }
            if let Some(network) = closed {
                let (name, network, purpose) = (name(holder), &network.name, network.purpose);
                let text = format!(
                    "{name} has an address in network {network}, whose purpose ({purpose}) would exclude clients"
                );
                self.report(code::REFUSED, text);
            }
            if let Some(other) = taken {
                let (other, name) = (name(other), name(holder));
                let text = format!("{other} and {name} would both have the address {address}");
                self.report(code::REFUSED, text);
            }
            taken = taken.or(Some(holder));
        }
    }

    pub(super) fn awaits_nodes(&self) -> bool {
        !self.1.is_empty()
    }

    fn check_node_list(&mut self, views: &Views, whose: &str, field: &str, nodes: &[String]) {
        let awaited = self.1;
        let is_known = |node: &String| views.nodes.contains_key(node) || awaited.contains(node);
        for node in nodes.iter().filter(|node| !is_known(node)) {
            if is_label(node) {
                self.check_unmatched_label(whose, node);
                continue;
            }
            let text = format!("{whose} refers to unknown node {node} in \"{field}\"");
            self.report(code::NO_SUCH, text);
        }
    }
}
