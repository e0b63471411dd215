//! The timings of arbitration: derived from a takeover time, or recorded in a log's superblock.

use crate::common::args::parse_positive_duration;
use crate::common::clock::ms;
use crate::common::exit::{Exit, Failure};
use crate::common::schema::{ModeName, ProfileName};
use qlog::Cluster;
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::{Choice, Demand, Profile, Times};
use schemars::JsonSchema;
use serde::Serialize;

/// The cluster name of a contender or a log that was given none.
pub(crate) const DEFAULT_CLUSTER_NAME: &str = "qctl";

/// Parses the name of a profile, or a takeover time.
pub(crate) fn parse_choice(text: &str) -> Result<Choice, String> {
    match Profile::from_name(text) {
        Some(profile) => Ok(Choice::Profile(profile)),
        None => parse_positive_duration(text)
            .map(Choice::Takeover)
            .map_err(|_| "expected a profile such as medium, or a duration such as 30s".to_owned()),
    }
}

/// Finds the profile and mode that produce `times`.
fn profile_of(times: &Times) -> Option<(Profile, Mode)> {
    let all = Profile::ALL
        .into_iter()
        .flat_map(|profile| Mode::ALL.map(|mode| (profile, mode)));
    all.into_iter()
        .find(|(profile, mode)| profile.times(*mode) == *times)
}

/// The timings that a log records.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Timings {
    #[schemars(with = "Option<ProfileName>")]
    profile: Option<&'static str>,
    #[schemars(with = "Option<ModeName>")]
    mode: Option<&'static str>,
    #[schemars(range(min = 0))]
    defend_interval_ms: f64,
    #[schemars(range(min = 0))]
    challenge_wait_ms: f64,
    #[schemars(range(min = 0))]
    self_stop_ms: f64,
    #[schemars(range(min = 0))]
    settle_ms: f64,
    #[schemars(range(min = 0))]
    stop_time_ms: f64,
}

impl Timings {
    /// Reads the cluster's timings. Returns `None` if the log has no timings or another version of
    /// qctl wrote them.
    pub(crate) fn of(cluster: &Cluster) -> Option<Self> {
        let times = Times::from_bytes(&cluster.times)?;
        let profile = profile_of(&times);
        Some(Self {
            profile: profile.map(|(profile, _)| profile.name()),
            mode: profile.map(|(_, mode)| mode.name()),
            defend_interval_ms: ms(times.defend_interval),
            challenge_wait_ms: ms(times.challenge_wait),
            self_stop_ms: ms(times.self_stop),
            settle_ms: ms(times.settle),
            stop_time_ms: ms(times.stop_time),
        })
    }
}

/// Returns whether `name` has the form of `log_name_with_id`.
pub(crate) fn has_cluster_id(name: &str) -> bool {
    name.rsplit_once(' ')
        .is_some_and(|(_, id)| id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Describes the timings, or returns `None` if the log has none.
pub(crate) fn describe(cluster: &Cluster) -> Option<String> {
    if cluster.times.is_empty() {
        return None;
    }
    let Some(times) = Times::from_bytes(&cluster.times) else {
        return Some("written by another version of qctl".to_owned());
    };
    let name = profile_of(&times).map_or_else(
        || "derived from a takeover time".to_owned(),
        |(profile, mode)| format!("profile {} in mode {}", profile.name(), mode.name()),
    );
    // A cluster's log keeps its first times, even after a change of the profile.
    let (before, after) = if has_cluster_id(&cluster.name) {
        ("created with ", "; qctl status shows the profile in force")
    } else {
        ("", "")
    };
    Some(format!(
        "{before}{name}: reservation check every {} ms, challenge wait {} ms, self-stop after {} ms, settle time {} ms{after}",
        ms(times.defend_interval),
        ms(times.challenge_wait),
        ms(times.self_stop),
        ms(times.settle)
    ))
}

/// Returns the times that satisfy `demand`, or a failure that explains why there are none.
pub(crate) fn solve(demand: &Demand) -> Result<Times, Failure> {
    demand.solve().map_err(|why| {
        Failure::new(
            Exit::No,
            format!(
                "a takeover within {} ms is not possible: {why}",
                demand.takeover.as_millis()
            ),
            "allow more time, or use a faster disk, a less loaded host or a shorter stop time",
        )
    })
}
