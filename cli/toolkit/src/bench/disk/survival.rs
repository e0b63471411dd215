//! Works out which profiles would have kept an owner's command running through a measured run.

use super::worst::CHECK_COMMANDS;
use crate::bench::report::quantity;
use crate::common::clock::ms;
use quorum_arbiter::disk::disk_fit::{Fit, round_trip_limit};
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::Profile;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How the disk's round trip suits a profile.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum Speed {
    Good,
    Marginal,
    TooSlow,
}

/// How one profile would have fared.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub(in crate::bench) struct ProfileResult {
    pub(in crate::bench) profile: String,
    speed: Speed,
    /// The round trip that the profile expects.
    round_trip_expected_ms: f64,
    /// The round trip above which the disk is too slow for the profile.
    round_trip_allowed_ms: f64,
    /// The time that the profile allows for the commands of one reservation check.
    check_allowed_ms: f64,
    /// The longest pause that the profile survives on this disk without `--freeze-for`.
    pause_allowed_ms: f64,
    /// Whether the profile would have survived the run without `--freeze-for`.
    survived: bool,
}

/// The settings that would have survived a run.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub(in crate::bench) struct Survival {
    /// The time of a command while the disk was at its slowest, without the pauses.
    round_trip_ms: f64,
    /// The longest pause or command.
    longest_wait_ms: f64,
    /// The longest time for as many consecutive commands as a reservation check needs.
    longest_check_ms: f64,
    /// All profiles, from slow to fast.
    pub(in crate::bench) profiles: Vec<ProfileResult>,
    /// The fastest profile that would have survived without `--freeze-for`, if any.
    profile: Option<String>,
    /// The `--freeze-for` that covers the longest check by half as much again. Null if no profile
    /// for which the disk is fast enough needs one.
    freeze_for_s: Option<u64>,
}

impl Survival {
    /// Judges each profile by the slowest reservation check that an owner could have met.
    pub(super) fn of(
        round_trip: Duration,
        longest_wait: Duration,
        longest_check: Duration,
    ) -> Self {
        let other_commands = round_trip * (CHECK_COMMANDS - 1);
        let needed = longest_check.max(longest_wait + other_commands);
        let profiles = Profile::ALL.map(|profile| {
            let times = profile.times(Mode::Persistent);
            // In the worst case, the delay begins just before a check that is already late.
            let allowed = times
                .self_stop
                .saturating_sub(times.defend_interval + times.lateness);
            let speed = match Fit::of(&times, round_trip) {
                Fit::Good => Speed::Good,
                Fit::Marginal => Speed::Marginal,
                Fit::TooSlow => Speed::TooSlow,
            };
            ProfileResult {
                profile: profile.name().to_owned(),
                speed,
                round_trip_expected_ms: ms(times.round_trip),
                round_trip_allowed_ms: ms(round_trip_limit(&times)),
                check_allowed_ms: ms(allowed),
                pause_allowed_ms: ms(allowed.saturating_sub(other_commands)),
                survived: speed != Speed::TooSlow && needed <= allowed,
            }
        });
        let needs_freeze = profiles
            .iter()
            .any(|one| one.speed != Speed::TooSlow && !one.survived);
        let fastest = profiles.iter().rfind(|one| one.survived);
        Self {
            round_trip_ms: ms(round_trip),
            longest_wait_ms: ms(longest_wait),
            longest_check_ms: ms(longest_check),
            profile: fastest.map(|one| one.profile.clone()),
            freeze_for_s: needs_freeze.then(|| (needed * 3 / 2).as_secs() + 1),
            profiles: profiles.into(),
        }
    }

    /// Returns the conclusion in one sentence.
    pub(in crate::bench) fn describe(&self) -> String {
        match (&self.profile, self.freeze_for_s) {
            (Some(profile), None) => format!("--profile {profile} would have survived this run"),
            (Some(profile), Some(seconds)) => format!(
                "--profile {profile} would have survived this run; a faster profile needs \
                 --freeze-for {seconds}s"
            ),
            (None, Some(seconds)) => {
                format!("no profile would have survived this run without --freeze-for {seconds}s")
            }
            (None, None) => "the disk is too slow for every profile".to_owned(),
        }
    }

    /// Describes how one profile would have fared.
    pub(in crate::bench) fn describe_profile(&self, one: &ProfileResult) -> String {
        let round_trip = quantity(self.round_trip_ms, "ms");
        let allowed = quantity(one.pause_allowed_ms, "ms");
        let text = match self.freeze_for_s.filter(|_| !one.survived) {
            Some(seconds) if self.longest_wait_ms > one.pause_allowed_ms => {
                format!("needs --freeze-for {seconds}s for a pause above {allowed}")
            }
            Some(seconds) => format!(
                "needs --freeze-for {seconds}s, because {CHECK_COMMANDS} commands in a row took {} \
                 and it allows {}",
                quantity(self.longest_check_ms, "ms"),
                quantity(one.check_allowed_ms, "ms")
            ),
            None => format!("survives, and allows a pause of {allowed}"),
        };
        match one.speed {
            Speed::Good => text,
            Speed::Marginal => format!(
                "{text}; warning: it expects {} ms a command, not {round_trip}",
                one.round_trip_expected_ms
            ),
            Speed::TooSlow => format!(
                "the disk is too slow: it allows {} ms a command, not {round_trip}",
                one.round_trip_allowed_ms.floor()
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Survival};

    #[test]
    fn the_fastest_surviving_profile_and_a_freeze_limit_are_named() {
        for (round_trip_ms, pause_ms, profile, freeze_for_s) in [
            (1, 0, Some("fast"), None),
            (1, 400, Some("default"), Some(1)),
            (20, 400, Some("medium"), Some(1)),
            (1, 3000, Some("classic"), Some(5)),
            (1, 15_000, None, Some(23)),
            (200, 0, Some("medium"), None),
            (2000, 15_000, None, None),
        ] {
            let [round_trip, pause] = [round_trip_ms, pause_ms].map(Duration::from_millis);
            let found = Survival::of(round_trip, pause, pause);
            assert_eq!(
                (found.profile.as_deref(), found.freeze_for_s),
                (profile, freeze_for_s),
                "{round_trip_ms} ms, {pause_ms} ms"
            );
        }
    }
}
