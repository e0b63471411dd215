//! Resolves a disk's world-wide name to its name on this host.
//!
//! A cluster's only quorum disk may lack a world-wide name. It is then expected under the name in
//! the node's membership record, and recognised by its log. The disks of a set cannot be recognised
//! that way, because their logs have the same name.

use crate::base::Context;
use crate::disks::driver::recognition::{ProbeError, check_in_use, is_wwid, open_by_log};
use crate::disks::{Disks, driver as disk};
use quorum_arbiter::setup::ExpectedDisk;
use quorum_core::arbitration::Mode;
use quorum_core::views::DiskPlace;
use quorum_net::files;
use scsi::disk::{Disk, Identity, Purpose, has_name};
use scsi::host::files::create_dirs;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

/// Timeout for probing a disk that this node does not use yet.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The file that stores [`DiskNames`], in the state directory.
const DISK_NAMES_FILE: &str = "disk-names.json";

/// Maximum size of a valid file.
const BYTES_MAX: u64 = 64 * 1024;

/// Maps each quorum disk's world-wide name to its name on this host. Lists only the names that
/// differ from the cluster's.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DiskNames(pub BTreeMap<String, String>);

impl DiskNames {
    /// Reads the names from this state directory. The result is empty if the file does not exist.
    ///
    /// # Errors
    /// When the file cannot be read or parsed.
    pub fn read(dir: &Path) -> io::Result<Self> {
        match files::read(&dir.join(DISK_NAMES_FILE), BYTES_MAX)? {
            Some(bytes) => serde_json::from_slice(&bytes).map_err(io::Error::other),
            None => Ok(Self::default()),
        }
    }

    /// Stores the names in this state directory. A running service uses them in its next search for
    /// a disk.
    ///
    /// # Errors
    /// When the file cannot be written. The previous file is then unchanged.
    pub fn write(&self, dir: &Path) -> io::Result<()> {
        create_dirs(dir)?;
        let text = serde_json::to_vec_pretty(self).map_err(io::Error::other)?;
        files::replace(&dir.join(DISK_NAMES_FILE), 0o644, &text)
    }
}

/// Searches for disks. Must be used on a thread that may block.
#[derive(Clone, Debug)]
pub(crate) struct Finder {
    /// The disk that the seat names.
    seat: disk::Seat,
    /// The world-wide name of the disk in this node's membership record, if known.
    wwid: Option<String>,
    /// The recorded name of the cluster's only quorum disk, if that has no world-wide name.
    unnamed: Option<String>,
}

impl Disks {
    pub(crate) fn finder(&self, cx: &Context) -> Finder {
        let cluster = &cx.node.views().cluster;
        let single = cluster.disk.as_ref().filter(|_| cluster.disks.is_none());
        Finder {
            seat: self.own_disk(cx),
            wwid: cx.seat.wwid.clone(),
            unnamed: single.filter(|name| !is_wwid(name)).cloned(),
        }
    }
}

impl Finder {
    /// The disk that the seat names.
    pub(crate) fn seat_disk(&self) -> disk::Seat {
        self.seat.clone()
    }

    /// Returns the settings for opening the disk `place` under this name.
    pub(crate) fn seat_at(&self, name: &str, place: &DiskPlace) -> disk::Seat {
        disk::Seat {
            disk: name.to_owned(),
            log_bytes: place.log_bytes.map(|(from, end)| from..end),
            ..self.seat.clone()
        }
    }

    /// Returns the first name that resolves to the disk. Tries this host's override first, then the
    /// names from the node's membership record, the cluster and udev.
    pub(crate) fn find(&self, place: &DiskPlace) -> Result<String, String> {
        self.find_by(place, |seat| disk::check_disk_responds(seat, PROBE_TIMEOUT))
    }

    /// Like [`Self::find`], but reads only the disk's identity, which clears no unit attention.
    /// That does not suffice for a disk without a world-wide name.
    pub(crate) fn identify(&self, place: &DiskPlace) -> Result<String, String> {
        self.find_by(place, |seat| disk::read_identity(seat, PROBE_TIMEOUT))
    }

    /// Opens the disk without contending for it.
    pub(crate) fn open(&self, place: &DiskPlace) -> Result<Disk, String> {
        let seat = self.seat_at(&self.identify(place)?, place);
        let disk = disk::open_disk(&seat, Purpose::Verb, PROBE_TIMEOUT)?;
        if !self.is_unnamed(place) {
            let checked = ExpectedDisk::Wwid(&place.wwid).check(&disk);
            checked.map_err(|why| why.to_string())?;
        }
        Ok(disk)
    }

    /// Checks that a member could use the disk. A standby port reports the identity too, but under
    /// SCSI-2 the owner's reservation permits nothing more. Returns the disk's name.
    pub(crate) fn probe(&self, place: &DiskPlace) -> Result<String, ProbeError> {
        if self.seat.mode == Mode::Spc2 {
            Ok(self.identify(place)?)
        } else if self.is_unnamed(place) {
            check_in_use(&self.seat, PROBE_TIMEOUT).map(|()| self.seat.disk.clone())
        } else {
            Ok(self.find(place)?)
        }
    }

    /// Returns the names that the disk may have on this host, in order of preference.
    pub(crate) fn names(&self, place: &DiskPlace) -> Result<Vec<String>, String> {
        if self.is_unnamed(place) {
            return Ok(vec![self.seat.disk.clone()]);
        }
        let given = DiskNames::read(&self.seat.state_dir);
        let given = given
            .map_err(|why| format!("{DISK_NAMES_FILE}: {why}"))?
            .0
            .remove(&place.wwid);
        let is_own = self.wwid.as_ref().map(|own| *own == place.wwid);
        let own = |is_meant: bool| is_meant.then(|| self.seat.disk.clone());
        let by_id = place.wwid.split_once('.');
        let by_id = by_id.map(|(_, digits)| format!("/dev/disk/by-id/wwn-0x{digits}"));
        let named = Some(place.name.clone());
        let names = [
            given,
            own(is_own == Some(true)),
            named,
            own(is_own.is_none()),
            by_id,
        ];
        let mut names: Vec<String> = names.into_iter().flatten().collect();
        names.dedup();
        Ok(names)
    }

    fn is_unnamed(&self, place: &DiskPlace) -> bool {
        self.unnamed.as_ref() == Some(&place.wwid)
    }

    fn find_by(
        &self,
        place: &DiskPlace,
        identify: impl Fn(&disk::Seat) -> Result<Identity, String>,
    ) -> Result<String, String> {
        if self.is_unnamed(place) {
            return open_by_log(&self.seat, PROBE_TIMEOUT).map(|_| self.seat.disk.clone());
        }
        let mut why = None;
        for name in self.names(place)? {
            let found = identify(&self.seat_at(&name, place));
            if matches!(&found, Ok(identity) if has_name(identity, &place.wwid)) {
                return Ok(name);
            }
            why.get_or_insert_with(|| match found {
                Ok(found) => {
                    let found = found.wwid.unwrap_or_else(|| "without a name".to_owned());
                    format!("{name} refers to the disk {found} on this machine")
                }
                Err(why) => format!("{name}: {why}"),
            });
        }
        Err(why.unwrap_or_default())
    }
}
