//! The state of a group's resources, according to the latest report of its node.

use super::details::{FaultKind, ResourceFault};
use crate::node::Node;
use crate::resource::{GroupReport, State};
use crate::views::Group;

/// The resources of one group.
#[derive(Clone, Copy, Debug)]
pub struct Resources<'a> {
    /// The group.
    pub group: &'a Group,
    /// The latest report of the group's node.
    pub report: Option<&'a GroupReport>,
}

impl<'a> Resources<'a> {
    /// Finds the report about `group`.
    pub fn of(node: &'a Node, group: &'a Group) -> Self {
        let host = group.node().and_then(|name| node.views().nodes.get(name));
        let report =
            host.and_then(|host| node.reports().get(&host.number)?.groups.get(&group.name));
        Self { group, report }
    }

    /// Returns the state of one resource.
    pub fn state(self, name: &str) -> &'a State {
        let state = self.report.and_then(|report| report.resources.get(name));
        state.unwrap_or(&State::Offline)
    }

    /// Returns whether any resource is in this state.
    pub fn any(self, state: &State) -> bool {
        self.group
            .resources
            .keys()
            .any(|name| self.state(name) == state)
    }

    /// Returns the resources that have failed or could not be stopped.
    pub fn failures(self) -> impl Iterator<Item = ResourceFault> {
        self.group.resources.keys().filter_map(move |name| {
            let (kind, why) = match self.state(name) {
                State::Failed(why) => (FaultKind::Failed, why),
                State::Leftover(what) => (FaultKind::LeftOver, what),
                State::Offline
                | State::Waiting
                | State::Starting
                | State::Online
                | State::Stopping => return None,
            };
            Some(ResourceFault {
                kind,
                resource: name.clone(),
                reason: why.clone(),
            })
        })
    }

    /// Returns the first failing health check of an online resource, or else the first failed job.
    pub(super) fn failing_check_or_job(self) -> Option<ResourceFault> {
        let (report, all) = (self.report?, || self.group.resources.values());
        let check = all().find_map(|one| {
            let why = report.check_failure(one)?;
            Some((FaultKind::Check, one, why.to_owned()))
        });
        let (kind, resource, reason) = check.or_else(|| {
            all().find_map(|one| {
                let job = report.job(one).filter(|job| job.failure.is_some())?;
                Some((FaultKind::Timer, one, job.to_string()))
            })
        })?;
        Some(ResourceFault {
            kind,
            resource: resource.name.clone(),
            reason,
        })
    }

    /// Returns whether a failure has left the group without any of its main resources.
    pub(super) fn has_lost_all_services(self) -> bool {
        self.failures().next().is_some()
            && self
                .group
                .main_resources()
                .all(|one| *self.state(&one.name) != State::Online)
    }

    /// Returns the resources that are offline at an operator's request.
    pub fn stopped(self) -> Vec<String> {
        let all = self.group.resources.values();
        let stopped = all.filter(|one| !one.wanted && *self.state(&one.name) == State::Offline);
        stopped.map(|one| one.name.clone()).collect()
    }
}
