//! Runs the scripts in `testscripts/arbitration`. Each is named after the behaviour it tests.
//!
//! A script begins with `machine …` (one machine with scripted responses: see
//! [`super::single_machine`]) or with `world …` (several machines and a disk on a virtual clock:
//! see [`quorum_disk_sim::arbitration::script`]).

use super::single_machine::SingleMachine;
use goldenscript::{Command, Context};
use quorum_disk_sim::arbitration::script::ScriptedWorld;
use quorum_protocol::arbitration::Guards;
use std::error::Error;
use std::path::Path;

pub(crate) struct Script {
    guards: Guards,
    stage: Option<Stage>,
}

enum Stage {
    Machine(SingleMachine),
    World(Box<ScriptedWorld>),
}

impl Script {
    pub(crate) fn with_guards(guards: Guards) -> Self {
        Self {
            guards,
            stage: None,
        }
    }
}

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        if command.name == "machine" {
            let (alone, text) = SingleMachine::begin(command, self.guards)?;
            self.stage = Some(Stage::Machine(alone));
            return Ok(text);
        }
        if command.name == "world" {
            let together = ScriptedWorld::begin(command, self.guards)?;
            self.stage = Some(Stage::World(Box::new(together)));
            return Ok(String::new());
        }
        match &mut self.stage {
            Some(Stage::Machine(alone)) => Ok(alone.run(command)?),
            Some(Stage::World(together)) => Ok(together.run(command)?),
            None => Err("begin with machine or world".into()),
        }
    }
}

fn run(path: &Path) {
    goldenscript::run(&mut Script::with_guards(Guards::ALL_ON), path)
        .expect("the script runs as written");
}

test_each_file::test_each_path! { in "./quorum/disk-sim/testscripts/arbitration" => run }
