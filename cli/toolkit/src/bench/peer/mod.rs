//! Comparisons with other systems, which the benchmark runs on this host. A figure has a ratio only
//! if it is for the same job as ours.
//!
//! sanlock arbitrates a shared disk without reservations, using leases on the disk itself. By
//! design, its takeover includes a 60 s watchdog timeout, regardless of io_timeout. fence_scsi is a
//! Pacemaker fence agent. Once Corosync has declared a node dead, fence_scsi makes the disk refuse
//! that node.

mod fence_scsi;
mod sanlock;

use super::series::format_value;
use super::test_disk::{TestDisk, interrupted_error};
use crate::common::exit::Failure;
use crate::common::{Context, clock};
use crate::contest::{Contest, ContestMessage};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A system to compare with.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(super) enum Peer {
    /// Purely time-based leases on the disk
    Sanlock,
    /// The fence agent of Pacemaker that preempts by persistent reservations
    FenceScsi,
}

/// A measurement of another system.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Figure {
    /// The system, and how it was set up.
    pub(super) system: String,
    /// The measured interval:
    ///
    /// * `takeover`: from the owner's death until the next owner.
    /// * `hand-over`: from the request to the owner until the next owner.
    /// * `fencing`: from detecting the death until the disk refuses the dead node.
    #[schemars(extend("enum" = [TAKEOVER_LABEL, HAND_OVER_LABEL, FENCING_LABEL]))]
    pub(super) what: String,
    /// The measured time, in seconds.
    #[schemars(range(min = 0))]
    pub(super) seconds: f64,
    /// Number of samples.
    #[schemars(range(min = 1))]
    pub(super) n: u32,
    /// Where the figure comes from: `here`, for this host and this run.
    #[schemars(extend("enum" = ["here"]))]
    pub(super) measured: String,
    /// Always null.
    pub(super) date: Option<String>,
    /// The other system's time divided by our median time.
    pub(super) ratio: Option<f64>,
    /// Caveats about the measurement.
    pub(super) note: String,
}

/// The values of `Figure::what`.
const TAKEOVER_LABEL: &str = "takeover";
const HAND_OVER_LABEL: &str = "hand-over";
const FENCING_LABEL: &str = "fencing";

impl Figure {
    fn new(what: &str, system: &str, (seconds, n): (f64, u32), note: &str) -> Self {
        Self {
            system: system.to_owned(),
            what: what.to_owned(),
            seconds,
            n,
            measured: "here".to_owned(),
            date: None,
            ratio: None,
            note: note.to_owned(),
        }
    }

    /// Describes the measurement in one line.
    pub(super) fn describe(&self) -> String {
        let ratio = self.ratio.map(|ratio| {
            format!(
                ", {} times ours",
                format_value((ratio * 10.0).round() / 10.0)
            )
        });
        let took = match self.what.as_str() {
            HAND_OVER_LABEL => format!("{} ms for a hand-over", format_value(self.seconds * 1e3)),
            FENCING_LABEL => format!(
                "{} s to fence a node that is known to be dead",
                format_value(self.seconds)
            ),
            _ => format!("{} s to replace a killed owner", format_value(self.seconds)),
        };
        format!(
            "{}: {took} (measured here, in this run, n = {}){}; {}",
            self.system,
            self.n,
            ratio.unwrap_or_default(),
            self.note
        )
    }
}

/// A measurement, or why the other system could not be run.
type Measured = Result<Figure, String>;

/// Returns the measurements of `peers`. `takeover_s` is our median time to replace a killed owner.
pub(super) fn figures(
    peers: &[Peer],
    takeover_s: Option<f64>,
    contest: &Contest,
    site: &TestDisk,
    no_abort: bool,
    context: &mut Context,
) -> Result<Vec<Figure>, Failure> {
    measure_each(peers, context, |peer, context| match peer {
        Peer::Sanlock => {
            let wait = "measuring one takeover of sanlock takes more than a minute";
            context.output.message(wait);
            let seconds = sanlock::measure_takeover(&mut |span| sleep(contest, span))?;
            let system = "sanlock, io_timeout 1 (its tightest)";
            let note = "includes a 60 s watchdog timeout, by design";
            Ok(seconds.map(|seconds| Figure {
                // Timeouts decide both takeovers, so the storage does not matter.
                ratio: takeover_s.map(|ours| seconds / ours),
                ..Figure::new(TAKEOVER_LABEL, system, (seconds, 1), note)
            }))
        }
        Peer::FenceScsi => {
            let seconds = fence_scsi::measure_fencing(site, no_abort);
            let system = "fence_scsi, `off` by the other node";
            let note = "one run of the agent, including the start of its programs; it detects no \
                        failure, so this is not a takeover";
            Ok(seconds.map(|it| Figure::new(FENCING_LABEL, system, (it, fence_scsi::RUNS), note)))
        }
    })
}

/// Returns the hand-over times of `peers`. They have no ratio, because the storage differs.
pub(super) fn hand_over_figures(
    peers: &[Peer],
    contest: &Contest,
    context: &mut Context,
) -> Result<Vec<Figure>, Failure> {
    measure_each(peers, context, |peer, context| match peer {
        Peer::Sanlock => {
            let wait = "measuring the hand-overs of sanlock takes about 10 s";
            context.output.message(wait);
            let seconds = sanlock::measure_hand_over(&mut |span| sleep(contest, span))?;
            let system = "sanlock, release by one and acquire by the other";
            let note = "measured on a file in memory, without the start of its client programs, \
                        until the lease is held; not comparable with our times, which are for \
                        other storage and include signals between processes";
            let runs = sanlock::HAND_OVERS;
            Ok(seconds.map(|it| Figure::new(HAND_OVER_LABEL, system, (it, runs), note)))
        }
        Peer::FenceScsi => Ok(Err("it hands no disk over".to_owned())),
    })
}

/// Measures each peer that is installed, and says why any other has no figure.
fn measure_each(
    peers: &[Peer],
    context: &mut Context,
    measure: impl Fn(Peer, &mut Context) -> Result<Measured, Failure>,
) -> Result<Vec<Figure>, Failure> {
    let mut figures = Vec::new();
    for &peer in peers {
        let (program, package) = match peer {
            Peer::Sanlock => (sanlock::PROGRAM, "sanlock"),
            Peer::FenceScsi => (fence_scsi::PROGRAM, "fence-agents"),
        };
        let measured = if quorum_host::tools::locate(program).is_some() {
            measure(peer, context)?
        } else {
            Err(format!("it is missing; install the package {package}"))
        };
        match measured {
            Ok(figure) => figures.push(figure),
            Err(why) => (context.output).message(&format!("{program} was not run: {why}")),
        }
    }
    Ok(figures)
}

/// Sleeps for `span`, unless the operator interrupts. Late messages of contenders are dropped.
fn sleep(contest: &Contest, span: Duration) -> Result<(), Failure> {
    let end = clock::since_boot() + span;
    while let Some(message) = contest.receive(end.saturating_sub(clock::since_boot())) {
        if matches!(message, ContestMessage::Interrupted) {
            return Err(interrupted_error());
        }
    }
    Ok(())
}
