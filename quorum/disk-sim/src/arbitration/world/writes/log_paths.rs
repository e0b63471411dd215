//! The block layer below a real log on several paths. It reports lost writes to the node's machine,
//! and writes only where that machine allows it.
//!
//! Checked property: once its owner has opened the log again, a lost write never lands. The
//! exceptions are those for the writes of a deposed owner: the disk had no holder or had forgotten
//! its registrations, a late REGISTER or another machine on the same nexus admitted the write, or
//! the disk is hostile.

use super::{Excuse, Property, QuorumLog, World, Write};
use quorum_protocol::arbitration::{Message, PathId, PathReport};

impl World {
    pub(super) fn has_log_on_several_paths(&self, index: usize) -> bool {
        self.log.is_some() && self.nodes[index].nexuses.len() > 1
    }

    /// Returns the paths on which the node's machine allows writes.
    pub(super) fn log_paths(&self, index: usize) -> Vec<usize> {
        let paths = self.nodes[index].writable_paths.iter();
        let mut paths: Vec<usize> = paths.map(|path| usize::from(path.0)).collect();
        // The block layer leaves a failed path out while it has another.
        if paths.iter().any(|path| self.is_reachable(index, *path)) {
            paths.retain(|path| self.is_reachable(index, *path));
        }
        paths
    }

    /// Reports the paths that have lost a write or have drained since the last call. Returns
    /// whether the log may be written now.
    pub(super) fn prepare_log_paths(&mut self, index: usize) -> bool {
        for (path, nexus) in (0..).map(PathId).zip(self.nodes[index].nexuses.clone()) {
            let is_lost = self.has_writes_of(nexus);
            let reported = &mut self.nodes[index].lost_paths;
            if is_lost && reported.insert(path) {
                self.deliver(index, Message::Path(path, PathReport::WriteLost));
            } else if !is_lost && reported.remove(&path) {
                self.deliver(index, Message::Path(path, PathReport::Drained));
            }
        }
        let node = &self.nodes[index];
        if node.paused || !self.may_write(index) || self.log_paths(index).is_empty() {
            return false;
        }
        for write in self.writes.in_flight.values_mut() {
            write.is_overtaken |= write.node == node.number && write.term == node.term;
        }
        true
    }

    /// Checks a write that lands in its own term. `is_excused` is whether an exception applies.
    pub(super) fn check_not_overtaken(&mut self, write: &Write, is_excused: bool) {
        if !write.is_overtaken {
            return;
        }
        if !is_excused && self.is_let_in_by_another(write) {
            // The fenced path has no key, so nothing on it tells a twin that the nexus is in use.
            self.counts.count_excuse(Excuse::SharedNexus);
        } else if !is_excused {
            let what = format!(
                "a lost write of n{} landed after its log had continued",
                write.node
            );
            self.record_unless_hostile(Property::Acknowledged, Err(what));
        }
        let is_first = self
            .log
            .as_mut()
            .is_some_and(QuorumLog::note_stale_owner_write);
        self.counts.logs_exposed += u64::from(is_first);
    }
}
