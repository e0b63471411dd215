//! Runs the scripts in `testscripts/evidence`.
//!
//! ```text
//! add LABEL PROBE [TARGET]
//! renew LABEL PAUSE_SECONDS
//! expire LABEL
//! remove LABEL
//! suspend SECONDS     time passes without a poll
//! wait SECONDS        prints each change of the overdue probes, with the gaps that follow
//! ```

use goldenscript::{Command, Context, Runner};
use quorum_core::Instant;
use quorum_core::conditions::{EvidenceId, EvidenceTable, Probe, ProbeInstance};
use quorum_core::placement::Gap;
use quorum_core::placement::unchecked_gaps;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::Path;
use std::time::Duration;

#[derive(Default)]
struct World {
    now: Instant,
    table: EvidenceTable,
    ids: BTreeMap<String, EvidenceId>,
    overdue: BTreeSet<ProbeInstance>,
}

impl World {
    fn step(&mut self) -> Option<String> {
        self.now = self.now + Duration::from_secs(1);
        let before = std::mem::replace(&mut self.overdue, self.table.poll(self.now));
        let overdue = self
            .ids
            .iter()
            .filter(|(_, id)| self.table.is_overdue(**id));
        let labels = Vec::from_iter(overdue.map(|(label, _)| label));
        let gaps = unchecked_gaps(&self.overdue);
        (before != self.overdue)
            .then(|| format!("{} overdue {labels:?}, gaps {gaps:?}\n", self.now))
    }
}

impl Runner for World {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let first = args.next_pos().unwrap_or_default().to_owned();
        let second = args.next_pos().unwrap_or_default().to_owned();
        let seconds = |text: &str| text.parse().map(Duration::from_secs);
        match command.name.as_str() {
            "add" => {
                let probe = Probe::from_name(&second).ok_or("unknown probe")?;
                let target = args.next_pos().map(str::to_owned);
                self.ids
                    .insert(first, self.table.add(ProbeInstance { probe, target }));
            }
            "renew" => self.table.renew(self.ids[&first], seconds(&second)?),
            "expire" => self.table.expire(self.ids[&first]),
            "remove" => self.table.remove(self.ids[&first]),
            "suspend" => self.now = self.now + seconds(&first)?,
            "wait" => {
                return Ok((0..first.parse::<u32>()?)
                    .filter_map(|_| self.step())
                    .collect());
            }
            name => return Err(format!("unknown command {name}").into()),
        }
        Ok(String::new())
    }
}

fn run(path: &Path) {
    let mut world = World::default();
    world.table.poll(world.now);
    goldenscript::run(&mut world, path).expect("the script runs as written");
}

test_each_file::test_each_path! { in "./quorum/core/testscripts/evidence" => run }

#[test]
fn types_stand_for_thousands_of_unchecked_groups() {
    let overdue = (0..8000).map(|number| ProbeInstance {
        probe: Probe::Prerequisites,
        target: Some(format!("g{number}")),
    });
    let gaps = unchecked_gaps(&overdue.collect());
    assert!(gaps.len() < 100 && gaps.contains(&Gap::UncheckedType("command".into())));
}
