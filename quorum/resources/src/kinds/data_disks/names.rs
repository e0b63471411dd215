//! Recognises the names of devices that can mean another disk on another node.

use super::luks;
use scsi::host::names::StableNames;
use std::collections::BTreeMap;
use std::path::Path;

/// The links that follow a disk's contents, and so may lead to a copy, each with blkid's tag.
const CONTENT_LINKS: [(&str, &str); 4] = [
    ("/dev/disk/by-uuid/", "UUID"),
    ("/dev/disk/by-label/", "LABEL"),
    ("/dev/disk/by-partuuid/", "PARTUUID"),
    ("/dev/disk/by-partlabel/", "PARTLABEL"),
];

/// The names that depend on the order of discovery, or on the number of a LUN.
const LOCAL_NAMES: [&str; 6] = [
    "/dev/sd",
    "/dev/nvme",
    "/dev/dm-",
    "/dev/mapper/mpath",
    "/dev/disk/by-id/dm-name-mpath",
    "/dev/disk/by-path/",
];

/// Returns blkid's tag for a name that follows a disk's contents.
pub(super) fn tag_of(name: &str) -> Option<&'static str> {
    let link = CONTENT_LINKS
        .iter()
        .find(|(prefix, _)| name.starts_with(prefix));
    link.map(|(_, tag)| *tag)
}

fn is_unstable(name: &str) -> bool {
    tag_of(name).is_some() || LOCAL_NAMES.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns the unstable names of shared disks among a resource's parameters.
#[must_use]
pub fn unstable_names(parameters: &BTreeMap<String, String>) -> Vec<String> {
    let lists = ["disk", "fence"]
        .into_iter()
        .filter_map(|name| parameters.get(name));
    let names = lists
        .flat_map(|list| list.split(','))
        .map(|name| name.trim().to_owned());
    let encrypted = parameters
        .get("encrypted_dev")
        .map(|name| luks::device(name));
    names
        .chain(encrypted)
        .filter(|name| is_unstable(name))
        .collect()
}

/// Returns a warning if `name` is unstable, and this host has a stable name for its device.
#[must_use]
pub fn name_warning(name: &str, parameters: &BTreeMap<String, String>) -> Option<String> {
    let names = is_unstable(name).then(|| StableNames::read(Path::new("/dev")))?;
    // The agent `crypt` takes any name with three hyphens for a UUID.
    let is_usable =
        |one: &&str| !parameters.contains_key("encrypted_dev") || one.matches('-').count() < 3;
    Some(format!(
        "{name} can mean another disk on another node or after a change of the LUNs; its stable \
         name is {}",
        names.all_of(name).into_iter().find(is_usable)?
    ))
}
