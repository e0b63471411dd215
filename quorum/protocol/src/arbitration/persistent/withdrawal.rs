//! Lets the owner know that this node no longer waits for the disk.
//!
//! ```text
//!   nothing of ours is registered ──► REGISTER a canary ──► the owner removes it ──► stop
//!                                            └── not within one round ──► unregister as usual
//! ```
//!
//! An owner knows its challengers only by the keys that it removes, so a node that has stopped
//! looks like one between two challenges. A canary never takes a disk, and has no other use under
//! a holder of another number. An owner that does not know the meaning removes it like any key.
//!
//! Invariant: the announcement is only a hint. If it cannot be made, the node stops without it.

use super::super::keys::canary_from;
use super::leave::AfterLeaving;
use super::{Instant, Key, KeyOwner, PathId, Persistent, PersistentState, Phase, Stopped, Verb};

/// Number of times per defend interval that the node checks whether the owner has seen its canary.
const READS_PER_INTERVAL: u32 = 10;

/// The progress of an announcement.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Announcement {
    /// It follows the removal of this node's keys.
    AfterCleanup,
    /// It is the only reason to touch the disk.
    Alone,
    /// The canary was sent, and may stay until this time.
    Sent { key: Key, until: Instant },
}

impl Persistent {
    /// Returns the announcement that is due if this node leaves now.
    pub(super) fn new_announcement(&self, after: &AfterLeaving) -> Option<Announcement> {
        let gives_up = match (after, &self.phase) {
            (AfterLeaving::Stop(Stopped::Withdrawn), _) => true,
            // A node that has just won the race would have to repeat its barrier.
            (AfterLeaving::Stop(Stopped::NotTaken { holder }), Phase::Challenge(challenge)) => {
                challenge.has_noted(*holder)
            }
            _ => false,
        };
        let has_challenged = self.key.is_some() && !self.has_old_writes;
        let has_owner = (self.seen.as_ref()).is_some_and(|seen| self.is_held_by_peer(seen));
        let is_clean =
            matches!(self.phase, Phase::Resting { .. }) || self.paths.own_keys().is_empty();
        let announcement = if is_clean {
            Announcement::Alone
        } else {
            Announcement::AfterCleanup
        };
        (self.announces_withdrawal && gives_up && has_challenged && has_owner)
            .then_some(announcement)
    }

    fn is_held_by_peer(&self, state: &PersistentState) -> bool {
        let holder = state.reservation.and_then(|held| held.key);
        holder.is_some_and(|key| matches!(self.owner_of(key), KeyOwner::Peer(_)))
    }

    /// Takes the next step of the announcement, after a read on `path`. Returns `false` if leaving
    /// should continue as usual.
    pub(super) fn announce_withdrawal(&mut self, path: PathId, state: &PersistentState) -> bool {
        let Phase::Leaving(leaving) = &self.phase else {
            return false;
        };
        let is_registered = leaving.keys.iter().any(|key| state.has_key(*key));
        let (now, has_owner) = (self.dispatch.now, self.is_held_by_peer(state));
        match leaving.announcement {
            None => false,
            Some(Announcement::Sent { key, until }) => {
                let waits = has_owner && state.has_key(key) && now < until;
                if waits {
                    let pause = self.dispatch.config.times.defend_interval / READS_PER_INTERVAL;
                    self.sequence.retry_at = Some(now + pause);
                }
                waits
            }
            Some(Announcement::AfterCleanup | Announcement::Alone) => {
                has_owner && !is_registered && self.send_announcement(path)
                    || self.skip_lone_announcement()
            }
        }
    }

    fn send_announcement(&mut self, path: PathId) -> bool {
        let key = self.fresh_key().map(canary_from);
        let (Some(key), Phase::Leaving(leaving)) = (key, &mut self.phase) else {
            return false;
        };
        let times = &self.dispatch.config.times;
        let until = self.dispatch.now + times.defend_interval + times.command_bound;
        leaving.announcement = Some(Announcement::Sent { key, until });
        leaving.add_key(key);
        let verb = Verb::Register {
            existing: None,
            new: Some(key),
            options: self.register_options(),
        };
        self.send(path, verb);
        true
    }

    /// Stops at once if only the announcement keeps this node, and returns whether it has.
    pub(super) fn skip_lone_announcement(&mut self) -> bool {
        let Phase::Leaving(leaving) = &self.phase else {
            return false;
        };
        let is_alone = leaving.announcement == Some(Announcement::Alone);
        if is_alone {
            self.finish_leaving(true);
        }
        is_alone
    }
}
