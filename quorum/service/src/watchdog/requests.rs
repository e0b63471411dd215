//! Clients' requests about watchdogs, and the texts that describe a watchdog's state.

use crate::base::Context;
use crate::base::changes::{Goal, ParsedChange};
use crate::disks::hosting::Hosting;
use quorum_api::admin::Problem;
use quorum_api::exit::Exit;
use quorum_api::extensible::Fields;
use quorum_api::requests::{NodeWatchdog, RemoveWatchdog, SetWatchdog, TestWatchdog, Watchdogs};
use quorum_core::Step;
use quorum_core::change::{Setting, Verb, code};
use quorum_core::fencing::FencingWait;
use quorum_core::verdict::unusable_watchdog;
use quorum_core::views::Views;
use quorum_core::watchdog::Watchdog;

pub(crate) fn set(request: SetWatchdog) -> ParsedChange {
    // An empty value restores a setting's default.
    let flag = |is_on| if is_on { "yes" } else { "" }.to_owned();
    if request.device.as_deref() == Some("") {
        return Err(Problem::new(
            code::USAGE,
            "the device is empty",
            "name one such as /dev/watchdog",
        ));
    }
    let settings = [
        ("watchdog", request.device),
        (
            "watchdog_timeout_s",
            request.timeout_s.map(|seconds| seconds.to_string()),
        ),
        ("watchdog_trust", request.trust.map(flag)),
        ("watchdog_always", request.always.map(flag)),
    ];
    let settings = settings
        .into_iter()
        .filter_map(|(name, value)| Some(Setting::new(name, value?)))
        .collect();
    let goal = Goal::Watchdog(request.node.clone());
    Ok((
        Verb::SetWatchdog {
            node: request.node,
            settings,
        },
        Some(goal),
    ))
}

pub(crate) fn remove(RemoveWatchdog { node, .. }: RemoveWatchdog) -> ParsedChange {
    Ok((Verb::RemoveWatchdog { node }, None))
}

pub(crate) fn test(
    cx: &Context,
    hosting: &Hosting,
    TestWatchdog { node, yes, .. }: TestWatchdog,
) -> ParsedChange {
    if let Some(lack) = hosting.quorum_loss_without(cx, &node).filter(|_| yes) {
        let what = format!("resetting {node} now would stop every group: there is {lack}");
        return Err(Problem::new(code::REFUSED, what, Step::list_quorum_disks()));
    }
    let goal = Goal::Watchdog(node.clone());
    Ok((Verb::TestWatchdog { node, yes }, Some(goal)))
}

fn watchdog_of<'a>(cx: &'a Context, node: &str) -> Option<&'a Watchdog> {
    cx.node.views().nodes.get(node)?.watchdog.as_ref()
}

/// Returns the check or the test that a request is still waiting for.
pub(crate) fn unmet_condition(cx: &Context, node: &str) -> Option<String> {
    let watchdog = watchdog_of(cx, node)?;
    match watchdog.check {
        None => Some(format!("{node} to check its watchdog")),
        Some(Ok(_)) => watchdog
            .pending_test
            .map(|_| format!("{node} to be reset and to return")),
        Some(Err(_)) => None,
    }
}

pub(crate) fn goal_result(cx: &Context, node: &str) -> Option<String> {
    watchdog_of(cx, node).map(|watchdog| describe(node, watchdog))
}

/// Returns an error if the check or the test has failed.
pub(crate) fn missed_goal_error(cx: &Context, node: &str) -> Option<Problem> {
    let watchdog = watchdog_of(cx, node)?;
    let ((Some(Err(why)), _) | (_, Some(Err(why)))) = (&watchdog.check, &watchdog.test) else {
        return None;
    };
    let what = format!("the watchdog of {node} is not used: {why}");
    Some(Problem::new(Exit::No.code(), what, watchdog.remedy(node)))
}

fn describe(node: &str, watchdog: &Watchdog) -> String {
    match watchdog.wait() {
        Ok(wait) => format!(
            "the watchdog of {node} protects groups from their next start there; their failover \
             takes {:.1} s longer",
            wait.as_secs_f64()
        ),
        Err(why) => unusable_watchdog(node, watchdog, why).advice(node).text,
    }
}

fn all(views: &Views) -> impl Iterator<Item = (&String, &Watchdog)> {
    let nodes = views.nodes.values().filter(|node| !node.evicted);
    nodes.filter_map(|node| Some((&node.name, node.watchdog.as_ref()?)))
}

pub(crate) fn list(views: &Views) -> Watchdogs {
    let watchdogs = all(views).map(|(node, watchdog)| {
        let groups = views
            .groups_on(node)
            .filter(|group| matches!(group.fencing_wait, Some(FencingWait::Watchdog(_))));
        let (facts, wait) = (watchdog.facts(), watchdog.wait());
        Fields::<NodeWatchdog> {
            node: node.clone(),
            device: watchdog.device.clone(),
            timeout_s: facts.map_or(watchdog.timeout_s, |facts| facts.timeout_s),
            trust: watchdog.is_trusted,
            always: watchdog.is_always_armed,
            driver: facts.map(|facts| facts.driver.clone()),
            kind: facts.map(|facts| facts.kind.name().to_owned()),
            reset_ms: watchdog.test.clone().and_then(Result::ok),
            wait_ms: wait.ok().and_then(|wait| wait.as_millis().try_into().ok()),
            problem: wait.err().map(str::to_owned),
            groups: groups.map(|group| group.name.clone()).collect(),
        }
        .into()
    });
    Fields::<Watchdogs> {
        watchdogs: watchdogs.collect(),
    }
    .into()
}
