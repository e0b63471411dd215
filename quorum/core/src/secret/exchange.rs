//! Decides which values a node requests, sends, stores and deletes.
//!
//! Each node announces the versions that it has stored. A node that lacks a current version
//! requests it from one member at a time. Any message may be lost, so both are repeated.

use super::{SECRETS_MAX, SecretId};
use crate::Instant;
use crate::database::Database;
use crate::ids::NodeNumber;
use crate::timers::Timed;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Interval between requests for the same value.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);

/// Interval at which an unchanged announcement is repeated, for every four members.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum number of unanswered requests, so that the replies do not fill a connection's queue.
const REQUESTS_MAX: usize = 16;

/// Number of stored versions at which a node accepts only current ones.
const STORED_MAX: usize = 2 * SECRETS_MAX;

/// An order for the driver.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Send the list of stored versions to this member.
    Announce(NodeNumber),
    /// Ask this member for a value.
    Request(NodeNumber, SecretId),
    /// Delete a stored value.
    Delete(SecretId),
}

/// One node's knowledge of who has stored which versions.
#[derive(Debug, Default)]
pub struct Exchange {
    stored: BTreeSet<SecretId>,
    peers: BTreeMap<NodeNumber, BTreeSet<SecretId>>,
    /// When each member was sent the current contents of `stored`.
    announced: BTreeMap<NodeNumber, Instant>,
    /// How long an announcement counts, which depends on the number of members.
    announce_interval: Duration,
    /// When each missing value was last requested, and from which member.
    requested: BTreeMap<SecretId, (Instant, NodeNumber)>,
}

impl Exchange {
    /// Records that a value is durable on this node.
    pub fn on_stored(&mut self, id: SecretId) {
        self.stored.insert(id);
        self.announced.clear();
    }

    /// Records the versions that a peer has announced.
    pub fn on_announcement(&mut self, peer: NodeNumber, ids: BTreeSet<SecretId>) {
        self.peers.insert(peer, ids);
    }

    /// Schedules an announcement to a peer that may have missed the last one.
    pub fn on_reconnected(&mut self, peer: NodeNumber) {
        self.announced.remove(&peer);
    }

    /// Returns whether the peer's latest announcement lists this version.
    #[must_use]
    pub fn peer_has(&self, peer: NodeNumber, id: &SecretId) -> bool {
        self.peers.get(&peer).is_some_and(|ids| ids.contains(id))
    }

    /// Returns whether this node should store a value that it has received.
    #[must_use]
    pub fn accepts(&self, database: &Database, id: &SecretId) -> bool {
        let has_room = self.stored.len() < STORED_MAX || id.is_current(database);
        has_room && !self.stored.contains(id) && !id.is_obsolete(database)
    }

    /// Returns the actions that are due. `members` are the other members of the cluster.
    pub fn poll(
        &mut self,
        now: Instant,
        database: &Database,
        members: &BTreeSet<NodeNumber>,
    ) -> Vec<Action> {
        let obsolete = self.stored.extract_if(.., |id| id.is_obsolete(database));
        let mut actions: Vec<Action> = obsolete.map(Action::Delete).collect();
        let current: BTreeSet<SecretId> = SecretId::all_current(database).collect();
        if current.is_empty() && self.stored.is_empty() {
            return actions;
        }
        let factor = u32::try_from(members.len().div_ceil(4)).unwrap_or(u32::MAX);
        self.announce_interval = ANNOUNCE_INTERVAL * factor;
        self.announced
            .retain(|peer, at| members.contains(peer) && now < *at + self.announce_interval);
        for &peer in members {
            self.announced.entry(peer).or_insert_with(|| {
                actions.push(Action::Announce(peer));
                now
            });
        }
        let mut previous = std::mem::take(&mut self.requested);
        for id in current.difference(&self.stored) {
            let request = match previous.remove(id) {
                Some(last) if now < last.0 + REQUEST_INTERVAL => last,
                _ if self.requested.len() >= REQUESTS_MAX => continue,
                last => {
                    let asked = last.map(|(_, peer)| peer);
                    let holders = members.iter().filter(|peer| self.peer_has(**peer, id));
                    // Take the holders in turn, beginning after the one that has not replied.
                    let Some(&holder) = holders.min_by_key(|peer| Some(**peer) <= asked) else {
                        continue;
                    };
                    actions.push(Action::Request(holder, id.clone()));
                    (now, holder)
                }
            };
            self.requested.insert(id.clone(), request);
        }
        actions
    }
}

impl Timed for Exchange {
    fn timers(&self) -> impl Iterator<Item = Instant> {
        let announcements = self.announced.values();
        let announcements = announcements.map(|at| *at + self.announce_interval);
        announcements.chain(
            self.requested
                .values()
                .map(|(at, _)| *at + REQUEST_INTERVAL),
        )
    }
}
