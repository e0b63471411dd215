//! Works out which profiles would have kept an owner's command running through a measured run.

use crate::bench::report::quantity;
use crate::common::clock::ms;
use quorum_arbiter::internal::disk_fit::{Fit, fastest_profile};
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::Times;
use quorum_protocol::times::internal::Profile;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Number of commands in the reservation checks before and after a pause, with one other host.
const COMMANDS_AROUND_A_PAUSE: u32 = 8;

/// How the disk's usual round trip suits a profile.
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
    /// The longest pause that the profile survives on this disk without `--freeze-for`.
    pause_allowed_ms: f64,
    /// Whether the profile would have survived the run without `--freeze-for`.
    survived: bool,
}

/// The settings that would have survived a run.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub(in crate::bench) struct Survival {
    /// The median round trip of the slowest command.
    round_trip_ms: f64,
    /// All profiles, from slow to fast.
    pub(in crate::bench) profiles: Vec<ProfileResult>,
    /// The fastest profile that would have survived without `--freeze-for`, if any.
    profile: Option<String>,
    /// The `--freeze-for` that covers the longest pause by half as much again. Null if no profile
    /// for which the disk is fast enough needs one.
    freeze_for_s: Option<u64>,
}

impl Survival {
    pub(super) fn of(round_trip: Duration, longest_pause: Duration) -> Self {
        let profiles = Profile::ALL.map(|profile| {
            let times = profile.times(Mode::Persistent);
            let allowed = pause_allowed(&times, round_trip);
            let speed = match Fit::of(&times, round_trip) {
                Fit::Good => Speed::Good,
                Fit::Marginal => Speed::Marginal,
                Fit::TooSlow => Speed::TooSlow,
            };
            ProfileResult {
                profile: profile.name().to_owned(),
                speed,
                pause_allowed_ms: ms(allowed),
                survived: speed != Speed::TooSlow && longest_pause <= allowed,
            }
        });
        let needs_freeze = fastest_profile(round_trip).is_some_and(|one| {
            longest_pause > pause_allowed(&one.times(Mode::Persistent), round_trip)
        });
        let fastest = profiles.iter().rfind(|one| one.survived);
        Self {
            round_trip_ms: ms(round_trip),
            profile: fastest.map(|one| one.profile.clone()),
            freeze_for_s: needs_freeze.then(|| (longest_pause * 3 / 2).as_secs() + 1),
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
            Some(seconds) => format!("needs --freeze-for {seconds}s for a pause above {allowed}"),
            None => format!("survives, and allows a pause of {allowed}"),
        };
        match one.speed {
            Speed::Good => text,
            Speed::Marginal => {
                format!("{text}; warning: it expects less than {round_trip} a command")
            }
            Speed::TooSlow => format!("the disk is too slow, with {round_trip} a command"),
        }
    }
}

/// Returns the longest pause after which an owner still proves its ownership in time. In the worst
/// case, the pause begins just before a reservation check.
fn pause_allowed(times: &Times, round_trip: Duration) -> Duration {
    let lost = times.defend_interval + times.lateness + round_trip * COMMANDS_AROUND_A_PAUSE;
    times.self_stop.saturating_sub(lost)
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
            let found = Survival::of(round_trip, pause);
            assert_eq!(
                (found.profile.as_deref(), found.freeze_for_s),
                (profile, freeze_for_s),
                "{round_trip_ms} ms, {pause_ms} ms"
            );
        }
    }
}
