//! `qctl bench`: measures the latency of a disk and of arbitration on it, and records the
//! conditions needed to assess the results.
//!
//! | module | contents |
//! |---|---|
//! | [`disk`] | round trips of single commands, and pauses |
//! | [`arbitration`] | takes, hand-overs, and the cost of defending |
//! | [`failover`] | takeover with the owner killed, stopped, or cut off |
//! | [`report`] | an HTML page with plots, from a benchmark's JSON output |
//! | [`test_disk`] | the disk under test, and confirmation if it is a real disk |
//! | [`speed`] | whether the disk is fast enough for the profile |
//! | [`plan`], [`leftovers`] | what a benchmark changes on the disk, and the cleanup afterwards |
//! | [`contender_pool`], [`node`] | the contenders of a run |
//! | [`remote`] | a contender on another host |
//! | [`proxy`] | a network link that can be cut |
//! | [`conditions`], [`series`], [`events`] | results and their context, as values and as text |
//! | [`peer`] | other systems, measured in the same run |
//!
//! If this host's timers were delayed during a run, the benchmark marks the run as late but still
//! counts it. A percentile is printed only if there are enough samples. If a safety check fails,
//! the benchmark exits with code 36.

mod arbitration;
pub mod conditions;
mod contender_pool;
mod disk;
pub mod events;
mod failover;
pub mod leftovers;
mod node;
mod pause;
mod peer;
pub mod plan;
mod proxy;
mod remote;
pub mod report;
pub mod series;
pub mod speed;
pub mod test_disk;

use crate::arbitrate::setup::{ModeArg, ProfileArg};
use crate::common::exit::{Exit, Failure};
use crate::common::output::Report;
use crate::common::{Context, Run};
use conditions::{Conditions, Rules};
use events::{BenchStarted, Outcome};
use node::ContenderOptions;
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::Times;
use remote::Destination;
use series::Series;
use std::path::{Path, PathBuf};
use test_disk::TestDisk;

/// `qctl bench`. `C` is the subcommand `cluster`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Without DISK, the benchmark serves an emulated disk on the loopback interface
and measures it over iSCSI. This does not require root.

Examples:
  qctl bench disk /dev/sdb
      reads only
  qctl bench cluster
      a group's downtime, in a temporary cluster
  qctl bench failover --runs 100 --html failover.html
      on an emulated disk, with a page of plots
  qctl bench arbitration iscsi://192.0.2.1/iqn.2026-01.com.example:q/0 --yes
  qctl bench failover /dev/sdb /dev/sdc /dev/sdd --wwid 6001 --yes
      one nexus for each contender
  qctl bench failover /dev/mapper/spare --with node2 --yes
      between this machine and another
  qctl --json bench failover > f.json && qctl bench report f.json --html f.html")]
pub(crate) struct Args<C: clap::Args> {
    #[command(subcommand)]
    verb: Verb<C>,
}

#[derive(clap::Subcommand, Debug)]
enum Verb<C: clap::Args> {
    /// Measure round trips and pauses; sends only reads without --write
    Disk(Box<disk::Args>),
    /// Measure takes, hand-overs, and the cost of defending
    Arbitration(Box<arbitration::Args>),
    /// Measure takeover when the owner is killed, stopped or cut off
    Failover(Box<failover::Args>),
    /// Measure a group's failover and planned move, as a client sees them
    Cluster(Box<C>),
    /// Create an HTML page with plots from a benchmark's --json output
    Report(report::Args),
    /// The second side of `failover --with`, which ssh starts
    #[command(hide = true)]
    Agent,
}

impl<C: clap::Args + Run> Args<C> {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Verb::Disk(args) => args.run(context),
            Verb::Arbitration(args) => args.run(context),
            Verb::Failover(args) => args.run(context),
            Verb::Cluster(args) => args.run(context),
            Verb::Report(args) => args.run(context),
            Verb::Agent => Ok(remote::agent::serve(context)),
        }
    }
}

/// Arguments shared by the benchmarks in which nodes contend for the disk.
#[derive(clap::Args, Debug)]
struct Contended {
    /// The disk; give one name per contender if a name stands for a single nexus (/dev/...)
    #[arg(value_name = "DISK")]
    disks: Vec<String>,
    /// Number of contenders
    #[arg(long, value_name = "N", default_value_t = 3,
          value_parser = clap::value_parser!(u8).range(2..=16))]
    contenders: u8,
    /// The timing profile: classic, medium, default or fast
    #[arg(long, default_value = "default")]
    profile: ProfileArg,
    /// The protocol
    #[arg(long, value_enum, default_value = "pr")]
    mode: ModeArg,
    /// PREEMPT instead of PREEMPT AND ABORT, for targets that hang in the latter
    #[arg(long)]
    no_abort: bool,
    /// Continue even if the target loses reservations on power loss
    #[arg(long)]
    accept_no_aptpl: bool,
    /// The quorum log that every contender claims, as for `qctl arbitrate --log`. The default
    /// emulated disk already has one
    #[arg(long, value_name = "WHERE")]
    log: Option<String>,
    /// Also measure another system, which must be installed on this host
    #[arg(long, value_enum)]
    peer: Vec<peer::Peer>,
    /// Write an HTML page with plots to this file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    #[command(flatten)]
    consent: crate::disk::plan::Consent,
}

impl Contended {
    fn mode(&self) -> Mode {
        self.mode.into()
    }

    fn times(&self) -> Times {
        self.profile.0.times(self.mode())
    }

    /// Opens the disk, prepares the contenders' options and reports the start. Returns `None` if
    /// the user only asked for the plan.
    fn begin(
        &self,
        bench: &'static str,
        other: Option<Destination<'_>>,
        context: &mut Context,
    ) -> Result<Option<BenchSetup>, Failure> {
        report::ensure_writable(self.html.as_deref())?;
        let Some(site) = TestDisk::open_for_contest(self, other, context)? else {
            return Ok(None);
        };
        let times = self.times();
        let mode = self.mode().name();
        let rules = Rules::of(mode, self.profile.0.name(), self.contenders, &times);
        let mut conditions =
            Conditions::now(site.name(), site.way.name(), &site.identity, Some(rules));
        conditions.other_host = site.remote.as_ref().map(|remote| remote.host.clone());
        context.output.event(&BenchStarted {
            bench,
            conditions: &conditions,
        })?;
        let without_log = self.contender_options(None);
        let log = self.log.as_deref().or_else(|| site.log());
        let with_log = log.map(|log| self.contender_options(Some(log)));
        let outcome = Outcome {
            bench: bench.to_owned(),
            conditions,
            series: Vec::new(),
            timeline: None,
            checks: Vec::new(),
            peers: Vec::new(),
            remarks: site.remarks.clone(),
        };
        Ok(Some(BenchSetup {
            site,
            times,
            without_log,
            with_log,
            outcome,
        }))
    }

    fn contender_options(&self, log: Option<&str>) -> ContenderOptions {
        ContenderOptions {
            scsi2: self.mode() == Mode::Spc2,
            profile: self.profile.0.name().to_owned(),
            log: log.map(str::to_owned),
            no_abort: self.no_abort,
            accept_no_aptpl: self.accept_no_aptpl,
            pause: None,
        }
    }
}

/// The setup of a running benchmark in which nodes contend for the disk.
struct BenchSetup {
    site: TestDisk,
    times: Times,
    without_log: ContenderOptions,
    /// The contenders' options for runs with a quorum log, or `None` if no log was given and the
    /// disk has no default log.
    with_log: Option<ContenderOptions>,
    outcome: Outcome,
}

/// Returns the offset of `run` within the contenders' challenge cycle. Multiples of the golden
/// ratio spread the runs evenly without any periodic pattern.
pub fn cycle_offset_of_run(run: u32) -> f64 {
    (f64::from(run) * 0.618_033_988_749_895).fract()
}

/// Prints the result, writes the HTML page if requested, and derives the exit code from the checks.
pub fn finish(
    result: &Outcome,
    html: Option<&Path>,
    context: &mut Context,
) -> Result<Exit, Failure> {
    if result.passed() && !result.series.iter().any(Series::is_measurement) {
        return Err(Failure::new(
            Exit::Unsupported,
            format!("nothing was measured: {}", result.remarks.join("; ")),
            "`qctl disk check DISK` shows what the disk supports",
        ));
    }
    context.output.event(result)?;
    if let Some(path) = html {
        report::write(path, std::slice::from_ref(&result.json()))?;
    }
    Ok(if result.passed() {
        Exit::Done
    } else {
        Exit::No
    })
}

#[cfg(test)]
mod tests {
    use super::cycle_offset_of_run;

    #[test]
    fn offsets_cover_the_cycle_evenly() {
        let moments: Vec<f64> = (1..=100).map(cycle_offset_of_run).collect();
        let tenths = (0..10).map(|tenth| {
            let from = f64::from(tenth) / 10.0;
            let within = |moment: &&f64| (from..from + 0.1).contains(*moment);
            moments.iter().filter(within).count()
        });
        let tenths: Vec<usize> = tenths.collect();
        assert!(
            tenths.iter().all(|count| (9..=11).contains(count)),
            "{tenths:?}"
        );
    }
}
