//! The wait that is recorded with a group's assignment.

use crate::fencing_method::FencingMethod;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// What a failover waits for after the lost node's lease and its time to freeze have run out.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum FencingWait {
    /// The time for the node's last writes.
    Lease(Duration),
    /// The time within which the watchdog resets a node that could still write.
    Watchdog(Duration),
    /// The proof that the node is off, however long it takes.
    Power,
}

impl FencingWait {
    /// Returns the method that the wait belongs to.
    #[must_use]
    pub const fn method(self) -> FencingMethod {
        match self {
            Self::Lease(_) => FencingMethod::Lease,
            Self::Watchdog(_) => FencingMethod::Watchdog,
            Self::Power => FencingMethod::Power,
        }
    }

    /// Returns the length of the wait, or `None` if time alone does not end it.
    #[must_use]
    pub const fn duration(self) -> Option<Duration> {
        match self {
            Self::Lease(duration) | Self::Watchdog(duration) => Some(duration),
            Self::Power => None,
        }
    }
}

/// Formats the wait as it is stored: the method, and any duration in milliseconds.
impl fmt::Display for FencingWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.method().fmt(f)?;
        self.duration().map_or(Ok(()), |duration| {
            write!(f, " {}", duration.as_nanos().div_ceil(1_000_000))
        })
    }
}

impl FromStr for FencingWait {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (method, millis) = text.split_once(' ').unwrap_or((text, ""));
        let duration = millis.parse::<u32>().map_err(drop);
        let duration = duration.map(|millis| Duration::from_millis(millis.into()));
        match FencingMethod::named(method).ok_or(())? {
            FencingMethod::Lease => duration.map(Self::Lease),
            FencingMethod::Watchdog => duration.map(Self::Watchdog),
            FencingMethod::Power => Ok(Self::Power),
        }
    }
}
