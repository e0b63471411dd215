//! The documents of a group's resources.

use quorum_api::documents::Resource;
use quorum_core::resource::{Remark, State};
use quorum_core::verdict::Resources;
use quorum_core::views;
use quorum_resources::kinds::handed_on::detect_from_settings;
use std::collections::BTreeMap;

pub(super) fn documents(all: Resources<'_>) -> BTreeMap<String, Resource> {
    all.group
        .resources
        .values()
        .map(|one| (one.name.clone(), document(all, one)))
        .collect()
}

fn document(all: Resources<'_>, resource: &views::Resource) -> Resource {
    let state = all.state(&resource.name);
    let (word, why) = match state {
        State::Offline => (
            "offline",
            (!resource.wanted).then(|| Resource::STOPPED.to_owned()),
        ),
        State::Waiting => ("waiting", describe_wait(all, resource)),
        State::Starting => ("starting", None),
        State::Online => ("online", None),
        State::Stopping => ("stopping", None),
        State::Failed(why) => ("failed", Some(why.clone())),
        State::Leftover(what) => ("left over", Some(what.clone())),
    };
    let message = all
        .report
        .and_then(|report| report.remarks.get(&resource.name));
    let warning = || {
        let may_warn = *state == State::Online && !all.group.fences_external_work(resource);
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
        check_failure: all
            .report
            .and_then(|one| one.check_failure(resource))
            .map(str::to_owned),
        job_failure: all
            .report
            .and_then(|one| one.job(resource)?.failure.clone()),
        parameters: resource.parameters.clone(),
    }
}

fn describe_wait(all: Resources<'_>, resource: &views::Resource) -> Option<String> {
    let needs = resource.needs.iter().map(String::as_str);
    let missing = Vec::from_iter(needs.filter(|need| *all.state(need) != State::Online));
    (!missing.is_empty()).then(|| format!("waiting for {}", missing.join(", ")))
}
