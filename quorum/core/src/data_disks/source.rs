//! Finds the settings of a group that lead to disks. Only a node can resolve them.

use crate::fencing::FencingMethod;
use crate::kinds::{Fencing, Role, TypeFacts, Volume, volume_of};
use crate::level::Level;
use crate::views::data_disks::{Record, Source, activates_volumes, fence_list};
use crate::views::{Group, Resource, Views};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The mount options that name a further device of a file system.
const DEVICE_OPTIONS: [&str; 4] = ["device", "journal_path", "logdev", "rtdev"];

/// What a start does about a disk that it cannot reserve.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Policy {
    /// It fails.
    Refuse,
    /// It continues if version 0.1.3 would have, and the cluster is degraded.
    Degrade,
    /// It continues, because `proof` covers or accepts the risk.
    Accept,
}

impl Policy {
    /// Returns the policy for the disks of `source`.
    #[must_use]
    pub const fn of(group: &Group, source: &Source) -> Self {
        match group.fencing_method {
            Some(FencingMethod::Power | FencingMethod::Lease) if source.is_activated() => {
                Self::Accept
            }
            _ if group.disks.is_strict => Self::Refuse,
            _ => Self::Degrade,
        }
    }

    /// Returns the policy for a disk that can be reserved, but has a defect that may let a lost
    /// node write. Below level 7, the cluster cannot record the operator's choice.
    #[must_use]
    pub fn for_defect(views: &Views, group: &Group, is_missing_aptpl: bool) -> Self {
        if is_missing_aptpl && group.disks.accepts_no_aptpl
            || !views.cluster.has_level(Level::SEVEN)
        {
            Self::Accept
        } else if group.disks.refuses_defects {
            Self::Refuse
        } else {
            Self::Degrade
        }
    }
}

impl Record {
    /// Returns the group whose settings still lead to the disk.
    #[must_use]
    pub fn user<'a>(&self, views: &'a Views) -> Option<&'a Group> {
        views.groups.get(&self.group).filter(|group| {
            let resources = group.resources.values();
            let mut sources = resources.flat_map(|one| sources_of(views, group, one));
            sources.any(|source| self.sources.contains(&source))
        })
    }
}

/// Returns how long a node without a path to a disk keeps the group.
#[must_use]
pub fn lost_disk_wait(group: &Group) -> Duration {
    Duration::from_secs(group.disks.lost_disk_s.unwrap_or(30).into())
}

/// Returns whether resources of this type connect the node to disks.
#[must_use]
pub fn attaches_disks(kind: &str) -> bool {
    TypeFacts::of(kind).role == Role::Connection
}

/// Returns the groups on `node` that have a file system, a guest or a volume.
pub fn groups_with_disks_on<'a>(
    views: &'a Views,
    node: &str,
) -> impl Iterator<Item = &'a Group> + use<'a> {
    views.groups_with_disks_on(node)
}

/// Returns the sources whose disks `resource` writes.
#[must_use]
pub fn sources_of(views: &Views, group: &Group, resource: &Resource) -> BTreeSet<Source> {
    let facts = TypeFacts::of(&resource.kind);
    if facts.is_guest() {
        return [Source::Guest(resource.name.clone())].into();
    }
    if facts.fencing != Fencing::Reservation {
        let volume = volume_source(resource);
        return BTreeSet::from_iter(volume.filter(|_| owns_volume(views, group, resource)));
    }
    if is_waived(resource) || resource.is_on_quorum_disk() {
        return BTreeSet::new();
    }
    let options = value(resource, "options")
        .split(',')
        .filter_map(|option| option.split_once('='));
    let further = options.filter_map(|(name, path)| DEVICE_OPTIONS.contains(&name).then_some(path));
    let devices = further.chain([value(resource, "disk")]);
    let listed = fence_list(value(resource, "fence"));
    devices
        .map(|name| Source::Device(name.to_owned()))
        .chain(listed.map(|name| Source::Listed(name.to_owned())))
        .collect()
}

/// Returns the disks to take, if they exist, before a third-party resource without sources starts.
/// It may activate a volume on the disks that a file system above it lists.
#[must_use]
pub fn sources_before(views: &Views, group: &Group, resource: &Resource) -> BTreeSet<Source> {
    if !TypeFacts::of(&resource.kind).is_third_party() {
        return BTreeSet::new();
    }
    dependents(group, resource)
        .flat_map(|one| sources_of(views, group, one))
        .filter(|source| matches!(source, Source::Listed(_)))
        .collect()
}

/// Returns whether the group's disks may be visible only on the node that runs it.
#[must_use]
pub fn has_private_disks(views: &Views, group: &Group) -> bool {
    let may_attach = |one: &Resource| {
        TypeFacts::of(&one.kind).is_third_party()
            && !activates_volumes(&one.kind)
            && one.address().is_none()
            && dependents(group, one).any(|above| !sources_of(views, group, above).is_empty())
    };
    let mut leaders = group.with.iter().filter_map(|name| views.groups.get(name));
    group.replicated().next().is_some()
        || group.resources.values().any(may_attach)
        || leaders.any(|leader| {
            leader
                .resources
                .values()
                .any(|one| attaches_disks(&one.kind))
        })
}

fn value<'a>(resource: &'a Resource, name: &str) -> &'a str {
    resource.parameters.get(name).map_or("", |text| text.trim())
}

fn is_waived(resource: &Resource) -> bool {
    let facts = TypeFacts::of(&resource.kind);
    facts.fencing == Fencing::Reservation && facts.is_unfenced(&resource.parameters)
}

fn volume_source(resource: &Resource) -> Option<Source> {
    let value = |name| value(resource, name).to_owned();
    Some(match volume_of(&resource.kind)? {
        Volume::Group { name } => Source::VolumeGroup(value(name)),
        Volume::Crypt { device, name } => Source::Crypt(value(device), value(name)),
        Volume::Array { config, device } => Source::Array(value(config), value(device)),
        Volume::Pool { name } => Source::Pool(value(name)),
    })
}

/// Returns whether the disks below a volume are the group's to reserve.
fn owns_volume(views: &Views, group: &Group, resource: &Resource) -> bool {
    let is_below = |mirror: &Resource| {
        TypeFacts::of(&mirror.kind).is_mirrored()
            && dependents(group, mirror).any(|one| one.name == resource.name)
    };
    let is_shared_with = |other: &Group| {
        let mut sources = other.resources.values().map(volume_source);
        other.name != group.name && sources.any(|one| one == volume_source(resource))
    };
    let is_shared = ["lvmlockd", "clvmd"].contains(&value(resource, "vg_access_mode"))
        || !value(resource, "lvname").is_empty() && views.groups_with_volumes().any(is_shared_with);
    let mut above = dependents(group, resource);
    let is_unfenced = above.any(|one| is_waived(one) && !TypeFacts::of(&one.kind).is_guest());
    !is_shared && !is_unfenced && !group.resources.values().any(is_below)
}

/// Returns whether `resource` activates a volume that neither a reservation, a mirror nor the
/// setting `proof` covers.
pub(crate) fn is_unprotected(views: &Views, group: &Group, resource: &Resource) -> bool {
    let Some(source) = volume_source(resource) else {
        return false;
    };
    let needs = |above: &Resource, below: &Resource| {
        dependents(group, below).any(|one| one.name == above.name)
    };
    let covers = |one: &Resource| {
        let facts = TypeFacts::of(&one.kind);
        // LVM leaves the writing to the file system above it, whose own `fence` then decides.
        let decides = matches!(source, Source::VolumeGroup(_))
            && matches!(facts.fencing, Fencing::Reservation | Fencing::Missing);
        (facts.is_mirrored() || decides) && needs(one, resource)
            || facts.is_mirrored() && needs(resource, one)
    };
    let is_reserved = owns_volume(views, group, resource);
    !is_reserved
        && Policy::of(group, &source) != Policy::Accept
        && !group.resources.values().any(covers)
}

/// Returns the resources that need `resource`, directly or not.
fn dependents<'a>(group: &'a Group, resource: &'a Resource) -> impl Iterator<Item = &'a Resource> {
    let (mut open, mut found) = (vec![&resource.name], BTreeMap::new());
    while let Some(needed) = open.pop() {
        for (name, one) in &group.resources {
            if one.needs.contains(needed) && found.insert(name, one).is_none() {
                open.push(name);
            }
        }
    }
    found.into_values()
}
