//! What only one resource may use: a systemd unit, a guest, a mount point, a data directory, a
//! port.
//!
//! If two resources used the same systemd unit or guest, it could run on two nodes at once. Units
//! and guests are therefore exclusive across the cluster. Directories and ports are local to a
//! node, so they conflict only if one node may run both groups. Addresses have their own rules, in
//! `change/problems.rs`.

use super::{Group, ReferenceTarget, Resource, Views};
use crate::kinds::{Claim, DefaultPort, TypeFacts};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

/// An object that only one resource may use, normalized for comparison.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum ExclusiveObject {
    Unit(String),
    Timer(String),
    Guest(String),
    MountPoint(String),
    DataDirectory(String),
    Port(u16),
}

impl fmt::Display for ExclusiveObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unit(name) => write!(f, "the systemd unit {name}.service"),
            Self::Timer(name) => write!(f, "the systemd unit {name}.timer"),
            Self::Guest(name) => write!(f, "the guest {name}"),
            Self::MountPoint(path) => write!(f, "the mount point {path}"),
            Self::DataDirectory(path) => write!(f, "the data directory {path}"),
            Self::Port(port) => write!(f, "the TCP port {port}"),
        }
    }
}

/// Two resources that both use the same exclusive object.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Duplicate {
    /// The resources, each as `GROUP.RESOURCE`, in alphabetical order.
    pub resources: [String; 2],
    /// The shared object, such as `the mount point /srv`.
    pub shared: String,
}

/// Returns the mount point or the data directory that only this resource may use, as written.
#[must_use]
pub fn exclusive_directory<'a>(
    kind: &str,
    parameters: &'a BTreeMap<String, String>,
) -> Option<&'a str> {
    TypeFacts::of(kind).claims.iter().find_map(|claim| {
        let (Claim::MountPoint(name) | Claim::DataDirectory(name)) = claim else {
            return None;
        };
        parameters.get(*name).map(String::as_str)
    })
}

impl Resource {
    /// Returns the objects that this resource claims exclusively. A missing or malformed parameter
    /// claims nothing.
    pub(super) fn exclusive_objects(&self) -> Vec<ExclusiveObject> {
        let claims = TypeFacts::of(&self.kind).claims.iter();
        claims
            .filter_map(|claim| self.resolve_claim(*claim))
            .collect()
    }

    fn resolve_claim(&self, claim: Claim) -> Option<ExclusiveObject> {
        let text = |name: &str| self.parameters.get(name).map(String::as_str);
        let number = |name: &str| text(name)?.parse::<u16>().ok();
        let stem = |parameter: &str, suffix: &str| {
            let name = text(parameter)?;
            Some(name.strip_suffix(suffix).unwrap_or(name).to_owned())
        };
        Some(match claim {
            Claim::Unit(parameter) => ExclusiveObject::Unit(stem(parameter, ".service")?),
            Claim::Timer(parameter) => ExclusiveObject::Timer(stem(parameter, ".timer")?),
            Claim::TimerService(timer) => ExclusiveObject::Unit(
                stem("service", ".service").or_else(|| stem(timer, ".timer"))?,
            ),
            Claim::Guest(parameter) => ExclusiveObject::Guest(text(parameter)?.to_owned()),
            Claim::MountPoint(parameter) => {
                ExclusiveObject::MountPoint(normalize(text(parameter)?))
            }
            Claim::DataDirectory(parameter) => {
                ExclusiveObject::DataDirectory(normalize(text(parameter)?))
            }
            Claim::Port(default) => {
                ExclusiveObject::Port(number("port").or_else(|| match default {
                    DefaultPort::None => None,
                    DefaultPort::Fixed(port) => Some(port),
                    DefaultPort::Offset(base, parameter) => base.checked_add(number(parameter)?),
                })?)
            }
        })
    }

    /// Returns whether this is a database whose port each host sets outside the data directory, as
    /// Debian does.
    fn has_port_in_host_file(&self) -> bool {
        let has = |name: &str| self.parameters.contains_key(name);
        let is_configured = |object: &ExclusiveObject| {
            matches!(object, ExclusiveObject::DataDirectory(path)
                if has("config") || path.starts_with("/var/lib/postgresql/"))
        };
        !has("port") && self.exclusive_objects().iter().any(is_configured)
    }

    /// Returns the address that the resource listens on, or `None` if it may be any address.
    fn listen_address(&self) -> Option<IpAddr> {
        let address: IpAddr = self.parameters.get("address")?.parse().ok()?;
        (!address.is_unspecified()).then_some(address)
    }
}

/// Removes empty and `.` components. Links and `..` can only be resolved on a host.
fn normalize(path: &str) -> String {
    let parts = path.split('/').filter(|part| !["", "."].contains(part));
    format!("/{}", parts.collect::<Vec<_>>().join("/"))
}

impl Views {
    /// Returns all pairs of resources that use the same exclusive object. Validation rejects new
    /// duplicates, but a database from an earlier version may contain some.
    #[must_use]
    pub fn duplicates(&self) -> BTreeSet<Duplicate> {
        let groups = self.configured_groups().filter(|group| !group.deleting);
        groups.flat_map(|group| self.duplicates_of(group)).collect()
    }

    /// Returns the duplicates that involve a resource of `group`.
    pub(crate) fn duplicates_of(&self, group: &Group) -> BTreeSet<Duplicate> {
        let mut found = BTreeSet::new();
        for resource in group.resources.values() {
            for exclusive in resource.exclusive_objects() {
                let named = ReferenceTarget::Exclusive(exclusive.clone());
                let groups = self.index.referrers(&named);
                let groups = groups.filter_map(|name| self.configured_group(name));
                let others =
                    groups.flat_map(|other| other.resources.values().map(move |one| (other, one)));
                let own = (group, resource);
                for other in others.filter(|other| resources_conflict(&exclusive, own, *other)) {
                    let mut resources =
                        [own, other].map(|(group, one)| format!("{}.{}", group.name, one.name));
                    resources.sort();
                    let shared = exclusive.to_string();
                    found.insert(Duplicate { resources, shared });
                }
            }
        }
        found
    }
}

/// Returns whether the second resource conflicts with the first over `exclusive`.
fn resources_conflict(
    exclusive: &ExclusiveObject,
    (group, resource): (&Group, &Resource),
    (other_group, other): (&Group, &Resource),
) -> bool {
    let is_same = group.name == other_group.name && resource.name == other.name;
    let is_related =
        group.name != other_group.name && group.configured_name() == other_group.configured_name();
    if is_same || is_related || !other.exclusive_objects().contains(exclusive) {
        return false;
    }
    let may_meet = group.only.is_empty()
        || other_group.only.is_empty()
        || (group.only.iter()).any(|node| other_group.only.contains(node));
    match exclusive {
        ExclusiveObject::Unit(_) | ExclusiveObject::Timer(_) | ExclusiveObject::Guest(_) => true,
        ExclusiveObject::MountPoint(_) | ExclusiveObject::DataDirectory(_) => may_meet,
        ExclusiveObject::Port(_) => {
            let addresses = resource.listen_address().zip(other.listen_address());
            // The nodes check the port of a new database against their configuration files.
            let is_unknown = resource.kind == other.kind
                && (resource.has_port_in_host_file() || other.has_port_in_host_file());
            may_meet && !is_unknown && addresses.is_none_or(|(one, other)| one == other)
        }
    }
}
