//! Chooses the power devices that this node checks, and reports wrong ones to the owner.

use super::{Node, Now, Request};
use crate::change::{Change, Verb};
use crate::ids::{Incarnation, NodeNumber, RequestId};
use crate::membership::Role;
use crate::power::{AUTHOR, CHECKERS, CheckTarget, DeviceCheck, Fencer, Record};
use std::collections::BTreeMap;

impl Node {
    /// Checks all power devices again, for example because a secret has changed.
    pub fn recheck_power_devices(&mut self, now: Now) {
        self.power.checks.repeat_all(&mut self.power.agents);
        self.power.due = Some(now.at);
        self.propagate_outputs(now);
    }

    /// Returns this node's latest check of each device that it is responsible for.
    #[must_use]
    pub fn power_checks(&self) -> Vec<DeviceCheck> {
        self.power.checks.results().cloned().collect()
    }
}

impl Node {
    pub(super) fn check_power_devices(&mut self, now: Now) {
        let owner = match self.role(now.at) {
            Role::Owner { .. } => Some(self.me),
            Role::Member { owner } => Some(owner),
            Role::Orphan | Role::Seeking => None,
        };
        let owner = owner.filter(|_| self.lease.runs(now.at));
        let peers = self.others().filter(|peer| peer.member);
        let peers = peers.filter_map(|peer| Some((peer.node, peer.incarnation?)));
        let members: BTreeMap<NodeNumber, Incarnation> =
            peers.chain([(self.me, self.incarnation)]).collect();
        let successors = members.keys().copied().filter(|node| Some(*node) != owner);
        let line: Vec<NodeNumber> = owner.into_iter().chain(successors).collect();
        let nodes = self.views().nodes.clone();
        let mut targets = Vec::new();
        for node in nodes.values().filter(|node| !node.evicted) {
            let checkers = line
                .iter()
                .filter(|one| **one != node.number)
                .take(CHECKERS);
            let Some((_, rank)) = checkers.zip(0..).find(|(one, _)| **one == self.me) else {
                continue;
            };
            let member = members.get(&node.number).copied();
            let fencer = self.power.fencers.get(&node.number);
            let is_reserved = owner.is_none()
                || node.power.is_busy()
                || fencer.and_then(Fencer::busy_since).is_some()
                || member.is_none() && owner != Some(self.me);
            let methods = node.power.methods.iter();
            let devices =
                methods.flat_map(|method| method.devices.iter().map(move |one| (method, one)));
            targets.extend(devices.map(|(method, device)| CheckTarget {
                method,
                node: &node.name,
                device,
                rank,
                member,
                is_reserved,
            }));
        }
        let (wait, power) = (self.silence_within(), &mut self.power);
        let wrong = (power.checks).advance(now.at, wait, &targets, &mut power.agents);
        let is_trusted = |wrong: &&CheckTarget<'_>| {
            let node = nodes.get(wrong.node);
            node.is_some_and(|node| node.power.trusts(wrong.device))
        };
        if let Some(wrong) = wrong.filter(is_trusted) {
            self.report_wrong_device(now, wrong);
        }
    }

    /// Asks the owner to distrust a device. If the report is lost, the next check repeats it.
    fn report_wrong_device(&mut self, now: Now, wrong: &CheckTarget<'_>) {
        let verb = Verb::DistrustPowerDevice {
            node: wrong.node.to_owned(),
            device: wrong.device.id(),
        };
        let unique = u128::from(self.incarnation.0) << 64 | now.at.elapsed_since_zero().as_nanos();
        let request = Request {
            id: RequestId {
                known: self.views.position,
                random: unique.to_be_bytes(),
            },
            who: AUTHOR.into(),
            reason: Record::distrust_reason(wrong.node, std::slice::from_ref(wrong.device)),
            change: Change::from(verb).to_bytes(),
            everywhere: false,
        };
        self.requests.add_power_report(request);
    }
}
