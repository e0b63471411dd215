//! Opens a disk by name, whatever its backend, as one type for both `qctl` and the arbiter.
//!
//! | name | opened by | feature |
//! |---|---|---|
//! | `emu:FILE…` | the emulated unit | `emulated` |
//! | `/dev/…` | SG_IO, `IOC_PR_*` or NVMe commands | `linux` |
//! | `iscsi://…` | iSCSI sessions from user space, one for each portal | `initiator` |
//!
//! Invariants:
//! * a [`Disk`] has at least one path, and all its paths lead to one logical unit;
//! * opening changes nothing on the disk, sends at most INQUIRY, and returns within the timeout;
//! * every path enforces the caller's timeout on every command.

mod identity;
mod open_error;
#[cfg(any(feature = "linux", feature = "emulated", feature = "initiator"))]
pub(crate) mod paths;
mod usage;

pub use identity::{Address, Identity};
pub use open_error::OpenError;
pub use usage::{Usage, UsageKind};

use crate::device::Device;
use crate::reservation::NexusId;
use crate::reservations::Reservations;
use std::fmt;
use std::time::Duration;

/// The access method by which reservation verbs reach the disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Way {
    /// SCSI commands by SG_IO.
    SgIo,
    /// The kernel's `IOC_PR_*` calls: no SPC-2, no resets, no attentions, no nexuses in the state.
    IocPr,
    /// NVMe commands by passthrough.
    Nvme,
    /// The emulated unit.
    Emulated,
    /// A user-space iSCSI session.
    Iscsi,
}

impl Way {
    /// Returns the name used in text and JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::SgIo => "sg_io",
            Self::IocPr => "ioc_pr",
            Self::Nvme => "nvme",
            Self::Emulated => "emulated",
            Self::Iscsi => "iscsi",
        }
    }
}

/// One nexus of this host to the disk.
pub struct Path {
    /// The path's device node or URL (`/dev/sdb`, `/dev/mapper/q`, `emu:…`).
    pub name: String,
    /// The access method.
    pub way: Way,
    /// The nexus, as far as it is known without asking the disk. It identifies this path's own
    /// registration. If the relative target port is missing, only the initiator port is compared.
    pub nexus: Option<NexusId>,
    /// Lock names that do not depend on the access method or the device node: any two paths of this
    /// host that share a nexus share a name, whichever process opened them. There is at least one,
    /// and a multipath map has those of all its paths.
    pub lock_names: Vec<String>,
    /// The handle for reservation verbs.
    pub reservations: Box<dyn Reservations>,
    /// The handle for plain commands on the same nexus, if the access method supports them.
    pub device: Option<Box<dyn Device>>,
}

impl fmt::Debug for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Path")
            .field("name", &self.name)
            .field("way", &self.way)
            .field("nexus", &self.nexus)
            .finish_non_exhaustive()
    }
}

/// A disk that has been opened.
#[derive(Debug)]
pub struct Disk {
    /// The name as the user gave it.
    pub name: String,
    /// The disk's identifying attributes.
    pub identity: Identity,
    /// The paths: at least one, and several if the host sees the disk through several nexuses.
    pub paths: Vec<Path>,
    /// The uses of the disk on this host, through any of its device nodes. Uses on other hosts are
    /// not visible.
    pub usages: Vec<Usage>,
    /// For a disk opened in user space (`iscsi://`): the block devices through which this host's
    /// kernel reaches the same unit. I/O on them uses a different nexus.
    pub attached: Vec<String>,
    /// Notes for the user on how the disk was opened, such as a skipped path or an access method
    /// with fewer verbs.
    pub remarks: Vec<String>,
}

/// Why the disk is opened.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Purpose {
    /// To perform a single verb. Over iSCSI it uses a unique session identifier, so the nexus is
    /// never reused.
    #[default]
    Verb,
    /// To make a change to persistent reservations that later verbs refer to. Over iSCSI it uses
    /// this host's fixed session identifier for such verbs. A second session with that identifier
    /// would end the first, so callers must take turns.
    Change,
    /// To inspect the results of [`Self::Change`]. Over iSCSI it uses a unique session identifier,
    /// but the path reports the nexus of [`Self::Change`].
    Look,
    /// To arbitrate, sending only the commands that an arbiter needs. Over iSCSI it uses the node's
    /// fixed session identifier, and the identity has only the world-wide name, if the disk reports
    /// one.
    Arbitrate,
}

/// Wraps every device that is opened, for example to trace it or inject faults. It receives the
/// path's name and the handles that share that path's commands, and returns the same number of
/// handles.
pub type WrapDevice<'a> = &'a dyn Fn(&str, Vec<Box<dyn Device>>) -> Vec<Box<dyn Device>>;

/// Wraps the verbs of an access method that has no devices (`IOC_PR_*`, NVMe). It receives the
/// path's name.
pub type WrapReservations<'a> = &'a dyn Fn(&str, Box<dyn Reservations>) -> Box<dyn Reservations>;

/// Options for opening a disk.
#[derive(Clone, Copy)]
pub struct Options<'a> {
    /// The timeout for opening, and for each command that opening sends.
    pub bound: Duration,
    /// Why the disk is opened.
    pub purpose: Purpose,
    /// The access method, if there is a choice. `None` selects the one with the most verbs that
    /// this process may use.
    pub via: Option<Way>,
    /// The iSCSI initiator name.
    pub initiator: Option<&'a str>,
    /// The file with the names and secrets of CHAP (iSCSI).
    pub chap_file: Option<&'a std::path::Path>,
    /// A wrapper for every device, applied inside the timeout.
    pub wrap_device: Option<WrapDevice<'a>>,
    /// A wrapper for the verbs of a path without a device, applied inside the timeout.
    pub wrap_reservations: Option<WrapReservations<'a>>,
}

impl Default for Options<'_> {
    /// Returns options for a single verb, with a five-second timeout, the best access method and no
    /// wrappers.
    fn default() -> Self {
        Self {
            bound: Duration::from_secs(5),
            purpose: Purpose::Verb,
            via: None,
            initiator: None,
            chap_file: None,
            wrap_device: None,
            wrap_reservations: None,
        }
    }
}

impl fmt::Debug for Options<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("bound", &self.bound)
            .field("purpose", &self.purpose)
            .field("via", &self.via)
            .field("initiator", &self.initiator)
            .field("chap_file", &self.chap_file)
            .finish_non_exhaustive()
    }
}

/// Opens the disk with this name or URL.
///
/// # Errors
/// [`OpenError`], which has one variant for each remedy.
pub fn open(name: &str, options: &Options<'_>) -> Result<Disk, OpenError> {
    let scheme = name.split_once(':').map(|(scheme, _)| scheme);
    match scheme {
        Some("emu") => open_emulated(name, options),
        Some("iscsi") => open_iscsi(name, options),
        Some(_) | None => open_node(name, options),
    }
}

#[cfg(feature = "linux")]
fn open_node(name: &str, options: &Options<'_>) -> Result<Disk, OpenError> {
    crate::linux::open(name, options, &crate::linux::Roots::default())
}

#[cfg(not(feature = "linux"))]
fn open_node(name: &str, _options: &Options<'_>) -> Result<Disk, OpenError> {
    Err(OpenError::NotBuilt {
        name: name.to_owned(),
        feature: "linux",
    })
}

#[cfg(feature = "emulated")]
fn open_emulated(name: &str, options: &Options<'_>) -> Result<Disk, OpenError> {
    crate::emulated::open_disk(name, options)
}

#[cfg(not(feature = "emulated"))]
fn open_emulated(name: &str, _options: &Options<'_>) -> Result<Disk, OpenError> {
    Err(OpenError::NotBuilt {
        name: name.to_owned(),
        feature: "emulated",
    })
}

#[cfg(feature = "initiator")]
fn open_iscsi(name: &str, options: &Options<'_>) -> Result<Disk, OpenError> {
    let disk = crate::iscsi::initiator::open_disk(name, options)?;
    #[cfg(feature = "linux")]
    let disk = crate::linux::with_attached(disk, &crate::linux::Roots::default());
    Ok(disk)
}

#[cfg(not(feature = "initiator"))]
fn open_iscsi(name: &str, _options: &Options<'_>) -> Result<Disk, OpenError> {
    Err(OpenError::NotBuilt {
        name: name.to_owned(),
        feature: "initiator",
    })
}
