//! Comparisons with other systems. The benchmark measures each system that is installed on this
//! host. For the others, it shows earlier results, labelled as stored and with their date. Only a
//! figure that was measured in this run, for the same job as ours, has a ratio.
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
    /// Where the figure comes from: `here` if it was measured in this run, or `stored` if it was
    /// recorded earlier.
    #[schemars(extend("enum" = ["here", "stored"]))]
    pub(super) measured: String,
    /// The date of a stored measurement.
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

/// The date of all stored measurements.
const STORED_FIGURES_DATE: &str = "2026-11-22";

/// The note that explains most of sanlock's takeover time.
const WATCHDOG_NOTE: &str = "includes a 60 s watchdog timeout, by design";

impl Figure {
    /// Describes the measurement in one line.
    pub(super) fn describe(&self) -> String {
        let when = match &self.date {
            Some(date) => format!("stored result from {date}"),
            None => "measured here, in this run".to_owned(),
        };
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
            "{}: {took} ({when}, n = {}){}; {}",
            self.system,
            self.n,
            ratio.unwrap_or_default(),
            self.note
        )
    }
}

/// Returns the measurements of `peers`. `takeover_s` is our median time to replace a killed owner.
pub(super) fn figures(
    peers: &[Peer],
    takeover_s: Option<f64>,
    contest: &Contest,
    site: &TestDisk,
    no_abort: bool,
    context: &mut Context,
) -> Result<Vec<Figure>, Failure> {
    let mut figures = Vec::new();
    for peer in peers {
        match peer {
            Peer::Sanlock => figures.extend(sanlock_figures(takeover_s, contest, context)?),
            Peer::FenceScsi => figures.extend(fence_scsi_figures(site, no_abort, context)),
        }
    }
    Ok(figures)
}

/// Returns the hand-over times of `peers`. They have no ratio, because the storage differs.
pub(super) fn hand_over_figures(
    peers: &[Peer],
    contest: &Contest,
    context: &mut Context,
) -> Result<Vec<Figure>, Failure> {
    // Pacemaker is omitted, because it moves a resource rather than handing over a disk.
    if !peers.contains(&Peer::Sanlock) {
        return Ok(Vec::new());
    }
    let mut figure = reference_figure(
        HAND_OVER_LABEL,
        "sanlock, release by one and acquire by the other",
        0.0109,
        90,
        "measured with the sanlock library on a file on a local disk",
    );
    if sanlock::is_installed() {
        context
            .output
            .message("sanlock is installed; measuring its hand-overs takes about 10 s");
        match sanlock::measure_hand_over(&mut |span| sleep(contest, span))? {
            Ok(seconds) => {
                figure = Figure {
                    seconds,
                    n: sanlock::HAND_OVERS,
                    measured: "here".to_owned(),
                    date: None,
                    note: "measured on a file in memory, without the start of its client programs"
                        .to_owned(),
                    ..figure
                };
            }
            Err(why) => context
                .output
                .message(&format!("sanlock could not be run: {why}")),
        }
    }
    figure.note += ", until the lease is held; not comparable with our times, which are for other \
        storage and include signals between processes";
    Ok(vec![figure])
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

fn fence_scsi_figures(site: &TestDisk, no_abort: bool, context: &mut Context) -> Vec<Figure> {
    let pacemaker = |note: &str| {
        reference_figure(
            TAKEOVER_LABEL,
            "Pacemaker and Corosync (token 1 s), 2 nodes, with a fence agent that succeeds immediately",
            2.33,
            5,
            &format!("a whole resource's failover, as in `qctl bench cluster`; {note}"),
        )
    };
    let fenced = if fence_scsi::is_installed() {
        fence_scsi::measure_fencing(site, no_abort)
    } else {
        Err("the agent is not installed".to_owned())
    };
    match fenced {
        Ok(seconds) => vec![
            Figure {
                system: "fence_scsi, `off` by the other node".to_owned(),
                what: FENCING_LABEL.to_owned(),
                seconds,
                n: fence_scsi::RUNS,
                measured: "here".to_owned(),
                date: None,
                ratio: None,
                note: "one run of the agent, including the start of its programs; it detects no failure, \
                    so this is not a takeover"
                    .to_owned(),
            },
            pacemaker("excludes the time taken by fence_scsi"),
        ],
        Err(why) => {
            context
                .output
                .message(&format!("fence_scsi was not run: {why}"));
            vec![pacemaker(
                "excludes the time taken by fence_scsi, which is measured only if it is installed \
                 and the benchmark uses a SCSI disk attached to this host",
            )]
        }
    }
}

/// Returns whether `program` is in `PATH`.
fn is_program_in_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(program).is_file())
}

fn sanlock_figures(
    takeover_s: Option<f64>,
    contest: &Contest,
    context: &mut Context,
) -> Result<Vec<Figure>, Failure> {
    let tightest = "sanlock, io_timeout 1 (its tightest)";
    let stored_tightest = || reference_figure(TAKEOVER_LABEL, tightest, 69.5, 5, WATCHDOG_NOTE);
    let by_default = reference_figure(
        TAKEOVER_LABEL,
        "sanlock, io_timeout 10 (its default)",
        130.0,
        5,
        WATCHDOG_NOTE,
    );
    if !sanlock::is_installed() {
        return Ok(vec![stored_tightest(), by_default]);
    }
    context
        .output
        .message("sanlock is installed; measuring one takeover takes more than a minute");
    let figure = match sanlock::measure_takeover(&mut |span| sleep(contest, span))? {
        Ok(seconds) => Figure {
            system: tightest.to_owned(),
            what: TAKEOVER_LABEL.to_owned(),
            seconds,
            n: 1,
            measured: "here".to_owned(),
            date: None,
            // Timeouts decide both takeovers, so the storage does not matter.
            ratio: takeover_s.map(|ours| seconds / ours),
            note: WATCHDOG_NOTE.to_owned(),
        },
        Err(why) => {
            context
                .output
                .message(&format!("sanlock could not be run: {why}"));
            stored_tightest()
        }
    };
    Ok(vec![figure, by_default])
}

fn reference_figure(what: &str, system: &str, seconds: f64, n: u32, note: &str) -> Figure {
    Figure {
        what: what.to_owned(),
        system: system.to_owned(),
        seconds,
        n,
        measured: "stored".to_owned(),
        date: Some(STORED_FIGURES_DATE.to_owned()),
        ratio: None,
        note: note.to_owned(),
    }
}
