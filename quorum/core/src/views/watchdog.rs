//! What the database records about a node's watchdog.

use super::read::{Broken, Reader};
use crate::ids::Position;
use minicbor::{Decode, Encode};

/// The default timeout, in seconds.
pub const TIMEOUT_DEFAULT_S: u32 = 5;
/// The shortest timeout, in seconds: the slowest profile's time to freeze a group, plus two.
pub const TIMEOUT_MIN_S: u32 = 3;
/// The longest timeout, in seconds.
pub const TIMEOUT_MAX_S: u32 = 600;

/// What counts a watchdog's time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum DeviceKind {
    /// The chipset or the management controller of a physical machine.
    #[n(0)]
    Hardware,
    /// A timer of the kernel, which hangs when the kernel does.
    #[n(1)]
    Software,
    /// A device of a virtual machine, which stops while that machine is paused.
    #[n(2)]
    Virtual,
}

impl DeviceKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Hardware, Self::Software, Self::Virtual];
    pub(crate) const NAMES: &[&str] = &["hardware", "software", "virtual"];

    /// Returns the name that is stored and shown.
    #[must_use]
    pub const fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }
}

/// What a node found when it armed its device.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct DeviceFacts {
    /// The name that the driver reports.
    #[n(0)]
    pub driver: String,
    /// What counts the time.
    #[n(1)]
    pub kind: DeviceKind,
    /// The timeout that the driver chose, in seconds.
    #[n(2)]
    pub timeout_s: u32,
    /// Whether systemd keeps the device open when the watchdog keeper dies.
    #[n(3)]
    pub has_descriptor_store: bool,
}

/// A node's watchdog.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Watchdog {
    /// The path of the device.
    pub device: String,
    /// The requested timeout, in seconds.
    pub timeout_s: u32,
    /// Whether the operator accepts the device without a test, whatever its kind.
    pub is_trusted: bool,
    /// Whether the device is armed even if no group needs it.
    pub is_always_armed: bool,
    /// The result of the node's check of these settings, or `None` before that check.
    pub check: Option<Result<DeviceFacts, String>>,
    /// The position of the request for a test that has no result yet.
    pub pending_test: Option<Position>,
    /// The milliseconds from the last pet to the reset in the last test, or why that test failed.
    pub test: Option<Result<u32, String>>,
}

impl Watchdog {
    /// Returns a text that identifies the settings on which checks and tests depend.
    #[must_use]
    pub fn settings_id(&self) -> String {
        format!("{} s {}", self.timeout_s, self.device)
    }

    /// Returns the device's facts if the node could arm it.
    #[must_use]
    pub fn facts(&self) -> Option<&DeviceFacts> {
        self.check.as_ref()?.as_ref().ok()
    }
}

pub(super) fn read(read: &Reader<'_>) -> Result<Option<Watchdog>, Broken> {
    let Some(device) = read.text("watchdog")? else {
        return Ok(None);
    };
    let mut watchdog = Watchdog {
        device,
        timeout_s: read.number("watchdog_timeout_s", TIMEOUT_DEFAULT_S)?,
        is_trusted: read.flag("watchdog_trust")?,
        is_always_armed: read.flag("watchdog_always")?,
        check: None,
        pending_test: None,
        test: None,
    };
    // Results for another device or timeout say nothing about these settings.
    if read.text("watchdog_checked")? == Some(watchdog.settings_id()) {
        let reset_ms = Some(read.number("watchdog_reset_ms", 0)?).filter(|ms| *ms > 0);
        watchdog.check = read
            .text("watchdog_problem")?
            .map(Err)
            .or(read_facts(read)?.map(Ok));
        watchdog.pending_test = read.position("watchdog_test")?;
        watchdog.test = read
            .text("watchdog_test_failure")?
            .map(Err)
            .or(reset_ms.map(Ok));
    }
    Ok(Some(watchdog))
}

fn read_facts(read: &Reader<'_>) -> Result<Option<DeviceFacts>, Broken> {
    let name = read.text("watchdog_kind")?.unwrap_or_default();
    let Some(kind) = DeviceKind::ALL.into_iter().find(|kind| kind.name() == name) else {
        return Ok(None);
    };
    Ok(Some(DeviceFacts {
        driver: read.text("watchdog_driver")?.unwrap_or_default(),
        kind,
        timeout_s: read.number("watchdog_actual_s", 0)?,
        has_descriptor_store: read.flag("watchdog_descriptor_store")?,
    }))
}
