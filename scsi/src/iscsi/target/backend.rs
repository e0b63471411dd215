//! The target's backend: the logical unit, its storage, and the schedule of faults to inject.

use super::hidden_path;
use super::quirks::{Quirk, SLOW_CHANGE};
use crate::device::schedule::{Action, Schedule};
use crate::logical_unit::{Accepted, LogicalUnit, Media, MediaError, Nexus, Outcome, Tag};
use crate::reservation::Key;
use crate::wire::cdb::{Cdb, Command, PrOutAction};
use crate::wire::sense::Sense;
use crate::wire::status::Status;

/// Storage for the blocks and for the state that survives a power loss.
pub trait Store: Media {
    /// Persists the unit's state, so that it survives a machine crash once this returns.
    ///
    /// # Errors
    /// Fails if the state cannot be written. The previous state is then intact.
    fn keep(&mut self, image: &[u8]) -> Result<(), MediaError>;
}

/// PERSISTENT RESERVE OUT.
const PERSISTENT_RESERVE_OUT: u8 = 0x5f;

/// INTERNAL TARGET FAILURE (SPC-4 4.5.6): the state could not be persisted.
const INTERNAL_FAILURE: Sense = Sense::new(0x04, 0x44, 0x00);

/// A unit that serves commands.
#[derive(Debug)]
pub struct Backend<S> {
    pub(super) unit: LogicalUnit,
    store: S,
    schedule: Schedule,
    hung: bool,
    pub(super) quirks: Vec<Quirk>,
    /// Whether the last write took a hidden path.
    wrote_on_hidden_path: bool,
}

impl<S: Store> Backend<S> {
    /// Creates a backend whose unit has just been powered on.
    pub fn new(mut unit: LogicalUnit, store: S, schedule: Schedule) -> Self {
        unit.power_cycle();
        Self {
            unit,
            store,
            schedule,
            hung: false,
            quirks: Vec::new(),
            wrote_on_hidden_path: false,
        }
    }

    /// Returns the backing store.
    pub const fn store(&self) -> &S {
        &self.store
    }

    /// Flushes all writes to the medium.
    pub(super) fn sync(&mut self) -> Result<(), MediaError> {
        self.store.sync()
    }

    /// Returns the fault scheduled for this command or task management function. A hang also
    /// affects all later requests.
    pub(super) fn scheduled_fault(
        &mut self,
        next: impl FnOnce(&mut Schedule) -> Option<Action>,
    ) -> Option<Action> {
        if self.schedule.rules().is_empty() {
            return None;
        }
        let action = next(&mut self.schedule);
        self.hung |= action == Some(Action::Hang);
        if self.hung {
            Some(Action::Hang)
        } else {
            action
        }
    }

    /// Returns the fault for this command: a scheduled one, or else the delay of a quirk.
    pub(super) fn command_fault(&mut self, cdb: &Cdb) -> Option<Action> {
        let is_slow = self.quirks.contains(&Quirk::SlowChanges) && changes_reservations(cdb);
        self.scheduled_fault(|rules| rules.next_command(cdb))
            .or(is_slow.then_some(Action::Delay(SLOW_CHANGE)))
    }

    fn hides_paths(&self) -> bool {
        self.quirks.contains(&Quirk::HostMultipath)
    }

    /// Returns the hidden nexus if this command of `nexus` reaches the unit through it.
    fn detour(&mut self, nexus: &Nexus, cdb: &Cdb) -> Option<Nexus> {
        let is_write = || matches!(Command::parse(cdb.as_bytes()), Ok(Command::Write { .. }));
        if !self.hides_paths() || !is_write() {
            return None;
        }
        self.wrote_on_hidden_path = !self.wrote_on_hidden_path;
        self.wrote_on_hidden_path
            .then(|| hidden_path::ready(&mut self.unit, nexus, &mut self.store))
    }

    /// Queues a command if the unit admits it.
    pub(super) fn accept(&mut self, nexus: &Nexus, cdb: &Cdb, data_out: &[u8]) -> Accepted {
        let detour = self.detour(nexus, cdb);
        self.unit
            .accept(detour.as_ref().unwrap_or(nexus), cdb, data_out)
    }

    /// Handles the end of a session.
    pub(super) fn nexus_loss(&mut self, nexus: &Nexus) {
        self.unit.nexus_loss(nexus);
        if self.hides_paths() {
            self.unit.nexus_loss(&hidden_path::behind(nexus));
        }
    }

    /// Aborts every command of a session.
    pub(super) fn abort_task_set(&mut self, nexus: &Nexus) {
        self.unit.abort_task_set(nexus);
        if self.hides_paths() {
            self.unit.abort_task_set(&hidden_path::behind(nexus));
        }
    }

    /// Returns whether the unit has stopped responding.
    pub(super) const fn is_hung(&self) -> bool {
        self.hung
    }

    /// Executes a command whose data is complete.
    pub(super) fn execute(&mut self, nexus: &Nexus, cdb: &Cdb, data_out: &[u8]) -> Outcome {
        if self.quirks.contains(&Quirk::PreemptSpares)
            && self.holder_preempts_non_holder(nexus, cdb, data_out)
        {
            return GOOD_OUTCOME;
        }
        let (detour, hides_paths) = (self.detour(nexus, cdb), self.hides_paths());
        self.perform_and_persist(cdb, |unit, store| {
            let outcome = unit.execute(detour.as_ref().unwrap_or(nexus), cdb, data_out, store);
            if hides_paths && outcome.status == Status::GOOD {
                hidden_path::repeat_registration(unit, nexus, cdb, data_out, store);
            }
            outcome
        })
    }

    /// Returns whether the reservation holder is using this command to preempt a non-holder.
    fn holder_preempts_non_holder(&self, nexus: &Nexus, cdb: &Cdb, data_out: &[u8]) -> bool {
        let Ok(Command::PersistentReserveOut {
            action: PrOutAction::Preempt | PrOutAction::PreemptAndAbort,
            ..
        }) = Command::parse(cdb.as_bytes())
        else {
            return false;
        };
        // SERVICE ACTION RESERVATION KEY.
        let victim = data_out
            .get(8..16)
            .and_then(|bytes| bytes.try_into().ok())
            .and_then(|bytes| Key::new(u64::from_be_bytes(bytes)));
        let state = self.unit.persistent_state();
        self.unit.is_persistent_holder(nexus)
            && victim.is_some_and(|victim| state.has_key(victim) && !state.is_held_by(victim))
    }

    /// Executes a queued command whose data has arrived. Returns `None` if the command was aborted.
    pub(super) fn run(&mut self, tag: Tag, cdb: &Cdb, data_out: Vec<u8>) -> Option<Outcome> {
        let mut outcome = None;
        let repeated = (self.unit.waiting())
            .find(|(queued, _)| *queued == tag)
            .filter(|_| self.hides_paths() && changes_reservations(cdb))
            .map(|(_, nexus)| (nexus.clone(), data_out.clone()));
        let kept = self.perform_and_persist(cdb, |unit, store| {
            unit.supply(tag, data_out);
            outcome = unit.run(tag, store);
            if let Some((nexus, list)) = repeated.filter(|_| outcome == Some(GOOD_OUTCOME)) {
                hidden_path::repeat_registration(unit, &nexus, cdb, &list, store);
            }
            outcome.clone().unwrap_or(GOOD_OUTCOME)
        });
        outcome.map(|_| kept)
    }

    /// Runs `perform` and persists its changes before the response is sent. Rolls back if
    /// persisting fails.
    fn perform_and_persist(
        &mut self,
        cdb: &Cdb,
        perform: impl FnOnce(&mut LogicalUnit, &mut S) -> Outcome,
    ) -> Outcome {
        if !changes_reservations(cdb) {
            return perform(&mut self.unit, &mut self.store);
        }
        let before = self.unit.clone();
        let outcome = perform(&mut self.unit, &mut self.store);
        let changed = self.unit.persistent_state_differs_from(&before);
        if changed && self.store.keep(&self.unit.to_image()).is_err() {
            self.unit = before;
            return Outcome {
                status: Status::CHECK_CONDITION,
                sense: Some(INTERNAL_FAILURE),
                data_in: Vec::new(),
            };
        }
        outcome
    }
}

fn changes_reservations(cdb: &Cdb) -> bool {
    cdb.as_bytes().first() == Some(&PERSISTENT_RESERVE_OUT)
}

const GOOD_OUTCOME: Outcome = Outcome {
    status: Status::GOOD,
    sense: None,
    data_in: Vec::new(),
};
