//! What the runner and its driver exchange about steps.

use crate::resource::{Spec, Unit};
use std::time::Duration;

/// How long a stop waits for the release of its disks, which otherwise follows later.
pub const RELEASE_WAIT: Duration = Duration::from_secs(5);

/// A task that the driver performs before an order goes to the monitors.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Step {
    /// Write the resource's secrets to its directory.
    Secrets,
    /// Reserve the resource's data disks, within its start timeout.
    Disks,
    /// Record the group's unfenced storage, and install its gate.
    Gate,
    /// Restore the files that follow the resource, within its start timeout.
    Files,
    /// Release the group's data disks, if stopping this resource disconnects them.
    Release,
}

/// Identifies one attempt at a step.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct StepId {
    /// A number that grows with each step that the driver receives, beginning above zero.
    pub serial: u64,
    /// The task.
    pub step: Step,
    /// The resource whose order waits.
    pub unit: Unit,
}

/// A command or an event for the driver.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum StepOutput {
    /// Perform the step, and answer it. The steps of a start include the resource's definition.
    Perform(StepId, Option<Box<Spec>>),
    /// Nothing waits for this unanswered step any more.
    Cancel(StepId),
    /// The start has failed at this step, for this reason.
    Failed(StepId, String),
}

/// The driver's answer to [`StepOutput::Perform`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StepAnswer {
    /// The step does not apply to this resource.
    NotNeeded,
    /// The step is complete.
    Done,
    /// The step has failed. That fails a start, but not a stop.
    Failed(String),
    /// The step is working on these paths, which a timeout names. Another answer follows.
    WaitsFor(Vec<String>),
}

/// The steps of a [`Runner`](crate::resource::Runner), or of the node that contains it.
pub trait Stepping {
    /// The machine's type for the current time.
    type Time;

    /// Makes later orders wait for their steps. Without this call, there are no steps.
    fn enable_steps(&mut self);

    /// Returns the next output about steps. Drain these after the machine's other outputs.
    fn poll_step(&mut self) -> Option<StepOutput>;

    /// Returns the group's steps of this kind that the driver has received and must still answer.
    fn running_steps(&self, group: &str, step: Step) -> Vec<StepId>;

    /// Handles an answer. Returns whether an order was still waiting for it.
    fn answer_step(&mut self, now: Self::Time, id: &StepId, answer: StepAnswer) -> bool;
}
