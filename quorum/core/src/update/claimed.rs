//! A node that has the disk, and does not give orders yet.
//!
//! ```text
//!   Claimed ──holds its own copy, and those of members, against the log──► begin
//!   Opening ──what the log had lost, then its epoch, become durable──────► Ordering
//! ```
//!
//! The order is the rule: nothing of a new epoch may take the place of a record that the disk has lost and somebody still has.

use super::callers::{Book, Callers};
use super::contradiction::{Contradiction, contradicts};
use super::copy::{Aside, Copy};
use super::doubts::Doubts;
use super::guards::{Guard, Guards};
use super::members::Members;
use super::ordering::{Ended, Ordering};
use super::output::{Found, Output};
use super::parcel::{Bytes, Parcel, Records, Report, Snapshot, Unlike};
use super::record::Record;
use crate::Instant;
use crate::database::{Database, Effect};
use crate::ids::{ClusterId, DiskSince, Epoch, NodeNumber, Position};
use crate::views::Cluster;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// Has claimed and replayed the log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Claimed {
    me: NodeNumber,
    cluster: ClusterId,
    guards: Guards,
    /// What the log gives.
    log: Copy,
    /// This node's own copy, when the log does not have all of it.
    own: Option<Copy>,
    /// Else it has followed the last owner of this log.
    has_followed: bool,
    /// The log with everything that it has lost and somebody still has.
    newest: Database,
    /// Nobody remembers one by one what the log lacks: it gets this copy whole, and `lost` behind that.
    whole: Option<Copy>,
    lost: Vec<Record>,
    reports: BTreeMap<NodeNumber, Report>,
    asked: BTreeSet<NodeNumber>,
    /// These were asked, and have nothing that the newest state lacks and can be followed by.
    have_no_more: BTreeSet<NodeNumber>,
    outputs: VecDeque<Output>,
}

/// The log is another cluster's.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the log belongs to cluster {0}")]
pub struct ForeignLog(pub ClusterId);

impl Claimed {
    /// `log` is what replaying gave, `own` the copy that this node had as a member.
    ///
    /// # Errors
    /// [`ForeignLog`].
    pub fn new(
        me: NodeNumber,
        cluster: ClusterId,
        log: Copy,
        own: Copy,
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
            whole: None,
            lost: Vec::new(),
            reports: BTreeMap::new(),
            asked: BTreeSet::new(),
            have_no_more: BTreeSet::new(),
            outputs: VecDeque::new(),
        };
        if guards.stands(Guard::OwnCopyIsCompared) {
            claimed.compare(own);
        }
        Ok(claimed)
    }

    /// This stays the node's copy until its epoch is durable, although the log has all of it.
    pub(crate) fn keep(&mut self, own: Copy) {
        self.own.get_or_insert(own);
    }

    fn compare(&mut self, own: Copy) {
        // Members are held to the digests in it.
        if own.database.is_sound() {
            self.log.tail.prepend(&own.tail);
        }
        if self.log.database.includes(own.database.standing()) {
            self.has_followed = own.position().epoch == self.log.position().epoch;
            return;
        }
        if own.database.includes(self.log.database.standing()) {
            match own.tail.after(self.log.position()) {
                Some(lost) => self.restore(lost.map(|entry| &entry.record)),
                None => self.restore_whole(own.clone()),
            }
        }
        self.own = Some(own);
    }

    /// Goes on from this copy, if that has everything of the newest state and more.
    fn restore_whole(&mut self, copy: Copy) {
        let is_later = copy.position() > self.newest.position();
        let has_all = is_later && copy.database.includes(self.newest.standing());
        if has_all && copy.database.is_sound() && self.guards.stands(Guard::NewestCopyCounts) {
            self.newest = copy.database.clone();
            self.whole = Some(copy.with_guards(self.guards));
            self.lost.clear();
        }
    }

    /// Takes what follows the newest record, and skips the rest.
    fn restore<'a>(&mut self, records: impl Iterator<Item = &'a Record>) {
        if !self.guards.stands(Guard::LostRecordsAreAppendedAgain) {
            return;
        }
        for record in records {
            if self.newest.follow(record.transaction()).is_ok() {
                self.lost.push(record.clone());
            }
        }
    }

    /// What is to be done next.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// The last transaction that the log has, or has lost and this node still knows.
    #[must_use]
    pub const fn newest(&self) -> Position {
        self.newest.position()
    }

    /// The same state.
    pub(crate) const fn newest_state(&self) -> &Database {
        &self.newest
    }

    /// What this node knows to be durable: its own copy, or the log.
    #[must_use]
    pub fn copy(&self) -> &Copy {
        self.own.as_ref().unwrap_or(&self.log)
    }

    /// A parcel has come from this node.
    pub fn receive(&mut self, from: NodeNumber, parcel: &Parcel) {
        match parcel {
            Parcel::Report(report) => {
                self.reports.insert(from, *report);
                self.ask(from);
            }
            Parcel::Records(Records { records, .. }) if self.asked.remove(&from) => {
                let before = self.newest.position();
                self.restore(records.0.iter());
                self.has_answered(from, before);
            }
            // It does not remember them one by one any more.
            Parcel::Snapshot(Snapshot { database, .. }) if self.asked.remove(&from) => {
                let before = self.newest.position();
                if let Ok(database) = Database::from_bytes(&database.0)
                    && database.cluster() == Some(self.cluster)
                {
                    self.restore_whole(Copy::new(database));
                }
                self.has_answered(from, before);
            }
            Parcel::Records(_)
            | Parcel::Snapshot(_)
            | Parcel::SetAside(_)
            | Parcel::Want(_)
            | Parcel::Contradicts(_) => {}
        }
    }

    /// A member has sent what it has behind this position.
    fn has_answered(&mut self, node: NodeNumber, before: Position) {
        if self.newest.position() == before {
            self.have_no_more.insert(node);
        } else {
            self.ask(node);
        }
    }

    /// Asks a member for what the log does not have.
    fn ask(&mut self, node: NodeNumber) {
        let ahead = self
            .reports
            .get(&node)
            .is_some_and(|report| report.standing.position > self.newest.position());
        if ahead {
            self.asked.insert(node);
            let parcel = Parcel::Want(self.newest.standing());
            let to = vec![node];
            self.outputs.push_back(Output::Send { to, parcel });
        }
    }

    /// The connection to this node has ended.
    pub fn gone(&mut self, node: NodeNumber) {
        self.reports.remove(&node);
        self.asked.remove(&node);
    }

    /// May this member, whose copy is so far, have more than the log, and has not sent it yet?
    #[must_use]
    pub fn expects(&self, node: NodeNumber, applied: Position) -> bool {
        let is_ahead = applied > self.newest.position();
        self.asked.contains(&node) || is_ahead && !self.have_no_more.contains(&node)
    }

    /// Is there a copy of which nobody but a person can say whether it counts, or the log? A copy that knows only an earlier quorum
    /// disk is none: its node has missed what became of the cluster. `knows` tells that of each member.
    ///
    /// Whoever has followed the last owner of this log chooses nothing when it goes on. Only a member that may still send something
    /// newer counts then: else one machine with another history would stop all others at their next failover.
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
        let reports =
            reports.filter(|(node, copy)| !self.has_followed || self.expects(*node, copy.position));
        let mut copies = own.chain(reports);
        let is_other = |copy| contradicts(self.guards, &self.newest, since, copy);
        let (node, copy) = copies.find(|(_, copy)| is_other(*copy))?;
        Some(Contradiction {
            log: self.newest.position(),
            copy: copy.position,
            node,
        })
    }

    /// This node does not have the disk any more.
    #[must_use]
    pub fn end(self) -> Copy {
        self.own.unwrap_or(self.log)
    }

    /// Appends what the log has lost, and then its own epoch. `seen` is the highest epoch that the log's claim or any node that
    /// is heard has seen, `mark` is random, and before `orders_from` an earlier owner may still give orders.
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
        let is_whole = self.whole.is_some();
        let copy = self.whole.unwrap_or(self.log);
        let mut ordering = Ordering {
            me: self.me,
            cluster: self.cluster,
            guards: self.guards,
            newest: copy.database.clone(),
            copy,
            term_since: Epoch(0),
            appended: super::appended::Appended::default(),
            callers: Callers::default(),
            members: Members::default(),
            doubts: Doubts::default(),
            book: Arc::new(Book::new()),
            orders_from,
            proof_until: Instant::ZERO,
            storing: is_whole,
            wrong: false,
            outputs: self.outputs,
        };
        let restored = self.lost.first().zip(self.lost.last());
        let restored = restored.map(|(first, last)| Found::Restored {
            first: first.position(),
            last: last.position(),
        });
        let restored = if is_whole {
            let copy = self.newest.position();
            ordering.outputs.push_back(Output::Checkpoint {
                upto: ordering.copy.position(),
                database: Bytes(Arc::new(ordering.copy.database.to_bytes())),
            });
            Some(Found::WasOlder { log, copy })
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
            begins: ordering.newest.position(),
            ordering,
            own: self.own,
            restored,
            reports: self.reports,
        }
    }
}

/// Its epoch transaction is on its way to the log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Opening {
    ordering: Ordering,
    begins: Position,
    own: Option<Copy>,
    restored: Option<Found>,
    reports: BTreeMap<NodeNumber, Report>,
}

/// What became of an [`Opening`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(clippy::large_enum_variant, reason = "it is taken apart at once")]
pub enum Opened {
    /// Its epoch is not durable yet.
    NotYet(Opening),
    /// It gives orders.
    Ordering(Ordering),
}

impl Opening {
    /// What is to be done next.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.ordering.poll_output()
    }

    /// What this node knows to be durable.
    #[must_use]
    pub fn copy(&self) -> &Copy {
        self.own.as_ref().unwrap_or(&self.ordering.copy)
    }

    /// As that of [`Ordering`].
    pub fn full(&mut self, first: Position) {
        self.ordering.full(first);
    }

    /// As that of [`Ordering`].
    pub fn checkpointed(&mut self, upto: Position) {
        self.ordering.checkpointed(upto);
    }

    /// A parcel has come from this node: a report is kept until this one gives orders.
    pub fn receive(&mut self, from: NodeNumber, parcel: &Parcel) {
        if let Parcel::Report(report) = parcel {
            self.reports.insert(from, *report);
        }
    }

    /// The connection to this node has ended.
    pub fn gone(&mut self, node: NodeNumber) {
        self.reports.remove(&node);
    }

    /// The log has acknowledged everything up to here.
    #[must_use]
    pub fn durable(mut self, now: Instant, upto: Position, book: &Book) -> Opened {
        self.ordering.durable(now, upto, book);
        if upto < self.begins {
            return Opened::NotYet(self);
        }
        // The disk took its epoch, so the log was its own: what it found is true.
        let mut ordering = self.ordering;
        ordering.outputs.extend(self.restored.map(Output::Found));
        let own = self
            .own
            .filter(|own| !ordering.copy.database.includes(own.database.standing()));
        if let Some(copy) = own {
            let why = Unlike::LogHasLost;
            let aside = Box::new(Aside { why, copy });
            ordering.outputs.push_back(Output::SetAside(aside));
        }
        for (node, report) in self.reports {
            ordering.receive(now, node, &Parcel::Report(report));
        }
        Opened::Ordering(ordering)
    }

    /// The log's handle has ended, or this node owns the disk no more. Its own copy is as it was.
    #[must_use]
    pub fn end(self) -> Copy {
        let Ended { copy, .. } = self.ordering.end();
        self.own.unwrap_or(copy)
    }
}
