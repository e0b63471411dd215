//! The steps that all access methods share: open with a timeout, apply the caller's wrappers, and
//! enforce the timeout on commands.
//!
//! ```text
//!   verbs: timeout ( wrapper? ( OverDevice ( wrapper? ( device ))))
//!   plain commands: timeout ( wrapper? ( device ))
//! ```

use super::{AccessMethod, OpenError, Options, Path, Purpose};
#[cfg(feature = "linux")]
use crate::device::bounded::OvertakingDevice;
use crate::device::bounded::{BoundedDevice, BoundedReservations, HANDLES_MAX, StartError, within};
use crate::device::{Completion, Data, Device, DeviceError, ResetError};
use crate::reservation::{NexusId, ResetScope, Unsent};
use crate::reservations::{OverDevice, Reservations};
use crate::wire::cdb::Cdb;
use std::time::{Duration, Instant};

/// Runs `open` with the timeout from the options.
pub(crate) fn open_with_timeout<T: Send + 'static>(
    name: &str,
    options: &Options<'_>,
    open: impl FnOnce() -> Result<T, OpenError> + Send + 'static,
) -> Result<T, OpenError> {
    within(name, options.bound, open).map_err(|error| match error {
        StartError::Open(error) => error,
        StartError::TimedOut => OpenError::TimedOut {
            name: name.to_owned(),
            bound_ms: u64::try_from(options.bound.as_millis()).unwrap_or(u64::MAX),
        },
        StartError::NoThread(why) => thread_spawn_error(name, why),
    })
}

fn thread_spawn_error(name: &str, why: String) -> OpenError {
    OpenError::CannotOpen {
        name: name.to_owned(),
        why: format!("cannot start a thread: {why}"),
    }
}

/// Builds a path that performs reservation operations by sending SCSI commands to a device.
/// Reservation operations and raw commands use separate handles on the same nexus, so that neither
/// waits for the other. If a command gets stuck on the first reservation handle, the path opens
/// more handles.
pub(crate) fn path_from_device(
    name: &str,
    way: AccessMethod,
    (nexus, lock_names): (Option<NexusId>, Vec<String>),
    options: &Options<'_>,
    open: impl Fn() -> Result<Box<dyn Device>, OpenError> + Clone + Send + 'static,
) -> Result<Path, OpenError> {
    let first = open_with_timeout(name, options, open.clone())?;
    let plain = open_with_timeout(name, options, open.clone())?;
    path_from_handles(
        name,
        way,
        (nexus, lock_names),
        options,
        (first, plain),
        open,
    )
}

/// Like `path_from_device`, but for a path that was unavailable when the disk was opened. Each
/// command tries to open the path until an attempt succeeds.
#[cfg(feature = "linux")]
pub(crate) fn path_from_lazy_device(
    name: &str,
    way: AccessMethod,
    named: (Option<NexusId>, Vec<String>),
    options: &Options<'_>,
    open: impl Fn() -> Result<Box<dyn Device>, OpenError> + Clone + Send + 'static,
) -> Result<Path, OpenError> {
    let later = || Box::new(LazyDevice::new(open.clone())) as Box<dyn Device>;
    path_from_handles(name, way, named, options, (later(), later()), open)
}

/// Builds a path from the first handle for reservation operations, the handle for raw SCSI
/// commands, and a function that opens further handles.
pub(crate) fn path_from_handles(
    name: &str,
    way: AccessMethod,
    (nexus, lock_names): (Option<NexusId>, Vec<String>),
    options: &Options<'_>,
    (first, plain): (Box<dyn Device>, Box<dyn Device>),
    open: impl Fn() -> Result<Box<dyn Device>, OpenError> + Clone + Send + 'static,
) -> Result<Path, OpenError> {
    let wrapped = |handles: Vec<Box<dyn Device>>| match options.wrap_device {
        Some(wrap) => wrap(name, handles),
        None => handles,
    };
    let mut handles = vec![first];
    handles.resize_with(HANDLES_MAX, || Box::new(LazyDevice::new(open.clone())));
    let verbs = wrapped(handles)
        .into_iter()
        .map(|device| {
            let verbs = OverDevice::new(device);
            let verbs = match options.purpose {
                Purpose::Verb | Purpose::Change | Purpose::Look => verbs,
                Purpose::Arbitrate => verbs.for_an_arbiter(),
            };
            Box::new(verbs) as Box<dyn Reservations>
        })
        .collect();
    let reservations = BoundedReservations::over_handles(name, verbs)
        .map_err(|error| thread_spawn_error(name, error.to_string()))?;
    let plain = wrapped(vec![plain]);
    let plain = plain.into_iter().next().ok_or_else(|| {
        let why = "the wrapper did not return the device".to_owned();
        thread_spawn_error(name, why)
    })?;
    let device = BoundedDevice::start(name, plain)
        .map_err(|error| thread_spawn_error(name, error.to_string()))?;
    Ok(Path {
        name: name.to_owned(),
        way,
        nexus,
        lock_names,
        reservations: Box::new(reservations),
        device: Some(Box::new(device)),
    })
}

/// Builds a path from handles that perform reservation operations without SCSI commands. The path
/// has no device yet.
#[cfg(feature = "linux")]
pub(crate) fn path_from_verbs(
    name: &str,
    way: AccessMethod,
    (nexus, lock_names): (Option<NexusId>, Vec<String>),
    options: &Options<'_>,
    handles: Vec<Box<dyn Reservations>>,
) -> Result<Path, OpenError> {
    let handles = match options.wrap_reservations {
        Some(wrap) => handles.into_iter().map(|verbs| wrap(name, verbs)).collect(),
        None => handles,
    };
    let reservations = BoundedReservations::over_handles(name, handles)
        .map_err(|error| thread_spawn_error(name, error.to_string()))?;
    Ok(Path {
        name: name.to_owned(),
        way,
        nexus,
        lock_names,
        reservations: Box::new(reservations),
        device: None,
    })
}

/// Gives a path from [`path_from_verbs`] a device for block I/O over these handles.
#[cfg(feature = "linux")]
pub(crate) fn attach_blocks(
    path: &mut Path,
    options: &Options<'_>,
    handles: Vec<Box<dyn Device>>,
) -> Result<(), OpenError> {
    let name = &path.name;
    let handles = match options.wrap_device {
        Some(wrap) => wrap(name, handles),
        None => handles,
    };
    let handles = handles
        .into_iter()
        .map(|handle| BoundedDevice::start(name, handle))
        .collect::<Result<_, _>>()
        .map_err(|error| thread_spawn_error(name, error.to_string()))?;
    path.device = OvertakingDevice::new(handles).map(|device| Box::new(device) as _);
    Ok(())
}

/// A lazily opened handle on a nexus. The first command opens it, on the thread that executes the
/// command.
struct LazyDevice<F> {
    open: F,
    opened: Option<Box<dyn Device>>,
}

impl<F: Fn() -> Result<Box<dyn Device>, OpenError>> LazyDevice<F> {
    fn new(open: F) -> Self {
        Self { open, opened: None }
    }

    /// Opens the device if needed, and returns it with the rest of the timeout. If no time is left,
    /// the caller has stopped waiting, so nothing is sent.
    #[expect(
        clippy::disallowed_methods,
        reason = "opening takes real time, and both steps share one timeout"
    )]
    fn ensure_open(
        &mut self,
        bound: Duration,
    ) -> Result<(&mut Box<dyn Device>, Duration), DeviceError> {
        let began = Instant::now();
        let device = match self.opened.take() {
            Some(device) => device,
            None => (self.open)()
                .map_err(|error| DeviceError::NotSent(Unsent::NoPath(error.to_string())))?,
        };
        let device = self.opened.insert(device);
        let left = bound.saturating_sub(began.elapsed());
        if left.is_zero() {
            return Err(DeviceError::NotSent(Unsent::Busy));
        }
        Ok((device, left))
    }
}

impl<F: Fn() -> Result<Box<dyn Device>, OpenError> + Send> Device for LazyDevice<F> {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let (device, left) = self.ensure_open(bound)?;
        device.execute(cdb, data, left)
    }

    fn reset(
        &mut self,
        scope: ResetScope,
        escalate: bool,
        bound: Duration,
    ) -> Result<(), ResetError> {
        let (device, left) = self.ensure_open(bound)?;
        device.reset(scope, escalate, left)
    }

    fn clear_task_set(&mut self, bound: Duration) -> Result<(), ResetError> {
        let (device, left) = self.ensure_open(bound)?;
        device.clear_task_set(left)
    }
}
