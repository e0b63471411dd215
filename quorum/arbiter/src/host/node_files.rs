//! A cluster node's files that are shared between layers.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The file in the state directory that records which cluster this machine belongs to. The service
/// writes it.
pub const SEAT_FILE: &str = "seat.json";

/// Size limit of the node's membership file, in bytes. This program never writes a larger file.
pub const SEAT_BYTES_MAX: u64 = 64 * 1024;

/// The directories of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Places {
    /// The directory for the node's key and secrets.
    pub config: PathBuf,
    /// The directory for the node's database replica, membership record, journal and key serial
    /// numbers.
    pub state: PathBuf,
    /// The directory for sockets and locks, which is empty after each boot.
    pub run: PathBuf,
}

impl Places {
    /// Returns this host's standard directories.
    #[must_use]
    pub fn of_host() -> Self {
        Self {
            config: PathBuf::from("/etc/qctl"),
            state: PathBuf::from("/var/lib/qctl"),
            run: PathBuf::from("/run/qctl"),
        }
    }

    /// Returns the directories of a simulated host rooted at `folder`.
    #[must_use]
    pub fn under(folder: &Path) -> Self {
        Self {
            config: folder.join("etc"),
            state: folder.join("state"),
            run: folder.join("run"),
        }
    }

    /// Returns the path of the socket on which the service serves `qctl`.
    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.run.join("qctl.sock")
    }

    /// Returns the path of the monitor's socket.
    #[must_use]
    pub fn monitor(&self) -> PathBuf {
        self.run.join("monitor.sock")
    }

    /// Returns the directory that contains one file for each group on maintenance hold.
    #[must_use]
    pub fn maintenance_holds_dir(&self) -> PathBuf {
        self.run.join("held")
    }

    /// Returns the directory in which replicated resources keep state until the next boot.
    #[doc(hidden)]
    pub fn copies(&self) -> PathBuf {
        self.run.join("copies")
    }

    /// Returns the directory with the secrets of running resources, in `GROUP/RESOURCE`.
    #[doc(hidden)]
    pub fn delivered_secrets(&self) -> PathBuf {
        self.run.join("secrets")
    }

    /// Returns this host's name for the quorum disk, or `None` if the machine belongs to no
    /// cluster.
    ///
    /// The layers below the service read only the key `disk` of the node's membership file. That
    /// key must never be removed, because an old monitor keeps running after the service is
    /// upgraded.
    #[doc(hidden)]
    pub fn quorum_disk(&self) -> io::Result<Option<String>> {
        #[derive(serde::Deserialize)]
        struct Named {
            disk: String,
        }
        let path = self.state.join(SEAT_FILE);
        let file = match std::fs::File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let named: Named = serde_json::from_reader(io::BufReader::new(file.take(SEAT_BYTES_MAX)))
            .map_err(|why| io::Error::other(format!("{}: {why}", path.display())))?;
        Ok(Some(named.disk))
    }
}
