//! Decides how long a write may still land after the kernel has given up on it. Pure.
//!
//! The kernel cancels a command only by tearing down its controller. Over a fabric, the target may
//! not notice that until its keep-alive timer expires, and then needs time to end the commands that
//! it has (NVMe Base 2.1, Communication Loss Handling). A new connection proves nothing, because it
//! creates another controller.

use crate::wire::nvme::LossTimes;
use std::time::Duration;

/// Keep-alive timeouts until a target has noticed the loss. Two would do for a timer that ignores
/// other traffic (no TBKAS), but the controller that took a write is unknown.
const KEEP_ALIVE_PERIODS: u32 = 3;

/// The time assumed for a target on a fabric that reports no Command Quiesce Time.
const ASSUMED_QUIESCE_TIME: Duration = Duration::from_secs(5);

/// How the host is connected to a controller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Link {
    /// The kernel disables the controller before it cancels commands.
    Pcie,
    /// `keep_alive` is KATO, and zero if there is no such timer.
    Fabric { keep_alive: Duration },
}

/// Returns the wait after a write was lost on this link, or `None` if no wait is long enough.
pub(super) fn wait_after_loss(link: Link, target: LossTimes) -> Option<Duration> {
    match link {
        Link::Pcie => Some(target.quiesce.unwrap_or_default()),
        Link::Fabric { keep_alive } if keep_alive.is_zero() => None,
        Link::Fabric { keep_alive } => {
            // The target rounds the timeout up to its timer's granularity.
            let step = target.keep_alive_step.as_millis().max(1);
            let rounded = u64::try_from(keep_alive.as_millis().next_multiple_of(step)).ok()?;
            let noticed = Duration::from_millis(rounded) * KEEP_ALIVE_PERIODS;
            Some(noticed + target.quiesce.unwrap_or(ASSUMED_QUIESCE_TIME))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wait_s(keep_alive: Option<u64>, step: u64, quiesce: Option<u64>) -> Option<u64> {
        let link = keep_alive.map_or(Link::Pcie, |seconds| Link::Fabric {
            keep_alive: Duration::from_secs(seconds),
        });
        let target = LossTimes {
            keep_alive_step: Duration::from_secs(step),
            quiesce: quiesce.map(Duration::from_secs),
        };
        wait_after_loss(link, target).map(|wait| wait.as_secs())
    }

    #[test]
    fn a_fabric_waits_for_the_rounded_keep_alive_and_the_quiesce_time() {
        assert_eq!(wait_s(Some(5), 1, Some(2)), Some(17));
        assert_eq!(wait_s(Some(5), 10, Some(2)), Some(32));
        assert_eq!(wait_s(Some(5), 0, None), Some(20));
        assert_eq!(wait_s(Some(0), 1, Some(2)), None);
    }

    #[test]
    fn pcie_waits_only_for_a_reported_quiesce_time() {
        assert_eq!(wait_s(None, 0, None), Some(0));
        assert_eq!(wait_s(None, 0, Some(2)), Some(2));
    }
}
