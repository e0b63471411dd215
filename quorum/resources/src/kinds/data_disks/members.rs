//! Resolves a source to its disks. This only reads, which another node's reservation allows.

use super::scan::is_readable;
use super::{GroupFence, btrfs, geometry, is_unused, labels, luks, md, name_warning, zfs};
use crate::kinds::vm::Machine;
use crate::kinds::{Place, Trouble, volume_group};
use quorum_core::data_disks::{Disk, Mismatch, Record, Resolution, Source, Traits, records_of};
use quorum_core::views::Views;
use quorum_host::btrfs::mounted_with;
use quorum_host::mounts::Table;
use quorum_host::stack::Block;
use scsi::disk::{Usage, UsageKind};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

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
    /// Remarks for the events.
    pub advice: Vec<String>,
    /// Why the source could not be resolved at all.
    pub error: Option<String>,
    /// How this host sees each disk, by WWID.
    pub traits: BTreeMap<String, Traits>,
    /// Why these disks must not be used.
    pub mismatch: Option<Mismatch>,
    pub(super) resolution: Resolution,
}

/// Returns the members of one of the sources of the resource at `place`, and compares them with the
/// records. `before` is the previous result.
#[must_use]
pub fn members(
    views: &Views,
    place: &Place,
    source: &Source,
    phase: Phase,
    before: Option<&Members>,
) -> Members {
    let recorded = recorded_disks(views, place, source);
    let is_known = |name: &str| Record::of(views, name).is_some() || is_quorum_disk(views, name);
    let all = find(place, source, phase, before, &recorded, &is_known);
    let mut all = all.unwrap_or_else(|why| Members {
        is_partial: true,
        error: Some(why.0),
        ..Members::default()
    });
    let found = BTreeSet::from_iter(all.disks.iter().map(|disk| disk.wwid.clone()));
    let has_new = found
        .iter()
        .any(|wwid| recorded.iter().all(|one| one.wwid != *wwid));
    // The search for copies reads other disks, so an ordinary failover does without it.
    if phase == Phase::Starting && (has_new || matches!(source, Source::Pool(_))) {
        labels::compare(&mut all, source, &recorded);
    }
    let missing = recorded.iter().filter(|disk| !found.contains(&disk.wwid));
    let absent = missing.filter(|disk| !disk.is_in_sysfs || !is_readable(disk));
    all.resolution.absent = absent.map(|disk| disk.wwid.clone()).collect();
    (all.resolution.found, all.resolution.is_partial) = (found, all.is_partial);
    let mismatch = all.resolution.check(views, &place.group, source).err();
    all.mismatch = mismatch.filter(|one| {
        phase == Phase::Starting || one.is_wrong_disk() && !all.is_from_kernel(source, &recorded)
    });
    all
}

pub(super) fn recorded_disks(views: &Views, place: &Place, source: &Source) -> Vec<Disk> {
    let records = records_of(views, &place.group).filter(|one| one.sources.contains(source));
    records.map(|one| one.disk.clone()).collect()
}

fn is_quorum_disk(views: &Views, name: &str) -> bool {
    let (single, set) = (&views.cluster.disk, &views.cluster.disks);
    single.as_deref() == Some(name) || set.iter().any(|set| set.place(name).is_some())
}

/// Resolves a source, without comparing the result with the `recorded` disks. A disk with several
/// world-wide names gets one that `is_known`.
pub(in crate::kinds) fn find(
    place: &Place,
    source: &Source,
    phase: Phase,
    before: Option<&Members>,
    recorded: &[Disk],
    is_known: &dyn Fn(&str) -> bool,
) -> Result<Members, Trouble> {
    let devices = match source {
        Source::Device(name) => btrfs::devices(name, phase)?,
        Source::Crypt(name, _) => vec![luks::device(name)],
        Source::Listed(name) => vec![name.clone()],
        Source::Guest(_) => Machine::new(place.clone())?.fenced_devices(phase)?,
        Source::VolumeGroup(name) => volume_group::physical_volumes(name, place, phase, recorded)?,
        Source::Array(config, device) => md::legs(config, device, phase)?,
        Source::Pool(name) => zfs::devices(name, phase)?,
    };
    let mut found = Members::default();
    match (source, phase) {
        (Source::Crypt(..), Phase::Starting) => found.advice.extend(luks::advice(&devices[0])),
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
    let is_configured = !source.is_redundant() && !matches!(source, Source::VolumeGroup(_));
    for name in &devices {
        let selector = if matches!(source, Source::Guest(_)) {
            Some(name.clone())
        } else {
            // An empty selector lets a later `uuid` count as an edit.
            let uuid = place.parameters.get("uuid").cloned().unwrap_or_default();
            volume_group::is_builtin(place).then_some(uuid)
        };
        let wwids = found.add_device(name, source, devices.len() > 1, is_known);
        if let Some(selector) = selector {
            for wwid in &wwids {
                let selectors = &mut found.traits.entry(wwid.clone()).or_default().selectors;
                selectors
                    .entry(source.clone())
                    .or_default()
                    .insert(selector.clone());
            }
            found
                .resolution
                .selected
                .entry(selector.clone())
                .or_default()
                .extend(wwids);
        }
        if is_configured && phase == Phase::Starting {
            found.advice.extend(name_warning(name, &place.parameters));
        }
    }
    Ok(Members { devices, ..found })
}

/// Returns the types of the file systems that are mounted from a device.
fn mounted_types(name: &str) -> io::Result<BTreeSet<String>> {
    let table = Table::own()?;
    let mounts = table
        .iter()
        .filter(|one| one.is_of(Path::new(name)) == Some(true));
    Ok(mounts.map(|one| one.driver.clone()).collect())
}

impl Members {
    /// Returns the message for the mismatch, with the cause if the disk is there.
    #[must_use]
    pub fn describe_mismatch(&self, group: &str, source: &Source) -> Option<String> {
        let mismatch = self.mismatch.as_ref()?;
        let text = mismatch.describe(group, source);
        Some(match (mismatch, &self.error) {
            (Mismatch::NotFound(_), Some(why)) => format!("{text}. The cause: {why}"),
            _ => text,
        })
    }

    /// Returns whether a running source's disks are those that the kernel uses. A plain name can
    /// turn to another disk while the original is mounted.
    fn is_from_kernel(&self, source: &Source, recorded: &[Disk]) -> bool {
        let mut new = self
            .disks
            .iter()
            .filter(|disk| recorded.iter().all(|one| one.wwid != disk.wwid));
        match source {
            Source::Array(..) | Source::Pool(_) => true,
            Source::VolumeGroup(_) => new.any(|disk| !is_unused(disk)),
            Source::Device(name) if mounted_with(name).is_some() => true,
            Source::Device(_) | Source::Listed(_) | Source::Guest(_) | Source::Crypt(..) => {
                new.all(|disk| self.resolution.stacked.contains(&disk.wwid))
            }
        }
    }

    /// Adds the disks below a device, and returns their WWIDs.
    fn add_device(
        &mut self,
        name: &str,
        source: &Source,
        has_others: bool,
        is_known: &dyn Fn(&str) -> bool,
    ) -> Vec<String> {
        let Some(block) = Block::named(name) else {
            if source.is_activated() && has_others {
                self.is_partial = true;
                return Vec::new();
            }
            return Vec::from_iter(self.add(GroupFence::identify(name), true));
        };
        let mut wwids = Vec::new();
        for below in block.disks() {
            let disk = match below.recorded_name(is_known) {
                Some(wwid) => Ok(Disk {
                    wwid,
                    name: below.node(),
                    is_in_sysfs: true,
                }),
                None => GroupFence::identify(&below.node()),
            };
            if let Some(wwid) = self.add(disk, !block.is_volume() && !source.is_activated()) {
                let traits = self.traits.entry(wwid.clone()).or_default();
                traits.merge(&geometry::traits_of(&below, &block));
                match mounted_types(name) {
                    Ok(types) => traits.file_systems.extend(types),
                    Err(why) => self.error = Some(why.to_string()),
                }
                self.resolution
                    .stacked
                    .extend(block.is_volume().then(|| wwid.clone()));
                wwids.push(wwid);
            }
        }
        wwids
    }

    fn add(&mut self, disk: Result<Disk, Trouble>, is_named: bool) -> Option<String> {
        match disk {
            Ok(disk) => {
                self.named.extend(is_named.then(|| disk.wwid.clone()));
                if self.disks.iter().all(|known| known.wwid != disk.wwid) {
                    self.disks.push(disk.clone());
                }
                Some(disk.wwid)
            }
            Err(why) => {
                self.unreservable.push(why.0);
                self.is_partial = true;
                None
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
        Source::Device(name) => mounted_with(name)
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
