//! The script commands for followed files. They run node a's tracker and runner for the group web.
//! Its monitors obey at once.
//!
//! ```text
//! files                          a acts on the database and the time, and prints its report
//! files read TEXT                the pending read returns these files
//! files unreadable WHY | unrelated   it fails, or finds nothing of this assignment
//! files deliver                  the owner receives and answers a's requests
//! files crash                    web's resource fails for good
//! files restart                  a's service restarts, and finds nothing running
//! files unstored G WHY | stored G    G's node records a failure, or its end
//! ```

use super::world::World;
use quorum_core::Instant;
use quorum_core::followed::{Action, Reading, Request, Tracker, Update};
use quorum_core::node::Answer;
use quorum_core::resource::{
    Assigned, Checks, LocalAssignments, Order, ResourceUpdate, Restart, Runner, Spec, Unit,
};
use quorum_core::views::Resource;
use quorum_sim::typed::{Words, format_refusal};
use std::collections::BTreeMap;
use std::time::Duration;

const LONG: Duration = Duration::from_hours(1);

pub(crate) struct Host {
    tracker: Tracker,
    runner: Runner,
    reading: Option<Unit>,
    requests: Vec<(Unit, Request, Update)>,
}

impl Host {
    pub(crate) fn new() -> Self {
        Self {
            tracker: Tracker::default(),
            runner: Runner::new(Instant::ZERO, LONG),
            reading: None,
            requests: Vec::new(),
        }
    }

    pub(crate) fn run(&mut self, world: &mut World, words: &Words) -> Result<String, String> {
        let now = Instant::since_zero(Duration::from_millis(world.clock.wall_ms));
        let mut lines = Vec::new();
        match words.at(0).unwrap_or_default() {
            "" => {}
            "read" => self.reply(Reading::Files(words.at(1)?.into()))?,
            "unreadable" => self.reply(Reading::Failed(words.at(1)?.into()))?,
            "unrelated" => self.reply(Reading::Unrelated)?,
            "restart" => *self = Self::new(),
            "crash" => {
                let incoming = ResourceUpdate::Failed(unit_of(world, "web")?, "crashed".into());
                self.runner.on_monitor_event(now, incoming);
            }
            "deliver" => {
                for (unit, request, update) in std::mem::take(&mut self.requests) {
                    let (answer, line) = ask(world, &unit, update);
                    lines.push(line);
                    self.tracker.on_answer(&unit, request, answer);
                }
            }
            "unstored" | "stored" => {
                let unit = unit_of(world, words.at(1)?)?;
                let update = Update::Failure(words.at(2).ok().map(str::to_owned));
                return Ok(ask(world, &unit, update).1);
            }
            other => return Err(format!("unknown command {other}")),
        }
        self.act(now, world, &mut lines);
        let failures = self.tracker.failures(world.database.views());
        lines.extend(failures.values().map(|why| format!("degraded: {why}")));
        let reports = self.runner.reports();
        lines.extend(reports.values().map(|one| format!("=> {:?}", one.stage)));
        Ok(lines.join("\n"))
    }

    fn reply(&mut self, reading: Reading) -> Result<(), String> {
        let unit = self.reading.take().ok_or("no read is pending")?;
        self.tracker.on_reading(&unit, reading);
        Ok(())
    }

    fn act(&mut self, now: Instant, world: &World, lines: &mut Vec<String>) {
        self.tracker.set_views(world.database.views(), "a");
        self.runner.set_assignments(now, assignments(world));
        self.runner.lease(now, now + LONG, now + LONG);
        self.runner.tick(now);
        loop {
            while let Some(order) = self.runner.poll_output() {
                if let Order::Start(unit, _) = order {
                    self.runner
                        .on_monitor_event(now, ResourceUpdate::Online(unit));
                } else if let Order::Stop(unit, _) = order {
                    lines.push(format!("stop {}", unit.resource));
                    self.runner
                        .on_monitor_event(now, ResourceUpdate::Offline(unit));
                }
            }
            if !self.tracker.poll(now, &world.database, &mut self.runner) {
                break;
            }
        }
        while let Some((unit, action)) = self.tracker.poll_output() {
            match action {
                Action::Read { is_final } => {
                    lines.push(if is_final { "final read" } else { "read" }.to_owned());
                    self.reading = Some(unit);
                }
                Action::SaveBaseline(files) => {
                    lines.push(format!("baseline {}", String::from_utf8_lossy(&files)));
                }
                Action::Ask(request, update) => self.requests.push((unit, request, update)),
            }
        }
    }
}

fn unit_of(world: &World, name: &str) -> Result<Unit, String> {
    let group = world
        .database
        .views()
        .groups
        .get(name)
        .ok_or("which group?")?;
    Ok(Unit {
        group: name.into(),
        assignment: group.assignment.as_ref().ok_or("it has no node")?.at,
        resource: "main".into(),
    })
}

fn ask(world: &mut World, unit: &Unit, update: Update) -> (Answer, String) {
    let (line, position) = (update.describe(unit), world.next_position());
    let verb = update.into_verb(unit);
    match world.ask(&verb.into()) {
        Ok(effects) => {
            let changed = !effects.is_empty();
            (Answer::Done { position, changed }, format!("log: {line}"))
        }
        Err(refusal) => {
            let line = format_refusal(&refusal).trim_end().to_owned();
            (Answer::Refused { refusal }, line)
        }
    }
}

fn assignments(world: &World) -> LocalAssignments {
    let groups = world.database.views().groups_on("a").filter_map(|group| {
        let present = group.assignment.as_ref()?;
        let resources = group.resources.values().filter(|one| one.wanted);
        let assigned = Assigned {
            assignment: present.at,
            released: present.released,
            held: group.held,
            resources: resources.map(|one| (one.name.clone(), spec(one))).collect(),
        };
        Some((group.name.clone(), assigned))
    });
    LocalAssignments {
        applied: world.database.position(),
        groups: groups.collect(),
        ..LocalAssignments::default()
    }
}

fn spec(resource: &Resource) -> Spec {
    Spec {
        kind: resource.kind.clone(),
        parameters: BTreeMap::new(),
        needs: resource.needs.clone(),
        restart: Restart {
            times: 0,
            ..Restart::default()
        },
        start_within: LONG,
        stop_within: LONG,
        checks: Checks::default(),
        own_monitor: false,
        cleared: None,
        last_run_s: None,
    }
}
