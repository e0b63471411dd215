//! The scripts under `testscripts/placement` and `testscripts/change`.
//!
//! ```text
//! cluster a b c                    three members, up for an hour; the first one owns the quorum disk
//! group G [kind=K] [disk=D] [SETTING=V]…   a group with one resource
//! qctl NOUN VERB …                 what a person asks for: its effects, "unchanged", or the refusal
//! run                              plan and obey until nothing is left to order
//! plan                             one round of the planner, which nobody obeys
//! obey                             every member does what the database says, and reports it
//! fails N… | cut N | end N | up N  a node fails (cut, then end): silent; its leases are over; heard again
//! breaks G N WHY | mends G N       the group fails whenever it starts there
//! brief G N WHY                    it begins there, and fails when the nodes obey again
//! unable G N WHY | able G N        a node says that it cannot run it, or that it can again
//! unplug N NET WHY | plug N NET    nobody reaches the node in this network, or everybody does again
//! earlier N                        the node runs a version that knows no guests
//! cold yes|no                      the whole cluster has just started
//! owner N                          it owns the quorum disk from now on
//! disk                             the quorum disk goes where it is to go, if it may
//! diskless N                       it will not get the quorum disk
//! wait D                           time passes: 5m, 2h
//! clock-back D                     somebody sets the clock back
//! clock-at HH:MM                   the clock on the wall shows that, though no time has passed: summer time begins or ends
//! show                             where every group is, and who would take it
//! what-if N                        who would take what if this node failed
//! what-if network W [N] | disk     the same for a network, everywhere or for one node, and for the quorum disk
//! ```

use super::world::World;
use goldenscript::{Command, Context};
use quorum_core::change::{Change, Verb};
use quorum_core::placement::{Guards, WhatIf, avoided, forecast};
use quorum_sim::typed::{self, Words, effect, line, refused, span, verb};
use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

pub(crate) struct Script(World);

impl Script {
    pub(crate) fn with(guards: Guards) -> Self {
        Self(World::new(guards))
    }
}

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let words = Words::of(command);
        let text = self.command(&command.name, &words)?;
        let violations = std::mem::take(&mut self.0.violations);
        let violations = violations.iter().map(|line| format!("VIOLATION: {line}\n"));
        Ok(text + &violations.collect::<String>())
    }
}

impl Script {
    fn command(&mut self, name: &str, words: &Words) -> Result<String, String> {
        let world = &mut self.0;
        let node = || words.at(0);
        match name {
            "cluster" => {
                world.own(words.at(0)?);
                for (number, node) in words.plain.iter().enumerate() {
                    self.found(number, node)?;
                }
                self.0.wait(Duration::from_hours(1));
                self.0.plan();
            }
            "group" => return self.group(words),
            "qctl" => return self.ask(words),
            "run" => return Ok(self.settle()),
            "plan" => return Ok(world.plan().iter().map(line).collect()),
            "obey" => world.obey(),
            "fails" => {
                for node in &words.plain {
                    world.cut(node);
                    world.end(node);
                }
            }
            "cut" => world.cut(node()?),
            "end" => world.end(node()?),
            "up" => world.up(node()?),
            "breaks" | "brief" => {
                let place = (words.at(0)?.to_owned(), words.at(1)?.to_owned());
                let which = if name == "breaks" {
                    &mut world.broken
                } else {
                    &mut world.brief
                };
                which.insert(place, words.at(2)?.to_owned());
            }
            "mends" => {
                let place = (words.at(0)?.to_owned(), words.at(1)?.to_owned());
                world.broken.remove(&place);
                world.brief.remove(&place);
            }
            "unable" => {
                let report = world
                    .seen
                    .groups
                    .entry(words.at(0)?.to_owned())
                    .or_default();
                report
                    .unable
                    .insert(words.at(1)?.to_owned(), words.at(2)?.to_owned());
            }
            "able" => {
                let report = world.seen.groups.get_mut(words.at(0)?);
                report.ok_or("which group?")?.unable.remove(words.at(1)?);
            }
            "unplug" => {
                let node = world.seen.nodes.entry(node()?.to_owned()).or_default();
                let (network, why) = (words.at(1)?.to_owned(), words.at(2)?.to_owned());
                node.faults.insert(network, why);
            }
            "plug" => {
                let node = world.seen.nodes.entry(node()?.to_owned()).or_default();
                node.faults.remove(words.at(1)?);
            }
            "earlier" => {
                let node = world.seen.nodes.entry(node()?.to_owned()).or_default();
                node.predates_guests = true;
            }
            "cold" => world.seen.cold = words.at(0)? == "yes",
            "owner" => world.own(words.at(0)?),
            "disk" => {
                let to = world.hand_over();
                return Ok(to.map_or("it stays".into(), |to| format!("it is with {to}")));
            }
            "diskless" => {
                world.diskless.insert(words.at(0)?.to_owned());
            }
            "wait" => world.wait(span(words.at(0)?)?),
            "clock-back" => {
                let ms = u64::try_from(span(words.at(0)?)?.as_millis());
                world.clock.wall_ms -= ms.map_err(|_| "that is too long")?;
            }
            "clock-at" => {
                let (hour, minute) = words.at(0)?.split_once(':').ok_or("when?")?;
                let number = |text: &str| text.parse::<u16>().map_err(|why| why.to_string());
                world.clock.minute = number(hour)? * 60 + number(minute)?;
            }
            "show" => return Ok(self.show()),
            "avoided" => {
                let avoided = avoided(&world.database, &world.seen, world.clock);
                return Ok(avoided.join(" "));
            }
            "what-if" => return self.what_if(words),
            other => return Err(format!("unknown command {other}")),
        }
        Ok(String::new())
    }

    fn found(&mut self, number: usize, node: &str) -> Result<(), String> {
        let fingerprint = format!("key-of-{node}");
        let verb = if number == 0 {
            Verb::CreateCluster {
                name: "alpha".into(),
                disk: "wwn-1".into(),
                mode: "pr".into(),
                profile: "default".into(),
                node: node.into(),
                fingerprint,
                addresses: Vec::new(),
            }
        } else {
            Verb::AdmitNode {
                node: node.into(),
                fingerprint,
                addresses: Vec::new(),
                replaces: false,
            }
        };
        self.0.ask(&verb.into()).map_err(|refusal| refusal.text)?;
        self.0.up(node);
        Ok(())
    }

    fn group(&mut self, words: &Words) -> Result<String, String> {
        let verb = typed::new_group(words)?;
        Ok(match self.0.ask(&verb.into()) {
            Ok(effects) if effects.is_empty() => "unchanged".into(),
            Ok(_) => String::new(),
            Err(refusal) => refused(&refusal),
        })
    }

    fn ask(&mut self, words: &Words) -> Result<String, String> {
        let mut change = Change::from(verb(words)?);
        if let Some(at) = words.option("if") {
            change.only_at = Some(at.parse().map_err(|_| format!("{at} is no position"))?);
        }
        Ok(match self.0.ask(&change) {
            Ok(effects) if effects.is_empty() => "unchanged".into(),
            Ok(effects) => effects.iter().map(effect).collect(),
            Err(refusal) => refused(&refusal),
        })
    }

    /// Until nothing is left to order.
    fn settle(&mut self) -> String {
        let mut text = String::new();
        for _ in 0..32 {
            self.0.obey();
            let orders = self.0.plan();
            text.extend(orders.iter().map(line));
            let disk = self.0.hand_over();
            if let Some(owner) = &disk {
                let _ = writeln!(text, "({owner} owns the quorum disk)");
            }
            if orders.is_empty() && disk.is_none() {
                return text;
            }
        }
        text + "IT NEVER ENDS"
    }

    fn show(&self) -> String {
        let world = &self.0;
        typed::groups(&world.database, &world.seen, world.clock)
    }

    fn what_if(&self, words: &Words) -> Result<String, String> {
        let world = &self.0;
        let what = match words.at(0)? {
            "network" => WhatIf::NetworkFails {
                network: words.at(1)?.into(),
                node: words.at(2).ok().map(str::to_owned),
            },
            "disk" => WhatIf::DiskFails,
            node => WhatIf::NodeFails(node.into()),
        };
        let forecast = forecast(&world.database, &world.seen, world.clock, &what);
        let mut text: String = forecast.orders.iter().map(line).collect();
        for fate in forecast.fates {
            let to = fate.to.or(fate.why).unwrap_or_default();
            let _ = writeln!(text, "=> {}: {to}", fate.group);
        }
        Ok(text)
    }
}

fn run(path: &Path) {
    goldenscript::run(&mut Script::with(Guards::ALL_ON), path).expect("the script runs as written");
}

mod placement {
    test_each_file::test_each_path! { in "./quorum/core/testscripts/placement" => super::run }
}

mod change {
    test_each_file::test_each_path! { in "./quorum/core/testscripts/change" => super::run }
}
