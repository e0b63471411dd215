//! A device with several handles, so that a stuck read does not hold up later commands.

use super::BoundedDevice;
use crate::device::{Companion, Completion, Data, Device, DeviceError, ResetError};
use crate::reservation::{ResetScope, Unsent};
use crate::wire::cdb::Cdb;
use std::time::Duration;

/// Sends each command on a free handle. Nothing overtakes a command that carries data to the disk.
pub(crate) struct OvertakingDevice {
    /// The handles, never empty. The first one took the last command.
    handles: Vec<BoundedDevice>,
    last_was_write: bool,
}

impl OvertakingDevice {
    /// Returns `None` if there is no handle.
    pub(crate) fn new(handles: Vec<BoundedDevice>) -> Option<Self> {
        (!handles.is_empty()).then_some(Self {
            handles,
            last_was_write: false,
        })
    }
}

impl Device for OvertakingDevice {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let free = self.handles.iter_mut().position(BoundedDevice::is_idle);
        let free = free.filter(|&at| at == 0 || !self.last_was_write);
        let free = free.ok_or(DeviceError::NotSent(Unsent::Busy))?;
        self.handles.swap(0, free);
        self.last_was_write = matches!(data, Data::Out(_));
        self.handles[0].execute(cdb, data, bound)
    }

    fn reset(
        &mut self,
        scope: ResetScope,
        escalate: bool,
        bound: Duration,
    ) -> Result<(), ResetError> {
        self.handles[0].reset(scope, escalate, bound)
    }

    fn accompany(&mut self, with: Companion) {
        for handle in &mut self.handles {
            handle.accompany(with.clone());
        }
    }
}
