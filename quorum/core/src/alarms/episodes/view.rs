//! Interprets one assessment: which conditions it proves, and which a missing machine explains.

use super::symptom::{Cause, Key, Symptom};
use super::track::State;
use crate::alarms::{Alarms, Observation, Part, Presence};
use crate::conditions::Kind;
use crate::ids::NodeNumber;
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct View<'a> {
    pub(super) alarms: &'a Alarms,
    pub(super) seen: &'a Observation,
    pub(super) present: BTreeMap<Key, &'a Symptom>,
    missing_machines: BTreeSet<&'a String>,
    starting_nodes: BTreeSet<String>,
    /// Whether the node's view is out of date, so that it proves no condition absent.
    is_stale: bool,
}

impl<'a> View<'a> {
    pub(super) fn new(
        alarms: &'a Alarms,
        seen: &'a Observation,
        symptoms: &'a [Symptom],
        starting_nodes: BTreeSet<String>,
    ) -> Self {
        let stale_kinds = [Kind::NoOwner, Kind::Behind, Kind::HasLeft];
        let is_stale = seen.is_stopped || symptoms.iter().any(|one| one.is_among(&stale_kinds));
        let known = symptoms
            .iter()
            .filter(|one| !is_stale || !seen.is_stopped && one.own_cause() == Cause::Quorum);
        let missing = known
            .clone()
            .filter(|one| one.own_cause() == Cause::Machines);
        Self {
            alarms,
            seen,
            missing_machines: missing.flat_map(|one| &one.machine).collect(),
            present: known.map(|one| (one.key(), one)).collect(),
            starting_nodes,
            is_stale,
        }
    }

    pub(super) fn state_of(&self, key: &Key, announced: Option<&Symptom>) -> State {
        if let Some(symptom) = self.present.get(key) {
            let is_excused = self.cause_of(symptom) == Cause::Machines
                && self.alarms.failure_since.is_none()
                && !symptom.is_down;
            return if is_excused || symptom.may_be_intended() {
                State::Intended
            } else {
                State::Faulty
            };
        }
        if self.is_stale
            || announced.is_some_and(|one| self.lacks_reporter(one) || self.is_covered(one))
        {
            State::Hidden
        } else {
            State::Absent
        }
    }

    fn lacks_reporter(&self, symptom: &Symptom) -> bool {
        let awaits_probe = symptom.is_probed() && self.starting_nodes.contains(&symptom.subject);
        symptom.is_about_its_machine() && (awaits_probe || self.is_on_missing_machine(symptom))
    }

    /// Returns whether the condition is unlisted only because its group is down.
    fn is_covered(&self, symptom: &Symptom) -> bool {
        let is_present = |kind: Kind| {
            let key = (
                kind.name().to_owned(),
                symptom.subject.clone(),
                String::new(),
            );
            self.present.contains_key(&key)
        };
        symptom.needs_serving_group()
            && (is_present(Kind::GroupDown) || is_present(Kind::InstanceDown))
    }

    pub(super) fn has_worsened(&self, announced: &Symptom) -> bool {
        let present = self.present.get(&announced.key());
        !announced.is_down && present.is_some_and(|one| one.is_down)
    }

    pub(super) fn cause_of(&self, symptom: &Symptom) -> Cause {
        if self.is_on_missing_machine(symptom) {
            Cause::Machines
        } else {
            symptom.own_cause()
        }
    }

    fn is_on_missing_machine(&self, symptom: &Symptom) -> bool {
        let machine = symptom.machine.as_ref();
        machine.is_some_and(|name| self.missing_machines.contains(name))
    }

    /// Returns whether a peer can continue its episode. Unless that is about the quorum, the peer
    /// needs the current view of a member.
    pub(super) fn can_continue(&self, node: NodeNumber, cause: &Cause) -> bool {
        let presence = self.seen.parts.get(&Part::Node(node));
        self.seen.peers.contains(&node)
            && (presence == Some(&Presence::Up) || *cause == Cause::Quorum)
    }
}
