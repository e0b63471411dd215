//! Messages between a keeper and the program that started it. Each is one line of plain text.

use quorum_host::shutdown::MountKey;
use std::time::Duration;

/// The error number in [`Report::NotStarted`] if the deadline expired before the keeper was ready.
pub const DEADLINE_EXPIRED_ERRNO: i32 = libc::ECANCELED;

/// A message to the keeper. The end of the stream means that its parent is dead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum KeeperOrder {
    /// The command may run until this point on CLOCK_BOOTTIME.
    Until(Duration),
    /// Replace the deadline, even with an earlier one, and confirm that.
    Arm(Duration),
    /// Act now as if the deadline had expired.
    Fence,
    /// Resume a frozen command, with this deadline.
    Thaw(Duration),
    /// Stop the command cleanly: SIGTERM, and SIGKILL after this grace period.
    Stop(Duration),
    /// Kill the command with SIGKILL.
    Kill,
    /// Shut this mount's file system down if the parent dies.
    Mount(MountKey),
}

/// A message from the keeper. If the stream ends without [`Report::Ended`], the keeper is dead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Report {
    /// The command has started.
    Started {
        /// The command's PID.
        pid: i32,
    },
    /// The command could not be started.
    NotStarted {
        /// The system's error number.
        errno: i32,
    },
    /// The keeper enforces the deadline that it was [armed](super::SupervisedCommand::arm) with.
    Armed {
        /// That deadline, on CLOCK_BOOTTIME.
        until: Duration,
    },
    /// TERM was sent.
    Terminating {
        /// Whether the deadline expired. If `false`, the parent requested the stop.
        unproved: bool,
    },
    /// No process of the command can run user code until it is thawed or killed.
    Frozen,
    /// The command has resumed.
    Thawed,
    /// KILL was sent to the command or to its leftover processes.
    Killing {
        /// The number of processes that were signalled.
        processes: u32,
    },
    /// The command and all its descendants have exited.
    Ended {
        /// The command's status; 128 + n after signal n.
        status: u8,
    },
}

impl KeeperOrder {
    pub(super) fn line(self) -> String {
        match self {
            Self::Until(at) => format!("until {}\n", nanoseconds(at)),
            Self::Arm(at) => format!("arm {}\n", nanoseconds(at)),
            Self::Fence => String::from("fence\n"),
            Self::Thaw(until) => format!("thaw {}\n", nanoseconds(until)),
            Self::Stop(grace) => format!("stop {}\n", nanoseconds(grace)),
            Self::Kill => String::from("kill\n"),
            Self::Mount(key) => format!("mount {key}\n"),
        }
    }

    pub(super) fn parse(line: &str) -> Option<Self> {
        match line.trim_end().split_once(' ') {
            Some(("until", at)) => Some(Self::Until(Duration::from_nanos(at.parse().ok()?))),
            Some(("arm", at)) => Some(Self::Arm(Duration::from_nanos(at.parse().ok()?))),
            Some(("thaw", until)) => Some(Self::Thaw(Duration::from_nanos(until.parse().ok()?))),
            Some(("stop", grace)) => Some(Self::Stop(Duration::from_nanos(grace.parse().ok()?))),
            Some(("mount", key)) => MountKey::parse(key).map(Self::Mount),
            Some(_) => None,
            None => match line.trim_end() {
                "fence" => Some(Self::Fence),
                "kill" => Some(Self::Kill),
                _ => None,
            },
        }
    }
}

impl Report {
    pub(super) fn line(self) -> String {
        match self {
            Self::Started { pid } => format!("started {pid}\n"),
            Self::NotStarted { errno } => format!("not-started {errno}\n"),
            Self::Armed { until } => format!("armed {}\n", nanoseconds(until)),
            Self::Terminating { unproved } => format!("terminating {unproved}\n"),
            Self::Frozen => String::from("frozen\n"),
            Self::Thawed => String::from("thawed\n"),
            Self::Killing { processes } => format!("killing {processes}\n"),
            Self::Ended { status } => format!("ended {status}\n"),
        }
    }

    pub(super) fn parse(line: &str) -> Option<Self> {
        let line = line.trim_end();
        let (word, value) = line.split_once(' ').unwrap_or((line, ""));
        Some(match word {
            "started" => Self::Started {
                pid: value.parse().ok()?,
            },
            "not-started" => Self::NotStarted {
                errno: value.parse().ok()?,
            },
            "armed" => Self::Armed {
                until: Duration::from_nanos(value.parse().ok()?),
            },
            "terminating" => Self::Terminating {
                unproved: value.parse().ok()?,
            },
            "frozen" => Self::Frozen,
            "thawed" => Self::Thawed,
            "killing" => Self::Killing {
                processes: value.parse().ok()?,
            },
            "ended" => Self::Ended {
                status: value.parse().ok()?,
            },
            _ => return None,
        })
    }
}

/// Converts to nanoseconds. A `u64` holds about 500 years, enough for CLOCK_BOOTTIME and any grace
/// period.
pub(super) fn nanoseconds(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::{KeeperOrder, Report};
    use std::time::Duration;

    #[test]
    fn messages_round_trip() {
        let span = Duration::from_nanos(1_234_567_890);
        for order in [
            KeeperOrder::Until(span),
            KeeperOrder::Arm(span),
            KeeperOrder::Fence,
            KeeperOrder::Thaw(span),
            KeeperOrder::Stop(span),
            KeeperOrder::Kill,
        ] {
            assert_eq!(KeeperOrder::parse(&order.line()), Some(order));
        }
        for report in [
            Report::Started { pid: 7 },
            Report::NotStarted { errno: 2 },
            Report::Terminating { unproved: true },
            Report::Armed { until: span },
            Report::Frozen,
            Report::Thawed,
            Report::Killing { processes: 3 },
            Report::Ended { status: 143 },
        ] {
            assert_eq!(Report::parse(&report.line()), Some(report));
        }
        for wrong in ["", "until", "until x", "stop -1", "ended 256", "halt"] {
            assert_eq!(KeeperOrder::parse(wrong), None);
            assert_eq!(Report::parse(wrong), None);
        }
    }
}
