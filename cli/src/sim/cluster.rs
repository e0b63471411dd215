//! `qctl sim cluster`: simulates many whole clusters from one seed, and runs every checker after
//! every step.

use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{ERROR_STYLE, HEADING_STYLE, HEALTHY_STYLE, Report};
use qctl_toolkit::common::table::{Column, Table};
use qctl_toolkit::common::{Context, Run, clock};
use quorum_core::node::Guards;
use quorum_core::times::text::whole_ms;
use quorum_sim::cluster;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write};
use std::num::NonZero;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::channel;
use std::time::Duration;

/// Minimum totals for `--long`.
const LONG_RUN_SECONDS_MIN: u64 = 1_000_000;
const LONG_RUN_CHANGES_MIN: u64 = 100_000;
const LONG_RUN_FAILOVERS_MIN: u64 = 100_000;
/// Minimum number of times that a long simulation run must exercise each state transition.
const LONG_RUN_TRANSITIONS_MIN: u64 = 100;
/// The long run simulates this many small clusters and large clusters in turn. The sum is prime,
/// so that large clusters get every variant that depends on a remainder of the seed.
const LONG_RUN_MIX: (u64, u64) = (91, 10);
/// Interval between progress updates.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// `qctl sim cluster`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl sim cluster
      simulate 20 clusters from a random seed, and print the seed
  qctl sim cluster --seed 7 --runs 1
      replay one cluster, and print its timeline if a property is violated
  qctl sim cluster --one-fault
      try every single fault at every moment, first with two nodes and one
      group, then with three nodes and a migrating guest
  qctl sim cluster --mixed
      each seed also draws features: health checks, instances, priorities,
      fencing, data disks, a roll, racks, a guest, a replicated database,
      lasting partial faults and the kind of quorum
  qctl sim cluster --large
      clusters of 6 to 64 nodes, which also lose whole racks
  qctl sim cluster --long
      a million simulated seconds, a hundred thousand owners and as many
      failovers; also fails if a transition was taken fewer than 100 times.
      A tenth of the clusters are large

By default a cluster has 2 to 5 nodes. Faults are injected and then repaired.
Exits with status 0, or 36 if a property was violated. In that case, the
timeline and the command that reproduces the failure are printed.")]
pub(crate) struct Args {
    /// The first cluster's seed, incremented for each further one; by default a random one is
    /// chosen and printed
    #[arg(long, value_name = "SEED")]
    seed: Option<u64>,
    /// Number of clusters; by default 20, or all with --one-fault
    #[arg(long, value_name = "N", conflicts_with = "long", value_parser = clap::value_parser!(u64).range(1..))]
    runs: Option<u64>,
    /// Try every single fault at every moment, with two nodes and one group. The seed is the number
    /// of a case
    #[arg(long, conflicts_with = "long")]
    one_fault: bool,
    /// Never lose acknowledged writes. By default the disk may lose them if it loses power together
    /// with its owner
    #[arg(long, conflicts_with = "one_fault")]
    honest_disk: bool,
    /// Simulate clusters of 6 to 64 nodes, with rack losses and partitions
    #[arg(long, conflicts_with_all = ["one_fault", "honest_disk", "long"])]
    large: bool,
    /// Like --large, but every cluster has this many nodes
    #[arg(long, value_name = "N", conflicts_with_all = ["one_fault", "honest_disk", "long"],
          value_parser = clap::value_parser!(u8).range(6..=64))]
    nodes: Option<u8>,
    /// Let each seed draw the cluster's features as well as its faults
    #[arg(long, conflicts_with_all = ["one_fault", "honest_disk", "large", "nodes", "long"])]
    mixed: bool,
    /// Run until the totals of the long run are reached
    #[arg(long)]
    long: bool,
}

/// A simulated cluster that violated a checked property.
struct PropertyViolation {
    seed: u64,
    /// Number of nodes, if the cluster was large.
    nodes: Option<u8>,
    violations: Vec<String>,
    timeline: Vec<String>,
}

/// The results of a simulation.
#[derive(Default)]
struct SimulationResults {
    seed: u64,
    one_fault: bool,
    honest_disk: bool,
    mixed: bool,
    runs: u64,
    simulated: Duration,
    took: Duration,
    counts: BTreeMap<&'static str, u64>,
    failed: Option<PropertyViolation>,
    /// Transitions that the long run took too rarely.
    rare: Vec<String>,
}

impl Run for Args {
    /// Runs the simulation.
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        // Keep the seed short enough to type.
        let fresh = || RandomState::new().hash_one("a fresh seed") >> 32;
        let one_fault = self.one_fault;
        let (seed, runs) = if one_fault {
            let first = self.seed.unwrap_or(0);
            let cases = cluster::single_fault_run_count() + cluster::guest_scenario_count();
            let left = cases.saturating_sub(first);
            (first, self.runs.map_or(left, |runs| runs.min(left)))
        } else {
            (self.seed.unwrap_or_else(fresh), self.runs.unwrap_or(20))
        };
        let simulate = |seed, with_timeline| {
            if one_fault {
                cluster::one_fault(seed, Guards::default(), with_timeline)
            } else if self.mixed {
                cluster::run_mixed(seed, with_timeline)
            } else if let Some(nodes) = self.large_size(seed) {
                cluster::run_large(seed, nodes, Guards::default(), with_timeline)
            } else if self.honest_disk {
                cluster::run_on_an_honest_disk(seed, Guards::default(), with_timeline)
            } else {
                cluster::run(seed, Guards::default(), with_timeline)
            }
        };
        let began = clock::since_boot();
        let mut last_progress = began;
        let mut simulated = SimulationResults {
            seed,
            one_fault,
            honest_disk: self.honest_disk,
            mixed: self.mixed,
            ..SimulationResults::default()
        };
        let next = AtomicU64::new(0);
        let over = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let (reports, reported) = channel();
            for _ in 0..std::thread::available_parallelism().map_or(1, NonZero::get) {
                let (reports, next, over, simulate) = (reports.clone(), &next, &over, &simulate);
                scope.spawn(move || {
                    while !over.load(Ordering::Relaxed) {
                        let run = next.fetch_add(1, Ordering::Relaxed);
                        let seed = seed.wrapping_add(run);
                        let is_asked = self.long || run < runs;
                        if !is_asked || reports.send((seed, simulate(seed, false))).is_err() {
                            return;
                        }
                    }
                });
            }
            drop(reports);
            for (seed, report) in reported {
                simulated.add(seed, report);
                if simulated.failed.is_some() || self.long && simulated.has_reached_long_totals() {
                    over.store(true, Ordering::Relaxed);
                }
                let now = clock::since_boot();
                if now.saturating_sub(last_progress) >= PROGRESS_INTERVAL {
                    last_progress = now;
                    context.output.progress(&simulated.summary());
                }
            }
        });
        context.output.progress("");
        simulated.took = clock::since_boot().saturating_sub(began);
        if let Some(failed) = &mut simulated.failed {
            failed.nodes = self.large_size(failed.seed);
            failed.timeline = simulate(failed.seed, true).timeline;
        } else if self.long {
            simulated.rare = simulated.find_rare_transitions();
        }
        context.output.report(&simulated)?;
        let passed = simulated.failed.is_none() && simulated.rare.is_empty();
        Ok(if passed { Exit::Done } else { Exit::No })
    }
}

impl Args {
    /// Returns the number of nodes for `seed`, if its cluster is to be large.
    fn large_size(&self, seed: u64) -> Option<u8> {
        let (small, large) = LONG_RUN_MIX;
        let is_mixed_in = self.long && !self.honest_disk && seed % (small + large) >= small;
        let drawn = (self.large || is_mixed_in).then(|| cluster::large_cluster_size(seed));
        self.nodes.or(drawn)
    }
}

impl SimulationResults {
    fn add(&mut self, seed: u64, report: cluster::Report) {
        self.runs += 1;
        self.simulated += report.simulated;
        for (what, count) in report.counts {
            *self.counts.entry(what).or_default() += count;
        }
        let is_first = self.failed.as_ref().is_none_or(|other| seed < other.seed);
        if !report.violations.is_empty() && is_first {
            self.failed = Some(PropertyViolation {
                seed,
                nodes: None,
                violations: report.violations,
                timeline: Vec::new(),
            });
        }
    }

    fn has_reached_long_totals(&self) -> bool {
        self.simulated.as_secs() >= LONG_RUN_SECONDS_MIN
            && self.count("held") >= LONG_RUN_CHANGES_MIN
            && self.count("failover") >= LONG_RUN_FAILOVERS_MIN
    }

    fn count(&self, what: &str) -> u64 {
        self.counts.get(what).copied().unwrap_or(0)
    }

    fn faults(&self) -> u64 {
        let faults = self.counts.iter();
        let faults = faults.filter(|(what, _)| what.starts_with("fault: "));
        faults.map(|(_, count)| count).sum()
    }

    /// Returns how many times the checkers allowed each known exception to a property. Includes
    /// exceptions that never occurred.
    fn exemption_counts(&self) -> BTreeMap<&'static str, u64> {
        let excuses = cluster::excuses();
        excuses.map(|what| (what, self.count(what))).collect()
    }

    fn find_rare_transitions(&self) -> Vec<String> {
        cluster::transitions()
            .map(|what| (self.count(what), what))
            .filter(|(count, _)| *count < LONG_RUN_TRANSITIONS_MIN)
            .map(|(count, what)| format!("{what} was taken {count} times"))
            .collect()
    }

    fn summary(&self) -> String {
        format!(
            "{} clusters, {} simulated seconds, {} owners, {} failovers, {} faults",
            self.runs,
            self.simulated.as_secs(),
            self.count("held"),
            self.count("failover"),
            self.faults()
        )
    }
}

/// The statistics of a simulation of whole clusters.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document<'a> {
    /// The first cluster's seed, which is incremented for each further cluster.
    #[schemars(pattern("^[0-9]+$"))]
    seed: String,
    /// Number of simulated clusters that satisfied every checked property.
    passed: u64,
    failed: u64,
    /// The time that passed in the clusters.
    simulated_ms: u64,
    real_ms: u64,
    /// How often a node took the quorum disk.
    owners: u64,
    /// How often a group moved because its node was lost.
    failovers: u64,
    faults: u64,
    /// How often each event occurred. The names may change.
    counts: &'a BTreeMap<&'static str, u64>,
    /// How many times the checkers allowed each known exception to a property. The names of the
    /// exceptions may change.
    excuses: BTreeMap<&'static str, u64>,
    /// Transitions that the long run took too rarely.
    rare_transitions: &'a [String],
    /// The simulated cluster that violated a checked property.
    failure: Option<FailedCluster<'a>>,
}

#[derive(Serialize, JsonSchema)]
struct FailedCluster<'a> {
    #[schemars(pattern("^[0-9]+$"))]
    seed: String,
    /// The value of `--nodes` that reproduces the failure, if the cluster was large.
    nodes: Option<u8>,
    violations: &'a [String],
    timeline: &'a [String],
}

impl Report for SimulationResults {
    fn schema(&self) -> &'static str {
        "sim-cluster"
    }

    fn json(&self) -> Value {
        let document = Document {
            seed: self.seed.to_string(),
            passed: self.runs - u64::from(self.failed.is_some()),
            failed: u64::from(self.failed.is_some()),
            simulated_ms: whole_ms(self.simulated),
            real_ms: whole_ms(self.took),
            owners: self.count("held"),
            failovers: self.count("failover"),
            faults: self.faults(),
            counts: &self.counts,
            excuses: self.exemption_counts(),
            rare_transitions: &self.rare,
            failure: self.failed.as_ref().map(|failed| FailedCluster {
                seed: failed.seed.to_string(),
                nodes: failed.nodes,
                violations: &failed.violations,
                timeline: &failed.timeline,
            }),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let took = self.took.as_secs_f64();
        writeln!(
            page,
            "seed {}: {} in {took:.1} s",
            self.seed,
            self.summary()
        )?;
        writeln!(page, "{HEADING_STYLE}what happened{HEADING_STYLE:#}")?;
        let excuses = self.exemption_counts();
        let mut table = Table::indented(2, &[Column::left(28).gap(1), Column::right(12)]);
        for (what, count) in &self.counts {
            if !excuses.contains_key(what) {
                table.row(&[what, count]);
            }
        }
        table.write(page)?;
        writeln!(
            page,
            "{HEADING_STYLE}exceptions allowed by the checkers{HEADING_STYLE:#}"
        )?;
        let mut table = Table::indented(2, &[Column::left(52).gap(1), Column::right(8)]);
        for (what, count) in &excuses {
            table.row(&[what, count]);
        }
        table.write(page)?;
        for rare in &self.rare {
            writeln!(page, "{ERROR_STYLE}too rare{ERROR_STYLE:#} {rare}")?;
        }
        let Some(failed) = &self.failed else {
            return writeln!(
                page,
                "{HEALTHY_STYLE}{} clusters, every property held{HEALTHY_STYLE:#}",
                self.runs
            );
        };
        for line in &failed.timeline {
            writeln!(page, "{line}")?;
        }
        for violation in &failed.violations {
            writeln!(page, "{ERROR_STYLE}violated{ERROR_STYLE:#} {violation}")?;
        }
        let which = match failed.nodes {
            Some(nodes) => &format!("--nodes {nodes} "),
            None if self.one_fault => "--one-fault ",
            None if self.honest_disk => "--honest-disk ",
            None if self.mixed => "--mixed ",
            None => "",
        };
        writeln!(
            page,
            "to reproduce: qctl sim cluster {which}--seed {} --runs 1",
            failed.seed
        )
    }
}
