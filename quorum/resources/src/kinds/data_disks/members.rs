//! Resolves a source to its disks. This only reads, which another node's reservation allows.

use super::GroupFence;
use super::run;
use super::stack::{Block, entries};
use crate::kinds::vm::Machine;
use crate::kinds::{Place, Trouble, volume_group};
use quorum_core::resource::internal::{Disk, Source};
use scsi::disk::{Usage, UsageKind};
use std::collections::BTreeSet;
use std::fs::{File, read_to_string};
use std::os::unix::fs::FileExt;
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
}

/// Returns the members of one of the sources of the resource at `place`.
///
/// # Errors
/// Fails if the source does not exist on this host.
pub fn members(place: &Place, source: &Source, phase: Phase) -> Result<Members, Trouble> {
    let devices = match source {
        Source::Device(name) => btrfs_devices(name, phase)?.unwrap_or_else(|| vec![name.clone()]),
        Source::Crypt(uuid, _) if !uuid.starts_with('/') => {
            vec![format!("/dev/disk/by-uuid/{uuid}")]
        }
        Source::Listed(name) | Source::Crypt(name, _) => vec![name.clone()],
        Source::Guest(_) => Machine::new(place.clone())?.fenced_devices(phase)?,
        Source::VolumeGroup(name) => volume_group::physical_volumes(name)?,
        Source::Array(config, device) => array_devices(config, device, phase)?,
        Source::Pool(name) => pool_devices(name, phase)?,
    };
    let mut found = Members::default();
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

/// Returns the devices of a btrfs that is mounted or has several.
fn btrfs_devices(name: &str, phase: Phase) -> Result<Option<Vec<String>>, Trouble> {
    let Some(block) = Block::named(name) else {
        return Ok(None);
    };
    let mut mounted =
        entries(Path::new("/sys/fs/btrfs")).map(|one| Block::listed_in(&one.join("devices")));
    if let Some(devices) = mounted.find(|devices| devices.contains(&block)) {
        return Ok(Some(devices.iter().map(Block::node).collect()));
    }
    let id = (phase == Phase::Starting).then(|| read_btrfs_id(name));
    id.flatten().map(|id| devices_with_uuid(&id)).transpose()
}

/// Returns the ID of a btrfs with several devices, as hexadecimal digits.
fn read_btrfs_id(name: &str) -> Option<String> {
    const SUPERBLOCK_OFFSET: u64 = 64 << 10;
    let mut bytes = [0; 0x90];
    File::open(name)
        .ok()?
        .read_exact_at(&mut bytes, SUPERBLOCK_OFFSET)
        .ok()?;
    let (id, magic) = (&bytes[0x20..0x30], &bytes[0x40..0x48]);
    let device_count = u64::from_le_bytes(*bytes.last_chunk()?);
    let id = u128::from_be_bytes(id.try_into().ok()?);
    (magic == b"_BHRfS_M" && device_count > 1).then(|| format!("{id:032x}"))
}

/// Returns the device and the UUID of each array that an agent's parameters select.
pub(super) fn arrays(config: &str, devices: &str) -> Result<Vec<(String, String)>, Trouble> {
    let text = read_to_string(config).map_err(|why| Trouble(format!("{config}: {why}")))?;
    let joined = text.replace("\n ", " ").replace("\n\t", " ");
    let arrays = Vec::from_iter(joined.lines().filter_map(|line| {
        let mut words = line.strip_prefix("ARRAY")?.split_whitespace();
        let device = words.next()?;
        let uuid =
            words.find_map(|word| word.strip_prefix("UUID=").or(word.strip_prefix("uuid=")))?;
        let is_selected = devices.split(' ').any(|one| one == device || one == "auto");
        is_selected.then(|| (device.to_owned(), uuid.to_owned()))
    }));
    if arrays.is_empty() {
        return Err(Trouble(format!(
            "{config} has no UUID for {devices}; add the output of `mdadm --detail --scan`"
        )));
    }
    Ok(arrays)
}

/// Returns the legs of arrays. A leg that the kernel has failed is stale, and no member any more.
fn array_devices(config: &str, devices: &str, phase: Phase) -> Result<Vec<String>, Trouble> {
    let mut found = Vec::new();
    for (device, uuid) in arrays(config, devices)? {
        if phase == Phase::Starting {
            found.extend(devices_with_uuid(&uuid)?);
            continue;
        }
        let legs = Block::named(&device).map(|array| {
            let state = |leg: &Block| array.read(&format!("md/dev-{}/state", leg.kernel_name()));
            Vec::from_iter(array.slaves().into_iter().map(|leg| (state(&leg), leg)))
        });
        let mut legs = legs.unwrap_or_default();
        legs.retain(|(state, _)| !state.contains("faulty"));
        if !legs.iter().any(|(state, _)| state.contains("in_sync")) {
            return Err(Trouble(format!("{device} has no working disk")));
        }
        found.extend(legs.iter().map(|(_, leg)| leg.node()));
    }
    Ok(found)
}

fn pool_devices(name: &str, phase: Phase) -> Result<Vec<String>, Trouble> {
    if phase == Phase::Starting {
        let members = devices_with("TYPE=zfs_member")?;
        let mut named = devices_with(&format!("LABEL={name}"))?;
        named.retain(|one| members.contains(one));
        if named.is_empty() {
            return Err(Trouble(format!(
                "no disk of the pool {name} is visible on this node"
            )));
        }
        return Ok(named);
    }
    // `zpool` hangs while the pool is suspended.
    let state = read_to_string(format!("/proc/spl/kstat/zfs/{name}/state")).unwrap_or_default();
    if !["ONLINE", "DEGRADED"].contains(&state.trim()) {
        return Err(Trouble(format!("the pool {name} is not online")));
    }
    Ok(device_names(&run("zpool", &["status", "-P", name])?))
}

fn devices_with_uuid(uuid: &str) -> Result<Vec<String>, Trouble> {
    let mut tag = String::from("UUID=");
    for (index, digit) in uuid.chars().filter(char::is_ascii_hexdigit).enumerate() {
        tag.extend([8, 12, 16, 20].contains(&index).then_some('-'));
        tag.push(digit.to_ascii_lowercase());
    }
    devices_with(&tag)
}

/// Reads the signatures of all devices, because a cache misses what another node has written.
fn devices_with(tag: &str) -> Result<Vec<String>, Trouble> {
    let found = run("blkid", &["-c", "/dev/null", "-o", "device", "-t", tag]);
    let found = found.map_err(|why| Trouble(format!("found no device with {tag} ({why})")))?;
    Ok(device_names(&found))
}

fn device_names(output: &str) -> Vec<String> {
    let words = output
        .split_whitespace()
        .filter(|word| word.starts_with("/dev/"));
    words.map(str::to_owned).collect()
}
