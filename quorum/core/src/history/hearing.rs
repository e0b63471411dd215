//! What this node can vouch for: when it was listening, and which nodes the cluster has lost.
//!
//! A node's own hearing says little about the cluster. A link between two members can fail without
//! any effect on a group, so a member takes the losses from its owner. And inputs wait while a
//! node is stalled or cut off, so their arrival dates nothing.

use super::outage::TOLERANCE_MS;
use super::scene::{Peer, Scene};
use super::{Millis, millis};
use crate::ids::{Incarnation, NodeNumber};
use crate::times::ClusterTimes;
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};

/// How long after a stall or a reconnection the inputs that have waited may still arrive.
const BACKLOG_MS: Millis = 400;

/// How much longer than a heartbeat interval a pause between two inputs must be to count as a stall.
const STALL_MS: Millis = 200;

/// The last moment at which a node is known to have run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub(super) struct LastSeen {
    #[n(0)]
    pub(super) at: Millis,
    /// Whether a later heartbeat would have been noticed.
    #[n(1)]
    pub(super) is_exact: bool,
}

/// The nodes that an owner does not reach.
pub(super) type Losses = BTreeMap<NodeNumber, Option<LastSeen>>;

/// The incarnations that the log still names, although an owner already hears their successors.
pub(super) type Ended = BTreeMap<NodeNumber, Incarnation>;

/// A period in which this node may have missed something.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Gap {
    since: Millis,
    until: Millis,
    /// Whether the node was stalled or had no lease, so that the cluster may have gone on without
    /// it.
    is_absence: bool,
}

impl Gap {
    /// Adds this gap to `last` if they are close, and otherwise replaces `last`.
    fn add_to(mut self, last: &mut Option<Self>) {
        if let Some(last) = last.filter(|last| self.since <= last.until + BACKLOG_MS) {
            self.since = self.since.min(last.since);
            self.is_absence |= last.is_absence;
        }
        *last = Some(self);
    }
}

/// The state of a [`Hearing`] on which the accounts of outages depend.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Attention {
    pub(super) is_behind: bool,
    was_absent: bool,
    is_informed: bool,
    stall: Option<Gap>,
}

#[derive(Clone, Debug)]
pub(super) struct Hearing {
    times: ClusterTimes,
    /// The time of the last input.
    now: Option<Millis>,
    stall: Option<Gap>,
    /// The last period without current reports and log entries.
    lag: Option<Gap>,
    /// Whether reports and log entries were arriving at the last observation.
    is_informed: bool,
    last_seen: BTreeMap<NodeNumber, LastSeen>,
    /// Since when each reachable node has lacked a lease although there was an owner.
    without_lease: BTreeMap<NodeNumber, Millis>,
    /// The nodes whose lease has expired in this owner's lease table.
    expired: BTreeSet<NodeNumber>,
    /// The nodes that were lost at the last observation.
    lost: BTreeSet<NodeNumber>,
    /// The other node from which this one gets reports and log entries.
    owner: Option<NodeNumber>,
    last_owner: Option<NodeNumber>,
    /// The last losses that an owner has announced. Version 0.1.3 announces none.
    announced: Option<(NodeNumber, Losses)>,
    /// The ended incarnations that were announced with those losses.
    ended: Ended,
    /// Whether `owner` or `expired` has changed since the last observation.
    has_changed: bool,
}

impl Hearing {
    pub(super) const fn new(times: ClusterTimes) -> Self {
        Self {
            times,
            now: None,
            stall: None,
            lag: None,
            is_informed: false,
            last_seen: BTreeMap::new(),
            without_lease: BTreeMap::new(),
            expired: BTreeSet::new(),
            lost: BTreeSet::new(),
            owner: None,
            last_owner: None,
            announced: None,
            ended: Ended::new(),
            has_changed: false,
        }
    }

    /// Returns how long a node may believe that a group on a dead node is still up.
    pub(super) fn slack(&self) -> Millis {
        millis(self.times.heartbeat * (self.times.misses + 1))
    }

    /// Records that this node runs. It does so at least once in each heartbeat interval.
    pub(super) fn advance(&mut self, now: Millis) {
        let since = self.now.unwrap_or(now);
        self.now = Some(since.max(now));
        if now - since <= millis(self.times.heartbeat) + STALL_MS {
            return;
        }
        let stall = Gap {
            since,
            until: now,
            is_absence: true,
        };
        stall.add_to(&mut self.stall);
        stall.add_to(&mut self.lag);
        let noticed_before = since - self.slack();
        for seen in self.last_seen.values_mut() {
            seen.is_exact &= seen.at < noticed_before;
        }
    }

    pub(super) fn on_heartbeat(&mut self, at: Millis, from: NodeNumber) {
        self.advance(at);
        if self.stalled_since().is_none() && !self.stays_lost(from) {
            self.last_seen.insert(from, LastSeen { at, is_exact: true });
        }
    }

    pub(super) fn set_owner(&mut self, owner: Option<NodeNumber>) {
        self.has_changed |= self.owner != owner;
        self.owner = owner;
    }

    pub(super) fn set_expired_leases(&mut self, nodes: BTreeSet<NodeNumber>) {
        self.has_changed |= self.expired != nodes;
        self.expired = nodes;
    }

    pub(super) const fn has_changed(&self) -> bool {
        self.has_changed
    }

    /// Returns the first moments at which the last stall and the last lag are no longer recent.
    pub(super) fn backlog_ends(&self) -> impl Iterator<Item = Millis> {
        let gaps = self
            .stall
            .into_iter()
            .chain(self.lag.filter(|_| self.is_informed));
        gaps.map(|gap| gap.until + BACKLOG_MS + 1)
    }

    /// Returns whether a lost node has yet to get a new lease. Its groups are frozen until then,
    /// even if it sends heartbeats and its last report says otherwise.
    fn stays_lost(&self, node: NodeNumber) -> bool {
        self.lost.contains(&node) && self.expired.contains(&node)
    }

    pub(super) fn on_losses(&mut self, owner: NodeNumber, losses: Losses, ended: Ended) {
        (self.announced, self.ended) = (Some((owner, losses)), ended);
    }

    /// Returns the scene with the peers that the owner reaches, where those are known.
    pub(super) fn observe<'a>(&mut self, scene: &Scene<'a>) -> Scene<'a> {
        self.has_changed = false;
        self.advance(scene.now());
        self.follow_lag(scene);
        let mut scene = scene.clone();
        if let Some(losses) = self.owners_losses() {
            for node in scene.database.views().nodes.values() {
                if let Some(incarnation) = node.incarnation.filter(|_| node.number != scene.me) {
                    scene.peers.entry(node.number).or_insert(Peer {
                        incarnation,
                        is_member: true,
                    });
                }
            }
            scene.peers.retain(|node, peer| {
                !losses.contains_key(node) && self.ended.get(node) != Some(&peer.incarnation)
            });
        }
        scene.peers.retain(|node, _| !self.stays_lost(*node));
        self.lost = self.losses(&scene).into_keys().collect();
        if self.is_informed {
            self.follow_peers(&scene);
        }
        scene
    }

    fn follow_lag(&mut self, scene: &Scene<'_>) {
        let (now, lease) = (scene.now(), millis(self.times.lease));
        let is_informed = scene.is_current() && (scene.is_owner || self.owner.is_some());
        let was_informed = std::mem::replace(&mut self.is_informed, is_informed);
        let last_owner = std::mem::replace(&mut self.last_owner, self.owner);
        if is_informed && was_informed {
            return;
        }
        let since = if !was_informed {
            self.lag.map_or(now, |lag| lag.until)
        } else if scene.is_current() {
            let seen = last_owner.and_then(|owner| self.last_seen.get(&owner));
            seen.map_or(now, |seen| seen.at)
        } else {
            now - lease
        };
        let lag = Gap {
            since,
            until: now,
            is_absence: !scene.has_lease(),
        };
        lag.add_to(&mut self.lag);
        // Without an owner, a lease is renewed only while all nodes hear each other.
        if let Some(lag) = self.lag.as_mut().filter(|lag| !lag.is_absence) {
            lag.since = lag.since.max(now - lease);
        }
    }

    fn follow_peers(&mut self, scene: &Scene<'_>) {
        let owner_seen = self.owner.and_then(|owner| self.last_seen.get(&owner));
        let reached_at = owner_seen.map(|seen| seen.at - self.slack());
        for (node, peer) in &scene.peers {
            if peer.is_member {
                self.without_lease.remove(node);
            } else {
                self.without_lease.entry(*node).or_insert(scene.now());
            }
            if let Some(at) = reached_at
                && self.last_seen.get(node).is_none_or(|seen| seen.at < at)
            {
                let is_exact = false;
                self.last_seen.insert(*node, LastSeen { at, is_exact });
            }
        }
    }

    fn owners_losses(&self) -> Option<&Losses> {
        let (owner, losses) = self.announced.as_ref()?;
        (self.owner == Some(*owner)).then_some(losses)
    }

    /// Returns the losses that this node announces if it is the owner.
    pub(super) fn losses(&self, scene: &Scene<'_>) -> Losses {
        let nodes = scene.database.views().nodes.values().map(|one| one.number);
        let lost = nodes.filter(|node| *node != scene.me && !scene.peers.contains_key(node));
        lost.map(|node| (node, self.last_seen(node))).collect()
    }

    /// Returns whether an owner has lost `node`, and so renews its lease no more.
    pub(super) fn has_owner_lost(&self, scene: &Scene<'_>, node: NodeNumber) -> bool {
        scene.is_owner
            || self
                .owners_losses()
                .is_some_and(|all| all.contains_key(&node))
    }

    /// Returns the last moment at which `node` is known to have run its groups.
    pub(super) fn last_seen(&self, node: NodeNumber) -> Option<LastSeen> {
        if let Some(seen) = self.owners_losses().and_then(|losses| *losses.get(&node)?) {
            return Some(seen);
        }
        let mut seen = *self.last_seen.get(&node)?;
        seen.is_exact &= self.owner.is_none_or(|owner| owner == node);
        if let Some(since) = self.without_lease.get(&node)
            && seen.at - since > TOLERANCE_MS.cast_signed()
        {
            (seen.at, seen.is_exact) = (since - self.slack(), false);
        }
        Some(seen)
    }

    fn recent(&self, gap: Option<Gap>) -> Option<Gap> {
        gap.filter(|gap| self.now <= Some(gap.until + BACKLOG_MS))
    }

    /// Returns when this node stalled, if its inputs may have waited since then.
    pub(super) fn stalled_since(&self) -> Option<Millis> {
        self.recent(self.stall).map(|stall| stall.since)
    }

    fn current_lag(&self) -> Option<Gap> {
        self.recent(self.lag)
            .or(self.lag.filter(|_| !self.is_informed))
    }

    /// Returns since when this node may have missed reports and log entries, unless it has caught
    /// up.
    pub(super) fn behind_since(&self) -> Option<Millis> {
        self.current_lag().map(|lag| lag.since)
    }

    /// Returns whether this node is behind because it was stalled or had no lease.
    pub(super) fn was_absent(&self) -> bool {
        self.current_lag().is_some_and(|lag| lag.is_absence)
    }

    pub(super) fn attention(&self) -> Attention {
        Attention {
            is_behind: self.behind_since().is_some(),
            was_absent: self.was_absent(),
            is_informed: self.is_informed,
            stall: self.stall,
        }
    }
}
