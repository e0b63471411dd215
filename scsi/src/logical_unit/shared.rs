//! An in-memory unit for tests and simulation, shared by several [`Device`]s, one per nexus.

use super::{Config, LogicalUnit, MemoryMedia, Nexus, Outcome};
use crate::device::{Completion, Data, Device, DeviceError, ResetError};
use crate::reservation::ResetScope;
use crate::wire::cdb::Cdb;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// A unit and its medium, shared.
#[derive(Clone, Debug)]
pub struct Shared(Arc<Mutex<(LogicalUnit, MemoryMedia)>>);

impl Shared {
    /// A new unit with an empty medium.
    #[must_use]
    pub fn new(config: Config) -> Self {
        Self(Arc::new(Mutex::new((
            LogicalUnit::new(config),
            MemoryMedia::new(),
        ))))
    }

    /// Returns a device for this nexus. The unit does not learn of the nexus until the device sends
    /// a command.
    #[must_use]
    pub fn device(&self, nexus: Nexus) -> SharedDevice {
        SharedDevice {
            shared: self.clone(),
            nexus,
        }
    }

    /// Gives direct access to the unit, to inspect it or to inject a nexus loss or power cycle.
    pub fn with<T>(&self, act: impl FnOnce(&mut LogicalUnit, &mut MemoryMedia) -> T) -> T {
        // Ignore poisoning: the unit is consistent between commands, and asserts its own
        // invariants.
        let mut locked = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (unit, media) = &mut *locked;
        act(unit, media)
    }

    /// Simulates a power cycle, which also loses unsynced blocks.
    pub fn power_cycle(&self) {
        self.with(|unit, media| {
            media.power_loss();
            unit.power_cycle();
        });
    }
}

/// One nexus to a [`Shared`] unit.
#[derive(Clone, Debug)]
pub struct SharedDevice {
    shared: Shared,
    nexus: Nexus,
}

impl SharedDevice {
    /// Returns the device's nexus.
    #[must_use]
    pub const fn nexus(&self) -> &Nexus {
        &self.nexus
    }
}

/// Commands complete immediately, so the timeout is ignored.
impl Device for SharedDevice {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        _bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let data_out = match &data {
            Data::Out(bytes) => bytes,
            Data::None | Data::In(_) => &[][..],
        };
        let outcome = self
            .shared
            .with(|unit, media| unit.execute(&self.nexus, cdb, data_out, media));
        Ok(outcome.deliver(data))
    }

    fn reset(
        &mut self,
        scope: ResetScope,
        _escalate: bool,
        _bound: Duration,
    ) -> Result<(), ResetError> {
        self.shared.with(|unit, _| unit.reset(scope));
        Ok(())
    }

    fn clear_task_set(&mut self, _bound: Duration) -> Result<(), ResetError> {
        self.shared.with(|unit, _| unit.clear_task_set(&self.nexus));
        Ok(())
    }
}

impl Outcome {
    /// Performs the data phase, copying as much as fits into the host's buffer.
    pub fn deliver(self, data: Data<'_>) -> Completion {
        let transferred = match data {
            Data::None => 0,
            Data::In(room) => {
                let length = room.len().min(self.data_in.len());
                room[..length].copy_from_slice(&self.data_in[..length]);
                length
            }
            // Refused commands take no data.
            Data::Out(bytes) if self.status == crate::wire::status::Status::GOOD => bytes.len(),
            Data::Out(_) => 0,
        };
        Completion {
            status: self.status,
            sense: self.sense,
            transferred,
        }
    }
}
