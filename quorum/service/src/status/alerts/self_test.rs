//! Finding out whether alerts work before one is needed: `qctl alert test` and
//! `qctl cluster check`.

use super::{Agent, AlertOrigin, Alerts, RUN_TIMEOUT, webhook};
use crate::base::client::{Ask, not_found_error};
use crate::base::journal::{Event, time_text};
use crate::base::peer_query::{PeerQueries, Purpose};
use crate::base::question::{Question, Replies};
use crate::base::{Context, clock};
use quorum_api::admin::Problem;
use quorum_api::extensible::Fields;
use quorum_api::requests::{AlertTest, TestAlerts};
use quorum_arbiter::process::threads::map_concurrently;
use quorum_core::change::code;
use quorum_core::views::Content;
use quorum_host::tools::locate_executable;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

impl Alerts {
    pub(crate) fn test_alerts(
        &self,
        cx: &mut Context,
        queries: &mut PeerQueries,
        ask: Ask,
        request: TestAlerts,
    ) {
        let TestAlerts { alert, all_nodes } = request;
        let agents = self.config().agents;
        if agents.is_empty() {
            let next = "qctl alert set NAME program=PROGRAM, or url_file=FILE";
            let problem = Problem::new(code::NO_SUCH, "the cluster has no alert", next);
            return ask.reply.fail(problem);
        }
        let is_unknown = |name: &&String| !agents.iter().any(|agent| agent.name == **name);
        if let Some(name) = alert.as_ref().filter(is_unknown) {
            return ask.reply.fail(not_found_error("alert", name));
        }
        let others = if all_nodes {
            cx.members()
        } else {
            BTreeSet::new()
        };
        let by = ask.who.name.clone();
        // Allow two timeouts, because an alert may have both a program and a URL.
        let within = RUN_TIMEOUT * 2 + Duration::from_secs(5);
        queries.query_peers(
            cx,
            ask,
            Purpose::TestAlerts,
            &others,
            &Question::TestAlerts { alert, by },
            within,
        );
    }
}

impl Alerts {
    /// Returns a closure that sends a test event from this node, to be run on another thread.
    pub(crate) fn test_event_sender(
        &self,
        alert: Option<String>,
        node: String,
        by: String,
    ) -> impl FnOnce() -> Vec<AlertTest> + Send + use<> {
        let (config, cluster) = (self.config(), self.cluster.clone());
        move || {
            let event = Event::from(Fields::<Event> {
                number: 0,
                time: time_text(clock().clock.wall_ms),
                kind: "test".to_owned(),
                of: vec![node.clone()],
                text: format!("{by} is testing this alert on {node}; nothing has failed"),
                details: serde_json::Map::new(),
            });
            let origin = AlertOrigin { cluster, node };
            let agents = config.agents.iter();
            let chosen = agents.filter(|one| alert.as_ref().is_none_or(|name| *name == one.name));
            let test = |agent: &Agent| {
                AlertTest::from(Fields::<AlertTest> {
                    alert: agent.name.clone(),
                    node: origin.node.clone(),
                    error: agent.send(&event, &origin, &config.nodes).err(),
                })
            };
            // Run the alerts concurrently, so that a hung alert does not use up the time for the
            // other alerts.
            map_concurrently(&chosen.collect::<Vec<_>>(), |agent| test(agent))
        }
    }

    /// Returns a closure that finds the problems of each alert on this node, without sending
    /// anything.
    pub(crate) fn problem_finder(
        &self,
    ) -> impl FnOnce() -> BTreeMap<String, String> + Send + use<> {
        let agents = self.config().agents;
        move || {
            let lacks = |agent: Agent| agent.problem().map(|why| (agent.name, why));
            agents.into_iter().filter_map(lacks).collect()
        }
    }
}

impl Agent {
    fn problem(&self) -> Option<String> {
        let (program, file) = (&self.program, &self.url_file);
        if !program.is_empty() && locate_executable(program).is_none() {
            let program = Content::Command.harmless_part(program);
            return Some(format!("program {program} was not found"));
        }
        if file.is_empty() {
            return None;
        }
        if let Err(why) = webhook::read_url(file) {
            return Some(why);
        }
        if locate_executable(webhook::PROGRAM).is_none() {
            return Some(format!("program {} was not found", webhook::PROGRAM));
        }
        webhook::is_world_readable(file).then(|| format!("every user can read the URL in {file}"))
    }
}

/// Collects the results of all nodes. A node that has not replied has failed the test.
pub(crate) fn test_results(replies: &Replies) -> Vec<AlertTest> {
    let parse = |reply: &Vec<u8>| serde_json::from_slice::<Vec<AlertTest>>(reply).ok();
    let unresponsive = replies.unresponsive.iter().map(|node| {
        AlertTest::from(Fields::<AlertTest> {
            alert: "*".to_owned(),
            node: node.clone(),
            error: Some("the node did not answer".to_owned()),
        })
    });
    let results = replies.by_node.values().filter_map(parse).flatten();
    results.chain(unresponsive).collect()
}
