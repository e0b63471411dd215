//! Invariants that are checked after every step of every test run.
//!
//! * Single order: every replica matches the log at its position.
//! * No loss: every result acknowledged to a client is in the log of every later owner.
//! * No duplicates: a request is logged once and always gets the same reply.
//! * No rollback: a replica never moves backwards while its node is running.

use super::world::World;
use quorum_core::database::{Database, TransactionPayload};
use quorum_core::ids::{NodeNumber, Position};
use quorum_core::update::{Record, Reply};
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct Checker {
    /// All records of the log, including those replaced by checkpoints.
    log: Vec<Record>,
    /// The replayed log. `digests` holds its digest after each record.
    truth: Database,
    digests: BTreeMap<Position, u64>,
    /// The records that the disk lost and no node has restored.
    lost: Vec<(Position, u64)>,
    answers: BTreeMap<String, Reply>,
    at: BTreeMap<NodeNumber, Position>,
    seen: Position,
    violation: Option<String>,
    /// Whether a node's memory was corrupted, so that replicas may differ from the log.
    stopped: bool,
}

impl Checker {
    /// Returns the newest position that any client may have seen.
    pub(crate) const fn newest_seen_position(&self) -> Position {
        self.seen
    }

    /// Records that `record` is durable in the log.
    pub(crate) fn on_durable(&mut self, record: &Record) {
        if let Err(why) = self.truth.follow(record.transaction()) {
            self.record_violation(format!("the log has two orders: {why}"));
            return;
        }
        let asked = record.transaction().request;
        let same = |other: &&Record| asked.is_some() && other.transaction().request == asked;
        if let Some(other) = self.log.iter().find(same) {
            let twice = (other.position(), record.position());
            self.record_violation(format!("a request is in the log twice: {twice:?}"));
        }
        let there = (record.position(), self.truth.digest());
        self.digests.insert(there.0, there.1);
        self.log.push(record.clone());
        self.lost.retain(|lost| *lost != there);
    }

    /// Records that the disk lost its last record. Replies about that record are exempt from
    /// checking, because the disk broke its own guarantee.
    pub(crate) fn on_record_lost(&mut self, position: Position) {
        self.log.pop();
        let digest = self.digests.remove(&position).unwrap_or_default();
        self.lost.push((position, digest));
        self.truth = Database::new();
        for record in &self.log {
            self.truth
                .follow(record.transaction())
                .expect("it did before");
        }
        self.answers.retain(|_, reply| match reply {
            Reply::Done { position: at, .. } | Reply::Refused { position: at, .. } => {
                *at != position
            }
            Reply::Wrong(_) | Reply::TooOld | Reply::Unknown(_) => true,
        });
        self.seen = self.seen.min(self.truth.position());
    }

    /// Records that the disk was rolled back to an older image. Replicas now hold records that are
    /// missing from the disk.
    pub(crate) fn on_rolled_back(&mut self, log: Database) {
        let upto = log.position();
        let lost = self.log.extract_if(.., |record| record.position() > upto);
        let lost: Vec<Position> = lost.map(|record| record.position()).collect();
        for position in lost {
            let digest = self.digests.remove(&position).unwrap_or_default();
            self.lost.push((position, digest));
        }
        self.answers.clear();
        (self.truth, self.seen) = (log, upto);
    }

    /// Records that the cluster continues from a replica that was ahead of the log.
    pub(crate) fn on_continued_from_replica(&mut self, replica: Database) {
        self.digests.insert(replica.position(), replica.digest());
        self.truth = replica;
    }

    /// Forgets the node's position, which allows its replica to move backwards.
    pub(crate) fn forget(&mut self, node: NodeNumber) {
        self.at.remove(&node);
    }

    pub(crate) const fn stop(&mut self) {
        self.stopped = true;
    }

    pub(crate) fn on_reply(&mut self, request: &str, reply: &Reply) {
        if !matches!(reply, Reply::Done { .. } | Reply::Refused { .. }) {
            return;
        }
        let first = self
            .answers
            .entry(request.to_owned())
            .or_insert_with(|| reply.clone());
        if first != reply {
            let text = format!("{request} was answered {first:?}, then {reply:?}");
            self.record_violation(text);
        }
    }

    fn record_violation(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }

    fn check_replies_are_logged(&self) -> Result<(), String> {
        for (request, reply) in &self.answers {
            let (position, refused) = match reply {
                Reply::Done { position, .. } => (position, false),
                Reply::Refused { position, .. } => (position, true),
                Reply::Wrong(_) | Reply::TooOld | Reply::Unknown(_) => continue,
            };
            let record = self
                .log
                .iter()
                .find(|record| record.position() == *position);
            let kept = record.is_some_and(|record| {
                matches!(record.transaction().what, TransactionPayload::Refusal(_)) == refused
                    && record.transaction().reason == *request
            });
            if !kept {
                return Err(format!(
                    "{request} was told {reply:?}, and the log has no such record"
                ));
            }
        }
        Ok(())
    }
}

/// Checks all invariants against the current state.
pub(crate) fn check(world: &mut World) -> Result<(), String> {
    if let Some(wrong) = world.checker.violation.take() {
        return Err(wrong);
    }
    world.checker.check_replies_are_logged()?;
    for (number, node) in &world.nodes {
        let (name, replica) = (super::words::node_letter(*number), node.replica());
        let (position, digest) = (replica.position(), replica.database().digest());
        let checker = &mut world.checker;
        let was_lost = checker.lost.contains(&(position, digest));
        let known = position == Position::START || checker.digests.get(&position) == Some(&digest);
        if !known && !was_lost && !checker.stopped {
            return Err(format!(
                "{name}'s copy of {position} is not what the log says"
            ));
        }
        if node.is_up() {
            let before = checker.at.insert(*number, position).unwrap_or_default();
            if position < before {
                return Err(format!(
                    "{name}'s copy went back from {before} to {position}"
                ));
            }
            if known {
                checker.seen = checker.seen.max(position);
            }
        }
    }
    Ok(())
}
