//! Decides whether one node should be fenced, which method is next, and when its request closes.

use super::attempt::{Attempt, Failure, Progress};
use super::{Action, Agents, Demand, Facts, Guard, Method, Power, PowerEvent, Record};
use crate::Instant;
use crate::ids::{Incarnation, Position};
use std::collections::BTreeSet;
use std::time::Duration;

/// The pause after all methods have failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// The pause between two questions about the outcome of an `off`.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(5);
/// An `off` that fails within this time was probably refused, so no operator waits for its effect.
const REFUSAL_TIME: Duration = Duration::from_secs(10);
/// How long after its agent has ended an `off` may still take effect.
const LATE_OFF_MAX: Duration = Duration::from_mins(1);

/// The state under which an attempt was started. If it changes, the attempt's results are void.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Premises {
    methods: Vec<Method>,
    demand: Option<Demand>,
    request: Option<Position>,
    is_confirmed: bool,
}

/// What has happened under the current premises. It decides when an operator's demand fails.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Tries {
    /// Whether the demand has had its one round.
    is_exhausted: bool,
    has_agent_failed: bool,
    /// The indexes of the methods that have refused their `off`.
    refused: BTreeSet<usize>,
}

/// The owner's fencing state for one node. It lasts for one epoch.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Fencer {
    premises: Premises,
    tries: Tries,
    attempt: Option<Attempt>,
    /// The index of the first method that has not failed in this round.
    next_method: usize,
    /// When the current round started, or when the next one may start.
    round_at: Instant,
    /// The latest time at which an agent may have sent `off`.
    last_off_at: Instant,
    /// The incarnation that was last confirmed as off, and the method that confirmed it.
    confirmed: Option<(Incarnation, Method)>,
    /// Why the node is not off yet.
    obstacle: Option<String>,
    /// The problems that have been reported as events.
    reported: BTreeSet<String>,
}

impl Fencer {
    /// Creates the state for an epoch, given when the agents of all earlier epochs have ended.
    pub(crate) fn new(earlier_agents_end: Instant) -> Self {
        Self {
            last_off_at: earlier_agents_end,
            ..Self::default()
        }
    }

    pub(crate) fn obstacle(&self) -> Option<&str> {
        self.obstacle.as_deref()
    }

    /// Returns when the current round started, or `None` between two rounds.
    pub(crate) fn busy_since(&self) -> Option<Instant> {
        self.attempt.as_ref().map(|_| self.round_at)
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        (self.attempt.as_ref()).map_or(Some(self.round_at), Attempt::deadline)
    }

    /// Ends the current round, and kills its agent.
    pub(crate) fn abandon(&mut self, agents: &mut Agents) {
        agents.kill(self.attempt.take().and_then(|attempt| attempt.run));
        self.next_method = 0;
    }

    /// Does what is due, and returns the record to log, if any.
    pub(crate) fn advance(&mut self, facts: &Facts<'_>, agents: &mut Agents) -> Option<Record> {
        let power = &facts.node.power;
        if self.has_sent_off() {
            self.last_off_at = self.last_off_at.max(facts.now);
        }
        let premises = Premises {
            methods: power.methods.clone(),
            demand: power.demand,
            request: power.request.map(|request| request.opened),
            is_confirmed: power.is_confirmed_off(),
        };
        if premises != self.premises {
            self.abandon(agents);
            (self.premises, self.round_at, self.obstacle) = (premises, facts.now, None);
            self.tries = Tries::default();
        }
        if let Some(method) = power.request.and_then(|request| request.then_on) {
            if method >= power.methods.len() {
                return Some(Record::SentOn(Some("its power device was removed".into())));
            }
            (self.attempt).get_or_insert_with(|| Attempt::to_switch_on(method, facts));
            return self.continue_attempt(facts, agents);
        }
        if power.demand.is_some() && facts.is_owner {
            return Some(Record::Fail("it has become the owner".into()));
        }
        let unresolved = power.unresolved().next();
        if !power.is_confirmed_off() && (self.must_switch_off(facts) || unresolved.is_some()) {
            return self.fence(facts, agents);
        }
        // Another method has switched the node off and on, and this one may have cut a feed.
        if let Some((method, _)) = unresolved.filter(|_| self.is_past_late_off(facts)) {
            return Some(Record::Withdraw {
                method,
                sends_on: true,
            });
        }
        self.abandon(agents);
        self.reported.clear();
        self.obstacle = (facts.is_awaited).then(|| "its heartbeats still arrive".into());
        if !self.may_close(facts, agents) {
            return None;
        }
        match self.confirmed.take() {
            // No service survives a loss of power.
            Some((old, method)) if facts.is_reachable && facts.incarnation == Some(old) => {
                Some(Record::Distrust(method.devices))
            }
            Some(_) | None => Some(Record::Close),
        }
    }

    fn must_switch_off(&self, facts: &Facts<'_>) -> bool {
        match facts.node.power.demand {
            Some(_) => !self.tries.is_exhausted,
            // An attempt that has sent `off` is completed, so that the node is switched on again.
            None => facts.is_lost() && (facts.is_awaited || self.has_sent_off()),
        }
    }

    fn is_past_late_off(&self, facts: &Facts<'_>) -> bool {
        facts.now >= self.last_off_at + LATE_OFF_MAX
    }

    fn has_sent_off(&self) -> bool {
        self.attempt
            .as_ref()
            .is_some_and(|one| one.sent_off_at.is_some())
    }

    fn may_close(&self, facts: &Facts<'_>, agents: &Agents) -> bool {
        facts.node.power.request.is_some_and(|request| {
            let is_safe = request.by_hand
                || self.is_past_late_off(facts)
                || !agents.guards.stands(Guard::RequestOutlastsAgents);
            // A confirmation is kept until the node returns, for groups that cannot move yet.
            let is_gone = facts.node.evicted && !facts.has_groups;
            is_safe && (facts.is_reachable || is_gone || request.confirmed.is_none())
        })
    }

    /// Tries the methods in order, until one has to wait or produces a record.
    fn fence(&mut self, facts: &Facts<'_>, agents: &mut Agents) -> Option<Record> {
        let power = &facts.node.power;
        let is_valid = |one: &Attempt| {
            one.only_follows || self.must_switch_off(facts) && is_eligible(power, one.method)
        };
        if !self.attempt.as_ref().is_none_or(is_valid) {
            self.abandon(agents);
        }
        while facts.now >= self.round_at {
            if self.attempt.is_none() {
                let mut methods = self.next_method..power.methods.len();
                let Some(attempt) = methods.find_map(|method| self.attempt_with(facts, method))
                else {
                    return self.end_failed_round(facts, agents);
                };
                self.next_method = attempt.method + 1;
                self.attempt = Some(attempt);
            }
            let record = self.continue_attempt(facts, agents);
            if record.is_some() || self.attempt.is_some() {
                return record;
            }
        }
        None
    }

    /// Returns what this round does with a method, if anything.
    fn attempt_with(&self, facts: &Facts<'_>, method: usize) -> Option<Attempt> {
        let power = &facts.node.power;
        let is_unresolved = power.sent_through(method).is_some();
        // An `off` that the node has survived may have hit another machine, even this one.
        let is_suspect = is_unresolved && !facts.is_lost() || has_missed(facts, method);
        if self.must_switch_off(facts) && is_eligible(power, method) && !is_suspect {
            return Some(Attempt::to_switch_off(method, facts));
        }
        let counts = power.is_test_request || power.trusts_method(&power.methods[method]);
        (is_unresolved && counts).then(|| Attempt::to_follow(method, facts))
    }

    fn end_failed_round(&mut self, facts: &Facts<'_>, agents: &mut Agents) -> Option<Record> {
        let (power, is_needed) = (&facts.node.power, self.must_switch_off(facts));
        if std::mem::take(&mut self.next_method) == 0 && is_needed {
            let why = "it has no trusted power device".into();
            self.on_failure(facts, agents, Failure::Withheld(why));
        }
        let retries = is_needed && power.demand.is_none();
        self.round_at = facts.now
            + if retries {
                RETRY_INTERVAL
            } else {
                FOLLOW_INTERVAL
            };
        if let Some(demand) = power.demand {
            return self.fail_demand(facts, demand);
        }
        let (method, _) = power.unresolved().next()?;
        if !self.is_past_late_off(facts) || retries && !facts.is_reachable {
            return None;
        }
        let sends_on = facts.is_reachable || !power.stays_off;
        Some(Record::Withdraw { method, sends_on })
    }

    /// Ends a demand after its one round, unless a slow `off` may still fulfil it.
    fn fail_demand(&mut self, facts: &Facts<'_>, demand: Demand) -> Option<Record> {
        self.tries.is_exhausted = true;
        let mut unresolved = facts.node.power.unresolved();
        if unresolved.any(|(method, _)| !self.tries.refused.contains(&method))
            && !self.is_past_late_off(facts)
        {
            return None;
        }
        let why = self.obstacle.clone();
        let why = why.unwrap_or_else(|| "an earlier \"off\" had no effect on it".into());
        Some(match demand {
            Demand::Test { method } if self.tries.has_agent_failed => Record::FailTest(method, why),
            Demand::Test { .. } | Demand::Fence => Record::Fail(why),
        })
    }

    fn continue_attempt(&mut self, facts: &Facts<'_>, agents: &mut Agents) -> Option<Record> {
        let record = loop {
            match self.attempt.as_mut()?.advance(facts, agents) {
                Ok(Progress::Advanced) => {}
                Ok(Progress::Waiting) => return None,
                Ok(Progress::Needs(record)) => {
                    if let Record::Open(position, _) = record {
                        (self.premises.request, self.obstacle) = (Some(position), None);
                    }
                    return Some(record);
                }
                Ok(Progress::Finished(record)) => break Some(record),
                Err(failure) => break self.on_failure(facts, agents, failure),
            }
        };
        let attempt = self.attempt.take()?;
        if matches!(record, Some(Record::Confirm { .. })) {
            let method = facts.node.power.methods.get(attempt.method);
            self.confirmed = attempt.incarnation.zip(method.cloned());
        }
        record
    }

    fn on_failure(
        &mut self,
        facts: &Facts<'_>,
        agents: &mut Agents,
        failure: Failure,
    ) -> Option<Record> {
        let node = facts.node.name.clone();
        let (problem, event) = match failure {
            Failure::Refuted(devices) => {
                self.obstacle = Some(Record::distrust_reason(&node, &devices));
                return Some(Record::Distrust(devices));
            }
            Failure::Misfired(why) => {
                let method = self.attempt.as_ref()?.method;
                let label = facts.node.power.methods[method].label();
                self.obstacle = Some(format!("{label} may switch another machine"));
                let victims = facts.victims_of(method);
                return Some(Record::Misfire {
                    method,
                    victims,
                    why,
                });
            }
            Failure::Withheld(why) => {
                self.obstacle = Some(why.clone());
                (why.clone(), PowerEvent::Withheld { node, why })
            }
            Failure::Agent(device, action, why) => {
                // The failure of the `off` itself says more than those of the later questions.
                let attempt = self.attempt.as_ref().filter(|one| !one.only_follows)?;
                self.tries.has_agent_failed = true;
                let is_prompt = attempt
                    .sent_off_at
                    .is_some_and(|at| facts.now < at + REFUSAL_TIME);
                if action == Action::Off && is_prompt {
                    self.tries.refused.insert(attempt.method);
                }
                let problem = format!("\"{action}\" failed on {}", device.label());
                self.obstacle = Some(format!("{problem}: {why}"));
                let event = PowerEvent::AgentFailed {
                    node,
                    device,
                    action,
                    why,
                };
                (problem, event)
            }
        };
        if self.reported.insert(problem) {
            agents.report(event);
        }
        None
    }
}

/// Returns whether the node is still running, while another has vanished since this method's `off`.
fn has_missed(facts: &Facts<'_>, method: usize) -> bool {
    facts.is_reachable && !facts.victims_of(method).is_empty()
}

/// Returns whether the method with this index may be used. Only a test uses a distrusted one.
fn is_eligible(power: &Power, index: usize) -> bool {
    match power.demand {
        Some(Demand::Test { method }) => method == index,
        Some(Demand::Fence) | None => power.trusts_method(&power.methods[index]),
    }
}
