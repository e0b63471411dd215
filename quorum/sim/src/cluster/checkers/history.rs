//! What the disks really stored and returned, whether or not it became part of the cluster's log.
//!
//! A node may act on a record that a disk later lost, or that only a minority of the disks has. The
//! checkers use this history to see whether a disk ever stored the record.

use crate::cluster::initial_log::node_name;
use quorum_core::database::{Database, Effect, Transaction};
use quorum_core::ids::Position;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct History {
    /// The position of every stored record.
    stored: BTreeSet<Position>,
    /// For each key below `nodes/`, the latest stored record that deleted it.
    deleted: BTreeMap<String, Position>,
    /// The keys below `nodes/` that a stored record has set.
    set: BTreeSet<String>,
    /// The end position of every log that each host has read.
    read: BTreeSet<(u8, Position)>,
    /// Like `read`, but only for logs that listed the reading host as known to all nodes.
    read_as_known: BTreeSet<(u8, Position)>,
}

fn key_of(number: u8, field: &str) -> String {
    format!("nodes/{}/{field}", node_name(number))
}

impl History {
    /// Records that a disk has stored a record.
    pub(crate) fn note_stored(&mut self, transaction: &Transaction) {
        self.stored.insert(transaction.position);
        for effect in transaction.effects() {
            match effect {
                Effect::Set(key, _) if key.as_str().starts_with("nodes/") => {
                    self.set.insert(key.to_string());
                }
                Effect::Delete(key) if key.as_str().starts_with("nodes/") => {
                    let latest = self.deleted.entry(key.to_string()).or_default();
                    *latest = transaction.position.max(*latest);
                }
                _ => {}
            }
        }
    }

    /// Records that a host has read `log` from a disk.
    pub(crate) fn note_read(&mut self, number: u8, log: &Database) {
        self.read.insert((number, log.position()));
        // A write that has timed out may have stored the request to leave.
        let leaving = log.views().nodes.values().filter(|node| node.leaving);
        self.set
            .extend(leaving.map(|node| key_of(node.number.0, "leaving")));
        let has = |field| log.get(&key_of(number, field)).is_some();
        if has("number") && !has("admitted") {
            self.read_as_known.insert((number, log.position()));
        }
    }

    /// Returns whether a disk has acknowledged or returned a record at this position.
    pub(super) fn has(&self, position: Position) -> bool {
        self.stored.contains(&position) || self.read.iter().any(|(_, last)| *last == position)
    }

    /// Returns whether a log record after `admitted` declared the node known to all nodes.
    pub(super) fn was_declared_known(&self, number: u8, admitted: Position) -> bool {
        let declared = self.deleted.get(&key_of(number, "admitted"));
        // A write that has timed out may have stored that record.
        let mut read = self.read_as_known.range((number, admitted)..);
        declared.is_some_and(|at| *at > admitted) || read.next().is_some_and(|one| one.0 == number)
    }

    /// Returns whether the host has read a log that predates `admitted` and lists the host as known
    /// to all nodes.
    pub(super) fn has_read_earlier_membership(&self, number: u8, admitted: Position) -> bool {
        let earlier = (number, Position::START)..(number, admitted);
        self.read_as_known.range(earlier).next().is_some()
    }

    pub(super) fn was_removed(&self, number: u8) -> bool {
        let node = format!("nodes/{}", node_name(number));
        self.deleted.contains_key(&node) || self.deleted.contains_key(&key_of(number, "number"))
    }

    pub(crate) fn was_asked_to_leave(&self, number: u8) -> bool {
        self.set.contains(&key_of(number, "leaving"))
    }
}
