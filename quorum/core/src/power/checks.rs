//! Checks power devices when they are set and then hourly, one at a time.
//!
//! A method whose devices all report "off" for a member belongs to another machine or misreads the
//! state, and would later confirm a fencing that never happened. One of several feeds may be off.

use super::{Action, AgentResult, Agents, Device, Method, PowerEvent};
use crate::Instant;
use crate::ids::Incarnation;
use std::collections::BTreeMap;
use std::time::Duration;

/// Number of nodes that check each device: the owner and its likely successors.
pub(crate) const CHECKERS: usize = 3;
const INTERVAL: Duration = Duration::from_hours(1);
/// The delay between two nodes' checks of one device, which may accept only one session.
const STAGGER: Duration = Duration::from_secs(30);
/// The pause after a failed check. It doubles with each failure, because controllers lock an
/// account after repeated wrong passwords.
const RETRY_MIN: Duration = Duration::from_secs(30);
const RETRY_MAX: Duration = Duration::from_mins(10);

/// The outcome of this node's latest check of a device.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct DeviceCheck {
    /// The node that the device powers.
    pub node: String,
    /// The device.
    pub device: Device,
    /// When the check ended.
    pub at: Instant,
    /// Why the check failed.
    pub fault: Option<String>,
    /// The identifier of the device's method, if the fault is only that this feed is off.
    pub(super) partly_off: Option<String>,
}

/// A device that this node is responsible for checking.
pub(crate) struct CheckTarget<'a> {
    pub(crate) node: &'a str,
    pub(crate) device: &'a Device,
    pub(crate) method: &'a Method,
    /// The number of nodes that check the device before this one.
    pub(crate) rank: u32,
    /// The node's incarnation, if it is a member.
    pub(crate) member: Option<Incarnation>,
    /// Whether the device must be left alone, because the owner may need it for fencing.
    pub(crate) is_reserved: bool,
}

/// A node's name and a device's identifier.
type DeviceKey = (String, String);

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Schedule {
    /// When the next check is due, or `None` if it has yet to be scheduled.
    due: Option<Instant>,
    retry_after: Duration,
    /// Whether to check again as soon as the node is a member.
    awaits_member: bool,
    last: Option<DeviceCheck>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct RunningCheck {
    key: DeviceKey,
    run: Option<u64>,
    member: Option<Incarnation>,
    /// The number of the method's devices that have reported "off" in this check.
    off: usize,
    /// When the whole method reported a member as off. The member may have just lost power.
    reported_off_at: Option<Instant>,
}

/// This node's checks.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Checks {
    schedules: BTreeMap<DeviceKey, Schedule>,
    running: Option<RunningCheck>,
}

impl Checks {
    pub(crate) fn results(&self) -> impl Iterator<Item = &DeviceCheck> {
        self.schedules.values().filter_map(|one| one.last.as_ref())
    }

    /// Schedules every device as if it had just been set.
    pub(crate) fn repeat_all(&mut self, agents: &mut Agents) {
        self.abandon(agents);
        for schedule in self.schedules.values_mut() {
            schedule.due = None;
        }
    }

    /// Ends the running check, which stays due.
    pub(crate) fn abandon(&mut self, agents: &mut Agents) {
        agents.kill(self.running.take().and_then(|check| check.run));
    }

    /// Does what is due. Returns a device whose method reported "off" for a node that was still a
    /// member `silence_within` later.
    pub(crate) fn advance<'t, 'a>(
        &mut self,
        now: Instant,
        silence_within: Duration,
        targets: &'t [CheckTarget<'a>],
        agents: &mut Agents,
    ) -> Option<&'t CheckTarget<'a>> {
        let keyed = |one: &'t CheckTarget<'a>| ((one.node.to_owned(), one.device.id()), one);
        // A device that is in several methods is checked as part of the smallest.
        let mut targets = Vec::from_iter(targets);
        targets.sort_by_key(|one| std::cmp::Reverse(one.method.devices.len()));
        let targets: BTreeMap<DeviceKey, _> = targets.into_iter().map(keyed).collect();
        self.select(now, &targets, agents);
        let check = self.running.as_mut()?;
        let target = *targets.get(&check.key)?;
        let fault = match check.reported_off_at {
            Some(at) if now < at + silence_within => return None,
            Some(_) => Some("it reports \"off\", but the node is running".to_owned()),
            None => loop {
                // The other feeds are asked now, because their last results may be outdated.
                let others = target
                    .method
                    .devices
                    .iter()
                    .filter(|one| *one != target.device);
                let Some(device) = [target.device].into_iter().chain(others).nth(check.off) else {
                    check.reported_off_at = Some(now);
                    return None;
                };
                match agents.poll(now, &mut check.run, target.node, device, Action::Status)? {
                    AgentResult::Off if check.member.is_some() => check.off += 1,
                    AgentResult::Success if check.off > 0 => {
                        break Some(format!("the feed {} is off", target.device.label()));
                    }
                    AgentResult::Success | AgentResult::Off => break None,
                    AgentResult::Failed(why) => {
                        check.off = 0;
                        break Some(why);
                    }
                }
            },
        };
        let check = self.running.take()?;
        let schedule = self.schedules.get_mut(&check.key)?;
        let is_partly_off = check.off > 0 && check.reported_off_at.is_none();
        schedule.record(now, target, fault, is_partly_off, agents);
        check.reported_off_at.map(|_| target)
    }

    /// Updates the schedules, and chooses the most overdue device unless a valid check is running.
    fn select(
        &mut self,
        now: Instant,
        targets: &BTreeMap<DeviceKey, &CheckTarget<'_>>,
        agents: &mut Agents,
    ) {
        self.schedules.retain(|key, _| targets.contains_key(key));
        let mut overdue = Vec::new();
        for (key, target) in targets {
            let schedule = self.schedules.entry(key.clone()).or_default();
            // A passed test or a repair may have ended the fault while the node was away.
            schedule.awaits_member |= target.member.is_none() && !schedule.retry_after.is_zero();
            if target.member.is_some() && std::mem::take(&mut schedule.awaits_member) {
                schedule.due = None;
            }
            let due = *schedule.due.get_or_insert(now + STAGGER * target.rank);
            if due <= now && !target.is_reserved {
                overdue.push((due, key));
            }
        }
        let is_valid = |check: &RunningCheck| {
            let target = targets.get(&check.key);
            target.is_some_and(|target| !target.is_reserved && target.member == check.member)
        };
        if !self.running.as_ref().is_some_and(is_valid) {
            self.abandon(agents);
            self.running = overdue.into_iter().min().map(|(_, key)| RunningCheck {
                key: key.clone(),
                run: None,
                member: targets[key].member,
                off: 0,
                reported_off_at: None,
            });
        }
    }
}

impl Schedule {
    fn record(
        &mut self,
        now: Instant,
        target: &CheckTarget<'_>,
        fault: Option<String>,
        is_partly_off: bool,
        agents: &mut Agents,
    ) {
        if is_partly_off {
            (self.retry_after, self.due) = (RETRY_MIN, Some(now + RETRY_MIN));
        } else if fault.is_some() {
            self.retry_after = (self.retry_after * 2).clamp(RETRY_MIN, RETRY_MAX);
            self.due = Some(now + self.retry_after);
        } else {
            (self.retry_after, self.due) = (Duration::ZERO, Some(now + INTERVAL));
        }
        self.awaits_member = target.member.is_none();
        let (node, device) = (target.node.to_owned(), target.device.clone());
        let previous = self.last.replace(DeviceCheck {
            node: node.clone(),
            device: device.clone(),
            at: now,
            fault: fault.clone(),
            partly_off: is_partly_off.then(|| target.method.id()),
        });
        match (previous.and_then(|check| check.fault), fault) {
            (None, Some(why)) => agents.report(PowerEvent::CheckFailed { node, device, why }),
            (Some(_), None) => agents.report(PowerEvent::CheckRecovered { node, device }),
            (None, None) | (Some(_), Some(_)) => {}
        }
    }
}
