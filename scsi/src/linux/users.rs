//! Finds out how this host uses a disk, through any of the disk's block nodes. The safety checks
//! for dangerous commands rely on this.
//!
//! ```text
//!  LUN ── sdb ── sdb1        mounted? used for swap? held?
//!   │      └──── dm-0 (map) ── dm-1 (LVM)   and so on upwards
//!   └──── sdc (another path) …
//! ```
//!
//! Invariants:
//! * Every path to the LUN is found by WWID and checked, whichever one was named.
//! * Holders are checked recursively.
//! * A multipath map over the LUN's own paths counts as a path, not as a use.
//! * The mapping of a partition counts as a partition, not as a use.
//! * A mount table that cannot be read counts as a use.
//!
//! Use by other hosts is not visible.

use super::partitions;
use super::resolve::{self, ResolvedDevice, ScsiDisk};
use super::sysfs::{self, Roots};
use crate::disk::{Disk, Identity, Usage, UsageKind};
use crate::host::mounts::{Mount, Table, unescape};
use crate::wire::vpd::DeviceIdentification;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

/// Maximum depth of stacked block devices. No real stack is deeper, and the limit keeps a cycle in
/// sysfs from hanging the scan.
const HOLDER_DEPTH_MAX: usize = 16;

/// The data needed to find out how this host uses any disk. Collecting the data scans all block
/// devices, so a caller with many disks should collect it once.
pub(super) struct Inventory<'a> {
    roots: &'a Roots,
    nodes_by_wwid: BTreeMap<String, Vec<String>>,
    tables: MountAndSwapTables,
}

impl<'a> Inventory<'a> {
    pub(super) fn read(roots: &'a Roots) -> Self {
        let mut nodes_by_wwid: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for name in whole_disks(roots, |_| true) {
            if let Some(wwid) = wwid_of(&name, roots) {
                nodes_by_wwid.entry(wwid).or_default().push(name);
            }
        }
        Self {
            roots,
            nodes_by_wwid,
            tables: MountAndSwapTables::read(roots),
        }
    }

    /// Returns the uses of a SCSI disk through any path.
    pub(super) fn scsi_usages(&self, disk: &ScsiDisk) -> Vec<Usage> {
        let nodes = self
            .nodes_sharing_wwid(&disk.device)
            .chain(disk.block.clone());
        self.tables.usages(&nodes.collect(), self.roots)
    }

    /// Returns the uses of a multipath disk, through the map or directly through its paths.
    pub(super) fn multipath_usages(
        &self,
        map: &str,
        paths: &[ScsiDisk],
        namespaces: &[String],
    ) -> Vec<Usage> {
        let mut nodes = BTreeSet::from([map.to_owned()]);
        for path in namespaces {
            nodes.insert(path.clone());
            nodes.extend(self.nodes_sharing_wwid(&self.roots.block(path)));
        }
        for path in paths {
            nodes.extend(path.block.clone());
            nodes.extend(self.nodes_sharing_wwid(&path.device));
        }
        self.tables.usages(&nodes, self.roots)
    }

    /// Returns the uses of an NVMe namespace.
    pub(super) fn nvme_usages(&self, block: &str) -> Vec<Usage> {
        let mut nodes = BTreeSet::from([block.to_owned()]);
        nodes.extend(self.nodes_sharing_wwid(&self.roots.block(block)));
        self.tables.usages(&nodes, self.roots)
    }

    /// Returns the block nodes with the same WWID as the device in this sysfs directory.
    fn nodes_sharing_wwid(&self, dir: &Path) -> impl Iterator<Item = String> {
        let wwid = sysfs::read_text(&dir.join("wwid"));
        let nodes = wwid.and_then(|wwid| self.nodes_by_wwid.get(&wwid));
        nodes.into_iter().flatten().cloned()
    }
}

/// Adds the kernel's device nodes and their uses to `disk`. A disk opened from user space
/// (`iscsi://`) has such nodes if the kernel is also attached to it. Matches on all of the unit's
/// names, because different kernels show different names.
#[must_use]
pub fn with_attached(mut disk: Disk, roots: &Roots) -> Disk {
    let nodes = nodes_with_names(&disk.identity, roots);
    disk.usages = usages(&nodes, roots);
    disk.attached = nodes.iter().map(|node| roots.node(node)).collect();
    if !disk.attached.is_empty() {
        disk.remarks.push(format!(
            "the disk is also attached to this host as {}; that attachment uses another nexus, which this session does not fence",
            disk.attached.join(", ")
        ));
    }
    disk
}

/// Returns the uses of a block device through any path. Uses of a whole disk also count for its
/// partitions.
pub(super) fn block_usages(name: &str, disk: Option<&str>, roots: &Roots) -> Vec<Usage> {
    let wwid = |name: &str| {
        let dir = roots.block(name);
        sysfs::read_text(&dir.join("device/wwid")).or_else(|| sysfs::read_text(&dir.join("wwid")))
    };
    let paths = |name: &str| {
        let mut nodes = wwid(name).map_or_else(BTreeSet::new, |wwid| nodes_with_wwid(&wwid, roots));
        nodes.insert(name.to_owned());
        nodes
    };
    let Some(disk) = disk else {
        return usages(&paths(name), roots);
    };
    let number = partitions::number(name, roots);
    let disks = paths(disk);
    let same = |part: &String| partitions::number(part, roots) == number;
    let mut parts: BTreeSet<String> = disks
        .iter()
        .flat_map(|disk| partitions::of(disk, roots))
        .filter(same)
        .collect();
    parts.insert(name.to_owned());
    let mut found: BTreeSet<Usage> = usages(&parts, roots).into_iter().collect();
    let tables = MountAndSwapTables::read(roots);
    for disk in &disks {
        found.extend(tables.uses_of(disk, roots));
        // Count a multipath map as a use here. The map exposes the partition as another device,
        // which may be in use.
        for holder in other_holders(disk, roots) {
            found.insert(Usage {
                node: roots.node(disk),
                kind: held_by(&holder, roots),
            });
        }
    }
    found.into_iter().collect()
}

/// Returns every block node through which this host may have written to the disk: all paths, their
/// multipath maps, and the partitions of both. Empty if `name` is not a kernel disk.
#[must_use]
pub fn block_nodes(name: &str, roots: &Roots) -> Vec<String> {
    let (disks, wwid_dirs) = match resolve::resolve(name, roots) {
        Ok(ResolvedDevice::Scsi(disk)) => (
            BTreeSet::from_iter(disk.block.clone()),
            vec![disk.device.clone()],
        ),
        Ok(ResolvedDevice::Multipath {
            map,
            paths,
            namespaces,
        }) => (
            paths
                .iter()
                .filter_map(|path| path.block.clone())
                .chain(namespaces.iter().cloned())
                .chain([map])
                .collect(),
            paths
                .iter()
                .map(|path| path.device.clone())
                .chain(namespaces.iter().map(|path| roots.block(path)))
                .collect(),
        ),
        Ok(ResolvedDevice::Nvme { block }) => {
            (BTreeSet::from([block.clone()]), vec![roots.block(&block)])
        }
        Err(_) => return Vec::new(),
    };
    let mut nodes = disks;
    for dir in wwid_dirs {
        if let Some(wwid) = sysfs::read_text(&dir.join("wwid")) {
            nodes.extend(nodes_with_wwid(&wwid, roots));
        }
    }
    let maps: Vec<String> = nodes
        .iter()
        .flat_map(|node| sysfs::list_dir(&roots.block(node).join("holders")))
        .filter(|holder| is_map_over(holder, &nodes, roots))
        .collect();
    nodes.extend(maps);
    let parts: Vec<String> = nodes
        .iter()
        .flat_map(|node| partitions::of(node, roots))
        .collect();
    nodes.extend(parts);
    nodes.iter().map(|node| roots.node(node)).collect()
}

/// Returns the block devices that a user of the disk `name` would open exclusively. These are
/// either the disk and its partitions, or the multipath map over the disk. A map whose partitions
/// are mapped is always claimed, so those take its place. Excludes other paths to the disk. Returns
/// an empty list if `name` is not a kernel disk.
#[must_use]
pub fn claimable_nodes(name: &str, roots: &Roots) -> Vec<String> {
    let block = match resolve::resolve(name, roots) {
        Ok(ResolvedDevice::Scsi(disk)) => disk.block,
        Ok(ResolvedDevice::Multipath { map, .. }) => Some(map),
        Ok(ResolvedDevice::Nvme { block }) => Some(block),
        Err(_) => None,
    };
    block.map_or_else(Vec::new, |block| claimable_nodes_of_block(block, roots))
}

pub(super) fn claimable_nodes_of_block(block: String, roots: &Roots) -> Vec<String> {
    // A multipath map opens its paths exclusively, but that does not count as using the disk.
    let maps = other_holders(&block, roots);
    let tops = if maps.is_empty() { vec![block] } else { maps };
    tops.into_iter()
        .flat_map(|top| {
            let mut nodes = partitions::of(&top, roots);
            if partitions::mappings_of(&top, roots).is_empty() {
                nodes.push(top);
            }
            nodes
        })
        .map(|node| roots.node(&node))
        .collect()
}

/// Returns the holders of a block device, except the mappings of its partitions.
fn other_holders(name: &str, roots: &Roots) -> Vec<String> {
    let mut holders = sysfs::list_dir(&roots.block(name).join("holders"));
    holders.retain(|holder| !partitions::is_mapping(holder, roots));
    holders
}

fn nodes_with_wwid(wwid: &str, roots: &Roots) -> BTreeSet<String> {
    whole_disks(roots, |name| wwid_of(name, roots).as_deref() == Some(wwid))
}

fn nodes_with_names(identity: &Identity, roots: &Roots) -> BTreeSet<String> {
    let matches_identity =
        |name: &String| identity.names.contains(name) || identity.wwid.as_ref() == Some(name);
    whole_disks(roots, |name| {
        let page = sysfs::read_bytes(&roots.block(name).join("device/vpd_pg83"));
        let page = page.and_then(|page| DeviceIdentification::parse(&page).ok());
        let names = page.unwrap_or_default().names();
        wwid_of(name, roots)
            .iter()
            .chain(&names)
            .any(matches_identity)
    })
}

/// The wanted block devices, except partitions and the hidden paths of NVMe, which have no node.
fn whole_disks(roots: &Roots, is_wanted: impl Fn(&str) -> bool) -> BTreeSet<String> {
    sysfs::list_dir(&roots.sys.join("class/block"))
        .into_iter()
        .filter(|name| is_wanted(name))
        .filter(|name| !roots.block(name).join("partition").exists())
        .filter(|name| sysfs::read_text(&roots.block(name).join("hidden")).as_deref() != Some("1"))
        .collect()
}

/// Reads the WWID, which SCSI exposes on the device and NVMe on the block device.
fn wwid_of(name: &str, roots: &Roots) -> Option<String> {
    let dir = roots.block(name);
    sysfs::read_text(&dir.join("device/wwid")).or_else(|| sysfs::read_text(&dir.join("wwid")))
}

fn usages(disks: &BTreeSet<String>, roots: &Roots) -> Vec<Usage> {
    if disks.is_empty() {
        return Vec::new();
    }
    MountAndSwapTables::read(roots).usages(disks, roots)
}

/// Recursively collects the uses of a block device, its partitions and their holders.
fn collect_usages(
    name: &str,
    disks: &BTreeSet<String>,
    tables: &MountAndSwapTables,
    roots: &Roots,
    seen: &mut BTreeSet<String>,
    found: &mut BTreeSet<Usage>,
    depth: usize,
) {
    if depth > HOLDER_DEPTH_MAX || !seen.insert(name.to_owned()) {
        return;
    }
    found.extend(tables.uses_of(name, roots));
    for partition in partitions::of(name, roots) {
        collect_usages(&partition, disks, tables, roots, seen, found, depth + 1);
    }
    for holder in other_holders(name, roots) {
        if !is_map_over(&holder, disks, roots) {
            found.insert(Usage {
                node: roots.node(name),
                kind: held_by(&holder, roots),
            });
        }
        collect_usages(&holder, disks, tables, roots, seen, found, depth + 1);
    }
}

/// Returns whether `holder` is a multipath map whose paths all belong to this LUN.
fn is_map_over(holder: &str, disks: &BTreeSet<String>, roots: &Roots) -> bool {
    let dir = roots.block(holder);
    let slaves = sysfs::list_dir(&dir.join("slaves"));
    let is_multipath = sysfs::read_text(&dir.join("dm/uuid"))
        .map_or(slaves.len() > 1, |uuid| uuid.starts_with("mpath-"));
    // A deleted path stays listed until the map is reloaded.
    let is_own_or_gone = |slave: &String| disks.contains(slave) || !roots.block(slave).exists();
    is_multipath && dir.join("dm").is_dir() && slaves.iter().all(is_own_or_gone)
}

fn held_by(holder: &str, roots: &Roots) -> UsageKind {
    let kind = |what, is_lvm| UsageKind::HeldBy {
        holder: roots.node(holder),
        what,
        is_lvm,
    };
    let dir = roots.block(holder);
    if let Some(level) = sysfs::read_text(&dir.join("md/level")) {
        return kind(format!("md {level}"), false);
    }
    let name = sysfs::read_text(&dir.join("dm/name")).unwrap_or_default();
    let uuid = sysfs::read_text(&dir.join("dm/uuid")).unwrap_or_default();
    let prefix = uuid.split('-').next().unwrap_or_default();
    let noun = match prefix {
        "LVM" => "lvm",
        "CRYPT" => "encrypted",
        "mpath" => "multipath",
        _ if dir.join("dm").is_dir() => "device mapper",
        _ => "block device",
    };
    kind(
        format!("{noun} {name}").trim_end().to_owned(),
        prefix == "LVM",
    )
}

/// The mount and swap tables.
#[derive(Default)]
struct MountAndSwapTables {
    mounts: Vec<Mount>,
    /// The swap devices.
    swaps: Vec<PathBuf>,
    /// Why a table could not be read.
    failure: Option<String>,
}

impl MountAndSwapTables {
    fn usages(&self, disks: &BTreeSet<String>, roots: &Roots) -> Vec<Usage> {
        let mut found = BTreeSet::new();
        let mut seen = BTreeSet::new();
        for disk in disks {
            collect_usages(disk, disks, self, roots, &mut seen, &mut found, 0);
        }
        found.into_iter().collect()
    }

    fn read(roots: &Roots) -> Self {
        // Also read the mount table of PID 1 if permitted, because a container's own mount table
        // hides the host's mounts.
        let [init, own] = ["1", "self"].map(|process| Table::read_below(&roots.proc, process));
        let is_hidden = |error: &io::Error| {
            [io::ErrorKind::NotFound, io::ErrorKind::PermissionDenied].contains(&error.kind())
        };
        let init = Some(init).filter(|read| !read.as_ref().is_err_and(is_hidden));
        let mut tables = Self::default();
        for read in init.into_iter().chain([own]) {
            match read {
                Ok(table) => tables.mounts.extend(table.iter().cloned()),
                Err(error) => tables.failure = Some(error.to_string()),
            }
        }
        let swaps = roots.proc.join("swaps");
        match std::fs::read(&swaps) {
            Ok(table) => {
                let lines = table.split(|byte| *byte == b'\n').skip(1);
                let names = lines.filter_map(|line| line.split(u8::is_ascii_whitespace).next());
                tables.swaps = names.map(unescape).collect();
            }
            // The kernel cannot swap.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => tables.failure = Some(format!("{}: {error}", swaps.display())),
        }
        tables
    }

    fn uses_of(&self, name: &str, roots: &Roots) -> Vec<Usage> {
        let dir = roots.block(name);
        let node = roots.node(name);
        let number = sysfs::read_text(&dir.join("dev"));
        // A mapped device is mounted by its name in /dev/mapper.
        let mapped =
            sysfs::read_text(&dir.join("dm/name")).map(|name| roots.dev.join("mapper").join(name));
        let is_this_device =
            |source: &PathBuf| source == Path::new(&node) || Some(source) == mapped.as_ref();
        let mut uses = Vec::new();
        for mount in &self.mounts {
            let device = mount.file_system;
            let mount_number = format!("{}:{}", libc::major(device), libc::minor(device));
            // A btrfs mount has a device number of its own, but the mount source still names the
            // device node.
            if Some(mount_number) == number || is_this_device(&mount.source_path()) {
                uses.push(UsageKind::Mounted {
                    at: mount.at.to_string_lossy().into_owned(),
                    file_system: mount.driver.clone(),
                });
                if mount.at == Path::new("/") {
                    uses.push(UsageKind::Root);
                }
            }
        }
        if self.swaps.iter().any(is_this_device) {
            uses.push(UsageKind::Swap);
        }
        uses.extend(self.failure.clone().map(|why| UsageKind::Unknown { why }));
        uses.into_iter()
            .map(|kind| Usage {
                node: node.clone(),
                kind,
            })
            .collect()
    }
}
