//! The states of a node that holds the disk but does not accept changes yet.
//!
//! ```text
//!   Claimed ──compares its own and the members' replicas with the log──► begin
//!   Opening ──the restored records, then its epoch, become durable─────► Ordering
//! ```
//!
//! The disk may have lost a record that some node still has. Going through these states in order
//! ensures that a new epoch never replaces such a record.

use super::anomalies::Anomalies;
use super::callers::{Callers, LeaseExpiries};
use super::contradiction::{Contradiction, contradicts};
use super::guards::{Guard, Guards};
use super::members::Members;
use super::message::{Bytes, Records, ReplicaMismatch, ReplicationMessage, Report, Snapshot};
use super::ordering::{Ended, Ordering};
use super::output::{Found, Output};
use super::record::Record;
use super::replica::{DatabaseReplica, SetAsideReplica};
use crate::Instant;
use crate::database::{Database, Effect};
use crate::ids::{ClusterId, DiskSince, Epoch, NodeNumber, Position};
use crate::views::Cluster;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// The state of a node that has claimed and replayed the log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Claimed {
    me: NodeNumber,
    cluster: ClusterId,
    guards: Guards,
    /// The state replayed from the log.
    log: DatabaseReplica,
    /// This node's own replica, if it has records that the log lacks.
    own: Option<DatabaseReplica>,
    /// Whether the log contains all records of this node's replica, and this node was a follower of
    /// the log's last owner.
    has_followed: bool,
    /// The state in the log, plus any records that are missing from the log but survive on a node.
    newest: Database,
    /// A replica to write to the log as a snapshot, because no node has the missing records
    /// individually. The records in `lost` follow the snapshot.
    snapshot: Option<DatabaseReplica>,
    lost: Vec<Record>,
    reports: BTreeMap<NodeNumber, Report>,
    asked: BTreeSet<NodeNumber>,
    /// The members that have already been asked for records and had nothing to add to the newest
    /// state.
    exhausted: BTreeSet<NodeNumber>,
    outputs: VecDeque<Output>,
}

/// The log belongs to another cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the log belongs to cluster {0}")]
pub struct ForeignLog(pub ClusterId);

impl Claimed {
    /// Creates the state from the replayed `log` and from `own`, the replica that this node had as
    /// a member.
    ///
    /// # Errors
    /// [`ForeignLog`] if the log belongs to another cluster.
    pub fn new(
        me: NodeNumber,
        cluster: ClusterId,
        log: DatabaseReplica,
        own: DatabaseReplica,
    ) -> Result<Self, ForeignLog> {
        let guards = own.guards;
        if let Some(found) = log.database.cluster().filter(|found| *found != cluster) {
            return Err(ForeignLog(found));
        }
        let mut claimed = Self {
            me,
            cluster,
            guards,
            newest: log.database.clone(),
            log: log.with_guards(guards),
            own: None,
            has_followed: false,
            snapshot: None,
            lost: Vec::new(),
            reports: BTreeMap::new(),
            asked: BTreeSet::new(),
            exhausted: BTreeSet::new(),
            outputs: VecDeque::new(),
        };
        if guards.stands(Guard::OwnReplicaIsCompared) {
            claimed.compare_replica_with_log(own);
        }
        Ok(claimed)
    }

    /// Keeps `own` as the node's replica until the new epoch is durable, even though the log
    /// contains every record in `own`.
    pub(crate) fn keep_own_replica(&mut self, own: DatabaseReplica) {
        self.own.get_or_insert(own);
    }

    fn compare_replica_with_log(&mut self, own: DatabaseReplica) {
        // Reuse the replica's recent records only if the replica is intact. The owner checks
        // members against the digests of these records.
        if own.database.is_sound() {
            self.log.tail.prepend(&own.tail);
            self.log.database.share_views_of(&own.database);
        }
        if self.log.database.includes(own.database.standing()) {
            self.has_followed = own.position().epoch == self.log.position().epoch;
            return;
        }
        if own.database.includes(self.log.database.standing()) {
            match own.tail.entries_after(self.log.position()) {
                Some(lost) => self.restore_records(lost.map(|entry| &entry.record)),
                None => self.restore_snapshot(own.clone()),
            }
        }
        self.own = Some(own);
    }

    /// Continues from `replica` if it contains the newest known state plus further records.
    fn restore_snapshot(&mut self, replica: DatabaseReplica) {
        let is_later = replica.position() > self.newest.position();
        let has_all = is_later && replica.database.includes(self.newest.standing());
        if has_all && replica.database.is_sound() && self.guards.stands(Guard::NewestReplicaCounts)
        {
            self.newest = replica.database.clone();
            self.snapshot = Some(replica.with_guards(self.guards));
            self.lost.clear();
        }
    }

    /// Applies the records that continue from the newest known record. Skips all other records.
    fn restore_records<'a>(&mut self, records: impl Iterator<Item = &'a Record>) {
        if !self.guards.stands(Guard::LostRecordsAreAppendedAgain) {
            return;
        }
        for record in records {
            if self.newest.follow(record.transaction()).is_ok() {
                self.lost.push(record.clone());
            }
        }
    }

    /// Returns the next output.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns the position of the last transaction. This includes transactions that are missing
    /// from the log but known to this node.
    #[must_use]
    pub const fn newest(&self) -> Position {
        self.newest.position()
    }

    /// Returns the database at the newest position.
    pub(crate) const fn newest_state(&self) -> &Database {
        &self.newest
    }

    /// Returns the state that this node knows to be durable: its own replica, or the log.
    #[must_use]
    pub fn replica(&self) -> &DatabaseReplica {
        self.own.as_ref().unwrap_or(&self.log)
    }

    /// Handles a replication message from node `from`.
    pub fn receive(&mut self, from: NodeNumber, message: &ReplicationMessage) {
        match message {
            ReplicationMessage::Report(report) => {
                self.reports.insert(from, *report);
                self.request_records(from);
            }
            ReplicationMessage::Records(Records { records, .. }) if self.asked.remove(&from) => {
                let before = self.newest.position();
                self.restore_records(records.0.iter());
                self.on_member_reply(from, before);
            }
            // The member sent a snapshot because it no longer has the individual records.
            ReplicationMessage::Snapshot(Snapshot { database, .. }) if self.asked.remove(&from) => {
                let before = self.newest.position();
                if let Ok(database) = Database::from_bytes(&database.0)
                    && database.cluster() == Some(self.cluster)
                {
                    self.restore_snapshot(DatabaseReplica::new(database));
                }
                self.on_member_reply(from, before);
            }
            ReplicationMessage::Records(_)
            | ReplicationMessage::Snapshot(_)
            | ReplicationMessage::SetAside(_)
            | ReplicationMessage::Want(_)
            | ReplicationMessage::Contradicts(_) => {}
        }
    }

    /// Handles a member's reply with its records after position `before`.
    fn on_member_reply(&mut self, node: NodeNumber, before: Position) {
        if self.newest.position() == before {
            self.exhausted.insert(node);
        } else {
            self.request_records(node);
        }
    }

    /// Asks a member for the records that the log lacks.
    fn request_records(&mut self, node: NodeNumber) {
        let ahead = self
            .reports
            .get(&node)
            .is_some_and(|report| report.standing.position > self.newest.position());
        if ahead {
            self.asked.insert(node);
            let message = ReplicationMessage::Want(self.newest.standing());
            let to = vec![node];
            self.outputs.push_back(Output::Send { to, message });
        }
    }

    /// Handles the loss of the connection to `node`.
    pub(crate) fn on_disconnected(&mut self, node: NodeNumber) {
        self.reports.remove(&node);
        self.asked.remove(&node);
    }

    /// Returns whether a member whose replica is at `applied` may still send records that the log
    /// lacks.
    #[must_use]
    pub(crate) fn expects_records_from(&self, node: NodeNumber, applied: Position) -> bool {
        let is_ahead = applied > self.newest.position();
        self.asked.contains(&node) || is_ahead && !self.exhausted.contains(&node)
    }

    /// Returns any conflict between a replica and the log that only an operator can resolve. A
    /// replica that knows only an earlier quorum disk is outdated, not in conflict. `knows` returns
    /// which quorum disk each member knows.
    ///
    /// If this node followed the log's last owner, it only continues its own history and does not
    /// choose between two. It therefore checks only the members that may still send newer records.
    /// If it checked all members, one machine with a different history would stop all the others at
    /// their next failover.
    #[must_use]
    pub fn contradiction(
        &self,
        knows: impl Fn(NodeNumber) -> Option<DiskSince>,
    ) -> Option<Contradiction> {
        let since = self.newest.position().epoch;
        let named = |database: &Database| Cluster::of(database).ok().map(|one| one.disk_since);
        let disk = named(&self.newest);
        let own = self.own.iter().filter(|own| named(&own.database) >= disk);
        let own = own.map(|own| (self.me, own.database.standing()));
        let reports = self
            .reports
            .iter()
            .filter(|(node, _)| knows(**node) >= disk);
        let reports = reports.map(|(node, report)| (*node, report.standing));
        let reports = reports.filter(|(node, replica)| {
            !self.has_followed || self.expects_records_from(*node, replica.position)
        });
        let mut copies = own.chain(reports);
        let conflicts = |replica| contradicts(self.guards, &self.newest, since, replica);
        let (node, replica) = copies.find(|(_, replica)| conflicts(*replica))?;
        Some(Contradiction {
            log: self.newest.position(),
            replica: replica.position,
            node,
        })
    }

    /// Gives up the claim on the log because this node no longer holds the disk. Returns the node's
    /// replica.
    #[must_use]
    pub fn end(self) -> DatabaseReplica {
        self.own.unwrap_or(self.log)
    }

    /// Appends the records that are missing from the log, followed by the transaction that starts
    /// this node's epoch.
    ///
    /// `seen` is the highest epoch learnt from claiming the log or from any reachable node. `mark`
    /// is the new epoch's random identifier. A previous owner may still accept changes until
    /// `orders_from`.
    #[must_use]
    pub fn begin(
        self,
        at_ms: u64,
        seen: Epoch,
        mark: u64,
        effects: Vec<Effect>,
        orders_from: Instant,
    ) -> Opening {
        let log = self.log.position();
        let has_snapshot = self.snapshot.is_some();
        let replica = self.snapshot.unwrap_or(self.log);
        let mut ordering = Ordering {
            me: self.me,
            cluster: self.cluster,
            guards: self.guards,
            newest: replica.database.clone(),
            replica,
            term_since: Epoch(0),
            appended: super::appended::UnacknowledgedRecords::default(),
            callers: Callers::default(),
            members: Members::default(),
            anomalies: Anomalies::default(),
            leases: Arc::new(LeaseExpiries::new()),
            orders_from,
            proof_until: Instant::ZERO,
            checkpointing: has_snapshot,
            is_corrupt: false,
            outputs: self.outputs,
        };
        let restored = self.lost.first().zip(self.lost.last());
        let restored = restored.map(|(first, last)| Found::Restored {
            first: first.position(),
            last: last.position(),
        });
        let restored = if has_snapshot {
            let replica = self.newest.position();
            ordering.outputs.push_back(Output::Checkpoint {
                upto: ordering.replica.position(),
                database: Bytes(Arc::new(ordering.replica.database.to_bytes())),
            });
            Some(Found::WasOlder { log, replica })
        } else {
            restored
        };
        for record in self.lost {
            ordering.append(record);
        }
        let last = ordering.newest.position().epoch;
        let possible = seen.0 < Position::HIGHEST;
        let above = if possible && self.guards.stands(Guard::EpochsRise) {
            last.max(seen)
        } else {
            last
        };
        ordering.begin_epoch(at_ms, above, mark, effects);
        ordering.term_since = ordering.newest.position().epoch;
        Opening {
            epoch_start: ordering.newest.position(),
            ordering,
            own: self.own,
            restored,
            reports: self.reports,
        }
    }
}

/// The state of a new owner while it writes the first transaction of its epoch.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Opening {
    ordering: Ordering,
    epoch_start: Position,
    own: Option<DatabaseReplica>,
    restored: Option<Found>,
    reports: BTreeMap<NodeNumber, Report>,
}

/// The next state of an [`Opening`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "the value is destructured immediately"
)]
pub enum Opened {
    /// The epoch is not durable yet.
    NotYet(Opening),
    /// The epoch is durable, and the node now accepts changes as the owner.
    Ordering(Ordering),
}

impl Opening {
    /// Returns the next output.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.ordering.poll_output()
    }

    /// Returns the state that this node knows to be durable.
    #[must_use]
    pub fn replica(&self) -> &DatabaseReplica {
        self.own.as_ref().unwrap_or(&self.ordering.replica)
    }

    /// Handles a full log in the same way as [`Ordering`].
    pub fn on_log_full(&mut self, first: Position) {
        self.ordering.on_log_full(first);
    }

    /// Handles a stored checkpoint in the same way as [`Ordering`].
    pub fn checkpointed(&mut self, upto: Position) {
        self.ordering.checkpointed(upto);
    }

    /// Handles a replication message from node `from`. Members' position reports are kept until
    /// this node's epoch has started.
    pub fn receive(&mut self, from: NodeNumber, message: &ReplicationMessage) {
        if let ReplicationMessage::Report(report) = message {
            self.reports.insert(from, *report);
        }
    }

    /// Handles the loss of the connection to `node`.
    pub(crate) fn on_disconnected(&mut self, node: NodeNumber) {
        self.reports.remove(&node);
    }

    /// Records that the log has acknowledged everything up to `upto`.
    #[must_use]
    pub fn on_log_durable(
        mut self,
        now: Instant,
        upto: Position,
        leases: &LeaseExpiries,
    ) -> Opened {
        self.ordering.on_log_durable(now, upto, leases);
        if upto < self.epoch_start {
            return Opened::NotYet(self);
        }
        // The disk accepted the new epoch, which shows that this node really owned the log. The
        // findings made while opening the log are therefore valid.
        let mut ordering = self.ordering;
        ordering.outputs.extend(self.restored.map(Output::Found));
        let own = self
            .own
            .filter(|own| !ordering.replica.database.includes(own.database.standing()));
        if let Some(replica) = own {
            let why = ReplicaMismatch::LogHasLost;
            let aside = Box::new(SetAsideReplica { why, replica });
            ordering.outputs.push_back(Output::SetAside(aside));
        }
        for (node, report) in self.reports {
            ordering.receive(now, node, &ReplicationMessage::Report(report));
        }
        Opened::Ordering(ordering)
    }

    /// Aborts because the log handle has ended or this node no longer owns the disk. Returns the
    /// node's own replica unchanged.
    #[must_use]
    pub fn end(self) -> DatabaseReplica {
        let Ended { replica, .. } = self.ordering.end();
        self.own.unwrap_or(replica)
    }
}
