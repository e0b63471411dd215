//! A model of a resource's copies and of the replication between them.

use quorum_core::copies::{Data, Link, LocalCopyState, Provenance, Role};
use quorum_core::ids::Position;
use std::collections::{BTreeMap, BTreeSet};

/// A set of write IDs.
pub(super) type Writes = BTreeSet<u32>;

#[derive(Clone, Debug)]
pub(super) struct SimulatedCopy {
    pub(super) data: Data,
    pub(super) writes: Writes,
    pub(super) role: Role,
    /// The node that this copy follows.
    pub(super) source: Option<String>,
    pub(super) is_connected: bool,
    /// Whether this copy has all of its source's writes.
    pub(super) is_caught_up: bool,
    /// The other copies that must receive a write before this copy acknowledges it.
    pub(super) awaited: BTreeSet<String>,
    /// The writes that were accepted but not yet acknowledged.
    pub(super) pending: Writes,
    pub(super) wants_promotion: bool,
    pub(super) provenance: Option<Provenance>,
    /// The time of the last refill request that was carried out.
    pub(super) refilled: Option<u64>,
}

impl SimulatedCopy {
    pub(super) fn empty() -> Self {
        Self {
            data: Data::Empty,
            writes: Writes::new(),
            role: Role::Apart,
            source: None,
            is_connected: false,
            is_caught_up: false,
            awaited: BTreeSet::new(),
            pending: Writes::new(),
            wants_promotion: false,
            provenance: None,
            refilled: None,
        }
    }

    fn replicates_from(&self, primary: &str) -> bool {
        self.is_connected && self.source.as_deref() == Some(primary)
    }
}

/// The copies of one resource, by node.
#[derive(Clone, Debug)]
pub(super) struct Resource {
    pub(super) copies: BTreeMap<String, SimulatedCopy>,
    pub(super) acknowledged: Writes,
    /// The acknowledged writes that the primary need not have, because an operator chose another
    /// copy or the log was rolled back. Only a refill may destroy their last copy.
    pub(super) stranded: Writes,
    /// Whether replication works by log shipping. If so, a standby stays consistent while it
    /// catches up. It lags behind unless the primary's writes wait for it.
    pub(super) ships_log: bool,
    last: u32,
}

impl Resource {
    pub(super) fn new(nodes: &[String], ships_log: bool) -> Self {
        let copies = nodes
            .iter()
            .map(|node| (node.clone(), SimulatedCopy::empty()));
        Self {
            copies: copies.collect(),
            acknowledged: Writes::new(),
            stranded: Writes::new(),
            ships_log,
            last: 0,
        }
    }

    pub(super) fn copy(&mut self, node: &str) -> &mut SimulatedCopy {
        self.copies.get_mut(node).expect("each node has a copy")
    }

    pub(super) fn inspect(&self, node: &str) -> LocalCopyState {
        let own = &self.copies[node];
        let link = |(name, other): (&String, &SimulatedCopy)| {
            let works = other.replicates_from(node) && other.data == Data::Whole;
            let link = match (own.awaited.contains(name), works) {
                (true, false) => Link::Lost,
                (true, true) if other.is_caught_up => Link::Current,
                (true, true) => Link::Awaited,
                (false, true) if other.is_caught_up || self.ships_log => Link::Ready,
                (false, _) => Link::Apart,
            };
            (name.clone(), link)
        };
        let others = self.copies.iter().filter(|(name, _)| *name != node);
        let others = others.filter(|_| own.role == Role::Primary);
        LocalCopyState {
            data: own.data,
            role: own.role,
            wants_promotion: own.wants_promotion,
            links: others.map(link).collect(),
        }
    }

    /// Breaks every connection of this copy.
    pub(super) fn disconnect(&mut self, node: &str) {
        for (name, copy) in &mut self.copies {
            if name == node || copy.source.as_deref() == Some(node) {
                (copy.is_connected, copy.is_caught_up) = (false, false);
            }
        }
    }

    pub(super) fn detach(&mut self, node: &str) {
        self.disconnect(node);
        let copy = self.copy(node);
        (copy.role, copy.source) = (Role::Apart, None);
        copy.pending.clear();
    }

    pub(super) fn follow(&mut self, node: &str, primary: &str, assignment: Position) {
        self.detach(node);
        let copy = self.copy(node);
        copy.role = Role::Follows(Some(assignment));
        copy.source = Some(primary.to_owned());
        if copy.data == Data::Failed {
            copy.data = Data::Empty;
            copy.writes.clear();
        }
    }

    /// Connects a standby, or finishes copying the data to a standby that is already connected.
    /// Returns a description of the step.
    pub(super) fn catch_up(&mut self, node: &str) -> Option<&'static str> {
        let source = self.copies[self.copies[node].source.as_ref()?].clone();
        let stays_whole = self.ships_log || source.awaited.contains(node);
        let copy = self.copy(node);
        let can_fill = source.role == Role::Primary && source.data == Data::Whole;
        if !can_fill || copy.is_caught_up || copy.data == Data::Failed {
            return None;
        }
        if std::mem::replace(&mut copy.is_connected, true) {
            (copy.writes, copy.data, copy.is_caught_up) = (source.writes, Data::Whole, true);
            return Some("has caught up");
        }
        if !stays_whole || !copy.writes.is_subset(&source.writes) {
            copy.data = Data::Partial;
        }
        Some("is connected")
    }

    /// Performs one write on a primary. Returns the nodes that have the write, if it is
    /// acknowledged.
    pub(super) fn write(&mut self, node: &str, waits: bool) -> Option<Vec<String>> {
        self.last += 1;
        let (write, ships_log) = (self.last, self.ships_log);
        let awaited = self.copies[node].awaited.clone();
        let mut have = Vec::new();
        for (name, copy) in &mut self.copies {
            let is_sent = copy.replicates_from(node) && copy.is_caught_up;
            if copy.data == Data::Failed || name != node && !is_sent {
                continue;
            }
            if name != node && ships_log && !awaited.contains(name) {
                copy.is_caught_up = false;
            } else {
                copy.writes.insert(write);
                have.push(name.clone());
            }
        }
        // DRBD does not wait for a peer that reports a failed disk.
        let has_failed = |name: &String| {
            let copy = &self.copies[name];
            copy.data == Data::Failed && copy.replicates_from(node)
        };
        let is_done = |name: &String| !waits || have.contains(name) || has_failed(name);
        let is_acknowledged = awaited.iter().all(is_done);
        if have.is_empty() {
            // With no working disk, this write and all pending ones fail.
            self.copy(node).pending.clear();
            return None;
        }
        self.copy(node).pending.insert(write);
        if !is_acknowledged {
            return None;
        }
        let pending = std::mem::take(&mut self.copy(node).pending);
        self.acknowledged.extend(pending);
        Some(have)
    }

    /// Stops expecting the acknowledged writes that the copy on `node` lacks.
    pub(super) fn strand_writes_missing_on(&mut self, node: &str) {
        let missing = &self.acknowledged - &self.copies[node].writes;
        self.acknowledged = &self.acknowledged - &missing;
        self.stranded.extend(missing);
    }

    /// Returns whether the copy on `node` is sound, and alone has some acknowledged write.
    pub(super) fn has_last_copy(&self, node: &str) -> bool {
        let is_elsewhere = |write: &u32| {
            let mut others = self.copies.iter().filter(|(name, _)| *name != node);
            others.any(|(_, copy)| copy.writes.contains(write))
        };
        let own = &self.copies[node];
        let mut all = self.acknowledged.union(&self.stranded);
        own.data == Data::Whole && all.any(|one| own.writes.contains(one) && !is_elsewhere(one))
    }

    pub(super) fn is_complete(&self, node: &str) -> bool {
        self.acknowledged.is_subset(&self.copies[node].writes)
    }
}
