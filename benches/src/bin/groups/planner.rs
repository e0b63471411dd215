//! The planner's work in a cluster of 64 nodes, over which the groups are spread evenly.

use super::{Figure, group_name, median_ms};
use quorum_core::database::{Database, Effect, Value};
use quorum_core::ids::{Epoch, Position};
use quorum_core::placement::{Clock, Facts, Order, WhatIf};
use quorum_core::placement::{Guards, Votes};
use quorum_core::views::NODES_MAX;
use std::io;

const RUNS: usize = 9;
const ASSIGNED: Position = Position {
    epoch: Epoch(1),
    place: 1,
};

pub(crate) fn node_name(number: usize) -> String {
    format!("node-{:02}", number % NODES_MAX)
}

pub(crate) fn measure(groups: usize) -> io::Result<Vec<Figure>> {
    let (database, mut seen) = healthy_cluster(groups)?;
    let (clock, lost) = (Clock::default(), node_name(0));
    let status = median_ms(RUNS, |_| {
        let states = Vec::from_iter(seen.states_and_obstacles(&database, clock));
        Ok((states, seen.failovers(&database, clock)))
    })?;
    let failure = WhatIf::NodeFails(lost.clone());
    let forecast = median_ms(RUNS, |_| {
        Ok(seen.forecast(&Votes::default(), &database, clock, &failure))
    })?;

    let node = seen.nodes.entry(lost).or_default();
    (node.member, node.end_is_over) = (false, true);
    let next = Position {
        place: 2,
        ..ASSIGNED
    };
    let mut placed = 0;
    // This is a round over all groups. An owner examines only those of the lost node.
    let placement = median_ms(RUNS, |_| {
        let orders = seen.plan(Guards::ALL_ON, &database, next, clock);
        placed = orders.iter().filter_map(Order::assigned_node).count();
        let effects = Vec::from_iter(orders.into_iter().flat_map(|order| order.effects));
        Ok(database.with(&effects).views().clone())
    })?;
    if placed != groups.div_ceil(NODES_MAX) {
        return Err(io::Error::other(format!(
            "only {placed} groups were placed"
        )));
    }
    Ok(vec![
        ("placed_groups", placed as f64),
        ("placement_ms", placement),
        ("planner_status_ms", status),
        ("planner_node_fails_ms", forecast),
    ])
}

pub(crate) fn healthy_cluster(groups: usize) -> io::Result<(Database, Facts)> {
    let mut seen = Facts {
        owner: node_name(1),
        ..Facts::default()
    };
    let mut values: Vec<(String, Value)> = vec![("cluster/level".into(), 3.into())];
    for (name, number) in (0..NODES_MAX).map(node_name).zip(1_i64..) {
        values.push((format!("nodes/{name}/number"), number.into()));
        let node = seen.nodes.entry(name).or_default();
        (node.member, node.size.memory) = (true, 1 << 20);
    }
    for number in 0..groups {
        let name = group_name(number);
        let fields: [(&str, Value); 6] = [
            ("wanted", true.into()),
            ("memory", (1024_i64 << (number % 3)).into()),
            ("node", node_name(number).into()),
            ("assigned", ASSIGNED.to_string().into()),
            ("resources/main/kind", "command".into()),
            (
                "resources/main/parameters/command",
                "/bin/sleep infinity".into(),
            ),
        ];
        values.extend(fields.map(|(field, value)| (format!("groups/{name}/{field}"), value)));
        seen.groups.entry(name).or_default().online = Some(ASSIGNED);
    }
    let effects = values
        .into_iter()
        .map(|(key, value)| Ok(Effect::Set(key.parse().map_err(io::Error::other)?, value)));
    Ok((
        Database::new().with(&effects.collect::<io::Result<Vec<_>>>()?),
        seen,
    ))
}
