//! Finds out whether the operator has accepted a quorum disk that lacks APTPL.
//!
//! The consent is in the database. A node whose replica is lost or older than the consent reads it
//! from the disk's own log instead, once its arbiter has refused the disk.

use quorum_core::arbitration::{Event, Refused, Stopped};
use quorum_core::disks::manager::LogState;
use scsi::disk::Disk;
use std::collections::BTreeSet;

/// The disks that are known to be accepted. Consent is never withdrawn.
#[derive(Default)]
pub(super) struct AptplConsent {
    wwids: BTreeSet<String>,
    /// Whether the last arbiter refused the disk because it lacks APTPL.
    was_refused: bool,
}

impl AptplConsent {
    pub(super) fn add(&mut self, wwids: &[String]) {
        self.wwids.extend(wwids.iter().cloned());
    }

    pub(super) fn on_arbiter_event(&mut self, event: &Event) {
        if let Event::Stopped(why) = event {
            self.was_refused = matches!(why, Stopped::Refused(Refused::NoAptpl));
        }
    }

    /// Returns whether the disk is accepted. `recorded` is the name under which the cluster has
    /// recorded a disk without a WWID.
    pub(super) fn covers(
        &mut self,
        disk: &Disk,
        recorded: Option<&String>,
        read_log: impl FnOnce() -> Option<LogState>,
    ) -> bool {
        let wwid = disk.identity.wwid.as_ref().unwrap_or(&disk.name);
        let names = Vec::from_iter(disk.identity.names.iter().chain([wwid]).chain(recorded));
        let is_in = |wwids: &BTreeSet<String>| names.iter().any(|name| wwids.contains(*name));
        if self.was_refused
            && !is_in(&self.wwids)
            && let Some(log) = read_log()
        {
            self.add(&log.database.views().cluster.no_aptpl_disks);
        }
        is_in(&self.wwids)
    }
}
