//! Reads small files and links in sysfs and procfs, under roots that tests can replace.
//!
//! These functions never write, never open a device node, and never fail. They treat anything
//! unreadable as absent.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

/// Maximum size of a sysfs attribute in bytes, including VPD pages.
const ATTRIBUTE_BYTES_MAX: u64 = 4096;

/// The mount points of the kernel's file systems.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Roots {
    /// `/sys`.
    pub sys: PathBuf,
    /// `/proc`.
    pub proc: PathBuf,
    /// `/dev`.
    pub dev: PathBuf,
}

impl Default for Roots {
    /// Returns this host's standard mount points.
    fn default() -> Self {
        Self {
            sys: "/sys".into(),
            proc: "/proc".into(),
            dev: "/dev".into(),
        }
    }
}

impl Roots {
    /// Returns the device node for a block device's sysfs name. In that name, `!` represents a
    /// slash.
    pub(super) fn node(&self, kernel_name: &str) -> String {
        self.dev
            .join(kernel_name.replace('!', "/"))
            .display()
            .to_string()
    }

    /// Returns the sysfs directory of a block device or partition.
    pub(super) fn block(&self, kernel_name: &str) -> PathBuf {
        self.sys.join("class/block").join(kernel_name)
    }
}

/// The bytes of an attribute.
pub(super) fn read_bytes(path: &Path) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    fs::File::open(path)
        .ok()?
        .take(ATTRIBUTE_BYTES_MAX)
        .read_to_end(&mut bytes)
        .ok()?;
    Some(bytes)
}

/// The text of an attribute without padding; `None` when it is empty.
pub(super) fn read_text(path: &Path) -> Option<String> {
    let bytes = read_bytes(path)?;
    let text = String::from_utf8_lossy(&bytes);
    let text = text.trim_matches(|c: char| c.is_whitespace() || c == '\0');
    (!text.is_empty()).then(|| text.to_owned())
}

/// Parses an attribute as a number.
pub(super) fn read_number<T: std::str::FromStr>(path: &Path) -> Option<T> {
    read_text(path)?.parse().ok()
}

/// Returns the last component of a symlink's target.
pub(super) fn link_name(path: &Path) -> Option<String> {
    name_of(&fs::read_link(path).ok()?)
}

/// The last part of a path.
pub(super) fn name_of(path: &Path) -> Option<String> {
    Some(path.file_name()?.to_string_lossy().into_owned())
}

/// Returns the sorted names in a directory, or an empty list if it does not exist.
pub(super) fn list_dir(path: &Path) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(path)
        .into_iter()
        .flatten()
        .filter_map(|entry| Some(entry.ok()?.file_name().to_string_lossy().into_owned()))
        .collect();
    names.sort();
    names
}
