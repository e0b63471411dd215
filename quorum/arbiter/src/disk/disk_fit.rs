//! Decides whether a disk is fast enough for a set of times, and which profile suits it.
//!
//! Every command and condition that rates a disk's latency does so here, so that all agree.

use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::{Profile, Times};
use std::time::Duration;

/// How well a set of times suits a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fit {
    /// The disk responds within the round trip that the times expect.
    Good,
    /// The disk is slower than expected. It can be owned, but a takeover needs longer. Near the
    /// limit, a write that waits behind other commands can time out.
    Marginal,
    /// Commands time out, so the disk may have no owner.
    TooSlow,
}

impl Fit {
    /// Rates a disk that takes `round_trip` for a command.
    #[must_use]
    pub fn of(times: &Times, round_trip: Duration) -> Self {
        if round_trip <= times.round_trip {
            Self::Good
        } else if round_trip <= round_trip_limit(times) {
            Self::Marginal
        } else {
            Self::TooSlow
        }
    }
}

/// Returns the longest round trip that is not too slow. It is half the command timeout, because a
/// command may have to wait for another on the same path.
#[must_use]
pub fn round_trip_limit(times: &Times) -> Duration {
    times.round_trip.max(times.command_bound / 2)
}

/// Returns the fastest profile for which the disk is not too slow.
#[must_use]
pub fn fastest_profile(round_trip: Duration) -> Option<Profile> {
    let mut profiles = Profile::ALL.into_iter();
    profiles.rfind(|one| Fit::of(&one.times(Mode::Persistent), round_trip) != Fit::TooSlow)
}

/// Returns the fastest profile that is slower than `times` and allows the disk. Returns `None` if
/// there is none, or if `times` suit the disk well.
#[must_use]
pub fn better_profile(times: &Times, round_trip: Duration) -> Option<Profile> {
    let above_limit = round_trip_limit(times) + Duration::from_nanos(1);
    fastest_profile(round_trip.max(above_limit)).filter(|_| Fit::of(times, round_trip) != Fit::Good)
}

/// Compares a disk with `times`, in words that follow the disk's name.
#[must_use]
pub fn describe(times: &Times, round_trip: Duration) -> String {
    describe_time_of("a command", times, round_trip)
}

/// Like [`describe`], for the time of a reservation change, which has the limits of any command.
#[must_use]
pub fn describe_change(times: &Times, took: Duration) -> String {
    describe_time_of("a reservation change", times, took)
}

fn describe_time_of(what: &str, times: &Times, round_trip: Duration) -> String {
    let is_named = |one: &Profile| Mode::ALL.iter().any(|mode| one.times(*mode) == *times);
    let subject = match Profile::ALL.into_iter().find(is_named) {
        Some(profile) => format!("the profile {}", profile.name()),
        None => "this timing".to_owned(),
    };
    // Rounding up keeps a time that exceeds a limit from being printed as that limit.
    let took = round_trip.as_micros().div_ceil(1000);
    let (expected, limit) = (times.round_trip, round_trip_limit(times));
    let (expected, limit) = (expected.as_millis(), limit.as_millis());
    match Fit::of(times, round_trip) {
        Fit::Good | Fit::Marginal => format!(
            "takes {took} ms for {what}; {subject} expects {expected} ms and allows {limit} ms"
        ),
        Fit::TooSlow => format!("takes {took} ms for {what}, but {subject} allows {limit} ms"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULT: Times = Profile::Default.times(Mode::Persistent);
    const MEDIUM: Times = Profile::Medium.times(Mode::Persistent);

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn a_disk_is_too_slow_above_half_the_command_timeout() {
        let fits = [20, 21, 77, 78].map(|took| Fit::of(&DEFAULT, ms(took)));
        assert_eq!(
            fits,
            [Fit::Good, Fit::Marginal, Fit::Marginal, Fit::TooSlow]
        );
        assert_eq!(Fit::of(&MEDIUM, ms(200)), Fit::Marginal);
    }

    #[test]
    fn a_slower_profile_is_suggested_if_it_allows_the_disk() {
        let names = [10, 40, 60, 200, 400, 1300]
            .map(|took| better_profile(&DEFAULT, ms(took)).map_or("", Profile::name));
        assert_eq!(names, ["", "medium", "medium", "medium", "classic", ""]);
    }

    #[test]
    fn the_description_has_the_measurement_and_the_limit() {
        assert_eq!(
            describe(&DEFAULT, ms(200)),
            "takes 200 ms for a command, but the profile default allows 77 ms"
        );
        assert_eq!(
            describe(&MEDIUM, ms(200)),
            "takes 200 ms for a command; the profile medium expects 50 ms and allows 320 ms"
        );
    }
}
