//! What a failure would do to each group, and how soon.

use super::fencing::failover_time;
use crate::node::{Node, Now};
use crate::placement::{GroupForecast, Votes, WhatIf};
use crate::times::ClusterTimes;
use std::time::Duration;

/// The forecast that an operator sees.
#[derive(Clone, Debug)]
pub struct Outlook {
    /// The affected groups. One that fails over has the time after which it may start again.
    pub fates: Vec<(GroupForecast, Option<Duration>)>,
    /// The node that may win the quorum disk instead of the assumed one, with the fates that then
    /// replace the others. `None` if the winner makes no difference.
    pub rival: Option<(String, Vec<GroupForecast>)>,
    /// Whether every group that is meant to fail over would run.
    pub is_absorbed: bool,
}

/// Predicts which node would take over each group, and when.
#[must_use]
pub fn forecast(
    node: &Node,
    times: &ClusterTimes,
    now: Now,
    votes: &Votes,
    what: &WhatIf,
) -> Outlook {
    let (views, mut seen) = (node.views(), node.facts(now.at));
    let delay = seen.takeover_delay(views, what).unwrap_or_default();
    let forecast = seen.forecast(votes, node.replica().database(), now.clock, what);
    let rival = seen
        .rival_successor(views, &what.failed_nodes(views))
        .map(|rival| {
            seen.owner.clone_from(&rival);
            let other = seen.forecast(votes, node.replica().database(), now.clock, what);
            (rival, other.fates)
        });
    let rival = rival.filter(|(_, fates)| *fates != forecast.fates);
    let mut is_absorbed = true;
    let fates = forecast.fates.into_iter().map(|mut fate| {
        let group = views.groups.get(&fate.group);
        let is_bound = group.is_some_and(|one| one.bound_node().is_some());
        is_absorbed &= fate.to.is_some() || is_bound;
        // The planner's reason would call the node offline, although that is only supposed.
        if let Some(home) = fate.from.as_ref().filter(|_| fate.is_lost && is_bound) {
            fate.why = Some(format!("runs only on {home}"));
        }
        let fails_over = fate.is_lost && fate.to.is_some();
        let after = fails_over.then(|| failover_time(times, views, group) + delay);
        (fate, after)
    });
    let fates = fates.collect();
    Outlook {
        fates,
        rival,
        is_absorbed,
    }
}
