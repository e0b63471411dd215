//! Tests of a node's resource runner. Each script in `testscripts/resource` is named after the
//! behaviour it tests.

mod health_checks;
mod property;
mod steps;

use goldenscript::{Command, Context};
use quorum_core::Instant;
use quorum_core::ids::Position;
use quorum_core::resource::{
    Assigned, CachedWrites, Checks, Found, LocalAssignments, Order, ResourceUpdate, Restart,
    Runner, Spec, State, Unit,
};
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

type Outcome<T> = Result<T, Box<dyn Error>>;

/// A runner and the replica that it follows.
struct Harness {
    runner: Runner,
    named: LocalAssignments,
    /// The assignments last passed to the runner.
    delivered: LocalAssignments,
    now: Instant,
}

impl Harness {
    fn new() -> Self {
        Self {
            runner: Runner::new(at(2500), Duration::from_mins(10)),
            named: LocalAssignments {
                node: "a".into(),
                ..LocalAssignments::default()
            },
            delivered: LocalAssignments::default(),
            now: Instant::ZERO,
        }
    }

    /// Checks that evaluating the same state again produces no orders. This is why the runner can
    /// skip evaluation when a lease is merely extended.
    fn check_no_pending_orders(&self) -> Outcome<()> {
        let mut again = self.runner.clone();
        again.set_assignments(self.now, self.delivered.clone());
        let order = again.poll_output();
        let order =
            order.map(|order| format!("this was left to be done: {}", describe_order(&order)));
        order.map_or(Ok(()), |left| Err(left.into()))
    }

    /// Assigns a group to the node.
    ///
    /// ```text
    /// name GROUP POSITION [released] [held] [cleared=POSITION] [restarts=COUNT]
    ///      [within=SECONDS] [RESOURCE[:PARAMETER][!][/NEED/NEED]...]
    /// ```
    ///
    /// With `!`, a failure of the resource does not move the group. The parameter `mounted` makes
    /// the resource a file system with disk fencing. `unfenced` makes it a file system without disk
    /// fencing.
    fn assign_group(&mut self, command: &Command) -> Outcome<()> {
        let mut words = words(command);
        let group = words.next().ok_or("which group?")?;
        let mut assigned = Assigned {
            assignment: words.next().ok_or("assigned where?")?.parse()?,
            released: false,
            held: false,
            resources: BTreeMap::new(),
        };
        for word in words {
            match word {
                "released" => assigned.released = true,
                "held" => assigned.held = true,
                resource => {
                    let (name, needs) = resource.split_once('/').unwrap_or((resource, ""));
                    let (name, moves_group) = name
                        .strip_suffix('!')
                        .map_or((name, true), |name| (name, false));
                    let (name, parameter) = name.split_once(':').unwrap_or((name, ""));
                    let mut spec = spec(needs);
                    spec.restart.moves_group = moves_group;
                    spec.parameters.insert("command".into(), parameter.into());
                    if parameter == "mounted" {
                        spec.kind = "filesystem".into();
                    }
                    if parameter == "quorum" {
                        spec.parameters.insert("disk".into(), parameter.into());
                    }
                    if parameter == "unfenced" {
                        make_unfenced(&mut spec);
                    }
                    spec.cleared = keyword_argument(command, "cleared")
                        .map(str::parse)
                        .transpose()?;
                    if let Some(times) = keyword_argument(command, "restarts") {
                        spec.restart.times = times.parse()?;
                    }
                    if let Some(within) = keyword_argument(command, "within") {
                        spec.restart.within = Duration::from_secs(within.parse()?);
                    }
                    assigned.resources.insert(name.into(), spec);
                }
            }
        }
        self.named.groups.insert(group.into(), assigned);
        Ok(())
    }

    /// Passes the replica's assignments to the runner, and checks that full and incremental updates
    /// give the same result.
    fn deliver_assignments(&mut self) {
        let mut again = self.runner.clone();
        let named = &self.named;
        let groups = self.delivered.groups.keys().chain(named.groups.keys());
        let changed = groups.map(|group| (group.clone(), named.groups.get(group).cloned()));
        let changed: BTreeMap<_, _> = changed.collect();
        let is_known = again.matches_node_and_start(&named.node, named.starts_from);
        self.runner.set_assignments(self.now, named.clone());
        if is_known {
            again.reassigned(self.now, named.applied, changed);
            assert_eq!(again.reports(), self.runner.reports());
        }
        self.delivered.clone_from(named);
    }

    fn assignment(&self, group: &str, command: &Command) -> Outcome<Position> {
        if let Some(position) = keyword_argument(command, "at") {
            return Ok(position.parse()?);
        }
        let named = self.named.groups.get(group);
        Ok(named.ok_or("say at=POSITION")?.assignment)
    }

    fn parse_unit(&self, command: &Command) -> Outcome<Unit> {
        let name = first_argument(command)?;
        let (group, resource) = name.split_once('/').ok_or("GROUP/RESOURCE")?;
        Ok(Unit {
            group: group.into(),
            assignment: self.assignment(group, command)?,
            resource: resource.into(),
        })
    }

    fn parse_found(&self, command: &Command) -> Outcome<Vec<Found>> {
        let mut found = Vec::new();
        for name in words(command) {
            let (name, frozen) = name.strip_suffix('*').map_or((name, false), |n| (n, true));
            let (group, resource) = name.split_once('/').ok_or("GROUP/RESOURCE")?;
            let unit = Unit {
                group: group.into(),
                assignment: self.assignment(group, command)?,
                resource: resource.into(),
            };
            found.push(Found {
                unit,
                spec: spec(""),
                state: State::Online,
                frozen,
            });
        }
        Ok(found)
    }

    fn execute_command(&mut self, command: &Command) -> Outcome<()> {
        let now = self.now;
        let group = |stage: &Self| -> Outcome<(String, Position)> {
            let group = first_argument(command)?;
            Ok((group.into(), stage.assignment(group, command)?))
        };
        let why = |key| String::from(keyword_argument(command, key).unwrap_or("no reason"));
        let update = match command.name.as_str() {
            "lease" => {
                let ends = words(command).map(|word| Ok(at(word.parse()?)));
                let ends: Vec<Instant> = ends.collect::<Outcome<_>>()?;
                let runs = *ends.first().ok_or("until when?")?;
                let acts = ends.get(1).copied().unwrap_or(runs);
                self.runner.lease(now, runs, acts);
                return Ok(());
            }
            "copy" => {
                self.named.applied = first_argument(command)?.parse()?;
                self.deliver_assignments();
                return Ok(());
            }
            "lacks" => {
                let mut args = command.consume_args();
                let group = args.next_pos().map(str::to_owned);
                let lacks = group.map(|group| (group, why("why")));
                self.runner
                    .set_unfit_groups(now, lacks.into_iter().collect());
                return Ok(());
            }
            "put-out" => {
                self.runner.end_all();
                return Ok(());
            }
            "found" => {
                self.runner
                    .on_final_inventory(now, self.parse_found(command)?);
                return Ok(());
            }
            "found-some" => {
                self.runner
                    .on_partial_inventory(now, self.parse_found(command)?);
                return Ok(());
            }
            "at" => {
                self.now = at(first_argument(command)?.parse()?);
                self.runner.tick(self.now);
                return Ok(());
            }
            // Advance time without ticking the runner.
            "unnoticed" => {
                self.now = at(first_argument(command)?.parse()?);
                return Ok(());
            }
            "online" => ResourceUpdate::Online(self.parse_unit(command)?),
            "offline" => ResourceUpdate::Offline(self.parse_unit(command)?),
            "cleared" => ResourceUpdate::Cleared(self.parse_unit(command)?),
            "failed" => ResourceUpdate::Failed(self.parse_unit(command)?, why("why")),
            "failing" => ResourceUpdate::Failing(self.parse_unit(command)?, why("why")),
            "unfit" => ResourceUpdate::Unfit(self.parse_unit(command)?, why("why")),
            "says" => ResourceUpdate::Says(self.parse_unit(command)?, why("text")),
            "silent" => ResourceUpdate::Silent(self.parse_unit(command)?, why("left")),
            "frozen" => group(self).map(|(g, a)| ResourceUpdate::Frozen(g, a))?,
            "thawed" => group(self).map(|(g, a)| ResourceUpdate::Thawed(g, a))?,
            "ending" => group(self).map(|(g, a)| ResourceUpdate::Ending(g, a))?,
            "ended" => group(self).map(|(g, a)| ResourceUpdate::Ended(g, a))?,
            other => return Err(format!("what is {other}?").into()),
        };
        self.runner.on_monitor_event(now, update);
        Ok(())
    }
}

fn words(command: &Command) -> impl Iterator<Item = &str> {
    let mut args = command.consume_args();
    std::iter::from_fn(move || args.next_pos())
}

fn keyword_argument<'a>(command: &'a Command, key: &str) -> Option<&'a str> {
    command.consume_args().take_key(key)
}

fn first_argument(command: &Command) -> Outcome<&str> {
    Ok(words(command).next().ok_or("more words")?)
}

fn spec(needs: &str) -> Spec {
    Spec {
        kind: "command".into(),
        parameters: BTreeMap::new(),
        needs: needs
            .split('/')
            .filter(|n| !n.is_empty())
            .map(Into::into)
            .collect(),
        restart: Restart {
            times: 1,
            ..Restart::default()
        },
        start_within: Duration::from_secs(10),
        stop_within: Duration::from_secs(10),
        checks: Checks::default(),
        own_monitor: false,
        cleared: None,
        last_run_s: None,
    }
}

/// Turns the resource into a file system without disk fencing.
fn make_unfenced(spec: &mut Spec) {
    spec.kind = "filesystem".into();
    spec.parameters.insert("fence".into(), "none".into());
}

fn at(ms: u64) -> Instant {
    Instant::since_zero(Duration::from_millis(ms))
}

fn describe_order(order: &Order) -> String {
    let unit = |unit: &Unit| format!("{}/{} at {}", unit.group, unit.resource, unit.assignment);
    match order {
        Order::Prolong(until) => format!("all may run until {until}"),
        Order::Start(which, _) => format!("start {}", unit(which)),
        Order::Stop(which, within) => format!("stop {} within {within:?}", unit(which)),
        Order::Thaw(group, assignment) => format!("thaw {group} at {assignment}"),
        Order::End(group, assignment) => format!("end {group} at {assignment}"),
    }
}

impl goldenscript::Runner for Harness {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Outcome<String> {
        let mut text = String::new();
        match command.name.as_str() {
            "name" => self.assign_group(command)?,
            "unname" => {
                self.named.groups.remove(first_argument(command)?);
            }
            "reports" => {
                for (group, report) in self.runner.reports() {
                    write!(text, "{group} at {}: {:?}", report.assignment, report.stage)?;
                    if let Some(why) = report.why {
                        write!(text, ", {why}")?;
                    }
                    for (name, state) in report.resources {
                        write!(text, "; {name} {state:?}")?;
                    }
                    if let Some(lacks) = report.lacks {
                        write!(text, "; lacks {lacks}")?;
                    }
                    for (name, status_text) in report.remarks {
                        write!(text, "; {name} says: {status_text}")?;
                    }
                    writeln!(text)?;
                }
            }
            "storage-access" => {
                let group = first_argument(command)?;
                let assignment = words(command).nth(1).ok_or("which assignment?")?.parse()?;
                let access = self.runner.storage_access(self.now, group, assignment);
                writeln!(text, "{access:?}")?;
            }
            "undrained" | "drained" => {
                let state = (command.name == "undrained").then(|| CachedWrites {
                    is_held_back: words(command).any(|word| word == "held-back"),
                    problem: keyword_argument(command, "problem").map(Into::into),
                    is_gate_closed: false,
                });
                self.runner
                    .set_cached_writes(self.now, first_argument(command)?, state);
            }
            "overdue-teardowns" => {
                let groups = words(command).map(Into::into).collect();
                self.runner.set_overdue_teardowns(groups);
            }
            "holds-disk" | "lost-disk" => {
                let holds = command.name == "holds-disk";
                self.runner.set_holds_quorum_disk(self.now, holds);
            }
            "writes-lost" => {
                self.runner.on_writes_lost(first_argument(command)?);
            }
            _ => self.execute_command(command)?,
        }
        while let Some(order) = self.runner.poll_output() {
            writeln!(text, "{}", describe_order(&order))?;
        }
        self.check_no_pending_orders()?;
        Ok(text)
    }
}

fn run(path: &Path) {
    goldenscript::run(&mut Harness::new(), path).expect("the script runs as written");
}

test_each_file::test_each_path! { in "./quorum/core/testscripts/resource" => run }
