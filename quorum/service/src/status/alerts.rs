//! Programs and URLs that are notified of events.
//!
//! ```text
//!   journal ──thread──► each event ──► a queue and a thread for each program and URL
//! ```
//!
//! Programs get the environment that Pacemaker gives its alert agents, so those agents work
//! unchanged. [`quorum_core::views::EVENTS`] maps each event to its alert.
//!
//! The service kills an alert program that hangs. Until then, it delays only its own later events.

mod delivery;
mod self_test;
mod webhook;

pub(crate) use self_test::test_results;

use crate::base::journal::{Event, Reader};
use crate::groups::failures;
use crate::roll;
use delivery::{Deliveries, Shared};
use quorum_core::alarms::Step;
use quorum_core::database::Database;
use quorum_core::ids::NodeNumber;
use quorum_core::views::{Alert, is_chosen};
use quorum_host::process::children;
use std::collections::BTreeMap;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{io, thread};

/// Timeout of an alert program, the same as in Pacemaker.
const RUN_TIMEOUT: Duration = Duration::from_secs(30);

/// Interval between checks of whether a retry is due, and the alert thread is still needed.
const SHUTDOWN_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The component name under which failed alerts are logged. These events trigger no alerts, which
/// would only fail again.
pub(crate) const COMPONENT: &str = "alert";

/// One alert: a program, a URL, or both.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Agent {
    name: String,
    program: String,
    url_file: String,
    to: String,
    events: Option<Vec<String>>,
    parameters: BTreeMap<String, String>,
}

/// The parts of the database that alerts need.
#[derive(Clone, Debug, Default)]
struct AlertConfig {
    agents: Vec<Agent>,
    /// Node numbers by name.
    nodes: BTreeMap<String, i64>,
}

/// The cluster and node that send the alerts.
#[derive(Clone, Debug)]
pub(crate) struct AlertOrigin {
    pub(crate) cluster: String,
    pub(crate) node: String,
}

pub(crate) struct Alerts {
    config: Arc<Mutex<AlertConfig>>,
    cluster: String,
}

type Environment = Vec<(&'static str, String)>;

impl Alerts {
    /// Starts the alert thread. `on_error` is called when an alert fails.
    pub(crate) fn start(
        events: Reader,
        origin: AlertOrigin,
        me: NodeNumber,
        on_error: impl Fn(String) + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let config = Arc::default();
        let cluster = origin.cluster.clone();
        let deliveries = Deliveries::new(Shared {
            config: Arc::downgrade(&config),
            origin,
            me,
            on_error: Box::new(on_error),
        });
        thread::Builder::new()
            .name("alerts".into())
            .spawn(move || dispatch_events(events, deliveries))?;
        Ok(Self { config, cluster })
    }

    fn config(&self) -> AlertConfig {
        self.config
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Returns whether any alert wants the events about conditions.
    pub(crate) fn selects_conditions(&self) -> bool {
        let config = self.config.lock().unwrap_or_else(PoisonError::into_inner);
        let mut agents = config.agents.iter();
        agents.any(|agent| Step::ALL.iter().any(|step| agent.wants(step.event())))
    }

    /// Reloads the alerts and the node numbers from the database.
    pub(crate) fn reload(&self, database: &Database) {
        let mut agents: BTreeMap<&str, Agent> = BTreeMap::new();
        for (key, value) in database.below("alerts") {
            let names: Vec<&str> = key.names().skip(1).collect();
            let text = || value.text().unwrap_or_default().to_owned();
            let Some((name, field)) = names.split_first() else {
                continue;
            };
            let agent = agents.entry(name).or_default();
            (*name).clone_into(&mut agent.name);
            match field {
                ["url_file"] => agent.url_file = text(),
                ["program"] => agent.program = text(),
                ["to"] => agent.to = text(),
                ["events"] => agent.events = value.list().map(<[String]>::to_vec),
                ["parameters", name] => {
                    agent.parameters.insert((*name).to_owned(), text());
                }
                _ => {}
            }
        }
        let agents = agents.into_values();
        let agents = agents.filter(|agent| !agent.program.is_empty() || !agent.url_file.is_empty());
        let number = |name: &str| database.get(&format!("nodes/{name}/number"))?.number();
        let nodes = database.names_below("nodes");
        let nodes = nodes.filter_map(|name| Some((name.to_owned(), number(name)?)));
        *self.config.lock().unwrap_or_else(PoisonError::into_inner) = AlertConfig {
            agents: agents.collect(),
            nodes: nodes.collect(),
        };
    }
}

/// Dispatches events to the alerts until `Alerts` is dropped.
fn dispatch_events(mut events: Reader, mut deliveries: Deliveries) {
    // Database changes appear in every node's journal, but only the quorum disk's owner sends
    // alerts for them.
    let mut is_owner = false;
    while deliveries.is_needed() {
        let Some(event) = events.next(SHUTDOWN_POLL_INTERVAL) else {
            continue;
        };
        match event.kind.as_str() {
            "epoch" => is_owner = true,
            "term-ended" => is_owner = false,
            "change" | "outage" | roll::events::HALTED_KIND | roll::events::ENDED_KIND
                if !is_owner =>
            {
                continue;
            }
            failures::GROUP_FAILED_KIND
                if !is_owner && event.details.contains_key(failures::LOG_POSITION_DETAIL) =>
            {
                continue;
            }
            "trouble" if event.of.iter().any(|part| part == COMPONENT) => continue,
            _ => {}
        }
        deliveries.submit(event);
    }
}

/// Returns the environment that describes an event to an agent.
fn environment(event: &Event, origin: &AlertOrigin, nodes: &BTreeMap<String, i64>) -> Environment {
    let about = |place: usize| event.of.get(place).cloned().unwrap_or_default();
    let detail = |name: &str| event.details.get(name);
    let figure = |name: &str| {
        let figure = detail(name).and_then(serde_json::Value::as_u64);
        figure.unwrap_or_default().to_string()
    };
    let alert = Alert::of(&event.kind);
    let (node, description) = match alert {
        Alert::Node(how) => (about(0), how.to_owned()),
        Alert::Fencing => {
            let AlertOrigin { node: by, .. } = origin;
            let node = about(0);
            let text = format!("Operation off of {node} by {by} for qctl@{by}: OK");
            (node, text)
        }
        Alert::Resource(..) => (about(2), event.text.clone()),
        Alert::Cluster => (origin.node.clone(), event.text.clone()),
    };
    let number = nodes.get(&node).map(i64::to_string).unwrap_or_default();
    let us = crate::base::journal::unix_micros(event).unwrap_or_default();
    let mut all = vec![
        ("CRM_alert_version", "3.0.0".to_owned()),
        ("CRM_alert_kind", alert.kind().to_owned()),
        ("CRM_alert_node", node),
        ("CRM_alert_nodeid", number),
        ("CRM_alert_desc", description),
        ("CRM_alert_node_sequence", event.number.to_string()),
        (
            "CRM_alert_timestamp",
            event.time.get(11..19).unwrap_or_default().to_owned(),
        ),
        ("CRM_alert_timestamp_epoch", (us / 1_000_000).to_string()),
        ("CRM_alert_timestamp_usec", (us % 1_000_000).to_string()),
        ("QCTL_CLUSTER", origin.cluster.clone()),
        ("QCTL_NODE", origin.node.clone()),
        ("QCTL_EVENT", event.kind.clone()),
        ("QCTL_OF", event.of.join(" ")),
        ("QCTL_TEXT", event.text.clone()),
    ];
    for (variable, name) in [("QCTL_CAUSE", "cause"), ("QCTL_SEVERITY", "severity")] {
        all.extend(episode_detail(event, name).map(|value| (variable, value.to_owned())));
    }
    match alert {
        Alert::Fencing => all.extend([
            ("CRM_alert_task", "off".to_owned()),
            ("CRM_alert_rc", "0".to_owned()),
        ]),
        Alert::Resource(task, code) => {
            let reported = detail("task").and_then(serde_json::Value::as_str);
            // The operation's status: done or failed.
            let status = if code == 0 { "0" } else { "4" };
            all.extend([
                ("CRM_alert_rsc", about(0)),
                ("CRM_alert_task", reported.unwrap_or(task).to_owned()),
                ("CRM_alert_rc", code.to_string()),
                ("CRM_alert_target_rc", "0".to_owned()),
                ("CRM_alert_status", status.to_owned()),
                ("CRM_alert_interval", figure("interval_ms")),
                ("CRM_alert_exec_time", figure("took_ms")),
            ]);
        }
        Alert::Node(_) | Alert::Cluster => {}
    }
    all
}

/// Returns a detail of an event about conditions, and nothing for any other event.
fn episode_detail<'a>(event: &'a Event, name: &str) -> Option<&'a str> {
    Step::of_event(&event.kind).and_then(|_| event.details.get(name)?.as_str())
}

impl Agent {
    fn wants(&self, kind: &str) -> bool {
        if self.events.is_none() && self.program.is_empty() {
            // A URL usually leads to a chat that people read.
            return Alert::is_urgent(kind);
        }
        is_chosen(self.events.as_deref(), kind)
    }

    /// Runs the alert's program and posts to its URL, whichever are configured.
    fn send(
        &self,
        event: &Event,
        origin: &AlertOrigin,
        nodes: &BTreeMap<String, i64>,
    ) -> Result<(), String> {
        let mut result = Ok(());
        for channel in self.channels() {
            result = result.and(self.deliver(channel, event, origin, nodes));
        }
        result.map_err(|(_, why)| why)
    }

    /// Runs the program until it exits or times out.
    fn run(&self, environment: &Environment) -> Result<(), String> {
        let mut command = Command::new(&self.program);
        command
            .envs(&self.parameters)
            .env("CRM_alert_recipient", &self.to)
            .envs(environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .current_dir("/")
            .process_group(0);
        let status = children::status(&mut command, RUN_TIMEOUT).map_err(|why| why.to_string())?;
        status
            .success()
            .then_some(())
            .ok_or_else(|| status.to_string())
    }
}

#[cfg(test)]
mod tests;
