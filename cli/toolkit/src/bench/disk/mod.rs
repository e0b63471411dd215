//! `qctl bench disk`: measures round trips of sequential commands, and the pauses between them.
//!
//! | module | contents |
//! |---|---|
//! | [`link`] | timed commands on one path at a time, and which failures mean a pause |
//! | [`reads`], [`changes`] | the commands of a round |
//! | [`samples`] | a bounded selection of one command's round trips |
//! | [`timeline`], [`pauses`], [`intervals`] | the run over time |
//! | [`worst`], [`survival`] | which profiles would have survived the run |
//! | [`progress`] | notices while a command is blocked |

mod changes;
mod intervals;
mod link;
mod pauses;
mod progress;
mod reads;
mod samples;
mod survival;
pub(super) mod timeline;
mod worst;

use super::conditions::Conditions;
use super::events::{BenchStarted, Outcome};
use super::series::Series;
use super::test_disk::{TestDisk, interrupted_error};
use super::{finish, report};
use crate::common::args::parse_positive_duration;
use crate::common::exit::{Exit, Failure};
use crate::common::output::SlowNotice;
use crate::common::timer_probe::TimerProbe;
use crate::common::{Context, clock};
use crate::contest::{Contest, InterruptFlag};
use crate::disk::capacity::fill_in_size;
use crate::disk::plan::Consent;
use changes::Changes;
use link::{Lap, Link, Trouble};
use progress::Progress;
use reads::{INQUIRY, Read};
use samples::Samples;
use std::path::PathBuf;
use std::time::Duration;
use timeline::Recorder;

/// A sample counts as late if this host's timers are delayed by more than this.
const LATE_SAMPLE_THRESHOLD: Duration = Duration::from_millis(1);

/// The wait before a command is repeated, and between two rounds under `--duration`.
const REST: Duration = Duration::from_millis(10);

/// Maximum number of samples that are kept for one command under `--duration`.
const SAMPLES_MAX: usize = 20_000;

/// `qctl bench disk`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
A pause of the disk is a result, not an error. The benchmark reports each pause,
and the profile and --freeze-for that would have survived. Ctrl-C ends the run
early and still prints the results.

Examples:
  qctl bench disk    the emulated target, over iSCSI on the loopback
  qctl bench disk /dev/sdb --runs 10000 --html disk.html
  qctl bench disk /dev/mapper/quorum --duration 10m --html disk.html
      while you fail a controller over
  qctl bench disk /dev/mapper/spare --duration 10m --write --yes
      also writes and reservation changes, on a blank disk")]
pub(super) struct Args {
    /// The disk
    #[arg(value_name = "DISK")]
    disk: Option<String>,
    /// Number of times to send each command
    #[arg(long, value_name = "N", default_value_t = 2000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    runs: u32,
    /// Run for this long instead, and until a pause that has begun is over
    #[arg(long, value_name = "DURATION", conflicts_with = "runs", value_parser = parse_positive_duration)]
    duration: Option<Duration>,
    /// Give up, and exit with 35, if the disk does not respond for this long
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_positive_duration)]
    pause_limit: Duration,
    /// Also time writes and reservation changes; needs a blank, unused disk and --yes
    #[arg(long)]
    write: bool,
    /// Write an HTML page with plots to this file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    #[command(flatten)]
    consent: Consent,
}

impl Args {
    /// Runs the benchmark.
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        if !self.write && (self.consent.yes || self.consent.dry_run) {
            return Err(Failure::usage(
                "--yes and --dry-run need --write, because the benchmark otherwise only reads",
                "add --write, or omit that option",
            ));
        }
        report::ensure_writable(self.html.as_deref())?;
        let interrupt = Contest::with_hangup().interrupt_flag();
        let disks: Vec<String> = self.disk.clone().into_iter().collect();
        let site = TestDisk::open(&disks, 1, context)?;
        let mut session = site.open_session(context)?;
        session.start_with_working_path();
        fill_in_size(&mut session);
        self.consent.check_wwid_prefix(&session)?;
        let mut changes = None;
        if self.write {
            changes = Changes::approve(&site, &mut session, &self.consent, context)?;
            if changes.is_none() {
                return Ok(Exit::Done);
            }
        }
        let mut remarks = Vec::new();
        if !session.speaks_scsi() {
            let why =
                "individual commands were not measured: this transport cannot send raw commands";
            remarks.push(why.to_owned());
        }
        let link = Link::new(session, self.pause_limit);
        let mut conditions = Conditions::now(site.name(), site.way.name(), &site.identity, None);
        context.output.event(&BenchStarted {
            bench: "disk",
            conditions: &conditions,
        })?;
        let mut run = Run {
            args: &self,
            recorder: Recorder::new(clock::since_boot(), link.usual),
            link,
            probe: TimerProbe::start(),
            interrupt,
            samples: Vec::new(),
            remarks,
            context,
        };
        let progress = Progress::start(run.link.silence.clone(), run.interrupt.clone());
        let ended = run.send_rounds(changes.as_mut());
        if let Some(changes) = &mut changes {
            changes.clean_up(&mut run.link);
        }
        drop(progress);
        conditions.record_final_load();
        let outcome = run.into_outcome(conditions);
        if ended.is_err() && !outcome.series.iter().any(Series::is_measurement) {
            return ended.map(|()| Exit::Done);
        }
        let exit = finish(&outcome, self.html.as_deref(), context)?;
        ended.map(|()| exit)
    }
}

/// A benchmark in progress.
struct Run<'a> {
    args: &'a Args,
    link: Link,
    recorder: Recorder,
    probe: TimerProbe,
    interrupt: InterruptFlag,
    /// The round trips of each command, in the order of first use.
    samples: Vec<Samples>,
    remarks: Vec<String>,
    context: &'a mut Context,
}

impl Run<'_> {
    /// Sends the commands in rotation, so that noise on this host affects all of them equally.
    fn send_rounds(&mut self, mut changes: Option<&mut Changes>) -> Result<(), Failure> {
        let Args { runs, duration, .. } = *self.args;
        let _notice = SlowNotice::new(match duration {
            Some(duration) => format!("measuring for {duration:?}; Ctrl-C ends the run early"),
            None => format!("still sending each command {runs} times"),
        });
        let (began, mut reads) = (clock::since_boot(), Read::all(&self.link));
        for round in 0_u64.. {
            let is_over = duration.map_or(round >= u64::from(runs), |duration| {
                clock::since_boot().saturating_sub(began) >= duration
            });
            if is_over || reads.is_empty() {
                break;
            }
            for read in std::mem::take(&mut reads) {
                match self.persist(|link| read.send(link))? {
                    Some(why) if round == 0 => {
                        self.remarks.push(read.describe_refusal(&why));
                        continue;
                    }
                    Some(_) => self.samples_of(read.name()).count_failure(),
                    None => {}
                }
                reads.push(read);
            }
            if let Some(cycle) = &mut changes
                && let Some(why) = self.persist(|link| cycle.send(link))?
            {
                cycle.clean_up(&mut self.link);
                let remark = format!("writes and reservation changes were stopped: {why}");
                self.context.output.message(&remark);
                self.remarks.push(remark);
                changes = None;
            }
            if duration.is_some() {
                std::thread::sleep(REST);
            }
        }
        Ok(())
    }

    /// Repeats `attempt` for as long as the disk pauses. Returns the reason if the disk refuses it.
    fn persist(
        &mut self,
        mut attempt: impl FnMut(&mut Link) -> Result<(), Trouble>,
    ) -> Result<Option<String>, Failure> {
        // The failed attempts so far, as one command.
        let mut wait: Option<Lap> = None;
        loop {
            if self.interrupt.is_set() {
                return Err(self.give_up(wait, self.interrupted_error()));
            }
            let waited = wait.as_ref().map_or(Duration::ZERO, Lap::took);
            self.link.patience = Some(self.args.pause_limit.saturating_sub(waited).max(REST));
            let result = attempt(&mut self.link);
            self.link.patience = None;
            let mut laps = self.link.take_laps();
            let (Some(first), Some(last)) = (laps.first(), laps.last()) else {
                return Ok(None);
            };
            let sent = wait.as_ref().map_or(first.sent, |wait| wait.sent);
            if let Err(Trouble::Paused(why)) = result {
                let failure = unanswered_error(last.name, &why);
                let error = wait.and_then(|wait| wait.error).or(Some(why));
                wait = Some(Lap {
                    sent,
                    error,
                    ..last.clone()
                });
                if last.ended.saturating_sub(sent) >= self.args.pause_limit {
                    return Err(self.give_up(wait, failure));
                }
                self.link.use_next_path();
                std::thread::sleep(REST);
                continue;
            }
            (laps[0].sent, laps[0].error) = (sent, wait.and_then(|wait| wait.error));
            self.record(&laps, result.is_ok());
            return Ok(result.err().map(Trouble::into_reason));
        }
    }

    /// Records the pause in which the run ends.
    fn give_up(&mut self, wait: Option<Lap>, failure: Failure) -> Failure {
        if let Some(lap) = wait {
            self.recorder
                .record_unanswered(lap, self.probe.take_worst_delay());
        }
        failure
    }

    fn interrupted_error(&self) -> Failure {
        if self.args.write {
            return interrupted_error();
        }
        let next = "for a complete run, repeat the command; the disk was not changed";
        Failure::new(Exit::Command(130), "interrupted", next)
    }

    fn record(&mut self, laps: &[Lap], has_succeeded: bool) {
        let delay = self.probe.take_worst_delay();
        for lap in laps {
            for pause in self.recorder.record(lap, delay) {
                let text = format!("the disk paused for {}", pause.describe());
                self.context.output.message(&text);
            }
            if has_succeeded {
                self.samples_of(lap.name)
                    .push(lap.took(), delay > LATE_SAMPLE_THRESHOLD);
            }
        }
    }

    fn samples_of(&mut self, name: &'static str) -> &mut Samples {
        let known = self.samples.iter().position(|one| one.name() == name);
        let index = known.unwrap_or_else(|| {
            let limit = self.args.duration.map_or(usize::MAX, |_| SAMPLES_MAX);
            self.samples.push(Samples::new(name, limit));
            self.samples.len() - 1
        });
        &mut self.samples[index]
    }

    fn into_outcome(mut self, conditions: Conditions) -> Outcome {
        self.remarks
            .extend(self.samples.iter().filter_map(Samples::describe_failures));
        if self.samples.iter().any(Samples::is_thinned) {
            let remark = "the table and the distributions show evenly spaced samples and each \
                command's slowest; the pauses and the latency over time cover all commands";
            self.remarks.push(remark.to_owned());
        }
        let mut series = Vec::from_iter(self.samples.into_iter().map(Samples::into_series));
        let relevant = series.iter().filter(|one| one.name != INQUIRY);
        let medians_us = relevant.filter_map(|one| Some(one.summary()?.p50));
        let round_trip = medians_us
            .reduce(f64::max)
            .map(|us| Duration::from_secs_f64(us / 1e6));
        series.push(Series::timer_delays(&self.probe));
        Outcome {
            bench: "disk".to_owned(),
            conditions,
            series,
            timeline: Some(self.recorder.finish(round_trip)),
            checks: Vec::new(),
            peers: Vec::new(),
            remarks: self.remarks,
        }
    }
}

fn unanswered_error(command: &str, why: &str) -> Failure {
    Failure::new(
        Exit::Transport,
        format!("the disk did not respond to {command}: {why}"),
        "check the paths to the disk with `qctl disk check DISK`, or raise --pause-limit",
    )
}
