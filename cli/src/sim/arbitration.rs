//! `qctl sim arbitration`: simulates many random scenarios (worlds) from one seed, and runs every
//! checker after every step.

use super::report::{PropertyViolation, SimulationResults};
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::{Context, Run, clock};
use quorum_core::arbitration::{Guard, Guards, Mode};
use quorum_disk_sim::arbitration::plan::{FixedParameters, NODES_MAX};
use quorum_disk_sim::arbitration::run::Campaign;
use quorum_disk_sim::arbitration::transitions;
use scsi::logical_unit::Behaviour;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

/// Minimum totals for `--long`.
const LONG_RUN_SECONDS_MIN: u64 = 10_000_000;
const LONG_RUN_CHANGES_MIN: u64 = 1_000_000;
const LONG_RUN_FAULTS_MIN: u64 = 10_000_000;
/// Minimum number of times that a long simulation run must exercise each state transition.
const LONG_RUN_TRANSITIONS_MIN: u64 = 100;
/// Interval between progress updates.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// `qctl sim arbitration`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl sim arbitration
      simulate 200 worlds from a random seed, and print the seed
  qctl sim arbitration --seed 7 --runs 1
      replay one world, and print its timeline if a property is violated
  qctl sim arbitration --mode scsi2 --behaviour lio --nodes 5
  qctl sim arbitration --without DiskStaysClosed --runs 2000
      switch one rule off, and see the checkers find what it prevents
  qctl sim arbitration --long
      ten million simulated seconds, a million changes of owner and ten million
      faults; also fails if a transition was taken fewer than 100 times

The fault model is at the top of quorum/disk-sim/src/arbitration/faults.rs.
Exits with status 0, or 36 if a property was violated. In that case, the seed
and timeline of the failing world are printed.")]
pub(crate) struct Args {
    /// The seed; by default a random one is chosen and printed
    #[arg(long, value_name = "SEED")]
    seed: Option<u64>,
    /// Maximum number of contending nodes, 2 to 5
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(2..=i64::from(NODES_MAX)))]
    nodes: u8,
    /// Number of worlds to simulate
    #[arg(long, value_name = "K", default_value_t = 200, conflicts_with = "long", value_parser = clap::value_parser!(u64).range(1..))]
    runs: u64,
    /// Disk behaviour: standard, lio, tgt or hostile; all by default
    #[arg(long, value_name = "B", value_parser = parse_behaviour)]
    behaviour: Option<Behaviour>,
    /// The protocol: pr or scsi2; both unless given
    #[arg(long, value_parser = qctl_toolkit::common::named::mode_parser())]
    mode: Option<Mode>,
    /// Run until the totals of the long run are reached
    #[arg(long)]
    long: bool,
    /// Switch this guard off, to see which fault it prevents
    #[arg(long, value_name = "GUARD", value_parser = parse_guard)]
    without: Option<Guard>,
}

fn parse_guard(name: &str) -> Result<Guard, String> {
    let all = Guard::ALL.iter().copied();
    all.clone()
        .find(|guard| guard.name() == name)
        .ok_or_else(|| {
            let names: Vec<_> = all.map(Guard::name).collect();
            format!("valid guards: {}", names.join(", "))
        })
}

fn parse_behaviour(name: &str) -> Result<Behaviour, String> {
    Behaviour::from_name(name).ok_or_else(|| {
        let names = Behaviour::ALL.map(Behaviour::name);
        format!("valid behaviours: {}", names.join(", "))
    })
}

impl Run for Args {
    /// Runs the simulation.
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        // Keep the seed short enough to type.
        let seed = self
            .seed
            .unwrap_or_else(|| RandomState::new().hash_one("a fresh seed") >> 32);
        let asked = FixedParameters {
            nodes: self.nodes,
            behaviour: self.behaviour,
            mode: self.mode,
            guards: self.without.map_or(Guards::ALL_ON, Guards::all_but),
        };
        let began = clock::since_boot();
        let mut last_progress = began;
        let mut campaign = Campaign::new(seed, asked, true);
        let mut failed = None;
        while failed.is_none() && !self.is_done(&campaign) {
            failed = campaign.next_run().err().map(PropertyViolation::of);
            let now = clock::since_boot();
            if now.saturating_sub(last_progress) >= PROGRESS_INTERVAL {
                last_progress = now;
                context.output.progress(&progress(&campaign));
            }
        }
        context.output.progress("");
        let rare = if self.long && failed.is_none() {
            self.find_rare_transitions(&campaign)
        } else {
            Vec::new()
        };
        let passed = failed.is_none() && rare.is_empty();
        let simulated = SimulationResults {
            seed,
            nodes: self.nodes,
            behaviour: self.behaviour,
            mode: self.mode,
            without: self.without.map(Guard::name),
            runs: campaign.runs(),
            counts: campaign.counts.clone(),
            took: clock::since_boot().saturating_sub(began),
            failed,
            rare,
        };
        context.output.report(&simulated)?;
        Ok(if passed { Exit::Done } else { Exit::No })
    }
}

impl Args {
    fn is_done(&self, campaign: &Campaign) -> bool {
        if !self.long {
            return campaign.runs() >= self.runs;
        }
        let counts = &campaign.counts;
        counts.simulated.as_secs() >= LONG_RUN_SECONDS_MIN
            && counts.changes >= LONG_RUN_CHANGES_MIN
            && counts.all_faults() >= LONG_RUN_FAULTS_MIN
    }

    /// Lists the state transitions that a long simulation run exercised too rarely, or that are
    /// missing from the transition table.
    fn find_rare_transitions(&self, campaign: &Campaign) -> Vec<String> {
        let mut rare = Vec::new();
        for mode in [Mode::Persistent, Mode::Spc2] {
            if !campaign.asks_for(mode) {
                continue;
            }
            let taken = campaign.counts.transitions(mode);
            for (from, to) in transitions::of(mode) {
                let count = taken.get(&(*from, *to)).copied().unwrap_or(0);
                if count < LONG_RUN_TRANSITIONS_MIN {
                    let mode = mode.name();
                    rare.push(format!("{mode}: {from} -> {to} was taken {count} times"));
                }
            }
            for ((from, to), count) in &taken {
                let one = (*from, *to);
                let known = transitions::of(mode).contains(&one);
                if !known && !transitions::rare(mode).contains(&one) {
                    let mode = mode.name();
                    rare.push(format!(
                        "{mode}: the transition {from} -> {to} occurred {count} times, but is not in the table of expected transitions"
                    ));
                }
            }
        }
        // Only SAN worlds take most of these, and a hostile disk has none.
        let (turns, san) = (campaign.counts.turns(), &campaign.counts.san_worlds);
        for (name, count) in turns.iter().filter(|_| san.played > 0) {
            if *count < LONG_RUN_TRANSITIONS_MIN {
                rare.push(format!("{name}: taken {count} times"));
            }
        }
        rare
    }
}

fn progress(campaign: &Campaign) -> String {
    let counts = &campaign.counts;
    format!(
        "{} worlds, {} simulated seconds, {} changes of owner, {} faults",
        campaign.runs(),
        counts.simulated.as_secs(),
        counts.changes,
        counts.all_faults()
    )
}
