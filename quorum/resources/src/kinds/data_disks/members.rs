//! Resolves a source to its disks. This only reads, which another node's reservation allows.

use super::stack::Block;
use super::{GroupFence, btrfs, luks, md, zfs};
use crate::kinds::vm::Machine;
use crate::kinds::{Place, Trouble, volume_group};
use quorum_core::resource::internal::{Disk, Source};
use scsi::disk::{Usage, UsageKind};
use std::collections::BTreeSet;

/// Whether the kernel already knows the members of a source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// Only the metadata on the disks names them.
    Starting,
    /// The resource is online.
    Running,
}

/// What a source is stored on.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Members {
    /// The devices that the source names.
    pub devices: Vec<String>,
    /// The disks below them.
    pub disks: Vec<Disk>,
    /// The WWIDs of the disks that are named themselves, and not through a volume.
    pub named: BTreeSet<String>,
    /// Why further devices below them cannot be reserved.
    pub unreservable: Vec<String>,
    /// Whether a device is missing, so that there may be more disks.
    pub is_partial: bool,
    /// What makes the cluster degraded, although the disks are protected.
    pub defect: Option<String>,
    /// A remark for the events.
    pub advice: Option<String>,
}

/// Returns the members of one of the sources of the resource at `place`. `before` is the previous
/// result.
///
/// # Errors
/// Fails if the source does not exist on this host.
pub fn members(
    place: &Place,
    source: &Source,
    phase: Phase,
    before: Option<&Members>,
) -> Result<Members, Trouble> {
    let devices = match source {
        Source::Device(name) => btrfs::devices(name, phase)?,
        Source::Crypt(name, _) => vec![luks::device(name)],
        Source::Listed(name) => vec![name.clone()],
        Source::Guest(_) => Machine::new(place.clone())?.fenced_devices(phase)?,
        Source::VolumeGroup(name) => volume_group::physical_volumes(name, place, phase)?,
        Source::Array(config, device) => md::legs(config, device, phase)?,
        Source::Pool(name) => zfs::devices(name, phase)?,
    };
    let mut found = Members::default();
    match (source, phase) {
        (Source::Crypt(..), Phase::Starting) => found.advice = luks::advice(&devices[0]),
        (Source::Array(config, device), Phase::Running) => {
            found.defect = md::defect(config, device);
            // The search reads all disks, so it follows only a change.
            let is_unchanged =
                before.is_some_and(|old| old.defect.is_none() && old.devices == devices);
            if found.defect.is_none() && !is_unchanged {
                found.defect = md::removed_leg(config, device, &devices);
            }
        }
        (Source::Pool(name), Phase::Running) => found.defect = zfs::defect(name),
        _ => {}
    }
    for name in &devices {
        let Some(block) = Block::named(name) else {
            if source.is_activated() && devices.len() > 1 {
                found.is_partial = true;
            } else {
                found.add(GroupFence::identify(name), true);
            }
            continue;
        };
        for below in block.disks() {
            let name = below.node();
            let disk = match below.wwid() {
                Some(wwid) => Ok(Disk {
                    wwid,
                    name,
                    is_in_sysfs: true,
                }),
                None => GroupFence::identify(&name),
            };
            found.add(disk, !block.is_volume() && !source.is_activated());
        }
    }
    Ok(Members { devices, ..found })
}

impl Members {
    fn add(&mut self, disk: Result<Disk, Trouble>, is_named: bool) {
        match disk {
            Ok(disk) => {
                self.named.extend(is_named.then(|| disk.wwid.clone()));
                if self.disks.iter().all(|known| known.wwid != disk.wwid) {
                    self.disks.push(disk);
                }
            }
            Err(why) => {
                self.unreservable.push(why.0);
                self.is_partial = true;
            }
        }
    }
}

/// Returns a value that changes when a disk is plugged into the guest at `place`, or unplugged.
#[must_use]
pub fn guest_fingerprint(place: &Place) -> Option<Vec<String>> {
    Machine::new(place.clone()).ok()?.reserved_devices()
}

/// Returns a value that shows the changes of a running source that raise no device event.
#[must_use]
pub fn source_fingerprint(source: &Source) -> Vec<String> {
    match source {
        Source::Device(name) => btrfs::mounted_with(name)
            .iter()
            .flatten()
            .map(Block::kernel_name)
            .collect(),
        Source::Array(config, device) => {
            md::legs(config, device, Phase::Running).unwrap_or_default()
        }
        Source::Pool(name) => Vec::from_iter(zfs::state(name)),
        Source::Listed(_) | Source::Guest(_) | Source::VolumeGroup(_) | Source::Crypt(..) => {
            Vec::new()
        }
    }
}

/// Returns a mount or swap area among `usages` that is on none of the group's devices.
#[must_use]
pub fn foreign_use<'a>(usages: &'a [Usage], own: &[String]) -> Option<&'a Usage> {
    let is_own = |used: Block| {
        let mut own = own.iter().filter_map(|name| Block::named(name));
        own.any(|device| device.and_above().contains(&used))
    };
    usages.iter().find(|usage| {
        !matches!(usage.kind, UsageKind::HeldBy { .. })
            && !Block::named(&usage.node).is_some_and(is_own)
    })
}
