//! Detects what this host would do to the disk at boot, before any arbiter runs.

mod fstab;
mod multipath;

use scsi::disk::{Disk, Identity, Usage};
use scsi::linux::{Roots, block_nodes};
use std::path::{Path, PathBuf};

/// A host's configuration and device directories.
pub(super) struct Host {
    etc: PathBuf,
    dev: PathBuf,
}

impl Host {
    /// Returns this host's directories.
    pub(super) fn real() -> Self {
        Self {
            etc: PathBuf::from("/etc"),
            dev: PathBuf::from("/dev"),
        }
    }

    /// Returns the boot-time risks to a disk, given its block device nodes (disk and partitions)
    /// and its first bytes.
    pub(super) fn boot_risks(&self, disk: &Disk, nodes: &[PathBuf], head: &[u8]) -> Vec<String> {
        self.boot_risks_for(&disk.identity, &disk.usages, nodes, head)
    }

    fn boot_risks_for(
        &self,
        identity: &Identity,
        usages: &[Usage],
        nodes: &[PathBuf],
        head: &[u8],
    ) -> Vec<String> {
        let mut dangers = self.describe_mounts(nodes);
        let mut contents = quorum_arbiter::block::content::recognise(head).into_iter();
        if contents.any(|one| one == quorum_host::content::PHYSICAL_VOLUME) {
            dangers.push(
                "the disk contains an LVM physical volume, which LVM may activate at boot; exclude \
                 it with lvmdevices, a filter, or auto_activation_volume_list"
                    .to_owned(),
            );
        }
        dangers.extend(usages.iter().filter_map(describe_lvm_usage));
        dangers.extend(self.multipath_key(identity));
        if quorum_arbiter::block::content::has_multi_mount_protection(head) {
            dangers.push(
                "the ext4 file system has multi-mount protection, which writes every few seconds \
                 while mounted and delays takeovers; disable it with tune2fs -O ^mmp"
                    .to_owned(),
            );
        }
        dangers
    }

    /// Describes the configured mounts of this disk.
    fn describe_mounts(&self, nodes: &[PathBuf]) -> Vec<String> {
        let text = read_lossy(&self.etc.join("fstab")).unwrap_or_default();
        let by_fstab = fstab::parse(&text).into_iter().map(|mount| {
            (
                mount,
                "fstab",
                "add noauto to the entry, and remove any x-systemd.automount",
            )
        });
        let by_unit = fstab::enabled_units(&self.etc)
            .into_iter()
            .map(|mount| (mount, "a systemd unit", "disable the unit"));
        by_fstab
            .chain(by_unit)
            .filter_map(|(mount, who, instead)| {
                let node =
                    std::fs::canonicalize(fstab::device_node_of(&mount.source, &self.dev)).ok()?;
                let when = if mount.on_access {
                    "on first access"
                } else {
                    "at boot"
                };
                nodes.contains(&node).then(|| {
                    let (place, source) = (mount.mount_point, mount.source);
                    format!("{who} mounts the disk on {place} {when} ({source}); {instead}")
                })
            })
            .collect()
    }

    /// Describes a key that is configured in multipathd. The daemon registers such a key on every
    /// path that comes up.
    fn multipath_key(&self, identity: &Identity) -> Option<String> {
        let configured = multipath::key_for(&multipath::multipath_disk_names(identity), &self.etc)?;
        Some(format!(
            "{} has the reservation key {} for this disk, so multipathd would register a key \
             that is not the arbiter's; remove the setting for this disk",
            configured.file.display(),
            configured.key
        ))
    }
}

/// Reads a text file lossily, so that invalid UTF-8 affects only the name that contains it.
fn read_lossy(file: &Path) -> Option<String> {
    let bytes = std::fs::read(file).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

fn describe_lvm_usage(usage: &Usage) -> Option<String> {
    matches!(
        usage.kind,
        scsi::disk::UsageKind::HeldBy { is_lvm: true, .. }
    )
    .then(|| format!("the disk is active in LVM ({usage}) and would also be activated at boot"))
}

/// Returns all of the disk's block device nodes on this host: whole disks, maps and partitions. The
/// result does not depend on which path opened the disk.
pub(super) fn block_device_nodes(disk: &Disk) -> Vec<PathBuf> {
    let roots = Roots::default();
    let names = std::iter::once(&disk.name)
        .chain(disk.paths.iter().map(|path| &path.name))
        .chain(&disk.attached);
    let mut nodes: Vec<PathBuf> = names
        .flat_map(|name| block_nodes(name, &roots))
        .filter_map(|node| std::fs::canonicalize(node).ok())
        .collect();
    nodes.sort();
    nodes.dedup();
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boot_time_dangers_are_reported() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let (etc, dev) = (root.join("etc"), root.join("dev"));
        let wants = etc.join("systemd/system/multi-user.target.wants");
        std::fs::create_dir_all(&wants).unwrap();
        std::fs::create_dir_all(etc.join("multipath/conf.d")).unwrap();
        for dir in ["by-uuid", "by-label"] {
            std::fs::create_dir_all(dev.join("disk").join(dir)).unwrap();
        }
        std::fs::write(dev.join("sdb1"), "").unwrap();
        for link in ["by-uuid/12-34", "by-label/a#1"] {
            std::os::unix::fs::symlink(dev.join("sdb1"), dev.join("disk").join(link)).unwrap();
        }
        std::fs::write(
            etc.join("fstab"),
            b"# Latin-1: B\xfccher\n\
             # UUID=12-34 /old ext4 defaults 0 0\n\
             UUID=12-34 /srv ext4 defaults 0 2\n\
             LABEL=a#1 /hash ext4 noauto,x-systemd.automount 0 2\n\
             /dev/sdb1 /mnt ext4 noauto,ro 0 0\n\
             /dev/sdz1 /other ext4 defaults 0 0\n",
        )
        .unwrap();
        let unit = etc.join("systemd/system/data.mount");
        let text = b"[Unit]\nDescription=B\xfccher\n[Mount]\nWhat=/dev/sdb1\nWhere=/data\n";
        std::fs::write(&unit, text).unwrap();
        std::os::unix::fs::symlink(&unit, wants.join("data.mount")).unwrap();
        std::fs::write(
            etc.join("multipath/conf.d/keys.conf"),
            b"# f\xfcr alle\ndefaults {\n  reservation_key 0xabc\n}\n",
        )
        .unwrap();
        let nodes = [std::fs::canonicalize(dev.join("sdb1")).unwrap()];
        let mut head = vec![0; quorum_arbiter::block::content::WINDOW_BYTES];
        head[512..520].copy_from_slice(b"LABELONE");

        let host = Host { etc, dev };
        let dangers = host.boot_risks_for(&Identity::default(), &[], &nodes, &head);
        let reported: Vec<&str> = dangers
            .iter()
            .map(|danger| danger.split([';', ':']).next().unwrap())
            .collect();
        assert_eq!(
            reported[..4],
            [
                "fstab mounts the disk on /srv at boot (UUID=12-34)",
                "fstab mounts the disk on /hash on first access (LABEL=a#1)",
                "a systemd unit mounts the disk on /data at boot (/dev/sdb1)",
                "the disk contains an LVM physical volume, which LVM may activate at boot",
            ]
        );
        assert!(
            reported[4].contains("keys.conf has the reservation key 0xabc"),
            "{reported:?}"
        );
    }
}
