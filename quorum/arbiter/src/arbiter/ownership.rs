//! [`Ownership`], the time-limited proof that an owner checks before it writes.
//!
//! It shares a [`TermState`], which has the rules, among threads.
//!
//! Invariants:
//! * `check` reads the clock itself, so it fails on time even if every arbiter thread hangs.
//! * The clock is read under the lock, so no proof is extended after a thread has seen it expire.
//! * Once a log begins to park, only that log and its storage may still write.

use super::term_facts::TermFacts;
use crate::host::now;
use crate::process::threads::lock;
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{TermState, WriteAccess};
use quorum_protocol::tenancy::DiskAccessRight;
use scsi::reservation::Key;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The stage of ownership, which determines what the owner may do.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Stage {
    /// The disk rejects all other nodes. The caller may read data that needs no protection beyond
    /// the disk's own fencing, such as the log.
    Held,
    /// Services may start, including those that the disk cannot fence.
    Owner,
}

/// This node has lost the disk, or can no longer prove that it owns the disk. The caller must not
/// write or acknowledge anything.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("fenced: {} (last proof valid until {proved_until})", if *.retaking { "ownership is unconfirmed while the disk is being reacquired after a power loss" } else { "ownership is no longer confirmed" })]
pub struct Fenced {
    /// The expiry of the last proof.
    pub proved_until: Instant,
    /// Whether the condition is temporary. This is the case while the arbiter retakes a disk that
    /// lost its reservation in a power loss.
    pub retaking: bool,
}

/// A handle to one term of disk ownership. It is cheap to clone and to check.
#[derive(Debug)]
pub struct Ownership {
    term: u64,
    shared: Arc<Shared>,
    /// Whether this handle is the proof of a log that is being parked. Clones do not inherit it.
    parks_log: AtomicBool,
}

impl Clone for Ownership {
    fn clone(&self) -> Self {
        Self {
            term: self.term,
            shared: Arc::clone(&self.shared),
            parks_log: AtomicBool::new(false),
        }
    }
}

impl qlog::Proof for Ownership {
    fn check(&self) -> Result<(), String> {
        let checked = if self.parks_log.load(Ordering::Acquire) {
            self.check_reservation()
        } else {
            self.check_before_write()
        };
        checked.map_err(|fenced| fenced.to_string())
    }

    /// Waits for [`Stage::Owner`], because the mark asserts that all earlier owners have stopped.
    fn before_park(&self) -> Result<(), String> {
        while self.stage() < Stage::Owner {
            let proof = self.wait_for_proof_beyond(self.proved_until());
            proof.map_err(|fenced| fenced.to_string())?;
        }
        self.parks_log.store(true, Ordering::Release);
        self.relinquish();
        Ok(())
    }
}

#[derive(Debug)]
struct Shared {
    facts: Mutex<TermFacts>,
    state: Mutex<TermState>,
    changed: Condvar,
}

fn fenced_error(state: &TermState, at: Instant) -> Fenced {
    Fenced {
        proved_until: state.proved_until(),
        retaking: !state.is_fenced(at) && !state.is_relinquished,
    }
}

impl Ownership {
    pub(super) fn new(term: u64, state: TermState, facts: TermFacts) -> Self {
        let shared = Shared {
            facts: Mutex::new(facts),
            state: Mutex::new(state),
            changed: Condvar::new(),
        };
        Self {
            term,
            shared: Arc::new(shared),
            parks_log: AtomicBool::new(false),
        }
    }

    pub(crate) fn facts(&self) -> TermFacts {
        *lock(&self.shared.facts)
    }

    /// Keeps the facts that a claim of the log has recorded.
    pub(crate) fn set_facts(&self, facts: TermFacts) {
        *lock(&self.shared.facts) = facts;
    }

    /// Checks that the caller may still act as the owner. Call this immediately before every
    /// action, after preparing it.
    ///
    /// # Errors
    /// Returns [`Fenced`]. The error is permanent unless `retaking` is set, in which case it lasts
    /// until the disk is retaken.
    pub fn check(&self) -> Result<(), Fenced> {
        let (state, at) = (self.lock(), now());
        if !state.may_act(at) {
            return Err(fenced_error(&state, at));
        }
        Ok(())
    }

    /// Like [`Self::check`], for use before a write. After a host stall, blocks until the arbiter
    /// proves disk ownership again or the last proof expires. Does not block otherwise.
    ///
    /// # Errors
    /// Returns [`Fenced`] if ownership is not proved.
    pub fn check_before_write(&self) -> Result<(), Fenced> {
        self.check_reservation()?;
        self.check()
    }

    /// Ends the bearer's rights because a hand-over begins.
    pub(crate) fn relinquish(&self) {
        self.update(|state, _| state.is_relinquished = true);
    }

    /// Returns the state of the reservation, which outlasts the beginning of a hand-over.
    #[must_use]
    pub fn access_right(&self) -> DiskAccessRight {
        self.lock().access_right(now())
    }

    /// Like [`Self::check_before_write`], but also admits the writes of a hand-over.
    pub(crate) fn check_reservation(&self) -> Result<(), Fenced> {
        let mut state = self.lock();
        loop {
            let at = now();
            match state.write_access(at) {
                WriteAccess::Granted => return Ok(()),
                WriteAccess::Denied => return Err(fenced_error(&state, at)),
                WriteAccess::Wait => state = self.wait(state, at),
            }
        }
    }

    /// Returns the key that holds the disk, or `None` in SCSI-2 mode. The key changes when the disk
    /// is retaken after a power loss.
    #[must_use]
    pub fn key(&self) -> Option<Key> {
        self.lock().key
    }

    /// Returns the number of this term of ownership. Each arbiter counts from one. The number is
    /// not an epoch, because only a log can provide epochs.
    #[must_use]
    pub const fn term(&self) -> u64 {
        self.term
    }

    /// Returns the stage of ownership.
    #[must_use]
    pub fn stage(&self) -> Stage {
        if self.lock().is_owner {
            Stage::Owner
        } else {
            Stage::Held
        }
    }

    /// Returns when the proof of disk ownership expires, on CLOCK_BOOTTIME (see [`super::now`]).
    #[must_use]
    pub fn proved_until(&self) -> Instant {
        self.lock().proved_until()
    }

    /// Returns when the last successful reservation check was sent to the disk. The age of the
    /// proof of ownership is measured from this time. Remains available after ownership ends.
    #[must_use]
    pub fn last_proof(&self) -> Instant {
        self.lock().last_proof()
    }

    /// Returns how long the last successful reservation check of this term took, or `None` before
    /// the first.
    #[must_use]
    pub fn last_round(&self) -> Option<Duration> {
        self.lock().last_round
    }

    /// Returns an upper bound on when any earlier owner sent its last successful reservation check.
    /// A lease based on such a round expires no later than this time plus the lease duration.
    ///
    /// In SCSI-2 mode, the returned time keeps advancing until ownership reaches [`Stage::Owner`].
    /// Read it again at that stage.
    #[must_use]
    pub fn earlier_owner_until(&self) -> Instant {
        self.lock().succession.earlier_owner_until
    }

    /// Returns whether the previous owner handed the disk over. If so, all earlier owners had
    /// stopped their workloads.
    #[must_use]
    pub fn was_handed_over(&self) -> bool {
        self.lock().succession.handed_over
    }

    /// Blocks until the proof of disk ownership extends beyond `seen`, and returns the new expiry
    /// time.
    ///
    /// Use this to forward each new ownership deadline, for example to the keeper process that
    /// supervises a command.
    ///
    /// # Errors
    /// Returns [`Fenced`] if no further proof will come.
    pub fn wait_for_proof_beyond(&self, seen: Instant) -> Result<Instant, Fenced> {
        let mut state = self.lock();
        loop {
            let at = now();
            if state.is_relinquished || state.is_fenced(at) {
                return Err(fenced_error(&state, at));
            }
            if state.proved_until() > seen {
                return Ok(state.proved_until());
            }
            state = self.wait(state, at);
        }
    }

    /// Returns a copy of the term's state.
    pub(super) fn state(&self) -> TermState {
        *self.lock()
    }

    /// Changes the term's state, and wakes the threads that wait for such a change.
    pub(super) fn update<T>(&self, act: impl FnOnce(&mut TermState, Instant) -> T) -> T {
        let mut state = self.lock();
        let at = now();
        let awaited = |it: &TermState| (it.write_access(at), it.deadline(), it.is_relinquished);
        let before = awaited(&state);
        let result = act(&mut state, at);
        if awaited(&state) != before {
            self.shared.changed.notify_all();
        }
        result
    }

    /// Fences this owner permanently, even if its proof of ownership has not expired.
    pub(super) fn revoke(&self) {
        self.update(|state, _| state.revoke());
    }

    /// Waits until the state changes or the proof expires.
    fn wait<'a>(&self, state: MutexGuard<'a, TermState>, at: Instant) -> MutexGuard<'a, TermState> {
        // Wait at least a millisecond, so that an early wake-up does not spin.
        let left = state.proved_until().saturating_since(at);
        let left = left.max(Duration::from_millis(1));
        let waited = self.shared.changed.wait_timeout(state, left);
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    /// Locks the state, ignoring lock poisoning. No code panics while holding this lock, and a
    /// panic would leave the state consistent anyway.
    fn lock(&self) -> MutexGuard<'_, TermState> {
        lock(&self.shared.state)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::{Fenced, Ownership, TermFacts, TermState};
    use crate::arbiter::term_facts::Challenges;
    use crate::host::now;
    use quorum_protocol::Instant;
    use quorum_protocol::arbitration::Extension;
    use quorum_protocol::arbitration::Mode;
    use quorum_protocol::times::Profile;
    use std::sync::mpsc::{Receiver, TryRecvError, channel};
    use std::time::Duration;

    const FAR_FUTURE: Duration = Duration::from_secs(3600);

    pub(crate) fn term_lasting(span: Duration) -> TermState {
        let times = Profile::Classic.times(Mode::Persistent);
        TermState::new(now(), None, now() + span, &times)
    }

    fn ownership_lasting(span: Duration) -> Ownership {
        let facts = TermFacts::new(&Challenges::default());
        Ownership::new(1, term_lasting(span), facts)
    }

    fn extend(ownership: &Ownership, until: Instant) -> Extension {
        ownership.update(|state, at| state.extend(at, until))
    }

    /// Calls `check_before_write` on another thread, and returns a channel for the result.
    fn spawn_write_check(ownership: &Ownership) -> Receiver<Result<(), Fenced>> {
        let (answer_in, answer) = channel();
        let ownership = ownership.clone();
        std::thread::spawn(move || answer_in.send(ownership.check_before_write()));
        answer
    }

    #[test]
    fn ownership_is_valid_until_its_extended_proof_expires() {
        let ownership = ownership_lasting(FAR_FUTURE);
        let far = ownership.proved_until();
        assert_eq!(ownership.check(), Ok(()));
        assert_eq!(extend(&ownership, far + FAR_FUTURE), Extension::Extended);
        assert_eq!(extend(&ownership, far), Extension::Extended);
        assert_eq!(ownership.wait_for_proof_beyond(far), Ok(far + FAR_FUTURE));
    }

    #[test]
    fn write_waits_for_an_overdue_clock_check() {
        let ownership = ownership_lasting(FAR_FUTURE);
        ownership.update(|state, _| state.record_clock_check(Instant::ZERO, false));
        let answer = spawn_write_check(&ownership);
        assert_eq!(answer.try_recv(), Err(TryRecvError::Empty));
        ownership.update(|state, at| state.record_clock_check(at + FAR_FUTURE, false));
        assert_eq!(answer.recv(), Ok(Ok(())));
    }

    #[test]
    fn after_a_stall_a_write_waits_no_longer_than_the_proof_lasts() {
        let ownership = ownership_lasting(Duration::from_millis(20));
        ownership.update(|state, at| state.record_clock_check(at, true));
        let answer = spawn_write_check(&ownership).recv().unwrap();
        assert!(answer.is_err(), "{answer:?}");
    }

    #[test]
    fn ownership_expires_by_the_clock_alone() {
        let ownership = ownership_lasting(Duration::ZERO);
        assert!(ownership.check().is_err());
        assert_eq!(extend(&ownership, now() + FAR_FUTURE), Extension::TooLate);
        assert!(ownership.check().is_err());
    }

    #[test]
    fn revocation_affects_all_clones_and_wakes_waiters() {
        let ownership = ownership_lasting(FAR_FUTURE);
        let (far, last_proof) = (ownership.proved_until(), ownership.last_proof());
        let bearer = ownership.clone();
        let waiting = std::thread::spawn(move || bearer.wait_for_proof_beyond(far));
        ownership.revoke();
        assert!(!waiting.join().unwrap().unwrap_err().retaking);
        assert_eq!(extend(&ownership, far + FAR_FUTURE), Extension::GivenUp);
        assert_eq!(ownership.last_proof(), last_proof);
    }
}
