//! Decides whether a node that finds a damaged log can restore its contents.
//!
//! ```text
//!   log       checkpoint ─ 7.1 ─ 7.2 ─ ▒▒▒▒▒▒▒▒▒ ─ 7.5 ─ 7.6 ─ end
//!   replica   ─────────────────────── 7.3 ─ 7.4
//! ```
//!
//! A replica covers a gap if it contains the state before it, and the record that the next readable
//! one names as its predecessor. No record follows a gap at the end. The replica must then be as
//! long as the log, and in the epoch of the owner that wrote the gap, because the same place may
//! hold another record in a history that the disk has lost.
//!
//! Invariant: the result contains every record that the undamaged log would have yielded, unless it
//! comes from the owner of an intact majority of a set, which has all that were committed.

use super::io::LogClaim;
use super::term_log::{CLAIMED_EPOCH_OBJECT, Replayed, parse_claimed_epoch};
use crate::database::{Database, Transaction, TransactionPayload};
use crate::disks::encryption::{Keys, encrypt};
use crate::ids::Epoch;
use qlog::maintenance::{Replacement, SurveyedEnd, is_damage, survey};
use qlog::{Entry, Lsn, Note, OpenError, Recovered, Replay, Storage};
use quorum_protocol::log_writer::Reading;

/// Describes the damage that keeps this log from being claimed, if there is any.
pub fn damage_in<S: Storage>(opened: &Reading<S, Replayed>) -> Option<String> {
    match opened {
        Err(error) => describe_damage(error),
        // The records cannot follow an older checkpoint if the newest had replaced the state.
        Ok((log, replayed)) if replayed.database().is_none() => {
            let is_fallback = |note: &Note| matches!(note, Note::OlderCheckpoint { .. });
            (log.notes().iter().any(is_fallback)).then(|| "the newest checkpoint".into())
        }
        Ok((log, _)) => describe_damage(&log.object(CLAIMED_EPOCH_OBJECT).err()?),
    }
}

/// Leaves out the error's advice, because salvaging a cluster's log would drop changes.
fn describe_damage(error: &OpenError) -> Option<String> {
    if let OpenError::Corrupt(damage) = error {
        return Some(format!("at byte {}, {}", damage.range.start, damage.what));
    }
    if let OpenError::NoSuperblock { .. } = error {
        return Some("every superblock".into());
    }
    is_damage(error).then(|| error.to_string())
}

/// Reads a damaged log again, and returns one whose claim repairs it. Returns `None` if neither
/// `replica` nor the state in `claim` provably covers the damage. Writes nothing.
///
/// # Errors
/// Fails if the log cannot be read for another reason than damage.
pub fn restore<S: Storage>(
    storage: S,
    claim: &LogClaim,
    replica: &Database,
    keys: &dyn Keys,
) -> Result<Option<(Recovered<S>, Replayed)>, OpenError> {
    let mut splice = Splice {
        replica,
        state: Some(Database::new()),
        last: (Lsn(0), 0),
    };
    let log = match survey(storage, &mut splice) {
        Err(error) if is_damage(&error) => return Ok(None),
        surveyed => surveyed?,
    };
    let claimed = match log.object(CLAIMED_EPOCH_OBJECT) {
        Err(error) if !is_damage(&error) => return Err(error),
        read => parse_claimed_epoch(read).ok(),
    };
    let restored = match claim.brought.as_ref().filter(|_| claim.is_of_a_set) {
        Some(refill) => {
            let epoch = refill.database.position().epoch;
            let claimed = claimed.map_or(epoch, |claimed| claimed.max(epoch));
            Some((Database::clone(&refill.database), claimed))
        }
        None => (log.end().zip(claimed))
            .and_then(|(end, claimed)| Some((splice.finish(end, claimed)?, claimed))),
    };
    let Some((database, claimed)) = restored.filter(|(database, _)| database.is_sound()) else {
        return Ok(None);
    };
    let object = (CLAIMED_EPOCH_OBJECT.into(), claimed.0.to_be_bytes().into());
    let log = log.replace_with(Replacement {
        checkpoint: encrypt(&database, keys).to_bytes(),
        objects: Vec::from_iter((claimed > Epoch(0)).then_some(object)),
    });
    let replayed = Replayed::from_remote_replay(&log, database);
    Ok(Some((log, replayed)))
}

/// Replays the readable records, and continues from the replica at a gap.
struct Splice<'a> {
    replica: &'a Database,
    /// `None` once a gap or a contradiction remains.
    state: Option<Database>,
    /// The LSN of the last record or checkpoint that was read, and its place in the history.
    last: (Lsn, u64),
}

impl Splice<'_> {
    /// Returns the replica if it continues `state`, and otherwise `state`.
    fn extend(&self, state: Database) -> Database {
        let is_ours = state.cluster().is_none() || state.cluster() == self.replica.cluster();
        if is_ours && self.replica.includes(state.standing()) {
            self.replica.clone()
        } else {
            state
        }
    }

    fn follow(&self, mut state: Database, transaction: &Transaction) -> Option<Database> {
        if state.position().place < transaction.previous.place {
            state = self.extend(state);
        }
        (state.follow(transaction).is_ok() || contains(&state, transaction)).then_some(state)
    }

    /// Returns the state at the end of the log. `claimed` is zero unless the disk is one of a set.
    fn finish(mut self, end: SurveyedEnd, claimed: Epoch) -> Option<Database> {
        let (state, (lsn, place)) = (self.state.take()?, self.last);
        let hidden = end.last.0.checked_sub(lsn.0)?;
        let is_of_a_set = claimed > Epoch(0);
        // A checkpoint can replace the state with any later one, so only a record after it shows
        // where the log stands. On a single disk, that happens only before an epoch's first record.
        if end.lost_checkpoint.is_some_and(|upto| lsn <= upto) {
            let is_ordinary = !is_of_a_set && end.written_in == Some(end.claimed);
            return (is_ordinary && hidden == 0).then_some(state);
        }
        if hidden == 0 {
            return Some(state);
        }
        let state = self.extend(state);
        let reached = state.position();
        let is_of_last_writer = if is_of_a_set {
            reached.epoch >= claimed
        } else {
            (end.written_in).is_some_and(|claim| reached.epoch.belongs_to_claim(claim.0))
        };
        (is_of_last_writer && reached.place >= place.checked_add(hidden)?).then_some(state)
    }
}

fn contains(state: &Database, transaction: &Transaction) -> bool {
    let Some(standing) = state.standing_at(transaction.position) else {
        return false;
    };
    let has_other_mark = matches!(
        transaction.what,
        TransactionPayload::Epoch { mark, .. } if mark != standing.mark
    );
    state.cluster() == Some(transaction.cluster) && !has_other_mark
}

impl Replay for Splice<'_> {
    fn checkpoint(&mut self, upto: Lsn, state: &[u8]) {
        self.state = Database::from_bytes(state).ok();
        let place = self.state.as_ref().map(|state| state.position().place);
        self.last = (upto, place.unwrap_or(0));
    }

    fn record(&mut self, entry: Entry<'_>) {
        // A record that is no transaction is a gap like any other.
        if let Ok(transaction) = minicbor::decode::<Transaction>(entry.bytes) {
            self.state = (self.state.take()).and_then(|state| self.follow(state, &transaction));
            self.last = (entry.lsn, transaction.position.place);
        }
    }
}
