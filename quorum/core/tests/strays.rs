//! Runs the scripts in `testscripts/strays`. The first letter of a work's name is its type.
//!
//! ```text
//! group WORK elsewhere|here|held|deleted                      what the database says
//! host WORK absent|dormant|own|stuck|foreign|broken|hung|used   what is on this node
//! lease true|false
//! running                                                     prints what blocks a start
//! wait SECONDS                                                prints actions and reports
//! ```

use goldenscript::{Command, Context, Runner};
use quorum_core::Instant;
use quorum_core::strays::{ProbeAction, ProbeTarget, Prober, Sighting};
use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

struct World {
    now: Instant,
    prober: Prober,
    has_lease: bool,
    host: BTreeMap<String, String>,
    running: Vec<(String, ProbeAction)>,
}

impl World {
    fn new() -> Self {
        Self {
            now: Instant::ZERO,
            prober: Prober::new(Instant::ZERO),
            has_lease: true,
            host: BTreeMap::new(),
            running: Vec::new(),
        }
    }

    fn set_group(&mut self, work: &str, state: &str) {
        let target = ProbeTarget {
            kind: work[..1].to_owned(),
            spacing: SECOND,
            interval: 60 * SECOND,
            is_assigned: state == "here",
            is_held: state == "held",
        };
        self.prober
            .set(self.now, work, (state != "deleted").then_some(target));
    }

    /// Lets one second pass, and returns the actions that began.
    fn step(&mut self) -> Vec<(String, ProbeAction)> {
        self.now = self.now + SECOND;
        let is_in_use = |work: &str| self.host.get(work).is_some_and(|state| state == "used");
        let begun = self.prober.poll(self.now, self.has_lease, is_in_use);
        self.running.extend(begun.clone());
        for (work, action) in std::mem::take(&mut self.running) {
            let state = self.host.entry(work.clone()).or_default();
            let sighting = match (state.as_str(), action) {
                ("hung", _) => {
                    self.running.push((work, action));
                    continue;
                }
                ("own", ProbeAction::Stop) | ("dormant", ProbeAction::ProbeAndForget) => {
                    state.clear();
                    Sighting::Absent
                }
                ("own" | "stuck", _) => Sighting::Own,
                ("dormant", _) => Sighting::Dormant,
                ("foreign", _) => Sighting::Unproven,
                ("broken", _) => Sighting::Failed("no daemon".to_owned()),
                _ => Sighting::Absent,
            };
            self.prober.on_result(self.now, &work, sighting);
        }
        begun
    }
}

impl Runner for World {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let mut lines = Vec::new();
        let first = args.next_pos().unwrap_or_default().to_owned();
        let state = args.next_pos().unwrap_or_default().to_owned();
        match command.name.as_str() {
            "group" => self.set_group(&first, &state),
            "host" => drop(self.host.insert(first, state)),
            "lease" => self.has_lease = first.parse()?,
            "running" => {
                let found = Vec::from_iter(self.prober.found_running());
                lines.push(format!("running: {found:?}\n"));
            }
            "wait" => {
                for _ in 0..first.parse::<u32>()? {
                    for (work, action) in self.step() {
                        lines.push(format!("{} {action:?} {work}\n", self.now));
                    }
                }
                lines.push(format!("reported: {:?}\n", self.prober.strays()));
            }
            name => return Err(format!("unknown command {name}").into()),
        }
        Ok(lines.concat())
    }
}

fn run(path: &Path) {
    goldenscript::run(&mut World::new(), path).expect("the script runs as written");
}

test_each_file::test_each_path! { in "./quorum/core/testscripts/strays" => run }

#[test]
fn thousands_are_probed_at_a_bounded_rate_beside_a_hung_type() {
    let mut world = World::new();
    for number in 0..2000 {
        world.set_group(&format!("a{number}"), "elsewhere");
        world.set_group(&format!("h{number}"), "elsewhere");
        world.host.insert(format!("h{number}"), "hung".to_owned());
    }
    let mut probes = BTreeMap::<String, u32>::new();
    for (work, _) in (0..2500).flat_map(|_| world.step()) {
        *probes.entry(work).or_default() += 1;
    }
    probes.retain(|work, _| work.starts_with('a'));
    assert_eq!((probes.len(), world.running.len()), (2000, 16));
    assert!(probes.values().all(|count| (2..=3).contains(count)));
}

#[test]
fn work_that_never_returns_after_a_boot_is_forgotten() {
    let mut world = World::new();
    world.set_group("a", "elsewhere");
    world.host.insert("a".to_owned(), "dormant".to_owned());
    let forgotten = (1..1000).find(|_| {
        world
            .step()
            .iter()
            .any(|(_, action)| *action == ProbeAction::ProbeAndForget)
    });
    assert_eq!(forgotten, Some(601));
}
