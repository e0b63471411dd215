//! Walks the kernel's stack of block devices. Reads only sysfs, so a lost disk cannot block it.

use scsi::wire::vpd::DeviceIdentification;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// A block device, as its directory in sysfs.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Block(pub PathBuf);

impl Block {
    /// Looks up a device node.
    pub fn named(name: &str) -> Option<Self> {
        let found = fs::metadata(name).ok();
        let number = found
            .filter(|one| one.file_type().is_block_device())?
            .rdev();
        Some(Self::numbered(number))
    }

    /// Looks up a device number.
    pub fn numbered(number: u64) -> Self {
        let (major, minor) = (libc::major(number), libc::minor(number));
        Self::at(format!("/sys/dev/block/{major}:{minor}").into())
    }

    /// Follows a link in sysfs.
    pub fn at(link: PathBuf) -> Self {
        Self(fs::canonicalize(&link).unwrap_or(link))
    }

    /// Returns the devices that a directory links to.
    pub fn listed_in(directory: &Path) -> Vec<Self> {
        entries(directory).map(Self::at).collect()
    }

    /// Returns all devices except partitions.
    pub fn all() -> Vec<Self> {
        Self::listed_in(Path::new("/sys/block"))
    }

    /// Finds a disk, whose name may be outdated or another node's.
    pub fn find(name: &str, wwid: &str) -> Option<Self> {
        let is_it = |block: &Self| block.has_name(wwid);
        let named = Self::named(name).filter(is_it);
        named
            .or_else(|| Self::all().into_iter().find(is_it))
            .map(Self::with_all_paths)
    }

    /// Returns an attribute, or an empty text if there is none.
    pub fn read(&self, attribute: &str) -> String {
        let bytes = fs::read(self.0.join(attribute)).unwrap_or_default();
        let is_padding = |c: char| c.is_whitespace() || c == '\0';
        String::from_utf8_lossy(&bytes)
            .trim_matches(is_padding)
            .to_owned()
    }

    /// Returns the name that the kernel uses, such as `dm-3`.
    pub fn kernel_name(&self) -> String {
        self.0.file_name().unwrap_or_default().display().to_string()
    }

    /// Returns the device node.
    pub fn node(&self) -> String {
        let mapped = format!("/dev/mapper/{}", self.read("dm/name"));
        if Self::named(&mapped).is_some() {
            return mapped;
        }
        format!("/dev/{}", self.kernel_name())
    }

    /// Returns whether this is a multipath map.
    pub fn is_multipath(&self) -> bool {
        self.read("dm/uuid").starts_with("mpath-")
    }

    fn is_partition(&self) -> bool {
        self.0.join("partition").exists()
    }

    /// Returns whether the device is neither a disk nor a partition.
    pub fn is_volume(&self) -> bool {
        !self.slaves().is_empty()
            && !self.is_multipath()
            && !self.read("dm/uuid").starts_with("part")
    }

    /// Returns the devices directly below this one.
    pub fn slaves(&self) -> Vec<Self> {
        Self::listed_in(&self.0.join("slaves"))
    }

    /// Omits the legs that md has failed, which stay attached until an operator removes them.
    fn working_slaves(&self) -> Vec<Self> {
        let state = |leg: &Self| self.read(&format!("md/dev-{}/state", leg.kernel_name()));
        let mut slaves = self.slaves();
        slaves.retain(|leg| !state(leg).contains("faulty"));
        slaves
    }

    /// Returns the disk's WWID.
    pub fn wwid(&self) -> Option<String> {
        if self.is_multipath() {
            return self.slaves().iter().find_map(Self::wwid);
        }
        // The paths of a native NVMe multipath device are hidden, and have no node.
        let mut names = ["device/wwid", "wwid"]
            .into_iter()
            .map(|name| self.read(name));
        names.find(|name| !name.is_empty() && self.read("hidden") != "1")
    }

    /// Returns all of the disk's world-wide names, beginning with its WWID.
    pub fn names(&self) -> Vec<String> {
        let mut names = Vec::from_iter(self.wwid());
        let others = if self.is_multipath() {
            self.slaves().iter().flat_map(Self::names).collect()
        } else {
            let page = fs::read(self.0.join("device/vpd_pg83")).unwrap_or_default();
            let page = DeviceIdentification::parse(&page);
            page.unwrap_or_default().names()
        };
        for name in others {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// Returns whether this is one of the disk's world-wide names.
    pub fn has_name(&self, name: &str) -> bool {
        self.wwid().as_deref() == Some(name) || self.names().iter().any(|one| one == name)
    }

    /// Returns the disk's WWID, or its earlier one if it has gained that since it was recorded.
    pub fn recorded_name(&self, is_recorded: impl Fn(&str) -> bool) -> Option<String> {
        let names = self.names();
        let recorded = names.iter().find(|name| is_recorded(name));
        recorded.or(names.first()).cloned()
    }

    /// Returns the multipath device of which this is a path, or else this device.
    pub fn with_all_paths(self) -> Self {
        let mut holders = Self::listed_in(&self.0.join("holders")).into_iter();
        holders.find(Self::is_multipath).unwrap_or(self)
    }

    /// Returns the whole disks at the bottom of the stack. A DRBD device counts as one, since the
    /// disk below it is local.
    pub fn disks(&self) -> BTreeSet<Self> {
        let below = |one: &Self| match one.0.parent() {
            Some(disk) if one.is_partition() => vec![Self(disk.to_owned())],
            _ if one.is_multipath() || one.kernel_name().starts_with("drbd") => Vec::new(),
            _ => one.working_slaves(),
        };
        let all = self.closure(below).into_iter();
        all.filter(|one| below(one).is_empty())
            .map(Self::with_all_paths)
            .collect()
    }

    /// Returns the files that count the errors of each path below the device.
    pub fn error_counters(&self) -> Vec<PathBuf> {
        let paths = self
            .disks()
            .into_iter()
            .flat_map(|disk| disk.closure(Self::slaves));
        paths.map(|path| path.0.join("device/ioerr_cnt")).collect()
    }

    /// Returns whether all of this device lies on the whole disks `disks`.
    pub fn lies_within(&self, disks: &BTreeSet<Self>) -> bool {
        let own = self.disks();
        !own.is_empty() && own.is_subset(disks)
    }

    /// Returns this device and all that are stored on it.
    pub fn and_above(&self) -> BTreeSet<Self> {
        self.closure(Self::directly_above)
    }

    /// Returns the partitions and the holders of this device.
    pub fn directly_above(&self) -> Vec<Self> {
        let partitions = entries(&self.0).map(Self).filter(Self::is_partition);
        partitions
            .chain(Self::listed_in(&self.0.join("holders")))
            .collect()
    }

    fn closure(&self, next: impl Fn(&Self) -> Vec<Self>) -> BTreeSet<Self> {
        let (mut open, mut found) = (vec![self.clone()], BTreeSet::new());
        while let Some(one) = open.pop() {
            if found.insert(one.clone()) {
                open.extend(next(&one));
            }
        }
        found
    }
}

/// Lists a directory, which counts as empty if it cannot be read.
pub fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.path())
}

#[cfg(test)]
mod tests {
    use super::Block;
    use std::fs::{create_dir_all, write};
    use std::os::unix::fs::symlink;

    #[test]
    fn a_disk_that_gains_a_name_keeps_the_recorded_one() {
        const BEFORE: &str = "t10.ACME    1234";
        const AFTER: &str = "naa.5555555555555555";
        let directory = tempfile::tempdir().unwrap();
        let top = directory.path();
        let (t10, naa) = (b"\x02\x01\0\x0cACME    1234", b"\x01\x03\0\x08UUUUUUUU");
        let page = [&b"\0\x83\0\x1c"[..], t10, naa].concat();
        create_dir_all(top.join("device")).unwrap();
        write(top.join("device/vpd_pg83"), page).unwrap();
        write(top.join("device/wwid"), AFTER).unwrap();
        let disk = Block::at(top.to_owned());
        assert!(disk.has_name(BEFORE) && disk.has_name(AFTER) && !disk.has_name("naa.1"));
        assert_eq!(disk.recorded_name(|name| name == BEFORE).unwrap(), BEFORE);
        assert_eq!(disk.recorded_name(|_| false).unwrap(), AFTER);
    }

    #[test]
    fn every_lun_below_an_encrypted_volume_is_found_once() {
        let directory = tempfile::tempdir().unwrap();
        let top = directory.path();
        for (file, text) in [
            ("sda/device/wwid", "naa.1\n"),
            ("sdb/device/wwid", "naa.1\n"),
            ("map/dm/uuid", "mpath-31\n"),
            ("sdc/device/wwid", "naa.2\n"),
            ("sdc/sdc1/partition", "1\n"),
        ] {
            create_dir_all(top.join(file).parent().unwrap()).unwrap();
            write(top.join(file), text).unwrap();
        }
        let layers = [
            ("map", "sda"),
            ("map", "sdb"),
            ("lv", "map"),
            ("lv", "sdc/sdc1"),
            ("luks", "lv"),
        ];
        for (above, below) in layers {
            for (from, links, to) in [(above, "slaves", below), (below, "holders", above)] {
                let links = top.join(from).join(links);
                create_dir_all(&links).unwrap();
                symlink(top.join(to), links.join(to.replace('/', "-"))).unwrap();
            }
        }
        let block = |name| Block::at(top.join(name));
        assert_eq!(block("luks").disks(), ["map", "sdc"].map(block).into());
        assert_eq!(block("sdb").disks(), [block("map")].into());
        assert_eq!(block("map").wwid().as_deref(), Some("naa.1"));
        assert!(block("sdc").and_above().contains(&block("luks")));
        assert!(block("sdc/sdc1").lies_within(&block("sdc").disks()));
        assert!(block("map").lies_within(&block("sda").disks()));
        assert!(block("luks").lies_within(&["map", "sdc"].map(block).into()));
        assert!(!block("luks").lies_within(&block("sdc").disks()));
        create_dir_all(top.join("lv/md/dev-map")).unwrap();
        write(top.join("lv/md/dev-map/state"), "faulty\n").unwrap();
        assert_eq!(block("luks").disks(), [block("sdc")].into());
    }
}
