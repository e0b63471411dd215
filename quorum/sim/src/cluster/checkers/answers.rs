//! Checks that every acknowledged change is in the log. Duplicates are detected when they are
//! written.

use super::{Checkers, Excuse};
use crate::cluster::World;
use quorum_core::ids::Position;
use quorum_core::node::Answer;

impl Checkers {
    /// Records that an operator recovers the cluster from a replica at this position. Changes that
    /// only offline nodes have are lost, and the operator was warned about that.
    pub(crate) fn note_recovery(world: &mut World, copy: Position, has_all: bool) {
        world.checkers.everywhere = Position::START;
        let done = &mut world.checkers.done;
        let given_up = done.extract_if(.., |_, position| !has_all && *position > copy);
        for _ in 0..given_up.count() {
            world.excuse(Excuse::LostByRecovery);
        }
    }

    /// Records the reply to a request.
    pub(crate) fn record_answer(&mut self, ticket: u64, answer: &Answer) {
        if let Answer::Done { position, .. } = answer
            && self.writes.contains(&ticket)
        {
            self.done.insert(ticket, *position);
        }
    }
}

pub(super) fn check_acked_writes_kept(world: &mut World) -> Option<String> {
    let done = std::mem::take(&mut world.checkers.done);
    for (ticket, position) in done {
        let key = format!("apps/r{ticket}");
        if world.truth.database.get(&key).is_some() {
            continue;
        }
        // Tolerate the lost change only if the disk lost the acknowledged write and no replica
        // still has the change.
        if !world.truth.lost.contains(&position) {
            return Some(lost(ticket, position));
        }
        world.excuse(Excuse::LostByTheDisk);
    }
    None
}

/// Like `check_acked_writes_kept`, for every request of a script, and even if the disk lost the
/// write. A change may also be in the replica of one of `hosts`.
#[cfg(feature = "script")]
pub(super) fn check_all_kept(world: &World, hosts: &[u8]) -> Option<String> {
    let is_kept = |position: Position| {
        let mut nodes = hosts
            .iter()
            .filter_map(|host| world.hosts.get(host)?.node.as_ref());
        world.truth.database.knows(position)
            || nodes.any(|node| node.replica().database().knows(position))
    };
    let mut answers = world.operators.answers.iter();
    answers.find_map(|(ticket, answer)| match answer {
        Answer::Done { position, .. } if !is_kept(*position) => Some(lost(*ticket, *position)),
        _ => None,
    })
}

fn lost(ticket: u64, position: Position) -> String {
    format!("request {ticket} was done at {position}, and is lost")
}
