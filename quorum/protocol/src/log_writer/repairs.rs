//! Repairs damage as soon as it is found, for an owner that has its state at hand: a leader, or
//! `qctl arbitrate`. In a cluster, the disk manager first waits for a committed replica.

use super::LogWriter;
use crate::Instant;
use qlog::maintenance::{Damage, Part, Rival, Verdict};
use qlog::{Log, Lsn, Storage};
use std::{fmt, io};

/// The result of a step that has concluded something.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// A whole pass has found no damage.
    Intact,
    /// The damage has been replaced.
    Repaired(Damage),
    /// The owner does not have the damaged contents, or its repair has not helped.
    Unrepaired(Damage),
    /// Another owner has claimed the log, which accepts no more writes from this handle.
    Superseded(Rival),
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Intact => f.write_str("the log is intact"),
            Self::Superseded(rival) => rival.fmt(f),
            Self::Repaired(damage) => {
                write!(f, "repaired damage in the log ({damage}); check the disk")
            }
            Self::Unrepaired(damage) => write!(
                f,
                "the log is damaged ({damage}), and the next owner may refuse it; `qctl log \
                 verify` shows what is affected, and `qctl log salvage` copies the rest"
            ),
        }
    }
}

impl LogWriter {
    /// Like [`Self::tend`], but also repairs any damage. `checkpoint` returns the owner's state and
    /// the last record in it. `confirm_owner` is as in [`Spare`](super::Spare). Lasting damage is
    /// reported once.
    ///
    /// # Errors
    /// Fails if the disk does not respond, or is no longer this owner's.
    pub fn tend_and_repair(
        &mut self,
        log: &Log<impl Storage>,
        reader: Option<&dyn Storage>,
        clock: impl Fn() -> Instant,
        checkpoint: impl FnOnce() -> Option<(Lsn, Vec<u8>)>,
        confirm_owner: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<Option<Outcome>> {
        let outcome = match self.tend(log, reader, clock)? {
            None => return Ok(None),
            Some(Verdict::Intact) => Outcome::Intact,
            Some(Verdict::Superseded(rival)) => Outcome::Superseded(rival),
            Some(Verdict::Damaged(damage)) => {
                let checkpoint = checkpoint();
                let checkpoint = checkpoint.as_ref().map(|(upto, state)| (*upto, &state[..]));
                if self.can_repair(log, &damage, checkpoint.map(|(upto, _)| upto)) {
                    confirm_owner()?;
                    self.repair(log, &damage, checkpoint)
                        .map_err(io::Error::other)?;
                    Outcome::Repaired(damage)
                } else {
                    Outcome::Unrepaired(damage)
                }
            }
        };
        let last = std::mem::replace(&mut self.last, outcome.clone());
        let is_known = matches!(
            (last, &outcome),
            (Outcome::Unrepaired(_), Outcome::Unrepaired(_))
        );
        Ok((!is_known).then_some(outcome))
    }

    /// Returns whether a repair can help, if the owner has a checkpoint up to the record `upto`.
    fn can_repair(&self, log: &Log<impl Storage>, damage: &Damage, upto: Option<Lsn>) -> bool {
        match damage.part {
            Part::Superblock | Part::Catalogue => true,
            Part::Checkpoint => upto.is_some(),
            Part::Frame(_) => upto.is_some_and(|upto| upto.next() == log.position().durable),
            Part::Object(_) => false,
            // These blocks stay in place, so a disk that cannot reassign them gets one attempt.
            Part::UnusedBlocks => !matches!(
                &self.last,
                Outcome::Repaired(last) | Outcome::Unrepaired(last) if last == damage
            ),
        }
    }
}
