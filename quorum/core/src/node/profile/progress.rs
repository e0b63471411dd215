//! How far a change of the profile has got, as one node sees it.

use super::{Node, Stage};
use crate::Instant;
use crate::ids::NodeNumber;
use crate::times::Profile;
use std::time::Duration;

/// A change that restricts a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Progress {
    /// The new profile.
    pub to: Profile,
    /// What the change waits for.
    pub phase: Phase,
}

/// What a change waits for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Phase {
    /// These nodes have not agreed.
    Agreement(Vec<NodeNumber>),
    /// The disk may still forget a recent eviction.
    Eviction,
    /// These nodes have not restarted with the new times.
    Restarts(Vec<NodeNumber>),
    /// No node has become the owner under the new times.
    Owner,
    /// Leases from the old times may run for this long.
    Leases(Duration),
    /// The change has ended, but this node has taken the new times late, and waits for this long.
    OwnLeases(Duration),
}

impl Node {
    pub(super) fn progress_at(&self, now: Instant) -> Option<Progress> {
        let note = self.profile.note.filter(|_| self.has_unsettled_profile())?;
        let agreements = self.agreements(now, note.change);
        let missing = Vec::from_iter(agreements.missing());
        let unswitched = Vec::from_iter(agreements.unswitched());
        let phase = match (self.open_change(), note.stage) {
            (None, _) if self.profile.awaits_restart() => Phase::Restarts(vec![self.me]),
            (None, _) => Phase::OwnLeases(self.own_leases_expire_at().saturating_since(now)),
            (_, Stage::Agreed) if !missing.is_empty() => Phase::Agreement(missing),
            (_, Stage::Agreed) if agreements.has_cached_eviction() => Phase::Eviction,
            (_, Stage::Agreed) => Phase::Agreement(agreements.thawing().collect()),
            _ => match self.change_ends_at() {
                Some(at) => Phase::Leases(at.saturating_since(now)),
                None if unswitched.is_empty() => Phase::Owner,
                None => Phase::Restarts(unswitched),
            },
        };
        let to = note.change.profile;
        Some(Progress { to, phase })
    }
}
