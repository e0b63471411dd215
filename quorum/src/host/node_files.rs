//! The files of a cluster node that more than one layer uses.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The file in the state folder that says which cluster this machine belongs to. The service writes it.
pub(crate) const SEAT_FILE: &str = "seat.json";

/// A longer file was not written by this program.
pub(crate) const SEAT_BYTES_MAX: u64 = 64 * 1024;

/// The folders of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Places {
    /// Its key and its secrets.
    pub config: PathBuf,
    /// Its copy of the database, its seat, its journal, the serials of its keys.
    pub state: PathBuf,
    /// Its sockets and locks: empty after each boot.
    pub run: PathBuf,
}

impl Places {
    /// Those of this host.
    #[must_use]
    pub fn of_host() -> Self {
        Self {
            config: PathBuf::from("/etc/qctl"),
            state: PathBuf::from("/var/lib/qctl"),
            run: PathBuf::from("/run/qctl"),
        }
    }

    /// Those of a host that is played in this folder.
    #[must_use]
    pub fn under(folder: &Path) -> Self {
        Self {
            config: folder.join("etc"),
            state: folder.join("state"),
            run: folder.join("run"),
        }
    }

    /// Where the service answers `qctl`.
    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.run.join("qctl.sock")
    }

    /// Where the service finds its monitor.
    #[must_use]
    pub fn monitor(&self) -> PathBuf {
        self.run.join("monitor.sock")
    }

    /// Where a file stands for each group that people hold.
    #[must_use]
    pub fn held(&self) -> PathBuf {
        self.run.join("held")
    }

    /// Where replicated resources keep their state until the next boot.
    pub(crate) fn copies(&self) -> PathBuf {
        self.run.join("copies")
    }

    /// This host's name for its cluster's quorum disk; none if the machine belongs to no cluster.
    ///
    /// The key `disk` is all that the layers below the service know of the seat file. A monitor outlives upgrades of
    /// the service, so the key must stay.
    pub(crate) fn quorum_disk(&self) -> io::Result<Option<String>> {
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
