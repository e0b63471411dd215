//! Decides when a node's watchdog is armed and petted.
//!
//! The watchdog keeper has an entry for each assignment whose failover relies on the watchdog. It
//! pets the device until the lease ends, and after that only while every entry is *silent*: its
//! processes are frozen, its addresses are removed, and no write can reach its unfenced storage.
//!
//! Invariants:
//! * The device is armed from before an assignment's first start until the assignment is drained.
//! * The keeper's lease end is extended before any monitor's. Nothing starts or thaws after it, so
//!   silence that is observed after it lasts until the next extension.
//! * Opening the device pets it, so the device is opened only when a pet is allowed.

mod reliance;

pub use crate::views::watchdog::{DeviceFacts, DeviceKind, Watchdog};
pub use crate::views::watchdog::{TIMEOUT_DEFAULT_S, TIMEOUT_MAX_S, TIMEOUT_MIN_S};
pub use reliance::failover_wait;

use crate::Instant;
use crate::ids::Position;
use minicbor::{Decode, Encode};
use std::collections::BTreeMap;
use std::time::Duration;

/// The interval between two pets.
pub const PET_INTERVAL: Duration = Duration::from_millis(250);

/// A group's name, and the position of its assignment.
pub type AssignmentId = (String, Position);

/// A node's report about its own watchdog.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Report {
    /// The [`Watchdog::settings_id`] of the settings that the node used.
    #[n(0)]
    pub settings_id: String,
    /// The device's facts, or why it cannot be armed.
    #[n(1)]
    pub check: Result<DeviceFacts, String>,
    /// A finished test, with the milliseconds until the reset or the reason for its failure.
    #[n(2)]
    pub test: Option<(Position, Result<u32, String>)>,
}

/// What to do with the device.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Action {
    /// Pet the device, after opening it if necessary.
    Pet,
    /// Do not touch the device, so that it resets the host.
    Withhold,
    /// Disarm the device if it is armed, or pet it if it cannot be disarmed.
    Disarm,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Entry {
    /// The time after which monitors refuse every start that the keeper has confirmed.
    starts_until: Instant,
    /// The latest end of a lease after which the assignment was found silent.
    silent_after: Option<Instant>,
}

/// The state machine of the watchdog keeper.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Keeper {
    entries: BTreeMap<AssignmentId, Entry>,
    lease_end: Instant,
    is_always_armed: bool,
    /// When a test gives up waiting for the reset.
    test_until: Instant,
}

impl Keeper {
    /// Records an extension of the lease. Silence that was observed before its end is void.
    pub fn extend_lease(&mut self, until: Instant) {
        self.lease_end = self.lease_end.max(until);
    }

    /// Returns the end of the lease.
    #[must_use]
    pub const fn lease_end(&self) -> Instant {
        self.lease_end
    }

    /// Sets whether the device stays armed without entries.
    pub const fn set_always_armed(&mut self, is_always_armed: bool) {
        self.is_always_armed = is_always_armed;
    }

    /// Adds an assignment whose resources may start until `starts_until`, and cancels any test.
    pub fn watch(&mut self, assignment: AssignmentId, starts_until: Instant) {
        self.cancel_test();
        let entry = self.entries.entry(assignment).or_default();
        entry.starts_until = entry.starts_until.max(starts_until);
    }

    /// Returns the arguments of [`Self::watch`] with which a restarted keeper restores its entries.
    pub fn entries(&self) -> impl Iterator<Item = (&AssignmentId, Instant)> {
        self.entries
            .iter()
            .map(|(id, entry)| (id, entry.starts_until))
    }

    /// Returns whether no assignment relies on the watchdog.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the assignments that have outlived the lease and are not known to be silent.
    pub fn overdue(&self, now: Instant) -> impl Iterator<Item = &AssignmentId> {
        let end = self.lease_end;
        self.entries
            .iter()
            .filter(move |(_, entry)| now >= end && entry.silent_after.is_none_or(|at| at < end))
            .map(|(id, _)| id)
    }

    /// Records that a check, which began after `lease_end`, found the assignment silent.
    pub fn on_silent(&mut self, assignment: &AssignmentId, lease_end: Instant) {
        if let Some(entry) = self.entries.get_mut(assignment) {
            entry.silent_after = entry.silent_after.max(Some(lease_end));
        }
    }

    /// Records that a check, which began at `began`, found no resource and no unsent write of the
    /// assignment. The entry ends unless a start could still have followed.
    pub fn on_drained(&mut self, assignment: &AssignmentId, began: Instant) {
        if self
            .entries
            .get(assignment)
            .is_some_and(|entry| began >= entry.starts_until)
        {
            self.entries.remove(assignment);
        }
    }

    /// Withholds pets until `until`, unless an assignment relies on the watchdog.
    pub fn begin_test(&mut self, until: Instant) {
        if self.is_empty() {
            self.test_until = until;
        }
    }

    /// Ends a test early.
    pub const fn cancel_test(&mut self) {
        self.test_until = Instant::ZERO;
    }

    /// Returns whether a test is withholding pets.
    #[must_use]
    pub fn is_testing(&self, now: Instant) -> bool {
        now < self.test_until
    }

    /// Decides what to do with the device. One decision allows one pet.
    #[must_use]
    pub fn action(&self, now: Instant) -> Action {
        if self.is_testing(now) || self.overdue(now).next().is_some() {
            Action::Withhold
        } else if self.is_empty() && !self.is_always_armed {
            Action::Disarm
        } else {
            Action::Pet
        }
    }
}
