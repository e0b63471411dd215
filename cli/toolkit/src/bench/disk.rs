//! `qctl bench disk`: measures round trips of sequential commands. Sends only reads.

use super::conditions::Conditions;
use super::events::{BenchStarted, Outcome};
use super::series::Series;
use super::test_disk::{TestDisk, interrupted_error};
use super::{finish, report};
use crate::common::exit::{Exit, Failure};
use crate::common::output::{self, SlowNotice};
use crate::common::timer_probe::TimerProbe;
use crate::common::{Context, clock};
use crate::contest::{Contest, InterruptFlag};
use crate::disk::session::Session;
use scsi::device::{Data, DeviceError};
use scsi::reservation::{Answer, Verb};
use scsi::wire::cdb::{Access, BlockRange, Command, PrInAction};
use scsi::wire::status::Status;
use std::path::PathBuf;
use std::time::Duration;

/// A sample counts as late if this host's timers are delayed by more than this.
const LATE_SAMPLE_THRESHOLD: Duration = Duration::from_millis(1);

/// Buffer size that fits any response.
const RESPONSE_BYTES: u16 = 4096;

/// Maximum number of attempts for a command that keeps getting unit attentions.
const UNIT_ATTENTION_TRIES_MAX: usize = 8;

/// Number of commands without a response at which the benchmark gives up.
const UNANSWERED_MAX: u32 = 3;

/// `qctl bench disk`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl bench disk    the emulated target, over iSCSI on the loopback
  qctl bench disk /dev/sdb --runs 10000 --html disk.html")]
pub(super) struct Args {
    /// The disk
    #[arg(value_name = "DISK")]
    disk: Option<String>,
    /// Number of times to send each command
    #[arg(long, value_name = "N", default_value_t = 2000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    runs: u32,
    /// Write an HTML page with plots to this file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

impl Args {
    /// Runs the benchmark.
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        report::ensure_writable(self.html.as_deref())?;
        let interrupt = Contest::with_hangup().interrupt_flag();
        let disks: Vec<String> = self.disk.clone().into_iter().collect();
        let site = TestDisk::open(&disks, 1, context)?;
        let mut session = site.open_session(context)?;
        session.start_with_working_path();
        let conditions = Conditions::now(site.name(), site.way.name(), &site.identity, None);
        context.output.event(&BenchStarted {
            bench: "disk",
            conditions: &conditions,
        })?;
        let mut outcome = Outcome {
            bench: "disk".to_owned(),
            conditions,
            series: Vec::new(),
            checks: Vec::new(),
            peers: Vec::new(),
            remarks: Vec::new(),
        };
        let probe = TimerProbe::start();
        let notice = SlowNotice::new(format!("still sending each command {} times", self.runs));
        self.measure_commands(&mut session, &probe, &interrupt, &mut outcome)?;
        self.measure_state_read(&mut session, &probe, &interrupt, &mut outcome)?;
        drop(notice);
        outcome.series.push(Series::timer_delays(&probe));
        outcome.conditions.record_final_load();
        finish(&outcome, self.html.as_deref(), context)
    }

    /// Measures the commands in rotation, so that noise on this host affects all of them equally.
    fn measure_commands(
        &self,
        session: &mut Session,
        probe: &TimerProbe,
        interrupt: &InterruptFlag,
        outcome: &mut Outcome,
    ) -> Result<(), Failure> {
        let timeout = session.timeout();
        let speaks_scsi = session.speaks_scsi();
        let device = session.disk.paths[0].device.as_mut();
        let Some(device) = device.filter(|_| speaks_scsi) else {
            let why =
                "individual commands were not measured: this transport cannot send raw commands";
            outcome.remarks.push(why.to_owned());
            return Ok(());
        };
        let block = session.disk.identity.block_bytes.unwrap_or(512);
        let mut buffer = vec![0; usize::from(RESPONSE_BYTES).max(block as usize)];
        let mut list: Vec<(Command, usize, Series)> = Vec::new();
        'commands: for (name, command, bytes) in commands_to_measure(block) {
            let mut last = String::new();
            for _ in 0..UNIT_ATTENTION_TRIES_MAX {
                ensure_not_interrupted(interrupt)?;
                let deadline = clock::since_boot() + timeout;
                match device.execute(&command.cdb(), data_in_buffer(&mut buffer, bytes), timeout) {
                    Ok(done) if done.status == Status::GOOD => {
                        list.push((command, bytes, Series::new(name, "us")));
                        continue 'commands;
                    }
                    Ok(done) => last = done.status.to_string(),
                    Err(error) if clock::since_boot() >= deadline => {
                        return Err(unanswered_error(name, &error));
                    }
                    Err(error) => last = error.to_string(),
                }
            }
            outcome
                .remarks
                .push(format!("not measured: {name} ({last})"));
        }
        let mut unanswered = 0;
        for _ in 0..self.runs {
            let _before = probe.take_worst_delay();
            let mut took = Vec::with_capacity(list.len());
            for (command, bytes, series) in &list {
                ensure_not_interrupted(interrupt)?;
                let sent = clock::since_boot();
                let ended =
                    device.execute(&command.cdb(), data_in_buffer(&mut buffer, *bytes), timeout);
                let span = clock::since_boot().saturating_sub(sent);
                if let Err(error) = &ended {
                    let failure = unanswered_error(&series.name, error);
                    unanswered += 1;
                    if unanswered == UNANSWERED_MAX {
                        return Err(failure);
                    }
                    output::print_warning(&failure.message);
                }
                let good = ended.is_ok_and(|done| done.status == Status::GOOD);
                took.push(good.then_some(span));
            }
            let late = probe.take_worst_delay() > LATE_SAMPLE_THRESHOLD;
            for ((.., series), span) in list.iter_mut().zip(took) {
                if let Some(span) = span {
                    series.push(micros(span), late);
                }
            }
        }
        for (.., series) in list {
            let failed = self.runs as usize - series.samples.len();
            if failed > 0 {
                let (name, runs) = (&series.name, self.runs);
                outcome
                    .remarks
                    .push(format!("{name} failed in {failed} of {runs} runs"));
            }
            outcome.series.push(series);
        }
        Ok(())
    }

    /// Measures how long it takes to read the disk's state, as the owner does in each reservation
    /// check.
    fn measure_state_read(
        &self,
        session: &mut Session,
        probe: &TimerProbe,
        interrupt: &InterruptFlag,
        outcome: &mut Outcome,
    ) -> Result<(), Failure> {
        let verb = Verb::ReadState;
        let mut series = Series::new("the state, as a defence round reads it", "us");
        for _ in 0..self.runs {
            ensure_not_interrupted(interrupt)?;
            let _before = probe.take_worst_delay();
            let sent = clock::since_boot();
            let exchange = session.perform(0, &verb);
            let span = clock::since_boot().saturating_sub(sent);
            if !matches!(exchange.answer, Answer::Done(_)) {
                let why = Failure::from_answer(&verb, &exchange.answer, session.name());
                let why = why.map_or_else(String::new, |failure| failure.message);
                outcome
                    .remarks
                    .push(format!("cannot read the disk's reservation state: {why}"));
                break;
            }
            series.push(
                micros(span),
                probe.take_worst_delay() > LATE_SAMPLE_THRESHOLD,
            );
        }
        if !series.samples.is_empty() {
            outcome.series.push(series);
        }
        Ok(())
    }
}

fn ensure_not_interrupted(interrupt: &InterruptFlag) -> Result<(), Failure> {
    if interrupt.is_set() {
        return Err(interrupted_error());
    }
    Ok(())
}

fn unanswered_error(command: &str, error: &DeviceError) -> Failure {
    Failure::new(
        Exit::Transport,
        format!("the disk did not respond to {command}: {error}"),
        "check the paths to the disk with `qctl disk check DISK`",
    )
}

/// Returns the commands to measure, as (name, command, response size in bytes).
fn commands_to_measure(block: u32) -> Vec<(&'static str, Command, usize)> {
    let answer = usize::from(RESPONSE_BYTES);
    let pr_in = |action| Command::PersistentReserveIn {
        action,
        allocation_length: RESPONSE_BYTES,
    };
    let inquiry = Command::Inquiry {
        vpd: None,
        allocation_length: 96,
    };
    let read = |access| Command::Read {
        range: BlockRange::new(0, 1),
        access,
    };
    vec![
        ("TEST UNIT READY", Command::TestUnitReady, 0),
        ("INQUIRY", inquiry, 96),
        ("PR IN, READ KEYS", pr_in(PrInAction::ReadKeys), answer),
        (
            "PR IN, READ RESERVATION",
            pr_in(PrInAction::ReadReservation),
            answer,
        ),
        (
            "PR IN, READ FULL STATUS",
            pr_in(PrInAction::ReadFullStatus),
            answer,
        ),
        ("READ of one block", read(Access::default()), block as usize),
        // LIO rejects FUA unless it is configured to accept it.
        ("READ of one block, FUA", read(Access::FUA), block as usize),
    ]
}

fn data_in_buffer(buffer: &mut [u8], bytes: usize) -> Data<'_> {
    if bytes == 0 {
        Data::None
    } else {
        Data::In(&mut buffer[..bytes])
    }
}

fn micros(span: Duration) -> f64 {
    (span.as_secs_f64() * 1e9).round() / 1e3
}
