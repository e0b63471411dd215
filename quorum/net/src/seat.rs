//! This machine's membership record, stored outside the database. The record says how the machine
//! reaches the quorum disk and which addresses it listens on.

use crate::comms::{Peer, Peers};
use crate::{files, seat_barrier};
use quorum_arbiter::host::node_files::{SEAT_BYTES_MAX as BYTES_MAX, SEAT_FILE as FILE};
use quorum_core::arbitration::{Mode, NodeNumber};
use quorum_core::ids::ClusterId;
use quorum_core::times::Profile;
use quorum_host::files::ignore_missing;
use scsi::host::files::create_dirs;
use serde::{Deserialize, Serialize};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// A marker file next to the membership record. The marker exists until the other nodes know this
/// machine's new addresses.
const NEW_ADDRESS_MARKER_FILE: &str = "address-is-new";

/// A node's seat.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Seat {
    /// The cluster's id, as 32 hexadecimal digits.
    pub cluster: String,
    /// The cluster's name.
    pub name: String,
    /// This node's number.
    pub node: u8,
    /// This node's name.
    pub own_name: String,
    /// The quorum disk's name on this host.
    pub disk: String,
    /// The byte range of the cluster's log. If absent, the log fills the disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_bytes: Option<(u64, u64)>,
    /// The disk's world-wide name, if the cluster has moved to this disk from another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wwid: Option<String>,
    /// Whether an operator has allowed this machine to run without the quorum disk until the disk
    /// responds again.
    #[serde(default, skip_serializing_if = "is_false")]
    pub without_disk: bool,
    /// Whether this machine made changes while running without the quorum disk, and has not written
    /// them to the disk yet.
    #[serde(default, skip_serializing_if = "is_false")]
    pub returns: bool,
    /// `pr` or `scsi2`.
    pub mode: String,
    /// The timing profile with which the cluster was created. Its keys and logs keep those times.
    pub profile: String,
    /// Where this node listens for heartbeats: one address for each network. Records use the next
    /// higher port.
    pub listen: Vec<SocketAddr>,
    /// The initiator name, if the disk is accessed over iSCSI.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub initiator: Option<String>,
    /// The file with CHAP's names and secrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chap_file: Option<PathBuf>,
    /// The other nodes at the time this node joined. Used until this node has a replica of the
    /// database.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known: Vec<Known>,
}

/// Another node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Known {
    /// The node's number.
    pub number: u8,
    /// The fingerprint of the node's key.
    pub fingerprint: String,
    /// The node's addresses.
    pub addresses: Vec<SocketAddr>,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes the field by reference"
)]
const fn is_false(flag: &bool) -> bool {
    !*flag
}

impl Seat {
    /// Reads the membership record from `dir`. Returns `None` if this machine belongs to no
    /// cluster.
    ///
    /// # Errors
    /// When the file cannot be read or is invalid.
    pub fn read(dir: &Path) -> io::Result<Option<Self>> {
        let path = dir.join(FILE);
        match std::fs::metadata(&path) {
            Ok(found) if found.len() > BYTES_MAX => {
                return Err(io::Error::other(format!(
                    "{} is not a valid cluster membership file",
                    path.display()
                )));
            }
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        }
        let bytes = std::fs::read(&path)?;
        let seat = seat_barrier::decode(&bytes)
            .map_err(|why| io::Error::other(format!("{}: {why}", path.display())))?;
        if !seat.is_valid() {
            return Err(io::Error::other(format!(
                "{}: invalid cluster, mode or profile",
                path.display()
            )));
        }
        Ok(Some(seat))
    }

    /// Writes the membership record to `dir`, using an atomic rename.
    ///
    /// # Errors
    /// When the file cannot be written. The previous seat is then unchanged.
    pub fn write(&self, dir: &Path) -> io::Result<()> {
        create_dirs(dir)?;
        seat_barrier::write_seat(dir, self)
    }

    /// Returns whether the addresses were changed on this machine and have not been announced yet.
    pub fn has_unannounced_addresses(dir: &Path) -> bool {
        dir.join(NEW_ADDRESS_MARKER_FILE).exists()
    }

    /// Records whether an address change still has to be announced to the other nodes.
    ///
    /// # Errors
    /// When the marker file cannot be created or removed.
    pub fn set_address_changed(dir: &Path, is_moved: bool) -> io::Result<()> {
        let marker = dir.join(NEW_ADDRESS_MARKER_FILE);
        if is_moved {
            return files::replace(&marker, 0o644, b"");
        }
        ignore_missing(std::fs::remove_file(marker))
    }

    /// Removes the membership record, so that this machine belongs to no cluster. Leaves the
    /// database replica untouched.
    ///
    /// # Errors
    /// When the file cannot be removed.
    pub fn forget(dir: &Path) -> io::Result<()> {
        ignore_missing(std::fs::remove_file(dir.join(FILE)))
    }

    /// Returns whether a service can start with this membership record.
    pub fn is_valid(&self) -> bool {
        self.id().is_some() && self.mode().is_some() && profile_of(self).is_some()
    }

    /// The cluster's id.
    #[must_use]
    pub fn id(&self) -> Option<ClusterId> {
        self.cluster.parse().ok()
    }

    /// This node's number.
    #[must_use]
    pub const fn number(&self) -> NodeNumber {
        NodeNumber(self.node)
    }

    /// Returns the other nodes as they were listed when this node joined.
    #[must_use]
    pub fn known_peers(&self) -> Peers {
        let peers = self.known.iter().filter_map(|known| {
            let peer = Peer {
                fingerprint: known.fingerprint.parse().ok()?,
                addresses: known.addresses.clone(),
            };
            Some((NodeNumber(known.number), peer))
        });
        peers.collect()
    }

    /// The arbitration protocol.
    #[must_use]
    pub fn mode(&self) -> Option<Mode> {
        Mode::from_name(&self.mode)
    }

    /// The timing profile, or `None` for `medium`, which that type cannot name.
    #[must_use]
    pub fn profile(&self) -> Option<Profile> {
        Profile::from_name(&self.profile)
    }
}

/// Returns a node's timing profile.
#[must_use]
pub fn profile_of(seat: &Seat) -> Option<Profile> {
    Profile::from_name(&seat.profile)
}

#[cfg(test)]
mod tests {
    use super::Seat;
    use test_support::Scratch;

    #[test]
    fn seat_round_trips_and_an_invalid_one_is_rejected() {
        let dir = Scratch::vacant();
        assert_eq!(Seat::read(&dir).expect("no seat is none"), None);
        let seat = Seat {
            cluster: "0123456789abcdef0123456789abcdef".into(),
            name: "alpha".into(),
            node: 2,
            own_name: "b".into(),
            disk: "/dev/disk/by-id/wwn-0x1".into(),
            log_bytes: None,
            wwid: None,
            without_disk: false,
            returns: false,
            mode: "pr".into(),
            profile: "default".into(),
            listen: vec!["127.0.0.1:3343".parse().expect("invalid address")],
            initiator: None,
            chap_file: None,
            known: Vec::new(),
        };
        seat.write(&dir).expect("a folder");
        assert_eq!(Seat::read(&dir).expect("a seat"), Some(seat.clone()));
        let wrong = Seat {
            profile: "hasty".into(),
            ..seat
        };
        wrong.write(&dir).expect("a folder");
        assert!(Seat::read(&dir).is_err());
    }
}
