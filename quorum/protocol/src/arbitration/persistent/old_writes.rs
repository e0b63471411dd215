//! Keeps a host that may still have writes from an earlier term away from another owner's data.
//!
//! With several paths the disk admits every registrant, so even a challenger's REGISTER would let
//! those writes through. Such a host may only continue a reservation that it has never lost.

use super::super::event::old_writes_refusal;
use super::{Key, KeyOwner, PathId, Persistent, Phase};

impl Persistent {
    /// Stops if the last state forbids a REGISTER, and returns whether it does.
    pub(super) fn refuse_for_old_writes(&mut self) -> bool {
        let refuses = self.has_old_writes && self.term().is_none() && !self.has_kept_reservation();
        if refuses {
            self.refuse(old_writes_refusal());
        }
        refuses
    }

    /// Returns a key to name on `path` before assuming that it is unregistered. A REGISTER that
    /// names a key fails if another node has taken the disk since the last read.
    pub(super) fn inherited_key_to_try(&self, path: PathId) -> Option<Key> {
        let (true, Phase::Registering(registering)) = (self.has_old_writes, &self.phase) else {
            return None;
        };
        let mut keys = self.seen.as_ref()?.registrations.iter().map(|one| one.key);
        keys.find(|key| {
            self.owner_of(*key) == KeyOwner::OwnNode
                && self.twins.vouches_for(*key)
                && !registering.sent.contains(key)
                && !self.paths.has_ruled_out(path, *key)
        })
    }
}
