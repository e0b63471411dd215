//! Records what the guest has used its files for, over all of its boots.

use super::storage::{self, Storage};
use super::xml::Element;
use serde::{Deserialize, Serialize};

const IMAGES_MAX: usize = 512;
/// Maximum total length of the remembered paths of backups.
const BACKUP_BYTES_MAX: usize = 8 * 1024;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct FileRoles {
    /// The checksums of the names of the images that the guest has written, oldest first.
    pub(super) images: Vec<u32>,
    /// Those of them that the guest had when it last ran.
    pub(super) present: Vec<u32>,
    /// Whether `images` has every image that the cluster has followed.
    pub(super) is_complete: bool,
    /// The scratch files and targets of backups, oldest first. They can name an image as their
    /// backing file, but never have newer data.
    pub(super) backups: Vec<String>,
}

impl FileRoles {
    pub(super) const fn is_empty(&self) -> bool {
        self.images.is_empty()
    }

    pub(super) fn is_abandoned(&self, image: &str) -> bool {
        let sum = checksum(image);
        self.images.contains(&sum) && !self.present.contains(&sum)
    }

    /// Records that the guest now has exactly these disks.
    pub(super) fn add_images<'a>(&mut self, disks: impl Iterator<Item = &'a Element>) {
        self.present.clear();
        for image in disks.flat_map(storage::of_disk).filter(Storage::is_written) {
            self.backups.retain(|file| *file != image.name);
            let sum = checksum(&image.name);
            self.present.push(sum);
            if !self.images.contains(&sum) {
                self.images.push(sum);
            }
        }
        while self.images.len() > IMAGES_MAX {
            self.images.remove(0);
            self.is_complete = false;
        }
    }

    /// Adds the files of the running backup. Forgets deleted files, because a snapshot could get
    /// the same name.
    pub(super) fn update_backups(&mut self, running: &[String], is_deleted: impl Fn(&str) -> bool) {
        self.backups
            .retain(|file| !running.contains(file) && !is_deleted(file));
        self.backups.extend_from_slice(running);
        while self.backups.iter().map(String::len).sum::<usize>() > BACKUP_BYTES_MAX {
            self.backups.remove(0);
        }
    }
}

pub(super) fn checksum(image: &str) -> u32 {
    crc32fast::hash(image.as_bytes())
}

/// Returns the files of the running backup, from the root of libvirt's status file.
pub(super) fn backup_files(status: &Element) -> Vec<String> {
    let disks = status.at("backups/domainbackup/disks").into_iter();
    let disks = disks.flat_map(|all| all.children_named("disk"));
    let files = disks.filter_map(|disk| {
        disk.get_at("scratch", "file")
            .or(disk.get_at("target", "file"))
    });
    files.map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::{Element, FileRoles, backup_files};

    #[test]
    fn a_backup_is_remembered_until_its_file_is_deleted_or_becomes_an_image() {
        let status = "<domstatus><backups><domainbackup><disks><disk><scratch file='/pull'/></disk>\
                      <disk><target file='/push'/></disk></disks></domainbackup></backups></domstatus>";
        let mut roles = FileRoles::default();
        roles.update_backups(&backup_files(&Element::parse(status).unwrap()), |_| false);
        roles.update_backups(&[], |_| false);
        assert_eq!(roles.backups, ["/pull", "/push"]);
        roles.update_backups(&[], |file| file == "/pull");
        assert_eq!(roles.backups, ["/push"]);
        let disk = Element::parse("<disk><source file='/push'/></disk>").unwrap();
        roles.add_images(std::iter::once(&disk));
        assert!(roles.backups.is_empty());
    }
}
