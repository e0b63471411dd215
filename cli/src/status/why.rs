//! `qctl why`: shows the chain of events that led to the current state.
//!
//! `qctl why` uses the local node's status and events. If a group's events concern a node, the
//! output also includes that node's recent events.

use super::failure_output::CapturedOutput;
use super::findings::Findings;
use super::instances::{belongs_to, stands_out};
use crate::client::host::Host;
use crate::events::timestamps::Timeline;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{DETAIL_STYLE, HEADING_STYLE, Report, WARNING_STYLE};
use qctl_toolkit::common::screen::Screen;
use qctl_toolkit::common::table::{Column, Table, styled};
use quorum_api::documents::{Condition, ParentGroup, Status};
use quorum_api::requests::GetEvents;
use quorum_core::conditions::{Kind, Severity};
use quorum_service::base::journal::Event;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

/// Maximum number of events shown.
const EVENTS_MAX: usize = 12;

/// How many earlier events to search for the causes of an event.
const CAUSE_WINDOW: u64 = 40;

/// The kinds of node and disk events that can affect groups.
const CAUSE_EVENT_KINDS: [&str; 9] = [
    "node-unreachable",
    "node-lost",
    "node-joined",
    "suspected",
    "disk-ended",
    "term-ended",
    "resource-failed",
    "resource-left",
    "epoch",
];

/// The kinds of events that show which node has the quorum disk, and why that changed.
const DISK_EVENTS: [&str; 8] = [
    "suspected",
    "disk-held",
    "disk-exposed",
    "disk-ended",
    "epoch",
    "gives-way",
    "node-fenced",
    "quorum-disk",
];

/// `qctl why`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl why                 every problem, and the events that led to it
  qctl why web             why this group is where it is, or is not
  qctl why b               the same for a node
  qctl why disk            which nodes have owned the quorum disk")]
pub(crate) struct Args {
    /// A group, a node, a resource such as web.address, or `disk` (default: everything that is
    /// wrong)
    name: Option<String>,
    #[command(flatten)]
    host: Host,
}

impl Args {
    /// Prints the explanation.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let status = super::health::fetch_verdict(&self.host)?;
        let (findings, roll, parents) = (Findings(&status), &status.roll, &status.parents);
        let mut fencing = status.fencing.clone();
        let events = self.host.stream_replies(&GetEvents::default())?;
        let mut events: Vec<Event> = events.collect::<Result<_, _>>()?;
        events.dedup_by(|event, before| crate::events::is_repeated_failure(event, before));
        let mut reasons: Vec<Reason> = match &self.name {
            Some(name) => match parents.get(name) {
                Some(parent) => parent_reasons(&status, &events, name, parent)?,
                None => vec![reason(&status, &events, name)?],
            },
            None => {
                let broken = names_with_problems(&status, &findings);
                let reasons = broken.iter().map(|name| reason(&status, &events, name));
                reasons.collect::<Result<_, _>>()?
            }
        };
        for turn in roll.iter().flat_map(|roll| &roll.nodes) {
            let reason = reasons.iter_mut().find(|one| one.name == turn.name);
            if let Some((reason, detail)) = reason.zip(turn.detail.as_ref()) {
                reason.is += &format!("; in the roll ({}) {detail}", turn.stage);
            }
        }
        let names: Vec<&str> = reasons.iter().map(|one| one.name.as_str()).collect();
        let printed = CapturedOutput::fetch_for_names(&self.host, &status, &names);
        fencing.retain(|group, _| names.contains(&group.as_str()));
        context.output.report(&Reasons {
            is_overview: self.name.is_none(),
            fencing,
            printed,
            problems: status.problems,
            conditions: Some(status.conditions),
            reasons,
        })?;
        Ok(Exit::Done)
    }
}

/// Returns the nodes and groups that have problems. Nodes come first, because their problems affect
/// groups.
fn names_with_problems(status: &Status, findings: &Findings<'_>) -> Vec<String> {
    let nodes = status.nodes.iter();
    let nodes =
        nodes.filter(|node| node.state == "offline" || findings.is_kept_from_disk(&node.name));
    let nodes = nodes.map(|node| node.name.clone());
    let groups = findings.affected(&status.groups).into_iter();
    nodes
        .chain(groups.map(|group| group.name.clone()))
        .collect()
}

/// The explanation for one group, node, resource or disk.
#[derive(Serialize, Debug, JsonSchema)]
struct Reason {
    /// A group, a node or a resource.
    name: String,
    /// The current state, worded to follow the subject's name in a sentence.
    is: String,
    /// For each other node, why it cannot run the group.
    obstacles: BTreeMap<String, String>,
    /// The relevant events, causes first.
    because: Vec<Because>,
}

#[derive(Serialize, Clone, PartialEq, Eq, Debug, JsonSchema)]
struct Because {
    /// The event's number on this node.
    number: u64,
    time: String,
    text: String,
}

impl From<&Event> for Because {
    fn from(event: &Event) -> Self {
        Self {
            number: event.number,
            time: event.time.clone(),
            text: event.text.clone(),
        }
    }
}

/// Explains a group with instances, and each of its instances that needs attention.
fn parent_reasons(
    status: &Status,
    events: &[Event],
    name: &str,
    parent: &ParentGroup,
) -> Result<Vec<Reason>, Failure> {
    let own = Reason {
        name: name.to_owned(),
        is: parent.why.clone(),
        obstacles: BTreeMap::new(),
        because: related_events(events, name, &BTreeSet::new()),
    };
    let instances = status
        .groups
        .iter()
        .filter(|one| belongs_to(&one.name, name) && stands_out(one, parent))
        .map(|one| reason(status, events, &one.name));
    std::iter::once(Ok(own)).chain(instances).collect()
}

fn reason(status: &Status, events: &[Event], name: &str) -> Result<Reason, Failure> {
    let nodes: BTreeSet<&str> = status.nodes.iter().map(|node| node.name.as_str()).collect();
    let because = related_events(events, name, &nodes);
    let with = |is: String, obstacles| Reason {
        name: name.to_owned(),
        is,
        obstacles,
        because,
    };
    if let Some(group) = status.groups.iter().find(|group| group.name == name) {
        return Ok(with(group.why.clone(), group.obstacles.clone()));
    }
    if let Some(node) = status.nodes.iter().find(|node| node.name == name) {
        let owner = if node.owner {
            ", and owns the quorum disk"
        } else {
            ""
        };
        return Ok(with(format!("is {}{owner}", node.state), BTreeMap::new()));
    }
    for group in &status.groups {
        for (resource, one) in &group.resources {
            if name
                .strip_prefix(&group.name)
                .and_then(|rest| rest.strip_prefix('.'))
                == Some(resource)
            {
                let on = group.node.as_ref().map(|on| format!(" on {on}"));
                let why = one.why.as_ref().map(|why| format!(": {why}"));
                let mut is = format!(
                    "is {}{}{}",
                    one.state,
                    on.unwrap_or_default(),
                    why.unwrap_or_default()
                );
                // A resource's events are stored only on the node that runs it.
                let elsewhere = group.node.as_ref().filter(|on| **on != status.seen_by);
                if let Some(on) = elsewhere {
                    is += &format!("; for details, run on {on}: qctl why {name}");
                }
                return Ok(with(is, BTreeMap::new()));
            }
        }
    }
    if name == "disk" {
        let owner = status.owner.as_deref();
        let is = owner.map_or_else(
            || "has no owner known to this node".to_owned(),
            |owner| format!("is held by {owner}"),
        );
        let own = events
            .iter()
            .filter(|event| DISK_EVENTS.contains(&event.kind.as_str()));
        let own: Vec<&Event> = own.collect();
        let last = &own[own.len().saturating_sub(EVENTS_MAX)..];
        return Ok(Reason {
            name: name.to_owned(),
            is,
            obstacles: BTreeMap::new(),
            because: last.iter().map(|event| Because::from(*event)).collect(),
        });
    }
    let message = format!("there is no group, node or resource named {name}");
    Err(Failure::new(Exit::NoSuch, message, "qctl status"))
}

/// Returns the latest events about `name`, together with their causes.
fn related_events(events: &[Event], name: &str, nodes: &BTreeSet<&str>) -> Vec<Because> {
    let about = |event: &&Event| event.of.iter().any(|one| one == name);
    let own: Vec<&Event> = events.iter().filter(about).collect();
    let own = &own[own.len().saturating_sub(EVENTS_MAX)..];
    let mut shown: BTreeMap<u64, &Event> = own.iter().map(|event| (event.number, *event)).collect();
    for event in own {
        let placed = event.details.get("nodes").and_then(Value::as_array);
        let placed = placed.into_iter().flatten().filter_map(Value::as_str);
        let concerned = event.of.iter().map(String::as_str).chain(placed);
        let named: BTreeSet<&str> = concerned.filter(|one| nodes.contains(one)).collect();
        let before = events.iter().filter(|cause| {
            let is_before =
                cause.number < event.number && cause.number + CAUSE_WINDOW >= event.number;
            let is_cause = CAUSE_EVENT_KINDS.contains(&cause.kind.as_str());
            is_before && is_cause && cause.of.iter().any(|one| named.contains(one.as_str()))
        });
        // Keep only the latest cause of each kind, because a node may have left and rejoined many
        // times.
        let last: BTreeMap<&str, &Event> =
            before.map(|cause| (cause.kind.as_str(), cause)).collect();
        let other = last.into_values();
        // Ignore events about the resources of other groups.
        let other = other.filter(|cause| !cause.kind.starts_with("resource-") || about(cause));
        shown.extend(other.map(|cause| (cause.number, cause)));
    }
    let mut because: Vec<Because> = shown.into_values().map(Because::from).collect();
    because.drain(..because.len().saturating_sub(EVENTS_MAX));
    because
}

/// The reasons for the cluster's state, as one node knows them.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Reasons {
    /// Whether everything that is wrong was asked for.
    #[serde(skip)]
    is_overview: bool,
    /// The problems of the whole cluster, each described in a few words.
    problems: Vec<String>,
    /// The conditions, the worst first. Absent for a service up to version 0.1.3.
    #[serde(skip_serializing_if = "Option::is_none")]
    conditions: Option<Vec<Condition>>,
    reasons: Vec<Reason>,
    /// What the failover of each explained group waits for, by group name.
    fencing: super::fencing::Fencing,
    #[serde(flatten)]
    printed: CapturedOutput,
}

impl Reasons {
    /// Returns the problems that belong to none of the explained subjects.
    fn remaining_problems(&self) -> Vec<&str> {
        // These can be the cause of anything, so they also follow the explanation of one name.
        let is_slow_disk = |one: &Condition| one.kind == Kind::DiskSlow.name();
        let is_general = |one| is_slow_disk(one) || super::profile_advice::is_open_change(one);
        let explained = BTreeSet::from_iter(self.reasons.iter().map(|one| &one.name));
        let all = self.conditions.iter().flatten();
        let (shown, mut rest): (Vec<_>, Vec<_>) =
            all.partition(|one| explained.contains(&one.subject));
        // One node's measurement of a slow disk stands for all.
        let mut has_slow_disk = shown.into_iter().any(is_slow_disk);
        rest.retain(|one| !is_slow_disk(one) || !std::mem::replace(&mut has_slow_disk, true));
        let is_asked_for =
            |one: &Condition| self.is_overview && one.severity != Severity::Warning.name();
        rest.into_iter()
            .filter(|one| is_asked_for(one) || is_general(one))
            .map(|one| one.text.as_str())
            .collect()
    }
}

impl Report for Reasons {
    fn schema(&self) -> &'static str {
        "cluster-why"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let screen = Screen::of_stdout();
        if self.reasons.is_empty() {
            let text = match self.problems.as_slice() {
                [] => "nothing is wrong; qctl why NAME explains one group, node or resource",
                problems => &problems.join("; "),
            };
            return screen.write_line(page, "", text);
        }
        for (place, reason) in self.reasons.iter().enumerate() {
            if place > 0 {
                writeln!(page)?;
            }
            let name = styled(HEADING_STYLE, &reason.name);
            screen.write_line(page, &format!("{name} "), &reason.is)?;
            let mut table = Table::indented(2, &[Column::FIT]);
            for (node, why) in &reason.obstacles {
                table.note(&format!("{node} "), why);
            }
            for one in self.conditions.iter().flatten() {
                // The first line has the condition that is the subject's state.
                let is_state = one.subject_type == "group" && one.details.contains_key("state");
                if one.subject == reason.name && !is_state {
                    table.note("", &one.text);
                }
            }
            if let Some(fencing) = self.fencing.get(&reason.name) {
                table.note("fencing: ", super::fencing::describe(fencing));
                if let Some(warning) = &fencing.warning {
                    table.note("", styled(WARNING_STYLE, warning));
                }
            }
            let mut timeline = Timeline::new(screen);
            for one in &reason.because {
                let time = timeline.advance(&one.time, &mut table);
                table.row(&[&styled(DETAIL_STYLE, time), &one.text]);
            }
            table.write_for(screen, page)?;
        }
        for text in self.remaining_problems() {
            writeln!(page)?;
            screen.write_line(page, "", text)?;
        }
        self.printed.write(screen, page)
    }
}

#[cfg(test)]
mod tests {
    use super::related_events;
    use quorum_service::base::journal::Event;
    use std::collections::BTreeSet;

    fn event(number: u64, kind: &str, of: &[&str], text: &str) -> Event {
        let event = serde_json::json!({
            "number": number, "time": "2026-01-01T00:00:00.000Z", "kind": kind, "of": of, "text": text,
        });
        serde_json::from_value(event).expect("an event")
    }

    #[test]
    fn node_events_precede_the_group_event_they_caused() {
        let mut events = [
            event(1, "node-joined", &["b"], "b is a member"),
            event(
                2,
                "change",
                &["db"],
                "groups db: db starts on b (by placement)",
            ),
            event(3, "node-lost", &["a"], "a is silent"),
            event(
                4,
                "resource-failed",
                &["db.x", "db", "a"],
                "db.x on a has failed",
            ),
            event(
                5,
                "change",
                &["web"],
                "groups web: a was lost: web goes to b (by failover)",
            ),
        ];
        events[4].details.insert("nodes".into(), ["a", "b"].into());
        events[4].text.clear();
        let nodes = BTreeSet::from(["a", "b"]);
        let shown = related_events(&events, "web", &nodes);
        let shown: Vec<u64> = shown.iter().map(|one| one.number).collect();
        assert_eq!(shown, [1, 3, 5]);
    }
}
