//! Logs when persistent timers have last elapsed, so that a group's next node makes up for the runs
//! that were missed, and repeats none.

use super::Node;
use crate::database::Effect;
use crate::level::Level;
use crate::placement::Order;
use crate::views::key;

impl Node {
    /// Returns the entries that record the runs which the groups' nodes report.
    pub(super) fn record_timer_runs(&mut self) -> Vec<Order> {
        let newest = self
            .local_replica
            .ordering()
            .map(|one| one.newest().views());
        let Some(views) = newest.filter(|views| views.cluster.has_level(Level::SEVEN)) else {
            return Vec::new();
        };
        let reported =
            self.states.all.iter().flat_map(|(node, state)| {
                state.findings.timer_runs.iter().map(move |run| (node, run))
            });
        let orders = reported.filter_map(|(node, ((group, name), at_s))| {
            let assigned = views.groups.get(group).filter(|one| !one.deleting)?;
            // A timer also elapses while its group is frozen, but then its job does not run.
            let is_holder = views.nodes.get(assigned.node()?)?.number == *node;
            let is_new = assigned.resources.get(name)?.last_run_s() < Some(*at_s);
            let field = key(&["groups", group, "resources", name, "last_run_s"]);
            (is_holder && is_new).then(|| Order {
                about: key(&["groups", group]),
                effects: vec![Effect::Set(field, i64::from(*at_s).into())],
                who: "placement",
                reason: format!("recorded the last run of {group}.{name}"),
            })
        });
        orders.collect()
    }
}
