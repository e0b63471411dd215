//! File systems that this host mounts when it boots: fstab(5), and enabled mount units
//! (systemd.mount(5)).

use super::read_lossy;
use scsi::host::mounts::unescape;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The source tags of fstab(5), each with the directory where udev keeps the matching links.
const TAGS: [(&str, &str); 4] = [
    ("UUID=", "by-uuid"),
    ("LABEL=", "by-label"),
    ("PARTUUID=", "by-partuuid"),
    ("PARTLABEL=", "by-partlabel"),
];

/// Suffixes of the directories in which systemd finds a unit's dependencies.
const DEPENDENCY_DIR_SUFFIXES: [&str; 2] = ["wants", "requires"];

/// A file system that is mounted at boot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Mount {
    /// The mount source, as written in the configuration.
    pub(super) source: String,
    /// The mount point.
    pub(super) mount_point: String,
    /// Whether this is an automount, which is mounted only on access.
    pub(super) on_access: bool,
}

/// Parses fstab and returns the entries that are mounted at boot.
pub(super) fn parse(text: &str) -> Vec<Mount> {
    let is_entry = |line: &&str| !line.trim_start().starts_with('#');
    text.lines()
        .filter(is_entry)
        .filter_map(|line| {
            let decode = |field: &str| unescape(field.as_bytes()).display().to_string();
            let mut fields = line.split_whitespace().map(decode);
            let (source, mount_point) = (fields.next()?, fields.next()?);
            let options = fields.nth(1).unwrap_or_default();
            let has = |wanted: &str| options.split(',').any(|option| option == wanted);
            // With an automount, noauto only prevents the immediate mount at boot.
            let on_access = has("x-systemd.automount") || has("comment=systemd.automount");
            (on_access || !has("noauto")).then_some(Mount {
                source,
                mount_point,
                on_access,
            })
        })
        .collect()
}

/// Returns the device node for a mount source.
pub(super) fn device_node_of(source: &str, dev: &Path) -> PathBuf {
    for (tag, directory) in TAGS {
        if let Some(name) = source.strip_prefix(tag) {
            let name = udev_escape(name.trim_matches('"'));
            return dev.join("disk").join(directory).join(name);
        }
    }
    match source.strip_prefix("/dev/") {
        Some(rest) => dev.join(rest),
        None => Path::new(source).to_owned(),
    }
}

/// Escapes a name as udev does in link names, for example a space as `\x20`.
fn udev_escape(name: &str) -> String {
    let mut link = String::with_capacity(name.len());
    for character in name.chars() {
        if character.is_ascii_alphanumeric()
            || "#+-.:=@_".contains(character)
            || !character.is_ascii()
        {
            link.push(character);
        } else {
            link.push_str(&format!("\\x{:02x}", u32::from(character)));
        }
    }
    link
}

/// Returns the mount units that a systemd target on this host depends on.
pub(super) fn enabled_units(etc: &Path) -> Vec<Mount> {
    let system = etc.join("systemd/system");
    let wants = |dir: &PathBuf| {
        let kind = dir.extension().and_then(|kind| kind.to_str());
        kind.is_some_and(|kind| DEPENDENCY_DIR_SUFFIXES.contains(&kind))
    };
    let links = entries(&system).into_iter().filter(wants);
    let units: BTreeSet<PathBuf> = links.flat_map(|dir| entries(&dir)).collect();
    units
        .iter()
        .filter_map(|unit| {
            let on_access = match unit.extension()?.to_str()? {
                "mount" => false,
                "automount" => true,
                _ => return None,
            };
            let name = unit.with_extension("mount").file_name()?.to_owned();
            // The mount unit is in the same directory as the symlink's target, unless the host
            // overrides the unit.
            let there = std::fs::canonicalize(unit).ok()?.with_file_name(&name);
            let own = system.join(&name);
            let mut text = read_lossy(if own.exists() { &own } else { &there })?;
            let mut more = system.join(&name).into_os_string();
            more.push(".d");
            for part in entries(Path::new(&more)) {
                text.push('\n');
                text.push_str(&read_lossy(&part).unwrap_or_default());
            }
            // The last assignment wins.
            let last = |key: &str| {
                let mut lines = text
                    .lines()
                    .filter_map(|line| line.trim().strip_prefix(key));
                lines.next_back().map(|value| value.trim().to_owned())
            };
            Some(Mount {
                source: last("What=")?,
                mount_point: last("Where=").unwrap_or_default(),
                on_access,
            })
        })
        .collect()
}

/// Returns a directory's entries sorted by name, or an empty list if it cannot be read.
pub(super) fn entries(dir: &Path) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = std::fs::read_dir(dir)
        .into_iter()
        .flatten()
        .filter_map(|entry| Some(entry.ok()?.path()))
        .collect();
    found.sort();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_read_as_fstab_describes_it() {
        let text = "# UUID=1 /old ext4\n\
                    LABEL=a#1 /one ext4 defaults 0 2\n\
                    LABEL=a\\040b\t/two\\040places ext4\n\
                    /dev/sdb1 /three ext4 noauto,ro\n\
                    /dev/sdb2 /four ext4 noauto,x-systemd.automount\n\
                    alone\n";
        let found: Vec<_> = parse(text)
            .into_iter()
            .map(|mount| (mount.source, mount.mount_point, mount.on_access))
            .collect();
        let entry = |source: &str, mount_point: &str, on_access| {
            (source.to_owned(), mount_point.to_owned(), on_access)
        };
        assert_eq!(
            found,
            [
                entry("LABEL=a#1", "/one", false),
                entry("LABEL=a b", "/two places", false),
                entry("/dev/sdb2", "/four", true),
            ]
        );
    }

    #[test]
    fn a_label_is_found_by_the_link_that_udev_makes() {
        let dev = Path::new("/dev");
        for (source, link) in [
            ("LABEL=a#1", "/dev/disk/by-label/a#1"),
            ("LABEL=a b", "/dev/disk/by-label/a\\x20b"),
            ("LABEL=\"a/b\"", "/dev/disk/by-label/a\\x2fb"),
            ("LABEL=äb", "/dev/disk/by-label/äb"),
            ("/dev/sdb1", "/dev/sdb1"),
        ] {
            assert_eq!(device_node_of(source, dev), Path::new(link));
        }
    }
}
