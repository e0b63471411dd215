//! `qctl sim times`: prints the waiting times of arbitration, and shows why they are safe.
//!
//! `qctl sim times` belongs under `sim` rather than `arbitrate`, because it never reads or takes a
//! disk. `qctl arbitrate --takeover` computes the same timings for the same takeover time.

use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::output::{DETAIL_STYLE, ERROR_STYLE, HEADING_STYLE, HEALTHY_STYLE, Report};
use crate::common::schema::{ModeName, ProfileName};
use crate::common::table::{Column, Table, styled};
use crate::disk::times::solve;
use quorum_arbiter::disk::disk_fit;
use quorum_arbiter::disk::disk_fit::Fit;
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::{Demand, Measured, Profile, Times, check_measurements};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::Duration;

/// `qctl sim times`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl sim times
      the profile `default`
  qctl sim times --takeover 1s
      the timings for a takeover within a second
  qctl sim times --takeover 1s --round-trip 2ms --lateness 4ms --nodes 3
  qctl sim times --profile fast --measured-round-trip 7ms \\
      --measured-lateness 1ms
      check whether this disk and host are fast enough for `fast`

With --takeover, the other values are limits that the timings must allow for.
Omitted values are derived from the target, so all nodes with the same target
agree on them. Exits with status 0, or prints the reason and exits with 36 if no
such timings exist. `qctl disk check` measures a disk.")]
pub(crate) struct Args {
    /// The protocol: pr or scsi2
    #[arg(long, default_value = "pr", value_parser = crate::common::named::mode_parser())]
    mode: Mode,
    /// The times of this profile: classic, medium, default or fast
    #[arg(long, value_name = "NAME", conflicts_with = "takeover", value_parser = parse_profile)]
    profile: Option<Profile>,
    /// Target time from the owner's death until the next owner may start anything
    #[arg(long, value_name = "DURATION", value_parser = crate::common::args::parse_positive_duration)]
    takeover: Option<Duration>,
    /// Allow for this round trip
    #[arg(long, value_name = "DURATION", requires = "takeover", value_parser = crate::common::args::parse_positive_duration)]
    round_trip: Option<Duration>,
    /// Allow for timers that fire this late
    #[arg(long, value_name = "DURATION", requires = "takeover", value_parser = crate::common::args::parse_duration)]
    lateness: Option<Duration>,
    /// Allow this long for stopping what the disk cannot fence
    #[arg(long, value_name = "DURATION", requires = "takeover", value_parser = crate::common::args::parse_duration)]
    stop_time: Option<Duration>,
    /// Allow this long for the target to recover from a reset
    #[arg(long, value_name = "DURATION", requires = "takeover", value_parser = crate::common::args::parse_duration)]
    reset_recovery: Option<Duration>,
    /// Allow for this clock drift, in parts per million
    #[arg(long, value_name = "PPM", requires = "takeover")]
    drift: Option<u32>,
    /// Allow for this many nodes
    #[arg(long, value_name = "N", requires = "takeover")]
    nodes: Option<u32>,
    /// Check the times against a measured round trip
    #[arg(long, value_name = "DURATION", value_parser = crate::common::args::parse_duration)]
    measured_round_trip: Option<Duration>,
    /// Check the times against the measured lateness of this host's timers
    #[arg(long, value_name = "DURATION", value_parser = crate::common::args::parse_duration)]
    measured_lateness: Option<Duration>,
}

fn parse_profile(name: &str) -> Result<Profile, String> {
    Profile::from_name(name).ok_or_else(|| {
        let names = Profile::ALL.map(Profile::name);
        format!("the profile must be one of {}", names.join(", "))
    })
}

impl Args {
    /// Computes and prints the times.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let solved = self.solve()?;
        let page = SolvedTimes {
            mode: self.mode,
            from: match (self.takeover, self.profile) {
                (Some(_), _) => None,
                (None, profile) => Some(profile.unwrap_or(Profile::Default)),
            },
            target: self.takeover,
            times: solved,
            nodes: self.nodes.unwrap_or(5),
        };
        context.output.report(&page)?;
        let took = self.measured_round_trip.unwrap_or_default();
        let text = format!("the disk {}", disk_fit::describe(&solved, took));
        match Fit::of(&solved, took) {
            Fit::Good => {}
            Fit::Marginal => context.output.message(&format!("warning: {text}")),
            Fit::TooSlow => {
                let next = match disk_fit::better_profile(&solved, took) {
                    Some(better) => format!("use --profile {}, or a faster disk", better.name()),
                    None => "choose slower timings with --takeover, or a faster disk".to_owned(),
                };
                return Err(Failure::new(Exit::No, text, next));
            }
        }
        let measured = Measured {
            round_trip: took.min(solved.round_trip),
            lateness: self.measured_lateness.unwrap_or_default(),
        };
        check_measurements(&solved, self.mode, &measured).map_err(|why| {
            Failure::new(
                Exit::No,
                format!("a node with these measurements cannot meet these timings: {why}"),
                "choose slower timings, or a faster disk or host",
            )
        })?;
        Ok(Exit::Done)
    }

    fn solve(&self) -> Result<Times, Failure> {
        let Some(takeover) = self.takeover else {
            let profile = self.profile.unwrap_or(Profile::Default);
            return Ok(profile.times(self.mode));
        };
        let usual = Demand::for_takeover(self.mode, takeover);
        let demand = Demand {
            round_trip: self.round_trip.unwrap_or(usual.round_trip),
            lateness: self.lateness.unwrap_or(usual.lateness),
            reset_recovery: self.reset_recovery.unwrap_or(usual.reset_recovery),
            stop_time: self.stop_time.unwrap_or(usual.stop_time),
            drift_ppm: self.drift.unwrap_or(usual.drift_ppm),
            nodes: self.nodes.unwrap_or(usual.nodes),
            ..usual
        };
        solve(&demand)
    }
}

struct SolvedTimes {
    mode: Mode,
    from: Option<Profile>,
    target: Option<Duration>,
    times: Times,
    nodes: u32,
}

impl SolvedTimes {
    fn labelled_times(&self) -> [(&'static str, &'static str, Duration); 11] {
        let times = &self.times;
        [
            ("d", "defend_interval", times.defend_interval),
            ("c", "command_bound", times.command_bound),
            ("w", "challenge_wait", times.challenge_wait),
            ("s", "self_stop", times.self_stop),
            ("g", "settle", times.settle),
            ("q", "stop_time", times.stop_time),
            ("l", "round_trip", times.round_trip),
            ("j", "lateness", times.lateness),
            ("R", "reset_recovery", times.reset_recovery),
            ("", "rechallenge_interval", times.rechallenge_interval),
            ("", "takeover_at_most", self.takeover()),
        ]
    }

    fn takeover(&self) -> Duration {
        self.times
            .takeover_at_most(self.nodes.saturating_sub(1).min(15))
    }
}

fn to_micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

/// The waiting times of arbitration, and the inequalities that make them safe.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document {
    #[schemars(with = "ModeName")]
    mode: &'static str,
    #[schemars(with = "Option<ProfileName>")]
    profile: Option<&'static str>,
    #[schemars(range(min = 1))]
    target_ms: Option<u64>,
    times: Timings,
    #[schemars(length(min = 1))]
    inequalities: Vec<Inequality>,
}

/// The waiting times, and the limits that they allow for.
#[derive(Serialize, JsonSchema)]
struct Timings {
    defend_interval_us: u64,
    command_bound_us: u64,
    challenge_wait_us: u64,
    self_stop_us: u64,
    settle_us: u64,
    stop_time_us: u64,
    round_trip_us: u64,
    lateness_us: u64,
    reset_recovery_us: u64,
    rechallenge_interval_us: u64,
    takeover_at_most_us: u64,
    removable_keys: u32,
    drift_ppm: u32,
}

/// A condition that the times must satisfy.
#[derive(Serialize, JsonSchema)]
struct Inequality {
    name: &'static str,
    formula: &'static str,
    protects: &'static str,
    left_us: u64,
    right_us: u64,
    holds: bool,
    slack_us: i64,
}

impl Report for SolvedTimes {
    fn schema(&self) -> &'static str {
        "sim-times"
    }

    fn json(&self) -> Value {
        let times = &self.times;
        let inequalities = times.check(self.mode).into_iter().map(|one| Inequality {
            name: one.name,
            formula: one.formula,
            protects: one.protects,
            left_us: to_micros(one.left),
            right_us: to_micros(one.right),
            holds: one.holds(),
            slack_us: one.slack_us(),
        });
        let document = Document {
            mode: self.mode.name(),
            profile: self.from.map(Profile::name),
            target_ms: self.target.map(|target| to_micros(target) / 1000),
            times: Timings {
                defend_interval_us: to_micros(times.defend_interval),
                command_bound_us: to_micros(times.command_bound),
                challenge_wait_us: to_micros(times.challenge_wait),
                self_stop_us: to_micros(times.self_stop),
                settle_us: to_micros(times.settle),
                stop_time_us: to_micros(times.stop_time),
                round_trip_us: to_micros(times.round_trip),
                lateness_us: to_micros(times.lateness),
                reset_recovery_us: to_micros(times.reset_recovery),
                rechallenge_interval_us: to_micros(times.rechallenge_interval),
                takeover_at_most_us: to_micros(self.takeover()),
                removable_keys: times.removable_keys,
                drift_ppm: times.drift_ppm,
            },
            inequalities: inequalities.collect(),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let label =
            |letter: &str, name: &str| format!("{HEADING_STYLE}{letter:1}{HEADING_STYLE:#} {name}");
        let mut table = Table::new(&[Column::left(24).gap(1), Column::right(12).gap(1)]);
        for (letter, name, span) in self.labelled_times() {
            let millis = to_micros(span) as f64 / 1000.0;
            let name = name.replace('_', " ");
            table.row(&[&label(letter, &name), &format!("{millis:.3}"), &"ms"]);
        }
        let Times {
            removable_keys,
            drift_ppm,
            ..
        } = self.times;
        table.row(&[&label("m", "removable keys"), &removable_keys]);
        table.row(&[&label("rho", "clock drift"), &drift_ppm, &"ppm"]);
        table.write(page)?;
        writeln!(page)?;
        let mut table = Table::new(&[
            Column::left(2),
            Column::left(44).gap(1),
            Column::FIT.gap(1),
            Column::right(13),
        ]);
        for one in self.times.check(self.mode) {
            let (mark, style) = if one.holds() {
                ("ok", HEALTHY_STYLE)
            } else {
                ("NO", ERROR_STYLE)
            };
            let slack = format!("{:.3} ms", one.slack_us() as f64 / 1000.0);
            table.row(&[
                &styled(style, mark),
                &one.formula,
                &"slack",
                &slack,
                &styled(DETAIL_STYLE, one.protects),
            ]);
        }
        table.write(page)?;
        writeln!(
            page,
            "\nA node's clock must run whenever the node can act. These guarantees do not cover a \
             hypervisor that pauses both; in that case, disk fencing is the only protection."
        )
    }
}
