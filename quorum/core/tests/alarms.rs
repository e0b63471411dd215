//! Runs the scripts in `testscripts/alarms` and `testscripts/episodes` on the nodes a, b and c,
//! and the witness w.
//!
//! ```text
//! fail X, leave X, start X   a machine dies, shuts down cleanly, or starts with its stored ledger
//! cut N, heal                a node loses its network; all have one again
//! owner N|none, risk BOOL, stopped BOOL    what the connected nodes observe
//! begin KIND SUBJECT... [on=MACHINE] [planned=true] [down=true] [only=NODE], end KIND SUBJECT...
//!                            conditions that all nodes see, or only one
//! blackout SECONDS           the owner records an outage of this length that no node saw
//! send TEXT SECONDS          queues an alert that may be retried for that long
//! receiver up|down|rejects   how deliveries end
//! wait SECONDS               prints what happens, with the seconds since the wait began
//! ```

use goldenscript::{Command, Context, Runner};
use quorum_core::Instant;
use quorum_core::alarms::{
    Alarms, Episodes, Failure, Ledger, Loss, Notice, Observation, Outbox, Part, Presence, Symptom,
};
use quorum_core::conditions::Kind;
use quorum_core::ids::{Mode, NodeNumber};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::views::is_chosen;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::Path;
use std::time::Duration;

const NODES: [&str; 3] = ["a", "b", "c"];

fn number(name: &str) -> Option<NodeNumber> {
    NODES
        .iter()
        .zip(1..)
        .find(|(one, _)| **one == name)
        .map(|(_, number)| NodeNumber(number))
}

fn part(name: &str) -> Part {
    number(name).map_or_else(|| Part::Disk(name.to_owned()), Part::Node)
}

fn symptom(kind: Kind, subject: &str, machine: Option<&str>) -> Symptom {
    Symptom {
        kind: kind.name().to_owned(),
        subject: subject.to_owned(),
        object: String::new(),
        machine: machine.map(str::to_owned),
        is_down: kind == Kind::GroupDown,
        is_planned: false,
        text: format!("{}({subject})", kind.name()),
    }
}

/// Returns the conditions that follow from a node's view of the membership.
fn membership_symptoms(seen: &Observation) -> Vec<Symptom> {
    let missing = NODES
        .into_iter()
        .filter(|name| seen.parts[&part(name)] == Presence::Missing);
    let offline = missing.map(|name| symptom(Kind::NodeOffline, name, Some(name)));
    let no_owner = seen
        .owner
        .is_none()
        .then(|| symptom(Kind::NoOwner, "", None));
    offline.chain(no_owner).collect()
}

fn describe(notice: &Notice) -> String {
    let lists = [
        ("+", &notice.began),
        ("-", &notice.ended),
        ("=", &notice.remaining),
    ];
    let mut words = vec![format!("{:?} {}", notice.step(), notice.cause.name())];
    for (sign, list) in lists {
        words.extend(list.iter().map(|one| format!("{sign}{}", one.text)));
    }
    words.join(" ")
}

#[derive(Default)]
struct World {
    now: Instant,
    nodes: BTreeMap<NodeNumber, Alarms>,
    episodes: BTreeMap<NodeNumber, Episodes>,
    /// Whether the script prints the episodes instead of the alarms.
    prints_episodes: bool,
    /// Each condition, and the only node that sees it.
    symptoms: Vec<(Symptom, Option<NodeNumber>)>,
    seen: Observation,
    cut: Option<NodeNumber>,
    outbox: Outbox<String>,
    receiver_failure: Option<Failure>,
}

impl World {
    fn started(prints_episodes: bool) -> Self {
        let mut world = Self {
            prints_episodes,
            ..Self::default()
        };
        for name in ["a", "b", "c", "w"] {
            world.start(name);
        }
        (world.seen.owner, world.seen.is_at_risk) = (number("a"), Some(false));
        world.step();
        world
    }

    fn start(&mut self, name: &str) {
        self.seen.parts.insert(part(name), Presence::Up);
        if let Some(node) = number(name) {
            let stored = self
                .nodes
                .get(&node)
                .map_or_else(Ledger::default, |old| old.ledger().clone());
            let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
            self.nodes.insert(node, Alarms::new(node, &times, stored));
            let stored = self.episodes.get(&node).map(|old| old.record().clone());
            self.episodes
                .insert(node, Episodes::new(node, stored.unwrap_or_default()));
            for episodes in self.episodes.values_mut() {
                episodes.on_started(self.now, name.to_owned());
            }
        }
    }

    /// Runs one second. Ledgers arrive a second after they have changed.
    fn step(&mut self) -> Vec<String> {
        let (before, episodes_before) = (self.nodes.clone(), self.episodes.clone());
        let is_up = |node: &NodeNumber| self.seen.parts[&Part::Node(*node)] == Presence::Up;
        let up: BTreeSet<NodeNumber> = before.keys().copied().filter(is_up).collect();
        let mut lines = Vec::new();
        for ((me, alarms), name) in self.nodes.iter_mut().zip(NODES) {
            let mut seen = self.seen.clone();
            if !up.contains(me) {
                continue;
            } else if self.cut == Some(*me) {
                seen.owner = None;
            } else {
                seen.peers.extend(
                    up.iter()
                        .filter(|peer| *peer != me && Some(**peer) != self.cut),
                );
                seen.parts
                    .extend(self.cut.map(|node| (Part::Node(node), Presence::Missing)));
            }
            let episodes = self.episodes.get_mut(me).expect("the node has started");
            for peer in &seen.peers {
                episodes.on_record(episodes_before[peer].record());
                alarms.on_ledger(before[peer].ledger());
            }
            let due = alarms.observe(self.now, &seen);
            if self.prints_episodes {
                let mut symptoms = membership_symptoms(&seen);
                let visible = self
                    .symptoms
                    .iter()
                    .filter(|(_, only)| only.is_none_or(|node| node == *me));
                symptoms.extend(visible.map(|(one, _)| one.clone()));
                let symptoms = episodes.record().select(symptoms);
                let due = episodes.observe(self.now, alarms, &seen, &symptoms);
                lines.extend(due.iter().map(|one| format!("{name}: {}", describe(one))));
            } else {
                lines.extend(due.iter().map(|one| format!("{name}: {one:?}")));
            }
        }
        while let Some(alert) = self.outbox.due(self.now) {
            let result = self.receiver_failure.map_or(Ok(()), Err);
            lines.extend(result.ok().map(|()| format!("delivered {alert}")));
            lines.extend(
                self.outbox
                    .on_result(self.now, result)
                    .map(|loss| format!("{loss:?}")),
            );
        }
        self.now = self.now + Duration::from_secs(1);
        lines
    }
}

impl Runner for World {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let mut text = String::new();
        match (command.name.as_str(), args.next_pos().unwrap_or_default()) {
            ("fail", name) => drop(self.seen.parts.insert(part(name), Presence::Missing)),
            ("leave", name) => drop(self.seen.parts.insert(part(name), Presence::Left)),
            ("start", name) => self.start(name),
            ("cut", name) => self.cut = number(name),
            ("heal", "") => self.cut = None,
            ("owner", name) => self.seen.owner = number(name),
            ("risk", value) => self.seen.is_at_risk = Some(value.parse()?),
            ("stopped", value) => self.seen.is_stopped = value.parse()?,
            ("begin", kind) => {
                let kind = Kind::from_name(kind).ok_or("unknown kind")?;
                let (machine, only) = (args.take_key("on"), args.take_key("only").and_then(number));
                let is_planned = args.take_key("planned").is_some();
                let is_down = args.take_key("down").is_some();
                while let Some(subject) = args.next_pos() {
                    let mut one = symptom(kind, subject, machine);
                    one.is_down |= is_down;
                    self.symptoms.push((Symptom { is_planned, ..one }, only));
                }
            }
            ("end", kind) => {
                while let Some(subject) = args.next_pos() {
                    self.symptoms
                        .retain(|(one, _)| one.kind != kind || one.subject != subject);
                }
            }
            ("blackout", seconds) => {
                let length = Duration::from_secs(seconds.parse()?);
                let owner = self
                    .seen
                    .owner
                    .and_then(|node| self.episodes.get_mut(&node));
                let notice =
                    owner
                        .ok_or("no owner")?
                        .on_blackout(self.now, length, format!("{length:?}"));
                text.extend(notice.map(|one| describe(&one) + "\n"));
            }
            ("receiver", "up") => self.receiver_failure = None,
            ("receiver", "down") => self.receiver_failure = Some(Failure::Temporary),
            ("receiver", "rejects") => self.receiver_failure = Some(Failure::Permanent),
            ("send", alert) => {
                let period = Duration::from_secs(args.next_pos().ok_or("no period")?.parse()?);
                self.outbox.push(alert.to_owned(), self.now + period);
            }
            ("wait", seconds) => {
                for second in 0..seconds.parse::<u32>()? {
                    text.extend(
                        self.step()
                            .iter()
                            .map(|line| format!("{second} s  {line}\n")),
                    );
                }
            }
            (name, word) => return Err(format!("unknown command {name} {word}").into()),
        }
        args.reject_next()?;
        Ok(text)
    }
}

fn run(path: &Path) {
    let mut world = World::started(
        path.parent()
            .is_some_and(|above| above.ends_with("episodes")),
    );
    goldenscript::run(&mut world, path).expect("the script runs as written");
}

test_each_file::test_each_path! { in "./quorum/core/testscripts/alarms" => run }
test_each_file::test_each_path! { in "./quorum/core/testscripts/episodes" as episodes => run }

#[test]
fn no_earlier_filter_selects_the_events_about_conditions() {
    let selects = |filter: &str, event| is_chosen(Some(&[filter.to_owned()]), event);
    for event in ["condition-began", "condition-changed", "condition-ended"] {
        assert!(selects("conditions", event) && selects(event, event));
        assert!(!is_chosen(None, event));
        for filter in ["all", "cluster", "urgent"] {
            assert!(!selects(filter, event), "{filter}");
        }
    }
    assert!(!selects("conditions", "node-lost"));
}

#[test]
fn further_conditions_do_not_displace_the_announced_ones() {
    let mut world = World::started(true);
    let mut fail = |prefix: &str| {
        for index in 0..70 {
            let one = symptom(Kind::GroupDown, &format!("{prefix}{index}"), None);
            world.symptoms.insert(0, (one, None));
        }
        Vec::from_iter((0..30).flat_map(|_| world.step())).concat()
    };
    assert_eq!(fail("web").matches('+').count(), 64);
    assert_eq!(fail("db"), "");
}

#[test]
fn a_full_outbox_reports_each_alert_that_it_drops() {
    let mut outbox = Outbox::default();
    let losses: Vec<_> = (0..66)
        .filter_map(|alert| outbox.push(alert, Instant::ZERO))
        .collect();
    assert_eq!(losses, [Loss::Dropped(0), Loss::Dropped(1)]);
    assert_eq!(outbox.due(Instant::ZERO), Some(&2));
}
