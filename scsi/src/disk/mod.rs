//! Opens a disk by name. Every backend yields the same type, which both `qctl` and the arbiter use.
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
//! * the WWID is the one that the device reports, and a path sends nothing to a unit that has
//!   replaced the one that it was opened for, or the one that the kernel knows;
//! * every path enforces the caller's timeout on every command.

#[cfg(any(feature = "linux", feature = "initiator"))]
pub(crate) mod attempt;
mod identity;
mod open_error;
#[cfg(any(feature = "linux", feature = "emulated", feature = "initiator"))]
pub(crate) mod paths;
#[cfg(all(feature = "linux", feature = "initiator"))]
pub(crate) mod probe;
#[cfg(any(feature = "linux", feature = "initiator"))]
pub(crate) mod same_unit;
mod sessions;
mod spelling;
mod usage;

#[cfg(feature = "linux")]
pub use crate::linux::confirm::foreign_paths;
#[cfg(feature = "linux")]
pub use crate::linux::partitions::{disk_of_partition, partition_mappings};
#[cfg(all(feature = "linux", feature = "initiator"))]
pub use crate::linux::path_states::kernel_states;
#[cfg(feature = "linux")]
pub use crate::linux::scsi_paths::{NewPaths, adapter_transfer_bytes};
pub use identity::{Address, Identity, has_name, is_same_unit};
pub use open_error::OpenError;
#[cfg(all(feature = "linux", feature = "initiator"))]
pub use probe::{Attentions, PathProbe, PathState};
#[cfg(any(feature = "linux", feature = "initiator"))]
pub use same_unit::doubt_identity;
#[cfg(feature = "initiator")]
pub use sessions::preview_arbiter;
pub use sessions::{ArbiterPreview, PlannedSession, open_patiently, open_promptly};
pub use spelling::{has_typed_name, has_typed_prefix};
pub use usage::{Usage, UsageKind};

use crate::device::Device;
use crate::reservation::NexusId;
use crate::reservations::Reservations;
use std::fmt;
use std::time::Duration;

/// The access method through which reservation operations reach the disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum AccessMethod {
    /// SCSI commands by SG_IO.
    SgIo,
    /// The kernel's `IOC_PR_*` calls. They support no SPC-2 reservations, resets or unit
    /// attentions, and the state that they report does not identify nexuses.
    IocPr,
    /// NVMe commands by passthrough.
    Nvme,
    /// The emulated unit.
    Emulated,
    /// A user-space iSCSI session.
    Iscsi,
}

impl AccessMethod {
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
    pub way: AccessMethod,
    /// What is known about the nexus without querying the disk. Used to identify this path's own
    /// registration. If the relative target port is missing, only the initiator port is compared.
    pub nexus: Option<NexusId>,
    /// The names under which this path is locked. Two paths on this host share a name if they use
    /// the same nexus, regardless of access method, device node or process. Every path has at least
    /// one name, and a multipath map has the names of all its paths.
    pub lock_names: Vec<String>,
    /// The handle for reservation verbs.
    pub reservations: Box<dyn Reservations>,
    /// The handle for raw SCSI commands on the same nexus, if the access method supports SCSI
    /// passthrough.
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
    /// that supports fewer operations.
    pub remarks: Vec<String>,
    /// The remarks about the paths that could not be opened, which appear nowhere else.
    pub unopened_paths: Vec<String>,
}

/// What opening the paths of a disk has found.
#[cfg(any(feature = "linux", feature = "initiator"))]
#[derive(Debug, Default)]
pub(crate) struct Remarks {
    pub(crate) all: Vec<String>,
    pub(crate) unopened_paths: Vec<String>,
}

#[cfg(any(feature = "linux", feature = "initiator"))]
impl Remarks {
    pub(crate) fn push(&mut self, remark: String) {
        self.all.push(remark);
    }

    pub(crate) fn retry_path(&mut self, error: &OpenError) {
        self.push(format!("a path will be retried later: {error}"));
    }

    pub(crate) fn omit_path(&mut self, error: &OpenError) {
        let remark = format!("a path was left out: {error}");
        self.unopened_paths.push(remark.clone());
        self.push(remark);
    }
}

/// Why the disk is opened.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Purpose {
    /// The disk is opened to perform a single operation. Over iSCSI, the session identifier is
    /// unique, so the nexus is never reused.
    #[default]
    Verb,
    /// The disk is opened to make a persistent reservation change that later operations depend on.
    /// Over iSCSI, this host uses one fixed session identifier for all these changes. A second
    /// session with that identifier would end the first, so callers must take turns.
    Change,
    /// The disk is opened to inspect the results of [`Self::Change`]. Over iSCSI, the session
    /// identifier is unique, but the path reports the nexus that [`Self::Change`] uses.
    Look,
    /// The disk is opened for arbitration, and receives only the commands that an arbiter needs.
    /// Over iSCSI, the session identifier depends only on the URL, so opening ends the session of
    /// any arbiter that runs on this host for the same URL. The disk's identity contains only its
    /// world-wide name, if it reports one. Once one path is open, the others are awaited only
    /// briefly, and connect later if they can.
    Arbitrate,
}

/// How long opening waits for a disk's paths.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wait {
    /// Until each path is open or has failed. Failed paths are left out.
    AllPaths,
    /// Until shortly after one path is open. The others are kept, and are opened later.
    OnePath,
    /// Until one path is open, and has reported only the disk's world-wide name.
    #[cfg(feature = "initiator")]
    AnyPath,
}

impl Wait {
    pub(crate) const fn of(purpose: Purpose) -> Self {
        match purpose {
            Purpose::Arbitrate => Self::OnePath,
            Purpose::Verb | Purpose::Change | Purpose::Look => Self::AllPaths,
        }
    }
}

/// A function that wraps every opened device, for example to trace it or inject faults. A path
/// spreads its commands over several handles. The function receives the path's name and those
/// handles, and returns the same number of handles.
pub type WrapDevice<'a> = &'a dyn Fn(&str, Vec<Box<dyn Device>>) -> Vec<Box<dyn Device>>;

/// A function that wraps the reservation operations of an access method without SCSI passthrough
/// (`IOC_PR_*`, NVMe). The function receives the path's name.
pub type WrapReservations<'a> = &'a dyn Fn(&str, Box<dyn Reservations>) -> Box<dyn Reservations>;

/// Options for opening a disk.
#[derive(Clone, Copy)]
pub struct Options<'a> {
    /// The timeout for opening, and for each command that opening sends.
    pub bound: Duration,
    /// Why the disk is opened.
    pub purpose: Purpose,
    /// The access method, if there is a choice. `None` selects the method that supports the most
    /// operations, among those available to this process.
    pub via: Option<AccessMethod>,
    /// The iSCSI initiator name.
    pub initiator: Option<&'a str>,
    /// The file with the names and secrets of CHAP (iSCSI).
    pub chap_file: Option<&'a std::path::Path>,
    /// A wrapper for every device. The command timeout also covers the time spent in the wrapper.
    pub wrap_device: Option<WrapDevice<'a>>,
    /// A wrapper for the reservation operations of a path without SCSI passthrough. The timeout
    /// also covers the time spent in the wrapper.
    pub wrap_reservations: Option<WrapReservations<'a>>,
}

impl Default for Options<'_> {
    /// Returns options for a single operation, with a five-second timeout, the best access method
    /// and no wrappers.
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
    open_waiting(name, options, Wait::of(options.purpose), Duration::ZERO)
}

fn open_waiting(
    name: &str,
    options: &Options<'_>,
    wait: Wait,
    patience: Duration,
) -> Result<Disk, OpenError> {
    let scheme = name.split_once(':').map(|(scheme, _)| scheme);
    match scheme {
        Some("emu") => open_emulated(name, options),
        Some("iscsi") => open_iscsi(name, options, wait, patience),
        Some("iser") => Err(OpenError::BadName {
            name: crate::passwords::redact(name),
            why: "iSER needs the kernel's initiator; log in with iscsiadm".to_owned(),
        }),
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
fn open_iscsi(
    name: &str,
    options: &Options<'_>,
    wait: Wait,
    patience: Duration,
) -> Result<Disk, OpenError> {
    let disk = crate::iscsi::initiator::open_disk(name, options, wait, patience)?;
    #[cfg(feature = "linux")]
    let disk = crate::linux::with_attached(disk, &crate::linux::Roots::default());
    Ok(disk)
}

#[cfg(not(feature = "initiator"))]
fn open_iscsi(
    name: &str,
    _options: &Options<'_>,
    _wait: Wait,
    _patience: Duration,
) -> Result<Disk, OpenError> {
    Err(OpenError::NotBuilt {
        name: name.to_owned(),
        feature: "initiator",
    })
}
