//! Lets a node without an owner catch up from the quorum disk or from its peers.
//!
//! A node accepts messages only from the nodes in its replica. If the current owner was admitted
//! after that replica was written, neither knows the other's key, and they could never communicate.
//! There are two ways to catch up. Any node may read the log on the quorum disk, which lists all
//! nodes. A known peer may also have a newer replica. Both sources contain only logged changes, so
//! the node applies them as if the owner had sent them.

use super::local_replica::LocalReplica;
use super::message::Message;
use super::{LogOrder, Node, Now, Output};
use crate::Instant;
use crate::database::Database;
use crate::ids::{NodeNumber, Position};
use crate::membership::Role;
use crate::update::ReplicationMessage;
use std::time::Duration;

/// Maximum interval between polls. The interval grows while the node finds nothing.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// Maximum number of peers asked in one poll. Each may reply with the whole database.
const POLLED_PEERS_MAX: usize = 4;

/// The time of the next poll, and the current interval.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct PollSchedule {
    pub(super) at: Instant,
    pause: Duration,
    /// Number of polls so far, which selects the peers for the next one.
    polls: usize,
}

impl Node {
    pub(super) fn poll_for_updates(&mut self, now: Now) {
        let is_follower = matches!(self.local_replica, LocalReplica::Follower(_)) && !self.left;
        if !is_follower || self.membership.role(now.at) != Role::Seeking {
            self.poll_schedule = None;
            return;
        }
        // Delay the first poll long enough to find reachable peers or take a free disk. Both are
        // preferable to polling, because a replica read from the log has no individual records to
        // send to watchers. A node without a replica polls sooner, since it does not even know
        // whether it may contend.
        let is_blank = self.replica().position() == Position::START;
        let pause = self.times.discovery * if is_blank { 1 } else { 5 };
        let first = PollSchedule {
            at: now.at + pause,
            pause,
            polls: 0,
        };
        let schedule = self.poll_schedule.get_or_insert(first);
        if now.at < schedule.at {
            return;
        }
        schedule.pause = (schedule.pause * 2).min(POLL_INTERVAL_MAX.max(pause));
        schedule.at = now.at + schedule.pause;
        let already_asked = schedule.polls * POLLED_PEERS_MAX;
        schedule.polls += 1;
        self.push(Output::Log(LogOrder::Look));
        let members = self.membership.others().filter(|other| other.member);
        let members = members.map(|other| other.node);
        let mut members: Vec<NodeNumber> = members.filter(|one| self.links.contains(one)).collect();
        if members.len() > POLLED_PEERS_MAX {
            // Nodes that return together must not all ask the same peers.
            let first = (usize::from(self.me.0) + already_asked) % members.len();
            members.rotate_left(first);
            members.truncate(POLLED_PEERS_MAX);
        }
        if !members.is_empty() {
            let wants = ReplicationMessage::Want(self.replica().database().standing());
            self.push(Output::Message(members, Message::Replication(wants)));
        }
    }

    /// Asks a node that has parked the disk for the changes that may name its heir. It has not sent
    /// them if its term was too short to learn this node's position.
    pub(super) fn request_last_changes(&mut self, owner: NodeNumber) {
        let own = self.replica().database().standing();
        let peer = self.membership.peer(owner);
        if peer.is_some_and(|peer| peer.applied > own.position) {
            let wants = ReplicationMessage::Want(own);
            self.push(Output::Message(vec![owner], Message::Replication(wants)));
        }
    }

    /// Asks the peers that are ahead for their changes, which may cover the damage in a log.
    /// Returns whether there is such a peer.
    pub(crate) fn request_newer_replicas(&mut self) -> bool {
        if let Some(term) = &mut self.term {
            term.has_asked_peers = true;
        }
        let own = self.replica().position();
        let mut ahead = Vec::from_iter(self.membership.others());
        ahead.retain(|peer| peer.applied > own && self.links.contains(&peer.node));
        ahead.sort_by_key(|peer| peer.applied);
        for peer in ahead.iter().rev().take(POLLED_PEERS_MAX) {
            self.request_last_changes(peer.node);
        }
        !ahead.is_empty()
    }

    /// Handles the database read from the quorum disk's log, regardless of which node owns the
    /// disk.
    pub(crate) fn log_seen(&mut self, now: Now, log: Database) {
        let seeks = self.membership.role(now.at) == Role::Seeking;
        let is_ours = log.cluster() == Some(self.cluster);
        // The disk from before a recovery may still be readable. Adopting its log would make this
        // node reject the owner's snapshot.
        let is_superseded = || {
            self.membership
                .knows_recovery_after(log.views().cluster.disk_since)
        };
        match &mut self.local_replica {
            LocalReplica::Follower(replica) if seeks && is_ours && !is_superseded() => {
                if let Some(aside) = replica.catch_up(log) {
                    self.set_replica_aside(now, aside);
                }
            }
            // The owner requested this log read because the nodes' replicas differ.
            LocalReplica::Ordering(ordering) if is_ours => ordering.on_log_replayed(&log),
            LocalReplica::Follower(_)
            | LocalReplica::Reading(_)
            | LocalReplica::Claimed { .. }
            | LocalReplica::Opening(_)
            | LocalReplica::Ordering(_) => {}
        }
        self.propagate_outputs(now);
    }
}
