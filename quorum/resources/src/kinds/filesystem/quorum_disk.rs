//! `disk=quorum`: a file system in the space after the log on the quorum disk. The disk already
//! rejects all nodes but its owner, and the group runs on the owner. This module therefore reserves
//! nothing. It only checks that this node holds the disk.

use super::super::{Outcome, Trouble};
use super::opened::{OpenDisk, may_be_same_port};
use quorum_arbiter::block::partitions;
use quorum_arbiter::host::node_files::Places;
use scsi::disk::Path as Nexus;
use scsi::procedures::write_probe::{SessionMatch, match_session};
use scsi::reservation::PersistentState;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The quorum disk of this host's cluster.
pub(super) struct QuorumDisk {
    name: String,
    timeout: Duration,
}

impl QuorumDisk {
    /// Looks up the quorum disk. `timeout` applies to each command.
    pub(super) fn find(timeout: Duration) -> Result<Self, Trouble> {
        let name = quorum_arbiter::host::host_files()
            .map_or_else(Places::of_host, |folder| Places::under(&folder))
            .quorum_disk()
            .map_err(|error| Trouble(format!("cannot determine the quorum disk: {error}")))?;
        let name = name.ok_or_else(|| Trouble("this machine is not in a cluster".to_owned()))?;
        if !name.starts_with("/dev/") {
            return Err(Trouble(format!(
                "cannot mount the quorum disk {name} because it is not a kernel block device; \
                 choose another disk"
            )));
        }
        Ok(Self { name, timeout })
    }

    /// Returns the partition after the log.
    pub(super) fn partition(&self) -> Result<PathBuf, Trouble> {
        let disk = Path::new(&self.name);
        let found = partitions::data_partition_device(disk);
        let found = found.map_err(|error| Trouble(format!("{}: {error}", self.name)))?;
        found.ok_or_else(|| {
            Trouble(format!(
                "{0} has no partition after the log, or the kernel has not detected it (`partx \
                 --show {0}`); `qctl cluster create` creates one if the disk is large enough",
                self.name
            ))
        })
    }

    /// Checks that this node knows the partition, or has the tool with which a start adds it.
    pub(super) fn require_partition_tool(&self) -> Outcome {
        let tool = quorum_arbiter::host::partition_tool::needed_for(Path::new(&self.name));
        tool.map_or(Ok(()), crate::kinds::rehearsal::require_tool)
    }

    /// Checks that this node holds the disk.
    pub(super) fn verify(&self) -> Outcome {
        let mut opened = OpenDisk::open(&self.name, self.timeout)?;
        let state = opened.state()?;
        self.check_held(opened.paths_from_current(), &state)
    }

    /// Like `verify`, but succeeds if the disk does not respond.
    pub(super) fn verify_if_responsive(&self) -> Outcome {
        let Ok(mut opened) = OpenDisk::open(&self.name, self.timeout) else {
            return Ok(());
        };
        let state = opened.state();
        state.map_or(Ok(()), |state| {
            self.check_held(opened.paths_from_current(), &state)
        })
    }

    fn check_held(&self, paths: &mut [Nexus], state: &PersistentState) -> Outcome {
        let holder = state.reservation.and_then(|held| held.key);
        let holding = state
            .registrations
            .iter()
            .filter(|entry| Some(entry.key) == holder);
        let mut indices = 0..paths.len();
        let may_hold = |index: usize| {
            // If the transport does not report the nexus, assume that it is ours, as the cluster
            // does.
            let is_listed = holding.clone().any(|entry| {
                let both = paths[index].nexus.as_ref().zip(entry.nexus.as_ref());
                both.is_none_or(|(own, theirs)| may_be_same_port(own, theirs))
            });
            is_listed
                && match_session(paths, index, state, self.timeout, &mut Vec::new())
                    != SessionMatch::Stale
        };
        if indices.any(may_hold) {
            return Ok(());
        }
        Err(Trouble(format!(
            "this node no longer owns the quorum disk {}",
            self.name
        )))
    }
}
