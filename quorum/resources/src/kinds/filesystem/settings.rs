//! The parameters of a file system, validated without inspecting the host.

use super::super::{Place, Trouble, spelling};
use super::format::Format;
use super::options::MountOptions;
use quorum_core::views::Content;
use quorum_core::views::Resource;
use std::path::{Component, Path, PathBuf};

/// The validated parameters.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) location: Location,
    /// The device name that the operator gave. For the quorum disk, the device is looked up on
    /// demand.
    pub(super) disk: PathBuf,
    pub(super) at: PathBuf,
    pub(super) format: Option<Format>,
    pub(super) options: MountOptions,
    /// The disk to fence, or `None` for no fencing.
    pub(super) fence: Option<String>,
}

/// Where the file system is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Location {
    /// On a disk or partition of its own.
    Disk,
    /// After the log on the quorum disk.
    QuorumDisk,
}

const PARAMETERS: [&str; 5] = ["disk", "at", "format", "options", "fence"];

impl Settings {
    pub(super) fn new(place: &Place) -> Result<Self, Trouble> {
        let parameters = &place.parameters;
        if let Some(other) = parameters
            .keys()
            .find(|name| !PARAMETERS.contains(&name.as_str()))
        {
            let advice = spelling::advice(super::TYPE, other, &PARAMETERS);
            return invalid(&format!(
                "unknown file system parameter {other:?}; {advice}"
            ));
        }
        let given = |name: &str| {
            parameters
                .get(name)
                .map(|value| value.trim())
                .filter(|value| !value.is_empty())
        };
        let Some(disk) = given("disk") else {
            return invalid("a disk is required; add disk=/dev/disk/by-id/…");
        };
        let Some(at) = given("at") else {
            return invalid("a mount point is required; add at=/srv/NAME");
        };
        let location = if disk == Resource::QUORUM_DISK {
            Location::QuorumDisk
        } else {
            Location::Disk
        };
        let fence = match given("fence") {
            Some(_) if location == Location::QuorumDisk => {
                return invalid(
                    "the quorum disk already fences every node except its owner; omit fence=",
                );
            }
            None => Some(disk.to_owned()),
            Some("none") => None,
            Some(other) => Some(other.to_owned()),
        };
        Ok(Self {
            disk: match location {
                Location::Disk => check_disk(disk)?,
                Location::QuorumDisk => PathBuf::new(),
            },
            location,
            at: check_directory(at)?,
            format: given("format").map(Format::parse).transpose()?,
            options: MountOptions::parse(given("options").unwrap_or_default())?,
            fence,
        })
    }
}

fn invalid<T>(why: &str) -> Result<T, Trouble> {
    Err(Trouble(why.to_owned()))
}

/// Prefixes of device names that depend on the order in which the kernel finds disks.
const UNSTABLE_PREFIXES: [&str; 6] = ["sd", "vd", "xvd", "hd", "nvme", "dm-"];

fn check_disk(disk: &str) -> Result<PathBuf, Trouble> {
    let Some(name) = disk.strip_prefix("/dev/") else {
        let disk = Content::Location.harmless_part(disk);
        return invalid(&format!(
            "{disk:?} is not a device; use disk=/dev/disk/by-id/…, or disk=quorum for the \
             free space on the quorum disk"
        ));
    };
    if UNSTABLE_PREFIXES
        .iter()
        .any(|prefix| name.starts_with(prefix))
    {
        return invalid(&format!(
            "{disk} can refer to a different disk on another node or after a reboot; use its \
             name in /dev/disk/by-id"
        ));
    }
    Ok(disk.into())
}

fn check_directory(at: &str) -> Result<PathBuf, Trouble> {
    let path = Path::new(at);
    let plain = |part| matches!(part, Component::RootDir | Component::Normal(_));
    if !path.is_absolute() || !path.components().all(plain) || path.parent().is_none() {
        return invalid(&format!(
            "invalid mount point {at:?}; use an absolute path such as at=/srv/web"
        ));
    }
    // Remove duplicate slashes, to match the mount table.
    Ok(path.components().collect())
}

#[cfg(test)]
mod tests {
    use super::Settings;
    use crate::kinds::Place;

    fn settings(parameters: &[(&str, &str)]) -> Result<Settings, String> {
        let named = parameters.iter().map(|(name, value)| {
            let (name, value): (&str, &str) = (name, value);
            (name.to_owned(), value.to_owned())
        });
        let place = Place {
            parameters: named.collect(),
            ..Place::default()
        };
        Settings::new(&place).map_err(|trouble| trouble.0)
    }

    #[test]
    fn invalid_parameters_are_rejected_without_inspecting_the_host() {
        let disk = ("disk", "/dev/disk/by-id/wwn-0x5");
        for (parameters, why) in [
            (vec![], "a disk is required"),
            (vec![disk], "a mount point is required"),
            (vec![("disk", "/dev/sdb"), ("at", "/srv")], "by-id"),
            (
                vec![("disk", "/etc/passwd"), ("at", "/srv")],
                "not a device",
            ),
            (vec![disk, ("at", "srv")], "invalid mount point"),
            (vec![disk, ("at", "/")], "invalid mount point"),
            (vec![disk, ("at", "/srv/../etc")], "invalid mount point"),
            (vec![disk, ("at", "/srv"), ("format", "zfs")], "ext4"),
            (vec![disk, ("at", "/srv"), ("options", "noload")], "journal"),
            (vec![disk, ("at", "/srv"), ("colour", "red")], "colour"),
            (
                vec![("disk", "quorum"), ("at", "/srv"), ("fence", "none")],
                "already fences",
            ),
        ] {
            let message = settings(&parameters).unwrap_err();
            assert!(message.contains(why), "{parameters:?}: {message}");
        }
    }

    #[test]
    fn fence_defaults_to_the_disk_itself() {
        let with = |fence| {
            let disk = ("disk", "/dev/disk/by-id/wwn-0x5");
            let settings = settings(&[disk, ("at", "/srv//web/"), ("fence", fence)]).unwrap();
            assert_eq!(settings.at.as_os_str(), "/srv/web");
            settings.fence
        };
        assert_eq!(with("").as_deref(), Some("/dev/disk/by-id/wwn-0x5"));
        assert_eq!(with("/dev/sda").as_deref(), Some("/dev/sda"));
        assert_eq!(with("none"), None);
    }
}
