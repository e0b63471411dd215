//! Read-only requests, which this node answers immediately from its own state.

use super::secrets;
use crate::base::client::{Ask, not_found_error};
use crate::base::{Context, clock};
use crate::disks::Disks;
use crate::disks::hosting::Hosting;
use crate::groups::copies::Replication;
use crate::membership::networks;
use crate::requests::pending::PendingRequests;
use crate::requests::watches::Watches;
use crate::status::builder::assessment_builder;
use crate::status::encoder::StatusEncoder;
use crate::status::health::Assessment;
use crate::status::view;
use quorum_api::admin::Problem;
use quorum_api::documents::{PlanWithFencing, StatusWithHealth};
use quorum_api::extensible::Fields;
use quorum_api::requests::{
    GetEvents, GetWaiting, PlanNetworkFails, PlanNodeFails, Waits, WatchConfig,
};
use quorum_core::change::code;
use quorum_core::history::is_history;
use quorum_core::ids::Position;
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

pub(crate) fn show_status(
    cx: &Context,
    copies: &Replication,
    disks: &Disks,
    hosting: &Hosting,
    ask: Ask,
) {
    let (assess, sees_secrets) = (
        assessment_builder(cx, copies, disks, hosting, clock()),
        ask.who.is_operator(),
    );
    let (node, times, now) = (cx.node.take_snapshot(), cx.times, clock());
    ask.reply.answer_with_json(move || {
        let mut encoder = StatusEncoder::new();
        let Assessment { status, health, .. } = assess(&mut |mut group| {
            if !sees_secrets {
                secrets::hide_in_group(&mut group);
            }
            encoder.add(&group);
        });
        let health = Some(health);
        let rest = StatusWithHealth::from(Fields::<StatusWithHealth> {
            status,
            health,
            fencing: BTreeMap::new(),
            roll: node
                .views()
                .open_roll()
                .map(|_| crate::roll::status::document(&node, now)),
            parents: crate::status::instances::documents(&node, now),
        });
        let groups = node.views().groups.values();
        encoder.finish(
            &rest,
            crate::status::fencing::documents(&node, &times, now, groups),
        )
    });
}

pub(crate) fn show_config(cx: &Context, ask: Ask, above: String) {
    let database = cx.node.copy().database().reader_snapshot();
    let reader = secrets::Reader::of(&ask);
    ask.reply.answer_in_background(move || {
        let values = database.below(&above);
        let own = database.get_key_value(&above);
        let values = values.chain(own).filter(|(key, _)| !is_history(key));
        let mut values: BTreeMap<String, String> = values
            .map(|(key, value)| (key.to_string(), super::watches::display_value(key, value)))
            .collect();
        secrets::hide(&mut values, reader);
        values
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

pub(crate) fn plan_node_failure(cx: &Context, hosting: &Hosting, ask: Ask) {
    let scenario = ask.read().and_then(|plan| node_failure_scenario(cx, plan));
    reply_with_failure_plan(cx, hosting, ask, scenario);
}

pub(crate) fn plan_network_failure(cx: &Context, hosting: &Hosting, ask: Ask) {
    let scenario = ask
        .read()
        .and_then(|plan| network_failure_scenario(cx, plan));
    reply_with_failure_plan(cx, hosting, ask, scenario);
}

pub(crate) fn plan_disk_failure(cx: &Context, hosting: &Hosting, ask: Ask) {
    let set = cx.node.views().cluster.disks.as_ref();
    if let Some(plan) = set.and_then(crate::disks::plan_for_next_disk_loss) {
        return ask.reply.answer(plan);
    }
    let scenario = ("the quorum disk fails".to_owned(), WhatIf::DiskFails);
    reply_with_failure_plan(cx, hosting, ask, Ok(scenario));
}

/// Replies with the predicted effect of a failure.
fn reply_with_failure_plan(
    cx: &Context,
    hosting: &Hosting,
    ask: Ask,
    scenario: Result<(String, WhatIf), Problem>,
) {
    match scenario {
        Ok((text, what)) => {
            let (node, times, now) = (cx.node.take_snapshot(), cx.times, clock());
            let votes = hosting.votes(cx);
            ask.reply.answer_in_background(move || {
                let plan = view::predict_failover(&node, &times, now, &votes, text, &what);
                let affected = plan
                    .groups
                    .iter()
                    .filter_map(|fate| node.views().groups.get(&fate.group));
                let fencing =
                    crate::status::fencing::documents(&node, &times, now, affected).collect();
                PlanWithFencing::from(Fields::<PlanWithFencing> { plan, fencing })
            });
        }
        Err(problem) => ask.reply.fail(problem),
    }
}

/// Returns the scenario of a node failure, as text and as input for the planner.
fn node_failure_scenario(cx: &Context, plan: PlanNodeFails) -> Result<(String, WhatIf), Problem> {
    let node = plan.node;
    if quorum_core::views::is_label(&node) {
        let names = cx.node.views().resolve_nodes(std::slice::from_ref(&node));
        if names.contains(&node) {
            let text = format!("no node has the label {node}");
            return Err(Problem::new(code::NO_SUCH, text, "qctl node list"));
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
