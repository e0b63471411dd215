//! Runs the scripts in `testscripts/copies`. Members read the durable database before each command.
//!
//! ```text
//! copies N [resources=N] [--postgresql] [--new]
//!                        db runs on a with N current copies, or with --new, has never run
//! step N                 N's replica controller takes one step
//! deliver N [--oldest]   the owner handles N's newest or oldest request
//! flush                  makes all log entries durable
//! hear N [--oldest]      delivers N's newest or oldest reply, possibly as a duplicate
//! record N               step, deliver, flush and hear
//! plan                   runs the planner once, and makes its orders durable
//! catch-up N             N's standby connects, or finishes catching up
//! write N                a client writes to N
//! settle                 runs all automatic steps, and prints the result
//! cut N                  cuts the links between N's copy and the others
//! isolate N | expire N   N becomes unreachable; N's lease expires
//! off N… | on N…         powers nodes off, ending their leases, or on, with new leases
//! restart N | give-up N  N's service restarts; N stops waiting for a reply
//! disk-fails N | new-disk N
//! owner-dies             the owner dies, losing the entries that are not durable
//! recover N              an operator recovers the log from N's database
//! save-log | roll-back   snapshots the log; powers all nodes off and restores that snapshot
//! qctl NOUN VERB …       an operator's command
//! ```
//!
//! `mend N` undoes `cut N`. `--resource:N` selects a resource other than the first.

use super::world::{Shape, World, format_set};
use crate::typed::{Words, verb};
use goldenscript::{Command, Context};
use std::error::Error;

/// The runner for one script.
#[derive(Debug, Default)]
pub struct Script(Option<World>);

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let words = Words::of(command);
        if command.name == "copies" {
            self.0 = Some(build_world(&words)?);
            return Ok(String::new());
        }
        let world = self.0.as_mut().ok_or("a script begins with `copies`")?;
        world
            .names()
            .iter()
            .for_each(|name| world.read_database(name));
        let lines = execute(world, &command.name, &words)?;
        world.check();
        if let Some(broken) = world.violations.first() {
            return Err(broken.as_str().into());
        }
        Ok(lines.into_iter().map(|line| line + "\n").collect())
    }
}

fn build_world(words: &Words) -> Result<World, Box<dyn Error>> {
    let resources = words.settings.first().map(|one| one.value.parse());
    let mut world = World::new(Shape {
        copies: words.at(0)?.parse()?,
        resources: resources.transpose()?.unwrap_or(1),
        ships_log: words.has("--postgresql"),
        writes_wait: true,
    });
    if !words.has("--new") {
        world.settle();
    }
    Ok(world)
}

fn execute(world: &mut World, command: &str, words: &Words) -> Result<Vec<String>, Box<dyn Error>> {
    let name = words.at(0).unwrap_or_default();
    let index: usize = words.option("resource").unwrap_or("0").parse()?;
    let of_node = |all: &[super::owner::Answer]| {
        let mut found = all.iter().enumerate().filter(|(_, one)| one.node == name);
        let found = if words.has("--oldest") {
            found.next()
        } else {
            found.next_back()
        };
        found.map(|(index, _)| index)
    };
    let or = |line: Option<String>, what: &str| Ok(vec![line.unwrap_or(format!("{name} {what}"))]);
    match command {
        "step" => return or(world.step(name), "does nothing"),
        "deliver" => {
            let line = of_node(&world.questions).map(|index| world.deliver_request(index));
            return or(line, "has asked nothing");
        }
        "hear" => {
            let Some(index) = of_node(&world.answers) else {
                return or(None, "gets no answer");
            };
            let is_entry = world.answers[index].entry.is_some();
            let lines = world.deliver_reply(index);
            let line = (!lines.is_empty()).then(|| lines.join("; "));
            let what = if is_entry { "an entry" } else { "a refusal" };
            return or(line, &format!("hears of {what}, which allows no step"));
        }
        "record" => {
            let mut lines = Vec::new();
            for command in ["step", "deliver", "flush", "hear"] {
                lines.extend(execute(world, command, words)?);
            }
            return Ok(lines);
        }
        "plan" => {
            let mut lines = world.plan();
            world.flush();
            if lines.is_empty() {
                lines.push(format!("no order: {}", world.summary()));
            }
            return Ok(lines);
        }
        "catch-up" => return or(world.catch_up(name, index), "does not catch up"),
        "write" => {
            return Ok(vec![match world.write(name, index) {
                Ok(have) => format!("{name} acknowledges a write that {} has", format_set(&have)),
                Err(why) => format!("{name} {why}"),
            }]);
        }
        "settle" => {
            world.settle();
            return Ok(vec![world.summary()]);
        }
        "qctl" => {
            let refused = world.run_operator_command(verb(words)?).err();
            world.flush();
            return Ok(Vec::from_iter(refused.map(|why| format!("refused: {why}"))));
        }
        "off" => words.plain.iter().for_each(|name| {
            world.power_off(name);
            world.expire_lease(name);
        }),
        "on" => words.plain.iter().for_each(|name| world.join(name)),
        "flush" => world.flush(),
        "cut" => world.cut(name),
        "mend" => world.node(name).is_cut = false,
        "isolate" => world.isolate(name),
        "expire" => world.expire_lease(name),
        "restart" => world.restart_service(name),
        "give-up" => world.give_up(name),
        "disk-fails" => world.fail_disk(name, index),
        "new-disk" => world.replace_disks(name),
        "owner-dies" => world.owner.fail_over(),
        "save-log" => world.save_log(),
        "roll-back" => world.roll_back_log(),
        "recover" => world.recover(name),
        other => return Err(format!("unknown command {other}").into()),
    }
    Ok(Vec::new())
}
