//! `qctl bench failover`: measures how long it takes to replace a failed owner.
//!
//! Each cause of failure is measured with its own set of contenders. A run injects the fault into
//! the current owner, waits for the next owner, and restarts the failed node. The injection times
//! are spread evenly over the interval between challenges.

use super::contender_pool::{ContenderPool, check_stepped_down};
use super::events::{Check, Run};
use super::proxy::Proxy;
use super::series::{Sample, Series};
use super::test_disk::TestDisk;
use super::{BenchSetup, Contended, cycle_offset_of_run, finish, peer};
use crate::arbitrate::record::What;
use crate::common::Context;
use crate::common::clock::ms;
use crate::common::exit::{Exit, Failure};
use crate::common::timer_probe::TimerProbe;
use crate::contest::Contest;
use crate::contest::phases::Phases;
use nix::sys::signal::Signal;
use std::collections::BTreeMap;
use std::time::Duration;

/// `qctl bench failover`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
The owner is made to fail --runs times in each of these ways: killed (SIGKILL),
stopped (SIGSTOP, then resumed after the takeover), and cut off (all its network
traffic is blocked; iscsi:// only).

Examples:
  qctl bench failover
      on an emulated disk, with the default profile
  qctl bench failover --cause killed --runs 100 --profile fast \\
      --html failover.html
  qctl bench failover --peer sanlock
      compare with another system

Exits with 36 if a deposed owner kept acting as the owner or did not exit with
106. Also exits with 36 if a healthy owner lost the disk, which means that this
host is too busy for the profile.")]
pub(super) struct Args {
    #[command(flatten)]
    contended: Contended,
    /// Number of failovers for each cause
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    runs: u32,
    /// How the owner fails; may be repeated. By default, all causes are measured
    #[arg(long, value_enum)]
    cause: Vec<Cause>,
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
}

impl Args {
    /// Runs the benchmark.
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let mut contest = Contest::new();
        let Some(begun) = self.contended.begin("failover", context)? else {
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
            undisturbed: Check::new("an owner that nobody struck stayed the owner"),
            stood_down: Check::new("who lost the disk stood down, and ended with 106"),
            no_overlap: Check::new("who lost the disk knew before the next owner started anything"),
        };
        let mut medians = peer::FailoverMedians::default();
        for cause in self.causes() {
            let proxies = if cause == Cause::CutOff {
                match start_proxies(&site, self.contended.contenders)? {
                    Some(proxies) => proxies,
                    None => {
                        outcome.remarks.push(format!(
                            "skipped the network failure runs: {} has no network connection that the benchmark can cut",
                            site.name()
                        ));
                        continue;
                    }
                }
            } else {
                BTreeMap::new()
            };
            let mut pool = ContenderPool::new(&mut contest, &site, terms);
            let measured = bench.run_contest(&mut pool, cause, &proxies, self.runs, context)?;
            if cause == Cause::Killed {
                medians.takeover_s = measured.owner.median_s();
                medians.fencing_s = measured.beyond.median_s();
            }
            outcome
                .series
                .extend([measured.held, measured.owner, measured.beyond]);
        }
        if terms.has_log {
            // The last owner left the disk reserved for a hand-over, so release the disk now.
            ContenderPool::new(&mut contest, &site, &without_log).release_parked_disk()?;
        }
        outcome.peers = peer::figures(
            &self.contended.peer,
            medians,
            &contest,
            &site,
            self.contended.no_abort,
            context,
        )?;
        outcome.series.push(Series::timer_delays(&bench.probe));
        outcome.checks = [bench.undisturbed, bench.stood_down, bench.no_overlap]
            .into_iter()
            .filter(|check| check.passed + check.failed > 0)
            .collect();
        outcome.conditions.record_final_load();
        finish(&outcome, self.contended.html.as_deref(), context)
    }

    fn causes(&self) -> Vec<Cause> {
        if self.cause.is_empty() {
            Cause::ALL.to_vec()
        } else {
            self.cause.clone()
        }
    }
}

struct Bench {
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

impl Bench {
    fn run_contest(
        &mut self,
        pool: &mut ContenderPool<'_>,
        cause: Cause,
        proxies: &BTreeMap<u8, Proxy>,
        runs: u32,
        context: &mut Context,
    ) -> Result<CauseMeasurements, Failure> {
        let named = |what: &str| Series::new(format!("owner {}: {what}", cause.name()), "ms");
        let mut measured = CauseMeasurements {
            held: named("next held"),
            owner: named("next owner"),
            beyond: named("beyond the wait"),
        };
        for (node, proxy) in proxies {
            pool.set_disk_name(*node, proxy.url().to_owned());
        }
        for node in 1..=self.contenders {
            pool.start(node, false)?;
        }
        let mut owner = pool.wait_until_ready(None, 0)?;
        let mut since_ns = crate::common::clock::now().monotonic_ns;
        for run in 1..=runs {
            pool.collect_events_for(self.cycle.mul_f64(cycle_offset_of_run(run)))?;
            if let Some(next) = pool.owner_since(since_ns) {
                let words = format!("node {owner} lost the disk to node {next} in run {run}");
                self.undisturbed.record_run(Err(words));
                pool.wait_for_exit(owner)?;
                pool.start(owner, false)?;
                pool.wait_until_contending(owner)?;
                owner = next;
            } else {
                self.undisturbed.record_run(Ok(()));
            }
            let _before = self.probe.take_worst_delay();
            let lost_ns = match cause {
                Cause::Killed => pool.signal(owner, Signal::SIGKILL),
                Cause::Stopped => pool.signal(owner, Signal::SIGSTOP),
                Cause::CutOff => {
                    let at_ns = crate::common::clock::now().monotonic_ns;
                    proxies.get(&owner).into_iter().for_each(Proxy::cut);
                    at_ns
                }
            };
            let next = pool.wait_until_ready(Some(owner), lost_ns)?;
            since_ns = crate::common::clock::now().monotonic_ns;
            let lateness = self.probe.take_worst_delay();
            let late = lateness > self.lateness;
            let phases = Phases::of(&pool.records, next, lost_ns)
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
            context.output.event(&Run {
                name: &format!("owner {}", cause.name()),
                run: run as usize,
                of: runs as usize,
                value: phases.owner_ms,
                unit: "ms",
                lateness_ms: ms(lateness),
                late,
            })?;
            self.check_deposed_owner(pool, cause, owner, lost_ns, phases)?;
            proxies.get(&owner).into_iter().for_each(Proxy::heal);
            pool.start(owner, false)?;
            pool.wait_until_contending(owner)?;
            pool.prune_events();
            owner = next;
        }
        pool.stop_all(Some(owner))?;
        Ok(measured)
    }

    /// Checks how the owner that lost the disk behaves once it can run again.
    fn check_deposed_owner(
        &mut self,
        pool: &mut ContenderPool<'_>,
        cause: Cause,
        loser: u8,
        lost_ns: u64,
        phases: Phases,
    ) -> Result<(), Failure> {
        let since_ns = match cause {
            Cause::Killed => {
                pool.wait_for_exit(loser)?;
                return Ok(());
            }
            Cause::Stopped => pool.signal(loser, Signal::SIGCONT),
            // A reservation check that was in flight when the network was cut may still have
            // completed.
            Cause::CutOff => lost_ns + 5_000_000,
        };
        let code = pool.wait_for_exit(loser)?;
        check_stepped_down(&mut self.stood_down, pool, loser, since_ns, code);
        if cause == Cause::CutOff {
            let knew = pool
                .events_since(loser, lost_ns)
                .find(|record| matches!(record.what, What::Fenced { .. } | What::Stopped { .. }));
            let knew_ms =
                knew.map(|record| ms(Duration::from_nanos(record.monotonic_ns - lost_ns)));
            self.no_overlap.record_run(match knew_ms {
                Some(knew_ms) if knew_ms <= phases.owner_ms => Ok(()),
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

/// Starts a proxy for each contender, so that its network can be cut.
fn start_proxies(site: &TestDisk, contenders: u8) -> Result<Option<BTreeMap<u8, Proxy>>, Failure> {
    let mut proxies = BTreeMap::new();
    for node in 1..=contenders {
        match Proxy::start(site.name_of(node)) {
            None => return Ok(None),
            Some(Ok(proxy)) => {
                proxies.insert(node, proxy);
            }
            Some(Err(error)) => {
                return Err(Failure::new(
                    Exit::CannotOpen,
                    format!("cannot open a proxy port for the network failure runs: {error}"),
                    "skip those runs: --cause killed --cause stopped",
                ));
            }
        }
    }
    Ok(Some(proxies))
}

fn missing_events_error(node: u8) -> Failure {
    Failure::new(
        Exit::Unknown,
        format!("node {node} became the owner without reporting its takeover events"),
        "report this",
    )
}
