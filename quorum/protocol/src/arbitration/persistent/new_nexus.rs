//! Ends the term of an owner whose only path has become another nexus, as after a guest's
//! migration.
//!
//! Its rounds stay clean, because its key still holds the disk on the old nexus. But Write
//! Exclusive admits only that nexus, so joining the term does not let the new one write. The owner
//! therefore stops, and the node's next arbiter takes the disk by an ordinary challenge. Moving the
//! reservation within the term would let a running copy of this node do the same.

use super::verdict::count_registrations;
use super::{Event, PathId, Persistent, PersistentState, Phase, ReservationType};

impl Persistent {
    /// Stops if a clean state shows that the reservation is on a former nexus, and returns whether
    /// it does.
    pub(super) fn stop_on_new_nexus(&mut self, path: PathId, state: &PersistentState) -> bool {
        let Phase::Owning(owning) = &self.phase else {
            return false;
        };
        let has_moved = owning.has_joined
            && self.paths.count() == 1
            && self.kind == ReservationType::WriteExclusive
            && count_registrations(state, owning.key) > 1;
        if has_moved {
            self.dispatch.emit(Event::Trouble {
                path,
                verb: "WRITE",
                why: "this host has moved to another nexus, and must take the disk again".into(),
            });
            self.depose(None);
        }
        has_moved
    }
}
