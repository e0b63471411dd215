//! Tells the members of a volume from their copies, such as an array's snapshots, by their labels.

use super::scan::Devices;
use super::stack::block_of;
use super::{Members, names, run};
use quorum_core::data_disks::{Disk, Source};
use quorum_host::stack::Block;
use std::collections::{BTreeMap, BTreeSet};

/// Adds the copies of the found disks to the resolution, and the recorded disks that have left.
pub(super) fn compare(members: &mut Members, source: &Source, recorded: &[Disk]) {
    let tag = members.devices.first().and_then(|name| names::tag_of(name));
    let has_members = members.devices.len() > 1 && !matches!(source, Source::Guest(_));
    let searches_all = tag.is_some() || matches!(source, Source::Pool(_));
    let own = BTreeSet::from_iter(members.devices.iter().filter_map(|name| Block::named(name)));
    if own.is_empty() || !has_members && !searches_all {
        return;
    }
    let on_recorded = BTreeSet::from_iter(
        recorded
            .iter()
            .filter_map(block_of)
            .flat_map(|disk| disk.and_above()),
    );
    let mut devices = Devices::list().readable;
    devices.retain(|name| {
        Block::named(name).is_some_and(|one| {
            !one.is_volume() && (searches_all || own.contains(&one) || on_recorded.contains(&one))
        })
    });
    let labels = Vec::from_iter(read(&devices, tag).into_iter().filter_map(|(name, label)| {
        let block = Block::named(&name)?;
        let mut known = members.disks.iter().chain(recorded);
        let disk = block.disks().pop_first()?;
        let wwid = known.find(|one| disk.has_name(&one.wwid));
        let wwid = wwid.map(|one| one.wwid.clone()).or_else(|| disk.wwid())?;
        Some((own.contains(&block), wwid, label))
    }));
    let resolution = &mut members.resolution;
    let found = Vec::from_iter(labels.iter().filter(|(is_own, ..)| *is_own));
    for (_, wwid, label) in &found {
        let same = labels
            .iter()
            .filter(|(_, other, theirs)| other != wwid && theirs == label);
        resolution
            .copies
            .extend(same.map(|(_, other, _)| (wwid.clone(), other.clone())));
    }
    // A member whose label is unknown could be a copy of any disk.
    if found.len() == own.len() {
        let disks = labels.iter().map(|(_, wwid, _)| wwid.clone());
        let distinct =
            disks.filter(|wwid| resolution.copies.iter().all(|(_, other)| other != wwid));
        resolution.departed = distinct.collect();
    }
}

/// Returns the label of each device that has a readable one.
fn read(devices: &[String], tag: Option<&str>) -> Vec<(String, String)> {
    // Without a list, blkid would also read the disks that block.
    if devices.is_empty() {
        return Vec::new();
    }
    let mut arguments = vec!["-c", "/dev/null", "-o", "export"];
    arguments.extend(devices.iter().map(String::as_str));
    parse(&run("blkid", &arguments).unwrap_or_default(), tag)
}

/// Combines the volume's UUID, or else `tag`, with the member's own UUID.
fn parse(listing: &str, tag: Option<&str>) -> Vec<(String, String)> {
    let labels = listing.split("\n\n").filter_map(|entry| {
        let tags = BTreeMap::from_iter(entry.lines().filter_map(|line| line.split_once('=')));
        let member = match (tags.get("UUID_SUB"), tags.get("TYPE")) {
            (Some(member), _) => *member,
            // Metadata of version 0.90 gives all legs the same label.
            (None, Some(&"linux_raid_member")) => return None,
            (None, _) => "",
        };
        let volume = tags.get(tag.unwrap_or("UUID"))?;
        Some((
            (*tags.get("DEVNAME")?).to_owned(),
            format!("{volume} {member}"),
        ))
    });
    labels.collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_legs_of_one_array_are_no_copies_of_each_other() {
        let listing = "DEVNAME=/dev/a\nUUID=1\nUUID_SUB=2\n\nDEVNAME=/dev/b\nUUID=1\nUUID_SUB=3\n\n\
                       DEVNAME=/dev/c\nUUID=4\nTYPE=linux_raid_member\n\nDEVNAME=/dev/d\nUUID=5\n";
        let labels = super::parse(listing, None).into_iter().map(|(_, one)| one);
        assert_eq!(Vec::from_iter(labels), ["1 2", "1 3", "5 "]);
    }
}
