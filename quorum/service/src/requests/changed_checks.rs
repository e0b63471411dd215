//! Warns in the reply to a change if a health check that it has set fails.
//!
//! ```text
//!   change applied ──► each node begins the new check ──► first results ──► remarks ──► reply
//! ```
//!
//! The results are those of the resource's own check, so no program runs twice, and none runs for a
//! dry run. They never turn the change into an error.

use crate::base::Context;
use crate::base::client::Ask;
use crate::base::peer_query::{Outcome, PeerQueries, Purpose, Query, REPEAT_EVERY};
use crate::base::question::{ChangedCheck, Question, named_replies};
use crate::groups::health_checks::{CheckResult, Results};
use quorum_api::documents::Changed;
use quorum_arbiter::host::now;
use quorum_core::change::Verb;
use quorum_core::health_check::is_check_setting;
use quorum_core::node::Message;
use quorum_core::resource::{GroupReport, State};
use quorum_core::views::{Group, OnFailure, Resource, Views};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest wait for the results, however slow a check may be.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The time allowed on top of a check's timeout. A node spreads first attempts over one second.
const FIRST_ATTEMPT_DELAY: Duration = Duration::from_secs(2);

/// The time allowed for a node's reply to arrive.
const REPLY_DELAY: Duration = Duration::from_secs(1);

/// Maximum number of checks in one question.
const CHECKS_MAX: usize = 256;

/// The resources whose check settings a change names.
#[derive(Debug)]
pub(crate) struct CheckChanges {
    /// Pairs of group name and resource name.
    resources: BTreeSet<(String, String)>,
    before: Views,
}

/// A change that is done, and whose reply waits for the results of its checks.
#[derive(Debug)]
pub(crate) struct DeferredReply {
    pub(super) ask: Ask,
    pub(super) changed: Changed,
    pub(super) checks: Box<CheckChanges>,
}

impl CheckChanges {
    /// Returns `None` for a change that names no setting of a check.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "no other change has settings of an existing resource"
    )]
    pub(super) fn of(verb: &Verb, before: &Views) -> Option<Box<Self>> {
        let resource_at =
            |key: &str| match key.strip_prefix("groups/")?.split('/').collect::<Vec<_>>()[..] {
                [group, "resources", resource, name] if is_check_setting(name) => {
                    Some((group.to_owned(), resource.to_owned()))
                }
                _ => None,
            };
        let resources: BTreeSet<_> = match verb {
            Verb::SetResource {
                group,
                resource,
                settings,
            } if settings.iter().any(|one| is_check_setting(&one.name)) => {
                [(group.clone(), resource.clone())].into()
            }
            Verb::SetConfig { entries } => entries
                .iter()
                .filter_map(|(key, _)| resource_at(key))
                .collect(),
            Verb::Configure { revisions, .. } => {
                let changes = revisions.iter().flat_map(|one| &one.changes);
                changes.filter_map(|(key, _)| resource_at(key)).collect()
            }
            _ => return None,
        };
        (!resources.is_empty()).then(|| {
            let before = before.clone();
            Box::new(Self { resources, before })
        })
    }

    /// Returns the digest of the check if it is new to the resource. A resource that restarts for
    /// the same change is left out, because its start waits for the check.
    fn new_digest(&self, group: &Group, resource: &str) -> Option<u32> {
        let digest = |one: &Resource| Some(one.check.as_ref()?.digest());
        let old = self.before.configured_group(&group.name)?;
        let (old, new) = (old.resources.get(resource)?, group.resources.get(resource)?);
        let continues =
            old.kind == new.kind && old.effective_parameters() == new.effective_parameters();
        digest(new).filter(|new| continues && digest(old) != Some(*new))
    }
}

/// Asks the nodes for the results, or replies at once if none of the resources runs.
pub(crate) fn start(cx: &mut Context, queries: &mut PeerQueries, deferred: DeferredReply) {
    let DeferredReply {
        ask,
        mut changed,
        checks: changes,
    } = deferred;
    let (views, mut checks) = (cx.node.views(), Vec::<ChangedCheck>::new());
    for (name, resource) in &changes.resources {
        checks.extend(views.members_of(name).filter_map(|group| {
            let state = report_of(cx, group)?.resources.get(resource)?;
            Some(ChangedCheck {
                digest: changes
                    .new_digest(group, resource)
                    .filter(|_| *state == State::Online)?,
                node: group.node()?.to_owned(),
                group: group.name.clone(),
                resource: resource.clone(),
            })
        }));
        let stopped = views.configured_group(name).filter(|group| {
            !views.is_assigned(name) || group.resources.get(resource).is_some_and(|one| !one.wanted)
        });
        if stopped.is_some_and(|group| changes.new_digest(group, resource).is_some()) {
            changed.remarks.push(format!(
                "{name}.{resource} is not running, so its new health check was not tried; its next start waits for it"
            ));
        }
    }
    if checks.len() > CHECKS_MAX {
        checks.truncate(CHECKS_MAX);
        changed.remarks.push(format!(
            "only the first {CHECKS_MAX} new health checks were awaited; qctl status shows any that fail"
        ));
    }
    let timeouts = checks
        .iter()
        .filter_map(|one| Some(resource_of(views, one)?.1.check.as_ref()?.timeout));
    let Some(slowest) = timeouts.max() else {
        return ask.reply.answer(changed);
    };
    // Leave time to respond before the client gives up.
    let left = ask.until.saturating_since(now());
    let within = (slowest + FIRST_ATTEMPT_DELAY).min(WAIT_MAX).min(left / 2);
    let nodes = checks.iter().filter_map(|one| views.nodes.get(&one.node));
    let query = Query {
        nodes: nodes.map(|node| node.number).collect(),
        purpose: Purpose::CheckResults(Box::new(changed), checks.clone()),
        timeout: within + REPLY_DELAY.min(left / 4),
        repeat_every: Some(REPEAT_EVERY),
    };
    let question =
        serde_json::to_vec(&Question::CheckResults { checks, within }).unwrap_or_default();
    queries.start(cx, ask, query, |ticket| Message::Question {
        ticket,
        question,
    });
}

/// Returns a closure that waits for the results of this node's checks, to be run on another thread.
pub(crate) fn local_results(
    cx: &Context,
    results: Results,
    mut checks: Vec<ChangedCheck>,
    within: Duration,
) -> impl FnOnce() -> Vec<Option<CheckResult>> + Send + use<> {
    let own_name = cx.name_of(cx.me);
    checks.retain(|one| one.node == own_name);
    move || results.wait_for(&checks, within.min(WAIT_MAX))
}

/// Replies to the change, with one remark for the nodes on which a check has the same bad result.
pub(crate) fn finish(
    cx: &Context,
    ask: Ask,
    mut changed: Changed,
    checks: &[ChangedCheck],
    outcome: Outcome,
) {
    let replies = named_replies(cx, outcome).by_node.into_iter();
    let mut replies = BTreeMap::from_iter(replies.filter_map(|(node, bytes)| {
        let results: Vec<Option<CheckResult>> = serde_json::from_slice(&bytes).ok()?;
        Some((node, results.into_iter()))
    }));
    let mut alike = BTreeMap::new();
    for check in checks {
        let Some((group, resource)) = resource_of(cx.node.views(), check) else {
            continue;
        };
        let results = replies.get_mut(&check.node);
        let result = results.and_then(|results| results.next().flatten());
        let (.., nodes) = alike
            .entry((group.configured_name(), &resource.name, result))
            .or_insert((group, resource, Vec::new()));
        nodes.push(check.node.as_str());
    }
    for ((.., result), (group, resource, nodes)) in alike {
        changed
            .remarks
            .extend(remark(group, resource, &nodes.join(", "), result));
    }
    ask.reply.answer(changed);
}

fn remark(
    group: &Group,
    resource: &Resource,
    nodes: &str,
    result: Option<CheckResult>,
) -> Option<String> {
    let name = format!("{}.{}", group.configured_name(), resource.name);
    let seconds = resource.check.as_ref()?.start_within.as_secs();
    let (finding, next) = match result {
        Some(CheckResult::Passed | CheckResult::Starting) => return None,
        None => {
            return Some(format!(
                "the new health check of {name} has no result on {nodes} yet; qctl status shows if it fails"
            ));
        }
        Some(CheckResult::NotRun(why)) => (
            format!("cannot run on {nodes}: {why}"),
            "The resource keeps running, but its next start would fail".to_owned(),
        ),
        Some(CheckResult::Failed(why)) => (
            format!("fails on {nodes}: {why}"),
            if group.parent().is_some() {
                "A running instance stays online, but its next start would fail".to_owned()
            } else if resource.on_failure == OnFailure::Never || resource.restarts_max == 0 {
                format!("Unless it passes within {seconds} s, the resource fails and is stopped")
            } else {
                format!("Unless it passes within {seconds} s, the resource fails and is restarted")
            },
        ),
    };
    Some(format!(
        "warning: the new health check of {name} {finding}. {next}. Correct the check, or remove it: qctl resource set {name} check="
    ))
}

fn resource_of<'a>(views: &'a Views, check: &ChangedCheck) -> Option<(&'a Group, &'a Resource)> {
    let group = views.groups.get(&check.group)?;
    Some((group, group.resources.get(&check.resource)?))
}

fn report_of<'a>(cx: &'a Context, group: &Group) -> Option<&'a GroupReport> {
    let node = cx.node.views().nodes.get(group.node()?)?;
    cx.node.reports().get(&node.number)?.groups.get(&group.name)
}
