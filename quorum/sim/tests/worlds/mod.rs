//! Helpers for running this package's arbitration scripts, with all checkers run after every step.

use goldenscript::{Command, Context, Runner};
use quorum_core::arbitration::Guards;
use quorum_disk_sim::arbitration::script::ScriptedWorld;
use std::error::Error;
use std::path::Path;

struct WorldRunner {
    guards: Guards,
    world: Option<ScriptedWorld>,
}

impl Runner for WorldRunner {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        if command.name == "world" {
            self.world = Some(ScriptedWorld::begin(command, self.guards)?);
            return Ok(String::new());
        }
        let world = self.world.as_mut().ok_or("begin with world")?;
        Ok(world.run(command)?)
    }
}

/// Reads a script.
pub(crate) fn read_script(directory: &str, script: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("testscripts")
        .join(directory)
        .join(script);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Runs the script with `guards` and returns its output or error.
pub(crate) fn run_world_script(guards: Guards, text: &str) -> Result<String, String> {
    let mut runner = WorldRunner {
        guards,
        world: None,
    };
    goldenscript::generate(&mut runner, text).map_err(|error| error.to_string())
}
