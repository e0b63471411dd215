//! Programs that are told what happens.
//!
//! ```text
//!   journal ──thread──► each event ──► the programs that want to hear of it, one after the other
//! ```
//!
//! They find the environment that Pacemaker gives its alert agents, so those work as they are. What they find for which event stands in
//! [`quorum_core::views::EVENTS`].
//!
//! A program that hangs is ended, and holds up nothing but later alerts.

use crate::host::now;
use crate::service::events::{Event, Reader};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use quorum_core::database::Database;
use quorum_core::views::{Alert, is_chosen};
use std::collections::BTreeMap;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread;
use std::time::Duration;

/// As with Pacemaker.
const RUN_MAX: Duration = Duration::from_secs(30);

/// From one look at whether it has ended to the next.
const LOOK: Duration = Duration::from_millis(50);

/// From one look at whether anybody wants alerts any more to the next.
const PATIENCE: Duration = Duration::from_secs(1);

/// The part of this node that tells of a program's failure. It is no event that programs hear of: they would fail again.
pub(super) const PART: &str = "alert";

/// A program, and what it is told.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Agent {
    program: String,
    to: String,
    events: Option<Vec<String>>,
    parameters: BTreeMap<String, String>,
}

/// What the database says that alerts need.
#[derive(Clone, Debug, Default)]
struct Known {
    agents: Vec<Agent>,
    /// The numbers of the nodes.
    nodes: BTreeMap<String, i64>,
}

/// Where the alerts come from.
#[derive(Clone, Debug)]
pub(super) struct Teller {
    pub(super) cluster: String,
    pub(super) node: String,
}

pub(super) struct Alerts(Arc<Mutex<Known>>);

type Environment = Vec<(&'static str, String)>;

impl Alerts {
    /// `trouble` hears what is wrong with a program.
    pub(super) fn start(
        events: Reader,
        teller: Teller,
        trouble: impl Fn(String) + Send + 'static,
    ) -> io::Result<Self> {
        let known = Arc::default();
        let of_thread = Arc::downgrade(&known);
        thread::Builder::new()
            .name("alerts".into())
            .spawn(move || tell_all(events, &teller, &of_thread, &trouble))?;
        Ok(Self(known))
    }

    /// The database names these programs now.
    pub(super) fn know(&self, database: &Database) {
        let mut agents: BTreeMap<&str, Agent> = BTreeMap::new();
        for (key, value) in database.below("alerts") {
            let names: Vec<&str> = key.names().skip(1).collect();
            let text = || value.text().unwrap_or_default().to_owned();
            let Some((name, field)) = names.split_first() else {
                continue;
            };
            let agent = agents.entry(name).or_default();
            match field {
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
        let agents = agents.filter(|agent| !agent.program.is_empty());
        let number = |name: &str| database.get(&format!("nodes/{name}/number"))?.number();
        let nodes = database.names_below("nodes");
        let nodes = nodes.filter_map(|name| Some((name.to_owned(), number(name)?)));
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Known {
            agents: agents.collect(),
            nodes: nodes.collect(),
        };
    }
}

/// Tells of events until nobody wants alerts any more.
fn tell_all(
    mut events: Reader,
    teller: &Teller,
    known: &Weak<Mutex<Known>>,
    trouble: &dyn Fn(String),
) {
    // Every node has the changes in its journal. One of them tells: the one that gives orders.
    let mut gives_orders = false;
    loop {
        let event = events.next(PATIENCE);
        let Some(known) = known.upgrade() else {
            return;
        };
        let Some(event) = event else {
            continue;
        };
        match event.kind.as_str() {
            "epoch" => gives_orders = true,
            "term-ended" => gives_orders = false,
            "change" if !gives_orders => continue,
            "trouble" if event.of.iter().any(|part| part == PART) => continue,
            _ => {}
        }
        let known = known.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let environment = environment(&event, teller, &known.nodes);
        let agents = known.agents.into_iter();
        for agent in agents.filter(|agent| is_chosen(agent.events.as_deref(), &event.kind)) {
            if let Err(why) = agent.run(&environment) {
                trouble(format!("{}: {why}", agent.program));
            }
        }
    }
}

/// What an agent finds of an event.
fn environment(event: &Event, teller: &Teller, nodes: &BTreeMap<String, i64>) -> Environment {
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
            let Teller { node: by, .. } = teller;
            let node = about(0);
            let text = format!("Operation off of {node} by {by} for qctl@{by}: OK");
            (node, text)
        }
        Alert::Resource(..) => (about(2), event.text.clone()),
        Alert::Cluster | _ => (teller.node.clone(), event.text.clone()),
    };
    let number = nodes.get(&node).map(i64::to_string).unwrap_or_default();
    let us = event.us().unwrap_or_default();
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
        ("QCTL_CLUSTER", teller.cluster.clone()),
        ("QCTL_NODE", teller.node.clone()),
        ("QCTL_EVENT", event.kind.clone()),
        ("QCTL_OF", event.of.join(" ")),
        ("QCTL_TEXT", event.text.clone()),
    ];
    match alert {
        Alert::Fencing => all.extend([
            ("CRM_alert_task", "off".to_owned()),
            ("CRM_alert_rc", "0".to_owned()),
        ]),
        Alert::Resource(task, code) => {
            let told = detail("task").and_then(serde_json::Value::as_str);
            // How an operation ended: it was done, or it failed.
            let status = if code == 0 { "0" } else { "4" };
            all.extend([
                ("CRM_alert_rsc", about(0)),
                ("CRM_alert_task", told.unwrap_or(task).to_owned()),
                ("CRM_alert_rc", code.to_string()),
                ("CRM_alert_target_rc", "0".to_owned()),
                ("CRM_alert_status", status.to_owned()),
                ("CRM_alert_interval", figure("interval_ms")),
                ("CRM_alert_exec_time", figure("took_ms")),
            ]);
        }
        Alert::Node(_) | Alert::Cluster | _ => {}
    }
    all
}

impl Agent {
    /// Runs it, to its end or the end of its time.
    fn run(&self, environment: &Environment) -> Result<(), String> {
        let mut command = Command::new(&self.program);
        command
            .env_remove("NOTIFY_SOCKET")
            .envs(&self.parameters)
            .env("CRM_alert_recipient", &self.to)
            .envs(environment.iter().map(|(name, value)| (name, value)))
            .current_dir("/")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0);
        let mut child = command.spawn().map_err(|why| why.to_string())?;
        let until = now() + RUN_MAX;
        loop {
            match child.try_wait().map_err(|why| why.to_string())? {
                Some(status) if status.success() => return Ok(()),
                Some(status) => return Err(status.to_string()),
                None if now() >= until => break,
                None => thread::sleep(LOOK),
            }
        }
        // Everything that it has started goes with it.
        let _gone = killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL);
        let _status = child.wait();
        Err(format!("it took longer than {RUN_MAX:?}, and was ended"))
    }
}

#[cfg(test)]
mod tests;
