//! Finds the kernel driver or helper program that mounts a file system on this host.

use crate::tools::is_installed;
use std::fs::read_to_string;

/// The drivers for each supported file system, in order of preference.
const DRIVERS: [(&str, &[Driver]); 7] = [
    (
        "an ext2, ext3 or ext4 file system",
        &[Driver::kernel("ext4")],
    ),
    ("an XFS file system", &[Driver::kernel("xfs")]),
    ("a btrfs file system", &[Driver::kernel("btrfs")]),
    (
        "an NTFS file system",
        &[
            Driver::kernel("ntfs3"),
            // In earlier kernels, `ntfs` was a different driver with almost no write support.
            Driver::kernel_since("ntfs", (7, 1)),
            Driver::program("ntfs-3g"),
        ],
    ),
    ("an exFAT file system", &[Driver::kernel("exfat")]),
    ("a FAT file system", &[Driver::kernel("vfat")]),
    ("an F2FS file system", &[Driver::kernel("f2fs")]),
];

/// A kernel driver or helper program that mounts a file system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Driver {
    /// The type name for mount(8).
    pub name: &'static str,
    /// Whether this is a daemon that exits on unmount. Otherwise it is a kernel driver, available
    /// from version `since`.
    pub(crate) is_program: bool,
    since: (u32, u32),
}

impl Driver {
    /// Leaves the choice to mount(8), for a file system that is not in the table.
    pub const AUTOMATIC: Self = Self::program("auto");

    /// Returns the best available driver for the detected disk content `found`.
    ///
    /// # Errors
    /// Fails if this host has none.
    pub fn best_for(found: &str) -> Result<Self, String> {
        let known = DRIVERS.iter().find(|(content, _)| *content == found);
        let drivers = known.map_or(&[][..], |(_, drivers)| drivers);
        let mut here = drivers.iter().filter(|driver| driver.is_available());
        here.next().copied().ok_or_else(|| {
            let in_kernel = drivers.iter().filter(|driver| !driver.is_program);
            let names: Vec<&str> = in_kernel.map(|driver| driver.name).collect();
            let program = drivers.iter().find(|driver| driver.is_program);
            let next = program.map(|driver| format!("; install the package {}", driver.name));
            format!(
                "this node cannot mount {found}: its kernel has no {} driver{}",
                names.join(" or "),
                next.unwrap_or_default()
            )
        })
    }

    /// Checks that the driver could also mount a file system whose last host has crashed.
    ///
    /// # Errors
    /// Fails if that needs a program which this host lacks.
    pub fn require_repair_tool(self) -> Result<(), String> {
        match self.repair_command() {
            Some([program, _]) if !is_installed(program) => Err(format!(
                "the {} driver needs {program} after a crash; install the package ntfs-3g",
                self.name
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the disk content that the driver with this name mounts.
    pub fn content_of(name: &str) -> Option<&'static str> {
        let known = DRIVERS
            .iter()
            .find(|(_, all)| all.iter().any(|one| one.name == name));
        known.map(|(content, _)| *content)
    }

    const fn kernel(name: &'static str) -> Self {
        Self::kernel_since(name, (0, 0))
    }

    const fn kernel_since(name: &'static str, since: (u32, u32)) -> Self {
        Self {
            name,
            is_program: false,
            since,
        }
    }

    const fn program(name: &'static str) -> Self {
        Self {
            name,
            is_program: true,
            since: (0, 0),
        }
    }

    /// Returns whether the driver is installed, loaded, or listed as a kernel module.
    fn is_available(self) -> bool {
        if self.is_program {
            return is_installed(&format!("mount.{}", self.name));
        }
        let release = crate::proc::kernel_release();
        let modules = format!("/lib/modules/{release}/modules.dep");
        let known = read_to_string("/proc/filesystems").unwrap_or_default();
        let is_loaded = known.lines().any(|line| line.trim_start() == self.name);
        let can_be_loaded = || {
            // Without a module list, the driver's availability is unknown. The kernel will decide
            // at mount time.
            let list = read_to_string(&modules);
            list.map_or(self.is_only_choice(), |list| lists_module(&list, self.name))
        };
        parse_kernel_version(&release) >= self.since && (is_loaded || can_be_loaded())
    }

    /// Returns whether this is the only driver for its file system.
    fn is_only_choice(self) -> bool {
        let mut alone = DRIVERS.iter().filter(|(_, drivers)| drivers.len() == 1);
        alone.any(|(_, drivers)| drivers[0] == self)
    }

    /// Returns the command that repairs the file system after a node crash, or `None` if the driver
    /// recovers automatically.
    pub(crate) fn repair_command(self) -> Option<[&'static str; 2]> {
        let is_ntfs = self.name.starts_with("ntfs");
        (is_ntfs && !self.is_program).then_some(["ntfsfix", "--clear-dirty"])
    }
}

/// Returns whether `modules.dep` has a module, in any directory and with any compression.
fn lists_module(list: &str, name: &str) -> bool {
    let file = format!("{name}.ko");
    list.split(['\n', '/']).any(|part| part.starts_with(&file))
}

/// Parses the major and minor version of a release such as `6.12.48+deb13-amd64`.
fn parse_kernel_version(release: &str) -> (u32, u32) {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit());
    let mut number = || numbers.next()?.parse().ok();
    (number().unwrap_or(0), number().unwrap_or(0))
}

/// Returns the first supported file system among the detected contents.
pub fn first_supported_type(found: &[&'static str]) -> Option<&'static str> {
    let mut known = DRIVERS.iter().map(|(content, _)| *content);
    known.find(|content| found.contains(content))
}

#[cfg(test)]
mod tests {
    use super::{Driver, lists_module, parse_kernel_version};

    #[test]
    fn a_module_is_found_with_or_without_a_directory() {
        let list = "kernel/fs/ntfs3/ntfs3.ko.xz:\nxfs.ko: libcrc32c.ko\nkernel/fs/zonefs.ko:\n";
        assert!(lists_module(list, "ntfs3") && lists_module(list, "xfs"));
        assert!(!lists_module(list, "ntfs") && !lists_module(list, "fs"));
    }

    #[test]
    fn driver_is_selected_for_the_running_kernel() {
        assert_eq!(parse_kernel_version("6.12.48+deb13-amd64\n"), (6, 12));
        assert_eq!(parse_kernel_version(""), (0, 0));
        let known = std::fs::read_to_string("/proc/filesystems").unwrap();
        if known.contains("\text4\n") {
            let driver = Driver::best_for("an ext2, ext3 or ext4 file system").unwrap();
            assert_eq!((driver.name, driver.repair_command()), ("ext4", None));
        }
        assert!(Driver::best_for("a ZFS member").is_err());
    }
}
