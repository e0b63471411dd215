//! The document of each group.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "every other group state counts as waiting"
)]

use crate::groups::guests;
use quorum_api::documents::{self, Group, GroupFacts, Resource};
use quorum_api::extensible::Fields;
use quorum_core::placement::{Facts, State, Wait};
use quorum_core::resource;
use quorum_core::verdict::{GroupState, GroupVerdict, ResourceFault};
use std::collections::BTreeMap;

/// A group's document, with the facts that it was made from.
pub(crate) struct GroupStatus {
    pub(crate) document: Group,
    pub(crate) facts: GroupFacts,
    /// Whether the group is online, and no failure has taken all its main resources.
    pub(crate) is_serving: bool,
    pub(crate) failed_resources: usize,
}

impl GroupStatus {
    pub(super) fn new(seen: &Facts, found: GroupVerdict<'_>) -> Self {
        let (reported, group) = (found.reported, found.reported.group);
        let mut resources = super::resources::documents(reported);
        guests::add_warnings(seen, group, &mut resources);
        for (name, one) in &mut resources {
            if found.is_frozen && *reported.state(name) == resource::State::Online {
                GroupState::Waiting.name().clone_into(&mut one.state);
            }
        }
        if group.node().is_some_and(|on| !seen.is_member(on)) {
            discard_last_report(&found.planned, &mut resources);
        }
        Self {
            facts: facts(&found),
            is_serving: found.is_serving,
            failed_resources: reported.failures().count(),
            document: Group {
                name: group.name.clone(),
                state: found.state.name().to_owned(),
                node: group.node().map(str::to_owned),
                wanted: found.is_wanted,
                held: group.held,
                why: found.why,
                next: found.next,
                obstacles: found.obstacles,
                resources,
            },
        }
    }
}

/// Corrects the resources that were active in the last report of a node that has been lost since.
fn discard_last_report(planned: &State, resources: &mut BTreeMap<String, Resource>) {
    let state = match planned {
        State::Absent(..) => "offline",
        // The node may still run them.
        State::LeaseRuns(_) | State::Held(_) | State::Waiting(Wait::Fencing { .. }) => "waiting",
        _ => return,
    };
    for one in resources.values_mut() {
        if ["online", "starting", "stopping"].contains(&one.state.as_str()) {
            state.clone_into(&mut one.state);
            (one.why, one.check_failure, one.job_failure) = (None, None, None);
        }
    }
}

fn facts(found: &GroupVerdict<'_>) -> GroupFacts {
    let mut facts = GroupFacts::default();
    match &found.planned {
        State::Due(_) => facts.wait = Some("due".to_owned()),
        State::LeaseRuns(_) | State::Waiting(Wait::Return { .. }) => {
            facts.wait = Some("lease".to_owned());
        }
        State::Waiting(Wait::Copy(_)) => facts.wait = Some("copy".to_owned()),
        State::Held(_) | State::LeftAlone(_) => facts.wait = Some("held".to_owned()),
        State::Failed(why) => facts.failure = Some(why.clone()),
        State::Online(_) => facts.fault = found.fault.as_ref().map(fault_document),
        _ => {}
    }
    if found.is_frozen {
        facts.wait = Some("frozen".to_owned());
    }
    facts.stopped = found.reported.stopped();
    facts.stopped_main.clone_from(&found.stopped_main);
    facts.displaces.clone_from(&found.displaces);
    facts.longest_start_s = found.reported.group.longest_start_s();
    facts
}

fn fault_document(fault: &ResourceFault) -> documents::ResourceFault {
    Fields::<documents::ResourceFault> {
        kind: <&str>::from(fault.kind).to_owned(),
        resource: fault.resource.clone(),
        reason: fault.reason.clone(),
    }
    .into()
}
