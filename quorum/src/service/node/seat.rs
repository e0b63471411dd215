//! What this machine knows of its place in a cluster, beside the database: how it reaches the disk, and where it listens.

use super::super::comms::{Peer, Peers};
use super::super::files;
use super::joining::Known;
use crate::host::node_files::{SEAT_BYTES_MAX as BYTES_MAX, SEAT_FILE as FILE};
use quorum_core::arbitration::{Mode, NodeNumber};
use quorum_core::ids::ClusterId;
use quorum_core::times::Profile;
use serde::{Deserialize, Serialize};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// Beside it while the others are yet to be told of its new addresses.
const MOVED: &str = "address-is-new";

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
    /// The quorum disk, the way this host names it.
    pub disk: String,
    /// The bytes of it that the cluster's log has; the whole disk when there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_bytes: Option<(u64, u64)>,
    /// The disk's world-wide name, where the cluster has come to it from another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wwid: Option<String>,
    /// Somebody has said that this machine does without the disk until that answers.
    #[serde(default, skip_serializing_if = "is_no")]
    pub without_disk: bool,
    /// It did, and what has changed meanwhile is not on the disk yet.
    #[serde(default, skip_serializing_if = "is_no")]
    pub returns: bool,
    /// `pr` or `scsi2`.
    pub mode: String,
    /// The set of times.
    pub profile: String,
    /// Where this node listens for heartbeats: one address for each network. Records have the port after that.
    pub listen: Vec<SocketAddr>,
    /// The iSCSI initiator name, where the disk is reached so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub initiator: Option<String>,
    /// The file with CHAP's names and secrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chap_file: Option<PathBuf>,
    /// The other nodes, as they were when this one joined: until its first copy of the database tells.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known: Vec<Known>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes it so")]
const fn is_no(flag: &bool) -> bool {
    !*flag
}

impl Seat {
    /// The seat in this folder; none when this machine belongs to no cluster.
    ///
    /// # Errors
    /// When it cannot be read, or is none.
    pub fn read(folder: &Path) -> io::Result<Option<Self>> {
        let path = folder.join(FILE);
        match std::fs::metadata(&path) {
            Ok(found) if found.len() > BYTES_MAX => {
                return Err(io::Error::other(format!("{} is no seat", path.display())));
            }
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        }
        let bytes = std::fs::read(&path)?;
        let seat: Self = serde_json::from_slice(&bytes)
            .map_err(|why| io::Error::other(format!("{}: {why}", path.display())))?;
        if !seat.is_whole() {
            return Err(io::Error::other(format!(
                "{}: its cluster, mode or profile is none",
                path.display()
            )));
        }
        Ok(Some(seat))
    }

    /// Keeps it in this folder, by rename.
    ///
    /// # Errors
    /// When it cannot be written; the one before it is there still.
    pub fn write(&self, folder: &Path) -> io::Result<()> {
        std::fs::create_dir_all(folder)?;
        let text = serde_json::to_vec_pretty(self).map_err(io::Error::other)?;
        files::replace(&folder.join(FILE), 0o644, &text)
    }

    /// Its addresses were changed on this machine, and the others are yet to be told.
    pub(super) fn is_moved(folder: &Path) -> bool {
        folder.join(MOVED).exists()
    }

    /// Notes that, or that they know it.
    ///
    /// # Errors
    /// When the note cannot be made or taken away.
    pub fn note_move(folder: &Path, is_moved: bool) -> io::Result<()> {
        let note = folder.join(MOVED);
        if is_moved {
            return files::replace(&note, 0o644, b"");
        }
        match std::fs::remove_file(note) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// This machine belongs to no cluster any more; its copy of the database is another matter.
    ///
    /// # Errors
    /// When it cannot be taken away.
    pub fn forget(folder: &Path) -> io::Result<()> {
        match std::fs::remove_file(folder.join(FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Can a service begin with it?
    pub(super) fn is_whole(&self) -> bool {
        self.id().is_some() && self.mode().is_some() && self.profile().is_some()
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

    /// The other nodes, as this one was told when it joined.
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

    /// The protocol of arbitration.
    #[must_use]
    pub fn mode(&self) -> Option<Mode> {
        Mode::from_name(&self.mode)
    }

    /// The set of times.
    #[must_use]
    pub fn profile(&self) -> Option<Profile> {
        Profile::from_name(&self.profile)
    }
}

#[cfg(test)]
mod tests {
    use super::Seat;

    #[test]
    fn a_seat_is_read_as_it_was_written_and_anything_else_is_told() {
        let folder = std::env::temp_dir().join(format!("qctl-seat-{}", std::process::id()));
        assert_eq!(Seat::read(&folder).expect("no seat is none"), None);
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
            listen: vec!["127.0.0.1:3343".parse().expect("an address")],
            initiator: None,
            chap_file: None,
            known: Vec::new(),
        };
        seat.write(&folder).expect("a folder");
        assert_eq!(Seat::read(&folder).expect("a seat"), Some(seat.clone()));
        let wrong = Seat {
            profile: "hasty".into(),
            ..seat
        };
        wrong.write(&folder).expect("a folder");
        assert!(Seat::read(&folder).is_err());
        std::fs::remove_dir_all(folder).expect("its own folder");
    }
}
