//! Finds the file systems behind a group's paths, without sending a request to any server.

use super::record::Locations;
use super::servers::{Destination, endpoint, option};
use quorum_host::mounts::{Mount, Table};
use serde::{Deserialize, Serialize};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The types of file system that no other node can have.
const PRIVATE_TYPES: [&str; 16] = [
    "tmpfs",
    "ramfs",
    "devtmpfs",
    "rootfs",
    "overlay",
    "autofs",
    "proc",
    "sysfs",
    "devpts",
    "hugetlbfs",
    "mqueue",
    "cgroup",
    "cgroup2",
    "configfs",
    "nfsd",
    "rpc_pipefs",
];
/// The types of file system that also count when they are mounted below a group's path.
pub(super) const NETWORK_TYPES: [&str; 8] = [
    "nfs",
    "nfs4",
    "cifs",
    "smb3",
    "ceph",
    "lustre",
    "fuse.ceph-fuse",
    "fuse.glusterfs",
];
/// The kernel's limit of symbolic links in one path.
const SYMLINKS_MAX: u32 = 40;
const NFS_PORT: &str = "2049";

/// A mounted file system, or a block device that a group uses directly.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Volume {
    /// The mount point, or the path of the device.
    pub(super) path: PathBuf,
    /// The device number.
    pub(super) number: u64,
    pub(super) medium: Medium,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Medium {
    /// NFS over TCP, with a single server address.
    Nfs(Destination),
    /// A network file system whose traffic a gate cannot hold back and discard.
    OtherNetwork,
    /// A file system on a block device, mounted by the group.
    GroupDisk,
    /// A file system on a block device, mounted by something else.
    HostDisk,
    RawDevice,
}

impl Volume {
    /// Returns whether the path still leads to this volume.
    pub(super) fn is_present(&self, table: &Table) -> bool {
        if self.medium == Medium::RawDevice {
            return block_device_number(&self.path) == Some(self.number);
        }
        let mount = table.at(&self.path);
        mount.is_some_and(|mount| self.is_mounted_as(mount))
    }

    /// Returns whether `mount` is this volume. The kernel reuses device numbers after an unmount.
    pub(super) fn is_mounted_as(&self, mount: &Mount) -> bool {
        mount.file_system == self.number
            && is_remote(mount) == self.is_remote()
            && (self.server().is_none() || self.server() == nfs_server(mount))
    }

    /// Returns a mount of this volume that no other mount hides.
    pub(super) fn visible_mount<'a>(&self, table: &'a Table) -> Option<&'a Mount> {
        let mut mounts = table.iter().filter(|one| self.is_mounted_as(one));
        mounts.find(|one| table.at(&one.at) == Some(one))
    }

    pub(super) const fn server(&self) -> Option<Destination> {
        if let Medium::Nfs(server) = self.medium {
            Some(server)
        } else {
            None
        }
    }

    pub(super) const fn is_remote(&self) -> bool {
        matches!(self.medium, Medium::Nfs(_) | Medium::OtherNetwork)
    }
}

/// Returns the volumes that contain the group's paths, or are mounted below them.
pub(super) fn volumes_of(locations: &Locations) -> io::Result<Vec<Volume>> {
    let table = Table::own()?;
    let statistics = match fs::read("/proc/self/mountstats") {
        Err(why) if why.kind() == io::ErrorKind::NotFound => String::new(),
        read => String::from_utf8_lossy(&read?).into_owned(),
    };
    let mut volumes = Vec::new();
    for given in locations.mount_points.iter().chain(&locations.paths) {
        let path = follow_links(&table, given, SYMLINKS_MAX);
        let device = path.starts_with("/dev").then(|| block_device_number(&path));
        if let Some(number) = device.flatten() {
            let medium = Medium::RawDevice;
            volumes.push(Volume {
                path,
                number,
                medium,
            });
        } else {
            let is_mount_point = locations.mount_points.contains(given);
            volumes.extend(volumes_at(&table, &statistics, &path, is_mount_point));
        }
    }
    Ok(volumes)
}

/// Returns the paths that lead to no storage that another host could share. A path that an
/// automounter manages counts as shared.
///
/// # Errors
/// When the mount table cannot be read.
pub fn local_paths(paths: impl IntoIterator<Item = String>) -> io::Result<Vec<String>> {
    let table = Table::own()?;
    let is_shared = |path: &String| {
        let path = follow_links(&table, Path::new(path), SYMLINKS_MAX);
        containing(&table, &path).is_some_and(|mount| is_remote(mount) || mount.driver == "autofs")
            || (path.starts_with("/dev") && block_device_number(&path).is_some())
            || !volumes_at(&table, "", &path, false).is_empty()
    };
    Ok(paths.into_iter().filter(|path| !is_shared(path)).collect())
}

/// Returns the volumes of one path. `is_mount_point` says that the group mounts something there.
fn volumes_at(table: &Table, statistics: &str, path: &Path, is_mount_point: bool) -> Vec<Volume> {
    let root = table.at(Path::new("/")).map(|root| root.file_system);
    let own = containing(table, path).filter(|mount| !is_mount_point || mount.at == path);
    let below = table
        .iter()
        .filter(|mount| mount.at != path && mount.at.starts_with(path));
    let below = below.filter(|mount| NETWORK_TYPES.contains(&mount.driver.as_str()));
    let volumes = own.into_iter().chain(below).filter_map(|mount| {
        let mut same = table
            .iter()
            .filter(|one| one.file_system == mount.file_system);
        let medium = if is_remote(mount) {
            if mount.is_read_only {
                return None;
            }
            let server = nfs_server(mount).filter(|_| !uses_pnfs(statistics, mount));
            server.map_or(Medium::OtherNetwork, Medium::Nfs)
        } else if !is_on_disk(mount) || Some(mount.file_system) == root {
            return None;
        } else if is_mount_point && same.next() == Some(mount) {
            Medium::GroupDisk
        } else {
            Medium::HostDisk
        };
        Some(Volume {
            path: mount.at.clone(),
            number: mount.file_system,
            medium,
        })
    });
    volumes.collect()
}

/// Mounts the paths that an automounter manages. Unlike the rest of this module, it may block.
pub(super) fn trigger_automounts(paths: &[PathBuf]) -> io::Result<()> {
    let table = Table::own()?;
    for path in paths {
        let path = follow_links(&table, path, SYMLINKS_MAX);
        if containing(&table, &path).is_some_and(|mount| mount.driver == "autofs") {
            let _may_be_a_file = fs::read_dir(path);
        }
    }
    Ok(())
}

/// Returns the NFS servers of the directories without which the service cannot run.
pub(super) fn servers_of_host(table: &Table) -> impl Iterator<Item = Destination> {
    let needed = ["/", "/usr/bin", "/etc/qctl", "/var/lib/qctl"].into_iter();
    needed.filter_map(|path| nfs_server(containing(table, Path::new(path))?))
}

fn containing<'a>(table: &'a Table, path: &Path) -> Option<&'a Mount> {
    path.ancestors().find_map(|above| table.at(above))
}

/// Resolves symbolic links, except those on network file systems, where reading one may hang.
fn follow_links(table: &Table, path: &Path, links_left: u32) -> PathBuf {
    let mut resolved = PathBuf::new();
    let mut parts = path.iter();
    while let Some(part) = parts.next() {
        if part == ".." {
            resolved.pop();
            continue;
        }
        resolved.push(part);
        let may_hang = containing(table, &resolved)
            .is_some_and(|mount| is_remote(mount) || mount.driver == "autofs");
        if !may_hang
            && links_left > 0
            && let Ok(target) = fs::read_link(&resolved)
        {
            resolved.pop();
            return follow_links(table, &resolved.join(target).join(parts), links_left - 1);
        }
    }
    resolved
}

fn block_device_number(path: &Path) -> Option<u64> {
    let found = fs::metadata(path).ok()?;
    found.file_type().is_block_device().then(|| found.rdev())
}

fn is_on_disk(mount: &Mount) -> bool {
    libc::major(mount.file_system) != 0 || ["btrfs", "zfs"].contains(&mount.driver.as_str())
}

fn is_remote(mount: &Mount) -> bool {
    !is_on_disk(mount) && !PRIVATE_TYPES.contains(&mount.driver.as_str())
}

fn is_nfs(mount: &Mount) -> bool {
    ["nfs", "nfs4"].contains(&mount.driver.as_str())
}

/// Returns the server of an NFS mount that uses TCP and only one address.
fn nfs_server(mount: &Mount) -> Option<Destination> {
    let value = |name| option(&mount.options, name);
    if !is_nfs(mount) || !value("proto")?.starts_with("tcp") || value("max_connect").is_some() {
        return None;
    }
    let port = value("port").filter(|port| *port != "0");
    endpoint(value("addr")?, port.unwrap_or(NFS_PORT))
}

/// Returns whether the mount writes to data servers, whose addresses the kernel does not show.
fn uses_pnfs(statistics: &str, mount: &Mount) -> bool {
    let heading = format!("{} mounted on ", mount.source);
    let mut sections = statistics.split("\ndevice ");
    sections.any(|one| one.starts_with(&heading) && one.contains("pnfs=LAYOUT"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "\
1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 8:2 / /srv rw - xfs /dev/sda2 rw
3 2 8:16 / /srv/own rw - ext4 /dev/sdb rw
4 2 8:2 /x /srv/bound rw - xfs /dev/sda2 rw
5 1 0:40 / /nfs/a rw - nfs4 s:/a rw,proto=tcp,clientaddr=192.0.2.1,addr=192.0.2.9
6 1 0:41 / /nfs/b rw - nfs s:/b rw,proto=tcp6,port=7,mountport=8,addr=2001:db8::9
7 1 0:42 / /rdma rw - nfs4 s:/c rw,proto=rdma,addr=192.0.2.9
8 1 0:43 / /pnfs rw - nfs4 s:/d rw,proto=tcp,addr=192.0.2.9
9 1 0:44 / /smb rw - cifs //s/e rw,addr=192.0.2.9
10 1 0:45 / /run rw - tmpfs run rw
11 1 0:46 / /jail/proc rw - proc proc rw
12 1 0:47 / /iso ro - nfs4 s:/f ro,proto=tcp,addr=192.0.2.9
13 1 0:48 / /manuals ro - cifs //s/g ro,addr=192.0.2.9
14 1 0:49 / /shares/mail rw - cifs //s/h rw,addr=192.0.2.9";

    fn media(path: &str, is_mount_point: bool) -> Vec<Medium> {
        let statistics = "\ndevice s:/a mounted on /nfs/a\n\tnfsv4:\tpnfs=not configured\
                          \ndevice s:/d mounted on /pnfs\n\tnfsv4:\tpnfs=LAYOUT_FLEX_FILES";
        let table = Table::parse(MOUNTS);
        let volumes = volumes_at(&table, statistics, Path::new(path), is_mount_point);
        volumes.iter().map(|one| one.medium).collect()
    }

    #[test]
    fn only_a_file_system_that_the_group_mounted_may_be_shut_down() {
        assert_eq!(media("/srv/own", true), [Medium::GroupDisk]);
        assert_eq!(media("/srv/own", false), [Medium::HostDisk]);
        assert_eq!(media("/srv/bound", true), [Medium::HostDisk]);
        assert_eq!(media("/srv/not-mounted-yet", true), []);
        assert_eq!(media("/var/mail", false), []);
        assert_eq!(media("/run/mail", false), []);
    }

    #[test]
    fn only_nfs_with_one_tcp_server_is_gated() {
        let nfs = |address, port| Medium::Nfs(endpoint(address, port).unwrap());
        let (a, b) = (nfs("192.0.2.9", "2049"), nfs("2001:db8::9", "7"));
        assert_eq!(media("/nfs/a/mail", false), [a]);
        assert_eq!(media("/nfs", false), [a, b]);
        for path in ["/rdma", "/pnfs", "/smb"] {
            assert_eq!(media(path, false), [Medium::OtherNetwork], "{path}");
        }
    }

    #[test]
    fn kernel_file_systems_and_read_only_shares_need_neither_a_gate_nor_a_reset() {
        for path in ["/jail/proc", "/iso", "/manuals"] {
            assert_eq!(media(path, true), [], "{path}");
        }
    }

    #[test]
    fn a_share_below_a_declared_path_counts() {
        assert_eq!(media("/shares", false), [Medium::OtherNetwork]);
    }

    #[test]
    fn the_server_of_the_root_file_system_is_exempt() {
        let diskless = Table::parse("1 0 0:9 / / rw - nfs s:/r rw,proto=tcp,addr=192.0.2.9");
        assert_eq!(
            servers_of_host(&diskless).next(),
            endpoint("192.0.2.9", "2049")
        );
        assert_eq!(servers_of_host(&Table::parse(MOUNTS)).next(), None);
    }
}
