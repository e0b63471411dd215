//! Finds the name of a disk that follows from its WWID, and so means the same on every host.

use std::fs::{canonicalize, read_dir};
use std::path::{Path, PathBuf};

/// The prefixes of such links in `/dev/disk/by-id`, best first. A `wwn-` link can lead to a single
/// path while a multipath map is missing, so the map's own links precede it.
const PREFIXES: [&str; 6] = [
    "dm-uuid-mpath-",
    "dm-uuid-part",
    "wwn-",
    "nvme-eui.",
    "nvme-uuid.",
    "scsi-",
];

/// The links that udev has made from WWIDs, best first, each with its device node.
#[derive(Debug)]
pub struct StableNames(Vec<(String, PathBuf)>);

impl StableNames {
    /// Reads the links below `dev`, which is `/dev` except in tests.
    #[must_use]
    pub fn read(dev: &Path) -> Self {
        let entries = read_dir(dev.join("disk/by-id")).into_iter().flatten();
        let mut links = Vec::from_iter(entries.flatten().filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            let rank = PREFIXES.iter().position(|one| name.starts_with(one))?;
            Some((rank, entry.path()))
        }));
        links.sort();
        let resolved = links
            .iter()
            .filter_map(|(_, link)| Some((link.display().to_string(), canonicalize(link).ok()?)));
        Self(resolved.collect())
    }

    /// Returns the stable name of a disk or partition.
    #[must_use]
    pub fn of(&self, device: &str) -> Option<&str> {
        self.all_of(device).first().copied()
    }

    /// Returns all stable names of a disk or partition, best first.
    #[must_use]
    pub fn all_of(&self, device: &str) -> Vec<&str> {
        let node = canonicalize(device).unwrap_or_default();
        let links = self.0.iter().filter(|(_, target)| *target == node);
        links.map(|(link, _)| link.as_str()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::StableNames;
    use std::fs::{create_dir_all, write};
    use std::os::unix::fs::symlink;
    use test_support::Scratch;

    #[test]
    fn a_map_is_named_by_its_wwid_and_never_by_its_alias() {
        let dev = Scratch::vacant();
        create_dir_all(dev.join("disk/by-id")).unwrap();
        for (link, node) in [
            ("dm-name-mpatha", "dm-0"),
            ("wwn-0x61", "dm-0"),
            ("dm-uuid-mpath-361", "dm-0"),
            ("dm-name-vg-data", "dm-1"),
        ] {
            write(dev.join(node), "").unwrap();
            symlink(dev.join(node), dev.join("disk/by-id").join(link)).unwrap();
        }
        let names = StableNames::read(&dev);
        let of = |node| names.of(dev.join(node).to_str().unwrap());
        assert!(of("dm-0").unwrap().ends_with("/dm-uuid-mpath-361"));
        assert_eq!(of("dm-1"), None);
    }
}
