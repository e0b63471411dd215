//! `qctl bench failover`: measures how long it takes to replace a failed owner.
//!
//! Each cause of failure is measured with its own set of contenders. A run injects the fault into
//! the current owner, waits for the next owner, and restarts the failed node. The injection times
//! are spread evenly over the interval between challenges.

use super::contender_pool::{ContenderPool, FaultTime, check_stepped_down};
use super::events::{Check, Run};
use super::node::{Action, ContenderOptions, SKIP_CUT_OFF};
use super::pause::Pauses;
use super::proxy::Proxy;
use super::remote::{Destination, Remote};
use super::series::{Sample, Series};
use super::{BenchSetup, Contended, cycle_offset_of_run, finish, peer};
use crate::arbitrate::record::What;
use crate::common::Context;
use crate::common::clock::ms;
use crate::common::exit::{Exit, Failure};
use crate::common::timer_probe::TimerProbe;
use crate::contest::Contest;
use crate::contest::phases::Phases;
use quorum_protocol::arbitration::Mode;
use std::time::Duration;

/// `qctl bench failover`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
The owner is made to fail --runs times in each of these ways: killed (SIGKILL),
stopped (SIGSTOP, then resumed after the takeover), and cut off (all its network
traffic is blocked; iscsi:// only).

With --with, one contender runs here and one on HOST, and they fail in turn.
HOST needs the same version of qctl. The clocks need not agree: each takeover
is timed on the survivor's clock, and is too long by at most its reported
uncertainty, about one ssh round trip.

Examples:
  qctl bench failover
      on an emulated disk, with the default profile
  qctl bench failover --cause killed --runs 100 --profile fast \\
      --html failover.html
  qctl bench failover /dev/mapper/spare --with node2 --yes
      between this machine and another
  qctl bench failover --cause killed --pause 10s --runs 3
      also pause the whole disk, which the owner's command must outlast
  qctl bench failover --peer sanlock
      compare with another system

Exits with 36 if a deposed owner kept acting as the owner or did not exit with
106. Also exits with 36 if a healthy owner lost the disk, which means that this
host is too busy for the profile, and at once if the disk is too slow for it.")]
pub(super) struct Args {
    /// Number of failovers for each cause
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    runs: u32,
    /// How the owner fails; may be repeated. By default, all causes are measured
    #[arg(long, value_enum)]
    cause: Vec<Cause>,
    /// Also pause the whole disk for this long, under contenders with --freeze-for (iscsi:// only)
    #[arg(long, value_name = "DURATION", value_parser = crate::common::args::parse_positive_duration)]
    pause: Option<Duration>,
    /// Contend with another machine (HOST or USER@HOST), through ssh
    #[arg(
        long,
        value_name = "HOST",
        requires = "disks",
        conflicts_with = "contenders"
    )]
    with: Option<String>,
    /// The disk's name on that machine, if it is not found by its URL or WWID
    #[arg(long, value_name = "DISK", requires = "with")]
    second: Option<String>,
    #[command(flatten)]
    contended: Contended,
}

/// How an owner fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
enum Cause {
    /// SIGKILL
    Killed,
    /// SIGSTOP, and SIGCONT after the takeover
    Stopped,
    /// The owner's network drops all traffic
    CutOff,
}

impl Cause {
    const ALL: [Self; 3] = [Self::Killed, Self::Stopped, Self::CutOff];

    const fn fault(self) -> Action {
        match self {
            Self::Killed => Action::Kill,
            Self::Stopped => Action::Suspend,
            Self::CutOff => Action::Cut,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Killed => "killed",
            Self::Stopped => "stopped",
            Self::CutOff => "cut off",
        }
    }
}

/// The measurements for one cause.
struct CauseMeasurements {
    held: Series,
    owner: Series,
    beyond: Series,
    /// By how much `held` and `owner` can be too long. Empty on a single host.
    uncertainty: Series,
}

impl Args {
    /// Runs the benchmark.
    pub(super) fn run(mut self, context: &mut Context) -> Result<Exit, Failure> {
        self.validate()?;
        if self.with.is_some() {
            self.contended.contenders = 2;
        }
        let mut contest = Contest::with_hangup();
        let other = self.with.as_deref().map(|host| Destination {
            host,
            disk: self.second.as_deref(),
            contest: &contest,
        });
        let Some(begun) = self.contended.begin("failover", other, context)? else {
            return Ok(Exit::Done);
        };
        let BenchSetup {
            site,
            times,
            without_log,
            with_log,
            mut outcome,
        } = begun;
        let terms = with_log.as_ref().unwrap_or(&without_log);
        let mut bench = Bench {
            contenders: self.contended.contenders,
            cycle: times.challenge_wait + times.defend_interval,
            lateness: times.lateness,
            probe: TimerProbe::start(),
            remote: site.remote.as_ref(),
            undisturbed: Check::new("an owner that nobody struck stayed the owner"),
            stood_down: Check::new("who lost the disk stood down, and ended with 106"),
            no_overlap: Check::new("who lost the disk knew before the next owner started anything"),
        };
        let mut takeover_s = None;
        for cause in self.causes() {
            if let (Cause::CutOff, Some(why)) = (cause, self.why_no_cut()) {
                outcome
                    .remarks
                    .push(format!("skipped the network failure runs: {why}"));
                continue;
            }
            let mut pool = ContenderPool::new(&mut contest, &site, terms);
            let measured = bench.run_contest(&mut pool, cause, self.runs, context)?;
            if cause == Cause::Killed {
                takeover_s = measured.owner.median_s();
            }
            outcome
                .series
                .extend([measured.held, measured.owner, measured.beyond]);
            if let Some(summary) = measured.uncertainty.summary() {
                outcome.remarks.push(format!(
                    "owner {}: timed on the survivor's clock; each time is too long by at most {:.3} ms",
                    cause.name(), summary.max
                ));
                outcome.series.push(measured.uncertainty);
            }
        }
        let mut outlasted = None;
        if let Some(length) = self.pause {
            let options = ContenderOptions {
                pause: self.pause,
                ..terms.clone()
            };
            let pauses = Pauses {
                length,
                runs: self.runs,
                contenders: bench.contenders,
                times,
                probe: &bench.probe,
            };
            let mut pool = ContenderPool::new(&mut contest, &site, &options);
            let (series, check) = pauses.measure(&mut pool, context)?;
            outcome.series.push(series);
            outlasted = Some(check);
        }
        // The last owner has left the disk reserved, and the peers need a free one.
        if !self.contended.peer.is_empty() {
            site.remove_leftovers()?;
        }
        outcome.peers = peer::figures(
            &self.contended.peer,
            takeover_s,
            &contest,
            &site,
            self.contended.no_abort,
            context,
        )?;
        outcome.series.push(Series::timer_delays(&bench.probe));
        outcome.checks = [bench.undisturbed, bench.stood_down, bench.no_overlap]
            .into_iter()
            .chain(outlasted)
            .filter(|check| check.passed + check.failed > 0)
            .collect();
        outcome.conditions.record_final_load();
        finish(&outcome, self.contended.html.as_deref(), context)
    }

    /// Rejects arguments that cannot give a valid measurement, before the disk is touched.
    fn validate(&self) -> Result<(), Failure> {
        let log = self.contended.log.as_deref();
        if self.with.is_some() && log.is_some_and(|log| log != "disk") {
            return Err(Failure::usage(
                "with --with, the log must be on the disk, because a path may name something else \
                 on the other host",
                "use --log disk, or omit --log",
            ));
        }
        if self.pause.is_some()
            && (self.why_no_cut().is_some() || self.contended.mode() == Mode::Spc2)
        {
            return Err(Failure::usage(
                "--pause needs an iscsi:// disk with persistent reservations",
                "omit --pause, or use the emulated disk with --mode pr",
            ));
        }
        let only_cuts = self.causes().iter().all(|cause| *cause == Cause::CutOff);
        match self.why_no_cut().filter(|_| only_cuts) {
            Some(why) => Err(Failure::new(
                Exit::Unsupported,
                format!("the network failure runs are impossible: {why}"),
                format!("use an iscsi:// URL, or {SKIP_CUT_OFF}"),
            )),
            None => Ok(()),
        }
    }

    /// Returns why an owner cannot be cut off, or `None` if it can.
    fn why_no_cut(&self) -> Option<String> {
        let mut names = self.contended.disks.iter().chain(&self.second);
        let name = names.find(|name| !Proxy::supports(name))?;
        Some(format!(
            "{name} has no network connection that the benchmark can cut"
        ))
    }

    fn causes(&self) -> Vec<Cause> {
        if self.cause.is_empty() {
            Cause::ALL.to_vec()
        } else {
            self.cause.clone()
        }
    }
}

struct Bench<'a> {
    remote: Option<&'a Remote>,
    contenders: u8,
    /// The interval at which each waiting contender challenges the disk's owner.
    cycle: Duration,
    /// A run counts as late if this host's timers are delayed by more than this.
    lateness: Duration,
    probe: TimerProbe,
    undisturbed: Check,
    stood_down: Check,
    no_overlap: Check,
}

impl Bench<'_> {
    fn run_contest(
        &mut self,
        pool: &mut ContenderPool<'_>,
        cause: Cause,
        runs: u32,
        context: &mut Context,
    ) -> Result<CauseMeasurements, Failure> {
        let named = |what: &str| Series::new(format!("owner {}: {what}", cause.name()), "ms");
        let mut measured = CauseMeasurements {
            held: named("next held"),
            owner: named("next owner"),
            beyond: named("beyond the wait"),
            uncertainty: named("uncertainty"),
        };
        if cause == Cause::CutOff {
            pool.use_proxies();
        }
        for node in 1..=self.contenders {
            pool.start(node, false)?;
        }
        pool.wait_until_all_started()?;
        let mut owner = pool.wait_until_ready(None, 0)?;
        for run in 1..=runs {
            pool.collect_events_for(self.cycle.mul_f64(cycle_offset_of_run(run)))?;
            if let Some(next) = pool.owner_since(0).filter(|latest| *latest != owner) {
                let words = format!("node {owner} lost the disk to node {next} in run {run}");
                self.undisturbed.record_run(Err(words));
                pool.wait_for_exit(owner)?;
                pool.start(owner, false)?;
                pool.wait_until_contending(owner)?;
                owner = next;
            } else {
                self.undisturbed.record_run(Ok(()));
            }
            let before = self.take_worst_delay()?;
            let fault = pool.inject(owner, cause.fault())?;
            let next = pool.wait_until_ready(Some(owner), fault.survivor_ns)?;
            let lateness = lateness_of_run(before, self.take_worst_delay()?, self.lateness);
            let late = lateness > self.lateness;
            let phases = Phases::of(&pool.records, next, fault.survivor_ns)
                .ok_or_else(|| missing_events_error(next))?;
            let sample = |value| Sample {
                value,
                late,
                phases: Some(phases),
            };
            measured.held.samples.push(sample(phases.held_ms));
            measured.owner.samples.push(Sample {
                phases: None,
                ..sample(phases.owner_ms)
            });
            measured.beyond.samples.push(Sample {
                phases: None,
                ..sample(phases.beyond_wait_ms)
            });
            if let Some(uncertainty) = fault.uncertainty {
                measured.uncertainty.push(ms(uncertainty), late);
            }
            context.output.event(&Run {
                name: &format!("owner {}", cause.name()),
                run: run as usize,
                of: runs as usize,
                value: phases.owner_ms,
                unit: "ms",
                lateness_ms: ms(lateness),
                late,
            })?;
            self.check_deposed_owner(pool, cause, owner, fault, phases)?;
            pool.start(owner, false)?;
            pool.wait_until_contending(owner)?;
            pool.prune_events();
            owner = next;
        }
        pool.stop_all(Some(owner))?;
        Ok(measured)
    }

    /// Returns the worst timer delay of any host since the previous call.
    fn take_worst_delay(&self) -> Result<Duration, Failure> {
        let there = self.remote.map(Remote::take_worst_delay).transpose()?;
        Ok(self.probe.take_worst_delay().max(there.unwrap_or_default()))
    }

    /// Checks how the owner that lost the disk behaves once it can run again.
    fn check_deposed_owner(
        &mut self,
        pool: &mut ContenderPool<'_>,
        cause: Cause,
        loser: u8,
        fault: FaultTime,
        phases: Phases,
    ) -> Result<(), Failure> {
        let lost_ns = fault.victim_ns;
        let since_ns = match cause {
            Cause::Killed => {
                pool.wait_for_exit(loser)?;
                return Ok(());
            }
            Cause::Stopped => pool.perform(loser, Action::Resume)?,
            // A reservation check that was in flight when the network was cut may still have
            // completed.
            Cause::CutOff => lost_ns.saturating_add(5_000_000),
        };
        let code = pool.wait_for_exit(loser)?;
        check_stepped_down(&mut self.stood_down, pool, loser, since_ns, code);
        if cause == Cause::CutOff {
            let knew = pool
                .events_since(loser, lost_ns)
                .find(|record| matches!(record.what, What::Fenced { .. } | What::Stopped { .. }));
            let knew_ms =
                knew.map(|record| ms(Duration::from_nanos(record.monotonic_ns - lost_ns)));
            let earliest_owner_ms = phases.owner_ms - fault.uncertainty.map_or(0.0, ms);
            self.no_overlap.record_run(match knew_ms {
                Some(knew_ms) if knew_ms <= earliest_owner_ms => Ok(()),
                // Within the uncertainty, the order of the two events is unknown.
                Some(knew_ms) if knew_ms <= phases.owner_ms => return Ok(()),
                Some(knew_ms) => Err(format!(
                    "node {loser} detected the loss {:.1} ms after the takeover",
                    knew_ms - phases.owner_ms
                )),
                None => Err(format!("node {loser} never reported losing the disk")),
            });
        }
        Ok(())
    }
}

fn missing_events_error(node: u8) -> Failure {
    Failure::new(
        Exit::Unknown,
        format!("node {node} became the owner without reporting its takeover events"),
        "report this",
    )
}

/// Returns the delay by which a run is judged. A stall before the fault counts too, because the owner
/// may already have lost the disk, which makes the takeover look too short.
fn lateness_of_run(before: Duration, during: Duration, tolerated: Duration) -> Duration {
    if before > tolerated {
        before.max(during)
    } else {
        during
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, lateness_of_run};

    #[test]
    fn stall_before_the_fault_makes_a_run_late() {
        let ms = Duration::from_millis;
        assert_eq!(lateness_of_run(ms(1000), ms(2), ms(40)), ms(1000));
        assert_eq!(lateness_of_run(ms(30), ms(2), ms(40)), ms(2));
    }
}
