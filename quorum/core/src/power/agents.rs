//! Tracks the fence agents that run on this node, and defines the interface to their driver.

use super::{Device, Guard, Guards};
use crate::Instant;
use crate::conditions::Probe;
use crate::views::one_line;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

/// Maximum number of agents that run at once.
const RUNNING_MAX: usize = 8;

/// What an agent is asked to do. There is no `reboot`, because an agent may report it as successful
/// without having seen the machine off.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Action {
    /// Report whether the power is on.
    Status,
    /// Switch the power off.
    Off,
    /// Switch the power on.
    On,
}

/// How an agent ended.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum AgentResult {
    /// Exit code 0. After `status`, it means that the power is on.
    Success,
    /// Exit code 2. After `status`, it means that the power is off.
    Off,
    /// Any other outcome. The text may be logged, so it must contain no secret.
    Failed(String),
}

/// One run of an agent.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct AgentRun {
    /// The number under which the driver reports the result.
    pub run: u64,
    /// The node that the device powers.
    pub node: String,
    /// The device.
    pub device: Device,
    /// The action.
    pub action: Action,
    /// When the agent's keeper must kill it. A frozen agent could act at any later time.
    pub until: Instant,
}

/// A command or an event for the driver of the agents.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum PowerOutput {
    /// Start an agent.
    Run(AgentRun),
    /// Postpone the deadline of all running agents.
    Prolong {
        /// The new deadline.
        until: Instant,
    },
    /// Kill an agent. Its result is ignored.
    Kill {
        /// The number of the run.
        run: u64,
    },
    /// Report an event to operators.
    Event(PowerEvent),
}

/// An event that is not in the cluster's log. It is not repeated while its cause lasts.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum PowerEvent {
    /// An agent failed while a node was being fenced.
    AgentFailed {
        /// The node that the device powers.
        node: String,
        /// The device.
        device: Device,
        /// The action that failed.
        action: Action,
        /// The error.
        why: String,
    },
    /// A periodic check failed.
    CheckFailed {
        /// The node that the device powers.
        node: String,
        /// The device.
        device: Device,
        /// The error.
        why: String,
    },
    /// A periodic check passed after a failure.
    CheckRecovered {
        /// The node that the device powers.
        node: String,
        /// The device.
        device: Device,
    },
    /// The owner may not switch a node off, although that is needed.
    Withheld {
        /// The node.
        node: String,
        /// The reason.
        why: String,
    },
}

/// The running agents, and the results that have not been collected yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Agents {
    pub(crate) guards: Guards,
    last_run: u64,
    /// The time limit of each running agent.
    running: BTreeMap<u64, Instant>,
    results: BTreeMap<u64, AgentResult>,
    /// The end of the lease under which agents run.
    until: Instant,
    outputs: VecDeque<PowerOutput>,
}

impl Agents {
    /// Starts the agent if `run` is empty and there is room. Once the agent has ended, empties
    /// `run` and returns the result.
    pub(super) fn poll(
        &mut self,
        now: Instant,
        run: &mut Option<u64>,
        node: &str,
        device: &Device,
        action: Action,
    ) -> Option<AgentResult> {
        let limit = action.time_limit(device);
        if let Some(number) = *run {
            if self.running.get(&number).is_some_and(|end| now >= *end) {
                self.kill(run.take());
                let why = format!("no response within {} s", limit.as_secs());
                return Some(AgentResult::Failed(why));
            }
            return self.results.remove(&number).inspect(|_| *run = None);
        }
        if self.running.len() < RUNNING_MAX && now < self.until {
            self.last_run += 1;
            *run = Some(self.last_run);
            self.running.insert(self.last_run, now + limit);
            self.outputs.push_back(PowerOutput::Run(AgentRun {
                run: self.last_run,
                node: node.to_owned(),
                device: device.clone(),
                action,
                until: self.until,
            }));
        }
        None
    }

    /// Kills the agent, if any, and discards its result.
    pub(super) fn kill(&mut self, run: Option<u64>) {
        let Some(run) = run.filter(|_| self.guards.stands(Guard::AbandonedAgentIsKilled)) else {
            return;
        };
        self.results.remove(&run);
        if self.running.remove(&run).is_some() {
            self.outputs.push_back(PowerOutput::Kill { run });
        }
    }

    pub(crate) fn on_result(&mut self, mut run: u64, mut result: AgentResult) {
        if !self.guards.stands(Guard::ResultMatchesRun) {
            run = self.last_run;
        }
        if let AgentResult::Failed(why) = &mut result {
            *why = one_line(why);
        }
        if self.running.remove(&run).is_some() {
            self.results.insert(run, result);
        }
    }

    /// Sets the end of the lease under which agents run.
    pub(crate) fn allow_until(&mut self, until: Instant) {
        if until > self.until && !self.running.is_empty() {
            self.outputs.push_back(PowerOutput::Prolong { until });
        }
        self.until = until;
    }

    pub(super) fn report(&mut self, event: PowerEvent) {
        self.outputs.push_back(PowerOutput::Event(event));
    }

    pub(crate) fn poll_output(&mut self) -> Option<PowerOutput> {
        self.outputs.pop_front()
    }
}

impl Action {
    /// Returns how long the agent may run. It gets the time to give up by itself.
    fn time_limit(self, device: &Device) -> Duration {
        match self {
            Self::Status => Probe::Power.limit(),
            Self::Off | Self::On => device
                .switching_time()
                .map_or(Duration::MAX, |time| time + Duration::from_mins(1))
                .clamp(Duration::from_mins(2), Duration::from_mins(9)),
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Status => "status",
            Self::Off => "off",
            Self::On => "on",
        })
    }
}

impl fmt::Display for PowerEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AgentFailed {
                node,
                device,
                action,
                why,
            } => write!(
                f,
                "\"{action}\" for {node} failed on {}: {why}",
                device.label()
            ),
            Self::CheckFailed { node, device, why } => {
                let device = device.label();
                write!(
                    f,
                    "the power device of {node} ({device}) failed its check: {why}"
                )
            }
            Self::CheckRecovered { node, device } => {
                write!(
                    f,
                    "the power device of {node} ({}) works again",
                    device.label()
                )
            }
            Self::Withheld { node, why } => write!(f, "{node} is not switched off: {why}"),
        }
    }
}
