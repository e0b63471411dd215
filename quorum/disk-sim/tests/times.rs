//! Tests of the timing solver: the scripts in `testscripts/times`, and properties that hold for any
//! timing requirements.
//!
//! ```text
//! solve takeover=D [mode=spc2] [round-trip=D] [lateness=D] [recovery=D] [stop=D]
//!       [drift=PPM] [nodes=N]
//! profile NAME [mode=spc2]     prints a profile, its inequalities and their slack
//! cluster NAME [mode=spc2]     prints the cluster timings of a profile
//! admit NAME [mode=spc2] round-trip=D lateness=D
//!                              checks whether a node with these figures may use the profile
//! ```

use goldenscript::{Argument, Command, Context};
use proptest::prelude::*;
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::{
    ClusterTimes, Demand, Inequality, Measured, Profile, Times, Unsolvable, check_measurements,
};
use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

struct Script;

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let arguments = Arguments::of(command)?;
        let mode = arguments.mode;
        let measured = Measured {
            round_trip: arguments.span("round-trip")?.unwrap_or_default(),
            lateness: arguments.span("lateness")?.unwrap_or_default(),
        };
        Ok(match command.name.as_str() {
            "solve" => match arguments.demand()?.solve() {
                Ok(times) => format_times(&times, mode),
                Err(why) => format!("refused: {why}"),
            },
            "profile" => format_times(&arguments.profile()?.times(mode), mode),
            "cluster" => format_cluster_times(&arguments.profile()?.cluster_times(mode)),
            "admit" => match check_measurements(&arguments.profile()?.times(mode), mode, &measured)
            {
                Ok(()) => "admitted".into(),
                Err(why) => format!("refused: {why}"),
            },
            other => return Err(format!("unknown command {other}").into()),
        })
    }
}

struct Arguments<'a> {
    command: &'a Command,
    mode: Mode,
}

impl<'a> Arguments<'a> {
    fn of(command: &'a Command) -> Result<Self, String> {
        let mut arguments = Self {
            command,
            mode: Mode::Persistent,
        };
        if arguments.named("mode") == Some("spc2") {
            arguments.mode = Mode::Spc2;
        }
        Ok(arguments)
    }

    fn named(&self, wanted: &str) -> Option<&'a str> {
        self.command.args.iter().find_map(|argument| {
            if let Argument::KeyValue(name, value) = argument {
                (name == wanted).then_some(value.as_str())
            } else {
                None
            }
        })
    }

    fn number(&self, name: &str) -> Result<Option<u32>, String> {
        let number = self.named(name).map(str::parse).transpose();
        number.map_err(|_| format!("{name} is no number"))
    }

    fn span(&self, name: &str) -> Result<Option<Duration>, String> {
        let Some(text) = self.named(name) else {
            return Ok(None);
        };
        let digits = text.trim_end_matches(char::is_alphabetic);
        let number: u64 = digits.parse().map_err(|_| format!("what is {text}?"))?;
        Ok(Some(match &text[digits.len()..] {
            "us" => Duration::from_micros(number),
            "ms" => Duration::from_millis(number),
            "s" => Duration::from_secs(number),
            _ => return Err(format!("what is {text}?")),
        }))
    }

    fn profile(&self) -> Result<Profile, String> {
        let word = self.command.args.iter().find_map(|argument| {
            if let Argument::Positional(word) = argument {
                Some(word.as_str())
            } else {
                None
            }
        });
        word.and_then(Profile::from_name)
            .ok_or("which profile?".into())
    }

    fn demand(&self) -> Result<Demand, String> {
        let takeover = self.span("takeover")?.ok_or("which takeover?")?;
        let usual = Demand::for_takeover(self.mode, takeover);
        Ok(Demand {
            round_trip: self.span("round-trip")?.unwrap_or(usual.round_trip),
            lateness: self.span("lateness")?.unwrap_or(usual.lateness),
            reset_recovery: self.span("recovery")?.unwrap_or(usual.reset_recovery),
            stop_time: self.span("stop")?.unwrap_or(usual.stop_time),
            drift_ppm: self.number("drift")?.unwrap_or(usual.drift_ppm),
            nodes: self.number("nodes")?.unwrap_or(usual.nodes),
            ..usual
        })
    }
}

fn format_micros(span: Duration) -> String {
    format!("{}.{:03}", span.as_millis(), span.as_micros() % 1000)
}

fn format_times(times: &Times, mode: Mode) -> String {
    let mut page = String::new();
    let named = [
        ("d defend interval", times.defend_interval),
        ("c command bound", times.command_bound),
        ("w challenge wait", times.challenge_wait),
        ("s self-stop age", times.self_stop),
        ("g settle", times.settle),
        ("q stop time", times.stop_time),
        ("l round trip", times.round_trip),
        ("j lateness", times.lateness),
        ("R reset recovery", times.reset_recovery),
        ("turn", times.rechallenge_interval),
    ];
    for (name, span) in named {
        let _ = writeln!(page, "{name:<18} {:>10} ms", format_micros(span));
    }
    let _ = writeln!(
        page,
        "{:<18} {:>6}",
        "m removable keys", times.removable_keys
    );
    append_inequalities(&mut page, &times.check(mode));
    page
}

fn format_cluster_times(times: &ClusterTimes) -> String {
    let mut page = String::new();
    let named = [
        ("h heartbeat", times.heartbeat),
        ("L lease", times.lease),
        ("suspicion", times.suspicion()),
        ("p old proof", times.suspect_proof_age()),
        ("q with a cgroup", times.freeze),
        ("q by signals", times.freeze_by_signals),
        ("n network delay", times.network_delay),
        ("discovery", times.discovery),
        ("address probe", times.address_probe),
        ("cold start", times.cold_start),
        ("frozen at most", times.frozen_at_most),
    ];
    for (name, span) in named {
        let _ = writeln!(page, "{name:<18} {:>10} ms", format_micros(span));
    }
    append_inequalities(&mut page, &times.check());
    page
}

fn append_inequalities(page: &mut String, list: &[Inequality]) {
    for inequality in list {
        let _ = writeln!(
            page,
            "{:<28} {:<42} {:>10} {} {:>10}  slack {} us",
            inequality.name,
            inequality.formula,
            format_micros(inequality.left),
            if inequality.holds() { "ok" } else { "NO" },
            format_micros(inequality.right),
            inequality.slack_us()
        );
    }
}

fn run(path: &Path) {
    goldenscript::run(&mut Script, path).expect("the script runs as written");
}

test_each_file::test_each_path! { in "./quorum/disk-sim/testscripts/times" => run }

prop_compose! {
    fn demands()(
        spc2: bool,
        takeover in 1_u64..60_000,
        round_trip in 1_u64..50_000,
        lateness in 0_u64..200_000,
        recovery in 0_u64..500,
        stop in 0_u64..5_000,
        drift_ppm in 0_u32..100_000,
        nodes in 1_u32..40,
    ) -> Demand {
        Demand {
            mode: if spc2 { Mode::Spc2 } else { Mode::Persistent },
            takeover: Duration::from_millis(takeover),
            round_trip: Duration::from_micros(round_trip),
            lateness: Duration::from_micros(lateness),
            reset_recovery: Duration::from_millis(recovery),
            stop_time: Duration::from_millis(stop),
            drift_ppm,
            nodes,
        }
    }
}

/// Returns two variants of `demand`: one with the offending value at its limit, and one a
/// microsecond above the limit.
fn demands_at_limit(demand: Demand, why: &Unsolvable) -> Option<[Demand; 2]> {
    let us = Duration::from_micros(1);
    let (at_most, with): (Duration, &dyn Fn(Duration) -> Demand) = match why {
        Unsolvable::DiskTooSlow { at_most, .. } => (*at_most, &|round_trip| Demand {
            round_trip,
            ..demand
        }),
        Unsolvable::HostTooLate { at_most, .. } => {
            (*at_most, &|lateness| Demand { lateness, ..demand })
        }
        Unsolvable::StopTooSlow { at_most, .. } => (*at_most, &|stop_time| Demand {
            stop_time,
            ..demand
        }),
        Unsolvable::Contradiction(_) | Unsolvable::TooFast { .. } | Unsolvable::Broken(_) => {
            return None;
        }
    };
    Some([with(at_most), with(at_most + us)])
}

proptest! {
    #[test]
    fn solutions_are_sound_and_reported_limits_are_exact(demand in demands()) {
        match demand.solve() {
            Ok(times) => {
                prop_assert!(times.is_sound(demand.mode), "{times:?}");
                let order = (demand.nodes - 1).min(15);
                prop_assert!(times.takeover_at_most(order) <= demand.takeover);
                let measured = Measured { round_trip: demand.round_trip, lateness: demand.lateness };
                prop_assert_eq!(check_measurements(&times, demand.mode, &measured), Ok(()));
            }
            Err(why) => {
                prop_assert!(!matches!(why, Unsolvable::Broken(_)), "{why}");
                if let Some([enough, too_much]) = demands_at_limit(demand, &why) {
                    prop_assert!(enough.solve().is_ok(), "{why}, but {:?}", enough.solve());
                    prop_assert!(too_much.solve().is_err(), "{why}");
                }
            }
        }
    }

    #[test]
    fn node_is_admitted_exactly_when_its_timings_are_sound(
        round_trip in 0_u64..400_000, lateness in 0_u64..400_000, spc2: bool, which in 0_usize..4
    ) {
        let mode = if spc2 { Mode::Spc2 } else { Mode::Persistent };
        let times = Profile::ALL[which].times(mode);
        let measured = Measured {
            round_trip: Duration::from_micros(round_trip),
            lateness: Duration::from_micros(lateness),
        };
        let sound = times.with_measurements(&measured).is_sound(mode) && measured.round_trip <= times.command_bound;
        prop_assert_eq!(check_measurements(&times, mode, &measured).is_ok(), sound);
    }
}

/// What version 0.1.4 derives from a mode and a takeover time in milliseconds: the durations of
/// `Times::to_bytes`, in microseconds.
const RELEASED_SOLUTIONS: &str = "\
pr 500: 68000 9000 4000 38000 174000 171000 56000 57000 20000 10000
pr 2000: 278000 34000 16000 161220 702000 693000 223000 225000 80000 40000
pr 2500: 349000 42000 20000 203510 879000 869000 278000 281000 100000 50000
pr 10000: 1646000 167000 50000 1212540 3838000 3798000 1112000 1123000 300000 125000
pr 60000: 13408000 200000 50000 12823920 27883000 27595000 3000000 3031000 300000 125000
pr 130000: 30553000 200000 50000 29797470 62883000 62235000 3000000 3031000 300000 125000
scsi2 10000: 950000 167000 50000 523500 2645000 2392000 1112000 3506000 300000 125000
scsi2 60000: 8869000 200000 50000 8330310 18681000 18425000 3000000 21433000 300000 125000
scsi2 130000: 20415000 200000 50000 19760850 42014000 41752000 3000000 44770000 300000 125000
";

/// Keys and logs contain the derived times, so another result would make a cluster foreign to itself.
#[test]
fn takeover_derives_the_released_times() {
    for line in RELEASED_SOLUTIONS.lines() {
        let (demand, spans) = line.split_once(": ").unwrap();
        let (mode, takeover) = demand.split_once(' ').unwrap();
        let takeover = Duration::from_millis(takeover.parse().unwrap());
        let demand = Demand::for_takeover(Mode::from_name(mode).unwrap(), takeover);
        let spans = spans
            .split(' ')
            .map(|it| it.parse::<u128>().unwrap() * 1000);
        let keys_and_drift = [4, 200].into_iter().flat_map(u32::to_be_bytes);
        let bytes: Vec<u8> = spans
            .flat_map(u128::to_be_bytes)
            .chain(keys_and_drift)
            .collect();
        assert_eq!(demand.solve().unwrap().to_bytes(), bytes, "{line}");
    }
}
