//! Detects when a replica and the log have diverged, so that each has records that the other lacks.
//!
//! A disk may lose its last records when their owner fails. The next owner's epoch is still higher,
//! because every claim of the log counts and claims are never lost. A replica's extra records from
//! an earlier epoch were therefore lost with the disk's last writes:
//!
//! ```text
//!   log      6.1 … 6.19 │          │ 8.20 …    7.21 is in an epoch that the disk has lost
//!   replica  6.1 … 6.19 │ 7.20 7.21
//!
//!   log      3.1 … 3.30 │ 4.31 …               7.50 is in a later epoch: the disk was replaced by
//!   replica  3.1 … 3.30 │ 4.31 … 7.50          an older image, from which the cluster continued
//! ```
//!
//! If the disk merely lost its last writes, the cluster repairs the mismatch automatically. If the
//! disk was replaced by an older image, only an operator can decide which history to keep.
//!
//! An owner starts its epoch above every epoch that any node has seen, so the second log soon
//! continues with 8.32. That transaction also records that the skipped epochs never belonged to
//! this log. Otherwise the replica would look like a case of lost writes from then on.

use super::guards::{Guard, Guards};
use crate::database::{Database, Effect, Standing, Value};
use crate::ids::{Epoch, NodeNumber, Position};

/// Two histories that contradict each other.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Contradiction {
    /// The position of the log on the quorum disk.
    pub log: Position,
    /// The position of the replica.
    pub replica: Position,
    /// The node that has the replica.
    pub node: NodeNumber,
}

/// Returns whether a replica at this position contradicts `log`. From `since` onwards, the log is
/// expected to list every epoch of its own history.
pub(super) fn contradicts(guards: Guards, log: &Database, since: Epoch, replica: Standing) -> bool {
    if log.includes(replica) || !guards.stands(Guard::PeopleChooseHistories) {
        return false;
    }
    let epoch = replica.position.epoch;
    let mut epochs = log.epochs().iter();
    match epochs.find(|start| start.number == epoch) {
        // If both epochs have the same random identifier, the replica's extra records are writes
        // that the disk lost. Otherwise, two different epochs share a number.
        Some(start) => start.mark != replica.mark,
        None => epoch >= since || was_skipped(log, epoch),
    }
}

/// The key that stores the range of epochs skipped by this log because some node had already seen
/// them. The value holds the log's last epoch before the gap, and the last skipped epoch.
const SKIPPED_EPOCHS_KEY: &str = "cluster/skipped_epochs";

fn skipped_epoch_range(log: &Database) -> Option<(Epoch, Epoch)> {
    let (after, upto) = log.get(SKIPPED_EPOCHS_KEY)?.text()?.split_once('-')?;
    Some((Epoch(after.parse().ok()?), Epoch(upto.parse().ok()?)))
}

fn was_skipped(log: &Database, epoch: Epoch) -> bool {
    skipped_epoch_range(log).is_some_and(|(after, upto)| after < epoch && epoch <= upto)
}

/// Returns the effects with which a new epoch records the skipped epochs: those above `after`, up
/// to `upto`. Previously skipped epochs stay in the range.
pub(crate) fn skip_epochs(log: &Database, after: Epoch, upto: Epoch) -> Vec<Effect> {
    let (first, last) = skipped_epoch_range(log).unwrap_or((after, upto));
    let range = format!("{}-{}", first.min(after), last.max(upto));
    let key = SKIPPED_EPOCHS_KEY
        .parse()
        .expect("the constant is a valid key");
    vec![Effect::Set(key, Value::from(range))]
}
