//! Checks that, once faults end, a node owns the disk within the time that the solver predicted
//! (L1).
//!
//! The time starts when all faults have ended and every node contends. An owner that cannot prove
//! ownership stops itself within the self-stop age s, and the takeover then needs up to
//! [`Times::takeover_at_most`]. Both are measured by clocks that may run slow.

use quorum_protocol::Instant;
use quorum_protocol::times::Times;
use std::time::Duration;

/// Returns the maximum time from the end of faults until there is an owner.
#[must_use]
pub fn bound(times: &Times, nodes: u32) -> Duration {
    let predicted = times.self_stop + times.takeover_at_most(nodes.saturating_sub(1));
    predicted + predicted * times.drift_ppm / 1_000_000 * 2
}

/// Returns how long it took until a node became `Owner`.
///
/// # Errors
/// Fails if no node became `Owner` within `bound`.
pub fn check(
    healed_at: Instant,
    owner_at: Option<Instant>,
    bound: Duration,
) -> Result<Duration, String> {
    let Some(owner_at) = owner_at else {
        return Err(format!("nobody is Owner {bound:?} after everything healed"));
    };
    let took = owner_at.saturating_since(healed_at);
    if took > bound {
        return Err(format!(
            "Owner {took:?} after everything healed, and not within {bound:?}"
        ));
    }
    Ok(took)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_and_late_owners_are_detected() {
        let at = |millis| Instant::since_zero(Duration::from_millis(millis));
        let bound = Duration::from_millis(100);
        assert_eq!(check(at(0), Some(at(100)), bound), Ok(bound));
        assert!(check(at(0), Some(at(101)), bound).is_err());
        assert!(check(at(0), None, bound).is_err());
    }
}
