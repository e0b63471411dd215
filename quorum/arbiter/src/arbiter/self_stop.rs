//! The self-stop timer. It fences the owner when the proof of disk ownership expires, even if all
//! other threads hang.
//!
//! The timer's thread uses no disk, file or state machine. It waits for a single deadline on
//! CLOCK_BOOTTIME. The arbiter extends that deadline after every successful reservation check.

use super::alarm::Alarm;
use super::notice::{ArbiterEvent, Notices};
use super::ownership::Ownership;
use super::term_facts::{Challenges, TermFacts};
use super::urgent::Scheduling;
use crate::host::now;
use crate::host::realtime::STACK_BYTES;
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{Event, TermState, Terms};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;

/// The current term of disk ownership, shared by the arbiter's driver, the self-stop timer and the
/// service.
#[derive(Debug)]
pub(super) struct SharedTerm {
    slot: Mutex<TermSlot>,
    alarm: Alarm,
}

#[derive(Debug, Default)]
struct TermSlot {
    present: Option<Ownership>,
    challenges: Challenges,
    ended: bool,
}

impl SharedTerm {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self {
            slot: Mutex::default(),
            alarm: Alarm::new()?,
        })
    }

    /// Returns the `Ownership` handle of the latest term. The handle is fenced if that term has
    /// ended.
    pub(super) fn latest_ownership(&self) -> Option<Ownership> {
        self.lock().present.clone()
    }

    /// Notes what an event shows about the owner before this node.
    pub(super) fn observe(&self, event: &Event) {
        self.lock().challenges.observe(event, now());
    }

    /// Wakes the self-stop timer after disk ownership was extended or revoked.
    pub(super) fn wake_timer(&self) {
        self.alarm.ring();
    }

    /// Revokes any remaining ownership and stops the timer, because the arbiter is stopping.
    pub(super) fn end(&self) {
        let mut slot = self.lock();
        slot.ended = true;
        if let Some(ownership) = &slot.present {
            ownership.revoke();
        }
        drop(slot);
        self.alarm.ring();
    }

    fn lock(&self) -> MutexGuard<'_, TermSlot> {
        self.slot.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Terms for &SharedTerm {
    fn begin(&mut self, term: TermState) {
        let mut slot = self.lock();
        let number = slot.present.as_ref().map_or(0, Ownership::term) + 1;
        // An arbiter stops at a loss, so any further term of it follows a pause.
        let facts = match &slot.present {
            Some(lapsed) => TermFacts::resuming(lapsed, now()),
            None => TermFacts::new(&slot.challenges),
        };
        slot.present = Some(Ownership::new(number, term, facts));
        drop(slot);
        self.alarm.ring();
    }

    fn update<T>(&mut self, act: impl FnOnce(&mut TermState, Instant) -> T) -> Option<T> {
        Some(self.latest_ownership()?.update(act))
    }
}

/// Starts the timer, which runs until `SharedTerm::end` is called. It wakes `defender` after
/// fencing.
///
/// # Errors
/// Fails if the thread cannot be spawned.
pub(super) fn start(
    term: Arc<SharedTerm>,
    notices: Notices,
    defender: Arc<Alarm>,
    scheduling: Scheduling,
) -> io::Result<JoinHandle<()>> {
    std::thread::Builder::new()
        .name(String::from("self-stop"))
        .stack_size(STACK_BYTES)
        .spawn(move || {
            // Ignore a failure to raise the priority. The driver thread reports that failure for
            // all threads.
            let _reported_by_driver = scheduling.apply_to_thread();
            run_timer(&term, &notices, &defender);
        })
}

fn run_timer(term: &SharedTerm, notices: &Notices, defender: &Alarm) {
    loop {
        let (present, ended) = {
            let slot = term.lock();
            (slot.present.clone(), slot.ended)
        };
        if ended {
            return;
        }
        let deadline = present.as_ref().and_then(|it| it.state().deadline());
        term.alarm.wait(deadline);
        let at = now();
        if let (Some(present), Some(deadline)) = (present, deadline)
            && present.update(TermState::expire)
        {
            let late_by = at.saturating_since(deadline);
            notices.emit(ArbiterEvent::SelfStopTimer { late_by });
            defender.ring();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{SharedTerm, start};
    use crate::arbiter::alarm::Alarm;
    use crate::arbiter::notice::{ArbiterEvent, Notices};
    use crate::arbiter::ownership::tests::term_lasting;
    use quorum_protocol::arbitration::Terms as _;
    use std::sync::Arc;
    use std::time::Duration;

    #[test]
    fn timer_fences_a_term_whose_proof_is_not_renewed() {
        let term = Arc::new(SharedTerm::new().unwrap());
        let notices = Notices::new();
        let defender = Arc::new(Alarm::new().unwrap());
        let timer = start(
            Arc::clone(&term),
            notices.clone(),
            Arc::clone(&defender),
            Default::default(),
        )
        .unwrap();
        (&*term).begin(term_lasting(Duration::from_millis(20)));
        let ownership = term.latest_ownership().unwrap();
        let event = notices.next().unwrap().what;
        assert!(
            matches!(event, ArbiterEvent::SelfStopTimer { .. }),
            "{event:?}"
        );
        assert!(ownership.check().is_err());
        defender.wait(None);
        term.end();
        timer.join().unwrap();
    }

    #[test]
    fn stopping_the_arbiter_revokes_ownership() {
        let term = Arc::new(SharedTerm::new().unwrap());
        let notices = Notices::new();
        let defender = Arc::new(Alarm::new().unwrap());
        let timer = start(Arc::clone(&term), notices, defender, Default::default()).unwrap();
        (&*term).begin(term_lasting(Duration::from_secs(3600)));
        let ownership = term.latest_ownership().unwrap();
        term.end();
        assert!(ownership.check().is_err());
        timer.join().unwrap();
    }
}
