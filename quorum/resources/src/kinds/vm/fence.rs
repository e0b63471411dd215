//! Decides which disks are reserved for a guest.
//!
//! | block device that the guest writes | treatment |
//! |---|---|
//! | a disk listed in `fence`, or a volume on such disks | protected by those disks |
//! | any other disk with reservations | reserved |
//! | anything else | refused, unless `fence` includes `none` |
//!
//! A guest created by version 0.1.2 with `fence` set reserves only the listed disks.

use super::Machine;
use super::qemu::wait;
use super::storage::{Access, Medium, Storage};
use crate::kinds::data_disks::stack::block_of;
use crate::kinds::data_disks::store::holdings_at;
use crate::kinds::data_disks::{Phase, members};
use crate::kinds::filesystem::{ReservationSupport, ReservedDisk};
use crate::kinds::{Outcome, Trouble};
use quorum_core::data_disks::{Disk, Source};
use quorum_host::stack::Block;
use scsi::disk::{has_name, is_same_unit};
use std::fs::{canonicalize, metadata, read_dir, read_to_string};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a hot plug waits for the service to reserve the disk.
const HOT_PLUG_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum depth of stacked volumes.
const DEPTH_MAX: usize = 8;

/// What keeps a second host from writing a block device.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Protection {
    /// The device's own reservation.
    Own,
    /// The reservations on the disks listed in the `fence` parameter.
    Named,
    Nothing,
}

/// The disks that a guest must not reserve because the cluster already uses them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClaimedDisks {
    /// The world-wide names of the quorum disks.
    pub quorum_disks: Vec<String>,
    /// The names of disks and images, each with the group that uses it.
    pub of_groups: Vec<(String, String)>,
}

impl ClaimedDisks {
    /// Rejects an image or disk that the cluster already uses, even under another name.
    pub(super) fn check(&self, name: &str, is_device: bool) -> Outcome {
        let identity = |name: &str| {
            let found = is_device.then(|| ReservedDisk::identity(name, COMMAND_TIMEOUT));
            found.flatten().unwrap_or_default()
        };
        let own = identity(name);
        if self.quorum_disks.iter().any(|wwid| has_name(&own, wwid)) {
            return Err(Trouble(format!("{name} is a quorum disk")));
        }
        let real = |name: &str| canonicalize(name).unwrap_or_else(|_| name.into());
        let mut others = self.of_groups.iter();
        let is_same = |other: &str| {
            real(other) == real(name) || own.wwid.is_some() && is_same_unit(&identity(other), &own)
        };
        match others.find(|(other, _)| is_same(other)) {
            Some((_, group)) => Err(Trouble(format!("{name} belongs to the group {group}"))),
            None => Ok(()),
        }
    }
}

impl Machine {
    /// Returns the block device for `storage`, if the guest is its only writer and the group does
    /// not provide it.
    pub(super) fn device_of(&self, storage: &Storage) -> Result<Option<String>, Trouble> {
        if storage.access != Access::Exclusive || self.settings.is_provided_by_group(&storage.name)
        {
            return Ok(None);
        }
        Ok(match &storage.medium {
            Medium::Block => Some(storage.name.clone()),
            Medium::Volume(pool) if self.settings.is_strict => {
                let path = self.virsh.volume_path(pool, &storage.name)?;
                sysfs_directory(&path).map(|_| path)
            }
            Medium::Volume(_)
            | Medium::File
            | Medium::State(_)
            | Medium::Network
            | Medium::Local => None,
        })
    }

    pub(super) fn protection(&self, device: &str) -> Result<Protection, Trouble> {
        let settings = &self.settings;
        let named: Vec<PathBuf> = settings
            .fence_disks
            .iter()
            .filter_map(|one| sysfs_directory(one))
            .collect();
        let is_named = settings.fence_disks.iter().any(|one| one == device)
            || sysfs_directory(device)
                .is_some_and(|device| is_entirely_on_disks(&device, &named, DEPTH_MAX));
        // The service reserves the further disks of a volume that has outgrown the list.
        let has_grown = || {
            let listed = Vec::from_iter(
                settings
                    .fence_disks
                    .iter()
                    .filter_map(|one| Block::named(one))
                    .flat_map(|one| one.disks()),
            );
            let volume = Block::named(device).filter(Block::is_volume);
            !settings.is_waived
                && volume.is_some_and(|one| one.disks().iter().any(|disk| listed.contains(disk)))
                && holdings_at(&self.place).is_some()
        };
        if is_named || has_grown() {
            return Ok(Protection::Named);
        }
        if settings.fence_disks.is_empty() && !settings.is_waived {
            return Ok(Protection::Own);
        }
        // Trust the operator if `fence` lists a disk that is accessed from user space. Only the
        // operator knows what that disk holds.
        let is_vouched = settings.fence_disks.iter().any(|one| !one.starts_with('/'));
        let otherwise = if is_vouched {
            Protection::Named
        } else {
            Protection::Nothing
        };
        if !settings.is_strict {
            return Ok(otherwise);
        }
        Ok(
            match ReservedDisk::query_support(device, COMMAND_TIMEOUT)? {
                ReservationSupport::Disk => Protection::Own,
                // Other groups may use the other partitions.
                ReservationSupport::Partition | ReservationSupport::None
                    if settings.is_waived || is_vouched =>
                {
                    otherwise
                }
                // If reserving the device fails, that error gives the operator advice.
                ReservationSupport::Partition | ReservationSupport::None => Protection::Own,
            },
        )
    }

    /// Returns the disks of the running guest, including those that were plugged in.
    pub(in crate::kinds) fn reserved_devices(&self) -> Option<Vec<String>> {
        let mut devices = self.notes.requested_disks(&self.place.assignment);
        devices.extend(self.notes.reserved_disks(&self.place.assignment)?);
        devices.sort();
        devices.dedup();
        Some(devices)
    }

    /// Has the service log and take a hot-plugged disk, unless the guest reserves its own disks.
    /// Only the first request for a disk waits.
    pub(super) fn request_disk(&self, device: &str) -> Outcome {
        let Self { place, notes, .. } = self;
        if holdings_at(place).is_none() {
            return Ok(());
        }
        let source = Source::Listed(device.to_owned());
        let is_held = |wwid: &str| {
            holdings_at(place)
                .is_some_and(|held| held.disks_of(&place.resource).any(|one| one.wwid == wwid))
        };
        let found = members::find(place, &source, Phase::Running, None, &[], &is_held)?;
        if found.named.is_empty() {
            // This fails with advice. The disks below a volume are reserved only if `fence` says so.
            return ReservedDisk::new(place, device, COMMAND_TIMEOUT)?.verify();
        }
        let (mut requested, mut timeout) =
            (notes.requested_disks(&place.assignment), Duration::ZERO);
        if !requested.iter().any(|one| one == device) {
            requested.push(device.to_owned());
            notes.record_requested_disks(&place.assignment, &requested)?;
            timeout = HOT_PLUG_TIMEOUT;
        }
        // The service may take the disk under a name that it was recorded with earlier.
        let is_taken = |disk: &Disk| {
            is_held(&disk.wwid)
                || block_of(disk).is_some_and(|block| block.names().iter().any(|one| is_held(one)))
        };
        if wait(timeout, || found.disks.iter().all(is_taken)) {
            return Ok(());
        }
        Err(Trouble(format!(
            "{device} could not be reserved; see `qctl status`"
        )))
    }

    /// Withdraws the requests for disks that the guest no longer has.
    pub(super) fn withdraw_requests(&self, is_gone: impl Fn(&String) -> bool) -> Outcome {
        let mut requested = self.notes.requested_disks(&self.place.assignment);
        if !requested.iter().any(&is_gone) {
            return Ok(());
        }
        requested.retain(|one| !is_gone(one));
        self.notes
            .record_requested_disks(&self.place.assignment, &requested)
    }

    /// Returns the reserved disks, and the volumes that rely on them.
    pub(in crate::kinds) fn fenced_devices(&self, phase: Phase) -> Result<Vec<String>, Trouble> {
        let running = self.reserved_devices().filter(|_| phase == Phase::Running);
        let mut devices = running.map_or_else(|| self.disks_to_reserve(), Ok)?;
        if self
            .settings
            .fence_disks
            .iter()
            .any(|one| !one.starts_with('/'))
        {
            return Ok(devices);
        }
        for storage in &self.settings.definition.storage {
            if let Some(device) = self.device_of(storage)?
                && Block::named(&device).is_some_and(|one| one.is_volume())
                && self.protection(&device)? == Protection::Named
            {
                devices.push(device);
            }
        }
        Ok(devices)
    }

    /// The disks that a start reserves.
    pub(super) fn disks_to_reserve(&self) -> Result<Vec<String>, Trouble> {
        let mut disks = self.settings.fence_disks.clone();
        for storage in &self.settings.definition.storage {
            if let Some(device) = self.device_of(storage)?
                && !disks.contains(&device)
                && self.protection(&device)? == Protection::Own
            {
                disks.push(device);
            }
        }
        Ok(disks)
    }
}

/// Returns the sysfs directory of a block device.
fn sysfs_directory(name: &str) -> Option<PathBuf> {
    let found = metadata(name).ok();
    let number = found
        .filter(|one| one.file_type().is_block_device())?
        .rdev();
    let (major, minor) = (libc::major(number), libc::minor(number));
    canonicalize(format!("/sys/dev/block/{major}:{minor}")).ok()
}

/// Returns whether all data of `device` is on `disks`. Both are given as sysfs directories.
fn is_entirely_on_disks(device: &Path, disks: &[PathBuf], depth: usize) -> bool {
    // Map a partition to its disk, because a reservation covers the whole disk. In sysfs, the disk
    // is the partition's parent directory.
    let whole = |one: &Path| match one.parent() {
        Some(disk) if one.join("partition").exists() => disk.to_owned(),
        Some(_) | None => one.to_owned(),
    };
    let device = whole(device);
    if disks.iter().any(|disk| whole(disk) == device) {
        return true;
    }
    let below = read_dir(device.join("slaves")).into_iter().flatten();
    let below = below
        .flatten()
        .filter_map(|one| canonicalize(one.path()).ok());
    let below: Vec<bool> = below
        .map(|one| depth > 0 && is_entirely_on_disks(&one, disks, depth - 1))
        .collect();
    let uuid = read_to_string(device.join("dm/uuid")).unwrap_or_default();
    // The paths of a multipath device all lead to one disk.
    below.contains(&true) && (uuid.starts_with("mpath-") || !below.contains(&false))
}

#[cfg(test)]
mod tests {
    use super::{
        COMMAND_TIMEOUT, DEPTH_MAX, HOT_PLUG_TIMEOUT, Machine, Phase, ReservedDisk,
        is_entirely_on_disks, wait,
    };
    use crate::kinds::Place;
    use crate::kinds::data_disks::{GroupFence, Store};
    use crate::kinds::vm::Definition;
    use quorum_arbiter::host::confined_runtime_dir;
    use quorum_core::data_disks::{HeldDisk, Holdings, Source};
    use std::collections::BTreeSet;
    use std::fs::{create_dir_all, remove_dir_all, write};
    use std::os::unix::fs::symlink;
    use test_support::Scratch;

    #[test]
    fn a_hot_plugged_lun_is_left_to_the_service() {
        let cluster = format!("hot-plug-{}", std::process::id());
        let (top, store) = (Scratch::vacant(), Store::of(&cluster));
        let sources = BTreeSet::from([Source::Guest("vm".into())]);
        let mut holdings = Holdings {
            group: "web".into(),
            assignment: "1.5".parse().unwrap(),
            started: [("vm".into(), sources.clone())].into(),
            ..Holdings::default()
        };
        store.save(&holdings).unwrap();
        create_dir_all(&top).unwrap();
        let xml = "<domain type='kvm'><name>web</name><memory>4096</memory></domain>";
        let mut place = Place::of_resource(&cluster, "a", "web", "vm", crate::kinds::vm::TYPE);
        place.assignment = "1.5".into();
        place
            .parameters
            .extend(Definition::parse(xml).unwrap().parameters());
        let open = || {
            let mut machine = Machine::new(place.clone()).unwrap();
            machine.notes.directory.clone_from(&top);
            machine
        };
        let (machine, lun) = (open(), format!("emu:{}/lun?nexus=a", top.display()));
        machine.notes.record_reserved_disks("1.5", &[]).unwrap();
        let own = ReservedDisk::new(&place, &lun, COMMAND_TIMEOUT).unwrap();
        let wanted = || machine.fenced_devices(Phase::Running).unwrap();
        std::thread::scope(|scope| {
            let request = scope.spawn(|| open().request_disk(&lun));
            assert!(wait(HOT_PLUG_TIMEOUT, || wanted().contains(&lun)));
            assert!(machine.request_disk(&lun).is_err() && own.take(&mut |_| {}).is_err());
            let disk = GroupFence::identify(&lun).unwrap();
            let fence = GroupFence::new(&cluster, ("web", holdings.assignment), &disk, None);
            fence.take(&mut |_| {}).unwrap();
            holdings.taken.insert(disk.wwid.clone());
            holdings.disks.insert(
                disk.wwid.clone(),
                HeldDisk {
                    disk,
                    token: 1,
                    sources,
                    traits: None,
                },
            );
            store.save(&holdings).unwrap();
            request.join().unwrap().unwrap();
        });
        own.release().unwrap();
        own.take(&mut |_| {}).unwrap();
        machine.withdraw_requests(|_| true).unwrap();
        assert!(wanted().is_empty());
        remove_dir_all(confined_runtime_dir().join("data-disks").join(&cluster)).unwrap();
    }

    #[test]
    fn a_volume_is_covered_only_if_every_disk_below_it_is_named() {
        let top = Scratch::vacant();
        let [partition, sda, sdb, volume] =
            ["sda/sda1", "sda", "sdb", "dm-0"].map(|one| top.join(one));
        for directory in [&partition, &sdb, &volume.join("slaves")] {
            create_dir_all(directory).unwrap();
        }
        write(partition.join("partition"), "1").unwrap();
        symlink(&partition, volume.join("slaves/sda1")).unwrap();
        let one = [sda.clone()];
        assert!(is_entirely_on_disks(&volume, &one, DEPTH_MAX));
        assert!(!is_entirely_on_disks(&sdb, &one, DEPTH_MAX));
        symlink(&sdb, volume.join("slaves/sdb")).unwrap();
        assert!(!is_entirely_on_disks(&volume, &one, DEPTH_MAX));
        assert!(is_entirely_on_disks(&volume, &[sda, sdb], DEPTH_MAX));
    }
}
