//! The scripts in `testscripts/steps`: a runner whose orders wait for steps.
//!
//! They have the commands of the runner's scripts, and these:
//!
//! ```text
//! needs STEP...                        leaves these steps to the script; the others are not needed
//! done NUMBER | fail NUMBER            answers the step with this number
//! waits NUMBER PATH                    names what the step is working on
//! starts-from POSITION                 distrusts older assignments, from the next `copy` on
//! ```

use super::{Harness, Outcome, describe_order, first_argument, words};
use goldenscript::{Command, Context};
use quorum_core::resource::{StepAnswer, StepId, StepOutput, Stepping};
use std::fmt::Write as _;
use std::path::Path;

struct Driver {
    node: Harness,
    needed: Vec<String>,
    /// The steps that were left to the script, which numbers them from 1.
    begun: Vec<StepId>,
}

impl Driver {
    fn answer(&mut self, command: &Command, answer: StepAnswer) -> Outcome<String> {
        let id = &self.begun[first_argument(command)?.parse::<usize>()? - 1];
        let was_awaited = self.node.runner.answer_step(self.node.now, id, answer);
        Ok(if was_awaited { "" } else { "ignored\n" }.to_owned())
    }

    fn drain(&mut self, mut text: String) -> Outcome<String> {
        let (runner, now) = (&mut self.node.runner, self.node.now);
        loop {
            while let Some(order) = runner.poll_output() {
                writeln!(text, "{}", describe_order(&order))?;
            }
            match runner.poll_step() {
                None => return Ok(text),
                Some(StepOutput::Perform(id, _)) => {
                    if self.needed.contains(&format!("{:?}", id.step)) {
                        writeln!(text, "step {}: {}", self.begun.len() + 1, describe(&id))?;
                        self.begun.push(id);
                    } else {
                        assert!(runner.answer_step(now, &id, StepAnswer::NotNeeded));
                    }
                }
                Some(StepOutput::Cancel(id)) => writeln!(text, "cancel {}", describe(&id))?,
                Some(StepOutput::Failed(id, why)) => {
                    writeln!(text, "{} failed: {why}", describe(&id))?;
                }
            }
        }
    }
}

fn describe(StepId { step, unit, .. }: &StepId) -> String {
    let (group, resource) = (&unit.group, &unit.resource);
    format!("{step:?} of {group}/{resource} at {}", unit.assignment)
}

impl goldenscript::Runner for Driver {
    type Command = Command;

    fn run(&mut self, command: &Command, context: &Context) -> Outcome<String> {
        let mut text = String::new();
        match command.name.as_str() {
            "needs" => self.needed = words(command).map(Into::into).collect(),
            "starts-from" => self.node.named.starts_from = first_argument(command)?.parse()?,
            "done" => text = self.answer(command, StepAnswer::Done)?,
            "fail" => text = self.answer(command, StepAnswer::Failed("no access".into()))?,
            "waits" => {
                let paths = words(command).skip(1).map(Into::into).collect();
                text = self.answer(command, StepAnswer::WaitsFor(paths))?;
            }
            _ => text = self.node.run(command, context)?,
        }
        self.drain(text)
    }
}

fn run(path: &Path) {
    let mut driver = Driver {
        node: Harness::new(),
        needed: Vec::new(),
        begun: Vec::new(),
    };
    driver.node.runner.enable_steps();
    goldenscript::run(&mut driver, path).expect("the script runs as written");
}

test_each_file::test_each_path! { in "./quorum/core/testscripts/steps" => run }
