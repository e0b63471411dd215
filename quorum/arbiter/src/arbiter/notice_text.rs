//! The text of an arbiter's notices, for a program's log.

use super::{ArbiterEvent, SerialNotice, Stall};
use std::fmt;

impl fmt::Display for ArbiterEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Arbitration(event) => event.fmt(f),
            Self::Serials(notice) => notice.fmt(f),
            Self::Unprivileged { what, why } => write!(f, "running without {what}: {why}"),
            Self::Slow {
                path,
                took,
                allowed,
            } => write!(
                f,
                "path {} responded after {took:.0?}, but the times allow {allowed:.0?}",
                path.0
            ),
            Self::PathHung { path, verb } => write!(f, "{verb} hangs on path {}", path.0),
            Self::PathBack { path, .. } => write!(f, "path {} no longer hangs", path.0),
            Self::Stalled(Stall::Suspended { span } | Stall::Late { by: span }) => {
                write!(f, "this process did not run for {span:.0?}")
            }
            Self::Stalled(Stall::ClockSet { by, .. }) => {
                write!(f, "the wall clock was changed by {by:.0?}")
            }
            Self::SelfStopTimer { .. } => f.write_str("the proof of ownership has expired"),
            Self::WatchdogArmed { path, timeout, .. } => {
                write!(f, "armed {} for {timeout:?}", path.display())
            }
            Self::WatchdogFailed { path, why } => write!(f, "{}: {why}", path.display()),
            Self::WatchdogDisarmed => f.write_str("disarmed the watchdog"),
            Self::Missed(count) => write!(f, "dropped {count} notices that were not read in time"),
        }
    }
}

impl fmt::Display for SerialNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BegunAtRandom { path, first } => write!(
                f,
                "no record of earlier keys for this disk; starting at random serial {first}, \
                 saved in {}",
                path.display()
            ),
            Self::Unreadable { path, why, first } => write!(
                f,
                "cannot read the record of earlier keys in {} ({why}); starting at random \
                 serial {first}",
                path.display()
            ),
            Self::NotSaved { path, why, first } => write!(
                f,
                "cannot save the record of used keys in {} ({why}); continuing from the random \
                 key serial number {first}",
                path.display()
            ),
            Self::Behind { registered, mark } => write!(
                f,
                "this node's serial {registered} is registered, but the next recorded serial is \
                 {mark}: the record was restored from a backup, or another host has this node's \
                 number; continuing with a higher serial"
            ),
            Self::WrappedAround { first } => {
                write!(
                    f,
                    "all serials have been used; restarting at random serial {first}"
                )
            }
        }
    }
}
