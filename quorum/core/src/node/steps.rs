//! Connects the runner's steps to the driver.

use super::{Node, Now};
use crate::resource::{Step, StepAnswer, StepId, StepOutput, Stepping};

impl Stepping for Node {
    type Time = Now;

    fn enable_steps(&mut self) {
        self.runner.enable_steps();
    }

    fn poll_step(&mut self) -> Option<StepOutput> {
        self.runner.poll_step()
    }

    fn running_steps(&self, group: &str, step: Step) -> Vec<StepId> {
        self.runner.running_steps(group, step)
    }

    fn answer_step(&mut self, now: Now, id: &StepId, answer: StepAnswer) -> bool {
        let has_failed = matches!(answer, StepAnswer::Failed(_));
        let was_awaited = self.runner.answer_step(now.at, id, answer);
        // Only a failure changes a report, and so concerns the other machines.
        if has_failed {
            self.propagate_outputs(now);
        } else {
            self.drain_runner(now);
        }
        was_awaited
    }
}
