//! Decides whether a log is claimed as it is, restored, reformatted or refused.
//!
//! | the log | without a [`Spare`] | with one | with a proven one, on a disk of a set |
//! |---|---|---|---|
//! | is damaged | refused | restored if that covers the damage | restored |
//! | has no superblock, or a lost key | refused | refused | reformatted |
//!
//! Invariant: a successor's writes and a replaced disk look like damage, so neither a reformat nor
//! the claim of a restored log is written before the owner and the disk have been confirmed.

use qlog::{OpenError, Recovered, Storage};
use std::io;

/// The result of reading a log into a state.
pub type Reading<S, R> = Result<(Recovered<S>, R), OpenError>;

/// A state that an owner has apart from the log, as a cluster's node has its replica.
pub trait Spare<S, R> {
    /// Describes the damage that keeps the log from being claimed, if there is any.
    fn damage_in(&self, reading: &Reading<S, R>) -> Option<String>;

    /// Decrypts `replay`, and returns whether this node has the key for it.
    fn decrypt(&self, replay: &mut R) -> bool;

    /// Returns a log whose claim repairs the damage, if this state covers that. Writes nothing.
    fn restore(&self, storage: S) -> Option<Reading<S, R>>;

    /// Returns whether the disk is one of a set, and this state has all that the set has committed.
    fn can_refill(&self) -> bool;

    /// Returns whether the disk is a file that has no other use.
    fn is_hosted(&self) -> bool;

    /// Waits for a clean round that is sent from now on, and checks the disk's identity.
    ///
    /// # Errors
    /// Fails if the term ends first, or if the disk may be another one.
    fn confirm_owner(&self) -> io::Result<()>;

    /// Creates an empty log, which has no vote until the owner has filled it.
    ///
    /// # Errors
    /// Fails if a write does.
    fn reformat(&self, storage: &S) -> io::Result<()>;
}

/// A log that may be claimed.
#[derive(Debug)]
pub struct Opened<S, R> {
    /// The log.
    pub log: Recovered<S>,
    /// Its contents.
    pub replay: R,
    /// The damage that will be gone after the claim.
    pub replaced: Option<String>,
}

/// Why a log may not be claimed.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// It could not be read, or it is damaged and the owner has no [`Spare`].
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The driver has failed.
    #[error(transparent)]
    Storage(#[from] io::Error),
    /// This damage may hide records that the [`Spare`] lacks.
    #[error("the log is damaged ({0})")]
    Uncovered(String),
}

/// Reads the log of a disk that this node holds. Each call of `storage` returns a new handle.
///
/// # Errors
/// [`Refusal`].
pub fn open<S: Storage, R>(
    mut storage: impl FnMut() -> io::Result<S>,
    mut read: impl FnMut(S) -> Reading<S, R>,
    spare: Option<&dyn Spare<S, R>>,
) -> Result<Opened<S, R>, Refusal> {
    let (mut reading, mut replaced) = (read(storage()?), None);
    if let Some(spare) = spare {
        let loss = total_loss(&mut reading, spare);
        replaced = (spare.damage_in(&reading)).or_else(|| loss.map(String::from));
        if let Some(what) = &replaced {
            let replacement = match loss {
                None => spare.restore(storage()?),
                Some(_) if spare.can_refill() => {
                    let storage = storage()?;
                    spare.confirm_owner()?;
                    spare.reformat(&storage)?;
                    Some(read(storage))
                }
                Some(_) => None,
            };
            reading = Ok(replacement.ok_or_else(|| Refusal::Uncovered(what.clone()))??);
            spare.confirm_owner()?;
        }
    }
    let (log, replay) = reading?;
    Ok(Opened {
        log,
        replay,
        replaced,
    })
}

/// Describes a loss that only a new log can replace.
fn total_loss<S, R>(reading: &mut Reading<S, R>, spare: &dyn Spare<S, R>) -> Option<&'static str> {
    match reading {
        Err(OpenError::NoSuperblock { .. }) => Some("every superblock"),
        // A shared disk without any trace of a log may have been put to another use.
        Err(OpenError::NotALog) if spare.is_hosted() => Some("every superblock"),
        Err(_) => None,
        Ok((_, replay)) => {
            (spare.can_refill() && !spare.decrypt(replay)).then_some("values with a lost key")
        }
    }
}
