//! Applies a path's check to its handles.

use super::{SameUnit, Unconfirmed, lock};
use crate::device::{Companion, Completion, Data, Device, DeviceError, ResetError};
use crate::disk::Path;
use crate::procedures::transient::Transient;
use crate::reservation::{Answer, Capabilities, Exchange, Reply, ResetScope, Unsent, Verb};
use crate::reservations::Reservations;
use crate::wire::ParameterError;
use crate::wire::cdb::{Cdb, Command};
use crate::wire::status::Status;
use crate::wire::vpd::{DEVICE_IDENTIFICATION, DeviceIdentification};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The first allocation length in bytes. Devices before SPC-3 accept only one byte of that field.
const FIRST_ALLOCATION: u16 = 252;

/// PERIPHERAL QUALIFIER: there is no unit behind this LUN.
const QUALIFIER_NO_UNIT: u8 = 3;

impl SameUnit {
    /// Returns a device that sends nothing while the path is in doubt.
    pub(crate) fn guard(
        check: Option<&Arc<Self>>,
        device: impl Device + 'static,
    ) -> Box<dyn Device> {
        match check.cloned() {
            Some(check) => Box::new(Guarded { device, check }),
            None => Box::new(device),
        }
    }

    /// Lets the check see the reservations that `path` reads and takes.
    pub(crate) fn observe(check: Option<Arc<Self>>, mut path: Path) -> Path {
        if let Some(check) = check {
            let verbs = path.reservations;
            path.reservations = Box::new(Observed {
                verbs,
                check,
                is_holder: false,
            });
        }
        path
    }
}

/// Reads the unit's names, beginning with its WWID. INQUIRY clears no unit attention, and is
/// allowed under every reservation and in every ALUA state.
pub(crate) fn read_names(
    device: &mut dyn Device,
    bound: Duration,
) -> Result<Vec<String>, Unconfirmed> {
    let mut allocation_length = FIRST_ALLOCATION;
    for _ in 0..2 {
        let command = Command::Inquiry {
            vpd: Some(DEVICE_IDENTIFICATION),
            allocation_length,
        };
        let mut data = vec![0; allocation_length.into()];
        let done = device.execute(&command.cdb(), Data::In(&mut data), bound);
        let done = done.map_err(Unconfirmed::Failed)?;
        if Transient::of_completion(&done, true).is_some()
            || done.sense.is_some_and(|sense| sense.attention().is_some())
        {
            return Err(Unconfirmed::Deferred(Completion {
                transferred: 0,
                ..done
            }));
        }
        if done.status != Status::GOOD || data[0] >> 5 == QUALIFIER_NO_UNIT {
            break;
        }
        data.truncate(done.transferred);
        match DeviceIdentification::parse(&data) {
            Ok(page) => return Ok(page.wwid().into_iter().chain(page.names()).collect()),
            Err(ParameterError::Incomplete { needed }) => {
                allocation_length = u16::try_from(needed).unwrap_or(u16::MAX);
            }
            Err(_) => break,
        }
    }
    Ok(Vec::new())
}

struct Guarded<D> {
    device: D,
    check: Arc<SameUnit>,
}

impl<D: Device> Guarded<D> {
    fn confirm(&mut self, bound: Duration) -> Result<Duration, Unconfirmed> {
        self.check
            .confirm(bound, |bound| read_names(&mut self.device, bound))
    }

    fn error(&self, why: Unconfirmed) -> DeviceError {
        DeviceError::NotSent(self.check.unsent(why))
    }
}

impl<D: Device> Device for Guarded<D> {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let outcome = match self.confirm(bound) {
            Ok(left) => self.device.execute(cdb, data, left),
            Err(Unconfirmed::Deferred(done)) => Ok(done),
            Err(why) => return Err(self.error(why)),
        };
        self.check.on_outcome(&outcome);
        outcome
    }

    fn reset(
        &mut self,
        scope: ResetScope,
        escalate: bool,
        bound: Duration,
    ) -> Result<(), ResetError> {
        let left = self.confirm(bound).map_err(|why| self.error(why))?;
        self.device.reset(scope, escalate, left)?;
        lock(&self.check.unit).reset_at = Some(Instant::now());
        Ok(())
    }

    fn clear_task_set(&mut self, bound: Duration) -> Result<(), ResetError> {
        let left = self.confirm(bound).map_err(|why| self.error(why))?;
        self.device.clear_task_set(left)
    }
}

struct Observed {
    verbs: Box<dyn Reservations>,
    check: Arc<SameUnit>,
    /// Whether this path last saw the reservation under this process's key.
    is_holder: bool,
}

impl Observed {
    fn observe(&mut self, verb: &Verb, bound: Duration) -> Exchange {
        let exchange = self.verbs.perform(verb, bound);
        if let Answer::Done(Reply::State(state)) = &exchange.answer {
            self.is_holder = self.check.on_holder(state.reservation.map(|held| held.key));
        }
        exchange
    }
}

impl Reservations for Observed {
    fn capabilities(&self) -> Capabilities {
        self.verbs.capabilities()
    }

    fn perform(&mut self, verb: &Verb, bound: Duration) -> Exchange {
        if let Verb::Register { new: Some(key), .. } | Verb::Preempt { key, .. } = verb {
            lock(&self.check.unit).own_key = Some(*key);
        }
        if matches!(verb, Verb::Register { .. } | Verb::Release { .. }) {
            self.is_holder = false;
        }
        let (was_holder, began) = (self.is_holder, Instant::now());
        let mut exchange = self.observe(verb, bound);
        // Without an attention, the state may be another unit's, which must not depose an owner.
        // The path is in doubt now, so a second read is sent only to the right unit.
        let is_unexplained = was_holder && !self.is_holder && exchange.attentions.is_empty();
        if is_unexplained && let Some(left) = bound.checked_sub(began.elapsed()) {
            let second = self.observe(verb, left);
            if matches!(
                second.answer,
                Answer::Done(_) | Answer::NotSent(Unsent::NoPath(_))
            ) {
                return second;
            }
            exchange.attentions = second.attentions;
        }
        exchange
    }

    fn accompany(&mut self, with: Companion) {
        self.verbs.accompany(with);
    }
}
