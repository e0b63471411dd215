//! The settings of a group that lead to disks, or concern them.

use crate::ids::Position;
use crate::kinds::volume_of;
use minicbor::{Decode, Encode};
use std::fmt;

/// Something that is stored on one or more disks.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
pub enum Source {
    /// A block device of a file system.
    #[n(0)]
    Device(#[n(0)] String),
    /// An entry of a file system's `fence`.
    #[n(1)]
    Listed(#[n(0)] String),
    /// The block devices of the guest with this resource name.
    #[n(2)]
    Guest(#[n(0)] String),
    /// An LVM volume group.
    #[n(3)]
    VolumeGroup(#[n(0)] String),
    /// An encrypted device, and the name of its mapping.
    #[n(4)]
    Crypt(#[n(0)] String, #[n(1)] String),
    /// The configuration file of an md array, and its device.
    #[n(5)]
    Array(#[n(0)] String, #[n(1)] String),
    /// A ZFS pool.
    #[n(6)]
    Pool(#[n(0)] String),
}

impl Source {
    /// Returns whether the group sets it up in the kernel.
    #[must_use]
    pub const fn is_activated(&self) -> bool {
        !matches!(self, Self::Device(_) | Self::Listed(_) | Self::Guest(_))
    }

    /// Returns whether it would start on a part of its disks, which may be an outdated part.
    #[must_use]
    pub const fn is_redundant(&self) -> bool {
        matches!(self, Self::Array(..) | Self::Pool(_))
    }
}

/// Formats the subject of a sentence.
impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Device(name) | Self::Listed(name) => f.write_str(name),
            Self::Guest(name) => write!(f, "the definition of {name}"),
            Self::VolumeGroup(name) => write!(f, "the volume group {name}"),
            Self::Crypt(device, _) => write!(f, "the encrypted device {device}"),
            Self::Array(_, device) => write!(f, "the array {device}"),
            Self::Pool(name) => write!(f, "the pool {name}"),
        }
    }
}

/// A group's settings and state that concern its data disks.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct GroupDisks {
    /// Whether the group got its first source at level 4 or later.
    pub(crate) is_strict: bool,
    /// Whether it got its first source at level 7 or later.
    pub(crate) refuses_defects: bool,
    pub(crate) accepts_no_aptpl: bool,
    pub(crate) lost_disk_s: Option<u32>,
    /// A gap in the protection, with the assignment that has it.
    pub(crate) fault: Option<(Position, String)>,
}

/// Returns whether resources of this type make block devices out of disks.
#[must_use]
pub fn activates_volumes(kind: &str) -> bool {
    volume_of(kind).is_some()
}

/// Splits a file system's `fence`. Only devices form a list, because a URL can contain commas.
pub(crate) fn fence_list(text: &str) -> impl Iterator<Item = &str> {
    let names = text.split(|c| c == ',' && text.starts_with('/'));
    names.map(str::trim).filter(|name| !name.is_empty())
}
