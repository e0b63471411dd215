//! Handles anomalous reports: a replica is ahead of the log, a node has seen a higher epoch, or two
//! replicas differ. These are impossible unless the owner was deposed or the disk has lost data.
//! Before it acts, the owner waits for a successful reservation check that began after the report
//! arrived.
//!
//! When two replicas differ, the log decides which is correct. The owner reads the log while it
//! continues to accept changes. Until the result is known, the differing replica gets no new
//! records. A node with recurring memory corruption costs only an occasional log read and snapshot.

use super::contradiction::{Contradiction, contradicts, skip_epochs};
use super::guards::Guard;
use super::message::{ContradictionNotice, ReplicaMismatch, ReplicationMessage, Report, SetAside};
use super::ordering::Ordering;
use super::output::{Found, Output};
use crate::Instant;
use crate::database::{Database, Standing};
use crate::ids::{Epoch, NodeNumber, Position};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Initial delay between log reads that are caused by differing replicas.
const REPLAY_BACKOFF_MIN: Duration = Duration::from_secs(1);
/// Maximum delay between log reads caused by differing replicas. The delay doubles with each read,
/// and is reset after a quiet period of this length.
const REPLAY_BACKOFF_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Anomalies {
    /// The replicas whose positions are not in the log.
    unknown: BTreeMap<NodeNumber, (Standing, Instant)>,
    /// The nodes whose replicas name the same quorum disk as the owner's.
    same_disk: BTreeSet<NodeNumber>,
    /// The replicas whose contents differ at a position that is in the log.
    differing: BTreeMap<NodeNumber, Standing>,
    /// The earliest time at which differing replicas cause another log read.
    reads_at: Instant,
    /// The current delay between log reads.
    pause: Duration,
    /// The highest epoch that any node has seen, if it is above the owner's.
    higher_epoch: Option<(Epoch, Instant)>,
}

impl Anomalies {
    /// Handles the loss of the connection to `node`, which reports its position again when it
    /// reconnects.
    pub(super) fn on_disconnected(&mut self, node: NodeNumber) {
        self.differing.remove(&node);
    }
}

impl Ordering {
    pub(super) fn on_report(&mut self, now: Instant, from: NodeNumber, report: &Report) {
        let standing = report.standing;
        if !self.is_known_standing(standing) {
            self.seen_epoch(now, standing.position.epoch);
            self.anomalies.unknown.insert(from, (standing, now));
            if self.guards.stands(Guard::AlarmsNeedProof) {
                self.request_proof();
            } else {
                self.resolve_unknown(now + Duration::from_nanos(1));
            }
            return;
        }
        self.anomalies.unknown.remove(&from);
        if report.differs {
            self.anomalies.differing.insert(from, standing);
            self.members.mark_differing(from, standing.position);
            if self.guards.stands(Guard::ReplayDecides) {
                self.read_log(now);
            } else {
                self.replace_differing_replicas();
            }
            return;
        }
        self.members.on_report(from, report, self.guards);
    }

    fn is_known_standing(&self, standing: Standing) -> bool {
        if self.guards.stands(Guard::PositionsNameTheirEpoch) {
            self.replica.database.includes(standing)
        } else {
            standing.position.place <= self.replica.position().place
        }
    }

    /// Records that some node has seen `epoch`.
    pub fn seen_epoch(&mut self, now: Instant, epoch: Epoch) {
        let highest = self
            .anomalies
            .higher_epoch
            .map_or(self.newest.position().epoch, |(epoch, _)| epoch);
        if epoch > highest && epoch.0 < Position::HIGHEST {
            self.anomalies.higher_epoch = Some((epoch, now));
            self.request_proof();
        }
    }

    fn request_proof(&mut self) {
        if self.outputs.back() != Some(&Output::Prove) {
            self.outputs.push_back(Output::Prove);
        }
    }

    /// Resolves the reports that arrived before the successful reservation check at time `round`.
    /// The round proves that this owner still held the disk, so the reports cannot mean that
    /// another node has taken over.
    pub(super) fn resolve_anomalies(&mut self, at_ms: u64, round: Instant) {
        if let Some((epoch, received_at)) = self.anomalies.higher_epoch
            && received_at < round
        {
            self.anomalies.higher_epoch = None;
            if self.guards.stands(Guard::HigherEpochsAreOutbid) {
                let (mark, own) = (self.next_mark(), self.newest.position().epoch);
                let above = epoch.predecessor_for_claim(own.0);
                let effects = skip_epochs(&self.newest, own, above);
                self.begin_epoch(at_ms, above, mark, effects);
            }
        }
        self.resolve_unknown(round);
    }

    /// Returns the random identifier for this owner's next epoch, derived from the previous epoch.
    /// The identifier distinguishes epochs with the same number.
    fn next_mark(&self) -> u64 {
        self.newest.digest()
    }

    fn resolve_unknown(&mut self, round: Instant) {
        let unresolved = std::mem::take(&mut self.anomalies.unknown);
        for (node, (standing, received_at)) in unresolved {
            if received_at >= round {
                self.anomalies.unknown.insert(node, (standing, received_at));
            } else if self.anomalies.same_disk.contains(&node)
                && contradicts(self.guards, &self.newest, self.term_since, standing)
            {
                self.report_contradiction(node, standing);
            } else if !self.is_known_standing(standing) {
                self.replace_replica(node, standing, ReplicaMismatch::LogHasLost);
            }
        }
    }

    /// Requests a log read, unless the last one was too recent.
    fn read_log(&mut self, now: Instant) {
        let Anomalies {
            reads_at, pause, ..
        } = &mut self.anomalies;
        if now < *reads_at {
            return;
        }
        *pause = if now >= *reads_at + REPLAY_BACKOFF_MAX {
            REPLAY_BACKOFF_MIN
        } else {
            (*pause * 2).clamp(REPLAY_BACKOFF_MIN, REPLAY_BACKOFF_MAX)
        };
        *reads_at = now + *pause;
        self.outputs.push_back(Output::Replay);
    }

    /// Returns when the log is read again if replicas still differ.
    pub(super) fn next_log_read_at(&self) -> Option<Instant> {
        (!self.anomalies.differing.is_empty()).then_some(self.anomalies.reads_at)
    }

    /// Retries the log read, because the last one may have failed or come too early.
    pub(super) fn read_log_again(&mut self, now: Instant) {
        if self.next_log_read_at().is_some() {
            self.read_log(now);
        }
    }

    /// Handles the database obtained by replaying the log, as a new owner would. Any replica that
    /// differs from this database is corrupt.
    pub fn on_log_replayed(&mut self, log: &Database) {
        let position = log.position();
        let differ = self.anomalies.differing.values();
        let Some(last) = differ.map(|standing| standing.position).max() else {
            return;
        };
        // Ignore a log that is too old. Either it has not reached the differing replicas' positions
        // yet, or it was read while another owner was writing.
        if position < last {
            return;
        }
        let Some(here) = self.digest_at(position) else {
            return;
        };
        if here == log.digest() && self.replica.database.is_sound() {
            self.replace_differing_replicas();
        } else {
            self.on_corruption();
        }
    }

    /// Returns the digest of the owner's database at `position`. The log may contain records whose
    /// writes are not acknowledged yet.
    fn digest_at(&self, position: Position) -> Option<u64> {
        if position == self.replica.position() {
            return Some(self.replica.database.digest());
        }
        let before = self.replica.tail.at(position).map(|entry| entry.digest);
        before.or_else(|| self.appended.digest_at(position))
    }

    /// Replaces the replicas that differ from the owner's. The replacement order specifies the
    /// replica's position. All messages in flight to that replica must therefore arrive first.
    fn replace_differing_replicas(&mut self) {
        for (node, standing) in std::mem::take(&mut self.anomalies.differing) {
            if self.members.has_in_flight(node) {
                self.anomalies.differing.insert(node, standing);
            } else {
                self.replace_replica(node, standing, ReplicaMismatch::Differs);
            }
        }
    }

    /// Records whether the replica on `node` lists the same quorum disk as the owner's replica.
    /// Only then can extra records on `node` contradict the log. A replica that knows only the
    /// previous disk is merely outdated.
    pub fn set_names_same_disk(&mut self, node: NodeNumber, is_same: bool) {
        if is_same {
            self.anomalies.same_disk.insert(node);
        } else {
            self.anomalies.same_disk.remove(&node);
        }
    }

    /// Reports that the replica and the log have diverged, so that an operator must choose between
    /// them.
    fn report_contradiction(&mut self, node: NodeNumber, standing: Standing) {
        let log = self.replica.position();
        let message = ReplicationMessage::Contradicts(ContradictionNotice { standing, log });
        let to = vec![node];
        self.outputs.push_back(Output::Send { to, message });
        let found = Found::Contradicts(Contradiction {
            log,
            replica: standing.position,
            node,
        });
        self.outputs.push_back(Output::Found(found));
    }

    fn replace_replica(&mut self, node: NodeNumber, standing: Standing, why: ReplicaMismatch) {
        let message = ReplicationMessage::SetAside(SetAside { standing, why });
        let to = vec![node];
        self.outputs.push_back(Output::Send { to, message });
        let found = Found::Unlike {
            node,
            standing,
            why,
        };
        self.outputs.push_back(Output::Found(found));
    }
}
