//! Resolves a resource's sources on a standby as its start would, and reserves nothing.

use super::members::recorded_disks;
use super::multipath::is_cut_off;
use super::stack::block_of;
use super::{Phase, Store, failed_maps, foreign_use, geometry, labels, members};
use crate::kinds::filesystem::rehearsal::require_driver;
use crate::kinds::rehearsal::{Finding, Rehearsal, require_tool};
use crate::kinds::{Outcome, volume_group};
use quorum_arbiter::text::advice::unmount_caution;
use quorum_core::data_disks::{Disk, Mismatch, Source, has_private_disks, records_of, sources_of};
use scsi::disk::{Options, foreign_paths};

pub(in crate::kinds) fn rehearse(of: &Rehearsal<'_>, source: &Source) -> Result<(), Finding> {
    let host = check_tools(of, source).and_then(|()| check_kernel(of, source));
    let holdings = Store::of(&of.place.cluster).holdings(&of.group.name);
    // The thread of a run inspects the disks that it holds.
    if holdings.is_some_and(|held| held.is_legacy || held.started.contains_key(&of.resource.name)) {
        return Ok(host?);
    }
    let recorded = recorded_disks(of.views, of.place, source);
    match check_members(of, source, &recorded) {
        wrong @ Err(Finding::WrongDisk(_)) => wrong,
        // The group may attach its disks itself, so only a wrong one proves anything.
        _ if has_private_disks(of.views, of.group) => Ok(host?),
        // A fault of the host explains why members are not found, and names the cure.
        other => host.map_err(Finding::from).and(other),
    }
}

fn check_tools(of: &Rehearsal<'_>, source: &Source) -> Outcome {
    match source {
        Source::VolumeGroup(_) => volume_group::rehearsal::check_version(of.place),
        Source::Crypt(..) => require_tool("cryptsetup"),
        Source::Array(..) => require_tool("mdadm"),
        Source::Pool(_) => require_tool("zpool"),
        Source::Device(_) | Source::Listed(_) | Source::Guest(_) => Ok(()),
    }
}

fn check_kernel(of: &Rehearsal<'_>, source: &Source) -> Outcome {
    for record in records_of(of.views, &of.group.name).filter(|one| one.sources.contains(source)) {
        if let Some((disk, traits)) = block_of(&record.disk).zip(record.traits.as_ref()) {
            geometry::compare(&disk, traits)?;
            traits
                .file_systems
                .iter()
                .try_for_each(|name| require_driver(name))?;
        }
    }
    Ok(())
}

fn check_members(of: &Rehearsal<'_>, source: &Source, recorded: &[Disk]) -> Result<(), Finding> {
    let (group, is_builtin) = (&of.group.name, volume_group::is_builtin(of.place));
    if recorded.is_empty() && !is_builtin {
        return Ok(());
    }
    // Resolving a device reads it, which would block.
    if let (Source::Device(_) | Source::Crypt(..), Some(disk)) = (source, first_cut_off(recorded)) {
        return Err(Finding::LateDisk(
            Mismatch::Absent(disk.wwid.clone()).describe(group, source),
        ));
    }
    let mut found = members(of.views, of.place, source, Phase::Starting, None);
    let is_inactive = found.is_partial && found.disks.is_empty() && of.is_above_volume();
    match found
        .mismatch
        .as_ref()
        .zip(found.describe_mismatch(group, source))
    {
        Some((mismatch, text)) if mismatch.is_wrong_disk() => return Err(Finding::WrongDisk(text)),
        _ if is_inactive => return Ok(()),
        Some((Mismatch::Absent(_), text)) => return Err(Finding::LateDisk(text)),
        Some((_, text)) => return Err(Finding::Doubt(text)),
        None => {}
    }
    if let Some(why) = found.error.take() {
        return Err(Finding::LateDisk(why));
    }
    if let Source::VolumeGroup(name) = source {
        volume_group::rehearsal::check_host(name, of.place)?;
    } else {
        // udev may turn a link to a copy at any time.
        labels::compare(&mut found, source, recorded);
        if let Some((one, other)) = found.resolution.copies.pop_first() {
            return Err(Finding::Doubt(
                Mismatch::Ambiguous(one, other).describe(group, source),
            ));
        }
    }
    let mut disks = found.disks.iter().filter(|disk| disk.is_in_sysfs);
    disks.try_for_each(|disk| check_device(of, disk))
}

fn first_cut_off(disks: &[Disk]) -> Option<&Disk> {
    let mut present = disks
        .iter()
        .filter_map(|disk| Some((disk, block_of(disk)?)))
        .peekable();
    present.peek()?;
    let failed = failed_maps().unwrap_or_default();
    present.find_map(|(disk, block)| is_cut_off(&block, &failed).then_some(disk))
}

/// Asks the disk itself, because the array may have replaced it behind the kernel's back.
fn check_device(of: &Rehearsal<'_>, disk: &Disk) -> Result<(), Finding> {
    let opened = scsi::disk::open(&disk.name, &Options::default());
    let opened = opened.map_err(|why| Finding::Doubt(why.to_string()))?;
    let Disk { name, wwid, .. } = disk;
    if let Some(other) = &opened.identity.wwid
        && !scsi::disk::has_name(&opened.identity, wwid)
    {
        return Err(Finding::WrongDisk(format!(
            "{name} is now the disk {other} instead of {wwid}; correct the LUN mapping"
        )));
    }
    if let Some((_, why)) = foreign_paths(name).pop_first() {
        return Err(Finding::WrongDisk(why));
    }
    let (resources, mut own) = (of.group.resources.values(), Vec::new());
    for source in resources.flat_map(|one| sources_of(of.views, of.group, one)) {
        if let Source::Device(name) = source {
            own.push(name);
        }
    }
    match foreign_use(&opened.usages, &own).filter(|_| of.is_standby()) {
        Some(usage) => Err(Finding::Doubt(format!(
            "{usage}, outside the group; end that use; {}",
            unmount_caution("that node")
        ))),
        None => Ok(()),
    }
}
