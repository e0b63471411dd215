//! How this host names a disk that it knows by its world-wide name.

use crate::service::node::Service;
use crate::service::{disk, files};
use quorum_core::views::DiskPlace;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

/// The bound on a look at a disk that this node does not use yet.
const LOOK_MAX: Duration = Duration::from_secs(2);

/// The file of [`DiskNames`], in the state folder.
const FILE: &str = "disk-names.json";

/// A longer file is none of ours.
const BYTES_MAX: u64 = 64 * 1024;

/// The quorum disks that this host calls by other names than the cluster does, by their world-wide names.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DiskNames(pub BTreeMap<String, String>);

impl DiskNames {
    /// Those in this state folder; none when there is no such file.
    ///
    /// # Errors
    /// When the file cannot be read, or is not one of these.
    pub fn read(folder: &Path) -> io::Result<Self> {
        match files::read(&folder.join(FILE), BYTES_MAX)? {
            Some(bytes) => serde_json::from_slice(&bytes).map_err(io::Error::other),
            None => Ok(Self::default()),
        }
    }

    /// Keeps them in this state folder. A running service uses them at its next look for a disk.
    ///
    /// # Errors
    /// When the file cannot be written; the one before is still there.
    pub fn write(&self, folder: &Path) -> io::Result<()> {
        std::fs::create_dir_all(folder)?;
        let text = serde_json::to_vec_pretty(self).map_err(io::Error::other)?;
        files::replace(&folder.join(FILE), 0o644, &text)
    }
}

/// Looks for disks, on a thread that may wait.
#[derive(Clone, Debug)]
pub(in crate::service::node) struct Finder {
    /// The disk that the seat names.
    seat: disk::Seat,
    /// Its world-wide name, if that is known.
    wwid: Option<String>,
}

impl Service {
    pub(in crate::service::node) fn finder(&self) -> Finder {
        Finder {
            seat: self.own_disk(),
            wwid: self.seat.wwid.clone(),
        }
    }
}

impl Finder {
    /// The disk that the seat names.
    pub(in crate::service::node) fn own(&self) -> disk::Seat {
        self.seat.clone()
    }

    /// The disk at this place, by this name.
    pub(in crate::service::node) fn seat_at(&self, name: &str, place: &DiskPlace) -> disk::Seat {
        disk::Seat {
            disk: name.to_owned(),
            log_bytes: place.log_bytes.map(|(from, end)| from..end),
            ..self.seat.clone()
        }
    }

    /// The first name that leads to that disk: one that was given on this host, the seat's, the cluster's, or udev's.
    pub(in crate::service::node) fn find(&self, place: &DiskPlace) -> Result<String, String> {
        self.find_by(place, |seat| disk::reach(seat, LOOK_MAX))
    }

    /// Checks that a name leads to that disk, by its identity alone.
    pub(in crate::service::node) fn probe(&self, place: &DiskPlace) -> Result<(), String> {
        let found = self.find_by(place, |seat| disk::identify(seat, LOOK_MAX));
        found.map(drop)
    }

    fn find_by(
        &self,
        place: &DiskPlace,
        identify: impl Fn(&disk::Seat) -> Result<Option<String>, String>,
    ) -> Result<String, String> {
        let given = DiskNames::read(&self.seat.state_dir);
        let given = given
            .map_err(|why| format!("{FILE}: {why}"))?
            .0
            .remove(&place.wwid);
        let is_own = self.wwid.as_ref().map(|own| *own == place.wwid);
        let own = |is_meant: bool| is_meant.then(|| self.seat.disk.clone());
        let by_id = place.wwid.split_once('.');
        let by_id = by_id.map(|(_, digits)| format!("/dev/disk/by-id/wwn-0x{digits}"));
        let named = Some(place.name.clone());
        let mut why = None;
        let names = [
            given,
            own(is_own == Some(true)),
            named,
            own(is_own.is_none()),
            by_id,
        ];
        let mut names: Vec<String> = names.into_iter().flatten().collect();
        names.dedup();
        for name in names {
            let found = identify(&self.seat_at(&name, place));
            if matches!(&found, Ok(Some(wwid)) if *wwid == place.wwid) {
                return Ok(name);
            }
            why.get_or_insert_with(|| match found {
                Ok(found) => {
                    let found = found.unwrap_or_else(|| "without a name".to_owned());
                    format!("{name} is the disk {found} here")
                }
                Err(why) => format!("{name}: {why}"),
            });
        }
        Err(why.unwrap_or_default())
    }
}
