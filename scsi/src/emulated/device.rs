//! One nexus to an emulated disk.

use super::media::FileMedia;
use super::name::Name;
use super::store::{LoadedState, LockedStore, Store, StoreError};
use crate::device::{Completion, Data, Device, DeviceError, ResetError};
use crate::logical_unit::{LogicalUnit, Nexus};
use crate::reservation::{ResetScope, Unsent};
use crate::wire::cdb::Cdb;
use std::time::Duration;

/// One nexus to an emulated disk. It is cheap to open, because only the open file is kept between
/// commands.
#[derive(Debug)]
pub struct EmulatedDevice {
    name: Name,
    nexus: Nexus,
    store: Store,
}

impl EmulatedDevice {
    pub(super) fn open(name: Name, bound: Duration) -> Result<Self, StoreError> {
        let store = Store::open(&name, bound)?;
        Ok(Self {
            nexus: name.nexus(),
            name,
            store,
        })
    }

    /// Returns the name with which the device was opened.
    #[must_use]
    pub const fn name(&self) -> &Name {
        &self.name
    }

    /// Returns the device's nexus.
    #[must_use]
    pub const fn nexus(&self) -> &Nexus {
        &self.nexus
    }

    /// Returns a snapshot of the logical unit.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn snapshot_unit(&mut self, bound: Duration) -> Result<LogicalUnit, StoreError> {
        Ok(self.store.lock(bound)?.load()?.unit)
    }

    /// Simulates the loss of this nexus, as when its host dies. Its SPC-2 reservation is released,
    /// and registrations remain.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn nexus_loss(&mut self, bound: Duration) -> Result<(), StoreError> {
        let nexus = self.nexus.clone();
        self.update_unit(bound, |unit| unit.nexus_loss(&nexus))
    }

    /// Simulates a power cycle of the unit. No blocks are lost, because the unit has no cache of
    /// its own.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn power_cycle(&mut self, bound: Duration) -> Result<(), StoreError> {
        self.update_unit(bound, LogicalUnit::power_cycle)
    }

    fn update_unit(
        &mut self,
        bound: Duration,
        change: impl FnOnce(&mut LogicalUnit),
    ) -> Result<(), StoreError> {
        let locked = self.store.lock(bound)?;
        let mut loaded = locked.load()?;
        change(&mut loaded.unit);
        locked.save(&loaded)
    }

    fn lock_and_load(
        &self,
        bound: Duration,
    ) -> Result<(LockedStore<'_>, LoadedState), DeviceError> {
        let locked = self.store.lock(bound).map_err(not_sent_error)?;
        let loaded = locked.load().map_err(not_sent_error)?;
        Ok((locked, loaded))
    }
}

impl Device for EmulatedDevice {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let (locked, mut loaded) = self.lock_and_load(bound)?;
        let mut media = FileMedia {
            file: locked.file(),
            offset: locked.media_offset(),
        };
        let data_out = match &data {
            Data::Out(bytes) => bytes,
            Data::None | Data::In(_) => &[][..],
        };
        let outcome = loaded.unit.execute(&self.nexus, cdb, data_out, &mut media);
        locked.save(&loaded).map_err(outcome_unknown_error)?;
        Ok(outcome.deliver(data))
    }

    fn reset(
        &mut self,
        scope: ResetScope,
        _escalate: bool,
        bound: Duration,
    ) -> Result<(), ResetError> {
        let (locked, mut loaded) = self.lock_and_load(bound)?;
        loaded.unit.reset(scope);
        locked
            .save(&loaded)
            .map_err(|why| ResetError::Device(outcome_unknown_error(why)))
    }

    fn clear_task_set(&mut self, bound: Duration) -> Result<(), ResetError> {
        let (locked, mut loaded) = self.lock_and_load(bound)?;
        loaded.unit.clear_task_set(&self.nexus);
        locked
            .save(&loaded)
            .map_err(|why| ResetError::Device(outcome_unknown_error(why)))
    }
}

/// Converts a failure to lock or load the state, in which case nothing was executed.
fn not_sent_error(why: StoreError) -> DeviceError {
    DeviceError::NotSent(match why {
        StoreError::Busy { .. } => Unsent::Busy,
        StoreError::Io { .. }
        | StoreError::Foreign
        | StoreError::Newer { .. }
        | StoreError::Damaged { .. }
        | StoreError::OtherBehaviour { .. }
        | StoreError::OtherSize { .. } => Unsent::NoPath(why.to_string()),
    })
}

/// Converts a failure to save the state. The next command may find either the old or the new state.
fn outcome_unknown_error(why: StoreError) -> DeviceError {
    DeviceError::Transport(why.to_string())
}
