//! The statistics of an arbitration simulation, as text and JSON.

use qctl_toolkit::common::output::{
    DETAIL_STYLE, ERROR_STYLE, HEADING_STYLE, HEALTHY_STYLE, Report,
};
use qctl_toolkit::common::schema::ModeName;
use qctl_toolkit::common::table::{Column, Table};
use quorum_core::arbitration::Mode;
use quorum_core::times::text::whole_ms;
use quorum_disk_sim::arbitration::counts::Counts;
use quorum_disk_sim::arbitration::run::Outcome;
use schemars::JsonSchema;
use scsi::logical_unit::Behaviour;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

/// A world in which a property did not hold.
#[derive(Clone, Debug)]
pub(super) struct PropertyViolation {
    seed: u64,
    plan: String,
    violations: Vec<String>,
    timeline: Vec<String>,
}

impl PropertyViolation {
    pub(super) fn of(outcome: Box<Outcome>) -> Self {
        Self {
            seed: outcome.plan.seed,
            plan: outcome.plan.to_string(),
            violations: outcome.violations.iter().map(ToString::to_string).collect(),
            timeline: outcome.timeline,
        }
    }
}

/// The results of a simulation.
pub(super) struct SimulationResults {
    pub(super) seed: u64,
    pub(super) nodes: u8,
    pub(super) behaviour: Option<Behaviour>,
    pub(super) mode: Option<Mode>,
    /// The guard that was switched off.
    pub(super) without: Option<&'static str>,
    pub(super) runs: u64,
    pub(super) counts: Counts,
    /// Elapsed real time.
    pub(super) took: Duration,
    pub(super) failed: Option<PropertyViolation>,
    /// Transitions that the long run took too rarely.
    pub(super) rare: Vec<String>,
}

impl SimulationResults {
    fn per_second(&self, count: u64) -> u64 {
        let millis = self.took.as_millis().max(1);
        u64::try_from(u128::from(count) * 1000 / millis).unwrap_or(u64::MAX)
    }

    fn times_real_time(&self) -> u64 {
        self.per_second(self.counts.simulated.as_secs())
    }
}

/// The statistics of a simulation of arbitration.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document<'a> {
    /// The same seed produces the same worlds.
    seed: String,
    #[schemars(range(min = 2, max = 5))]
    nodes: u8,
    /// The disk's behaviour, or null if each simulated scenario chose one at random.
    #[schemars(extend("enum" = ["standard", "lio", "tgt", "hostile", null]))]
    behaviour: Option<&'static str>,
    /// The protocol, or null if each simulated scenario chose one at random.
    #[schemars(with = "Option<ModeName>")]
    mode: Option<&'static str>,
    /// Number of simulated scenarios that satisfied every checked property.
    passed: u64,
    /// Number of simulated scenarios that violated a property. The first violation ends the run.
    failed: u64,
    simulated_ms: u64,
    real_ms: u64,
    times_real_time: u64,
    events: u64,
    events_per_second: u64,
    /// Number of terms of ownership. A term begins when the disk starts to refuse every node except
    /// a new owner.
    terms: u64,
    owners: u64,
    /// How many times ownership of the disk passed to a different node.
    changes_of_owner: u64,
    /// Data writes that reached the medium.
    writes: u64,
    acknowledged: u64,
    /// Number of writes that reached the medium after their sender had lost the disk, because no
    /// reservation or barrier stopped them.
    exposed: u64,
    /// Exposed writes in persistent mode with APTPL, excluding those caused by an operator. Must be
    /// 0.
    exposed_with_aptpl: u64,
    acknowledged_exposed: u64,
    /// Number of owners that regained an unreserved disk after their ownership had ended.
    revived: u64,
    /// Writes that the disk accepted from a deposed multipath node, because the node's own REGISTER
    /// arrived late on one path.
    let_in: u64,
    /// Number of records that the real log implementation acknowledged during the simulation.
    acknowledged_in_logs: u64,
    /// Number of writes by the real log implementation that reached the medium after their host had
    /// abandoned them.
    late_log_writes: u64,
    /// Number of logs that the simulation stopped checking because a previous owner had written to
    /// them.
    logs_exposed: u64,
    /// The longest time for which the disk had no reservation although its owner was alive.
    open_longest_ms: u64,
    /// Host stalls that were reported to owners.
    stalls_told: u64,
    healed: u64,
    healed_longest_ms: u64,
    /// The smallest margin between a simulated scenario's recovery time and the predicted bound, in
    /// thousandths of that bound.
    healed_room_per_mille: u64,
    faults_total: u64,
    /// Number of faults of each kind.
    faults: Tally,
    /// Number of inputs on which the simulation tested the effect of each safety guard.
    guard_trials: u64,
    /// For each guard, the number of trials in which disabling it changed the outcome.
    guards: Tally,
    transitions: Vec<Transition>,
    /// The state transitions that a long simulation run exercised too rarely. The run fails if
    /// there are any.
    rare_transitions: &'a [String],
    /// The simulated scenario that violated a checked property.
    failure: Option<FailedWorld<'a>>,
    /// How many times the checkers allowed each known exception to a property. The names of the
    /// exceptions may change.
    excuses: BTreeMap<&'static str, u64>,
    /// The guard that `--without` has switched off.
    without: Option<&'static str>,
    /// The worlds with the faults of a real SAN.
    san_worlds: Worlds,
    /// The other worlds, which go beyond the documented limits on purpose.
    storm_worlds: Worlds,
    /// Number of faults of each kind that only SAN worlds have. They count in `faults_total`.
    san_faults: BTreeMap<&'static str, u64>,
    /// Number of pauses of the disk that the service was promised to survive, and did.
    pauses_survived: u64,
    /// How often each transition within a stage was taken. The names may change.
    inner_transitions: Tally,
}

/// The worlds of one kind.
#[derive(Serialize, JsonSchema)]
struct Worlds {
    played: u64,
    /// Number of worlds that a documented limit has excused.
    excused: u64,
    /// Number of worlds in which each limit was met. The names may change.
    limits: BTreeMap<&'static str, u64>,
}

impl From<&quorum_disk_sim::arbitration::Worlds> for Worlds {
    fn from(limits: &quorum_disk_sim::arbitration::Worlds) -> Self {
        Self {
            played: limits.played,
            excused: limits.excused,
            limits: limits.by_limit.clone(),
        }
    }
}

/// Counts by name, in the simulator's order.
#[derive(JsonSchema)]
struct Tally(#[schemars(with = "BTreeMap<String, u64>")] Vec<(&'static str, u64)>);

impl Serialize for Tally {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().copied())
    }
}

#[derive(Serialize, JsonSchema)]
struct Transition {
    #[schemars(with = "ModeName")]
    mode: &'static str,
    from: &'static str,
    to: &'static str,
    #[schemars(range(min = 1))]
    count: u64,
}

#[derive(Serialize, JsonSchema)]
struct FailedWorld<'a> {
    /// The seed that reproduces this world alone.
    seed: String,
    world: &'a str,
    #[schemars(length(min = 1))]
    violations: &'a [String],
    timeline: &'a [String],
}

impl Report for SimulationResults {
    fn schema(&self) -> &'static str {
        "sim-arbitration"
    }

    fn json(&self) -> Value {
        let counts = &self.counts;
        let mut transitions = Vec::new();
        for mode in [Mode::Persistent, Mode::Spc2] {
            for ((from, to), count) in counts.transitions(mode) {
                transitions.push(Transition {
                    mode: mode.name(),
                    from: from.name(),
                    to: to.name(),
                    count,
                });
            }
        }
        let (faults, guards) = (counts.faults(), counts.guards());
        let document = Document {
            seed: self.seed.to_string(),
            nodes: self.nodes,
            behaviour: self.behaviour.map(Behaviour::name),
            mode: self.mode.map(Mode::name),
            passed: self.runs - u64::from(self.failed.is_some()),
            failed: u64::from(self.failed.is_some()),
            simulated_ms: whole_ms(counts.simulated),
            real_ms: whole_ms(self.took),
            times_real_time: self.times_real_time(),
            events: counts.events,
            events_per_second: self.per_second(counts.events),
            terms: counts.terms,
            owners: counts.owners,
            changes_of_owner: counts.changes,
            writes: counts.writes,
            acknowledged: counts.acknowledged,
            exposed: counts.exposed,
            exposed_with_aptpl: counts.exposed_with_aptpl,
            acknowledged_exposed: counts.acknowledged_exposed,
            revived: counts.revived,
            let_in: counts.let_in,
            acknowledged_in_logs: counts.acknowledged_in_logs,
            late_log_writes: counts.late_log_writes,
            logs_exposed: counts.logs_exposed,
            open_longest_ms: whole_ms(counts.open_longest),
            stalls_told: counts.stalls,
            healed: counts.healed,
            healed_longest_ms: whole_ms(counts.healed_longest),
            healed_room_per_mille: counts.healed_room_per_mille,
            faults_total: counts.all_faults(),
            faults: Tally(
                faults
                    .iter()
                    .map(|(kind, count)| (kind.name(), *count))
                    .collect(),
            ),
            guard_trials: counts.guard_trials,
            guards: Tally(
                guards
                    .iter()
                    .map(|(guard, count)| (guard.name(), *count))
                    .collect(),
            ),
            transitions,
            rare_transitions: &self.rare,
            failure: self.failed.as_ref().map(|failed| FailedWorld {
                seed: failed.seed.to_string(),
                world: &failed.plan,
                violations: &failed.violations,
                timeline: &failed.timeline,
            }),
            excuses: counts.excuses(),
            without: self.without,
            san_worlds: (&counts.san_worlds).into(),
            storm_worlds: (&counts.storm_worlds).into(),
            san_faults: counts.san_faults.clone(),
            pauses_survived: counts.pauses_survived,
            inner_transitions: Tally(counts.turns()),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        self.write_summary(page)?;
        self.write_tables(page)?;
        for rare in &self.rare {
            writeln!(page, "{ERROR_STYLE}too rare{ERROR_STYLE:#} {rare}")?;
        }
        let Some(failed) = &self.failed else {
            return writeln!(
                page,
                "{HEALTHY_STYLE}{} worlds, every property held{HEALTHY_STYLE:#}",
                self.runs
            );
        };
        writeln!(page, "\n{HEADING_STYLE}{}{HEADING_STYLE:#}", failed.plan)?;
        for line in &failed.timeline {
            let style = match TimelineEntry::of(line) {
                TimelineEntry::Violation => ERROR_STYLE,
                TimelineEntry::Detail => DETAIL_STYLE,
                TimelineEntry::Event => anstyle::Style::new(),
            };
            writeln!(page, "{style}{line}{style:#}")?;
        }
        for violation in &failed.violations {
            writeln!(page, "{ERROR_STYLE}violated{ERROR_STYLE:#} {violation}")?;
        }
        writeln!(
            page,
            "to reproduce: qctl sim arbitration --seed {} --runs 1{}{}{} --nodes {}",
            failed.seed,
            self.mode
                .map_or_else(String::new, |mode| format!(" --mode {}", mode.name())),
            self.behaviour
                .map_or_else(String::new, |behaviour| format!(" --behaviour {behaviour}")),
            self.without
                .map_or_else(String::new, |guard| format!(" --without {guard}")),
            self.nodes
        )
    }
}

impl SimulationResults {
    fn write_summary(&self, page: &mut dyn Write) -> io::Result<()> {
        let counts = &self.counts;
        writeln!(
            page,
            "seed {}: {} worlds of up to {} nodes, {} simulated seconds in {:.1} s: {} times real time, {} events a second",
            self.seed,
            self.runs,
            self.nodes,
            counts.simulated.as_secs(),
            self.took.as_secs_f64(),
            self.times_real_time(),
            self.per_second(counts.events)
        )?;
        writeln!(
            page,
            "{} terms, {} changes of owner, one every {:.1} s; {} faults; {} writes, {} acknowledged",
            counts.terms,
            counts.changes,
            counts.simulated.as_secs_f64() / (counts.changes.max(1) as f64),
            counts.all_faults(),
            counts.writes,
            counts.acknowledged
        )?;
        writeln!(
            page,
            "{} exposed writes, {} in persistent mode with APTPL; {} admitted by a late REGISTER; \
             the disk was unreserved for at most {} ms under a live owner",
            counts.exposed,
            counts.exposed_with_aptpl,
            counts.let_in,
            whole_ms(counts.open_longest)
        )?;
        writeln!(
            page,
            "{} acknowledged records and {} late writes went through the real log implementation; {} logs were not fully checked",
            counts.acknowledged_in_logs, counts.late_log_writes, counts.logs_exposed
        )?;
        writeln!(
            page,
            "{} promised pauses survived; {} host stalls reported to owners; {} worlds recovered, the slowest in {} ms; \
             smallest margin to the predicted bound: {}.{} %\n",
            counts.pauses_survived,
            counts.stalls,
            counts.healed,
            whole_ms(counts.healed_longest),
            counts.healed_room_per_mille / 10,
            counts.healed_room_per_mille % 10
        )
    }

    fn write_tables(&self, page: &mut dyn Write) -> io::Result<()> {
        let counts = &self.counts;
        let faults = counts.faults().into_iter();
        let faults = faults.map(|(kind, count)| (kind.name(), count));
        write_tally(page, "faults", faults.chain(counts.san_faults.clone()))?;
        write_tally(page, "exceptions allowed by the checkers", counts.excuses())?;
        for (kind, limits) in [
            ("SAN worlds", &counts.san_worlds),
            ("storms", &counts.storm_worlds),
        ] {
            let (worlds, excused) = (limits.played, limits.excused);
            let heading = format!("{worlds} {kind}, of which a documented limit excuses {excused}");
            write_tally(page, &heading, limits.by_limit.clone())?;
        }
        write_tally(page, "transitions within a stage", counts.turns())?;
        for mode in [Mode::Persistent, Mode::Spc2] {
            let taken = counts.transitions(mode);
            if taken.is_empty() {
                continue;
            }
            writeln!(
                page,
                "{HEADING_STYLE}transitions, {}{HEADING_STYLE:#}",
                mode.name()
            )?;
            let state = Column::left(18).gap(1);
            let mut table =
                Table::indented(2, &[state, Column::FIT.gap(1), state, Column::right(12)]);
            for ((from, to), count) in taken {
                table.row(&[&from.name(), &"->", &to.name(), &count]);
            }
            table.write(page)?;
        }
        writeln!(
            page,
            "{HEADING_STYLE}guards{HEADING_STYLE:#}, and how often disabling each changed the outcome in {} trial inputs",
            counts.guard_trials
        )?;
        let mut table = Table::indented(2, &[Column::left(28).gap(1), Column::right(12)]);
        for (guard, count) in counts.guards() {
            table.row(&[&guard.name(), &count]);
        }
        table.write(page)?;
        writeln!(page)
    }
}

fn write_tally(
    page: &mut dyn Write,
    heading: &str,
    rows: impl IntoIterator<Item = (&'static str, u64)>,
) -> io::Result<()> {
    writeln!(page, "{HEADING_STYLE}{heading}{HEADING_STYLE:#}")?;
    let mut table = Table::indented(2, &[Column::left(48).gap(1), Column::right(12)]);
    for (name, count) in rows {
        table.row(&[&name, &count]);
    }
    table.write(page)
}

/// The kind of a line in the timeline of a simulated arbitration.
enum TimelineEntry {
    Violation,
    Detail,
    Event,
}

impl TimelineEntry {
    fn of(line: &str) -> Self {
        if line.contains("VIOLATED") {
            Self::Violation
        } else if line.contains("!!") || line.contains("    ") {
            Self::Detail
        } else {
            Self::Event
        }
    }
}
