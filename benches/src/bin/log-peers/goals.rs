//! Performance goals and their evaluation.

use serde::Serialize;

use crate::{
    engines::OUR_ENGINE_NAME,
    report::{Measurement, Unit},
    rows::{BASELINES, RAW_LABEL, RENDEZVOUS_LABEL},
};

/// The contender that our engine is compared with.
#[derive(Clone, Copy)]
pub(crate) enum Reference {
    Raw,
    /// The raw write by threads that wait for each other.
    Rendezvous,
    BestPeer,
    Peer(&'static str),
}

#[derive(Clone, Copy)]
pub(crate) enum Goal {
    /// Our engine takes at most this multiple of the reference's time.
    TimeAtMost(f64, Reference),
    /// Our engine reaches at least this multiple of the reference's speed.
    SpeedAtLeast(f64, Reference),
    /// Our engine's median is at most this value, in the benchmark's unit.
    AtMost(f64),
}

/// A goal and its measured result.
#[derive(Debug, Serialize)]
pub(crate) struct Verdict {
    pub(crate) goal: String,
    /// The measured value to compare with the goal, or `None` if a required engine was not
    /// measured.
    pub(crate) measured: Option<f64>,
    /// The engine that ours was compared with.
    pub(crate) against: Option<String>,
    pub(crate) met: Option<bool>,
}

impl Goal {
    pub(crate) fn evaluate(self, unit: Unit, measurements: &[Measurement]) -> Verdict {
        let ours = find(measurements, OUR_ENGINE_NAME);
        let other = match self {
            Self::TimeAtMost(_, other) | Self::SpeedAtLeast(_, other) => {
                other.find(unit, measurements)
            }
            Self::AtMost(_) => None,
        };
        let pair = ours.zip(other);
        let measured = match self {
            Self::TimeAtMost(..) => pair.map(|(ours, other)| 1.0 / unit.speedup(ours, other)),
            Self::SpeedAtLeast(..) => pair.map(|(ours, other)| unit.speedup(ours, other)),
            Self::AtMost(_) => ours.map(|ours| ours.median),
        };
        let met = measured.map(|measured| match self {
            Self::TimeAtMost(bound, _) | Self::AtMost(bound) => measured <= bound,
            Self::SpeedAtLeast(bound, _) => measured >= bound,
        });
        Verdict {
            goal: self.text(unit),
            measured,
            against: other.map(|other| other.engine.clone()),
            met,
        }
    }

    fn text(self, unit: Unit) -> String {
        match self {
            Self::TimeAtMost(bound, other) => {
                format!("at most {bound:.2} x the time of {}", other.text())
            }
            Self::SpeedAtLeast(bound, other) => {
                format!("at least {bound:.2} x as fast as {}", other.text())
            }
            Self::AtMost(bound) => format!("at most {bound} {}", unit.name()),
        }
    }
}

impl Reference {
    fn find(self, unit: Unit, measurements: &[Measurement]) -> Option<&Measurement> {
        match self {
            Self::Raw => find(measurements, RAW_LABEL),
            Self::Rendezvous => find(measurements, RENDEZVOUS_LABEL),
            Self::Peer(name) => find(measurements, name),
            Self::BestPeer => measurements
                .iter()
                .filter(|m| m.engine != OUR_ENGINE_NAME && !BASELINES.contains(&m.engine.as_str()))
                .reduce(|best, m| if unit.speedup(m, best) > 1.0 { m } else { best }),
        }
    }

    fn text(self) -> &'static str {
        match self {
            Self::Raw => "the raw write",
            Self::Rendezvous => "the raw write by waiting threads",
            Self::BestPeer => "the best peer",
            Self::Peer(name) => name,
        }
    }
}

fn find<'a>(measurements: &'a [Measurement], name: &str) -> Option<&'a Measurement> {
    measurements
        .iter()
        .find(|measurement| measurement.engine == name)
}
