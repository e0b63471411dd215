//! The scripts in `testscripts/health_check`: a runner and its tallies on one virtual clock.
//!
//! They have the commands of the runner's scripts, and these:
//!
//! ```text
//! check GROUP/RESOURCE [PROGRAM] [interval=SECONDS]   sets or removes the group's only check
//! attempts pass | fail | hang | inconclusive          sets the result of later attempts
//! until MILLISECONDS                                  runs the attempts that end by then
//! late-verdict                                        the last watch reports its exhaustion
//! restart-service                                     keeps only the stored readiness
//! ```

use super::{Harness, Outcome, at, describe_order, first_argument, keyword_argument, words};
use goldenscript::{Command, Context};
use quorum_core::health_check::{
    Attempt, CheckOutput, HealthCheck, Readiness, Tally, Verdict, Watch,
};
use quorum_core::resource::{Runner, Unit};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

struct Driver {
    node: Harness,
    watch: Option<(Unit, Watch)>,
    tally: Option<Tally>,
    stored: BTreeMap<Unit, Readiness>,
    result: String,
    text: String,
}

impl Driver {
    fn set_check(&mut self, command: &Command) -> Outcome<()> {
        let unit = self.node.parse_unit(command)?;
        let mut checks = BTreeMap::new();
        if let Some(target) = words(command).nth(1) {
            let mut check = HealthCheck::new(target.parse()?, Duration::from_secs(30));
            if let Some(seconds) = keyword_argument(command, "interval") {
                check.interval = Duration::from_secs(seconds.parse()?);
            }
            checks.insert(unit.resource, check);
        }
        self.node.runner.set_health_checks(&unit.group, checks);
        Ok(())
    }

    fn run_until(&mut self, ms: u64) -> Outcome<()> {
        while let Some((tally, (unit, watch))) = self.tally.as_mut().zip(self.watch.as_ref()) {
            let began = tally.next_attempt().ok_or("an exhausted watch was kept")?;
            let (attempt, ended) = match self.result.as_str() {
                "pass" => (Attempt::Passed, began),
                "fail" => (Attempt::Failed("status 500".into()), began),
                "hang" => (
                    Attempt::Failed("timeout".into()),
                    began + watch.check.timeout,
                ),
                "inconclusive" => (Attempt::Inconclusive("no socket".into()), began),
                other => return Err(format!("unknown result {other}").into()),
            };
            if ended > at(ms) {
                break;
            }
            if let Some(verdict) = tally.record(began, ended, attempt) {
                writeln!(self.text, "{ended} {verdict:?}")?;
                self.node
                    .runner
                    .on_check_verdict(ended, unit, watch.serial, verdict);
            }
            self.node.now = ended;
            self.drain()?;
        }
        self.node.now = at(ms);
        self.node.runner.tick(at(ms));
        Ok(())
    }

    fn drain(&mut self) -> Outcome<()> {
        while let Some(output) = self.node.runner.poll_check_output() {
            match output {
                CheckOutput::Watch(unit, watch) => {
                    writeln!(self.text, "watch {}", unit.resource)?;
                    self.tally = Some(watch.tally(self.node.now));
                    self.watch = Some((unit, watch));
                }
                CheckOutput::Unwatch(unit) => {
                    writeln!(self.text, "unwatch {}", unit.resource)?;
                    self.tally = None;
                }
                CheckOutput::Store(unit, readiness) => {
                    self.stored.remove(&unit);
                    self.stored
                        .extend(readiness.map(|readiness| (unit, readiness)));
                }
                CheckOutput::Online(unit) => writeln!(self.text, "{} is online", unit.resource)?,
                CheckOutput::Failed { unit, since, .. } => {
                    writeln!(self.text, "{} has failed since {since}", unit.resource)?;
                }
            }
        }
        while let Some(order) = self.node.runner.poll_output() {
            writeln!(self.text, "{}", describe_order(&order))?;
        }
        Ok(())
    }
}

impl goldenscript::Runner for Driver {
    type Command = Command;

    fn run(&mut self, command: &Command, context: &Context) -> Outcome<String> {
        let now = self.node.now;
        match command.name.as_str() {
            "check" => self.set_check(command)?,
            "attempts" => self.result = first_argument(command)?.into(),
            "until" => self.run_until(first_argument(command)?.parse()?)?,
            "late-verdict" => {
                let (unit, watch) = self.watch.as_ref().ok_or("there was no watch")?;
                let verdict = Verdict::Exhausted {
                    why: "late".into(),
                    since: now,
                };
                self.node
                    .runner
                    .on_check_verdict(now, unit, watch.serial, verdict);
            }
            "restart-service" => {
                let limit = Duration::from_mins(10);
                (self.node.runner, self.tally) = (Runner::new(now + limit, limit), None);
                for (unit, readiness) in &self.stored {
                    self.node.runner.restore_readiness(unit.clone(), *readiness);
                }
            }
            _ => self.text = self.node.run(command, context)?,
        }
        self.drain()?;
        Ok(std::mem::take(&mut self.text))
    }
}

fn run(path: &Path) {
    let mut driver = Driver {
        node: Harness::new(),
        watch: None,
        tally: None,
        stored: BTreeMap::new(),
        result: "pass".into(),
        text: String::new(),
    };
    goldenscript::run(&mut driver, path).expect("the script runs as written");
}

test_each_file::test_each_path! { in "./quorum/core/testscripts/health_check" => run }
