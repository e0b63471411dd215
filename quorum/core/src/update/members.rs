//! Tracks the progress of each member's replica, and decides what to send next.
//!
//! ```text
//!   reported ──unreported bytes, at most a window──► sent ──────► durable
//! ```
//!
//! There are no per-member queues. The owner sends from one shared buffer of recent records. A
//! member that needs older records gets a snapshot.

use super::guards::{Guard, Guards};
use super::message::{Bytes, ReplicationMessage, Report, Snapshot};
use super::output::Output;
use super::replica::DatabaseReplica;
use crate::database::Standing;
use crate::ids::{NodeNumber, Position};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Members {
    members: BTreeMap<NodeNumber, Member>,
    /// The highest position that each node has ever reported in this epoch.
    applied: BTreeMap<NodeNumber, Position>,
    /// The sequence number of the last replication message.
    number: u64,
    /// The last snapshot, for the next member that needs one.
    snapshot: Option<(Position, Bytes)>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Member {
    reported: Position,
    sent: Position,
    /// Whether a snapshot is in flight. The owner sends nothing else to the member until the
    /// snapshot has arrived.
    awaits_snapshot: bool,
    /// Whether the member's replica differs from the owner's. The owner sends nothing to the member
    /// until the difference is resolved.
    differs: bool,
    /// The sequence number of the first message after `sent` was last rewound. If the member
    /// reports a gap for an earlier message, the missing records are already being resent.
    rewound_at: u64,
}

/// The owner's replica is corrupt in memory.
pub(super) struct CorruptReplica;

/// Maximum bytes of unacknowledged records in flight to one member.
const WINDOW_BYTES: u64 = 4 * 1024 * 1024;

impl Members {
    pub(super) fn applied_position(&self, node: NodeNumber) -> Position {
        self.applied.get(&node).copied().unwrap_or_default()
    }

    /// Handles the loss of the connection to `node`.
    pub(super) fn on_disconnected(&mut self, node: NodeNumber) {
        self.members.remove(&node);
    }

    /// Handles a position report from a replica that shares the owner's history.
    pub(super) fn on_report(&mut self, node: NodeNumber, report: &Report, guards: Guards) {
        let Standing { position, .. } = report.standing;
        let applied = self.applied.entry(node).or_default();
        *applied = position.max(*applied);
        let next = self.number + 1;
        let member = self.members.entry(node).or_insert(Member {
            reported: position,
            sent: position,
            awaits_snapshot: false,
            differs: false,
            rewound_at: next,
        });
        member.differs = false;
        let new_gap = report.about == 0
            || report.about >= member.rewound_at
            || !guards.stands(Guard::EachGapIsFilledOnce);
        if report.missing && new_gap {
            *member = Member {
                reported: position,
                sent: position,
                awaits_snapshot: false,
                differs: false,
                rewound_at: next,
            };
        }
        member.reported = position.max(member.reported);
        if member.reported >= member.sent {
            member.sent = member.reported;
            member.awaits_snapshot = false;
        }
    }

    /// Records that a member's replica differs from the owner's at `position`.
    pub(super) fn mark_differing(&mut self, node: NodeNumber, position: Position) {
        if let Some(member) = self.members.get_mut(&node) {
            member.differs = true;
            member.reported = position.max(member.reported);
        }
    }

    /// Returns whether any message to this member is unacknowledged.
    pub(super) fn has_in_flight(&self, node: NodeNumber) -> bool {
        let member = self.members.get(&node);
        member.is_some_and(|member| member.reported < member.sent)
    }

    /// Sends each member the records that it lacks, as far as its window allows. Members at the
    /// same position share one message.
    ///
    /// # Errors
    /// If a member needs a snapshot and the owner's replica is corrupt in memory.
    pub(super) fn send_missing_records(
        &mut self,
        replica: &DatabaseReplica,
        outputs: &mut VecDeque<Output>,
    ) -> Result<(), CorruptReplica> {
        // A snapshot is useless once the records that follow it are gone.
        self.snapshot
            .take_if(|(at, _)| replica.tail.entries_after(*at).is_none());
        let newest = replica.position();
        loop {
            let mut groups: BTreeMap<Position, Vec<NodeNumber>> = BTreeMap::new();
            for (node, member) in &self.members {
                let in_flight = || replica.tail.bytes_between(member.reported, member.sent);
                let waits = member.awaits_snapshot || member.differs;
                if member.sent < newest && !waits && in_flight() < WINDOW_BYTES {
                    groups.entry(member.sent).or_default().push(*node);
                }
            }
            if groups.is_empty() {
                return Ok(());
            }
            for (sent, to) in groups {
                self.number += 1;
                let (message, upto, is_snapshot) = self.next_message(replica, sent)?;
                for node in &to {
                    if let Some(member) = self.members.get_mut(node) {
                        member.sent = upto;
                        member.awaits_snapshot = is_snapshot;
                    }
                }
                outputs.push_back(Output::Send { to, message });
            }
        }
    }

    /// Returns the message that follows `sent`, its last position, and whether it is a snapshot.
    fn next_message(
        &mut self,
        replica: &DatabaseReplica,
        sent: Position,
    ) -> Result<(ReplicationMessage, Position, bool), CorruptReplica> {
        let number = self.number;
        if let Some(standing) = replica.database().standing_at(sent) {
            let mut records = replica.batch_after(standing);
            if let Some(last) = records.records.0.last() {
                let upto = last.position();
                records.number = number;
                return Ok((ReplicationMessage::Records(records), upto, false));
            }
        }
        let (at, database) = match self.snapshot.take() {
            Some(fresh) => fresh,
            // Never send a corrupt replica as a snapshot. The recipient would accept the values as
            // correct.
            None if !replica.database().is_sound() => return Err(CorruptReplica),
            None => {
                let bytes = replica.database().to_bytes();
                (replica.position(), Bytes(Arc::new(bytes)))
            }
        };
        self.snapshot = Some((at, database.clone()));
        let snapshot = Snapshot { number, database };
        Ok((ReplicationMessage::Snapshot(snapshot), at, true))
    }
}
