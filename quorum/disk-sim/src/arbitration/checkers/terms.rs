//! Checks that a node's events about its term of ownership match what really happened. A term
//! begins when the node holds the disk and a barrier has aborted old writes. It ends when the owner
//! sees that it has lost the disk, or when the service stops signalling that it is healthy.
//!
//! Each function compares the actual state of the simulation with a node's latest event or action.

use quorum_protocol::Instant;
use quorum_protocol::arbitration::BarrierKind;
use std::time::Duration;

/// The steps between taking the disk and the start of the term.
#[derive(Clone, Copy, Default, Debug)]
pub struct Win {
    /// The last reported barrier, and its local time.
    pub barrier: Option<(BarrierKind, Instant)>,
    /// Whether a registration was removed after the barrier. Under SCSI-2, whether a reset or a
    /// command with unknown outcome followed the barrier.
    pub swept: bool,
    /// The send time of the last RESERVE that returned GOOD (SCSI-2).
    pub reserved_at: Option<Instant>,
    /// When `Held` was reported.
    pub held_at: Option<Instant>,
}

/// Checks a `Held` event in persistent mode.
///
/// # Errors
/// Fails unless one of the node's nexuses holds the disk under this term's key, with persistence
/// enabled.
pub(crate) fn check_held_event(holds: bool, persists: bool) -> Result<(), String> {
    if !holds {
        return Err("was told Held, and does not hold the disk".into());
    }
    if !persists {
        return Err("was told Held, and the next power loss would open the disk".into());
    }
    Ok(())
}

/// Checks that a valid barrier preceded a `Held` event at local time `now`.
///
/// # Errors
/// Fails if registrations were removed after the barrier, or if there was no barrier and the settle
/// time has not elapsed.
pub fn barrier(win: &Win, now: Instant, settle: Duration) -> Result<(), String> {
    match win.barrier {
        Some((BarrierKind::SettleOnly, at)) if now.saturating_since(at) < settle => {
            Err("was told Held without a barrier, and before the settle time was over".into())
        }
        Some((BarrierKind::LunReset, _)) if win.swept => {
            Err("removed a registration behind the barrier, and was told Held".into())
        }
        Some((BarrierKind::ClearTaskSet, _)) if win.swept => {
            Err("met a reset behind the barrier, or may have, and was told Held".into())
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks a command that a node sends while it finishes taking the disk under SCSI-2.
///
/// # Errors
/// Fails if the winning RESERVE has reached the self-stop age.
pub(crate) fn check_win_command(
    win: &Win,
    now: Instant,
    self_stop: Duration,
) -> Result<(), String> {
    match win.reserved_at {
        Some(at) if now.saturating_since(at) >= self_stop => {
            Err("goes on with a win that is older than the self-stop age".into())
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks an `Owner` event under SCSI-2.
///
/// # Errors
/// Fails if the last proof was sent before the settle time had elapsed.
pub(crate) fn check_owner_event(
    win: &Win,
    proof_sent_at: Instant,
    settle: Duration,
) -> Result<(), String> {
    match win.held_at {
        Some(at) if proof_sent_at.saturating_since(at) < settle => {
            Err("was told Owner without a round behind the settle time".into())
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks that an active owner was fed recently. A round may start just before the self-stop age is
/// reached, and then extend the proof of ownership by that age again. `longest` must allow for
/// this.
///
/// # Errors
/// Fails if the owner has not been fed for more than `longest`.
pub(crate) fn check_recently_fed(
    now: Instant,
    fed_at: Instant,
    longest: Duration,
) -> Result<(), String> {
    let silent = now.saturating_since(fed_at);
    if silent > longest {
        return Err(format!("goes on, and has not been fed for {silent:?}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> Instant {
        Instant::since_zero(Duration::from_millis(millis))
    }

    #[test]
    fn held_requires_the_reservation_and_a_barrier() {
        assert!(check_held_event(true, true).is_ok());
        assert!(check_held_event(false, true).is_err());
        assert!(check_held_event(true, false).is_err());
        let settle = Duration::from_millis(100);
        let mut win = Win {
            barrier: Some((BarrierKind::SettleOnly, at(0))),
            ..Win::default()
        };
        assert!(barrier(&win, at(99), settle).is_err());
        assert!(barrier(&win, at(100), settle).is_ok());
        win.barrier = Some((BarrierKind::LunReset, at(0)));
        assert!(barrier(&win, at(1), settle).is_ok());
        win.swept = true;
        assert!(barrier(&win, at(1), settle).is_err());
    }

    #[test]
    fn win_age_settle_time_and_feed_limits_are_enforced() {
        let span = Duration::from_millis(100);
        let win = Win {
            reserved_at: Some(at(0)),
            held_at: Some(at(10)),
            ..Win::default()
        };
        assert!(check_win_command(&win, at(99), span).is_ok());
        assert!(check_win_command(&win, at(100), span).is_err());
        assert!(check_owner_event(&win, at(109), span).is_err());
        assert!(check_owner_event(&win, at(110), span).is_ok());
        assert!(check_recently_fed(at(100), at(0), span).is_ok());
        assert!(check_recently_fed(at(101), at(0), span).is_err());
    }
}
