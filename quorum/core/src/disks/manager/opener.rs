//! Opens a cluster's log for a claim, with the node's replica as the [`Spare`].

use super::guards::{Guard, Guards};
use super::io::{LogClaim, LogUpdate};
use super::restoration::{damage_in, restore};
use super::term_log::Replayed;
use crate::database::Database;
use crate::disks::encryption::Keys;
use qlog::{Recovered, Storage};
use quorum_protocol::log_writer::{self, Reading, Refusal, Spare};
use std::io;

/// What a driver provides to open the log of a disk that its node holds.
pub struct LogOpener<'a, S> {
    /// The manager's request.
    pub claim: &'a LogClaim,
    /// The node's database.
    pub replica: &'a Database,
    /// The node's keys.
    pub keys: &'a dyn Keys,
    /// See [`Spare::is_hosted`].
    pub is_hosted: bool,
    /// See [`Spare::confirm_owner`].
    pub confirm_owner: &'a dyn Fn() -> io::Result<()>,
    /// See [`Spare::reformat`].
    pub reformat: &'a dyn Fn(&S) -> io::Result<()>,
    /// The enabled guards.
    pub guards: Guards,
}

impl<S: Storage> LogOpener<'_, S> {
    /// Returns the log and its decrypted contents.
    ///
    /// # Errors
    /// Fails if the log may not be claimed. `report` first receives a reason that will last.
    pub fn open(
        &self,
        storage: impl Fn() -> S,
        read: impl FnMut(S) -> Reading<S, Replayed>,
        mut report: impl FnMut(LogUpdate),
    ) -> Result<(Recovered<S>, Replayed), Refusal> {
        let opened = log_writer::open(|| Ok(storage()), read, Some(self));
        if let Err(Refusal::Uncovered(what)) = &opened {
            report(LogUpdate::Unrecoverable(what.clone()));
        }
        let mut opened = opened?;
        if let Err(why) = opened.replay.decrypt(self.keys) {
            report(LogUpdate::LacksKey);
            return Err(io::Error::other(why).into());
        }
        opened.replay.replaced = opened.replaced;
        Ok((opened.log, opened.replay))
    }
}

impl<S: Storage> Spare<S, Replayed> for LogOpener<'_, S> {
    fn damage_in(&self, reading: &Reading<S, Replayed>) -> Option<String> {
        damage_in(reading)
    }

    fn decrypt(&self, replay: &mut Replayed) -> bool {
        replay.decrypt(self.keys).is_ok()
    }

    fn restore(&self, storage: S) -> Option<Reading<S, Replayed>> {
        restore(storage, self.claim, self.replica, self.keys).transpose()
    }

    fn can_refill(&self) -> bool {
        let is_proven = self.claim.is_of_a_set && self.claim.brought.is_some();
        is_proven && self.guards.stands(Guard::LostLogIsReformatted)
    }

    fn is_hosted(&self) -> bool {
        self.is_hosted
    }

    fn confirm_owner(&self) -> io::Result<()> {
        (self.confirm_owner)()
    }

    fn reformat(&self, storage: &S) -> io::Result<()> {
        (self.reformat)(storage)
    }
}
