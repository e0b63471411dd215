//! Helpers for running whole-cluster scripts.

use goldenscript::{Command, Context, Runner};
use quorum_core::node::Guards;
use quorum_sim::cluster::script::Script;
use std::error::Error;
use std::panic::{AssertUnwindSafe, catch_unwind};

struct Whole(Script);

impl Runner for Whole {
    type Command = Command;

    fn run(&mut self, command: &Command, context: &Context) -> Result<String, Box<dyn Error>> {
        Ok(self.0.run(command, context)?)
    }
}

/// Runs a cluster script with `guards` and returns its output. A panic in a machine counts as a
/// failure.
pub(crate) fn of_cluster(guards: Guards, text: &str) -> Result<String, String> {
    let script = Script::with(guards);
    let tells = move || goldenscript::generate(&mut Whole(script), text);
    match catch_unwind(AssertUnwindSafe(tells)) {
        Ok(told) => told.map_err(|error| error.to_string()),
        Err(_) => Err("a machine has stopped".into()),
    }
}
