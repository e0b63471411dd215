//! Runs the nodes' trackers of references for the command `probe` in scripts.

use super::world::World;
use quorum_core::Instant;
use quorum_core::ids::NodeNumber;
use quorum_core::node::NodeReport;
use quorum_core::placement::Faults;
use quorum_core::reach::{ROUND_INTERVAL, Tracker, add_unanswered};
use quorum_sim::typed::{Words, span};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub(crate) struct Probes {
    now: Instant,
    trackers: BTreeMap<NodeNumber, Tracker>,
    states: BTreeMap<NodeNumber, NodeReport>,
}

impl World {
    /// Runs `probe D [NET=N,N…]… [stalled=N,N…]`. For the duration D, the nodes listed for a
    /// network get no replies there, and stalled nodes neither probe nor report.
    pub(crate) fn probe(&mut self, words: &Words) -> Result<(), String> {
        let is_listed = |list: &str, node: &str| {
            words
                .settings
                .iter()
                .any(|one| one.name == list && one.value.split(',').any(|name| name == node))
        };
        let views = self.database.views();
        let Probes {
            now,
            trackers,
            states,
        } = &mut self.probes;
        for number in 0..span(words.at(0)?)?.as_secs() {
            *now = *now + ROUND_INTERVAL;
            for node in views
                .nodes
                .values()
                .filter(|node| !is_listed("stalled", &node.name))
            {
                let Some(incarnation) = self.seen.nodes[&node.name].incarnation else {
                    continue;
                };
                let tracker = trackers.entry(node.number).or_default();
                for network in tracker.start_round(views, states) {
                    tracker.record(
                        *now,
                        &network.name,
                        Ok(!is_listed(&network.name, &node.name)),
                    );
                }
                let mut state = NodeReport::new(incarnation, number);
                state.findings.references = tracker.reports();
                states.insert(node.number, state);
            }
        }
        self.seen
            .nodes
            .values_mut()
            .for_each(|node| node.faults = Faults::default());
        add_unanswered(views, states, &mut self.seen, &|_| None);
        Ok(())
    }
}
