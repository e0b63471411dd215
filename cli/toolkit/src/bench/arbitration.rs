//! `qctl bench arbitration`: measures taking a free disk, handing it over, and defending it.

use super::contender_pool::ContenderPool;
use super::events::{Check, Run};
use super::series::{Sample, Series};
use super::{BenchSetup, Contended, cycle_offset_of_run, finish, peer};
use crate::arbitrate::record::What;
use crate::common::Context;
use crate::common::clock::{self, ms};
use crate::common::exit::{Exit, Failure};
use crate::common::timer_probe::TimerProbe;
use crate::contest::Contest;
use crate::contest::phases::Phases;
use nix::sys::signal::Signal;
use quorum_host::proc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Name of the series in which the owner parks the disk for a hand-over without notifying the other
/// nodes.
const PARKED_SERIES_NAME: &str = "parked";

/// Name of the series in which the owner parks the disk for a hand-over and the next owner is
/// notified.
const PARKED_NOTIFIED_SERIES_NAME: &str = "parked, and the next told";

/// Interval between resource usage samples of the process that defends the disk.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// `qctl bench arbitration`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Measures three things:
  take       One contender takes a free disk, and its commands are counted.
  hand-over  The owner is asked to stop, and the next node takes the disk. With
             a quorum log, the owner parks; the others are notified (SIGUSR1)
             or detect it by polling. Without a log, the next node waits as it
             would for a failed owner.
  defence    The owner defends the disk against all other contenders while its
             CPU time, memory and clean rounds are recorded.

Examples:
  qctl bench arbitration
      on an emulated disk
  qctl bench arbitration --runs 100 --mode scsi2
  qctl bench arbitration --runs 1 --defend 10m --load
      is a live owner ever deposed on a busy host?

Exits with 36 if the owner was deposed.")]
pub(super) struct Args {
    #[command(flatten)]
    contended: Contended,
    /// Number of takes, and of hand-overs
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    runs: u32,
    /// How long to measure the owner while it defends
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = crate::common::args::parse_duration)]
    defend: Duration,
    /// Keep every CPU busy while the owner defends
    #[arg(long)]
    load: bool,
}

impl Args {
    /// Runs the benchmark.
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let mut contest = Contest::with_hangup();
        let Some(begun) = self.contended.begin("arbitration", None, context)? else {
            return Ok(Exit::Done);
        };
        let BenchSetup {
            site,
            times,
            without_log,
            with_log,
            mut outcome,
        } = begun;
        let mut bench = Bench {
            args: &self,
            lateness: times.lateness,
            cycle: times.challenge_wait + times.defend_interval,
            probe: TimerProbe::start(),
            series: Vec::new(),
            deposed: Check::new("a live owner was not deposed"),
        };
        bench.measure_acquisitions(
            &mut ContenderPool::new(&mut contest, &site, &without_log),
            context,
        )?;
        match &with_log {
            // This benchmark needs persistent reservations. A node reads the log's hand-over marker
            // only if it has a registered key, and SPC-2 has no keys.
            Some(terms) if !terms.scsi2 => {
                bench.measure_parking(
                    &mut ContenderPool::new(&mut contest, &site, terms),
                    context,
                )?;
            }
            Some(_) => outcome.remarks.push(
                "skipped the benchmark of hand-overs through the log, which needs --mode pr".to_owned(),
            ),
            None => outcome.remarks.push(
                "skipped the benchmark of hand-overs through the log, which needs a quorum log (--log WHERE)".to_owned(),
            ),
        }
        bench.measure_contest(
            &mut ContenderPool::new(&mut contest, &site, &without_log),
            context,
        )?;
        let Bench {
            probe,
            mut series,
            deposed,
            ..
        } = bench;
        series.push(Series::timer_delays(&probe));
        outcome.peers = peer::hand_over_figures(&self.contended.peer, &contest, context)?;
        outcome.series = series;
        outcome.checks = vec![deposed];
        outcome.conditions.record_final_load();
        finish(&outcome, self.contended.html.as_deref(), context)
    }
}

struct Bench<'a> {
    args: &'a Args,
    lateness: Duration,
    /// The interval at which each waiting contender challenges the disk's owner.
    cycle: Duration,
    probe: TimerProbe,
    series: Vec<Series>,
    deposed: Check,
}

impl Bench<'_> {
    /// Measures a single contender repeatedly taking a free disk.
    fn measure_acquisitions(
        &mut self,
        pool: &mut ContenderPool<'_>,
        context: &mut Context,
    ) -> Result<(), Failure> {
        let mut held = Series::new("take: held", "ms");
        let mut beyond = Series::new("take: beyond the wait", "ms");
        let mut commands = Series::new("take: commands to held", "commands");
        let mut polls = Series::new("take: of these, TEST UNIT READY", "commands");
        for run in 1..=self.args.runs {
            let _before = self.probe.take_worst_delay();
            pool.start(1, true)?;
            pool.wait_until_held(1)?;
            let sent = pool.count_sent_commands(1)?;
            pool.wait_until_ready(None, 0)?;
            let (lateness, late) = self.lateness();
            let began_ns = started_at(pool, 1).unwrap_or_default();
            let phases = Phases::of(&pool.records, 1, began_ns).ok_or_else(missing_events_error)?;
            held.samples.push(Sample {
                value: phases.held_ms,
                late,
                phases: Some(phases),
            });
            beyond.push(phases.beyond_wait_ms, late);
            commands.push(f64::from(sent.all), late);
            polls.push(f64::from(sent.polls), late);
            self.report_run("take", run, phases.held_ms, lateness, context)?;
            pool.stop(1)?;
            pool.records.clear();
        }
        self.series.extend([held, beyond, commands, polls]);
        Ok(())
    }

    /// Measures hand-overs in which the owner keeps its reservation and writes a hand-over mark to
    /// the log. Runs with and without notifying the waiting nodes. The waiting nodes also poll for
    /// the mark ten times per defend interval.
    fn measure_parking(
        &mut self,
        pool: &mut ContenderPool<'_>,
        context: &mut Context,
    ) -> Result<(), Failure> {
        for node in 1..=self.args.contended.contenders {
            pool.start(node, false)?;
        }
        let mut owner = pool.wait_until_ready(None, 0)?;
        let mut since_ns = clock::now().monotonic_ns;
        let mut found = [
            (true, PARKED_NOTIFIED_SERIES_NAME),
            (false, PARKED_SERIES_NAME),
        ]
        .map(|(notified, name)| {
            let named = |what: &str| Series::new(format!("{name}: {what}"), "ms");
            (notified, name, named("next held"), named("next owner"))
        });
        for run in 1..=self.args.runs {
            for (notified, name, held, next_owner) in &mut found {
                pool.collect_events_for(self.cycle.mul_f64(cycle_offset_of_run(run)))?;
                let _before = self.probe.take_worst_delay();
                let lost = pool.find_loss_event(owner, since_ns).is_some();
                let asked_ns = pool.signal(owner, Signal::SIGTERM);
                let parked = !lost && pool.wait_until_parked(owner)?;
                if *notified {
                    pool.notify_hand_over(owner);
                }
                let from_ns = if lost { since_ns } else { asked_ns };
                let next = pool.wait_until_ready(Some(owner), from_ns)?;
                let (lateness, late) = self.lateness();
                if parked {
                    let phases = Phases::of(&pool.records, next, asked_ns)
                        .ok_or_else(missing_events_error)?;
                    held.samples.push(Sample {
                        value: phases.held_ms,
                        late,
                        phases: Some(phases),
                    });
                    next_owner.push(phases.owner_ms, late);
                    self.report_run(name, run, phases.owner_ms, lateness, context)?;
                } else {
                    let words = format!("node {owner} lost the disk before hand-over {run}");
                    self.deposed.record_run(Err(words));
                }
                since_ns = clock::now().monotonic_ns;
                pool.wait_for_exit(owner)?;
                pool.start(owner, false)?;
                pool.wait_until_contending(owner)?;
                pool.prune_events();
                owner = next;
            }
        }
        for (_, _, held, next_owner) in found {
            self.series.extend([held, next_owner]);
        }
        pool.stop_all(Some(owner))
    }

    /// Measures hand-overs without a log, then measures how the last owner
    /// defends it.
    fn measure_contest(
        &mut self,
        pool: &mut ContenderPool<'_>,
        context: &mut Context,
    ) -> Result<(), Failure> {
        for node in 1..=self.args.contended.contenders {
            pool.start(node, false)?;
        }
        let mut owner = pool.wait_for_new_owner(None)?;
        let mut held = Series::new("hand-over: next held", "ms");
        let mut next_owner = Series::new("hand-over: next owner", "ms");
        for run in 1..=self.args.runs {
            let _before = self.probe.take_worst_delay();
            let asked_ns = pool.signal(owner, Signal::SIGTERM);
            let next = pool.wait_for_new_owner(Some(owner))?;
            let (lateness, late) = self.lateness();
            let phases =
                Phases::of(&pool.records, next, asked_ns).ok_or_else(missing_events_error)?;
            held.samples.push(Sample {
                value: phases.held_ms,
                late,
                phases: Some(phases),
            });
            next_owner.push(phases.owner_ms, late);
            self.report_run("hand-over", run, phases.owner_ms, lateness, context)?;
            pool.wait_for_exit(owner)?;
            pool.start(owner, false)?;
            pool.wait_until_contending(owner)?;
            pool.prune_events();
            owner = next;
        }
        self.series.extend([held, next_owner]);
        let seconds = self.args.defend.as_secs_f64();
        context
            .output
            .message(&format!("measuring the owner's defence for {seconds} s"));
        self.measure_defence(pool, owner)?;
        pool.stop_all(pool.owner_since(0))
    }

    fn measure_defence(&mut self, pool: &mut ContenderPool<'_>, owner: u8) -> Result<(), Failure> {
        let mut held = true;
        let mut cpu = Series::new("defender: processor time", "% of a core");
        let mut resident = Series::new("defender: resident", "MiB");
        let mut age = Series::new("defender: age of a proof", "ms");
        let load = self.args.load.then(CpuLoadGenerator::start);
        let began_ns = clock::now().monotonic_ns;
        let end = clock::since_boot() + self.args.defend;
        let _before = self.probe.take_worst_delay();
        while clock::since_boot() < end {
            let Some(pid) = pool.pid(owner) else { break };
            let (from, used) = (clock::since_boot(), cpu_time(pid));
            pool.collect_events_for(SAMPLE_INTERVAL)?;
            let span = clock::since_boot().saturating_sub(from).as_secs_f64();
            let late = self.lateness().1;
            if let (Some(before), Some(after)) = (used, cpu_time(pid)) {
                let share = after.saturating_sub(before).as_secs_f64() / span;
                cpu.push((share * 1e5).round() / 1e3, late);
            }
            if let Some(kib) = resident_kib(pid) {
                resident.push(f64::from(kib) / 1024.0, late);
            }
            if let Some(record) = pool.find_loss_event(owner, began_ns) {
                let after = Duration::from_nanos(record.monotonic_ns - began_ns);
                held = false;
                self.deposed.record_run(Err(format!(
                    "after {} s: {:?}",
                    after.as_secs(),
                    record.what
                )));
                break;
            }
        }
        drop(load);
        if held {
            self.deposed.record_run(Ok(()));
        }
        for record in pool.events_since(owner, began_ns) {
            if let What::Defended { age_ms } = record.what {
                age.push(age_ms, false);
            }
        }
        self.series.extend([cpu, resident, age]);
        Ok(())
    }

    fn lateness(&self) -> (Duration, bool) {
        let lateness = self.probe.take_worst_delay();
        (lateness, lateness > self.lateness)
    }

    fn report_run(
        &self,
        name: &str,
        run: u32,
        value: f64,
        lateness: Duration,
        context: &mut Context,
    ) -> Result<(), Failure> {
        context.output.event(&Run {
            name,
            run: run as usize,
            of: self.args.runs as usize,
            value,
            unit: "ms",
            lateness_ms: ms(lateness),
            late: lateness > self.lateness,
        })
    }
}

/// Returns when the node's current process started to arbitrate.
fn started_at(pool: &ContenderPool<'_>, node: u8) -> Option<u64> {
    let began = pool
        .events_since(node, 0)
        .filter(|record| matches!(record.what, What::Started { .. }));
    began.last().map(|record| record.monotonic_ns)
}

fn missing_events_error() -> Failure {
    Failure::new(
        Exit::Unknown,
        "a node became the owner without reporting its takeover events",
        "report this",
    )
}

/// Returns the total CPU time of all threads of a process.
fn cpu_time(pid: u32) -> Option<Duration> {
    let of_thread = |thread| {
        proc::read(thread, "schedstat")
            .split(' ')
            .next()?
            .parse()
            .ok()
    };
    let times = proc::threads(pid).into_iter().filter_map(of_thread);
    times
        .map(Duration::from_nanos)
        .reduce(Duration::saturating_add)
}

fn resident_kib(pid: u32) -> Option<u32> {
    u32::try_from(proc::Fields::status(pid).bytes("VmRSS")? >> 10).ok()
}

/// Keeps every CPU busy until it is dropped.
struct CpuLoadGenerator(Arc<AtomicBool>);

impl CpuLoadGenerator {
    fn start() -> Self {
        let over = Arc::new(AtomicBool::new(false));
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            let over = Arc::clone(&over);
            std::thread::spawn(move || {
                while !over.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        Self(over)
    }
}

impl Drop for CpuLoadGenerator {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
