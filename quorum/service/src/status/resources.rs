//! The state of a group's resources, according to the latest report of its node.

use crate::base::conditions::{FaultKind, ResourceFault};
use quorum_api::documents::Resource;
use quorum_core::node::Node;
use quorum_core::resource::Remark;
use quorum_core::resource::{GroupReport, State};
use quorum_core::views::{self, Group};
use quorum_resources::kinds::handed_on::detect_from_settings;
use std::collections::BTreeMap;

#[derive(Clone, Copy)]
pub(crate) struct Resources<'a> {
    group: &'a Group,
    pub(super) report: Option<&'a GroupReport>,
}

impl<'a> Resources<'a> {
    pub(crate) fn of(node: &'a Node, group: &'a Group) -> Self {
        let host = group.node().and_then(|name| node.views().nodes.get(name));
        let report =
            host.and_then(|host| node.reports().get(&host.number)?.groups.get(&group.name));
        Self { group, report }
    }

    pub(super) fn state(self, name: &str) -> &'a State {
        let state = self.report.and_then(|report| report.resources.get(name));
        state.unwrap_or(&State::Offline)
    }

    /// Returns whether any resource is in this state.
    pub(crate) fn any(self, state: &State) -> bool {
        self.group
            .resources
            .keys()
            .any(|name| self.state(name) == state)
    }

    /// Returns the resources that have failed or could not be stopped.
    pub(crate) fn failures(self) -> impl Iterator<Item = ResourceFault> {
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
    pub(super) fn stopped(self) -> Vec<String> {
        let all = self.group.resources.values();
        let stopped = all.filter(|one| !one.wanted && *self.state(&one.name) == State::Offline);
        stopped.map(|one| one.name.clone()).collect()
    }

    pub(super) fn documents(self) -> BTreeMap<String, Resource> {
        let all = self.group.resources.values();
        all.map(|one| (one.name.clone(), self.document(one)))
            .collect()
    }

    fn document(self, resource: &views::Resource) -> Resource {
        let state = self.state(&resource.name);
        let (word, why) = match state {
            State::Offline => (
                "offline",
                (!resource.wanted).then(|| Resource::STOPPED.to_owned()),
            ),
            State::Waiting => ("waiting", self.describe_wait(resource)),
            State::Starting => ("starting", None),
            State::Online => ("online", None),
            State::Stopping => ("stopping", None),
            State::Failed(why) => ("failed", Some(why.clone())),
            State::Leftover(what) => ("left over", Some(what.clone())),
        };
        let message = self
            .report
            .and_then(|report| report.remarks.get(&resource.name));
        let warning = || {
            let may_warn = *state == State::Online && !self.group.fences_external_work(resource);
            may_warn
                .then(|| detect_from_settings(&resource.kind, &resource.parameters))?
                .map(|it| it.to_string())
        };
        Resource {
            kind: resource.kind.clone(),
            state: word.to_owned(),
            why: why
                .or_else(|| message.map(Remark::to_string))
                .or_else(warning),
            check_failure: self
                .report
                .and_then(|one| one.check_failure(resource))
                .map(str::to_owned),
            job_failure: self
                .report
                .and_then(|one| one.job(resource)?.failure.clone()),
            parameters: resource.parameters.clone(),
        }
    }

    fn describe_wait(self, resource: &views::Resource) -> Option<String> {
        let needs = resource.needs.iter().map(String::as_str);
        let missing = Vec::from_iter(needs.filter(|need| *self.state(need) != State::Online));
        (!missing.is_empty()).then(|| format!("waiting for {}", missing.join(", ")))
    }
}
