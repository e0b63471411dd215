//! Logs in through one portal, and identifies the unit behind it.
//!
//! Only INQUIRY is sent, which consumes no unit attention and is allowed under every reservation
//! and in every ALUA state.

#![expect(
    clippy::disallowed_methods,
    reason = "the session driver reads the clock"
)]

use super::device::{ConnectError, Nexus, Options};
use super::login::LoginError;
use crate::device::{Completion, Data, Device, DeviceError, ResetError};
use crate::disk::attempt::{Attempt, timeout_error};
use crate::disk::{Identity, OpenError, WrapDevice};
use crate::iscsi::pdu::LoginStatus;
use crate::reservation::ResetScope;
use crate::wire::cdb::{Cdb, Command};
use crate::wire::inquiry::StandardInquiry;
use crate::wire::status::Status;
use crate::wire::vpd::{DeviceIdentification, UnitSerial};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Buffer size in bytes, enough for every INQUIRY response used here.
const INQUIRY_BYTES: u16 = 1024;
/// VPD pages (SPC-4 7.8).
const UNIT_SERIAL: u8 = 0x80;
const DEVICE_IDENTIFICATION: u8 = 0x83;
/// PERIPHERAL QUALIFIER: there is no unit behind this LUN.
const QUALIFIER_NO_UNIT: u8 = 3;
const PERIPHERAL_QUALIFIER_SHIFT: u32 = 5;

/// How much of the unit's identity to read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    /// Only the world-wide name, if the unit has one. This takes a single command, which shares its
    /// time limit with the login.
    Name,
    Full,
}

impl Detail {
    /// Returns the longest time that a login with the time limit `bound` can take.
    pub(super) const fn duration_max(self, bound: Duration) -> Duration {
        match self {
            Self::Name => bound,
            // The login and three commands.
            Self::Full => bound.saturating_mul(4),
        }
    }
}

/// A nexus with a session, and the unit that it leads to.
#[derive(Debug)]
pub(super) struct Connected {
    pub(super) nexus: Box<Nexus>,
    pub(super) identity: Identity,
}

/// A login that is ready to run on any thread.
pub(super) struct Login {
    options: Options,
    bare: BareDevice,
    /// `bare` inside the caller's wrapper.
    wrapped: Box<dyn Device>,
}

impl Login {
    pub(super) fn new(nexus: Nexus, wrap: Option<WrapDevice<'_>>) -> Self {
        let options = nexus.options.clone();
        let bare = BareDevice(Arc::new(Mutex::new(nexus)));
        let boxed = || Box::new(bare.clone()) as Box<dyn Device>;
        let wrapped = wrap
            .and_then(|wrap| wrap(&options.path_name(), vec![boxed()]).pop())
            .unwrap_or_else(boxed);
        Self {
            options,
            bare,
            wrapped,
        }
    }

    /// Runs the login on its own thread.
    pub(super) fn start(self, detail: Detail, bound: Duration) -> Attempt<Connected> {
        Attempt::start(&self.options.path_name(), move |interest| {
            self.run(detail, bound, &|| interest.remains())
        })
    }

    pub(super) fn run(
        mut self,
        detail: Detail,
        bound: Duration,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<Connected, OpenError> {
        let deadline = Instant::now() + bound;
        let logged_in = self.bare.lock().log_in(deadline, is_wanted);
        logged_in.map_err(|error| open_error(&self.options, error, bound))?;
        let (identity, page) = self.identify(detail, || match detail {
            Detail::Name => deadline.saturating_duration_since(Instant::now()),
            Detail::Full => bound,
        })?;
        let mut nexus = Box::new(Nexus::new(self.options));
        std::mem::swap(&mut *nexus, &mut self.bare.lock());
        nexus.wwid.clone_from(&identity.wwid);
        nexus.target_port = page.relative_target_port();
        Ok(Connected { nexus, identity })
    }

    fn identify(
        &mut self,
        detail: Detail,
        bound: impl Fn() -> Duration,
    ) -> Result<(Identity, DeviceIdentification), OpenError> {
        let mut inquiry = |vpd| inquire(&mut *self.wrapped, vpd, bound());
        let named = |page: &DeviceIdentification| Identity {
            wwid: page.wwid(),
            names: page.names(),
            transport: Some("iscsi".to_owned()),
            ..Identity::default()
        };
        if detail == Detail::Name
            && let Ok(Some(data)) = inquiry(Some(DEVICE_IDENTIFICATION))
            && data.first().map(|byte| byte >> PERIPHERAL_QUALIFIER_SHIFT) == Some(0)
            && let Ok(page) = DeviceIdentification::parse(&data)
            && page.wwid().is_some()
        {
            return Ok((named(&page), page));
        }
        let standard = inquiry(None).map_err(|error| OpenError::Transport {
            name: self.options.path_name(),
            why: error.to_string(),
        })?;
        let standard = standard
            .and_then(|data| StandardInquiry::parse(&data).ok())
            .filter(|inquiry| inquiry.qualifier != QUALIFIER_NO_UNIT)
            .ok_or_else(|| OpenError::NoSuchLun {
                target: self.options.target.clone(),
                lun: format!("{:?}", self.options.lun),
            })?;
        let mut read_page = |page| inquiry(Some(page)).ok().flatten();
        let serial = read_page(UNIT_SERIAL).and_then(|data| UnitSerial::parse(&data).ok());
        let page = read_page(DEVICE_IDENTIFICATION)
            .and_then(|data| DeviceIdentification::parse(&data).ok())
            .unwrap_or_default();
        let identity = Identity {
            vendor: Some(standard.vendor),
            model: Some(standard.product),
            revision: Some(standard.revision),
            serial: serial
                .map(|page| page.serial)
                .filter(|serial| !serial.is_empty()),
            ..named(&page)
        };
        Ok((identity, page))
    }
}

/// A nexus as a device that never logs in again.
#[derive(Clone)]
struct BareDevice(Arc<Mutex<Nexus>>);

impl BareDevice {
    fn lock(&self) -> MutexGuard<'_, Nexus> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Device for BareDevice {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        self.lock().execute(cdb, data, Instant::now() + bound)
    }

    fn reset(&mut self, _: ResetScope, _: bool, _: Duration) -> Result<(), ResetError> {
        Err(ResetError::Unsupported)
    }
}

/// Returns the INQUIRY data, or `None` if the command was rejected.
fn inquire(
    device: &mut dyn Device,
    vpd: Option<u8>,
    bound: Duration,
) -> Result<Option<Vec<u8>>, DeviceError> {
    let command = Command::Inquiry {
        vpd,
        allocation_length: INQUIRY_BYTES,
    };
    let mut data = vec![0; INQUIRY_BYTES.into()];
    let done = device.execute(&command.cdb(), Data::In(&mut data), bound)?;
    data.truncate(done.transferred);
    Ok((done.status == Status::GOOD).then_some(data))
}

fn open_error(options: &Options, error: ConnectError, bound: Duration) -> OpenError {
    let name = options.path_name();
    match error {
        ConnectError::TimedOut => timeout_error(&name, bound),
        ConnectError::Connection(why) => OpenError::Transport { name, why },
        ConnectError::Login(LoginError::Refused {
            status: LoginStatus::NOT_FOUND,
            ..
        }) => OpenError::NoSuchTarget {
            target: options.target.clone(),
            portal: options.portal.to_string(),
        },
        ConnectError::Login(
            error @ (LoginError::Refused { .. }
            | LoginError::TargetNotProven
            | LoginError::Method(_)),
        ) => OpenError::LoginRefused {
            name,
            why: error.to_string(),
        },
        ConnectError::Login(error @ LoginError::Protocol(_)) => OpenError::Transport {
            name,
            why: error.to_string(),
        },
    }
}
