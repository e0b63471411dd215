//! Steers the disk to the node that an operator has named.
//!
//! ```text
//!   Park or Release ──► read the state ──┬── another node holds ─────────► stop
//!                          ▲             ├── the time is over ───────────► release as usual
//!                          │             └── PREEMPT every key but the successor's, pause
//!                          └──────────────────────────────────────────────────────┘
//! ```
//!
//! The former owner keeps defending the disk against all other nodes, so only the successor's
//! challenge can succeed. No contender needs to know of this.
//!
//! Invariants:
//! * The term has ended before the first key is spared. No read here proves anything.
//! * No wait is shortened: removing a key can only make a challenge fail.

use super::super::keys::is_canary;
use super::leave::{AfterLeaving, Leaving};
use super::{Instant, Key, KeyOwner, Persistent, PersistentState, Phase, Stopped, Verb};
use crate::ids::NodeNumber;
use std::time::Duration;

/// Maximum number of the successor's challenges that extend the wait. The term's last round may
/// still remove the key of the first.
const CHALLENGES_MAX: usize = 2;

/// Returns whether `node` may take a parked disk at once, if the mark names `successor`. Any other
/// node challenges as if there were no mark.
#[must_use]
pub fn is_mark_for(node: NodeNumber, successor: Option<NodeNumber>) -> bool {
    successor.is_none_or(|successor| successor == node)
}

/// A former owner's wait for its successor.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct SuccessorWait {
    successor: NodeNumber,
    /// The key of the term that has ended, or the mark that has replaced it.
    pub(super) key: Key,
    pub(super) until: Instant,
    /// The successor's keys that have extended the wait.
    challenges: Vec<Key>,
    /// The keys that were preempted since the last pause.
    preempted: Vec<Key>,
}

impl Persistent {
    pub(crate) const fn name_successor(&mut self, node: NodeNumber) {
        self.successor = Some(node);
    }

    pub(crate) const fn waits_for_successor(&self) -> bool {
        matches!(
            self.phase,
            Phase::Leaving(Leaving {
                successor_wait: Some(_),
                ..
            })
        )
    }

    /// Returns the wait that would begin now, if this owner has a successor and can defend.
    pub(super) fn new_successor_wait(&self) -> Option<SuccessorWait> {
        let (Some(successor), Phase::Owning(owning)) = (self.successor, &self.phase) else {
            return None;
        };
        if self.is_lapsed() || self.paths.has_lost_write() {
            return None;
        }
        // A successor whose key was just removed completes its wait, and then waits for its turn.
        let turn = self.dispatch.config.rechallenge_delay_of(successor);
        Some(SuccessorWait {
            successor,
            key: owning.key,
            until: self.dispatch.now + self.time_for_challenge() + turn,
            challenges: Vec::new(),
            preempted: Vec::new(),
        })
    }

    /// Returns the challenge wait, with a margin for a slow contender.
    pub(super) fn time_for_challenge(&self) -> Duration {
        let times = &self.dispatch.config.times;
        times.challenge_wait + times.defend_interval * 2
    }

    /// Takes the next step of the wait. Returns `false` if leaving should continue as usual.
    pub(super) fn wait_for_successor(&mut self, state: &PersistentState) -> bool {
        let Phase::Leaving(leaving) = &mut self.phase else {
            return false;
        };
        let Some(mut wait) = leaving.successor_wait.take() else {
            return false;
        };
        let has_parked = leaving.after == AfterLeaving::Stop(Stopped::Parked);
        if state.reservation.and_then(|held| held.key) != Some(wait.key) {
            if has_parked {
                self.stop(Stopped::Parked);
            }
            return has_parked;
        }
        let keys = state.registrations.iter().map(|one| one.key);
        let (successors, rivals): (Vec<Key>, Vec<Key>) =
            keys.filter(|key| *key != wait.key).partition(|key| {
                self.owner_of(*key) == KeyOwner::Peer(wait.successor) && !is_canary(*key)
            });
        let now = self.dispatch.now;
        let fresh = successors.iter().find(|key| !wait.challenges.contains(key));
        if let Some(key) = fresh.filter(|_| wait.challenges.len() < CHALLENGES_MAX) {
            wait.challenges.push(*key);
            wait.until = wait.until.max(now + self.time_for_challenge());
        }
        let is_waiting = now < wait.until;
        if is_waiting {
            self.remove_next_rival(&mut wait, &rivals);
        }
        if let Phase::Leaving(leaving) = &mut self.phase {
            if is_waiting {
                leaving.successor_wait = Some(wait);
            } else {
                // The other nodes ignore the mark, so they need as long as after a release.
                leaving.after = AfterLeaving::Stop(Stopped::Released { confirmed: true });
            }
        }
        is_waiting
    }

    /// Preempts one of `rivals`, or pauses once each has had one try.
    fn remove_next_rival(&mut self, wait: &mut SuccessorWait, rivals: &[Key]) {
        let victim = rivals.iter().find(|key| !wait.preempted.contains(key));
        let is_free = |path| !self.dispatch.is_busy(path);
        let path = self.paths.best_for_change(wait.key, is_free);
        if let (Some(victim), Some(path)) = (victim.copied(), path) {
            wait.preempted.push(victim);
            let verb = Verb::Preempt {
                key: wait.key,
                victim: Some(victim),
                kind: self.kind,
                abort: false,
            };
            self.send(path, verb);
        } else {
            wait.preempted.clear();
            let pause = self.dispatch.config.times.defend_interval / 2;
            self.sequence.retry_at = Some(self.dispatch.now + pause);
        }
    }
}
