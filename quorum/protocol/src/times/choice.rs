//! How a user chooses times, and which choice has produced a given set of them.

use super::{Demand, Profile, Times, Unsolvable};
use crate::ids::Mode;
use std::fmt;
use std::time::Duration;

/// The longest span that stored times may contain. The solver accepts no longer takeover.
const SPAN_MAX: Duration = Duration::from_secs(24 * 3600);

/// By how many milliseconds a takeover target may exceed the takeover time of its solution. The
/// solver's step of one millisecond in the defend interval makes less than a third of this.
const TARGET_SLACK_MS: u64 = 32;

/// What a user types to select times.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Choice {
    /// A named set of times.
    Profile(Profile),
    /// The times that replace a dead owner within this limit.
    Takeover(Duration),
}

impl Choice {
    /// Returns the times.
    ///
    /// # Errors
    /// If the takeover time is impossible.
    pub fn times(self, mode: Mode) -> Result<Times, Unsolvable> {
        match self {
            Self::Profile(profile) => Ok(profile.times(mode)),
            Self::Takeover(limit) => Demand::for_takeover(mode, limit).solve(),
        }
    }

    /// Finds a choice that gives `times` in `mode`. It prefers a round takeover time.
    #[must_use]
    pub fn of(times: &Times, mode: Mode) -> Option<Self> {
        let least = u64::try_from(longest_takeover(times).as_millis()).ok()?;
        let mut limits: Vec<u64> = (least..=least + TARGET_SLACK_MS).collect();
        limits.sort_by_key(|limit| [1000, 100, 10].map(|unit| limit % unit != 0));
        let limits = limits.into_iter().map(Duration::from_millis);
        let profiles = Profile::ALL.into_iter().map(Self::Profile);
        profiles
            .chain(limits.map(Self::Takeover))
            .find(|choice| choice.times(mode).as_ref() == Ok(times))
    }
}

impl fmt::Display for Choice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Profile(profile) => write!(f, "the profile {}", profile.name()),
            Self::Takeover(limit) => write!(f, "a takeover time of {} s", limit.as_secs_f64()),
        }
    }
}

/// Decodes the times in a log's label. Refuses figures that no version would choose, because
/// computing with them could overflow.
#[must_use]
pub fn from_label(bytes: &[u8]) -> Option<Times> {
    let times = Times::from_bytes(bytes)?;
    let spans = [
        times.defend_interval,
        times.lateness,
        times.round_trip,
        times.command_bound,
        times.challenge_wait,
        times.self_stop,
        times.stop_time,
        times.settle,
        times.reset_recovery,
        times.rechallenge_interval,
    ];
    let is_bounded = spans.iter().all(|span| *span <= SPAN_MAX)
        && times.removable_keys <= u32::from(u8::MAX)
        && times.drift_ppm < 1_000_000;
    is_bounded.then_some(times)
}

/// Names the times in a log's label, for a reader who uses `mode`.
#[must_use]
pub fn describe_label(bytes: &[u8], mode: Mode) -> String {
    let Some(times) = from_label(bytes) else {
        return "times that this version cannot read".to_owned();
    };
    let in_other_mode = || {
        let other = Mode::ALL.into_iter().find(|other| *other != mode)?;
        let choice = Choice::of(&times, other)?;
        Some(format!("{choice} in mode {}", other.name()))
    };
    let named = Choice::of(&times, mode).map(|choice| choice.to_string());
    named.or_else(in_other_mode).unwrap_or_else(|| {
        let interval = times.defend_interval.as_secs_f64();
        format!("custom times with a defend interval of {interval} s")
    })
}

/// Returns the time within which a dead owner is replaced, if all the nodes that the times allow
/// for are waiting.
#[must_use]
pub fn longest_takeover(times: &Times) -> Duration {
    times.takeover_at_most(times.removable_keys)
}

/// Returns the longest pause of a quick disk that a punctual owner always survives. The pause may
/// begin just before a round, when the last proof is already one defend interval old.
#[must_use]
pub const fn longest_pause(times: &Times) -> Duration {
    times.self_stop.saturating_sub(times.defend_interval)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_choice_is_recognised_by_its_times() {
        let limits = [12_000, 12_500, 130_000, 3_600_000].map(Duration::from_millis);
        let profiles = Profile::ALL.map(Choice::Profile);
        for choice in profiles.into_iter().chain(limits.map(Choice::Takeover)) {
            for mode in Mode::ALL {
                assert_eq!(Choice::of(&choice.times(mode).unwrap(), mode), Some(choice));
            }
        }
        // The solver finds no SCSI-2 times for so short a takeover.
        let short = Choice::Takeover(Duration::from_millis(900));
        let times = short.times(Mode::Persistent).unwrap();
        assert_eq!(Choice::of(&times, Mode::Persistent), Some(short));
    }

    #[test]
    fn label_is_described_whatever_it_contains() {
        let describe = |times: Times| describe_label(&times.to_bytes(), Mode::Persistent);
        let medium = Profile::Medium.times(Mode::Persistent);
        assert_eq!(describe(medium), "the profile medium");
        assert_eq!(
            describe(Profile::Fast.times(Mode::Spc2)),
            "the profile fast in mode scsi2"
        );
        let custom = Times {
            drift_ppm: 1,
            ..medium
        };
        assert!(describe(custom).starts_with("custom times"));
        let absurd = Times {
            removable_keys: u32::MAX,
            ..medium
        };
        assert_eq!(describe(absurd), "times that this version cannot read");
    }
}
