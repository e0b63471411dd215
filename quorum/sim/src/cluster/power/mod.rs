//! Power devices, and the fence agents that operate them.
//!
//! A device is identified by its `plug` option, whose first letter is the host that it powers. A
//! plug that ends in a digit, such as `b1`, feeds one of two power supplies. Any other plug is a
//! management controller.
//!
//! Two invariants are checked here: `off` is sent only under a durable request, and it never hits a
//! host that runs a group.

mod random;
#[cfg(feature = "script")]
mod script;

pub(super) use random::require_power_off;
pub use random::run_with_power_devices;

use super::World;
use super::step::Step;
use quorum_core::Instant;
use quorum_core::power::{Action, AgentResult, AgentRun, Guards, PowerOutput};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long an agent takes to reach a healthy device.
const AGENT_TIME: Duration = Duration::from_millis(300);
/// How long an agent waits for a dead device.
const AGENT_TIMEOUT: Duration = Duration::from_secs(20);
const BOOT_TIME: Duration = Duration::from_secs(20);
/// How long the hosts have been up when a simulation starts.
const INITIAL_UPTIME: Duration = Duration::from_hours(1);

#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Defect {
    #[default]
    None,
    Dead,
    /// The device acknowledges `off` and `on`, and does nothing.
    Stuck,
    /// The device switches nothing, and always reports "off".
    #[cfg_attr(
        not(feature = "script"),
        expect(dead_code, reason = "only scripts choose it")
    )]
    ReportsOff,
    /// The device works, but the host is not connected to it.
    Unwired,
}

#[derive(Clone, Copy, Default)]
struct Behaviour {
    defect: Defect,
    /// The extra time before an agent reaches the device.
    agent_delay: Duration,
    /// The time from the acknowledgement of `off` to its effect.
    off_delay: Duration,
    /// The time from the end of an agent until its service gets the result.
    result_delay: Duration,
}

/// Identifies an agent by its host, the incarnation of that host's service, and its run.
type AgentId = (u8, u64, u64);

/// The state of all devices and agents.
#[derive(Default)]
pub(super) struct PowerDevices {
    pub(super) guards: Guards,
    behaviours: BTreeMap<String, Behaviour>,
    /// The plugs that have been switched off.
    switched_off: BTreeSet<String>,
    /// When each host last got power, or `None` while it has none. A host that has never lost power
    /// has no entry.
    powered_at: BTreeMap<u8, Option<Instant>>,
    agents: BTreeMap<AgentId, AgentRun>,
    /// The commands and events that a script has not printed yet.
    journal: Vec<String>,
    /// Whether a script expects the next `off` to hit a running group.
    expects_late_off: bool,
}

pub(super) enum PowerStep {
    /// An agent reaches its device.
    Act(AgentId),
    /// An agent's result reaches the service.
    Result(AgentId, AgentResult),
    /// An `off` for this plug takes effect.
    Cut(String),
    /// A host has booted, unless it has lost power again.
    Boot(u8),
}

impl PowerDevices {
    pub(super) fn on_host_death(&mut self, host: u8) {
        self.powered_at.insert(host, None);
        self.agents.retain(|(on, ..), _| *on != host);
    }

    /// Gives a host power unless it has it, and returns its uptime.
    pub(super) fn power_up(&mut self, host: u8, now: Instant) -> Duration {
        if !self.has_power(host) {
            self.switched_off.retain(|plug| host_of(plug) != host);
        }
        match self.powered_at.get_mut(&host) {
            Some(since) => now.saturating_since(*since.get_or_insert(now)),
            None => INITIAL_UPTIME + now.elapsed_since_zero(),
        }
    }

    fn has_power(&self, host: u8) -> bool {
        self.powered_at.get(&host) != Some(&None)
    }

    fn behaviour(&self, plug: &str) -> Behaviour {
        self.behaviours.get(plug).copied().unwrap_or_default()
    }

    fn reports_off(&self, plug: &str) -> bool {
        match self.behaviour(plug).defect {
            Defect::ReportsOff => true,
            defect if defect == Defect::Unwired || is_socket(plug) => {
                self.switched_off.contains(plug)
            }
            _ => !self.has_power(host_of(plug)),
        }
    }
}

impl World {
    pub(super) fn execute_power_output(&mut self, number: u8, output: PowerOutput) {
        let incarnation = self.hosts[&number].incarnation;
        match output {
            PowerOutput::Run(run) => {
                let node = self.truth.database.views().nodes.get(&run.node);
                if run.action == Action::Off && node.is_none_or(|one| one.power.request.is_none()) {
                    let text = format!("{number} switches {} off without a request", run.node);
                    self.checkers.record_violation(self.now, text);
                }
                let id = (number, incarnation, run.run);
                let delay = self.power.behaviour(plug_of(&run)).agent_delay;
                self.power.agents.insert(id, run);
                self.schedule(AGENT_TIME + delay, Step::Power(PowerStep::Act(id)));
            }
            PowerOutput::Prolong { until } => {
                let now = self.local_time(number);
                let own = (number, incarnation, 0)..=(number, incarnation, u64::MAX);
                let own = self.power.agents.range_mut(own).map(|(_, run)| run);
                own.filter(|run| now < run.until)
                    .for_each(|run| run.until = until);
            }
            PowerOutput::Kill { run } => {
                drop(self.power.agents.remove(&(number, incarnation, run)));
            }
            PowerOutput::Event(event) => self.journal_power(number, &event.to_string()),
        }
    }

    pub(super) fn step_power(&mut self, step: PowerStep) {
        match step {
            PowerStep::Act(id) => self.finish_agent(id),
            PowerStep::Result((number, incarnation, run), result) => {
                if self.hosts[&number].incarnation == incarnation {
                    self.with_node(number, |node, now| node.on_agent_result(now, run, result));
                }
            }
            PowerStep::Cut(plug) => self.cut_power(plug),
            PowerStep::Boot(host) => {
                if self.power.has_power(host) && self.hosts[&host].node.is_none() {
                    self.start_again(host);
                }
            }
        }
    }

    fn finish_agent(&mut self, id: AgentId) {
        let Some(run) = self.power.agents.remove(&id) else {
            return;
        };
        let (number, plug) = (id.0, plug_of(&run));
        let behaviour = self.power.behaviour(plug);
        let (result, delay) = if self.local_time(number) >= run.until {
            self.count("power: agent killed with its lease");
            (AgentResult::Failed("killed".into()), Duration::ZERO)
        } else if behaviour.defect == Defect::Dead {
            self.count("power: no response");
            (AgentResult::Failed("timed out".into()), AGENT_TIMEOUT)
        } else {
            let result = self.operate_device(plug, run.action);
            let status = match (run.action, &result) {
                (Action::Status, AgentResult::Off) => " = off",
                (Action::Status, _) => " = on",
                (Action::Off | Action::On, _) => "",
            };
            self.journal_power(number, &format!("{} {plug}{status}", run.action));
            (result, behaviour.result_delay)
        };
        self.schedule(delay, Step::Power(PowerStep::Result(id, result)));
    }

    fn operate_device(&mut self, plug: &str, action: Action) -> AgentResult {
        let (behaviour, host) = (self.power.behaviour(plug), host_of(plug));
        match (action, behaviour.defect) {
            (Action::Status, _) if self.power.reports_off(plug) => return AgentResult::Off,
            (Action::Off, Defect::None) => {
                self.schedule(
                    behaviour.off_delay,
                    Step::Power(PowerStep::Cut(plug.into())),
                );
            }
            (Action::Off, Defect::Unwired) => drop(self.power.switched_off.insert(plug.into())),
            (Action::On, Defect::None | Defect::Unwired) => {
                self.power.switched_off.remove(plug);
                if behaviour.defect == Defect::None && !self.power.has_power(host) {
                    self.count("power: switched on");
                    self.power.powered_at.insert(host, Some(self.now));
                    self.schedule(BOOT_TIME, Step::Power(PowerStep::Boot(host)));
                }
            }
            (Action::Status | Action::Off | Action::On, _) => {}
        }
        AgentResult::Success
    }

    fn cut_power(&mut self, plug: String) {
        let host = host_of(&plug);
        if is_socket(&plug) {
            self.power.switched_off.insert(plug);
            let off = self.power.switched_off.iter();
            if off
                .filter(|one| is_socket(one) && host_of(one) == host)
                .count()
                < 2
            {
                return;
            }
        }
        let target = &self.hosts[&host];
        let running = target.monitors.running().next();
        if let Some(group) = running.filter(|_| target.clock.runs()) {
            let text = format!("an off hits {host}, which runs {group}");
            if std::mem::take(&mut self.power.expects_late_off) {
                self.journal_power(host, &text);
            } else {
                self.checkers.record_violation(self.now, text);
            }
        }
        if self.hosts[&host].hung_at.is_some() {
            self.count("power: hung host switched off");
        }
        self.kill(host);
    }

    fn journal_power(&mut self, number: u8, text: &str) {
        self.trace(number, || text.to_owned());
        let name = super::initial_log::node_name(number);
        self.power.journal.push(format!("{name}: {text}\n"));
    }
}

fn plug_of(run: &AgentRun) -> &str {
    run.device.parameters.get("plug").unwrap_or(&run.node)
}

fn host_of(plug: &str) -> u8 {
    plug.bytes().next().map_or(0, |letter| letter - b'a' + 1)
}

fn is_socket(plug: &str) -> bool {
    plug.ends_with(|c: char| c.is_ascii_digit())
}
