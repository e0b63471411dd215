//! Read-only requests, which this node answers immediately from its own state.

use crate::base::client::{Ask, not_found_error};
use crate::base::disclosure::Reader;
use crate::base::{Context, clock};
use crate::disks::hosting::votes::shared_disks;
use crate::membership::networks;
use crate::requests::pending::PendingRequests;
use crate::requests::watches::{Watches, display_value};
use crate::status::builder::Sources;
use crate::status::encoder::StatusEncoder;
use crate::status::{listing, view};
use quorum_api::admin::Problem;
use quorum_api::documents::{GroupFacts, Plan};
use quorum_api::requests::{
    GetEvents, GetWaiting, PlanNetworkFails, PlanNodeFails, Waits, WatchConfig,
};
use quorum_core::Step;
use quorum_core::change::code;
use quorum_core::history::is_history;
use quorum_core::ids::Position;
use quorum_core::node::{Node, Now};
use quorum_core::placement::WhatIf;
use std::collections::BTreeMap;
use std::time::Duration;

/// How often to check whether a client is still connected while it follows events.
const FOLLOW_POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn show_networks(cx: &Context, ask: Ask) {
    let (node, me) = (cx.node.take_snapshot(), cx.me);
    ask.reply
        .answer_in_background(move || networks::documents(&node, me));
}

pub(crate) fn show_waiting(pending: &PendingRequests, ask: Ask) {
    ask.parse_and_handle(|ask, GetWaiting { by }| {
        let waits_for = pending.wait_reason(&by);
        ask.reply.answer(Waits { waits_for });
    });
}

pub(crate) fn show_status(sources: Sources<'_>, pending: &PendingRequests, ask: Ask) {
    let (cx, now) = (sources.cx, clock());
    let (assess, reader) = (sources.assessment(now), Reader::of(&ask));
    let (node, times) = (cx.node.take_snapshot(), cx.times);
    let queued = pending.queued_conditions(cx);
    ask.reply.answer_with_json(move || {
        let (mut encoder, mut group_facts) = (StatusEncoder::new(), BTreeMap::new());
        let mut found = assess(&mut |mut group| {
            reader.conceal_in_group(&mut group.document);
            encoder.add(&group.document);
            if group.facts != GroupFacts::default() {
                group_facts.insert(group.document.name, group.facts);
            }
        });
        found.conditions.extend(queued);
        let mut rest = found.status;
        rest.conditions = listing::documents(&found.conditions, &found.situation, &rest.disk.name);
        rest.profile.clone_from(&node.views().cluster.profile);
        rest.group_facts = group_facts;
        let roll = (node.views().open_roll()).map(|_| crate::roll::status::document(&node, now));
        rest.roll = roll.map(|roll| reader.conceal_in_roll(roll));
        rest.parents = crate::status::instances::documents(&node, now);
        let groups = node.views().groups.values();
        encoder.finish(
            &rest,
            crate::status::fencing::documents(&node, &times, now, groups),
        )
    });
}

pub(crate) fn show_config(cx: &Context, ask: Ask, above: String) {
    let database = cx.node.replica().database().reader_snapshot();
    let reader = Reader::of(&ask);
    ask.reply.answer_in_background(move || {
        let values = database.below(&above);
        let own = database.get_key_value(&above);
        let values = values.chain(own).filter(|(key, _)| !is_history(key));
        let view = reader.view_of(&database);
        let values = values.map(|(key, value)| (key.to_string(), display_value(&view, key, value)));
        values.collect::<BTreeMap<_, _>>()
    });
}

pub(crate) fn watch_config(watches: &mut Watches, ask: Ask, watch: WatchConfig) {
    let after = watch.after.map(|text| text.parse::<Position>());
    match after.transpose() {
        Ok(after) => watches.add(ask, watch.below, after),
        Err(_) => {
            let next = "--after takes a position as this command prints it, such as 7.1234";
            let what = "the value of --after is not a position";
            ask.reply.fail(Problem::new(code::USAGE, what, next));
        }
    }
}

pub(crate) fn show_events(cx: &Context, ask: Ask, events: &GetEvents) {
    let follow = events.follow;
    let mut reader = cx.journal.reader(events.after);
    ask.reply.stream(move |mut lines| {
        loop {
            let within = if follow {
                FOLLOW_POLL_INTERVAL
            } else {
                Duration::ZERO
            };
            match reader.next(within) {
                Some(event) if lines.write(&event).is_err() => return,
                Some(_) => {}
                None if follow && lines.is_wanted() => {}
                None => return,
            }
        }
    });
}

pub(crate) fn plan_node_failure(sources: Sources<'_>, ask: Ask) {
    let scenario = ask
        .read()
        .and_then(|plan| node_failure_scenario(sources.cx, plan));
    reply_with_failure_plan(sources, ask, scenario, None);
}

pub(crate) fn plan_network_failure(sources: Sources<'_>, ask: Ask) {
    let scenario = ask
        .read()
        .and_then(|plan| network_failure_scenario(sources.cx, plan));
    let has_device = shared_disks(sources.cx)
        .iter()
        .any(|disk| disk.name.starts_with('/'));
    let remark = "this assumes that the kernel reaches the quorum disk without that network";
    reply_with_failure_plan(sources, ask, scenario, has_device.then_some(remark));
}

pub(crate) fn plan_disk_failure(sources: Sources<'_>, ask: Ask) {
    let set = sources.cx.node.views().cluster.disks.as_ref();
    if let Some(plan) = set.and_then(crate::disks::plan_for_next_disk_loss) {
        return reply_with_plan(sources, ask, None, |_, _| plan);
    }
    let scenario = ("the quorum disk fails".to_owned(), WhatIf::DiskFails);
    let remark = "failover would be gone: until the disk responds, no group starts or moves, and \
                  the loss of one node freezes all groups";
    reply_with_failure_plan(sources, ask, Ok(scenario), Some(remark));
}

/// Replies with the predicted effect of a failure.
fn reply_with_failure_plan(
    sources: Sources<'_>,
    ask: Ask,
    scenario: Result<(String, WhatIf), Problem>,
    remark: Option<&'static str>,
) {
    let (times, votes) = (sources.cx.times, sources.hosting.votes(sources.cx));
    match scenario {
        Ok((text, what)) => reply_with_plan(sources, ask, remark, move |node, now| {
            view::predict_failover(node, &times, now, &votes, text, &what)
        }),
        Err(problem) => ask.reply.fail(problem),
    }
}

/// Replies with a prediction, and with the fencing and the conditions that it depends on.
fn reply_with_plan(
    sources: Sources<'_>,
    ask: Ask,
    remark: Option<&'static str>,
    predict: impl FnOnce(&Node, Now) -> Plan + Send + 'static,
) {
    let (node, times, now) = (sources.cx.node.take_snapshot(), sources.cx.times, clock());
    let problems = sources.common_problems();
    ask.reply.answer_in_background(move || {
        let mut plan = predict(&node, now);
        let affected = plan
            .groups
            .iter()
            .filter_map(|fate| node.views().groups.get(&fate.group));
        plan.fencing = crate::status::fencing::documents(&node, &times, now, affected).collect();
        plan.conditions = problems(&node, now);
        plan.remarks.extend(remark.map(str::to_owned));
        plan
    });
}

/// Returns the scenario of a node failure, as text and as input for the planner.
fn node_failure_scenario(cx: &Context, plan: PlanNodeFails) -> Result<(String, WhatIf), Problem> {
    let node = plan.node;
    if quorum_core::views::is_label(&node) {
        let names = cx.node.views().resolve_nodes(std::slice::from_ref(&node));
        if names.contains(&node) {
            let text = format!("no node has the label {node}");
            return Err(Problem::new(code::NO_SUCH, text, Step::list_nodes()));
        }
        let text = format!("{node} ({}) fails", names.join(", "));
        return Ok((text, WhatIf::NodeFails(node)));
    }
    if !cx.node.views().nodes.contains_key(&node) {
        return Err(not_found_error("node", &node));
    }
    Ok((format!("{node} fails"), WhatIf::NodeFails(node)))
}

fn network_failure_scenario(
    cx: &Context,
    plan: PlanNetworkFails,
) -> Result<(String, WhatIf), Problem> {
    let PlanNetworkFails { network, on: node } = plan;
    let views = cx.node.views();
    if !views.networks.contains_key(&network) {
        return Err(not_found_error("network", &network));
    }
    if let Some(node) = node
        .as_ref()
        .filter(|node| !views.nodes.contains_key(*node))
    {
        return Err(not_found_error("node", node));
    }
    let text = match &node {
        Some(node) => format!("{network} fails on {node}"),
        None => format!("{network} fails"),
    };
    Ok((text, WhatIf::NetworkFails { network, node }))
}
