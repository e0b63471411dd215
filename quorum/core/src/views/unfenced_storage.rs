//! Finds a group's unfenced storage: data that neither a reservation nor replication protects.

use super::{Group, Prefix, Resource, without_stray_suffix};
use crate::kinds::{Claim, Fencing, TypeFacts};
use std::fmt;
use std::net::IpAddr;
use std::path::Path;
use std::str::FromStr;

/// A place where a lost node could still write a group's data.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum UnfencedStorage {
    /// A mount point, a path below one, or a device.
    Path(String),
    /// The addresses of storage servers.
    Network(Prefix),
    /// The images and network disks in the definition of the guest with this resource name.
    Guest(String),
}

impl fmt::Display for UnfencedStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(path) => f.write_str(path),
            Self::Network(prefix) => prefix.fmt(f),
            Self::Guest(resource) => write!(f, "the disks of {resource}"),
        }
    }
}

/// Parses one entry of the setting `unfenced_storage`.
impl FromStr for UnfencedStorage {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let prefix = match text.parse() {
            _ if text.starts_with('/') => return Ok(Self::Path(text.to_owned())),
            Ok(IpAddr::V4(_)) => format!("{text}/32").parse(),
            Ok(IpAddr::V6(_)) => format!("{text}/128").parse(),
            Err(_) => text.parse(),
        };
        prefix.map(Self::Network).map_err(|_| {
            format!(
                "contains {text:?}; expected an absolute path, an IP address, or a network such \
                 as 10.0.5.0/24"
            )
        })
    }
}

impl Group {
    /// Returns the unfenced storage that the operator has declared or that resources imply.
    #[must_use]
    pub fn unfenced_storage(&self) -> Vec<UnfencedStorage> {
        let resources = self.resources.values();
        let implied = resources.filter_map(|resource| self.unfenced_storage_of(resource));
        let mut all: Vec<_> = implied.chain(self.declared_storage.clone()).collect();
        all.sort();
        all.dedup();
        all
    }

    /// Returns whether one of the group's resources implies `storage`, by mounting it for example.
    #[must_use]
    pub(crate) fn implies_storage(&self, storage: &UnfencedStorage) -> bool {
        let mut resources = self.resources.values();
        resources.any(|resource| self.unfenced_storage_of(resource).as_ref() == Some(storage))
    }

    /// Returns whether the group has unfenced storage whose risk no parameter such as `fence=none`
    /// has accepted.
    pub(crate) fn has_unwaived_storage(&self) -> bool {
        let is_unwaived = |one: &Resource| {
            TypeFacts::of(without_stray_suffix(&one.kind)).fencing == Fencing::Missing
                && self.unfenced_storage_of(one).is_some()
        };
        !self.declared_storage.is_empty() || self.resources.values().any(is_unwaived)
    }

    fn unfenced_storage_of(&self, resource: &Resource) -> Option<UnfencedStorage> {
        let facts = TypeFacts::of(without_stray_suffix(&resource.kind));
        if !facts.is_unfenced(&resource.parameters) && !resource.is_host_fenced {
            return None;
        }
        let (device, mount_point) = match (facts.fencing, facts.claims) {
            (Fencing::Missing, _) if self.mounts_no_new_storage(resource) => return None,
            (Fencing::Missing, _) => ("device", "directory"),
            (_, [Claim::MountPoint(parameter)]) => ("disk", *parameter),
            _ => return Some(UnfencedStorage::Guest(resource.name.clone())),
        };
        let device = resource.parameters.get(device);
        if device.is_some_and(|device| self.has_mirror_at(device)) {
            return None;
        }
        let path = resource.parameters.get(mount_point).or(device)?;
        Some(UnfencedStorage::Path(path.clone()))
    }

    /// Returns whether an `ocf:heartbeat:Filesystem` mounts only memory, or binds a directory of
    /// one of the group's `filesystem` resources, which has its own fencing.
    fn mounts_no_new_storage(&self, resource: &Resource) -> bool {
        let value = |name| resource.parameters.get(name).map_or("", String::as_str);
        let source = value("device");
        let is_bind = value("options").split(',').any(|option| option == "bind");
        if is_bind {
            Path::new(source).iter().all(|part| part != "..")
                && self.resources.values().any(|one| one.mounts_above(source))
        } else {
            ["tmpfs", "ramfs"].contains(&value("fstype"))
        }
    }

    /// Returns whether `device` is one of the group's mirrors. A lost node can write only to its
    /// own copy of a mirror.
    fn has_mirror_at(&self, device: &str) -> bool {
        let resources = self.resources.values();
        let mirrors = resources.filter(|one| TypeFacts::of(&one.kind).is_mirrored());
        let mut minors = mirrors.filter_map(|mirror| mirror.parameters.get("minor"));
        minors.any(|minor| device.strip_prefix("/dev/drbd") == Some(minor))
    }
}

impl Resource {
    /// Returns whether `path` lies in a file system that this resource mounts.
    pub(crate) fn mounts_above(&self, path: &str) -> bool {
        let [Claim::MountPoint(name)] = TypeFacts::of(&self.kind).claims else {
            return false;
        };
        let at = self.parameters.get(*name);
        at.is_some_and(|at| Path::new(path).starts_with(at))
    }
}

#[cfg(test)]
mod tests {
    use crate::database::{Database, Effect};

    /// Returns the unfenced storage of a group with these resources, each `KIND NAME=VALUE...`.
    fn storage_of(resources: &[&str]) -> Vec<String> {
        let mut effects = Vec::new();
        for (index, resource) in resources.iter().enumerate() {
            for word in resource.split(' ') {
                let (field, value) = match word.split_once('=') {
                    Some((name, value)) => (format!("parameters/{name}"), value),
                    None => ("kind".to_owned(), word),
                };
                let key = format!("groups/g/resources/r{index}/{field}");
                effects.push(Effect::Set(key.parse().unwrap(), value.into()));
            }
        }
        let database = Database::new().with(&effects);
        let storage = database.views().groups.get("g").unwrap().unfenced_storage();
        storage.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn memory_and_a_bind_mount_of_a_reserved_disk_are_not_unfenced() {
        let storage = storage_of(&[
            "filesystem disk=/dev/lun at=/data",
            "ocf:heartbeat:Filesystem device=none directory=/cache fstype=tmpfs",
            "ocf:heartbeat:Filesystem device=/data/etc directory=/inside options=rw,bind",
            "ocf:heartbeat:Filesystem device=/data2 directory=/beside options=bind",
            "ocf:heartbeat:Filesystem device=/data/../nfs directory=/outside options=bind",
        ]);
        assert_eq!(storage, ["/beside", "/outside"]);
    }

    #[test]
    fn a_stored_suffix_of_the_type_hides_no_storage() {
        let storage = storage_of(&["filesystem:x disk=/dev/plain at=/waived fence=none"]);
        assert_eq!(storage, ["/waived"]);
    }

    #[test]
    fn only_data_without_a_reservation_or_a_mirror_is_unfenced() {
        let storage = storage_of(&[
            "vm fence=/dev/lun,none",
            "vm",
            "mirror minor=100",
            "filesystem disk=/dev/drbd100 at=/mirrored fence=none",
            "filesystem disk=/dev/lun at=/reserved",
            "filesystem disk=/dev/plain at=/waived fence=none",
            "ocf:heartbeat:Filesystem device=server:/export directory=/nfs",
            "postgresql data=/db",
        ]);
        assert_eq!(storage, ["/nfs", "/waived", "the disks of r0"]);
    }
}
