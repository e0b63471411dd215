//! Passes changed exports from the service to a running worker, whose own parameters are those of
//! its start. The service writes one file for each of its node's servers.

use super::about;
use crate::kinds::{CheckTrigger, Outcome, Place, Trouble};
use nix::errno::Errno;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use quorum_arbiter::host::confined_runtime_dir;
use quorum_arbiter::process::threads;
use quorum_core::nfs::{Export, Settings};
use quorum_host::files;
use scsi::host::files::create_dirs;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

#[derive(Serialize, Deserialize)]
struct Update {
    assignment: String,
    parameters: BTreeMap<String, String>,
}

/// Writes the file of a server. This is the service's end.
pub(super) fn publish(place: &Place) -> Outcome {
    let cannot = |why| {
        Trouble(format!(
            "cannot pass changed exports to an NFS server: {why}"
        ))
    };
    write(place).map_err(cannot)
}

fn write(place: &Place) -> io::Result<()> {
    let update = serde_json::to_vec(&Update {
        assignment: place.assignment.clone(),
        parameters: place.parameters.clone(),
    })?;
    let directory = directory(&place.cluster, &place.group);
    let path = directory.join(&place.resource);
    let written = create_dirs(&directory).and_then(|()| files::publish(&path, update));
    if written.is_err() {
        // A restarted worker must not return to older exports.
        let _absent = fs::remove_file(&path);
    }
    written.map_err(about(path.display()))
}

fn directory(cluster: &str, group: &str) -> PathBuf {
    confined_runtime_dir().join(format!("nfs-exports/{cluster}/{group}"))
}

/// Calls `ring` whenever the service has written a file of this worker's group.
pub(super) fn watch(place: &Place, ring: CheckTrigger) -> io::Result<()> {
    let directory = directory(&place.cluster, &place.group);
    create_dirs(&directory)?;
    let changes = Inotify::init(InitFlags::IN_CLOEXEC).map_err(about("inotify"))?;
    changes.add_watch(&directory, AddWatchFlags::IN_MOVED_TO)?;
    let watch = move || {
        while matches!(changes.read_events(), Ok(_) | Err(Errno::EINTR)) {
            ring();
        }
    };
    threads::spawn("exports", watch).map(drop)
}

/// Returns the newest exports, if the service has written any for this worker's assignment.
pub(super) fn read(place: &Place) -> io::Result<Option<Vec<Export>>> {
    let path = directory(&place.cluster, &place.group).join(&place.resource);
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.map_err(about(path.display()))?,
    };
    let update: Update = serde_json::from_slice(&bytes)?;
    if update.assignment != place.assignment {
        return Ok(None);
    }
    let settings = Settings::parse(&update.parameters).map_err(io::Error::other)?;
    Ok(Some(settings.exports))
}
