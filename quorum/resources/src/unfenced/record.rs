//! What is known about a group's unfenced storage, from before its start until it is drained.
//!
//! The records are files in `RUN_DIR/unfenced`, which the service and the watchdog keeper share.

use super::gate::Gate;
use super::mounts::{self, Volume};
use super::servers::{self, Destination};
use quorum_core::ids::Position;
use quorum_host::files::ignore_missing;
use quorum_host::files::publish;
use quorum_host::mounts::Table;
use scsi::host::files::{create_dirs, write_public};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

const DIRECTORY: &str = "unfenced";

/// Where a group keeps unfenced data, according to the cluster's database.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Locations {
    /// The directories on which the group's own resources mount a file system.
    pub mount_points: Vec<PathBuf>,
    /// Other directories, files and devices.
    pub paths: Vec<PathBuf>,
    /// Storage servers, each as a prefix, `HOST` or `HOST:PORT`.
    pub servers: Vec<String>,
    /// The servers of the quorum disks, as `HOST:PORT`.
    pub quorum_servers: Vec<String>,
    /// The ports on which this node may host a quorum disk.
    pub quorum_ports: Vec<u16>,
}

/// The unfenced storage of one assignment.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The group's name.
    pub group: String,
    assignment: String,
    locations: Locations,
    /// The volumes that the assignment has used, including those that are no longer mounted.
    pub(super) volumes: Vec<Volume>,
    /// The servers that the assignment has used.
    pub(super) servers: BTreeSet<Destination>,
    /// The servers that the gate must not block.
    pub(super) exempt: BTreeSet<Destination>,
    /// Why no gate could be installed.
    gate_error: Option<String>,
}

impl Record {
    /// Creates or updates an assignment's record, and installs its gate if it can have one.
    ///
    /// # Errors
    /// Fails if a name cannot be resolved, or the record cannot be written.
    pub fn prepare(
        run_dir: &Path,
        group: &str,
        assignment: Position,
        locations: Locations,
    ) -> io::Result<(Self, Option<Gate>)> {
        mounts::trigger_automounts(&locations.paths)?;
        let mut record = Self::read(run_dir, group)?.unwrap_or_default();
        if record.locations != locations {
            record.resolve_names(&locations)?;
        }
        (record.group, record.assignment) = (group.to_owned(), assignment.to_string());
        record.locations = locations;
        create_dirs(run_dir.join(DIRECTORY))?;
        // Write first, so that no gate ever exists without a record.
        record.write(run_dir)?;
        let gate = record.refresh(run_dir)?;
        record.write(run_dir)?;
        Ok((record, gate))
    }

    fn resolve_names(&mut self, locations: &Locations) -> io::Result<()> {
        for server in &locations.servers {
            self.servers.extend(Destination::resolve(server)?);
        }
        // The port of an NFS server cannot also be that of a quorum disk.
        if !locations.servers.is_empty() {
            for server in &locations.quorum_servers {
                self.exempt.extend(Destination::resolve(server)?);
            }
            let ports = locations.quorum_ports.iter().copied();
            self.exempt.extend(ports.map(Destination::ClientsOf));
            self.exempt.extend(servers::block_device_targets());
        }
        Ok(())
    }

    /// Adds the volumes that are mounted now.
    pub(super) fn find_volumes(&mut self) -> io::Result<()> {
        for volume in mounts::volumes_of(&self.locations)? {
            self.servers.extend(volume.server());
            if !self.volumes.contains(&volume) {
                self.volumes.push(volume);
            }
        }
        self.exempt.extend(mounts::servers_of_host(&Table::own()?));
        Ok(())
    }

    /// Adds the volumes that are mounted now, and puts their servers behind the gate.
    pub(super) fn refresh(&mut self, run_dir: &Path) -> io::Result<Option<Gate>> {
        self.find_volumes()?;
        let mut gate = Gate::find(run_dir, &self.group)?;
        if gate.is_none() && self.gate_error.is_none() && !self.servers.is_subset(&self.exempt) {
            let _lock = lock(run_dir)?;
            gate = Gate::find(run_dir, &self.group)?;
            if gate.is_none() && file(run_dir, &self.group, "json").exists() {
                match Gate::install(run_dir, &self.group) {
                    Ok(installed) => gate = Some(installed),
                    Err(why) => self.gate_error = Some(why),
                }
            }
        }
        if let Some(gate) = &mut gate {
            gate.add_rules(&self.servers, &self.exempt)?;
        }
        Ok(gate)
    }

    /// Returns the records of all groups that are not drained.
    ///
    /// # Errors
    /// Fails if a record cannot be read.
    pub fn list(run_dir: &Path) -> io::Result<Vec<Self>> {
        let entries = fs::read_dir(run_dir.join(DIRECTORY)).into_iter().flatten();
        let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let records =
            names.filter_map(|name| Self::read(run_dir, name.strip_suffix(".json")?).transpose());
        records.collect()
    }

    pub(super) fn read(run_dir: &Path, group: &str) -> io::Result<Option<Self>> {
        match fs::read(file(run_dir, group, "json")) {
            Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(None),
            bytes => Ok(Some(serde_json::from_slice(&bytes?)?)),
        }
    }

    fn write(&self, run_dir: &Path) -> io::Result<()> {
        publish(
            &file(run_dir, &self.group, "json"),
            serde_json::to_vec(self)?,
        )
    }

    /// Removes the gate and the record.
    pub(super) fn remove(&self, run_dir: &Path) -> io::Result<()> {
        let _lock = lock(run_dir)?;
        Gate::remove(run_dir, &self.group)?;
        ignore_missing(fs::remove_file(file(run_dir, &self.group, "lost")))?;
        ignore_missing(fs::remove_file(file(run_dir, &self.group, "json")))
    }

    /// Returns the position of the assignment.
    #[must_use]
    pub fn assignment(&self) -> Position {
        self.assignment.parse().unwrap_or(Position::START)
    }

    /// Records that cached writes are about to be discarded, so the group must not continue.
    ///
    /// # Errors
    /// Fails if the marker cannot be written.
    pub fn mark_writes_lost(&self, run_dir: &Path) -> io::Result<()> {
        write_public(file(run_dir, &self.group, "lost"), &self.assignment)
    }

    /// Returns whether [`Self::mark_writes_lost`] was called, by any process.
    #[must_use]
    pub fn has_lost_writes(&self, run_dir: &Path) -> bool {
        fs::read_to_string(file(run_dir, &self.group, "lost")).is_ok_and(|of| of == self.assignment)
    }

    pub(super) fn is_gated(&self, server: Destination) -> bool {
        self.gate_error.is_none() && !self.exempt.contains(&server)
    }

    /// Returns the NFS mounts behind the gate.
    pub(super) fn gated_volumes(&self) -> impl Iterator<Item = &Volume> {
        let volumes = self.volumes.iter();
        volumes.filter(|one| one.server().is_some_and(|server| self.is_gated(server)))
    }

    /// Returns the network file systems that are not behind the gate.
    pub(super) fn ungated_remote_volumes(&self) -> impl Iterator<Item = &Volume> {
        let remote = self.volumes.iter().filter(|one| one.is_remote());
        remote.filter(|one| !one.server().is_some_and(|server| self.is_gated(server)))
    }

    /// Returns whether discarding this group's writes also discards those of `other`.
    #[must_use]
    pub fn shares_mount_with(&self, other: &Self) -> bool {
        self.gates_any_of(&other.volumes)
    }

    /// Returns whether discarding this group's writes may also discard those to `locations`.
    #[must_use]
    pub fn shares_mount_with_paths(&self, locations: &Locations) -> bool {
        mounts::volumes_of(locations).map_or(true, |volumes| self.gates_any_of(&volumes))
    }

    fn gates_any_of(&self, volumes: &[Volume]) -> bool {
        let is_shared = |own: &Volume| volumes.iter().any(|one| one.number == own.number);
        self.gated_volumes().any(is_shared)
    }

    /// Returns whether a closed gate holds back all of the group's writes.
    #[must_use]
    pub fn is_fully_gated(&self) -> bool {
        self.gated_volumes().count() == self.volumes.len() && self.missing_gate().is_none()
    }

    /// Describes network storage that has no gate, with the reason.
    #[must_use]
    pub fn missing_gate(&self) -> Option<String> {
        if let Some(server) = self.servers.iter().find(|one| !self.is_gated(**one)) {
            let why = self.gate_error.as_deref();
            let why = why.unwrap_or("a quorum disk or the host itself needs that server");
            return Some(format!("{server} has no gate, because {why}"));
        }
        let path = self.ungated_remote_volumes().next()?.path.display();
        Some(format!(
            "{path} has no gate, because it is not NFS over TCP with one server address"
        ))
    }
}

fn file(run_dir: &Path, group: &str, extension: &str) -> PathBuf {
    run_dir.join(DIRECTORY).join(format!("{group}.{extension}"))
}

/// Keeps other threads and processes from installing or removing a gate.
fn lock(run_dir: &Path) -> io::Result<File> {
    let directory = File::open(run_dir.join(DIRECTORY))?;
    directory.lock()?;
    Ok(directory)
}
