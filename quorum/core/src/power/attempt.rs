//! One attempt to fence a node with one method. Its agents run one after the other, because many
//! devices accept only one session.

use super::record::Misfire;
use super::{Action, AgentResult, Agents, Demand, Device, Facts, Guard, Record, SentOff};
use crate::Instant;
use crate::ids::{Incarnation, NodeNumber};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long the owner waits for heartbeats after a device has responded. If a network outage has
/// just ended, the node is reachable again by then.
pub const HEARTBEAT_WAIT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Stage {
    /// Asking for the status, to see whether the devices respond.
    Probe,
    /// Waiting until this time before the request is opened.
    AwaitHeartbeats(Instant),
    SwitchOff,
    /// Asking for the status that counts as evidence.
    Verify,
    /// Waiting until this time, to see whether the `off` has hit another node.
    AwaitVictims(Instant),
    /// Waiting, at most until this time, for the node's heartbeats to stop.
    AwaitSilence(Instant),
    SwitchOn,
}

/// Why an attempt has failed.
pub(super) enum Failure {
    Agent(Device, Action, String),
    /// These devices report "off", but the node keeps sending heartbeats.
    Refuted(Vec<Device>),
    /// The `off` may have hit another machine.
    Misfired(Misfire),
    Withheld(String),
}

pub(super) enum Progress {
    Waiting,
    /// The attempt can be advanced again at once.
    Advanced,
    /// The attempt continues when this record is durable.
    Needs(Record),
    Finished(Record),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Attempt {
    /// The method's index among those of the node.
    pub(super) method: usize,
    pub(super) run: Option<u64>,
    /// When the first agent was started with `off`.
    pub(super) sent_off_at: Option<Instant>,
    /// Whether the attempt only asks for the outcome of an earlier `off`.
    pub(super) only_follows: bool,
    /// The node's last known incarnation before any device was asked.
    pub(super) incarnation: Option<Incarnation>,
    stage: Stage,
    /// The number of devices that have completed the stage.
    done: usize,
    /// The number of devices that reported "off" when they were probed.
    already_off: usize,
    /// The other nodes that were running before the probe.
    bystanders: BTreeSet<NodeNumber>,
    /// The record that must be durable before `off` is sent.
    announced: Option<SentOff>,
    on_error: Option<String>,
}

impl Attempt {
    pub(super) fn to_switch_off(method: usize, facts: &Facts<'_>) -> Self {
        Self {
            method,
            run: None,
            sent_off_at: None,
            only_follows: false,
            incarnation: facts.incarnation,
            stage: Stage::Probe,
            done: 0,
            already_off: 0,
            bystanders: facts.bystanders(),
            announced: None,
            on_error: None,
        }
    }

    pub(super) fn to_follow(method: usize, facts: &Facts<'_>) -> Self {
        Self {
            stage: Stage::Verify,
            only_follows: true,
            ..Self::to_switch_off(method, facts)
        }
    }

    pub(super) fn to_switch_on(method: usize, facts: &Facts<'_>) -> Self {
        Self {
            stage: Stage::SwitchOn,
            ..Self::to_switch_off(method, facts)
        }
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        match self.stage {
            Stage::AwaitHeartbeats(until)
            | Stage::AwaitVictims(until)
            | Stage::AwaitSilence(until) => Some(until),
            Stage::Probe | Stage::SwitchOff | Stage::Verify | Stage::SwitchOn => None,
        }
    }

    /// Takes one step. The caller ensures that the node still has the method.
    pub(super) fn advance(
        &mut self,
        facts: &Facts<'_>,
        agents: &mut Agents,
    ) -> Result<Progress, Failure> {
        let devices = &facts.node.power.methods[self.method].devices;
        let guards = agents.guards;
        let next = match (self.stage, devices.get(self.done)) {
            (Stage::Probe | Stage::Verify, Some(device)) => {
                return self.run_agent(facts, agents, device, Action::Status);
            }
            (Stage::Probe, None) if !guards.stands(Guard::HeartbeatsGetTime) => {
                Stage::AwaitHeartbeats(facts.now)
            }
            (Stage::Probe, None) => {
                Stage::AwaitHeartbeats(facts.now + self.wait_after_probe(facts))
            }
            (Stage::AwaitHeartbeats(until) | Stage::AwaitVictims(until), _)
                if facts.now < until =>
            {
                return Ok(Progress::Waiting);
            }
            (Stage::AwaitHeartbeats(_), _) => {
                let next = self.stage_after_probe(facts, devices)?;
                if let Some(record) = self.missing_record(facts, next) {
                    return Ok(Progress::Needs(record));
                }
                next
            }
            (Stage::SwitchOff, Some(_)) if !facts.lease_is_over => return Ok(Progress::Waiting),
            (Stage::SwitchOff, Some(device)) => {
                if let Some(why) = facts.restriction.filter(|_| self.sent_off_at.is_none()) {
                    return Err(Failure::Withheld(why.to_string()));
                }
                return self.run_agent(facts, agents, device, Action::Off);
            }
            (Stage::SwitchOff, None) if guards.stands(Guard::OffIsVerified) => Stage::Verify,
            (Stage::Verify, None) if self.may_have_hit_member(facts) => {
                Stage::AwaitVictims(facts.now + facts.noticed_within)
            }
            (Stage::SwitchOff | Stage::Verify, None) | (Stage::AwaitVictims(_), _) => {
                Stage::AwaitSilence(facts.now + facts.silence_within)
            }
            (Stage::AwaitSilence(until), _) => {
                return if !facts.is_reachable || !guards.stands(Guard::HeartbeatsRefuteDevice) {
                    self.confirm(facts)
                } else if facts.now < until {
                    Ok(Progress::Waiting)
                } else {
                    Err(self.still_running(facts, devices))
                };
            }
            (Stage::SwitchOn, Some(device)) => {
                return self.run_agent(facts, agents, device, Action::On);
            }
            (Stage::SwitchOn, None) => {
                return Ok(Progress::Finished(Record::SentOn(self.on_error.take())));
            }
        };
        (self.stage, self.done) = (next, 0);
        Ok(Progress::Advanced)
    }

    /// Returns whether the whole method reported "off" at the probe. One feed keeps a node running.
    fn was_off(&self, facts: &Facts<'_>) -> bool {
        self.already_off == facts.node.power.methods[self.method].devices.len()
    }

    /// Returns whether this attempt or an earlier one has sent `off` through the method.
    fn was_switched(&self, facts: &Facts<'_>) -> bool {
        self.sent_off_at.is_some() || facts.node.power.sent_through(self.method).is_some()
    }

    /// Returns the record that must be logged before the stage `next`.
    fn missing_record(&mut self, facts: &Facts<'_>, next: Stage) -> Option<Record> {
        let power = &facts.node.power;
        let logged = power.sent_through(self.method);
        if self.announced.is_none() && next == Stage::SwitchOff {
            let bystanders = match (logged, self.was_off(facts)) {
                (None, false) => facts.bystanders(),
                (None, true) => BTreeSet::new(),
                // The earlier `off` had hit nothing by the probe, but may have done so since.
                (Some(_), false) => &self.bystanders | &facts.bystanders(),
                (Some(earlier), true) => earlier.bystanders.clone(),
            };
            let method = power.methods[self.method].id();
            self.announced = Some(SentOff { method, bystanders });
        }
        let missing = self.announced.clone().filter(|sent| Some(sent) != logged);
        match power.request {
            None => Some(Record::Open(facts.next, missing)),
            Some(_) => missing.map(Record::Send),
        }
    }

    /// Returns whether an unproven method may have hit a node other than the one that used it.
    fn may_have_hit_member(&self, facts: &Facts<'_>) -> bool {
        let power = &facts.node.power;
        let sent = power.sent_through(self.method);
        sent.is_some_and(|sent| sent.bystanders.len() > 1) && !power.is_proven(self.method)
    }

    /// Evaluates the report "off" for an unreachable node. If another node has vanished too, only
    /// an earlier test tells which of the two the report is about.
    fn confirm(&self, facts: &Facts<'_>) -> Result<Progress, Failure> {
        if !facts.victims_of(self.method).is_empty() && !facts.node.power.is_proven(self.method) {
            return Err(Failure::Misfired(Misfire::OtherVanished));
        }
        Ok(Progress::Finished(Record::Confirm {
            method: self.method,
            switched_ms: self.was_switched(facts).then_some(facts.wall_ms),
        }))
    }

    /// Returns the failure for a node that is reachable although `devices` have reported "off".
    /// They are certainly wrong only if the same service has been running all along.
    fn still_running(&self, facts: &Facts<'_>, devices: &[Device]) -> Failure {
        if facts.incarnation != self.incarnation {
            Failure::Withheld("it has restarted in the meantime".into())
        } else if self.was_switched(facts) {
            Failure::Misfired(Misfire::TargetRuns)
        } else {
            Failure::Refuted(devices.to_vec())
        }
    }

    fn wait_after_probe(&self, facts: &Facts<'_>) -> Duration {
        if facts.node.power.demand.is_none() {
            HEARTBEAT_WAIT
        } else if facts.is_reachable && self.was_off(facts) {
            // Either the node has just lost power, or the device is wrong.
            facts.silence_within
        } else {
            Duration::ZERO
        }
    }

    /// Decides whether to switch the devices off, only to ask them again, or to give up.
    fn stage_after_probe(&self, facts: &Facts<'_>, devices: &[Device]) -> Result<Stage, Failure> {
        let power = &facts.node.power;
        if facts.is_reachable && self.was_off(facts) {
            return Err(self.still_running(facts, devices));
        }
        let is_test = matches!(power.demand, Some(Demand::Test { .. }));
        if is_test && power.request.is_none() && (!facts.is_member || facts.has_groups) {
            let why = "a test needs a node that is online and has no groups";
            return Err(Failure::Withheld(why.into()));
        }
        match facts.restriction {
            None => Ok(Stage::SwitchOff),
            Some(_) if self.was_off(facts) && !is_test => Ok(Stage::Verify),
            Some(why) => Err(Failure::Withheld(why.to_string())),
        }
    }

    fn run_agent(
        &mut self,
        facts: &Facts<'_>,
        agents: &mut Agents,
        device: &Device,
        action: Action,
    ) -> Result<Progress, Failure> {
        let result = agents.poll(facts.now, &mut self.run, &facts.node.name, device, action);
        if action == Action::Off && self.run.is_some() {
            self.sent_off_at.get_or_insert(facts.now);
        }
        let error = match (result, self.stage) {
            (None, _) => return Ok(Progress::Waiting),
            (Some(AgentResult::Off), Stage::Probe) => {
                self.already_off += 1;
                None
            }
            (Some(AgentResult::Success), Stage::Verify) => Some("the power is still on".into()),
            (Some(AgentResult::Off), Stage::Verify) | (Some(AgentResult::Success), _) => None,
            (Some(AgentResult::Off), _) => Some("the agent exited with code 2".into()),
            (Some(AgentResult::Failed(why)), _) => agents
                .guards
                .stands(Guard::NoResponseIsNoProof)
                .then_some(why),
        };
        match error {
            // The remaining power supplies may be enough to start the node.
            Some(why) if action == Action::On => {
                self.on_error = Some(format!("{}: {why}", device.label()));
            }
            Some(why) => return Err(Failure::Agent(device.clone(), action, why)),
            None => {}
        }
        self.done += 1;
        Ok(Progress::Advanced)
    }
}
