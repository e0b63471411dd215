//! Runs the scripts in `testscripts/databases`.
//!
//! ```text
//! copies N [KEY=VALUE…]     opens db on a, with N copies and these settings
//! run [SECONDS]             advances time; prints the controllers' decisions and the result
//! write N                   a client writes to N
//! off N… | on N…            powers nodes off or on
//! apart N M…                cuts the links between N and these nodes; the disk stays reachable
//! out N                     unplugs N's network links, which its kernel reports
//! silent N…                 the quorum disk stops responding to these nodes
//! owner                     prints the owner of the quorum disk
//! crash N                   N's server crashes
//! by-hand N                 an operator restarts N's primary manually, and a client writes
//! fails N start|open|never  N's starts fail before the server runs, or after their log entry
//! slow N                    N's standby stays connected but stores nothing
//! save N | put-back N [M]   snapshots N's data; restores N's or M's snapshot on N
//! only-on N [unlogged] [M…] N reports unlogged rows, and a slot that the nodes M cannot take
//! other N                   gives N a different database
//! create [KEY=VALUE…]       creates db again, on the data that the nodes have
//! closed-vouches            breaks the rule that only an open primary vouches for standbys
//! roll …                    see `roll::script`
//! qctl NOUN VERB …          an operator's command
//! ```

use super::server::Disk;
use super::{DatabaseState, Databases, GROUP, create_request, start_cluster};
use crate::cluster::World;
use crate::cluster::initial_log::node_name;
use crate::typed::{Words, verb};
use goldenscript::{Command, Context};
use quorum_core::copies::{MoveLosses, Phase};
use quorum_core::node::Answer;
use std::error::Error;
use std::time::Duration;

const SHORT_WAIT: Duration = Duration::from_millis(100);

/// The runner for one script.
#[derive(Default)]
pub struct DatabaseScript(Option<(World, DatabaseState)>);

impl goldenscript::Runner for DatabaseScript {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let words = Words::of(command);
        if command.name == "copies" {
            let cluster = start_cluster(words.at(0)?.parse()?, words.settings.clone(), 1);
            let mut all = Databases::of(self.0.insert(cluster));
            all.run(Duration::from_secs(3));
            all.state.lines.clear();
            return Ok(String::new());
        }
        let cluster = self.0.as_mut().ok_or("a script begins with `copies`")?;
        let all = &mut Databases::of(cluster);
        let line = execute(all, &command.name, &words)?;
        if let Some(broken) = all.world.checkers.violations.first() {
            return Err(format!("{broken:?}").into());
        }
        let lines = line.map(|line| all.state.lines.drain(..).chain([line]));
        Ok(lines
            .into_iter()
            .flatten()
            .map(|line| line + "\n")
            .collect())
    }
}

fn execute(
    all: &mut Databases<'_>,
    command: &str,
    words: &Words,
) -> Result<Option<String>, Box<dyn Error>> {
    let number = |name: &str| {
        (1..=3)
            .find(|one| node_name(*one) == name)
            .ok_or("no such node")
    };
    let node = || Ok::<u8, Box<dyn Error>>(number(words.at(0)?)?);
    let name = words.at(0).unwrap_or_default();
    match command {
        "run" => {
            all.run(Duration::from_secs(words.at(0).unwrap_or("10").parse()?));
            return Ok(Some(all.summary()));
        }
        "write" => {
            let write = all.write(node()?);
            all.run(SHORT_WAIT);
            return Ok(Some(match write {
                None => format!("{name} takes no writes"),
                Some(write) if all.state.acknowledged.contains(&write) => {
                    format!("{name} acknowledges a write")
                }
                Some(_) => format!("{name} holds a write"),
            }));
        }
        "by-hand" => {
            all.crash(node()?);
            let waits = !all.server(node()?).awaited.is_empty();
            let what = if waits { "holds" } else { "acknowledges" };
            return Ok(Some(format!(
                "a server that was started by hand on {name} {what} a write"
            )));
        }
        "qctl" => {
            let ticket = all.world.ask_anywhere(verb(words)?);
            all.run(SHORT_WAIT);
            let answer = ticket.and_then(|ticket| all.world.operators.answers.get(&ticket));
            if let Some(Answer::Refused { refusal, .. }) = answer {
                return Ok(Some(format!("refused: {refusal}")));
            }
        }
        "off" | "on" => {
            for name in &words.plain {
                match command {
                    "off" => all.world.kill(number(name)?),
                    _ => all.world.start_again(number(name)?),
                }
            }
        }
        "apart" => {
            for other in words.plain.iter().skip(1) {
                all.world.network.cut_between(&[node()?], &[number(other)?]);
            }
            all.world.schedule_all_link_updates();
        }
        "out" => all.world.unplug(node()?),
        "silent" => {
            for name in &words.plain {
                all.world.silent.insert(number(name)?);
            }
        }
        "owner" => {
            let owner = all.world.owner().ok_or("there is no owner")?;
            return Ok(Some(format!("{} is the owner", node_name(owner))));
        }
        "roll" => {
            let text = World::run_roll_command(all, |all| all.world, Databases::run, words)?;
            all.state.lines.clear();
            return Ok((!text.is_empty()).then(|| format!("{text}\n{}", all.summary())));
        }
        "create" => {
            for number in all.numbers() {
                all.crash(number);
                all.server(number).service = super::service::Service::default();
            }
            all.world
                .ask_anywhere(create_request(words.settings.clone()));
        }
        "only-on" => {
            let (unlogged, nodes): (Vec<_>, Vec<_>) =
                (words.plain.iter().skip(1)).partition(|word| *word == "unlogged");
            let slot = |node: &String| (node.clone(), "a slot".to_owned());
            let losses = MoveLosses {
                unlogged: unlogged.first().map(|_| "unlogged rows".to_owned()),
                has_slots: !nodes.is_empty(),
                slots: nodes.into_iter().map(slot).collect(),
            };
            let lossy = (losses != MoveLosses::default()).then(|| (GROUP.to_owned(), losses));
            all.world.with_node(node()?, |node, now| {
                node.set_move_losses(now, lossy.into_iter().collect());
            });
            all.run(SHORT_WAIT);
        }
        "closed-vouches" => all.state.closed_vouches = true,
        "crash" => all.crash(node()?),
        "slow" => all.server(node()?).is_slow = true,
        "fails" => {
            let phases = [("start", Phase::Starting), ("open", Phase::Closed)];
            let phase = phases
                .into_iter()
                .find(|(word, _)| words.at(1).is_ok_and(|at| at == *word));
            all.server(node()?).fails_in = phase.map(|(_, phase)| phase);
        }
        "save" => {
            let server = all.server(node()?);
            server.saved = Some(server.disk.clone());
        }
        "put-back" => {
            let saved = all
                .server(number(words.at(1).unwrap_or(name))?)
                .saved
                .clone();
            all.replace_data(node()?, saved.ok_or("nothing was saved")?);
        }
        "other" => {
            let disk = Disk {
                identity: Some(0),
                ..all.server(node()?).disk.clone()
            };
            all.replace_data(node()?, disk);
        }
        other => return Err(format!("unknown command {other}").into()),
    }
    Ok(None)
}
