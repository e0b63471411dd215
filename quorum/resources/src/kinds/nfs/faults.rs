//! Passes the faults of a running server from its worker to the service. These are the faults that
//! a restart would not cure. Each server that has any keeps them in one file.

use super::about;
use crate::kinds::Place;
use crate::kinds::faults::Fault;
use quorum_arbiter::host::confined_runtime_dir;
use quorum_core::conditions::Kind;
use quorum_host::files;
use quorum_host::files::ignore_missing;
use scsi::host::files::create_dirs;
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{self};
use std::path::PathBuf;

/// What is wrong with an NFS server that still serves.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "symptom", rename_all = "kebab-case")]
pub(super) enum NfsSymptom {
    /// Clients cannot use one of the exports.
    NotExported {
        /// The export's directory.
        path: PathBuf,
        /// The obstacle.
        why: String,
    },
    /// An exported directory was renamed, replaced or deleted. Clients still get the old one.
    ExportReplaced {
        /// The export's directory.
        path: PathBuf,
    },
    /// The next start would not find the records that the server is writing.
    RecordsReplaced {
        /// The directory of the records.
        path: PathBuf,
    },
    /// The file system with the client records has no room for more of them.
    Full {
        /// Its mount point.
        path: PathBuf,
    },
}

/// A symptom, and the server that has it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct NfsFault {
    /// The server's group.
    group: String,
    /// The server's name in that group.
    resource: String,
    /// What is wrong.
    #[serde(flatten)]
    symptom: NfsSymptom,
}

fn directory(cluster: &str) -> PathBuf {
    confined_runtime_dir().join("nfs-faults").join(cluster)
}

/// Replaces the faults of this worker's server.
pub(super) fn publish(place: &Place, symptoms: &[NfsSymptom]) -> io::Result<()> {
    let directory = directory(&place.cluster);
    let path = directory.join(format!("{}.{}.json", place.group, place.resource));
    if symptoms.is_empty() {
        return ignore_missing(fs::remove_file(&path)).map_err(about(path.display()));
    }
    let faults = Vec::from_iter(symptoms.iter().map(|symptom| NfsFault {
        group: place.group.clone(),
        resource: place.resource.clone(),
        symptom: symptom.clone(),
    }));
    let text = serde_json::to_vec(&faults)?;
    create_dirs(&directory)
        .and_then(|()| files::publish(&path, text))
        .map_err(about(path.display()))
}

impl Fault for NfsFault {
    fn find(cluster: &str) -> Vec<Self> {
        let files = fs::read_dir(directory(cluster)).into_iter().flatten();
        let mut paths = Vec::from_iter(files.flatten().map(|file| file.path()));
        paths.retain(|path| path.extension().is_some_and(|ending| ending == "json"));
        paths.sort();
        let read = |path| serde_json::from_slice::<Vec<_>>(&fs::read(path).ok()?).ok();
        paths.iter().filter_map(read).flatten().collect()
    }

    fn kind(&self) -> Kind {
        Kind::NfsFault
    }

    fn describe(&self, node: &str) -> String {
        let server = format!("{}.{} on {node}", self.group, self.resource);
        match &self.symptom {
            NfsSymptom::NotExported { path, why } => {
                format!(
                    "{} is not exported by {server}, because {why}",
                    path.display()
                )
            }
            NfsSymptom::ExportReplaced { path } => format!(
                "{} was replaced or deleted, and {server} still exports the old directory",
                path.display()
            ),
            NfsSymptom::RecordsReplaced { path } => format!(
                "{} was replaced or deleted, so the clients of {server} may lose their locks at \
                 its next start",
                path.display()
            ),
            NfsSymptom::Full { path } => format!(
                "{} is full, so the clients of {server} may lose their locks in a failover",
                path.display()
            ),
        }
    }

    fn next_step(&self, node: &str) -> String {
        match self.symptom {
            NfsSymptom::NotExported { .. } => format!(
                "repair that on {node}, or change the export with qctl resource set {}.{}",
                self.group, self.resource
            ),
            NfsSymptom::ExportReplaced { .. } => {
                "move it back, or remove the export and add it again".to_owned()
            }
            NfsSymptom::RecordsReplaced { .. } => format!(
                "move it back, or run qctl group restart {} while no client holds a lock",
                self.group
            ),
            NfsSymptom::Full { .. } => "delete files there, or enlarge it".to_owned(),
        }
    }
}
