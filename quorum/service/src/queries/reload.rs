//! `group reload`: asks the group's node to reload its units and to signal its commands.
//!
//! A reload changes nothing in the database, and is sent only once.

use crate::base::Context;
use crate::base::client::Ask;
use crate::base::event_text::new_event;
use crate::base::peer_query::{Outcome, PeerQueries, Purpose, Query};
use crate::base::question::{Question, named_replies};
use crate::groups::monitors::units::name_of;
use quorum_api::admin::{self, Problem};
use quorum_api::exit::Exit;
use quorum_api::extensible::Fields;
use quorum_api::requests::{ReloadGroup, Reloaded};
use quorum_arbiter::host::now;
use quorum_core::change::code;
use quorum_core::ids::NodeNumber;
use quorum_core::kinds::TypeFacts;
use quorum_core::node::Message;
use quorum_core::resource::{GroupStage, State, Unit};
use quorum_core::views::Resource;
use quorum_core::{Step, advice};
use quorum_resources::kinds::unit;
use quorum_resources::monitor::outside::signal_command;
use std::path::Path;

/// Sends the request to the node that runs the group.
pub(crate) fn start(cx: &mut Context, queries: &mut PeerQueries, ask: Ask, request: ReloadGroup) {
    let group = request.group;
    let node = match node_of(cx, &group) {
        Ok(node) => node,
        Err(problem) => return ask.reply.fail(problem),
    };
    let query = Query {
        purpose: Purpose::Reload(group.clone()),
        nodes: [node].into(),
        // Leave time to respond before the client gives up.
        timeout: ask.until.saturating_since(now()) * 9 / 10,
        repeat_every: None,
    };
    let question = serde_json::to_vec(&Question::Reload { group }).unwrap_or_default();
    queries.start(cx, ask, query, |ticket| Message::Question {
        ticket,
        question,
    });
}

/// Returns the node to which a group is assigned, or the reason why the group cannot reload.
fn node_of(cx: &Context, name: &str) -> Result<NodeNumber, Problem> {
    let views = cx.node.views();
    if let Some(first) = views.instances_of(name).next() {
        return Err(refusal(
            name,
            &format!("name one of its instances, such as {}", first.name),
        ));
    }
    let group = views.groups.get(name).ok_or_else(|| {
        Problem::new(
            code::NO_SUCH,
            format!("group {name} does not exist"),
            Step::list_groups(),
        )
    })?;
    if group.held {
        return Err(refusal(name, "it is held"));
    }
    let node = group.node().and_then(|node| views.nodes.get(node));
    let node = node.ok_or_else(|| refusal(name, "it is not running"))?;
    if node.number != cx.me && !cx.members().contains(&node.number) {
        return Err(refusal(name, &format!("{} is unreachable", node.name)));
    }
    Ok(node.number)
}

fn refusal(group: &str, why: &str) -> Problem {
    Problem::new(
        code::REFUSED,
        format!("cannot reload {group}: {why}"),
        Step::why(group),
    )
}

/// Returns a closure that reloads the group on this node, to be run on another thread.
pub(crate) fn local_reloader(
    cx: &Context,
    group: String,
) -> impl FnOnce() -> Result<Reloaded, Problem> + Send + use<> {
    let resources = online_resources(cx, &group).ok_or_else(|| refusal(&group, "it is not online"));
    let (monitor, node) = (cx.places.monitor(), cx.name_of(cx.me));
    move || reload(&group, &node, resources?, &monitor)
}

/// Returns the group's running resources, or `None` unless the group is online on this node.
fn online_resources(cx: &Context, name: &str) -> Option<Vec<(Unit, Resource)>> {
    let report = cx.node.reports().get(&cx.me)?.groups.get(name)?;
    let resources = cx.node.views().groups.get(name)?.resources.values();
    let online = resources.filter(|one| report.resources.get(&one.name) == Some(&State::Online));
    let online = online.map(|one| {
        let unit = Unit {
            group: name.to_owned(),
            assignment: report.assignment,
            resource: one.name.clone(),
        };
        (unit, one.clone())
    });
    (report.stage == GroupStage::Online && cx.node.lease().runs(now())).then(|| online.collect())
}

fn reload(
    group: &str,
    node: &str,
    resources: Vec<(Unit, Resource)>,
    monitor: &Path,
) -> Result<Reloaded, Problem> {
    let [mut reloaded, mut signalled, mut skipped, mut failures] = [const { Vec::new() }; 4];
    for (running, resource) in resources {
        let facts = TypeFacts::of(&resource.kind);
        let list = match (resource.parameters.get("unit"), resource.reload_signal()) {
            (Some(name), _) if facts.is_systemd_unit() => {
                unit::reload(name).map(|is_done| if is_done { &mut reloaded } else { &mut skipped })
            }
            _ if !facts.is_command() => continue,
            (_, Some(signal)) => {
                signal_command(monitor, &name_of(&running), signal).map(|()| &mut signalled)
            }
            (_, None) => Ok(&mut skipped),
        };
        match list {
            Ok(list) => list.push(resource.name),
            Err(why) => failures.push(format!("{group}.{} on {node}: {why}", resource.name)),
        }
    }
    let succeeded = [&reloaded[..], &signalled[..]].concat();
    if !failures.is_empty() {
        failures.extend(
            succeeded
                .iter()
                .map(|name| format!("{group}.{name} was reloaded")),
        );
        let next = format!("correct the configuration, then run: qctl group reload {group}");
        let mut problem = Problem::new(Exit::No.code(), failures.join("; "), next);
        if !succeeded.is_empty() {
            problem.outcome = admin::Outcome::Done;
        }
        return Err(problem);
    }
    if succeeded.is_empty() {
        let next = advice!(
            "give a unit ExecReload= or a command reload_signal=HUP, or run: {}",
            Step::restart_group(group)
        );
        return Err(Problem::new(
            code::REFUSED,
            format!("no running resource of {group} can reload"),
            next,
        ));
    }
    let (group, node) = (group.to_owned(), node.to_owned());
    Ok(Fields::<Reloaded> {
        group,
        node,
        reloaded,
        signalled,
        skipped,
    }
    .into())
}

/// Logs the node's reply, and passes it to the client.
pub(crate) fn finish(cx: &Context, ask: Ask, group: &str, outcome: Outcome) {
    let reply = named_replies(cx, outcome).by_node.into_values().next();
    let reply = reply.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    let result: Result<Reloaded, Problem> = reply.unwrap_or_else(|| {
        let what =
            format!("the reload of {group} did not finish in time, and may still be running");
        let problem = Problem::new(Exit::TimedOut.code(), what, Step::why(group));
        Err(problem.with_outcome(admin::Outcome::Unknown))
    });
    let who = &ask.who.name;
    let text = match &result {
        Ok(done) => format!("{who} reloaded {group} on {}", done.node),
        Err(problem) => format!("{who} tried to reload {group}: {}", problem.message),
    };
    cx.journal.log_event(new_event("reload", &[group], text));
    match result {
        Ok(done) => ask.reply.answer(done),
        Err(problem) => ask.reply.fail(problem),
    }
}
