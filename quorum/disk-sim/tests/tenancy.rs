//! Tests of a node's work during one period of disk ownership. Each script in `testscripts/tenancy`
//! is named after the behaviour it tests.
//!
//! A script starts with `plan`. Arbiter events determine whether the node may use the disk: `held`
//! allows it, `stopped` ends that permission, and `power-loss` starts a retake. The `right` command
//! sets the permission explicitly.

use goldenscript::{Command, Context};
use quorum_protocol::arbitration::Stopped;
use quorum_protocol::tenancy::{
    DiskAccessRight, FreezeInput, Input, LogPlace, Output, Phase, Plan, Setup, Tenancy,
    handle_freeze, poll_freeze,
};
use quorum_protocol::{Instant, Machine as _};
use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

type Outcome<T> = Result<T, Box<dyn Error>>;

/// How long a successful reservation check proves ownership.
const PROOF_DURATION: Duration = Duration::from_millis(780);
const STOP_TIME: Duration = Duration::from_millis(300);

struct Harness {
    tenancy: Tenancy,
    now: Instant,
    right: DiskAccessRight,
}

fn parse_plan(command: &Command) -> Outcome<Setup> {
    let mut plan = Setup {
        command: false,
        mounts: false,
        log: None,
        reads_marks: true,
        grace: Duration::from_secs(10),
        stop_time: STOP_TIME,
        wait_until: None,
        freeze_for: None,
    };
    let mut args = command.consume_args();
    while let Some(word) = args.next_pos() {
        match word {
            "command" => plan.command = true,
            "mount" => plan.mounts = true,
            "scsi2" => plan.reads_marks = false,
            other => return Err(format!("plan {other}?").into()),
        }
    }
    plan.log = match args.take_key("log") {
        None => None,
        Some("disk") => Some(LogPlace::OnTheDisk),
        Some("elsewhere") => Some(LogPlace::Elsewhere),
        Some(other) => return Err(format!("a log at {other}?").into()),
    };
    plan.wait_until = args.take_key("wait").map(at).transpose()?;
    let limit = args.take_key("freeze-for").map(str::parse).transpose()?;
    plan.freeze_for = limit.map(Duration::from_millis);
    args.reject_next()?;
    Ok(plan)
}

/// Parses a time given in milliseconds since the start.
fn at(ms: &str) -> Outcome<Instant> {
    Ok(Instant::since_zero(Duration::from_millis(ms.parse()?)))
}

fn parse_stopped(word: Option<&str>) -> Outcome<Stopped> {
    Ok(match word.ok_or("stopped how?")? {
        "deposed" => Stopped::Deposed { holder: None },
        "self-stop" => Stopped::SelfStop {
            age: PROOF_DURATION,
        },
        "not-taken" => Stopped::NotTaken { holder: None },
        "withdrawn" => Stopped::Withdrawn,
        "released" => Stopped::Released { confirmed: true },
        "parked" => Stopped::Parked,
        other => return Err(format!("stopped {other}?").into()),
    })
}

impl Harness {
    fn new() -> Self {
        Self {
            tenancy: Tenancy::new(Plan::new(STOP_TIME)),
            now: Instant::ZERO,
            right: DiskAccessRight::NoTerm,
        }
    }

    fn proved_right(&self) -> DiskAccessRight {
        let until = self.now + PROOF_DURATION;
        DiskAccessRight::Proved { until }
    }

    /// Returns when the current proof of disk ownership expires, so that the next state can keep
    /// the same expiry.
    fn proved_until(&self) -> Instant {
        match self.right {
            DiskAccessRight::NoTerm => self.now,
            DiskAccessRight::Over { proved_until } | DiskAccessRight::Retaking { proved_until } => {
                proved_until
            }
            DiskAccessRight::Proved { until } => until,
        }
    }

    fn ended_right(&self) -> DiskAccessRight {
        let proved_until = self.proved_until();
        DiskAccessRight::Over { proved_until }
    }

    fn report_freeze(&mut self, input: FreezeInput) -> Input {
        self.tenancy.set_access_right(self.right);
        handle_freeze(&mut self.tenancy, self.now, input);
        Input::Tick
    }

    fn parse_input(&mut self, command: &Command) -> Outcome<Option<Input>> {
        let mut args = command.consume_args();
        let why = args.take_key("why").map(str::to_owned);
        let word = args.next_pos();
        args.reject_next()?;
        let has = |wanted: &str| word == Some(wanted);
        Ok(Some(match command.name.as_str() {
            "right" | "power-loss" => {
                let proved_until = self.proved_until();
                self.right = match word {
                    Some("proved") => self.proved_right(),
                    Some("over") => self.ended_right(),
                    Some("none") => DiskAccessRight::NoTerm,
                    _ => DiskAccessRight::Retaking { proved_until },
                };
                return Ok(None);
            }
            "at" => {
                self.now = at(word.ok_or("when?")?)?;
                Input::Tick
            }
            "held" => {
                self.right = self.proved_right();
                Input::Held
            }
            "write-failed" => {
                self.tenancy.write_failed(self.now);
                Input::Tick
            }
            "write-succeeded" => {
                self.tenancy.write_succeeded();
                Input::Tick
            }
            "resumed" => {
                self.right = self.proved_right();
                self.report_freeze(FreezeInput::Resumed)
            }
            "frozen" => self.report_freeze(FreezeInput::Frozen),
            "thawed" => self.report_freeze(FreezeInput::Thawed),
            "synced" => self.report_freeze(FreezeInput::Synced),
            "not-synced" => self.report_freeze(FreezeInput::NotSynced),
            "owner" => Input::Owner,
            "retaken" => {
                self.right = self.proved_right();
                Input::Retaken
            }
            "defended" => {
                self.right = self.proved_right();
                let proved_at = self.now;
                Input::Defended { proved_at }
            }
            "fenced" => {
                self.right = self.ended_right();
                Input::Fenced
            }
            "stopped" => {
                self.right = self.ended_right();
                let (at, why) = (self.now, parse_stopped(word)?);
                Input::Stopped { at, why }
            }
            "arbiter-over" => {
                self.right = DiskAccessRight::NoTerm;
                Input::ArbiterOver
            }
            "asked-to-stop" => Input::AskedToStop,
            "mounted" => Input::Mounted,
            "not-mounted" => Input::NotMounted,
            "unmounted" => Input::Unmounted { error: why },
            "detached" => Input::Detached,
            "log-claimed" => Input::LogClaimed,
            "log-failed" => Input::LogFailed {
                fenced: has("fenced"),
            },
            "marked" => Input::Marked {
                error: why,
                arrived: has("arrived"),
            },
            "not-marked" => Input::NotMarked,
            "not-started" => Input::NotStarted {
                errno: (!has("no-term")).then_some(2),
                unproved: has("unproved"),
            },
            "killing" => Input::Killing,
            "ended" => Input::Ended {
                status: word.ok_or("with what?")?.parse()?,
            },
            other => return Err(format!("what is {other}?").into()),
        }))
    }
}

fn describe_output(output: &Output) -> String {
    let but = |error: &Option<String>| match error {
        Some(why) => format!(", but: {why}"),
        None => String::new(),
    };
    match output {
        Output::Enter(phase) => format!("--- {}", phase_word(*phase)),
        Output::Mount => "mount".into(),
        Output::Unmount => "close the log and unmount".into(),
        Output::Detach => "detach the file system".into(),
        Output::ClaimLog => "claim the log".into(),
        Output::KeepLog => "use the log".into(),
        Output::DropLog => "drop the log".into(),
        Output::BlameLog => "blame the log".into(),
        Output::Mark => "send the mark".into(),
        Output::Start => "start the command".into(),
        Output::Stop => "stop the command".into(),
        Output::Kill => "kill the command".into(),
        Output::Fence => "fence the command".into(),
        Output::KillKeeper => "kill the keeper".into(),
        Output::Release => "give the disk back".into(),
        Output::Park => "park the disk".into(),
        Output::DisarmWatchdog => "disarm the watchdog".into(),
        Output::ReportStopped {
            at,
            why,
            handed_over,
        } => {
            let over = if *handed_over { " (handed over)" } else { "" };
            format!("tell: {why:?} at {at}{over}")
        }
        Output::ReportUnmounted { error } => format!("tell: unmounted{}", but(error)),
        Output::ReportMarked { error } => format!("tell: marked{}", but(error)),
        Output::ReportLogHangs => "tell: the log hangs".into(),
        Output::ReportAllHangs => "tell: all hangs".into(),
    }
}

const fn phase_word(phase: Phase) -> &'static str {
    match phase {
        Phase::Contending => "contending",
        Phase::Owning => "owning",
        Phase::Stopping => "stopping",
        Phase::Releasing => "releasing",
        Phase::Losing => "losing",
    }
}

impl goldenscript::Runner for Harness {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Outcome<String> {
        let mut text = String::new();
        match command.name.as_str() {
            "plan" => *self = Self::new_with(parse_plan(command)?),
            "past" => {
                let past = self.tenancy.term_history();
                writeln!(text, "{past:?}")?;
            }
            _ => {
                if let Some(input) = self.parse_input(command)? {
                    let was_over = self.tenancy.is_over();
                    self.tenancy.set_access_right(self.right);
                    self.tenancy.handle(self.now, input);
                    let allows_mark = self.tenancy.allows_stop_mark();
                    for output in self.tenancy.drain() {
                        if allows_mark && output == Output::Release {
                            writeln!(text, "allow a stop mark")?;
                        }
                        writeln!(text, "{}", describe_output(&output))?;
                    }
                    while let Some(output) = poll_freeze(&mut self.tenancy) {
                        writeln!(text, "{output:?}")?;
                    }
                    if self.tenancy.is_over() && !was_over {
                        writeln!(text, "--- over")?;
                    }
                }
            }
        }
        Ok(text)
    }
}

impl Harness {
    fn new_with(setup: Setup) -> Self {
        Self {
            tenancy: setup.build(),
            ..Self::new()
        }
    }
}

fn run(path: &Path) {
    goldenscript::run(&mut Harness::new(), path).expect("the script runs as written");
}

test_each_file::test_each_path! { in "./quorum/disk-sim/testscripts/tenancy" => run }
