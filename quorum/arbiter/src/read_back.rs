//! Verifies and repairs the log of an owner without a cluster: a leader, or `qctl arbitrate`.

use crate::arbiter::Ownership;
use crate::host::now;
use crate::lun::Lun;
use qlog::maintenance::{Damage, Part, Rival, Verdict, Verifier, repair};
use qlog::{Log, Lsn, Storage};
use std::time::{Duration, Instant};
use std::{fmt, io};

/// Establishes that a log which looks damaged has not been written by a successor, and is not on
/// another disk. Waits for a clean round that is sent from now on.
///
/// # Errors
/// Fails if the term ends first, or if `lun` does not confirm its WWID.
pub fn confirm_owner(ownership: &Ownership, lun: Option<&Lun>) -> io::Result<()> {
    let (found_at, mut seen) = (now(), ownership.proved_until());
    while ownership.last_proof() <= found_at {
        seen = (ownership.wait_for_proof_beyond(seen)).map_err(io::Error::other)?;
    }
    lun.map_or(Ok(()), Lun::confirm_disk)
}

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

/// The verification of one log handle.
#[derive(Debug)]
pub struct ReadBack {
    verifier: Verifier,
    claimed_at: Instant,
    ownership: Ownership,
    lun: Option<Lun>,
    last: Outcome,
}

impl ReadBack {
    /// Begins to verify a log that has just been claimed. `lun` is `None` for a log in a file.
    pub fn new(log: &Log<impl Storage>, ownership: Ownership, lun: Option<Lun>) -> Self {
        Self {
            verifier: Verifier::new(log),
            claimed_at: Instant::now(),
            ownership,
            lun,
            last: Outcome::Intact,
        }
    }

    /// Returns the time until the next step.
    #[must_use]
    pub fn pause(&self) -> Duration {
        self.verifier
            .due()
            .saturating_sub(self.claimed_at.elapsed())
    }

    /// Reads the next piece if one is due, through `reader` or else the log's own storage, and
    /// repairs any damage. `checkpoint` returns the owner's state and the last record in it.
    /// Lasting damage is reported once.
    ///
    /// # Errors
    /// Fails if the disk does not respond, or is no longer this owner's.
    pub fn step(
        &mut self,
        log: &Log<impl Storage>,
        reader: Option<&dyn Storage>,
        checkpoint: impl FnOnce() -> Option<(Lsn, Vec<u8>)>,
    ) -> io::Result<Option<Outcome>> {
        let clock = || self.claimed_at.elapsed();
        let verdict = match reader {
            Some(reader) => self.verifier.step_through(log, reader, clock),
            None => self.verifier.step(log, clock),
        };
        let outcome = match verdict.map_err(io::Error::other)? {
            None => return Ok(None),
            Some(Verdict::Intact) => Outcome::Intact,
            Some(Verdict::Superseded(rival)) => Outcome::Superseded(rival),
            Some(Verdict::Damaged(damage)) => self.repair(log, damage, checkpoint())?,
        };
        let last = std::mem::replace(&mut self.last, outcome.clone());
        let is_known = matches!(
            (last, &outcome),
            (Outcome::Unrepaired(_), Outcome::Unrepaired(_))
        );
        Ok((!is_known).then_some(outcome))
    }

    fn repair(
        &mut self,
        log: &Log<impl Storage>,
        damage: Damage,
        checkpoint: Option<(Lsn, Vec<u8>)>,
    ) -> io::Result<Outcome> {
        let checkpoint = checkpoint.as_ref().map(|(upto, state)| (*upto, &state[..]));
        let can_help = match damage.part {
            Part::Superblock | Part::Catalogue => true,
            Part::Checkpoint => checkpoint.is_some(),
            Part::Frame(_) => checkpoint.is_some_and(|it| it.0.next() == log.position().durable),
            Part::Object(_) => false,
            // These blocks stay in place, so a disk that cannot reassign them gets one attempt.
            Part::UnusedBlocks => !matches!(
                &self.last,
                Outcome::Repaired(last) | Outcome::Unrepaired(last) if *last == damage
            ),
        };
        if !can_help {
            return Ok(Outcome::Unrepaired(damage));
        }
        confirm_owner(&self.ownership, self.lun.as_ref())?;
        repair(log, &damage, checkpoint).map_err(io::Error::other)?;
        self.verifier.restart();
        Ok(Outcome::Repaired(damage))
    }
}
